"""Tests for the selector language that extracts values from a command's JSON output."""

from typing import Any

import pytest

from kvctl.demos.output_selectors import (
    SelectionSyntaxError,
    ValueNotFoundError,
    select,
    validate_selector,
)

DOCUMENT: dict[str, Any] = {
    "siblings": [{"value": "bread", "dot": ["n1", 2]}, {"value": "milk", "dot": ["n4", 1]}],
    "faults": [{"id": "f1", "hits": 3}, {"id": "f2", "hits": 4}],
    "views": {"n1": {"n-2": {"state": "suspect"}}},
    "empty": [],
}


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("siblings[*].value", ["bread", "milk"]),
        ("siblings[1].dot", ["n4", 1]),
        ("siblings[*].dot[0]", ["n1", "n4"]),
        ("faults[id=f2].hits", 4),
        ("views.n1.n-2.state", "suspect"),
        ("sum(faults[*].hits)", 7),
        ("max( faults[*].hits )", 4),
        ("count(siblings)", 2),
        ("count(empty)", 0),
        ("sum(empty[*].hits)", 0),
    ],
)
def test_selector_returns_the_matching_value(text: str, value: Any) -> None:
    assert select(DOCUMENT, text) == value


def test_top_level_list_can_be_selected() -> None:
    assert select([{"key": "a"}, {"key": "b"}], "[*].key") == ["a", "b"]
    assert select([], "[*].key") == []


@pytest.mark.parametrize(
    "text",
    [
        "nothing",
        "siblings[2].value",
        "siblings[*].color",
        "faults[id=f9].hits",
        "views[*].n1",
        "faults.id",
        "max(empty)",
        "count(views)",
        "sum(siblings[*].value)",
        "views[0]",
    ],
)
def test_selector_without_a_match_raises(text: str) -> None:
    with pytest.raises(ValueNotFoundError):
        select(DOCUMENT, text)


@pytest.mark.parametrize("text", ["", "a b", "a[", "a[x]", "median(a)", "sum(", ".[", "a]"])
def test_malformed_selector_is_rejected(text: str) -> None:
    with pytest.raises(SelectionSyntaxError) as caught:
        validate_selector(text)
    assert (repr(text) if text else "empty selector") in caught.value.message
    assert caught.value.hint
