"""Tests for dashboard actions on Cassandra, with a fake engine so that no JVM is needed."""

import re
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.dashboard.actions import tasks
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.exit_report import ExitNotice
from kvctl.engine.base import EngineOptions
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.node_survey import Survey
from kvctl.engine.reports import JOINING, LEAVING, UNRESPONSIVE
from kvctl.errors import KvctlError
from kvctl.extensions.cassandra.engine import CassandraEngine
from kvctl.extensions.cassandra.local.engine import LocalCassandraEngine
from kvctl.extensions.cassandra.results import CassandraPutResult
from kvctl.schemas.cluster import BlockedBy, ChangesDocument
from kvctl.schemas.replication import RangeComparison
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, FakeCluster, run_app
from tests.dashboard.pages.test_survey_pages import BY_URL, RING, survey, view_of
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.support.waiting import DEADLINE_S

LONG_ACTIONS = {
    "repair": ("F", "repairing n1  40%", "finished the repair of n1", "kvctl repair n1"),
    "add": ("A y", "adding n4  streaming", "added n4", "kvctl node changes"),
    "rm": ("D n 1 enter", "decommissioning n1  streaming", "decommissioned n1", "node changes"),
}
"""The keys that start each long action, its progress line, its result and its hint on quit."""


class FakeCassandra(FakeCluster):
    """A cluster whose long operations block until `finish` is set, then raise `failure` if set."""

    def __init__(self) -> None:
        super().__init__()
        self.config = RING.config
        self.finish = Event()
        self.failure: KvctlError | None = None

    def block(self) -> None:
        assert self.finish.wait(DEADLINE_S)
        if self.failure is not None:
            raise self.failure

    def follow(self, change: MembershipChange, *_: object, **__: object) -> Iterator[Any]:
        yield ChangesDocument(epoch=1, phase="pending", blocked_by=(BlockedBy("n", "streaming"),))
        self.block()

    def put(self, key: str, value: bytes | None, **_: object) -> Any:
        self._do("put", key, value)
        return CassandraPutResult(key.encode(), coordinator="n2", level="QUORUM", timestamp_us=1)


class FakeEngine(CassandraEngine):
    """An engine for a URL, which operates on a `FakeCassandra`."""

    def __init__(self, cluster: FakeCassandra, options: EngineOptions) -> None:
        super().__init__(options)
        self._cluster = cluster
        self.kill, self.start, self.heal = cluster.kill, cluster.start, cluster.heal

    @property
    def config(self) -> Any:
        return self._cluster.config

    def connect(self, **options: Any) -> Any:
        return self._cluster.connect()

    def members(self) -> Any:
        return self._cluster

    def wipe(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        self._cluster.calls.append(("wipe", *nodes))
        self._cluster.block()
        return nodes

    def compare(self, one: str, other: str, *_: object, **__: object) -> Any:
        if other == "n3":
            return RangeComparison(a=one, b=other, state="different", leaves_differing=5)
        return RangeComparison(a=one, b=other, state="equal")

    def repair(self, *nodes: str, on_progress: Callable[[Any], None], **_: object) -> Any:
        row = RangeComparison(a="n1", b="n2", state="repairing", level="40%", finished=False)
        on_progress({("n1", "n2"): row})
        try:
            self._cluster.block()
        except KvctlError as error:
            return (replace(row, state="interrupted", reason=error.message),)
        return (replace(row, state="repaired", finished=True),)


class FakeLocalEngine(FakeEngine, LocalCassandraEngine):
    """The same engine, with the roles and capabilities of a local cluster."""


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeCassandra]:
    monkeypatch.setattr(tasks, "REFRESH_S", 0.01)
    fake = FakeCassandra()
    yield fake
    fake.finish.set()


def run(
    scenario: Callable[[Dashboard], Awaitable[None]],
    cluster: FakeCassandra,
    *,
    is_local: bool = True,
    read_only: bool = False,
    usage_marker: Path | None = None,
) -> KvctlApp:
    engine, options = (FakeLocalEngine, EngineOptions("shop")) if is_local else (FakeEngine, BY_URL)
    app = KvctlApp(
        ScriptedFeed(),
        usage_marker=usage_marker,
        clock=lambda: NOW_MS,
        cluster_option="",
        open_engine=lambda: engine(cluster, options),
        read_only=read_only,
        paints_per_s=0,
    )
    app.monitor.replace(view_of(survey(0, 10)))
    run_app(scenario, app, (80, 24), cluster)
    return app


def warnings_of(app: KvctlApp) -> list[ExitNotice]:
    """Return the warnings of a dashboard that has quit."""
    return list(app.actions.finish(pytest.fail))


async def start(dashboard: Dashboard, keys: str, progress: str) -> None:
    """Press a key, answer its confirmation dialog if it has one, and wait for the progress line."""
    first, *answer = keys.split()
    await dashboard.press(first)
    if answer:
        await dashboard.until(lambda: "Confirm" in dashboard.text)
        assert all(call[0] == "plan" for call in dashboard.cluster.calls)
        await dashboard.press(*answer)
    await dashboard.until(lambda: progress in dashboard.text)


@pytest.mark.sample(every=2)
@pytest.mark.parametrize("is_local", [True, False])
def test_keys_can_be_written_read_and_deleted(cluster: FakeCassandra, is_local: bool) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(
            (":put a 1", ("put", "a", b"1"), "put a: acknowledged through coordinator n2"),
            (":get a", None, "a: hello"),
            (":put a 1 --blind", None, "cannot use `put --blind`"),
            (":del a", None, ""),
            ("n", None, "canceled"),
            (":del a", None, ""),
            ("y", ("put", "a", None), "del a: acknowledged"),
        )

    run(scenario, cluster, is_local=is_local)


@pytest.mark.ci
def test_a_cluster_given_by_url_refuses_node_control(cluster: FakeCassandra) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        assert "K kill" not in dashboard.text
        assert "READ-ONLY" not in dashboard.header
        for keys, usage in (
            ("A", "`node add`"),
            ("D", "`node rm`"),
            ("W", "`wipe`"),
            ("T", "background traffic"),
            (":reset", "`reset`"),
            (":merkle n1 n2", "`merkle`"),
        ):
            await dashboard.play((keys, None, f"{usage}: kvctl did not start this cluster"))

    run(scenario, cluster, is_local=False)


@pytest.mark.ci
def test_a_read_only_dashboard_only_reads(cluster: FakeCassandra) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for keys in (":put a 1", ":del a", "A", "D", "W", "F", "T"):
            await dashboard.play((":get a", None, "a: hello"), (keys, None, "is read-only"))

    assert not warnings_of(run(scenario, cluster, read_only=True))


@pytest.mark.ci
def test_merkle_reports_whether_two_nodes_differ(cluster: FakeCassandra) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(
            (":merkle n1 n2", None, "n1 and n2 have the same data"),
            (":merkle n1 n3", None, "n1 and n3 differ in 5 Merkle tree leaves"),
        )

    run(scenario, cluster)


@pytest.mark.ci
@pytest.mark.sample(every=3)
@pytest.mark.parametrize("name", LONG_ACTIONS)
def test_a_long_action_does_not_block_other_actions(cluster: FakeCassandra, name: str) -> None:
    keys, progress, result, _ = LONG_ACTIONS[name]

    async def scenario(dashboard: Dashboard) -> None:
        await start(dashboard, keys, progress)
        await dashboard.play(
            (":kill n3", ("kill", "n3"), "killed n3"),
            ("U", ("start", "n3"), "starting n3"),
            ("H", ("heal", ""), "healed 1 fault"),
        )
        assert progress in dashboard.text
        cluster.finish.set()
        await dashboard.until(lambda: result in dashboard.notice and progress not in dashboard.text)

    assert not warnings_of(run(scenario, cluster))


@pytest.mark.sample(every=3)
@pytest.mark.parametrize("name", LONG_ACTIONS)
def test_quitting_does_not_wait_for_a_long_action(cluster: FakeCassandra, name: str) -> None:
    keys, progress, _, hint = LONG_ACTIONS[name]
    [warning] = warnings_of(run(lambda dashboard: start(dashboard, keys, progress), cluster))
    assert hint in warning.hint


@pytest.mark.ci
@pytest.mark.parametrize("name", ["repair", "add"])
def test_a_failure_stays_visible_after_the_next_action(cluster: FakeCassandra, name: str) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await start(dashboard, *LONG_ACTIONS[name][:2])
        cluster.failure = KvctlError("n2 died")
        cluster.finish.set()
        await dashboard.until(lambda: "n2 died" in dashboard.notice)
        await dashboard.play(("H", ("heal", ""), "healed 1 fault"))
        assert re.search("failed: .*n2 died", dashboard.text)

    assert not warnings_of(run(scenario, cluster))


@pytest.mark.ci
def test_only_one_repair_runs_at_a_time(cluster: FakeCassandra) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await start(dashboard, *LONG_ACTIONS["repair"][:2])
        await dashboard.play((":repair n2", None, "another repair or comparison is in progress"))

    assert len(warnings_of(run(scenario, cluster))) == 1


@pytest.mark.ci
def test_a_wipe_refuses_only_the_commands_that_need_its_lock(cluster: FakeCassandra) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await start(dashboard, "W n 1 enter", "wiping and rebuilding n1")
        await dashboard.until(lambda: cluster.calls == [("wipe", "n1")])
        await dashboard.play(
            (":kill n3", None, "cannot run `kill` while wiping and rebuilding n1"),
            ("H", ("heal", ""), "healed 1 fault"),
        )
        cluster.finish.set()
        await dashboard.until(lambda: "wiped n1" in dashboard.notice)
        await dashboard.play((":kill n3", ("kill", "n3"), "killed n3"))

    run(scenario, cluster)


@pytest.mark.ci
def test_a_node_outside_the_ring_shows_its_transition_and_owns_nothing(
    cluster: FakeCassandra,
) -> None:
    def with_n4(at_s: float, state: str) -> Survey:
        base = survey(at_s, 10)
        n4 = replace(base.status.nodes[0], id="n4", node="n4", state=state, share=0.25)
        return base._replace(status=replace(base.status, nodes=(*base.status.nodes, n4)))

    async def scenario(dashboard: Dashboard) -> None:
        for states in ((JOINING,), (LEAVING, UNRESPONSIVE)):
            surveys = (with_n4(at_s, state) for at_s, state in enumerate(states))
            dashboard.app.monitor.replace(view_of(*surveys))
            await dashboard.settle()
            assert re.search(rf"n4 +. {states[0]} +0.0%", dashboard.text), dashboard.text

    run(scenario, cluster)


def test_the_tip_offers_no_conflict(cluster: FakeCassandra, tmp_path: Path) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        assert "K to kill" in dashboard.notice
        assert "conflict" not in dashboard.notice

    run(scenario, cluster, usage_marker=tmp_path / "used")


def test_features_that_cassandra_lacks_are_not_offered(cluster: FakeCassandra) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("question_mark")
        text = dashboard.app.screen.query_one("#help").plain
        listed = {line.split()[0] for line in text.splitlines() if line.startswith("  ")}
        assert {"K", "X", "L", "4", "kill", "repair"} <= listed
        assert listed.isdisjoint({"C", "Z", "3", "6", "clock", "config", "events", "why"})
        await dashboard.press("escape", "enter")
        assert "decommission" in dashboard.text and "capacity" not in dashboard.text
        await dashboard.press("escape", "A")
        await dashboard.until(lambda: "to move" in dashboard.text)
        assert "capacity" not in dashboard.text + text

    run(scenario, cluster)
