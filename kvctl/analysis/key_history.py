"""The history of one key, from the nodes' events: its writes, and what each had seen.

For every stored write, a node records its dot, and a version vector of the writes that its client
had seen. These show which write came before which, even if the machines' clocks are wrong:

    n1:1 ───┐
            ├──▶ n1:2        n1:2 has seen both, so it replaced both
    n3:1 ───┘                n3:1 had not seen n1:1, so the two stood side by side

Some writes may be missing, because nodes record only a few events per second under load, and delete
old event files. The history then says that the write is unknown.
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
    """A put or delete that was stored, as the event `key_written` tells it."""

    at_ms: int
    node: str
    """Its coordinator."""
    op: str
    dot: Dot
    saw: Mapping[str, int]
    """Node → the number of its writes of the key that this one had seen, itself included."""
    acked: tuple[str, ...]
    hinted: Mapping[str, str]
    """Holder of a hint → its target."""
    unseen: Sequence[tuple[str, int, int]] = ()
    """(node, first, last) of writes that `saw` counts although this one had not seen them."""
    how: str = ""
    """`overwrite`, `blind`, `context` or `restore`: what it should replace; "" if unknown."""
    away: tuple[str, ...] = ()
    """The owners that its coordinator could not reach."""
    is_sure: bool = True
    """Whether it was acknowledged. If not, its client knows that the outcome is unknown."""

    def has_seen(self, dot: Dot) -> bool:
        """Whether the other write came before this one."""
        node, count = dot
        return self.saw.get(node, 0) >= count and not any(
            node == name and first <= count <= last for name, first, last in self.unseen
        )

    @property
    def seen_count(self) -> int:
        """Number of writes that it had seen, itself included."""
        return sum(self.saw.values()) - sum(last - first + 1 for _, first, last in self.unseen)


class Told(NamedTuple):
    """A write and its effect on earlier ones."""

    write: Write
    replaced: tuple[Dot, ...]
    """Versions that it had seen, and replaced."""
    beside: tuple[Write, ...]
    """Writes that it had not seen. Their versions stay beside it as siblings."""
    seen: tuple[Dot, ...] = ()
    """The last writes that it had seen, even if a write beside it had also replaced them."""


_ASKED_FOR = {
    "blind": "The client used --blind, which never replaces existing versions.",
    "context": "The client sent a stale causal context.",
}
"""Why a write replaced only versions that it had seen, if its client wanted that."""


def writes_in(events: Iterable[NodeEvent]) -> list[Write]:
    """The writes in these events by time, but each after all writes that it had seen.

    Time alone is not enough, because the clocks of machines differ. The number of writes seen is
    not enough either: a blind put has always seen none.
    """
    told = [_write(event) for event in events if event.kind == "key_written"]
    queues: dict[str, deque[Write]] = {}
    for write in sorted(told, key=lambda write: write.dot[1]):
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
    """Whether its version counts another one of these, which therefore came first."""
    return any(
        other is not write and write.saw.get(other.dot[0], 0) >= other.dot[1] for other in others
    )


def _write(event: NodeEvent) -> Write:
    said = {**event.fields, "version": dict(event.fields["version"])}
    return msgspec.convert({**said, "at_ms": event.at_ms, "node": event.node}, Write)


def told(writes: Sequence[Write]) -> Iterator[Told]:
    """Each write, with the versions that it replaced and those that it left beside it."""
    alive: list[Write] = []
    for number, write in enumerate(writes):
        replaced = tuple(one.dot for one in alive if write.has_seen(one.dot))
        beside = tuple(one for one in alive if not write.has_seen(one.dot))
        seen = replaced or tuple(_last_seen(write, writes[:number]))
        yield Told(write, replaced, beside, seen)
        alive = [*beside, write]


def _last_seen(write: Write, earlier: Sequence[Write]) -> list[Dot]:
    """The writes that it had seen, without those that another one of them had seen."""
    last: list[Write] = []
    for one in reversed(earlier):  # a write comes after all that it had seen
        if write.has_seen(one.dot) and not any(later.has_seen(one.dot) for later in last):
            last.append(one)
    return [one.dot for one in last]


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
    """Why a write had not seen the others: its client's choice, a cut, or concurrent writes."""
    if write.how != "overwrite":
        return [_ASKED_FOR[write.how]] if write.how in _ASKED_FOR else []
    if write.away and write.node in write.hinted:
        return [f"{write.node} could not read from enough primary replicas at the time."]
    cuts = [_cut(write, other) or _cut(other, write) for other in others]
    return [*dict.fromkeys(filter(None, cuts))] or ["The writes were in flight at the same time."]


def _cut(write: Write, other: Write) -> str:
    """`n1 could not reach n3 at the time.`, if n3 had the other write."""
    had_it = {other.node, *other.acked}
    away = sorted(had_it.intersection(write.away))
    return f"{write.node} could not reach {' or '.join(away)} at the time." if away else ""


_BETWEEN = frozenset(
    (
        *("hint_stored", "hint_delivered", "read_repaired", "keys_repaired"),
        *("tombstone_reaped", "clock_truncated", "copy_lost"),
    )
)
"""Kinds of events that tell what became of the copies between the writes."""


def other_sentence(event: NodeEvent) -> str:
    """An event between the writes as a sentence; "" for events that `sentence_of` covers."""
    return f"{plain_words([event])}." if event.kind in _BETWEEN else ""


def name_of(dot: Dot) -> str:
    """`n1:3`."""
    return f"{dot[0]}:{dot[1]}"


def _names(dots: Sequence[Dot]) -> str:
    return listed_with_and([name_of(dot) for dot in dots])
