"""Reading the replicas before a put, and tracking older versions that an overwrite missed.

**Read before write.** An overwrite supersedes the existing versions. The coordinator normally takes
them from its own record (`Replica.overwrite`), and replicas report any others with their
acknowledgments. It must query the replicas first, with a `PriorRead`, in these cases:

* The put is a retry, so an earlier attempt may have been applied.
* The local record is corrupt, unverified or otherwise not authoritative.
* The put deletes a key that this node lacks, without R reachable primaries (`plain_delete`).

Each time, a `ReadResolver` collects what the replicas held when the put arrived, until it has R
authoritative responses. If too few replicas are reachable for that, a sloppy overwrite waits for
all reachable replicas and supersedes their versions. Versions known only to other replicas remain
as siblings, so nothing is lost.

**Older versions.** A replacement dot normally supersedes the versions that replicas report (see
`kvctl_node.causality.dvvset`). Two kinds of overwrite cannot have one:

* An overwrite that was superseded between its rounds. Its replacement dot would be superseded
  immediately, and the versions that it removed could be newer than its successor.
* An overwrite whose coordinator never responded. The retry cannot be sure which versions existed
  before the first attempt and which were written since.

Neither is acknowledged while an older version is still live. On a busy key, a later write
supersedes that version within a round trip, so the coordinator replicates its record again, a
limited number of times. The put succeeds once W replicas have a record without the older versions,
and is `indeterminate` otherwise.

The timestamps in the idempotency log identify the versions that are newer than the put. Those may
remain as siblings; otherwise, puts to a busy key would fail in a healthy cluster. Timestamps only
determine what a put waits for, so a wrong clock can leave an extra sibling but cannot lose data.
"""

from typing import Final

import msgspec

from kvctl_node.causality.causal_context import CausalContext, Dot
from kvctl_node.causality.dvvset import StoredObject, decode_object
from kvctl_node.causality.expiry import count_versions
from kvctl_node.coordinator.base import CoordinatingNode, Reply
from kvctl_node.coordinator.read_resolver import ReadResolver
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut, PutKind
from kvctl_node.protocol.peer_messages import ReplicaGet, ReplicaGetReply, ReplicaSame
from kvctl_node.protocol.request_facts import Exchange
from kvctl_node.replication.replica.local_replica import MintedVersion
from kvctl_node.replication.replica.overwrite_fixups import reissue_version


def find_older_dots(resolver: ReadResolver, began_ms: int) -> frozenset[Dot]:
    """Return the dots of the replicas' versions, excluding those created since `began_ms`."""
    newer = {
        record.dot for record in resolver.idempotency_log.applied if record.stamp_ms >= began_ms
    }
    return frozenset(sibling.dot for sibling in resolver.merged.siblings) - newer


def find_dots_missed_by_attempt(
    resolver: ReadResolver, stored: StoredObject, request: tuple[int, int]
) -> frozenset[Dot]:
    """Return the older versions in `stored` that an earlier attempt failed to supersede.

    There are none if the request's version has a replacement dot or was created by a retry, because
    such a version has superseded everything that a read quorum held.
    """
    if any(
        sibling.request == request and (sibling.replaces or sibling.attempt)
        for sibling in stored.siblings
    ):
        return frozenset()
    first_ms = min(
        record.stamp_ms for record in resolver.idempotency_log.applied if record.request == request
    )
    return filter_live_dots(find_older_dots(resolver, first_ms), stored)


def filter_live_dots(older: frozenset[Dot], stored: StoredObject) -> frozenset[Dot]:
    """Return the dots in `older` that are still live in `stored`.

    `stored` has already seen the write. If only one version remains, it must therefore be that
    write or a successor, regardless of its timestamp.
    """
    if len(stored.siblings) == 1:
        return frozenset()
    return older.intersection(sibling.dot for sibling in stored.siblings)


_OVERWRITE: Final = int(PutKind.OVERWRITE)


def as_retry(request: ClientPut) -> ClientPut:
    """Return `request` marked as a retry, so that it looks for an already stored version."""
    return msgspec.structs.replace(request, attempt=request.attempt or 1, stored_as=None)


class PriorRead(ReadResolver):
    """A conditional read of the reachable replicas that precedes a put."""

    def __init__(
        self, here: CoordinatingNode, request: ClientPut, partition: int, plan: ReplicaPlan
    ) -> None:
        local, is_authoritative = here.replica.read_for_quorum(partition, request.key)
        quorum = plan.quorum(here.quorum.r)
        if is_authoritative:
            quorum.add_ack(here.name)
        else:
            quorum.add_inconclusive(here.name, has_record=local is not None)
        super().__init__(quorum, local, recent_max=here.limits.recent_requests_max)
        self._local = local
        self._here = here
        self._request = request
        self._partition = partition
        self._others = plan.others
        # A retry also needs the idempotency logs, which replicas omit when the digest matches.
        self._digest = b"" if local is None or request.attempt else local.digest

    def send(self, message_id: int, deadline_ms: int) -> None:
        """Request the key's record from the other replicas."""
        message = ReplicaGet(message_id, self._request.key, self._digest, deadline_ms)
        self._here.outbox.send_to_all(self._others, message)

    def add_reply(self, sender: str, message: Reply) -> bool:
        """Process a replica's reply. Return False if it is unexpected. Raises `ProtocolError`."""
        if isinstance(message, ReplicaSame):
            return self.quorum.add_ack(sender)
        if not isinstance(message, ReplicaGetReply) or not self.quorum.is_waiting_for(sender):
            return False
        self.add(sender, message.state, message.content, message.recent)
        return True

    def add_local_changes(self) -> None:
        """Merge the current local record, unless the read has already found the request.

        Another attempt may have reached this node during the read, and been superseded or evicted.
        """
        request = self._request
        if self.idempotency_log.find(request.client, request.sequence) is None:
            local = self._here.replica.read_or_none(self._partition, request.key)
            if local is not None and local != self._local:
                self._merge(local.content, local.recent)

    def own_exchange(self) -> Exchange:
        """Return what the coordinator read from its own replica, for an explanation."""
        content = b"" if self._local is None else self._local.content
        counts = self._here.name in self.quorum.acked
        return Exchange(reply="done", content=content, is_authoritative=counts)

    def is_covered_locally(self) -> bool:
        """Return whether the local record is known to reflect everything that was read.

        Matching replies do not prove this, because the record can be corrupted during the read.
        """
        if self.has_mismatch:
            return False
        local = self._here.replica.read_or_none(self._partition, self._request.key)
        if local is None:
            return not self.merged.siblings
        return local.digest == self._digest or decode_object(local.content).context.includes(
            self.merged.context
        )

    def context_to_supersede(self) -> CausalContext | None:
        """Return the union of all contexts found, or None if the local record covers them."""
        if self.is_covered_locally():
            return None
        known = self.merged.context
        local = self._here.replica.read_or_none(self._partition, self._request.key)
        return known if local is None else known.union(decode_object(local.content).context)

    def adopt_earlier(
        self, client_context: CausalContext, now: Instant, *, was_in_flight: bool
    ) -> MintedVersion | None:
        """Return the version stored by an earlier attempt of this request, or None if none exists.

        The local record is first merged with everything that the replicas returned.
        `client_context` is the request's causal context. `was_in_flight` is true if this node had
        stored the put and was still waiting for the replicas' reports.
        """
        request = self._request
        dot = self.idempotency_log.find(request.client, request.sequence)
        if dot is None or not self.merged.siblings:
            return None
        replica = self._here.replica
        record = replica.adopt(self._partition, request.key, self.merged, self.idempotency_log)
        stored = decode_object(record.content)
        if request.kind == _OVERWRITE and [sibling.dot for sibling in stored.siblings] == [dot]:
            reply_context = stored.context  # The write is the only version, so no later one exists.
        else:
            reply_context = client_context.with_dot(dot.actor, dot.counter, 0)
        adopted = MintedVersion(record, dot, count_versions(stored, now.wall_ms), reply_context)
        if not (was_in_flight and request.kind == _OVERWRITE and len(stored.siblings) > 1):
            return adopted
        if any(sibling.dot == dot and sibling.replaces for sibling in stored.siblings):
            return adopted  # The write already has a replacement dot.
        partition, key = self._partition, request.key
        return (
            reissue_version(replica, partition, key, dot, self.merged, reply_context, now)
            or adopted
        )

    def can_apply_retry(self) -> bool:
        """Return whether it is safe to apply the retry as a new write.

        It is safe if no earlier attempt can have been applied and the idempotency log has room.
        If the only such attempt has a known timestamp, no allowance for clock skew is needed.
        """
        request, recent, here = self._request, self.idempotency_log, self._here
        started_ms, skew_ms = request.started_ms, here.timing.clock_skew_ms
        if request.stored_as is not None:
            stored_ms, actor, counter = request.stored_as
            if self.merged.context.covers(actor, counter):
                return False  # A client has read the first attempt elsewhere, and superseded it.
            if request.attempt == 1:
                started_ms, skew_ms = stored_ms, 0
        has_room = recent.has_room(entries_max=here.limits.recent_requests_max)
        return has_room and recent.proves_not_applied(
            request.client, request.sequence, started_ms, skew_ms
        )
