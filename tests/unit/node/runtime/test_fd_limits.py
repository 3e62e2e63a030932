"""Tests for computing the file descriptor budget and raising or checking the limit."""

from __future__ import annotations

import resource
import subprocess
import sys
from pathlib import Path

import pytest

from kvctl_node.config import ClusterConfig, NodeSpec, StorageConfig
from kvctl_node.errors import OpenFilesError
from kvctl_node.runtime import fd_limits
from kvctl_node.runtime.fd_limits import (
    check_hard_limit,
    client_fd_budget,
    ensure_fd_limit,
    node_fd_budget,
)
from kvctl_node.storage.maintenance import COMPACTION_BACKLOG_FACTOR
from tests.unit.node.test_server import Home

FEW = 40


def config(nodes: int, **storage: int) -> ClusterConfig:
    specs = tuple(NodeSpec(name=f"n{number}") for number in range(1, nodes + 1))
    return ClusterConfig(nodes=specs, storage=StorageConfig(**storage))


def limited(soft: int, hard: int, *command: str) -> subprocess.CompletedProcess[str]:
    """Run Python with these limits in a subprocess, because a hard limit cannot be raised again."""
    return subprocess.run(
        [sys.executable, *command],
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard)),
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )


def test_what_a_node_needs_grows_with_the_cluster_and_the_tables() -> None:
    assert node_fd_budget(config(9)).peers > node_fd_budget(config(3)).peers
    assert (
        node_fd_budget(config(3, compaction_fanout=100)).tables > node_fd_budget(config(3)).tables
    )
    assert client_fd_budget(9) > client_fd_budget(3)
    assert fd_limits.COMPACTION_BACKLOG_FACTOR == COMPACTION_BACKLOG_FACTOR


@pytest.mark.slow
def test_a_low_soft_limit_is_raised_as_far_as_the_hard_one_allows() -> None:
    program = (
        "from kvctl_node.runtime.fd_limits import allow_open_files; import resource;"
        f"allow_open_files({FEW}, 'it'); print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])"
    )
    for hard in (FEW, 3 * FEW):
        assert limited(FEW - 10, hard, "-c", program).stdout.strip() == str(hard)
    assert limited(FEW, 3 * FEW, "-c", program).stdout.strip() == str(FEW), "high enough already"


@pytest.mark.slow
def test_a_server_of_many_takes_as_many_connections_as_the_hard_limit_leaves() -> None:
    program = (
        "from kvctl_node.runtime.fd_limits import allow_connections; import resource;"
        f"print(allow_connections(100, {FEW}), resource.getrlimit(resource.RLIMIT_NOFILE)[0])"
    )
    for hard, allowed in ((FEW, 1), (2 * FEW, FEW), (9 * FEW, 100)):
        found, limit = map(int, limited(FEW, hard, "-c", program).stdout.split())
        assert (found, limit) == (allowed, hard)


def test_a_low_hard_limit_is_refused_with_the_number_that_is_needed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda which: (FEW, FEW))
    for check in (check_hard_limit, ensure_fd_limit):
        with pytest.raises(
            OpenFilesError, match=r"n1 needs up to 1000000 .* limit is 40"
        ) as caught:
            check(1_000_000, "n1")
        assert "ulimit -n" in caught.value.hint
    check_hard_limit(FEW, "n1")
    monkeypatch.setattr(resource, "getrlimit", lambda which: (FEW, resource.RLIM_INFINITY))
    check_hard_limit(1_000_000, "n1")


@pytest.mark.slow
def test_a_node_that_may_open_too_few_files_says_so_before_it_opens_any(tmp_path: Path) -> None:
    home = Home(tmp_path)
    result = limited(FEW, FEW, "-m", "kvctl_node", *home.arguments())
    assert result.returncode == 71
    needed = node_fd_budget(home.config).total
    assert f"n1 needs up to {needed} open files, but the system limit is {FEW}" in result.stderr
    assert not (home.node / "data.sqlite").exists()
