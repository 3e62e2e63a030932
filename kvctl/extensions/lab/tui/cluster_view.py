"""Conversion of a lab run to the `ClusterView` that dashboard pages display.

Simulated nodes report the same status as real ones. Querying them does not run a turn, so
displaying a run never changes its outcome.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterator

from msgspec.structs import replace

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.event_retention import trim_events
from kvctl.analysis.cluster_view.load_samples import count_outcomes
from kvctl.analysis.cluster_view.observation import (
    ClusterObservation,
    DeclaredNode,
    NodeResponse,
    NodeSilent,
    Observation,
    OperationObservation,
    ProcessStatus,
)
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import (
    EVENTS_MAX,
    LOAD_MAX,
    OPERATIONS_MAX,
    STATE_CHANGES_MAX,
    ClusterView,
    LoadSample,
)
from kvctl.analysis.keys.divergent_keys import DivergentKeyFinder
from kvctl.analysis.merkle.divergence import DivergenceDetector
from kvctl.dashboard.feeds.base import FeedKind, Sink
from kvctl.extensions.lab.assertions.client_request_log import LoggedReply, LoggedRequest
from kvctl.extensions.lab.steps.admin_client import LabAdminClient
from kvctl.extensions.lab.steps.record_text import format_bytes
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.stepped_cluster import SteppedCluster
from kvctl.extensions.simulated_cluster.hosts import WALL_START_MS
from kvctl_node.coordinator.recent_operations import acknowledging_nodes, describe_outcome
from kvctl_node.protocol.admin_messages import (
    CHANGES,
    FAULTS,
    HINTS,
    MERKLE_ROOTS,
    REPAIR_STATUS,
    SessionsRequest,
)
from kvctl_node.protocol.client_messages import ClientPut, Failed, GetDone, PutDone
from kvctl_node.protocol.events import KEY_EVENTS

NAME = "lab"


def build_view(run: Run) -> ClusterView:
    """Return the current state of a run as a dashboard view."""
    cluster = run.cluster
    view = reduce(ClusterView(), cluster_observation(cluster))
    for observation in node_observations(cluster):
        view = reduce(view, observation)
    if view.mismatched_roots:
        # Time stands still in the lab, so the detector cannot wait to confirm a difference. A write
        # that is still in flight therefore counts as one.
        detector = DivergenceDetector(cluster.ring.partitions, confirm_after_ms=0)
        nodes_up = serving_nodes(view)
        view = reduce(view, detector.check(LabAdminClient(cluster), nodes_up, (), cluster.wall_ms))
    if view.has_missed_writes:
        # While a message is in flight, only a broken link shows that two versions stay apart.
        confirm_after_ms = (
            cluster.config.timing.replica_timeout_ms if cluster.in_flight.flights else 0
        )
        finder = DivergentKeyFinder(cluster.config, confirm_after_ms)
        view = reduce(view, finder.check(LabAdminClient(cluster), view, cluster.wall_ms))
    events = [event for event in cluster.node_events if event.kind not in KEY_EVENTS]
    requests, replies = cluster.log.requests[-OPERATIONS_MAX:], cluster.log.replies
    completed = [logged for logged in requests if logged.request.id in replies]
    operations = [
        _operation_observation(cluster, logged, replies[logged.request.id]) for logged in completed
    ]
    loads = _load_samples(cluster)
    nodes = {name: replace(node, load=loads[name]) for name, node in view.nodes.items()}
    return replace(
        view,
        events=tuple(trim_events([*cluster.operator_events, *events], EVENTS_MAX)),
        operations=tuple(operations),
        nodes=nodes,
        state_changes=tuple(cluster.state_changes[-STATE_CHANGES_MAX:]),
    )


def _load_samples(cluster: SteppedCluster) -> dict[str, tuple[LoadSample, ...]]:
    """Return each node's recent client load, with one sample per second."""
    seconds = range((cluster.wall_ms - WALL_START_MS) // 1000 + 1)[-LOAD_MAX:]
    completed: defaultdict[tuple[str, int], list[tuple[str, float]]] = defaultdict(list)
    for logged in reversed(cluster.log.requests):
        if (logged.at_ms - WALL_START_MS) // 1000 < seconds.start:
            break
        logged_reply = cluster.log.replies.get(logged.request.id)
        if logged_reply is not None:
            reply, second = logged_reply.reply, (logged_reply.at_ms - WALL_START_MS) // 1000
            outcome = describe_outcome(reply) if isinstance(reply, Failed) else "ok"
            completed[logged.node, second].append((outcome, logged_reply.at_ms - logged.at_ms))

    def sample(name: str, second: int) -> LoadSample:
        began_ms = WALL_START_MS + 1000 * second
        return LoadSample(began_ms, began_ms + 1000, count_outcomes(completed[name, second]))

    return {
        name: tuple(sample(name, second) for second in seconds) for name in cluster.config.names
    }


def _operation_observation(
    cluster: SteppedCluster, logged: LoggedRequest, logged_reply: LoggedReply
) -> OperationObservation:
    """Describe a completed request from the client's point of view."""
    request, reply = logged.request, logged_reply.reply
    assert isinstance(reply, PutDone | GetDone | Failed)
    op = "get"
    if isinstance(request, ClientPut):
        op = "del" if request.value is None else "put"
    answered, hinted = acknowledging_nodes(reply), {}
    if isinstance(reply, PutDone):  # The reply omits a fallback node that had yet to acknowledge.
        hinted = cluster.log.fallbacks.get((request.id, reply.coordinator), {}) | reply.hinted
    return OperationObservation(
        logged_reply.at_ms,
        op,
        format_bytes(request.key),
        "" if isinstance(reply, Failed) else reply.coordinator,
        answered,
        hinted,
        describe_outcome(reply),
        logged_reply.at_ms - logged.at_ms,
        asked=tuple(dict.fromkeys((*answered, *hinted))),
        partition=cluster.ring.partition_of(request.key),
    )


def cluster_observation(cluster: SteppedCluster) -> ClusterObservation:
    """Describe the cluster's nodes, ring and quorum settings."""
    config = cluster.quorum
    nodes = tuple(
        DeclaredNode(spec.name, endpoint="", zone=spec.zone, capacity=spec.capacity, dc=spec.dc)
        for spec in cluster.config.nodes
    )
    quorum = (config.n, config.r, config.w, config.mode)
    document = cluster.ring.to_document()
    return ClusterObservation(
        cluster.wall_ms,
        NAME,
        nodes,
        document,
        *quorum,
        cluster_id=NAME,
        level=cluster.config.level,
        linearizable=cluster.config.linearizable,
    )


def node_observations(cluster: SteppedCluster) -> Iterator[Observation]:
    """Poll every node."""
    nodes, at_ms = LabAdminClient(cluster), cluster.wall_ms
    hints, changes, faults = (
        nodes.broadcast(HINTS),
        nodes.broadcast(CHANGES),
        nodes.broadcast(FAULTS),
    )
    repair = nodes.query(dict.fromkeys(hints, SessionsRequest()), REPAIR_STATUS)
    roots = nodes.broadcast(MERKLE_ROOTS)
    for name in cluster.config.names:
        host = cluster.hosts[name]
        if name in hints:
            snapshot = cluster.node(name).snapshot(cluster.host_time(host))
            responses = (hints[name].queues, repair[name].pairs, faults[name].faults)
            pending_changes = changes[name] if changes[name].pending else None
            yield NodeResponse(
                at_ms,
                name,
                0.0,
                snapshot,
                *responses,
                changes=pending_changes,
                roots=roots[name].roots,
                hints_dropped=hints[name].dropped,
            )
        else:
            process_state = ProcessStatus.DEAD if host.node is None else ProcessStatus.PAUSED
            yield NodeSilent(at_ms, name, process_state)


class LabFeed:
    """A dashboard feed that publishes a run's state on demand."""

    kind = FeedKind.LIVE

    def __init__(self, run: Run) -> None:
        self.lab_run = run
        self._sink: Sink | None = None

    async def run(self, sink: Sink) -> None:
        """Publish the initial view, then wait until canceled."""
        self._sink = sink
        self.publish()
        await asyncio.Event().wait()

    def publish(self) -> None:
        """Publish the run's current state."""
        if self._sink is not None:
            self._sink.replace(build_view(self.lab_run))
