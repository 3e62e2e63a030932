"""The Paxos acceptor for linearizable keys (see `kvctl_node.coordinator.linearizable`).

The accepted proposal is the key's ordinary record. Hints and anti-entropy may spread any proposal
and ignore promises, which is safe because a proposal is valid at its ballot wherever it is stored.
It does mean that holding a record is not a vote. Votes are tracked separately, in memory and per
ring epoch. Forgetting one only costs a read two more rounds.

Responses are sent after the turn's commit, so a promise or a vote is durable before it counts.
"""

from collections.abc import Callable
from itertools import islice
from typing import Any, Final

from kvctl_node.causality.dvvset import compute_digest, decode_object
from kvctl_node.causality.register import is_proposal
from kvctl_node.errors import CorruptRecordError, FailureKind, ProtocolError
from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.ports import Instant, Record
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.peer_messages import ReplicaRefused
from kvctl_node.protocol.register_messages import (
    KeyAccept,
    KeyAccepted,
    KeyOutbid,
    KeyPrepare,
    KeyPromise,
    KeyRead,
    KeyState,
    RegisterReply,
    RegisterRequest,
)
from kvctl_node.replication.replica.local_replica import NO_RECORD, Replica
from kvctl_node.topology.active_ring import ActiveRing

VOTES_MAX: Final = 131_072
"""Maximum number of votes remembered. At this limit, the older half is forgotten."""


class KeyAcceptor:
    """The handlers for Paxos requests, from other nodes and from this node's own coordinators."""

    def __init__(
        self, ring: ActiveRing, replica: Replica, outbox: Outbox, clock: ClusterClock
    ) -> None:
        self._ring = ring
        self._replica = replica
        self._promises = replica.promises
        self._outbox = outbox
        self._clock = clock
        self._votes: dict[bytes, bytes] = {}
        """The digest of the proposal that this node last accepted for each key."""

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return dict.fromkeys((KeyRead, KeyPrepare, KeyAccept), self.on_request)

    def on_new_ring(self) -> None:
        """Forget all votes, because they were cast among other replicas."""
        self._votes.clear()

    def on_request(self, sender: str, message: RegisterRequest, now: Instant) -> None:
        """Respond to a coordinator. Raise `ProtocolError` if a proposal is malformed."""
        reply: RegisterReply | ReplicaRefused
        partition = self._ring.map.partition_of(message.key)
        if self._clock.is_expired(message.deadline_ms, now):
            reply = ReplicaRefused(message.id, FailureKind.UNAVAILABLE, "deadline exceeded")
        elif (record := self.read_as_voter(partition, message.key)) is None:
            reply = ReplicaRefused(message.id, FailureKind.UNAVAILABLE, "may not vote")
        else:
            reply = self.vote(partition, record, message)
        self._outbox.send(sender, reply)

    def read_as_voter(self, partition: int, key: bytes) -> Record | None:
        """Return the key's record, `NO_RECORD` if it has none, or None if the node may not vote."""
        replica = self._replica
        if not replica.authority.may_vote(partition, key):
            return None
        try:
            return replica.reader.get(partition, key) or NO_RECORD
        except CorruptRecordError:
            replica.on_unreadable(partition)
            return None

    def highest_ballot(self, key: bytes, record: Record) -> int:
        """Return the highest ballot that this node has promised or holds for the key."""
        held = decode_object(record.content).siblings[0].counter if record.content else 0
        return max(held, self._promises.promised(key))

    def vote(
        self, partition: int, record: Record, message: RegisterRequest
    ) -> RegisterReply | ReplicaRefused:
        """Handle a request, given the record that `read_as_voter` has just returned."""
        if isinstance(message, KeyAccept):
            return self._accept(partition, record, message)
        key = message.key
        content = None if record.digest == message.known else record.content
        voted = self._has_voted(key, record)
        if isinstance(message, KeyRead):
            return KeyState(message.id, content, voted)
        highest = self.highest_ballot(key, record)
        if message.ballot <= highest:
            return KeyOutbid(message.id, highest)
        self._promises.promise(key, message.ballot)
        if self._votes.get(key) != record.digest:
            self._votes.pop(key, None)  # A vote that this promise omits must never count again.
        return KeyPromise(message.id, content, voted)

    def _has_voted(self, key: bytes, record: Record) -> bool:
        return record is NO_RECORD or self._votes.get(key) == record.digest

    def _accept(
        self, partition: int, record: Record, message: KeyAccept
    ) -> KeyAccepted | KeyOutbid | ReplicaRefused:
        key, content, replica = message.key, message.content, self._replica
        stored = decode_object(content)
        if not is_proposal(stored):
            raise ProtocolError("the object is not a Paxos proposal")
        ballot, highest = stored.siblings[0].counter, self.highest_ballot(key, record)
        if ballot < highest:
            return KeyOutbid(message.id, highest)
        if not replica.storage.accepts_writes():
            return ReplicaRefused(message.id, FailureKind.OVERLOADED, "not accepting writes")
        accepted = Record(content, compute_digest(content), hints=record.hints)
        replica.store(partition, key, None if record is NO_RECORD else record, accepted, stored)
        self._promises.on_accepted(key, ballot)
        if len(self._votes) >= VOTES_MAX:
            self._votes = dict(islice(self._votes.items(), VOTES_MAX // 2, None))
        self._votes[key] = accepted.digest
        return KeyAccepted(message.id)
