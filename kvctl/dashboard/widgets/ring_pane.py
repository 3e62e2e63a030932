"""The ring by health: dim if fully served, amber if an owner is missing, red if requests fail.

The ranges of the selected node are bright, and have its colour if they are healthy. Ranges that
move to other owners are a band at the end of each arc, which shrinks as the copies arrive. A
character cell has two pixels. Without colours, each cell shows the sign of the owner, `~` if an
owner is missing, `!` if requests fail, or `>` if the range moves.

The middle names a key or the last operation. Its partition is white, and lines lead from there or
from the coordinator to the nodes involved.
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

from kvctl.analysis.availability import Service
from kvctl.analysis.diagrams.ring_raster import (
    Arcs,
    inner_label,
    inner_line,
    partition_at,
    ring_raster,
    ring_strip,
)
from kvctl.dashboard.widgets.glyphs import MARK, color_of_node, sign_of_node
from kvctl.text.width import cut, cut_middle, steady, width_of

STRIP_HEIGHT_MAX = 3
"""A lower pane shows the ring as a strip."""
_INK = "#000000"
MARK_REACH = 0.006
"""Reach of a mark to each side, as a fraction of the ring."""

SERVED = ("#2c3a49", "#394a5c")
"""Alternating colours of fully served ranges, to separate neighbouring owners."""
_TROUBLED = {Service.DEGRADED: ("#8f6a14", "#f5b82e"), Service.BROKEN: ("#b3261e", "#ff5449")}
"""Colours for other nodes, and for the selected one."""
_TROUBLED_SIGNS = {Service.DEGRADED: "~", Service.BROKEN: "!"}
_MOVING, _MOVING_SIGN = "#a3b2c4", ">"


class Label(NamedTuple):
    """A text inside the ring, at a position of the ring."""

    position: float
    text: str
    style: str = ""


class Line(NamedTuple):
    """A line inside the ring, between two positions of the ring."""

    start: float
    end: float
    style: str = ""


class Inside(NamedTuple):
    """What is drawn inside the ring."""

    middle: tuple[tuple[str, str], ...] = ()
    """Lines in the middle, each with its style; below a strip they form one row."""
    labels: tuple[Label, ...] = ()
    lines: tuple[Line, ...] = ()


class RingPicture(NamedTuple):
    """The content of a ring pane."""

    arcs: Arcs | None = None
    """None until the ring is known."""
    places: Mapping[str, int] = {}
    """Node → its index in the configuration."""
    in_signs: bool = False
    """Whether it is drawn with signs instead of blocks."""
    health: tuple[Service, ...] = ()
    """The health of every partition."""
    moving: frozenset[int] = frozenset()
    """Partitions that are still moving to other owners."""
    selected: str = ""
    """The node whose ranges are bright."""
    marked: int | None = None
    """The partition of the key or operation shown."""
    inside: Inside = Inside()
    way: str = ""
    """The lines in words, for a strip."""


class RingPane(Widget):
    """Draws a `RingPicture`."""

    DEFAULT_CSS = "RingPane { background: $background; }"
    picture = reactive(RingPicture())
    _drawn, _room = RingPicture(), Size(0, 0)
    """The picture and the size of the line that is drawn: Textual looks both up at length."""

    def render_line(self, y: int) -> Strip:
        """One line of the raster, or of the strip."""
        self._drawn, self._room = self.picture, self.size
        (width, height), base = self._room, self.visual_style.rich_style
        if self.picture.arcs is None:
            return Strip.blank(width, base)
        if height >= STRIP_HEIGHT_MAX:
            inside = drawn_inside(self.picture.inside, width, height)
            segments = [
                inside[x, y] if (x, y) in inside else self._cell(upper, lower)
                for x, (upper, lower) in enumerate(ring_raster(width, height)[y])
            ]
        else:
            segments = self._strip_line(width) if y == 0 else self._words(width)
        return Strip(segments).adjust_cell_length(width, base).apply_style(base)

    def _words(self, width: int) -> list[Segment]:
        """The lines of the middle in one row, as far as they fit."""
        segments, left = [], width
        name, *others = self.picture.inside.middle or (("", ""),)
        for text, style in (name, (self.picture.way, ""), *others):
            shown = cut(steady(text), left)
            segments.append(Segment(f"{shown}  ", Style.parse(style)))
            left -= width_of(shown) + 2
            if left <= 0:
                break
        return segments

    def _cell(self, upper: float | None, lower: float | None) -> Segment:
        position = lower if upper is None else upper
        if position is None:
            return Segment(" ")
        if self._drawn.in_signs:
            return self._sign_cell(position)
        color = self._look(position)[0]
        if upper is None or lower is None:
            return _block("▄" if upper is None else "▀", color)
        return _block("▀", color, self._look(lower)[0])

    def _sign_cell(self, position: float) -> Segment:
        """One character, reversed if marked."""
        color, sign = self._look(position)
        return Segment(sign, Style(color=color, reverse=self._is_marked(position)))

    def _strip_line(self, width: int) -> list[Segment]:
        if self._drawn.in_signs:
            return [self._sign_cell(position) for position in ring_strip(width)]
        # Two positions to a cell, as left and right half blocks.
        colors = [self._look(position)[0] for position in ring_strip(2 * width)]
        cells = [
            _block("▌", left, right) for left, right in zip(colors[::2], colors[1::2], strict=True)
        ]
        taken = set[int]()
        for position, label, _ in self.picture.inside.labels:
            text = steady(label)
            length = width_of(text)
            first = min(max(0, round(position * width - length / 2)), width - length)
            # A cell on each side separates it from the next name.
            if first < 0 or taken.intersection(range(first - 1, first + length + 1)):
                continue
            taken.update(range(first, first + length))
            ground = colors[2 * first]
            style = Style(color=_INK if ground == MARK else MARK, bgcolor=ground, bold=True)
            cells[first : first + length] = [Segment(text, style), *[Segment("")] * (length - 1)]
        return cells

    # ------------------------------------------------------------ what lies where

    def _is_marked(self, position: float) -> bool:
        arcs, marked = self._drawn.arcs, self._drawn.marked
        if arcs is None or marked is None:
            return False
        distance = abs(position - arcs.places[marked])
        reach = max(MARK_REACH, 0.4 / max(1, 2 * self._room.height, self._room.width))
        return min(distance, 1 - distance) <= reach

    def _look(self, position: float) -> tuple[str, str]:
        """The colour and the sign of a pixel: those of the least healthy partition there, so that
        no trouble is hidden."""
        picture, arcs = self._drawn, self._drawn.arcs
        assert arcs is not None
        count = len(arcs.order)
        # A strip has two pixels per column, and the circle of a raster has about pi.
        span = max(1, count // max(2 * self._room.width, 1))
        first = min(partition_at(position, count), count - span)
        partition = min(arcs.order[first : first + span], key=picture.health.__getitem__)
        owner, health = arcs.owners[partition], picture.health[partition]
        place, is_selected = picture.places.get(owner, 0), owner == picture.selected
        color = color_of_node(place) if is_selected else SERVED[place % 2]
        sign = sign_of_node(place)
        if health is not Service.FULL:
            color, sign = _TROUBLED[health][is_selected], _TROUBLED_SIGNS[health]
        elif partition in picture.moving:
            color, sign = _MOVING, _MOVING_SIGN
        return MARK if self._is_marked(position) else color, sign


@lru_cache(maxsize=512)
def _block(sign: str, color: str, ground: str | None = None) -> Segment:
    """A cell with one or two colours. Cached, because a ring has few."""
    return Segment(sign, Style(color=color, bgcolor=ground))


@lru_cache(maxsize=4)
def drawn_inside(inside: Inside, width: int, height: int) -> Mapping[tuple[int, int], Segment]:
    """(column, row) → what is there: the lines, then the text in the middle over them, then the
    labels that fit beside it."""
    cells = dict[tuple[int, int], Segment]()
    for start, end, style in inside.lines:
        for cell, dots in inner_line(start, end, width, height):
            cells[cell] = Segment(dots, Style.parse(style))
    texts = []
    top = (height - len(inside.middle)) // 2
    for y, (said, style) in enumerate(inside.middle, top):
        text = cut_middle(steady(said), width)
        texts.append((((width - width_of(text)) // 2, y), text, style))
    for position, label, style in inside.labels:
        text = steady(label)
        texts.append((inner_label(position, width_of(text), width, height), text, style))
    taken = set[tuple[int, int]]()
    for (x, y), text, style in texts:
        place = {(x + after, y) for after in range(width_of(text))}
        if place & taken:
            continue
        taken |= place
        # The first cell has the whole text; the cells after it are empty.
        cells.update(dict.fromkeys(place, Segment("")))
        cells[x, y] = Segment(text, Style.parse(style))
    return cells
