"""The table of the keys in one hint queue."""

from typing import ClassVar

from textual.actions import SkipAction
from textual.binding import Binding, BindingType

from kvctl.dashboard.widgets.fixed_table import Cell, Column, FixedTable, Row
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.dashboard.widgets.node_rows import format_compact_bytes
from kvctl.text.width import cell_width, clip
from kvctl_node.protocol.admin_messages import HintKeysAnswer

KEY_WIDTH_MIN = 12
_SIZE = Column("BYTES", 6, right=True)
_MARGIN = 4
"""The width of the column gaps and the scroll bar."""


class HintedKeyTable(FixedTable):
    """The keys in the order of their delivery. A row's key is the stored key."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("enter", "open_key", "open key", show=False)]

    async def action_open_key(self) -> None:
        """Open the selected key's page. Without a key, Enter opens the queue's menu as usual."""
        if not self.rows:
            raise SkipAction
        await self.app.run_action("inspect_selected")

    def paint(self, head: HintKeysAnswer | None, empty: str) -> None:
        """List the keys in `head`, or show the text `empty` if there are none."""
        listed = () if head is None else head.keys
        keys = [row.key.decode("utf-8", "surrogateescape") for row in listed]
        room = max(KEY_WIDTH_MIN, (self.size.width or self.app.size.width) - _SIZE.width - _MARGIN)
        texts = [clip(key, room) for key in keys]
        rows = [
            Row(key, (Cell(text, full_text=key), Cell(format_compact_bytes(row.size_bytes), DIM)))
            for key, text, row in zip(keys, texts, listed, strict=True)
        ]
        width = max([KEY_WIDTH_MIN, *map(cell_width, texts)])
        self.show((Column("KEY", width), _SIZE), rows, empty)
