"""Tests that the overview puts what is wrong, and its remedy, before everything else."""

import re
from itertools import combinations

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import DivergenceReport, PairDifference
from kvctl.dashboard.dialogs.common import MenuDialog
from kvctl.dashboard.widgets.ring_pane import RingPane
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import (
    NAMES,
    all_up,
    cut_fault,
    no_response,
    node_response,
    partitioned,
    put_observation,
)

N3_IS_BEHIND = (
    node_response("n3", NOW_MS, roots={"n4": "other"}),
    DivergenceReport(NOW_MS, NAMES, (PairDifference(("n3", "n4"), (7, 9), ("n3",)),)),
)


def test_replicas_have_not_converged_during_a_rebuild() -> None:
    streaming = {"partitions": 40, "partitions_left": 37, "keys_done": 7, "keys_total": 100}
    rebuilding = node_response(
        "n2", NOW_MS, state="rebuilding", roots={"n1": "other"}, streaming=streaming
    )

    async def scenario(dashboard: Dashboard) -> None:
        assert "rebuild of n2" in dashboard.text and "writes in flight" not in dashboard.text
        assert not re.search("(?<!not )converged", dashboard.text)
        assert "n2 is rebuilding" in dashboard.header

    run_dashboard(scenario, *all_up(), rebuilding)


@pytest.mark.ci
@pytest.mark.parametrize("moved", ["n3", "n1"])
def test_a_side_keeps_its_letter_from_the_dialog_until_the_heal(moved: str) -> None:
    first = {"n3", "n4", "n5"} ^ {moved}
    links = [(a, b) for a in NAMES for b in NAMES if (a in first) != (b in first)]

    async def report(dashboard: Dashboard, at_ms: int, *faults: object) -> set[str]:
        await dashboard.observe(*(node_response(n, at_ms, faults=list(faults)) for n in NAMES))
        return {
            n for n, side in dashboard.app.painter.render_context.side_names.items() if side == "A"
        }

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("X")
        color = dashboard.style_of("● n4").color
        await dashboard.click(f"● {moved}")
        assert re.search(r"Side A +│ Side B", dashboard.text)
        assert dashboard.style_of("● n4").color == color
        await dashboard.press("enter")
        await dashboard.until(lambda: dashboard.cluster.calls)
        assert await report(dashboard, NOW_MS, cut_fault(*links)) == first
        assert await report(dashboard, NOW_MS + 1) == set()
        largest = max(first, set(NAMES) - first, key=len)
        assert await report(dashboard, NOW_MS + 2, cut_fault(*links, id="f2")) == largest

    run_dashboard(scenario, *all_up())


def test_enter_opens_the_menu_after_a_click_on_advice() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.click("press F")
        await dashboard.click("enter menu")
        assert dashboard.app.page.NAME == "overview"
        assert isinstance(dashboard.app.screen, MenuDialog)

    run_dashboard(scenario, *all_up(), *N3_IS_BEHIND)


@pytest.mark.ci
def test_a_dead_node_is_named_in_the_header_and_in_reverse_video() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        assert not dashboard.style_of("5 nodes").reverse
        await dashboard.observe(no_response("n2", NOW_MS))
        assert "n2 is down; all keys are available" in dashboard.header
        assert all(dashboard.style_of(text).reverse for text in ("is down", "○ down", "○ n2"))
        [row] = [line for line in dashboard.lines if "○ down" in line]
        assert "/" not in row and "─" * 10 in row
        assert "PHI" not in dashboard.text and "RTT" not in dashboard.text
        await dashboard.press("2")
        assert "PHI" in dashboard.text and "RTT" in dashboard.text

    run_dashboard(scenario, *all_up(), size=(80, 24))


@pytest.mark.ci
@pytest.mark.parametrize("size", [(60, 24), (120, 35)], ids=str)
def test_a_remedy_is_never_truncated_and_replaces_the_teaching(size: tuple[int, int]) -> None:
    cut = partitioned(NOW_MS - 1, since_ms=NOW_MS - 5000)
    roots = [replace(item, roots=dict.fromkeys(NAMES, item.node)) for item in cut[1:]]
    pairs = tuple(PairDifference(pair, (7, 9), pair) for pair in combinations(NAMES, 2))

    async def scenario(dashboard: Dashboard) -> None:
        assert "press H to heal" in dashboard.text and "Merkle trees" not in dashboard.text
        await dashboard.press("5")
        assert "press H to heal" in dashboard.text

    run_dashboard(scenario, *all_up(), *roots, DivergenceReport(NOW_MS, NAMES, pairs), size=size)


@pytest.mark.ci
def test_the_ring_shows_a_request_for_a_few_seconds() -> None:
    now_ms = [NOW_MS]

    async def scenario(dashboard: Dashboard) -> None:
        assert dashboard.app.query_one(RingPane).picture.overlay.lines
        now_ms[0] += 6000
        await dashboard.settle()
        assert not dashboard.app.query_one(RingPane).picture.overlay.lines

    run_dashboard(scenario, *all_up(), put_observation("k", NOW_MS), clock=lambda: now_ms[0])
