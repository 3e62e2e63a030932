"""The key page's table, which has each node's copy of one key.

A copy has a row for each version, and its role and clock wrap into the rows below. A comparison
wraps into rows of its own, so that no part of it stands beside another version. If a copy has many
versions, every node gets just a summary, and each version is listed once at the end. All nodes then
stay in view.
"""

import re
import textwrap
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import chain, zip_longest
from typing import NamedTuple

from kvctl.analysis.keys.copy_table import (
    BLANK_ROW,
    FACT_SEPARATOR,
    HEADINGS,
    CopyRow,
    copy_rows,
    describe_comparison,
)
from kvctl.analysis.keys.stored_records import FormatValue
from kvctl.dashboard.model.value_excerpts import Excerpts, decode_value, excerpt_values
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import SCROLLBAR_WIDTH, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import BAD, DIM, ELLIPSIS, OK, WARN
from kvctl.dashboard.widgets.node_rows import name_color
from kvctl.engine.key_copies import KeyCopies
from kvctl.text.node_names import format_names
from kvctl.text.width import cell_width, stabilize_width

SIDE_COLUMN = Column("SIDE", 4)
CHANGED = f"bold reverse {OK}"
"""The style of the content of a copy that has just changed."""
VERSIONS_PER_NODE_MAX = 3
WRAPPED_LINES_MAX = 2
"""The number of rows that a cell may wrap into, unless the copy has more versions than that."""
_TITLES = dict(zip(CopyRow._fields, HEADINGS, strict=True))
_COPY_FIELDS = ("role", "clock")
"""The cells that describe a whole copy, and may therefore wrap beside any of its versions."""
_WIDTHS_MIN = {"role": 11, "clock": 11, "version": 10, "comparison": 12, "value": 16}
"""The columns that shrink to fit the table, and their limits."""
_VALUE_WIDTH_MIN = 13
"""The width to which values shrink further, so that each fact of a comparison fits on a line."""
_EXCERPT_WIDTH_MIN = 7
_PLACEHOLDER = re.compile("\0[0-9]+\0")
_LINE_SEPARATOR = "/"


class RowGroup(NamedTuple):
    """The rows about one node or one version."""

    key: str
    """The node's name. The key of a version starts with a space."""
    rows: Sequence[CopyRow]
    styles: CopyRow = BLANK_ROW


Groups = Callable[[FormatValue], Sequence[RowGroup]]
"""A function that returns a table's content, with its values in the given format."""


def node_of(row_key: str) -> str:
    """Return the node that a table row is about, or "" if it is about a version."""
    return "" if row_key.startswith(" ") else row_key.partition(_LINE_SEPARATOR)[0]


def node_group(node: str, role: str, style: str = "") -> RowGroup:
    """Return the row for a node whose copy is unknown."""
    return RowGroup(
        node, [BLANK_ROW._replace(node=node, role=role)], BLANK_ROW._replace(role=style)
    )


def version_group(number: int, version: str, value: str, remark: str) -> RowGroup:
    """Return the row for a version that is not listed under a node."""
    row = BLANK_ROW._replace(version=version, value=value, comparison=remark)
    return RowGroup(f" {number}", [row], BLANK_ROW._replace(comparison=DIM))


def copy_groups(copies: KeyCopies, format_value: FormatValue) -> list[RowGroup]:
    """Return the rows for all copies."""
    groups = []
    for copy in copies.document.nodes.values():
        role = WARN if copy.hints else ""
        styles = BLANK_ROW._replace(
            role=role if copy.state == "up" else BAD,
            value="" if copy.versions else DIM,
            stored_in=DIM,
            comparison={True: OK, False: WARN, None: BAD}[copy.current],
        )
        groups.append(RowGroup(copy.node, list(copy_rows(copies, copy, format_value)), styles))
    is_long = any(len(group.rows) > VERSIONS_PER_NODE_MAX for group in groups)
    return _summarized(groups, copies) if is_long else groups


def _summarized(groups: Sequence[RowGroup], copies: KeyCopies) -> list[RowGroup]:
    summaries = []
    holders: dict[tuple[str, str], list[str]] = {}
    for group in groups:
        if copies.document.nodes[group.key].versions:
            for row in group.rows:
                holders.setdefault((row.version, row.value), []).append(group.key)
        if (count := len(group.rows)) == 1:
            summaries.append(group._replace(rows=[group.rows[0]._replace(version="")]))
        else:
            comparison = describe_comparison(copies, copies.document.nodes[group.key])
            summary = group.rows[0]._replace(
                version="", value=f"({count} versions)", comparison=comparison
            )
            summaries.append(RowGroup(group.key, [summary], group.styles._replace(value=DIM)))
    for number, ((version, value), nodes) in enumerate(holders.items()):
        # The dot takes the clock's column, which leaves more room for the value.
        remark = f"on {format_names(nodes)}"
        row = BLANK_ROW._replace(role="version", clock=version, value=value, comparison=remark)
        summaries.append(
            RowGroup(f" {number}", [row], BLANK_ROW._replace(role=DIM, comparison=DIM))
        )
    return summaries


class CopyTable:
    """The layout of `groups` for one table width."""

    def __init__(self, groups: Groups, width: int, start: int | None = None) -> None:
        """Lay out the table. `start` is as for `excerpt_values`."""
        self._values: dict[str, bytes] = {}
        """The values, by the placeholder that stands for each in `_groups`."""
        self._placeholders: dict[bytes, str] = {}
        self._groups = [
            group._replace(rows=[self._with_placeholder(row) for row in group.rows])
            for group in groups(self._placeholder)
        ]
        rows = [row for group in self._groups for row in group.rows]
        with_values = [row.value for row in rows if _PLACEHOLDER.search(row.value)]
        annotation = max((len(_PLACEHOLDER.sub("", text)) for text in with_values), default=0)
        values = list(self._placeholders)
        widest = excerpt_values(values, width).texts
        self._widths = _fit_columns([self._filled(row, widest.__getitem__) for row in rows], width)
        room = max(_EXCERPT_WIDTH_MIN, self._widths.get("value", 0) - annotation)
        self.excerpts: Excerpts = excerpt_values(values, room, start)
        if with_values:  # The table must not cut an excerpt again.
            self._widths["value"] = room + annotation

    def _placeholder(self, value: bytes) -> str:
        placeholder = self._placeholders.setdefault(value, f"\0{len(self._placeholders)}\0")
        self._values[placeholder] = value
        return placeholder

    def _with_placeholder(self, row: CopyRow) -> CopyRow:
        """Treat the description of a counter like a stored value, because it can be as long."""
        if _PLACEHOLDER.search(row.value) or row.value[:1] in ("", "("):
            return row
        return row._replace(value=self._placeholder(row.value.encode()))

    def _filled(self, row: CopyRow, format_value: FormatValue) -> CopyRow:
        value = _PLACEHOLDER.sub(lambda match: format_value(self._values[match[0]]), row.value)
        return row._replace(value=value)

    def whole_rows(self, row_key: str) -> list[CopyRow]:
        """Return the uncut rows of the group that has the table row `row_key`."""
        key = row_key.partition(_LINE_SEPARATOR)[0]
        rows = (row for group in self._groups if group.key == key for row in group.rows)
        return [self._filled(row, decode_value) for row in rows]

    def columns(self, context: RenderContext) -> list[Column]:
        """Return the columns, which include the nodes' sides during a partition."""
        node, *others = (Column(_TITLES[field], width) for field, width in self._widths.items())
        return [node, *([SIDE_COLUMN] if context.side_names else []), *others]

    def rows(self, context: RenderContext, changed: Collection[str], room: int) -> list[Row]:
        """Return the rows that match the filter, and highlight the nodes in `changed`.

        Cells wrap only if the rows of all nodes then still fit in `room` lines. The comparison is
        the last to stop wrapping.
        """
        for wrapped in ((*_COPY_FIELDS, "comparison"), ("comparison",), ()):
            rows = list(self._rows(context, changed, wrapped))
            if sum(1 for row in rows if node_of(row.key)) <= room:
                break
        return rows

    def _rows(
        self, context: RenderContext, changed: Collection[str], wrapped: Collection[str]
    ) -> Iterator[Row]:
        for group in self._groups:
            whole = [self._filled(row, decode_value) for row in group.rows]
            if not context.matches(*chain.from_iterable(whole)):
                continue
            styles = group.styles._replace(node=f"bold {name_color(context, group.key)}".strip())
            if group.key in changed:
                styles = styles._replace(clock=CHANGED, version=CHANGED, value=CHANGED)
            for index, cells in enumerate(self._lines(group, whole, styles, wrapped)):
                if context.side_names:
                    side = "" if index else context.side_names.get(group.key, "")
                    cells.insert(1, Cell(side, styles.node))
                key = f"{group.key}{_LINE_SEPARATOR}{index}" if index else group.key
                yield Row(key, tuple(cells))

    def _lines(
        self, group: RowGroup, whole: Sequence[CopyRow], styles: CopyRow, wrapped: Collection[str]
    ) -> Iterator[list[Cell]]:
        shown, uncut = [], []
        for row, whole_row in zip(group.rows, whole, strict=True):
            first, *others = _wrap_facts(
                row.comparison if "comparison" in self._widths else "",
                self._widths.get("comparison", 0),
                WRAPPED_LINES_MAX if "comparison" in wrapped else 1,
            )
            shown.append(
                self._filled(row, self.excerpts.texts.__getitem__)._replace(comparison=first)
            )
            shown += [BLANK_ROW._replace(comparison=text) for text in others]
            uncut += [whole_row, *[BLANK_ROW] * len(others)]
        columns = []
        for field, width in self._widths.items():
            texts, full_texts = ([getattr(row, field) for row in rows] for rows in (shown, uncut))
            if field in _COPY_FIELDS:
                lines_max = max(WRAPPED_LINES_MAX if field in wrapped else 1, len(shown))
                texts = textwrap.wrap(texts[0], width, max_lines=lines_max, placeholder=ELLIPSIS)
                full_texts = full_texts[:1]
            cells = zip_longest(texts or [""], full_texts, fillvalue="")
            columns.append([Cell(text, full_text=full_text) for text, full_text in cells])
        for line in zip_longest(*columns, fillvalue=Cell("")):
            yield [
                cell._replace(style=getattr(styles, field))
                for field, cell in zip(self._widths, line, strict=True)
            ]


def _wrap_facts(comparison: str, width: int, lines_max: int) -> list[str]:
    """Break a comparison into lines, between its facts if possible. An ellipsis marks a cut."""
    if not comparison or len(comparison) <= width:
        return [comparison]
    facts = comparison.split(FACT_SEPARATOR)
    if len(facts) <= lines_max and all(len(fact) <= width for fact in facts):
        return facts
    return textwrap.wrap(comparison, width, max_lines=lines_max, placeholder=ELLIPSIS)


def _fact_width(comparison: str) -> int:
    """Return the width in which no fact is cut, with room to mark the omission of further facts."""
    first, *others = map(len, comparison.split(FACT_SEPARATOR))
    return max(first + len(f";{ELLIPSIS}"), *others) if others else first


def _fit_columns(rows: Sequence[CopyRow], width: int) -> dict[str, int]:
    """Return the width of each column that has any content. The widest ones shrink to fit."""
    widths = {}
    for field, title in _TITLES.items():
        texts = [getattr(row, field) for row in rows]
        if field == "node" or any(text not in ("", "-") for text in texts):
            widths[field] = max(cell_width(stabilize_width(text)) for text in (title, *texts))
    if any(row.value for row in rows):
        widths["value"] = max(widths.get("value", 0), _EXCERPT_WIDTH_MIN)

    def excess() -> int:
        return sum(widths.values()) + len(widths) + SCROLLBAR_WIDTH - width

    if excess() > 0:
        widths.pop("stored_in", None)
    if excess() > 0 and "clock" in widths and all(row.node for row in rows):
        widths.pop("version", None)  # A copy's clock identifies its only version.
    fact_width = max((_fact_width(row.comparison) for row in rows), default=0)
    whole_facts = _WIDTHS_MIN | {"comparison": max(fact_width, len(_TITLES["comparison"]))}
    for limits in (whole_facts, {"value": _VALUE_WIDTH_MIN}, _WIDTHS_MIN):
        while excess() > 0 and (
            wide := [field for field, least in limits.items() if widths.get(field, 0) > least]
        ):
            widths[max(wide, key=widths.__getitem__)] -= 1
    return widths
