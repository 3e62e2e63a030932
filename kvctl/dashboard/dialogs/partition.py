"""The dialog for planning a network partition and previewing each side's availability.

The preview is recomputed after every edit from the cluster's current state, including nodes that
are down and links that are already cut. The first list remains side A however the user moves the
nodes, and the dashboard keeps the same letters and colors once the partition is applied. The
preview uses the same sentences as the confirmation dialog.
"""

from collections.abc import Callable, Mapping, Sequence
from random import Random
from string import ascii_uppercase
from typing import ClassVar

from msgspec.structs import replace
from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Vertical, VerticalScroll

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.dialogs.active_faults import fault_lines
from kvctl.dashboard.dialogs.common import COMMAND_WIDTH
from kvctl.dashboard.dialogs.plan_pane import ALREADY_CUT, PlanPane
from kvctl.dashboard.model.fault_summary import letters_by_node
from kvctl.dashboard.model.partition_plan import BRIDGE, PRESETS, connected_plan, suggested_plan
from kvctl.dashboard.screens import Dialog
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN, side_color
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.health import availability
from kvctl.health.quorum_summary import describe_quorum
from kvctl.schemas.faults import SideOutlook
from kvctl.text.plural import pluralize
from kvctl_node.protocol.link_fault import LinkFault

SIDES_SHOWN_MAX = 8
_SIDES_HELP = "To move a node to the other side, click it, or press Space or an arrow."
_LINKS_HELP = "Click a link, or press Space, to cut or restore it in one direction."


class PartitionDialog(Dialog[Sequence[str]]):
    """The partition planner. Its result is the command to run, or () if it was canceled."""

    DEFAULT_CSS = """
    PartitionDialog { align: center top; }
    PartitionDialog > Vertical {
        width: 78; max-width: 100%; margin-top: 1; max-height: 100%; border: solid $warning;
    }
    PartitionDialog #planning { height: auto; max-height: 34vh; }
    PartitionDialog #preview { height: auto; max-height: 30vh; margin-top: 1; }
    PartitionDialog.-low > Vertical { margin-top: 0; }
    PartitionDialog.-low #title { display: none; }
    PartitionDialog.-low #planning { max-height: 2; }
    PartitionDialog.-low #preview { max-height: 3; margin-top: 0; }
    PartitionDialog.-low #dialog-keys { height: 1; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape", "dismiss(())", "cancel"),
        Binding("enter", "cut", "cut"),
        *(Binding(name[0], f"preset('{name}')", name) for name in PRESETS),
    ]

    def __init__(
        self,
        view: Callable[[], ClusterView],
        node: str = "",
        *,
        shell: ShellCommands,
        can_apply: bool = True,
    ) -> None:
        """Create the dialog with the cursor on `node`. It suggests a split unless links are cut.

        `view` returns the cluster's current state.
        """
        super().__init__()
        self._view = view
        self._shell = shell
        self._can_apply = can_apply
        names = tuple(view().nodes)
        self.pane = PlanPane()
        plan = suggested_plan(names, view().data_centers)
        self.pane.set_reactive(
            PlanPane.plan, connected_plan(names) if view().assessment.links.cut else plan
        )
        self.pane.set_reactive(PlanPane.row, names.index(node) if node in names else 0)

    def compose(self) -> ComposeResult:
        with Vertical() as frame:
            frame.border_title = "Partition the network"
            yield WrappedText(id="title")
            yield self.pane.header
            with VerticalScroll(id="planning", can_focus=False):
                yield self.pane
            yield WrappedText(id="preview")
            yield WrappedText(id="dialog-keys")

    def on_mount(self) -> None:
        self.pane.focus()
        self.watch(self.pane, "plan", self.update_content)
        self.watch(self.pane, "column", self._show_instructions)

    def _show_instructions(self) -> None:
        shows_links = self.pane.shows_links
        self.query_one("#title", WrappedText).show(_LINKS_HELP if shows_links else _SIDES_HELP)
        keys = [
            *([("enter", "apply")] if self._can_apply else []),
            ("escape", "cancel"),
            ("tab", "sides" if shows_links else "links"),
        ]
        if not shows_links:
            keys += [("3", "third side"), ("0", "bridge node")]
        presets = key_hints(*((name[0], name) for name in PRESETS))
        self.query_one("#dialog-keys", WrappedText).show(key_hints(*keys), presets)

    def action_preset(self, name: str) -> None:
        """Apply a preset, using the node under the cursor if the preset needs one."""
        self.pane.plan = PRESETS[name](self.pane.plan.names, self.pane.node, Random())

    def action_cut(self) -> None:
        """Close the dialog with the plan's command, unless the plan cuts no links."""
        if self.pane.plan.links():
            self.dismiss(self.pane.plan.command())
        else:
            self.notify("nothing to apply; move a node to the other side, or cut a link")

    # ------------------------------------------------------------ preview

    def update_content(self) -> None:
        """Recompute the preview from the plan and the cluster's current state."""
        view = self._view()
        planned_letters = {
            name: ascii_uppercase[group - 1]
            for name, group in self.pane.plan.groups.items()
            if group != BRIDGE
        }
        # If the network is already partitioned, its sides keep their letters.
        view = replace(view, side_letters=letters_by_node(view) or planned_letters)
        conditions = view.assessment.conditions
        self.pane.letters = letters_by_node(view, self.pane.plan.links())
        self.pane.outages = {name: conditions[name] for name in view.silent}
        self.pane.active_cuts = view.assessment.links.cut
        cuts = (fault for fault in view.faults.values() if fault.cuts and fault.node_links)
        active = fault_lines(cuts, view.nodes, f"{ALREADY_CUT} active:")
        self.query_one("#preview", WrappedText).show(*active, *self._preview_lines(view))

    def _preview_lines(self, view: ClusterView) -> list[Text]:
        links = tuple(sorted(self.pane.plan.links()))
        planned = [LinkFault(id="new", kind="partition", links=links, drop=True)] if links else []
        outlook = view.assessment.preview(faults=planned).outlook
        if outlook is None:
            return [Text("waiting for the ring topology", DIM)]
        command = self._shell.heading(self.pane.plan.command(), width=COMMAND_WIDTH)
        placeholder = "no additional links would be cut" if view.faults else "no links would be cut"
        lines = [Text(row, "bold") for row in command or [placeholder]]
        losses = [Text(line, BAD) for line in availability.describe_lost_quorums(outlook)]
        first, *others = losses or [Text("Every range would have a quorum on some side.")]
        quorum = describe_quorum(view.quorum, view.ring, view.linearizable)
        lines += [Text.assemble((f"{quorum}: ", DIM), first), *others]
        caveats = view.assessment.caveats
        exclusions = availability.describe_exclusions(view.linearizable, view.quorum, caveats)
        lines += [Text(line, WARN) for line in exclusions]
        letters = self.pane.letters
        sides = sorted(outlook.sides, key=lambda side: letters.get(side.nodes[0], ""))
        lines += [_side_line(side, letters) for side in sides[:SIDES_SHOWN_MAX]]
        if len(outlook.sides) > SIDES_SHOWN_MAX:
            lines.append(
                Text(f"and {pluralize(len(outlook.sides) - SIDES_SHOWN_MAX, 'more group')}", DIM)
            )
        if links and len(sides) > 1 and any(not side.no_writes for side in sides):
            lines.append(Text("Requests can be slow until the nodes notice the partition.", DIM))
        if not outlook.sides:
            lines.append(Text("no nodes are responding", BAD))
        return lines


def _side_line(side: SideOutlook, letters: Mapping[str, str]) -> Text:
    if side.no_writes or side.no_reads:
        style = BAD
    elif side.writes_degraded or side.reads_stand_ins or side.reads_stale:
        style = WARN
    else:
        style = OK
    line = Text(availability.describe_side(side), style)
    letter = letters.get(side.nodes[0])
    return Text.assemble((f"{letter}: ", f"bold {side_color(letter)}"), line) if letter else line
