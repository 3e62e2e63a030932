"""How the spans of one request are found again, though each node notes only its own.

An id can say that a request is traced. The client gives such an id to its request, and the
coordinator then to the messages that come of it. So all nodes know it alike.

The id of a span follows from who asked for the work, and under which id. So a node knows the span
that its own belongs to, and nobody has to tell it.

    request_span("", 7)               the client's request 7
    request_span("n1", 9)             what n1 does for it; it asks others by messages of id 9
    part_span("n1", 9, "n2", "put")   what n2 stores for that
"""

from __future__ import annotations

import hashlib
from typing import Final

import msgspec

from kvctl_node.protocol.admin_messages import AdminCommand
from kvctl_node.protocol.otlp import Span

TRACED: Final = 1 << 62
"""Requests and messages whose ids have this bit are traced."""
NEXT_ROUND: Final = 1 << 59
"""Added to the id with which a put goes to its replicas once more. It is the same request."""
ROUND_BITS: Final = 7 * NEXT_ROUND
"""Where an id counts those rounds. All are set in the last one."""


def request_span(asker: str, message_id: int) -> str:
    """The id of the span of who asks others by messages of this id; "" is the client."""
    return _digest(8, asker, message_id & ~ROUND_BITS)


def part_span(asker: str, message_id: int, node: str, role: str) -> str:
    """The id of the span of what a node does for one of them."""
    return _digest(8, asker, message_id, node, role)


def trace_id(coordinator: str, message_id: int) -> str:
    """The id of a trace that begins with its coordinator."""
    return _digest(16, coordinator, message_id & ~ROUND_BITS)


def _digest(size: int, *place: str | int) -> str:
    return hashlib.blake2b(" ".join(map(str, place)).encode(), digest_size=size).hexdigest()


class TraceRequest(msgspec.Struct, frozen=True):
    """Note what is done for traced requests, for some seconds from now on, and tell it."""


class TraceAnswer(msgspec.Struct, frozen=True):
    """What was noted a moment ago. Times are of the monotonic clock that Python reads, which the
    processes of a machine share: wrong wall clocks do not move the spans."""

    spans: list[Span] = []
    is_open: bool = False
    """Whether this node still coordinates a traced request."""


TRACE = AdminCommand("trace", TraceRequest, TraceAnswer)
