"""Tests for the overview on Cassandra, and for its pages before the first survey."""

import re

import pytest
from msgspec.structs import replace

from kvctl.dashboard.model.surveyed_view import SurveyedView
from kvctl.dashboard.pages.survey import OUTAGE_LINES_MAX, RING_SLICES, WAITING
from kvctl.dashboard.widgets.ring_pane import RingPane, RingPicture
from kvctl.engine.node_survey import Survey
from kvctl.schemas.cluster import UnavailableKeyspace
from tests.dashboard.dashboard_pilot import Dashboard, shown_in
from tests.dashboard.pages.test_survey_pages import run, survey, view_of

pytestmark = pytest.mark.slow


async def show(dashboard: Dashboard, *surveys: Survey) -> None:
    dashboard.app.monitor.replace(view_of(*surveys))
    await dashboard.settle()


def with_outages(count: int) -> Survey:
    """Return a survey in which the keyspaces app0, app1 and so on are unavailable."""
    outages = tuple(
        UnavailableKeyspace(
            keyspace=f"app{number}",
            replication_factor=1,
            no_quorum=0.3,
            no_replica=0.3,
            unreachable=("n3",),
        )
        for number in range(count)
    )
    latest = survey(0, 10)
    return latest._replace(status=replace(latest.status, unavailable=outages or None))


def test_the_ring_gives_each_node_the_share_of_its_token_ranges() -> None:
    latest = survey(0, 10)
    fractions = (0.125, 0.125, 0.25)  # They need not add up to 1.
    ranges = tuple(
        token_range._replace(fraction=fraction)
        for token_range, fraction in zip(latest.ranges, fractions, strict=True)
    )

    async def scenario(dashboard: Dashboard) -> None:
        pane = dashboard.app.query_one(RingPane)
        await show(dashboard, latest._replace(ranges=ranges))
        midpoints = pane.picture.arcs.midpoints
        assert midpoints == pytest.approx({"n1": 0.125, "n2": 0.375, "n3": 0.75}, abs=0.01)
        assert len(pane.picture.health) == RING_SLICES and not pane.picture.overlay.caption
        await show(dashboard, latest, survey(2, 10)._replace(ring=None))
        assert pane.picture == RingPicture()

    run(scenario, is_local=False)


def test_unavailable_keyspaces_are_counted_if_they_do_not_fit() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        note = dashboard.app.page.query_one("#caveat")
        await show(dashboard, with_outages(0))
        assert not note.display
        await show(dashboard, with_outages(OUTAGE_LINES_MAX))
        assert re.findall(r"app\d", note.plain) == ["app0", "app1", "app2"]
        await show(dashboard, with_outages(5)._replace(caveat="the ring is approximate"))
        assert re.findall(r"app\d|\d more", note.plain) == ["app0", "app1", "3 more"]
        assert dashboard.style_of("3 more").color == dashboard.style_of("app1").color
        assert "the ring is approximate" in dashboard.text
        summaries = dashboard.app.page.query_one("#summaries")
        assert summaries.region.bottom <= dashboard.app.page.region.bottom

    run(scenario, is_local=False)


def test_each_page_waits_for_the_first_survey_and_then_lists_the_nodes() -> None:
    expected = {
        "1": r"n1 +● up +33.3%",
        "2": r"n3 +○ down .* timed out",
        "4": r"HOLDER .*\n. n1 +n3 +2 +5.0s",
        "5": r"NODE .*\n. n1 +1.5s +shop +repair_start",
        "8": r"n1 +reads +50 +1.5ms +9.0ms",
    }

    async def scenario(dashboard: Dashboard) -> None:
        for key, pattern in expected.items():
            dashboard.app.monitor.replace(SurveyedView())
            await dashboard.press(key)
            assert WAITING in "".join(dashboard.lines[1:]), key
            await show(dashboard, survey(0, 10), survey(2, 110))
            page = dashboard.app.page
            assert re.search(pattern, dashboard.text), dashboard.text
            assert page.cursor_node == "n1" and page.table.border_title in ("nodes", page.SUMMARY)

    run(scenario, is_local=False)


def test_each_page_names_a_filter_that_matches_nothing() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for key in "12458":
            await dashboard.press(key)
            dashboard.app.navigator.set_filter("zebra")
            await dashboard.settle()
            assert "no matches for 'zebra'" in shown_in(dashboard, dashboard.app.page.table), key

    run(scenario, is_local=False)
