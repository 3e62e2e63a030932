"""JSON documents for injected faults and their predicted effect on availability."""

from typing import Literal

from msgspec import UNSET, UnsetType

from kvctl.schemas.base import Document
from kvctl_node.protocol.link_fault import LinkFault

StaleCause = Literal["no_overlap", "local_level", "fallback_nodes", "allow_stale", "one_side"]


class FaultsDocument(Document):
    """The output of `kvctl faults`."""

    faults: tuple[LinkFault, ...]
    """The active faults."""


class InjectedDocument(LinkFault, frozen=True, kw_only=True):
    """The fault injected by `kvctl partition`, `isolate`, `link`, `clock` or `disk`."""

    told: tuple[str, ...]
    """Nodes that have applied the fault. Empty for a hidden fault, as is `later`."""
    later: tuple[str, ...]
    """Nodes that did not respond. They apply the fault when they start or resume."""


class HealedDocument(Document):
    """The output of `kvctl heal`."""

    healed: tuple[LinkFault, ...]
    """The faults that were removed."""
    later: tuple[str, ...]
    """Nodes that did not respond. The faults are removed from them when they resume."""


class ResetDocument(Document):
    """The output of `kvctl reset`."""

    cluster: str
    nodes: tuple[str, ...]
    """The cluster's nodes, which are all ready."""
    purged: bool
    """Whether the data was erased."""


class SideOutlook(Document, kw_only=True):
    """The predicted availability on one side of a network partition.

    Each number counts token ranges.
    """

    nodes: tuple[str, ...]
    through: tuple[str, ...]
    """Coordinators that can reach exactly the nodes on this side. Same as `nodes` unless sides
    overlap."""
    writes_full: int
    """Ranges that accept writes and have all their primary replicas on this side, none of them
    rebuilding or impaired.
    """
    writes_degraded: int
    """Ranges that accept writes although a primary replica is unreachable, rebuilding or
    impaired."""
    no_writes: int
    """Ranges that cannot reach a write quorum."""
    reads: int
    """Ranges in which every key is readable."""
    reads_stand_ins: int
    """Ranges in which only the keys stored on fallback nodes are readable."""
    no_reads: int
    """Ranges in which no key is readable."""
    reads_stale: int | UnsetType = UNSET
    """Ranges without a read quorum in which `allow_stale` makes the existing keys readable. The
    other counts exclude them. Absent if there are none."""


class QuorumOutlook(Document, kw_only=True):
    """The predicted requests with one quorum setting, from a client that may use any node."""

    name: str
    """`current` for the cluster's settings, or else `majority`, `one`, `fast-read` or
    `fast-write`."""
    n: int
    r: int
    w: int
    mode: str
    """`sloppy`, `strict`, or `linearizable` if every key is."""
    level: str
    """The consistency level. R and W apply only to `quorum`."""
    get: float
    """Share of existing keys that can be read, from 0 to 1."""
    put: float
    """Share of existing keys that a plain put can overwrite, from 0 to 1."""
    stale: bool
    """Whether a read can miss an acknowledged write, during the fault or until the replicas have
    converged."""
    stale_cause: StaleCause | None
    """The first reason for that: R + W <= N, the level `local`, a quorum that needs fallback
    nodes, the `allow_stale` setting, or a side of a partition that serves its own clients without a
    quorum of primary replicas, as with `--via`."""


class ClusterOutlook(Document, kw_only=True):
    """The prediction of `kvctl kill`, `pause`, `isolate` or `partition` with `--dry-run`.

    Each integer counts token ranges.
    """

    partitions: int
    """Number of token ranges in the ring."""
    full: int
    """Ranges that accept writes on a side that has all their primary replicas, none of them
    rebuilding or impaired.
    """
    degraded: int
    """Ranges that accept writes on at least one side, but only with a primary replica unreachable,
    rebuilding or impaired.
    """
    no_write: int
    """Ranges that cannot reach a write quorum on any side."""
    no_read: int
    """Ranges that cannot reach a read quorum of primary replicas on any side.

    Keys stored on fallback nodes may still be readable, and with `allow_stale`, so may others.
    """
    sides: tuple[SideOutlook, ...]
    caveats: tuple[str, ...] = ()
    """Why more requests may fail than predicted: what is slow or lossy. Empty if nothing is."""
    quorums: tuple[QuorumOutlook, ...] = ()
    """The cluster's quorum settings, followed by the usual alternatives."""
