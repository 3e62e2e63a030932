"""The client history of a run: requests, replies, and the write that created each version."""

from typing import NamedTuple

from msgspec.structs import replace

from kvctl_node.causality.causal_context import Dot
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientReply, Failed, PutDone


class LoggedRequest(NamedTuple):
    """A client request and the logical time at which a node received it."""

    request: ClientPut | ClientGet
    client: str
    node: str
    at: int
    at_ms: int
    """The wall-clock time, which several consecutive events can share."""


class LoggedReply(NamedTuple):
    """A reply and the logical and wall-clock times at which it was sent."""

    reply: ClientReply
    at: int
    at_ms: int

    @property
    def is_rejection(self) -> bool:
        """True if the request was definitely not applied."""
        return isinstance(self.reply, Failed) and self.reply.kind != FailureKind.INDETERMINATE


class LoggedWrite(NamedTuple):
    """A put, delete or update, and its outcome so far."""

    request: ClientPut
    sent_at: int
    reply: ClientReply | None
    replied_at: int
    is_rejected: bool
    """True if no attempt can have been applied."""

    def is_acked_before(self, at: int) -> bool:
        """Return whether the write was acknowledged before the logical time `at`."""
        return isinstance(self.reply, PutDone) and self.replied_at < at


class ClientLog:
    """All requests and replies of a run, ordered by a strictly increasing logical clock."""

    def __init__(self) -> None:
        self.requests: list[LoggedRequest] = []
        self.replies: dict[int, LoggedReply] = {}
        """Replies by request ID."""
        self.stored: dict[bytes, list[bytes]] = {}
        """Every encoded record that any node has committed, by key."""
        self.fallbacks: dict[tuple[int, str], dict[str, str]] = {}
        """For each put's ID and coordinator, the primary that each contacted fallback replaces."""
        self._first_attempts: dict[int, int] = {}
        """For each request ID, the index of its first attempt. Retries of a put share one entry."""
        self.logical_time = 0

    def on_request(
        self, client: str, node: str, request: ClientPut | ClientGet, at_ms: int
    ) -> None:
        """Record that a node received a request.

        A retried put is merged into the entry for its first attempt.
        """
        index = len(self.requests)
        if isinstance(request, ClientPut) and request.id != request.sequence:
            index = self._first_attempts[request.sequence]
            first = self.requests[index]
            retry = replace(request, id=first.request.id)
            self.requests[index] = first._replace(request=retry, node=node)
            if self._has_failed(retry.id):
                del self.replies[retry.id]
        else:
            self.requests.append(LoggedRequest(request, client, node, self._tick(), at_ms))
        self._first_attempts[request.id] = index

    def on_redirect(self, request_id: int, node: str) -> LoggedRequest:
        """Record that a request that was not executed went to another node, and return it."""
        index = self._first_attempts[request_id]
        self.requests[index] = self.requests[index]._replace(node=node)
        return self.requests[index]

    def on_fallback(self, request_id: int, coordinator: str, fallback: str, primary: str) -> None:
        """Record that a coordinator sent a write to a fallback node."""
        if request_id in self._first_attempts:
            request = self.requests[self._first_attempts[request_id]].request
            self.fallbacks.setdefault((request.id, coordinator), {})[fallback] = primary

    def on_reply(self, reply: ClientReply, at_ms: int) -> None:
        """Record a reply. A later reply can replace a failure, but never a success."""
        if reply.id in self._first_attempts:
            request = self.requests[self._first_attempts[reply.id]].request
            if request.id not in self.replies or self._has_failed(request.id):
                self.replies[request.id] = LoggedReply(reply, self._tick(), at_ms)

    def last_request(self, client: str) -> LoggedRequest | None:
        """Return the client's most recent request, or None."""
        return next((logged for logged in reversed(self.requests) if logged.client == client), None)

    def writes(self, key: bytes) -> list[LoggedWrite]:
        """Return the writes of a key, in the order in which they were sent."""
        writes = []
        for request, _, _, sent_at, _ in self.requests:
            if isinstance(request, ClientPut) and request.key == key:
                logged = self.replies.get(request.id)
                reply, replied_at = (None, 0) if logged is None else (logged.reply, logged.at)
                is_rejected = logged is not None and logged.is_rejection and not request.attempt
                writes.append(LoggedWrite(request, sent_at, reply, replied_at, is_rejected))
        return writes

    def _has_failed(self, request_id: int) -> bool:
        logged = self.replies.get(request_id)
        return logged is not None and isinstance(logged.reply, Failed)

    def writes_by_dot(self, key: bytes) -> dict[Dot, int]:
        """Return the ID of the put that created each version of a key, indexed by the version's
        dot.
        """
        records = [decode_object(content) for content in {*self.stored.get(key, ())} if content]
        return {sibling.dot: sibling.sequence for record in records for sibling in record.siblings}

    def _tick(self) -> int:
        self.logical_time += 1
        return self.logical_time
