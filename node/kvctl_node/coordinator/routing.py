"""The way in for client requests: which node coordinates each, and with whom it shares its way.

A request is checked first; a refusal means that nothing was done. Then this node coordinates it, if
it fills a slot of the key, or hands it to a node that does, once. Requests of one frame that go to
the same replicas are coordinated together.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Any, Final

import msgspec

from kvctl_node.coordinator.base import CoordinatingNode, Origin, RequestCoordinator, send_answer
from kvctl_node.coordinator.forwarding import ForwardedRequest
from kvctl_node.coordinator.get import GetCoordinator
from kvctl_node.coordinator.get_batch import GetBatching
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.coordinator.parked_put import WaitingPut
from kvctl_node.coordinator.put import PutCoordinator
from kvctl_node.coordinator.put_batch import PutBatching
from kvctl_node.coordinator.replica_plan import SlotChooser
from kvctl_node.coordinator.scan import ScanCoordinator
from kvctl_node.coordinator.validation import RequestChecks, too_late
from kvctl_node.errors import FailureKind
from kvctl_node.membership.failure_detector import FailureDetector
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientScan, Failed
from kvctl_node.protocol.peer_messages import Forward, ForwardReply, ReplicaRefused

FORWARDS_KNOWN_MAX: Final = 8192
"""Forwarded puts that are remembered, to know a repeated message for what it is."""


class Routing:
    """Takes the requests of clients, and those that other nodes hand on."""

    def __init__(
        self,
        here: CoordinatingNode,
        identity: NodeIdentity,
        slots: SlotChooser,
        checks: RequestChecks,
        in_flight: RequestsInFlight,
        detector: FailureDetector,
        rng: random.Random,
    ) -> None:
        self._here = here
        self._identity = identity
        self._slots = slots
        self._checks = checks
        self._in_flight = in_flight
        self._detector = detector
        self._rng = rng
        self.batching: dict[type, Any] = {
            ClientPut: PutBatching(here, slots, checks, in_flight),
            ClientGet: GetBatching(here, slots, checks, in_flight),
        }
        self._forwards_known: dict[tuple[str, int], None] = {}
        """(sender, id) of forwarded puts, the oldest first."""

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {Forward: self.on_forward}

    # ------------------------------------------------------------ from clients

    def on_client_requests(
        self, client: bytes, requests: Sequence[ClientPut | ClientGet], now: Instant
    ) -> None:
        """Coordinate puts of a frame, or gets; those with the same replicas do it together."""
        alone = requests
        if len(requests) > 1 and self._may_share(requests):
            batching = self.batching[type(requests[0])]
            batches, alone = batching.batches_of(client, requests, now)
            for batch in batches:
                self._in_flight.begin(batch, now)
        for request in alone:
            refusal = self._checks.refusal(request, now)
            if refusal is None:
                self._route(request, Origin(client, request.id), now)
            else:
                self._here.outbox.reply(client, refusal)

    def on_client_scan(self, client: bytes, request: ClientScan, now: Instant) -> None:
        """Coordinate one page of a scan."""
        refusal = self._checks.refusal(request, now)
        if refusal is not None:
            self._here.outbox.reply(client, refusal)
            return
        scan = ScanCoordinator(self._here, request, Origin(client, request.id), now)
        self._in_flight.begin(scan, now)

    def _may_share(self, requests: Sequence[ClientPut | ClientGet]) -> bool:
        """Not if each has to be traced, or to be refused, or to be weighed for what it proves."""
        here, in_flight = self._here, self._in_flight
        return (
            not here.observer.watched
            and in_flight.unanswered + len(requests) <= in_flight.unanswered_max
            and here.replica.all_authoritative
        )

    # ------------------------------------------------------------ here, or elsewhere

    def _route(self, request: ClientPut | ClientGet, origin: Origin, now: Instant) -> None:
        """Coordinate here if this node fills a slot of the key, else hand the request on, once.

        A put that is stored here is finished here, whoever owns the key by now: they may not know
        of it, and would store it once more, under another dot.
        """
        here = self._here
        partition = here.ring.map.partition_of(request.key)
        reads = type(request) is ClientGet
        wanted = request.r if type(request) is ClientGet else request.w
        slots = self._slots.choose(partition, request.mode, wanted, reads=reads)
        if origin.stored or here.name in slots.read_row.by_node:
            coordinator: RequestCoordinator
            if type(request) is ClientPut:
                put = coordinator = PutCoordinator(here, request, partition, slots, origin, now)
                if here.liveness.expected and put.counted.is_missed:
                    refusal = put.too_few_reachable()
                    coordinator = WaitingPut(here, request, origin, now, refusal)
            else:
                coordinator = GetCoordinator(here, request, partition, slots, origin, now)
            self._in_flight.begin(coordinator, now)
        elif origin.forwarded_by:
            refused = ReplicaRefused(origin.forward_id, FailureKind.UNAVAILABLE, "not a replica")
            here.outbox.send(origin.forwarded_by, refused)
        elif isinstance(request, ClientPut) and not request.may_forward:
            why = f"{here.name} is not a replica of the key; nothing was stored"
            send_answer(here.outbox, origin, Failed(request.id, FailureKind.NOT_OWNER, why))
        else:
            handed_on = ForwardedRequest(
                here, request, slots, origin, now, self._detector, self._rng
            )
            self._in_flight.begin(handed_on, now)

    def take_up(
        self, request: ClientPut | ClientGet | ClientScan, origin: Origin, now: Instant
    ) -> None:
        """Go on with a request that was under way when the ring changed."""
        here = self._here
        if isinstance(request, ClientScan):
            self._in_flight.begin(ScanCoordinator(here, request, origin, now), now)
            return
        partition = here.ring.map.partition_of(request.key)
        if isinstance(request, ClientPut) and request.attempt:
            origin = msgspec.structs.replace(origin, stored=True)
        if origin.forwarded_by and not (origin.stored or here.ring.owns(partition)):
            failed = Failed(
                request.id,
                FailureKind.UNAVAILABLE,
                "the key's replicas changed while the request was in flight",
                "retry the request",
            )
            send_answer(here.outbox, origin, failed)
        else:
            self._begin_again(request, origin, now)

    def on_peer_reachable(self, now: Instant) -> None:
        """Puts may have waited for that."""
        for request, origin in self._in_flight.take_waiting():
            self._begin_again(request, origin, now)

    def _begin_again(self, request: ClientPut | ClientGet, origin: Origin, now: Instant) -> None:
        """As at first, unless this node was stalled for so long that nobody waits any more."""
        if now.wall_ms > request.deadline_ms:
            send_answer(self._here.outbox, origin, too_late(request, now))
        else:
            self._route(request, origin, now)

    def on_forward(self, sender: str, message: Forward, now: Instant) -> None:
        """Coordinate another node's request; never forwarded again."""
        outbox, request = self._here.outbox, message.request
        if isinstance(request, ClientPut) and self._is_repeated(sender, message.id):
            return
        if message.target_generation not in (0, self._identity.generation):
            # It may be a second copy of what an earlier life of this node has answered already.
            refused = ReplicaRefused(
                message.id, FailureKind.UNAVAILABLE, "the node restarted after the request was sent"
            )
            outbox.send(sender, refused)
            return
        refusal = self._checks.refusal(request, now)
        if refusal is not None:
            outbox.send(sender, ForwardReply(message.id, refusal))
        else:
            self._route(request, Origin(b"", request.id, sender, message.id), now)

    def _is_repeated(self, sender: str, forward_id: int) -> bool:
        """A put that was refused is over: a second copy of the message must not store it."""
        known = self._forwards_known
        if (sender, forward_id) in known:
            return True
        known[sender, forward_id] = None
        if len(known) > FORWARDS_KNOWN_MAX:
            del known[next(iter(known))]
        return False
