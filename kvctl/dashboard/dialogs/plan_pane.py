"""The editor of a partition plan, which shows the nodes by side, or a matrix of their links.

     Side A                 │ Side B                    sender   n1   n2   n3
    ────────────────────────┼────────────               n1       -    ╳    ╳
                            │ ● n1                      n2       ╳    -    .
     ● n2                   │                           n3       ╳    .    -
     ○ n3 down              │

A node keeps its row when it changes sides, so nothing else moves under the mouse pointer.
"""

from typing import ClassVar

from rich.style import Style
from rich.text import Text
from textual.binding import Binding, BindingType
from textual.containers import VerticalScroll
from textual.events import Click
from textual.geometry import Region
from textual.reactive import reactive
from textual.widget import Widget

from kvctl.dashboard.model.partition_plan import BRIDGE, GROUPS_MAX, connected_plan
from kvctl.dashboard.widgets import glyphs
from kvctl.dashboard.widgets.glyphs import BAD, DIM, LINE, SEPARATOR, WARN
from kvctl.dashboard.widgets.wrapped_text import TextPane
from kvctl.health.node_states import Condition
from kvctl.text.width import fit_to_width, stabilize_width

CUT = glyphs.condition_symbol(Condition.CUT)
ALREADY_CUT = "#"
HEADER_HEIGHT = 2
_DIVIDER = Text(SEPARATOR, DIM)
NAME_WIDTH, LINK_WIDTH_MAX = 9, 5
GROUP_COLUMN = -1
"""The cursor's column while the pane lists the sides rather than the links."""


class PlanPane(Widget, can_focus=True):
    """A pane with one row per node, which shows either its side or its outgoing links."""

    ALLOW_SELECT = False
    DEFAULT_CSS = "PlanPane { height: auto; text-wrap: nowrap; }"
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("up,k", "step(-1)", "up", show=False),
        Binding("down,j", "step(1)", "down", show=False),
        Binding("left", "across(-1)", "previous side or link", show=False),
        Binding("right", "across(1)", "next side or link", show=False),
        Binding("tab,shift+tab", "turn_to_others", "switch between sides and links", show=False),
        Binding("space", "toggle_item", "move a node, or cut or restore a link", show=False),
        *(Binding(str(n), f"group({n})", f"group {n}", show=False) for n in range(GROUPS_MAX + 1)),
    ]
    plan = reactive(connected_plan(()), layout=True)
    row, column = reactive(0), reactive(GROUP_COLUMN)
    active_cuts = reactive(frozenset[tuple[str, str]]())
    """The links that are already cut by a fault."""
    letters: reactive[dict[str, str]] = reactive({})
    """The side that each responding node would be on, if the plan leaves several sides."""
    outages: reactive[dict[str, Condition]] = reactive({})
    """The conditions of the nodes that are not responding."""

    def __init__(self) -> None:
        super().__init__()
        self.header = TextPane()
        """The column headings, which belong above the area in which this pane scrolls."""
        self.header.styles.height = HEADER_HEIGHT

    def on_mount(self) -> None:
        for name in ("plan", "column", "letters"):
            self.watch(self, name, self._show_header)

    @property
    def node(self) -> str:
        """The node under the cursor."""
        return self.plan.names[self.row]

    @property
    def shows_links(self) -> bool:
        return self.column != GROUP_COLUMN

    @property
    def _list_width(self) -> int:
        """The width of a group's list, including its separator."""
        return max(2, self.size.width // len(self.plan.listed_groups))

    @property
    def _link_width(self) -> int:
        room = (self.size.width - NAME_WIDTH) // max(1, len(self.plan.groups))
        return min(LINK_WIDTH_MAX, max(1, room))

    def render(self) -> Text:
        return self._link_matrix() if self.shows_links else self._side_lists()

    def _heading(self, group: int) -> tuple[str, str]:
        """Return the title and color of a list. It has a letter only if it would become a side."""
        members = self.plan.members(group)
        letters = {self.letters[name] for name in members if name in self.letters}
        if group == BRIDGE:
            return "Bridge to all", ""
        if len(letters) == 1:
            return f"Side {min(letters)}", glyphs.side_color(min(letters))
        if letters:  # Other faults split this group further.
            return f"Sides {', '.join(sorted(letters))}", ""
        return (f"Group {group}", "") if members else ("Other side (empty)", DIM)

    def _show_header(self) -> None:
        if self.shows_links:
            width = max(1, self._link_width - 1)
            names = "".join(
                fit_to_width(stabilize_width(name), width).ljust(self._link_width)
                for name in glyphs.column_headings(self.plan.names, width)
            )
            sender = Text.assemble(("sender".ljust(NAME_WIDTH), DIM), names)
            self.header.show(Text(" " * NAME_WIDTH + "receiver", DIM), sender)
            return
        groups, width = self.plan.listed_groups, self._list_width - 1
        titles = (
            Text(fit_to_width(f" {title}", width), f"bold {color}")
            for title, color in map(self._heading, groups)
        )
        self.header.show(_DIVIDER.join(titles), Text("┼".join([LINE * width] * len(groups)), DIM))

    def _side_lists(self) -> Text:
        groups, width = self.plan.listed_groups, self._list_width - 1
        colors = {group: self._heading(group)[1] for group in groups}
        lines = []
        for row, (name, assigned) in enumerate(self.plan.groups.items()):
            condition = self.outages.get(name, Condition.UP)
            state = f" {condition.value}" if name in self.outages else ""
            label = f" {glyphs.condition_symbol(condition)} {stabilize_width(name)}{state}"
            letter = self.letters.get(name)
            color = glyphs.side_color(letter) if letter else colors[assigned]
            style = f"bold {color} reverse" if row == self.row else f"bold {color}"
            cell = Text(fit_to_width(label, width), style)
            lines.append(
                _DIVIDER.join(cell if group == assigned else Text(" " * width) for group in groups)
            )
        return Text("\n").join(lines)

    def _link_matrix(self) -> Text:
        """Draw the links, underlining those that were toggled individually."""
        names, width = self.plan.names, self._link_width
        text = Text()
        for row, sender in enumerate(names):
            color = glyphs.side_color(self.letters[sender]) if sender in self.letters else ""
            if row > 0:
                text.append("\n")
            text.append(f"{fit_to_width(stabilize_width(sender), NAME_WIDTH - 1)} ", color)
            for column, receiver in enumerate(names):
                link = (sender, receiver)
                if link in self.active_cuts:
                    mark, style = ALREADY_CUT, Style.parse(f"bold {WARN}")
                elif row == column:
                    mark, style = "-", Style.parse(DIM)
                elif self.plan.cuts(link):
                    mark, style = CUT, Style.parse(f"bold {BAD}")
                else:
                    mark, style = ".", Style.parse(DIM)
                is_selected = (row, column) == (self.row, self.column)
                text.append(
                    mark, style + Style(underline=link in self.plan.toggled, reverse=is_selected)
                )
                text.append(" " * (width - 1))
        return text

    def action_step(self, by: int) -> None:
        """Move the cursor vertically, and scroll its row into view."""
        self.row = (self.row + by) % len(self.plan.groups)
        self._scroll_to_cursor()

    def on_resize(self) -> None:
        """Show the cursor's row, which can be out of view when the dialog opens."""
        self._show_header()
        self.call_after_refresh(self._scroll_to_cursor)

    def _scroll_to_cursor(self) -> None:
        pane = self.parent
        if not isinstance(pane, VerticalScroll):
            return  # the dialog has closed
        region = Region(0, self.row, 1, 1)
        pane.scroll_to_region(region, animate=False, x_axis=False)

    def action_across(self, by: int) -> None:
        """Move the node to the adjacent list, or the cursor to the adjacent link."""
        if self.shows_links:
            self.column = (self.column + by) % len(self.plan.groups)
        else:
            self.plan = self.plan.with_group_shifted(self.node, by)

    def action_turn_to_others(self) -> None:
        """Switch between the sides and the links."""
        self.column = GROUP_COLUMN if self.shows_links else 1 % len(self.plan.groups)

    def action_group(self, group: int) -> None:
        self.plan = self.plan.with_group(self.node, group)

    def action_toggle_item(self) -> None:
        """Move the node under the cursor to the next list, or toggle the link under the cursor."""
        if not self.shows_links:
            self.action_across(1)
        elif self.column != self.row:
            self.plan = self.plan.with_link_toggled((self.node, self.plan.names[self.column]))

    def on_click(self, event: Click) -> None:
        """Toggle the clicked link or node. A click in another list moves the row's node there."""
        row, groups = event.y, self.plan.listed_groups
        if not 0 <= row < len(self.plan.groups):
            return
        self.row = row
        if not self.shows_links:
            clicked = groups[min(event.x // self._list_width, len(groups) - 1)]
            if clicked == self.plan.groups[self.node]:
                self.action_toggle_item()
            else:
                self.action_group(clicked)
            return
        column = (event.x - NAME_WIDTH) // self._link_width
        if 0 <= column < len(self.plan.groups):
            self.column = column
            self.action_toggle_item()
