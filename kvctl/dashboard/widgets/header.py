"""The header line: the freshness of the view, the quorum settings and current availability."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from enum import IntEnum, auto

from rich.text import Text

from kvctl.analysis.availability import count_range_states, format_share
from kvctl.analysis.cluster_view.snapshot import ClusterView, Condition
from kvctl.analysis.request_model import RangeHealth, RangeState, ReadAvailability
from kvctl.dashboard.feeds.base import FeedKind, polled_ms
from kvctl.dashboard.model.quorum_summary import describe_quorum
from kvctl.dashboard.model.rebalance_progress import RebalanceProgress
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import (
    BAD,
    BREADCRUMB_SEPARATOR,
    DIM,
    ELLIPSIS,
    OK,
    SEPARATOR,
    WARN,
    node_color,
    side_color,
)
from kvctl.dashboard.widgets.node_rows import format_age
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize
from kvctl.text.width import cell_width, stabilize_width, truncate_middle

BREADCRUMB_WIDTH_MIN = 8
KEYSPACE_WIDTH_MAX = 16
SIDES_MAX = 3
"""The maximum number of sides of a network partition that the header describes."""
_RANGE_STATES = {
    RangeState.OK: ("ok", OK),
    RangeState.DEGRADED: ("degr", WARN),
    RangeState.NO_READ_QUORUM: ("no-R", f"bold {BAD}"),
    RangeState.NO_WRITE_QUORUM: ("no-W", f"bold {BAD}"),
    RangeState.UNAVAILABLE: ("no-RW", f"bold {BAD}"),
}
"""Each range state's abbreviation and style."""


class _Brevity(IntEnum):
    """The steps by which a crowded header is shortened. Each step includes the earlier ones."""

    FULL = auto()
    NO_ZERO_TOTALS = auto()
    NO_LABELS = auto()
    NO_FAULTS_BESIDE_SIDES = auto()
    NO_EQUALS_SIGNS = auto()
    TWO_SIDES = auto()
    ABBREVIATED = auto()
    MODE_ONLY = auto()
    NO_SETTINGS = auto()


def header_text(
    context: RenderContext, width: int, breadcrumb: Sequence[str] = (), node: str = ""
) -> Text:
    """Render the header as one line, shortened no more than it takes to fit.

    `breadcrumb` is the path from the cluster to the selected item, and gets the remaining space.
    `node` is the selected node, which ends the path and is never omitted.
    """
    for brevity in _Brevity:
        line = _header_line(context, width, breadcrumb, node, brevity)
        if line.cell_len <= width:
            break
    line.truncate(width, overflow="ellipsis")
    return line


def _header_line(
    context: RenderContext, width: int, breadcrumb: Sequence[str], node: str, brevity: _Brevity
) -> Text:
    view, wide = context.view, brevity < _Brevity.ABBREVIATED
    name = stabilize_width(view.cluster) or "?"
    if "://" in name:  # a URL with several hosts would hide the cluster's health
        name = truncate_middle(name, width // 3, ELLIPSIS)
    cluster = Text(name, "bold")
    # A replay is always read-only, and the header already says that it is a replay.
    is_read_only = context.read_only and context.kind is not FeedKind.REPLAY
    counts_faults = brevity < _Brevity.NO_FAULTS_BESIDE_SIDES or not context.side_names
    faults = len(view.faults) * counts_faults
    parts = [
        _freshness_text(context),
        *([Text("READ-ONLY" if wide else "RO", "bold")] if is_read_only else []),
        *([Text(stabilize_width(context.problem), BAD)] if context.problem else []),
        cluster,
        *([_keyspace_text(view.keyspace, wide)] if view.keyspace else []),
        *_settings_texts(view, brevity),
        *_availability_texts(context, node, brevity),
        *_unavailable_texts(context),
        *([_rebalance_text(context.rebalance, wide)] if context.rebalance else []),
        *([Text(f"faults {faults}", f"bold {BAD}")] if faults else []),
    ]
    if view.has_totals:
        parts += _total_texts(view, brevity)
    if context.recording:
        parts.append(Text("REC", f"bold {BAD}"))
    if context.filter:
        parts.append(Text(f"/{stabilize_width(context.filter)}", "bold"))
    selection = node and f" {BREADCRUMB_SEPARATOR} {stabilize_width(node)}"
    room = width - sum(part.cell_len for part in parts) - cell_width(selection)
    separator = f" {SEPARATOR} " if room >= 3 * (len(parts) - 1) else "  "
    room -= len(separator) * (len(parts) - 1)
    crumbs = [f" {BREADCRUMB_SEPARATOR} {stabilize_width(name)}" for name in breadcrumb if name]
    if sum(map(cell_width, crumbs)) > room:
        crumbs = crumbs[1:] if node else crumbs[-1:]
    if room >= BREADCRUMB_WIDTH_MIN:
        cluster.append(truncate_middle("".join(crumbs), room, ELLIPSIS))
    cluster.append(selection, node_color(context.node_indexes.get(node, 0)))
    return Text(separator, style=DIM).join(parts)


def _freshness_text(context: RenderContext) -> Text:
    if context.frozen:
        return Text(f"FROZEN +{context.observed_while_frozen}", f"bold reverse {WARN}")
    if context.stale:
        seconds = max(0, context.now_ms - polled_ms(context.view)) // 1000
        age = f" {seconds}s" if context.view.at_ms else ""
        return Text(f"STALE{age}", f"bold reverse {BAD}")
    nodes = context.view.nodes.values()
    responded_ms = max((node.responded_ms for node in nodes), default=0)
    if responded_ms and context.kind is FeedKind.LIVE and not any(node.answers for node in nodes):
        is_stopped = all(condition is Condition.DOWN for condition in context.conditions.values())
        age = format_age(max(0, context.now_ms - responded_ms))
        return Text(f"{'STOPPED' if is_stopped else 'NO RESPONSE'} {age}", f"bold reverse {BAD}")
    if context.kind is FeedKind.REPLAY:
        return Text(f"REPLAY {context.replay}".rstrip(), "bold reverse")
    return Text("LIVE", f"bold {OK}")


def _settings_texts(view: ClusterView, brevity: _Brevity) -> list[Text]:
    if not (view.nodes or view.has_totals) or brevity >= _Brevity.NO_SETTINGS:
        return []
    settings = describe_quorum(view, equals="=" * (brevity < _Brevity.NO_EQUALS_SIGNS))
    return [Text(settings if brevity < _Brevity.MODE_ONLY else view.quorum.mode)]


def _availability_texts(context: RenderContext, node: str, brevity: _Brevity) -> list[Text]:
    """Count the ranges in each state, or describe the sides of a network partition."""
    if context.problem and context.view.ring is not None:
        return [Text("ranges unknown", DIM)]
    if context.view.ring is None or not context.view.is_complete:
        return [Text("no ring yet" if context.view.ring is None else "polling nodes", DIM)]
    if context.side_names:
        return _sides_texts(context, node, brevity)
    counts, wide = count_range_states(context.availability(node)), brevity < _Brevity.ABBREVIATED
    parts = (
        Text(f"{counts[state]} {state.value if wide else short}", style if counts[state] else DIM)
        for state, (short, style) in _RANGE_STATES.items()
        if counts[state] or state is RangeState.OK
    )
    label = Text("ranges " * (brevity < _Brevity.NO_LABELS))
    return [label + Text(", " if wide else " ").join(parts)]


def _sides_texts(context: RenderContext, node: str, brevity: _Brevity) -> list[Text]:
    """Describe the largest sides, always including the side of the selected node."""
    sides = list(context.sides[: SIDES_MAX if brevity < _Brevity.TWO_SIDES else 2])
    if context.side_of(node) not in sides:
        sides[-1] = context.side_of(node)
    texts = [_side_text(context, min(side), brevity) for side in sides]
    hidden = len(context.sides) - len(sides)
    return [*texts, Text(f"+{hidden}", DIM)] if hidden else texts


def _side_text(context: RenderContext, node: str, brevity: _Brevity) -> Text:
    """Give the shares of the ring that clients on the side of `node` can read and write."""
    ranges, letter = context.availability(node), context.side_name(node)
    readable = sum(item.reads is ReadAvailability.ALL for item in ranges)
    writable = sum(item.writes is not RangeHealth.BROKEN for item in ranges)
    label = "side " * (brevity < _Brevity.NO_LABELS)
    text = Text.assemble((f"{label}{letter}:", f"bold {side_color(letter)}"))
    verbs = ("read ", "write ") if brevity < _Brevity.ABBREVIATED else ("R", "W")
    for verb, count in zip(verbs, (readable, writable), strict=True):
        style = OK if count == len(ranges) else f"bold {BAD}"
        text.append(f" {verb}{format_share(count, len(ranges))}", style)
    return text


def _keyspace_text(keyspace: str, wide: bool) -> Text:
    name = truncate_middle(keyspace, KEYSPACE_WIDTH_MAX, ELLIPSIS)
    return Text.assemble("keyspace " if wide else "ks ", (name, "bold"))


def _unavailable_texts(context: RenderContext) -> list[Text]:
    """Name the unavailable keyspaces other than the one that the range counts describe."""
    view = context.view
    others = [name for name in view.unavailable_keyspaces if name != view.keyspace]
    if not others or context.problem or view.ring is None:
        return []
    name = truncate_middle(others[0], KEYSPACE_WIDTH_MAX, ELLIPSIS)
    more = f" +{len(others) - 1}" if len(others) > 1 else ""
    return [Text(f"{name}{more} unavailable", f"bold {BAD}")]


def _rebalance_text(rebalance: RebalanceProgress, wide: bool) -> Text:
    """Describe the progress of a rebalance.

    The remaining work is given in keys. Once that estimate reaches 0, it is given in ranges.
    """
    if not rebalance.partitions:
        return Text("topology change" if wide else "changing", "bold")
    eta = format_duration(math.ceil(rebalance.left_ms / 1000)) if rebalance.left_ms else ""
    if not wide:
        return Text(f"moving {eta}".rstrip(), "bold")
    keys = rebalance.keys_left
    amount = pluralize(keys, "key") if keys else pluralize(len(rebalance.partitions), "range")
    return Text(f"moving {amount}{eta and f', {eta} left'}", "bold")


def _total_texts(view: ClusterView, brevity: _Brevity) -> Iterator[Text]:
    """Count the conflicts and hints. If silent nodes may have more, say `3+` or `?`."""
    conflicts = "conflicts" if brevity < _Brevity.ABBREVIATED else "confl"
    for label, count, is_partial in (
        (conflicts, view.conflicts, view.unobserved_ranges > 0 or not view.nodes),
        ("hints", view.hints_total, bool(view.silent) or not view.nodes),
    ):
        if count:
            yield Text(f"{label} {count}{'+' * is_partial}", WARN)
        elif brevity < _Brevity.NO_ZERO_TOTALS:
            yield Text(f"{label} {'?' if is_partial else 0}", DIM)
