"""Tests for the lifecycle of real nodes. Each operation must be complete when it returns."""

import os
import signal
import time
from collections.abc import Iterable
from unittest import mock

import msgspec
import psutil
import pytest

from kvctl.api import Cluster
from kvctl.cluster.lifecycle import nodes as single_nodes
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.state.locked_state import LockedState
from kvctl.cluster.state.process_registry import Registry
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ContradictionError, WaitTimeoutError
from kvctl.processes.discovery import (
    ProcessIdentity,
    find_background_processes,
    terminate_processes,
)
from kvctl_node.errors import ConfigError
from kvctl_node.protocol.admin_messages import HINTS_HOLD, HoldHints
from kvctl_node.protocol.status import QuorumSnapshot
from kvctl_node.storage.disk.commit_marker import SEAL_FILE
from tests.support.waiting import wait_until

ProcessesByNode = dict[str, ProcessIdentity]


def states(cluster: Cluster) -> dict[str, str]:
    return {node.id: node.state for node in cluster.status().nodes}


def test_running_cluster_is_healthy_and_fully_connected(three_nodes: Cluster) -> None:
    status = three_nodes.status()
    assert status.healthy
    assert [node.id for node in status.nodes] == ["n1", "n2", "n3"]
    assert sum(node.share for node in status.nodes) == pytest.approx(1.0)
    for node in status.nodes:
        assert node.snapshot is not None
        assert node.pid == node.snapshot.pid
        assert all(peer.reachable for peer in node.snapshot.peers.values())
        assert (node.keys, node.hints, node.conflicts) == (0, 0, 0)


def test_named_cluster_outlives_its_with_block(three_nodes: Cluster) -> None:
    with Cluster(name=three_nodes.name, home=three_nodes.home) as same:
        client = same.client()
    assert client.closed
    assert three_nodes.status().healthy


def test_up_is_idempotent_and_rejects_conflicting_options(three_nodes: Cluster) -> None:
    before = three_nodes.running_pids()
    report = three_nodes.up(UpOptions(nodes=3, r=2))
    assert (report.created, report.started) == (False, ())
    with pytest.raises(ContradictionError, match="already has 3 nodes, not 4"):
        three_nodes.up(UpOptions(nodes=4))
    assert three_nodes.running_pids() == before


@pytest.mark.ci
def test_changed_config_is_rejected_while_running_and_applied_at_next_start(
    three_nodes: Cluster,
) -> None:
    config = three_nodes.config
    repair = msgspec.structs.replace(config.repair, compare_interval_ms=12_345)
    changed = UpOptions(config=msgspec.structs.replace(config, repair=repair))
    with pytest.raises(ContradictionError, match=r"repair\.compare_interval_ms to 12345"):
        three_nodes.up(changed)
    assert three_nodes.config == config
    three_nodes.stop()
    report = three_nodes.up(changed)
    assert "repair.compare_interval_ms changed from 60000 to 12345" in report.announcements[0]
    assert three_nodes.config.repair == repair
    assert three_nodes.up(changed).announcements == ()


def test_a_killed_node_is_dead_and_serves_again_after_a_start(three_nodes: Cluster) -> None:
    old = three_nodes.status().node("n2")
    three_nodes.kill("n2")
    assert old.pid is not None
    assert not psutil.pid_exists(old.pid)
    dead = three_nodes.status().node("n2")
    assert (dead.state, dead.pid, dead.keys) == ("dead", None, None)
    assert "`kvctl kill`" in dead.reason
    three_nodes.start("n2")
    new = three_nodes.status().node("n2")
    assert new.state == "up"
    assert new.snapshot is not None
    assert old.snapshot is not None
    assert new.snapshot.generation == old.snapshot.generation + 1
    assert new.snapshot.storage_uuid == old.snapshot.storage_uuid
    assert new.endpoint == old.endpoint
    for peer in ("n1", "n3"):
        snapshot = three_nodes.status().node(peer).snapshot
        assert snapshot is not None
        assert snapshot.peers["n2"].reachable


@pytest.mark.ci
def test_only_a_clean_stop_renews_the_seal(three_nodes: Cluster) -> None:
    """A newer seal keeps an earlier backup from passing for a power failure."""
    seal = three_nodes.directory.node("n2") / SEAL_FILE
    for end, is_renewed in ((three_nodes.kill, False), (three_nodes.stop, True)):
        sealed_ns = seal.stat().st_ctime_ns
        end("n2")
        assert (seal.stat().st_ctime_ns > sealed_ns) == is_renewed
        three_nodes.start("n2")


def test_paused_node_stays_paused_until_resumed(three_nodes: Cluster) -> None:
    three_nodes.pause("n1")
    started_s = time.monotonic()
    status = three_nodes.status(timeout_s=600)
    assert [node.state for node in status.nodes] == ["paused", "up", "up"]
    assert time.monotonic() - started_s < 300, "status must not wait for a paused node"
    with pytest.raises(ContradictionError, match="paused, not stopped"):
        three_nodes.start("n1")
    three_nodes.resume("n1")
    with pytest.raises(ConfigError, match="n9"):
        three_nodes.kill("n1", "n9")
    assert states(three_nodes)["n1"] == "up"


def test_timed_pause_resumes_automatically(three_nodes: Cluster) -> None:
    assert three_nodes.pause("n1", for_s=0.3) == ("n1",)
    wait_until(lambda: states(three_nodes)["n1"] == "up")
    wait_until(lambda: find_background_processes(three_nodes.directory.path) == [])


@pytest.mark.long
def test_later_command_cancels_a_scheduled_action(three_nodes: Cluster) -> None:
    three_nodes.kill("n2", for_s=0.3)
    three_nodes.stop("n2")
    wait_until(lambda: find_background_processes(three_nodes.directory.path) == [])
    assert states(three_nodes) == {"n1": "up", "n2": "stopped", "n3": "up"}
    assert three_nodes.up().started == ("n2",)


def test_only_the_latest_scheduled_action_runs(three_nodes: Cluster) -> None:
    three_nodes.kill("n2", for_s=600)
    action = Registry(three_nodes.home).read("local").node("n2").deferred
    assert action is not None
    three_nodes.run_scheduled_action("an earlier one")
    assert states(three_nodes)["n2"] == "dead"
    three_nodes.run_scheduled_action(action.id)
    assert three_nodes.start("n2") == (), "n2 should already be running"
    terminate_processes(find_background_processes(three_nodes.directory.path), grace_s=5)


@pytest.mark.sample(every=2)
@pytest.mark.parametrize("verb", ["pause", "stop"])
def test_repeating_a_timed_pause_or_stop_keeps_a_scheduled_recovery(
    three_nodes: Cluster, verb: str
) -> None:
    assert getattr(three_nodes, verb)("n2", for_s=600) == ("n2",)
    assert getattr(three_nodes, verb)("n2", for_s=600) == ()
    action = Registry(three_nodes.home).read("local").node("n2").deferred
    terminate_processes(find_background_processes(three_nodes.directory.path), grace_s=5)
    three_nodes.up()
    assert action is not None


def test_hung_node_is_unresponsive_and_does_not_block_status(
    three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    pid = three_nodes.running_pids()["n3"]
    os.kill(pid, signal.SIGSTOP)
    try:
        # Hide the stopped state, so that the process appears to be running but unresponsive.
        monkeypatch.setattr(psutil.Process, "status", lambda process: psutil.STATUS_RUNNING)
        status = three_nodes.status()
        assert [node.state for node in status.nodes] == ["up", "up", "unresponsive"]
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.mark.ci
def test_start_restarts_a_node_that_dies_during_the_command(
    three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`start` must restart a node that has just been killed.

    A process remains visible for a moment after SIGKILL.
    """
    locate = LockedState.processes
    killed: list[int] = []

    def processes(state: LockedState, names: Iterable[str] | None = None) -> ProcessesByNode:
        found = locate(state, names)
        if not killed:
            killed.append(found["n2"].pid)
            os.kill(found["n2"].pid, signal.SIGKILL)
        return found

    monkeypatch.setattr(LockedState, "processes", processes)
    assert three_nodes.start("n1", "n2") == ("n2",)
    assert states(three_nodes)["n2"] == "up"
    assert three_nodes.running_pids()["n2"] not in killed


@pytest.mark.ci
def test_repeating_an_interrupted_wipe_starts_the_node(
    three_nodes: Cluster,
) -> None:
    interrupt = mock.patch.object(single_nodes, "_delete_data", side_effect=KeyboardInterrupt)
    with interrupt, pytest.raises(KeyboardInterrupt):
        three_nodes.wipe("n2")
    three_nodes.wipe("n2")
    assert states(three_nodes)["n2"] == "up"
    three_nodes.wait("converged")


@pytest.mark.ci
def test_wipe_advances_generation_and_actor_epoch_after_registry_loss(
    three_nodes: Cluster,
) -> None:
    old = three_nodes.status().node("n2").snapshot
    three_nodes.kill("n2")
    Registry(three_nodes.home).delete("local")
    three_nodes.wipe("n2")
    assert old is not None
    remembered = Registry(three_nodes.home).read("local").node("n2")
    assert remembered.generation >= old.generation, "read from the disk before it was deleted"
    assert remembered.actor_epoch >= old.actor_epoch
    three_nodes.start("n2")
    new = three_nodes.status().node("n2").snapshot
    assert new is not None
    assert new.actor_epoch > old.actor_epoch
    assert new.generation > old.generation
    assert new.storage_uuid != old.storage_uuid
    assert (three_nodes.directory.node("n2") / "events.jsonl").exists()
    three_nodes.wait("converged")


def test_nodes_are_found_again_when_the_registry_is_lost(three_nodes: Cluster) -> None:
    before = three_nodes.running_pids()
    Registry(three_nodes.home).delete("local")
    assert three_nodes.running_pids() == before
    assert states(three_nodes) == dict.fromkeys(("n1", "n2", "n3"), "up")
    assert three_nodes.up().started == ()
    assert Registry(three_nodes.home).read("local").node("n1").pid == before["n1"]


def test_quorum_change_applies_live_and_persists_across_restarts(three_nodes: Cluster) -> None:
    change = three_nodes.set_quorum(r=1, w=3, mode="strict")
    assert (change.confirmed, change.unconfirmed) == (("n1", "n2", "n3"), ())
    three_nodes.restart("n1")
    for node in three_nodes.status().nodes:
        assert node.snapshot is not None
        assert node.snapshot.quorum == QuorumSnapshot(3, 1, 3, "strict")
    with pytest.raises(ConfigError):
        three_nodes.set_quorum(r=4)
    with pytest.raises(ContradictionError):
        three_nodes.set_quorum(n=2)
    settings = {"quorum.r": 2, "quorum.w": 2, "quorum.mode": "sloppy", "limits.handoff_per_s": 99}
    combined = three_nodes.change_settings(settings)
    assert (combined.confirmed, combined.at_start) == (
        ("n1", "n2", "n3"),
        {"limits.handoff_per_s": 99},
    )


@pytest.mark.long
def test_start_skips_stopped_peers_but_waits_for_the_started_node(three_nodes: Cluster) -> None:
    pid = three_nodes.running_pids()["n1"]
    three_nodes.kill("n2")
    os.kill(pid, signal.SIGSTOP)
    try:
        # Starting n2 does not wait for n1, whose process is suspended.
        three_nodes.start("n2")
    finally:
        os.kill(pid, signal.SIGCONT)
    # A node does not count as ready until it responds.
    three_nodes.kill("n3")
    impatient = Cluster(name=three_nodes.name, home=three_nodes.home, timeout_s=0.0)
    with pytest.raises(WaitTimeoutError, match="n3 is not responding"):
        impatient.start("n3")
    three_nodes.up()
    assert three_nodes.status().healthy


@pytest.mark.long
def test_reset_empties_a_cluster_with_a_rebuilding_node(three_nodes: Cluster) -> None:
    with three_nodes.client() as client:
        with client.batch() as batch:
            for number in range(3000):
                batch.put(f"k{number}", "v")
        three_nodes.wipe("n2")
        three_nodes.reset()
        assert list(client.scan()) == []


@pytest.mark.ci
def test_reset_releases_held_hints(three_nodes: Cluster) -> None:
    with AdminClient(three_nodes.directory, three_nodes.config) as nodes:
        nodes.query_all(HINTS_HOLD, HoldHints(True))
    three_nodes.kill("n3")
    with three_nodes.client() as client:
        client.put("k", "v")
        three_nodes.reset()
        assert list(client.scan()) == []
