"""The Merkle page, which shows anti-entropy progress and a browsable Merkle tree."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import combinations, permutations

from rich.text import Text
from textual.app import ComposeResult

from kvctl.analysis.explain import Explanation, explain_comparison
from kvctl.analysis.feeds.base import FeedKind
from kvctl.analysis.merkle_diff import (
    Child,
    KeySeen,
    Level,
    LevelSeen,
    Pair,
    TreePosition,
    child_name,
    with_leaf,
)
from kvctl.analysis.model.state import ClusterView
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.fixed_table import REST, Cell, Column, FixedTable, Row
from kvctl.dashboard.widgets.glyphs import ARROW, BAD, DIM, EMPTY, FULL, OK, PLAIN, WARN
from kvctl.dashboard.widgets.key_names import Key
from kvctl.dashboard.widgets.node_rows import age_text, bytes_text, count_text
from kvctl.dashboard.widgets.sorted_table import SortedTable
from kvctl.dashboard.widgets.wrapped_text import TextPane
from kvctl_node.protocol.admin_messages import ComparisonRow
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.ring.partition_map import PartitionMap

PAIR_COLUMNS = (
    Column("PAIR", 9),
    Column("STATE", 11),
    Column("PROGRESS", 11),
    Column("RANGES", 6, right=True),
    Column("LEAVES", 6, right=True),
    Column("KEYS", 6, right=True),
    Column("REPAIRED", 8, right=True),
    Column("BYTES", 6, right=True),
    Column("SAVED", 6, right=True),
    Column("LAST OK", 7, right=True, spare=True),
    Column("LAST REPAIR", 15, spare=True),
)
LEVELS = {"root": "root", "group": "group", "partition": "range", "leaf": "leaf", "keys": "keys"}
"""The levels of an exchange from the top down, with labels of at most five characters."""
_STYLES = {
    "equal": OK,
    "repaired": OK,
    "different": WARN,
    "comparing": WARN,
    "repairing": WARN,
    "interrupted": BAD,
}
_COARSE_MS = 10_000


def latest_comparison(view: ClusterView, pair: Pair) -> ComparisonRow | None:
    """Return the pair's running or most recent exchange, whichever node started it."""
    exchanges = [view.merkle[key] for key in (pair, pair[::-1]) if key in view.merkle]
    return max(
        exchanges,
        key=lambda exchange: (not exchange.finished, exchange.last_success_ms or 0),
        default=None,
    )


def differs(seen: ComparisonRow | None) -> bool:
    """Return True if the exchange was interrupted or left differences unrepaired."""
    return seen is not None and (
        seen.state in ("different", "interrupted") or seen.keys_differing > seen.keys_repaired
    )


def last_repairs(events: Iterable[NodeEvent]) -> dict[Pair, NodeEvent]:
    """Return each pair's last `keys_repaired` event, keyed by the pair in both orders."""
    repairs = {}
    for event in events:
        peer = event.fields.get("peer")
        if event.kind == "keys_repaired" and isinstance(peer, str):
            repairs[event.node, peer] = repairs[peer, event.node] = event
    return repairs


def _progress(seen: ComparisonRow) -> Cell:
    """Return a progress bar and the current level. The second half of the bar is the repair."""
    if seen.finished or not seen.level:
        return Cell(seen.level, DIM)
    fraction, label = 0.5 + seen.keys_repaired / max(1, seen.keys_differing) / 2, "sync"
    if seen.level in LEVELS:
        fraction, label = (list(LEVELS).index(seen.level) + 1) / len(LEVELS) / 2, LEVELS[seen.level]
    done = min(5, round(5 * fraction))
    return Cell(FULL * done + EMPTY * (5 - done) + f" {label}", WARN)


def pair_row(scene: Scene, pair: Pair, shared: int, repair: NodeEvent | None) -> Row:
    """Build the row for a pair from its latest exchange and its last `repair` event."""
    key, name = " ".join(pair), Cell("-".join(pair), "bold")
    exchange = latest_comparison(scene.view, pair)
    if exchange is None:
        blank = (Cell("-", DIM),) * 7
        return Row(key, (name, Cell("not run", DIM), Cell(""), Cell(str(shared), DIM), *blank))
    diff_style = WARN if exchange.keys_differing > exchange.keys_repaired else PLAIN
    last_success = (
        "-"
        if exchange.last_success_ms is None
        else _coarse_age(exchange.last_success_ms, scene.now_ms)
    )
    last_repair = "-"
    if repair is not None:
        age = _coarse_age(repair.at_ms, scene.now_ms)
        count = repair.fields.get("count")
        last_repair = f"{count} key{'' if count == 1 else 's'}, {age}"
    cells = (
        name,
        Cell(exchange.state, _STYLES.get(exchange.state, PLAIN)),
        _progress(exchange),
        Cell(str(exchange.partitions)),
        Cell(count_text(exchange.leaves_differing), diff_style),
        Cell(count_text(exchange.keys_differing), diff_style),
        Cell(count_text(exchange.keys_repaired), OK if exchange.keys_repaired else PLAIN),
        Cell(bytes_text(exchange.bytes)),
        Cell(bytes_text(max(0, exchange.full_copy_bytes - exchange.bytes)), OK),
        Cell(last_success, DIM),
        Cell(last_repair, DIM if repair is None else OK),
    )
    return Row(key, cells)


@lru_cache(maxsize=1)
def shared_partitions(ring: PartitionMap) -> Mapping[Pair, int]:
    """Count the ranges that each pair of nodes shares, keyed by the pair in both orders."""
    return Counter(pair for owners in ring.owners for pair in permutations(owners, 2))


def _coarse_age(since_ms: int, now_ms: int) -> str:
    """Format an age in ten-second steps that are aligned with the wall clock.

    The ages of all pairs then change together, instead of forcing a repaint every second.
    """
    if now_ms - since_ms < _COARSE_MS:
        return f"<{_COARSE_MS // 1000}s"
    age_ms = now_ms - now_ms % _COARSE_MS - since_ms
    return age_text(-(-age_ms // _COARSE_MS) * _COARSE_MS)


_DIGITS_SHOWN = 10
AGAIN_AFTER_MS = 5_000
"""The interval between lookups while there is no sign that the tree has changed."""


class MerklePage(Page):
    """The page that lists node pairs and compares the selected pair's Merkle trees."""

    NAME = "merkle"
    SUMMARY = "anti-entropy status and Merkle trees"
    KEYS = (
        Key("enter", "drill down", "descend"),
        Key("backspace", "go up", "ascend"),
        Key("m", "compare", "compare", acts=True),
        Key("R", "repair", "repair", acts=True),
    )
    DEFAULT_CSS = """
    MerklePage #pairs { height: auto; max-height: 50%; }
    MerklePage #tree-path { height: 2; padding: 0 1; }
    MerklePage #tree { height: 1fr; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._place: TreePosition | None = None
        self._seen: LevelSeen | None = None

    def compose(self) -> ComposeResult:
        yield panel("anti-entropy by node pair", SortedTable(id="pairs"))
        yield TextPane(id="tree-path")
        yield panel("Merkle tree", FixedTable(id="tree"))

    @property
    def pair(self) -> Pair | None:
        """The pair under the cursor."""
        first, _, second = self.table.cursor_key.partition(" ")
        return (first, second) if second else None

    @property
    def selected_node(self) -> str:
        """The first node of the pair."""
        return "" if self.pair is None else self.pair[0]

    def show_pair(self, one: str, other: str) -> None:
        self.table.has_strayed = False
        self.table.move_to(" ".join(name for name in self.host.view.nodes if name in (one, other)))

    # ------------------------------------------------------------ tree navigation

    @property
    def place(self) -> TreePosition | None:
        """The current position in the tree, which resets to the root when the pair changes."""
        if self.pair is None:
            return None
        if self._place is None or self._place.pair != self.pair:
            self._go(TreePosition(self.pair))
        return self._place

    @property
    def seen(self) -> LevelSeen | None:
        """Both nodes' hashes or keys at the current position, or None until they are fetched."""
        position = self.place
        return self._seen if self._seen is not None and self._seen.place == position else None

    def _go(self, place: TreePosition) -> None:
        self._place = place
        self.host.look_now()

    def lookup(self, view: ClusterView) -> Lookup | None:
        """Fetch the current position periodically, or right away if it may have changed."""
        position = self.place
        if position is None:
            return None
        key_counts = [view.nodes[name].said.keys for name in position.pair if name in view.nodes]
        fingerprint = (position, *key_counts, latest_comparison(view, position.pair))
        if not self.is_due(fingerprint, view.at_ms, AGAIN_AFTER_MS):
            return None
        return lambda reader: with_leaf(reader.merkle_level(position), reader.merkle_level)

    def take(self, answer: object) -> None:
        """Display the result, unless the user has moved to another position."""
        assert isinstance(answer, LevelSeen)
        if answer.place == self._place and answer != self._seen:
            self._seen = answer
            self.revision += 1

    def forget(self) -> None:
        self._place = self._seen = None
        self.look_again()

    def explanations(self, scene: Scene) -> Iterator[Explanation | None]:
        """Explain first how the selected pair finds differing keys."""
        if self.pair is not None and scene.view.ring is not None:
            repair = last_repairs(scene.view.events).get(self.pair)
            yield explain_comparison(self.pair, scene.view.ring, self.seen, repair)
        yield from super().explanations(scene)

    def action_descend(self) -> None:
        """Focus the tree, or descend into the child under the cursor."""
        tree = self.query_one("#tree", FixedTable)
        position = self.place
        if position is None:
            return
        if not tree.has_focus:
            tree.focus()
            return
        below = position.entered(int(tree.cursor_key)) if tree.cursor_key.isdecimal() else None
        if below is not None:
            self._go(below)

    def action_ascend(self) -> None:
        """Go up one level, or return to the list of pairs from the root."""
        position = self.place
        above = None if position is None else position.left()
        if position is None or above is None:
            self.table.focus()
            return
        self._go(above)
        self.query_one("#tree", FixedTable).move_to(
            str(position.parent)
        )  # select the previous subtree

    def step_back(self) -> bool:
        """Go up one level, unless the root is shown."""
        is_below = self.place is not None and self.place.left() is not None
        if is_below:
            self.action_ascend()
        return is_below

    # ------------------------------------------------------------ actions

    def action_compare(self) -> None:
        """Compare the pair's Merkle trees without repairing them."""
        if self.pair is not None:
            self.host.act("merkle", *self.pair)

    def action_repair(self) -> None:
        """Repair the pair's first node against all of its peers."""
        if self.pair is not None:
            self.host.act("repair", self.pair[0])

    # ------------------------------------------------------------ display

    def paint(self, scene: Scene) -> None:
        shared = {} if scene.view.ring is None else shared_partitions(scene.view.ring)
        repairs = last_repairs(scene.view.events)
        rows = [
            pair_row(scene, pair, shared.get(pair, 0), repairs.get(pair))
            for pair in self._pairs(scene, shared)
            if scene.matches(*pair)
        ]
        self.table.show(PAIR_COLUMNS, rows, scene.why_empty("no node pairs to compare"))
        diff = self.seen
        self.query_one("#tree-path", TextPane).show(*self._path_lines(scene, diff))
        tree = self.query_one("#tree", FixedTable)
        tree.show(_tree_columns(self.place), [] if diff is None else _tree_rows(diff))

    def _pairs(self, scene: Scene, shared: Mapping[Pair, int]) -> list[Pair]:
        """Return the pairs that share ranges, listing those with differences first."""
        pairs = [
            pair
            for pair in combinations(scene.view.nodes, 2)
            if shared.get(pair) or latest_comparison(scene.view, pair) is not None
        ]
        return sorted(pairs, key=lambda pair: not differs(latest_comparison(scene.view, pair)))

    def _path_lines(self, scene: Scene, seen: LevelSeen | None) -> list[Text]:
        """Return the path from the root, and a strip that marks the children that differ."""
        position = self.place
        if position is None:
            return []
        arrow = f" {ARROW} "
        text, below = Text(), Text()
        text.append(f"{position.pair[0]} and {position.pair[1]}: ", DIM)
        text.append(arrow.join(position.path), "bold")
        if seen is None:
            is_replay = scene.kind is FeedKind.REPLAY
            below.append("Merkle trees are not recorded" if is_replay else "loading...", DIM)
        elif seen.problem:
            below.append(seen.problem, WARN)
        else:
            listed = len(seen.children) + len(seen.keys)
            style = WARN if seen.differing else OK
            text.append(f"  {seen.differing} of {listed} differ", style)
            for child in seen.children[: self.app.size.width]:
                below.append(EMPTY if child.is_equal else FULL, DIM if child.is_equal else BAD)
        return [text, below]


def _tree_columns(place: TreePosition | None) -> tuple[Column, ...]:
    name_title, value_title, max_width = "SUBTREE", "HASH", 0
    if place is not None and place.level is Level.KEYS:
        name_title, value_title, max_width = "KEY", "CLOCK", REST
    nodes = ("", "") if place is None else place.pair
    node_columns = (Column(f"{value_title} ON {node}", 16, most=max_width) for node in nodes)
    return (Column(name_title, 24), Column("STATE", 8), *node_columns)


def _tree_rows(seen: LevelSeen) -> list[Row]:
    if seen.place.level is Level.KEYS:
        return [_key_row(key) for key in seen.keys]
    return [_child_row(seen.place.level, child) for child in seen.children]


def _child_row(level: Level, child: Child) -> Row:
    first, second = (digits[:_DIGITS_SHOWN] for digits in child.hashes)
    equal = "" if not child.is_equal else "empty" if child.is_empty else "equal"
    name = child_name(level, child.number)
    return _row(str(child.number), name, equal, Cell(first), Cell(second, BAD))


def _key_row(seen: KeySeen) -> Row:
    clocks = (Cell("missing", BAD) if clock is None else Cell(clock) for clock in seen.clocks)
    return _row(f"key {seen.key}", seen.key, "equal" if seen.is_equal else "", *clocks)


def _row(key: str, name: str, equal: str, *cells: Cell) -> Row:
    """Build a row with a cell per node. A non-empty `equal_label` dims the row and is its state."""
    if equal:
        return Row(
            key, tuple(Cell(text, DIM) for text in (name, equal, *(cell.text for cell in cells)))
        )
    return Row(key, (Cell(name, "bold"), Cell("differs", WARN), *cells))
