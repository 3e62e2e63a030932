"""The key browser's editor, which adds a TTL field to the value editor."""

from typing import ClassVar

from msgspec.structs import replace
from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Horizontal

from kvctl.client import GetResult
from kvctl.dashboard.dialogs.edit import EditDialog
from kvctl.dashboard.exit_report import Draft
from kvctl.dashboard.key_browser import typed_edits
from kvctl.dashboard.key_browser.requests import NO_TTL, parse_ttl_field
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.dashboard.widgets.prompt import TextField
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError


class KeyEditor(EditDialog):
    """Edits a value and its TTL."""

    DEFAULT_CSS = """
    KeyEditor Horizontal { height: 1; }
    KeyEditor Horizontal WrappedText { width: auto; }
    KeyEditor Horizontal TextField { width: 12; margin-right: 2; background: $panel; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("tab,shift+tab", "app.focus_next", "other field", priority=True)
    ]

    def __init__(
        self,
        draft: Draft,
        *,
        time_left: str | None,
        data_type: str = "value",
        is_resumed: bool = False,
    ) -> None:
        """Create the editor. `time_left` is the stored value's remaining TTL, if it has one."""
        super().__init__(draft, is_resumed=is_resumed)
        self._data_type = data_type
        if data_type not in typed_edits.HELP:
            self._keys.append(("tab", "value/TTL"))
        self._ttl = TextField(value=draft.ttl, placeholder=time_left or NO_TTL, compact=True)
        self._ttl_help = "e.g. 30s or 2h" + (
            f"; empty keeps it, `{NO_TTL}` removes it" if time_left else ""
        )

    @property
    def draft(self) -> Draft:
        """The value and the TTL as typed, also once the dialog has closed."""
        return replace(super().draft, ttl=self._ttl.value)

    def extra_fields(self) -> ComposeResult:
        if help_text := typed_edits.HELP.get(self._data_type):
            yield WrappedText(Text(help_text, DIM))  # The TTL of these types cannot change.
            return
        yield Horizontal(WrappedText("TTL "), self._ttl, WrappedText(Text(self._ttl_help, DIM)))

    def on_input_changed(self) -> None:
        self.withdraw_warning()

    def on_input_submitted(self) -> None:
        self.action_write()

    def action_write(self) -> None:
        try:
            parse_ttl_field(self._ttl.value)
            if self._data_type == "counter":
                typed_edits.parse_total(self._area.value.encode())
        except InvalidRequestError as error:
            self.show_warning(error.message)
            self.set_focus(self._area if self._data_type == "counter" else self._ttl)
        else:
            super().action_write()


def first_value(result: GetResult) -> bytes:
    """Return the first sibling that is a plain value, or nothing if there is none."""
    values = (version.value for version in result.siblings if version.type == "value")
    return next((value for value in values if value is not None), b"")


def editable_text(result: GetResult) -> str:
    """Return the first value as text. Raise `InvalidRequestError` if it is binary."""
    if result.type in typed_edits.HELP:
        value = typed_edits.editable_content(result)
    else:
        value = first_value(result)
    try:
        return value.decode("utf-8")
    except UnicodeDecodeError as error:
        raise InvalidRequestError(
            "cannot edit a binary value", hint=Advice("run {} in a shell", ("put", "KEY", "-"))
        ) from error
