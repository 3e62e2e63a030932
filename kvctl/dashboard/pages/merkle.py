"""The Merkle page, which shows which pairs of nodes are in sync and draws their Merkle trees."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from rich.text import Text
from textual.actions import SkipAction
from textual.app import ComposeResult

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.merkle.merkle_diff import Pair, TreeComparison
from kvctl.dashboard.actions.sample_keys import add_sample_keys, has_few_keys
from kvctl.dashboard.model.explanations import Explanation, explain_comparison
from kvctl.dashboard.model.outages import is_down
from kvctl.dashboard.model.polled_roots import equal_pairs, is_known_empty
from kvctl.dashboard.model.repairs import as_of_comparison, current_repairs
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.convergence_text import convergence_lines, repair_remedy, with_remedy
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.glyphs import DIM, WARN
from kvctl.dashboard.widgets.key_hints import Key, cluster_key, link_advice
from kvctl.dashboard.widgets.pair_rows import (
    PAIR_COLUMNS,
    last_repairs,
    needs_attention,
    pair_rows,
    repair_activity,
)
from kvctl.dashboard.widgets.repair_bar import repair_line
from kvctl.dashboard.widgets.sorted_table import SortedTable
from kvctl.dashboard.widgets.tree_browser import TreeBrowser
from kvctl.dashboard.widgets.wrapped_text import TextPane, escape_line
from kvctl.engine.repair_progress import RepairProgress
from kvctl_node.errors import StoreError

REPAIRS_SHOWN_MAX = 4
SHORT_HEIGHT = 16
"""The page height up to which only the selected pair is listed, to leave room for its tree."""
SAMPLES_OFFER = "few keys; press e to add 100 sample keys"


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
            "start/repair",
            "start_or_repair",
            "Start the selected node if it is down. Otherwise run a repair, as F does.",
        ),
        cluster_key(
            "e", "sample keys", "add_samples", "Add 100 sample keys, so that the trees branch."
        ),
    )
    SCOPED_CSS = False
    DEFAULT_CSS = """
    MerklePage #repairs { height: auto; }
    MerklePage #pairs { height: auto; max-height: 42%; }
    .-narrow MerklePage #pairs { max-height: 30%; }
    MerklePage.-short #pairs { max-height: 3; }
    .-wide MerklePage.-short #pairs, .-vast MerklePage.-short #pairs { max-height: 4; }
    MerklePage #comparison { height: 1fr; }
    MerklePage #comparison:focus-within { border-title-color: $text; }
    MerklePage #tree { height: auto; }
    MerklePage #leaf-keys { height: 1fr; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._trees = TreeBrowser(lambda: self.pair, self._on_select, id="comparison")
        self._last_context: RenderContext | None = None
        self._repairs: list[RepairProgress] = []
        self._follows_repair = True
        """False once the user has picked a pair during this visit to the page."""

    def compose(self) -> ComposeResult:
        yield TextPane(id="repairs")
        yield panel("node pairs", SortedTable(id="pairs"))
        yield panel("Merkle tree", self._trees)

    @property
    def pair(self) -> Pair | None:
        """The pair under the cursor."""
        first, _, second = self.table.cursor_key.partition(" ")
        return (first, second) if second else None

    @property
    def offered_keys(self) -> tuple[Key, ...]:
        """All keys but two, which the footer and the page offer when they are needed."""
        return tuple(key for key in self.KEYS if key.name not in ("R", "e"))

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

    def _follow_repair(self, context: RenderContext) -> None:
        """Move to the pair with the most repair activity, or else to one with something to show.

        The current pair wins a tie, followed by those of the selected node.
        """
        view, current, selected = context.view, self.pair, self.selected_node

        def interest(pair: Pair) -> tuple[bool, ...]:
            has_content = not is_known_empty(view, pair) or needs_attention(context, pair)
            return (*repair_activity(view, pair), has_content, pair == current, selected in pair)

        if current is not None and self._follows_repair and self.screen.focused is self.table:
            busiest = max((row.key.partition(" ")[::2] for row in self.table.rows), key=interest)
            if busiest != self.pair:
                self.table.move_to(" ".join(busiest))

    # ------------------------------------------------------------ lookups

    def _on_select(self) -> None:
        self.revision += 1
        self.host.request_lookup()

    def lookup(self, view: ClusterView) -> Lookup | None:
        """Fetch the roots and the selected path again after each poll and each cursor move."""
        if (target := self._trees.request(view)) is None:
            return None
        return lambda reader: reader.merkle_trees(target, serving_nodes(view))

    def receive_lookup(self, result: object) -> None:
        assert isinstance(result, TreeComparison)
        self._trees.receive(result)
        self.revision += 1

    def on_lookup_failed(self, error: StoreError) -> None:
        self._trees.fail(error.message)
        self.revision += 1

    def reset_lookups(self) -> None:
        self._trees.reset()

    def explanations(self, context: RenderContext) -> Iterator[Explanation | None]:
        """Explain first how the selected pair finds differing keys."""
        if self.pair is not None and context.view.ring is not None:
            repair = last_repairs(context.view.events).get(self.pair)
            yield explain_comparison(self.pair, context.view.ring, self._trees.levels, repair)
        yield from super().explanations(context)

    # ------------------------------------------------------------ actions

    def action_descend(self) -> None:
        self._trees.descend()

    def action_ascend(self) -> None:
        self._trees.ascend()

    def step_back(self) -> bool:
        return self._trees.step_back()

    def action_next_difference(self) -> None:
        if self.host.narration is not None:
            raise SkipAction  # The same key continues the demo.
        if not self._trees.select_next_difference():
            self.show_message("no differences to select")

    def action_compare(self) -> None:
        """Compare the pair's Merkle trees without repairing them."""
        if self.pair is not None:
            self.host.submit_command("merkle", *self.pair)

    def action_repair(self) -> None:
        """Repair the pair's selected node against all of its peers."""
        if self.pair is not None:
            self.host.submit_command("repair", self.cursor_node)

    def action_add_samples(self) -> None:
        if self.host.can_start_traffic:
            self.host.submit_action(add_sample_keys())
        else:
            self.show_message("sample keys need a real cluster that the dashboard may change")

    def action_start_or_repair(self) -> None:
        """Repair the selected node, or leave the key to the application if the node is down."""
        if is_down(self.host.view, self.selected_node):
            raise SkipAction
        self.action_repair()

    # ------------------------------------------------------------ display

    def paint(self, context: RenderContext) -> None:
        """Paint the page with the progress of the moment at which the trees were fetched."""
        self._last_context = context
        self.set_class(0 < self.size.height <= SHORT_HEIGHT, "-short")
        if (repairs := current_repairs(context.view)) != self._repairs:
            self._repairs = repairs  # Lookups slow down under load, but must keep up with these.
            self.host.request_lookup()
        comparison = self._trees.fresh_comparison(context)
        context = replace(context, view=as_of_comparison(context.view, comparison))
        self._paint_repairs(context)
        polled = dict.fromkeys(equal_pairs(context.view), True)
        rows = pair_rows(context, {**polled, **comparison.roots_match})
        self.table.show(PAIR_COLUMNS, rows, context.empty_message("no node pairs to compare"))
        self._follow_repair(context)
        remedy = repair_remedy(context, self.cursor_node)
        room = self.app.size.width - len("╭─ node pairs:  ─╮")
        state = with_remedy(convergence_lines(context), remedy, room)
        self.table.border_title = escape_line(Text.assemble("node pairs: ", state))
        self._trees.paint(context)

    def _paint_repairs(self, context: RenderContext) -> None:
        """Show the running repairs, or else the latest one, and offer keys if there are few."""
        pane, repairs = self.query_one("#repairs", TextPane), current_repairs(context.view)
        lines = [repair_line(repair, context.now_ms, self.size.width) for repair in repairs]
        if len(lines) > REPAIRS_SHOWN_MAX:
            hidden = len(lines) - REPAIRS_SHOWN_MAX + 1
            lines[-hidden:] = [Text(f"and {hidden} more repairs", DIM)]
        is_idle = not any(repair.is_active for repair in repairs)
        if is_idle and self.host.can_start_traffic and has_few_keys(context.view):
            lines.append(link_advice(SAMPLES_OFFER, WARN))
        pane.display = bool(lines)
        pane.show(*lines, layout=len(lines) != pane.size.height)
