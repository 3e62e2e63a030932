"""The guards against losing the data of any keyspace when nodes are removed or wiped."""

from collections.abc import Collection, Sequence
from os.path import lexists

from kvctl.engine.loss_estimate import DataLossEstimate
from kvctl.errors import LastCopyError
from kvctl.extensions.cassandra.local.cluster_directory import LocalCluster
from kvctl.extensions.cassandra.local.processes import node_processes
from kvctl.extensions.cassandra.local.replication import Keyspace, range_replicas, user_keyspaces
from kvctl.extensions.cassandra.local.tokens import ANY_DC, Replication, in_dc
from kvctl.paths.selection import is_temporary_home
from kvctl.text.node_names import sort_names
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.config import NodeSpec
from kvctl_node.config.data_centers import majority
from kvctl_node.errors import InvalidRequestError


def estimate_loss(cluster: LocalCluster, names: Collection[str]) -> DataLossEstimate:
    """Estimate the effect of discarding the nodes' data without streaming it.

    kvctl cannot compare the rows on Cassandra's disks. As on any other disk that it cannot read, it
    assumes a last copy if the nodes form a write quorum.
    """
    gone = frozenset(names)

    def lost_ranges(*settings: Replication) -> set[int]:
        return {
            index
            for replication in settings
            for index, replicas in enumerate(range_replicas(cluster, replication))
            if replicas and replicas <= gone
        }

    lost: set[int] = set()
    details, quorums = [], []
    in_lost_quorum: set[str] = set()
    for name, replication, unrepaired in user_keyspaces(cluster):
        if lost_ranges(replication):
            details.append(f"keyspace {name!r} has no other replica of some token ranges")
        elif lost_ranges(*unrepaired):
            details.append(
                f"keyspace {name!r} may have no other replica of some rows, because `kvctl repair` "
                "has not run since its replication changed"
            )
        lost |= lost_ranges(replication, *unrepaired)
        placement = range_replicas(cluster, replication)
        quorum = majority(len(placement[0]))
        if len(gone.intersection(frozenset().union(*placement))) >= quorum:
            quorums.append(quorum)
        in_lost_quorum.update(*(gone & nodes for nodes in placement if len(gone & nodes) >= quorum))
    may_hold_writes = not is_temporary_home(cluster.directory.home) and any(
        lexists(cluster.directory.node(name) / "commitlog") for name in in_lost_quorum
    )
    return DataLossEstimate(
        running=tuple(name for name in node_processes(cluster.directory) if name in gone),
        partitions=len(lost),
        of=len(range_replicas(cluster, {})),
        keys=None if lost else 0,
        enough_for_writes=min(quorums, default=0),
        details=tuple(details),
        has_last_copies=may_hold_writes or None,
    )


def check_wipe(cluster: LocalCluster, names: Sequence[str], empty: Collection[str]) -> None:
    """Raise `LastCopyError` if wiping nodes would discard the last replica of any data.

    `empty` holds the nodes that were wiped earlier and have not been rebuilt.
    """
    if set(names) == set(cluster.config.names):
        if is_temporary_home(cluster.directory.home):
            return
        raise LastCopyError(
            "wiping all nodes would erase all data",
            hint="add --force (in Python, `force=True`) to accept the data loss",
        )
    loss = estimate_loss(cluster, {*names, *empty})
    if loss.partitions:
        remedy = Advice("raise the replication factor if necessary and run {}", ("repair",))
        if others := sort_names(set(empty) - set(names)):
            remedy = Advice("run {} to finish the earlier rebuild", ("start", *others))
        force = Advice("run {} to accept the data loss", ("wipe", *names, "--force"))
        raise LastCopyError(
            f"wiping {', '.join(names)} would lose data: {'; '.join(loss.details)}",
            hint=Advice.join(remedy, force, separator=", or "),
        )


def check_decommission(
    keyspaces: Sequence[Keyspace], leaving: Sequence[NodeSpec], staying: Sequence[NodeSpec]
) -> None:
    """Raise `InvalidRequestError` if too few nodes would remain for a keyspace.

    A leaving node streams each range only to the node that becomes its replica. If all remaining
    nodes are replicas already, it streams nothing, and the rows that only it has are lost.
    """
    for keyspace in keyspaces:
        for dc, factor in keyspace.replication.items():
            remaining = len(in_dc(staying, dc))
            if in_dc(leaving, dc) and remaining < factor:
                place = f" in data center {dc}" if dc is not ANY_DC and leaving[0].dc else ""
                raise InvalidRequestError(
                    f"only {pluralize(remaining, 'node')} would remain{place}, fewer than the "
                    f"replication factor of keyspace {keyspace.name!r} ({factor})",
                    hint=Advice(
                        "add a node first, or run {} and then lower the replication "
                        "factor with ALTER KEYSPACE",
                        ("repair",),
                    ),
                )
