"""Tests that the live feed keeps running and stays accurate while real nodes fail."""

import asyncio
import shutil
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kvctl.analysis.cluster_view.observation import (
    NodeResponse,
    NodeSilent,
    Observation,
    ProcessStatus,
)
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.event_format import of_type
from kvctl.api import Cluster
from kvctl.cluster.processes import version_skew
from kvctl.dashboard.feeds import live
from kvctl.dashboard.feeds.base import FeedError
from kvctl.dashboard.feeds.live import LiveFeed, ProcessInfo
from kvctl.dashboard.feeds.polling_rate import PollSchedule
from kvctl.dashboard.feeds.process_lookup import ProcessLookup
from kvctl.dashboard.model.range_map import RangeRole, range_roles
from kvctl.engine.event_parsing import read_event
from kvctl.health.node_states import Condition
from kvctl_node import VERSION
from kvctl_node.protocol.events import FaultSet, NodeEvent
from tests.support.events import typed_event
from tests.support.waiting import DEADLINE_S, until


def wall_clock_ms() -> int:
    return time.time_ns() // 1_000_000


class Watcher:
    """A sink that records observations and reduces them to a view."""

    def __init__(self) -> None:
        self.view = ClusterView()
        self.observed: list[Observation] = []

    def observe(self, observation: Observation) -> None:
        self.observed.append(observation)
        self.view = reduce(self.view, observation)

    def replace(self, view: ClusterView) -> None:
        self.view = view

    async def until(self, condition: Callable[[ClusterView], object]) -> None:
        """Wait until the view meets the condition."""
        await until(lambda: condition(self.view))

    def response_count(self, node: str) -> int:
        """Return the number of responses observed from a node."""
        return sum(isinstance(item, NodeResponse) and item.node == node for item in self.observed)


@pytest.fixture
def cluster(three_nodes: Cluster) -> Cluster:
    """The shared three-node cluster. Tests must leave all of its nodes running."""
    return three_nodes


def create_feed(cluster: Cluster) -> LiveFeed:
    return LiveFeed(
        cluster.name,
        clock=wall_clock_ms,
        look_up=ProcessLookup(cluster.name, cluster.home),
        home=cluster.home,
    )


def watch(cluster: Cluster, scenario: Callable[[Watcher], Awaitable[None]]) -> None:
    """Run a scenario while the feed runs."""

    async def run() -> None:
        watcher = Watcher()
        task = asyncio.create_task(create_feed(cluster).run(watcher))
        try:
            await watcher.until(is_all_up)
            await scenario(watcher)
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    asyncio.run(run())


def is_all_up(view: ClusterView) -> bool:
    """Return True if the view has three nodes and all are up."""
    return len(view.nodes) == 3 and set(view.assessment.conditions.values()) == {Condition.UP}


def test_requests_from_other_clients_appear_once_with_their_replicas(cluster: Cluster) -> None:
    client = cluster.client()
    keys = [f"traced{number}" for number in range(12)]

    async def scenario(watcher: Watcher) -> None:
        for key in keys:
            await asyncio.to_thread(client.put, key, b"v")
        await asyncio.to_thread(client.get, "never written")
        await watcher.until(
            lambda view: {op.key for op in view.operations} >= {*keys, "never written"}
        )
        seen_keys = [op.key for op in watcher.view.operations if op.key in keys]
        assert sorted(seen_keys) == sorted(keys), "repeated polls must not add duplicates"
        for operation in watcher.view.operations:
            assert sorted(operation.asked) == ["n1", "n2", "n3"]
            assert operation.coordinator in operation.answered
        assert watcher.view.operations[-1].outcome == "not found"

    watch(cluster, scenario)


def test_running_node_is_not_reported_silent_after_one_missed_poll(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    poll = LiveFeed._poll
    polled: set[str] = set()

    async def miss_first_poll(
        feed: LiveFeed, socket: Any, first_id: int, node: str, **options: Any
    ) -> Any:
        if node not in polled:
            polled.add(node)
            return {}
        return await poll(feed, socket, first_id, node, **options)

    monkeypatch.setattr(LiveFeed, "_poll", miss_first_poll)

    async def scenario(watcher: Watcher) -> None:
        await watcher.until(is_all_up)
        assert polled == set(cluster.nodes)
        assert not any(isinstance(item, NodeSilent) for item in watcher.observed)

    watch(cluster, scenario)


def test_a_node_that_starts_during_a_poll_is_not_reported_as_hung(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    poll, states = LiveFeed._poll, [ProcessStatus.RUNNING, ProcessStatus.DEAD]

    async def miss_polls(feed: LiveFeed, socket: Any, first_id: int, node: str, **more: Any) -> Any:
        return {} if node == "n1" and states else await poll(feed, socket, first_id, node, **more)

    def look_up(_: ProcessLookup, node: str) -> ProcessInfo:
        return ProcessInfo(states.pop() if node == "n1" and states else ProcessStatus.RUNNING)

    monkeypatch.setattr(LiveFeed, "_poll", miss_polls)
    monkeypatch.setattr(ProcessLookup, "__call__", look_up)

    async def scenario(watcher: Watcher) -> None:
        silences = [item.process for item in watcher.observed if isinstance(item, NodeSilent)]
        assert silences == [ProcessStatus.DEAD]

    watch(cluster, scenario)


def test_a_stall_of_the_feed_is_not_blamed_on_the_nodes(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    encode, stalls_s = live.encode_frame, [live.DEADLINE_S + 0.1]

    def stall_and_encode(requests: Any) -> bytes:
        time.sleep(stalls_s.pop() if stalls_s else 0)
        return encode(requests)

    async def scenario(watcher: Watcher) -> None:
        watcher.observed.clear()
        monkeypatch.setattr(live, "encode_frame", stall_and_encode)
        await watcher.until(
            lambda _: not stalls_s and all(map(watcher.response_count, cluster.nodes))
        )
        assert not any(isinstance(item, NodeSilent) for item in watcher.observed)
        assert any(
            isinstance(item, NodeResponse) and item.rtt_ms is None for item in watcher.observed
        )

    watch(cluster, scenario)


def test_a_reset_clears_the_history_and_later_events_arrive(cluster: Cluster) -> None:
    def faults_set(view: ClusterView) -> set[str]:
        return {node for event in of_type(FaultSet, view.events) for node in event.fault.nodes}

    async def scenario(watcher: Watcher) -> None:
        await asyncio.to_thread(cluster.disk, "n1", delay="1ms")
        await watcher.until(lambda view: "n1" in faults_set(view))
        await asyncio.to_thread(cluster.reset)
        await asyncio.to_thread(cluster.disk, "n2", delay="1ms")
        await watcher.until(lambda view: faults_set(view) == {"n2"})
        await asyncio.to_thread(cluster.heal)

    watch(cluster, scenario)


def test_the_feed_delivers_a_hidden_fault_redacted(cluster: Cluster) -> None:
    async def scenario(watcher: Watcher) -> None:
        injected = await asyncio.to_thread(cluster.disk, "n1", delay="1ms", hidden=True)
        await watcher.until(lambda view: injected in view.faults)
        responses = [item for item in watcher.observed if isinstance(item, NodeResponse)]
        await asyncio.to_thread(cluster.heal)
        assert {fault for item in responses for fault in item.faults} == {injected.fault.redacted()}

    watch(cluster, scenario)


def test_feed_tracks_a_node_through_kill_stop_and_restart(cluster: Cluster) -> None:
    async def scenario(watcher: Watcher) -> None:
        await asyncio.to_thread(cluster.kill, "n3")
        await watcher.until(lambda view: view.nodes["n3"].process is ProcessStatus.DEAD)
        await asyncio.to_thread(cluster.start, "n3")
        await watcher.until(is_all_up)
        assert watcher.view.nodes["n3"].snapshot.generation >= 2
        await asyncio.to_thread(cluster.stop, "n3")
        await watcher.until(lambda view: view.nodes["n3"].process is ProcessStatus.STOPPED)
        await asyncio.to_thread(cluster.start, "n3")
        await watcher.until(is_all_up)
        kinds = {event.kind for event in watcher.observed if isinstance(event, NodeEvent)}
        assert {"peer_unreachable", "member_suspected", "member_alive"} <= kinds
        started = [event for event in watcher.view.events if event.kind == "node_started"]
        assert {event.node for event in started} == set(cluster.nodes), "includes earlier events"

    watch(cluster, scenario)


@pytest.mark.long
def test_events_trigger_a_poll_before_the_next_scheduled_one(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(PollSchedule, "next_poll_delay_s", lambda *_: 3600.0)

    async def scenario(watcher: Watcher) -> None:
        await asyncio.to_thread(cluster.kill, "n2")
        await watcher.until(lambda view: view.nodes["n2"].process is ProcessStatus.DEAD)
        await asyncio.to_thread(cluster.start, "n2")
        await watcher.until(is_all_up)
        monkeypatch.setattr(PollSchedule, "is_idle", lambda *_: True)
        before = {name: watcher.response_count(name) for name in cluster.nodes}
        await asyncio.to_thread(lambda: cluster.set_quorum(r=1))
        await watcher.until(
            lambda _: all(watcher.response_count(name) > before[name] for name in before)
        )
        await asyncio.to_thread(lambda: cluster.set_quorum(r=2))

    watch(cluster, scenario)


def test_events_are_received_on_a_host_without_the_node_files(
    cluster: Cluster, tmp_path: Path
) -> None:
    remote = Cluster(name=cluster.name, home=tmp_path)
    shutil.copytree(cluster.directory.keys, remote.directory.keys)
    remote.directory.write_format()
    remote.directory.save(msgspec.structs.replace(cluster.config, made_at=""))

    async def scenario(watcher: Watcher) -> None:
        async with asyncio.timeout(DEADLINE_S):
            # Nothing signals that the subscription is active, so repeat until an event arrives.
            while not any(event.kind == "fault_set" for event in watcher.view.events):
                await asyncio.to_thread(cluster.link, "n1>n2", delay_ms=1)
                await asyncio.to_thread(cluster.heal)

    watch(remote, scenario)


@pytest.mark.ci
def test_feed_reports_hints_and_quorum_settings(cluster: Cluster) -> None:
    client = cluster.client()

    async def scenario(watcher: Watcher) -> None:
        await asyncio.to_thread(cluster.kill, "n1")
        await watcher.until(lambda view: view.assessment.conditions["n1"] is Condition.DOWN)
        for number in range(5):
            await asyncio.to_thread(client.put, f"key{number}", b"v")
        await watcher.until(lambda view: view.hints_total > 0)
        assert {target for _, target in watcher.view.hints} == {"n1"}
        await asyncio.to_thread(cluster.start, "n1")
        await watcher.until(lambda view: is_all_up(view) and view.hints_total == 0)
        await asyncio.to_thread(lambda: cluster.set_quorum(r=1))
        await watcher.until(lambda view: view.quorum.r == 1)
        await asyncio.to_thread(lambda: cluster.set_quorum(r=2))
        await watcher.until(lambda view: view.quorum.r == 2)

    watch(cluster, scenario)


@pytest.mark.long
def test_feed_reports_nodes_that_run_another_version(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(version_skew, "VERSION", "99.0.0")

    async def scenario(watcher: Watcher) -> None:
        await watcher.until(
            lambda view: {node.version for node in view.nodes.values()} == {VERSION}
        )
        await asyncio.to_thread(cluster.pause, "n2")
        await watcher.until(lambda view: view.assessment.conditions["n2"] is Condition.PAUSED)
        assert watcher.view.nodes["n2"].version == VERSION
        before = watcher.response_count("n1")
        await watcher.until(lambda view: watcher.response_count("n1") >= before + 2)
        await asyncio.to_thread(cluster.resume, "n2")
        await watcher.until(is_all_up)

    watch(cluster, scenario)


@pytest.mark.ci
def test_an_added_node_has_gained_all_of_its_ranges(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(watcher: Watcher) -> None:
        name = await asyncio.to_thread(cluster.add_node)
        ring = await asyncio.to_thread(lambda: client.describe().ring)
        await watcher.until(lambda view: view.stable_ring == ring)
        roles = Counter(range_roles(watcher.view, name, wall_clock_ms()))
        assert roles == {RangeRole.GAINED: 768, RangeRole.OTHER: 256}

    # A quick feed and slow links let the feed poll the new node before that hears from its peers.
    monkeypatch.setattr(live, "CONFIG_POLL_INTERVAL_S", 0.02)
    with Cluster(nodes=3) as cluster, cluster.client() as client:
        cluster.link("*>*", delay="200ms")
        watch(cluster, scenario)


def test_nonexistent_cluster_raises_a_feed_error(cluster: Cluster) -> None:
    feed = LiveFeed(
        "nosuch",
        clock=wall_clock_ms,
        look_up=lambda node: ProcessInfo(ProcessStatus.DEAD),
        home=cluster.home,
    )
    with pytest.raises(FeedError, match="nosuch"):
        asyncio.run(feed.run(Watcher()))


EVENT_PREFIX = b'{"at":5,"node":"n1","generation":2,"seq":7,"kind":"k"'


@pytest.mark.sample(every=8, ci="all")
@pytest.mark.parametrize(
    ("line", "fields", "clock"),
    [
        (EVENT_PREFIX + b',"target":"n3"}', {"target": "n3"}, {}),
        (EVENT_PREFIX + b',"clock":{"n1":7,"n2":3,"n3":"x","n4":-1}}', {}, {"n1": 7, "n2": 3}),
        (EVENT_PREFIX + b',"clock":4}', {}, {}),
        *((line, None, None) for line in (b"", b"[]", b'{"at": 1}', b"\xff")),
        (EVENT_PREFIX.replace(b"2", b'"x"') + b"}", None, None),
    ],
)
def test_read_event_separates_fields_from_the_clock_and_ignores_invalid_lines(
    line: bytes, fields: dict[str, str] | None, clock: dict[str, int] | None
) -> None:
    expected = None if fields is None else typed_event(5, "n1", 2, 7, "k", fields, clock or {})
    assert read_event(line) == expected
