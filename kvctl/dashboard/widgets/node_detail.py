"""The details of one node: process, ring, memory, disk, Bloom filters, links."""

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
    """A dozen lines about a node."""
    node = scene.view.nodes.get(name)
    if node is None:
        return [Text("no node selected", DIM)]
    condition = scene.conditions[name]
    head = Text(name, "bold")
    head.append(f"  {state_text(condition)}", style_of(condition))
    if node.process is not None:
        head.append(f"  process {node.process.value}", DIM)
    if node.said.state != "ok":
        head.append(f"  {node.said.state}", f"bold {BAD}")
    if not node.answered_ms:
        return [head, Text("no response from this node yet", DIM)]
    lines = [head]
    if not node.answers:
        age = age_text(max(0, scene.now_ms - node.answered_ms))
        lines.append(Text(f"not responding; these metrics are from {age} ago", WARN))
    for label, value in _lines(scene, node):
        lines.append(Text.assemble((f"{label:<{_LABEL_WIDTH}}", DIM), value))
    return lines


def _lines(scene: Scene, node: NodeView) -> list[tuple[str, str]]:
    said, rates, storage = node.said, node.rates, node.said.storage
    declared, trouble = node.declared, storage.background_error
    reached = sorted((name for name, one in said.peers.items() if one.reachable), key=natural_order)
    uptime = age_text(round(said.uptime_s * 1000))
    return [
        ("endpoint", declared.endpoint.removeprefix("tcp://")),
        ("pid", f"{said.pid}, generation {said.generation}, up {uptime}"),
        (
            "ring",
            f"{node.share:.2%} ownership, capacity {declared.capacity:g}"
            + f", zone {declared.zone}" * bool(declared.zone)
            + f", data center {declared.dc}" * bool(declared.dc),
        ),
        ("cpu", f"{rates.cpu_share:.1%} of a core, {rates.turns:.0f} loop iterations/s"),
        ("memory", f"{bytes_text(said.rss_bytes)} resident"),
        ("operations", _operations(scene, node)),
        (
            "traffic",
            f"{counted(round(rates.messages), 'message')}/s, "
            f"{counted(said.in_flight, 'request')} in flight",
        ),
        (
            "keys",
            f"{said.keys:,} stored, {said.conflicts} with siblings, {counted(said.hints, 'hint')}",
        ),
        (
            "memtable",
            _bar(scene, node, lambda one: one.memtable_bytes)
            + f"{counted(storage.memtable_keys, 'key')}, "
            f"{bytes_text(storage.memtable_bytes)}, "
            f"{storage.frozen_memtables} frozen",
        ),
        ("commit log", bytes_text(storage.log_bytes)),
        (
            "SSTables",
            _bar(scene, node, lambda one: one.sstable_bytes)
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
            + (f"; error: {trouble}" if trouble else ""),
        ),
        ("can reach", listed_names(reached).replace(",", ", ") or "no other nodes"),
    ]


def _operations(scene: Scene, node: NodeView) -> str:
    """Operations per second and their latency, now and recently."""
    figures = recent_figures([node.load], scene.now_ms)
    steps = steps_of([node.load], scene.now_ms, TREND_WIDTH)
    rates = sparkline([one.rate for one in steps], TREND_WIDTH)
    slowest = sparkline([one.slowest_ms for one in steps], TREND_WIDTH)
    latency = "-" if figures.p99_ms is None else milliseconds_text(figures.p99_ms)
    return f"{figures.operations_per_s:.0f}/s {rates}  p99 {latency} {slowest}"


def _bar(scene: Scene, node: NodeView, size_of: Callable[[StorageStats], int]) -> str:
    """How much it is, compared with the node that has most."""
    most = max(size_of(one.said.storage) for one in scene.view.nodes.values())
    filled = round(BAR_WIDTH * size_of(node.said.storage) / max(1, most))
    return f"{FULL * filled}{EMPTY * (BAR_WIDTH - filled)} "


def _bloom(negatives: int, hits: int, false_positives: int) -> str:
    """Tables that the filters skipped, and their false positive rate."""
    absent = negatives + false_positives
    rate = false_positives / absent if absent else 0.0
    return f"negatives {count_text(negatives)}, hits {count_text(hits)}, false positives {rate:.1%}"


class NodeDetail(TextPane):
    """Shows one node."""

    DEFAULT_CSS = "NodeDetail { padding: 0 1; }"

    def paint(self, scene: Scene, name: str) -> None:
        """Show its details, and below them a chart of its load if there is room."""
        lines = node_detail_lines(scene, name)
        left = self.size.height - len(lines) - 2
        if name in scene.view.nodes and left >= CHART_HEIGHT_MIN:
            history = [scene.view.nodes[name].load]
            chart = chart_lines(scene, history, self.size.width, min(left, CHART_HEIGHT_MAX))
            lines += [Text(), Text("throughput and max latency", DIM), *chart]
        self.show(*lines)
