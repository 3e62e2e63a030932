"""Events as a space-time diagram."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from kvctl.analysis.diagrams.space_time import (
    column_nodes,
    diagram_row,
    timeline_svg,
    timeline_text,
)
from kvctl_node.protocol.events import NodeEvent
from tests.unit.analysis.model.scripted_cluster import BEGAN_MS, NAMES

COLORS = ["#111111"] * len(NAMES)


def told(node: str, kind: str = "member_down", **fields: object) -> NodeEvent:
    return NodeEvent(BEGAN_MS, node, 1, 1, kind, fields, {node: 1})


@pytest.mark.parametrize(
    ("events", "row"),
    [
        ([told("n3", "node_started")], "│  │  ●  │  │  "),
        ([told("n2", member="n5")], "│  ●╌╌┼╌╌┼╌╌◇  "),
        ([told("n5", target="n2")], "│  ◇╌╌┼╌╌┼╌╌●  "),
        ([told("n1", peer="n2")], "●╌╌◇  │  │  │  "),
        ([told(node, member="n4") for node in ("n1", "n3", "n5")], "●╌╌┼╌╌●╌╌◇╌╌●  "),
        ([told("n1", member="n9")], "●  │  │  │  │  "),
        ([told("n1", member="n1")], "●  │  │  │  │  "),
        ([told("n9", member="n2")], "│  │  │  │  │  "),
    ],
)
def test_events_stand_in_the_columns_of_their_nodes_linked_to_the_one_they_are_about(
    events: list[NodeEvent], row: str
) -> None:
    assert diagram_row(events, NAMES, 3) == row


def test_nodes_that_left_have_a_column_after_the_members() -> None:
    events = [told("n10"), told("n9", member="n2"), told("n2"), told("n9")]
    nodes = column_nodes(NAMES, events)
    assert nodes == (*NAMES, "n9", "n10")
    assert diagram_row([events[1]], nodes, 2) == "│ ◇╌┼╌┼╌┼╌● │ "


def test_the_text_has_a_line_for_each_event_with_its_details() -> None:
    lines = timeline_text([told("n2", member="n5", observers=["n1"])], NAMES).splitlines()
    assert len(lines) == 2
    assert lines[0].split() == ["time", *NAMES, "event"]
    assert lines[1].endswith('member_down  member=n5 observers=["n1"]')


def test_the_svg_is_well_formed_escapes_what_it_tells_and_loads_nothing() -> None:
    svg = timeline_svg([told("n2", "put", key='<b a="&">', member="n4")], NAMES, COLORS)
    root = ElementTree.fromstring(svg)
    texts = [element.text or "" for element in root.iter() if element.tag.endswith("text")]
    assert any('<b a="&">' in text for text in texts)
    assert sum(element.tag.endswith("circle") for element in root.iter()) == 2
    assert "http" not in svg.replace("http://www.w3.org/2000/svg", "")


def test_control_characters_of_a_key_never_reach_the_screen() -> None:
    assert "\x1b" not in timeline_text([told("n1", "put", key="a\x1b[2J")], NAMES)
