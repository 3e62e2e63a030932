"""Helpers that run `kvctl doctor` on a home directory and assert on its findings."""

from pathlib import Path

from kvctl.cluster.home import Home
from kvctl.engine.reports import DoctorFinding
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig

CONFIG = ClusterConfig(
    nodes=(NodeSpec(name="n1", client_port=15000, peer_port=15001, event_port=15002),),
    quorum=QuorumConfig(n=1, r=1, w=1),
    cluster_id="1" * 32,
    name="shop",
)
"""A one-node cluster with ports below those that kvctl and the OS assign in other tests."""


def examine(home: Path, *, fix: bool = False) -> list[DoctorFinding]:
    """Return the findings for `home`, ignoring processes left by tests in other homes."""
    findings = Home(home, lock_wait_s=0.05).doctor(fix=fix)
    return [finding for finding in findings if "a different KVCTL_HOME" not in finding.fix]


def only_finding(findings: list[DoctorFinding]) -> DoctorFinding:
    assert len(findings) == 1, findings
    return findings[0]


def assert_fixable(home: Path, kind: str) -> None:
    """Assert that a finding of `kind` is reported, and disappears only after a run with `fix`."""
    finding = only_finding(examine(home))
    assert (finding.kind, finding.fixable) == (kind, True)
    assert only_finding(examine(home, fix=True)).fixed
    assert examine(home) == []
