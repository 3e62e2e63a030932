"""Tombstone garbage collection (reaping), the only way in which a key's history ends.

A tombstone must outlive every older copy of its key, or the deleted value would reappear. It is
therefore dropped only after every member has confirmed that no older copy remains:

    find ──▶ query all members ──▶ pause ──▶ query again ──▶ other primaries drop ──▶ drop locally
             (every primary holds exactly this tombstone, and no node
             holds a hint, a fallback record or a stray left by a move)

* Only tombstones older than the grace period are considered. The grace period is longer than the
  lifetime of hints, retries and messages.
* The second query starts after all responses to the first, which catches a hint that moved between
  two members while they were responding.
* The pause is longer than the lifetime of any message that carries an older record. A hint, repair
  or replica write sent before the first responses has either arrived by the second query or is
  rejected as expired. Otherwise, a duplicate of a delivered hint could arrive after the drop and
  resurrect the value.
* Each drop is a compare-and-delete, so a primary keeps a record that changed in the meantime.
* Before dropping records that it minted dots for, a primary raises its actor epoch, once per batch,
  so that a recreated key never reuses a dot.
* The initiator drops last, and drops only what all other primaries have dropped. If a response is
  lost, the initiator keeps its tombstone, anti-entropy restores it on the others, and a later sweep
  retries.
* Each primary records a watermark for the newest tombstone that it may have reaped. The stale-disk
  scrub checks restored disks against it (`bootstrap.stale_disk_scrub`).

Expired versions count as tombstones. The grace period then runs from the later of the last write
and the last expiry, so a value written with an expiry in the past still outlives what it replaced.
Reaping is the only irreversible effect of expiry, so every primary must confirm it by both its own
clock and the cluster clock. The watermark is compared with write times only.

The first replica of a partition is the initiator. An unreachable member at any step aborts the
attempt.

riak_kv issues 679 and 1094 describe what goes wrong without a new actor epoch. Querying every
member twice is specific to kvctl.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from kvctl_node.causality.dvvset import StoredObject, decode_object, is_deleted
from kvctl_node.causality.expiry import last_expiry_ms, may_expire
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import CorruptRecordError
from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ports import Instant, Position
from kvctl_node.ports.outbox import Outbox, format_event_keys
from kvctl_node.protocol.repair_messages import ReapAnswer, ReapDone, ReapOrder, ReapQuestion
from kvctl_node.replication.coroutine_task import Task, TaskRunner
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.reap_watermark import advance_reap_watermark, newest_stamp_ms
from kvctl_node.replication.replica.record_iterator import read_page
from kvctl_node.topology.active_ring import ActiveRing

SLICE_KEYS = 128
SLICE_BYTES_MAX = 1024 * 1024
SLICE_INTERVAL_S = 0.25
"""The pause between slices. A sweep reads all data and is not urgent, so it runs slowly."""
BATCH_KEYS = 64
"""The number of tombstones that triggers a round. A batch can exceed it by up to one slice."""


class Tombstone(NamedTuple):
    """A tombstone that can be reaped if it still has this digest on every replica."""

    key: bytes
    digest: bytes


def is_reapable(stored: StoredObject, now: Instant, grace_ms: int) -> bool:
    """Return whether the object's last write and last expiry are both past the grace period."""
    if not stored.siblings:
        return False
    return now.wall_ms - max(newest_stamp_ms(stored.context), last_expiry_ms(stored)) > grace_ms


class TombstoneGC:
    """The tombstone garbage collector, which sweeps the ranges whose first replica is this node."""

    def __init__(
        self,
        config: ClusterConfig,
        ring: ActiveRing,
        replica: Replica,
        liveness: PeerLiveness,
        outbox: Outbox,
        rng: random.Random,
        clock: ClusterClock,
    ) -> None:
        self._clock = clock
        self._config, self._timing = config.repair, config.timing
        self._ring = ring
        self._replica = replica
        self._storage = replica.storage
        self._liveness = liveness
        self._outbox = outbox
        self._rng = rng
        self._runner = TaskRunner(outbox, config.timing.replica_timeout_ms)
        self.on_new_ring()

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {
            ReapQuestion: self.on_reap_question,
            ReapAnswer: self._runner.on_response,
            ReapOrder: self.on_reap_order,
            ReapDone: self._runner.on_response,
        }

    def next_s(self) -> float:
        """Return the monotonic time at which `on_tick` is next due."""
        return self._runner.next_s

    def on_tick(self, now: Instant) -> None:
        """Resume the sweep if it is due."""
        self._runner.on_tick(now)

    def on_new_ring(self) -> None:
        """Restart the sweep, because confirmations under the previous ring may be incomplete."""
        self._runner.start(self._sweep())

    # ------------------------------------------------------------ initiator

    def _sweep(self) -> Task[None]:
        """Scan all local records periodically, and reap old tombstones in batches."""
        runner, interval_s = self._runner, self._config.reap_interval_ms / 1000
        if not interval_s:
            return
        due_s = runner.now.monotonic_s + interval_s * (0.5 + self._rng.random())
        while True:
            yield due_s
            due_s = runner.now.monotonic_s + interval_s
            batch: list[Tombstone] = []
            cursor: Position | None = Position(0, b"")
            while cursor is not None and self._can_reap():
                cursor = self._scan_slice(cursor, batch)
                if len(batch) >= BATCH_KEYS or cursor is None:
                    yield from self._reap(batch)
                    batch = []
                yield runner.now.monotonic_s + SLICE_INTERVAL_S

    def _scan_slice(self, cursor: Position, found: list[Tombstone]) -> Position | None:
        """Append the reapable tombstones in one slice to `found`, and return the next position."""
        stop = self._ring.map.partitions
        page = read_page(
            self._storage, cursor, stop, keys_max=SLICE_KEYS, bytes_max=SLICE_BYTES_MAX
        )
        for partition, key, record in page.entries:
            if (
                self._ring.map.owners[partition][0] == self._ring.name
                and (is_deleted(record.content) or may_expire(record.content))
                and is_reapable(
                    decode_object(record.content), self._runner.now, self._config.reap_grace_ms
                )
            ):
                found.append(Tombstone(key, record.digest))
        return page.next

    def _can_reap(self) -> bool:
        members = self._ring.map.members
        return not self._ring.moving and all(map(self._liveness.can_reach, members))

    def _reap(self, tombstones: list[Tombstone]) -> Task[None]:
        """Reap these tombstones on every replica, skipping any that are not confirmed."""
        tombstones = yield from self._run_round(ReapQuestion, tombstones)
        yield self._runner.now.monotonic_s + self._message_lifetime_s()
        tombstones = yield from self._run_round(ReapQuestion, tombstones)
        tombstones = yield from self._run_round(ReapOrder, tombstones)
        self._drop(tombstones, self._runner.now)

    def _run_round(
        self, kind: type[ReapQuestion | ReapOrder], tombstones: list[Tombstone]
    ) -> Task[list[Tombstone]]:
        """Send one query or order to all members, and return the tombstones that were confirmed."""
        tombstones = list(filter(self._is_safe_to_reap, tombstones))
        if not tombstones or not self._can_reap():
            return []
        deadline_ms = self._runner.now.wall_ms + self._timing.replica_timeout_ms
        request = kind(self._outbox.next_id(), tuple(tombstones), deadline_ms)
        expected: type[ReapAnswer | ReapDone] = ReapAnswer if kind is ReapQuestion else ReapDone
        responses = yield from self._runner.request(
            dict.fromkeys(self._ring.peers(), request), expected
        )
        confirmed = set[tuple[str, Tombstone]]()
        for node, response in responses.items():
            results = response.clear if isinstance(response, ReapAnswer) else response.dropped
            confirmed.update(
                (node, tombstone) for tombstone, ok in zip(tombstones, results, strict=False) if ok
            )
        return [
            tombstone
            for tombstone in tombstones
            if all(
                (node, tombstone) in confirmed for node in self._required_nodes(kind, tombstone.key)
            )
        ]

    def _required_nodes(self, kind: type[ReapQuestion | ReapOrder], key: bytes) -> Iterable[str]:
        """Return the peers that must confirm a round.

        A query needs all members, and an order needs the key's replicas.
        """
        nodes = self._ring.map.members if kind is ReapQuestion else self._replicas_for(key)
        return (node for node in nodes if node != self._ring.name)

    def _message_lifetime_s(self) -> float:
        """Return how long a record that was already read or sent can still arrive.

        This allows one replica timeout for a coordinator to collect responses, another for its
        resulting message to be delivered, and clock skew for both.
        """
        timing = self._timing
        return (2 * timing.replica_timeout_ms + 2 * timing.clock_skew_ms) / 1000

    # ------------------------------------------------------------ responder

    def on_reap_question(self, sender: str, message: ReapQuestion, now: Instant) -> None:
        """Report which of the tombstones this node confirms as safe to reap."""
        clear = tuple(self._is_safe_to_reap(Tombstone(*entry)) for entry in message.keys)
        self._outbox.send(sender, ReapAnswer(message.id, clear))

    def on_reap_order(self, sender: str, message: ReapOrder, now: Instant) -> None:
        """Drop the eligible tombstones durably, and report which ones were dropped."""
        dropped = self._drop([Tombstone(*entry) for entry in message.keys], now)
        self._outbox.send(sender, ReapDone(message.id, tuple(dropped)))

    def _is_safe_to_reap(self, tombstone: Tombstone) -> bool:
        """Return whether this node's state allows the tombstone to be reaped.

        A primary must hold exactly this tombstone, without hints. Any other node must have no
        record of the key.
        """
        key = tombstone.key
        if not self._replica.authority.may_reap(key):
            return False
        try:
            record = self._storage.get(self._ring.map.partition_of(key), key)
        except CorruptRecordError:
            return False
        if self._ring.name not in self._replicas_for(key):
            return record is None
        if record is None or record.digest != tombstone.digest or record.hints:
            return False
        return not may_expire(record.content) or self._has_expired(decode_object(record.content))

    def _has_expired(self, stored: StoredObject) -> bool:
        """Return whether all values expired a grace period ago, by the local and cluster clocks."""
        clock = self._clock
        now_ms = min(clock.wall_ms, clock.wall_ms + clock.correction_ms)
        grace_ms = self._config.reap_grace_ms - 2 * self._timing.clock_skew_ms
        return now_ms - last_expiry_ms(stored) > max(0, grace_ms)

    def _drop(self, tombstones: list[Tombstone], now: Instant) -> list[bool]:
        """Drop the tombstones by compare-and-delete, and return whether each one was dropped."""
        grace_ms = self._config.reap_grace_ms - 2 * self._timing.clock_skew_ms
        dropped = []
        for tombstone in tombstones:
            partition = self._ring.map.partition_of(tombstone.key)
            was_dropped = False
            if self._ring.name in self._replicas_for(tombstone.key) and self._is_safe_to_reap(
                tombstone
            ):
                record = self._storage.get(partition, tombstone.key)
                assert record is not None, "a primary replica that is clear must hold the record"
                # Check locally as well, so that no order can drop anything but an old tombstone.
                if is_reapable(decode_object(record.content), now, grace_ms):
                    self._replica.drop(partition, tombstone.key)
                    was_dropped = True
            dropped.append(was_dropped)
        if any(dropped):
            keys = [
                tombstone.key
                for tombstone, was_dropped in zip(tombstones, dropped, strict=True)
                if was_dropped
            ]
            self._outbox.record("tombstone_reaped", count=len(keys), keys=format_event_keys(keys))
            advance_reap_watermark(self._storage, now.wall_ms - grace_ms)
        return dropped

    def _replicas_for(self, key: bytes) -> tuple[str, ...]:
        return self._ring.map.owners[self._ring.map.partition_of(key)]

    def check_invariants(self) -> None:
        """Assert that this node is not waiting for a response from itself."""
        self._runner.check_invariants(self._ring.name)
