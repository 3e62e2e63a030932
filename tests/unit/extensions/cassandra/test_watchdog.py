"""Tests for the cleanup after a command is killed while it starts Cassandra processes."""

import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from kvctl.errors import NodeStartError
from kvctl.extensions.cassandra.local.processes import spawn
from kvctl.processes.discovery import (
    ProcessIdentity,
    ProcessState,
    kill_processes,
    start_time_s,
    wait_for_state,
)
from tests.support.waiting import DEADLINE_S

LAUNCHER = """
import sys, pathlib, psutil
from kvctl.extensions.cassandra.local.processes import launching

log = pathlib.Path(sys.argv[1])
with launching() as launch:
    [watchdog] = psutil.Process().children()
    other = launch.spawn(["env", "TAG=1", "sleep", "61"], log)
    node = launch.spawn(["sleep", "60"], log)
    for process, arguments in ((other, ["sleep", "61"]), (node, ["sleep", "60"])):
        while psutil.Process(process.pid).cmdline() != arguments:
            pass
    print(watchdog.pid, other.pid, node.pid, flush=True)
    sys.stdin.read()
"""
"""`other` drops its tag, so that its pid looks as if an unrelated process had reused it."""


def test_the_watchdog_kills_only_processes_that_match_their_identity(tmp_path: Path) -> None:
    command = [sys.executable, "-c", LAUNCHER, str(tmp_path / "log")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as launcher:
        assert launcher.stdout is not None
        pids = map(int, launcher.stdout.readline().split())
        watchdog, other, node = (
            ProcessIdentity(pid, start_time_s(pid), psutil.Process(pid).cmdline()[-1])
            for pid in pids
        )
        launcher.send_signal(signal.SIGKILL)
    try:
        assert wait_for_state([watchdog, node], ProcessState.GONE, timeout_s=DEADLINE_S) == []
        assert wait_for_state([other], ProcessState.RUNNING, timeout_s=0.1) == []
    finally:
        kill_processes([other, node])


def test_a_command_does_not_run_unless_the_watchdog_knows_it(tmp_path: Path) -> None:
    started: list[ProcessIdentity] = []

    def register(identity: ProcessIdentity) -> None:
        started.append(identity)
        raise BrokenPipeError

    with pytest.raises(NodeStartError):
        spawn(["touch", "ran"], tmp_path / "log", register=register)
    assert wait_for_state(started, ProcessState.GONE, timeout_s=DEADLINE_S) == []
    assert not (tmp_path / "ran").exists()
