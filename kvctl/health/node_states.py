"""The state of each node, from its process, its response and the reports of its peers.

A node that responds to kvctl may still be cut off from its peers, because faults affect only
messages between nodes. It is never down, whatever its peers report. During a network partition,
each side marks the other down, so a node is judged only by the peers on its own side.
"""

from collections.abc import Iterable
from enum import Enum
from typing import NamedTuple

from kvctl.engine.reports import DEAD, PAUSED, STOPPED
from kvctl.health.evidence import NOT_POLLED, Evidence
from kvctl.health.links import Sides
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import MemberBelief, NodeSnapshot


class Condition(Enum):
    """A node's state, with its peers' reports taken into account."""

    UP = "up"
    SUSPECT = "suspect"
    """The node is not responding, or most peers on its side have lost contact with it."""
    DOWN = "down"
    """The node's process has exited, or it is not responding and most peers have marked it down."""
    PAUSED = "paused"
    CUT = "isolated"
    """The node is responding, but cannot reach any other responding node."""
    UNKNOWN = "unknown"
    """The node has not been polled yet."""


_WITHOUT_PEERS = {
    NOT_POLLED: Condition.UNKNOWN,
    PAUSED: Condition.PAUSED,
    DEAD: Condition.DOWN,
    STOPPED: Condition.DOWN,
}
"""The states that decide a node's condition, whatever its peers report."""


class PeerVerdict(NamedTuple):
    """The state that a majority of a node's responding peers report for it."""

    condition: Condition
    votes: int
    """The number of peers that report this state or a worse one."""
    peers: int


def node_condition(evidence: Evidence, name: str, sides: Sides) -> Condition:
    """Return a node's condition. `sides` are the groups of responding nodes that are connected."""
    if condition := _WITHOUT_PEERS.get(evidence.states[name]):
        return condition
    if len(sides) > 1 and {name} in sides:
        return Condition.CUT
    reported = peer_verdict(evidence, name, sides).condition
    if name in evidence.snapshots:
        return Condition.UP if reported is Condition.UP else Condition.SUSPECT
    return Condition.DOWN if reported is Condition.DOWN else Condition.SUSPECT


def peer_reports(evidence: Evidence, member: str, sides: Sides) -> list[MemberBelief]:
    """Return the reports about the current process of `member` from the peers on its side.

    If it has no such peers, because it is isolated or not responding, all peers count.
    """
    snapshots = evidence.snapshots
    side = next((side for side in sides if member in side and len(side) > 1), snapshots)
    generation = snapshots[member].generation if member in snapshots else 0
    reports = (snapshots[name].members.get(member) for name in side if name != member)
    return [report for report in reports if report and report.generation >= generation]


def peer_verdict(evidence: Evidence, member: str, sides: Sides = ()) -> PeerVerdict:
    """Return the worst state of `member` that a majority of the responding peers support.

    A single report is not enough, because an isolated node suspects all of its healthy peers. If
    `sides` is given, only the peers on the side of `member` count.
    """
    states = [report.state for report in peer_reports(evidence, member, sides)]
    down = states.count("down")
    suspect = down + states.count("suspect")
    for condition, votes in ((Condition.DOWN, down), (Condition.SUSPECT, suspect)):
        if 2 * votes > len(states):
            return PeerVerdict(condition, votes, len(states))
    return PeerVerdict(Condition.UP, len(states), len(states))


def delayed_disks(faults: Iterable[LinkFault]) -> set[str]:
    """Return the nodes whose commits a fault delays."""
    return {name for fault in faults if fault.disk_delay_ms for name in fault.nodes or ()}


def is_throttling(node: NodeSnapshot) -> bool:
    """Return whether a node rejects writes only until its flushes have caught up.

    That is the normal backpressure of a bulk load, unlike a full disk or a flush that fails.
    """
    storage = node.storage
    return bool(storage.frozen_memtables) and not (node.accepts_writes or storage.background_error)
