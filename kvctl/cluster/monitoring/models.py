"""What a `Cluster` reports: plain, typed facts, ready to be printed or encoded as JSON.

A fact is what a process, a socket or an answer showed a moment ago. What nodes *believe* of each
other is another matter (`kvctl gossip`).
"""

from __future__ import annotations

import msgspec

from kvctl.schemas.cluster import NodeDocument, StatusDocument, UpDocument
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import NodeSnapshot

UP = "up"
UNRESPONSIVE = "unresponsive"
"""The process is there and does not answer."""
PAUSED = "paused"
STOPPED = "stopped"
"""No process, as asked for."""
DEAD = "dead"
"""No process, though it should run."""
JOINING = "joining"
LEAVING = "leaving"
NODE_STATES = (UP, UNRESPONSIVE, PAUSED, STOPPED, DEAD, JOINING, LEAVING)


class NodeStatus(NodeDocument, frozen=True, kw_only=True):
    """One node: what commands print of it, and all it said of itself."""

    snapshot: NodeSnapshot | None = None
    """None without an answer."""


class ClusterStatus(StatusDocument, kw_only=True):
    """One cluster: what commands print of it, and more."""

    nodes: tuple[NodeStatus, ...]
    in_force: tuple[LinkFault, ...] = ()
    """The faults, as the nodes' files have them; their hits may be older."""

    def among(self, faults: tuple[LinkFault, ...], missing: tuple[str, ...]) -> ClusterStatus:
        """The same, with what there is besides the nodes."""
        ids = tuple(fault.id for fault in faults)
        return msgspec.structs.replace(self, faults=ids, in_force=faults, missing=missing)

    @property
    def healthy(self) -> bool:
        """Every node serves; what `kvctl status --check` asks."""
        return all(node.state == UP for node in self.nodes)

    @property
    def runs(self) -> bool:
        """Whether any node has a process."""
        return any(node.pid for node in self.nodes)

    def node(self, name: str) -> NodeStatus:
        """The status of one node; `KeyError` if there is none of that name."""
        for node in self.nodes:
            if node.id == name:
                return node
        raise KeyError(name)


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
    """Time at which the cluster stops automatically, in milliseconds since the Unix epoch. 0 if it
    has no time limit."""
    directory: str = ""
    """Directory that contains the cluster's configuration and data."""
    problem: str = ""
    """Reason that the cluster is unusable, such as an unreadable `cluster.json`. Empty if there is
    no problem."""


class UpReport(UpDocument, kw_only=True):
    """What `up` did, with all that is known of the cluster."""

    config: ClusterConfig
    ends_in_s: float | None = None
    """When it stops by itself, as a `--ttl` of now or of earlier says; None: it does not."""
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
