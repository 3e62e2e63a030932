"""Tests that a number too long for `int` is rejected like any other invalid input."""

from collections.abc import Callable
from pathlib import Path

import pytest

from kvctl.extensions.lab.assertions.parser import parse_assertion
from kvctl.extensions.lab.steps.in_flight import parse_selector
from kvctl.paths.format_marker import FormatMarker, MadeAt
from kvctl.text.node_names import natural_order
from kvctl.text.store_url import parse_url
from kvctl_node.causality.causal_context import split_actor
from kvctl_node.config.loader import parse_config
from kvctl_node.errors import StoreError
from kvctl_node.protocol.link_fault import parse_fault_number

DIGITS = "9" * 5000


def parse_toml(text: str) -> object:
    return parse_config(f'nodes = [{{name = "n1"}}]\n{text}'.encode(), toml=True, source="f")


@pytest.mark.parametrize(
    ("parse", "template"),
    [
        (parse_toml, "partitions = {}"),
        (parse_toml, "partitions = -{}"),
        (parse_toml, "partitions = 0x{}"),
        (parse_toml, "linearizable = [ # a comment\n {} ]"),
        (parse_assertion, "siblings(k) > {}"),
        (parse_url, "redis://localhost:{}"),
        (MadeAt.parse, "{}:1:/home"),
    ],
)
def test_long_number_is_rejected(parse: Callable[[str], object], template: str) -> None:
    with pytest.raises(StoreError):
        parse(template.format(DIGITS))


def test_long_format_version_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "format").write_text(DIGITS)
    with pytest.raises(StoreError, match="valid format version"):
        FormatMarker(tmp_path / "format", 1).read()


def test_long_number_is_text_where_text_is_valid() -> None:
    assert parse_selector([DIGITS]).key == DIGITS
    assert parse_fault_number(f"f{DIGITS}") == 0
    assert split_actor(f"n1#{DIGITS}") == ("n1", 0)
    assert natural_order(f"n{DIGITS}") > natural_order("n10")
