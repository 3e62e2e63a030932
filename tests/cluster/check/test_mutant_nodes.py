"""Tests that `kvctl check` detects nodes with bugs.

Most mutants violate a guarantee only in combination with a fault. To keep the runs short, the tests
inject exactly that fault: the loss of one kind of message on chosen links.
"""

from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.extensions.check import Guarantee, Result
from kvctl.extensions.check.verdict import Verdict
from kvctl.extensions.check_runner.options import Plan
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, TimingConfig
from tests.cluster.check.mutant_nodes import (
    conditions_always_hold,
    hints_are_deleted_when_sent,
    install_mutant,
    reads_wait_for_one_replica,
)
from tests.support.checked_runs import run_check

KEYS = 40
HINTS_LOST = 10
"""The maximum number to drop, out of about 20. Each node is the replica for half of the keys."""
FAST_TIMING = TimingConfig(
    gossip_interval_ms=250, link_dead_after_ms=750, suspect_after_ms=1500, handoff_interval_ms=250
)


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Use a temporary KVCTL_HOME, which receives the artifacts of failed checks."""
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))


def fast_cluster(nodes: int, quorum: QuorumConfig) -> Cluster:
    specs = tuple(NodeSpec(f"n{number}") for number in range(1, nodes + 1))
    return Cluster(config=ClusterConfig(specs, quorum, partitions=16, timing=FAST_TIMING))


def check_cluster(cluster: Cluster) -> Verdict:
    plan = Plan(workload="register", seed=1, seconds=1, clients=4, rate_hz=400, keys=KEYS)
    return run_check(plan, cluster=cluster.name, home=cluster.home).verdict


@pytest.mark.long
def test_ignored_read_quorum_is_detected_as_stale_reads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install_mutant(reads_wait_for_one_replica, tmp_path / "hook", monkeypatch)
    with fast_cluster(3, QuorumConfig(3, 2, 2, "strict")) as cluster:
        cluster.link("*>n3", loss=1.0, messages="put")
        verdict = check_cluster(cluster)
    assert verdict.result is Result.INVALID, verdict.why
    assert Guarantee.RECENCY in {violation.guarantee for violation in verdict.violations}
    assert len(verdict.violations[0].operations) == 2


def check_with_lossy_handoff(cluster: Cluster) -> Verdict:
    """Check the cluster with N = 1 while n1 is down, and drop some of n2's hints for n1."""
    cluster.heal()
    cluster.link("n2>n1", loss=1.0, messages="hint", first=HINTS_LOST)
    cluster.kill("n1")
    cluster.wait("seen n1=suspect")
    return check_cluster(cluster)


@pytest.mark.long
def test_dropped_hints_are_resent_unless_the_mutant_deletes_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with fast_cluster(2, QuorumConfig(1, 1, 1)) as cluster:
        verdict = check_with_lossy_handoff(cluster)
        assert verdict.result is Result.VALID, verdict.why
        assert cluster.faults()[0].hits, "no hint was lost"
        install_mutant(hints_are_deleted_when_sent, tmp_path / "hook", monkeypatch)
        cluster.restart("n2")
        verdict = check_with_lossy_handoff(cluster)
    assert verdict.result is Result.INVALID, verdict.why
    assert verdict.violations[0].guarantee is Guarantee.DURABILITY


@pytest.mark.long
def test_ignored_condition_violates_linearizability_whatever_else_is_demanded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install_mutant(conditions_always_hold, tmp_path / "hook", monkeypatch)
    plan = Plan(
        workload="cas", seed=1, seconds=1, nodes=1, keys=2, demand=("refusals",), linearizable=True
    )
    verdict = run_check(plan).verdict
    assert verdict.result is Result.INVALID, verdict.why
    assert verdict.violations[0].guarantee is Guarantee.LINEARIZABILITY
