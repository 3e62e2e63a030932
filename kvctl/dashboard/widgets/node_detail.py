"""The detail pane for one node: process, ring, memory, storage, Bloom filters and peers."""

from collections.abc import Callable

from rich.text import Text

from kvctl.analysis.cluster_view.snapshot import NodeView
from kvctl.dashboard.charts.sparkline import sparkline
from kvctl.dashboard.model.throughput_history import (
    Window,
    bucket_load,
    recent_load,
    reported_until_ms,
    total_load,
)
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import BAD, DIM, EMPTY, FULL, WARN
from kvctl.dashboard.widgets.load_chart import chart_lines
from kvctl.dashboard.widgets.node_rows import (
    format_age,
    format_compact_bytes,
    format_count,
    format_latency,
    state_text,
)
from kvctl.dashboard.widgets.wrapped_text import TextPane, last_size
from kvctl.text.node_names import format_names, natural_order
from kvctl.text.plural import pluralize
from kvctl_node.protocol.status import StorageStats

_LABEL_WIDTH = 12
TREND_WIDTH = 10
TREND_SPAN_MS = 20_000
BAR_WIDTH = 8
CHART_HEIGHT_MIN, CHART_HEIGHT_MAX = 9, 25


def node_detail_lines(
    context: RenderContext, name: str, *, only_storage: bool = False
) -> list[Text]:
    """Return a heading and a labeled line for each of the node's metrics."""
    node = context.view.nodes.get(name)
    if node is None:
        return [Text("no node selected", DIM)]
    heading = Text.assemble((name, "bold"), "  ", state_text(context, name))
    if node.process is not None:
        heading.append(f"  process {node.process.value}", DIM)
    if node.answers and node.snapshot.state not in ("ok", *heading.plain.split()):
        heading.append(f"  {node.snapshot.state}", f"bold {BAD}")
    if not node.responded_ms:
        return [heading, Text("no response from this node yet", DIM)]
    lines = [heading]
    if not node.answers:
        age = format_age(max(0, context.now_ms - node.responded_ms))
        lines.append(Text(f"not responding; these metrics are from {age} ago", WARN))
    style = "" if node.answers else DIM
    fields = _storage_fields(context, node) if only_storage else _detail_fields(context, node)
    for label, value in fields:
        lines.append(Text.assemble((f"{label:<{_LABEL_WIDTH}}", DIM), (value, style)))
    return lines


def _detail_fields(context: RenderContext, node: NodeView) -> list[tuple[str, str]]:
    snapshot, rates, declared = node.snapshot, node.rates, node.declared
    reached = sorted(
        (name for name, stats in snapshot.peers.items() if stats.reachable), key=natural_order
    )
    uptime = format_age(round(snapshot.uptime_s * 1000))
    placement = f"{node.share:.2%} ownership, capacity {declared.capacity:g}"
    if declared.zone:
        placement += f", zone {declared.zone}"
    if declared.dc:
        placement += f", data center {declared.dc}"
    return [
        ("endpoint", declared.endpoint.removeprefix("tcp://")),
        ("pid", f"{snapshot.pid}, generation {snapshot.generation}, up {uptime}"),
        ("ring", placement),
        ("cpu", f"{rates.cpu_share:.1%} of a core, {rates.turns:.0f} loop iterations/s"),
        ("memory", f"{format_compact_bytes(snapshot.rss_bytes)} resident"),
        ("operations", _format_operations(context, node)),
        (
            "traffic",
            f"{pluralize(round(rates.messages), 'message')}/s, "
            f"{pluralize(snapshot.in_flight, 'request')} in flight",
        ),
        (
            "keys",
            f"{snapshot.keys:,} stored, {snapshot.conflicts} with siblings, "
            f"{pluralize(snapshot.hints, 'hint')}",
        ),
        *_storage_fields(context, node),
        ("can reach", format_names(reached).replace(",", ", ") or "no other nodes"),
    ]


def _storage_fields(context: RenderContext, node: NodeView) -> list[tuple[str, str]]:
    """Return the parts of the storage engine, in the order in which a write reaches them."""
    storage = node.snapshot.storage
    error, cache_hits = storage.background_error, storage.row_cache_hits
    return [
        ("commit log", format_compact_bytes(storage.log_bytes)),
        (
            "memtable",
            _size_bar(context, node, lambda stats: stats.memtable_bytes)
            + f"{pluralize(storage.memtable_keys, 'key')}, "
            f"{format_compact_bytes(storage.memtable_bytes)}, "
            f"{storage.frozen_memtables} frozen",
        ),
        (
            "SSTables",
            _size_bar(context, node, lambda stats: stats.sstable_bytes)
            + f"{pluralize(storage.sstables, 'table')}, {pluralize(storage.sstable_keys, 'key')}, "
            f"{format_compact_bytes(storage.sstable_bytes)}",
        ),
        (
            "Bloom",
            _format_bloom_stats(
                storage.bloom_negatives, storage.bloom_hits, storage.bloom_false_positives
            ),
        ),
        ("row cache", "-" if cache_hits is None else pluralize(cache_hits, "hit")),
        (
            "background",
            f"{pluralize(storage.flushes, 'flush', 'flushes')}, "
            + pluralize(storage.compactions, "compaction")
            + (", compaction pending" if storage.compaction_due else "")
            + (f"; error: {error}" if error else ""),
        ),
    ]


def _format_operations(context: RenderContext, node: NodeView) -> str:
    """Format the rate and p99 latency of the successful requests, each with a sparkline."""
    window = Window(reported_until_ms(context.view), TREND_SPAN_MS)
    recent = recent_load([node.load], window)
    buckets = bucket_load([node.load], window, TREND_WIDTH)
    rates = sparkline([bucket.ok for bucket in buckets], TREND_WIDTH)
    latencies = sparkline([bucket.p99_ms for bucket in buckets], TREND_WIDTH)
    prefix = "~" if total_load([node.load], window).is_estimate else ""
    rate = "-" if recent.ok is None else f"{prefix}{recent.ok:.0f}/s ok"
    latency = "-" if recent.p99_ms is None else format_latency(recent.p99_ms)
    return f"{rate} {rates}  p99 {latency} {latencies}"


def _size_bar(
    context: RenderContext, node: NodeView, size_of: Callable[[StorageStats], int]
) -> str:
    """Draw a bar for a storage size, relative to the largest on any node."""
    largest = max(size_of(other.snapshot.storage) for other in context.view.nodes.values())
    filled = round(BAR_WIDTH * size_of(node.snapshot.storage) / max(1, largest))
    return f"{FULL * filled}{EMPTY * (BAR_WIDTH - filled)} "


def _format_bloom_stats(negatives: int, hits: int, false_positives: int) -> str:
    """Format the Bloom filters' negatives, hits and false positive rate."""
    absent = negatives + false_positives
    rate = false_positives / absent if absent else 0.0
    return (
        f"negatives {format_count(negatives)}, hits {format_count(hits)}, false positives "
        f"{rate:.1%}"
    )


class NodeDetail(TextPane):
    """A pane that shows one node's details."""

    DEFAULT_CSS = "NodeDetail { padding: 0 1; }"

    def paint(self, context: RenderContext, name: str, *, only_storage: bool = False) -> None:
        """Show the node's details, with a load chart below them if there is space."""
        lines = node_detail_lines(context, name, only_storage=only_storage)
        width, height = last_size(self)
        remaining = height - len(lines) - 1
        if name in context.view.nodes and remaining >= CHART_HEIGHT_MIN:
            size = (width, min(remaining, CHART_HEIGHT_MAX))
            lines += [Text(), *chart_lines(context, size, name)]
        self.show(*lines)
