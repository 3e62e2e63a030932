"""Tests that the dashboard learns what the clients of `kvctl bench` and of `T` saw."""

import asyncio
import json
import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial

import pytest

from kvctl.analysis.cluster_view.snapshot import ClusterView, LoadSample
from kvctl.analysis.timeline.timeline_rows import client_rows
from kvctl.api import Cluster
from kvctl.bench.progress import Outcome, Snapshot
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.traffic import generator
from kvctl.dashboard.traffic.control import TrafficRun
from kvctl.dashboard.traffic.meter import TrafficMeter
from kvctl.dashboard.widgets.load_headline import load_headlines
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from tests.dashboard.end_to_end.test_live_feed import Watcher, watch
from tests.support.waiting import DEADLINE_S


@pytest.fixture
def cluster(three_nodes: Cluster) -> Iterator[Cluster]:
    yield three_nodes
    three_nodes.reset(purge=True)
    assert not three_nodes.directory.client_load_path.exists()


def start_bench(cluster: Cluster, options: str) -> subprocess.Popen[bytes]:
    command = f"bench --rate 50 --keys 8 -o json {options}"
    return subprocess.Popen(
        [sys.executable, "-m", "kvctl", *command.split()],
        env=os.environ | cluster.environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )


def samples(view: ClusterView) -> list[LoadSample]:
    return [sample for run in view.client_runs.values() for sample in run.samples]


def successes(view: ClusterView) -> int:
    return sum(sample.counts.ok for sample in samples(view))


def failures(view: ClusterView) -> int:
    return sum(incident.failed for incident in client_rows(view.client_runs.values(), view.at_ms))


def have_ended(view: ClusterView) -> bool:
    return {run.has_ended for run in view.client_runs.values()} == {True}


@pytest.mark.parametrize("clients", [1, pytest.param(2, marks=pytest.mark.long)])
def test_the_dashboard_counts_what_bench_reports_also_afterward(
    cluster: Cluster, clients: int
) -> None:
    report = {}

    async def compare(watcher: Watcher) -> None:
        await watcher.until(have_ended)
        assert (successes(watcher.view), failures(watcher.view)) == (
            report["ops"],
            report["errors"],
        )

    async def outage(watcher: Watcher) -> None:
        with start_bench(cluster, f"--time 10m --clients {clients}") as bench:
            try:
                await watcher.until(successes)
                await asyncio.to_thread(cluster.kill, "n1", "n2", "n3")
                await watcher.until(failures)
            finally:
                bench.terminate()
                await asyncio.to_thread(cluster.start, "n1", "n2", "n3")
            report.update(json.loads(bench.communicate(timeout=DEADLINE_S)[0]))
        await compare(watcher)

    watch(cluster, outage)
    watch(cluster, compare)


@pytest.mark.ci
def test_an_unwritable_log_does_not_fail_bench(cluster: Cluster) -> None:
    cluster.directory.client_load_path.mkdir()
    with start_bench(cluster, "--time 200ms") as bench:
        _, stderr = bench.communicate(timeout=DEADLINE_S)
    cluster.directory.client_load_path.rmdir()
    assert bench.returncode == 0 and stderr.count(b"client-load.jsonl") == 1


@pytest.mark.ci
def test_the_background_traffic_is_published_like_a_benchmark(cluster: Cluster) -> None:
    new_engine = partial(open_engine, EngineOptions(cluster.name, home=cluster.home))
    run = TrafficRun(new_engine, cluster.directory.client_load_path)

    async def scenario(watcher: Watcher) -> None:
        run.route({})
        try:
            await watcher.until(successes)
        finally:
            run.stop()
            await asyncio.to_thread(run.join, DEADLINE_S)
        await watcher.until(have_ended)
        assert successes(watcher.view) == run.meter.snapshot().since(Snapshot()).ops

    watch(cluster, scenario)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("r", "w", "failing"),
    [
        (1, 3, {"put"}),
        pytest.param(3, 1, {"get"}, marks=pytest.mark.long),
        pytest.param(3, 3, {"get", "put"}, marks=pytest.mark.long),
    ],
)
def test_the_load_page_names_the_requests_of_the_traffic_that_failed(
    r: int, w: int, failing: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    outcomes, measure = list[tuple[str, Outcome]](), TrafficMeter.measure

    def record(meter: TrafficMeter, operation: str, request: Callable[[], Outcome]) -> Outcome:
        outcomes.append((operation, measure(meter, operation, request)))
        return outcomes[-1][1]

    async def scenario(watcher: Watcher) -> None:
        new_engine = partial(open_engine, EngineOptions(cluster.name, home=cluster.home))
        run = TrafficRun(new_engine, cluster.directory.client_load_path)
        run.route({})
        try:
            # The first write of a key has no context, so it needs a read quorum too.
            await watcher.until(lambda view: successes(view) > 2 * generator.KEY_COUNT)
            await asyncio.to_thread(cluster.kill, "n3")
            await watcher.until(lambda view: sum(bool(s.failed) for s in samples(view)) >= 4)
        finally:
            run.stop()
            await asyncio.to_thread(cluster.start, "n3")
            await asyncio.to_thread(run.join, DEADLINE_S)
        await watcher.until(have_ended)
        view = watcher.view
        failed = Counter(operation for operation, outcome in outcomes if outcome is not Outcome.OK)
        assert failed == Counter(
            get=sum(sample.reads.failed for sample in samples(view) if sample.reads),
            put=sum(sample.writes.failed for sample in samples(view) if sample.writes),
        )
        lines = load_headlines(RenderContext(view, view.at_ms, FeedKind.LIVE))
        [headline] = (line.plain for line in lines if "(killed n3): " in line.plain)
        assert re.search(rf" {failed.total()} of \d+ requests failed", headline)
        for operation, noun in (("get", "read"), ("put", "write")):
            is_named = re.search(f"no ({noun}|request) succeeded", headline) is not None
            assert is_named == (operation in failing), headline

    monkeypatch.setattr(TrafficMeter, "measure", record)
    monkeypatch.setattr(generator, "KEY_COUNT", 4)
    with Cluster(nodes=3, r=r, w=w, mode="strict") as cluster:
        watch(cluster, scenario)
