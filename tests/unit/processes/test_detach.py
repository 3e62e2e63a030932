"""Tests for starting a process in its own session."""

import os
import signal

import psutil

from kvctl.processes.detach import start_session
from kvctl.processes.discovery import reap


def test_a_process_has_its_command_line_as_soon_as_it_is_started(tmp_path):
    """`Popen` alone sometimes returns while the command line is still empty."""
    with (tmp_path / "stderr").open("wb") as stderr:
        for _ in range(200):
            pid = start_session(["sleep", "60"], tmp_path, stderr=stderr).pid
            try:
                assert psutil.Process(pid).cmdline() == ["sleep", "60"]
            finally:
                os.kill(pid, signal.SIGKILL)
    reap()


def test_a_process_that_exits_at_once_is_not_waited_for(tmp_path, monkeypatch):
    monkeypatch.setattr("kvctl.processes.detach._EXEC_TIMEOUT_S", 3600)
    monkeypatch.setattr("kvctl.processes.detach.process_arguments", lambda _: [])
    with (tmp_path / "stderr").open("wb") as stderr:
        pid = start_session(["true"], tmp_path, stderr=stderr).pid
    assert psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    reap()
