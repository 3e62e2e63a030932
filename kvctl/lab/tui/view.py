"""Conversion of a lab run to the `ClusterView` that dashboard pages display.

Simulated nodes report the same status as real ones. Querying them does not run a turn, so
displaying a run never changes its outcome.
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
    """Return the current state of a run as a dashboard view."""
    cluster = run.cluster
    view = reduce(ClusterView(), _cluster_seen(cluster))
    for observation in _nodes_seen(cluster):
        view = reduce(view, observation)
    events = [event for event in cluster.node_events if event.kind not in KEY_EVENTS]
    requests, replies = cluster.log.requests[-OPERATIONS_MAX:], cluster.log.replies
    completed = [logged for logged in requests if logged.request.id in replies]
    operations = [
        _operation_seen(cluster, logged, replies[logged.request.id]) for logged in completed
    ]
    loads = _loads_of(cluster)
    nodes = {name: replace(node, load=loads[name]) for name, node in view.nodes.items()}
    return replace(
        view, events=tuple(events[-EVENTS_MAX:]), operations=tuple(operations), nodes=nodes
    )


def _loads_of(cluster: SteppedCluster) -> dict[str, tuple[LoadSample, ...]]:
    """Return each node's recent client load, with one sample per second."""
    seconds = range(len(cluster.disturbed))[-LOAD_MAX:]
    took_ms: defaultdict[tuple[str, int], list[int]] = defaultdict(list)
    failed: Counter[tuple[str, int]] = Counter()
    for logged in reversed(cluster.log.requests):
        second = (logged.at_ms - WALL_START_MS) // 1000
        if second < seconds.start:
            break
        logged_reply = cluster.log.replies.get(logged.request.id)
        if logged_reply is not None:
            took_ms[logged.node, second].append(logged_reply.at_ms - logged.at_ms)
            if isinstance(logged_reply.reply, Failed):
                failed[logged.node, second] += 1

    def sample(name: str, second: int) -> LoadSample:
        return LoadSample(
            at_ms=WALL_START_MS + 1000 * second,
            operations_per_s=len(took_ms[name, second]),
            took_ms=tuple(took_ms[name, second]),
            failed=failed[name, second],
            is_disturbed=cluster.disturbed[second],
        )

    return {
        name: tuple(sample(name, second) for second in seconds) for name in cluster.config.names
    }


def _operation_seen(
    cluster: SteppedCluster, asked: LoggedRequest, answer: LoggedReply
) -> OperationSeen:
    """Describe a completed request from the client's point of view."""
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
        DeclaredNode(spec.name, endpoint="", zone=spec.zone, capacity=spec.capacity, dc=spec.dc)
        for spec in cluster.config.nodes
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
            responses = (hints[name].queues, repair[name].pairs, faults[name].faults)
            pending_changes = changes[name] if changes[name].pending else None
            yield NodeAnswered(at_ms, name, 0.0, snapshot, *responses, changes=pending_changes)
        else:
            process_state = ProcessWord.DEAD if host.node is None else ProcessWord.PAUSED
            yield NodeSilent(at_ms, name, process_state)


class LabFeed:
    """A dashboard feed that publishes a run's state on demand."""

    kind = FeedKind.LIVE

    def __init__(self, run: Run) -> None:
        self.shown = run
        self._sink: Sink | None = None

    async def run(self, sink: Sink) -> None:
        """Publish the initial view, then wait until canceled."""
        self._sink = sink
        self.renew()
        await asyncio.Event().wait()

    def renew(self) -> None:
        """Publish the run's current state."""
        if self._sink is not None:
            self._sink.replace(view_of(self.shown))
