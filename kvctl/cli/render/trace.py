"""The trace of one request, which `--trace` appends to a file and `--explain` describes.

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

import os
import secrets
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

from kvctl.client.attempts import AttemptOutcome
from kvctl.client.client import Client
from kvctl.client.clock import monotonic
from kvctl.client.request import PendingGet, PendingPut
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.errors import OutputError
from kvctl.processes.polling import poll
from kvctl_node.protocol.client_messages import TRACED, ClientPut, Failed, GetDone, PutDone
from kvctl_node.protocol.otlp import AttributeValue, Span, SpanKind, encode_trace
from kvctl_node.protocol.request_facts import EXPLAIN, ExplainRequest, RequestFacts
from kvctl_node.protocol.trace_messages import TRACE, TraceAnswer, TraceRequest, request_span_id

if TYPE_CHECKING:
    from kvctl.client import KeyValueClient
    from kvctl.paths import ClusterDirectory
    from kvctl_node.config import ClusterConfig

_POLL_INTERVAL_S = 0.01
_LEASE_MARGIN_S = 5.0
"""How much longer than the request the lease lasts, to allow for nodes that hang."""
_REQUEST_ID_BITS = 48
"""The number of random bits in a traced request's ID, enough to avoid other clients' IDs."""
_RECENT_REQUESTS = 8
"""The number of requests to retain, since the client may also send topology requests."""
SILENT_ATTRIBUTE = "kvctl.silent"
"""The span attribute that lists nodes that were sent a request but reported no span."""
_CLOCK = "this machine's monotonic clock, aligned to the client's wall clock"


class RequestTrace:
    """A lease on the nodes' tracers, and the spans of the request that a client makes under it."""

    def __init__(
        self, client: Client, nodes: AdminClient, timeout_s: float, request_timeout_s: float
    ) -> None:
        """Take out the lease. `timeout_s` limits the wait for the spans of slow nodes."""
        self._client = client
        self._nodes = nodes
        self._timeout_s = timeout_s
        self._lease_s = request_timeout_s + _LEASE_MARGIN_S
        self._holder = 1 + secrets.randbits(_REQUEST_ID_BITS)
        self._responsive = list(self._query(nodes.names))
        self._complete: list[Span] | None = None
        client.remember(_RECENT_REQUESTS)
        client.set_next_request_id(TRACED + secrets.randbits(_REQUEST_ID_BITS))

    def spans(self, *, wait: bool) -> list[Span]:
        """Return the spans of the request, or none if it was never sent.

        They include those of every node that contributed to the response. With `wait`, poll for
        the other nodes until the trace is complete or times out.
        """
        if self._complete is not None:
            return self._complete
        if (sent := self._last_request()) is None:
            return []
        root = _client_span(sent)
        spans = [root]
        reported: dict[str, TraceAnswer] = {}
        for _ in poll(self._timeout_s if wait else 0.0, every_s=_POLL_INTERVAL_S):
            reported |= self._query(self._responsive)  # A node that stalls keeps its last report.
            responses = reported.values()
            spans = assemble_trace(
                root, [span for response in responses for span in response.spans]
            )
            is_open = any(response.is_open for response in responses)
            if not is_open and all(SILENT_ATTRIBUTE not in span.attributes for span in spans):
                break
        self._complete = spans if wait else None
        return spans

    def attempts(self) -> list[RequestFacts]:
        """Return the facts that the coordinators have about the request, oldest attempt first."""
        if (sent := self._last_request()) is None:
            return []
        coordinators = {span.process for span in self.spans(wait=True) if is_coordination(span)}
        queries = dict.fromkeys(sorted(coordinators), ExplainRequest(sent.request.id))
        answers = self._nodes.query(queries, EXPLAIN, may_refuse=True).values()
        attempts = [attempt for answer in answers for attempt in answer.attempts]
        return sorted(attempts, key=lambda attempt: attempt.began_s)

    def redirects(self) -> list[str]:
        """Return the reasons for which nodes sent the request to one with more primary replicas."""
        sent = self._last_request()
        attempts = () if sent is None else sent.attempts
        return [
            attempt.reply.message
            for attempt in attempts
            if isinstance(attempt.reply, Failed)
            and attempt.outcome is AttemptOutcome.LACKED_PRIMARIES
        ]

    def _last_request(self) -> PendingPut | PendingGet | None:
        sent = [
            request
            for request in self._client.remembered
            if isinstance(request, PendingPut | PendingGet) and request.done
        ]
        return sent[-1] if sent else None

    def release(self) -> None:
        """End the lease, so that later requests do not pay for tracing."""
        self._query(self._responsive, release=True)

    def _query(self, names: Iterable[str], *, release: bool = False) -> dict[str, TraceAnswer]:
        request = TraceRequest(self._holder, release, self._lease_s)
        return self._nodes.query(dict.fromkeys(names, request), TRACE, may_refuse=True)


@contextmanager
def trace(
    client: KeyValueClient,
    directory: ClusterDirectory,
    config: ClusterConfig,
    file: Path | None,
    request_timeout_s: float,
) -> Iterator[RequestTrace]:
    """Trace the request that the client makes inside the `with` block, and append it to `file`.

    Raises `OSError` before the request if the file cannot be opened, and `OutputError` if the
    trace of a successful request cannot be written. A failed request raises its own error.
    """
    assert isinstance(client, Client)  # Only the built-in engine has `Capability.BUILTIN`.
    trace_file = _open(file) if file else nullcontext()
    with trace_file as output, AdminClient(directory, config) as nodes:
        request = RequestTrace(
            client, nodes, config.timing.replica_timeout_ms / 1000, request_timeout_s
        )
        try:
            yield request
        finally:
            spans = request.spans(wait=True) if output is not None else ()
            problem = _write(output, spans, config.name) if output is not None and spans else ""
            request.release()
        if problem:
            raise OutputError(f"the request succeeded, but its trace cannot be written: {problem}")


def _open(file: Path) -> BinaryIO:
    """Open the file for appending. A new file gets mode 0600 because traces contain keys."""
    return os.fdopen(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "ab", 0)


def _write(output: BinaryIO, spans: Sequence[Span], cluster: str) -> str:
    """Append the trace. Return the reason if that fails, or else an empty string."""
    resource: dict[str, AttributeValue] = {"service.namespace": cluster, "kvctl.clock": _CLOCK}
    epoch_ns = time.time_ns() - time.monotonic_ns()
    trace = encode_trace(secrets.token_hex(16), spans, resource, epoch_ns=epoch_ns)
    try:
        output.write(trace + b"\n")
    except OSError as error:
        return error.strerror or str(error)
    return ""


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


def is_coordination(span: Span) -> bool:
    """Return whether the span's node coordinated the request."""
    return span.name.startswith("coordinate")


def _count_attempts(pending: PendingPut | PendingGet, abandoned: int) -> int:
    """Return the number of attempts at a write, of which `abandoned` got no response.

    No attempt follows an abandoned one if the write is an update, or if no node is available.
    """
    if abandoned and (pending.is_update or pending.node is None):
        return abandoned
    return abandoned + 1


def _client_span(pending: PendingPut | PendingGet) -> Span:
    """Build the root span, which covers the request as the client saw it."""
    request, reply = pending.request, pending.reply
    op = "get"
    if isinstance(request, ClientPut):
        op = "del" if request.value is None else "put"
    attributes: dict[str, AttributeValue] = {"db.system.name": "kvctl", "db.operation.name": op}
    attributes["kvctl.key"] = pending.key.decode("utf-8", "backslashreplace")
    if isinstance(request, ClientPut):
        attributes["kvctl.attempts"] = _count_attempts(pending, request.attempt)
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
