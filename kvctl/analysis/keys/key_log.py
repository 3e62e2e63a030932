"""The history of one key, selected from the events of all nodes.

Most events of a key name it. Two other kinds matter as well:

* A rebuild names no keys, but it explains why a node no longer has a write that it acknowledged.
* An event for a batch of hints, repairs or tombstones names only its first few keys. If a node was
  waiting for the key when such a batch arrived, the history shows the batch as uncertain.
"""

import heapq
from bisect import insort
from collections.abc import Sequence
from operator import attrgetter, itemgetter
from typing import NamedTuple

from kvctl.analysis.event_format import describe_events
from kvctl.analysis.keys.history_text import describe_conflict, history_entries
from kvctl.analysis.keys.key_history import has_every_write, parse_write, split_lifetimes
from kvctl.analysis.keys.log_gaps import LogGaps
from kvctl.engine.key_copies import KeyCopies
from kvctl_node.causality.causal_context import highest_by_actor
from kvctl_node.protocol.events import (
    CopyLost,
    HintDelivered,
    HintStored,
    KeyBatch,
    KeyEvent,
    KeysRepaired,
    KeyWritten,
    NodeEvent,
    RebuildFinished,
    RebuildStarted,
)

_by_time = attrgetter("at_ms")


def mentions_key(event: NodeEvent, key: str) -> bool:
    """Return True if the event's `key` field, or its `keys` sample, contains the given key."""
    if isinstance(event, KeyBatch):
        return key in (event.keys or ())
    return isinstance(event, KeyEvent) and event.key == key


class KeyHistory(NamedTuple):
    """The history that `kvctl why` and the dashboard's key page show."""

    entries: Sequence[tuple[int, str]] = ()
    """The time and the description of each write and each replication step."""
    notes: Sequence[str] = ()
    """The reasons why entries can be missing."""
    cause: str = ""
    """Why the key's current versions conflict, if that is known. No entry repeats it."""


class KeyLog:
    """The events that bear on one key."""

    def __init__(self, key: str) -> None:
        self._key = key
        self._gaps = LogGaps()
        self.events: list[NodeEvent] = []
        """The events that name the key, in time order."""
        self._others: list[NodeEvent] = []
        """The rebuilds, and the batches that may include the key, in time order."""

    def add(self, event: NodeEvent) -> bool:
        """Take the next event of a node, and return True if it may change `entries`.

        Each node's events must arrive in the order of its log, including those of other keys.
        """
        self._gaps.add(event)
        if mentions_key(event, self._key):
            insort(self.events, event, key=_by_time)
        elif isinstance(event, RebuildStarted | RebuildFinished) or _count_unnamed(event):
            insort(self._others, event, key=_by_time)
        else:
            return False
        return True

    def entries(self) -> list[tuple[int, str]]:
        """Return the time and description of each step of the history, with one fact per line."""
        others = [(event.at_ms, _describe_other(event)) for event in self._related()]
        return list(heapq.merge(history_entries(self.events), others, key=itemgetter(0)))

    def timeline(self) -> list[NodeEvent]:
        """Return the key's events, and the rebuilds of the nodes that held it."""
        rebuilds = [
            event
            for event in self._related()
            if isinstance(event, RebuildStarted | RebuildFinished)
        ]
        return list(heapq.merge(self.events, rebuilds, key=_by_time))

    def history(self, copies: KeyCopies | None) -> KeyHistory:
        """Return the history that led to `copies`. It needs no notes if it has all their writes."""
        if copies is None:
            return KeyHistory(self.entries(), self.notes())
        context, cause = copies.merged.context, ""
        if len(copies.versions) > 1:
            cause = describe_conflict(self.events, copies.versions, context)
        entries = self.entries()
        for index, (at_ms, text) in reversed(list(enumerate(entries))):
            if (repeated := f"\n{cause}.") in text:
                entries[index] = (at_ms, text.replace(repeated, ""))
                break
        writes = map(parse_write, split_lifetimes(self.events)[-1])
        is_complete = not copies.unread and has_every_write(writes, highest_by_actor(context))
        return KeyHistory(entries, [] if is_complete else self.notes(), cause)

    def notes(self) -> list[str]:
        """Return a clause for each reason why the history can be incomplete."""
        return list(self._gaps.describe())

    def _related(self) -> list[NodeEvent]:
        """Return the events that belong in the history, although they do not name the key."""
        whereabouts = _Whereabouts()
        for event in heapq.merge(self.events, self._others, key=_by_time):
            if mentions_key(event, self._key):
                whereabouts.on_key_event(event)
            elif isinstance(event, RebuildStarted | RebuildFinished):
                whereabouts.on_rebuild(event)
            else:
                whereabouts.on_batch(event)
        return whereabouts.selected


class _Whereabouts:
    """What the events so far show about the nodes that have the key, or are waiting for it."""

    def __init__(self) -> None:
        self.selected: list[NodeEvent] = []
        """The events that belong in the history, although they do not name the key."""
        self._involved: set[str] = set()
        """The nodes that have held the key, or should have."""
        self._rebuilding: set[str] = set()
        self._hints: dict[tuple[str, str], NodeEvent | None] = {}
        """The first batch that may have delivered each pending hint, by its holder and target."""
        self._behind: set[str] = set()
        """The nodes that lack a write, and have had no repair that may have included it."""

    def on_key_event(self, event: NodeEvent) -> None:
        """Follow an event that names the key."""
        self._involved.add(event.node)
        target = event.subject
        if isinstance(event, KeyWritten):
            write = parse_write(event)
            self._involved.update(write.acked)
            # The coordinator stores the hint itself if it finds no fallback node.
            holders = dict.fromkeys((*write.away, *write.bypassed), write.node)
            holders |= {primary: holder for holder, primary in write.hinted.items()}
            for primary, holder in holders.items():
                self._expect_hint(holder, primary)
        elif isinstance(event, HintStored):
            self._expect_hint(event.node, target)
        elif isinstance(event, HintDelivered):
            self._behind.discard(target)
            if (earlier := self._hints.pop((event.node, target), None)) is not None:
                self.selected.remove(earlier)
        elif isinstance(event, KeysRepaired):
            self._involved.update(_ends(event))
            self._behind.difference_update(_ends(event))
        elif isinstance(event, CopyLost):
            self._behind.add(event.node)

    def _expect_hint(self, holder: str, target: str) -> None:
        self._hints[holder, target] = None
        self._involved.add(target)
        self._behind.add(target)

    def on_rebuild(self, event: NodeEvent) -> None:
        """Follow the start or the end of any node's rebuild."""
        if isinstance(event, RebuildStarted) and event.node in self._involved:
            self._rebuilding.add(event.node)
            self._behind.add(event.node)
            self.selected.append(event)
        elif isinstance(event, RebuildFinished) and event.node in self._rebuilding:
            self._rebuilding.remove(event.node)
            self._behind.discard(event.node)
            self.selected.append(event)

    def on_batch(self, event: NodeEvent) -> None:
        """Follow a batch whose unnamed keys may include the key."""
        if event.node not in self._involved:
            return
        hint = (event.node, event.subject)
        if isinstance(event, HintDelivered) and hint in self._hints:
            if self._hints[hint] is None:
                self._hints[hint] = event
                self.selected.append(event)
            if not event.queued:
                del self._hints[hint]
                self._behind.discard(hint[1])
        elif isinstance(event, KeysRepaired) and self._involved.issuperset(ends := _ends(event)):
            if self._behind.intersection(ends):
                self.selected.append(event)
            self._behind.difference_update(ends)


def _ends(repair: NodeEvent) -> tuple[str, str]:
    return repair.node, repair.subject


def _count_unnamed(event: NodeEvent) -> int:
    """Return the number of keys that a batch covers without naming them, or 0 for other events."""
    if not isinstance(event, KeyBatch) or event.keys is None:
        return 0
    writes = event.writes if isinstance(event, HintStored) else None
    return max(0, (writes or event.count) - len(event.keys))


def _describe_other(event: NodeEvent) -> str:
    if isinstance(event, RebuildStarted):
        return f"{event.node} started rebuilding: {event.reason}."
    if isinstance(event, RebuildFinished):
        return f"{event.node} finished rebuilding."
    return f"{describe_events([event])}, perhaps including this key."
