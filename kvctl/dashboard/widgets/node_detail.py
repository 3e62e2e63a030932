"""The detail pane for one node: process, ring, memory, storage, Bloom filters and peers."""

from __future__ import annotations

from collections.abc import Callable

from rich.text import Text

from kvctl.analysis.diagrams.sparkline import sparkline
from kvctl.analysis.load_history import recent_figures, steps_of
from kvctl.analysis.model.state import NodeView
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.glyphs import BAD, DIM, EMPTY, FULL, WARN, state_text, style_of
from kvctl.dashboard.widgets.load_chart import chart_lines
from kvctl.dashboard.widgets.node_rows import age_text, bytes_text, count_text, milliseconds_text
from kvctl.dashboard.widgets.wrapped_text import TextPane
from kvctl.text.node_names import listed_names, natural_order
from kvctl.text.plural import counted
from kvctl_node.protocol.status import StorageStats

_LABEL_WIDTH = 12
TREND_WIDTH = 10
BAR_WIDTH = 8
CHART_HEIGHT_MIN, CHART_HEIGHT_MAX = 9, 25


def node_detail_lines(scene: Scene, name: str) -> list[Text]:
    """Return a heading and a labeled line for each of the node's metrics."""
    node = scene.view.nodes.get(name)
    if node is None:
        return [Text("no node selected", DIM)]
    condition = scene.conditions[name]
    heading = Text(name, "bold")
    heading.append(f"  {state_text(condition)}", style_of(condition))
    if node.process is not None:
        heading.append(f"  process {node.process.value}", DIM)
    if node.said.state != "ok":
        heading.append(f"  {node.said.state}", f"bold {BAD}")
    if not node.answered_ms:
        return [heading, Text("no response from this node yet", DIM)]
    lines = [heading]
    if not node.answers:
        age = age_text(max(0, scene.now_ms - node.answered_ms))
        lines.append(Text(f"not responding; these metrics are from {age} ago", WARN))
    for label, value in _lines(scene, node):
        lines.append(Text.assemble((f"{label:<{_LABEL_WIDTH}}", DIM), value))
    return lines


def _lines(scene: Scene, node: NodeView) -> list[tuple[str, str]]:
    snapshot, rates, storage = node.said, node.rates, node.said.storage
    declared, error = node.declared, storage.background_error
    reached = sorted(
        (name for name, stats in snapshot.peers.items() if stats.reachable), key=natural_order
    )
    uptime = age_text(round(snapshot.uptime_s * 1000))
    return [
        ("endpoint", declared.endpoint.removeprefix("tcp://")),
        ("pid", f"{snapshot.pid}, generation {snapshot.generation}, up {uptime}"),
        (
            "ring",
            f"{node.share:.2%} ownership, capacity {declared.capacity:g}"
            + f", zone {declared.zone}" * bool(declared.zone)
            + f", data center {declared.dc}" * bool(declared.dc),
        ),
        ("cpu", f"{rates.cpu_share:.1%} of a core, {rates.turns:.0f} loop iterations/s"),
        ("memory", f"{bytes_text(snapshot.rss_bytes)} resident"),
        ("operations", _operations(scene, node)),
        (
            "traffic",
            f"{counted(round(rates.messages), 'message')}/s, "
            f"{counted(snapshot.in_flight, 'request')} in flight",
        ),
        (
            "keys",
            f"{snapshot.keys:,} stored, {snapshot.conflicts} with siblings, "
            f"{counted(snapshot.hints, 'hint')}",
        ),
        (
            "memtable",
            _bar(scene, node, lambda stats: stats.memtable_bytes)
            + f"{counted(storage.memtable_keys, 'key')}, "
            f"{bytes_text(storage.memtable_bytes)}, "
            f"{storage.frozen_memtables} frozen",
        ),
        ("commit log", bytes_text(storage.log_bytes)),
        (
            "SSTables",
            _bar(scene, node, lambda stats: stats.sstable_bytes)
            + f"{counted(storage.sstables, 'table')}, {counted(storage.sstable_keys, 'key')}, "
            f"{bytes_text(storage.sstable_bytes)}",
        ),
        (
            "Bloom",
            _bloom(storage.bloom_negatives, storage.bloom_hits, storage.bloom_false_positives),
        ),
        (
            "background",
            f"{counted(storage.flushes, 'flush', 'flushes')}, "
            + counted(storage.compactions, "compaction")
            + (", compaction pending" if storage.compaction_due else "")
            + (f"; error: {error}" if error else ""),
        ),
        ("can reach", listed_names(reached).replace(",", ", ") or "no other nodes"),
    ]


def _operations(scene: Scene, node: NodeView) -> str:
    """Format the node's throughput and p99 latency, each followed by a sparkline."""
    summary = recent_figures([node.load], scene.now_ms)
    buckets = steps_of([node.load], scene.now_ms, TREND_WIDTH)
    rates = sparkline([bucket.rate for bucket in buckets], TREND_WIDTH)
    slowest = sparkline([bucket.slowest_ms for bucket in buckets], TREND_WIDTH)
    latency = "-" if summary.p99_ms is None else milliseconds_text(summary.p99_ms)
    return f"{summary.operations_per_s:.0f}/s {rates}  p99 {latency} {slowest}"


def _bar(scene: Scene, node: NodeView, size_of: Callable[[StorageStats], int]) -> str:
    """Draw a bar for a storage size, relative to the largest on any node."""
    largest = max(size_of(other.said.storage) for other in scene.view.nodes.values())
    filled = round(BAR_WIDTH * size_of(node.said.storage) / max(1, largest))
    return f"{FULL * filled}{EMPTY * (BAR_WIDTH - filled)} "


def _bloom(negatives: int, hits: int, false_positives: int) -> str:
    """Format the Bloom filters' negatives, hits and false positive rate."""
    absent = negatives + false_positives
    rate = false_positives / absent if absent else 0.0
    return f"negatives {count_text(negatives)}, hits {count_text(hits)}, false positives {rate:.1%}"


class NodeDetail(TextPane):
    """A pane that shows one node's details."""

    DEFAULT_CSS = "NodeDetail { padding: 0 1; }"

    def paint(self, scene: Scene, name: str) -> None:
        """Show the node's details, with a load chart below them if there is space."""
        lines = node_detail_lines(scene, name)
        remaining = self.size.height - len(lines) - 2
        if name in scene.view.nodes and remaining >= CHART_HEIGHT_MIN:
            history = [scene.view.nodes[name].load]
            chart = chart_lines(scene, history, self.size.width, min(remaining, CHART_HEIGHT_MAX))
            lines += [Text(), Text("throughput and max latency", DIM), *chart]
        self.show(*lines)
