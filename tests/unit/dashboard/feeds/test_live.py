"""Tests that the live feed delivers the client load log. No node responds, and no socket opens."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from unittest.mock import AsyncMock, MagicMock

import pytest

from kvctl.analysis.cluster_view.observation import NodeSilent, Observation, ProcessStatus
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.feeds import live
from kvctl.dashboard.feeds.live import LiveFeed, ProcessInfo
from kvctl.dashboard.feeds.polling_rate import PollSchedule
from kvctl.paths import cluster_directory, make_private_directory
from kvctl.processes.client_load import ClientLoad, append_row
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from tests.support.waiting import until
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS

CONFIG = ClusterConfig(
    nodes=(NodeSpec("n1"),), quorum=QuorumConfig(1, 1, 1), name="demo", allow_stale=True
)
ROWS = [ClientLoad(BEGAN_MS + 1000 * n, 1000, "a", "bench", True, ok=n) for n in (1, 2)]


async def forever(*_: object) -> None:
    await asyncio.Event().wait()


class Watched:
    """A feed and its sink. Each poll lasts until the test lets it time out."""

    def __init__(self, home: Path) -> None:
        directory = cluster_directory(CONFIG.name, home)
        make_private_directory(directory.path)
        directory.write_format()
        directory.save(CONFIG)
        self.log_path = directory.client_load_path
        dead = ProcessInfo(ProcessStatus.DEAD)
        self.feed = LiveFeed(CONFIG.name, clock=lambda: BEGAN_MS, look_up=lambda _: dead, home=home)
        self.view = ClusterView()
        self.observed: list[Observation] = []
        self._timeouts = asyncio.Semaphore(0)

    def observe(self, observation: Observation) -> None:
        self.view = reduce(self.view, observation)
        if isinstance(observation, ClientLoad | NodeSilent):
            self.observed.append(observation)

    async def send(self, frame: bytes) -> None:
        await self._timeouts.acquire()
        raise TimeoutError

    async def time_out(self) -> None:
        count = len(self.observed)
        self._timeouts.release()
        await until(lambda: len(self.observed) > count and type(self.observed[-1]) is NodeSilent)

    def run(self, scenario: Callable[[], Awaitable[None]]) -> None:
        async def run_both() -> None:
            async with asyncio.TaskGroup() as tasks:
                feed = tasks.create_task(self.feed.run(self))
                await scenario()
                feed.cancel()

        asyncio.run(run_both())


@pytest.fixture
def watched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Watched:
    watched, connection = Watched(tmp_path), MagicMock()
    connection.return_value.current_socket.return_value = watched
    monkeypatch.setattr(live, "PollConnection", connection)
    monkeypatch.setattr(live, "NodeSockets", MagicMock())
    monkeypatch.setattr(live, "subscribe", MagicMock())
    monkeypatch.setattr(live.EventReader, "read", MagicMock(return_value=[]))
    monkeypatch.setattr(live, "DEADLINE_S", 1000)
    monkeypatch.setattr(PollSchedule, "next_poll_delay_s", lambda *_: 0)
    monkeypatch.setattr("kvctl.cluster.problem_check.check_problems", lambda *_: ())
    for checks in (live.DivergenceChecks, live.DivergentKeyChecks):
        monkeypatch.setattr(checks, "run", AsyncMock(side_effect=forever))
    return watched


def test_old_and_new_rows_arrive_once_without_a_poll(
    watched: Watched, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        await until(lambda: watched.observed)
        append_row(watched.feed.client_load_path, ROWS[1])
        await until(lambda: len(watched.observed) > 1)

    monkeypatch.setattr(live, "FOLLOW_INTERVAL_S", 0.001)
    append_row(watched.log_path, ROWS[0])
    watched.run(scenario)
    assert watched.observed == ROWS
    assert watched.view.allow_stale


def test_rows_precede_the_result_of_each_poll_but_do_not_delay_the_first(
    watched: Watched, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        for row in ROWS:
            append_row(watched.log_path, row)
            await watched.time_out()

    monkeypatch.setattr(live, "FOLLOW_INTERVAL_S", 1000)
    watched.run(scenario)
    silent = NodeSilent(BEGAN_MS, "n1", ProcessStatus.DEAD)
    assert watched.observed == [silent, *ROWS, silent]
