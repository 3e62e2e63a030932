"""Tests that the cluster lock is exclusive and tells waiting commands which command holds it."""

import errno
import fcntl
import os
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.cluster.state.process_registry import Registry
from kvctl.errors import ClusterNotFoundError, HomeError, LockedError, exit_code_of
from kvctl.paths.descriptors import open_descriptors
from kvctl.paths.lock import StallDetector, hold_lock, is_held, read_holder
from kvctl_node.errors import DataDirectoryError
from kvctl_node.storage.disk.directory_lock import lock_directory
from tests.support.waiting import DEADLINE_S


def test_waiting_command_reports_the_lock_holder(tmp_path: Path) -> None:
    path = tmp_path / "lock"
    messages: list[str] = []
    with hold_lock(path, wait_s=0, command="kvctl repair"):
        assert is_held(path)
        with (
            pytest.raises(LockedError, match=f"process {os.getpid()} \\(kvctl repair\\)") as caught,
            hold_lock(path, wait_s=0.05, notify=messages.append),
        ):
            raise AssertionError("two commands held the lock")
    assert exit_code_of(caught.value) == 124
    assert len(messages) == 1
    assert "kvctl repair" in messages[0]


def test_lock_is_released_and_cleared_after_an_error(tmp_path: Path) -> None:
    path = tmp_path / "lock"
    with pytest.raises(KeyError), hold_lock(path, wait_s=0):
        raise KeyError
    assert not is_held(path)
    assert read_holder(path) is None
    with hold_lock(path, wait_s=0):
        pass


def test_lock_is_released_although_a_forked_child_shares_its_descriptor(tmp_path: Path) -> None:
    path = tmp_path / "lock"
    with hold_lock(path, wait_s=0):
        [held] = open_descriptors(os.getpid(), path)
        inherited = os.dup(held)
    try:
        assert not is_held(path)
    finally:
        os.close(inherited)


@pytest.mark.parametrize("is_purged", [False, True])
def test_waiter_gets_the_lock_or_learns_that_the_cluster_was_purged(
    tmp_path: Path, is_purged: bool
) -> None:
    directory = tmp_path / "shop"
    directory.mkdir()
    path, order, waiting = directory / "lock", ["first"], threading.Event()

    def second() -> None:
        try:
            with hold_lock(path, wait_s=10, notify=lambda sentence: waiting.set()):
                order.append("second")
        except ClusterNotFoundError:
            order.append("gone")

    with hold_lock(path, wait_s=0):
        thread = threading.Thread(target=second)
        thread.start()
        assert waiting.wait(DEADLINE_S)
        assert order == ["first"]
        if is_purged:
            path.unlink()
            directory.rmdir()
    thread.join(DEADLINE_S)
    assert order == ["first", "gone" if is_purged else "second"]


def test_lock_is_retaken_if_its_file_was_just_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "lock"
    flock = fcntl.flock
    deletions = iter([path.unlink])

    def purge_comes_first(descriptor: int, operation: int) -> None:
        for delete in deletions:  # runs once, between open() and flock()
            delete()
        flock(descriptor, operation)

    monkeypatch.setattr(fcntl, "flock", purge_comes_first)
    with hold_lock(path, wait_s=0):
        assert path.exists(), "the lock held is one that others can see"
        assert is_held(path)


def test_lock_is_released_when_its_holder_is_killed(tmp_path: Path) -> None:
    path = tmp_path / "lock"
    code = (
        "import sys, os, signal, pathlib\n"
        "from kvctl.paths.lock import hold_lock\n"
        "with hold_lock(pathlib.Path(sys.argv[1]), wait_s=0, command='kvctl up'):\n"
        "    os.kill(os.getpid(), signal.SIGKILL)\n"
    )
    subprocess.run([sys.executable, "-c", code, str(path)], check=False, timeout=DEADLINE_S)
    assert not is_held(path)
    holder = read_holder(path)
    assert holder is not None
    assert holder.command == "kvctl up"


@pytest.mark.parametrize(
    ("use", "error"),
    [
        (lambda path: hold_lock(path, wait_s=1).__enter__(), HomeError),
        (is_held, HomeError),
        (lambda path: Registry(path.parent).update("shop", lambda run: run), HomeError),
        (lambda path: lock_directory(path.parent), DataDirectoryError),
    ],
    ids=["a command", "a look", "the registry", "a node"],
)
def test_file_system_without_locks_is_reported_as_the_cause(
    use: Callable[[Path], object],
    error: type[Exception],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def unsupported_flock(descriptor: int, operation: int) -> None:
        raise OSError(errno.ENOLCK, os.strerror(errno.ENOLCK))

    path = tmp_path / "lock"
    path.write_bytes(b"")
    monkeypatch.setattr(fcntl, "flock", unsupported_flock)
    with pytest.raises(error, match=r"cannot lock .*: No locks available"):
        use(path)
    assert not open_descriptors(os.getpid(), path)


def test_a_starting_node_outwaits_a_command_that_tests_its_lock(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with (tmp_path / "lock").open("w") as probe:
        fcntl.flock(probe, fcntl.LOCK_EX)
        monkeypatch.setattr("time.sleep", lambda _: probe.close())
        os.close(lock_directory(tmp_path))
    assert (tmp_path / "lock").read_text() == f"{os.getpid()}\n"


@pytest.mark.parametrize(("timeout_s", "limit_s"), [(None, 30), (0.1, 30), (300, 300)])
def test_a_running_holder_is_stalled_only_after_its_own_time_is_up(
    timeout_s: float | None, limit_s: float, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, clock = tmp_path / "lock", Mock(return_value=0.0)
    monkeypatch.setattr("kvctl.paths.lock.time", Mock(monotonic=clock, time_ns=lambda: 0))
    monkeypatch.setattr("kvctl.paths.lock.command_timeout_s", Mock(get=lambda: timeout_s))
    detector = StallDetector(path, wait_s=10)
    with hold_lock(path, wait_s=0):
        for holder in range(3):
            os.utime(path, (holder, holder))
            assert not detector.is_stalled()
            clock.return_value += limit_s - 1
            assert not detector.is_stalled()
        clock.return_value += 1
        assert detector.is_stalled()
