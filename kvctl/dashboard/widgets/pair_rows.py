"""Rows that show whether each pair of nodes is in sync, and its latest anti-entropy exchange.

STATE describes the present, and everything to its right describes an exchange that may be a minute
old. A finished exchange is therefore shown by its age and its counts, never as a state.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from functools import lru_cache
from itertools import combinations, permutations

from rich.text import Text

from kvctl.analysis.cluster_view.connectivity import disconnection_onset
from kvctl.analysis.cluster_view.snapshot import ClusterView, Onset
from kvctl.analysis.merkle.merkle_diff import Pair, TreeLevel
from kvctl.dashboard.model.convergence import SyncState
from kvctl.dashboard.model.repairs import as_observed, streaming
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import UNKNOWN, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, PLAIN, WARN
from kvctl.dashboard.widgets.node_rows import format_compact_bytes, format_count, format_onset
from kvctl.dashboard.widgets.repair_bar import describe_outcome, progress_bar
from kvctl.engine.repair_progress import exchange_progress
from kvctl.text.plural import pluralize
from kvctl_node.protocol.admin_messages import ComparisonRow
from kvctl_node.protocol.events import KeysRepaired, NodeEvent
from kvctl_node.ring.partition_map import PartitionMap

PAIR_COLUMNS = (
    Column("PAIR", 7, max_width=9),
    Column("STATE", 16),
    Column("LAST EXCHANGE", 18),
    Column("RANGES", 6, right=True, optional=True),
    Column("LEAVES", 6, right=True, optional=True),
    Column("KEYS", 6, right=True),
    Column("REPAIRED", 8, right=True),
    Column("BYTES", 6, right=True),
    Column("SAVED", 6, right=True),
    Column("LAST REPAIR", 18, optional=True),
)
_LEVELS = {
    "root": (TreeLevel.ROOT, "root"),
    "group": (TreeLevel.GROUPS, "groups"),
    "partition": (TreeLevel.PARTITIONS, "ranges"),
    "leaf": (TreeLevel.LEAVES, "leaves"),
    "keys": (TreeLevel.KEYS, "keys"),
    "exchange": (TreeLevel.KEYS, "repair"),
}
"""The tree level and the label of each stage that a running exchange reports."""
_BAR_WIDTH = 10
_FINISHING = "finishing"
RESULT_FRESH_MS = 10_000
"""How long the result of an exchange stands in for root hashes that are unavailable."""


def latest_exchange(view: ClusterView, pair: Pair) -> ComparisonRow | None:
    """Return the pair's running or most recent exchange, whichever node started it."""
    exchanges = filter(None, map(view.merkle.get, (pair, pair[::-1])))
    return max(
        (as_observed(view, exchange) for exchange in exchanges),
        key=lambda exchange: (not exchange.finished, exchange.last_success_ms or 0),
        default=None,
    )


def repair_activity(view: ClusterView, pair: Pair) -> tuple[bool, bool]:
    """Return whether the pair is repairing keys, and whether one of its nodes is rebuilding."""
    exchange, nodes = latest_exchange(view, pair), [view.nodes[name] for name in pair]
    return (
        exchange is not None and not exchange.finished and exchange.leaves_differing > 0,
        all(node.answers for node in nodes) and any(node.snapshot.unproven for node in nodes),
    )


def running_level(exchange: ComparisonRow | None) -> TreeLevel | None:
    """Return the level of the tree that an exchange has reached, or None if it is not running."""
    if exchange is None or exchange.finished or exchange.level not in _LEVELS:
        return None
    return _LEVELS[exchange.level][0]


def has_unrepaired_keys(exchange: ComparisonRow | None) -> bool:
    """Return True if the exchange was interrupted or left differences unrepaired."""
    return exchange is not None and (
        exchange.state in ("different", "interrupted")
        or exchange.keys_differing > exchange.keys_repaired
    )


def last_repairs(events: Iterable[NodeEvent]) -> dict[Pair, KeysRepaired]:
    """Return each pair's last `keys_repaired` event, keyed by the pair in both orders."""
    repairs = {}
    for event in events:
        if isinstance(event, KeysRepaired):
            repairs[event.node, event.peer] = repairs[event.peer, event.node] = event
    return repairs


@lru_cache(maxsize=1)
def count_shared_ranges(ring: PartitionMap) -> Mapping[Pair, int]:
    """Count the ranges that each pair of nodes shares, keyed by the pair in both orders."""
    return Counter(pair for owners in ring.owners for pair in permutations(owners, 2))


def is_unreachable(context: RenderContext, pair: Pair) -> bool:
    """Return True if the pair cannot run an exchange, because of an outage or a broken link."""
    return not context.offline.isdisjoint(pair) or context.is_cut(*pair)


def pair_rows(context: RenderContext, roots_match: Mapping[Pair, bool]) -> list[Row]:
    """Return a row for each pair that shares ranges, listing those that need attention first.

    The order ignores `roots_match`, which any write in flight can change for a moment.
    """
    view = context.view
    shared = {} if view.ring is None else count_shared_ranges(view.ring)
    repairs = last_repairs(view.events)
    pairs = [
        pair
        for pair in combinations(view.nodes, 2)
        if (shared.get(pair) or latest_exchange(view, pair)) and context.matches(*pair)
    ]
    pairs.sort(key=lambda pair: not needs_attention(context, pair))
    return [
        _pair_row(context, pair, roots_match.get(pair), shared.get(pair, 0), repairs.get(pair))
        for pair in pairs
    ]


def needs_attention(context: RenderContext, pair: Pair) -> bool:
    """Return whether two nodes cannot reach each other, or have keys left to repair."""
    if is_unreachable(context, pair) or pair in context.convergence.differing:
        return True
    is_known = context.convergence.state not in (SyncState.UNKNOWN, SyncState.CHECKING)
    return not is_known and has_unrepaired_keys(latest_exchange(context.view, pair))


def _pair_row(
    context: RenderContext,
    pair: Pair,
    roots_match: bool | None,
    shared: int,
    repair: KeysRepaired | None,
) -> Row:
    exchange = latest_exchange(context.view, pair)
    start = (Cell("-".join(pair), "bold"), _state_cell(context, pair, exchange, roots_match))
    if exchange is None:
        blank = (UNKNOWN,) * 6
        return Row(" ".join(pair), (*start, Cell("not run", DIM), Cell(str(shared), DIM), *blank))
    last_repair = "-"
    if repair is not None:
        age = _format_since(repair.at_ms, context.now_ms)
        count = repair.count
        last_repair = f"{count} key{'' if count == 1 else 's'} {age} ago"
    style = DIM if exchange.finished else PLAIN
    diff_style = WARN if exchange.keys_differing > exchange.keys_repaired else style
    cells = (
        Cell(_FINISHING, WARN)
        if _is_finishing(exchange, roots_match)
        else _exchange_cell(exchange, context.now_ms),
        Cell(str(exchange.partitions), style),
        Cell(format_count(exchange.leaves_differing), diff_style),
        Cell(format_count(exchange.keys_differing), diff_style),
        Cell(format_count(exchange.keys_repaired), PLAIN if exchange.keys_repaired else style),
        Cell(format_compact_bytes(exchange.bytes), style),
        Cell(format_compact_bytes(max(0, exchange.full_copy_bytes - exchange.bytes)), style),
        Cell(last_repair, DIM if repair is None else PLAIN),
    )
    return Row(" ".join(pair), (*start, *cells))


def _state_cell(
    context: RenderContext, pair: Pair, exchange: ComparisonRow | None, roots_match: bool | None
) -> Cell:
    """Return the pair's current state. Without root hashes, only a recent exchange can tell."""
    if is_unreachable(context, pair):
        age = format_onset(disconnection_onset(context.view, pair), context.now_ms)
        return Cell(f"unreachable {age}".rstrip(), BAD)
    if exchange is not None and not (exchange.finished or _is_finishing(exchange, roots_match)):
        return Cell(exchange.state, WARN)
    if roots_match is None:
        if exchange is None or exchange.last_success_ms is None:
            return Cell("unknown", DIM)
        age_ms = context.now_ms - exchange.last_success_ms
        if age_ms >= RESULT_FRESH_MS or exchange.state == "interrupted":
            return Cell("unknown", DIM)
        roots_match = not has_unrepaired_keys(exchange)
    elif not roots_match and _may_be_in_flight(context, pair):
        return Cell("in flight", DIM)
    return Cell("equal", OK) if roots_match else Cell("differs", WARN)


def _is_finishing(exchange: ComparisonRow, roots_match: bool | None) -> bool:
    """Return True if a repair is still running, although the trees have become equal."""
    return bool(roots_match) and not exchange.finished and exchange.state == "repairing"


def _may_be_in_flight(context: RenderContext, pair: Pair) -> bool:
    sync, view = context.convergence, context.view
    behind = {repair.nodes[0] for repair in streaming(view) if repair.is_active}
    behind.update(target for (_, target), queue in view.hints.items() if queue.latest.count)
    if not behind.isdisjoint(pair):
        return False
    return sync.is_changing and pair not in sync.differing and sync.state is not SyncState.CHECKING


def _exchange_cell(exchange: ComparisonRow, now_ms: int) -> Cell:
    """Return the age of a finished exchange, or the progress of a running one."""
    if exchange.finished:
        if exchange.state == "interrupted" and exchange.started_ms:
            age = _format_since(exchange.started_ms + exchange.elapsed_ms, now_ms)
            return Cell(f"failed {age} ago", DIM)
        if exchange.state == "interrupted" or exchange.last_success_ms is None:
            return Cell(exchange.state, WARN if has_unrepaired_keys(exchange) else DIM)
        return Cell(f"{_format_since(exchange.last_success_ms, now_ms)} ago", DIM)
    progress = exchange_progress([exchange])
    if progress.total is None:
        return Cell(_LEVELS[exchange.level][1] if exchange.level in _LEVELS else "", WARN)
    return Cell(f"{progress_bar(progress, _BAR_WIDTH).plain} {progress.fraction:.0%}", WARN)


def exchange_summary(context: RenderContext, pair: Pair, roots_match: bool | None) -> Text:
    """Say in one line why a pair cannot sync, or what its latest exchange is doing or did."""
    exchange = latest_exchange(context.view, pair)
    if silent := [name for name in pair if name in context.offline]:
        return Text(f"no repair is possible while {silent[0]} is not responding", BAD)
    if context.is_cut(*pair):
        return Text(f"no repair is possible while {pair[0]} and {pair[1]} are partitioned", BAD)
    if exchange is None:
        return Text("these nodes have not run an exchange yet", DIM)
    if _is_finishing(exchange, roots_match):
        return Text(f"this exchange: {pluralize(exchange.keys_repaired, 'key')}, {_FINISHING}")
    if not exchange.finished:
        progress = exchange_progress([exchange])
        return Text(f"this exchange: {progress.amount}, {progress.outlook}")
    if exchange.state == "interrupted":
        outcome = describe_outcome(exchange_progress([exchange]), context.now_ms)
        return Text(f"the last exchange was {outcome}", DIM if roots_match else WARN)
    finished_ms = exchange.last_success_ms
    age = "" if finished_ms is None else f", {_format_since(finished_ms, context.now_ms)} ago"
    result = _describe_result(exchange)
    if roots_match is not None and roots_match == (exchange.state == "different"):
        result += "; the data has changed since"
    return Text(f"last exchange{age}: {result}", DIM)


def with_last_difference(
    summary: Text, context: RenderContext, pair: Pair, width: int
) -> list[Text]:
    """Add the pair's last difference to the summary of a later exchange that has found none."""
    latest = latest_exchange(context.view, pair)
    found = filter(None, map(context.view.differences.get, (pair, pair[::-1])))
    earlier = max(found, key=_ended_ms, default=None)
    if earlier is None or latest is None or latest.keys_differing:
        return [summary]
    age = _format_since(_ended_ms(earlier), context.now_ms)
    difference = Text(f"last difference, {age} ago: {_describe_result(earlier)}", DIM)
    joined = Text("; ", DIM).join([summary, difference])
    return [joined] if joined.cell_len <= width else [summary, difference]


def _ended_ms(exchange: ComparisonRow) -> int:
    """Return when an exchange ended. An old recording has no start time."""
    return exchange.started_ms + exchange.elapsed_ms or exchange.last_success_ms or 0


def _describe_result(exchange: ComparisonRow) -> str:
    if not exchange.keys_differing:
        return "no keys differed"
    found = pluralize(exchange.keys_differing, "key")
    return f"{found} differed, {exchange.keys_repaired:,} repaired"


def outage_lines(context: RenderContext, pair: Pair) -> list[Text]:
    """Say what is known about a pair whose trees cannot be read, because a node is silent."""
    name = next(name for name in pair if name in context.offline)
    queues = [queue for (_, target), queue in context.view.hints.items() if target == name]
    lines = [f"The tree of {name} cannot be read, so any differences are unknown."]
    if pending := sum(queue.latest.count for queue in queues):
        lines.append(f"Other nodes hold {pluralize(pending, 'hint')} for writes that it missed.")
    lines.append("When it returns, anti-entropy repairs whatever hinted handoff does not deliver.")
    return [Text(), *(Text(line, DIM) for line in lines)]


def _format_since(since_ms: int, now_ms: int) -> str:
    return format_onset(Onset(since_ms), now_ms)
