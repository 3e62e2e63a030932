"""Tests that the grid of token ranges shows the true replicas of every range."""

import re

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.model.range_map import CHANGE_SHOWN_MS, RangeRole, fit_grid, range_roles
from kvctl.dashboard.pages.vnodes import vnode_rows
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import MARK, RANGE_SHADES, node_color
from kvctl.dashboard.widgets.range_grid import CURSOR_MARK, RangeGrid
from kvctl_node.protocol.admin_messages import ChangesAnswer
from kvctl_node.ring.partition_map import PartitionMap
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_dashboard, shown_in
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    cluster_observation,
    make_ring,
    node_response,
    view_after,
)

RING = make_ring(partitions=1024)
PENDING = ChangesAnswer(epoch=2, phase="", pending=True, uuid="", members={})


def observed(
    ring: PartitionMap, at_ms: int = BEGAN_MS, changes: ChangesAnswer | None = None
) -> list[Observation]:
    """Return the description of a cluster with `ring`, and responses that confirm it."""
    responses = (node_response(name, at_ms + 1, ring_hash=ring.hash.hex()) for name in NAMES)
    return [
        replace(cluster_observation(at_ms=at_ms), ring=ring.to_document()),
        *(replace(response, changes=changes) for response in responses),
    ]


def movable(ring: PartitionMap) -> list[int]:
    return [index for index, row in enumerate(ring.owners) if "n1" in row and "n2" not in row]


def moved(ring: PartitionMap, index: int) -> PartitionMap:
    """Return the ring in which n1 has handed one range to n2."""
    owners = list(ring.owners)
    owners[index] = tuple("n2" if name == "n1" else name for name in owners[index])
    return replace(ring, epoch=ring.epoch + 1, previous_hash=ring.hash, owners=tuple(owners))


def ranges_with(role: RangeRole, node: str, *observations: Observation, at_ms=NOW_MS) -> list[int]:
    roles = range_roles(view_after(*observations), node, at_ms)
    return [index for index, found in enumerate(roles) if found is role]


def half_block_colors(dashboard: Dashboard) -> list[str]:
    """Read the color of each range from the screen, in token order."""
    pane, colors = dashboard.app.query_one("#range-grid"), []
    for strip in map(pane.render_line, range(pane.size.height)):
        styles = [style for text, style, _ in strip for character in text if character == "▀"]
        colors += [style.color.get_truecolor().hex for style in styles]
        colors += [style.bgcolor.get_truecolor().hex for style in styles]
    return colors


def test_all_1024_ranges_are_drawn_at_80x24_for_the_selected_node() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("v")
        for node in NAMES[:2]:
            await dashboard.settle()
            is_highlighted = [color in RANGE_SHADES for color in half_block_colors(dashboard)]
            expected = [node in row for row in RING.owners]
            assert is_highlighted[1:] == expected[1:], "the cursor covers the first range"
            assert f"{sum(expected)} ranges replicated on {node}" in dashboard.text
            await dashboard.press("down")
        await dashboard.press("w")
        await dashboard.type("cart")
        await dashboard.press("escape")
        assert half_block_colors(dashboard).index(MARK) == RING.partition_of(b"cart")
        await dashboard.press("escape")
        assert MARK not in half_block_colors(dashboard)
        await dashboard.press("v")
        assert "overview › n3" in dashboard.header

    run_dashboard(scenario, *observed(RING), size=(80, 24))


def test_a_large_ring_is_paged_without_leaving_out_a_range() -> None:
    ring = make_ring(partitions=2048)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("v", "tab")
        await dashboard.settle()
        symbols, pages = "", dashboard.app.query_one(RangeGrid).pages
        for page in range(1, pages + 1):
            assert f"2,048 ranges in token order, {page}/{pages}" in dashboard.text
            symbols += "".join(re.findall(r"^ *\d+ ([#.O]{32})", dashboard.text, re.MULTILINE))
            await dashboard.press("pagedown")
        expected = ["#" if "n1" in row else "." for row in ring.owners]
        assert all(seen in (true, "O") for seen, true in zip(symbols, expected, strict=True))
        await dashboard.press("w")
        await dashboard.type("cart")
        await dashboard.press("escape")
        [(first, before)] = re.findall(r"^ *(\d+) ([#.]*)@", dashboard.text, re.MULTILINE)
        assert int(first) + len(before) == ring.partition_of(b"cart")

    run_dashboard(scenario, *observed(ring), size=(80, 24), ascii=True)


def test_the_strip_follows_the_cursor_around_the_ring() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("v")
        for keys, index in (("right", 1), ("left left", 1023), ("tab down", 31), ("up", 1023)):
            await dashboard.press(*keys.split())
            assert half_block_colors(dashboard).index(CURSOR_MARK.color) == index
            [y] = [y for y, line in enumerate(dashboard.lines) if f"[{index}]" in line]
            x = dashboard.lines[y].index("[")
            column = tuple(line[x : x + 2] for line in dashboard.lines[y + 1 : y + 4])
            assert column == RING.owners[index]
        await dashboard.pilot.click(RangeGrid, offset=(11, 2))
        await dashboard.until(lambda: "[69]" in dashboard.text)

    run_dashboard(scenario, *observed(RING), size=(80, 24))


@pytest.mark.parametrize("has_colors", [True, False])
def test_every_grid_fits_its_pane(has_colors: bool) -> None:
    for ranges in (2**bits for bits in range(17)):
        for width, height in ((1, 1), (13, 5), (34, 10), (34, 19), (88, 34), (148, 54)):
            grid = fit_grid(ranges, width, height, has_colors=has_colors)
            per_line = grid.columns * grid.rows_per_line
            assert grid.columns * grid.cell_width <= width
            assert 0 < grid.page_size <= per_line * (height // grid.cell_height)
            if grid.page_size < ranges or grid.rows_per_line == 2:
                assert ranges % per_line == grid.page_size % per_line == 0


@pytest.mark.slow
@pytest.mark.parametrize("size", [(140, 40), (200, 60)], ids=str)
def test_the_grid_fills_most_of_its_pane_and_still_takes_clicks(size: tuple[int, int]) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("v")
        grid = dashboard.app.query_one(RangeGrid)
        assert len(grid.plain) > 0.7 * grid.size.area
        first_range = int(grid.plain.splitlines()[4].split()[0])
        await dashboard.pilot.click(RangeGrid, offset=(7, 5))  # The border takes one cell.
        assert grid.cursor == first_range

    run_dashboard(scenario, *observed(RING), size=size)


@pytest.mark.slow
def test_a_located_key_and_a_long_message_leave_room_for_a_sixth_node() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("v")
        dashboard.app.navigator.mark_key("cart")
        dashboard.app.status.show("word " * 20)
        await dashboard.settle()
        assert re.findall(r"n\d", shown_in(dashboard, dashboard.app.page.table)) == [*NAMES, "n6"]

    run_dashboard(scenario, cluster_observation((*NAMES, "n6")), size=(80, 24))


def test_the_marks_cover_every_step_of_the_latest_rebalance_and_no_earlier_one() -> None:
    first, second, third = movable(RING)[:3]
    halfway = moved(RING, first)
    done = moved(halfway, second)
    history = [
        *observed(RING),
        *observed(halfway, BEGAN_MS + 10, PENDING),
        *observed(done, BEGAN_MS + 20),
    ]
    assert ranges_with(RangeRole.GAINED, "n2", *history) == [first, second]
    assert ranges_with(RangeRole.LOST, "n1", *history) == [first, second]
    assert ranges_with(RangeRole.LOST, "n1", *history, at_ms=NOW_MS + CHANGE_SHOWN_MS) == []
    history += observed(moved(done, third), BEGAN_MS + 30)
    assert ranges_with(RangeRole.GAINED, "n2", *history) == [third]


def test_a_placeholder_ring_is_not_drawn() -> None:
    description, *responses = observed(RING)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("v")
        await dashboard.settle()
        assert half_block_colors(dashboard) == []
        assert "no node has reported the ring" in dashboard.text

    placeholder = replace(description, is_ring_placeholder=True)
    run_dashboard(scenario, placeholder, *responses, size=(80, 24))


def test_a_range_that_is_being_streamed_is_not_yet_replicated() -> None:
    index = movable(RING)[0]
    history = observed(RING, changes=replace(PENDING, lacking=(index,)))
    assert ranges_with(RangeRole.INCOMING, "n2", *history) == [index]


def test_neither_an_old_rebalance_nor_a_new_first_replica_is_marked() -> None:
    current = moved(RING, movable(RING)[0])
    at_startup = [observed(RING)[0], *observed(current, BEGAN_MS + 10)]
    assert ranges_with(RangeRole.GAINED, "n2", *at_startup) == []
    reordered = replace(RING, owners=tuple(row[::-1] for row in RING.owners))
    history = [*observed(RING), *observed(reordered, BEGAN_MS + 10)]
    assert ranges_with(RangeRole.REPLICATED, "n2", *history) == list(RING.partitions_of("n2"))


@pytest.mark.slow
def test_a_long_list_of_nodes_leaves_room_for_the_legend_and_the_strip() -> None:
    names = tuple(f"n{number}" for number in range(1, 21))

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("v")
        await dashboard.settle()
        assert "only on other nodes" in dashboard.text and "[0]" in dashboard.text

    run_dashboard(scenario, cluster_observation(names), size=(80, 24))


def test_each_node_has_its_own_color_in_the_table() -> None:
    context = RenderContext(view_after(*observed(RING)), NOW_MS, FeedKind.LIVE)
    styles = [(row.cells[0].style, row.cells[-1].style) for row in vnode_rows(context, RING, 10)]
    assert styles == [(f"bold {color}", color) for color in map(node_color, range(5))]
