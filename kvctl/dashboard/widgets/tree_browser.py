"""The Merkle trees of one pair of nodes, with a selection that the user moves through them."""

from collections.abc import Callable
from typing import ClassVar, cast

from rich.text import Text
from textual.binding import Binding, BindingType
from textual.containers import Vertical
from textual.widget import Widget

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.merkle.merkle_diff import (
    LevelDiff,
    Pair,
    TreeComparison,
    TreeLevel,
    TreePosition,
)
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets import merkle_tree
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.glyphs import DIM, WARN
from kvctl.dashboard.widgets.node_rows import format_age
from kvctl.dashboard.widgets.pair_rows import (
    exchange_summary,
    latest_exchange,
    outage_lines,
    running_level,
    with_last_difference,
)
from kvctl.dashboard.widgets.wrapped_text import TextPane, escape_line, last_size

FRESH_MS = 6000
"""How long fetched hashes count as current. They are normally fetched every second or two."""
KEY_ROWS_RESERVED = 3
"""The number of differing keys that take precedence over the tree's branches and notes."""


class TreePane(TextPane, can_focus=True):
    """The drawing of the tree, in which the arrow keys move the selection."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("left,h", "move('left')", show=False),
        Binding("right,l", "move('right')", show=False),
        Binding("down,j", "move('down')", show=False),
        Binding("up,k", "move('up')", show=False),
    ]

    def action_move(self, direction: str) -> None:
        browser = self.query_ancestor(TreeBrowser)
        if direction in ("left", "right"):
            browser.select_sibling(1 if direction == "right" else -1)
        elif direction == "down":
            browser.descend()
        else:
            browser.ascend()


class TreeBrowser(Vertical):
    """The tree and the selected leaf's keys. The page fetches the hashes for `request`."""

    def __init__(
        self, pair: Callable[[], Pair | None], on_select: Callable[[], None], *, id: str
    ) -> None:
        super().__init__(TreePane(id="tree"), FixedTable(id="leaf-keys"), id=id)
        self._pair, self._on_select = pair, on_select
        self._target: TreePosition | None = None
        self._comparison = TreeComparison()
        self._compared_ms = 0
        """The time of the view for which `_comparison` was requested."""
        self._requested: tuple[ClusterView, TreePosition] | None = None
        self._shows_past = False
        """Whether the last paint was of a past moment, to which the hashes do not apply."""

    @property
    def target(self) -> TreePosition | None:
        """The position inside the selected subtree, which is the root when the pair changes.

        Below the target, the tree is expanded along the first difference.
        """
        if (pair := self._pair()) is None:
            return None
        if self._target is None or self._target.pair != pair:
            self._select(TreePosition(pair, TreeLevel.GROUPS))
        return self._target

    @property
    def levels(self) -> tuple[LevelDiff, ...]:
        """The fetched levels, up to the first one that is not on the path through the target."""
        target, levels = self.target, self._comparison.levels
        if target is None or self._shows_past:
            return ()
        for index, (diff, position) in enumerate(zip(levels, target.lineage, strict=False)):
            if diff.position != position:
                return levels[:index]
        return levels

    def _select(self, target: TreePosition) -> None:
        self._target = target
        self._on_select()

    def request(self, view: ClusterView) -> TreePosition | None:
        """Return the position to fetch, or None if neither it nor the view has changed."""
        target = self.target
        if target is None:
            return None
        if self._requested is not None:
            previous_view, previous_target = self._requested
            if previous_view is view and previous_target == target:
                return None
        self._requested = (view, target)
        return target

    def receive(self, result: TreeComparison) -> None:
        if self._requested is None:
            return
        view, requested = self._requested
        self._comparison, self._compared_ms = result, view.at_ms
        if requested == self._target and len(result.levels) > requested.level:
            # The target differs only if a topology change has removed it from the tree.
            self._target = result.levels[requested.level].position

    def fail(self, problem: str) -> None:
        """Show why the request failed in place of the tree."""
        if self._requested is not None:
            root = TreePosition(self._requested[1].pair)
            self.receive(TreeComparison((LevelDiff(root, problem=problem),)))

    def reset(self) -> None:
        self._target = self._requested = None
        self._comparison = TreeComparison()

    def fresh_comparison(self, context: RenderContext) -> TreeComparison:
        """Return the latest comparison, or an empty one if it is not of the moment on display."""
        is_fresh = context.view.at_ms - self._compared_ms <= FRESH_MS
        return self._comparison if is_fresh and context.kind is FeedKind.LIVE else TreeComparison()

    def _neighbor(self, selector: str) -> Widget:
        """Return a widget of this page, which includes the list of pairs."""
        return cast("Widget", self.parent).query_one(selector)

    def _focus(self, selector: str) -> None:
        """Move the focus immediately, because already queued keys are meant for the new widget."""
        self.screen.set_focus(self._neighbor(selector))

    def _has_focus(self, selector: str) -> bool:
        return self.screen.focused is self._neighbor(selector)

    def descend(self) -> None:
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

    def ascend(self) -> None:
        """Reverse `descend`."""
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
            self.ascend()
        return is_below

    def select_sibling(self, by: int, *, must_differ: bool = False) -> None:
        """Select the next (1) or previous (-1) subtree with the same parent, wrapping around."""
        target, levels = self.target, self.levels
        if target is None or len(levels) < target.level:
            return
        siblings = levels[target.level - 1].children[::by]
        numbers = [child.number for child in siblings if not (must_differ and child.is_equal)]
        if not numbers:
            return
        if by > 0:
            following = [number for number in numbers if number > target.parent]
        else:
            following = [number for number in numbers if number < target.parent]
        chosen = following[0] if following else numbers[0]
        self._select(target._replace(parent=chosen))

    def select_next_difference(self) -> bool:
        """Select the next differing subtree on this level. Return False if the trees do not differ.

        If the root is selected, descend to the first differing group instead.
        """
        if self.target is None or not self.levels or not self.levels[0].differing:
            return False
        self._focus("#tree")
        if self.target.level is TreeLevel.GROUPS:
            self.descend()
        else:
            self.select_sibling(1, must_differ=True)
        return True

    def paint(self, context: RenderContext) -> None:
        self._shows_past = context.kind is FeedKind.REPLAY
        age_ms = context.view.at_ms - self._compared_ms
        roots_match = self.fresh_comparison(context).roots_match
        target, tree = self.target, self.query_one(TreePane)
        is_offline = target is not None and not context.offline.isdisjoint(target.pair)
        levels = () if is_offline else self.levels
        title = Text("Merkle tree")
        lines = []
        if target is not None:
            title = Text(f"Merkle trees of {target.pair[0]} and {target.pair[1]}")
            summary = exchange_summary(context, target.pair, roots_match.get(target.pair))
            lines = with_last_difference(summary, context, target.pair, tree.size.width)
            if is_offline:
                lines += outage_lines(context, target.pair)
            else:
                lines = self._tree_lines(context, target, lines, tree.size.width)
        if levels and age_ms > FRESH_MS:
            title.append(f"  fetched {format_age(age_ms)} ago", f"bold {WARN}")
        elif levels and levels[0].children:
            title += Text("  ") + merkle_tree.legend()
        self.border_title = escape_line(title)
        tree.show(*lines, layout=len(lines) != tree.size.height)

        keys = self.query_one("#leaf-keys", FixedTable)
        if levels and levels[-1].position.level is TreeLevel.KEYS:
            key_rows = [merkle_tree.key_row(key) for key in levels[-1].keys]
            keys.show(merkle_tree.key_columns(levels[-1].position.pair), key_rows, "no keys")
        else:
            keys.show((), ())

    def _tree_lines(
        self, context: RenderContext, target: TreePosition, summary: list[Text], width: int
    ) -> list[Text]:
        """Return the summary, the tree and the selected subtree's hashes, leaving room for keys.

        In a short pane, the notes around the tree give way before its branches do.
        """
        levels = self.levels
        if not levels:
            reason = context.no_history("Merkle trees", "recordings do not include Merkle trees")
            return [*summary, Text(reason if self._shows_past else "loading...", DIM)]
        path = [*target.lineage, *(diff.position for diff in levels[target.level + 1 :])]
        expanded = [position.parent for position in path[1:]]
        marks = merkle_tree.TreeMarks(
            TreeLevel(target.level - 1) if self._has_focus("#tree") else None,
            running_level(latest_exchange(context.view, target.pair)),
        )
        last = levels[-1]
        problems = [Text(last.problem, WARN)] if last.problem else []
        key_lines = 1 + min(max(1, last.differing), KEY_ROWS_RESERVED) if last.keys else 0
        height = last_size(self).height - key_lines - len(problems)
        tree = merkle_tree.tree_lines(levels, expanded, marks, width, height)
        above: list[Text] = []
        below: list[Text] = []
        if (ranges := self._comparison.ranges) and merkle_tree.has_notes(width):
            above.append(merkle_tree.convergence_line(ranges, width))
        if levels[0].children and not merkle_tree.has_notes(width):
            # Name the subtree under the cursor, or else the leaf whose keys are listed.
            index = min(len(levels), len(expanded)) - 1
            if marks.selected is not None:
                index = min(index, marks.selected)
            below.append(merkle_tree.selection_line(levels[index], expanded[index]))
        spare = max(0, height - len(tree))
        above = [*summary, *above][:spare]
        return [*above, *tree, *below[: spare - len(above)], *problems]
