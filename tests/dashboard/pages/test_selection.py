"""Tests that the pages share one selected node, and keep it on the screen."""

from __future__ import annotations

import pytest

from kvctl.analysis.cluster_view.observation import ConflictScan, KeyConflict, SiblingVersion
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_dashboard
from tests.dashboard.pages.readers import sample_events
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    no_response,
    node_response,
    partitioned,
)


def test_a_killed_node_stays_selected_and_every_page_offers_to_start_it() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(("j j K", ("kill", "n3"), "killed n3"))
        await dashboard.observe(no_response("n3", NOW_MS))
        for page in "23467815":
            await dashboard.press(page)
            assert "› n3" in dashboard.header and "R start" in dashboard.lines[-1], page
        await dashboard.play(
            ("H", ("heal", ""), "n3 is down: press R to start it"),
            ("R", ("start", "n3"), "started n3"),
        )
        await dashboard.press("2", "j", "1", "tab")
        assert dashboard.app.page.table.cursor_key == "n4" and "K kill" in dashboard.lines[-1]

    run_dashboard(scenario, *busy_cluster(), *sample_events(), size=(80, 24))


def test_a_kill_is_confirmed_if_the_cursor_is_on_a_row_about_another_node() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(
            ("j 4 K", None, "the selected node is n2, not n3"),
            ("K", ("kill", "n2"), "killed n2"),
        )

    run_dashboard(scenario, *busy_cluster())


def test_a_filter_never_changes_the_selected_node() -> None:
    versions = (SiblingVersion(("n1", 1), "red"), SiblingVersion(("n3", 1), "blue"))
    scan = ConflictScan(NOW_MS, (KeyConflict("color", (("n1", 1), ("n3", 1)), versions),))

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("j", "j", "j")
        for page, text in (("1", "n2"), ("5", "n1"), ("6", "n"), ("3", "co")):
            await dashboard.press(page, "slash")
            await dashboard.type(text)
            assert dashboard.app.page.selected_node == "n4", page
        await dashboard.play(("K K", ("kill", "n4"), "killed n4"))

    run_dashboard(scenario, *busy_cluster(), *sample_events(), scan)


def test_the_merkle_page_follows_a_repair_until_the_user_picks_a_pair() -> None:
    async def repair(dashboard: Dashboard, peer: str, at_ms: int) -> None:
        row = {"a": "n4", "b": peer, "state": "repairing", "finished": False, "leaves_differing": 9}
        await dashboard.observe(node_response("n4", at_ms, repair=[row]))

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("5")
        page = dashboard.app.page
        await repair(dashboard, "n3", NOW_MS)
        assert (page.pair, page.selected_node) == (("n3", "n4"), "n1")
        await dashboard.press("home")
        picked = page.pair
        await repair(dashboard, "n2", NOW_MS + 1)
        assert page.pair == picked

    run_dashboard(scenario, *all_up())


@pytest.mark.parametrize("before", ["5", "51"])
def test_the_selected_pair_stays_visible_when_a_partition_reorders_the_list(before: str) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press(*before)
        dashboard.app.status.show("a message that takes two lines " * 3)
        await dashboard.observe(*partitioned(NOW_MS - 500, since_ms=NOW_MS - 900))
        if before.endswith("1"):
            await dashboard.press("5")
            assert dashboard.app.page.table.cursor_key == "n1 n3", "an unreachable pair"
        pair = dashboard.app.page.table.cursor_key.replace(" ", "-")
        assert any(line.startswith(pair) for line in dashboard.lines), dashboard.text

    run_dashboard(scenario, *all_up(), size=(80, 24))
