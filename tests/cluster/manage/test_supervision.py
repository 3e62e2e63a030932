"""Tests of real clusters under a supervisor and in containers."""

import fcntl
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kvctl.api import Cluster
from kvctl.cluster.state.locked_state import LockedState
from kvctl.paths import cluster_names
from kvctl.processes.discovery import find_nodes
from tests.cli.cli_run import Command
from tests.cluster.command_process import start_kvctl
from tests.support.waiting import DEADLINE_S

UNSHARE = ("unshare", "--user", "--map-current-user", "--pid", "--fork", "--mount-proc")
IN_NAMESPACE = """
from kvctl.cli.app import main
print("up:", main(["up"]), flush=True)
print("status:", main(["status", "--check", "--check-quorum"]))
"""


@pytest.fixture
def kvctl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Command]:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    monkeypatch.delenv("KVCTL_CLUSTER", raising=False)
    command = Command(monkeypatch)
    yield command
    command("-c", "default", "down", "--purge")


@pytest.mark.ci
def test_foreground_cluster_outlives_its_nodes_and_dies_of_sigterm(
    kvctl: Command, tmp_path: Path
) -> None:
    with start_kvctl(tmp_path, "up", "-n", "1", "--fg", "--ephemeral") as foreground:
        try:
            assert kvctl("wait", "ready", "--timeout", "60s").code == 0
            assert kvctl("put", "k", "v").code == 0
            for line in ("restart --all", "kill n1", "stop n1"):
                assert kvctl(*line.split()).code == 0
            with pytest.raises(subprocess.TimeoutExpired):
                foreground.wait(0.8)  # several of its polls, with no node running
            assert kvctl("start", "n1").code == 0
            assert kvctl("get", "k").text == "v"
        finally:
            foreground.terminate()
        assert foreground.wait(DEADLINE_S) == -signal.SIGTERM
    assert not (tmp_path / "clusters" / "default").exists()


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize(
    ("line", "step", "kept"),
    [
        ("up --ephemeral", "record_cluster", []),
        ("up", "record_desired_state", []),
        ("up --fg --ephemeral", "record_snapshots", []),
        ("up --fg", "record_snapshots", ["default"]),
    ],
)
def test_up_that_gives_up_on_the_registry_leaves_nothing_behind(
    line: str,
    step: str,
    kept: list[str],
    kvctl: Command,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    original = getattr(LockedState, step)
    with (tmp_path / "registry.lock").open("w") as lock, monkeypatch.context() as patch:

        def stall(*arguments: Any) -> None:
            fcntl.flock(lock, fcntl.LOCK_EX)
            original(*arguments)

        patch.setattr(LockedState, step, stall)
        patch.setattr("kvctl.cluster.state.process_registry.Registry.lock_wait_s", 0.0)
        patch.setattr("kvctl.paths.lock.SLOW_HOLDER_S", 0.0, raising=False)
        assert kvctl(*line.split(), "-n", "1").code == 124
    assert not [node for node in find_nodes() if node.directory.is_relative_to(tmp_path)]
    assert cluster_names() == kept


@pytest.mark.ci
def test_another_pid_namespace_changes_nothing(kvctl: Command, tmp_path: Path) -> None:
    if (
        not shutil.which("unshare")
        or subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode
    ):
        pytest.skip("this user cannot create a PID namespace")
    kvctl("up", "-n", "1")
    cluster = Cluster(name="default", home=tmp_path)
    before = cluster.config, cluster.running_pids()
    command = [*UNSHARE, sys.executable, "-c", IN_NAMESPACE]
    inside = subprocess.run(command, capture_output=True, text=True, check=True)
    assert (cluster.config, cluster.running_pids()) == before
    up, row, status = inside.stdout.splitlines()
    assert (up, status) == ("up: 5", "status: 0")
    assert row.startswith("n1\tup\t-\t")
    assert "another PID namespace" in row
    assert kvctl("put", "k", "v").code == 0


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize(
    ("fault", "missing"),
    [
        ("isolate n1", []),
        ("disk n1,n2 --full", ["write"]),
        ("partition n1 n2 n3", ["read", "write"]),
    ],
)
def test_quorum_check_fails_when_requests_would(
    fault: str, missing: list[str], three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(three_nodes.directory.home))
    monkeypatch.setenv("KVCTL_CLUSTER", three_nodes.name)
    kvctl = Command(monkeypatch)
    assert kvctl(*fault.split()).code == 0
    try:
        assert kvctl("status", "--check", "--timeout", "30s").code == 1
        outcome = kvctl("status", "--check-quorum", "-q", "--timeout", "30s")
    finally:
        three_nodes.heal()
    assert outcome.code == (1 if missing else 0)
    assert outcome.stderr.splitlines() == [
        f"warning: no {kind} quorum in 100% of the token ranges" for kind in missing
    ]
