"""Tests for identifying a process by its PID, start time and nonce. A zombie counts as dead."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import psutil
import pytest

from kvctl.processes import discovery
from kvctl.processes.discovery import (
    ProcessIdentity,
    ProcessState,
    find_nodes,
    module_options,
    process_state,
    send_signal,
    start_time_s,
    terminate_processes,
    track_child,
    wait_for_state,
)
from tests.support.waiting import DEADLINE_S

Child = tuple[subprocess.Popen[bytes], ProcessIdentity]
READS_STDIN = "import sys; print(flush=True); sys.stdin.read()"
IGNORES_SIGTERM = (
    "import signal, sys; signal.signal(signal.SIGTERM, signal.SIG_IGN);"
    "print(flush=True); sys.stdin.read()"
)


def spawn(code: str, nonce: str = "feed") -> Child:
    """Start a child process and wait for the line that it prints when it is running."""
    child = subprocess.Popen(
        [sys.executable, "-S", "-c", code, "--nonce", nonce],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    assert child.stdout is not None
    child.stdout.readline()
    return child, ProcessIdentity(child.pid, start_time_s(child.pid), nonce)


@pytest.fixture
def child() -> Iterator[Child]:
    process, identity = spawn(READS_STDIN)
    with process:
        yield process, identity
        process.kill()


def test_process_state_follows_stop_continue_and_terminate(child: Child) -> None:
    process, identity = child
    assert process_state(identity) is ProcessState.RUNNING
    assert send_signal(identity, signal.SIGSTOP)
    assert wait_for_state([identity], ProcessState.PAUSED, timeout_s=DEADLINE_S) == []
    assert send_signal(identity, signal.SIGCONT)
    assert wait_for_state([identity], ProcessState.RUNNING, timeout_s=DEADLINE_S) == []
    assert terminate_processes([identity], grace_s=5) == []
    assert process_state(identity) is ProcessState.GONE
    assert process.wait(DEADLINE_S) == -signal.SIGTERM


@pytest.mark.parametrize("seems_to_run", [False, True])
@pytest.mark.parametrize(
    ("threads", "expected"), [(1, ProcessState.GONE), (2, ProcessState.RUNNING)]
)
def test_zombie_is_gone_once_its_last_thread_exits(
    child: Child,
    monkeypatch: pytest.MonkeyPatch,
    seems_to_run: bool,
    threads: int,
    expected: ProcessState,
) -> None:
    process, identity = child
    process.kill()
    assert wait_for_state([identity], ProcessState.GONE, timeout_s=DEADLINE_S) == []
    assert psutil.Process(process.pid).status() == psutil.STATUS_ZOMBIE  # exited but not reaped
    if seems_to_run:  # it became a zombie between two checks
        monkeypatch.setattr(psutil.Process, "status", lambda process: psutil.STATUS_RUNNING)
    monkeypatch.setattr(psutil.Process, "num_threads", lambda process: threads)
    assert process_state(identity) is expected


@pytest.mark.parametrize(
    "stranger",
    [
        lambda identity: identity._replace(nonce="beef"),
        pytest.param(
            lambda identity: identity._replace(started_s=identity.started_s - 1000),
            marks=pytest.mark.skipif(not discovery._START_IS_EXACT, reason="no /proc here"),
        ),
        lambda identity: identity._replace(pid=os.getpid()),
    ],
)
def test_unrelated_process_with_the_same_pid_is_never_signaled(
    child: Child, stranger: Callable[[ProcessIdentity], ProcessIdentity]
) -> None:
    process, identity = child
    other = stranger(identity)
    assert process_state(other) is ProcessState.GONE
    assert not send_signal(other, signal.SIGKILL)
    assert process.poll() is None


@pytest.mark.parametrize("refusal", [None, psutil.AccessDenied(), OSError(0, ""), SystemError()])
def test_process_is_running_while_its_command_line_is_unreadable(
    child: Child, refusal: Exception | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unreadable_cmdline(process: psutil.Process) -> list[str]:
        if refusal is None:
            return []  # as during exec
        raise refusal

    _, identity = child
    monkeypatch.setattr(psutil.Process, "cmdline", unreadable_cmdline)
    assert process_state(identity) is ProcessState.RUNNING
    assert find_nodes() == []


@pytest.mark.parametrize(
    ("nonce", "expected"), [("feed", ProcessState.RUNNING), ("beef", ProcessState.GONE)]
)
def test_process_identity_survives_a_system_clock_change(
    child: Child, nonce: str, expected: ProcessState, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, identity = child
    monkeypatch.setattr(discovery, "_START_IS_EXACT", False)
    monkeypatch.setattr(discovery, "start_time_s", lambda pid: identity.started_s + 3600)
    assert process_state(identity._replace(nonce=nonce)) is expected


def test_process_that_ignores_sigterm_is_killed_after_the_grace_period() -> None:
    process, identity = spawn(IGNORES_SIGTERM)
    with process:
        assert terminate_processes([identity], grace_s=0.05) == [identity]
        assert process.wait(DEADLINE_S) == -signal.SIGKILL


def test_paused_process_exits_on_sigterm_without_sigkill(child: Child) -> None:
    _, identity = child
    send_signal(identity, signal.SIGSTOP)
    assert wait_for_state([identity], ProcessState.PAUSED, timeout_s=DEADLINE_S) == []
    assert terminate_processes([identity], grace_s=5) == []


def test_tracked_child_leaves_no_zombie() -> None:
    process, identity = spawn(READS_STDIN)
    track_child(process.pid)
    with process:
        process.kill()
        assert wait_for_state([identity], ProcessState.GONE, timeout_s=DEADLINE_S) == []
        assert not Path(f"/proc/{process.pid}").exists()


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["python", "-P", "-m", "kvctl_node", "--name", "n1"], {"--name": "n1"}),
        (["python", "-m", "kvctl_node.other", "--name", "n1"], {}),
        (["grep", "kvctl_node", "--name"], {}),
        (["python", "-m"], {}),
        ([], {}),
    ],
)
def test_only_the_node_module_is_recognized_as_a_node(
    arguments: list[str], expected: dict[str, str]
) -> None:
    assert module_options(arguments, "kvctl_node") == expected
