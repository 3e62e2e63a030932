"""Tests for how `kvctl doctor` decides whether to stop a leftover process."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import Mock

import msgspec
import psutil
import pytest

from kvctl.api import Cluster
from kvctl.cluster import doctor
from kvctl.cluster.home import Home
from kvctl.cluster.processes import orphans
from kvctl.cluster.processes.orphans import stop_orphans
from kvctl.cluster.processes.spawn import spawn_background
from kvctl.cluster.processes.version_skew import RELEASE_ARGUMENTS
from kvctl.cluster.state.locked_state import LockedState
from kvctl.cluster.state.process_registry import ClusterRun, NodeRun, Registry
from kvctl.errors import AlreadyRunningError, ClusterNotFoundError
from kvctl.paths import ClusterDirectory, cluster_directory
from kvctl.processes.discovery import (
    ProcessState,
    find_background_processes,
    process_state,
    start_time_s,
)
from kvctl.processes.supervisor import ScheduledAction
from tests.support.unprivileged import inaccessible
from tests.support.waiting import DEADLINE_S
from tests.unit.cluster.doctor.findings import CONFIG, assert_fixable, examine

Spawn = Callable[..., subprocess.Popen[bytes]]
PREVIOUS_CLUSTER_ID = "2" * 32
"""The ID of a cluster that previously used the same directory."""


@pytest.fixture
def spawn(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Spawn]:
    """Start processes with a node's command line. Teardown kills them, as they may be paused."""
    (tmp_path / "kvctl_node.py").write_text("import sys; print(flush=True); sys.stdin.read()")
    monkeypatch.setattr(LockedState, "query_running", lambda *_: {})  # fake nodes never respond

    def start(
        directory: ClusterDirectory, cluster_id: str = "", name: str = "n1", cwd: Path = tmp_path
    ) -> subprocess.Popen[bytes]:
        options = ["--directory", str(directory.path), "--name", name, "--nonce", "feed"]
        options += RELEASE_ARGUMENTS
        process = subprocess.Popen(
            [sys.executable, "-S", "-m", "kvctl_node", *options, "--cluster-id", cluster_id],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=cwd,
            env={**os.environ, "PYTHONPATH": str(tmp_path)},
        )
        started.callback(started.enter_context(process).kill)
        assert process.stdout is not None
        process.stdout.readline()
        return process

    with ExitStack() as started:
        yield start


def test_dead_autoscaler_is_restarted(
    home: Path, shop: ClusterDirectory, spawn: Spawn, monkeypatch: pytest.MonkeyPatch
) -> None:
    started: list[ClusterDirectory] = []
    monkeypatch.setattr("kvctl.cluster.lifecycle.sidecars.start_autoscaling", started.append)
    autoscale = msgspec.structs.replace(CONFIG.autoscale, enabled=True)
    shop.save(msgspec.structs.replace(CONFIG, autoscale=autoscale))
    assert examine(home) == [], "it stops with the cluster"
    spawn(shop)
    findings = examine(home, fix=True)
    assert any(item.fixed and "autoscaler is enabled" in item.message for item in findings)
    assert [item.path for item in started] == [shop.path]


@pytest.mark.parametrize(
    ("place", "name", "cluster_id"),
    [("gone", "n1", ""), ("shop", "n1", PREVIOUS_CLUSTER_ID), ("shop", "n9", "")],
    ids=["of a deleted cluster", "of the one that was here before", "no node of its cluster"],
)
def test_orphan_process_is_stopped(
    home: Path, shop: ClusterDirectory, spawn: Spawn, place: str, name: str, cluster_id: str
) -> None:
    directory = cluster_directory(place, home)
    process = spawn(directory, cluster_id, name)
    assert Cluster(name="shop", home=home).running_pids() == {}
    assert_fixable(home, "orphan_process")
    assert process.wait(DEADLINE_S) == -signal.SIGTERM


def test_node_that_exits_during_the_diagnosis_is_not_an_orphan(
    home: Path, spawn: Spawn, monkeypatch: pytest.MonkeyPatch
) -> None:
    process = spawn(cluster_directory("gone", home))
    listed = doctor.find_nodes()
    assert process.pid in [node.identity.pid for node in listed]
    process.kill()
    process.wait()
    monkeypatch.setattr(doctor, "find_nodes", lambda: listed)
    assert examine(home) == []


def test_orphan_is_stopped_even_if_the_home_was_deleted(home: Path, spawn: Spawn) -> None:
    process = spawn(cluster_directory("gone", home))
    home.rmdir()
    assert_fixable(home, "orphan_process")
    assert process.wait(DEADLINE_S) == -signal.SIGTERM
    assert not home.exists()


def test_process_of_a_moved_cluster_is_left_running(
    home: Path, shop: ClusterDirectory, spawn: Spawn, tmp_path: Path
) -> None:
    elsewhere = tmp_path / "elsewhere" / "clusters" / "shop"
    process = spawn(shop, CONFIG.cluster_id, cwd=shop.path)
    elsewhere.parent.mkdir(parents=True)
    shop.path.rename(elsewhere)
    kinds = [finding.kind for finding in examine(home, fix=True)]
    assert "orphan_process" not in kinds
    assert process.poll() is None


def test_process_is_left_running_if_the_configuration_is_unreadable(
    home: Path, shop: ClusterDirectory, spawn: Spawn
) -> None:
    shop.config_path.write_text("{")
    process = spawn(shop, PREVIOUS_CLUSTER_ID)
    assert [finding.kind for finding in examine(home, fix=True)] == ["unreadable_config"]
    assert process.poll() is None


def test_up_stops_orphans_of_the_previous_cluster_in_the_directory(
    home: Path, spawn: Spawn
) -> None:
    directory = cluster_directory("shop", home)
    stray = spawn(directory, PREVIOUS_CLUSTER_ID)
    another = spawn(cluster_directory("lab", home), PREVIOUS_CLUSTER_ID)
    directory.path.mkdir(parents=True)
    sentence = stop_orphans(directory)
    assert f"n1 (process {stray.pid})" in sentence
    assert stray.wait(DEADLINE_S) == -signal.SIGTERM
    assert another.poll() is None
    assert stop_orphans(directory) == ""


def test_down_stops_paused_nodes_of_a_deleted_cluster(home: Path, spawn: Spawn) -> None:
    gone = Cluster(name="gone", home=home)
    process = spawn(gone.directory)
    os.kill(process.pid, signal.SIGSTOP)
    assert gone.down().stopped == ["n1"]
    assert process.wait(DEADLINE_S) == -signal.SIGTERM
    with pytest.raises(ClusterNotFoundError):
        gone.down()


def test_up_fails_while_nodes_moved_from_its_directory_still_run(
    home: Path,
    shop: ClusterDirectory,
    spawn: Spawn,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(orphans, "_EXIT_TIMEOUT_S", 0.0)
    elsewhere = tmp_path / "else where" / "clusters" / "shop"
    elsewhere.parent.mkdir(parents=True)
    process = spawn(shop, CONFIG.cluster_id, cwd=shop.path)
    shop.path.rename(elsewhere)
    with pytest.raises(AlreadyRunningError, match=rf"n1 \(process {process.pid}\)") as caught:
        Cluster(name="shop", home=home).up()
    assert f"KVCTL_HOME='{tmp_path}/else where' kvctl -c shop down" in caught.value.hint
    assert process.poll() is None


def test_process_of_another_home_is_only_reported(home: Path, spawn: Spawn, tmp_path: Path) -> None:
    elsewhere = cluster_directory("gone", tmp_path / "elsewhere")
    process = spawn(elsewhere)
    findings = Home(home).doctor(fix=True)
    [finding] = [candidate for candidate in findings if candidate.subject == str(process.pid)]
    assert (finding.kind, finding.fixable) == ("orphan_process", False)
    assert process.poll() is None


def test_process_of_another_user_is_not_reported(
    home: Path, spawn: Spawn, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    process = spawn(cluster_directory("gone", tmp_path / "elsewhere"))
    monkeypatch.setattr(psutil.Process, "uids", lambda _: Mock(effective=os.geteuid() + 1))
    assert str(process.pid) not in [finding.subject for finding in Home(home).doctor()]


def test_process_of_an_inaccessible_cluster_is_left_running(
    home: Path, shop: ClusterDirectory, spawn: Spawn
) -> None:
    process = spawn(shop, CONFIG.cluster_id)
    with inaccessible(shop.path):
        assert [finding.kind for finding in examine(home, fix=True)] == ["inaccessible"]
    assert process.poll() is None


def test_unregistered_node_process_is_added_to_the_registry(
    home: Path, shop: ClusterDirectory, spawn: Spawn
) -> None:
    process = spawn(shop)
    assert_fixable(home, "unknown_process")
    recorded = Registry(home).read("shop").node("n1")
    assert (recorded.pid, recorded.wanted) == (process.pid, "running")
    assert process_state(recorded.identity) is ProcessState.RUNNING


def test_overdue_resume_is_carried_out(home: Path, shop: ClusterDirectory, spawn: Spawn) -> None:
    process = spawn(shop)
    os.kill(process.pid, signal.SIGSTOP)
    run = NodeRun(
        wanted="running",
        pid=process.pid,
        started_s=start_time_s(process.pid),
        nonce="feed",
        deferred=ScheduledAction("x", "resume", due_ms=1),
    )
    Registry(home).update(
        "shop", lambda _: ClusterRun(cluster_id=CONFIG.cluster_id, nodes={"n1": run})
    )
    assert_fixable(home, "overdue")
    assert process_state(run.identity) is ProcessState.RUNNING


@pytest.mark.ci
@pytest.mark.slow
def test_overdue_expiry_stops_the_cluster_and_its_sidecars(
    home: Path, shop: ClusterDirectory, spawn: Spawn, tmp_path: Path
) -> None:
    """The sidecar refers to the home directory through a symlink."""
    process = spawn(shop)
    node = NodeRun(
        wanted="running", pid=process.pid, started_s=start_time_s(process.pid), nonce="feed"
    )
    expiry = ScheduledAction("x", "down", due_ms=1)
    run = ClusterRun(cluster_id=CONFIG.cluster_id, nodes={"n1": node}, expiry=expiry)
    Registry(home).update("shop", lambda _: run)
    (tmp_path / "link").symlink_to(home)
    linked = cluster_directory("shop", tmp_path / "link")
    spawn_background(linked, "later", due_ms=int(time.time() + 60) * 1000)
    assert find_background_processes(shop.path)
    assert_fixable(home, "overdue")
    assert not find_background_processes(shop.path) and Registry(home).read("shop").expiry is None


def test_node_that_died_while_paused_has_no_overdue_resume(
    home: Path, shop: ClusterDirectory
) -> None:
    run = NodeRun(wanted="running", deferred=ScheduledAction("x", "resume", due_ms=1))
    Registry(home).update("shop", lambda known: known.with_nodes({"n1": run}))
    assert examine(home) == []
