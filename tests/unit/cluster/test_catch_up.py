"""Tests for what a command that only reads may add to the cluster's history."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.cluster.history.crashes import catch_up
from kvctl.cluster.state.process_registry import ClusterRun, NodeRun, Registry
from kvctl.engine.operator_events import OPERATOR
from kvctl.paths import ClusterDirectory
from kvctl.processes.logs import read_events
from kvctl.processes.supervisor import RUNNING
from tests.cli.stopped_cluster import make_cluster

NO_SPACE = OSError(errno.ENOSPC, "No space left on device")


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterDirectory:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    return make_cluster()


def crash_n1(directory: ClusterDirectory, cluster_id: str = "") -> None:
    """Register a process for n1 whose PID now belongs to another program."""
    nodes = {"n1": NodeRun(RUNNING, pid=os.getpid(), nonce="gone")}
    run = ClusterRun(cluster_id or directory.load().cluster_id, nodes=nodes)
    Registry(directory.home).update(directory.name, lambda _: run)


def logged(directory: ClusterDirectory) -> list[str]:
    return [event.kind for event in read_events(directory, [OPERATOR])]


@pytest.mark.parametrize(
    "failing",
    [
        "kvctl_node.storage.disk.durable_file.write_file",
        "kvctl_node.runtime.logs.rotating_file.RotatingFile.append",
    ],
    ids=["ledger", "log"],
)
def test_a_crash_on_a_full_disk_is_logged_once(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch, failing: str
) -> None:
    crash_n1(directory)
    with monkeypatch.context() as full_disk:
        full_disk.setattr(failing, Mock(side_effect=NO_SPACE))
        catch_up(directory)
        catch_up(directory)
    catch_up(directory)
    catch_up(directory)
    assert logged(directory) == ["node_crashed"]


def test_another_user_leaves_no_files_that_the_owner_could_not_use(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    crash_n1(directory)
    before = set(directory.path.rglob("*"))
    monkeypatch.setattr(os, "geteuid", Mock(return_value=os.geteuid() + 1))
    catch_up(directory)
    assert set(directory.path.rglob("*")) == before


def test_the_processes_of_a_deleted_namesake_are_not_crashes(directory: ClusterDirectory) -> None:
    crash_n1(directory, cluster_id="1" * 32)
    catch_up(directory)
    assert logged(directory) == []
