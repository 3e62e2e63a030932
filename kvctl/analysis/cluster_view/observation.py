"""Observations: the immutable facts about a cluster that a feed delivers.

Observations come from a live cluster, a test script or a recording. A recording stores each
observation as a tagged JSON line, so they contain only plain data. `at_ms` is the wall-clock time
in milliseconds at which the observer learned the fact. All times in a view derive from `at_ms`
rather than from a clock, so a replay shows exactly what the live dashboard showed.

These classes define the recording file format. Add new fields at the end with a default, and never
rename a field.
"""

from enum import Enum
from typing import Any

import msgspec

from kvctl.analysis.cluster_view.recorded_warnings import RecordedWarning
from kvctl.analysis.keys.write_clock import WriteClock
from kvctl.cluster.state.autoscale import AutoscaleDocument
from kvctl.engine.event_parsing import convert_event
from kvctl.engine.problems import Problem
from kvctl.processes.client_load import ClientLoad
from kvctl.schemas.cluster import Placement
from kvctl_node.config.sections import TimingConfig
from kvctl_node.protocol.admin_messages import (
    ChangesAnswer,
    ComparisonRow,
    HintQueueRow,
    OperationRow,
)
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import NodeSnapshot


class ProcessStatus(Enum):
    """The state of a node's process, which explains why the node is not responding."""

    RUNNING = "running"
    PAUSED = "paused"
    DEAD = "dead"
    """The process exited unexpectedly."""
    STOPPED = "stopped"
    """The process was stopped on request."""


class DeclaredNode(Placement, frozen=True):
    """A node as declared in the cluster's configuration."""

    name: str


class ClusterObservation(msgspec.Struct, frozen=True, tag="cluster"):
    """The cluster's identity, nodes, ring, quorum settings and problems."""

    at_ms: int
    cluster: str
    nodes: tuple[DeclaredNode, ...]
    ring: bytes
    """The ring, as serialized by `PartitionMap.to_document()`."""
    n: int
    r: int
    w: int
    mode: str
    cluster_id: str = ""
    """The ID that distinguishes this cluster from a purged one with the same name."""
    level: str = "quorum"
    replica_timeout_ms: int = TimingConfig().replica_timeout_ms
    resets: int = 0
    """How many times the feed has seen `kvctl reset --purge`, which keeps the cluster's ID."""
    linearizable: tuple[str, ...] = ()
    """The prefixes of the linearizable keys."""
    warnings: tuple[RecordedWarning, ...] = ()
    """In an old recording, the sentences that take the place of `problems`."""
    is_ring_placeholder: bool = False
    """Whether `ring` was computed from a configuration that no longer determines it."""
    allow_stale: bool = False
    problems: tuple[Problem, ...] = ()
    """The problems that the latest health check found."""


class NodeResponse(msgspec.Struct, frozen=True, tag="answer"):
    """A node's response to a poll: its status snapshot and the results of admin commands."""

    at_ms: int
    node: str
    rtt_ms: float | None
    """The round-trip time of the poll, or None if the observer was too slow to measure it."""
    snapshot: NodeSnapshot
    hints: tuple[HintQueueRow, ...] = ()
    repair: tuple[ComparisonRow, ...] = ()
    faults: tuple[LinkFault, ...] = ()
    """The faults that involve this node."""
    operations: tuple[OperationRow, ...] = ()
    """The operations that the node coordinated since the previous poll, oldest first.

    Under heavy load this is a sample (see `kvctl_node.coordinator.recent_operations`).
    """
    answered: int = 0
    """The number of operations that the node has completed while being polled, since it started."""
    changes: ChangesAnswer | None = None
    """The node's progress in the pending topology change, or None if there is no such change."""
    version: str = ""
    """The kvctl version that the node runs, or "" if it matches the observer's."""
    roots: dict[str, str | None] | None = None
    """The Merkle root that the node shares with each peer, or None if the feed did not ask."""
    hints_dropped: int | None = None
    """The number of hints that the node has dropped since it started, or None if it is unknown."""


class NodeSilent(msgspec.Struct, frozen=True, tag="silent"):
    """A poll that a node did not respond to in time."""

    at_ms: int
    node: str
    process: ProcessStatus
    version: str = ""
    """The kvctl version that the node runs, or "" if it matches the observer's."""
    faults: tuple[LinkFault, ...] | None = None
    """The faults in the node's directory, or None if they are unknown."""


class OperationObservation(OperationRow, frozen=True, tag="operation"):
    """A request and its outcome, reported by its coordinator or its client."""


class EventsMissed(msgspec.Struct, frozen=True, tag="missed"):
    """A marker for `count` events that were dropped to limit the size of a recording."""

    at_ms: int
    count: int


class SiblingVersion(msgspec.Struct, frozen=True):
    """One sibling of a key."""

    dot: tuple[str, int]
    """The ID of the write as (node, counter), which `kvctl resolve --pick` accepts."""
    value: str | None
    """The value, or None for a tombstone."""
    enc: str = "utf-8"
    """The encoding of `value`, which is `base64` for binary data."""
    is_cut: bool = False
    """Whether `value` is truncated."""
    bytes: int = -1
    """The size of the full value, or -1 if unknown."""
    written_ms: int = 0
    """The time of the write by its coordinator's clock, or 0 if unknown."""
    clock: WriteClock | None = None
    """The write's own vector clock, or None if it is not in the event log."""
    type: str = "value"
    """The data type. For a `counter` or a `set`, `value` is only a description."""
    holders: tuple[str, ...] = ()
    """The nodes that hold the version, if its key is among the `DivergentKeys`."""

    @property
    def size_bytes(self) -> int | None:
        """The size of the full value, or None if unknown."""
        if self.bytes >= 0 or self.value is None:
            return max(0, self.bytes)
        return len(self.value.encode("utf-8")) if self.is_complete_text else None

    @property
    def is_complete_text(self) -> bool:
        """Whether `value` is untruncated text or a tombstone."""
        return self.type == "value" and self.enc == "utf-8" and not self.is_cut


class KeyConflict(msgspec.Struct, frozen=True):
    """A key with siblings, or with concurrent versions that have not met."""

    key: str
    clock: tuple[tuple[str, int], ...]
    """The object's vector clock, which covers all siblings and the writes that they replaced."""
    versions: tuple[SiblingVersion, ...]

    @property
    def is_divergent(self) -> bool:
        """Whether no node holds all the versions, so that they cannot be resolved yet."""
        return any(version.holders for version in self.versions)


class ConflictScan(msgspec.Struct, frozen=True, tag="conflicts"):
    """The result of a scan for keys with siblings."""

    at_ms: int
    keys: tuple[KeyConflict, ...]
    has_more: bool = False
    """Whether the scan stopped at its limit."""
    gaps: str = ""
    """A description of the ranges that had no read quorum, or "" if the scan was complete."""
    expires_ms: int | None = None
    """When the first of the siblings expires, or None if none does."""


class PairDifference(msgspec.Struct, frozen=True):
    """The ranges in which two nodes differ, not counting writes in flight."""

    nodes: tuple[str, str]
    """The two nodes, in configuration order."""
    partitions: tuple[int, ...]
    behind: tuple[str, ...] = ()
    """Those of the nodes that are known to lack a write that the other has."""


class DivergenceReport(msgspec.Struct, frozen=True, tag="divergence"):
    """The result of comparing the range hashes of all replicas (`merkle.divergence`)."""

    at_ms: int
    compared: tuple[str, ...]
    """The nodes that reported their hashes."""
    pairs: tuple[PairDifference, ...] = ()
    unconfirmed: int = 0
    """The number of further differences, which may be writes in flight."""


class DivergentKeys(msgspec.Struct, frozen=True, tag="divergent_keys"):
    """The keys with concurrent versions that have not met (`keys.divergent_keys`)."""

    at_ms: int = 0
    keys: tuple[KeyConflict, ...] = ()
    has_more: bool = False
    """Whether the search found more keys than it can follow."""
    ranges_pending: int = 0
    """The number of token ranges that may have changed since the search last compared them."""
    unread: tuple[str, ...] = ()
    """The nodes whose records could not be read, entirely or in part."""
    with_siblings: int = 0
    """The number of `keys` that also have siblings on some node, which counts them as conflicts."""


class AutoscaleReport(msgspec.Struct, frozen=True, tag="autoscale"):
    """The autoscaler's settings and latest decision."""

    at_ms: int
    status: AutoscaleDocument | None = None
    """None if autoscaling is off."""


class TrafficErrors(msgspec.Struct, frozen=True, tag="traffic_errors"):
    """An entry in old recordings, which `ClientLoad` has replaced.

    It is accepted and ignored, because it has no successes to chart its errors against.
    """

    at_ms: int


class RecordedEvent(msgspec.Struct, frozen=True, tag="event"):
    """An event as a recording stores it, with the fields of its kind in a separate object."""

    at_ms: int
    node: str
    generation: int
    seq: int
    kind: str
    fields: dict[str, Any] = {}
    clock: dict[str, int] = {}

    @classmethod
    def of(cls, event: NodeEvent) -> RecordedEvent:
        return cls(
            event.at_ms,
            event.node,
            event.generation,
            event.seq,
            event.kind,
            event.details(),
            event.clock,
        )

    def to_event(self) -> NodeEvent:
        common = {"at": self.at_ms, "node": self.node, "generation": self.generation}
        common |= {"seq": self.seq, "kind": self.kind, "clock": self.clock}
        return convert_event(self.fields | common)


Report = (
    ClusterObservation
    | NodeResponse
    | NodeSilent
    | OperationObservation
    | EventsMissed
    | ConflictScan
    | DivergenceReport
    | DivergentKeys
    | AutoscaleReport
    | ClientLoad
    | TrafficErrors
)
Observation = Report | NodeEvent
