"""The dialog for planning a network partition and previewing each side's availability.

    GROUP (0: bridge)     LINKS (row to column; space toggles)
                          n1   n2   n3
    n1       .  1  .      -    .    ╳
    n2       .  1  .      .    -    ╳
    n3       .  .  2      ╳    ╳    -

The preview below the grid is recomputed after every key press from the cluster's current state,
including nodes that are down and links that are already cut.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import ClassVar

from rich.style import Style
from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Vertical, VerticalScroll
from textual.events import Click
from textual.geometry import Region
from textual.reactive import reactive
from textual.widget import Widget

from kvctl.analysis.availability import describe_side, predict_availability
from kvctl.analysis.cluster_view.connectivity import cut_links
from kvctl.analysis.cluster_view.snapshot import ClusterView, Condition
from kvctl.dashboard.dialogs.active_faults import fault_lines
from kvctl.dashboard.dialogs.common import COMMAND_WIDTH
from kvctl.dashboard.model.partition_plan import GROUPS_MAX, PRESETS, connected_plan, suggested_plan
from kvctl.dashboard.screens import Dialog
from kvctl.dashboard.widgets import glyphs
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.schemas.faults import SideOutlook
from kvctl.text.plural import pluralize
from kvctl.text.width import fit_to_width, stabilize_width
from kvctl.text.wrap import wrap_command

SIDES_SHOWN_MAX = 8
CUT = glyphs.condition_symbol(Condition.CUT)
ALREADY_CUT = "#"
HEADER_HEIGHT = 2
NAME_WIDTH, GROUP_WIDTH, LINK_WIDTH_MAX = 8, 3, 5
GROUP_COLUMN = -1
"""The cursor's column when it is on a node's group rather than on a link."""


class PlanPane(Widget, can_focus=True):
    """A grid with one row per node, showing its group and its outgoing links."""

    DEFAULT_CSS = "PlanPane { height: auto; }"
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("up,k", "step(-1)", "up", show=False),
        Binding("down,j", "step(1)", "down", show=False),
        Binding("left", "across(-1)", "previous group or link", show=False),
        Binding("right", "across(1)", "next group or link", show=False),
        Binding("tab,shift+tab", "turn_to_others", "switch between groups and links", show=False),
        Binding("space", "cut", "cut or restore a link", show=False),
        *(Binding(str(n), f"group({n})", f"group {n}", show=False) for n in range(GROUPS_MAX + 1)),
    ]
    plan = reactive(connected_plan(()), layout=True)
    row, column = reactive(0), reactive(GROUP_COLUMN)
    active_cuts = reactive(frozenset[tuple[str, str]]())
    """The links that are already cut by a fault."""

    @property
    def node(self) -> str:
        """The node under the cursor."""
        return self.plan.names[self.row]

    @property
    def _groups(self) -> range:
        """The groups that have a column, starting with the bridge."""
        return range(min(GROUPS_MAX, max([2, *self.plan.groups.values()])) + 1)

    @property
    def _links_x(self) -> int:
        """The x offset of the first link column."""
        return NAME_WIDTH + GROUP_WIDTH * len(self._groups) + 1

    @property
    def _link_width(self) -> int:
        room = (self.size.width - self._links_x) // max(1, len(self.plan.groups))
        return min(LINK_WIDTH_MAX, max(1, room))

    def render(self) -> Text:
        """Draw the grid, underlining the links that were toggled individually."""
        names, width = self.plan.names, self._link_width
        text = Text(
            f"{'GROUP (0: bridge)':<{self._links_x}}LINKS (row to column; space toggles)", DIM
        )
        text.append("\n" + " " * self._links_x)
        for heading in glyphs.column_headings(names, max(1, width - 1)):
            text.append(fit_to_width(stabilize_width(heading), max(1, width - 1)).ljust(width))
        for row, (sender, group) in enumerate(self.plan.groups.items()):
            cursor = self.column if row == self.row and self.has_focus else None
            name = fit_to_width(stabilize_width(sender), NAME_WIDTH)
            text.append("\n").append(name, Style(reverse=cursor == GROUP_COLUMN))
            for candidate in self._groups:
                is_member = candidate == group
                color = f"bold {glyphs.MARK}" if is_member else DIM
                text.append(f" {candidate if is_member else '.'} ", color)
            text.append(" ")
            for column, receiver in enumerate(names):
                link = (sender, receiver)
                is_cut = row != column and self.plan.cuts(link)
                style = Style.parse(f"bold {BAD}" if is_cut else DIM)
                mark = "-" if row == column else CUT if is_cut else "."
                if link in self.active_cuts:
                    mark, style = ALREADY_CUT, Style.parse(f"bold {WARN}")
                style += Style(underline=link in self.plan.toggled, reverse=column == cursor)
                text.append(mark, style)
                text.append(" " * (width - 1))
        return text

    def action_step(self, by: int) -> None:
        """Move the cursor vertically, and scroll its row into view."""
        self.row = (self.row + by) % len(self.plan.groups)
        self._scroll_to_cursor()

    def on_resize(self) -> None:
        """Show the cursor's row, which can be out of view when the dialog opens."""
        self.call_after_refresh(self._scroll_to_cursor)

    def _scroll_to_cursor(self) -> None:
        pane = self.parent
        if not isinstance(pane, VerticalScroll):
            return  # the dialog has closed
        region = Region(0, self.row + HEADER_HEIGHT, 1, 1).translate(self.virtual_region.offset)
        pane.scroll_to_region(region, animate=False, x_axis=False)

    def action_across(self, by: int) -> None:
        """Handle a left or right key.

        In the group columns, move the node to the adjacent group. In the link columns, move the
        cursor to the adjacent link.
        """
        if self.column == GROUP_COLUMN:
            self.plan = self.plan.with_group_shifted(self.node, by)
        else:
            self.column = (self.column + by) % len(self.plan.groups)

    def action_turn_to_others(self) -> None:
        """Switch the cursor between the groups and the links."""
        self.column = 1 % len(self.plan.groups) if self.column == GROUP_COLUMN else GROUP_COLUMN

    def action_group(self, group: int) -> None:
        self.plan = self.plan.with_group(self.node, group)

    def action_cut(self) -> None:
        """Toggle the link under the cursor."""
        if self.column not in (GROUP_COLUMN, self.row):
            self.plan = self.plan.with_link_toggled((self.node, self.plan.names[self.column]))

    def on_click(self, event: Click) -> None:
        """Move the node to the clicked group, or toggle the clicked link."""
        row, group = event.y - HEADER_HEIGHT, (event.x - NAME_WIDTH) // GROUP_WIDTH
        column = (event.x - self._links_x) // self._link_width
        if not (0 <= row < len(self.plan.groups) and column < len(self.plan.groups)):
            return
        self.row, self.column = row, max(GROUP_COLUMN, column)
        if column >= 0:
            self.action_cut()
        elif group in self._groups:
            self.action_group(group)


class PartitionDialog(Dialog[Sequence[str]]):
    """The partition planner. Its result is the command to run, or () if it was canceled."""

    DEFAULT_CSS = """
    PartitionDialog > Vertical {
        width: 78; max-width: 100%; max-height: 100%; border: solid $warning;
    }
    PartitionDialog #planning { height: auto; max-height: 55vh; }
    PartitionDialog #preview { height: auto; margin-top: 1; }
    PartitionDialog.-low #title { display: none; }
    PartitionDialog.-low #planning { max-height: 3; }
    PartitionDialog.-low #preview { max-height: 4; margin-top: 0; }
    PartitionDialog.-low #dialog-keys { height: 1; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape", "dismiss(())", "cancel"),
        Binding("enter", "cut", "cut"),
        *(Binding(name[0], f"preset('{name}')", name) for name in PRESETS),
    ]

    def __init__(
        self, view: Callable[[], ClusterView], node: str = "", *, cluster: str = ""
    ) -> None:
        """Create the dialog with the cursor on `node`. It suggests a split unless links are cut.

        `view` returns the cluster's current state. `cluster` is the cluster name to show in the
        command, or "".
        """
        super().__init__()
        self._view = view
        self._cluster = cluster
        names = tuple(view().nodes)
        self.pane = PlanPane()
        plan = suggested_plan(names, view().data_centers)
        self.pane.set_reactive(PlanPane.plan, connected_plan(names) if cut_links(view()) else plan)
        self.pane.set_reactive(PlanPane.row, names.index(node) if node in names else 0)

    def compose(self) -> ComposeResult:
        with Vertical():
            yield WrappedText(
                "Partition the network: press 0-9 to assign the selected node to a group",
                id="title",
            )
            with VerticalScroll(id="planning", can_focus=False):
                yield self.pane
            yield WrappedText(id="preview")
            yield WrappedText(
                key_hints(
                    ("enter", "apply"),
                    ("escape", "cancel"),
                    ("tab", "groups/links"),
                ),
                key_hints(*((name[0], name) for name in PRESETS)),
                id="dialog-keys",
            )

    def on_mount(self) -> None:
        self.pane.focus()
        self.watch(self.pane, "plan", self.update_content)

    def action_preset(self, name: str) -> None:
        """Apply a preset, using the node under the cursor if the preset needs one."""
        self.pane.plan = PRESETS[name](self.pane.plan.names, self.pane.node, Random())

    def action_cut(self) -> None:
        """Close the dialog with the plan's command, unless the plan cuts no links."""
        if self.pane.plan.links():
            self.dismiss(self.pane.plan.command())
        else:
            self.notify("nothing to apply; split the nodes into groups or select links to cut")

    # ------------------------------------------------------------ preview

    def update_content(self) -> None:
        """Recompute the preview from the plan and the cluster's current state."""
        view = self._view()
        self.pane.active_cuts = cut_links(view)
        cuts = (fault for fault in view.faults.values() if fault.cuts and fault.node_links)
        active = fault_lines(cuts, f"{ALREADY_CUT} active:")
        self.query_one("#preview", WrappedText).show(*active, *self._preview_lines(view))

    def _preview_lines(self, view: ClusterView) -> list[Text]:
        outlook = predict_availability(view, cut=self.pane.plan.links())
        if outlook is None:
            return [Text("waiting for the ring topology", DIM)]
        command = wrap_command(self.pane.plan.command(), self._cluster, width=COMMAND_WIDTH)
        quorum = view.quorum
        text = Text(f"N={quorum.n} R={quorum.r} W={quorum.w} {quorum.mode}: ", DIM)
        text.append(f"{outlook.full} ranges ok, ", OK if outlook.full else DIM)
        text.append(f"{outlook.degraded} degraded, ", WARN if outlook.degraded else DIM)
        text.append(f"{outlook.no_write} with no write quorum", BAD if outlook.no_write else DIM)
        placeholder = "no additional links would be cut" if view.faults else "no links would be cut"
        lines = [Text(row, "bold") for row in command or [placeholder]]
        lines.append(text)
        for side in outlook.sides[:SIDES_SHOWN_MAX]:
            lines.append(Text(describe_side(side), _side_style(side)))
        if len(outlook.sides) > SIDES_SHOWN_MAX:
            lines.append(
                Text(f"and {pluralize(len(outlook.sides) - SIDES_SHOWN_MAX, 'more group')}", DIM)
            )
        if not outlook.sides:
            lines.append(Text("no nodes are responding", BAD))
        return lines


def _side_style(side: SideOutlook) -> str:
    if side.no_writes or side.no_reads:
        return BAD
    return WARN if side.writes_degraded or side.reads_stand_ins else OK
