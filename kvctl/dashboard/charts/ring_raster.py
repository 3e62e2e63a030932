"""Geometry for drawing the token ring in character cells.

A cell is about twice as tall as it is wide, so each cell is split into an upper and a lower pixel,
which a half-block character shows in two colors. Pixels are therefore roughly square, and a ring
that is h cells tall is 2h pixels across. Position 0 is at the top, and positions increase
clockwise.

        ▄▄████▄▄        pixel (x, y) ──▶ angle ──▶ position 0..1 ──▶ range
      ██▀      ▀██
      ██▄      ▄██      None: not on the ring
        ▀▀████▀▀

Lines inside the ring use braille characters, which have a finer resolution of two by four dots.

Adjacent ranges have different replicas. If 1,024 ranges were drawn in token order on a hundred
pixels, a dead node would appear as scattered dots. `layout_arcs` therefore sorts the ranges by
their first replica and then by the others. Each node gets one arc, and a dead node also shows up as
a few contiguous segments of the other arcs.
"""

import math
from collections import defaultdict
from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from kvctl.dashboard.charts.line_chart import BRAILLE_BLANK, BRAILLE_DOTS
from kvctl.text.node_names import natural_order
from kvctl_node.ring.partition_map import PartitionMap

THICKNESS = 0.34
"""Thickness of the ring including its rim, as a fraction of its radius."""

LINE_DEPTH_MAX = 0.5
"""How far a line may curve toward the text at the center, as a fraction of the inner radius."""
RIM_PIXELS, RIM_GAP_PIXELS = 1.3, 0.7
"""The thickness of the rim around the ring, and of the gap between the two."""

Pixels = tuple[float | None, float | None]
"""The ring positions of a cell's upper and lower pixel."""
Raster = tuple[tuple[Pixels, ...], ...]
"""Rows of cells."""


@lru_cache(maxsize=16)
def ring_raster(width: int, height: int) -> Raster:
    """Rasterize the ring, centered in an area of `width` by `height` cells.

    The ring is as large as possible while leaving room for its rim.
    """
    radius = min(width, 2 * height) / 2
    inner = radius * (1 - THICKNESS)
    return _band(width, height, inner, max(inner + 1, radius - RIM_PIXELS - RIM_GAP_PIXELS))


@lru_cache(maxsize=16)
def rim_raster(width: int, height: int) -> Raster:
    """Rasterize the thin rim that surrounds the ring of `ring_raster`."""
    radius = min(width, 2 * height) / 2
    return _band(width, height, radius - RIM_PIXELS, radius)


@lru_cache(maxsize=16)
def hole_cells(width: int, height: int) -> frozenset[tuple[int, int]]:
    """Return the column and row of each cell that lies entirely inside the ring."""
    inner = min(width, 2 * height) / 2 * (1 - THICKNESS)
    return frozenset(
        (x, y)
        for y, row in enumerate(_band(width, height, 0, inner))
        for x, pixels in enumerate(row)
        if None not in pixels
    )


def _band(width: int, height: int, inner: float, outer: float) -> Raster:
    """Rasterize the pixels whose distance from the center is between `inner` and `outer`."""
    center_x, center_y = width / 2, float(height)

    def position(x: int, y: int) -> float | None:
        dx, dy = x + 0.5 - center_x, y + 0.5 - center_y
        if not inner <= math.hypot(dx, dy) <= outer:
            return None
        return math.atan2(dx, -dy) / math.tau % 1.0

    return tuple(
        tuple((position(x, 2 * y), position(x, 2 * y + 1)) for x in range(width))
        for y in range(height)
    )


def ring_strip(width: int) -> list[float]:
    """Unroll the ring into one row and return the ring position at the center of each cell."""
    return [(x + 0.5) / width for x in range(width)]


def partition_at(position: float, partitions: int) -> int:
    """Return the index of the range at a ring position between 0 and 1."""
    return min(partitions - 1, int(position * partitions))


@lru_cache(maxsize=64)
def inner_line(
    start: float, end: float, width: int, height: int
) -> tuple[tuple[tuple[int, int], str], ...]:
    """Draw a line inside the ring from `start` to `end`, curving around the center.

    Return a `((column, row), braille character)` pair for each cell of the line.
    """
    sweep = (end - start + 0.5) % 1 - 0.5
    depth = min(LINE_DEPTH_MAX, 1.5 * abs(sweep))
    dots: dict[tuple[int, int], int] = defaultdict(int)
    steps = 4 * (width + height)
    for step in range(steps + 1):
        progress = step / steps
        x, y = _inner_point(
            start + sweep * progress, depth * math.sin(math.pi * progress), width, height
        )
        dots[int(x), int(y / 2)] |= BRAILLE_DOTS[int(2 * y) % 4][int(2 * x) % 2]
    return tuple((cell, chr(BRAILLE_BLANK + code)) for cell, code in dots.items())


def inner_label_origin(position: float, length: int, width: int, height: int) -> tuple[int, int]:
    """Return the column and row at which a label of `length` cells starts inside the ring."""
    x, y = _inner_point(position, 0.0, width, height)
    angle = math.tau * position
    return round(x - length / 2 * (1 + math.sin(angle))), int((y + math.cos(angle)) / 2)


def _inner_point(position: float, depth: float, width: int, height: int) -> tuple[float, float]:
    """Return a point inside the ring, at the angle given by `position`.

    `depth` is 0 at the ring's inner edge and 1 at its center.
    """
    inner = (min(width, 2 * height) / 2 * (1 - THICKNESS) - 0.5) * (1 - depth)
    angle = math.tau * position
    return width / 2 + inner * math.sin(angle), height - inner * math.cos(angle)


DataCenters = tuple[frozenset[str], ...]
"""The nodes in each data center, or an empty tuple if there is only one data center."""


class Arcs(NamedTuple):
    """The layout of the ranges around the drawn ring."""

    owners: tuple[str, ...]
    """For each range, the node in whose arc the range is drawn."""
    order: tuple[int, ...]
    """The ranges in clockwise drawing order."""
    extents: Mapping[str, tuple[float, float]]
    """The ring positions at which each node's arc starts and ends."""

    @property
    def midpoints(self) -> dict[str, float]:
        """The ring position of the middle of each node's arc."""
        return {node: (start + end) / 2 for node, (start, end) in self.extents.items()}


@lru_cache(maxsize=8)
def layout_arcs(
    ring: PartitionMap, moving: frozenset[int] = frozenset(), dcs: DataCenters = ()
) -> Arcs:
    """Group the ranges into one arc per node, with the `moving` ranges at the end of each arc.

    With several data centers, a range has replicas in each of them, and the ring always lists the
    first data center's replicas first. To give every node an arc, each data center gets an equal
    sector of the circle, in which ranges are grouped by that data center's replicas.
    """
    names = sorted({name for owners in ring.owners for name in owners}, key=natural_order)
    ranks = {name: rank for rank, name in enumerate(names)}
    arc_owners, sort_keys = [], []
    for partition, owners in enumerate(ring.owners):
        sector = partition * len(dcs) // ring.partitions
        owner = next((name for name in owners if dcs and name in dcs[sector]), owners[0])
        other_ranks = sorted(ranks[name] for name in owners if name != owner)
        arc_owners.append(owner)
        sort_keys.append((sector, ranks[owner], partition in moving, other_ranks, partition))
    order = tuple(key[-1] for key in sorted(sort_keys))
    indexes = defaultdict[str, list[int]](list)
    for index, partition in enumerate(order):
        indexes[arc_owners[partition]].append(index)
    extents = {
        node: (arc[0] / ring.partitions, (arc[-1] + 1) / ring.partitions)
        for node, arc in indexes.items()
    }
    return Arcs(tuple(arc_owners), order, extents)
