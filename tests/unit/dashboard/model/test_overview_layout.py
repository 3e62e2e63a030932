"""Tests for the sizes of the overview's panes."""

import pytest

from kvctl.dashboard.model.overview_layout import (
    GOSSIP,
    NODES,
    REQUESTS,
    SUMMARIES,
    OverviewLayout,
    Space,
    TableSize,
    share_lines,
)

TABLES = {NODES: TableSize(3, 6), GOSSIP: TableSize(3, 5), REQUESTS: TableSize(3, 20)}


@pytest.mark.parametrize(
    ("width", "height", "columns", "table_width"),
    [
        (99, 60, (0, 99, 0), 99),
        (100, 60, (40, 60, 0), 58),
        (149, 60, (40, 109, 0), 107),
        (150, 49, (40, 78, 32), 76),
        (150, 50, (42, 78, 30), 76),
        (300, 50, (64, 78, 158), 76),
    ],
)
def test_a_larger_screen_adds_the_ring_and_then_the_node_details(
    width: int, height: int, columns: tuple[int, int, int], table_width: int
) -> None:
    layout = OverviewLayout(width, height, height - 4)
    assert (layout.columns, layout.table_width) == (columns, table_width)
    assert layout._replace(has_details=False).columns == (columns[0], width - columns[0], 0)


@pytest.mark.parametrize(
    ("width", "height", "frames"), [(120, 15, [1, 1]), (120, 16, [3, 3]), (80, 16, [1, 2])]
)
def test_a_table_needs_lines_for_its_heading_border_and_scroll_bar(
    width: int, height: int, frames: list[int]
) -> None:
    layout = OverviewLayout(width, height, height)
    for table, frame in zip((NODES, GOSSIP), frames, strict=True):
        assert layout.table_size(table, 7, is_too_wide=False) == (frame, 7)
        assert layout.table_size(table, 7, is_too_wide=True) == (frame + 1, 7)
        empty = layout.table_size(table, 0, is_too_wide=False)
        assert empty.full == empty.least == frame + 1


@pytest.mark.parametrize(
    ("space", "focused", "heights"),
    [
        (Space(3, None), NODES, (3, 0, 0, 0)),
        (Space(8, None), NODES, (4, 4, 0, 0)),
        (Space(14, None), NODES, (7, 4, 0, 3)),
        (Space(14, None), GOSSIP, (4, 7, 0, 3)),
        (Space(15, None), GOSSIP, (4, 8, 0, 3)),
        (Space(16, None), REQUESTS, (4, 4, 8, 0)),
        (Space(18, None), NODES, (9, 6, 0, 3)),
        (Space(18, 0), NODES, (9, 4, 0, 5)),
        (Space(21, None), NODES, (9, 8, 1, 3)),
        (Space(26, 2), NODES, (9, 8, 4, 5)),
        (Space(40, 2), NODES, (9, 8, 16, 7)),
        (Space(40, 10), NODES, (9, 8, 13, 10)),
        (Space(40, 20), NODES, (9, 8, 10, 13)),
    ],
)
def test_lines_go_to_the_focused_table_first_and_to_the_requests_last(
    space: Space, focused: str, heights: tuple[int, ...]
) -> None:
    panes = (NODES, GOSSIP, REQUESTS, SUMMARIES)
    assert share_lines(space, TABLES, focused) == dict(zip(panes, heights, strict=True))


def test_without_requests_the_summaries_fill_a_narrow_screen_only() -> None:
    tables = {name: TABLES[name] for name in (NODES, GOSSIP)}
    assert share_lines(Space(40, None), tables, NODES)[SUMMARIES] == 23
    assert share_lines(Space(40, 9), tables, NODES)[SUMMARIES] == 9


@pytest.mark.parametrize(
    ("width", "height", "lines", "summaries"),
    [(80, 44, 35, 3), (120, 38, 31, 10), (200, 50, 43, 13)],
)
def test_the_panes_share_the_lines_that_the_faults_and_the_ring_leave(
    width: int, height: int, lines: int, summaries: int
) -> None:
    heights = OverviewLayout(width, height, height - 4).heights(TABLES, 3, NODES, None)
    assert (sum(heights.values()), heights[SUMMARIES]) == (lines, summaries)


@pytest.mark.parametrize(
    ("lines", "narrated", "heights"),
    [
        (0, GOSSIP, {GOSSIP: 1}),
        (5, "ring", {NODES: 5}),
        (13, GOSSIP, {GOSSIP: 8}),
        (14, GOSSIP, {GOSSIP: 8, REQUESTS: 6}),
        (16, GOSSIP, {GOSSIP: 8, REQUESTS: 8}),
        (17, GOSSIP, {GOSSIP: 8, NODES: 9}),
        (30, REQUESTS, {REQUESTS: 13, NODES: 9, GOSSIP: 8}),
    ],
)
def test_a_demo_shows_its_table_and_the_others_that_fit_in_full(
    lines: int, narrated: str, heights: dict[str, int]
) -> None:
    assert OverviewLayout(120, 35, lines).heights(TABLES, 0, NODES, narrated) == heights
