"""The vector clocks of one key's siblings side by side, as on the dashboard's conflicts page.

     n2:1  n3:1
n1   1 ■   1 ■
n2   1 ◆   0 ·
n3   0 ·   1 ◆
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import batched
from typing import TextIO

from kvctl.analysis.cluster_view.observation import KeyConflict
from kvctl.analysis.keys.version_clocks import (
    OWN,
    SEEN,
    SHARED,
    UNSEEN,
    common_ancestor,
    sibling_clock,
)
from kvctl.terminal.display import layout_width, limited_encoding
from kvctl.text.ascii_symbols import ASCII_SYMBOLS
from kvctl.text.dots import format_dot
from kvctl.text.node_names import sort_names
from kvctl.text.width import cell_width, fit_to_width

BAR_WIDTH = 8
_GAP = "   "


def draw_clocks(
    conflict: KeyConflict, footer: Mapping[str, Sequence[str]], stream: TextIO
) -> Iterator[str]:
    """Yield a column for each sibling and a row for each node, laid out for `stream`.

    `footer` has further rows by their labels, with a cell for each sibling.
    """
    has_clocks = any(version.clock for version in conflict.versions)
    nodes = sort_names(node for node, _ in conflict.clock) if has_clocks else []
    columns = []
    for index, version in enumerate(conflict.versions):
        counters = [_for_stream(cell, stream) for cell in _draw_counters(conflict, index)]
        cells = [row[index] for row in footer.values()]
        columns.append([format_dot(version.dot), *(counters or ["?"] * len(nodes)), *cells])
    yield from _side_by_side(["", *nodes, *footer], columns, layout_width(stream))
    unknown = [item.dot for item in conflict.versions if item.type == "value" and not item.clock]
    if unknown:
        yield f"  The event log has no clock for {' or '.join(map(format_dot, unknown))}."


def draw_legend(conflicts: Iterable[KeyConflict], stream: TextIO) -> Iterator[str]:
    """Yield the legend for the tables of `conflicts`, unless none of them shows a clock."""
    if any(version.clock for conflict in conflicts for version in conflict.versions):
        yield _for_stream("  ■ seen  · unseen  ◆ missing from another version", stream)


def _for_stream(text: str, stream: TextIO) -> str:
    return text.translate(ASCII_SYMBOLS) if limited_encoding(stream) else text


def _draw_counters(conflict: KeyConflict, index: int) -> list[str]:
    # While any clock is unknown, only a version's own write is certain to be missing elsewhere.
    seen = "■" if common_ancestor(conflict) is None else "◆"
    marks = str.maketrans({SHARED: "■", SEEN: seen, OWN: "◆", UNSEEN: "·"})
    digits = max(len(str(count)) for _, count in conflict.clock)
    return [
        f"{entry.counter:>{digits}} {entry.bar.translate(marks)}"
        for entry in sibling_clock(conflict, index, BAR_WIDTH)
    ]


def _side_by_side(labels: list[str], columns: Sequence[list[str]], width: int) -> Iterator[str]:
    """Yield the rows of a table. The columns that exceed `width` continue in another block."""
    label_width = max(map(cell_width, labels))
    column_width = max(cell_width(cell) for column in columns for cell in column)
    per_block = max(1, (width - 2 - label_width) // (len(_GAP) + column_width))
    for block in batched(columns, per_block, strict=False):
        for label, *cells in zip(labels, *block, strict=True):
            padded = [fit_to_width(cell, column_width) for cell in cells[:-1]]
            yield "  " + _GAP.join([fit_to_width(label, label_width), *padded, cells[-1]])
