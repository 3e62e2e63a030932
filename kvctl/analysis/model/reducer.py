"""`reduce(view, observation)`: the next view. A pure function, and the only way a view changes.

Nodes tell their state when they are asked, and that alone changes the picture of them. Events are
the timeline: one that matters has the node asked at once (`live_feed`).

An observation without news (a duplicate, or an old one) returns the same view object.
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
"""Outcomes of operations that did not fail."""
EMPTIED_SHOWN_MS = 60_000
"""A queue of hints stays visible for this time after it is empty."""


def reduce(view: ClusterView, observation: Observation) -> ClusterView:
    """The view after an observation. Raises `ProtocolError` if a ring document is malformed."""
    return _REDUCERS[type(observation)](view, observation)


def _on_cluster(view: ClusterView, seen: ClusterSeen) -> ClusterView:
    if view.cluster_id != seen.cluster_id and view.cluster_id:
        view = ClusterView()  # another cluster with the same name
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
    centers = {one.name: one.dc for one in seen.nodes}
    return replace(
        view,
        cluster=seen.cluster,
        cluster_id=seen.cluster_id,
        at_ms=max(view.at_ms, seen.at_ms),
        ring=ring,
        quorum=quorum_within(quorum, centers, seen.level),
        nodes=nodes,
    )


# ---------------------------------------------------------------- answers and silence


def _on_answer(view: ClusterView, answer: NodeAnswered) -> ClusterView:
    node = view.nodes.get(answer.node)
    if node is None or answer.at_ms <= node.seen_ms:
        return view
    seen = replace(
        node,
        process=ProcessWord.RUNNING,
        answers=True,
        version=answer.version,
        answer=answer,
        rates=_rates(answer, node.answer),
        load=_load(view, node, answer),
    )
    said = answer.snapshot.quorum
    quorum = replace(view.quorum, n=said.n, r=said.r, w=said.w, mode=said.mode)
    # Only the feed counts the operations.
    told = [replace(one, coordinator=answer.node, number=0) for one in answer.operations]
    operations = [OperationSeen(**asdict(one)) for one in told]
    return replace(
        _with_node(view, seen, answer.at_ms),
        quorum=quorum,
        hints=_hints(view, answer),
        merkle={**view.merkle, **{(one.a, one.b): one for one in answer.repair}},
        operations=_last_operations(view, operations),
    )


def _on_silence(view: ClusterView, silence: NodeSilent) -> ClusterView:
    node = view.nodes.get(silence.node)
    if node is None or silence.at_ms <= node.seen_ms:
        return view
    seen = replace(node, process=silence.process, answers=False, version=silence.version)
    return _with_node(view, seen, silence.at_ms)


def _with_node(view: ClusterView, node: NodeView, at_ms: int) -> ClusterView:
    """The view with news of a node, and a new sample of its heartbeat: the smallest age at any peer
    that answers."""
    name, ages_ms = node.declared.name, node.heartbeat_ages_ms
    known = [belief.age_ms for belief in beliefs_about(view, name).values()]
    if known:
        ages_ms = (*ages_ms[-(HISTORY_MAX - 1) :], min(known))
    seen = replace(node, seen_ms=at_ms, heartbeat_ages_ms=ages_ms)
    return replace(view, at_ms=max(view.at_ms, at_ms), nodes={**view.nodes, name: seen})


def _rates(answer: NodeAnswered, last: NodeAnswered) -> Rates:
    """What the node did since its last answer; nothing if it has restarted."""
    now, before, elapsed_s = answer.snapshot, last.snapshot, (answer.at_ms - last.at_ms) / 1000
    if before.generation != now.generation or now.turns < before.turns:
        return Rates()
    (came, went), (came_before, went_before) = (
        (one.transport.peers.messages_in, one.transport.clients.messages_in)
        for one in (now, before)
    )
    return Rates(
        cpu_share=(now.cpu_s - before.cpu_s) / elapsed_s,
        turns=(now.turns - before.turns) / elapsed_s,
        messages=(came + went - came_before - went_before) / elapsed_s,
    )


def _load(view: ClusterView, node: NodeView, answer: NodeAnswered) -> tuple[LoadSample, ...]:
    """The node's load, with a sample for the time since its last answer."""
    if not node.answers:
        return node.load  # the time of the counted operations is unknown
    # A restart resets the count.
    before = node.answer.answered if answer.answered >= node.answer.answered else 0
    sample = LoadSample(
        answer.at_ms,
        (answer.answered - before) * 1000 / (answer.at_ms - node.answered_ms),
        tuple(one.took_ms for one in answer.operations),
        sum(one.outcome not in SERVED for one in answer.operations),
        bool(view.faults) or not all(one.answers for one in view.nodes.values()),
    )
    return (*node.load[-(LOAD_MAX - 1) :], sample)


def _hints(view: ClusterView, answer: NodeAnswered) -> Mapping[tuple[str, str], HintQueueView]:
    """All queues of hints, with those of the answering node updated. One that it does not name is
    empty, and shown for a while."""
    hints = {
        place: queue
        for place, queue in view.hints.items()
        if queue.now.count or answer.at_ms - queue.at_ms < EMPTIED_SHOWN_MS
    }
    known = {target for holder, target in hints if holder == answer.node}
    told = {row.target: row for row in answer.hints if row.count}
    for target in known | told.keys():
        queue = hints.get((answer.node, target))
        held = queue.told if queue is not None and queue.now.count else ()
        if held or target in told:
            row = told.get(target, HintQueueRow(target=target, count=0))
            held = (*held[-(HISTORY_MAX - 1) :], (answer.at_ms, row))
            hints[answer.node, target] = HintQueueView(answer.node, held)
    return hints


# ---------------------------------------------------------------- events, operations and scans


def _on_event(view: ClusterView, event: NodeEvent) -> ClusterView:
    node = view.nodes.get(event.node)
    place = EventPosition(event.generation, event.seq)
    if node is None or (node.last_event is not None and place <= node.last_event):
        return view
    is_shown = event.kind not in KEY_EVENTS  # these would displace rare events
    return replace(
        view,
        at_ms=max(view.at_ms, event.at_ms),
        nodes={**view.nodes, event.node: replace(node, last_event=place)},
        events=(*view.events[-(EVENTS_MAX - 1) :], event) if is_shown else view.events,
    )


def _last_operations(view: ClusterView, told: list[OperationSeen]) -> tuple[OperationSeen, ...]:
    news = [one for one in told if one not in view.operations]
    operations = sorted((*view.operations, *news), key=lambda one: one.at_ms)
    return tuple(operations[-OPERATIONS_MAX:])


def _on_operation(view: ClusterView, seen: OperationSeen) -> ClusterView:
    """Recordings of earlier releases have the reports of clients, too, which do not know who was
    asked. Their coordinators tell the same."""
    told = _last_operations(view, [seen] if seen.asked else [])
    return view if told == view.operations else replace(view, operations=told)


def _on_conflicts(view: ClusterView, seen: ConflictsSeen) -> ClusterView:
    known = view.siblings
    if known is not None and seen.at_ms <= known.at_ms:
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
