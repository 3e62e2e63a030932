"""Tests for rasterizing the ring into terminal cells and laying out each node's arc."""

from itertools import groupby

import pytest
from msgspec.structs import replace

from kvctl.dashboard.charts.ring_raster import (
    inner_label_origin,
    inner_line,
    layout_arcs,
    partition_at,
    rim_raster,
    ring_raster,
    ring_strip,
)
from kvctl.dashboard.charts.sparkline import sparkline
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES, make_ring


@pytest.mark.parametrize("size", [(38, 18), (60, 30), (20, 8), (11, 5)])
def test_raster_contains_the_full_circle(size: tuple[int, int]) -> None:
    raster = ring_raster(*size)
    assert (len(raster), {len(row) for row in raster}) == (size[1], {size[0]})
    positions = [
        position for row in raster for cell in row for position in cell if position is not None
    ]
    assert {int(position * 10) for position in positions} == {*range(10)}


def test_circle_starts_at_the_top_and_runs_clockwise() -> None:
    raster = rim_raster(40, 20)
    samples = (raster[0][21][0], raster[10][39][0], raster[19][20][1] or raster[19][20][0])
    assert [position and round(4 * position) for position in samples] == [0, 1, 2]


@pytest.mark.parametrize("size", [(38, 18), (62, 30)])
@pytest.mark.parametrize("end", [0.1, 0.5, 0.9])
def test_inner_lines_and_labels_do_not_overlap_the_ring(size: tuple[int, int], end: float) -> None:
    raster = ring_raster(*size)
    line = inner_line(0.0, end, *size)
    x, y = inner_label_origin(end, 3, *size)
    inside = [*(cell for cell, _ in line[1:-1]), *((x + offset, y) for offset in range(3))]
    assert all(raster[y][x] == (None, None) for x, y in inside)


def test_every_position_maps_to_a_range() -> None:
    assert (partition_at(0.0, 64), partition_at(0.999999999, 64)) == (0, 63)
    assert [partition_at(position, 8) for position in ring_strip(8)] == [*range(8)]


def test_each_node_has_one_arc_with_moving_ranges_at_the_end() -> None:
    ring, moving = make_ring(partitions=1024), frozenset(range(0, 1024, 3))
    arcs = layout_arcs(ring, moving)
    assert sorted(arcs.order) == [*range(1024)]
    pieces = [
        group
        for group, _ in groupby(
            arcs.order, lambda partition: (arcs.owners[partition], partition in moving)
        )
    ]
    assert pieces == [(name, moves) for name in NAMES for moves in (False, True)]
    for node, (start, end) in arcs.extents.items():
        inside = arcs.order[round(start * 1024) : round(end * 1024)]
        assert sorted(inside) == [index for index in range(1024) if arcs.owners[index] == node]
    for node, middle in arcs.midpoints.items():
        assert arcs.owners[arcs.order[int(middle * 1024)]] == node


def test_arcs_include_nodes_from_every_data_center() -> None:
    """The arcs must include nodes from every data center.

    The topology lists the replicas of one data center first.
    """
    ring = make_ring(NAMES[:4], n=4, partitions=1024)
    ring = replace(ring, owners=tuple(tuple(sorted(row)) for row in ring.owners))
    assert [*layout_arcs(ring).midpoints] == ["n1"]
    dcs = (frozenset({"n2", "n4"}), frozenset({"n1", "n3"}))
    assert [*layout_arcs(ring, dcs=dcs).midpoints] == ["n2", "n1"]


@pytest.mark.parametrize(
    ("samples", "width", "top", "shown"),
    [([0, 5, 10], 5, None, "  ▁▅█"), ([], 3, None, "   "), ([1, 2, 3, 99], 2, 9, "▃█")],
)
def test_sparkline_is_right_aligned(
    samples: list[float], width: int, top: float | None, shown: str
) -> None:
    assert sparkline(samples, width, top=top) == shown
