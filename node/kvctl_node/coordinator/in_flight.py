"""The table of requests that this node is coordinating.

The table routes each peer reply to its request by ID, and ignores replies to finished requests. It
also notifies requests of lost links and deadlines, and counts unanswered requests for backpressure.
A request can remain in the table after responding to its client, because read repair and hinted
handoff need the late replies. If too many such requests accumulate, the oldest are evicted.
"""

import math
from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any, Final, get_args

from kvctl_node.coordinator.base import Origin, Reply, RequestCoordinator, UnfinishedRequest
from kvctl_node.coordinator.parked_put import ParkedPut
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut

RESOLUTION_MS: Final = 32
"""Granularity of deadline timers. Most requests finish in time, so wakeups are coalesced."""
COLLECTING_MAX: Final = 65_536
"""Maximum number of answered requests that still collect late replies.

Beyond this limit, the oldest are evicted without storing hints. A replica that missed such a put
receives it through anti-entropy.
"""


class RequestsInFlight:
    """The requests in flight on this node, indexed by the ID that peers reply to."""

    def __init__(self, *, backpressure_limit: int) -> None:
        self.coordinated: dict[int, RequestCoordinator] = {}
        """The coordinators by ID, oldest first."""
        self.unanswered = 0
        """The number of client requests that are waiting for a response."""
        self.backpressure_limit = backpressure_limit
        """The number of unanswered requests at which new ones are rejected as `overloaded`."""
        self._deadlines: list[tuple[int, int]] = []
        """A heap of (monotonic deadline in ms, request ID), which may include finished requests."""

    # ------------------------------------------------------------ replies, deadlines and links

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return dict.fromkeys(get_args(Reply), self.on_reply)

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        """Deliver a peer's reply to its request, if that is still in flight. HOT PATH."""
        request = self.coordinated.get(message.id)
        if request is not None:
            self.step(request, now, request.on_reply, sender, message)

    def is_unanswered(self, request_id: int) -> bool:
        """Return whether a request with this ID is in flight, and has not responded yet."""
        request = self.coordinated.get(request_id)
        return request is not None and not request.answered

    def on_tick(self, now: Instant) -> None:
        """Notify the requests whose deadline has passed, or whose reserve has begun."""
        now_ms, deadlines = int(now.monotonic_s * 1000), self._deadlines
        due: list[int] = []
        while deadlines and deadlines[0][0] < now_ms:
            due.append(heappop(deadlines)[1])
        for request_id in due:
            request = self.coordinated.get(request_id)
            if request is not None:
                self.step(request, now, request.on_timer)
                if not request.done and request.id == request_id:
                    heappush(deadlines, (request.due_ms, request_id))

    def next_s(self) -> float:
        """Return the monotonic time of the next deadline check, or infinity if there is none."""
        if not self._deadlines:
            return math.inf
        return (self._deadlines[0][0] // RESOLUTION_MS + 1) * RESOLUTION_MS / 1000

    def on_link_lost(self, peer: str, now: Instant) -> None:
        """Notify all requests that `peer` is unreachable, so that they stop waiting for it."""
        for request in list(self.coordinated.values()):
            self.step(request, now, request.on_link_lost, peer)

    # ------------------------------------------------------------ request lifecycle

    def begin(self, request: RequestCoordinator, now: Instant) -> None:
        """Start a request, and add it to the table unless it finishes immediately."""
        request.start(now)
        if request.done:
            return
        if not request.answered:
            self.unanswered += request.size
        self.adopt(request)

    def adopt(self, request: RequestCoordinator) -> None:
        """Add a request to the table without changing the `unanswered` count."""
        self.coordinated[request.id] = request
        heappush(self._deadlines, (request.due_ms - request.reserve_ms, request.id))
        if len(self.coordinated) > COLLECTING_MAX + self.backpressure_limit:
            self._evict_oldest_answered()

    def step(
        self, request: RequestCoordinator, now: Instant, handler: Callable[..., None], *args: Any
    ) -> None:
        """Call one of the request's handlers, then update the table to match. HOT PATH."""
        request_id, was_answered = request.id, request.answered
        handler(*args, now)
        if not was_answered and (request.answered or request.done):
            self.unanswered -= request.size
        if request.done:
            self.coordinated.pop(request_id, None)
        elif request.id != request_id:
            # The request started a new round, whose replies carry a new ID.
            del self.coordinated[request_id]
            self.coordinated[request.id] = request
            heappush(self._deadlines, (request.due_ms - request.reserve_ms, request.id))

    def take_unfinished(self, now: Instant) -> list[UnfinishedRequest]:
        """Remove and return the unanswered local requests, to restart them after a ring change.

        Answered requests are finished, and hints are stored for replicas that have not acknowledged
        them. Forwarded requests stay in the table.
        """
        unfinished: list[UnfinishedRequest] = []
        for _ in range(2):  # The second pass finishes the requests that batches have just detached.
            for request in list(self.coordinated.values()):
                if request.answered:
                    self.step(request, now, request.on_deadline)
        forwarded = {}
        for request in self.coordinated.values():
            if request.answered:
                continue
            to_restart = request.unfinished_requests()
            if to_restart is None:
                forwarded[request.id] = request
            else:
                unfinished += to_restart
                request.done = True  # Stop its former batch from relaying replies to it.
        self.coordinated, self.unanswered = forwarded, len(forwarded)
        return unfinished

    def take_parked(self) -> list[tuple[ClientPut, Origin]]:
        """Remove and return the puts that are waiting for a new replica to become reachable."""
        parked = [
            request for request in self.coordinated.values() if isinstance(request, ParkedPut)
        ]
        for request in parked:
            request.done = True
            del self.coordinated[request.id]
            self.unanswered -= request.size
        return [(request.put, request.origin) for request in parked]

    def _evict_oldest_answered(self) -> None:
        for request_id, request in self.coordinated.items():
            if request.answered:
                del self.coordinated[request_id]
                return

    def check_invariants(self) -> None:
        """Assert that `unanswered` matches the table and that no finished request remains."""
        waiting = [request for request in self.coordinated.values() if not request.answered]
        assert self.unanswered == sum(request.size for request in waiting)
        assert all(not request.done for request in self.coordinated.values())
