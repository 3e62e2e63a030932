"""The `--trace` option, which appends an OpenTelemetry trace of one request to a file.

The client enables tracing on the nodes before the request. Afterward it polls them for spans until
the trace is complete or the replica timeout expires (see `kvctl_node.protocol.trace_messages`). A
node that does not respond contributes no spans. The trace is written even if the request fails.

    put                            the client, from request to response
    └─ forward put                 a non-replica node, if the request was sent to one
       └─ coordinate put           from request to response, excluding late acknowledgments
          ├─ commit                until the local record is durable
          └─ store copy            another replica, from the message to its acknowledgment
             └─ commit

Timestamps are measured, never estimated: a span is omitted if either of its clock readings is
missing. All readings come from the monotonic clock that the processes on a host share, and a single
reading of the client's wall clock converts them to absolute times. Spans from different nodes
therefore line up even if the nodes' wall clocks are skewed.
"""

from __future__ import annotations

import os
import secrets
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

from kvctl.client.client import Client
from kvctl.client.clock import monotonic
from kvctl.client.request import PendingGet, PendingPut
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.processes.polling import poll
from kvctl.terminal.streams import print_error
from kvctl_node.protocol.client_messages import ClientPut, GetDone, PutDone
from kvctl_node.protocol.otlp import AttributeValue, Span, SpanKind, encode_trace
from kvctl_node.protocol.trace_messages import (
    TRACE,
    TRACED,
    TraceAnswer,
    TraceRequest,
    request_span_id,
)

if TYPE_CHECKING:
    from kvctl.client import KeyValueClient
    from kvctl.paths import ClusterDirectory
    from kvctl_node.config import ClusterConfig

_POLL_INTERVAL_S = 0.01
_REQUEST_ID_BITS = 48
"""The number of random bits in a traced request's ID, enough to avoid other clients' IDs."""
_RECENT_REQUESTS = 8
"""The number of requests to retain, since the client may also send topology requests."""
SILENT_ATTRIBUTE = "kvctl.silent"
"""The span attribute that lists nodes that were sent a request but reported no span."""
_CLOCK = "this machine's monotonic clock, aligned to the client's wall clock"


@contextmanager
def trace(
    client: KeyValueClient, directory: ClusterDirectory, config: ClusterConfig, file: Path
) -> Iterator[None]:
    """Trace the request that the client makes inside the `with` block.

    Raises `OSError` before the request if the file cannot be opened. A later write failure is only
    a warning, because the request has already been made.
    """
    assert isinstance(client, Client)  # Only the built-in engine has `Capability.TRACING`.
    with _open(file) as output, AdminClient(directory, config) as nodes:
        responsive = list(_query_spans(nodes, nodes.names))
        client.remember(_RECENT_REQUESTS)
        client.set_next_request_id(TRACED + secrets.randbits(_REQUEST_ID_BITS))
        try:
            yield
        finally:
            for request in client.remembered:
                if isinstance(request, PendingPut | PendingGet) and request.done:
                    root = _client_span(request)
                    spans = _collect(
                        nodes, responsive, root, config.timing.replica_timeout_ms / 1000
                    )
                    _write(output, spans, config.name)


def _open(file: Path) -> BinaryIO:
    """Open the file for appending. A new file gets mode 0600 because traces contain keys."""
    return os.fdopen(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "ab", 0)


def _write(output: BinaryIO, spans: Sequence[Span], cluster: str) -> None:
    resource: dict[str, AttributeValue] = {"service.namespace": cluster, "kvctl.clock": _CLOCK}
    epoch_ns = time.time_ns() - time.monotonic_ns()
    trace = encode_trace(secrets.token_hex(16), spans, resource, epoch_ns=epoch_ns)
    try:
        output.write(trace + b"\n")
    except OSError as error:
        print_error(f"warning: cannot write the trace: {error.strerror}")


def _query_spans(nodes: AdminClient, names: Iterable[str]) -> dict[str, TraceAnswer]:
    return nodes.query(dict.fromkeys(names, TraceRequest()), TRACE, may_refuse=True)


def _collect(
    nodes: AdminClient, responsive: Sequence[str], root: Span, timeout_s: float
) -> list[Span]:
    """Poll the nodes until the trace is complete or times out, and return its spans."""
    spans = [root]
    for _ in poll(timeout_s, every_s=_POLL_INTERVAL_S):
        responses = _query_spans(nodes, responsive).values()
        spans = assemble_trace(root, [span for response in responses for span in response.spans])
        is_open = any(response.is_open for response in responses)
        if not is_open and all(SILENT_ATTRIBUTE not in span.attributes for span in spans):
            break
    return spans


def assemble_trace(root: Span, reported: Sequence[Span]) -> list[Span]:
    """Return the root span and its descendants, with parents before their children."""
    spans = [root]
    for span in spans:  # The list grows during iteration, giving a breadth-first order.
        children = [child for child in reported if child.parent == span.id]
        missing = Counter(span.asked) - Counter(part.process for part in children)
        if missing:
            span.attributes[SILENT_ATTRIBUTE] = sorted(missing)
        spans += children
    if root.name == "get":
        for span in spans:
            span.name = span.name.replace("store copy", "repair copy")
    return spans


def _client_span(pending: PendingPut | PendingGet) -> Span:
    """Build the root span, which covers the request as the client saw it."""
    request, reply = pending.request, pending.reply
    op = "get"
    if isinstance(request, ClientPut):
        op = "del" if request.value is None else "put"
    attributes: dict[str, AttributeValue] = {"db.system.name": "kvctl", "db.operation.name": op}
    attributes["kvctl.key"] = pending.key.decode("utf-8", "backslashreplace")
    if isinstance(request, ClientPut):
        attributes["kvctl.attempts"] = request.attempt + 1
    if isinstance(reply, PutDone):
        attributes["kvctl.acked"] = reply.acked
    if isinstance(reply, GetDone):
        attributes["kvctl.replied"] = reply.replied
    if isinstance(reply, PutDone | GetDone):
        attributes["kvctl.coordinator"] = reply.coordinator
        attributes["kvctl.degraded"] = reply.degraded
    offset_s = time.monotonic() - monotonic()  # On macOS, the client uses a different clock.
    return Span(
        process="kvctl",
        name=op,
        id=request_span_id("", request.id),
        kind=SpanKind.CLIENT,
        began_ns=int((pending.started_at + offset_s) * 1e9),
        ended_ns=int((pending.finished_at + offset_s) * 1e9),
        attributes=attributes,
        error=pending.error.message if pending.error else "",
    )
