"""The history of a request: its earlier attempts, and how each of them ended.

Everything that the client knows about a request's past is derived from this one list:

* A node is tried again unless an attempt has ruled it out (`avoided`).
* An earlier attempt of a write `may_be_applied` if, and only if, it is `unanswered` or
  `unfinished`. Every other node has replied that it stored nothing, or has the current attempt.
* At most one attempt is `unfinished`.
* The list only grows, so none of these is ever undone.

A request that succeeds on its first node has no entry. Neither does a rejection that the client
corrects before it sends the request again, such as one for a wrong clock.
"""

from collections.abc import Iterable
from enum import Enum, auto

import msgspec

from kvctl_node.protocol.client_messages import Failed, PutDone


class AttemptOutcome(Enum):
    """The reason for which the client stopped relying on an attempt."""

    REJECTED = auto()
    """The node could not serve the request, but another node may."""
    REDIRECTED = auto()
    """The node is slow, and sent the request elsewhere."""
    LACKED_PRIMARIES = auto()
    """The node reaches too few primary replicas, and sent the request elsewhere."""
    OVERDUE = auto()
    """The node did not respond to an update in time. The client keeps waiting for it."""
    TIMED_OUT = auto()
    """The node did not respond in time, but still may."""
    DISCONNECTED = auto()
    """The connection closed before the node responded."""
    UNFINISHED = auto()
    """A coordinator stored the write, and named the primary replicas that stayed silent. Its reply
    is a failure, or a success that needed fallback nodes."""


class Attempt(msgspec.Struct, frozen=True):
    """An attempt that was sent to a node, and has not completed its request."""

    node: str
    outcome: AttemptOutcome
    rules_out: tuple[str, ...] = ()
    """The nodes that no later attempt goes to."""
    reply: Failed | PutDone | None = None
    """The node's response, if it caused a search."""
    route: tuple[str, ...] = ()
    """The nodes to try next, best first, as `primary_search` or the rejection of a scan names."""
    searched_s: float = 0.0
    """The time that the search for `route` took."""


class Attempts(tuple[Attempt, ...]):
    """A request's earlier attempts, oldest first."""

    __slots__ = ()

    def add(self, attempt: Attempt) -> Attempts:
        """Return a copy that ends with `attempt`."""
        return Attempts((*self, attempt))

    def with_route(
        self, route: tuple[str, ...], searched_s: float, rules_out: Iterable[str]
    ) -> Attempts:
        """Return a copy in which the last attempt has the result of the search that it caused."""
        last = msgspec.structs.replace(
            self[-1], route=route, searched_s=searched_s, rules_out=tuple(rules_out)
        )
        return Attempts((*self[:-1], last))

    def nodes(self, *outcomes: AttemptOutcome) -> list[str]:
        """Return the node of each attempt that had one of these outcomes."""
        return [attempt.node for attempt in self if attempt.outcome in outcomes]

    @property
    def avoided(self) -> set[str]:
        """The nodes that the request must not be sent to."""
        return {node for attempt in self for node in attempt.rules_out}

    @property
    def nodes_used_up(self) -> int:
        """The number of nodes that were ruled out by an attempt of their own."""
        return sum(attempt.node in attempt.rules_out for attempt in self)

    @property
    def unanswered(self) -> list[str]:
        """The nodes of the attempts that the client gave up on without a response."""
        return self.nodes(AttemptOutcome.TIMED_OUT, AttemptOutcome.DISCONNECTED)

    @property
    def unfinished(self) -> Failed | PutDone | None:
        """The response of the coordinator that stored the write but could not finish it, if any."""
        for attempt in self:
            if attempt.outcome is AttemptOutcome.UNFINISHED:
                return attempt.reply
        return None

    @property
    def may_be_applied(self) -> bool:
        """Whether a write's outcome is unknown, unless a later attempt succeeds."""
        return bool(self.unanswered) or self.unfinished is not None

    @property
    def late(self) -> list[str]:
        """The nodes that may still respond to an attempt whose time is up."""
        return self.nodes(AttemptOutcome.TIMED_OUT, AttemptOutcome.OVERDUE)

    @property
    def redirected(self) -> list[str]:
        """The slow nodes that sent the request elsewhere."""
        return self.nodes(AttemptOutcome.REDIRECTED)

    @property
    def route(self) -> tuple[str, ...]:
        """The nodes to try first, in order. An unfinished write goes to no others."""
        for attempt in reversed(self):
            if attempt.route or attempt.outcome is AttemptOutcome.UNFINISHED:
                return attempt.route
        return ()

    @property
    def searched_s(self) -> float:
        """The total time that the request has waited for a route."""
        return sum(attempt.searched_s for attempt in self)


NO_ATTEMPTS = Attempts()
