"""Hinted handoff: writes that a node has missed are brought to it when it returns (Dynamo §4.6).

A *hint* is a note in a record: this copy is still to be brought to a target. It is left by a node
that stood in for the target in a sloppy quorum, and by a coordinator whose write the target did not
acknowledge. There is one for each key and target, however often the key is written (Dynamo keeps
the object itself once more, in a database of its own; so does Riak, in another way).

Delivery: when the target is reachable, hints are sent in the order in which they were left, some at
a time, at a limited rate. What is sent is the copy as it is then. Each write that the target misses
gives the hint a new number, and an answer settles the number that was sent: so whatever was missed
since is sent again, and so is what got lost, with the next pass over the queue. Everything is found
again after a restart, since hints are durable.

**Another data center.** Where all owners of a key miss a write, because their center is cut off,
one hint is for all of them (`@b`). The copy crosses the link once: an owner there passes it on to
the others, and all of them acknowledge it. Who is still away then gets a hint of its own. Hints
for other centers take at most half of the room, so that a long cut does not keep this node from
standing in for its neighbours. What is dropped, a comparison finds when the center is back
(`replication.anti_entropy.schedule`).

**While owners change.** A hint may be for a node that will not own the key after the change, and
whose copy will be dropped. Such a hint is replaced by hints for all new owners when its turn comes.
A node that leaves gives its copies to those owners that are there, and its hints go
(`replication.handoff.stray_copies`).

Invariants: a hint that counted toward a write quorum is never dropped before its target has the
copy, or W owners have it, unless its copy is damaged (at the byte limit a node refuses to stand in
instead); any other that is dropped is added to `dropped`.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from msgspec import structs

from kvctl_node.config import LimitsConfig, TimingConfig
from kvctl_node.errors import CorruptRecordError
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ports import Hint, HintedKey, Instant, Record, StorageEngine
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.admin_messages import HintQueueRow
from kvctl_node.protocol.repair_messages import HandoffAck, HandoffPut
from kvctl_node.replication.handoff.hint_queue import CENTER_MARK, Queue, Sent
from kvctl_node.replication.handoff.hint_targets import HintTargets
from kvctl_node.replication.task import Conversation, Story
from kvctl_node.topology.active import RingInForce

FAR_WINDOWS = 8
"""Another data center may be a tenth of a second away: so many times more is under way."""
TURN_UP_S = 2.0
"""Nodes that return together are seen one after the other."""


class HintedHandoff:
    """All hints that this node has left for others."""

    def __init__(
        self,
        ring: RingInForce,
        storage: StorageEngine,
        liveness: PeerLiveness,
        outbox: Outbox,
        limits: LimitsConfig,
        timing: TimingConfig,
    ) -> None:
        self._ring = ring
        self._storage = storage
        self._liveness = liveness
        self._outbox = outbox
        self._limits = limits
        self._timing = timing
        self._queues: dict[str, Queue] = {}
        self._report_s = 0.0
        """When to tell of them next, in events."""
        self._held = False
        self._given_up: Counter[tuple[str, str]] = Counter()
        """(target, reason) → hints that were dropped since events last told of it."""
        self.dropped = 0
        """Hints given up undelivered: expired, over the limit, damaged, with a copy that was
        dropped, or since this node leaves."""
        self.on_unhinted: Callable[[int, bytes], None] = lambda partition, key: None
        """Told of copies that no hint keeps here any more."""
        self.targets = HintTargets(ring)
        for kept in storage.hints.queues():
            queue = self._queue(kept.target)
            queue.count, queue.bytes, queue.oldest_ms = kept.hints, kept.bytes, kept.oldest_ms

    # ------------------------------------------------------------ keeping

    @property
    def count(self) -> int:
        """Hints for all targets together."""
        return sum(queue.count for queue in self._queues.values())

    def has_room(self, target: str = "") -> bool:
        """Whether this node may still stand in for others, or keep what this target misses."""
        kept_bytes = sum(queue.bytes for queue in self._queues.values())
        room_bytes = self._limits.hints_bytes_max
        return kept_bytes < (room_bytes // 2 if self.targets.is_far(target) else room_bytes)

    def keep(
        self,
        missed_by: Iterable[str],
        partition: int,
        key: bytes,
        now: Instant,
        *,
        counted: bool,
    ) -> None:
        """Note in the copy of a key that it is still to be brought to these. Durable with this
        turn.

        A hint that does not count is dropped at the byte limit; for one that does, the caller has
        asked `has_room` before it promised anything.
        """
        targets = [one for name in missed_by for one in self.targets.owed(name, partition)]
        try:
            record = self._storage.get(partition, key)
        except CorruptRecordError:  # then comparisons bring the key to whoever misses it
            for target in targets:
                self._drop(target, "damaged")
            return
        if record is None:
            return
        hints = {hint.target: hint for hint in record.hints}
        for target in targets:
            known = hints.get(target)
            if target == self._ring.name:
                continue
            if known is None and not counted and not self.has_room(target):
                self._drop(target, "limit")
                continue
            if known is not None:
                self._take_out(target, known)
            size_bytes = len(record.content)
            since_ms = now.wall_ms if known is None else known.since_ms
            number = self._storage.hints.add(
                target, partition, key, size_bytes=size_bytes, since_ms=since_ms
            )
            counts = counted or (known is not None and known.counted)
            hints[target] = Hint(target, number, since_ms, size_bytes, counts)
            self._queue(target).on_kept(hints[target], key)
        self._rewrite(partition, key, record, hints.values())

    def _take_out(self, target: str, hint: Hint | HintedKey) -> None:
        """A hint leaves the queue of its target."""
        self._storage.hints.remove(target, hint.number)
        self._queue(target).on_gone(hint.size_bytes)

    def _rewrite(self, partition: int, key: bytes, record: Record, hints: Iterable[Hint]) -> None:
        """The same copy, with these hints."""
        kept = tuple(hints)
        if kept != record.hints:
            self._storage.put(partition, key, structs.replace(record, hints=kept))

    def _queue(self, target: str) -> Queue:
        queue = self._queues.get(target)
        if queue is None:
            talk = Conversation(self._outbox, self._timing.replica_timeout_ms)
            queue = self._queues[target] = Queue(talk)
            talk.begin(self._tend(target, queue))
        return queue

    def _drop(self, target: str, reason: str) -> None:
        """Give a hint up; events tell of it with the next tick."""
        self.dropped += 1
        self._given_up[target, reason] += 1

    def _record_at(self, place: HintedKey) -> Record | None:
        """The copy; None if it is damaged: then comparisons bring the key to whoever misses it."""
        try:
            return self._storage.get(place.partition, place.key)
        except CorruptRecordError:
            return None

    def settle(self, place: HintedKey) -> Hint | None:
        """The target has the copy, or is not to get it any more; returns the hint that is gone.

        None if the target has missed another write since, or the copy was dropped.
        """
        record = self._record_at(place)
        if record is None:
            return None
        hint = _hint_at(place, record)
        if hint is None:
            return None
        left = [one for one in record.hints if one is not hint]
        self._rewrite(place.partition, place.key, record, left)
        self._take_out(hint.target, hint)
        if not left:
            self.on_unhinted(place.partition, place.key)
        return hint

    def release(self, record: Record, delivered_to: Iterable[str] = ()) -> None:
        """A copy is dropped, with all its hints."""
        for hint in record.hints:
            self._take_out(hint.target, hint)
            if hint.target not in delivered_to:
                self._drop(hint.target, "copy dropped")

    # ------------------------------------------------------------ what becomes of them

    def on_new_ring(self) -> None:
        """Others own what the hints are of: go through all of them."""
        for target, queue in self._queues.items():
            queue.talk.begin(self._tend(target, queue))

    def next_s(self) -> float:
        """When there is something to do, on the monotonic clock; infinity while nothing is kept."""
        if not (self._queues or self._given_up):
            return math.inf
        return min([self._report_s, *[queue.talk.next_s for queue in self._queues.values()]])

    def wake(self) -> None:
        """A target may have come back: look at once."""
        for queue in self._queues.values():
            queue.talk.wake()

    def on_tick(self, now: Instant) -> None:
        """Go on with every target whose time has come."""
        if now.monotonic_s < self.next_s():
            return
        for queue in list(self._queues.values()):
            queue.talk.on_tick(now)
        if now.monotonic_s >= self._report_s:
            self._report_s = now.monotonic_s + self._timing.handoff_interval_ms / 1000
            self._report()
            self._queues = {target: one for target, one in self._queues.items() if one.count}

    def _tend(self, target: str, queue: Queue) -> Story[None]:
        """Go through the hints of a target, again and again, as long as it is there.

        Not while the disk is full: that a hint is gone is written down with its whole record.
        """
        centers, talk = self._ring.centers.items(), queue.talk
        nodes = {one for one, center in centers if CENTER_MARK + center == target} or {target}
        has_new_owners, back_s = True, math.inf
        queue.cursor = 0
        while True:
            back = nodes & self._liveness.reachable
            if not back:
                back_s = math.inf
            elif back_s == math.inf:
                back_s, queue.cursor = talk.now.monotonic_s, 0  # from the first hint on
            if back != nodes and back_s <= talk.now.monotonic_s < back_s + TURN_UP_S:
                yield back_s + TURN_UP_S
                continue
            if back and not self._held and self._storage.accepts_writes():
                yield from self._settle_sent(queue, self._send(target, queue, talk.now))
            elif not back and (has_new_owners or self._ring.drains):
                self._pass_on(target, queue, talk.now)
                has_new_owners = bool(queue.cursor)
            pause_s = self._timing.handoff_interval_ms / 1000
            if queue.cursor:
                pause_s = self._window(target) / self._limits.handoff_per_s
            yield talk.now.monotonic_s + pause_s

    def _window(self, target: str) -> int:
        """How many hints may be under way; more on a long way."""
        window = min(self._limits.handoff_in_flight_max, self._limits.handoff_per_s)
        return FAR_WINDOWS * window if target[0] == CENTER_MARK else window

    def _next(
        self, target: str, queue: Queue, now: Instant
    ) -> Iterator[tuple[HintedKey, Record, Hint]]:
        """The next hints, each with its copy. One whose copy was damaged is put in order, and one
        that is meant for others by now is replaced."""
        page = self._storage.hints.page(target, queue.cursor, self._window(target))
        queue.cursor = page[-1].number if page else 0
        for place in page:
            record = self._record_at(place)
            hint = None if record is None else _hint_at(place, record)
            if record is None or hint is None:
                self._renew(target, place, now)
            elif target[0] != CENTER_MARK and target not in self._ring.final[place.partition]:
                self._replace(place, [target], now)
            else:
                yield place, record, hint

    def _pass_on(self, target: str, queue: Queue, now: Instant) -> None:
        """The target is away, and perhaps others are to get the copies."""
        for place, _, _ in self._next(target, queue, now):
            if self._ring.drains:
                self._give_away(target, place)

    def _replace(self, place: HintedKey, missed_by: Sequence[str], now: Instant) -> None:
        """Hints for these, if there are any, take the place of another one."""
        hint = self.settle(place)
        if hint is not None and missed_by:
            self.keep(missed_by, place.partition, place.key, now, counted=hint.counted)

    def _give_away(self, target: str, place: HintedKey) -> None:
        """This node leaves, and the target is away: owners that are there have, or get, its copy.

        What it holds as an owner the new ones have, otherwise reads would not have switched.
        """
        if self._ring.holds(place.partition):
            self._drop(target, "this node leaves")
            self.settle(place)
        else:
            self.on_unhinted(place.partition, place.key)

    # ------------------------------------------------------------ bringing home

    def _send(self, target: str, queue: Queue, now: Instant) -> dict[int, Sent]:
        """Send the next copies; returns them by message."""
        sent: dict[int, Sent] = {}
        for place, record, hint in self._next(target, queue, now):
            if not hint.counted and now.wall_ms - hint.since_ms > self._timing.hint_ttl_ms:
                self._drop(target, "expired")
                self.settle(place)
            else:
                self._send_one(target, place, record, sent, now)
        return sent

    def _send_one(
        self, target: str, place: HintedKey, record: Record, sent: dict[int, Sent], now: Instant
    ) -> None:
        """Send a copy to one of those who are to get it, who passes it on to the others."""
        there, absent = self._in_center(target, place.partition)
        if not there:  # at the head of its queue it would hold up the rest
            self._replace(place, absent, now)
            return
        message_id = self._outbox.next_id()
        sent[message_id] = Sent(place, there, absent)
        receiver = there[message_id % len(there)]
        onward = tuple(one for one in there if one != receiver)
        deadline_ms = now.wall_ms + self._timing.replica_timeout_ms
        message = HandoffPut(
            message_id, place.key, record.content, record.recent, deadline_ms, onward=onward
        )
        self._outbox.send(receiver, message)

    def _settle_sent(self, queue: Queue, sent: Mapping[int, Sent]) -> Story[None]:
        """Wait for the answers; what has arrived need not be kept any more."""
        awaited = {(node, number) for number, one in sent.items() for node in one.there}
        answers = yield from queue.talk.wait_for(awaited, HandoffAck)
        for number, (place, there, absent) in sent.items():
            if all((node, number) in answers for node in there):
                self._replace(place, absent, queue.talk.now)
                queue.on_delivered(place.key)

    def _renew(self, target: str, place: HintedKey, now: Instant) -> None:
        """The copy is damaged, or took the place of a damaged one, and so has lost its hint."""
        self._take_out(target, place)
        record = self._record_at(place)
        if record is None:
            self._drop(target, "damaged")
        elif target not in [hint.target for hint in record.hints]:
            self.keep([target], place.partition, place.key, now, counted=True)

    def _in_center(self, target: str, partition: int) -> tuple[list[str], tuple[str, ...]]:
        """Whom a hint is for: those who can be reached, and the others."""
        if target[0] != CENTER_MARK:
            return [target], ()
        centers, reachable = self._ring.centers, self._liveness.reachable
        owners = [one for one in self._ring.final[partition] if centers[one] == target[1:]]
        there = [one for one in owners if one in reachable]
        return there, tuple(one for one in owners if one not in reachable)

    def on_handoff_ack(self, sender: str, message: HandoffAck, now: Instant) -> None:
        """Who was sent copy `id` has it."""
        for target in (sender, CENTER_MARK + self._ring.centers.get(sender, "")):
            if target in self._queues:
                self._queues[target].talk.on_answer(sender, message, now)

    def on_link_lost(self, peer: str) -> None:
        """What was on its way to the peer may not have arrived: do not wait for it."""
        if peer in self._queues:
            self._queues[peer].talk.next_s = 0.0

    # ------------------------------------------------------------ for people

    def hold(self, held: bool) -> None:
        """Stop or resume all deliveries, until the node restarts."""
        self._held = held
        self.wake()

    def summary(self, now: Instant) -> tuple[HintQueueRow, ...]:
        """The queues that hold something, by target."""
        return tuple(
            queue.row(target, now, held=self._held)
            for target, queue in sorted(self._queues.items())
            if queue.count
        )

    def _report(self) -> None:
        """One event per target and interval, not one per hint."""
        for (target, reason), count in self._given_up.items():
            self._outbox.record("hint_dropped", target=target, count=count, reason=reason)
        self._given_up.clear()
        for target, queue in self._queues.items():
            queue.tell(target, self._outbox)

    def check_invariants(self) -> None:
        """Assert that the figures agree with what is stored; for tests and simulation."""
        kept = {queue.target: queue for queue in self._storage.hints.queues()}
        for target, queue in self._queues.items():
            assert queue.count == (kept[target].hints if target in kept else 0)
            assert queue.bytes == (kept[target].bytes if target in kept else 0)


def _hint_at(place: HintedKey, record: Record) -> Hint | None:
    """The hint of a copy that has this place in the queue of its target."""
    return next((hint for hint in record.hints if hint.number == place.number), None)
