"""The Merkle page, which shows which pairs of nodes are in sync and draws their Merkle trees."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import ClassVar

from rich.text import Text
from textual.actions import SkipAction
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Vertical

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.merkle_diff import LevelDiff, Pair, TreeComparison, TreeLevel, TreePosition
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.model.explanations import Explanation, explain_comparison
from kvctl.dashboard.model.outages import is_down
from kvctl.dashboard.model.repairs import current_repairs
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets import merkle_tree
from kvctl.dashboard.widgets.convergence_text import convergence_lines
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.glyphs import DIM, WARN
from kvctl.dashboard.widgets.key_hints import Key, cluster_key
from kvctl.dashboard.widgets.node_rows import format_age
from kvctl.dashboard.widgets.pair_rows import (
    PAIR_COLUMNS,
    exchange_summary,
    last_repairs,
    latest_exchange,
    needs_attention,
    outage_lines,
    pair_rows,
    repair_activity,
    running_level,
)
from kvctl.dashboard.widgets.repair_bar import repair_line
from kvctl.dashboard.widgets.sorted_table import SortedTable
from kvctl.dashboard.widgets.wrapped_text import TextPane, escape_line
from kvctl.engine.repair_progress import RepairProgress
from kvctl_node.errors import StoreError

FRESH_MS = 6000
"""How long fetched hashes count as current. They are normally fetched every second or two."""
REPAIRS_SHOWN_MAX = 4


class TreePane(TextPane, can_focus=True):
    """The drawing of the tree, in which the arrow keys move the selection."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("left,h", "move('left')", show=False),
        Binding("right,l", "move('right')", show=False),
        Binding("down,j", "move('down')", show=False),
        Binding("up,k", "move('up')", show=False),
    ]

    def action_move(self, direction: str) -> None:
        page = self.query_ancestor(MerklePage)
        if direction in ("left", "right"):
            page.select_sibling(1 if direction == "right" else -1)
        elif direction == "down":
            page.action_descend()
        else:
            page.action_ascend()


class MerklePage(Page):
    """The page that lists node pairs and compares the selected pair's Merkle trees."""

    NAME = "merkle"
    SUMMARY = "anti-entropy status and Merkle trees"
    KEYS = (
        cluster_key(
            "F",
            "repair",
            "repair",
            "Repair the selected node against all other replicas.",
        ),
        cluster_key(
            "m",
            "compare",
            "compare",
            "Compare the Merkle trees of the selected pair without repairing any data.",
        ),
        Key(
            "enter",
            "drill down",
            "descend",
            about="Drill down into the selected node pair or subtree.",
        ),
        Key("backspace", "go up", "ascend", about="Return to the parent subtree."),
        Key("left/right", "subtree", about="In the tree, select the previous or next subtree."),
        Key("n", "next diff", "next_difference", about="Select the next subtree that differs."),
        cluster_key(
            "R",
            "",
            "start_or_repair",
            "Start the selected node if it is down. Otherwise run a repair, as F does.",
        ),
    )
    SCOPED_CSS = False
    DEFAULT_CSS = """
    MerklePage #repairs { height: auto; }
    MerklePage #pairs { height: auto; max-height: 42%; }
    .-narrow MerklePage #pairs { max-height: 30%; }
    MerklePage #comparison { height: 1fr; }
    MerklePage #comparison:focus-within { border-title-color: $text; }
    MerklePage #tree { height: auto; }
    MerklePage #leaf-keys { height: 1fr; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._target: TreePosition | None = None
        self._comparison = TreeComparison()
        self._compared_ms = 0
        """The time of the view for which `_comparison` was requested."""
        self._requested: tuple[ClusterView, TreePosition] | None = None
        self._last_context: RenderContext | None = None
        self._repairs: list[RepairProgress] = []
        self._follows_repair = True
        """False once the user has picked a pair during this visit to the page."""

    def compose(self) -> ComposeResult:
        yield TextPane(id="repairs")
        yield panel("node pairs", SortedTable(id="pairs"))
        with panel("Merkle tree", Vertical(id="comparison")):
            yield TreePane(id="tree")
            yield FixedTable(id="leaf-keys")

    @property
    def pair(self) -> Pair | None:
        """The pair under the cursor."""
        first, _, second = self.table.cursor_key.partition(" ")
        return (first, second) if second else None

    def row_nodes(self, key: str) -> Sequence[str]:
        return key.split()

    def inherit_selection(self, name: str) -> None:
        """Open on a pair that needs attention, preferably one that includes the selected node."""
        super().inherit_selection(name)
        self._follows_repair = True
        context, table = self._last_context, self.table
        keys = (table.cursor_key, *(row.key for row in table.rows))
        pairs = [key.partition(" ")[::2] for key in keys if key]
        if context and (urgent := [pair for pair in pairs if needs_attention(context, pair)]):
            table.move_to(" ".join(min(urgent, key=lambda pair: name not in pair)))

    def show_pair(self, first: str, second: str) -> None:
        pair = [name for name in self.host.view.nodes if name in (first, second)]
        if self.selected_node not in pair:
            self.inherit_selection(first)
        self.table.move_to(" ".join(pair))
        self._follows_repair = False

    def select_cursor_node(self, table: FixedTable) -> None:
        super().select_cursor_node(table)
        self._follows_repair = False

    def _follow_repair(self, view: ClusterView) -> None:
        """Move to the pair with the most repair activity. The current pair wins a tie."""
        if self.pair is not None and self._follows_repair and self._has_focus("#pairs"):
            pairs = (row.key.partition(" ")[::2] for row in self.table.rows)
            busiest = max((self.pair, *pairs), key=lambda pair: repair_activity(view, pair))
            if busiest != self.pair:
                self.table.move_to(" ".join(busiest))

    # ------------------------------------------------------------ lookups

    @property
    def target(self) -> TreePosition | None:
        """The position inside the selected subtree, which is the root when the pair changes.

        Below the target, the tree is expanded along the first difference.
        """
        if self.pair is None:
            return None
        if self._target is None or self._target.pair != self.pair:
            self._select(TreePosition(self.pair, TreeLevel.GROUPS))
        return self._target

    @property
    def levels(self) -> tuple[LevelDiff, ...]:
        """The fetched levels, up to the first one that is not on the path through the target."""
        target, levels = self.target, self._comparison.levels
        if target is None:
            return ()
        for index, (diff, position) in enumerate(zip(levels, target.lineage, strict=False)):
            if diff.position != position:
                return levels[:index]
        return levels

    def _select(self, target: TreePosition) -> None:
        self._target = target
        self.revision += 1
        self.host.request_lookup()

    def lookup(self, view: ClusterView) -> Lookup | None:
        """Fetch the roots and the selected path again after each poll and each cursor move."""
        target, previous = self.target, self._requested
        if target is None or (previous and previous[0] is view and previous[1] == target):
            return None
        self._requested = (view, target)
        return lambda reader: reader.merkle_trees(target, serving_nodes(view))

    def receive_lookup(self, result: object) -> None:
        assert isinstance(result, TreeComparison)
        if self._requested is None:
            return
        view, requested = self._requested
        self._comparison, self._compared_ms = result, view.at_ms
        self.revision += 1
        if requested == self._target and len(result.levels) > requested.level:
            # The target differs only if a topology change has removed it from the tree.
            self._target = result.levels[requested.level].position

    def on_lookup_failed(self, error: StoreError) -> None:
        """Show the failure in place of the tree."""
        if self._requested is not None:
            root = TreePosition(self._requested[1].pair)
            self.receive_lookup(TreeComparison((LevelDiff(root, problem=error.message),)))

    def reset_lookups(self) -> None:
        self._target = self._requested = None
        self._comparison = TreeComparison()

    def explanations(self, context: RenderContext) -> Iterator[Explanation | None]:
        """Explain first how the selected pair finds differing keys."""
        if self.pair is not None and context.view.ring is not None:
            repair = last_repairs(context.view.events).get(self.pair)
            yield explain_comparison(self.pair, context.view.ring, self.levels, repair)
        yield from super().explanations(context)

    # ------------------------------------------------------------ tree navigation

    def _focus(self, selector: str) -> None:
        """Move the focus immediately, because already queued keys are meant for the new widget."""
        self.screen.set_focus(self.query_one(selector))

    def _has_focus(self, selector: str) -> bool:
        return self.screen.focused is self.query_one(selector)

    def action_descend(self) -> None:
        """Move from the list of pairs to the root, down one level, or from a leaf to its keys."""
        target, levels = self.target, self.levels
        if target is None:
            return
        if self._has_focus("#pairs"):
            self._focus("#tree")
        elif len(levels) > target.level + 1:
            self._select(levels[target.level + 1].position)
        elif target.level is TreeLevel.KEYS and levels and levels[-1].keys:
            self._focus("#leaf-keys")

    def action_ascend(self) -> None:
        """Reverse `action_descend`."""
        above = None if self.target is None else self.target.ascend()
        if self._has_focus("#leaf-keys"):
            self._focus("#tree")
        elif above is None or above.level is TreeLevel.ROOT:
            self._focus("#pairs")
        else:
            self._select(above)

    def step_back(self) -> bool:
        """Go up one level, unless the root is selected."""
        is_below = self.target is not None and self.target.level > TreeLevel.GROUPS
        if is_below:
            self.action_ascend()
        return is_below

    def select_sibling(self, by: int, *, must_differ: bool = False) -> None:
        """Select the next (1) or previous (-1) subtree with the same parent, wrapping around."""
        target, levels = self.target, self.levels
        if target is None or len(levels) < target.level:
            return
        siblings = levels[target.level - 1].children[::by]
        numbers = [child.number for child in siblings if not (must_differ and child.is_equal)]
        following = [number for number in numbers if (number - target.parent) * by > 0]
        if numbers:
            self._select(target._replace(parent=(following or numbers)[0]))

    def action_next_difference(self) -> None:
        """Select the next differing subtree on the selected level, or the first differing group."""
        if self.target is None or not self.levels or not self.levels[0].differing:
            self.show_message("no differences to select")
            return
        self._focus("#tree")
        if self.target.level is TreeLevel.GROUPS:
            self.action_descend()
        else:
            self.select_sibling(1, must_differ=True)

    # ------------------------------------------------------------ actions

    def action_compare(self) -> None:
        """Compare the pair's Merkle trees without repairing them."""
        if self.pair is not None:
            self.host.submit_command("merkle", *self.pair)

    def action_repair(self) -> None:
        """Repair the pair's selected node against all of its peers."""
        if self.pair is not None:
            self.host.submit_command("repair", self.cursor_node)

    def action_start_or_repair(self) -> None:
        """Repair the selected node, or leave the key to the application if the node is down."""
        if is_down(self.host.view, self.selected_node):
            raise SkipAction
        self.action_repair()

    # ------------------------------------------------------------ display

    def paint(self, context: RenderContext) -> None:
        self._last_context = context
        age_ms = context.view.at_ms - self._compared_ms
        roots_match = self._comparison.roots_match if age_ms <= FRESH_MS else {}
        self._paint_repairs(context)
        rows = pair_rows(context, roots_match)
        self.table.show(PAIR_COLUMNS, rows, context.empty_message("no node pairs to compare"))
        self._follow_repair(context.view)
        state = Text("; ").join(convergence_lines(context, self.cursor_node))
        self.table.border_title = escape_line(Text.assemble("node pairs: ", state))

        target, tree = self.target, self.query_one(TreePane)
        is_offline = target is not None and not context.offline.isdisjoint(target.pair)
        levels = () if is_offline else self.levels
        title = Text("Merkle tree")
        lines = []
        if target is not None:
            title = Text(f"Merkle trees of {target.pair[0]} and {target.pair[1]}")
            lines = [exchange_summary(context, target.pair, roots_match.get(target.pair))]
            if is_offline:
                lines += outage_lines(context, target.pair)
            else:
                lines += self._tree_lines(context, target, tree.size.width)
        if levels and age_ms > FRESH_MS:
            title.append(f"  stale: fetched {format_age(age_ms)} ago", f"bold {WARN}")
        elif levels and levels[0].children:
            title += Text("  ") + merkle_tree.legend()
        self.query_one("#comparison").border_title = escape_line(title)
        tree.show(*lines, layout=len(lines) != tree.size.height)

        keys = self.query_one("#leaf-keys", FixedTable)
        if levels and levels[-1].position.level is TreeLevel.KEYS:
            key_rows = [merkle_tree.key_row(key) for key in levels[-1].keys]
            keys.show(merkle_tree.key_columns(levels[-1].position.pair), key_rows, "no keys")
        else:
            keys.show((), ())

    def _paint_repairs(self, context: RenderContext) -> None:
        """Show the running repairs, or else the latest one."""
        pane, repairs = self.query_one("#repairs", TextPane), current_repairs(context.view)
        lines = [repair_line(repair, context.now_ms, self.size.width) for repair in repairs]
        if len(lines) > REPAIRS_SHOWN_MAX:
            hidden = len(lines) - REPAIRS_SHOWN_MAX + 1
            lines[-hidden:] = [Text(f"and {hidden} more repairs", DIM)]
        if repairs != self._repairs:  # Lookups slow down under load, but must keep up with these.
            self._repairs = repairs
            self.host.request_lookup()
        pane.display = bool(lines)
        pane.show(*lines, layout=len(lines) != pane.size.height)

    def _tree_lines(self, context: RenderContext, target: TreePosition, width: int) -> list[Text]:
        """Return the tree and the selected subtree's hashes, or the reason why they are missing."""
        levels = self.levels
        if not levels:
            is_replay = context.kind is FeedKind.REPLAY
            reason = "recordings do not include Merkle trees" if is_replay else "loading..."
            return [Text(reason, DIM)]
        path = [*target.lineage, *(diff.position for diff in levels[target.level + 1 :])]
        expanded = [position.parent for position in path[1:]]
        marks = merkle_tree.TreeMarks(
            TreeLevel(target.level - 1) if self._has_focus("#tree") else None,
            running_level(latest_exchange(context.view, target.pair)),
        )
        lines = merkle_tree.tree_lines(levels, expanded, marks, width)
        if (ranges := self._comparison.ranges) and merkle_tree.has_notes(width):
            lines.insert(0, merkle_tree.convergence_line(ranges, width))
        if levels[0].children and not merkle_tree.has_notes(width):
            # Name the subtree under the cursor, or else the leaf whose keys are listed.
            index = min(len(levels), len(expanded)) - 1
            if marks.selected is not None:
                index = min(index, marks.selected)
            lines.append(merkle_tree.selection_line(levels[index], expanded[index]))
        if levels[-1].problem:
            lines.append(Text(levels[-1].problem, WARN))
        return lines
