"""Events as a sequence diagram in Mermaid's notation, which many editors can draw.

    sequenceDiagram
        participant p0 as n1
        participant p1 as n3
        Note over p1: node_started
        p1-->>p0: after node_started
        Note over p0: member_alive member=n3

A note is an event. Arrows lead to it from its causes (`happened_before`). Source:
mermaid.js.org/syntax/sequenceDiagram.html.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvctl.analysis.happened_before import EventKey, causes, key_of
from kvctl.text.escaping import printable
from kvctl_node.protocol.events import NodeEvent

DETAILS_CHARS = 60
"""Longer details make the diagram unreadable."""


def mermaid_diagram(
    events: Sequence[NodeEvent], nodes: Sequence[str], details: Mapping[EventKey, str]
) -> str:
    """The whole diagram. `details`: text after the kind of each event."""
    names = dict.fromkeys([*nodes, *(event.node for event in events)])
    participants = {name: f"p{place}" for place, name in enumerate(names)}
    lines = [f"participant {place} as {mermaid_text(name)}" for name, place in participants.items()]
    causes_of = causes(events)
    for event in events:
        here = participants[event.node]
        lines += [
            f"{participants[cause.node]}-->>{here}: after {mermaid_text(cause.kind)}"
            for cause in causes_of.get(key_of(event), ())
        ]
        told = f"{event.kind} {details.get(key_of(event), '')}".rstrip()
        lines.append(f"Note over {here}: {mermaid_text(told)}")
    return "".join(["sequenceDiagram\n", *(f"    {line}\n" for line in lines)])


def mermaid_text(text: str) -> str:
    """The text without characters that have a meaning in Mermaid."""
    if len(text) > DETAILS_CHARS:
        text = text[: DETAILS_CHARS - 3] + "..."
    return "".join(f"#{ord(one)};" if one in "#;:<>%" else one for one in printable(text))
