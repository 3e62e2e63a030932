"""What the doctor finds in a home."""

from __future__ import annotations

from pathlib import Path

from kvctl.cluster.home import Home
from kvctl.cluster.monitoring.models import DoctorFinding
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig

CONFIG = ClusterConfig(
    nodes=(NodeSpec(name="n1", client_port=15000, peer_port=15001, event_port=15002),),
    quorum=QuorumConfig(n=1, r=1, w=1),
    cluster_id="1" * 32,
    name="shop",
)
"""Its ports lie below those that kvctl and the system give to the servers of other tests."""


def examine(home: Path, *, fix: bool = False) -> list[DoctorFinding]:
    """The findings about this home; other tests' leftovers elsewhere are not our business."""
    findings = Home(home, lock_wait_s=0.05).doctor(fix=fix)
    return [one for one in findings if "a different KVCTL_HOME" not in one.fix]


def the_only(findings: list[DoctorFinding]) -> DoctorFinding:
    assert len(findings) == 1, findings
    return findings[0]


def assert_mended(home: Path, kind: str) -> None:
    """The finding is reported, left alone without `fix`, mended with it, and then gone."""
    finding = the_only(examine(home))
    assert (finding.kind, finding.fixable) == (kind, True)
    assert the_only(examine(home, fix=True)).fixed
    assert examine(home) == []
