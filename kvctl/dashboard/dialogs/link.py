"""The dialog that adds latency, loss or duplication to network links.

The form builds a `kvctl link` command, which is validated after every key press.
"""

from collections.abc import Callable, Sequence
from typing import ClassVar, NamedTuple

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Horizontal, VerticalScroll

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.actions.commands import resolve_command
from kvctl.dashboard.dialogs.active_faults import fault_lines
from kvctl.dashboard.dialogs.common import COMMAND_WIDTH
from kvctl.dashboard.screens import Dialog
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.advice_text import AdviceText
from kvctl.dashboard.widgets.glyphs import BAD, DIM
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.prompt import TextField
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl_node.advice import command_arguments
from kvctl_node.errors import StoreError


class Field(NamedTuple):
    """A row of the form."""

    name: str
    """The widget's ID, which is also the option of `kvctl link` for all rows but the first."""
    label: str
    example: str


LINKS = Field("links", "Links", "n1>n2 (one way), n1<>* (both ways), client<>*")
OPTIONS = (
    Field("delay", "Delay", "latency to add to each message, e.g. 200ms"),
    Field("jitter", "Jitter", "random variation in the delay, e.g. 50ms"),
    Field("loss", "Loss", "percentage of messages to drop, e.g. 10%"),
    Field("dup", "Duplicate", "percentage of messages to duplicate, e.g. 5%"),
    Field("for", "Duration", "e.g. 30s; leave empty to last until healed"),
)
DEFAULT_DELAY = "200ms"


class LinkDialog(Dialog[Sequence[str]]):
    """The link fault form. Its result is the command to run, or () if it was canceled."""

    DEFAULT_CSS = """
    LinkDialog > VerticalScroll { width: 78; max-width: 100%; border: solid $warning; }
    LinkDialog Horizontal { height: 1; }
    LinkDialog Horizontal WrappedText { width: auto; }
    LinkDialog Horizontal TextField { width: 16; margin-right: 2; background: $panel; }
    LinkDialog #link-links, LinkDialog #preview, LinkDialog #dialog-keys { margin-top: 1; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape", "dismiss(())", "cancel"),
        Binding("enter", "apply", "apply", priority=True),
        Binding("down,tab", "app.focus_next", "next field", priority=True),
        Binding("up,shift+tab", "app.focus_previous", "previous field", priority=True),
    ]

    def __init__(
        self, view: Callable[[], ClusterView], node: str = "", *, shell: ShellCommands
    ) -> None:
        """Create the form for all links of `node`, or of the first node if it is not given.

        `view` returns the cluster's current state.
        """
        super().__init__()
        self._view = view
        self._shell = shell
        initial = {"links": f"{node or next(iter(view().nodes))}<>*", "delay": DEFAULT_DELAY}
        self._inputs = {
            field: TextField(value=initial.get(field.name, ""), id=field.name, compact=True)
            for field in (LINKS, *OPTIONS)
        }

    def compose(self) -> ComposeResult:
        with VerticalScroll(can_focus=False):
            yield WrappedText("Add latency or message loss to the links of nodes or clients")
            for field, widget in self._inputs.items():
                with Horizontal(id=f"link-{field.name}"):
                    yield WrappedText(f"{field.label:<11}")
                    yield widget
                    yield WrappedText(Text(field.example, DIM))
            yield AdviceText(*self._preview_lines(), id="preview")
            keys = key_hints(("enter", "apply"), ("escape", "cancel"), ("up/down", "field"))
            yield WrappedText(keys, id="dialog-keys")

    def on_mount(self) -> None:
        self.set_focus(self._inputs[OPTIONS[0]])

    def _command(self) -> tuple[str, ...]:
        """Return the form's `kvctl` arguments. Raise `StoreError` if they are invalid."""
        options = [
            word
            for field in OPTIONS
            if (value := self._inputs[field].value.strip())
            for word in (f"--{field.name}", value)
        ]
        words = command_arguments("link", self._inputs[LINKS].value.split(), options)
        resolve_command(self._view(), *words)
        return words

    def _preview_lines(self) -> list[Text]:
        try:
            rows = self._shell.heading(self._command(), width=COMMAND_WIDTH)
            lines = [Text(row, "bold") for row in rows]
        except StoreError as error:
            hint = self._shell.advice(error.advice)
            lines = [Text(error.message, BAD), *([Text(hint, DIM)] if hint else [])]
        view = self._view()
        return [*lines, *fault_lines(view.faults.values(), view.nodes, "active:")]

    def update_content(self) -> None:
        """Show the command or its error, and the faults that are already active."""
        for preview in self.query("#preview").results(WrappedText):
            preview.show(*self._preview_lines())

    def on_input_changed(self) -> None:
        self.update_content()

    def action_apply(self) -> None:
        """Close the dialog with the command, unless it is invalid."""
        try:
            self.dismiss(self._command())
        except StoreError:
            self.update_content()
