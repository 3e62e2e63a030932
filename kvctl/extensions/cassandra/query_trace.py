"""The server's trace of a read, for `get --explain`.

The nodes record a trace in `system_traces`, where it expires after a day. Replicas write their
events asynchronously, so the events of a slow replica can be missing.
"""

import time
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec
from cassandra import ConsistencyLevel
from cassandra.query import SimpleStatement

from kvctl.client import GetResult
from kvctl.extensions.cassandra.connection import Connection, join_address
from kvctl.extensions.targets.cassandra.connection import wait_for_result
from kvctl.schemas.cassandra import QueryTraceDocument, TraceEventDocument
from kvctl.text.node_names import join_with_and
from kvctl_node.config.data_centers import majority
from kvctl_node.errors import UnavailableError

TRACE_TIMEOUT_S = 3.0
_POLL_INTERVAL_S = 0.05
_REPLICAS_READ = {"ONE": 1, "TWO": 2, "THREE": 3, "LOCAL_QUORUM": 1}
"""The fewest replicas that a level can wait for, if that is not a majority."""
_PER_DC_LEVELS = ("LOCAL_QUORUM", "EACH_QUORUM")
"""The levels whose size depends on the replicas' data centers, which a trace does not record."""
_SESSION = "SELECT duration FROM system_traces.sessions WHERE session_id = %s"
_EVENTS = (
    "SELECT source, source_port, source_elapsed, activity FROM system_traces.events "
    "WHERE session_id = %s"
)


def read_trace(connection: Connection, future: Any, key: bytes, level: str) -> dict[str, Any]:
    """Return a `QueryTraceDocument` for a completed read, as a dict.

    A trace that cannot be fetched does not fail the read. The document then has a `problem`.
    """
    replicas = connection.metadata.get_replicas(connection.keyspace, key)
    document = QueryTraceDocument(level=level, replicas=[*map(connection.name_of, replicas)])
    names = {
        (host.broadcast_address, host.broadcast_port): name
        for name, host in connection.hosts().items()
    }
    try:
        document.duration_us, events = _fetch(connection, future.get_query_trace_ids()[-1])
    except UnavailableError as error:
        document.problem = error.message
    else:
        document.events = [
            TraceEventDocument(
                node=names.get((address, port)) or join_address(address, port),
                elapsed_us=elapsed_us,
                activity=activity,
            )
            for address, port, elapsed_us, activity in events
        ]
    trace: dict[str, Any] = msgspec.to_builtins(document)
    return trace


def _fetch(connection: Connection, trace_id: object) -> tuple[int, list[Any]]:
    """Wait until the trace is complete, and return its duration and events."""

    def select(query: str) -> list[Any]:
        # Traces are written at ANY, so only a read at ALL is sure to return every event.
        def attempt(level: int) -> list[Any]:
            statement = SimpleStatement(query, consistency_level=level)
            future = connection.session.execute_async(statement, (trace_id,), timeout=1.0)
            return list(wait_for_result(future, writes=False))

        try:
            return attempt(ConsistencyLevel.ALL)
        except UnavailableError:
            return attempt(ConsistencyLevel.ONE)

    deadline = time.monotonic() + TRACE_TIMEOUT_S
    while time.monotonic() < deadline:
        for (duration_us,) in select(_SESSION):
            if duration_us is not None:
                return duration_us, select(_EVENTS)
        time.sleep(_POLL_INTERVAL_S)
    raise UnavailableError(f"the nodes did not record it within {TRACE_TIMEOUT_S:g}s")


def explain_trace(result: GetResult) -> list[str]:
    """Explain a read: its outcome, its replicas, and the events that the nodes traced."""
    if result.explanation is None:
        return ["The table does not exist, so no read was sent."]
    trace = msgspec.convert(result.explanation, QueryTraceDocument)
    answer, *caveats = _explain_outcome(result, trace)
    lines = [
        answer,
        f"The key is replicated on {join_with_and(trace.replicas)}.",
        f"{result.coordinator} coordinated the read at consistency level {trace.level}.",
    ]
    if trace.duration_us is None:
        lines.append(f"The query trace is unavailable: {trace.problem}.")
    elif not trace.events:
        lines.append(
            f"The read took {trace.duration_us / 1000:.1f} ms. The nodes that could be reached "
            "have none of its trace events."
        )
    else:
        lines.append(
            f"The read took {trace.duration_us / 1000:.1f} ms. Each node times its events from "
            "when it received the request:"
        )
    width = max((len(event.node) for event in trace.events), default=0)
    for event in trace.events:
        elapsed = "-" if event.elapsed_us is None else f"{event.elapsed_us / 1000:.2f} ms"
        lines.append(f"  {event.node:<{width}}  {elapsed:>9}  {event.activity}")
    if any("Digest mismatch" in event.activity for event in trace.events):
        lines.append("The replicas disagreed, so the coordinator repaired those that it read.")
    return [*lines, *caveats]


def _explain_outcome(result: GetResult, trace: QueryTraceDocument) -> list[str]:
    """Say what the replicas that were read showed, which need not be true of the others."""
    cells: tuple[Any, ...] = result.siblings
    if cells:
        lines = [
            "Among the replicas that were read, the value with the highest timestamp wins: "
            f"{_format(cells[0].timestamp_us)}."
        ]
    else:
        lines = [
            "The replicas that were read have no write of the key, or their newest one is a "
            "delete or has expired."
        ]
    count = len(trace.replicas)
    required = count if trace.level == "ALL" else _REPLICAS_READ.get(trace.level, majority(count))
    if required < count:
        verb = "may not wait" if trace.level in _PER_DC_LEVELS else "does not wait"
        lines.append(
            f"A read at {trace.level} {verb} for all {count} replicas, so it can miss a "
            "write that only the others have. Use `-r all` to read every replica."
        )
    return lines


def _format(timestamp_us: int) -> str:
    try:
        moment = datetime.fromtimestamp(0, UTC) + timedelta(microseconds=timestamp_us)
    except OverflowError:  # A client can choose any 64-bit timestamp.
        return str(timestamp_us)
    return f"{timestamp_us} ({moment:%Y-%m-%d %H:%M:%S} UTC)"
