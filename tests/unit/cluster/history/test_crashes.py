"""Tests for which exits count as crashes, and for who may record them."""

import errno
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.cluster.history import crashes
from kvctl.cluster.history.crashes import catch_up
from kvctl.cluster.state.process_registry import ClusterRun, NodeRun, Registry
from kvctl.dashboard.feeds.process_lookup import ProcessLookup
from kvctl.engine.caller import Caller
from kvctl.engine.operator_events import OPERATOR
from kvctl.paths import ClusterDirectory
from kvctl.processes.logs import read_events
from kvctl.processes.supervisor import RUNNING
from kvctl_node.config.node_layout import EVENT_FILE, EXIT_FILE
from tests.cli.stopped_cluster import make_cluster

GONE = {"pid": os.getpid(), "started_s": 1.0, "nonce": "a"}
"""A process whose pid has been reused."""


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterDirectory:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    return make_cluster()


def register(directory: ClusterDirectory, **nodes: NodeRun) -> None:
    run = ClusterRun(directory.load().cluster_id, nodes=nodes)
    Registry(directory.home).update(directory.name, lambda _: run)


def logged(directory: ClusterDirectory) -> list[dict[str, object]]:
    return [event.details() for event in read_events(directory, [OPERATOR])]


def test_only_an_exit_that_no_command_caused_is_a_crash(directory: ClusterDirectory) -> None:
    register(
        directory,
        n1=NodeRun(RUNNING, **GONE),
        n2=NodeRun(RUNNING, **GONE | {"nonce": "b"}, killed_nonce="b"),
        n3=NodeRun(**GONE | {"nonce": "c"}),
        n4=NodeRun(RUNNING),
    )
    catch_up(directory)
    catch_up(directory)
    assert logged(directory) == [{"member": "n1", "reason": "", "last_seen_ms": 0}]


def test_a_crash_has_the_node_s_own_error_and_its_last_write(directory: ClusterDirectory) -> None:
    register(directory, n1=NodeRun(RUNNING, **GONE))
    directory.node("n1").mkdir(parents=True)
    (directory.node("n1") / EXIT_FILE).write_text('{"code": 74, "message": "bad", "nonce": "a"}')
    (directory.node("n1") / EVENT_FILE).touch()
    os.utime(directory.node("n1") / EVENT_FILE, (5, 5))
    ProcessLookup(directory.name)("n1")
    assert logged(directory) == [{"member": "n1", "reason": "bad", "last_seen_ms": 5000}]


def test_a_kill_in_progress_is_not_taken_for_a_crash(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    def finish_kill(_: Path) -> bool:
        register(directory, n1=NodeRun(RUNNING, **GONE, killed_nonce="a"))
        return False

    register(directory, n1=NodeRun(RUNNING, **GONE))
    with Caller().lock(directory.lock_path):
        catch_up(directory)
    monkeypatch.setattr(crashes, "is_held", finish_kill)
    catch_up(directory)
    assert logged(directory) == []


def test_a_node_in_another_namespace_has_not_crashed(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    register(directory, n1=NodeRun(RUNNING, **GONE))
    monkeypatch.setattr(crashes, "is_elsewhere", lambda *_: True)
    catch_up(directory)
    assert logged(directory) == []


def test_a_crash_that_cannot_be_recorded_waits_for_the_next_command(
    directory: ClusterDirectory,
) -> None:
    register(directory, n1=NodeRun(RUNNING, **GONE))
    directory.operator_log_path.mkdir()
    catch_up(directory)
    directory.operator_log_path.rmdir()
    catch_up(directory)
    assert len(logged(directory)) == 1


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
    register(directory, n1=NodeRun(RUNNING, **GONE))
    with monkeypatch.context() as full_disk:
        full_disk.setattr(failing, Mock(side_effect=OSError(errno.ENOSPC, "disk full")))
        catch_up(directory)
        catch_up(directory)
    catch_up(directory)
    catch_up(directory)
    assert len(logged(directory)) == 1


def test_another_user_leaves_no_files_that_the_owner_could_not_use(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    register(directory, n1=NodeRun(RUNNING, **GONE))
    before = set(directory.path.rglob("*"))
    monkeypatch.setattr(os, "geteuid", Mock(return_value=os.geteuid() + 1))
    catch_up(directory)
    assert set(directory.path.rglob("*")) == before


def test_the_processes_of_a_deleted_namesake_are_not_crashes(directory: ClusterDirectory) -> None:
    run = ClusterRun("1" * 32, nodes={"n1": NodeRun(RUNNING, **GONE)})
    Registry(directory.home).update(directory.name, lambda _: run)
    catch_up(directory)
    assert logged(directory) == []
