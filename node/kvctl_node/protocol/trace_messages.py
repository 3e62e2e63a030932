"""Trace and span IDs, which link the spans that different nodes record for one request.

The bit `TRACED` in its ID marks a request as traced. The client sets the bit, and the coordinator
copies it to the IDs of the resulting messages, so every node knows that the request is traced.

A span ID is derived from the sender of a message and the message ID. Each node can therefore
compute its parent span's ID without any trace context in the message. For example:

* `request_span_id("", 7)` identifies the client's request 7.
* `request_span_id("n1", 9)` identifies n1's work as coordinator, for which it sends messages with
  ID 9.
* `replica_span_id("n1", 9, "n2", "put")` identifies the write that n2 performs for that message.
"""

import hashlib
from typing import Final

import msgspec

from kvctl_node.protocol.admin_messages import AdminCommand
from kvctl_node.protocol.otlp import Span

NEXT_ROUND: Final = 1 << 59
"""The increment that gives each further replication round of a put its own message ID."""
ROUND_BITS: Final = 7 * NEXT_ROUND
"""The ID bits that hold the round number. All are set in the last possible round."""
IDS_PER_GENERATION: Final = 1 << 40
"""The size of the range of message IDs that a node uses until it restarts."""


def request_span_id(sender: str, message_id: int) -> str:
    """Return the span ID for the sender of the messages with this ID. The client's name is ""."""
    return _digest(8, sender, message_id & ~ROUND_BITS)


def replica_span_id(sender: str, message_id: int, node: str, role: str) -> str:
    """Return the span ID for the work that `node` does in response to a message from `sender`."""
    return _digest(8, sender, message_id, node, role)


def trace_id(coordinator: str, message_id: int) -> str:
    """Return the ID of a trace whose root is the coordinator's span."""
    return _digest(16, coordinator, message_id & ~ROUND_BITS)


def _digest(size: int, *parts: str | int) -> str:
    return hashlib.blake2b(" ".join(map(str, parts)).encode(), digest_size=size).hexdigest()


class TraceRequest(msgspec.Struct, frozen=True):
    """Arguments for enabling tracing for a few seconds and fetching the spans recorded so far."""

    holder: int = 0
    """The ID of the client's lease. Tracing stays enabled while any lease is held."""
    release: bool = False
    """Whether to end the lease, rather than renew it."""
    lease_s: float = 0.0
    """How long the lease must last, if that is longer than the default."""


class TraceAnswer(msgspec.Struct, frozen=True):
    """The spans that a node has recently recorded.

    Times come from Python's monotonic clock, which all processes on a host share, so wall-clock
    skew does not shift the spans.
    """

    spans: list[Span] = []
    is_open: bool = False
    """Whether the node is still coordinating a traced request."""


TRACE = AdminCommand("trace", TraceRequest, TraceAnswer)
