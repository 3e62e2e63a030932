"""The results of `kvctl status`, `gossip`, `hints` and `dashboard`, derived from a snapshot."""

from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.node_survey import NodeReport, RangeReplicas, Survey
from kvctl.engine.problems import Problem, ProblemKind
from kvctl.engine.reports import (
    JOINING,
    LEAVING,
    STOPPED,
    UNRESPONSIVE,
    UP,
    ClusterStatus,
    NodeStatus,
)
from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.cassandra.snapshot import ClusterSnapshot
from kvctl.schemas.cluster import BeliefDocument, UnavailableKeyspace
from kvctl.schemas.replication import HintFilesDocument, HintFilesRow
from kvctl_node.advice import Advice


def cluster_status(
    snapshot: ClusterSnapshot, unavailable: tuple[UnavailableKeyspace, ...] = ()
) -> ClusterStatus:
    """Return the state of each node. CQL exposes no process IDs, key counts or hint counts."""
    config, weights = snapshot.ring.config, snapshot.ring.weights()
    shares = {owner.node: owner.share for owner in snapshot.ring.ownership().owners}
    has_dcs = len({node.dc for node in snapshot.nodes.values()} - {None}) > 1
    nodes = []
    for name, node in snapshot.nodes.items():
        state, problems = _state(snapshot, node)
        nodes.append(
            NodeStatus(
                id=name,
                node=name,
                state=state,
                pid=None,
                endpoint=f"tcp://{node.endpoint}",
                zone=node.rack or "",
                dc=(node.dc or "") if has_dcs else "",
                capacity=weights.get(name, 0.0),  # A joining node has no tokens in the ring yet.
                share=shares.get(name, 0.0),
                keys=None,
                hints=0 if node.hints == () else None,
                conflicts=None,
                marks_down=tuple(
                    member
                    for member, view in (node.gossip or {}).items()
                    if view.liveness == "down"
                ),
            ).with_problems(*problems)
        )
    return ClusterStatus(
        cluster=config.name,
        quorum=config.quorum,
        epoch=None,
        nodes=tuple(nodes),
        keyspace=snapshot.ring.keyspace,
        unavailable=unavailable,
    )


def cluster_survey(
    snapshot: ClusterSnapshot, caveat: str | None, unavailable: tuple[UnavailableKeyspace, ...] = ()
) -> Survey:
    """Return what the dashboard displays."""
    ranges = tuple(
        RangeReplicas(part.fraction, tuple(sorted(part.replicas, key=part.owner.__ne__)))
        for part in snapshot.ring.ranges
        if part.replicas
    )
    status = cluster_status(snapshot, unavailable)
    return Survey(snapshot.taken_at_s, status, snapshot.nodes, snapshot.ring, ranges, caveat)


def _state(snapshot: ClusterSnapshot, node: NodeReport) -> tuple[str, list[Problem]]:
    """Return a node's state and its problems."""
    newest = snapshot.newest_view(node.name)
    status = (newest.status if newest else None) or ""
    if status.startswith("BOOT"):
        return JOINING, []
    views = snapshot.views_of(node.name)
    observers = tuple(name for name, view in views.items() if view.liveness == "down")
    marked = [ProblemKind.MARKED_DOWN(node.name, observers=observers)] if observers else []
    if node.problem is None:
        return LEAVING if status in ("LEAVING", "LEFT") else UP, marked
    if status == "shutdown":
        return STOPPED, [ProblemKind.ANNOUNCED_SHUTDOWN(node.name)]
    return UNRESPONSIVE, [ProblemKind.CQL_FAILED(node.name, message=node.problem), *marked]


def gossip_views(snapshot: ClusterSnapshot) -> dict[str, dict[str, BeliefDocument]]:
    """Return each responding node's view. CQL exposes neither phi nor a heartbeat's age."""
    require_table(snapshot, "gossip")
    return {
        name: {
            member: BeliefDocument(
                state=view.liveness, generation=view.generation, heartbeat=view.heartbeat
            )
            for member in snapshot.nodes
            if (view := node.gossip.get(member))
        }
        for name, node in snapshot.nodes.items()
        if node.gossip is not None
    }


def pending_hints(snapshot: ClusterSnapshot) -> HintFilesDocument:
    """Return the hint files on each responding node."""
    require_table(snapshot, "hints")
    queues = tuple(
        HintFilesRow(holder=name, target=hints.target, files=hints.files, oldest_ms=hints.oldest_ms)
        for name, node in snapshot.nodes.items()
        for hints in node.hints or ()
    )
    silent = tuple(name for name, node in snapshot.nodes.items() if node.hints is None)
    return HintFilesDocument(total=None if queues else 0, queues=queues, silent=silent)


def require_table(snapshot: ClusterSnapshot, field: str) -> None:
    """Raise an error unless at least one node has reported `field`.

    `field` is either "gossip" or "hints".
    """
    nodes = snapshot.nodes.values()
    if not any(node.responded for node in nodes):
        raise ClusterUnreachableError(
            "no node is responding",
            hint=Advice("run {} to see the state of each node", ("status",)),
        )
    if all(getattr(node, field) is None for node in nodes):
        table = {"gossip": "gossip_info", "hints": "pending_hints"}[field]
        raise UnsupportedError(
            f"cannot read system_views.{table} on any node",
            hint="use Cassandra 4.1 or later, and a role that may select from system_views",
        )
