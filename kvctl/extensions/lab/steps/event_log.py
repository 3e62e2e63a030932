"""The chronological event log of a run, and its rendering as one line per event.

Two example lines, each followed by its `EntryKind`:

    n2 stored cart = apples                   HAPPENED
    n2 sent n1 an acknowledgment for cart     SENT
"""

from collections.abc import Iterable, Iterator
from enum import Enum
from itertools import groupby
from typing import NamedTuple

import msgspec

from kvctl.extensions.lab.steps.in_flight import InFlightMessage
from kvctl.extensions.lab.steps.message_labels import MessageLabel, is_rejection
from kvctl.extensions.lab.steps.record_text import join_names
from kvctl_node.protocol.link_fault import Link

EVENTS_MAX = 40
"""Lines per step. Longer reports omit the middle, because the outcome is usually at the end."""


class EntryKind(Enum):
    """The type of event that a journal entry records."""

    ASKED = "asked"
    """A client sent a request to a node."""
    ANSWERED = "answered"
    """A node replied to a client."""
    SENT = "sent"
    """A node sent a message, which is in flight."""
    ARRIVED = "arrived"
    """A message was delivered."""
    LOST = "lost"
    """A message was dropped."""
    HAPPENED = "happened"
    """The state of a node changed, or that of the cluster if the entry has no node."""


class Outages(NamedTuple):
    """The nodes and links that are out of service at one point in a run."""

    down: tuple[str, ...] = ()
    paused: tuple[str, ...] = ()
    faults: tuple[str, ...] = ()
    """The IDs of the active link faults."""
    cut_links: frozenset[Link] = frozenset()


class JournalEntry(msgspec.Struct, frozen=True):
    """An event in a run."""

    kind: EntryKind
    node: str
    """The node on which the event occurred, or the sender of a message. "" if cluster-wide."""
    text: str
    """The event text without the node's name. For a message, its key and payload."""
    other: str = ""
    """The receiver of a message, or the client."""
    message: str = ""
    """The kind of a peer message, or the verb of a client request, such as `put`."""
    label: MessageLabel | None = None
    """The message's label, if the entry is about a peer message."""
    is_failure: bool = False
    """Whether the entry is about a rejection, an error, a lost message or a node's exit."""
    outages: Outages | None = None
    """The outages after the event, if the entry is about a change of state."""
    waited_s: float | None = None
    """How far the clock moved, if the entry is about an advance of time."""

    @property
    def caption(self) -> str:
        """The label of a message's arrow in a sequence diagram."""
        # `put cart = apples` reads well without a colon, but `hashes: 8 range hashes` needs one.
        needs_colon = self.label is not None and not self.label.key and self.text
        return f"{self.message}{': ' if needs_colon else ' '}{self.text}".strip()


def message_entry(kind: EntryKind, flight: InFlightMessage) -> JournalEntry:
    """Return the entry for a message that was sent, delivered or lost."""
    label, is_failure = flight.label, kind is EntryKind.LOST or is_rejection(flight.message)
    return JournalEntry(
        kind, flight.sender, label.line, flight.receiver, label.kind.word, label, is_failure
    )


class EventLine(NamedTuple):
    """The description of an event, and the first entry that it describes, if any."""

    text: str
    entry: JournalEntry | None = None


_OUTGOING = (EntryKind.SENT, EntryKind.LOST)


def event_lines(entries: Iterable[JournalEntry]) -> tuple[str, ...]:
    """Describe the entries of a step in chronological order, one event per line."""
    return tuple(line.text for line in describe_entries(entries))


def describe_entries(entries: Iterable[JournalEntry]) -> list[EventLine]:
    """Return the lines of `event_lines` together with their entries."""
    lines: list[EventLine] = []
    for is_outgoing, group in groupby(entries, key=lambda entry: entry.kind in _OUTGOING):
        describe = _message_lines if is_outgoing else _node_lines
        lines += describe(group)
    if len(lines) > EVENTS_MAX:
        head = EVENTS_MAX // 2
        tail = EVENTS_MAX - head - 1
        lines[head:-tail] = [EventLine(f"... {len(lines) - head - tail:,} events omitted ...")]
    return lines or [EventLine("nothing changed")]


def _node_lines(entries: Iterable[JournalEntry]) -> Iterator[EventLine]:
    """Describe the nodes' state changes and their replies to clients.

    The arrival of a message gets no line, because its effects imply it.
    """
    for entry in entries:
        if entry.kind is EntryKind.HAPPENED:
            yield EventLine(f"{entry.node} {entry.text}".lstrip(), entry)
        elif entry.kind is EntryKind.ANSWERED:
            yield EventLine(f"{entry.node} replied to {entry.other}: {entry.text}", entry)


def _message_lines(entries: Iterable[JournalEntry]) -> Iterator[EventLine]:
    """Describe sent and lost messages. A message with several receivers is one event."""
    by_text: dict[str, list[JournalEntry]] = {}
    for entry in entries:
        by_text.setdefault(_message_line(entry, ""), []).append(entry)
    for group in by_text.values():
        receivers = join_names(dict.fromkeys(entry.other for entry in group))
        yield EventLine(_message_line(group[0], receivers), group[0])


def _message_line(entry: JournalEntry, receivers: str) -> str:
    label = entry.label
    assert label is not None
    if entry.kind is EntryKind.SENT:
        return f"{entry.node} {label.sent_to(receivers)}"
    return (
        f"the `{label.kind.word}` message{label.for_key} from {entry.node} to {receivers} was lost"
    )
