"""Tests for nodes that are forked from the launcher."""

import os
import sys

import psutil
import pytest

import kvctl
from kvctl.cluster.processes import spawn
from kvctl.engine.up_options import UpOptions
from kvctl.processes.discovery import find_nodes
from tests.cluster.fast_timing import fast_config

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the launcher requires Linux")


@pytest.mark.sample("works")
@pytest.mark.parametrize("launcher", ["works", "cannot rename", "fails"])
def test_nodes_start_and_are_found_by_command_line(
    launcher: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    build_command = spawn._command

    def command(module: str, arguments: list[str]) -> list[str]:
        if module.endswith("launcher") and launcher != "works":
            arguments = arguments[:1] if launcher == "cannot rename" else []
        return build_command(module, arguments)

    monkeypatch.setattr(spawn, "_command", command)
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as cluster:
        found = [node for node in find_nodes() if node.directory == cluster.directory.path]
        assert sorted(node.name for node in found) == ["n1", "n2", "n3"]
        for node in found:
            process = psutil.Process(node.identity.pid)
            assert os.getsid(process.pid) == process.pid
            assert process.ppid() == os.getpid()
            assert (process.cmdline()[-1] == "") == (launcher == "works"), "padding is left over"
        cluster.client().put("k", "v", w=2)
        pid = cluster.running_pids()["n1"]
        cluster.kill("n1")
        assert not psutil.pid_exists(pid), "a zombie is left"
        assert len(cluster.running_pids()) == 2
