"""A ring drawn in character cells: which partition each half of a cell shows.

A cell is about twice as high as wide, so each is split into an upper and a lower half, and a
half-block character shows two colours. Pixels are therefore about square, and a ring of height h
cells is 2h pixels across. Position 0 of the ring is at the top; positions grow clockwise.

        ▄▄████▄▄        pixel (x, y) ──▶ angle ──▶ position 0..1 ──▶ partition
      ██▀      ▀██
      ██▄      ▄██      None: not on the ring
        ▀▀████▀▀

Lines inside the ring are finer: they consist of braille characters, with two by four dots each.

Neighbouring partitions have different owners. If a ring of 1,024 partitions were drawn in its own
order on a hundred pixels, a dead node would show as scattered dots. So the partitions are sorted
by their primary owner, then by their other replicas (`arcs_of`). Each node has one arc, and a dead
node shows as a few whole pieces of the others.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from kvctl.text.node_names import natural_order
from kvctl_node.ring.partition_map import PartitionMap

THICKNESS = 0.34
"""Thickness of the ring, as a fraction of its radius."""

LINE_DEPTH_MAX = 0.5
"""How near a line inside the ring comes to its middle, which has text."""
_DOTS = ((0x01, 0x08), (0x02, 0x10), (0x04, 0x20), (0x40, 0x80))
"""The dots of a braille character, row by row, as offsets from U+2800."""

Raster = tuple[tuple[tuple[float | None, float | None], ...], ...]
"""Rows of cells; each cell is (position of the upper pixel, position of the lower)."""


@lru_cache(maxsize=16)
def ring_raster(width: int, height: int) -> Raster:
    """The largest centred ring that fits into `width` x `height` cells. Positions are 0 to 1."""
    pixels = min(width, 2 * height)
    radius = pixels / 2
    center_x, center_y = width / 2, float(height)

    def position(x: int, y: int) -> float | None:
        dx, dy = x + 0.5 - center_x, y + 0.5 - center_y
        distance = math.hypot(dx, dy)
        if not radius * (1 - THICKNESS) <= distance <= radius:
            return None
        return math.atan2(dx, -dy) / math.tau % 1.0

    return tuple(
        tuple((position(x, 2 * y), position(x, 2 * y + 1)) for x in range(width))
        for y in range(height)
    )


def ring_strip(width: int) -> list[float]:
    """The ring as one line: the position in the middle of each cell."""
    return [(x + 0.5) / width for x in range(width)]


def partition_at(position: float, partitions: int) -> int:
    """The partition at a position of the ring."""
    return min(partitions - 1, int(position * partitions))


@lru_cache(maxsize=64)
def inner_line(
    start: float, end: float, width: int, height: int
) -> tuple[tuple[tuple[int, int], str], ...]:
    """A line inside the ring, from one position to another, around the middle.

    Returns ((column, row), braille character) for each cell of the line.
    """
    way = (end - start + 0.5) % 1 - 0.5
    depth = min(LINE_DEPTH_MAX, 1.5 * abs(way))
    dots: dict[tuple[int, int], int] = defaultdict(int)
    steps = 4 * (width + height)
    for step in range(steps + 1):
        part = step / steps
        x, y = _inner_point(start + way * part, depth * math.sin(math.pi * part), width, height)
        dots[int(x), int(y / 2)] |= _DOTS[int(2 * y) % 4][int(2 * x) % 2]
    return tuple((cell, chr(0x2800 + code)) for cell, code in dots.items())


def inner_label(position: float, length: int, width: int, height: int) -> tuple[int, int]:
    """The (column, row) where a text of `length` cells begins, inside the ring at a position."""
    x, y = _inner_point(position, 0.0, width, height)
    away = math.tau * position
    return round(x - length / 2 * (1 + math.sin(away))), int((y + math.cos(away)) / 2)


def _inner_point(position: float, depth: float, width: int, height: int) -> tuple[float, float]:
    """A point in pixels, `depth` of the way from the inner edge of the ring to its middle."""
    inner = (min(width, 2 * height) / 2 * (1 - THICKNESS) - 0.5) * (1 - depth)
    away = math.tau * position
    return width / 2 + inner * math.sin(away), height - inner * math.cos(away)


Centers = tuple[frozenset[str], ...]
"""The nodes of each data center; empty if there is only one."""


class Arcs(NamedTuple):
    """Where the partitions of a ring are drawn."""

    owners: tuple[str, ...]
    """For each partition the node at whose arc it is."""
    order: tuple[int, ...]
    """The partitions as they follow each other on the circle."""
    places: tuple[float, ...]
    """The position of each partition."""
    middles: Mapping[str, float]
    """Node → the middle of its arc."""


@lru_cache(maxsize=8)
def arcs_of(
    ring: PartitionMap, moving: frozenset[int] = frozenset(), centers: Centers = ()
) -> Arcs:
    """The partitions by owner; those that move are at the end of each arc.

    With several data centers a partition has an owner in each, and the map names those of the first
    center first. So each center's are taken for its share of the circle, side by side.
    """
    names = sorted({name for owners in ring.owners for name in owners}, key=natural_order)
    ranks = {name: rank for rank, name in enumerate(names)}
    drawn_at, sort_keys = [], []
    for partition, owners in enumerate(ring.owners):
        at = partition * len(centers) // ring.partitions
        owner = next((one for one in owners if centers and one in centers[at]), owners[0])
        kin = sorted(ranks[name] for name in owners if name != owner)
        drawn_at.append(owner)
        sort_keys.append((at, ranks[owner], partition in moving, kin, partition))
    order = tuple(key[-1] for key in sorted(sort_keys))
    places, arcs = [0.0] * ring.partitions, defaultdict[str, list[float]](list)
    for place, partition in enumerate(order):
        places[partition] = (place + 0.5) / ring.partitions
        arcs[drawn_at[partition]].append(places[partition])
    middles = {node: (arc[0] + arc[-1]) / 2 for node, arc in arcs.items()}
    return Arcs(tuple(drawn_at), order, tuple(places), middles)
