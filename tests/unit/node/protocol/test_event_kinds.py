"""Tests that the event catalog used by the CLI and the manual matches what nodes emit."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

import kvctl_node
from kvctl_node.protocol.events import EVENT_KINDS, KEY_EVENTS


def recorded_events() -> dict[str, set[str]]:
    """Return the keyword fields that the node's source passes to `record`, by event kind.

    A kind that is only passed through a variable maps to `{"*"}`.
    """
    fields_by_kind: dict[str, set[str]] = {}
    mentioned: set[str] = set()
    for path in Path(kvctl_node.__file__).parent.rglob("*.py"):
        if path.name in ("events.py", "event_text.py", "notable_events.py"):
            continue
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Constant) and node.value in EVENT_KINDS:
                mentioned.add(str(node.value))
            elif isinstance(node, ast.Call) and ast.unparse(node.func).endswith("record"):
                for kind in node.args[:1]:
                    if isinstance(kind, ast.Constant):
                        fields = {field.arg or "*" for field in node.keywords}
                        fields_by_kind.setdefault(str(kind.value), set()).update(fields)
    return {kind: {"*"} for kind in mentioned} | fields_by_kind


@pytest.mark.ci
@pytest.mark.slow
def test_catalog_lists_exactly_the_recorded_events() -> None:
    assert recorded_events().keys() == EVENT_KINDS.keys()
    assert EVENT_KINDS.keys() > KEY_EVENTS
