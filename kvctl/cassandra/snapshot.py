"""What the nodes of a Cassandra cluster report about themselves at one moment.

None always means unknown: the node did not respond, or it lacks the virtual table (Cassandra 4.0
has no `gossip_info`, `pending_hints` or `repairs`), or the user may not read that table.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, NamedTuple

from kvctl.cassandra.token_ring import TokenRing

Liveness = Literal["up", "suspect", "down", "left"]


class PeerView(NamedTuple):
    """One node's view of a member, which may be the node itself."""

    liveness: Liveness
    """`suspect` means that the member is out of contact, but not known to be marked down."""
    generation: int
    heartbeat: int
    status: str | None
    """The gossip status, such as `NORMAL`, `BOOT`, `LEAVING` or `shutdown`."""
    load_bytes: int | None


class PendingHints(NamedTuple):
    """The hints that a node stores for one target. Cassandra counts their files, not the hints.

    CQL lists only closed files, and a node keeps the file for an unreachable target open. Such a
    target therefore has an entry even if no file is listed, with None for both numbers.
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

    count: int
    p50_ms: float | None
    p99_ms: float | None


class NodeReport(NamedTuple):
    """One node's identity, and the contents of its virtual tables."""

    name: str
    endpoint: str
    """The CQL address, as HOST:PORT."""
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


class ClusterSnapshot(NamedTuple):
    """The reports of all nodes, including those that are down or still joining."""

    taken_at_s: float
    """The time on the monotonic clock."""
    nodes: Mapping[str, NodeReport]
    ring: TokenRing

    def views_of(self, member: str) -> dict[str, PeerView]:
        """Return each node's view of `member`, by the name of the observing node."""
        return {
            name: node.gossip[member]
            for name, node in self.nodes.items()
            if node.gossip and member in node.gossip
        }

    def newest_view(self, member: str) -> PeerView | None:
        """Return the most recent gossip about `member` that any node has."""
        views = self.views_of(member).values()
        return max(views, key=lambda view: (view.generation, view.heartbeat), default=None)
