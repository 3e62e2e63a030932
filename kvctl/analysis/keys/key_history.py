"""The write history of one key, reconstructed from the nodes' events.

For every stored write, the coordinator logs its dot and a version vector of the writes that the
client had seen. These establish causal order even if the hosts' clocks are wrong:

    n1:1 ───┐
            ├──▶ n1:2        n1:2 has seen both, so it replaced both
    n3:1 ───┘                n3:1 had not seen n1:1, so the two were siblings

Some writes may be missing, because nodes log only a few events per second under load and delete old
event files. `history_text` puts the history into words.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import takewhile
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.analysis.keys.write_clock import Dot, Numbering, WriteClock, clock_of_spans
from kvctl_node.causality.causal_context import split_actor
from kvctl_node.protocol.events import KeyWritten, NodeEvent, TombstoneReaped


class Write(WriteClock, frozen=True, kw_only=True):
    """A stored put or delete and its vector clock, as reported by a `key_written` event."""

    at_ms: int
    node: str
    """The coordinator of the write."""
    op: str
    dot: Dot
    acked: tuple[str, ...]
    hinted: Mapping[str, str]
    """The target of each hint, keyed by the node that stores the hint."""
    actors: Mapping[str, int] = {}
    """The highest counter of each actor in the clock. Empty for Paxos, and in old logs."""
    is_retry: bool = False
    """Whether an earlier attempt had stored the write, in which case the clock is incomplete."""
    how: str = ""
    """The write mode: `overwrite`, `blind`, `context`, `restore`, `update` or `paxos`, or "" if
    unknown.
    """
    update: str = ""
    """The operation of an update: `increment`, `add` or `remove`."""
    away: tuple[str, ...] = ()
    """The primary replicas that the coordinator could not reach."""
    bypassed: tuple[str, ...] = ()
    """The reachable primary replicas that the coordinator left out. Only old logs have any."""
    is_sure: bool = True
    """Whether the write was acknowledged. If not, the client got an indeterminate outcome."""
    versions: int | None = None
    """The number of unexpired versions that the coordinator held after the write."""
    request: str = ""
    """The ID that the attempts of one request share, or "" if the log has none."""
    expires_ms: int | None = None
    logged_dot: Dot | None = None
    """The dot that the coordinator reported to the client, if `renumbered` has changed it."""

    def renumbered(self, numbering: Numbering) -> Write | None:
        """Return the write with its counters in `numbering`, or None if it is not part of it."""
        own = Numbering(self.actors)
        dot = next(numbering.convert([(*self.dot, self.dot[1])], own), None)
        if dot is None:
            return None
        clock = clock_of_spans(numbering.convert(self.spans(), own))
        logged_dot = None if dot[:2] == self.dot else self.dot
        return replace(self, dot=dot[:2], saw=clock.saw, unseen=clock.unseen, logged_dot=logged_dot)

    @property
    def has_own_clock(self) -> bool:
        """Whether the clock is exactly what a plain put or delete had seen."""
        return self.how in _PLAIN_MODES and not self.is_retry

    @property
    def seen_count(self) -> int:
        """The number of writes that this write had seen, including itself."""
        return sum(self.saw.values()) - sum(last - first + 1 for _, first, last in self.unseen)


class WriteEffect(NamedTuple):
    """A write and its effect on earlier versions."""

    write: Write
    replaced: tuple[Write, ...]
    """The versions that the write had seen and therefore replaced."""
    siblings: tuple[Write, ...]
    """The concurrent writes, whose versions remain as siblings."""
    seen: tuple[Write, ...] = ()
    """The latest writes that it had seen, even if a concurrent write had already replaced them."""
    earlier_attempts: tuple[Write, ...] = ()
    """The versions that the same request created on other coordinators."""


_PLAIN_MODES = ("overwrite", "blind", "context")


def extract_writes(events: Iterable[NodeEvent]) -> list[Write]:
    """Return the writes in `events`, in an order that respects causality.

    Writes are sorted by time, except that a write always follows the writes that it had seen.
    Timestamps alone are not sufficient, because the clocks of different hosts can disagree. Sorting
    by the number of writes seen would not work either, because a blind put has seen none.
    """
    writes = [parse_write(event) for event in events if isinstance(event, KeyWritten)]
    actors: dict[str, int] = {}
    for write in writes:
        actors |= {name: max(top, actors.get(name, 0)) for name, top in write.actors.items()}
    numbering = Numbering(actors)
    writes = [write.renumbered(numbering) or write for write in writes]
    queues: dict[str, deque[Write]] = {}
    for write in sorted(_drop_retries(writes), key=lambda write: write.dot[1]):
        queues.setdefault(write.dot[0], deque()).append(write)
    ordered = []
    while queues:
        heads = [queue[0] for queue in queues.values()]
        first = min(heads, key=lambda head: (_follows_any(head, heads), head.at_ms))
        ordered.append(queues[first.dot[0]].popleft())
        if not queues[first.dot[0]]:
            del queues[first.dot[0]]
    return ordered


def _drop_retries(writes: Sequence[Write]) -> Iterator[Write]:
    """Yield `writes` without the retries whose first attempt is among them.

    A retry is marked with `is_retry` only if its clock is incomplete. Any other retry is recognized
    by its repeated dot, provided that the event has `actors`. Without them, a repeated dot could
    also be a new write from a node that lost its disk and restarted its counter.
    """
    originals = {write.dot for write in writes if not write.is_retry}
    yielded: set[Dot] = set()
    for write in writes:
        if write.is_retry and write.dot in originals:
            continue
        if write.how in _PLAIN_MODES and write.actors:
            if write.dot in yielded:
                continue
            yielded.add(write.dot)
        yield write


def _follows_any(write: Write, others: Iterable[Write]) -> bool:
    """Return True if the version vector of `write` covers any other write in `others`."""
    return any(
        other is not write and write.saw.get(other.dot[0], 0) >= other.dot[1] for other in others
    )


def parse_write(event: KeyWritten) -> Write:
    """Return the write that a `key_written` event reports."""
    return Write(
        at_ms=event.at_ms,
        node=event.node,
        op=event.op,
        dot=event.dot,
        saw=dict(event.version),
        unseen=event.unseen,
        acked=tuple(event.acked),
        hinted=event.hinted,
        actors=event.actors,
        is_retry=event.retry,
        how=event.how,
        update=event.update,
        away=tuple(event.away),
        bypassed=tuple(event.bypassed),
        is_sure=event.sure,
        versions=event.siblings,
        request=event.request,
        expires_ms=event.expires_ms,
    )


def trace_history(events: Iterable[NodeEvent]) -> list[WriteEffect]:
    """Return the effect of each write in one key's events, which must be in time order."""
    lifetimes = map(extract_writes, split_lifetimes(events))
    return [effect for writes in lifetimes for effect in trace_effects(writes)]


def split_lifetimes(events: Iterable[NodeEvent]) -> list[list[KeyWritten]]:
    """Return the writes in one key's events, in a list for each of its lifetimes.

    Once a delete's tombstone has been reaped, the key starts over with an empty clock.
    """
    lifetimes: list[list[KeyWritten]] = [[]]
    for event in events:
        current = lifetimes[-1]
        if isinstance(event, KeyWritten):
            current.append(event)
        elif isinstance(event, TombstoneReaped) and current and current[-1].op == "del":
            lifetimes.append([])
    return lifetimes


def trace_effects(writes: Sequence[Write]) -> Iterator[WriteEffect]:
    """Yield each write with the versions that it replaced and those that it left as siblings."""
    current: list[Write] = []
    for index, write in enumerate(writes):
        if write.is_retry:
            yield WriteEffect(write, (), ())
            current = [write]  # Nothing is known about the versions that it left in place.
            continue
        current = [item for item in current if item.dot != write.dot or write.how == "paxos"]
        replaced = tuple(version for version in current if write.has_seen(version.dot))
        # Replacing a retry also removes the attempts before it.
        removed = [item for retry in replaced for item in _earlier_attempts(retry, current)]
        kept = [item for item in current if not (write.has_seen(item.dot) or item in removed)]
        attempts = _earlier_attempts(write, kept)
        siblings = tuple(version for version in kept if version not in attempts)
        seen = replaced or tuple(_latest_ancestors(write, writes[:index]))
        yield WriteEffect(write, replaced, siblings, seen, attempts)
        current = [*kept, write]


def _earlier_attempts(write: Write, versions: Sequence[Write]) -> tuple[Write, ...]:
    """Return the `versions` that precede `write`, and belong to the same request."""
    if not write.request:
        return ()
    earlier = takewhile(lambda version: version is not write, versions)
    return tuple(version for version in earlier if version.request == write.request)


def find_clock(dot: Dot, writes: Iterable[Write], actors: Mapping[str, int]) -> WriteClock | None:
    """Return the clock of the sibling at `dot`, or None if the logged `writes` do not establish it.

    `actors` has the highest counter of each actor in the key's clock.
    """
    numbering, nodes = Numbering(actors), [split_actor(actor)[0] for actor in actors]
    clocks = []
    for logged in writes:
        # Without `actors`, an event's counters are reliable only if no node has several epochs.
        is_reliable = not logged.actors and len(set(nodes)) == len(nodes)
        write = logged if is_reliable else logged.renumbered(numbering)
        if write and write.dot == dot and write.has_own_clock:
            clocks.append(clock_of_spans(write.spans()))
    return clocks[0] if clocks and clocks.count(clocks[0]) == len(clocks) else None


def match_dots(writes: Iterable[Write], actors: Mapping[str, int]) -> dict[Dot, Dot]:
    """Map each write's dot in the key's clock to its dot among `writes`.

    `actors` has the highest counter of each actor in that clock. The two dots differ if the
    coordinator lost data, and either the clock or the log lacks one of its earlier writes.
    """
    numbering, dots = Numbering(actors), {}
    for write in writes:
        if current := replace(write, dot=write.logged_dot or write.dot).renumbered(numbering):
            dots[current.dot] = write.dot
    return dots


def has_every_write(writes: Iterable[Write], actors: Mapping[str, int]) -> bool:
    """Return whether `writes` include each write in a key's clock, which must have some.

    `actors` has the highest counter of each actor in that clock.
    """
    known = match_dots((write for write in writes if not write.is_retry), actors)
    return 0 < len(known) == sum(actors.values())


def _latest_ancestors(write: Write, earlier: Sequence[Write]) -> list[Write]:
    """Return the direct ancestors of `write` among the `earlier` writes.

    A direct ancestor is a write that `write` had seen, and that no other ancestor had seen.
    """
    latest: list[Write] = []
    for candidate in reversed(earlier):  # a write sorts after every write that it had seen
        if write.has_seen(candidate.dot) and not any(
            later.has_seen(candidate.dot) for later in latest
        ):
            latest.append(candidate)
    return latest
