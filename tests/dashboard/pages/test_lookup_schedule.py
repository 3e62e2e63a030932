"""Tests for the moments at which the pages query the cluster."""

from __future__ import annotations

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
TIMEOUT = UnavailableError("timed out")


def assert_interval(page: Page, view: ClusterView, interval_ms: int) -> None:
    page.invalidate_lookup()
    is_due = [
        page.lookup(replace(view, at_ms=NOW_MS + elapsed_ms)) is not None
        for elapsed_ms in (0, interval_ms - 1, interval_ms, interval_ms)
    ]
    assert is_due == [True, False, True, False]


def check_overview(page: overview.OverviewPage) -> None:
    assert page.lookup(view_after(*all_up())) is None
    assert page.lookup(view_after(*all_up(), replace(SCAN, keys=()))) is None
    assert_interval(page, view_after(*all_up(), SCAN), overview.RESCAN_IDLE_MS)
    extra_ms = 2 * overview.RESCAN_MS_PER_KEY
    idle_ms, busy_ms = overview.RESCAN_IDLE_MS + extra_ms, overview.RESCAN_MIN_MS + extra_ms
    old_put, new_put = put_observation("a", NOW_MS - 1), put_observation("b", NOW_MS)
    for observations, interval_ms in (
        ((), busy_ms),
        ((SCAN, old_put), idle_ms),
        ((SCAN, old_put, new_put), busy_ms),
        ((replace(SCAN, gaps="no quorum"),), busy_ms),
    ):
        assert_interval(page, view_after(*all_up(), TWO_CONFLICTS, *observations), interval_ms)
    view = view_after(*all_up(), TWO_CONFLICTS, SCAN)
    page.on_lookup_failed(TIMEOUT)
    assert_interval(page, view, busy_ms)
    page.reset_lookups()
    assert page.lookup(view)(FakeLookups(CART)).keys == (CART,)
    assert_interval(page, view, idle_ms)
    assert page.lookup(view_after(*all_up(), SCAN)), "a node's count has changed"


def check_conflicts(page: conflicts.ConflictsPage, view: ClusterView) -> None:
    assert_interval(page, view, conflicts.RESCAN_INTERVAL_MS)
    for recover in (page.reset_lookups, lambda: page.receive_lookup(SCAN)):
        page.on_lookup_failed(TIMEOUT)
        assert_interval(page, view, conflicts.RETRY_AFTER_MS)
        recover()
        assert_interval(page, view, conflicts.RESCAN_INTERVAL_MS)
    for make_due in (page.action_look, page.reset_lookups):
        make_due()
        assert page.lookup(view) and not page.lookup(view)


def test_a_lookup_is_repeated_sooner_if_its_result_may_be_out_of_date() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        app = dashboard.app
        check_overview(app.query_one(overview.OverviewPage))
        check_conflicts(app.query_one(conflicts.ConflictsPage), app.view)
        assert_interval(app.query_one(load.LoadPage), app.view, load.AUTOSCALE_INTERVAL_MS)
        await dashboard.observe(replace(SCAN, gaps="no quorum"))
        assert_interval(app.query_one(conflicts.ConflictsPage), app.view, conflicts.RETRY_AFTER_MS)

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
