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
* A member syncs its disk before it confirms, so that a power failure cannot undo the delete.
* Each drop is a compare-and-delete, so a primary keeps a record that changed in the meantime.
* Before dropping records that it minted dots for, a primary raises its actor epoch, once per batch,
  so that a recreated key never reuses a dot.
* The initiator drops last, and drops only what all other primaries have dropped. If a response is
  lost, the initiator keeps its tombstone, anti-entropy restores it on the others, and a later sweep
  retries.
* Each primary records a watermark for the newest tombstone that it may have reaped. The stale-disk
  check compares restored disks with it (`bootstrap.stale_disk_check`).

Expired versions count as tombstones. The grace period then runs from the later of the last write
and the last expiry, so a value written with an expiry in the past still outlives what it replaced.
Reaping is the only irreversible effect of expiry, so every primary must confirm it by both its own
clock and the cluster clock. The watermark is compared with write times only.

The first replica of a partition is the initiator. An unreachable member at any step aborts the
attempt. The pause lasts seconds, so the initiator keeps scanning and querying further batches while
earlier ones wait. It scans faster the more tombstones it finds.

riak_kv issues 679 and 1094 describe what goes wrong without a new actor epoch. Querying every
member twice is specific to kvctl.
"""

import random
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from kvctl_node.causality.dvvset import StoredObject, decode_object, is_deleted
from kvctl_node.causality.expiry import last_expiry_ms, may_expire
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import CorruptRecordError
from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ports import Instant, Position, Record, StoredEntry
from kvctl_node.ports.outbox import Outbox, format_event_keys
from kvctl_node.protocol.events import TombstoneReaped
from kvctl_node.protocol.repair_messages import ReapAnswer, ReapDone, ReapOrder, ReapQuestion
from kvctl_node.replication.coroutine_task import Task, TaskRunner
from kvctl_node.replication.replica.gc_marks import newest_stamp_ms
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.record_iterator import read_page
from kvctl_node.topology.active_ring import ActiveRing

SLICE_KEYS = 128
SLICE_BYTES_MAX = 1024 * 1024
SLICE_INTERVAL_S = 0.25
"""The pause after a full slice without tombstones. A sweep reads all data, so it runs slowly."""
SLICE_SHARE_MIN = 1 / 16
"""The cost of a slice that skipped everything, such as removal markers, relative to a full one."""
BATCH_KEYS = 256
BATCH_BYTES = 4 * 1024 * 1024
"""The number or size of records that triggers a round. A batch can exceed either by one slice."""
WAITING_BATCHES_MAX = 128
"""The most batches between their two queries. This bounds memory, and the rate to about 6,500 keys
per second and initiator with the default timing.
"""


class Tombstone(NamedTuple):
    """A tombstone that can be reaped if it still has this digest on every replica."""

    key: bytes
    digest: bytes


class _WaitingBatch(NamedTuple):
    """Tombstones that passed the first query, and the monotonic time at which their pause ends."""

    due_s: float
    tombstones: list[Tombstone]


def is_reapable(stored: StoredObject, now: Instant, grace_ms: int) -> bool:
    """Return whether the object's last write and last expiry are both past the grace period."""
    if not stored.siblings:
        return False
    return now.wall_ms - max(newest_stamp_ms(stored.context), last_expiry_ms(stored)) > grace_ms


def _pause_s(entries: Sequence[StoredEntry], found: int) -> float:
    """Return the pause after a slice, which grows with its size and shrinks with its tombstones."""
    size_bytes = sum(len(entry.record.content) for entry in entries)
    share = max(len(entries) / SLICE_KEYS, size_bytes / SLICE_BYTES_MAX, SLICE_SHARE_MIN)
    return SLICE_INTERVAL_S * min(share, 1) / (1 + found)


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
        self._storage, self._marks = replica.storage, replica.marks
        self._liveness = liveness
        self._outbox = outbox
        self._rng = rng
        self._runner = TaskRunner(outbox, config.timing.replica_timeout_ms)
        self._waiting: deque[_WaitingBatch] = deque()
        """The batches between their two queries, oldest first."""
        self._waiting_keys: set[bytes] = set()
        """The keys in those batches, which the next sweep skips."""
        self._through_ms = 0
        """The watermark in this node's last query, which the order that follows it repeats."""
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
        self._waiting.clear()
        self._waiting_keys.clear()
        self._runner.start(self._sweep_periodically())

    # ------------------------------------------------------------ initiator

    def _sweep_periodically(self) -> Task[None]:
        """Start a sweep once per interval, or once per grace period if that is shorter."""
        runner, config = self._runner, self._config
        interval_s = min(config.reap_interval_ms, config.reap_grace_ms) / 1000
        if not interval_s:
            return
        due_s = runner.now.monotonic_s + interval_s * (0.5 + self._rng.random())
        while True:
            yield from self._reap_until(due_s)
            due_s = runner.now.monotonic_s + interval_s
            yield from self._sweep()

    def _sweep(self) -> Task[None]:
        """Scan all local records, and reap the old tombstones in overlapping batches."""
        runner = self._runner
        for batch, pause_s in self._scan():
            if confirmed := (yield from self._run_round(ReapQuestion, batch)):
                due_s = runner.now.monotonic_s + self._timing.message_lifetime_s
                self._waiting.append(_WaitingBatch(due_s, confirmed))
                self._waiting_keys.update(tombstone.key for tombstone in confirmed)
            yield from self._reap_until(runner.now.monotonic_s + pause_s)

    def _reap_until(self, end_s: float) -> Task[None]:
        """Reap the batches that fall due before `end_s`, and return once there is room for more."""
        waiting = self._waiting
        while waiting and (waiting[0].due_s <= end_s or len(waiting) >= WAITING_BATCHES_MAX):
            batch = waiting.popleft()
            yield from self._reap(batch)
            self._waiting_keys.difference_update(tombstone.key for tombstone in batch.tombstones)
        yield end_s

    def _scan(self) -> Iterator[tuple[list[Tombstone], float]]:
        """Read one slice per step, and yield a batch and the pause before the next slice.

        The batch is empty until enough tombstones have accumulated or the scan ends.
        """
        grace_ms = self._config.reap_grace_ms
        batch: list[Tombstone] = []
        batch_bytes = 0
        cursor: Position | None = Position(0, b"")
        while cursor is not None and self._can_reap():
            entries, cursor = self._read_slice(cursor)
            found = [
                (key, record)
                for _, key, record in entries
                if (may_expire(record.content) or is_deleted(record.content))
                and is_reapable(decode_object(record.content), self._runner.now, grace_ms)
            ]
            batch += [Tombstone(key, record.digest) for key, record in found]
            batch_bytes += sum(len(record.content) for _, record in found)
            pause_s = _pause_s(entries, len(found))
            if len(batch) >= BATCH_KEYS or batch_bytes >= BATCH_BYTES or cursor is None:
                yield batch, pause_s
                batch, batch_bytes = [], 0
            else:
                yield [], pause_s

    def _read_slice(self, cursor: Position) -> tuple[list[StoredEntry], Position | None]:
        """Return the next records that this node should examine, and where to continue."""
        owners, name = self._ring.map.owners, self._ring.name
        page = read_page(
            self._storage, cursor, len(owners), keys_max=SLICE_KEYS, bytes_max=SLICE_BYTES_MAX
        )
        entries = [
            entry
            for entry in page.entries
            if owners[entry.partition][0] == name and entry.key not in self._waiting_keys
        ]
        if page.next is not None:
            for partition in range(page.next.partition, len(owners)):
                if owners[partition][0] == name:
                    return entries, max(page.next, Position(partition, b""))
        return entries, None

    def _can_reap(self) -> bool:
        members = self._ring.map.members
        return not self._ring.moving and all(map(self._liveness.can_reach, members))

    def _reap(self, batch: _WaitingBatch) -> Task[None]:
        """Wait out a batch's pause, then reap the tombstones that all members confirm again."""
        yield batch.due_s
        tombstones = yield from self._run_round(ReapQuestion, batch.tombstones)
        tombstones = yield from self._run_round(ReapOrder, tombstones)
        self._drop(tombstones, self._runner.now, self._through_ms)

    def _run_round(
        self, kind: type[ReapQuestion | ReapOrder], tombstones: list[Tombstone]
    ) -> Task[list[Tombstone]]:
        """Send one query or order to all members, and return the tombstones that were confirmed."""
        tombstones = list(filter(self._is_safe_to_reap, tombstones))
        if not tombstones or not self._can_reap():
            return []
        deadline_ms = self._runner.now.wall_ms + self._timing.replica_timeout_ms
        if kind is ReapQuestion:
            cutoff_ms = self._runner.now.wall_ms - self._config.reap_grace_ms
            self._through_ms = self._marks.consent_to_reap(cutoff_ms)
        request = kind(self._outbox.next_id(), tuple(tombstones), deadline_ms, self._through_ms)
        expected: type[ReapAnswer | ReapDone] = ReapAnswer if kind is ReapQuestion else ReapDone
        responses = yield from self._runner.request(
            dict.fromkeys(self._ring.peers(), request), expected
        )
        unconfirmed: set[int] = set()
        for node in self._ring.peers():
            results: tuple[bool, ...] = ()
            response = responses.get(node)
            if isinstance(response, ReapAnswer):
                results = response.clear
                self._marks.advance_reap_consent(response.reap_consent_ms)
            elif response is not None:
                results = response.dropped
            unconfirmed.update(
                index
                for index, tombstone in enumerate(tombstones)
                if not (index < len(results) and results[index])
                and self._must_confirm(node, kind, tombstone.key)
            )
        return [tombstone for index, tombstone in enumerate(tombstones) if index not in unconfirmed]

    def _must_confirm(self, node: str, kind: type[ReapQuestion | ReapOrder], key: bytes) -> bool:
        """Return whether a round needs the node: queries need all members, orders the replicas."""
        return kind is ReapQuestion or node in self._replicas_for(key)

    # ------------------------------------------------------------ responder

    def on_reap_question(self, sender: str, message: ReapQuestion, now: Instant) -> None:
        """Report which of the tombstones this node confirms as safe to reap."""
        clear = tuple(self._is_safe_to_reap(Tombstone(*entry)) for entry in message.keys)
        consented_ms = self._marks.consent_to_reap(message.through_ms) if any(clear) else 0
        self._outbox.send(sender, ReapAnswer(message.id, clear, consented_ms))

    def on_reap_order(self, sender: str, message: ReapOrder, now: Instant) -> None:
        """Drop the eligible tombstones durably, and report which ones were dropped."""
        dropped = self._drop([Tombstone(*entry) for entry in message.keys], now, message.through_ms)
        self._outbox.send(sender, ReapDone(message.id, tuple(dropped)))

    def _is_safe_to_reap(self, tombstone: Tombstone) -> bool:
        """Return whether this node's state allows the tombstone to be reaped.

        A primary must hold exactly this tombstone, without hints. Any other node must have no
        record of the key.
        """
        return self._examine(tombstone)[0]

    def _examine(self, tombstone: Tombstone) -> tuple[bool, Record | None]:
        """Return whether the tombstone is safe to reap, and the key's local record."""
        key, ring = tombstone.key, self._ring
        if not self._replica.authority.may_reap(key):
            return False, None
        partition = ring.map.partition_of(key)
        try:
            record = self._storage.get(partition, key)
        except CorruptRecordError:
            return False, None
        if ring.name not in ring.map.owners[partition]:
            return record is None, record
        if record is None or record.digest != tombstone.digest or record.hints:
            return False, record
        content = record.content
        return not may_expire(content) or self._has_expired(decode_object(content)), record

    def _has_expired(self, stored: StoredObject) -> bool:
        """Return whether all values expired a grace period ago, by the local and cluster clocks."""
        clock = self._clock
        now_ms = min(clock.wall_ms, clock.wall_ms + clock.correction_ms)
        grace_ms = self._config.reap_grace_ms - 2 * self._timing.clock_skew_ms
        return now_ms - last_expiry_ms(stored) > max(0, grace_ms)

    def _drop(self, tombstones: list[Tombstone], now: Instant, through_ms: int) -> list[bool]:
        """Drop the tombstones by compare-and-delete, and return whether each one was dropped.

        `through_ms` is the new watermark.
        """
        grace_ms = self._config.reap_grace_ms - 2 * self._timing.clock_skew_ms
        dropped = []
        for tombstone in tombstones:
            is_safe, record = self._examine(tombstone)
            # Check the age as well, so that no order can drop anything but an old tombstone.
            was_dropped = (
                is_safe
                and record is not None
                and is_reapable(decode_object(record.content), now, grace_ms)
            )
            if was_dropped:
                self._replica.drop(self._ring.map.partition_of(tombstone.key), tombstone.key)
            dropped.append(was_dropped)
        if any(dropped):
            keys = [
                tombstone.key
                for tombstone, was_dropped in zip(tombstones, dropped, strict=True)
                if was_dropped
            ]
            self._outbox.record(TombstoneReaped(count=len(keys), keys=format_event_keys(keys)))
            self._marks.advance_reap_watermark(through_ms)
        return dropped

    def _replicas_for(self, key: bytes) -> tuple[str, ...]:
        return self._ring.map.owners[self._ring.map.partition_of(key)]

    def check_invariants(self) -> None:
        """Assert that this node is not waiting for a response from itself."""
        self._runner.check_invariants(self._ring.name)
