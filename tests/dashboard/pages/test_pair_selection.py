"""Tests for the pair that the merkle page selects, and the actions that apply to it."""

import pytest

from kvctl.analysis.cluster_view.observation import DivergenceReport, Observation, PairDifference
from kvctl.dashboard.pages.merkle import REPAIRS_SHOWN_MAX
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_dashboard
from tests.dashboard.pages.readers import exchange_status, merkle_lookups
from tests.unit.analysis.cluster_view.scripted_cluster import (
    NAMES,
    all_up,
    event,
    no_response,
    node_response,
)

pytestmark = pytest.mark.slow

DIFFERENCES = [
    node_response("n2", NOW_MS, roots={"n3": "other"}),
    node_response("n4", NOW_MS, roots={"n5": "other"}),
    DivergenceReport(
        NOW_MS, NAMES, (PairDifference(("n2", "n3"), (1,)), PairDifference(("n4", "n5"), (2,)))
    ),
    event("n2", 1, "keys_repaired", peer="n1", count=1, keys=["basket"]),
]


def repairing(name: str, *peers: str) -> Observation:
    fields = {"trigger": "background", "keys_repaired": 1, "leaves_differing": 1, "finished": False}
    rows = [exchange_status("repairing", a=name, b=peer, **fields) for peer in peers]
    return node_response(name, NOW_MS + 1, repair=rows)


async def check_tree(dashboard: Dashboard) -> None:
    page = dashboard.app.page
    await dashboard.look_up()
    explanation = next(page.explanations(dashboard.app.painter.render_context))
    assert all(key in " ".join(explanation.sentences) for key in ("basket", "user:1"))
    await dashboard.press("enter", "enter", "escape")
    assert dashboard.app.page is page and not page.table.has_focus
    await dashboard.press("backspace")
    assert page.table.has_focus
    page.on_lookup_failed(UnavailableError("the tree is unavailable"))
    await dashboard.play(("n", None, "no differences"))
    assert "the tree is unavailable" in dashboard.text
    page.reset_lookups()
    await dashboard.observe(node_response("n5", NOW_MS + 2))
    assert "the tree is unavailable" not in dashboard.text


def test_the_cursor_goes_to_a_difference_and_follows_a_repair_until_a_pair_is_chosen() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.page.inherit_selection("n1")
        await dashboard.press("5")
        page = dashboard.app.page
        assert page.pair == ("n2", "n3")
        page.inherit_selection("n5")
        assert page.pair == ("n4", "n5")
        await dashboard.play(("m", ("begin_comparison", "n4", "n5"), "merkle n4 n5"))
        await dashboard.observe(repairing("n3", "n4"))
        assert page.pair == ("n3", "n4")
        page.show_pair("n2", "n1")
        await dashboard.observe(repairing("n1", "n3", "n4", "n5"), repairing("n2", "n4", "n5"))
        assert (page.pair, page.selected_node) == (("n1", "n2"), "n2")
        lines = page.query_one("#repairs").plain.splitlines()
        assert len(lines) == REPAIRS_SHOWN_MAX and lines[-1].split()[1] == "3"
        await check_tree(dashboard)
        await dashboard.observe(no_response("n2", NOW_MS + 3))
        await dashboard.play(("R", ("start", "n2"), "start n2"))

    run_dashboard(scenario, *all_up(), *DIFFERENCES, size=(80, 30), reader=merkle_lookups())
