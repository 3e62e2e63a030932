"""Tests for a simulated host whose turns or commits are slow."""

from collections.abc import Callable

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.hosts import CrashMoment
from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.protocol.client_messages import GetDone, PutDone

DELAY_S = 0.1
MARGIN_S = 0.02


@pytest.fixture
def cluster() -> SimulatedCluster:
    cluster = SimulatedCluster(1, r=1, w=1, partitions=8)
    cluster.put("n1", "old", "v")
    cluster.hosts["n1"].storage.commit_delay_s = DELAY_S
    return cluster


def begin_put(cluster: SimulatedCluster) -> int:
    """Send a put of `k`, wait until its commit is half done, and return its request ID."""
    put = cluster.put_request("k", "v")
    cluster.send("n1", put)
    cluster.run_for(DELAY_S / 2)
    assert put.id not in cluster.replies
    return put.id


def is_stored(cluster: SimulatedCluster) -> bool:
    return any(key == b"k" for _, key in cluster.hosts["n1"].storage.committed_positions())


def test_a_turn_that_writes_nothing_is_not_delayed(cluster: SimulatedCluster) -> None:
    began_s = cluster.time_s
    assert isinstance(cluster.get("n1", "old"), GetDone)
    assert cluster.time_s - began_s < MARGIN_S


def test_input_waits_for_the_end_of_a_slow_turn(cluster: SimulatedCluster) -> None:
    cluster.hosts["n1"].turn_s = DELAY_S
    cluster.get("n1", "old")
    began_s = cluster.time_s
    cluster.get("n1", "old")
    assert cluster.time_s - began_s == pytest.approx(DELAY_S, abs=MARGIN_S)


def test_a_commit_holds_back_its_reply_and_all_later_input(cluster: SimulatedCluster) -> None:
    put_id, get = begin_put(cluster), cluster.get_request("old")
    second = cluster.put_request("second", "v")
    cluster.send("n1", get, second)
    cluster.run_for(DELAY_S / 2 - MARGIN_S)
    assert not is_stored(cluster)
    assert not {put_id, get.id} & cluster.replies.keys()
    cluster.run_for(2 * MARGIN_S)
    assert is_stored(cluster)
    assert isinstance(cluster.replies[put_id], PutDone)
    assert second.id not in cluster.replies
    cluster.run_for(DELAY_S)
    assert {get.id, second.id} <= cluster.replies.keys()


def test_a_crash_during_a_commit_loses_it_and_frees_the_host(cluster: SimulatedCluster) -> None:
    put_id = begin_put(cluster)
    cluster.kill("n1")
    cluster.hosts["n1"].storage.commit_delay_s = 0.0
    cluster.start("n1")
    assert isinstance(cluster.put("n1", "new", "v"), PutDone)
    cluster.run_for(DELAY_S)
    assert put_id not in cluster.replies
    assert not is_stored(cluster)


@pytest.mark.parametrize("delay_s", [0.0, DELAY_S])
@pytest.mark.parametrize(
    ("moment", "is_durable"), [(CrashMoment.COMMIT_FAILS, False), (CrashMoment.BEFORE_SEND, True)]
)
def test_a_planned_crash_happens_however_long_the_commit_takes(
    cluster: SimulatedCluster, delay_s: float, moment: CrashMoment, is_durable: bool
) -> None:
    host, put = cluster.hosts["n1"], cluster.put_request("k", "v")
    host.storage.commit_delay_s, host.crash_point = delay_s, moment
    cluster.send("n1", put)
    cluster.run_for(delay_s + MARGIN_S)
    assert (cluster.running(), is_stored(cluster)) == ([], is_durable)
    assert put.id not in cluster.replies


@pytest.mark.parametrize(
    "change",
    [
        lambda storage: storage.sync(),
        lambda storage: storage.hints.add("n2", 0, b"k", size_bytes=1, since_ms=0),
    ],
    ids=["sync", "hint"],
)
def test_a_commit_without_a_record_is_slow_too(change: Callable[..., object]) -> None:
    storage = MemoryStorageEngine()
    assert storage.commit_durations_s == (0, 0)
    storage.commit_delay_s = DELAY_S
    change(storage)
    storage.commit()
    assert storage.commit_durations_s == (0, DELAY_S)


def test_a_crash_forgets_how_long_the_commits_took(cluster: SimulatedCluster) -> None:
    storage = cluster.hosts["n1"].storage
    cluster.put("n1", "a", "v")
    cluster.put("n1", "b", "v")
    assert storage.commit_durations_s == (DELAY_S, DELAY_S)
    cluster.kill("n1")
    assert storage.commit_durations_s == (0, 0)
