"""Tests that suspending a command neither fails it nor blocks other commands."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from kvctl.cluster.home import Home
from kvctl.cluster.state.process_registry import ClusterRun, Registry
from kvctl.errors import LockedError
from kvctl.paths.lock import is_held
from kvctl.processes.polling import poll


@pytest.mark.parametrize(
    ("timeout_s", "round_s", "rounds"), [(5, 60, 2), (5, 5.1, 1), (0, 60, 1), (5, 2, 3)]
)
def test_a_round_that_overran_the_timeout_is_repeated_once(
    timeout_s: float, round_s: float, rounds: int
) -> None:
    elapsed: list[float] = []
    for _ in poll(timeout_s, every_s=0, monotonic=lambda: sum(elapsed), sleep=lambda _: None):
        elapsed.append(round_s)
    assert len(elapsed) == rounds


def test_ctrl_z_is_deferred_while_the_registry_is_locked(tmp_path: Path) -> None:
    seen: list[str] = []

    def change(run: ClusterRun) -> ClusterRun:
        signal.raise_signal(signal.SIGTSTP)
        seen.append("changed")
        return run

    previous = signal.signal(signal.SIGTSTP, lambda *_: seen.append("suspended"))
    try:
        Registry(tmp_path).update("a", change)
    finally:
        signal.signal(signal.SIGTSTP, previous)
    assert seen == ["changed", "suspended"]


@contextmanager
def suspended(code: str, home: Path) -> Iterator[int]:
    """Run a program until it suspends itself, and yield its PID."""
    imports = (
        "import fcntl, os, pathlib, signal, sys, threading\nhome = pathlib.Path(sys.argv[1])\n"
    )
    # The kernel discards SIGTSTP in an orphaned process group, which the test's own group may be.
    command, null = [sys.executable, "-c", imports + code, home], subprocess.DEVNULL
    with subprocess.Popen(
        command, stdin=null, stdout=null, stderr=null, process_group=0
    ) as process:
        try:
            assert os.WIFSTOPPED(os.waitpid(process.pid, os.WUNTRACED)[1])
            yield process.pid
        finally:
            process.kill()


CTRL_Z_IN_SECOND_THREAD = """
from kvctl.cluster.state.process_registry import Registry
def ctrl_z():
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTSTP})
    signal.raise_signal(signal.SIGTSTP)
def change(run):
    thread = threading.Thread(target=ctrl_z)
    thread.start()
    thread.join()
    return run
Registry(home).update("a", change)
"""


@pytest.mark.slow
def test_ctrl_z_is_deferred_if_another_thread_receives_it(tmp_path: Path) -> None:
    with suspended(CTRL_Z_IN_SECOND_THREAD, tmp_path):
        assert not is_held(tmp_path / "registry.lock")


@pytest.mark.slow
@pytest.mark.parametrize(
    "code",
    [
        "from kvctl.cluster.state.process_registry import Registry\n"
        "Registry(home).update('a', lambda run: signal.raise_signal(signal.SIGSTOP))",
        "file = open(home / 'registry.lock')\n"
        "fcntl.flock(file, fcntl.LOCK_EX)\nsignal.raise_signal(signal.SIGSTOP)",
    ],
    ids=["recorded", "unrecorded"],
)
def test_suspended_holder_is_named_and_its_registry_is_kept(
    code: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    registry, home = Registry(tmp_path), Home(tmp_path)
    registry.update("a", lambda _: ClusterRun("id"))
    monkeypatch.setattr(Registry, "lock_wait_s", 0.01)
    with suspended(code, tmp_path) as pid:
        with pytest.raises(LockedError, match=f"by process {pid} .*, which is suspended") as caught:
            home.clusters()
        assert f"kill -CONT {pid}" in caught.value.hint
        with pytest.raises(LockedError):
            home.doctor(fix=True)
    assert registry.read("a") == ClusterRun("id")
