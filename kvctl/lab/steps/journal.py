"""What happened in a run, in order, and how the events of a step are reported, one per line.

n2 stored cart = apples                   HAPPENED
n2 sent n1 an acknowledgment for cart     SENT
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import Enum
from itertools import groupby

import msgspec

from kvctl.lab.steps.message_labels import Told, listed

EVENTS_MAX = 40
"""Lines per step. Longer reports omit the middle, because the outcome is usually at the end."""


class EntryKind(Enum):
    """What an entry is about."""

    ASKED = "asked"
    """A client asked a node."""
    ANSWERED = "answered"
    """A node answered a client."""
    SENT = "sent"
    """A node sent a message, which is under way now."""
    ARRIVED = "arrived"
    """A message arrived."""
    LOST = "lost"
    """A message will never arrive."""
    HAPPENED = "happened"
    """Something changed at a node, or, without a node, for all."""


class Entry(msgspec.Struct, frozen=True):
    """One thing that happened."""

    kind: EntryKind
    node: str
    """Where; the sender of a message. "": everywhere."""
    text: str
    """What happened, without the node's name; of a message, what it is about and carries."""
    other: str = ""
    """The receiver of a message, or the client."""
    message: str = ""
    """The word for its kind, if it is a message; `put`, `get` or `del` if a client asks."""
    told: Told | None = None
    """The description of the message, if the entry is about one."""


_OUTGOING = (EntryKind.SENT, EntryKind.LOST)


def event_lines(entries: Iterable[Entry]) -> tuple[str, ...]:
    """Describe the entries of a step in chronological order, one event per line."""
    lines: list[str] = []
    for is_outgoing, group in groupby(entries, key=lambda entry: entry.kind in _OUTGOING):
        describe = _message_lines if is_outgoing else _node_lines
        lines += describe(group)
    if len(lines) > EVENTS_MAX:
        head = EVENTS_MAX // 2
        tail = EVENTS_MAX - head - 1
        lines[head:-tail] = [f"... {len(lines) - head - tail:,} events omitted ..."]
    return tuple(lines) or ("nothing changed",)


def _node_lines(entries: Iterable[Entry]) -> Iterator[str]:
    """Describe state changes and replies to clients. Arrivals are implied by their effects."""
    for entry in entries:
        if entry.kind is EntryKind.HAPPENED:
            yield f"{entry.node} {entry.text}".lstrip()
        elif entry.kind is EntryKind.ANSWERED:
            yield f"{entry.node} replied to {entry.other}: {entry.text}"


def _message_lines(entries: Iterable[Entry]) -> Iterator[str]:
    """Describe sent and lost messages. A message with several receivers is one event."""
    same: dict[str, list[Entry]] = {}
    for entry in entries:
        same.setdefault(_message_line(entry, ""), []).append(entry)
    for group in same.values():
        yield _message_line(group[0], listed(dict.fromkeys(entry.other for entry in group)))


def _message_line(entry: Entry, receivers: str) -> str:
    told = entry.told
    assert told is not None
    if entry.kind is EntryKind.SENT:
        return f"{entry.node} {told.sent_to(receivers)}"
    return f"the `{told.kind.word}` message{told.for_key} from {entry.node} to {receivers} was lost"
