"""Tests for the command lines of a local Cassandra cluster's background tasks."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.engine.caller import Caller
from kvctl.extensions.cassandra.local import background_tasks, cluster_directory, membership
from kvctl.extensions.cassandra.local.cluster_directory import (
    CassandraDirectory,
    LocalCluster,
    LocalState,
    PendingChange,
    write_document,
)
from kvctl.processes.supervisor import START


def spawned_module(spawn: Mock) -> str:
    command: list[str] = spawn.call_args.args[0]
    return command[command.index("-m") + 1]


def test_a_timer_runs_the_entry_point(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    spawn = Mock()
    monkeypatch.setattr(cluster_directory, "spawn", spawn)
    LocalCluster.start_timer(Mock(directory=CassandraDirectory(tmp_path)), START, 1000)
    assert spawned_module(spawn) == background_tasks.__name__


def test_a_membership_change_runs_the_entry_point(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    spawn, directory = Mock(), CassandraDirectory(tmp_path)
    monkeypatch.setattr(membership, "spawn", spawn)
    state = LocalState(listen_host="::1", nodes={}, change=PendingChange(joining=["n4"]))
    write_document(directory.state_path, state)
    membership.CassandraMembers(directory, Caller()).resume()
    assert spawned_module(spawn) == background_tasks.__name__
