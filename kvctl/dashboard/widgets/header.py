"""The header line: the freshness of the view, what is wrong, and the settings if they fit."""

import math
from collections.abc import Iterator, Sequence

from rich.text import Text

from kvctl.analysis.cluster_view.verdict import verdict
from kvctl.dashboard.feeds.base import FeedKind, polled_ms
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import (
    ALARM,
    BREADCRUMB_SEPARATOR,
    DIM,
    ELLIPSIS,
    OK,
    SEPARATOR,
    WARN,
    node_color,
)
from kvctl.dashboard.widgets.node_rows import format_age
from kvctl.dashboard.widgets.time_axis import format_time_of_day
from kvctl.health.node_states import Condition
from kvctl.health.quorum_summary import describe_quorum
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize
from kvctl.text.width import cell_width, stabilize_width, truncate_middle

BREADCRUMB_WIDTH_MIN = 8
NAME_WIDTH_MIN = 8
KEYSPACE_WIDTH_MAX = 16
_STYLES = {"ok": OK, "notice": f"bold {WARN}", "failure": ALARM}


def header_text(
    context: RenderContext, width: int, breadcrumb: Sequence[str] = (), node: str = ""
) -> Text:
    """Render the header as one line.

    The full verdict is shown only if all details fit next to it. Otherwise, each shorter verdict is
    tried with fewer and fewer details, until the line fits.

    `breadcrumb` is the path from the cluster to the selected item, and gets the remaining space.
    `node` is the selected node, which ends the path and is never omitted.
    """
    selection = f" {BREADCRUMB_SEPARATOR} {stabilize_width(node)}" if node else ""
    verdicts = _verdict_texts(context)
    freshness, modes = _freshness_text(context), list(_mode_texts(context))
    taken = sum(part.cell_len + 2 for part in (freshness, *modes)) + cell_width(selection)
    cluster = Text(_fit_name(context.view.cluster, verdicts, width, taken), "bold")
    start = [freshness, cluster, *modes]
    details = list(_detail_texts(context))
    endings = [[verdicts[0], *details]]
    for shorter in verdicts[1:] or verdicts:
        endings += [[shorter, *details[:count]] for count in range(len(details), -1, -1)]
    for ending in endings:
        parts = [*start, *ending]
        room = width - sum(part.cell_len for part in parts) - cell_width(selection)
        if room >= 2 * (len(parts) - 1):
            break
    separator = f" {SEPARATOR} " if room >= 3 * (len(parts) - 1) else "  "
    room -= len(separator) * (len(parts) - 1)
    crumbs = [f" {BREADCRUMB_SEPARATOR} {stabilize_width(name)}" for name in breadcrumb if name]
    if sum(map(cell_width, crumbs)) > room:
        crumbs = crumbs[1:] if node else crumbs[-1:]
    if room >= BREADCRUMB_WIDTH_MIN:
        cluster.append(truncate_middle("".join(crumbs), room, ELLIPSIS))
    cluster.append(selection, node_color(context.node_indexes.get(node, 0)))
    line = Text(separator, style=DIM).join(parts)
    line.truncate(width, overflow="ellipsis")
    return line


def _fit_name(cluster: str, verdicts: Sequence[Text], width: int, taken: int) -> str:
    """Shorten the cluster's name or URL so that a verdict fits. Other parts use `taken` cells."""
    name = stabilize_width(cluster) or "?"
    rooms = [width - taken - verdict.cell_len - 2 for verdict in verdicts[1:] or verdicts]
    if "://" in name:  # A URL also gives way to a more detailed verdict.
        room = min(width // 3, next((room for room in rooms if room >= NAME_WIDTH_MIN), 0))
    else:
        room = rooms[-1]
    return truncate_middle(name, max(NAME_WIDTH_MIN, room), ELLIPSIS)


def _freshness_text(context: RenderContext) -> Text:
    if context.rewound_ms is not None:
        moment = f"{format_time_of_day(context.rewound_ms)}.{context.rewound_ms % 1000 // 100}"
        return Text(f"REWOUND {moment}", f"bold reverse {WARN}")
    if context.frozen:
        return Text(f"FROZEN +{context.observed_while_frozen}", f"bold reverse {WARN}")
    if context.stale:
        seconds = max(0, context.now_ms - polled_ms(context.view)) // 1000
        age = f" {seconds}s" if context.view.at_ms else ""
        return Text(f"STALE{age}", ALARM)
    nodes = context.view.nodes.values()
    responded_ms = max((node.responded_ms for node in nodes), default=0)
    is_polled = responded_ms or (nodes and context.view.is_complete)
    if is_polled and context.kind is FeedKind.LIVE and not any(node.answers for node in nodes):
        is_stopped = all(condition is Condition.DOWN for condition in context.conditions.values())
        age = f" {format_age(max(0, context.now_ms - responded_ms))}" if responded_ms else ""
        return Text(f"{'STOPPED' if is_stopped else 'NO RESPONSE'}{age}", ALARM)
    if context.kind is FeedKind.REPLAY:
        return Text(f"REPLAY {context.replay}".rstrip(), "bold reverse")
    return Text("LIVE", f"bold {OK}")


def _mode_texts(context: RenderContext) -> Iterator[Text]:
    if context.read_only and context.kind is not FeedKind.REPLAY:  # A replay is always read-only.
        yield Text("READ-ONLY", "bold")
    if keyspace := truncate_middle(context.view.keyspace, KEYSPACE_WIDTH_MAX, ELLIPSIS):
        yield Text.assemble("keyspace ", (keyspace, "bold"))
    if any(node.answers and node.snapshot.slow_motion for node in context.view.nodes.values()):
        yield Text("SLOW MOTION", f"bold reverse {WARN}")
    if context.recording:
        yield Text("REC", f"bold {WARN}")
    if context.filter:
        yield Text(f"/{stabilize_width(context.filter)}", "bold")


def _verdict_texts(context: RenderContext) -> list[Text]:
    """Return versions of the sentence that says what is wrong, longest first."""
    view = context.view
    if context.problem:
        return [Text(stabilize_width(context.problem), ALARM)]
    if view.ring is None or not view.is_complete:
        return [Text("no ring yet" if view.ring is None else "polling nodes", DIM)]
    nodes = [min(side) for side in context.sides] or [""]
    sides = {context.side_name(node): context.availability(node) for node in nodes}
    severity, texts = verdict(view, sides)
    margin = " " if severity == "failure" else ""
    return [Text(f"{margin}{stabilize_width(text)}{margin}", _STYLES[severity]) for text in texts]


def _detail_texts(context: RenderContext) -> Iterator[Text]:
    """Yield the details, most important first. `3+` means that silent nodes may have more."""
    view, rebalance = context.view, context.rebalance
    if rebalance is not None and not rebalance.partitions:
        yield Text("topology change", "bold")
    elif rebalance is not None:
        eta = format_duration(math.ceil(rebalance.left_ms / 1000)) if rebalance.left_ms else ""
        keys = rebalance.keys_left  # This is an estimate, which may reach 0 too early.
        amount = pluralize(keys, "key") if keys else pluralize(len(rebalance.partitions), "range")
        yield Text(f"moving {amount}, {eta} left" if eta else f"moving {amount}", "bold")
    if view.nodes:
        yield Text(describe_quorum(view.quorum, view.ring, view.linearizable))
    for label, count, is_partial in (
        ("conflicts", view.conflicts, view.unobserved_ranges > 0),
        ("hints", view.hints_total, bool(view.silent)),
    ):
        if count and view.has_totals:
            yield Text(f"{label} {count}+" if is_partial else f"{label} {count}", WARN)
