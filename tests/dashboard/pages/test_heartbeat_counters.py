"""Tests for the heartbeat counters in the gossip matrix and in `kvctl gossip --heartbeats`."""

import re

from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.node_rows import gossip_table
from kvctl.demos.command_executor import run_on_engine
from kvctl.extensions.lab.engine.cluster import LabEngine
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl.extensions.lab.tui.app import LabApp
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_app
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    liveness_view,
    node_response,
    view_after,
)


def test_a_counter_is_relayed_around_a_cut_link_and_stops_with_its_node() -> None:
    run = Run(parse_settings(["nodes=5"]))
    app = LabApp(run, paints_per_s=0)

    def counter(observer: str, member: str) -> int:
        return run.cluster.node(observer).parts.membership.gossip.get_member(member).heartbeat

    async def scenario(dashboard: Dashboard) -> None:
        for step in ("cut n1<>n2", "crash n5", "settle 10s"):
            app.steps.take(step)
        stopped, relayed = counter("n1", "n5"), counter("n2", "n1")
        app.steps.take("settle 5s")
        assert counter("n2", "n1") > relayed
        await dashboard.press("1", "h")
        rows = {line[:2]: line for line in dashboard.lines if " own" in line}
        assert re.match(rf"n2 +◐ {counter('n2', 'n1')} via n[34] ", rows["n2"])
        assert all(f" {stopped} " in rows[name] for name in ("n1", "n2", "n3", "n4"))
        await dashboard.press("h")
        assert " own " not in dashboard.text and "suspect" in dashboard.text

    run_app(scenario, app, (80, 24))
    printed = run_on_engine(LabEngine(run), ["gossip", "--heartbeats"], b"").stdout.decode()
    assert re.search(rf"^n2 +{counter('n2', 'n1')} via n[34] \(suspect\)", printed, re.MULTILINE)
    assert len(re.findall(rf" {counter('n1', 'n5')} (via n\d )?\(down\)", printed)) == 4


def test_a_counter_is_never_truncated() -> None:
    members = liveness_view()
    members["n2"] |= {"heartbeat": 4_000_000_000, "via": "n3"}
    view = view_after(*all_up(), node_response("n1", NOW_MS, members=members))
    for width in (30, 60, 80, 140):
        context = RenderContext(view, NOW_MS, FeedKind.LIVE)
        columns, rows = gossip_table(context, width, show_counters=True)
        text = rows[0].cells[2].text
        assert "4000000000" in text and len(text) <= columns[2].width
