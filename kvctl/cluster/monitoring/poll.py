"""A poll of the built-in nodes, and the status that follows from their replies alone.

`kvctl status` polls with `poll_nodes`. `/health` and the dashboard keep connections of their own,
over which they collect the same `NodeReply` from each node.
"""

from collections.abc import Mapping

from msgspec import UNSET

from kvctl.cluster.membership.progress import newest_response
from kvctl.cluster.membership.splits import find_split
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.engine.problems import ProblemKind
from kvctl.engine.reports import (
    UNRESPONSIVE,
    UP,
    ClusterStatus,
    NodeReply,
    NodeStatus,
    build_node_status,
    responding_state,
)
from kvctl.health.node_problems import reported_problems, streaming_problems
from kvctl.paths import ClusterDirectory
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.protocol.admin_messages import CHANGES, NoArguments


def poll_nodes(
    directory: ClusterDirectory, config: ClusterConfig, names: list[str], *, timeout_s: float
) -> dict[str, NodeReply]:
    """Poll nodes in parallel, and return the replies that arrive within `timeout_s`."""
    if not names:
        return {}
    with AdminClient(directory, config, timeout_s=timeout_s) as nodes:
        snapshots = nodes.status(names)
        views = nodes.query(dict.fromkeys(snapshots, NoArguments()), CHANGES, may_refuse=True)
        transports = nodes.connections.transports
    return {
        name: NodeReply(snapshot, views.get(name), transports.get(name, ""))
        for name, snapshot in snapshots.items()
    }


def polled_status(config: ClusterConfig, replies: Mapping[str, NodeReply]) -> ClusterStatus:
    """Return the status of a cluster in which every node without a reply is unresponsive."""
    snapshots = {name: reply.snapshot for name, reply in replies.items()}
    views = {name: reply.topology for name, reply in replies.items() if reply.topology}
    newest, split = newest_response(views), find_split(views)
    lost = newest.lost if newest and not newest.pending else ()
    streaming = list(streaming_problems(snapshots, config))

    def node_status(spec: NodeSpec) -> NodeStatus:
        name, reply = spec.name, replies.get(spec.name)
        if reply is None:
            node = build_node_status(spec, UNRESPONSIVE, endpoint=spec.client_endpoint)
        else:
            state = responding_state(reply.snapshot)
            node = build_node_status(
                spec,
                state,
                reply.snapshot,
                endpoint=spec.client_endpoint,
                transport=reply.transport,
            )
            if state == UP:
                node = node.with_problems(*reported_problems(name, reply.snapshot, config))
        if name in lost and not (reply and reply.snapshot.blocked):
            node = node.with_problems(ProblemKind.MARKED_LOST(name))
        return node.with_problems(*(problem for problem in streaming if problem.node == name))

    status = ClusterStatus(
        cluster=config.name,
        quorum=config.quorum,
        epoch=max([1, *(snapshot.ring_epoch for snapshot in snapshots.values())]),
        nodes=tuple(map(node_status, config.nodes)),
        linearizable=config.linearizable,
        split=split.summary if split else UNSET,
        slow_motion=any(snapshot.slow_motion for snapshot in snapshots.values()) or UNSET,
    )
    return status.with_problems(split) if split else status
