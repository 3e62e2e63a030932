"""Tests for the diagram formats of `kvctl events`."""

import pytest

from kvctl.paths import ClusterDirectory
from tests.cli.cli_run import Command
from tests.support.events import typed_event


@pytest.mark.ci
@pytest.mark.parametrize("diagram", ["mermaid", "shiviz"])
def test_a_diagram_shows_the_selected_events_and_cannot_follow(
    shop: ClusterDirectory, kvctl: Command, diagram: str
) -> None:
    for at_ms, node, key in ((10, "n1", "older"), (20, "n2", "newer")):
        event = typed_event(at_ms, node, 1, 1, "sibling_created", {"key": key}, {node: 1})
        shop.node(node).mkdir(parents=True)
        (shop.node(node) / "events.jsonl").write_bytes(event.to_line() + b"\n")
    outcome = kvctl("events", "--tail", "1", "-o", diagram)
    assert (outcome.code, "newer" in outcome.text, "older" in outcome.text) == (0, True, False)
    assert ("sequenceDiagram" in outcome.text) == (diagram == "mermaid")
    assert kvctl("events", "--follow", "-o", diagram).code == 2
