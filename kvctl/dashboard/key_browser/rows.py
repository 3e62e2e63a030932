"""The rows of the key browser's list, and its other one-line descriptions."""

from collections.abc import Sequence

from rich.text import Text

from kvctl.client import Version
from kvctl.dashboard.actions.action import abbreviate
from kvctl.dashboard.key_browser.details import format_time_left
from kvctl.dashboard.key_browser.requests import KeyEntry, content_of
from kvctl.dashboard.widgets.fixed_table import FILL_WIDTH, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import DIM, WARN

COLUMNS = (
    Column("KEY", 20, max_width=48),
    Column("BYTES", 9, right=True),
    Column("TTL", 9, right=True),
    Column("VALUE", 10, max_width=FILL_WIDTH),
)
TYPED_COLUMNS = (*COLUMNS[:-1], Column("TYPE", 8, max_width=16), COLUMNS[-1])
"""The columns of a page that has a counter, a set or a linearizable key."""


def describe_unsaved(keys: Sequence[str]) -> Text:
    """Point out the keys that have an unsaved edit."""
    others = f" and {len(keys) - 1} more" if len(keys) > 1 else ""
    first = abbreviate(next(iter(keys), ""))
    return Text.assemble((f"unsaved edit of {first}{others}", WARN), ("  press u to continue", DIM))


def key_row(entry: KeyEntry, now_ms: int, *, has_types: bool) -> Row:
    """Return a key's row, with a type column if `has_types` is set."""
    if entry.versions == 1:
        value = Cell(entry.preview, full_text=entry.preview)
    else:
        value = Cell(f"{entry.versions} siblings", WARN) if entry.versions else Cell("deleted", DIM)
    ttl = "-" if entry.expires_ms is None else format_time_left(entry.expires_ms, now_ms)
    cells = [Cell(entry.key), Cell(f"{entry.size:,}", DIM), Cell(ttl, DIM)]
    if has_types:
        cells.append(Cell(entry.kind or "value", "" if entry.kind else DIM))
    return Row(entry.key, (*cells, value))


def summarize_version(version: Version) -> str:
    """Describe a version that a write or a delete would replace."""
    if (value := content_of(version)) is None:
        return "(tombstone)"
    text = abbreviate(value.decode("utf-8", "backslashreplace")) or "(empty value)"
    return text if version.type == "value" else f"{text} ({version.type})"
