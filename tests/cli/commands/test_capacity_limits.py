"""Tests for the notes about the limit of one replica per node or zone."""

import re
from pathlib import Path

import pytest

from kvctl.cli.render.capacity_limits import describe_capacity_limits
from kvctl_node.config import ClusterConfig, NodeSpec
from tests.cli.cli_run import Command


@pytest.mark.parametrize(
    ("capacities", "zones", "limited"),
    [
        ((1, 1, 1), "", []),
        ((1, 1, 1, 1, 2), "", []),  # n5 holds every range, which is exactly its due.
        ((1, 1, 2, 4), "", ["n4"]),
        ((1, 1, 3, 4), "", ["n3", "n4"]),
        ((1, 1, 2), "", ["n3"]),
        ((1, 1, 1, 1, 1, 1), "aabbcc", []),
        ((1, 1, 1, 1), "aabc", ["zone a"]),
        ((1, 1, 1, 1), "aaab", ["zone a", "zone b"]),
        ((4, 1, 1, 1), "aabb", ["n1"]),
    ],
)
def test_limit_is_reported_only_if_it_changes_a_share(
    capacities: tuple[int, ...], zones: str, limited: list[str]
) -> None:
    nodes = tuple(
        NodeSpec(name=f"n{index + 1}", capacity=capacity, zone=zones[index : index + 1])
        for index, capacity in enumerate(capacities)
    )
    text = " ".join(describe_capacity_limits(ClusterConfig(nodes=nodes)))
    assert re.findall(r"\bn\d|zone [abc]\b", text) == limited


@pytest.mark.ci
@pytest.mark.slow
def test_up_node_set_and_ring_report_the_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    run, note = Command(monkeypatch), "n4 gets only 33.3%"
    try:
        assert note in run("up", "-n", "4", "--capacity", "n3=2,n4=4").stderr
        assert note in run("ring", "--explain").stderr
        assert note in run("node", "set", "n4", "--capacity", "8").stderr
        assert note not in run("node", "set", "n4", "--capacity", "1", "--plan").stderr
    finally:
        run("down", "--purge")
