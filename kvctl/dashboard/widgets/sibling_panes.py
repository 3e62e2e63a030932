"""Siblings side by side, each in a column with its vector clock as bars and its value below.

Differences between the values are highlighted. Users choose a sibling based on this display, so
values are wrapped rather than clipped. If a value still does not fit, the last line says how much
is missing.
"""

from itertools import zip_longest

from msgspec.structs import replace
from rich.text import Text

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.analysis.keys.version_clocks import (
    OMITTED,
    OWN,
    SEEN,
    SHARED,
    UNSEEN,
    common_ancestor,
    sibling_clock,
)
from kvctl.analysis.keys.write_clock import WriteClock, format_clock
from kvctl.dashboard.model.sibling_clocks import SharedParts, find_shared_parts
from kvctl.dashboard.widgets.glyphs import (
    BAD,
    DIM,
    ELLIPSIS,
    EMPTY,
    FULL,
    LINE,
    OK,
    SEPARATOR,
    WARN,
)
from kvctl.dashboard.widgets.node_rows import format_age, format_compact_bytes
from kvctl.text.dots import format_dot
from kvctl.text.width import (
    cell_width,
    fit_to_width,
    split_by_width,
    stabilize_width,
    truncate,
    truncate_middle,
)

COLUMN_WIDTH_MIN = 24
BRIEF_WIDTH = 24
DIFFERENT = f"bold {WARN}"
OWN_WRITE_LABEL = " own write"
"""The label after the clock entry whose write no other sibling has seen."""
_VALUE_ROWS_MIN = 2
"""The number of a value's lines that take precedence over its clock and origin in a short pane."""
_NAME_WIDTH = 7
_COUNTER_WIDTH = 6
_BAR_CELLS = {
    SHARED: (FULL, OK),
    SEEN: (FULL, WARN),
    OWN: ("◆", f"bold {BAD}"),
    UNSEEN: (EMPTY, DIM),
    OMITTED: (OMITTED, DIM),
}

Pieces = list[tuple[str, str]]
"""A line as a list of (text, style) pairs."""


def sibling_lines(
    conflict: KeyConflict, selected: int, width: int, height: int, at_ms: int = 0
) -> list[Text]:
    """Render a key's siblings in at most `height` lines of `width` cells.

    `selected` is the index of the selected sibling. Ages are relative to `at_ms`.
    """
    visible = max(1, min(len(conflict.versions), width // (COLUMN_WIDTH_MIN + 1)))
    first = min(max(0, selected - visible + 1), len(conflict.versions) - visible)
    indexes = range(first, first + visible)
    column_width = (width - visible + 1) // visible
    heading = Text(end="")
    heading.append(truncate_middle(stabilize_width(conflict.key), width // 2, ELLIPSIS), "bold")
    heading.append(f"  {len(conflict.versions)} siblings", DIM)
    if visible < len(conflict.versions):
        heading.append(f"  showing {first + 1}-{first + visible}", WARN)
    headings, summary = [heading], _clock_summary(conflict)
    if heading.cell_len + 2 + summary.cell_len <= width:
        heading.append(", ", DIM).append(summary)
    else:
        summary.truncate(width, overflow="ellipsis")
        headings.append(summary)
    rows = max(1, height - len(headings))
    shared = find_shared_parts(conflict)
    values = [_value_lines(conflict.versions[index], column_width, shared) for index in indexes]
    value_rows = min(_VALUE_ROWS_MIN, max(map(len, values)))
    columns = []
    for index, value in zip(indexes, values, strict=True):
        version = conflict.versions[index]
        title, *clock = _clock_lines(conflict, index, index == selected, column_width)
        details = [[(_origin_text(version, at_ms), DIM)], [(LINE * column_width, DIM)]]
        spare = max(0, rows - 1 - value_rows)
        if len(clock) <= spare:  # A partial clock would be misleading.
            details = clock + details
        columns.append(_limit_lines([title, *details[:spare], *value], rows, version))
    return [
        *headings,
        *(_row(lines, indexes, column_width) for lines in zip_longest(*columns, fillvalue=[])),
    ]


def _clock_summary(conflict: KeyConflict) -> Text:
    """Name the siblings' common ancestor, and the key's clock."""
    ancestor = common_ancestor(conflict)
    if ancestor is None:
        shared = "unknown"
    elif ancestor.saw:
        shared = format_clock(ancestor)
    else:
        shared = "none"
    return Text.assemble(
        ("common ancestor ", DIM),
        (stabilize_width(shared), OK if ancestor and ancestor.saw else DIM),
        (", key's clock ", DIM),
        stabilize_width(format_clock(WriteClock(saw=dict(conflict.clock)))),
        end="",
    )


def summarize_value(version: SiblingVersion) -> str:
    """Return a sibling's value for a table cell, or its beginning and size if it is long."""
    if version.value is None:
        return "(deleted)"
    if version.type != "value":
        return f"{version.type} {summarize_value(replace(version, type='value'))}"
    # Take one more character than fits, to detect truncation.
    text = stabilize_width(version.value[: BRIEF_WIDTH + 1])
    if cell_width(text) <= BRIEF_WIDTH and len(version.value) <= BRIEF_WIDTH:
        return text
    return f"{truncate(text + ' ', BRIEF_WIDTH, ELLIPSIS)}{_size_text(version)}"


def _row(lines: tuple[Pieces, ...], indexes: range, column_width: int) -> Text:
    """Join one line from each column, fitted to the column width. A click selects the sibling."""
    row = Text(end="")
    for index, line in zip(indexes, lines, strict=True):
        if row:
            row.append(SEPARATOR, DIM)
        start = len(row)
        remaining = column_width
        for piece, style in line:
            visible = truncate(piece, remaining)
            row.append(visible, style)
            remaining -= cell_width(visible)
        row.append(" " * remaining)
        row.apply_meta({"@click": f"app.on_page('pick({index})')"}, start)
    return row


def _limit_lines(lines: list[Pieces], rows: int, version: SiblingVersion) -> list[Pieces]:
    """Truncate to `rows` lines, using the last line to say how many were omitted."""
    if len(lines) <= rows:
        return lines
    note = f"{ELLIPSIS} {len(lines) - rows + 1} more lines ({_size_text(version)} total)"
    return [*lines[: rows - 1], [(note, WARN)]]


def _origin_text(version: SiblingVersion, at_ms: int) -> str:
    """Describe a sibling's coordinator, age and size."""
    age = f", {format_age(max(0, at_ms - version.written_ms))} ago" if version.written_ms else ""
    return stabilize_width(f"via {version.dot[0]}{age}, {_size_text(version)}")


def _clock_lines(conflict: KeyConflict, index: int, is_selected: bool, width: int) -> list[Pieces]:
    version = conflict.versions[index]
    heading = stabilize_width(f" {format_dot(version.dot)} ")
    style = "bold reverse" if is_selected else "bold"
    lines: list[Pieces] = [[((">" if is_selected else " "), "bold"), (heading, style)]]
    bar_width = max(3, width - _NAME_WIDTH - _COUNTER_WIDTH - 1)
    for entry in sibling_clock(conflict, index, bar_width):
        line: Pieces = [
            (fit_to_width(stabilize_width(entry.node), _NAME_WIDTH), ""),
            (f"{entry.counter} ".rjust(_COUNTER_WIDTH), ""),
            *(_BAR_CELLS[mark] for mark in entry.bar),
        ]
        if OWN in entry.bar and len(entry.bar) + len(OWN_WRITE_LABEL) <= bar_width:
            line.append((OWN_WRITE_LABEL, f"bold {BAD}"))
        lines.append(line)
    if version.clock is None:
        lines.append([("own clock unknown", DIM)])
        if any(other.clock for other in conflict.versions):  # Keep the values aligned.
            lines += [[] for _ in conflict.clock[1:]]
    return lines


def _value_lines(version: SiblingVersion, width: int, shared: SharedParts) -> list[Pieces]:
    if version.value is None:
        return [[("deleted", f"bold {WARN}")]]
    lines: list[Pieces] = []
    if version.type != "value":
        lines.append([(stabilize_width(f"{version.type}:"), DIM)])
    if version.enc != "utf-8":
        lines.append([("binary value (base64):", DIM)])
    for line in version.value.split("\n"):
        begin, end = (len(stabilize_width(line[:index])) for index in shared.difference(line))
        offset = 0
        for piece in split_by_width(stabilize_width(line), width):
            low, high = (min(max(index - offset, 0), len(piece)) for index in (begin, end))
            parts = ((piece[:low], ""), (piece[low:high], DIFFERENT), (piece[high:], ""))
            lines.append([part for part in parts if part[0]])
            offset += len(piece)
    if version.is_cut:
        note = f"{ELLIPSIS} truncated ({_size_text(version)} total)"
        lines.append([(note, WARN)])
    return lines


def _size_text(version: SiblingVersion) -> str:
    """Format the size of the full value."""
    size = version.size_bytes
    return "unknown size" if size is None else format_compact_bytes(size)
