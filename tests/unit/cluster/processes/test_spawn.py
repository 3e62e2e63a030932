"""Tests for spawning a node process: leftover exit files and operating system errors."""

import errno
import gc
import os
import signal
import warnings
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.cluster.processes.spawn import spawn_detached, spawn_node
from kvctl.cluster.state.process_registry import NodeRun
from kvctl.errors import NodeStartError
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import ProcessIdentity, ProcessState, start_time_s, wait_for_state
from kvctl_node.config.node_layout import EXIT_FILE, EXIT_RESERVE_FILE
from tests.support.waiting import DEADLINE_S

EXIT_REPORT = b'{"code":74,"message":"The disk is full."}'


@pytest.mark.ci
@pytest.mark.usefixtures("no_earlier_garbage")
def test_detached_process_causes_no_resource_warning(tmp_path: Path) -> None:
    with warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always")
        pid = spawn_detached(
            "timeit",
            ["-n", "1", "-r", "1", "import time; time.sleep(600)"],
            working_directory=tmp_path,
            stderr_path=tmp_path / "stderr",
            description="a process",
        )
        gc.collect()
    identity = ProcessIdentity(pid, start_time_s(pid), "")
    os.kill(pid, signal.SIGKILL)
    assert wait_for_state([identity], ProcessState.GONE, timeout_s=DEADLINE_S) == []
    assert [warning for warning in warned if warning.category is ResourceWarning] == []


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterDirectory:
    cluster_dir = ClusterDirectory(tmp_path)
    cluster_dir.node("n1").mkdir(parents=True)
    (cluster_dir.node("n1") / EXIT_FILE).write_bytes(EXIT_REPORT)
    monkeypatch.setattr("kvctl.cluster.processes.spawn.spawn_detached", lambda *_, **__: 1)
    return cluster_dir


def spawn(directory: ClusterDirectory) -> None:
    spawn_node(directory, "n1", "c", NodeRun())


def test_previous_exit_file_is_kept_to_reserve_disk_space(directory: ClusterDirectory) -> None:
    spawn(directory)
    exit_file = directory.node("n1") / EXIT_FILE
    assert not exit_file.exists()
    assert exit_file.with_name(EXIT_RESERVE_FILE).read_bytes() == EXIT_REPORT
    spawn(directory)


def test_read_only_directory_is_reported(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    fail = Mock(side_effect=OSError(errno.EROFS, "Read-only file system"))
    monkeypatch.setattr(Path, "replace", fail)
    with pytest.raises(NodeStartError, match=r"n1 cannot write to .*: Read-only file system"):
        spawn(directory)
