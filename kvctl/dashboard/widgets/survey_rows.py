"""The columns and rows of the tables that display surveys."""

from collections.abc import Callable, Iterator, Sequence

from kvctl.analysis.cluster_view.snapshot import HISTORY_MAX
from kvctl.dashboard.charts.sparkline import pulse_trace, sparkline
from kvctl.dashboard.model.surveyed_view import RequestKind, SurveyedView
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import FILL_WIDTH, UNKNOWN, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import (
    DIM,
    WARN,
    alarm_style,
    condition_style,
    condition_symbol,
    liveness_condition,
    node_color,
)
from kvctl.dashboard.widgets.node_rows import (
    STATE_WIDTH,
    format_age,
    format_compact_bytes,
    format_count,
    format_latency,
    full_name,
    node_marker,
    peer_columns,
    state_cell,
)
from kvctl.engine.node_survey import NodeReport, Validation

PULSE_WIDTH = 8
GOSSIP_WIDTHS = (15, 9, 3, 1)
"""Gossip matrix column widths. The first has room for a state's name and a heartbeat."""

NODE_COLUMNS = (
    Column("STATE", STATE_WIDTH),
    Column("OWNS", 6, right=True),
    Column("HEARTBEAT", 9, right=True, optional=True),
    Column("PULSE", PULSE_WIDTH, optional=True),
    Column("HINT FILES", 10, right=True),
    Column("REQ/S", 6, right=True),
)
DETAIL_COLUMNS = (
    Column("STATE", STATE_WIDTH),
    Column("ADDRESS", 15, max_width=22, optional=True),
    Column("RACK", 6, max_width=12, optional=True),
    Column("VERSION", 7, optional=True),
    Column("DATA", 6, right=True, optional=True),
    Column("PROBLEM", 16, max_width=FILL_WIDTH),
)
HINT_COLUMNS = (
    Column("TARGET", 7, max_width=22),
    Column("FILES", 5, right=True),
    Column("OLDEST", 6, right=True),
    Column("NOTE", 20, max_width=FILL_WIDTH),
)
REPAIR_COLUMNS = (
    Column("AGE", 5, right=True),
    Column("KEYSPACE", 8, max_width=16),
    Column("STATUS", 12),
    Column("TREES BUILT", 12),
    Column("TIME", 7, right=True),
    Column("RESULT", 10, max_width=FILL_WIDTH),
)
LOAD_COLUMNS = (
    Column("OP", 6),
    Column("PER SEC", 7, right=True),
    Column("P50", 7, right=True),
    Column("P99", 7, right=True),
    Column("LAST MINUTE", HISTORY_MAX, optional=True),
)


def name_columns(view: SurveyedView, title: str = "NODE") -> tuple[Column, Column]:
    """Return the columns that start every table: a node's symbol and its name."""
    width = max((len(full_name(view, name)) for name in view.nodes), default=0)
    return Column("", 1), Column(title, max(width, len(title)))


def _row(context: RenderContext, name: str, suffix: str, *cells: Cell) -> Row:
    """Return a row that starts with the node's symbol and name, followed by `cells`.

    The row's key is the node's name and `suffix`, separated by a space.
    """
    index = context.node_indexes[name]
    label = Cell(full_name(context.view, name), f"bold {node_color(index)}")
    key = f"{name} {suffix}".rstrip()
    return Row(key, (node_marker(context, index, node_color(index)), label, *cells))


def _reports(context: RenderContext, view: SurveyedView) -> Iterator[tuple[str, NodeReport | None]]:
    return ((name, view.report(name)) for name in view.nodes if context.matches(name))


def _number[Number: (int, float)](
    value: Number | None, format_value: Callable[[Number], str], style: str = ""
) -> Cell:
    return UNKNOWN if value is None else Cell(format_value(value), style)


def _format_rate(per_s: float) -> str:
    return f"{per_s:.1f}" if 0 < per_s < 10 else format_count(round(per_s))


def _format_percentile(milliseconds: float) -> str:
    return "<0.1ms" if milliseconds < 0.1 else format_latency(milliseconds)


def _latest(rates: Sequence[float | None]) -> float | None:
    return rates[-1] if rates else None


def _state(context: RenderContext, view: SurveyedView, name: str) -> Cell:
    condition, state = context.conditions[name], view.transition(name)
    if state is not None:
        return Cell(f"{condition_symbol(condition)} {state}", WARN)
    return state_cell(context, name)


def _hint_files(report: NodeReport | None) -> Cell:
    if report is None or report.hints is None:
        return UNKNOWN
    listed = sum(hints.files or 0 for hints in report.hints)
    if any(hints.files is None for hints in report.hints):
        return Cell(f"{listed}+", WARN) if listed else UNKNOWN
    return Cell(str(listed), WARN if listed else "")


def node_rows(context: RenderContext, view: SurveyedView) -> list[Row]:
    """Return a row of `NODE_COLUMNS` for each node."""
    rows = []
    for name, report in _reports(context, view):
        reads, writes = (_latest(view.request_rates(name, kind)) for kind in ("reads", "writes"))
        total = None if reads is None or writes is None or report is None else reads + writes
        beats = [None if rate is None else rate > 0 for rate in view.heartbeat_rates(name)]
        pulse = pulse_trace(beats, PULSE_WIDTH, view.at_ms)
        cells = (
            _state(context, view, name),
            Cell(f"{0 if view.is_outside_ring(name) else view.nodes[name].share:.1%}"),
            _number(view.heartbeat(name), str),
            Cell(pulse, condition_style(context.conditions[name])),
            _hint_files(report),
            _number(total, _format_rate),
        )
        rows.append(_row(context, name, "", *cells))
    return rows


def detail_rows(context: RenderContext, view: SurveyedView) -> list[Row]:
    """Return a row of `DETAIL_COLUMNS` for each node."""
    rows = []
    for name, report in _reports(context, view):
        status = view.surveys[-1].status.node(name)
        own = report.gossip.get(name) if report and report.gossip else None
        cells = (
            _state(context, view, name),
            Cell(status.endpoint.removeprefix("tcp://")),
            Cell(status.zone) if status.zone else UNKNOWN,
            Cell(report.version) if report and report.version else UNKNOWN,
            _number(own.load_bytes if own else None, format_compact_bytes),
            Cell(context.shell.describe(status.found()), WARN),
        )
        rows.append(_row(context, name, "", *cells))
    return rows


def gossip_table(
    context: RenderContext, view: SurveyedView, width: int
) -> tuple[tuple[Column, ...], list[Row]]:
    """Return each node's view of its peers, with their heartbeats if there is room."""
    columns = peer_columns(view, name_columns(view, "OBSERVER"), width, GOSSIP_WIDTHS)
    column_width = columns[-1].width
    rows = []
    for observer, report in _reports(context, view):
        cells = []
        for name in view.nodes:
            peer = report.gossip.get(name) if report and report.gossip else None
            if peer is None:
                cells.append(UNKNOWN)
                continue
            condition = liveness_condition(peer.liveness)
            text = f"{condition_symbol(condition)} {peer.liveness}"
            detailed = f"{text} {peer.heartbeat}"
            if peer.counted_heartbeat is not None and len(detailed) <= column_width:
                text = detailed
            cells.append(
                Cell(text if len(text) <= column_width else text[0], alarm_style(condition))
            )
        rows.append(_row(context, observer, "", *cells))
    return columns, rows


def _unknown_note(report: NodeReport | None) -> Cell:
    return Cell("not responding" if report is None else "not reported by this node", DIM)


def hint_rows(context: RenderContext, view: SurveyedView) -> list[Row]:
    """Return a row for each queue of hints, and for each node whose hints are unknown."""
    rows = []
    for name, report in _reports(context, view):
        if report is None or report.hints is None:
            rows.append(_row(context, name, "", *[UNKNOWN] * 3, _unknown_note(report)))
            continue
        for hints in report.hints:
            cells = (
                Cell(hints.target),
                _number(hints.files, str, WARN),
                _number(hints.oldest_ms, format_age),
                Cell(
                    "unknown whether hints are pending" if hints.files is None else "",
                    DIM,
                ),
            )
            rows.append(_row(context, name, hints.target, *cells))
    return rows


def repair_rows(context: RenderContext, view: SurveyedView) -> list[Row]:
    """Return a row for each repair, newest first, then for each node whose repairs are unknown."""
    trees: dict[str, list[Validation]] = {}
    for node in view.surveys[-1].reports.values():
        for tree in node.validations or ():
            trees.setdefault(tree.repair_id, []).append(tree)
    dated, unknown = [], []
    for name, report in _reports(context, view):
        if report is None or report.repairs is None:
            unknown.append(_row(context, name, "", *[UNKNOWN] * 5, _unknown_note(report)))
            continue
        for repair in report.repairs:
            started_ms = repair.started_ms
            cells = (
                _number(started_ms and max(0, context.now_ms - started_ms), format_age, DIM),
                Cell(repair.keyspace),
                Cell(repair.status, "" if repair.completed else f"bold {WARN}"),
                _trees_built(trees.get(repair.id, ())),
                _number(repair.duration_ms, format_latency),
                Cell(repair.message or ""),
            )
            dated.append((started_ms or 0, _row(context, name, repair.id, *cells)))
    return [row for _, row in sorted(dated, key=lambda item: -item[0])] + unknown


def _trees_built(trees: Sequence[Validation]) -> Cell:
    """Count the finished Merkle trees, and give the progress of the slowest unfinished one."""
    if not trees:
        return UNKNOWN
    text = f"{sum(tree.completed for tree in trees)}/{len(trees)}"
    percents = [tree.percent for tree in trees if not tree.completed and tree.percent is not None]
    return Cell(f"{text} {min(percents):.0f}%" if percents else text)


def load_rows(context: RenderContext, view: SurveyedView) -> list[Row]:
    """Return a row of `LOAD_COLUMNS` for each node's reads, and another for its writes."""
    rows = []
    kinds: tuple[RequestKind, ...] = ("reads", "writes")
    for name, report in _reports(context, view):
        for kind in kinds:
            rates = view.request_rates(name, kind)
            counts = report and (report.reads if kind == "reads" else report.writes)
            cells = (
                Cell(kind),
                _number(_latest(rates) if counts else None, _format_rate),
                _number(counts.p50_ms if counts else None, _format_percentile),
                _number(counts.p99_ms if counts else None, _format_percentile),
                Cell(sparkline(rates, HISTORY_MAX)),
            )
            rows.append(_row(context, name, kind, *cells))
    return rows
