"""The rebuilds, joins and repairs that are running in a cluster, or that ran most recently."""

from collections.abc import Iterator

from msgspec.structs import replace

from kvctl.analysis.cluster_view.reducer import with_exchanges
from kvctl.analysis.cluster_view.snapshot import ClusterView, NodeView
from kvctl.analysis.merkle.merkle_diff import TreeComparison
from kvctl.cluster.membership.progress import changes_document
from kvctl.engine.repair_progress import (
    RepairProgress,
    change_progress,
    exchange_progress,
    node_progress,
)
from kvctl_node.protocol.admin_messages import ComparisonRow, ComparisonsAnswer
from kvctl_node.protocol.events import HintDelivered

_SAME_COMMAND_MS = 1000
"""The exchanges of one `kvctl repair` start within this time of each other."""
_HINT_REPORT_MS = 1000
"""The period that one `hint_delivered` event covers, with the default settings."""


def list_repairs(view: ClusterView) -> list[RepairProgress]:
    """Return the active repairs, rebuilds and joins first, and then the others, newest first."""
    repairs = [*streaming(view), *_exchanges(view)]
    return sorted(repairs, key=lambda item: (0, 0) if item.is_active else (1, -item.ended_ms))


def current_repairs(view: ClusterView) -> list[RepairProgress]:
    """Return the active repairs, or else the one that ended last, if there is one."""
    repairs = list_repairs(view)
    return [repair for repair in repairs if repair.is_active] or repairs[:1]


def recovery_duration_ms(view: ClusterView, since_ms: int) -> int | None:
    """Return how long the longest part of a recovery took, if one has ended since `since_ms`.

    Return None while the cluster still has a fault or is recovering.
    """
    if view.faults or view.silent or view.hints_total or view.changes:
        return None
    repairs = [repair for repair in list_repairs(view) if repair.kind != "comparison"]
    if any(repair.is_active for repair in repairs):
        return None
    durations_ms = [
        repair.elapsed_ms
        for repair in repairs
        if repair.state == "finished" and repair.done and repair.ended_ms > since_ms
    ]
    deliveries_ms = [
        event.at_ms
        for event in view.events
        if isinstance(event, HintDelivered) and event.at_ms > since_ms
    ]
    if deliveries_ms:
        durations_ms.append(max(deliveries_ms) - min(deliveries_ms) + _HINT_REPORT_MS)
    return max(durations_ms, default=None)


def as_of_comparison(view: ClusterView, comparison: TreeComparison) -> ClusterView:
    """Return the view with the repairs as they were when the trees were compared.

    A poll and a comparison are up to a second apart, which is enough for an entire rebuild.
    """
    for name, progress in comparison.progress.items():
        node = view.nodes.get(name)
        if node is None or not node.answers:
            continue
        view = with_exchanges(view, name, progress.pairs)
        if node.snapshot.slow_motion is not None:  # Earlier releases do not report streaming here.
            view = replace(view, nodes={**view.nodes, name: _with_streaming(node, progress)})
    if comparison.progress and view.divergence is not None:
        pairs = (
            pair for pair in view.divergence.pairs if not comparison.roots_match.get(pair.nodes)
        )
        view = replace(view, divergence=replace(view.divergence, pairs=tuple(pairs)))
    return view


def _with_streaming(node: NodeView, progress: ComparisonsAnswer) -> NodeView:
    snapshot, changes = replace(node.snapshot, streaming=progress.streaming), node.answer.changes
    if not progress.rebuilding:
        snapshot = replace(snapshot, unproven_partitions=0)
    if changes is not None and changes.streaming is not None and progress.streaming is not None:
        changes = replace(changes, streaming=progress.streaming)
    return replace(node, answer=replace(node.answer, snapshot=snapshot, changes=changes))


def as_observed(view: ClusterView, exchange: ComparisonRow) -> ComparisonRow:
    """Return the exchange, as interrupted if its initiator stopped responding before it ended."""
    initiator = view.nodes.get(exchange.a)
    if exchange.finished or (initiator is not None and initiator.answers):
        return exchange
    reason = f"{exchange.a} is not responding"
    return replace(exchange, state="interrupted", finished=True, reason=reason)


def streaming(view: ClusterView) -> Iterator[RepairProgress]:
    """Yield each node's running or latest rebuild or join."""
    if view.ring is None:
        return
    snapshots = {name: node.snapshot for name, node in view.nodes.items()}
    repairs = node_progress(snapshots, view.ring.partitions)
    if view.changes:  # This is also the source of the header's estimate.
        repairs += change_progress(changes_document(view.changes, tuple(view.nodes)))
    for [name], repair in {repair.nodes: repair for repair in repairs}.items():
        if repair.is_active and not view.nodes[name].answers:
            yield repair._replace(state="waiting", keys_per_s=0, note="it is not responding")
        else:
            yield repair


def _exchanges(view: ClusterView) -> Iterator[RepairProgress]:
    """Yield the latest `kvctl repair` as a whole, and each other exchange on its own."""
    exchanges = [as_observed(view, exchange) for exchange in view.repairs.values()]
    commanded = []
    for exchange in exchanges:
        if exchange.trigger == "command" and not exchange.read_only:
            commanded.append(exchange)
        else:
            yield exchange_progress([exchange])
    if commanded:
        running = [exchange for exchange in commanded if not exchange.finished]
        since_ms = max(map(_started_ms, running or commanded)) - _SAME_COMMAND_MS
        latest = [row for row in commanded if not row.finished or _started_ms(row) >= since_ms]
        yield exchange_progress(latest)


def _started_ms(exchange: ComparisonRow) -> int:
    """Return when the exchange began. An old recording has only the time when it ended."""
    return exchange.started_ms or exchange.last_success_ms or 0
