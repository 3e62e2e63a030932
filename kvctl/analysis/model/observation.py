"""Observations: the immutable values that a feed delivers about a cluster.

Observations come from a live cluster, from a script in a test, or from a recording, where each is
one JSON line that begins with its tag. So they hold plain data only. `at_ms` is when the watcher
learned it, in wall-clock milliseconds. All times in a view are computed from it, never from a
clock, so a replay shows the same as the live cluster did.

A recording is a file format. Fields are added at the end with a default, never renamed.
"""

from __future__ import annotations

from enum import Enum

import msgspec

from kvctl.schemas.cluster import Placement
from kvctl_node.protocol.admin_messages import (
    ChangesAnswer,
    ComparisonRow,
    HintQueueRow,
    OperationRow,
)
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import NodeSnapshot


class ProcessWord(Enum):
    """The state of the process of a node that does not answer."""

    RUNNING = "running"
    PAUSED = "paused"
    DEAD = "dead"
    """Gone, although it should run."""
    STOPPED = "stopped"
    """Gone on request."""


class DeclaredNode(Placement, frozen=True):
    """A node in the configuration."""

    name: str


class ClusterSeen(msgspec.Struct, frozen=True, tag="cluster"):
    """Which cluster this is: its nodes, its ring, its quorum."""

    at_ms: int
    cluster: str
    nodes: tuple[DeclaredNode, ...]
    ring: bytes
    """`PartitionMap.to_document()`."""
    n: int
    r: int
    w: int
    mode: str
    cluster_id: str = ""
    """Distinguishes it from a purged cluster with the same name."""
    level: str = "quorum"


class NodeAnswered(msgspec.Struct, frozen=True, tag="answer"):
    """A node's snapshot of itself, with the answers of its admin commands."""

    at_ms: int
    node: str
    rtt_ms: float
    """Time from question to answer."""
    snapshot: NodeSnapshot
    hints: tuple[HintQueueRow, ...] = ()
    repair: tuple[ComparisonRow, ...] = ()
    faults: tuple[LinkFault, ...] = ()
    """The faults that concern this node."""
    operations: tuple[OperationRow, ...] = ()
    """Operations that it coordinated since the last answer, oldest first. If there are many, this
    is a sample (`kvctl_node.coordinator.recent_operations`)."""
    answered: int = 0
    """Operations that it has answered since its start, while it was watched."""
    changes: ChangesAnswer | None = None
    """Its state of a change of members; None if there is no change."""
    version: str = ""
    """The version of kvctl that it runs, if it is another than the watcher's."""


class NodeSilent(msgspec.Struct, frozen=True, tag="silent"):
    """A node was asked and did not answer in time."""

    at_ms: int
    node: str
    process: ProcessWord
    version: str = ""
    """As in `NodeAnswered`."""


class OperationSeen(OperationRow, frozen=True, tag="operation"):
    """A request and its outcome, reported by its coordinator or its client."""


class EventsMissed(msgspec.Struct, frozen=True, tag="missed"):
    """`count` events were left out here, to limit the size of the recording."""

    at_ms: int
    count: int


class VersionSeen(msgspec.Struct, frozen=True):
    """One of several versions of a key."""

    dot: tuple[str, int]
    """The id of its write: (node, count), as in `kvctl resolve --pick`."""
    value: str | None
    """Its value; None: a tombstone."""
    enc: str = "utf-8"
    """`base64` if the value is not text."""
    is_cut: bool = False
    """Whether `value` is only the beginning."""
    bytes: int = -1
    """Size of the whole value; -1: unknown."""
    written_ms: int = 0
    """Time of the write, by its coordinator's clock; 0: unknown."""

    @property
    def size_bytes(self) -> int | None:
        """Size of the whole value; None if unknown."""
        if self.bytes >= 0 or self.value is None:
            return max(0, self.bytes)
        return len(self.value.encode("utf-8")) if self.is_whole_text else None

    @property
    def is_whole_text(self) -> bool:
        """Whether `value` is text and complete. True for a tombstone."""
        return self.enc == "utf-8" and not self.is_cut


class KeyConflict(msgspec.Struct, frozen=True):
    """A key with siblings."""

    key: str
    clock: tuple[tuple[str, int], ...]
    """The clock of the whole object. It covers every version and all writes that they replaced."""
    versions: tuple[VersionSeen, ...]


class ConflictsSeen(msgspec.Struct, frozen=True, tag="conflicts"):
    """The keys with siblings in a scan."""

    at_ms: int
    keys: tuple[KeyConflict, ...]
    has_more: bool = False
    """Whether the scan ended at its limit."""
    gaps: str = ""
    """Which token ranges had no read quorum, in words; "" if the scan was complete."""


Observation = (
    ClusterSeen
    | NodeAnswered
    | NodeSilent
    | NodeEvent
    | OperationSeen
    | EventsMissed
    | ConflictsSeen
)
