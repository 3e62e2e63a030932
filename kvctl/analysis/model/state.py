"""`ClusterView`: the state of a cluster as the dashboard knows it, as immutable values.

A view keeps what each node said last. What follows from all of that together (`beliefs`, `faults`)
is computed when somebody first asks for it, once for each view.

Facts and beliefs are separate. `NodeView` has the facts from a node's process and its own answers;
`beliefs` has what the nodes believe about each other. `condition` combines both into one state for
each node.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum
from functools import cached_property

import msgspec

from kvctl.analysis.model.event_sequence import EventPosition
from kvctl.analysis.model.observation import (
    ConflictsSeen,
    DeclaredNode,
    NodeAnswered,
    OperationSeen,
    ProcessWord,
)
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.admin_messages import ChangesAnswer, ComparisonRow, HintQueueRow
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault, united
from kvctl_node.protocol.status import MemberBelief, NodeSnapshot
from kvctl_node.ring.partition_map import PartitionMap

HISTORY_MAX = 32
"""Maximum number of samples for a sparkline."""
LOAD_MAX = 300
"""Maximum number of load samples for a node."""
EVENTS_MAX = 2000
OPERATIONS_MAX = 32


class Condition(Enum):
    """The state of a node, for people."""

    UP = "up"
    SUSPECT = "suspect"
    """It does not answer, or most of the nodes that do doubt it."""
    DOWN = "down"
    PAUSED = "paused"
    CUT = "cut"
    """It answers, but injected faults cut it off from every other node that answers."""
    UNKNOWN = "unknown"
    """Not asked yet."""


class Rates(msgspec.Struct, frozen=True):
    """What a node did between its last two answers, each a second."""

    cpu_share: float = 0.0
    """Share of one core, 0 to 1."""
    turns: float = 0.0
    messages: float = 0.0
    """Messages received from clients and peers."""


class LoadSample(msgspec.Struct, frozen=True):
    """The load of a node between two answers."""

    at_ms: int
    operations_per_s: float
    """Rate of the operations that it coordinated."""
    took_ms: tuple[float, ...] = ()
    """Latencies of a sample of them."""
    failed: int = 0
    """Number of failures in that sample."""
    is_disturbed: bool = False
    """Whether a fault was active, or a node was away."""


class NodeView(msgspec.Struct, frozen=True, kw_only=True):
    """One node: its declaration, what it said last, and how that changed."""

    declared: DeclaredNode
    share: float = 0.0
    """Fraction of all replicas it owns, 0 to 1."""
    process: ProcessWord | None = None
    """None until asked; RUNNING if it answered."""
    answers: bool = False
    """Whether it answered when last asked."""
    version: str = ""
    """The version of kvctl that it runs, if it is another than the watcher's."""
    seen_ms: int = 0
    """When it last answered, or was found not to answer."""
    answer: NodeAnswered = NodeAnswered(0, "", 0.0, NodeSnapshot())
    """Its last answer; one of the time 0 if none came yet."""
    rates: Rates = Rates()
    heartbeat_ages_ms: tuple[int, ...] = ()
    """Age of its newest heartbeat, at the peer that knows the newest; oldest sample first."""
    last_event: EventPosition | None = None
    load: tuple[LoadSample, ...] = ()
    """Oldest first."""

    @property
    def answered_ms(self) -> int:
        """When it last answered; 0: never."""
        return self.answer.at_ms

    @property
    def said(self) -> NodeSnapshot:
        """What it last said of itself."""
        return self.answer.snapshot


class HintQueueView(msgspec.Struct, frozen=True):
    """The hints that one node keeps for another."""

    holder: str
    told: tuple[tuple[int, HintQueueRow], ...]
    """What the holder said of them, and when, oldest first. It begins when the first hint is there,
    and ends when none is left."""

    @property
    def now(self) -> HintQueueRow:
        """What it said last."""
        return self.told[-1][1]

    @property
    def at_ms(self) -> int:
        """When it said that."""
        return self.told[-1][0]

    @property
    def peak(self) -> tuple[int, HintQueueRow]:
        """The longest queue, and when it was last that long."""
        return max(reversed(self.told), key=lambda one: one[1].count)

    @property
    def drained_per_s(self) -> float:
        """How many hints a second were delivered since then."""
        since_ms, before = self.peak
        delivered = max(0, self.now.delivered - before.delivered)
        return delivered * 1000 / max(1, self.at_ms - since_ms)

    @property
    def eta_s(self) -> float | None:
        """Seconds until it is empty at this rate; None while it does not drain."""
        return self.now.count / self.drained_per_s if self.drained_per_s else None


class ClusterView(msgspec.Struct, frozen=True, kw_only=True, dict=True):
    """The state of the whole cluster."""

    cluster: str = ""
    cluster_id: str = ""
    """Distinguishes it from a purged cluster with the same name; "" if unknown."""
    at_ms: int = 0
    """Time of the latest observation."""
    ring: PartitionMap | None = None
    quorum: QuorumConfig = QuorumConfig()
    nodes: Mapping[str, NodeView] = {}
    """By name, in the order of the configuration."""
    hints: Mapping[tuple[str, str], HintQueueView] = {}
    """By (holder, target): queues with hints now or within the last minute."""
    merkle: Mapping[tuple[str, str], ComparisonRow] = {}
    """By pair of nodes; the first one began the comparison."""
    operations: tuple[OperationSeen, ...] = ()
    """The last operations, oldest first."""
    events: tuple[NodeEvent, ...] = ()
    """The last events, in order of arrival."""
    events_missed: int = 0
    siblings: ConflictsSeen | None = None
    """The last scan for keys with siblings; None before the first one."""

    @property
    def is_complete(self) -> bool:
        """Whether every node has answered, or is known to be silent."""
        return bool(self.nodes) and all(one.process is not None for one in self.nodes.values())

    @property
    def centers(self) -> Mapping[str, list[str]]:
        """The nodes of each data center; empty where the cluster names none."""
        centers: dict[str, list[str]] = {}
        for name, node in self.nodes.items():
            if node.declared.dc:
                centers.setdefault(node.declared.dc, []).append(name)
        return centers

    @cached_property
    def beliefs(self) -> Mapping[str, Mapping[str, MemberBelief]]:
        """Observer → member: what the observer believes about the member."""
        return {name: node.said.members for name, node in self.nodes.items()}

    @cached_property
    def faults(self) -> Mapping[str, LinkFault]:
        """The active faults by id, as far as any node knows them."""
        known = (fault for node in self.nodes.values() for fault in node.answer.faults)
        return {fault.id: fault for fault in united(known)}

    @cached_property
    def changes(self) -> Mapping[str, ChangesAnswer]:
        """The state of a change of members at each node that answers; empty if there is none."""
        told = {name: one.answer.changes for name, one in self.nodes.items() if one.answers}
        return {name: changes for name, changes in told.items() if changes is not None}

    @property
    def hints_total(self) -> int:
        """Hints kept by all nodes together."""
        return sum(queue.now.count for queue in self.hints.values())

    @property
    def conflicts(self) -> int:
        """Keys with siblings. The owners of a key all count it, so for each set of owners the
        highest count of any answering node is taken."""
        told = [node.said for node in self.nodes.values() if node.answers]
        told = told or [node.said for node in self.nodes.values()]
        most: dict[str, int] = {}
        for said in told:
            for owners, count in said.conflicts_of.items():
                most[owners] = max(count, most.get(owners, 0))
        return sum(most.values())
