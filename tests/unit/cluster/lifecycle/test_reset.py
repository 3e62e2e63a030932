"""Tests for what a reset erases from the directory of a stopped cluster."""

from pathlib import Path

import pytest

from kvctl.cluster.lifecycle.reset import erase_cluster
from kvctl.cluster.state.locked_state import LockedState
from tests.cli.stopped_cluster import make_cluster


def test_a_reset_erases_the_logs_of_operators_and_clients(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    directory = make_cluster()
    config = directory.load()
    logs = (directory.operator_log_path, directory.client_load_path)
    for log in logs:
        log.touch()
    erase_cluster(LockedState(directory, config), None)
    assert [log for log in logs if log.exists()] == []
    assert directory.load() == config
