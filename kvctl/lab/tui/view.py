"""A run as the view that the dashboard's pages show.

The nodes say of themselves what running ones do. To ask them takes no turn, so a run is the same
whether it is watched or not.
"""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Iterator

from msgspec.structs import replace

from kvctl.analysis.feeds.base import FeedKind, Sink
from kvctl.analysis.model.observation import (
    ClusterSeen,
    DeclaredNode,
    NodeAnswered,
    NodeSilent,
    Observation,
    OperationSeen,
    ProcessWord,
)
from kvctl.analysis.model.reducer import reduce
from kvctl.analysis.model.state import EVENTS_MAX, LOAD_MAX, OPERATIONS_MAX, ClusterView, LoadSample
from kvctl.lab.assertions.history import LoggedReply, LoggedRequest
from kvctl.lab.steps.admin_client import LabNodes
from kvctl.lab.steps.message_labels import text_of
from kvctl.lab.steps.session import Run
from kvctl.lab.steps.stepped_cluster import SteppedCluster
from kvctl.sim.hosts import WALL_START_MS
from kvctl_node.coordinator.recent_operations import answered_by, outcome_of
from kvctl_node.protocol.admin_messages import (
    CHANGES,
    FAULTS,
    HINTS,
    REPAIR_STATUS,
    SessionsRequest,
)
from kvctl_node.protocol.client_messages import ClientPut, Failed, GetDone, PutDone
from kvctl_node.protocol.events import KEY_EVENTS

NAME = "lab"


def view_of(run: Run) -> ClusterView:
    """The cluster as it is now."""
    cluster = run.cluster
    view = reduce(ClusterView(), _cluster_seen(cluster))
    for seen in _nodes_seen(cluster):
        view = reduce(view, seen)
    told = [event for event in cluster.node_events if event.kind not in KEY_EVENTS]
    requests, replies = cluster.log.requests[-OPERATIONS_MAX:], cluster.log.replies
    answered = [one for one in requests if one.request.id in replies]
    operations = [_operation_seen(cluster, one, replies[one.request.id]) for one in answered]
    loads = _loads_of(cluster)
    nodes = {name: replace(node, load=loads[name]) for name, node in view.nodes.items()}
    return replace(
        view, events=tuple(told[-EVENTS_MAX:]), operations=tuple(operations), nodes=nodes
    )


def _loads_of(cluster: SteppedCluster) -> dict[str, tuple[LoadSample, ...]]:
    """Node → what clients asked of it in each of the last seconds."""
    seconds = range(len(cluster.disturbed))[-LOAD_MAX:]
    took_ms: defaultdict[tuple[str, int], list[int]] = defaultdict(list)
    failed: Counter[tuple[str, int]] = Counter()
    for asked in reversed(cluster.log.requests):
        second = (asked.at_ms - WALL_START_MS) // 1000
        if second < seconds.start:
            break
        answer = cluster.log.replies.get(asked.request.id)
        if answer is not None:
            took_ms[asked.node, second].append(answer.at_ms - asked.at_ms)
            if isinstance(answer.reply, Failed):
                failed[asked.node, second] += 1

    def sample(name: str, second: int) -> LoadSample:
        return LoadSample(
            at_ms=WALL_START_MS + 1000 * second,
            operations_per_s=len(took_ms[name, second]),
            took_ms=tuple(took_ms[name, second]),
            failed=failed[name, second],
            is_disturbed=cluster.disturbed[second],
        )

    return {name: tuple(sample(name, one) for one in seconds) for name in cluster.config.names}


def _operation_seen(
    cluster: SteppedCluster, asked: LoggedRequest, answer: LoggedReply
) -> OperationSeen:
    """A request as its client saw it."""
    request, reply = asked.request, answer.reply
    assert isinstance(reply, PutDone | GetDone | Failed)
    op = "get"
    if isinstance(request, ClientPut):
        op = "del" if request.value is None else "put"
    return OperationSeen(
        answer.at_ms,
        op,
        text_of(request.key),
        "" if isinstance(reply, Failed) else reply.coordinator,
        answered_by(reply),
        reply.hinted if isinstance(reply, PutDone) else {},
        outcome_of(reply),
        answer.at_ms - asked.at_ms,
        partition=cluster.ring.partition_of(request.key),
    )


def _cluster_seen(cluster: SteppedCluster) -> ClusterSeen:
    config = cluster.quorum
    nodes = tuple(
        DeclaredNode(one.name, endpoint="", zone=one.zone, capacity=one.capacity, dc=one.dc)
        for one in cluster.config.nodes
    )
    quorum = (config.n, config.r, config.w, config.mode)
    document = cluster.ring.to_document()
    return ClusterSeen(cluster.wall_ms, NAME, nodes, document, *quorum, cluster_id=NAME)


def _nodes_seen(cluster: SteppedCluster) -> Iterator[Observation]:
    nodes, at_ms = LabNodes(cluster), cluster.wall_ms
    hints, changes, faults = nodes.told(HINTS), nodes.told(CHANGES), nodes.told(FAULTS)
    repair = nodes.ask(dict.fromkeys(hints, SessionsRequest()), REPAIR_STATUS)
    for name in cluster.config.names:
        host = cluster.hosts[name]
        if name in hints:
            snapshot = cluster.node(name).snapshot(cluster.now_of(host))
            answers = (hints[name].queues, repair[name].pairs, faults[name].faults)
            moving = changes[name] if changes[name].pending else None
            yield NodeAnswered(at_ms, name, 0.0, snapshot, *answers, changes=moving)
        else:
            word = ProcessWord.DEAD if host.node is None else ProcessWord.PAUSED
            yield NodeSilent(at_ms, name, word)


class LabFeed:
    """Shows a run whenever somebody has changed it."""

    kind = FeedKind.LIVE

    def __init__(self, run: Run) -> None:
        self.shown = run
        self._sink: Sink | None = None

    async def run(self, sink: Sink) -> None:
        """Show it until cancelled."""
        self._sink = sink
        self.renew()
        await asyncio.Event().wait()

    def renew(self) -> None:
        """Show what is true now."""
        if self._sink is not None:
            self._sink.replace(view_of(self.shown))
