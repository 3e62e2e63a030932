"""What clients asked and were told in a run, in order, and which version is whose write."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from kvctl_node.causality.causal_context import Dot
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientReply, Failed


class LoggedRequest(NamedTuple):
    """A request, and the moment in which a node got it."""

    request: ClientPut | ClientGet
    client: str
    node: str
    at: int
    at_ms: int
    """The same on the wall clock, which may stand still for a while."""


class LoggedReply(NamedTuple):
    """An answer, and its moment."""

    reply: ClientReply
    at: int
    at_ms: int

    @property
    def is_refusal(self) -> bool:
        """Whether the request was certainly not applied."""
        return isinstance(self.reply, Failed) and self.reply.kind != FailureKind.INDETERMINATE


class ClientLog:
    """All requests and answers of a run. Their moments are numbers that only grow."""

    def __init__(self) -> None:
        self.requests: list[LoggedRequest] = []
        self.replies: dict[int, LoggedReply] = {}
        """By the ids of their requests."""
        self.stored: dict[bytes, list[bytes]] = {}
        """Key → all copies that disks have stored."""
        self._firsts: dict[int, int] = {}
        """Put that was sent again → the place of its first attempt: both are one request."""
        self.moments = 0

    def on_request(
        self, client: str, node: str, request: ClientPut | ClientGet, at_ms: int
    ) -> None:
        """A node gets a request."""
        place = len(self.requests)
        if isinstance(request, ClientPut) and request.id != request.sequence:
            place = self._firsts[request.sequence]
            first = self.requests[place]
            again = replace(request, id=first.request.id)
            self.requests[place] = first._replace(request=again, node=node)
            if self._has_failed(again.id):
                del self.replies[again.id]
        else:
            self.requests.append(LoggedRequest(request, client, node, self._next(), at_ms))
        self._firsts[request.id] = place

    def on_reply(self, reply: ClientReply, at_ms: int) -> None:
        """A node answers. What was done once is done."""
        if reply.id in self._firsts:
            asked = self.requests[self._firsts[reply.id]].request
            if asked.id not in self.replies or self._has_failed(asked.id):
                self.replies[asked.id] = LoggedReply(reply, self._next(), at_ms)

    def last_of(self, client: str) -> LoggedRequest | None:
        """What a client asked last."""
        return next((one for one in reversed(self.requests) if one.client == client), None)

    def _has_failed(self, request_id: int) -> bool:
        answer = self.replies.get(request_id)
        return answer is not None and isinstance(answer.reply, Failed)

    def writers(self, key: bytes) -> dict[Dot, int]:
        """Version of a key → the id of the put that made it."""
        copies = [decode_object(content) for content in {*self.stored.get(key, ())} if content]
        return {one.dot: one.sequence for copy in copies for one in copy.siblings}

    def _next(self) -> int:
        self.moments += 1
        return self.moments
