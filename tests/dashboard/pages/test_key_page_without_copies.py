"""Tests for the key page, and the mark on the ring, where the nodes' copies cannot be read."""

import re

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ConflictScan
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.widgets.glyphs import BAD
from kvctl.dashboard.widgets.ring_pane import RingPane
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_app
from tests.dashboard.pages import test_survey_pages as cassandra
from tests.dashboard.pages.readers import DELETED_USER
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.unit.analysis.cluster_view.scripted_cluster import make_ring, no_response

pytestmark = pytest.mark.slow


def cell_texts(dashboard: Dashboard) -> list[list[str]]:
    rows = dashboard.app.page.table.rows
    return [[text for cell in row.cells if (text := cell.text.strip())] for row in rows]


def test_a_replay_lists_the_replicas_the_scanned_siblings_and_the_requests() -> None:
    ring = make_ring()
    first, second, dead = ring.owners_of(ring.partition_of(b"user:1"))
    tombstone, value = DELETED_USER.versions
    conflict = replace(DELETED_USER, versions=(tombstone, replace(value, is_cut=True)))
    feed = ScriptedFeed(
        *busy_cluster(), no_response(dead, NOW_MS), ConflictScan(NOW_MS, (conflict,))
    )
    feed.kind = FeedKind.REPLAY

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.action_show_page("key")
        await dashboard.settle()
        page = dashboard.app.page
        assert "no key" in dashboard.text and page.lookup(dashboard.app.view) is None
        dashboard.app.action_inspect("user:1")
        await dashboard.settle()
        rows = cell_texts(dashboard)
        assert rows[:3] == [[first, "replica"], [second, "replica"], [dead, "replica, down"]]
        assert [row[:2] for row in rows[3:]] == [
            ["n3:2", "(tombstone)"],
            ["n5:1", "Ada (truncated)"],
        ]
        styles = [{cell.style for cell in row.cells} for row in page.table.rows]
        assert [BAD in row for row in styles] == [False, False, True, False, False]
        assert "recording" in page.query_one("#key-verdict").plain
        assert dashboard.text.count("coordinated a put") == 1
        assert "a replay shows only" in dashboard.text
        explanations = filter(None, page.explanations(dashboard.app.painter.render_context))
        assert [dead in explanation.question for explanation in explanations] == [True]
        await dashboard.observe(replace(busy_cluster()[0], is_ring_placeholder=True))
        assert "no node has reported the ring" in dashboard.text
        await dashboard.press("7")
        assert "recordings do not include logs" in dashboard.text

    run_app(scenario, KvctlApp(feed, clock=lambda: NOW_MS, paints_per_s=0), (100, 30), feed=feed)


def test_cassandra_shows_a_keys_replicas_on_the_ring_and_on_the_page() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        app = dashboard.app
        app.navigator.mark_key("ab")
        await dashboard.settle()
        picture, context = app.query_one(RingPane).picture, app.painter.render_context
        assert re.search("ab .*token 2 .*range 2 .*replicas n3 n1 n2", dashboard.text)
        assert "Dynamo" not in dashboard.text
        assert picture.offline == {"n3"} and len(picture.overlay.labels) == 3
        assert app.page.menu(context).title == "n1" and not list(app.page.explanations(context))
        assert re.search(r"n2 +● up 102 +● up 102 +○ down 77", dashboard.text)
        app.action_inspect("ab")
        await dashboard.settle()
        assert cell_texts(dashboard) == [
            ["n3", "replica, down"],
            ["n1", "replica"],
            ["n2", "replica"],
        ]
        assert dashboard.text.count("Cassandra does not") == 2
        assert app.page.lookup(app.view) is None and not app.page.explanations(context)
        app.action_show_page("conflicts")
        await dashboard.settle()
        assert "Cassandra does not support siblings" in dashboard.text

    cassandra.run(scenario, is_local=False)
