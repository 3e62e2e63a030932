"""Tests for starting, routing and stopping the background traffic, with a store in memory."""

import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from kvctl.bench.progress import Outcome
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.traffic import control, generator
from kvctl.dashboard.traffic.control import TrafficRun, traffic_line
from kvctl.dashboard.traffic.generator import Tally, TrafficGenerator
from kvctl.engine.capabilities import Capability
from kvctl.processes.client_load import ClientLoad, parse_rows
from kvctl.processes.log_tail import read_lines
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, FakeCluster, run_app
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.support.waiting import DEADLINE_S, until, wait_until
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS, all_up, partitioned

SIDES = {"A": frozenset({"n3", "n10"}), "B": frozenset({"n1"})}


class Store(FakeCluster):
    """An engine and its client, which rejects every get and accepts every put."""

    capabilities = frozenset(Capability) - {Capability.SIBLINGS}

    def __init__(self) -> None:
        super().__init__()
        self.keys: set[bytes] = set()
        self.gets: list[str | None] = []
        self.puts: list[str | None] = []
        """The node through which each request was sent."""
        self.accepts_deletes = True

    def unsupported(self, feature: str) -> UnavailableError:
        return UnavailableError(feature)

    def connect(self, **_: object) -> AbstractContextManager[Store]:
        if self.error:
            raise self.error
        return nullcontext(self)

    def get(self, key: bytes, *, via: str | None) -> None:
        self.gets.append(via)
        raise UnavailableError("no read quorum")

    def put(self, key: bytes, value: bytes, *, context: None, via: str | None) -> None:
        self.keys.add(key)
        self.puts.append(via)

    def delete(self, key: bytes, *, context: None) -> SimpleNamespace:
        if not self.accepts_deletes:
            raise UnavailableError("no write quorum")
        self.keys.remove(key)
        return SimpleNamespace(revision=None)


@pytest.fixture(autouse=True)
def short_intervals(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(generator, "REQUEST_INTERVAL_S", 0.002)
    monkeypatch.setattr(generator, "CLEANUP_RETRY_S", 0.002)
    monkeypatch.setattr(control, "REFRESH_S", 0.01)
    monkeypatch.setattr("kvctl.bench.publisher.SILENCE_MS", 1000 * DEADLINE_S)


@pytest.fixture
def store() -> Store:
    return Store()


@pytest.fixture
def run(store: Store, tmp_path: Path) -> Iterator[TrafficRun]:
    run = TrafficRun(lambda: store, tmp_path / "load.jsonl")
    yield run
    run.stop(retry=False)
    run.join(DEADLINE_S)


def logged_rows(path: Path) -> list[ClientLoad]:
    return list(parse_rows(read_lines(path)))


def routes(run: TrafficRun) -> dict[str, tuple[str, ...]]:
    return {side: tally.nodes for side, tally in run.tallies.items()}


# ---------------------------------------------------------------- a run


def test_each_side_has_a_client_until_the_heal(run: TrafficRun) -> None:
    run.route({"": frozenset({"n1", "n3"})})
    assert routes(run) == {"": ()}
    main = run.tallies[""]
    run.route({})
    assert run.tallies[""] is main
    run.route(SIDES)
    assert routes(run) == {"A": ("n3", "n10"), "B": ("n1",)}
    before = run.tallies
    run.route({"A": frozenset({"n3"}), "B": frozenset({"n2"})})
    assert routes(run) == {"A": ("n3",), "B": ("n2",)}
    assert run.tallies["A"] is before["A"] and run.tallies["B"] is not before["B"]
    run.route({})
    assert routes(run) == {"": ()} and run.tallies[""] is not main


def test_the_numbers_of_clients_and_of_their_nodes_are_limited(run: TrafficRun) -> None:
    run.route({side: frozenset(f"{side}{n}" for n in range(9)) for side in "ABCDEF"})
    assert list(map(len, routes(run).values())) == [control.ENTRY_NODES_MAX] * control.SIDES_MAX


def test_a_run_cannot_keep_the_process_alive(run: TrafficRun) -> None:
    before = set(threading.enumerate())
    run.route({})
    assert {thread.daemon for thread in set(threading.enumerate()) - before} == {True}


def test_all_clients_are_published_as_one_run_and_delete_their_keys(
    run: TrafficRun, store: Store, tmp_path: Path
) -> None:
    run.route({})
    wait_until(lambda: store.gets)
    run.route(SIDES)
    wait_until(lambda: {"n1", "n3", "n10"} <= set(store.puts))
    assert run.is_alive and not run.is_stopping
    assert all(key.startswith(run.prefix.encode()) for key in store.keys.copy())
    run.stop()
    run.join(DEADLINE_S)
    assert not (run.is_alive or run.keys_left or store.keys)
    rows = logged_rows(tmp_path / "load.jsonl")
    assert [row.source for row in rows if row.is_last] == ["T"]
    assert sum(row.ok for row in rows) == len(store.puts)
    assert sum(row.rejected for row in rows) == len(store.gets)


def test_the_cleanup_is_retried_and_is_no_part_of_the_measurement(
    run: TrafficRun, store: Store
) -> None:
    store.accepts_deletes = False
    run.route(SIDES)
    wait_until(lambda: {"n1", "n3"} <= set(store.puts))
    run.stop()
    run.join(0.02)
    wait_until(lambda: run.meter.snapshot().phase == "ended" and run.keys_left == len(store.keys))
    assert run.is_alive and f"deleting {run.keys_left} keys" in traffic_line(run, 80).plain
    store.accepts_deletes = True
    run.join(DEADLINE_S)
    assert not store.keys


@pytest.mark.parametrize(
    ("width", "expected"),
    [
        (30, "A: │ B:"),
        (31, "A: get ? put ✗ │ B: get ? put ✗"),
        (38, "A: get ✗? put ✗  │ B: get ✗? put ✗ "),
        (39, "A: get ✓✗? put ✗   │ B: get ✓✗? put ✗  "),
    ],
)
def test_the_line_has_as_many_of_the_latest_outcomes_as_fit(
    store: Store, width: int, expected: str
) -> None:
    run = TrafficRun(lambda: store)
    for side in "BA":
        client = run.clients[side] = TrafficGenerator(lambda: store, run.meter, run.prefix, side)
        client.tally = Tally(
            recent={
                "get": (Outcome.OK, Outcome.REJECTED, Outcome.INDETERMINATE),
                "put": (Outcome.REJECTED,),
            }
        )
    line = traffic_line(run, width).plain
    assert line.removesuffix("  T stop") == expected and len(line) <= width
    assert traffic_line(run, 200).plain.endswith(f"{run.prefix}*")


# ---------------------------------------------------------------- the dashboard


def run_with_traffic(
    scenario: Callable[[Dashboard], Awaitable[None]], store: Store, log_path: Path | None = None
) -> KvctlApp:
    feed = ScriptedFeed(*all_up())
    if log_path:
        feed.client_load_path = log_path
    app = KvctlApp(feed, clock=lambda: NOW_MS, open_engine=lambda: store, paints_per_s=0)
    run_app(scenario, app, (80, 24), store, feed)
    return app


def test_the_traffic_follows_a_partition_and_reports_its_totals(
    store: Store, tmp_path: Path
) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("T")
        await dashboard.until(lambda: "traffic: get ✗" in dashboard.text)
        assert dashboard.app.query("#traffic")
        await dashboard.observe(*partitioned(BEGAN_MS + 2000, since_ms=BEGAN_MS))
        await dashboard.until(lambda: "B: get ✗" in dashboard.text)
        await dashboard.press("T")
        await dashboard.until(lambda: "stopped" in dashboard.notice)
        assert f"{len(store.puts):,} ok, {len(store.gets):,} failed" in dashboard.notice
        assert not store.keys and not dashboard.app.query("#traffic")

    run_with_traffic(scenario, store, tmp_path / "load.jsonl")
    assert sum(row.ok for row in logged_rows(tmp_path / "load.jsonl")) == len(store.puts)


def test_a_failure_to_connect_or_to_publish_is_shown(store: Store, tmp_path: Path) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        store.error = UnavailableError("no node is running")
        await dashboard.press("T")
        await dashboard.until(lambda: "no node is running" in dashboard.notice)
        store.error = None
        await dashboard.press("T")
        await until(lambda: store.puts)
        await dashboard.press("T")
        await dashboard.until(lambda: "cannot write" in dashboard.notice)

    run_with_traffic(scenario, store, log_path=tmp_path)  # A directory cannot be appended to.


def test_the_traffic_needs_no_log_and_quitting_names_the_keys_that_are_left(store: Store) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("T", "T")
        await dashboard.until(lambda: "stopped" in dashboard.notice)
        store.accepts_deletes = False
        store.puts.clear()
        await dashboard.press("T")
        await until(lambda: store.puts)

    prefix = run_with_traffic(scenario, store).traffic.leftover_prefix
    assert prefix and all(key.startswith(prefix.encode()) for key in store.keys)
