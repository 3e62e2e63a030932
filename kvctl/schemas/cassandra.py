"""JSON documents for reads and writes on Cassandra.

They have the fields of the built-in engine's documents, with null for what Cassandra does not
report.
"""

from typing import Literal

import msgspec
from msgspec import UNSET, UnsetType

from kvctl.schemas.base import Document


class CellDocument(Document, kw_only=True):
    """The only version of a key on Cassandra."""

    value: str
    """The value, encoded as specified by `enc`."""
    enc: Literal["utf-8", "base64"]
    """Encoding of `value`: `utf-8`, or `base64` if binary."""
    version: None
    """Always null, because Cassandra has no vector clocks."""
    dot: None
    """Always null."""
    deleted: bool
    """Always false, because Cassandra does not return tombstones."""
    timestamp_us: int
    """The write's timestamp, normally in microseconds since the Unix epoch."""
    expires_ms: int | UnsetType = UNSET
    """Unix time in milliseconds at which this version expires. Absent if it never does."""


class TraceEventDocument(Document, kw_only=True):
    """One event in a Cassandra query trace."""

    node: str
    elapsed_us: int | None
    """Microseconds since this node received the request."""
    activity: str
    """The server's description of the event."""


class QueryTraceDocument(Document, kw_only=True):
    """Cassandra's trace of a read."""

    level: str
    """The CQL consistency level, such as `QUORUM`."""
    replicas: list[str]
    """The key's replicas."""
    duration_us: int | None = None
    """Duration of the read on the coordinator, or null if the trace is unavailable."""
    events: list[TraceEventDocument] = msgspec.field(default_factory=list)
    """The events of all nodes, oldest first."""
    problem: str | None = None
    """The reason that the trace is unavailable, or null."""


class CassandraGetDocument(Document, kw_only=True):
    """The output of `kvctl get`, and of each `kvctl scan` line, on Cassandra."""

    key: str
    found: bool
    """Whether the key has a value."""
    type: Literal["value"] | None
    """Always `value`, or null if the key is not found."""
    siblings: list[CellDocument]
    """The key's version, if it has one."""
    context: None
    """Always null, because Cassandra has no causal contexts."""
    coordinator: str
    """The node that coordinated the read. Empty in a scan, or if the table does not exist."""
    replied: None
    """Always null. Use `--explain` to see which replicas responded."""
    degraded: None
    """Always null."""
    trace: QueryTraceDocument | UnsetType = UNSET
    """The server's query trace. Present only with `--explain`."""


class CassandraPutDocument(Document, kw_only=True):
    """The output of `kvctl put` and `del` on Cassandra."""

    key: str
    context: None
    """Always null, because Cassandra has no causal contexts."""
    version: None
    """Always null, because Cassandra has no vector clocks."""
    siblings: int
    """Always 1."""
    coordinator: str
    """The node that coordinated the write."""
    acked: None
    """Always null, because Cassandra does not report which replicas acknowledged a write."""
    hinted: None
    """Always null."""
    degraded: None
    """Always null."""
    level: str
    """The CQL consistency level that the write met, such as `QUORUM`."""
    timestamp_us: int | None
    """The write's timestamp, in microseconds since the Unix epoch. Null for a conditional write,
    whose timestamp the server chooses."""
