"""`--trace`: one request as a trace of OpenTelemetry, a line in a file.

The nodes are asked to take notes before the request, and for their spans after it, until nobody has
anything to add, or would have given up (`kvctl_node.protocol.trace_messages`). A node that does not
answer has no spans. The trace is written when the request fails, too.

    put                            the client, from the request to its answer
    └─ forward put                 a node that holds nothing of the key, if one was asked
       └─ coordinate put           from the request to the answer; later answers are not waited for
          ├─ commit                the copy here is durable
          └─ store copy            another replica, from the message to its acknowledgement
             └─ commit

Times are honest. A span lasts from one reading of a clock to another; where one of them is missing,
there is no span. All readings are of a monotonic clock that the processes of a machine share, and
one reading of the client's wall clock translates them. So the spans of all nodes fit together, even
if the wall clocks of some nodes are wrong.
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

from kvctl.client.clock import monotonic
from kvctl.client.request import PendingGet, PendingPut
from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.cluster.monitoring.admin_connections import looks
from kvctl.terminal.streams import print_error
from kvctl_node.protocol.client_messages import ClientPut, GetDone, PutDone
from kvctl_node.protocol.otlp import Span, SpanKind, Value, trace_line
from kvctl_node.protocol.trace_messages import (
    TRACE,
    TRACED,
    TraceAnswer,
    TraceRequest,
    request_span,
)

if TYPE_CHECKING:
    from kvctl.client import Client
    from kvctl.paths import ClusterDirectory
    from kvctl_node.config import ClusterConfig

_LOOK_EVERY_S = 0.01
_NUMBER_BITS = 48
"""Nobody else counts so far, so a number drawn from these is the request's alone."""
_REMEMBERED = 8
"""The client may ask for the map at the same time."""
SILENT = "kvctl.silent"
"""Names who was asked for a part of the work, and tells nothing."""
_CLOCK = "this machine's monotonic clock, aligned to the client's wall clock"


@contextmanager
def trace(
    client: Client, directory: ClusterDirectory, config: ClusterConfig, file: Path
) -> Iterator[None]:
    """Trace the request that the client makes within the context.

    Raises `OSError` before the request if the file cannot be opened. If it cannot be written
    afterwards, that is only a warning: the request is done.
    """
    with _open(file) as lines, NodeCommands(directory, config) as nodes:
        awake = list(_ask(nodes, nodes.names))
        client.remember(_REMEMBERED)
        client.number_next(TRACED + secrets.randbits(_NUMBER_BITS))
        try:
            yield
        finally:
            for request in client.remembered:
                if isinstance(request, PendingPut | PendingGet) and request.done:
                    root = _client_span(request)
                    spans = _collect(nodes, awake, root, config.timing.replica_timeout_ms / 1000)
                    _write(lines, spans, config.name)


def _open(file: Path) -> BinaryIO:
    """For appending. A new file is for its owner alone: there are keys in it."""
    return os.fdopen(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "ab", 0)


def _write(lines: BinaryIO, spans: Sequence[Span], cluster: str) -> None:
    resource: dict[str, Value] = {"service.namespace": cluster, "kvctl.clock": _CLOCK}
    epoch_ns = time.time_ns() - time.monotonic_ns()
    trace = trace_line(secrets.token_hex(16), spans, resource, epoch_ns=epoch_ns)
    try:
        lines.write(trace + b"\n")
    except OSError as error:
        print_error(f"warning: cannot write the trace: {error.strerror}")


def _ask(nodes: NodeCommands, names: Iterable[str]) -> dict[str, TraceAnswer]:
    return nodes.ask(dict.fromkeys(names, TraceRequest()), TRACE, may_refuse=True)


def _collect(
    nodes: NodeCommands, awake: Sequence[str], root: Span, patience_s: float
) -> list[Span]:
    """The spans of all nodes below the client's, as soon as they are complete."""
    spans = [root]
    for _ in looks(patience_s, every_s=_LOOK_EVERY_S):
        answers = _ask(nodes, awake).values()
        spans = spans_from(root, [span for answer in answers for span in answer.spans])
        is_open = any(answer.is_open for answer in answers)
        if not is_open and all(SILENT not in span.attributes for span in spans):
            break
    return spans


def spans_from(root: Span, told: Sequence[Span]) -> list[Span]:
    """The client's span and all that came of it, each before those that it led to."""
    spans = [root]
    for span in spans:  # it grows meanwhile
        parts = [one for one in told if one.parent == span.id]
        missing = Counter(span.asked) - Counter(part.process for part in parts)
        if missing:
            span.attributes[SILENT] = sorted(missing)
        spans += parts
    if root.name == "get":
        for span in spans:
            span.name = span.name.replace("store copy", "repair copy")
    return spans


def _client_span(asked: PendingPut | PendingGet) -> Span:
    """The request as its client saw it."""
    request, reply = asked.request, asked.reply
    op = "put" if isinstance(request, ClientPut) else "get"
    attributes: dict[str, Value] = {"db.system.name": "kvctl", "db.operation.name": op}
    attributes["kvctl.key"] = asked.key.decode("utf-8", "backslashreplace")
    if isinstance(request, ClientPut):
        attributes["kvctl.attempts"] = request.attempt + 1
    if isinstance(reply, PutDone):
        attributes["kvctl.acked"] = reply.acked
    if isinstance(reply, GetDone):
        attributes["kvctl.replied"] = reply.replied
    if isinstance(reply, PutDone | GetDone):
        attributes["kvctl.coordinator"] = reply.coordinator
        attributes["kvctl.degraded"] = reply.degraded
    ahead_s = time.monotonic() - monotonic()  # on macOS the client reads another clock
    return Span(
        process="kvctl",
        name=op,
        id=request_span("", request.id),
        kind=SpanKind.CLIENT,
        began_ns=int((asked.started_at + ahead_s) * 1e9),
        ended_ns=int((asked.finished_at + ahead_s) * 1e9),
        attributes=attributes,
        error=asked.error.message if asked.error else "",
    )
