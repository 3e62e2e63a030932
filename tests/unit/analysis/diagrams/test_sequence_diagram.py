"""Tests for Mermaid sequence diagrams, which show events as notes and their causes as arrows."""

from kvctl.analysis.diagrams.sequence_diagram import mermaid_diagram
from kvctl.analysis.happened_before import event_key
from kvctl_node.protocol.events import NodeEvent
from tests.support.events import typed_event


def event(node: str, seq: int, kind: str, **clock: int) -> NodeEvent:
    return typed_event(0, node, 1, seq, kind, {}, clock)


def test_arrow_points_from_cause_to_effect() -> None:
    started = event("n3", 1, "node_started", n3=1)
    alive = event("n1", 1, "member_alive", n1=1, n3=1)
    diagram = mermaid_diagram([started, alive], ["n1", "n3"], {event_key(alive): "member=n3"})
    assert diagram.splitlines() == [
        "sequenceDiagram",
        "    participant p0 as n1",
        "    participant p1 as n3",
        "    Note over p1: node_started",
        "    p1-->>p0: after node_started",
        "    Note over p0: member_alive member=n3",
    ]


def test_mermaid_syntax_in_events_is_escaped() -> None:
    keyword_event = event("end", 1, "kind", end=1)
    diagram = mermaid_diagram(
        [keyword_event], [], {event_key(keyword_event): 'a;b#c\n%%{init}%% <b> "' + "x" * 99}
    )
    [_, participant, note] = diagram.splitlines()
    assert participant == "    participant p0 as end"
    text = note.removeprefix("    Note over p0: ")
    assert text.startswith("kind a#59;b#35;c")
    assert not set("<>%\n") & set(text)
