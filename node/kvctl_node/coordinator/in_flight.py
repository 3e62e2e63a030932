"""The requests in flight at this node, from their first step to their last.

The table hands a request the replies of other nodes, which carry the id of their question. If the
request is over, a reply is ignored. It also tells the request about lost links and about its
deadline, and counts the clients that still wait. A request may stay after it has answered its
client, because repair and handoff need the late replies. If there are too many of these, the oldest
go.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any, Final, get_args

from kvctl_node.coordinator.base import Origin, Reply, RequestCoordinator, Unfinished
from kvctl_node.coordinator.parked_put import WaitingPut
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut

RESOLUTION_MS: Final = 32
"""How much later than its deadline a request may be told of it, so that the node does not wake up
for each of them: most are over by then."""
COLLECTING_MAX: Final = 65_536
"""Requests that were answered and still collect late replies; the oldest go beyond this. They leave
no hints: a replica that missed such a put gets it by a comparison."""


class RequestsInFlight:
    """The table, by the ids under which other nodes answer."""

    def __init__(self, *, unanswered_max: int) -> None:
        self.coordinated: dict[int, RequestCoordinator] = {}
        """The oldest first."""
        self.unanswered = 0
        """Client requests that have no answer yet."""
        self.unanswered_max = unanswered_max
        """Beyond this, new requests are refused as `overloaded`."""
        self._deadlines: list[tuple[int, int]] = []
        """A heap of (when, on the monotonic clock, id), of requests that are over, too."""

    # ------------------------------------------------------------ replies, time and links

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return dict.fromkeys(get_args(Reply), self.on_reply)

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        """A node answers a request. HOT PATH."""
        request = self.coordinated.get(message.id)
        if request is not None:
            self.step(request, now, request.on_reply, sender, message)

    def on_tick(self, now: Instant) -> None:
        """Tell requests whose deadline has come."""
        now_ms, deadlines = int(now.monotonic_s * 1000), self._deadlines
        due: list[int] = []
        while deadlines and deadlines[0][0] < now_ms:
            due.append(heappop(deadlines)[1])
        for request_id in due:
            request = self.coordinated.get(request_id)
            if request is not None:
                self.step(request, now, request.on_deadline)
                if not request.done:
                    heappush(deadlines, (request.due_ms, request_id))

    def next_s(self) -> float:
        """When a deadline may come, on the monotonic clock; infinity while nothing waits."""
        if not self._deadlines:
            return math.inf
        return (self._deadlines[0][0] // RESOLUTION_MS + 1) * RESOLUTION_MS / 1000

    def on_link_lost(self, peer: str, now: Instant) -> None:
        """Requests that wait for a peer that is gone need not wait for their deadline."""
        for request in list(self.coordinated.values()):
            self.step(request, now, request.on_link_lost, peer)

    # ------------------------------------------------------------ the life of a request

    def begin(self, request: RequestCoordinator, now: Instant) -> None:
        """Let a request take its first step, and keep it if there are more."""
        request.start(now)
        if request.done:
            return
        if not request.answered:
            self.unanswered += request.size
        self.adopt(request)

    def adopt(self, request: RequestCoordinator) -> None:
        """Keep a request that has been counted already."""
        self.coordinated[request.id] = request
        heappush(self._deadlines, (request.due_ms, request.id))
        if len(self.coordinated) > COLLECTING_MAX + self.unanswered_max:
            self._forget_oldest_answered()

    def step(
        self, request: RequestCoordinator, now: Instant, handler: Callable[..., None], *args: Any
    ) -> None:
        """Let a request handle one thing, and account for what became of it. HOT PATH."""
        request_id, was_answered = request.id, request.answered
        handler(*args, now)
        if not was_answered and (request.answered or request.done):
            self.unanswered -= request.size
        if request.done:
            self.coordinated.pop(request_id, None)
        elif request.id != request_id:
            # It has begun a round of its own, with new answers to wait for.
            del self.coordinated[request_id]
            self.coordinated[request.id] = request
            heappush(self._deadlines, (request.due_ms, request.id))

    def take_back(self, now: Instant) -> list[Unfinished]:
        """Called when the ring has changed. Returns all requests without an answer that are
        coordinated here, to be started again.

        Requests that were answered end here, and replicas that did not acknowledge them get hints.
        """
        unfinished: list[Unfinished] = []
        for request in list(self.coordinated.values()):
            if request.answered:  # requests may leave a batch by this, and are met below
                self.step(request, now, request.on_deadline)
        elsewhere = {}
        for request in self.coordinated.values():
            if request.is_elsewhere:
                elsewhere[request.id] = request
            elif not request.answered:
                unfinished += request.unfinished()
                request.done = True  # a batch that it left would tell it of answers still
        self.coordinated, self.unanswered = elsewhere, len(elsewhere)
        return unfinished

    def take_waiting(self) -> list[tuple[ClientPut, Origin]]:
        """The puts that waited for somebody to be reached, to be started again."""
        waiting = [one for one in self.coordinated.values() if isinstance(one, WaitingPut)]
        for request in waiting:
            request.done = True
            del self.coordinated[request.id]
            self.unanswered -= request.size
        return [(request.put, request.origin) for request in waiting]

    def _forget_oldest_answered(self) -> None:
        for request_id, request in self.coordinated.items():
            if request.answered:
                del self.coordinated[request_id]
                return

    def check_invariants(self) -> None:
        """Assert that the table and the count of unanswered requests agree."""
        waiting = [one for one in self.coordinated.values() if not one.answered]
        assert self.unanswered == sum(one.size for one in waiting)
        assert all(not one.done for one in self.coordinated.values())
