"""The write history of one key, reconstructed from the nodes' events.

For every stored write, the coordinator logs its dot and a version vector of the writes that the
client had seen. These establish causal order even if the hosts' clocks are wrong:

    n1:1 ───┐
            ├──▶ n1:2        n1:2 has seen both, so it replaced both
    n3:1 ───┘                n3:1 had not seen n1:1, so the two were siblings

Some writes may be missing, because nodes log only a few events per second under load and delete old
event files. The history points out such gaps.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec

from kvctl.analysis.event_format import listed_with_and, plain_words
from kvctl_node.protocol.events import NodeEvent

Dot = tuple[str, int]


class Write(msgspec.Struct, frozen=True, rename={"saw": "version", "is_sure": "sure"}):
    """A stored put or delete, as reported by a `key_written` event."""

    at_ms: int
    node: str
    """The coordinator of the write."""
    op: str
    dot: Dot
    saw: Mapping[str, int]
    """The write's version vector, including the write itself."""
    acked: tuple[str, ...]
    hinted: Mapping[str, str]
    """The target of each hint, keyed by the node that stores the hint."""
    unseen: Sequence[tuple[str, int, int]] = ()
    """Ranges of writes, as (node, first, last), that `saw` covers but this write had not seen."""
    how: str = ""
    """The write mode: `overwrite`, `blind`, `context` or `restore`, or "" if unknown."""
    away: tuple[str, ...] = ()
    """The primary replicas that the coordinator could not reach."""
    is_sure: bool = True
    """Whether the write was acknowledged. If not, the client got an indeterminate outcome."""

    def has_seen(self, dot: Dot) -> bool:
        """Return True if this write's causal context includes `dot`."""
        node, count = dot
        return self.saw.get(node, 0) >= count and not any(
            node == name and first <= count <= last for name, first, last in self.unseen
        )

    @property
    def seen_count(self) -> int:
        """The number of writes that this write had seen, including itself."""
        return sum(self.saw.values()) - sum(last - first + 1 for _, first, last in self.unseen)


class Told(NamedTuple):
    """A write and its effect on earlier versions."""

    write: Write
    replaced: tuple[Dot, ...]
    """The versions that the write had seen and therefore replaced."""
    beside: tuple[Write, ...]
    """The concurrent writes, whose versions remain as siblings."""
    seen: tuple[Dot, ...] = ()
    """The latest writes that it had seen, even if a concurrent write had already replaced them."""


_ASKED_FOR = {
    "blind": "The client used --blind, which never replaces existing versions.",
    "context": "The client sent a stale causal context.",
}
"""The explanation for each write mode in which the client itself caused the siblings."""


def writes_in(events: Iterable[NodeEvent]) -> list[Write]:
    """Return the writes in `events`, sorted by time but always after the writes they had seen.

    Timestamps alone are not sufficient, because the clocks of different hosts can disagree. Neither
    is the number of writes seen, because a blind put has never seen any.
    """
    writes = [_write(event) for event in events if event.kind == "key_written"]
    queues: dict[str, deque[Write]] = {}
    for write in sorted(writes, key=lambda write: write.dot[1]):
        queues.setdefault(write.dot[0], deque()).append(write)
    ordered = []
    while queues:
        heads = [queue[0] for queue in queues.values()]
        first = min(heads, key=lambda head: (_counts_any(head, heads), head.at_ms))
        ordered.append(queues[first.dot[0]].popleft())
        if not queues[first.dot[0]]:
            del queues[first.dot[0]]
    return ordered


def _counts_any(write: Write, others: Iterable[Write]) -> bool:
    """Return True if the version vector of `write` covers any other write in `others`."""
    return any(
        other is not write and write.saw.get(other.dot[0], 0) >= other.dot[1] for other in others
    )


def _write(event: NodeEvent) -> Write:
    fields = {**event.fields, "version": dict(event.fields["version"])}
    return msgspec.convert({**fields, "at_ms": event.at_ms, "node": event.node}, Write)


def told(writes: Sequence[Write]) -> Iterator[Told]:
    """Yield each write with the versions that it replaced and those that it left as siblings."""
    current: list[Write] = []
    for index, write in enumerate(writes):
        replaced = tuple(version.dot for version in current if write.has_seen(version.dot))
        siblings = tuple(version for version in current if not write.has_seen(version.dot))
        seen = replaced or tuple(_last_seen(write, writes[:index]))
        yield Told(write, replaced, siblings, seen)
        current = [*siblings, write]


def _last_seen(write: Write, earlier: Sequence[Write]) -> list[Dot]:
    """Return the earlier writes that `write` had seen, except ancestors of other such writes."""
    latest: list[Write] = []
    for candidate in reversed(earlier):  # a write sorts after every write that it had seen
        if write.has_seen(candidate.dot) and not any(
            later.has_seen(candidate.dot) for later in latest
        ):
            latest.append(candidate)
    return [candidate.dot for candidate in latest]


def sentence_of(one: Told) -> str:
    """Describe a write, with one fact per line."""
    return "\n".join(_facts(one))


def _facts(one: Told) -> Iterator[str]:
    write = one.write
    noun = "delete" if write.op == "del" else "write"
    subject = f"{noun.capitalize()} {name_of(write.dot)}"
    yield f"{write.node} coordinated {noun} {name_of(write.dot)}."
    if one.replaced:
        yield f"{subject} replaced {_names(one.replaced)}, which it had seen."
    elif one.seen:
        yield f"{subject} had seen {_names(one.seen)}."
    elif write.seen_count > 1:
        yield f"{subject} had seen earlier writes that are not in the event log."
    elif not one.beside:
        yield f"{subject} had not seen any earlier version."
    if one.beside:
        kept = "both" if len(one.beside) == 1 else f"all {len(one.beside) + 1}"
        unseen = " or ".join(name_of(other.dot) for other in one.beside)
        yield f"{subject} had not seen {unseen}, so {kept} are kept as siblings."
        yield from _why_unseen(write, one.beside)
    yield f"{listed_with_and(write.acked) or 'No replica'} acknowledged the {noun}."
    for holder, primary in sorted(write.hinted.items()):
        yield f"{holder} acted as a fallback node for {primary} and stored a hint."
    if not write.is_sure:
        yield f"The {noun} did not reach a quorum in time, so its outcome is unknown to the client."


def _why_unseen(write: Write, others: Sequence[Write]) -> list[str]:
    """Explain why `write` had not seen `others`: the write mode, a network cut or a race."""
    if write.how != "overwrite":
        return [_ASKED_FOR[write.how]] if write.how in _ASKED_FOR else []
    if write.away and write.node in write.hinted:
        return [f"{write.node} could not read from enough primary replicas at the time."]
    cuts = [_cut(write, other) or _cut(other, write) for other in others]
    return [*dict.fromkeys(filter(None, cuts))] or ["The writes were in flight at the same time."]


def _cut(write: Write, other: Write) -> str:
    """Name the nodes that had `other` but that the coordinator of `write` could not reach.

    Return "" if there were none.
    """
    holders = {other.node, *other.acked}
    unreachable = sorted(holders.intersection(write.away))
    return (
        f"{write.node} could not reach {' or '.join(unreachable)} at the time."
        if unreachable
        else ""
    )


_BETWEEN = frozenset(
    (
        *("hint_stored", "hint_delivered", "read_repaired", "keys_repaired"),
        *("tombstone_reaped", "clock_truncated", "copy_lost"),
    )
)
"""The event kinds that describe what happened to a key's records between writes."""


def other_sentence(event: NodeEvent) -> str:
    """Describe an event that affected the key's replicas, or return "" for any other event."""
    return f"{plain_words([event])}." if event.kind in _BETWEEN else ""


def name_of(dot: Dot) -> str:
    """Format a dot, for example as `n1:3`."""
    return f"{dot[0]}:{dot[1]}"


def _names(dots: Sequence[Dot]) -> str:
    return listed_with_and([name_of(dot) for dot in dots])
