"""Read repair: writing the merged result of a get back to the stale replicas (Dynamo §5).

Asynchronous read repair runs after the response, and sends the merged object to every primary that
had a different record or none. Blocking read repair runs before the response instead. It waits
until N - R + 1 replicas hold the merged object, so every later read quorum includes one of them and
reads are monotonic.
"""

from collections.abc import Sequence
from typing import NamedTuple

from kvctl_node.causality.idempotency import encode_idempotency_log
from kvctl_node.config.data_centers import majority
from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.quorum import Quorum, QuorumGroup
from kvctl_node.coordinator.read_resolver import ReadResolver
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.ports import Instant
from kvctl_node.protocol.events import ReadRepaired
from kvctl_node.protocol.peer_messages import ReplicaPut


class ReadRepair(NamedTuple):
    """The repair of one key, from the responses that a get has collected in `resolver`."""

    here: CoordinatingNode
    message_id: int
    """The ID of the get's coordinator, which receives the acknowledgments."""
    partition: int
    key: bytes
    plan: ReplicaPlan
    resolver: ReadResolver

    def send(self, now: Instant, unqueried: Sequence[str] = ()) -> None:
        """Send the merged object to each stale primary that responded, and to `unqueried`.

        Read repair is an ordinary write that does not need to be awaited, because the next read
        detects a replica that missed it. Fallbacks are skipped, since they hold the record only for
        hinted handoff.
        """
        here, key, resolver = self.here, self.key, self.resolver
        content = resolver.content
        if not content:
            return
        fallbacks = self.plan.fallbacks
        stale = [
            node
            for node, held in resolver.contents.items()
            if held != content and node not in fallbacks
        ]
        stale += [*resolver.inconclusive, *unqueried]
        recent = encode_idempotency_log(resolver.idempotency_log)
        if here.name in stale:
            if here.storage.accepts_writes():
                here.replica.apply(self.partition, key, content, recent)
                if here.tracer.active:
                    here.tracer.facts.on_stored(self.message_id)
            else:
                stale.remove(here.name)
        if not stale:
            return
        deadline_ms = now.wall_ms + here.timing.replica_timeout_ms
        message = ReplicaPut(self.message_id, key, content, recent, deadline_ms)
        here.outbox.send_to_all([node for node in stale if node != here.name], message)
        here.outbox.record(ReadRepaired(key=key.decode("utf-8", "replace"), nodes=stale))
        resolver.contents.update(dict.fromkeys(stale, content))

    def start_blocking(self, r: int, now: Instant) -> Quorum:
        """Send the merged object, and return the quorum that the response must wait for.

        If the range is moving, both replica sets need a quorum, because later reads may use either.
        """
        resolver, ring = self.resolver, self.here.ring
        content = resolver.content
        needed = self.plan.size - r + 1
        pending, pending_r = ring.moving.get(self.partition, ()), ring.moving_r
        if self.plan.groups:  # Only the local data center counts.
            pending = ring.in_local_dc(pending)
            pending_r = majority(len(pending))
        groups = [
            QuorumGroup(needed, self.plan.by_node, self.plan.size, fallbacks=self.plan.fallbacks)
        ]
        if pending:
            groups.append(QuorumGroup(len(pending) - pending_r + 1, pending, len(pending)))
        quorum = Quorum(groups, {*self.plan.by_node, *pending})
        for node, held in resolver.contents.items():
            if held == content:
                quorum.add_ack(node)
        unqueried = [node for node in pending if node not in self.plan.by_node]
        for node in unqueried:
            if not self.here.liveness.can_reach(node):
                quorum.add_failure(node)
        self.send(now, unqueried)
        if resolver.contents.get(self.here.name) == content:
            quorum.add_ack(self.here.name)
        return quorum
