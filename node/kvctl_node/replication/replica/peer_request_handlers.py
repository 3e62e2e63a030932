"""The replica's handlers for reads, writes, scans and hints from other nodes.

Acknowledgments are sent after the turn's commit, so an acknowledged write is always durable.
"""

from collections.abc import Callable, Sequence
from itertools import filterfalse
from typing import Any, Final

from msgspec.structs import replace

from kvctl_node.errors import CorruptRecordError, FailureKind
from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.ports import Instant, Record
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.events import CopyStored
from kvctl_node.protocol.peer_messages import (
    CORRUPT_RECORDS,
    FLUSH_BACKLOG,
    ObjectPut,
    RelayedPut,
    ReplicaGet,
    ReplicaGetReply,
    ReplicaGets,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaPuts,
    ReplicaRefused,
    ReplicaSame,
    ReplicaScan,
    ReplicaState,
)
from kvctl_node.protocol.repair_messages import HandoffAck, HandoffPut
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.bulk_insert import apply_new, find_maybe_existing
from kvctl_node.replication.replica.local_replica import NO_RECORD, Replica
from kvctl_node.replication.replica.range_scan import read_range
from kvctl_node.ring.partitioner import PlacedKeys
from kvctl_node.topology.active_ring import ActiveRing

ReplicaReport = tuple[ReplicaState, bytes, bytes]
"""The (state, content, idempotency records) of a `ReplicaGetReply` or `ReplicaPutReport`."""
_ABSENT: Final[ReplicaReport] = (ReplicaState.ABSENT, b"", b"")


class ReplicaService:
    """The handlers for requests from coordinators and for hinted handoff deliveries."""

    def __init__(
        self,
        ring: ActiveRing,
        replica: Replica,
        handoff: HintedHandoff,
        outbox: Outbox,
        clock: ClusterClock,
    ) -> None:
        self._ring = ring
        self._replica = replica
        self._handoff = handoff
        self._outbox = outbox
        self._clock = clock
        self._storage = replica.storage
        self.stale_requests = 0
        """The number of requests skipped because their deadline had passed.

        A node that resumes after a pause finds many such requests in its queues.
        """

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {
            ReplicaPut: self.on_replica_put,
            ReplicaPuts: self.on_replica_puts,
            RelayedPut: self.on_relayed_put,
            ReplicaGet: self.on_replica_get,
            ReplicaGets: self.on_replica_gets,
            ReplicaScan: self.on_replica_scan,
            HandoffPut: self.on_handoff_put,
            HandoffAck: self._handoff.on_handoff_ack,
        }

    def reject(self, peer: str, message_id: int, kind: FailureKind, reason: str) -> None:
        """Tell a peer that its request was definitely not applied."""
        self._outbox.send(peer, ReplicaRefused(message_id, kind, reason))

    def on_replica_put(self, sender: str, message: ReplicaPut, now: Instant) -> None:
        """Merge a put, and acknowledge it once this turn is durable.

        Raise `ProtocolError` if the object is malformed.
        """
        key, hint_target = message.key, message.stands_for
        if self._reject_if_unwritable(sender, message, now):
            return
        if hint_target and not self._handoff.has_room():
            self.reject(sender, message.id, FailureKind.OVERLOADED, "hint storage is full")
            return
        partition = self._ring.map.partition_of(key)
        put = ObjectPut(key, message.content, message.recent, message.base, message.base_recent)
        report = self._merge(partition, put, message.report)
        if report is None:
            self._outbox.send(sender, ReplicaPutAck(message.id))
        else:
            self._outbox.send(sender, ReplicaPutReport(message.id, *report))
        if self._outbox.sample_write_event(now.monotonic_s):
            self._log_stored(key, sender, stands_for=hint_target)
        if hint_target:
            self._handoff.store_hints([hint_target], partition, key, now, counted=True)

    def on_replica_puts(self, sender: str, message: ReplicaPuts, now: Instant) -> None:
        """Merge a batch of puts, and acknowledge it once this turn is durable."""
        self.on_put_batches(sender, (message,), now)

    def on_put_batches(self, sender: str, messages: Sequence[ReplicaPuts], now: Instant) -> None:
        """Merge the puts in all messages, storing the new keys in bulk. HOT PATH.

        If a message requests reports, each local record that differed from its put's base is
        reported. Raise `ProtocolError` if an object is malformed. Some of the other puts may be
        stored in that case, but none is acknowledged.
        """
        messages = [
            batch for batch in messages if not self._reject_if_unwritable(sender, batch, now)
        ]
        puts = [put for message in messages for put in message.puts]
        placed = self._ring.map.placed([put.key for put in puts])
        new = self._store_new(puts, placed)
        end = 0
        for message in messages:
            first, end = end, end + len(message.puts)
            reported: list[int] = []
            for index in filterfalse(new.__contains__, range(first, end)):
                report = self._merge(placed.partitions[index], puts[index], message.report)
                if report is not None:
                    reported.append(index - first)
                    self._outbox.send(sender, ReplicaPutReport(message.id, *report, index - first))
            self._outbox.send(sender, ReplicaPutAck(message.id, reported))

    def _store_new(self, puts: Sequence[ObjectPut], placed: PlacedKeys) -> set[int]:
        """Store the puts whose keys are new both here and on the coordinator.

        Return their indices. These puts need no report.
        """
        replica = self._replica
        new = [index for index, put in enumerate(puts) if not put.base]
        if not new or not replica.authority.all_authoritative or self._ring.moving:
            return set()
        existing = find_maybe_existing(replica, placed.at(new))
        new = [index for position, index in enumerate(new) if position not in existing]
        if new:
            contents = [puts[index].content for index in new]
            recents = [puts[index].recent for index in new]
            apply_new(replica, placed.at(new), contents, recents)
        return set(new)

    def on_relayed_put(self, _: str, message: RelayedPut, now: Instant) -> None:
        """Store a put from another data center, and forward it to the other local replicas.

        Each replica responds directly to the coordinator, which counts the acknowledgments.
        """
        put, origin = message.put, message.origin
        if message.onward:
            self._outbox.send_to_all(message.onward, RelayedPut(origin, put))
        if isinstance(put, ReplicaPut):
            self.on_replica_put(origin, put, now)
        else:
            self.on_replica_puts(origin, put, now)

    def _reject_if_unwritable(
        self, sender: str, message: ReplicaPut | ReplicaPuts, now: Instant
    ) -> bool:
        """Reject the puts if their deadline has passed or storage cannot accept writes.

        Return True if they were rejected.
        """
        if self._clock.is_expired(message.deadline_ms, now):
            self.stale_requests += len(message.puts) if type(message) is ReplicaPuts else 1
            self.reject(sender, message.id, FailureKind.UNAVAILABLE, "deadline exceeded")
            return True
        if not self._storage.accepts_writes():
            reason = FLUSH_BACKLOG if self._storage.has_space() else "not accepting writes"
            self.reject(sender, message.id, FailureKind.OVERLOADED, reason)
            return True
        return False

    def _merge(self, partition: int, put: ObjectPut, wants_report: bool) -> ReplicaReport | None:
        """Merge a put, and return a report of the previous record if one is due. HOT PATH.

        With `wants_report`, a record is reported unless it was authoritative and equal to the put's
        base. In that case, `TrimPolicy.must_report` decides.
        """
        replica = self._replica
        record, is_authoritative = replica.read_for_quorum(partition, put.key)
        if record is None and not is_authoritative:  # the record may be corrupt
            merged = replica.apply(partition, put.key, put.content, put.recent)
        else:
            merged = replica.merge_into(record, partition, put)
        if is_authoritative and (record or NO_RECORD).digest == put.base:
            if not replica.trim_policy.must_report(merged.recent, put.recent, wants_report):
                return None
        elif not wants_report:
            return None
        return make_replica_report(record, is_authoritative=is_authoritative)

    def on_handoff_put(self, sender: str, message: HandoffPut, now: Instant) -> None:
        """Merge a hinted write, and acknowledge it once this turn is durable.

        A record that will not belong on this node is ignored, and its holder redirects the hint to
        the new replicas.
        """
        key, content, recent = message.key, message.content, message.recent
        partition, holder = self._ring.map.partition_of(key), message.origin or sender
        if message.onward:
            forwarded = replace(message, onward=(), origin=sender)
            self._outbox.send_to_all(message.onward, forwarded)
        if not self._storage.accepts_writes():
            return
        if self._ring.name in self._ring.final_replicas[partition]:
            self._replica.apply(partition, key, content, recent)
            if self._outbox.sample_write_event(now.monotonic_s):
                self._log_stored(key, holder, was_hint=True)
            self._outbox.send(holder, HandoffAck(message.id))

    def _log_stored(
        self, key: bytes, sender: str, *, stands_for: str = "", was_hint: bool = False
    ) -> None:
        """Log a `copy_stored` event."""
        name = key.decode("utf-8", "replace")
        self._outbox.record(CopyStored(name, sender, stands_for=stands_for, was_hint=was_hint))

    def on_replica_get(self, sender: str, message: ReplicaGet, now: Instant) -> None:
        """Respond with the record, or with a short confirmation if the digests match."""
        if self._clock.is_expired(message.deadline_ms, now):
            self.stale_requests += 1
            return
        if not message.known:  # A retry never sends a digest.
            ring = self._ring.map
            if sender not in ring.owners[ring.partition_of(message.key)]:
                self._replica.trim_policy.on_fallback_read(now)
        report = self._report_if_different(message.key, message.known)
        if report is None:
            self._outbox.send(sender, ReplicaSame(message.id))
        else:
            self._outbox.send(sender, ReplicaGetReply(message.id, *report))

    def on_replica_gets(self, sender: str, message: ReplicaGets, now: Instant) -> None:
        """Respond to a batch of reads, sending only the records that differ. HOT PATH."""
        if self._clock.is_expired(message.deadline_ms, now):
            self.stale_requests += len(message.gets)
            return
        read, partition_of = self._storage.get, self._ring.map.partition_of
        authoritative = self._replica.authority.all_authoritative
        except_indices: list[int] = []
        for index, get in enumerate(message.gets):
            key, known = get.key, get.known
            if authoritative and known:
                try:
                    record = read(partition_of(key), key)
                except CorruptRecordError:
                    record = None
                if record is not None and record.digest == known:
                    continue
            report = self._report_if_different(key, known)
            if report is not None and (known or report != _ABSENT):
                except_indices.append(index)
                self._outbox.send(sender, ReplicaGetReply(message.id, *report, index))
        self._outbox.send(sender, ReplicaSame(message.id, except_indices))

    def _report_if_different(self, key: bytes, known: bytes) -> ReplicaReport | None:
        """Return a report, or None if the record is authoritative and its digest is `known`."""
        record, is_authoritative = self._replica.read_for_quorum(
            self._ring.map.partition_of(key), key
        )
        if is_authoritative and record is not None and record.digest == known:
            return None
        return make_replica_report(record, is_authoritative=is_authoritative)

    def on_replica_scan(self, sender: str, message: ReplicaScan, now: Instant) -> None:
        """Respond with a page of local records."""
        try:
            self._outbox.send(sender, read_range(self._ring, self._replica, message))
        except CorruptRecordError:
            self.reject(sender, message.id, FailureKind.UNAVAILABLE, CORRUPT_RECORDS)


def make_replica_report(record: Record | None, *, is_authoritative: bool) -> ReplicaReport:
    """Build a replica's report of a record, or of its absence."""
    if record is None:
        return ReplicaState.ABSENT if is_authoritative else ReplicaState.NOT_AUTHORITATIVE, b"", b""
    state = ReplicaState.DIFFERENT if is_authoritative else ReplicaState.UNPROVEN
    return state, record.content, record.recent
