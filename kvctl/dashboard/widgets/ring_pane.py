"""The token ring, colored by health: dim if healthy, amber if degraded, red if requests fail.

The selected node's ranges are bright, and use the node's color if they are healthy. Ranges that are
being streamed form a band at the end of each arc, which shrinks as streaming progresses. Each
character cell has two pixels. Without colors, a cell shows its node's symbol, `~` if a replica is
missing, `!` if requests fail, or `>` if the range is moving.

The center names the located key or the latest request. The key's range is white, and lines lead
from that range or from the coordinator to the nodes involved.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from rich.segment import Segment
from rich.style import Style
from textual.geometry import Size
from textual.reactive import reactive
from textual.strip import Strip
from textual.widget import Widget

from kvctl.analysis.availability import RangeHealth
from kvctl.analysis.diagrams.ring_raster import (
    Arcs,
    inner_label_origin,
    inner_line,
    partition_at,
    ring_raster,
    ring_strip,
)
from kvctl.dashboard.widgets.glyphs import MARK, node_color, node_symbol
from kvctl.text.width import cell_width, stabilize_width, truncate, truncate_middle

STRIP_HEIGHT_MAX = 3
"""The height below which the ring is drawn as a horizontal strip."""
_INK = "#000000"
MARK_HALF_WIDTH = 0.006
"""How far the highlight extends to each side of its range, as a fraction of the ring."""

HEALTHY_COLORS = ("#2c3a49", "#394a5c")
"""Alternating colors for healthy ranges, which distinguish adjacent nodes' arcs."""
_UNHEALTHY_COLORS = {
    RangeHealth.DEGRADED: ("#8f6a14", "#f5b82e"),
    RangeHealth.BROKEN: ("#b3261e", "#ff5449"),
}
"""The colors of unhealthy ranges, for unselected nodes and for the selected node."""
_UNHEALTHY_SYMBOLS = {RangeHealth.DEGRADED: "~", RangeHealth.BROKEN: "!"}
_MOVING, _MOVING_SYMBOL = "#a3b2c4", ">"


class Label(NamedTuple):
    """A label drawn inside the ring, next to a ring position."""

    position: float
    text: str
    style: str = ""


class Line(NamedTuple):
    """A line drawn inside the ring between two ring positions."""

    start: float
    end: float
    style: str = ""


class RingOverlay(NamedTuple):
    """The text and lines drawn inside the ring."""

    caption: tuple[tuple[str, str], ...] = ()
    """The (text, style) lines at the center. Below a strip, they are joined into one row."""
    labels: tuple[Label, ...] = ()
    lines: tuple[Line, ...] = ()


class RingPicture(NamedTuple):
    """Everything that a `RingPane` draws."""

    arcs: Arcs | None = None
    """The layout of the ranges, or None until the ring is known."""
    node_indexes: Mapping[str, int] = {}
    """Each node's index in the configuration."""
    use_symbols: bool = False
    """Whether to draw plain symbols instead of colored blocks."""
    health: tuple[RangeHealth, ...] = ()
    """The health of each range."""
    moving: frozenset[int] = frozenset()
    """The ranges that are still being streamed to new replicas."""
    selected: str = ""
    """The node whose ranges are bright."""
    marked: int | None = None
    """The range of the displayed key or request."""
    overlay: RingOverlay = RingOverlay()
    route: str = ""
    """A text version of the overlay's lines, shown below a strip."""


class RingPane(Widget):
    """A widget that draws a `RingPicture`."""

    DEFAULT_CSS = "RingPane { background: $background; }"
    picture = reactive(RingPicture())
    _frame_picture, _frame_size = RingPicture(), Size(0, 0)
    """Copies of the picture and size for the current line, because Textual's lookups are slow."""

    def render_line(self, y: int) -> Strip:
        """Draw one line of the ring, or of the strip if the pane is too short."""
        self._frame_picture, self._frame_size = self.picture, self.size
        (width, height), base = self._frame_size, self.visual_style.rich_style
        if self.picture.arcs is None:
            return Strip.blank(width, base)
        if height >= STRIP_HEIGHT_MAX:
            overlay = draw_overlay(self.picture.overlay, width, height)
            segments = [
                overlay[x, y] if (x, y) in overlay else self._cell(upper, lower)
                for x, (upper, lower) in enumerate(ring_raster(width, height)[y])
            ]
        else:
            segments = self._strip_line(width) if y == 0 else self._caption_row(width)
        return Strip(segments).adjust_cell_length(width, base).apply_style(base)

    def _caption_row(self, width: int) -> list[Segment]:
        """Return as much of the caption as fits in one row."""
        segments, remaining = [], width
        name, *others = self.picture.overlay.caption or (("", ""),)
        for text, style in (name, (self.picture.route, ""), *others):
            visible = truncate(stabilize_width(text), remaining)
            segments.append(Segment(f"{visible}  ", Style.parse(style)))
            remaining -= cell_width(visible) + 2
            if remaining <= 0:
                break
        return segments

    def _cell(self, upper: float | None, lower: float | None) -> Segment:
        position = lower if upper is None else upper
        if position is None:
            return Segment(" ")
        if self._frame_picture.use_symbols:
            return self._symbol_cell(position)
        color = self._appearance(position)[0]
        if upper is None or lower is None:
            return _block("▄" if upper is None else "▀", color)
        return _block("▀", color, self._appearance(lower)[0])

    def _symbol_cell(self, position: float) -> Segment:
        """Return the symbol at `position`, in reverse video if it is highlighted."""
        color, symbol = self._appearance(position)
        return Segment(symbol, Style(color=color, reverse=self._is_marked(position)))

    def _strip_line(self, width: int) -> list[Segment]:
        if self._frame_picture.use_symbols:
            return [self._symbol_cell(position) for position in ring_strip(width)]
        # Each cell shows two positions, as its left and right half.
        colors = [self._appearance(position)[0] for position in ring_strip(2 * width)]
        cells = [
            _block("▌", left, right) for left, right in zip(colors[::2], colors[1::2], strict=True)
        ]
        occupied = set[int]()
        for position, label, _ in self.picture.overlay.labels:
            text = stabilize_width(label)
            length = cell_width(text)
            first = min(max(0, round(position * width - length / 2)), width - length)
            # Labels need a gap of one cell on each side.
            if first < 0 or occupied.intersection(range(first - 1, first + length + 1)):
                continue
            occupied.update(range(first, first + length))
            background = colors[2 * first]
            style = Style(color=_INK if background == MARK else MARK, bgcolor=background, bold=True)
            cells[first : first + length] = [Segment(text, style), *[Segment("")] * (length - 1)]
        return cells

    # ------------------------------------------------------------ pixel lookup

    def _is_marked(self, position: float) -> bool:
        arcs, marked = self._frame_picture.arcs, self._frame_picture.marked
        if arcs is None or marked is None:
            return False
        distance = abs(position - arcs.positions[marked])
        reach = max(
            MARK_HALF_WIDTH, 0.4 / max(1, 2 * self._frame_size.height, self._frame_size.width)
        )
        return min(distance, 1 - distance) <= reach

    def _appearance(self, position: float) -> tuple[str, str]:
        """Return the color and symbol of a pixel's least healthy range, so no problem is hidden."""
        picture, arcs = self._frame_picture, self._frame_picture.arcs
        assert arcs is not None
        count = len(arcs.order)
        # A strip has two pixels per column, and a ring's circumference has about pi.
        span = max(1, count // max(2 * self._frame_size.width, 1))
        first = min(partition_at(position, count), count - span)
        partition = min(arcs.order[first : first + span], key=picture.health.__getitem__)
        owner, health = arcs.owners[partition], picture.health[partition]
        index, is_selected = picture.node_indexes.get(owner, 0), owner == picture.selected
        color = node_color(index) if is_selected else HEALTHY_COLORS[index % 2]
        symbol = node_symbol(index)
        if health is not RangeHealth.FULL:
            color, symbol = _UNHEALTHY_COLORS[health][is_selected], _UNHEALTHY_SYMBOLS[health]
        elif partition in picture.moving:
            color, symbol = _MOVING, _MOVING_SYMBOL
        return MARK if self._is_marked(position) else color, symbol


@lru_cache(maxsize=512)
def _block(glyph: str, color: str, background: str | None = None) -> Segment:
    """Return a cell with one or two colors. Cached because a ring uses few combinations."""
    return Segment(glyph, Style(color=color, bgcolor=background))


@lru_cache(maxsize=4)
def draw_overlay(
    overlay: RingOverlay, width: int, height: int
) -> Mapping[tuple[int, int], Segment]:
    """Return the overlay's segments by (column, row).

    Lines are drawn first, then the caption over them, and then the labels that fit around the
    caption.
    """
    cells = dict[tuple[int, int], Segment]()
    for start, end, style in overlay.lines:
        for cell, dots in inner_line(start, end, width, height):
            cells[cell] = Segment(dots, Style.parse(style))
    texts = []
    top = (height - len(overlay.caption)) // 2
    for y, (line, style) in enumerate(overlay.caption, top):
        text = truncate_middle(stabilize_width(line), width)
        texts.append((((width - cell_width(text)) // 2, y), text, style))
    for position, label, style in overlay.labels:
        text = stabilize_width(label)
        texts.append((inner_label_origin(position, cell_width(text), width, height), text, style))
    occupied = set[tuple[int, int]]()
    for (x, y), text, style in texts:
        span = {(x + offset, y) for offset in range(cell_width(text))}
        if span & occupied:
            continue
        occupied |= span
        # The first cell holds the entire text, and the cells that it covers are empty.
        cells.update(dict.fromkeys(span, Segment("")))
        cells[x, y] = Segment(text, Style.parse(style))
    return cells
