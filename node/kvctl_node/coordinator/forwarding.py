"""A request that is handed, once, to a node that holds the key.

A node that fills no slot of the key passes the request to one that does, and passes the answer
back. The target never forwards again. A forwarded put can outlive this node, so its client has to
know of it: it may forbid that at first (`ClientPut.may_forward`).

If the target falls silent, a get is `unavailable`, and another node is asked at once. Whether a put
was applied cannot be known. So this node is silent about it, too: then its client sends the put
again under the same id, as soon as the target can no longer act on it, and not before.
"""

from __future__ import annotations

import random
from typing import Final

from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    Unfinished,
)
from kvctl_node.coordinator.replica_plan import WHO_IS_AWAY, Slots
from kvctl_node.errors import FailureKind
from kvctl_node.membership.failure_detector import FailureDetector
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, Failed
from kvctl_node.protocol.peer_messages import Forward, ForwardReply, ReplicaRefused

REPLY_ALLOWANCE_MS: Final = 250
"""The forwarder waits this much longer than the target, so that the target's own answer arrives."""


class ForwardedRequest(RequestCoordinator):
    """Waits for the answer of the node that coordinates it."""

    is_elsewhere = True
    is_operation = False

    def __init__(
        self,
        here: CoordinatingNode,
        request: ClientPut | ClientGet,
        slots: Slots,
        origin: Origin,
        now: Instant,
        detector: FailureDetector,
        rng: random.Random,
    ) -> None:
        super().__init__(here, origin, request.deadline_ms, now)
        self.deadline_ms += REPLY_ALLOWANCE_MS
        self._request = request
        self._slots = slots.read_row
        self._detector = detector
        self._rng = rng
        self._target = ""

    def start(self, now: Instant) -> None:
        here, request = self.here, self._request
        targets = self._targets()
        if not targets:
            why = f"{here.name} cannot reach any replica of the key; nothing was stored"
            self.fail(FailureKind.UNAVAILABLE, why, WHO_IS_AWAY)
            return
        target = self._target = self._rng.choice(targets)
        watch = self._detector.watched.get(target)
        generation = 0 if watch is None else watch.generation
        here.outbox.send(target, Forward(self.id, request, generation))

    def _targets(self) -> list[str]:
        """Who fills a slot of the key: owners first, and those in this data center."""
        slots, centers, own_name = self._slots, self.here.ring.centers, self.here.name
        nodes = slots.groups[0].nodes if slots.groups else slots.by_node
        primaries = [node for node in nodes if not slots.stands_for(node)]
        targets = primaries or list(nodes)
        targets = [one for one in targets if centers.get(one) == centers.get(own_name)] or targets
        # Who still owes an answer to a probe may be about to be found silent.
        return [one for one in targets if one not in self.here.liveness.owed_s] or targets

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if isinstance(message, ForwardReply):
            self.done = True
            self.answer(message.reply)
        elif isinstance(message, ReplicaRefused):
            # Definitely not applied.
            why = f"{self._target} rejected the forwarded request: {message.reason}"
            self.refuse(Failed(self._request.id, message.kind, why))

    def on_link_lost(self, peer: str, now: Instant) -> None:
        if peer == self._target:
            self.on_deadline(now)

    def on_deadline(self, now: Instant) -> None:
        if isinstance(self._request, ClientPut):
            self.done = True
        else:
            why = f"the read was forwarded to {self._target}, which did not respond"
            self.fail(FailureKind.UNAVAILABLE, why)

    def unfinished(self) -> list[Unfinished]:
        return []
