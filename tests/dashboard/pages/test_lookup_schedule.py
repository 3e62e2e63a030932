"""Tests for the moments at which the pages query the cluster."""

from itertools import product

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ConflictScan
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.model.sibling_clocks import PROMPT_RESCAN_KEYS_MAX
from kvctl.dashboard.pages import conflicts, load, overview
from kvctl.dashboard.pages.base import Page
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, FakeLookups, run_dashboard
from tests.dashboard.pages.readers import CART
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    node_response,
    put_observation,
    view_after,
)

pytestmark = pytest.mark.slow

SCAN = ConflictScan(NOW_MS, (CART,))
TWO_CONFLICTS = node_response("n1", NOW_MS, conflicts=2, conflicts_of={"n1,n2,n3": 2})
MANY_CONFLICTS = node_response("n1", NOW_MS, conflicts=5000, conflicts_of={"n1,n2,n3": 5000})
TIMEOUT = UnavailableError("timed out")


def interval_ms(page: Page, view: ClusterView) -> int:
    """Return how long the page waits before it repeats a lookup, to the next 100 ms."""
    page.invalidate_lookup()
    assert page.lookup(replace(view, at_ms=NOW_MS))
    for elapsed_ms in range(0, 600_000, 100):
        if page.lookup(later := replace(view, at_ms=NOW_MS + elapsed_ms)):
            assert not page.lookup(later)
            return elapsed_ms
    pytest.fail("the lookup is not repeated within ten minutes")


def check_overview(page: overview.OverviewPage) -> None:
    def after(*observations: object) -> int:
        return interval_ms(page, view_after(*all_up(), *observations))

    assert page.lookup(view_after(*all_up())) is None
    assert page.lookup(view_after(*all_up(), replace(SCAN, keys=()))) is None
    busy_ms, idle_ms = after(TWO_CONFLICTS), after(TWO_CONFLICTS, SCAN)
    assert 1000 <= busy_ms <= 10_000 and idle_ms >= 60_000
    assert after(SCAN) >= 60_000
    assert after(MANY_CONFLICTS) > 2 * busy_ms, "a longer scan is repeated less often"
    old_put, new_put = put_observation("a", NOW_MS - 1), put_observation("b", NOW_MS)
    assert after(TWO_CONFLICTS, SCAN, old_put) == idle_ms
    assert after(TWO_CONFLICTS, SCAN, old_put, new_put) == busy_ms
    assert after(TWO_CONFLICTS, replace(SCAN, gaps="no quorum")) == busy_ms
    view = view_after(*all_up(), TWO_CONFLICTS, SCAN)
    page.on_lookup_failed(TIMEOUT)
    assert interval_ms(page, view) == busy_ms
    page.reset_lookups()
    assert page.lookup(view)(FakeLookups(CART)).keys == (CART,)
    assert interval_ms(page, view) == idle_ms
    assert page.lookup(view_after(*all_up(), SCAN)), "a node's count has changed"


def check_conflicts(page: conflicts.ConflictsPage, view: ClusterView) -> None:
    usual_ms = interval_ms(page, view)
    for recover in (page.reset_lookups, lambda: page.receive_lookup(SCAN)):
        page.on_lookup_failed(TIMEOUT)
        assert 0 < interval_ms(page, view) < usual_ms
        recover()
        assert interval_ms(page, view) == usual_ms
    for make_due in (page.action_look, page.reset_lookups):
        make_due()
        assert page.lookup(view) and not page.lookup(view)


def test_a_lookup_is_repeated_sooner_if_its_result_may_be_out_of_date() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        app = dashboard.app
        check_overview(app.query_one(overview.OverviewPage))
        conflicts_page = app.query_one(conflicts.ConflictsPage)
        check_conflicts(conflicts_page, app.view)
        assert 0 < interval_ms(app.query_one(load.LoadPage), app.view) <= 10_000
        usual_ms = interval_ms(conflicts_page, app.view)
        await dashboard.observe(replace(SCAN, gaps="no quorum"))
        assert 0 < interval_ms(conflicts_page, app.view) < usual_ms

        for changes, page in enumerate("13", 1):
            await dashboard.press(page)
            app.navigator.lookup_requested.clear()
            await dashboard.observe(node_response("n2", NOW_MS + changes))
            assert not app.navigator.lookup_requested.is_set()
            await dashboard.observe(node_response("n1", NOW_MS + changes, sibling_changes=changes))
            assert app.navigator.lookup_requested.is_set()
        for changes, (page, excess) in enumerate(product("13", (0, 1)), 3):
            await dashboard.press(page)
            app.navigator.lookup_requested.clear()
            count = PROMPT_RESCAN_KEYS_MAX + excess
            counts = {"conflicts": count, "conflicts_of": {"n1,n2,n3": count}}
            await dashboard.observe(
                node_response("n1", NOW_MS + changes, sibling_changes=changes, **counts)
            )
            assert app.navigator.lookup_requested.is_set() == (not excess)

    run_dashboard(scenario, *all_up(), size=(60, 16))
