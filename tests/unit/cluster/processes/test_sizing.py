"""Tests for the timing of large clusters, and the warning that a cluster does not fit."""

import re
from pathlib import Path

import pytest

from kvctl.cluster.processes.sizing import (
    Machine,
    inspect_machine,
    shortage_warning,
    with_scaled_timing,
)
from kvctl.cluster.state.create import create_cluster
from kvctl.engine.up_options import UpOptions
from kvctl.paths import cluster_directory
from kvctl_node.config import ClusterConfig, NodeSpec, TimingConfig


def config_of(nodes: int) -> ClusterConfig:
    return ClusterConfig(tuple(NodeSpec(f"n{number}") for number in range(nodes)))


def warning_for(nodes: int, machine: Machine, running: int = 0) -> str:
    return shortage_warning(with_scaled_timing(config_of(nodes))[0], running, machine)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "is_slower"),
    [
        (UpOptions(nodes=20), False),
        (UpOptions(nodes=51), True),
        (UpOptions(config=config_of(51)), False),
    ],
)
def test_only_a_large_cluster_without_a_file_gossips_more_slowly(
    tmp_path: Path, options: UpOptions, is_slower: bool
) -> None:
    directory = cluster_directory("default", tmp_path)
    directory.path.mkdir(parents=True)
    _, messages = create_cluster(directory, options)
    assert (directory.load().timing != TimingConfig()) == bool(messages) == is_slower


@pytest.mark.parametrize(
    ("machine", "resource"), [(Machine(1000, 64), "memory"), (Machine(100_000, 1), "CPU cores")]
)
def test_warning_names_the_largest_cluster_that_fits(machine: Machine, resource: str) -> None:
    warning = warning_for(256, machine)
    assert resource in warning and " and " not in warning
    [fitting] = map(int, re.findall(r"room for about (\d+)", warning))
    assert not warning_for(fitting, machine) and warning_for(fitting + 1, machine)


def test_running_nodes_need_no_more_memory() -> None:
    assert warning_for(100, Machine(500, 64)) and not warning_for(100, Machine(500, 64), running=99)


def test_container_limits_apply(tmp_path: Path) -> None:
    (tmp_path / "memory.max").write_text(f"{8 << 20}\n")
    (tmp_path / "cpu.max").write_text("50000 100000\n")
    assert inspect_machine(tmp_path) == Machine(8, 0.5)
    (tmp_path / "cpu.max").write_text("max 100000\n")
    assert inspect_machine(tmp_path).cores >= 1
