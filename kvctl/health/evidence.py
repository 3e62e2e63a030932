"""The input of an assessment: what kvctl has observed of a cluster, without any conclusions."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kvctl.engine.problems import Problem
from kvctl.engine.reports import RESPONDING_STATES
from kvctl.health.multi_dc_quorum import with_data_centers
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.topology.active_ring import ActiveRing

NOT_POLLED = "unknown"
"""The state of a node whose first poll has not ended."""


class Layout(NamedTuple):
    """The replicas of each token range, and the settings that decide how many a request needs."""

    ring: PartitionMap
    quorum: QuorumConfig
    linearizable: tuple[str, ...] = ()
    """The prefixes of the linearizable keys. The empty prefix matches every key."""
    transitional: frozenset[str] = frozenset()
    """The joining and leaving members, which are never fallback nodes."""
    allow_stale: bool = False
    is_last_write_wins: bool = False
    """Whether any node can coordinate, and a write reads nothing, as in Cassandra."""

    @classmethod
    def from_config(cls, config: ClusterConfig, quorum: QuorumConfig, ring: ActiveRing) -> Layout:
        quorum = with_data_centers(quorum, config.centers, config.level)
        return cls(ring.map, quorum, config.linearizable, ring.transitional, config.allow_stale)


class Evidence(NamedTuple):
    """The result of polling every node."""

    states: Mapping[str, str]
    """Each node's state in configuration order: one of `NODE_STATES`, or `NOT_POLLED`."""
    snapshots: Mapping[str, NodeSnapshot]
    """The snapshot of each node that responded."""
    replica_timeout_ms: int
    faults: tuple[LinkFault, ...] = ()
    """The active faults. The assessment redacts the hidden ones before it uses them."""
    layout: Layout | None = None
    """None if the ring is unknown, in which case no availability is predicted."""
    earlier_snapshots: Mapping[str, NodeSnapshot] = {}
    """The last snapshot of each other node, if the caller has polled it before."""
    problems: tuple[Problem, ...] = ()
    """The problems that the health check has found."""
    planned_faults: tuple[LinkFault, ...] = ()
    """For a preview, the faults to assess as if the nodes had already adapted to them."""
    failed_probes: frozenset[str] = frozenset()
    """The nodes that did not respond to a probe over the client path, if the caller sent any."""


def build_evidence(
    nodes: Iterable[tuple[str, str, NodeSnapshot | None]],
    replica_timeout_ms: int,
    faults: Iterable[LinkFault],
    layout: Layout | None,
    problems: Iterable[Problem],
) -> Evidence:
    """Return the evidence of a poll, given each node's name, state and latest snapshot."""
    states: dict[str, str] = {}
    current: dict[str, NodeSnapshot] = {}
    earlier: dict[str, NodeSnapshot] = {}
    for name, state, snapshot in nodes:
        states[name] = state
        if snapshot is not None:
            (current if state in RESPONDING_STATES else earlier)[name] = snapshot
    return Evidence(
        states, current, replica_timeout_ms, tuple(faults), layout, earlier, tuple(problems)
    )
