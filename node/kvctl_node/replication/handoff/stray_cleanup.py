"""Cleanup of stray records, which a node holds but does not own.

A former replica has strays after a move or during a decommission, and a fallback node has them
after covering for a primary. A stray may be the only remaining copy of an acknowledged write, so it
is handed off to the replicas before it is dropped:

    find ──▶ send digests to all replicas ──▶ send the record to those ──▶ drop it once W of
             (a few hundred at a time)        that differ; they merge it   each replica set have it

All strays are dropped through this one path. Delivering a hint is not enough to drop a fallback's
record, because the hint reaches one replica and the write relied on W copies.

A record is dropped only if it is unchanged (compare-and-delete) and has no hints left. All
partitions are scanned at startup and after every ownership change. At other times, only the records
whose hints were delivered are checked.
"""

import math
from collections.abc import Callable
from typing import Any, Final

import msgspec

from kvctl_node.config import TimingConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.errors import CorruptRecordError
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ports import Instant, Position, Record
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.events import CopiesBroughtHome
from kvctl_node.protocol.repair_messages import HomeCopies, HomeHeld
from kvctl_node.replication.coroutine_task import Task, TaskRunner
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.record_iterator import read_page
from kvctl_node.topology.active_ring import ActiveRing

BATCH_KEYS: Final = 256
BATCH_BYTES_MAX: Final = 1024 * 1024
BATCH_INTERVAL_S: Final = 0.005
RETRY_DELAY_S: Final = 5.0
"""The delay before retrying records that could not be handed off because replicas were down."""


class _Stray(msgspec.Struct, frozen=True):
    """A stray record that is being handed off."""

    partition: int
    digest: bytes
    held_by: set[str]
    """The replicas known to have every version in the record."""


Strays = dict[bytes, _Stray]


class StrayCleanup:
    """The task that finds stray records, hands them off to their replicas, and drops them."""

    def __init__(
        self,
        ring: ActiveRing,
        replica: Replica,
        handoff: HintedHandoff,
        liveness: PeerLiveness,
        outbox: Outbox,
        timing: TimingConfig,
    ) -> None:
        self._ring = ring
        self._replica = replica
        self._storage = replica.storage
        self._handoff = handoff
        self._outbox = outbox
        self._timing = timing
        self._liveness = liveness
        self._candidates: dict[bytes, int] = {}
        """The partition of each key that may be a stray."""
        self._cursor: Position | None = None
        """The next position of the scan, or None if the scan has finished."""
        self._needs_rescan = False
        """Whether some record could not be dropped during the current scan."""
        self._in_flight: Strays = {}
        self._runner = TaskRunner(outbox, timing.replica_timeout_ms)
        handoff.on_unhinted = self.enqueue
        self.on_new_ring()

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {HomeCopies: self.on_home_copies, HomeHeld: self._runner.on_response}

    @property
    def is_clean(self) -> bool:
        """Whether this node has no stray records left."""
        return self._cursor is None and not (
            self._candidates or self._in_flight or self._needs_rescan
        )

    def next_s(self) -> float:
        """Return the monotonic time at which `on_tick` is next due."""
        return self._runner.next_s

    def on_new_ring(self) -> None:
        """Restart the scan, because the new ring changes which records are strays."""
        self._cursor, self._needs_rescan, self._in_flight = Position(0, b""), False, {}
        self._runner.start(self._run())

    def enqueue(self, partition: int, key: bytes) -> None:
        """Queue a record that has no hints left for cleanup, if it belongs on other nodes."""
        if not self._ring.receives_writes(partition):
            self._candidates[key] = partition
            self._runner.wake()

    def on_tick(self, now: Instant) -> None:
        """Process the next batch, once the previous batch has finished."""
        self._runner.on_tick(now)

    def _run(self) -> Task[None]:
        runner = self._runner
        while True:
            started_s = runner.now.monotonic_s
            if self._cursor is not None and not self._candidates:
                self._scan_next_page(self._cursor)
            if self._cursor is not None or self._candidates:
                yield from self._hand_off_batch()
                # Pause for as long as the batch took, which applies backpressure for busy replicas.
                now_s = runner.now.monotonic_s
                yield now_s + max(BATCH_INTERVAL_S, now_s - started_s)
            elif self._needs_rescan:
                self._cursor, self._needs_rescan = Position(0, b""), False
                yield started_s + RETRY_DELAY_S
            else:
                yield math.inf

    # ------------------------------------------------------------ scanning

    def _scan_next_page(self, cursor: Position) -> None:
        """Queue the next page of records from partitions that this node does not replicate."""
        ring, partitions = self._ring, len(self._ring.write_replicas)
        is_empty = self._replica.merkle.is_empty
        first = cursor.partition
        while first < partitions and (ring.receives_writes(first) or is_empty(first)):
            first += 1
        stop = first
        while stop < partitions and not ring.receives_writes(stop):
            stop += 1
        if first == partitions:
            self._cursor = None
            return
        start = max(cursor, Position(first, b""))
        page = read_page(self._storage, start, stop, keys_max=BATCH_KEYS, bytes_max=BATCH_BYTES_MAX)
        is_queued = self._handoff.requeue_orphans(page.entries, self._runner.now)
        self._needs_rescan |= page.corrupt or not is_queued
        self._cursor = page.next or Position(stop, b"")
        self._candidates = {key: partition for partition, key, _ in page.entries}

    def _take_batch(self) -> Strays:
        """Remove and return the next batch of strays to hand off."""
        strays: Strays = {}
        size_bytes = 0
        while self._candidates and len(strays) < BATCH_KEYS and size_bytes < BATCH_BYTES_MAX:
            key, partition = self._candidates.popitem()
            try:
                record = self._storage.get(partition, key)
            except CorruptRecordError:  # The read error may be transient.
                self._needs_rescan = True
                continue
            if record is not None and self._can_hand_off(partition, record):
                strays[key] = _Stray(partition, record.digest, set())
                size_bytes += len(record.content)
        return strays

    def _can_hand_off(self, partition: int, record: Record) -> bool:
        """Return whether the record is a stray with no hints to deliver first.

        A decommissioning node does not wait for unreachable hint targets.
        """
        return not self._ring.receives_writes(partition) and (
            self._ring.is_decommissioning or not record.hints
        )

    # ------------------------------------------------------------ sending

    def _hand_off_batch(self) -> Task[None]:
        self._in_flight = self._take_batch()
        keys_by_owner: dict[str, list[bytes]] = {}
        for key, stray in self._in_flight.items():
            for owner in self._ring.write_replicas[stray.partition]:
                if owner in self._liveness.reachable:
                    keys_by_owner.setdefault(owner, []).append(key)
        lacking = yield from self._offer(keys_by_owner, with_content=False)
        yield from self._offer(lacking, with_content=True)
        self._drop_handed_off()
        self._in_flight = {}

    def _offer(
        self, keys_by_owner: dict[str, list[bytes]], *, with_content: bool
    ) -> Task[dict[str, list[bytes]]]:
        """Send digests or full records to the replicas. Return the keys that each one lacks."""
        message_id = self._outbox.next_id()
        deadline_ms = self._runner.now.wall_ms + self._timing.replica_timeout_ms
        requests = {
            owner: HomeCopies(message_id, self._build_entries(keys, with_content), deadline_ms)
            for owner, keys in keys_by_owner.items()
        }
        responses = yield from self._runner.request(requests, HomeHeld)
        lacking: dict[str, list[bytes]] = {}
        for owner, response in responses.items():
            for (key, *_), is_held in zip(requests[owner].copies, response.held, strict=False):
                if is_held:
                    self._in_flight[key].held_by.add(owner)
                else:
                    lacking.setdefault(owner, []).append(key)
        return lacking

    def _build_entries(
        self, keys: list[bytes], with_content: bool
    ) -> tuple[tuple[bytes, bytes, bytes, bytes], ...]:
        """Return (key, digest, content, recent) for each record that is unchanged."""
        if not with_content:  # The digests were read in this turn.
            return tuple([(key, self._in_flight[key].digest, b"", b"") for key in keys])
        entries = []
        for key in keys:
            record = self._read_if_unchanged(key)
            if record is not None:
                entries.append((key, record.digest, record.content, record.recent))
        return tuple(entries)

    def _read_if_unchanged(self, key: bytes) -> Record | None:
        """Return the record, or None if it has changed since it was found."""
        stray = self._in_flight[key]
        record = self._replica.read_or_none(stray.partition, key)
        return record if record is not None and record.digest == stray.digest else None

    def _drop_handed_off(self) -> None:
        """Drop the records that were handed off. A later scan finds the rest again."""
        dropped = 0
        for key, stray in self._in_flight.items():
            record = self._read_if_unchanged(key)
            if (
                record
                and self._can_hand_off(stray.partition, record)
                and self._is_handed_off(stray)
            ):
                self._handoff.release(key, record, stray.held_by)
                self._replica.drop(stray.partition, key)
                dropped += 1
        self._needs_rescan |= dropped < len(self._in_flight)
        if dropped:
            self._handoff.report()  # Log the deliveries before the cleanup that they caused.
            self._outbox.record(CopiesBroughtHome(count=dropped))

    def _is_handed_off(self, stray: _Stray) -> bool:
        """Return whether W members of each replica set have the record.

        With several data centers, a majority in the local one is required instead, because a
        fallback's record counted toward that data center's quorum.
        """
        ring, held_by = self._ring, stray.held_by
        owners = ring.map.owners[stray.partition]
        second = ring.moving.get(stray.partition, ())
        if ring.dc_by_node:
            rows = [ring.in_local_dc(row) for row in (owners, second) if row]
            return all(len(held_by.intersection(row)) >= majority(len(row)) for row in rows)
        if len(held_by.intersection(owners)) < (ring.read_w or len(owners)):
            return False
        return len(held_by.intersection(second)) >= ring.moving_w or not second

    # ------------------------------------------------------------ receiving

    def on_home_copies(self, sender: str, message: HomeCopies, now: Instant) -> None:
        """Merge the received records durably, and reply with which ones this node now has."""
        replica, ring = self._replica, self._ring
        held = []
        for key, digest, content, recent in message.copies:
            partition = ring.map.partition_of(key)
            if not ring.receives_writes(partition):
                held.append(False)
            elif not content:
                record = replica.read_or_none(partition, key)
                held.append(record is not None and record.digest == digest)
            elif self._storage.accepts_writes():
                replica.apply(partition, key, content, recent)
                held.append(True)
            else:
                held.append(False)
        self._outbox.send(sender, HomeHeld(message.id, tuple(held)))
