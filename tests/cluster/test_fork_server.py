"""Tests that a process from the fork server looks like one that started a new interpreter."""

import os
import signal
import subprocess
import sys

import psutil
import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the fork server needs Linux")

CONFTEST = """
import os, sys
print("kvctl_node.server" in sys.modules, os.environ["GREETING"], flush=True)
sys.stdin.read()
"""


@pytest.mark.parametrize("variables", [{}, {"PYTHONPATH": "elsewhere"}])
def test_a_process_has_the_requested_state(fork_server, tmp_path, variables):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    command = [sys.executable, "-m", "pytest", "-s"]
    environment = {**os.environ, "GREETING": "hello", **variables}
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "start_new_session": True}
    with (
        fork_server.patch(),
        subprocess.Popen(command, cwd=tmp_path, env=environment, text=True, **options) as child,
    ):
        is_forked, greeting = child.stdout.readline().split()
        process = psutil.Process(child.pid)
        assert (greeting, process.cmdline(), process.environ()) == ("hello", command, environment)
        assert (process.ppid(), os.getsid(child.pid)) == (os.getpid(), child.pid)
        child.terminate()
        assert child.wait() == -signal.SIGTERM
    assert is_forked == str(not variables and fork_server.is_running)
