"""`traces.jsonl`: the spans of a sample of all requests, for OpenTelemetry.

Each node writes its own. The ids of traces and spans fit together, so the files of all nodes hold
the whole traces (`kvctl_node.protocol.trace_messages`).
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path

from kvctl_node.config.node_layout import TRACE_FILE
from kvctl_node.protocol.otlp import Span, Value, trace_line
from kvctl_node.runtime.logs.rotating_file import RotatingFile


class SpanFile:
    """Where a node writes its spans. A full disk costs spans, and nothing else."""

    def __init__(self, home: Path, cluster: str) -> None:
        self._file = RotatingFile(home / TRACE_FILE)
        self._resource: dict[str, Value] = {
            "service.namespace": cluster,
            "kvctl.clock": "this node's wall clock",
        }
        self.close = self._file.close

    def write(self, spans: Sequence[tuple[str, Span]]) -> None:
        """Append spans, each with the id of its trace. Their times are of the monotonic clock."""
        epoch_ns = time.time_ns() - time.monotonic_ns()
        lines = [
            trace_line(trace_id, [span], self._resource, epoch_ns=epoch_ns) + b"\n"
            for trace_id, span in spans
        ]
        self._file.append_if_possible(b"".join(lines))
