"""`traces.jsonl`, which holds the OpenTelemetry spans of sampled requests.

Each node writes its own file. Trace and span IDs are consistent across nodes, so the files together
contain complete traces (`kvctl_node.protocol.trace_messages`).
"""

import time
from collections.abc import Sequence
from pathlib import Path

from kvctl_node.config.node_layout import TRACE_FILE
from kvctl_node.protocol.otlp import AttributeValue, Span, encode_trace
from kvctl_node.runtime.logs.rotating_file import RotatingFile


class SpanFile:
    """A node's span file. If the disk is full, spans are dropped and the node is unaffected."""

    def __init__(self, home: Path, cluster: str) -> None:
        self._file = RotatingFile(home / TRACE_FILE)
        self._resource: dict[str, AttributeValue] = {
            "service.namespace": cluster,
            "kvctl.clock": "this node's wall clock",
        }
        self.close = self._file.close

    def write(self, spans: Sequence[tuple[str, Span]]) -> None:
        """Append (trace ID, span) pairs, converting their monotonic times to wall-clock times."""
        epoch_ns = time.time_ns() - time.monotonic_ns()
        lines = [
            encode_trace(trace_id, [span], self._resource, epoch_ns=epoch_ns) + b"\n"
            for trace_id, span in spans
        ]
        self._file.append_if_possible(b"".join(lines))
