"""Tests for the check that fails a run if it leaves a process behind."""

import os
import signal
import subprocess
from unittest import mock

import pytest

from tests.support.leaked_processes import FailOnLeakedProcesses


def start_process():
    process = subprocess.Popen(
        ["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, start_new_session=True
    )
    process.stdin.write(b"x")
    assert process.stdout.read(1) == b"x"
    return process


def test_only_a_process_of_the_same_run_fails_it():
    session = mock.Mock(exitstatus=pytest.ExitCode.OK)
    with mock.patch.dict(os.environ), start_process() as unrelated:
        check = FailOnLeakedProcesses(grace_s=0)
        check.pytest_sessionfinish(session)
        assert session.exitstatus == pytest.ExitCode.OK
        with start_process() as leaked:
            check.pytest_sessionfinish(session)
        assert session.exitstatus == pytest.ExitCode.TESTS_FAILED
        assert (leaked.returncode, unrelated.poll()) == (-signal.SIGKILL, None)
