"""Tests that displayed lists put n2 before n10."""

from kvctl.cli.render.siblings import format_clock
from kvctl.engine.fault_text import list_links
from kvctl_node.protocol.link_fault import LinkFault


def test_a_clock_lists_its_nodes_in_natural_order() -> None:
    assert format_clock([("n1", 9), ("n10", 1), ("n2", 3)]) == "n1:9 n2:3 n10:1"


def test_a_fault_lists_its_links_and_nodes_in_natural_order() -> None:
    links = (("n10", "n2"), ("n10", "n3"), ("n2", "n10"), ("n2", "n4"))
    assert list_links(LinkFault(id="f1", kind="link", links=links)) == "n2>n4 n2<>n10 n10>n3"
    assert list_links(LinkFault(id="f2", kind="disk", links=(), nodes=("n10", "n2"))) == "n2 n10"
