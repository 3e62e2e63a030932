"""Forgetting tombstones: the only way in which a key's history ever ends.

A tombstone has to outlive every older copy of its key, or the deleted value would come back. So it
goes only when nobody has anything older left, and when that was asked of everybody:

    find ──▶ ask all members ──▶ pause ──▶ ask them again ──▶ order the other primaries ──▶ drop
             every primary holds exactly this tombstone, and nobody a hint,        the own copy
             a stand-in's copy or a copy that was left behind by a move

* Only tombstones older than the grace time are looked at; it is longer than hints, retries and
  messages live.
* Asking twice, the second time after all first answers, meets a hint that moved from one member to
  another between their answers.
* The pause before that is longer than any message with an older copy lives: a hint, a repair or a
  replica's write that was sent before the first answers has come and been seen by the second, or is
  refused for its deadline. (A second copy of a delivered hint, held back by the network until after
  the drop, would bring the value back.)
* Each drop is compare-and-delete: a primary whose copy changed meanwhile keeps it.
* A primary raises its actor epoch before it drops copies that it minted dots for, once per batch,
  so that a key created again never repeats a dot.
* The asker drops last, and only what all others have dropped. If an answer is lost, its copy stays
  and anti-entropy brings the tombstone back to the others: forgetting is tried again later.
* Each primary keeps account of how young the forgotten tombstones may have been: an old disk that
  is put back is screened by it (`disk_screening`).

Any member missing, at any step, ends the attempt. The first owner of a partition does the asking.

What goes wrong without a new epoch is told in riak_kv's issues 679 and 1094. Asking every member
twice is ours.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from kvctl_node.causality.dvvset import StoredObject, decode_object, is_deleted
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import CorruptRecordError
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ports import Instant, Position
from kvctl_node.ports.outbox import Outbox, names_of
from kvctl_node.protocol.repair_messages import ReapAnswer, ReapDone, ReapOrder, ReapQuestion
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.paging import read_on
from kvctl_node.replication.replica.reap_watermark import note_reaped, youngest_ms
from kvctl_node.replication.task import Conversation, Story
from kvctl_node.topology.active import RingInForce

SLICE_KEYS = 128
SLICE_BYTES_MAX = 1024 * 1024
SLICE_INTERVAL_S = 0.25
"""Looking for old tombstones reads everything once per interval; there is no hurry, and a busy node
has better things to do."""
BATCH_KEYS = 64
"""So many tombstones are asked about together, and at most a slice more."""


class Tombstone(NamedTuple):
    """A copy that may be forgotten if it still has this digest everywhere."""

    key: bytes
    digest: bytes


def is_forgettable(stored: StoredObject, now: Instant, grace_ms: int) -> bool:
    """Whether nothing but tombstones is left, and the youngest write is older than the grace."""
    if not stored.deleted or not stored.siblings:
        return False
    return now.wall_ms - youngest_ms(stored.context) > grace_ms


class TombstoneReaping:
    """Looks for old tombstones of which this node is the first owner, and gets them forgotten."""

    def __init__(
        self,
        config: ClusterConfig,
        ring: RingInForce,
        replica: Replica,
        liveness: PeerLiveness,
        outbox: Outbox,
        rng: random.Random,
    ) -> None:
        self._config, self._timing = config.repair, config.timing
        self._ring = ring
        self._replica = replica
        self._storage = replica.storage
        self._liveness = liveness
        self._outbox = outbox
        self._rng = rng
        self._talk = Conversation(outbox, config.timing.replica_timeout_ms)
        self.on_new_ring()

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {
            ReapQuestion: self.on_reap_question,
            ReapAnswer: self._talk.on_answer,
            ReapOrder: self.on_reap_order,
            ReapDone: self._talk.on_answer,
        }

    def next_s(self) -> float:
        """When there is something to do, on the monotonic clock."""
        return self._talk.next_s

    def on_tick(self, now: Instant) -> None:
        """Go on if it is time."""
        self._talk.on_tick(now)

    def on_new_ring(self) -> None:
        """Owners have changed: who was asked before may not have told of everything."""
        self._talk.begin(self._sweep())

    # ------------------------------------------------------------ asking

    def _sweep(self) -> Story[None]:
        """Look through everything, again and again."""
        talk, interval_s = self._talk, self._config.reap_interval_ms / 1000
        if not interval_s:
            return
        due_s = talk.now.monotonic_s + interval_s * (0.5 + self._rng.random())
        while True:
            yield due_s
            due_s = talk.now.monotonic_s + interval_s
            found: list[Tombstone] = []
            cursor: Position | None = Position(0, b"")
            while cursor is not None and self._all_reachable():
                cursor = self._look_on(cursor, found)
                if len(found) >= BATCH_KEYS or cursor is None:
                    yield from self._forget(found)
                    found = []
                yield talk.now.monotonic_s + SLICE_INTERVAL_S

    def _look_on(self, cursor: Position, found: list[Tombstone]) -> Position | None:
        """Add the tombstones of one slice; returns where to go on."""
        stop = self._ring.map.partitions
        page = read_on(self._storage, cursor, stop, keys_max=SLICE_KEYS, bytes_max=SLICE_BYTES_MAX)
        for partition, key, record in page.entries:
            if (
                self._ring.map.owners[partition][0] == self._ring.name
                and is_deleted(record.content)
                and is_forgettable(
                    decode_object(record.content), self._talk.now, self._config.reap_grace_ms
                )
            ):
                found.append(Tombstone(key, record.digest))
        return page.next

    def _all_reachable(self) -> bool:
        members = self._ring.map.members
        return not self._ring.moving and all(map(self._liveness.can_reach, members))

    def _forget(self, tombstones: list[Tombstone]) -> Story[None]:
        """Have these dropped everywhere, but for those that somebody objects to."""
        tombstones = yield from self._agreed(ReapQuestion, tombstones)
        yield self._talk.now.monotonic_s + self._message_life_s()
        tombstones = yield from self._agreed(ReapQuestion, tombstones)
        tombstones = yield from self._agreed(ReapOrder, tombstones)
        self._drop(tombstones, self._talk.now)

    def _agreed(
        self, kind: type[ReapQuestion | ReapOrder], tombstones: list[Tombstone]
    ) -> Story[list[Tombstone]]:
        """Send these to all; returns those to which everybody who is concerned has agreed."""
        tombstones = list(filter(self._is_clear, tombstones))
        if not tombstones or not self._all_reachable():
            return []
        deadline_ms = self._talk.now.wall_ms + self._timing.replica_timeout_ms
        question = kind(self._outbox.next_id(), tuple(tombstones), deadline_ms)
        expected: type[ReapAnswer | ReapDone] = ReapAnswer if kind is ReapQuestion else ReapDone
        answers = yield from self._talk.ask(dict.fromkeys(self._ring.peers(), question), expected)
        agreed = set[tuple[str, Tombstone]]()
        for node, answer in answers.items():
            said = answer.clear if isinstance(answer, ReapAnswer) else answer.dropped
            agreed.update((node, one) for one, yes in zip(tombstones, said, strict=False) if yes)
        return [
            one
            for one in tombstones
            if all((node, one) in agreed for node in self._concerned(kind, one.key))
        ]

    def _concerned(self, kind: type[ReapQuestion | ReapOrder], key: bytes) -> Iterable[str]:
        """Every other member has to clear it, and every other owner to drop it."""
        nodes = self._ring.map.members if kind is ReapQuestion else self._owners_of(key)
        return (node for node in nodes if node != self._ring.name)

    def _message_life_s(self) -> float:
        """How long a copy that somebody has read or sent may still turn up: one replica timeout
        while a coordinator collects answers, and one while what it sends then is on its way."""
        timing = self._timing
        return (2 * timing.replica_timeout_ms + 2 * timing.clock_skew_ms) / 1000

    # ------------------------------------------------------------ answering

    def on_reap_question(self, sender: str, message: ReapQuestion, now: Instant) -> None:
        """Answer for this node."""
        clear = tuple(self._is_clear(Tombstone(*one)) for one in message.keys)
        self._outbox.send(sender, ReapAnswer(message.id, clear))

    def on_reap_order(self, sender: str, message: ReapOrder, now: Instant) -> None:
        """Drop what may be dropped, durably with this turn, and say so."""
        dropped = self._drop([Tombstone(*one) for one in message.keys], now)
        self._outbox.send(sender, ReapDone(message.id, tuple(dropped)))

    def _is_clear(self, tombstone: Tombstone) -> bool:
        """A primary: just this copy and nothing else; anybody else: nothing at all."""
        key = tombstone.key
        if self._replica.unproven or key in self._replica.doubted:
            return False
        try:
            record = self._storage.get(self._ring.map.partition_of(key), key)
        except CorruptRecordError:
            return False
        if self._ring.name not in self._owners_of(key):
            return record is None
        return record is not None and record.digest == tombstone.digest and not record.hints

    def _drop(self, tombstones: list[Tombstone], now: Instant) -> list[bool]:
        """Compare and delete; which of them are gone."""
        grace_ms = self._config.reap_grace_ms - 2 * self._timing.clock_skew_ms
        dropped = []
        for one in tombstones:
            partition = self._ring.map.partition_of(one.key)
            gone = False
            if self._ring.name in self._owners_of(one.key) and self._is_clear(one):
                record = self._storage.get(partition, one.key)
                assert record is not None, "a primary replica that is clear must hold the record"
                # Whatever was ordered: nothing but an old tombstone is ever dropped.
                if is_forgettable(decode_object(record.content), now, grace_ms):
                    self._replica.forget(partition, one.key)
                    gone = True
            dropped.append(gone)
        if any(dropped):
            keys = [one.key for one, gone in zip(tombstones, dropped, strict=True) if gone]
            self._outbox.record("tombstone_reaped", count=len(keys), keys=names_of(keys))
            note_reaped(self._storage, now.wall_ms - grace_ms)
        return dropped

    def _owners_of(self, key: bytes) -> tuple[str, ...]:
        return self._ring.map.owners[self._ring.map.partition_of(key)]

    def check_invariants(self) -> None:
        """Assert that this node never waits for itself."""
        self._talk.check_invariants(self._ring.name)
