"""A plugin that fails a test run if it leaves processes behind.

Nodes detach from their parents, and other clusters may be running on the same host, so a run
recognizes its processes by an environment variable that they inherit.
"""

import os
import uuid
from contextlib import suppress

import psutil
import pytest

from kvctl.processes.polling import poll

_VARIABLE = "LEAK_CHECK_RUN_ID"


class FailOnLeakedProcesses:
    """Reports and kills the processes that are still running `grace_s` after the last test."""

    def __init__(self, grace_s: float = 10.0) -> None:
        self._grace_s = grace_s
        self._run_id = os.environ[_VARIABLE] = uuid.uuid4().hex
        self.leaked: list[psutil.Process] = []

    def _is_leaked(self, process: psutil.Process) -> bool:
        info = process.info
        if process.pid == os.getpid() or (info["environ"] or {}).get(_VARIABLE) != self._run_id:
            return False
        # The resource tracker and the fork server exit with the interpreter that started them.
        return not (info["ppid"] == os.getpid() and "from multiprocessing." in _command(process))

    @pytest.hookimpl(trylast=True)  # after session fixtures and xdist workers have ended
    def pytest_sessionfinish(self, session) -> None:
        for _ in poll(self._grace_s, every_s=0.1):
            processes = psutil.process_iter(["environ", "cmdline", "ppid"])
            self.leaked = list(filter(self._is_leaked, processes))
            if not self.leaked:
                return
        for process in self.leaked:
            with suppress(psutil.NoSuchProcess):
                process.kill()
        session.exitstatus = session.exitstatus or pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter) -> None:
        if self.leaked:
            terminalreporter.section("FAILED: the tests left processes running", red=True)
        for process in self.leaked:
            test = process.info["environ"].get("PYTEST_CURRENT_TEST", "unknown test")
            terminalreporter.line(f"{test}: killed process {process.pid}: {_command(process)}")


def _command(process: psutil.Process) -> str:
    return " ".join(process.info["cmdline"] or ())
