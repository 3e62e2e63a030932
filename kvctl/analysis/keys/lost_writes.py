"""The acknowledged writes that are gone.

A write is reported as lost only if all of the following hold:

* Its client got an acknowledgment, and no later acknowledged write has replaced it.
* Every node that acknowledged it has lost data since, or has left the cluster.
* Every node was read, and none has the write in its clock, as it would if it held the write or any
  version that superseded it.
* It cannot have survived under another dot, through a restore or another attempt of its request.
* It mattered when it was lost. A delete or an expired value does only if a value is now visible.
* The logs rule out that the nodes forgot it on purpose, by reaping a tombstone or pruning a clock.

A write that was left out of the logs cannot be reported, and neither can one to a linearizable key,
whose record has no clock.
"""

from bisect import bisect_right, insort
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from kvctl.analysis.keys.key_history import Write, extract_writes
from kvctl.analysis.keys.stored_records import format_dots
from kvctl.analysis.keys.write_clock import Numbering
from kvctl.engine.key_copies import KeyCopies
from kvctl.engine.operator_events import OPERATOR, OperatorRemoved, OperatorWiped
from kvctl.text.node_names import join_with_and, sort_names
from kvctl_node.causality.causal_context import CausalContext, highest_by_actor
from kvctl_node.causality.crdt import RESTORED
from kvctl_node.protocol.events import (
    ClockTruncated,
    CopyLost,
    KeyWritten,
    NodeEvent,
    RebuildStarted,
    TableGivenUp,
    TombstoneReaped,
)

KEYS_CHECKED_MAX = 100
"""The most keys that one search reads from the nodes."""


class EndangeredWrite(NamedTuple):
    """An acknowledged write that only survives if it had spread beyond its write quorum."""

    key: str
    write: Write
    lost_ms: int
    """When the last of the nodes that acknowledged it lost data."""


class LostWrites(NamedTuple):
    """The result of a search."""

    writes: Sequence[EndangeredWrite] = ()
    is_complete: bool = True
    """False if there may be more, because not every write was logged or checked."""


class DataLosses:
    """What the events say about the ways in which a write can have disappeared."""

    def __init__(self, events: Iterable[NodeEvent] = ()) -> None:
        self._losses_ms: defaultdict[tuple[str, str | None], list[int]] = defaultdict(list)
        """The times at which a node lost its record of a key, or for None, of any key."""
        self._forgotten_ms: defaultdict[str | None, int] = defaultdict(int)
        """The latest time at which a key's writes, or for None any key's, may have been forgotten.
        """
        self._logged: set[str] = {OPERATOR}
        for event in events:
            self.add(event)

    def add(self, event: NodeEvent) -> None:
        """Take the next event of a node or of the operator, in the order of that one's log."""
        if event.node not in self._logged:
            self._logged.add(event.node)
            if (event.generation, event.seq) != (1, 1):  # Its older events could say anything.
                self._forget([None], event)
        match event:
            case OperatorWiped() | OperatorRemoved() | RebuildStarted() | TableGivenUp():
                insort(self._losses_ms[event.subject or event.node, None], event.at_ms)
            case CopyLost():
                insort(self._losses_ms[event.node, event.key], event.at_ms)
            case ClockTruncated():
                self._forget([event.key], event)
            case TombstoneReaped(keys=keys):
                self._forget(keys if keys and len(keys) == event.count else [None], event)

    def _forget(self, keys: Iterable[str | None], event: NodeEvent) -> None:
        for key in keys:
            self._forgotten_ms[key] = max(self._forgotten_ms[key], event.at_ms)

    @property
    def times_ms(self) -> list[int]:
        """The times at which any node lost data."""
        return [at_ms for times_ms in self._losses_ms.values() for at_ms in times_ms]

    def endangered(self, events: Sequence[KeyWritten]) -> list[EndangeredWrite]:
        """Return those of one key's writes that are lost, unless some node has them."""
        if not any(self._lost_ms(event.key, event) for event in events):
            return []
        key, writes = events[0].key, extract_writes(events)
        forgotten_ms = max(self._forgotten_ms.get(name, 0) for name in (key, None))
        return [
            EndangeredWrite(key, write, lost_ms)
            for index, write in enumerate(writes)
            if write.is_sure
            and write.at_ms > forgotten_ms
            and (lost_ms := self._lost_ms(key, write))
            and not any(_replaces(writes[later], write) for later in range(index + 1, len(writes)))
        ]

    def _lost_ms(self, key: str, write: Write | KeyWritten) -> int | None:
        """Return when all the copies that counted toward W may have been gone, if that is so."""
        ends_ms = []
        for node in write.acked:
            holders = {node, write.hinted.get(node, node)}  # A fallback node hands its copy off.
            histories = (
                self._losses_ms.get((name, of), []) for name in holders for of in (key, None)
            )
            later_ms = [
                times_ms[index]
                for times_ms in histories
                if (index := bisect_right(times_ms, write.at_ms)) < len(times_ms)
            ]
            if not later_ms:
                return None
            ends_ms.append(min(later_ms))
        return max(ends_ms, default=None)


def _replaces(later: Write, write: Write) -> bool:
    """Return whether a client was told that `write` is replaced. An update only adds to it."""
    return later.is_sure and later.how != "update" and later.has_seen(write.dot)


def is_lost(endangered: EndangeredWrite, copies: KeyCopies) -> bool:
    """Return whether the copies prove that a write is gone, and that its loss made a difference."""
    write, context = endangered.write, copies.merged.context
    dot = Numbering(write.actors).unfold(write.logged_dot or write.dot)
    if dot is None or copies.unread or context.covers(*dot) or _may_have_other_dot(write, context):
        return False
    had_expired = write.expires_ms is not None and write.expires_ms <= endangered.lost_ms
    return bool(copies.versions) or not (write.op == "del" or had_expired)


def _may_have_other_dot(write: Write, context: CausalContext) -> bool:
    """Return whether `context` has a dot that is unknown to a write, and can hold its value."""
    return any(
        highest > write.actors.get(actor, 0) and (write.request or RESTORED in actor)
        for actor, highest in highest_by_actor(context).items()
    )


def find_lost_writes(
    endangered: Iterable[EndangeredWrite], inspect: Callable[[str], KeyCopies]
) -> LostWrites:
    """Look for writes on the nodes. The latest come first, which had the least time to spread."""
    by_key: dict[str, list[EndangeredWrite]] = {}
    for item in sorted(endangered, key=lambda item: item.write.at_ms, reverse=True):
        by_key.setdefault(item.key, []).append(item)
    lost: list[EndangeredWrite] = []
    is_complete = len(by_key) <= KEYS_CHECKED_MAX
    for key in list(by_key)[:KEYS_CHECKED_MAX]:
        copies = inspect(key)
        lost += [item for item in by_key[key] if is_lost(item, copies)]
        is_complete &= not copies.unread
        if any(copy.result == "no answer" for copy in copies.unread):
            break  # That node could hold any of the other keys too.
    return LostWrites(sorted(lost, key=lambda item: item.write.at_ms), is_complete)


def describe_loss(writes: Sequence[Write]) -> str:
    """Describe the lost writes of one key, in a clause that follows the key's name."""
    dots = format_dots([write.dot for write in writes])
    nodes = join_with_and(sort_names({node for write in writes for node in write.acked}))
    if len(writes) == 1:
        what, them = f"acknowledged {'delete' if writes[0].op == 'del' else 'write'} {dots}", "it"
    else:
        what, them = f"{len(writes):,} acknowledged writes ({dots})", "them"
    return f"lost {what}: only {nodes} had acked {them}, and that data was destroyed"
