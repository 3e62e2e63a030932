"""Export of events as a Mermaid sequence diagram, which many editors can render.

Example output:

    sequenceDiagram
        participant p0 as n1
        participant p1 as n3
        Note over p1: node_started
        p1-->>p0: after node_started
        Note over p0: member_alive member=n3

Each event is a note, with arrows leading to it from its causes (see `happened_before`). The syntax
is described at mermaid.js.org/syntax/sequenceDiagram.html.
"""

from collections.abc import Mapping, Sequence

from kvctl.analysis.happened_before import EventKey, event_key, find_causes
from kvctl.text.escaping import escape_unprintable
from kvctl_node.protocol.events import NodeEvent

DETAILS_CHARS = 60
"""The maximum length of a label. Longer labels make the diagram unreadable."""


def mermaid_diagram(
    events: Sequence[NodeEvent], nodes: Sequence[str], details: Mapping[EventKey, str]
) -> str:
    """Return the diagram's source. `details` maps each event to the text shown after its kind."""
    names = dict.fromkeys([*nodes, *(event.node for event in events)])
    participants = {name: f"p{alias}" for alias, name in enumerate(names)}
    lines = [
        f"participant {alias} as {escape_mermaid(name)}" for name, alias in participants.items()
    ]
    causes_by_event = find_causes(events)
    for event in events:
        participant = participants[event.node]
        lines += [
            f"{participants[cause.node]}-->>{participant}: after {escape_mermaid(cause.kind)}"
            for cause in causes_by_event.get(event_key(event), ())
        ]
        note = f"{event.kind} {details.get(event_key(event), '')}".rstrip()
        lines.append(f"Note over {participant}: {escape_mermaid(note)}")
    return "".join(["sequenceDiagram\n", *(f"    {line}\n" for line in lines)])


def escape_mermaid(text: str) -> str:
    """Truncate `text` and escape the characters that are special in Mermaid."""
    if len(text) > DETAILS_CHARS:
        text = text[: DETAILS_CHARS - 3] + "..."
    return "".join(
        f"#{ord(char)};" if char in "#;:<>%" else char for char in escape_unprintable(text)
    )
