"""Tests that a step's subprocess stays within its limits, and leaves nothing running."""

import os
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from kvctl.demos.child_process import ChildResult, Limits, run_child
from kvctl.demos.command_executor import run_on_cluster
from kvctl.processes import job
from tests.support.demos import is_alive
from tests.support.waiting import DEADLINE_S, wait_until

PATIENT = Limits(DEADLINE_S)


def run_script(
    script: str,
    limits: Limits = PATIENT,
    stdin: bytes = b"",
    is_canceled: Callable[[], bool] = lambda: False,
) -> ChildResult:
    return run_child(["sh", "-c", script], os.environ, stdin, limits, is_canceled)


def test_large_input_and_output_arrive_with_the_exit_code() -> None:
    data = b"x" * 1_000_000
    assert run_script("cat; echo no >&2; exit 3", stdin=data) == (3, data, b"no\n", "")


def test_death_by_a_signal_is_reported_as_a_shell_does() -> None:
    assert run_script("kill -9 $$").code == 137


def test_an_orphan_in_another_process_group_neither_blocks_nor_survives() -> None:
    program = "import subprocess; print(subprocess.Popen(['sleep', '300'], process_group=0).pid)"
    result = run_script(f'{sys.executable} -c "{program}"')
    assert (result.code, result.exceeded) == (0, "")
    assert not is_alive(int(result.stdout))


@pytest.mark.parametrize("script", ["sleep 300", "exec sleep 300 >&- 2>&-"])
def test_a_timeout_stops_the_child(script: str) -> None:
    assert "timeout" in run_script(script, Limits(0.01, interrupt_grace_s=0.01)).exceeded


@pytest.mark.parametrize("redirection", ["", ">&2"])
def test_output_is_bounded(redirection: str) -> None:
    limits = Limits(DEADLINE_S, output_bytes=1000, interrupt_grace_s=0.01)
    result = run_script(f"head -c 10000000 /dev/zero {redirection}", limits)
    assert "printed more" in result.exceeded
    assert len(result.stdout + result.stderr) <= 1000


@pytest.mark.slow
def test_processes_that_ignore_signals_are_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(job, "GRACE_S", 0.05)
    monkeypatch.chdir(tmp_path)
    script = "trap '' INT TERM; sleep 300 & echo $$ $! >pids; touch ready; wait"
    with pytest.raises(KeyboardInterrupt):
        run_script(script, Limits(interrupt_grace_s=0.01), is_canceled=Path("ready").exists)
    pids = [int(pid) for pid in Path("pids").read_text().split()]
    wait_until(lambda: not any(map(is_alive, pids)))


@pytest.mark.parametrize("argument", ["a\0b", "x" * 3_000_000], ids=["NUL", "too long"])
def test_an_argument_that_cannot_be_passed_is_reported(argument: str) -> None:
    assert run_on_cluster("none", ["exec", "--", "echo", argument], b"", None).problem
