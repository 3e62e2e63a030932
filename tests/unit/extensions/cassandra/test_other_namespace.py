"""Tests for a local Cassandra cluster whose processes kvctl cannot see."""

import sys
from pathlib import Path

import psutil
import pytest

from kvctl.engine.caller import Caller
from kvctl.errors import NodeStartError
from kvctl.extensions.cassandra.local import processes
from kvctl.extensions.cassandra.local.cluster_directory import CassandraDirectory
from kvctl.extensions.cassandra.local.up_down import take_down
from kvctl.processes.discovery import kill_processes


def test_a_hidden_node_keeps_its_data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    directory = CassandraDirectory(tmp_path / "clusters" / "shop")
    directory.node("n1").mkdir(parents=True)
    tags = processes.python_command(directory, "n1", "")[1:3]
    command = [sys.executable, *tags, "-c", "import time; time.sleep(120)"]
    node = processes.spawn(command, directory.log_path("n1"))
    try:
        with monkeypatch.context() as patch:
            patch.setattr(psutil, "pids", list)
            patch.setattr(processes, "REJECT_AFTER_S", 0.0, raising=False)
            with pytest.raises(NodeStartError, match="another PID namespace"):
                take_down(directory, Caller(), purge=True, grace_s=1.0)
        assert take_down(directory, Caller(), purge=True, grace_s=1.0).stopped == ["n1"]
    finally:
        kill_processes([node])
