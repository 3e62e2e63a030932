"""Tests for computing the file descriptor budget and raising or checking the limit."""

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

LOW_LIMIT = 40


def config(nodes: int, **storage: int) -> ClusterConfig:
    specs = tuple(NodeSpec(name=f"n{number}") for number in range(1, nodes + 1))
    return ClusterConfig(nodes=specs, storage=StorageConfig(**storage))


def run_with_fd_limit(soft: int, hard: int, *command: str) -> subprocess.CompletedProcess[str]:
    """Run Python with these limits in a subprocess, because a hard limit cannot be raised again."""
    return subprocess.run(
        [sys.executable, *command],
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard)),
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )


def test_fd_budget_grows_with_nodes_and_tables() -> None:
    assert node_fd_budget(config(9)).peers > node_fd_budget(config(3)).peers
    assert (
        node_fd_budget(config(3, compaction_fanout=100)).tables > node_fd_budget(config(3)).tables
    )
    assert client_fd_budget(9) > client_fd_budget(3)
    assert fd_limits.COMPACTION_BACKLOG_FACTOR == COMPACTION_BACKLOG_FACTOR


@pytest.mark.slow
def test_low_soft_limit_is_raised_to_hard_limit() -> None:
    program = (
        "from kvctl_node.runtime.fd_limits import ensure_fd_limit; import resource;"
        f"ensure_fd_limit({LOW_LIMIT}, 'it'); print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])"
    )
    for hard in (LOW_LIMIT, 3 * LOW_LIMIT):
        assert run_with_fd_limit(LOW_LIMIT - 10, hard, "-c", program).stdout.strip() == str(hard)
    assert run_with_fd_limit(LOW_LIMIT, 3 * LOW_LIMIT, "-c", program).stdout.strip() == str(
        LOW_LIMIT
    ), "high enough already"


@pytest.mark.ci
@pytest.mark.slow
def test_connection_limit_is_capped_by_hard_limit() -> None:
    program = (
        "from kvctl_node.runtime.fd_limits import reserve_connection_fds; import resource;"
        f"print(reserve_connection_fds(100, {LOW_LIMIT}),"
        " resource.getrlimit(resource.RLIMIT_NOFILE)[0])"
    )
    for hard, allowed in ((LOW_LIMIT, 1), (2 * LOW_LIMIT, LOW_LIMIT), (9 * LOW_LIMIT, 100)):
        found, limit = map(int, run_with_fd_limit(LOW_LIMIT, hard, "-c", program).stdout.split())
        assert (found, limit) == (allowed, hard)


def test_low_hard_limit_error_names_required_count(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda which: (LOW_LIMIT, LOW_LIMIT))
    for check in (check_hard_limit, ensure_fd_limit):
        with pytest.raises(
            OpenFilesError, match=r"n1 needs up to 1000000 .* limit is 40"
        ) as caught:
            check(1_000_000, "n1")
        assert "ulimit -n" in caught.value.hint
    check_hard_limit(LOW_LIMIT, "n1")
    monkeypatch.setattr(resource, "getrlimit", lambda which: (LOW_LIMIT, resource.RLIM_INFINITY))
    check_hard_limit(1_000_000, "n1")


@pytest.mark.ci
@pytest.mark.slow
def test_node_reports_low_fd_limit_before_opening_storage(tmp_path: Path) -> None:
    home = Home(tmp_path)
    result = run_with_fd_limit(LOW_LIMIT, LOW_LIMIT, "-m", "kvctl_node", *home.arguments())
    assert result.returncode == 71
    needed = node_fd_budget(home.config).total
    assert (
        f"n1 needs up to {needed} open files, but the system limit is {LOW_LIMIT}" in result.stderr
    )
    assert not (home.node / "data.sqlite").exists()
