"""The nodes' shares of the token ring, with one arc per node, and a rim that shows range health.

The length of an arc is the share of the ring that the node owns. The rim is dim next to healthy
ranges, amber next to degraded ones, red where requests fail, and pale where ranges are being
streamed. Each character cell has two pixels. Without colors, an arc shows its node's symbol, and
the rim shows the symbols of `Rim`. The arc of a node that is not responding is dark gray. During
a network partition, an arc has the color of its side.

The arcs are not positions on the ring, and a key's replicas are not neighboring arcs. Gaps
therefore separate the arcs, and no key is drawn on one. The center names the located key or the
latest request, and lines lead from the request's coordinator to the nodes involved.
"""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from itertools import product
from operator import itemgetter
from typing import NamedTuple

from rich.segment import Segment
from rich.style import Style
from rich.text import Text
from textual.geometry import Size
from textual.reactive import reactive
from textual.strip import Strip
from textual.widget import Widget

from kvctl.dashboard.charts.ring_raster import (
    Arcs,
    Pixels,
    hole_cells,
    inner_label_origin,
    inner_line,
    partition_at,
    rim_raster,
    ring_raster,
    ring_strip,
)
from kvctl.dashboard.widgets.glyphs import (
    DIM,
    FULL,
    INK,
    OFFLINE,
    node_color,
    node_symbol,
    side_color,
)
from kvctl.dashboard.widgets.ring_legend import (
    OFFLINE_SYMBOL,
    RIM_BLOCK,
    Rim,
    owner_legend,
    rim_legend,
    scale_rim,
    side_legend,
)
from kvctl.health.request_model import RangeHealth
from kvctl.text.width import cell_width, stabilize_width, truncate, truncate_middle

STRIP_HEIGHT_MAX = 3
"""The height below which the ring is drawn as a horizontal strip."""
RING_TITLE, RING_CAPTION = "ring ownership", "grouped by node"
GAP_PIXELS, GAP_SHARE_MAX = 2.5, 0.2
"""The width of the gap at the end of an arc, and the largest part of the arc that it may take."""
TEXT_GAP = 2
"""The cells between two texts inside the ring. With one, they would read as a single phrase."""
LABEL_SHIFT_MAX = 3
"""How many cells a label may move sideways to keep that gap."""

LEGEND_HEIGHT = 2
LEGEND_PANE_HEIGHT_MIN = 14
"""The height below which the entire pane is used for the ring."""
_UNHEALTHY = {RangeHealth.DEGRADED: Rim.DEGRADED, RangeHealth.BROKEN: Rim.NO_QUORUM}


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
    overlay: RingOverlay = RingOverlay()
    route: str = ""
    """A text version of the overlay's lines, shown below a strip."""
    offline: frozenset[str] = frozenset()
    """The nodes that are not responding."""
    sides: Mapping[str, str] = {}
    """Each node's side of a network partition, if there is one."""
    rim_side: str = ""
    """The side of the network partition that `health` describes."""
    key_hint: str = ""
    """The text that follows the title below a strip, if there is room."""
    failure: str = Rim.NO_QUORUM.label
    """The legend's words for the ranges that lack a quorum."""


class RingPane(Widget):
    """A widget that draws a `RingPicture`."""

    DEFAULT_CSS = "RingPane { background: $background; }"
    picture = reactive(RingPicture())
    _frame_picture, _frame_size = RingPicture(), Size(0, 0)
    """Copies of the picture and size for the current line, because Textual's lookups are slow."""
    _rim_pixels: Sequence[Rim] = ()

    def render_line(self, y: int) -> Strip:
        """Draw one line of the ring. In a short pane, the ring is unrolled into a strip."""
        if self._frame_picture is not self.picture or self._frame_size != self.size:
            self._frame_picture, self._frame_size = self.picture, self.size
            self._rim_pixels = self._scale_rim()
        (width, height), base = self._frame_size, self.visual_style.rich_style
        if self.picture.arcs is None:
            return Strip.blank(width, base)
        ring_height = height - LEGEND_HEIGHT if height >= LEGEND_PANE_HEIGHT_MIN else height
        if height < STRIP_HEIGHT_MAX:
            segments = self._strip_line(width) if y == 0 else self._caption_row(width)
        elif y >= ring_height:
            segments = self._segments(self._legend(width)[y - ring_height])
        else:
            overlay = draw_overlay(self.picture.overlay, width, ring_height)
            rows = ring_raster(width, ring_height)[y], rim_raster(width, ring_height)[y]
            segments = [
                overlay[x, y] if (x, y) in overlay else self._cell(arc, rim)
                for x, (arc, rim) in enumerate(zip(*rows, strict=True))
            ]
        return Strip(segments).adjust_cell_length(width, base).apply_style(base)

    def _segments(self, text: Text) -> list[Segment]:
        return list(Text.assemble(text).render(self.app.console))

    def _legend(self, width: int) -> tuple[Text, Text]:
        picture = self._frame_picture
        title = Text("" if picture.rim_side else "rim   ", DIM)
        rim = self._rim_legend(set(self._rim_pixels), width - title.cell_len)
        return (
            side_legend(picture.sides)
            if picture.sides and not picture.use_symbols
            else owner_legend(
                picture.node_indexes, picture.offline, width, use_symbols=picture.use_symbols
            ),
            title + rim if rim else rim,
        )

    def _rim_legend(self, states: Collection[Rim], width: int) -> Text:
        picture = self._frame_picture
        return rim_legend(
            states,
            width,
            use_symbols=picture.use_symbols,
            failure=picture.failure,
            side=picture.rim_side,
        )

    def _caption_row(self, width: int) -> list[Segment]:
        """Return as much of the caption as fits in one row, then the legend if there is room."""
        picture = self._frame_picture
        legend = self._rim_legend(set(self._rim_pixels) - {Rim.OK}, width // 2)
        # In a network partition, the rim cannot be read without knowing which side it describes.
        reserved = legend.cell_len if picture.rim_side else 0
        segments, remaining = list[Segment](), width - reserved
        heading = f"{RING_TITLE}, {RING_CAPTION}"
        name, *others = picture.overlay.caption or ((heading, DIM), (picture.key_hint, DIM))
        for text, style in filter(itemgetter(0), (name, (picture.route, ""), *others)):
            visible = truncate(stabilize_width(text), remaining - 2)
            if segments and visible != stabilize_width(text) and reserved:
                break
            segments.append(Segment(f"{visible}  ", Style.parse(style)))
            remaining -= cell_width(visible) + 2
            if remaining <= 2:
                break
        remaining += reserved
        if legend.cell_len <= remaining:
            segments += [Segment(" " * (remaining - legend.cell_len)), *self._segments(legend)]
        return segments

    def _cell(self, arc: Pixels, rim: Pixels) -> Segment:
        """Draw one character cell, which consists of two pixels.

        `arc` and `rim` give the pixels' ring positions on the arcs and on the rim.
        """
        if self._frame_picture.use_symbols:
            for position in arc:
                if position is not None:
                    return self._owner_symbol(position)
            states = (self._rim(position) for position in rim if position is not None)
            state = next(states, Rim.OK)
            return _block(state.symbol, state.color)
        upper, lower = map(self._pixel_color, arc, rim)
        if upper is None:
            return Segment(" ") if lower is None else _block("▄", lower)
        return _block("▀", upper, lower)

    def _pixel_color(self, arc: float | None, rim: float | None) -> str | None:
        if arc is not None:
            return None if self._is_gap(arc) else self._owner_color(arc)
        return None if rim is None else self._rim(rim).color

    def _owner_symbol(self, position: float) -> Segment:
        if self._is_gap(position):
            return Segment(" ")
        if self._is_offline(position):
            return _block(OFFLINE_SYMBOL, DIM)
        return _block(node_symbol(self._owner_index(position)), self._owner_color(position))

    def _strip_line(self, width: int) -> list[Segment]:
        """Draw the ring as one row, with the rim along its lower edge."""
        positions = ring_strip(width)
        states = [self._rim(position) for position in positions]
        if self._frame_picture.use_symbols:
            # Unhealthy stretches alternate between the owner's symbol and the rim's.
            return [
                _block(state.symbol, state.color)
                if x % 2 and state is not Rim.OK
                else self._owner_symbol(position)
                for x, (position, state) in enumerate(zip(positions, states, strict=True))
            ]
        colors = [self._pixel_color(position, None) for position in positions]
        cells = list(map(_strip_cell, colors, states))
        occupied = set[int]()
        for position, label, label_style in self.picture.overlay.labels:
            text = stabilize_width(label)
            length = cell_width(text)
            first = min(max(0, round(position * width - length / 2)), width - length)
            # Labels need a gap of one cell on each side.
            if first < 0 or occupied.intersection(range(first - 1, first + length + 1)):
                continue
            occupied.update(range(first, first + length))
            style = Style(color=INK, bgcolor=self._owner_color(position), bold=True)
            style += Style(underline=any(s is not Rim.OK for s in states[first : first + length]))
            if self._is_offline(position):
                style = Style.parse(label_style)
            cells[first : first + length] = [Segment(text, style), *[Segment("")] * (length - 1)]
        return cells

    # ------------------------------------------------------------ pixel lookup

    def _is_gap(self, position: float) -> bool:
        arcs, (width, height) = self._frame_picture.arcs, self._frame_size
        assert arcs is not None
        start, end = arcs.extents[self._owner(position)]
        if height < STRIP_HEIGHT_MAX:
            gap = 1 / width
        else:
            gap = GAP_PIXELS / (math.pi * min(width, 2 * height))
        return position > end - min(gap, GAP_SHARE_MAX * (end - start))

    def _owner(self, position: float) -> str:
        arcs = self._frame_picture.arcs
        assert arcs is not None
        return arcs.owners[arcs.order[partition_at(position, len(arcs.order))]]

    def _owner_index(self, position: float) -> int:
        return self._frame_picture.node_indexes.get(self._owner(position), 0)

    def _is_offline(self, position: float) -> bool:
        return self._owner(position) in self._frame_picture.offline

    def _owner_color(self, position: float) -> str:
        if self._is_offline(position):
            return OFFLINE
        side, index = (
            self._frame_picture.sides.get(self._owner(position)),
            self._owner_index(position),
        )
        return side_color(side, shaded=index % 2 == 1) if side else node_color(index)

    def _rim(self, position: float) -> Rim:
        return self._rim_pixels[partition_at(position, len(self._rim_pixels))]

    def _scale_rim(self) -> Sequence[Rim]:
        picture, (width, height) = self._frame_picture, self._frame_size
        if picture.arcs is None:
            return ()
        states = [
            _UNHEALTHY.get(picture.health[index], Rim.MOVING if index in picture.moving else Rim.OK)
            for index in picture.arcs.order
        ]
        # A circumference has about pi pixels per column, so each of these is drawn at least once.
        pixels = width if height < STRIP_HEIGHT_MAX else 2 * min(width, 2 * height)
        return scale_rim(states, max(1, pixels))


def _strip_cell(color: str | None, state: Rim) -> Segment:
    """Draw one cell of the unrolled ring. `color` is None in the gap between two arcs."""
    if state is not Rim.OK:
        return _block(RIM_BLOCK, state.color, color)
    return Segment(" ") if color is None else _block(FULL, color, color)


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
    caption. A label covers part of its arc only if there is no room for it nearby.
    """
    cells = dict[tuple[int, int], Segment]()
    for start, end, style in overlay.lines:
        for cell, dots in inner_line(start, end, width, height):
            cells[cell] = Segment(dots, Style.parse(style))
    reserved = set[tuple[int, int]]()

    def draw(text: str, style: str, origins: Iterable[tuple[int, int]]) -> None:
        """Draw text at the first origin that leaves a gap between it and all earlier text."""
        length = cell_width(text)
        for x, y in origins:
            span = [(x + offset, y) for offset in range(length)]
            if 0 <= x <= width - length and reserved.isdisjoint(span):
                reserved.update(
                    (column, y) for column in range(x - TEXT_GAP, x + length + TEXT_GAP)
                )
                # The first cell holds the entire text, and the cells that it covers are empty.
                cells.update(dict.fromkeys(span, Segment("")))
                cells[x, y] = Segment(text, Style.parse(style))
                return

    top = (height - len(overlay.caption)) // 2
    for y, (line, style) in enumerate(overlay.caption, top):
        text = truncate_middle(stabilize_width(line), width)
        draw(text, style, [((width - cell_width(text)) // 2, y)])
    for position, label, style in overlay.labels:
        text = stabilize_width(label)
        x, y = inner_label_origin(position, cell_width(text), width, height)
        outward = 1 if position < 0.5 else -1
        onto_arc = [(x + outward * shift, y) for shift in range(LABEL_SHIFT_MAX + 1)]
        draw(text, style, [*_clear_origins(x, y, cell_width(text), width, height), *onto_arc])
    return cells


def _clear_origins(x: int, y: int, length: int, width: int, height: int) -> list[tuple[int, int]]:
    """Return the origins near a cell at which a label stays inside the ring, best first.

    A label that touches the ring at both ends would seem to be drawn on top of it.
    """
    shifts = product(range(-LABEL_SHIFT_MAX, LABEL_SHIFT_MAX + 1), (0, -1, 1))
    nearest = sorted(shifts, key=lambda shift: math.hypot(shift[0], 2 * shift[1]))
    hole = hole_cells(width, height)
    return [
        (left, row)
        for left, row in ((x + dx, y + dy) for dx, dy in nearest)
        if hole.issuperset([(left, row), (left + length - 1, row)])
        and not hole.isdisjoint([(left - 1, row), (left + length, row)])
    ]
