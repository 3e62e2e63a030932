"""`Survey`, the result of polling every node of a cluster once.

The dashboard displays surveys for an engine that has no event stream. None always means unknown.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from kvctl.engine.protocols import Ring
    from kvctl.engine.reports import ClusterStatus

Liveness = Literal["up", "suspect", "down", "left"]
_SHUTDOWN_HEARTBEAT = 2**31 - 1


class PeerView(NamedTuple):
    """One node's view of a member, which may be the node itself."""

    liveness: Liveness
    """`suspect` means that the member is out of contact, but not known to be marked down."""
    generation: int
    heartbeat: int
    status: str | None
    """The gossip status, such as `NORMAL`, `BOOT`, `LEAVING` or `shutdown`."""
    load_bytes: int | None

    @property
    def counted_heartbeat(self) -> int | None:
        """The heartbeat, or None after a shutdown, which replaces it with the largest integer."""
        return None if self.heartbeat == _SHUTDOWN_HEARTBEAT else self.heartbeat


class PendingHints(NamedTuple):
    """The files of hints that a node stores for one target.

    Both numbers are None if the target may have hints in a file that the node does not list.
    """

    target: str
    files: int | None
    oldest_ms: int | None
    """The age of the oldest file."""


class Repair(NamedTuple):
    """A running or recent repair that a node coordinates."""

    id: str
    keyspace: str
    status: str
    completed: bool
    duration_ms: int | None
    message: str | None
    """The success message, or the cause of the failure."""
    started_ms: int | None = None
    """The start time, in milliseconds since the Unix epoch."""


class Validation(NamedTuple):
    """A Merkle tree that a node is building, or has built, for a repair."""

    repair_id: str
    table: str
    completed: bool
    percent: float | None


class RequestCounts(NamedTuple):
    """The requests that a node has coordinated since it started, for all non-system tables.

    Subtract the counts of two snapshots to get a rate. A latency is that of the busiest table, and
    is None if there were no recent requests.
    """

    total: int
    p50_ms: float | None
    p99_ms: float | None


class NodeReport(NamedTuple):
    """One node's identity, and what it reports about itself and its peers."""

    name: str
    endpoint: str
    """The client address, as HOST:PORT."""
    dc: str | None
    rack: str | None
    version: str | None
    problem: str | None = None
    """The reason that the node did not respond, or None if it did."""
    gossip: Mapping[str, PeerView] | None = None
    hints: tuple[PendingHints, ...] | None = None
    repairs: tuple[Repair, ...] | None = None
    validations: tuple[Validation, ...] | None = None
    reads: RequestCounts | None = None
    writes: RequestCounts | None = None

    @property
    def responded(self) -> bool:
        return self.problem is None


class RangeReplicas(NamedTuple):
    """A token range's position on the ring, from 0 to 1, and its replicas.

    The node that owns the range is listed first.
    """

    fraction: float
    replicas: tuple[str, ...]


class Survey(NamedTuple):
    """The state of a cluster. Only `status` is known if no node accepts a connection."""

    taken_at_s: float
    """The time on the monotonic clock."""
    status: ClusterStatus
    reports: Mapping[str, NodeReport] = {}
    ring: Ring | None = None
    ranges: tuple[RangeReplicas, ...] = ()
    caveat: str | None = None
    """A status line that qualifies the ring, if one is needed."""
