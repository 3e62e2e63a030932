"""The key browser's editor, which adds a TTL field to the value editor."""

from typing import ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Horizontal

from kvctl.dashboard.dialogs.edit import KEY_HINTS, EditDialog
from kvctl.dashboard.key_browser import typed_edits
from kvctl.dashboard.key_browser.requests import NO_TTL, parse_ttl_field
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.prompt import TextField
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl_node.errors import InvalidRequestError


class KeyEditor(EditDialog):
    """Edits a value and its TTL. Once the dialog has closed, `ttl` holds the TTL as typed."""

    DEFAULT_CSS = """
    KeyEditor Horizontal { height: 1; }
    KeyEditor Horizontal WrappedText { width: auto; }
    KeyEditor Horizontal TextField { width: 12; margin-right: 2; background: $panel; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("tab,shift+tab", "app.focus_next", "other field", priority=True)
    ]
    HINTS = key_hints(("ctrl+s", "save"), ("escape", "cancel"), ("tab", "value/TTL"))

    def __init__(
        self, key: str, text: str, ttl: str, *, time_left: str | None, data_type: str = "value"
    ) -> None:
        """Create the editor. `time_left` is the stored value's remaining TTL, if it has one."""
        super().__init__(key, text)
        self._data_type = data_type
        if data_type in typed_edits.HELP:
            self.HINTS = KEY_HINTS
        self._ttl = TextField(value=ttl, placeholder=time_left or NO_TTL, compact=True)
        self._ttl_help = "e.g. 30s or 2h" + (
            f"; empty keeps it, `{NO_TTL}` removes it" if time_left else ""
        )

    @property
    def ttl(self) -> str:
        return self._ttl.value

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
            parse_ttl_field(self.ttl)
            if self._data_type == "counter":
                typed_edits.parse_total(self._area.value.encode())
        except InvalidRequestError as error:
            self.show_warning(error.message)
            self.set_focus(self._area if self._data_type == "counter" else self._ttl)
        else:
            super().action_write()
