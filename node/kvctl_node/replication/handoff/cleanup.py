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

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, Final

import msgspec

from kvctl_node.config import TimingConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ports import Instant, Position, Record
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.repair_messages import HomeCopies, HomeHeld
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.paging import read_on
from kvctl_node.replication.task import Conversation, Story
from kvctl_node.topology.active import RingInForce

BATCH_KEYS: Final = 256
BATCH_BYTES_MAX: Final = 1024 * 1024
BATCH_INTERVAL_S: Final = 0.005
AGAIN_S: Final = 5.0
"""The delay before retrying records that could not be handed off because replicas were down."""


class _Stray(msgspec.Struct, frozen=True):
    """A stray record that is being handed off."""

    partition: int
    digest: bytes
    held_by: set[str]
    """The replicas known to have every version in the record."""


Strays = dict[bytes, _Stray]


class StrayCopies:
    """The task that finds stray records, hands them off to their replicas, and drops them."""

    def __init__(
        self,
        ring: RingInForce,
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
        self._noted: dict[bytes, int] = {}
        """The partition of each key that may be a stray."""
        self._cursor: Position | None = None
        """The next position of the scan, or None if the scan has finished."""
        self._left = False
        """Whether some record could not be dropped during the current scan."""
        self._under_way: Strays = {}
        self._talk = Conversation(outbox, timing.replica_timeout_ms)
        handoff.on_unhinted = self.bring_home
        self.on_new_ring()

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {HomeCopies: self.on_home_copies, HomeHeld: self._talk.on_answer}

    @property
    def is_clean(self) -> bool:
        """Whether this node has no stray records left."""
        return self._cursor is None and not (self._noted or self._under_way or self._left)

    def next_s(self) -> float:
        """Return the monotonic time at which `on_tick` is next due."""
        return self._talk.next_s

    def on_new_ring(self) -> None:
        """Restart the scan, because the new ring changes which records are strays."""
        self._cursor, self._left, self._under_way = Position(0, b""), False, {}
        self._talk.begin(self._tend())

    def bring_home(self, partition: int, key: bytes) -> None:
        """Queue a record that no hint retains for cleanup, if it belongs on other nodes."""
        if not self._ring.holds(partition):
            self._noted[key] = partition
            self._talk.wake()

    def on_tick(self, now: Instant) -> None:
        """Process the next batch, once the previous batch has finished."""
        self._talk.on_tick(now)

    def _tend(self) -> Story[None]:
        runner = self._talk
        while True:
            started_s = runner.now.monotonic_s
            if self._cursor is not None and not self._noted:
                self._walk_on(self._cursor)
            if self._cursor is not None or self._noted:
                yield from self._bring_some_home()
                # Pause for as long as the batch took, which applies backpressure for busy replicas.
                now_s = runner.now.monotonic_s
                yield now_s + max(BATCH_INTERVAL_S, now_s - started_s)
            elif self._left:
                self._cursor, self._left = Position(0, b""), False
                yield started_s + AGAIN_S
            else:
                yield math.inf

    # ------------------------------------------------------------ scanning

    def _walk_on(self, cursor: Position) -> None:
        """Queue the next page of records from partitions that this node does not replicate."""
        ring, partitions = self._ring, len(self._ring.held)
        is_empty = self._replica.merkle.is_empty
        first = cursor.partition
        while first < partitions and (ring.holds(first) or is_empty(first)):
            first += 1
        stop = first
        while stop < partitions and not ring.holds(stop):
            stop += 1
        if first == partitions:
            self._cursor = None
            return
        start = max(cursor, Position(first, b""))
        page = read_on(self._storage, start, stop, keys_max=BATCH_KEYS, bytes_max=BATCH_BYTES_MAX)
        self._left |= page.damaged
        self._cursor = page.next or Position(stop, b"")
        self._noted = {key: partition for partition, key, _ in page.entries}

    def _take_noted(self) -> Strays:
        """Remove and return the next batch of strays to hand off."""
        strays: Strays = {}
        size_bytes = 0
        while self._noted and len(strays) < BATCH_KEYS and size_bytes < BATCH_BYTES_MAX:
            key, partition = self._noted.popitem()
            record = self._replica.readable(partition, key)
            if record is not None and self._may_go(partition, record):
                strays[key] = _Stray(partition, record.digest, set())
                size_bytes += len(record.content)
        return strays

    def _may_go(self, partition: int, record: Record) -> bool:
        """Return whether the record is a stray with no hints to deliver first.

        A decommissioning node does not wait for unreachable hint targets.
        """
        return not self._ring.holds(partition) and (self._ring.drains or not record.hints)

    # ------------------------------------------------------------ sending

    def _bring_some_home(self) -> Story[None]:
        self._under_way = self._take_noted()
        keys_by_owner: dict[str, list[bytes]] = {}
        for key, stray in self._under_way.items():
            for owner in self._ring.held[stray.partition]:
                if owner in self._liveness.reachable:
                    keys_by_owner.setdefault(owner, []).append(key)
        lacking = yield from self._ask(keys_by_owner, with_content=False)
        yield from self._ask(lacking, with_content=True)
        self._drop_some()
        self._under_way = {}

    def _ask(
        self, keys_by_owner: dict[str, list[bytes]], *, with_content: bool
    ) -> Story[dict[str, list[bytes]]]:
        """Send digests or full records to the replicas. Return the keys that each one lacks."""
        message_id = self._outbox.next_id()
        deadline_ms = self._talk.now.wall_ms + self._timing.replica_timeout_ms
        requests = {
            owner: HomeCopies(message_id, self._copies_of(keys, with_content), deadline_ms)
            for owner, keys in keys_by_owner.items()
        }
        responses = yield from self._talk.ask(requests, HomeHeld)
        lacking: dict[str, list[bytes]] = {}
        for owner, response in responses.items():
            for (key, *_), is_held in zip(requests[owner].copies, response.held, strict=False):
                if is_held:
                    self._under_way[key].held_by.add(owner)
                else:
                    lacking.setdefault(owner, []).append(key)
        return lacking

    def _copies_of(
        self, keys: list[bytes], with_content: bool
    ) -> tuple[tuple[bytes, bytes, bytes, bytes], ...]:
        """Return (key, digest, content, recent) for each record that is unchanged."""
        entries = []
        for key in keys:
            record = self._unchanged(key)
            if record is not None:
                payload = (record.content, record.recent) if with_content else (b"", b"")
                entries.append((key, record.digest, *payload))
        return tuple(entries)

    def _unchanged(self, key: bytes) -> Record | None:
        """Return the record, or None if it has changed since it was found."""
        stray = self._under_way[key]
        record = self._replica.readable(stray.partition, key)
        return record if record is not None and record.digest == stray.digest else None

    def _drop_some(self) -> None:
        """Drop the records that were handed off. A later scan finds the rest again."""
        dropped = 0
        for key, stray in self._under_way.items():
            record = self._unchanged(key)
            if record and self._may_go(stray.partition, record) and self._is_at_home(stray):
                self._handoff.release(record, stray.held_by)
                self._replica.forget(stray.partition, key)
                dropped += 1
        self._left |= dropped < len(self._under_way)
        if dropped:
            self._outbox.record("copies_brought_home", count=dropped)

    def _is_at_home(self, stray: _Stray) -> bool:
        """Return whether W members of each replica set have the record.

        With several data centers, a majority in the local one is required instead, because a
        fallback's record counted toward that data center's quorum.
        """
        ring, held_by = self._ring, stray.held_by
        owners = ring.map.owners[stray.partition]
        second = ring.moving.get(stray.partition, ())
        if ring.centers:
            rows = [ring.near(row) for row in (owners, second) if row]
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
            if not ring.holds(partition):
                held.append(False)
            elif not content:
                record = replica.readable(partition, key)
                held.append(record is not None and record.digest == digest)
            elif self._storage.accepts_writes():
                replica.apply(partition, key, content, recent)
                held.append(True)
            else:
                held.append(False)
        self._outbox.send(sender, HomeHeld(message.id, tuple(held)))
