"""The typed results that an engine returns, ready to be printed or encoded as JSON.

They describe what kvctl observed directly from processes, sockets and responses. The nodes' own
liveness views of each other are shown by `kvctl gossip` instead.
"""

from typing import NamedTuple

import msgspec

from kvctl.engine.problems import Problem, in_display_order
from kvctl.schemas.cluster import NodeDocument, StatusDocument, UnavailableKeyspace, UpDocument
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.protocol.admin_messages import ChangesAnswer, ComparisonRow
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import NodeSnapshot

UP = "up"
UNRESPONSIVE = "unresponsive"
"""The process is running but does not respond."""
PAUSED = "paused"
STOPPED = "stopped"
"""The node has no process, because it was stopped deliberately."""
DEAD = "dead"
"""The node has no process, although it should be running."""
JOINING = "joining"
LEAVING = "leaving"
NODE_STATES = (UP, UNRESPONSIVE, PAUSED, STOPPED, DEAD, JOINING, LEAVING)
RESPONDING_STATES = (UP, JOINING, LEAVING)

Rows = dict[tuple[str, str], ComparisonRow]
"""The progress of a repair, for each pair of nodes."""


class NodeReply(NamedTuple):
    """A built-in node's reply to a poll."""

    snapshot: NodeSnapshot
    topology: ChangesAnswer | None = None
    """The node's topology, or None if it did not report one."""
    transport: str = ""
    """`unix` or `tcp`, or "" if that is unknown."""


class NodeStatus(NodeDocument, frozen=True, kw_only=True):
    """The status of one node in a `ClusterStatus`."""

    snapshot: NodeSnapshot | None = None
    """The status that the node reported, or None if it did not respond."""
    marks_down: tuple[str, ...] = ()
    """On Cassandra, the members that this node's gossip has marked down."""
    _found: tuple[Problem, ...] = ()

    def found(self) -> tuple[Problem, ...]:
        """Return the problems that `reason` describes."""
        return self._found

    def with_problems(self, *problems: Problem, keep: bool = True) -> NodeStatus:
        """Return a copy with more problems, or with only these unless `keep` is set."""
        found = in_display_order((*self._found, *problems) if keep else problems)
        return msgspec.structs.replace(self, _found=found, reason="; ".join(map(str, found)))


def responding_state(snapshot: NodeSnapshot) -> str:
    """Return the state of a node that has responded."""
    return snapshot.state if snapshot.state in (JOINING, LEAVING) else UP


def build_node_status(
    spec: NodeSpec,
    state: str,
    snapshot: NodeSnapshot | None = None,
    *,
    default_share: float = 0.0,
    endpoint: str = "",
    transport: str = "",
) -> NodeStatus:
    """Return the status of a real or simulated node.

    Without a snapshot, the node's counts are unknown, and its share is `default_share`.
    """
    return NodeStatus(
        id=spec.name,
        node=spec.name,
        state=state,
        pid=None,
        endpoint=endpoint,
        zone=spec.zone,
        dc=spec.dc,
        capacity=spec.capacity,
        share=snapshot.share if snapshot else default_share,
        keys=snapshot.keys if snapshot else None,
        hints=snapshot.hints if snapshot else None,
        conflicts=snapshot.conflicts if snapshot else None,
        transport=transport,
        snapshot=snapshot,
    )


class ClusterStatus(StatusDocument, kw_only=True):
    """The result of `Cluster.status`."""

    nodes: tuple[NodeStatus, ...]
    in_force: tuple[LinkFault, ...] = ()
    """The active faults, read from the nodes' files. Their hit counts may be stale."""
    _found: tuple[Problem, ...] = ()

    def found(self) -> tuple[Problem, ...]:
        """Return the problems that are not about one node."""
        return self._found

    def all_problems(self) -> list[Problem]:
        """Return the problems of each node, and then the others."""
        return [*(problem for node in self.nodes for problem in node.found()), *self._found]

    def with_problems(self, *problems: Problem) -> ClusterStatus:
        """Return a copy with more problems that are not about one node."""
        return msgspec.structs.replace(self, _found=in_display_order((*self._found, *problems)))

    def with_details(
        self, faults: tuple[LinkFault, ...], missing: tuple[str, ...]
    ) -> ClusterStatus:
        """Return a copy that includes the active faults and the missing sidecars."""
        ids = tuple(fault.id for fault in faults)
        return msgspec.structs.replace(self, faults=ids, in_force=faults, missing=missing)

    @property
    def healthy(self) -> bool:
        """Whether `kvctl status --check` would pass. If not, `problems` has the reasons."""
        return self.is_all_up and not self.problems

    @property
    def is_all_up(self) -> bool:
        """Whether the state of every node is `up`."""
        return all(node.state == UP for node in self.nodes)

    @property
    def runs(self) -> bool:
        """Whether any node has a process."""
        return any(node.pid for node in self.nodes)

    def node(self, name: str) -> NodeStatus:
        """Return the status of one node. Raises `KeyError` for an unknown name."""
        for node in self.nodes:
            if node.id == name:
                return node
        raise KeyError(name)


def describe_unavailable(outage: UnavailableKeyspace) -> str:
    """Return a sentence that says which requests to a keyspace fail, and why."""
    subject = f"keyspace {outage.keyspace!r} (RF {outage.replication_factor})"
    if not outage.confirmed:
        return (
            f"the availability of {subject} is unknown: cannot query "
            f"{', '.join(outage.unreachable)}, or read system_views.gossip_info on another node"
        )
    effects = []
    if outage.no_quorum > outage.no_replica:
        effects.append(f"no quorum for {_format_fraction(outage.no_quorum)} of keys")
    if outage.no_replica:
        effects.append(f"no replica for {_format_fraction(outage.no_replica)} of keys")
    cause = (
        f"{', '.join(outage.unreachable)} unreachable" if outage.unreachable else "too few nodes"
    )
    return f"{subject} is unavailable: {' and '.join(effects)} ({cause})"


def _format_fraction(fraction: float) -> str:
    """Format a positive fraction as a percentage, without rounding it to 0% or 100%."""
    return "100%" if fraction >= 1 else f"{min(max(fraction, 0.01), 0.99):.0%}"


class ClusterSummary(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One cluster listed by `kvctl ls`."""

    name: str
    nodes: int
    """Number of configured nodes."""
    running: int
    """Number of nodes that have a running process, whether or not they respond."""
    ephemeral: bool = False
    """Whether the cluster's data is deleted when the cluster stops."""
    expires_ms: int = 0
    """Unix time in milliseconds at which the cluster stops automatically, or 0 for never."""
    directory: str = ""
    """Directory that contains the cluster's configuration and data."""
    problem: str = ""
    """Reason that the cluster is unusable, such as an unreadable `cluster.json`. Empty if there is
    no problem."""


class UpReport(UpDocument, kw_only=True):
    """The result of `up`, with the cluster's full configuration."""

    config: ClusterConfig
    ends_in_s: float | None = None
    """Seconds until a `--ttl` from this or an earlier `up` stops the cluster, or None."""
    in_force: tuple[LinkFault, ...] = ()
    """The active faults, whose IDs are in `faults`."""


class DoctorFinding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A problem found by `kvctl doctor`."""

    kind: str
    """Problem type, such as `stale_process`, `orphan_process`, `missing_registry` or
    `unreadable_config`."""
    subject: str
    """The affected cluster, node or file."""
    message: str
    fix: str
    """The action that `--fix` takes, or instructions for fixing the problem manually."""
    fixable: bool = True
    """Whether `--fix` can fix the problem."""
    fixed: bool = False
    """Whether this command fixed the problem."""
    informational: bool = False
    """Whether the finding needs no action, and so does not affect the exit code."""
