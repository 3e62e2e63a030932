"""Tests that the pages share one selected node, and keep it on the screen."""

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


@pytest.mark.ci
def test_a_killed_node_stays_selected_and_every_page_offers_to_start_it() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(("j j K", ("kill", "n3"), "killed n3"))
        await dashboard.observe(no_response("n3", NOW_MS))
        for page in "23467815":
            await dashboard.press(page)
            assert "› n3" in dashboard.header and "R start" in dashboard.lines[-1], page
        await dashboard.play(
            ("H", ("heal", ""), "n3 is down: type `:start n3`"),
            ("R", ("start", "n3"), "started n3"),
        )
        await dashboard.press("2", "j", "1", "tab")
        assert dashboard.app.page.table.cursor_key == "n4" and "K kill" in dashboard.lines[-1]

    run_dashboard(scenario, *busy_cluster(), *sample_events(), size=(80, 24))


@pytest.mark.ci
@pytest.mark.sample(every=3)
@pytest.mark.parametrize("page", "128")
def test_filtering_a_list_of_nodes_selects_the_highlighted_node(page: str) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press(page, "slash")
        await dashboard.type("n4")
        assert "› n4" in dashboard.header
        await dashboard.play(("K", ("kill", "n4"), "killed n4"), ("escape R", ("start", "n4"), ""))

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.ci
def test_a_key_is_confirmed_if_the_selected_node_drops_out_of_the_list() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("G", "slash")
        await dashboard.type("up")
        await dashboard.observe(no_response("n5", NOW_MS))
        await dashboard.play(
            ("F", None, "repair n4?  n5 is not listed; press F again to confirm"),
            ("K", None, "kill n4?"),
        )
        await dashboard.press("K")
        assert "kvctl kill n4" in dashboard.text, "a second failure opens the dialog"

    run_dashboard(scenario, *all_up())


@pytest.mark.ci
def test_a_confirmation_names_its_action_and_lasts_only_while_it_applies() -> None:
    question = "kill n2?  the highlighted row is about n3; press K again to confirm"

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(("j 4 K", None, question))
        await dashboard.press("1")
        assert not dashboard.notice
        await dashboard.play(("4 K", None, question), ("U", None, "nothing to undo"))
        await dashboard.play(("K", None, question), ("K", ("kill", "n2"), "killed n2"))

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.ci
def test_a_confirmation_dialog_follows_the_cluster_and_closes_when_its_node_dies() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("K")
        assert "would have no read quorum" in dashboard.text
        await dashboard.observe(node_response("n2", NOW_MS + 1))
        assert "No range would lose a quorum" in dashboard.text
        await dashboard.observe(no_response("n1", NOW_MS + 1))
        await dashboard.play(("y", None, "canceled because the cluster has changed"))

    run_dashboard(scenario, *all_up(), no_response("n2", NOW_MS))


@pytest.mark.ci
def test_filtering_any_other_list_keeps_the_selected_node() -> None:
    versions = (SiblingVersion(("n1", 1), "red"), SiblingVersion(("n3", 1), "blue"))
    scan = ConflictScan(NOW_MS, (KeyConflict("color", (("n1", 1), ("n3", 1)), versions),))

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("j", "j", "j")
        for page, text in (("5", "n1"), ("6", "n"), ("3", "co")):
            await dashboard.press(page, "slash")
            await dashboard.type(text)
            assert dashboard.app.page.selected_node == "n4", page
        await dashboard.play(("K K", ("kill", "n4"), "killed n4"))

    run_dashboard(scenario, *busy_cluster(), *sample_events(), scan)


@pytest.mark.ci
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


@pytest.mark.sample(every=2)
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
