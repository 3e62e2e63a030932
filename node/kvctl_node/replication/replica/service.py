"""What a node does for other nodes as a replica: merge their copies, and send its own.

Acknowledgements are sent after the turn's commit, so "stored" always means durable.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import filterfalse
from typing import Any

from msgspec.structs import replace

from kvctl_node.errors import CorruptRecordError, FailureKind
from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.ports import Instant, Record
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.peer_messages import (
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
from kvctl_node.replication.replica.bulk_insert import apply_new, may_be_held
from kvctl_node.replication.replica.local_replica import NO_COPY, Replica
from kvctl_node.replication.replica.range_scan import read_range
from kvctl_node.ring.partitioner import PlacedKeys
from kvctl_node.topology.active import RingInForce

Testimony = tuple[ReplicaState, bytes, bytes]
"""(state, content, recent requests), as `ReplicaGetReply` and `ReplicaPutReport` say it."""


class ReplicaService:
    """Answers the requests of coordinators, and of those who bring hints home."""

    def __init__(
        self,
        ring: RingInForce,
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
        """Requests past their deadline, not acted on, since nobody waits for them any more.
        A node that was paused finds its queues full of such."""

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

    def refuse(self, peer: str, message_id: int, kind: FailureKind, reason: str) -> None:
        """Say that something was definitely not done."""
        self._outbox.send(peer, ReplicaRefused(message_id, kind, reason))

    def on_replica_put(self, sender: str, message: ReplicaPut, now: Instant) -> None:
        """Merge it, and acknowledge once this turn is durable.

        Raises `ProtocolError` on bytes that are no object.
        """
        key, stands_for = message.key, message.stands_for
        if self._refuses_puts(sender, message, now):
            return
        if stands_for and not self._handoff.has_room():
            self.refuse(sender, message.id, FailureKind.OVERLOADED, "hint storage is full")
            return
        partition = self._ring.map.partition_of(key)
        put = (key, message.content, message.recent, message.base, message.base_recent)
        testimony = self._merge(partition, put)
        if testimony is None or not message.report:
            self._outbox.send(sender, ReplicaPutAck(message.id))
        else:
            self._outbox.send(sender, ReplicaPutReport(message.id, *testimony))
        if self._outbox.may_tell(now.monotonic_s):
            self._log_stored(key, sender, stands_for=stands_for)
        if stands_for:
            self._handoff.keep([stands_for], partition, key, now, counted=True)

    def on_replica_puts(self, sender: str, message: ReplicaPuts, now: Instant) -> None:
        """Merge all, and acknowledge once this turn is durable."""
        self.on_many_puts(sender, (message,), now)

    def on_many_puts(self, sender: str, messages: Sequence[ReplicaPuts], now: Instant) -> None:
        """Merge the puts of all messages, those of new keys together. HOT PATH.

        Copies that were not those the puts were built on are reported, where that is asked for.
        Raises `ProtocolError` on bytes that are no object; some of the others are stored then, and
        nothing is acknowledged.
        """
        messages = [one for one in messages if not self._refuses_puts(sender, one, now)]
        puts = [put for message in messages for put in message.puts]
        placed = self._ring.map.placed([put[0] for put in puts])
        new = self._store_new(puts, placed)
        end = 0
        for message in messages:
            first, end = end, end + len(message.puts)
            excepted: list[int] = []
            for at in filterfalse(new.__contains__, range(first, end)):
                testimony = self._merge(placed.partitions[at], puts[at])
                if testimony is not None and message.report:
                    excepted.append(at - first)
                    self._outbox.send(sender, ReplicaPutReport(message.id, *testimony, at - first))
            self._outbox.send(sender, ReplicaPutAck(message.id, excepted))

    def _store_new(self, puts: Sequence[ObjectPut], placed: PlacedKeys) -> set[int]:
        """Store the puts of keys that are new here and to their coordinator; returns their indices.

        There is nothing to report of them.
        """
        replica, new = self._replica, [at for at, (_, _, _, base, _) in enumerate(puts) if not base]
        if not new or not replica.all_authoritative or self._ring.moving:
            return set()
        held = may_be_held(replica, placed.at(new))
        new = [at for place, at in enumerate(new) if place not in held]
        if new:
            _, contents, recents, _, _ = zip(*[puts[at] for at in new], strict=True)
            apply_new(replica, placed.at(new), contents, recents)
        return set(new)

    def on_relayed_put(self, _: str, message: RelayedPut, now: Instant) -> None:
        """A put from another data center: pass it on to the other owners here, and store it.

        Whoever coordinates it counts the answers, which go to it from each of us.
        """
        put, origin = message.put, message.origin
        if message.onward:
            self._outbox.send_to_all(message.onward, RelayedPut(origin, put))
        if isinstance(put, ReplicaPut):
            self.on_replica_put(origin, put, now)
        else:
            self.on_replica_puts(origin, put, now)

    def _refuses_puts(self, sender: str, message: ReplicaPut | ReplicaPuts, now: Instant) -> bool:
        """Whether nothing may be stored now; whoever asked is told."""
        if self._clock.is_over(message.deadline_ms, now):
            self.stale_requests += len(message.puts) if type(message) is ReplicaPuts else 1
            self.refuse(sender, message.id, FailureKind.UNAVAILABLE, "deadline exceeded")
            return True
        if not self._storage.accepts_writes():
            self.refuse(sender, message.id, FailureKind.OVERLOADED, "not accepting writes")
            return True
        return False

    def _merge(self, partition: int, put: ObjectPut) -> Testimony | None:
        """Merge; if the copy was not the one the put was built on, say what it was. HOT PATH."""
        replica, (key, content, recent, base, _) = self._replica, put
        record, counts = replica.witness(partition, key)
        if record is None and not counts:  # and perhaps damaged
            replica.apply(partition, key, content, recent)
        else:
            replica.merge_into(record, partition, put)
        if counts and (record or NO_COPY).digest == base:
            return None
        return testimony_of(record, counts=counts)

    def on_handoff_put(self, sender: str, message: HandoffPut, now: Instant) -> None:
        """A write that this node has missed: merge it, and acknowledge once this turn is durable.

        What is not to stay here is not taken: its holder looks for those who will own the key.
        """
        key, content, recent = message.key, message.content, message.recent
        partition, holder = self._ring.map.partition_of(key), message.origin or sender
        if message.onward:
            passed_on = replace(message, onward=(), origin=sender)
            self._outbox.send_to_all(message.onward, passed_on)
        if not self._storage.accepts_writes():
            return
        if message.target:
            self._replica.apply(partition, key, content, recent)
            self._handoff.keep([message.target], partition, key, now, counted=message.counted)
            self._outbox.send(sender, HandoffAck(message.id))
        elif self._ring.name in self._ring.final[partition]:
            self._replica.apply(partition, key, content, recent)
            if self._outbox.may_tell(now.monotonic_s):
                self._log_stored(key, holder, was_hint=True)
            self._outbox.send(holder, HandoffAck(message.id))

    def _log_stored(
        self, key: bytes, sender: str, *, stands_for: str = "", was_hint: bool = False
    ) -> None:
        """Record the event `copy_stored`."""
        said = {"stands_for": stands_for} if stands_for else {"was_hint": True} if was_hint else {}
        self._outbox.record("copy_stored", key=key.decode("utf-8", "replace"), peer=sender, **said)

    def on_replica_get(self, sender: str, message: ReplicaGet, now: Instant) -> None:
        """Answer with the copy, or with less where that says as much."""
        if self._clock.is_over(message.deadline_ms, now):
            self.stale_requests += 1
            return
        testimony = self._look(message.key, message.known)
        if testimony is None:
            self._outbox.send(sender, ReplicaSame(message.id))
        else:
            self._outbox.send(sender, ReplicaGetReply(message.id, *testimony))

    def on_replica_gets(self, sender: str, message: ReplicaGets, now: Instant) -> None:
        """Answer for all, and with the copies of those that are not as known. HOT PATH."""
        if self._clock.is_over(message.deadline_ms, now):
            self.stale_requests += len(message.gets)
            return
        read, partition_of = self._storage.get, self._ring.map.partition_of
        authoritative = self._replica.all_authoritative
        except_indices: list[int] = []
        for at, (key, known) in enumerate(message.gets):
            if authoritative:
                try:
                    record = read(partition_of(key), key)
                except CorruptRecordError:
                    record = None
                if record is not None and record.digest == known:
                    continue
            testimony = self._look(key, known)
            if testimony is not None:
                except_indices.append(at)
                self._outbox.send(sender, ReplicaGetReply(message.id, *testimony, at))
        self._outbox.send(sender, ReplicaSame(message.id, except_indices))

    def _look(self, key: bytes, known: bytes) -> Testimony | None:
        """What to answer of a key: None if the copy counts and is the one known."""
        record, counts = self._replica.witness(self._ring.map.partition_of(key), key)
        if counts and record is not None and record.digest == known:
            return None
        return testimony_of(record, counts=counts)

    def on_replica_scan(self, sender: str, message: ReplicaScan, now: Instant) -> None:
        """Answer with a page of what is here."""
        try:
            self._outbox.send(sender, read_range(self._replica, message))
        except CorruptRecordError:
            self.refuse(sender, message.id, FailureKind.UNAVAILABLE, "corrupt records")


def testimony_of(record: Record | None, *, counts: bool) -> Testimony:
    """What a witness says of its copy."""
    if record is None:
        return ReplicaState.ABSENT if counts else ReplicaState.NOT_AUTHORITATIVE, b"", b""
    state = ReplicaState.DIFFERENT if counts else ReplicaState.UNPROVEN
    return state, record.content, record.recent
