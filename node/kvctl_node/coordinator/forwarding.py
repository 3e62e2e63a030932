"""Forwarding of a request to a replica of its key.

A node that is not in the key's replica plan forwards the request to a node that is, and relays the
response. It prefers a target that reaches a quorum of primaries, and then a prompt one. The target
never forwards the request again. A forwarded put can outlive the forwarding node, so a client can
forbid forwarding until it is prepared for that (`ClientPut.may_forward`).

If the target does not respond, a get fails with `unavailable` and the client immediately tries
another node. The outcome of a put is unknown in that case, so this node sends no response. The
client then retries with the same request ID, but only once the target can no longer apply the first
attempt.
"""

import random
from typing import Final

from kvctl_node.coordinator.base import CoordinatingNode, Origin, Reply, RequestCoordinator
from kvctl_node.coordinator.errors import unavailable
from kvctl_node.coordinator.linearizable.key_queues import lifetime_ms
from kvctl_node.coordinator.primary_preference import find_usable, primary_quorums
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.errors import FailureKind
from kvctl_node.membership.failure_detector import FailureDetector
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientUpdate, Failed
from kvctl_node.protocol.peer_messages import Forward, ForwardReply, ReplicaRefused
from kvctl_node.protocol.primary_quorums import count_shortfall

REPLY_ALLOWANCE_MS: Final = 250
"""Extra time that the forwarder waits beyond the target's deadline for the response to arrive."""
_NOT_APPLIED: Final = (FailureKind.UNAVAILABLE, FailureKind.OVERLOADED)


class ForwardedRequest(RequestCoordinator):
    """A request that has been forwarded and awaits the remote coordinator's response."""

    is_operation = False

    def __init__(
        self,
        here: CoordinatingNode,
        request: ClientPut | ClientGet,
        plan: ReplicaPlan,
        origin: Origin,
        now: Instant,
        detector: FailureDetector,
        rng: random.Random,
    ) -> None:
        super().__init__(here, origin, request.deadline_ms, now)
        self._request = request
        if self._is_linearizable:  # The request may have to wait in the target's queue.
            self.deadline_ms = now.wall_ms + lifetime_ms(request, here.timing, now)
        self.deadline_ms += REPLY_ALLOWANCE_MS
        self._plan = plan.read_plan
        self._whole_plan = plan
        self._detector = detector
        self._rng = rng
        self._target = ""
        self._rejected_by: list[str] = []

    def start(self, now: Instant) -> None:
        here, request = self.here, self._request
        targets = self._first_primary() if self._is_linearizable else self._candidates(now)
        if not targets:
            message = f"{here.name} cannot reach any replica of the key"
            self.reject(unavailable(self.origin.request_id, message))
            return
        target = self._target = self._rng.choice(targets)
        watch = self._detector.members.get(target)
        generation = 0 if watch is None else max(watch.generation, watch.acked_generation)
        here.outbox.send(target, Forward(self.id, request, generation))

    @property
    def _is_linearizable(self) -> bool:
        return self._request.key.startswith(self.here.ring.linearizable)

    def _first_primary(self) -> list[str]:
        """Return the reachable primary that clients prefer, so that proposers do not compete."""
        ring = self.here.ring
        row = ring.client_map.owners[ring.map.partition_of(self._request.key)]
        untried = [
            node for node in row if node in self._plan.others and node not in self._rejected_by
        ]
        return self._prefer_prompt(untried)[:1]

    def _prefer_prompt(self, targets: list[str]) -> list[str]:
        late = self.here.liveness.late
        return [target for target in targets if target not in late] or targets

    def _candidates(self, now: Instant) -> list[str]:
        """Return the nodes to forward to, preferring primaries and the local data center."""
        plan, dcs, own_name = self._plan, self.here.ring.dc_by_node, self.here.name
        nodes = plan.groups[0].nodes if plan.groups else plan.by_node
        primaries = [node for node in nodes if node not in plan.fallbacks]
        targets = primaries or list(nodes)
        if isinstance(self._request, ClientUpdate):  # Fallback nodes do not coordinate updates.
            targets = primaries or [node for node in plan.by_node if node not in plan.fallbacks]
        targets = self._closest_to_quorum(targets, now)
        targets = [target for target in targets if dcs.get(target) == dcs.get(own_name)] or targets
        targets = self._prefer_prompt(targets)
        # Avoid nodes with an unanswered probe, which may be about to time out.
        return [
            target for target in targets if target not in self.here.liveness.awaiting_since_s
        ] or targets

    def _closest_to_quorum(self, targets: list[str], now: Instant) -> list[str]:
        """Return the targets that reach a quorum of primaries, by their own latest reports.

        If none does, return the one that a client would choose, so that reads and writes meet.
        """
        here, health = self.here, self.here.liveness.health
        unusable = here.liveness.unusable(now)
        if not (unusable or any(health[target].unusable for target in targets)):
            return targets
        quorums = primary_quorums(here, self._request, self._whole_plan)
        shortfalls = {
            target: count_shortfall(quorums, find_usable(here, target, health[target].unusable))
            for target in targets
            if target not in unusable
        }
        if not shortfalls:
            return targets
        least = min(shortfalls.values())
        best = [target for target, shortfall in shortfalls.items() if shortfall == least]
        if not least:
            return best
        return [next((node for node in quorums[0].replicas if node in best), best[0])]

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if sender != self._target:
            return
        if isinstance(message, ForwardReply):
            reply = message.reply
        elif isinstance(message, ReplicaRefused):
            # The request was definitely not applied.
            reason = f"{self._target} rejected the forwarded request: {message.reason}"
            reply = Failed(self._request.id, message.kind, reason)
        else:
            return
        if isinstance(reply, Failed) and reply.kind in _NOT_APPLIED and self._is_linearizable:
            # Every retry would reach the same primary, so try the next one from here. A busy
            # primary is the exception, because a second proposer would compete with it.
            self._rejected_by.append(sender)
            if not reply.busy and self._first_primary() and now.wall_ms < self._request.deadline_ms:
                self.start(now)
                return
        self.done = True
        self.respond(reply)

    def on_link_lost(self, peer: str, now: Instant) -> None:
        if peer == self._target:
            self.on_deadline(now)

    def on_deadline(self, now: Instant) -> None:
        if isinstance(self._request, ClientPut):
            self.done = True
        else:
            message = f"the read was forwarded to {self._target}, which did not respond"
            self.fail(FailureKind.UNAVAILABLE, message)

    def unfinished_requests(self) -> None:
        """Stay in flight, because the target restarts the request after a ring change."""
