"""The pure function `reduce(view, observation)`, which is the only way to update a view.

A node's state in the view changes only when the node is polled. Events just extend the timeline,
although an important event makes the live feed poll the node immediately.

A duplicate or outdated observation returns the same view object.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from msgspec.structs import asdict, replace

from kvctl.analysis.model.connectivity import beliefs_about
from kvctl.analysis.model.dc_quorum import quorum_within
from kvctl.analysis.model.event_sequence import EventPosition
from kvctl.analysis.model.observation import (
    ClusterSeen,
    ConflictsSeen,
    EventsMissed,
    NodeAnswered,
    NodeSilent,
    Observation,
    OperationSeen,
    ProcessWord,
)
from kvctl.analysis.model.state import (
    EVENTS_MAX,
    HISTORY_MAX,
    LOAD_MAX,
    OPERATIONS_MAX,
    ClusterView,
    HintQueueView,
    LoadSample,
    NodeView,
    Rates,
)
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.admin_messages import HintQueueRow
from kvctl_node.protocol.events import KEY_EVENTS, NodeEvent
from kvctl_node.ring.ownership import shares_of
from kvctl_node.ring.partition_map import PartitionMap

SERVED = frozenset(("ok", "degraded", "not found", "conflict"))
"""The operation outcomes that do not count as failures."""
EMPTIED_SHOWN_MS = 60_000
"""How long a hint queue stays visible after it has drained."""


def reduce(view: ClusterView, observation: Observation) -> ClusterView:
    """Return the view with `observation` applied. Raise `ProtocolError` for a malformed ring."""
    return _REDUCERS[type(observation)](view, observation)


def _on_cluster(view: ClusterView, seen: ClusterSeen) -> ClusterView:
    if view.cluster_id != seen.cluster_id and view.cluster_id:
        view = ClusterView()  # a new cluster has reused the name
    ring = view.ring
    if ring is None or ring.to_document() != seen.ring:
        ring = PartitionMap.from_document(seen.ring)
    shares = shares_of(ring.owners)
    nodes = {}
    for declared in seen.nodes:
        node = view.nodes.get(declared.name, NodeView(declared=declared))
        share = shares.get(declared.name, 0.0)
        nodes[declared.name] = replace(node, declared=declared, share=share)
    quorum = QuorumConfig(seen.n, seen.r, seen.w, seen.mode)
    node_dcs = {member.name: member.dc for member in seen.nodes}
    return replace(
        view,
        cluster=seen.cluster,
        cluster_id=seen.cluster_id,
        at_ms=max(view.at_ms, seen.at_ms),
        ring=ring,
        quorum=quorum_within(quorum, node_dcs, seen.level),
        nodes=nodes,
    )


# ---------------------------------------------------------------- poll results


def _on_answer(view: ClusterView, answer: NodeAnswered) -> ClusterView:
    node = view.nodes.get(answer.node)
    if node is None or answer.at_ms <= node.seen_ms:
        return view
    updated = replace(
        node,
        process=ProcessWord.RUNNING,
        answers=True,
        version=answer.version,
        answer=answer,
        rates=_rates(answer, node.answer),
        load=_load(view, node, answer),
    )
    reported = answer.snapshot.quorum
    quorum = replace(view.quorum, n=reported.n, r=reported.r, w=reported.w, mode=reported.mode)
    # Sequence numbers are only the feed's cursor, so they are cleared here.
    traced = [replace(row, coordinator=answer.node, number=0) for row in answer.operations]
    operations = [OperationSeen(**asdict(row)) for row in traced]
    return replace(
        _with_node(view, updated, answer.at_ms),
        quorum=quorum,
        hints=_hints(view, answer),
        merkle={**view.merkle, **{(row.a, row.b): row for row in answer.repair}},
        operations=_last_operations(view, operations),
    )


def _on_silence(view: ClusterView, silence: NodeSilent) -> ClusterView:
    node = view.nodes.get(silence.node)
    if node is None or silence.at_ms <= node.seen_ms:
        return view
    updated = replace(node, process=silence.process, answers=False, version=silence.version)
    return _with_node(view, updated, silence.at_ms)


def _with_node(view: ClusterView, node: NodeView, at_ms: int) -> ClusterView:
    """Return the view with `node` updated and a heartbeat age sample appended to it.

    The sample is the lowest heartbeat age that any responding peer reports for the node.
    """
    name, ages_ms = node.declared.name, node.heartbeat_ages_ms
    reported_ms = [report.age_ms for report in beliefs_about(view, name).values()]
    if reported_ms:
        ages_ms = (*ages_ms[-(HISTORY_MAX - 1) :], min(reported_ms))
    updated = replace(node, seen_ms=at_ms, heartbeat_ages_ms=ages_ms)
    return replace(view, at_ms=max(view.at_ms, at_ms), nodes={**view.nodes, name: updated})


def _rates(answer: NodeAnswered, last: NodeAnswered) -> Rates:
    """Return the node's rates since its previous response, or zeros if it has restarted."""
    now, before, elapsed_s = answer.snapshot, last.snapshot, (answer.at_ms - last.at_ms) / 1000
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


def _load(view: ClusterView, node: NodeView, answer: NodeAnswered) -> tuple[LoadSample, ...]:
    """Return the node's load history with a new sample for the time since its last response."""
    if not node.answers:
        return node.load  # the interval that the count covers is unknown
    # A restart resets the count.
    before = node.answer.answered if answer.answered >= node.answer.answered else 0
    sample = LoadSample(
        answer.at_ms,
        (answer.answered - before) * 1000 / (answer.at_ms - node.answered_ms),
        tuple(item.took_ms for item in answer.operations),
        sum(item.outcome not in SERVED for item in answer.operations),
        bool(view.faults) or not all(item.answers for item in view.nodes.values()),
    )
    return (*node.load[-(LOAD_MAX - 1) :], sample)


def _hints(view: ClusterView, answer: NodeAnswered) -> Mapping[tuple[str, str], HintQueueView]:
    """Return all hint queues, with those of the responding node updated.

    A queue that the response omits has drained, and remains visible for `EMPTY_QUEUE_RETENTION_MS`.
    """
    hints = {
        pair: queue
        for pair, queue in view.hints.items()
        if queue.now.count or answer.at_ms - queue.at_ms < EMPTIED_SHOWN_MS
    }
    known = {target for holder, target in hints if holder == answer.node}
    reported = {row.target: row for row in answer.hints if row.count}
    for target in known | reported.keys():
        queue = hints.get((answer.node, target))
        history = queue.told if queue is not None and queue.now.count else ()
        if history or target in reported:
            row = reported.get(target, HintQueueRow(target=target, count=0))
            history = (*history[-(HISTORY_MAX - 1) :], (answer.at_ms, row))
            hints[answer.node, target] = HintQueueView(answer.node, history)
    return hints


# ---------------------------------------------------------------- events, operations and scans


def _on_event(view: ClusterView, event: NodeEvent) -> ClusterView:
    node = view.nodes.get(event.node)
    position = EventPosition(event.generation, event.seq)
    if node is None or (node.last_event is not None and position <= node.last_event):
        return view
    is_kept = event.kind not in KEY_EVENTS  # per-key events would crowd out rarer ones
    return replace(
        view,
        at_ms=max(view.at_ms, event.at_ms),
        nodes={**view.nodes, event.node: replace(node, last_event=position)},
        events=(*view.events[-(EVENTS_MAX - 1) :], event) if is_kept else view.events,
    )


def _last_operations(view: ClusterView, told: list[OperationSeen]) -> tuple[OperationSeen, ...]:
    unseen = [operation for operation in told if operation not in view.operations]
    operations = sorted((*view.operations, *unseen), key=lambda operation: operation.at_ms)
    return tuple(operations[-OPERATIONS_MAX:])


def _on_operation(view: ClusterView, seen: OperationSeen) -> ClusterView:
    """Add an operation to the view, unless a client reported it.

    Recordings from earlier releases include client reports, which do not list the replicas that
    were contacted. The coordinators report the same operations in full.
    """
    operations = _last_operations(view, [seen] if seen.asked else [])
    return view if operations == view.operations else replace(view, operations=operations)


def _on_conflicts(view: ClusterView, seen: ConflictsSeen) -> ClusterView:
    previous = view.siblings
    if previous is not None and seen.at_ms <= previous.at_ms:
        return view
    return replace(view, siblings=seen)


def _on_missed(view: ClusterView, missed: EventsMissed) -> ClusterView:
    return replace(view, events_missed=view.events_missed + missed.count)


_REDUCERS: dict[type, Callable[[ClusterView, Any], ClusterView]] = {
    ClusterSeen: _on_cluster,
    NodeAnswered: _on_answer,
    NodeSilent: _on_silence,
    NodeEvent: _on_event,
    OperationSeen: _on_operation,
    EventsMissed: _on_missed,
    ConflictsSeen: _on_conflicts,
}
