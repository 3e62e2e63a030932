"""Tests for the dashboard on Cassandra, driven by scripted surveys so that no JVM is needed."""

import asyncio
import re
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.feeds import survey as feed
from kvctl.dashboard.feeds.base import FeedError
from kvctl.dashboard.model.surveyed_view import SurveyedView, with_survey
from kvctl.dashboard.pages import page_class
from kvctl.dashboard.pages.base import Page
from kvctl.engine.base import EngineOptions
from kvctl.engine.node_survey import (
    NodeReport,
    PeerView,
    PendingHints,
    Repair,
    RequestCounts,
    Survey,
    Validation,
)
from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.cassandra.engine import CassandraEngine
from kvctl.extensions.cassandra.local.engine import LocalCassandraEngine
from kvctl.extensions.cassandra.reports import cluster_survey
from kvctl.extensions.cassandra.snapshot import ClusterSnapshot
from kvctl.extensions.cassandra.token_ring import TokenRange, TokenRing
from kvctl.schemas.cluster import UnavailableKeyspace
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, FakeCluster, run_app
from tests.dashboard.scripted_feed import ScriptedFeed

NAMES = ("n1", "n2", "n3")
RING = TokenRing(
    ClusterConfig(tuple(map(NodeSpec, NAMES)), QuorumConfig(3, 2, 2, "strict"), name="shop"),
    tuple(
        TokenRange(index, 1 / 3, name, NAMES[index:] + NAMES[:index])
        for index, name in enumerate(NAMES)
    ),
    len,
)
BY_URL = EngineOptions("cassandra://127.0.0.1/shop")


def survey(at_s: float, reads: int, generation: int = 1) -> Survey:
    """Return a survey in which n3 is down, and n1 holds hints and coordinates a repair."""
    up = PeerView("up", generation, 100 + int(at_s), "NORMAL", None)
    gossip = {"n1": up, "n2": up, "n3": PeerView("down", 1, 77, "NORMAL", None)}
    n1, n2, n3 = (NodeReport(name, f"{name}:9042", "dc1", "rack1", "5.0") for name in NAMES)
    n1 = n1._replace(
        gossip=gossip,
        hints=(PendingHints("n3", 2, 5000),),
        repairs=(Repair("r1", "shop", "repair_start", False, 1500, None, NOW_MS - 1500),),
        validations=(Validation("r1", "t", True, 100), Validation("r1", "u", False, 40)),
        reads=RequestCounts(reads, 1.5, 9.0),
        writes=RequestCounts(0, None, None),
    )
    nodes = {"n1": n1, "n2": n2._replace(gossip=gossip), "n3": n3._replace(problem="timed out")}
    return cluster_survey(ClusterSnapshot(at_s, nodes, RING), None)


def view_of(*surveys: Survey) -> SurveyedView:
    view = SurveyedView()
    for item in surveys:
        view = with_survey(view, item, NOW_MS - 1)
    return view


def test_a_new_page_works_on_an_engine_without_events(monkeypatch: pytest.MonkeyPatch) -> None:
    class SketchPage(Page):
        NAME = "sketch"

    module = SimpleNamespace(SketchPage=SketchPage)
    monkeypatch.setitem(sys.modules, "kvctl.dashboard.pages.sketch", module)
    assert page_class("sketch", CassandraEngine(BY_URL)) is SketchPage


def run(scenario: Callable[[Dashboard], Awaitable[None]], *, is_local: bool) -> None:
    cluster = FakeCluster()
    engine = LocalCassandraEngine(EngineOptions("shop")) if is_local else CassandraEngine(BY_URL)
    engine.kill = cluster.kill
    app = KvctlApp(
        ScriptedFeed(),
        clock=lambda: NOW_MS,
        cluster_option="",
        open_engine=lambda: engine,
        paints_per_s=0,
    )
    app.monitor.replace(view_of(survey(0, 10), survey(2, 110)))
    run_app(scenario, app, (80, 24), cluster)


@pytest.mark.ci
def test_pages_show_known_values_and_a_dash_for_unknown_ones() -> None:
    expected = {
        "1": (r"n1 +● up +33.3% +102 +[_/\\] +2 +50\b", r"n3 +○ down +33.3% +77 +_ +- +-"),
        "2": (r"n3 +○ down .* timed out",),
        "3": ("Cassandra does not support siblings",),
        "4": (r"n1 +n3 +2 +5.0s", r"n2 +- +- +- +not reported", r"n3 +- +- +- +not responding"),
        "5": (r"shop +repair_start +1/2 40%",),
        "6": ("Cassandra does not support node events",),
        "7": ("kvctl did not start this cluster",),
        "8": (r"n1 +reads +50 +1.5ms +9.0ms", r"n1 +writes +0 +- +-", r"n2 +reads +- +- +-"),
    }

    async def scenario(dashboard: Dashboard) -> None:
        assert re.search(r"n2 +● up 102 +● up 102 +○ down 77", dashboard.text)
        assert "all ranges are available" in dashboard.lines[0]
        assert not re.search("confl|hints", dashboard.lines[0])
        for key, patterns in expected.items():
            await dashboard.press(key)
            for pattern in patterns:
                assert re.search(pattern, dashboard.text), dashboard.text
        await dashboard.press("question_mark")
        assert "PULSE" in dashboard.app.page.HELP

    run(scenario, is_local=False)


@pytest.mark.ci
def test_the_key_page_shows_the_token_and_the_replicas() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("w")
        await dashboard.type("ab")
        assert re.search(r"token 2\.\n.*range 2 of 3\.\n.*replicas: n3 n1 n2", dashboard.text)
        assert re.search(r"n3 +replica, down", dashboard.text)
        assert "fallback" not in dashboard.text and "loading" not in dashboard.text
        await dashboard.press("question_mark")
        assert "suspect_after_ms" not in dashboard.app.screen.query_one("#help").plain

    run(scenario, is_local=False)


def test_faults_are_refused_on_a_cluster_given_by_url() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for key, command in zip("KXHF", ("kill", "partition", "heal", "repair"), strict=True):
            await dashboard.press(key)
            assert f"{command}`: kvctl did not start this cluster" in dashboard.notice
        assert dashboard.cluster.calls == []

    run(scenario, is_local=False)


@pytest.mark.ci
def test_a_kill_that_loses_the_quorum_needs_confirmation_on_a_local_cluster() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("K")
        assert "3 of 3 ranges would have no write quorum" in dashboard.text
        await dashboard.press("y")
        await dashboard.until(lambda: "killed n1" in dashboard.notice)
        assert dashboard.cluster.calls == [("kill", "n1")]
        assert re.search(r"n1 +○ down .* - +-", dashboard.text)

    run(scenario, is_local=True)


def test_the_keyspace_is_named_and_so_is_any_other_that_is_unavailable() -> None:
    outage = UnavailableKeyspace(
        keyspace="app", replication_factor=1, no_quorum=0.3, no_replica=0.3, unreachable=("n3",)
    )
    latest = survey(0, 10)
    status = replace(latest.status, keyspace="kvctl", unavailable=(outage,))

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.monitor.replace(view_of(latest._replace(status=status)))
        await dashboard.press("1")
        assert re.search("keyspace kvctl .*app is unavailable", dashboard.lines[0])
        assert "no replica for 30% of keys" in dashboard.text

    run(scenario, is_local=True)


def test_a_node_that_has_shut_down_has_no_heartbeat() -> None:
    before, after = survey(0, 10), survey(2, 10)
    n1 = after.reports["n1"]
    gossip = {**n1.gossip, "n3": PeerView("down", 1, 2**31 - 1, "shutdown", None)}
    after = after._replace(reports={**after.reports, "n1": n1._replace(gossip=gossip)})
    view = view_of(before, after)
    assert (view.heartbeat("n3"), view.heartbeat_rates("n3")) == (None, [None])


def test_the_heartbeat_of_a_restarted_node_outranks_an_older_and_higher_one() -> None:
    latest = survey(0, 10)
    n1 = latest.reports["n1"]
    gossip = {**n1.gossip, "n2": PeerView("down", 2, 3, "NORMAL", None)}
    latest = latest._replace(reports={**latest.reports, "n1": n1._replace(gossip=gossip)})
    assert view_of(latest).heartbeat("n2") == 3


def test_repair_applies_to_all_nodes_if_the_merkle_page_is_empty() -> None:
    idle = survey(0, 10)
    reports = {name: node._replace(problem=None, repairs=()) for name, node in idle.reports.items()}
    commands = []

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.monitor.replace(view_of(idle._replace(reports=reports)))
        dashboard.app.shortcuts.submit_command = lambda *words: commands.append(words)
        await dashboard.press("5")
        await dashboard.press("F")
        assert commands == [("repair",)]

    run(scenario, is_local=True)


def test_a_partition_that_kvctl_did_not_inject_degrades_the_ranges() -> None:
    cut_off = survey(0, 10)
    reports = {**cut_off.reports, "n3": cut_off.reports["n3"]._replace(problem=None)}
    outlook = view_of(cut_off._replace(reports=reports)).assessment.outlook
    assert outlook is not None
    assert (outlook.full, outlook.degraded) == (0, 3)


def test_a_rate_is_unknown_across_a_restart() -> None:
    view = view_of(survey(0, 10), survey(2, 20), survey(4, 30, generation=2))
    assert view.request_rates("n1", "reads") == [5.0, None]


def test_the_feed_reports_a_failure_and_keeps_the_last_view(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    surveys, views = [survey(0, 10)], []

    class FailingEngine(CassandraEngine):
        def survey(self) -> Survey:
            if not surveys:
                raise ClusterUnreachableError("cannot connect")
            return surveys.pop()

    class Sink:
        observe = replace = staticmethod(views.append)

    monkeypatch.setattr(feed, "INTERVAL_S", 0)
    monkeypatch.setattr(feed, "PAUSE_MIN_S", 0)
    with pytest.raises(FeedError, match="cannot connect"):
        asyncio.run(feed.SurveyFeed(partial(FailingEngine, BY_URL), lambda: NOW_MS).run(Sink()))
    assert [tuple(view.nodes) for view in views] == [(), NAMES]


@pytest.mark.slow
def test_rewinding_shows_an_earlier_survey() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        monitor = dashboard.app.monitor
        monitor.clock = lambda: NOW_MS + 2000
        monitor.replace(view_of(survey(2, 110), survey(4, 1110)))
        await dashboard.press("8", "space")
        assert re.search(r"n1 +reads +500 ", dashboard.text)
        await dashboard.press("left")
        assert dashboard.header.startswith("REWOUND")
        assert re.search(r"n1 +reads +50 ", dashboard.text)

    run(scenario, is_local=True)
