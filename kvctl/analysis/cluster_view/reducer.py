"""The pure function `reduce(view, observation)`, which is the only way to update a view.

A node's state in the view changes only when the node is polled. Events just extend the timeline,
although an important event makes the live feed poll the node immediately.

A duplicate or outdated observation returns the same view object.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from msgspec.structs import asdict, replace

from kvctl.analysis.cluster_view.client_runs import extend_runs
from kvctl.analysis.cluster_view.connectivity import liveness_reports
from kvctl.analysis.cluster_view.event_retention import trim_events
from kvctl.analysis.cluster_view.event_sequence import EventPosition
from kvctl.analysis.cluster_view.load_samples import extend_load
from kvctl.analysis.cluster_view.observation import (
    AutoscaleReport,
    ClusterObservation,
    ConflictScan,
    DivergenceReport,
    DivergentKeys,
    EventsMissed,
    NodeResponse,
    NodeSilent,
    Observation,
    OperationObservation,
    ProcessStatus,
    TrafficErrors,
)
from kvctl.analysis.cluster_view.snapshot import (
    EVENTS_MAX,
    HISTORY_MAX,
    OPERATIONS_MAX,
    STATE_CHANGES_MAX,
    ClusterView,
    HintQueueView,
    NodeView,
    Onset,
    Rates,
    RingChange,
    StateChange,
)
from kvctl.health.multi_dc_quorum import with_data_centers
from kvctl.processes.client_load import ClientLoad
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.admin_messages import ComparisonRow, HintQueueRow, OperationRow, is_notable
from kvctl_node.protocol.events import KEY_EVENTS, FaultLifted, FaultSet, NodeEvent
from kvctl_node.ring.ownership import replica_shares
from kvctl_node.ring.partition_map import PartitionMap

EMPTY_QUEUE_RETENTION_MS = 60_000
"""How long a hint queue stays visible after it has drained."""


def reduce(view: ClusterView, observation: Observation) -> ClusterView:
    """Return the view with `observation` applied. Raise `ProtocolError` for a malformed ring."""
    if isinstance(observation, NodeEvent):
        return _on_event(view, observation)
    return _REDUCERS[type(observation)](view, observation)


def without_liveness(view: ClusterView) -> ClusterView:
    """Return the view with every node's state unknown, for use when the feed has failed."""
    nodes = {name: replace(node, process=None, answers=False) for name, node in view.nodes.items()}
    return replace(view, nodes=nodes, reported_warnings=())


def _on_cluster(view: ClusterView, cluster: ClusterObservation) -> ClusterView:
    if view.incarnation != (cluster.cluster_id, cluster.resets) and view.cluster_id:
        view = ClusterView()  # the cluster was reset, or a new one has reused the name
    ring = view.ring
    if ring is None or ring.to_document() != cluster.ring:
        ring = PartitionMap.from_document(cluster.ring)
    shares = replica_shares(ring.owners)
    nodes = {}
    for declared in cluster.nodes:
        node = view.nodes.get(declared.name, NodeView(declared=declared))
        share = shares.get(declared.name, 0.0)
        nodes[declared.name] = replace(node, declared=declared, share=share)
    quorum = QuorumConfig(cluster.n, cluster.r, cluster.w, cluster.mode)
    node_dcs = {member.name: member.dc for member in cluster.nodes}
    return replace(
        view,
        cluster=cluster.cluster,
        cluster_id=cluster.cluster_id,
        resets=cluster.resets,
        at_ms=max(view.at_ms, cluster.at_ms),
        ring=ring,
        is_ring_placeholder=cluster.is_ring_placeholder,
        ring_change=_ring_change(view, ring, cluster),
        quorum=with_data_centers(quorum, node_dcs, cluster.level),
        nodes=nodes,
        hints={pair: queue for pair, queue in view.hints.items() if queue.holder in nodes},
        replica_timeout_ms=cluster.replica_timeout_ms,
        linearizable=cluster.linearizable,
        allow_stale=cluster.allow_stale,
        reported_warnings=(
            *cluster.problems,
            *(problem for warning in cluster.warnings for problem in warning.problems()),
        ),
    )


def _ring_change(
    view: ClusterView, ring: PartitionMap, cluster: ClusterObservation
) -> RingChange | None:
    """Return the latest rebalance, given that `ring` from `cluster` replaces the view's ring."""
    before = view.stable_ring
    previous = before if view.is_ring_placeholder else view.ring
    if before is None or previous is None or cluster.is_ring_placeholder:
        return view.ring_change
    if ring is previous or ring.owners == previous.owners:  # No range has moved.
        return view.ring_change
    return RingChange(before, cluster.at_ms) if before.partitions == ring.partitions else None


def _stable_ring(view: ClusterView, response: NodeResponse) -> PartitionMap | None:
    """Return the view's ring if `response` confirms it and no change is pending.

    A node with a new disk computes the same placeholder as the feed, so it cannot confirm that.
    """
    ring = None if view.is_ring_placeholder else view.ring
    is_confirmed = ring is not None and response.snapshot.ring_hash == ring.hash.hex()
    return ring if is_confirmed and response.changes is None else view.stable_ring


# ---------------------------------------------------------------- poll results


def _on_response(view: ClusterView, response: NodeResponse) -> ClusterView:
    node = view.nodes.get(response.node)
    if node is None or response.at_ms <= node.seen_ms:
        return view
    has_changed = node.answers and node.answer.roots != response.roots
    updated = replace(
        node,
        rtt_ms=node.rtt_ms if response.rtt_ms is None else response.rtt_ms,
        roots_changed_ms=response.at_ms if has_changed else node.roots_changed_ms,
        process=ProcessStatus.RUNNING,
        answers=True,
        version=response.version,
        answer=response,
        rates=_compute_rates(response, node.answer),
        load=extend_load(node, response),
    )
    reported = response.snapshot.quorum
    quorum = replace(view.quorum, n=reported.n, r=reported.r, w=reported.w, mode=reported.mode)
    # Sequence numbers are only the feed's cursor, so they are cleared here.
    traced = [
        replace(row, coordinator=response.node, number=0, outcome=_outcome(row, node, response))
        for row in response.operations
    ]
    operations = [OperationObservation(**asdict(row)) for row in traced]
    after = _with_node(_without_healed_faults(view, response), updated, response.at_ms)
    return replace(
        after,
        quorum=quorum,
        stable_ring=_stable_ring(view, response),
        hints=_update_hints(view, response),
        **_exchange_fields(view, response.node, response.repair),
        operations=_merge_operations(view, operations),
        fault_onsets=_update_fault_onsets(view, after),
    )


def _outcome(row: OperationRow, node: NodeView, response: NodeResponse) -> str:
    """Return the outcome to display. The protocol reports a full disk as `overloaded`."""
    if row.outcome == "overloaded" and row.op != "get":
        for poll in (response, node.answer):  # The request ran between these two.
            if any(fault.disk_full for fault in poll.faults):
                return "disk full"
            if not poll.snapshot.accepts_writes:
                return "read-only"
    return row.outcome


def _on_silence(view: ClusterView, silence: NodeSilent) -> ClusterView:
    node = view.nodes.get(silence.node)
    if node is None or silence.at_ms <= node.seen_ms:
        return view
    updated = replace(node, process=silence.process, answers=False, version=silence.version)
    if silence.faults is not None:  # No other node reports this node's clock and disk faults.
        updated = replace(updated, answer=replace(node.answer, faults=silence.faults))
    after = _with_node(view, updated, silence.at_ms)
    return replace(after, fault_onsets=_update_fault_onsets(view, after))


def _with_node(view: ClusterView, node: NodeView, at_ms: int) -> ClusterView:
    """Return the view with `node` updated and a heartbeat age sample appended to it.

    The sample is the lowest heartbeat age that any responding peer reports for the node.
    """
    name = node.declared.name
    reported_ms = (report.age_ms for report in liveness_reports(view, name).values())
    ages_ms = (*node.heartbeat_ages_ms[-(HISTORY_MAX - 1) :], min(reported_ms, default=None))
    updated = replace(node, seen_ms=at_ms, heartbeat_ages_ms=ages_ms)
    changes = view.state_changes
    if what := _describe_transition(view.nodes[name].process, node.process):
        change = StateChange(at_ms, name, what, after_ms=view.nodes[name].seen_ms)
        changes = (*changes[-(STATE_CHANGES_MAX - 1) :], change)
    nodes = {**view.nodes, name: updated}
    return replace(view, at_ms=max(view.at_ms, at_ms), nodes=nodes, state_changes=changes)


def _describe_transition(before: ProcessStatus | None, after: ProcessStatus | None) -> str:
    """Return what happened to a process between two polls, or "" if nothing did."""
    if before is None or before is after:
        return ""
    if after is ProcessStatus.RUNNING:
        return "resumed" if before is ProcessStatus.PAUSED else "started"
    if after is ProcessStatus.PAUSED:
        return "paused"
    return "exited" if before in (ProcessStatus.RUNNING, ProcessStatus.PAUSED) else ""


def _without_healed_faults(view: ClusterView, response: NodeResponse) -> ClusterView:
    """Remove the faults that `response` shows to be healed from the reports of silent nodes.

    A node that is down cannot withdraw its last report, but both ends of a link report its faults.
    """
    active = {fault.id for fault in response.faults}
    updated = {}
    for name, node in view.nodes.items():
        if not node.answers and node.answer.faults:
            faults = tuple(
                fault
                for fault in node.answer.faults
                if fault.id in active or not fault.touches(response.node)
            )
            updated[name] = replace(node, answer=replace(node.answer, faults=faults))
    return replace(view, nodes={**view.nodes, **updated}) if updated else view


def _update_fault_onsets(before: ClusterView, after: ClusterView) -> Mapping[str, Onset]:
    """Note when each new fault was first observed, and forget the faults that have ended.

    A `fault_set` event gives the exact time. It may arrive before or after the first response that
    lists the fault, or not at all if the fault is older than the feed's backlog of events.
    """
    ended = before.faults.keys() - after.faults.keys()
    known = {id_: onset for id_, onset in before.fault_onsets.items() if id_ not in ended}
    return dict.fromkeys(after.faults, Onset(after.at_ms, is_exact=False)) | known


def _update_exchanges(
    known: Mapping[tuple[str, str], ComparisonRow], node: str, reported: Iterable[ComparisonRow]
) -> Mapping[tuple[str, str], ComparisonRow]:
    """Return the `known` exchanges, with those that `node` initiated updated.

    A node forgets its running exchanges when it restarts, so an unreported one was interrupted.
    """
    abandoned = {
        pair: replace(row, state="interrupted", finished=True)
        for pair, row in known.items()
        if row.a == node and not row.finished
    }
    return {**known, **abandoned, **{(row.a, row.b): row for row in reported}}


def with_exchanges(view: ClusterView, node: str, reported: Sequence[ComparisonRow]) -> ClusterView:
    """Return the view with the exchanges that `node` has reported outside a poll.

    The report may be older than the view, so an exchange that it lacks was not interrupted.
    """
    merkle, repairs = (
        {pair: row for pair, row in known.items() if row.finished or row.a != node}
        for known in (view.merkle, view.repairs)
    )
    view = replace(view, merkle=merkle, repairs=repairs)
    return replace(view, **_exchange_fields(view, node, reported))


def _exchange_fields(
    view: ClusterView, node: str, reported: Sequence[ComparisonRow]
) -> dict[str, Mapping[tuple[str, str], ComparisonRow]]:
    differing = {(row.a, row.b): row for row in reported if row.finished and row.keys_differing}
    return {
        "merkle": _update_exchanges(view.merkle, node, reported),
        "repairs": _update_repairs(view, node, reported),
        "differences": {**view.differences, **differing},
    }


def _update_repairs(
    view: ClusterView, node: str, reported: Sequence[ComparisonRow]
) -> Mapping[tuple[str, str], ComparisonRow]:
    """Return the notable exchanges, including those that turned out not to be after all.

    Old recordings have no start time, and may omit the result of an exchange. Their
    running exchanges are dropped rather than taken for interrupted.
    """
    known = {
        pair: row
        for pair, row in view.repairs.items()
        if row.finished or row.started_ms or row.a != node
    }
    followed = {(row.a, row.started_ms, row.session) for row in known.values() if not row.finished}
    notable = [
        row
        for row in reported
        if is_notable(row) or (row.a, row.started_ms, row.session) in followed
    ]
    return _update_exchanges(known, node, notable)


def _compute_rates(response: NodeResponse, previous: NodeResponse) -> Rates:
    """Return the node's rates since its previous response, or zeros if it has restarted."""
    now, before, elapsed_s = (
        response.snapshot,
        previous.snapshot,
        (response.at_ms - previous.at_ms) / 1000,
    )
    if before.generation != now.generation or now.turns < before.turns:
        return Rates()
    (peer_count, client_count), (peer_before, client_before) = (
        (snapshot.transport.peers.messages_in, snapshot.transport.clients.messages_in)
        for snapshot in (now, before)
    )
    return Rates(
        cpu_share=(now.cpu_s - before.cpu_s) / elapsed_s,
        turns=(now.turns - before.turns) / elapsed_s,
        messages=(peer_count + client_count - peer_before - client_before) / elapsed_s,
    )


def _update_hints(
    view: ClusterView, response: NodeResponse
) -> Mapping[tuple[str, str], HintQueueView]:
    """Return all hint queues, with those of the responding node updated.

    A queue that the response omits has drained, and remains visible for `EMPTY_QUEUE_RETENTION_MS`.
    """
    hints = {
        pair: queue
        for pair, queue in view.hints.items()
        if queue.latest.count or response.at_ms - queue.at_ms < EMPTY_QUEUE_RETENTION_MS
    }
    known = {target for holder, target in hints if holder == response.node}
    reported = {row.target: row for row in response.hints if row.count}
    for target in known | reported.keys():
        queue = hints.get((response.node, target))
        history = queue.told if queue is not None and queue.latest.count else ()
        if history or target in reported:
            row = reported.get(target, HintQueueRow(target=target, count=0))
            history = (*history[-(HISTORY_MAX - 1) :], (response.at_ms, row))
            is_delivered = not row.count and _could_only_deliver(view, response, target)
            hints[response.node, target] = HintQueueView(response.node, history, is_delivered)
    return hints


def _could_only_deliver(view: ClusterView, response: NodeResponse, target: str) -> bool:
    """Return True if only a delivery can have removed hints for `target` since the previous poll.

    Hints can also be dropped, lost in a wipe, or redirected by a topology change. The event that
    reports a delivery is logged up to a second later.
    """
    before, after = (
        (poll.hints_dropped, poll.snapshot.nonce, poll.snapshot.generation, poll.snapshot.ring_hash)
        for poll in (view.nodes[response.node].answer, response)
    )
    is_reachable = any(
        peer.reachable and target in (name, f"@{view.nodes[name].declared.dc}")
        for name, peer in response.snapshot.peers.items()
        if name in view.nodes
    )
    is_known = response.hints_dropped is not None and response.changes is None
    return is_known and is_reachable and before == after


# ---------------------------------------------------------------- events, operations and scans


def _on_event(view: ClusterView, event: NodeEvent) -> ClusterView:
    node = view.nodes.get(event.node)
    if node is None:  # The event is from the cluster's own log, or from a removed node.
        return view if event in view.events else _with_event(view, event)
    position = EventPosition(event.generation, event.seq)
    if node.last_event is not None and position <= node.last_event:
        return view
    nodes = {**view.nodes, event.node: replace(node, last_event=position)}
    return _with_event(replace(view, nodes=nodes), event)


def _with_event(view: ClusterView, event: NodeEvent) -> ClusterView:
    events = view.events if event.kind in KEY_EVENTS else (*view.events, event)
    if len(events) > EVENTS_MAX:  # Make room for many events, because trimming is costly.
        events = tuple(trim_events(events, EVENTS_MAX * 9 // 10))
    return replace(
        view,
        at_ms=max(view.at_ms, event.at_ms),
        events=events,
        fault_onsets=_apply_fault_event(view.fault_onsets, event),
    )


def _apply_fault_event(onsets: Mapping[str, Onset], event: NodeEvent) -> Mapping[str, Onset]:
    """Record when a fault was first set. A node sets its faults again whenever it restarts."""
    if isinstance(event, FaultLifted):
        return {id_: onset for id_, onset in onsets.items() if id_ != event.fault}
    if not isinstance(event, FaultSet):
        return onsets
    known, at_ms = onsets.get(event.fault.id), event.injected_ms
    is_earliest = known is None or at_ms < known.at_ms
    return {**onsets, event.fault.id: Onset(at_ms)} if is_earliest else onsets


def _merge_operations(
    view: ClusterView, reported: list[OperationObservation]
) -> tuple[OperationObservation, ...]:
    unseen = [operation for operation in reported if operation not in view.operations]
    operations = sorted((*view.operations, *unseen), key=lambda operation: operation.at_ms)
    return tuple(operations[-OPERATIONS_MAX:])


def _on_operation(view: ClusterView, operation: OperationObservation) -> ClusterView:
    """Add an operation to the view, unless a client reported it.

    Recordings from earlier releases include client reports, which do not list the replicas that
    were contacted. The coordinators report the same operations in full.
    """
    operations = _merge_operations(view, [operation] if operation.asked else [])
    return view if operations == view.operations else replace(view, operations=operations)


def _on_conflicts(view: ClusterView, scan: ConflictScan) -> ClusterView:
    previous = view.siblings
    if previous is not None and scan.at_ms <= previous.at_ms:
        return view
    return replace(view, siblings=scan)


def _on_divergence(view: ClusterView, report: DivergenceReport) -> ClusterView:
    return replace(view, divergence=report)


def _on_divergent_keys(view: ClusterView, report: DivergentKeys) -> ClusterView:
    return replace(view, divergent_keys=report)


def _on_autoscale(view: ClusterView, report: AutoscaleReport) -> ClusterView:
    previous = view.autoscale
    if previous is not None and (report.at_ms < previous.at_ms or report.status == previous.status):
        return view
    return replace(view, autoscale=report)


def _on_client_load(view: ClusterView, row: ClientLoad) -> ClusterView:
    runs = extend_runs(view.client_runs, row)
    return view if runs is view.client_runs else replace(view, client_runs=runs)


def _on_missed(view: ClusterView, missed: EventsMissed) -> ClusterView:
    return replace(view, events_missed=view.events_missed + missed.count)


_REDUCERS: dict[type, Callable[[ClusterView, Any], ClusterView]] = {
    ClusterObservation: _on_cluster,
    NodeResponse: _on_response,
    NodeSilent: _on_silence,
    OperationObservation: _on_operation,
    EventsMissed: _on_missed,
    ConflictScan: _on_conflicts,
    DivergenceReport: _on_divergence,
    DivergentKeys: _on_divergent_keys,
    AutoscaleReport: _on_autoscale,
    ClientLoad: _on_client_load,
    TrafficErrors: lambda view, _: view,
}
