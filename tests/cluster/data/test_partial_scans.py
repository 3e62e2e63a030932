"""Tests for `scan`, `conflicts` and the dashboard's lookup during a network partition."""

from collections.abc import Iterator

import pytest

from kvctl.api import Cluster
from kvctl.dashboard.node_queries import Lookups
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from tests.cli.cli_run import Command

KEYS = sorted(f"k{number}" for number in range(30))
CONFIG = ClusterConfig(
    nodes=tuple(NodeSpec(f"n{number}") for number in range(1, 6)),
    quorum=QuorumConfig(3, 2, 2),
)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    with Cluster(config=CONFIG) as running:
        monkeypatch.setenv("KVCTL_HOME", str(running.home))
        with running.client() as client:
            for key in KEYS:
                for value in ("one", "two"):
                    client.put(key, value, blind=True, w=3)
        yield running


def test_listings_read_both_sides_and_report_the_gaps_of_one(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    command = Command(monkeypatch)
    cluster.partition(["n1", "n2"], ["n3", "n4", "n5"])
    for arguments in (("conflicts",), ("scan", "--keys-only")):
        failed = command(*arguments, "--via", "n3")
        assert failed.code == 3 and "add --partial" in failed.stderr
        for options in ((), ("--partial",), ("--partial", "--via", "n3")):
            listed = command(*arguments, *options, "-q", "-o", "jsonl")
            assert (listed.code, sorted(line["key"] for line in listed.lines)) == (0, KEYS)
            assert ("cannot reach n1, n2)" in listed.stderr) == ("--via" in options)
    minority = command("scan", "--partial", "--via", "n1")
    assert minority.code == 6 and "otherwise complete" not in minority.stderr
    assert "(n1 cannot reach n3, n4, n5)" in minority.stderr
    lookups = Lookups(open_engine(EngineOptions(cluster.name)))
    assert lookups.conflicts().gaps == ""
    cluster.kill("n1", "n2")
    scan = lookups.conflicts()
    assert [conflict.key for conflict in scan.keys] == KEYS
    assert "cannot reach n1, n2" in scan.gaps
    for conflict in scan.keys:  # Each blind put has seen only itself.
        for version in conflict.versions:
            assert list(version.clock.spans()) == [(*version.dot, version.dot[1])]

    cluster.heal()
    cluster.start("n1", "n2")
    cluster.wait("converged")
    assert command("conflicts", "--partial", "-q").stderr == ""
    assert lookups.conflicts().gaps == ""
