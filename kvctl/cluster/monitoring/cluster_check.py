"""A poll of any engine's nodes and its assessment, for `kvctl status` and `Cluster.status`."""

from typing import NamedTuple

from msgspec import UNSET

from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.engine.base import Engine
from kvctl.engine.reports import ClusterStatus
from kvctl.health.assessment import Assessment
from kvctl.health.checks import (
    QuorumHealth,
    check_client_access,
    check_quorums,
    is_impaired,
    nodes_to_probe,
)
from kvctl.health.status_report import assess_status, with_assessment
from kvctl_node.errors import StoreError


class ClusterCheck(NamedTuple):
    """The result of `assess_cluster`."""

    status: ClusterStatus
    """The engine's report, including the assessment."""
    assessment: Assessment
    quorums: QuorumHealth
    """What clients can do. It is empty if there is nothing to report."""


def assess_cluster(
    engine: Engine, *, timeout_s: float, probe_timeout_s: float | None = None
) -> ClusterCheck:
    """Poll and assess the nodes. With `probe_timeout_s`, also probe them as a client.

    The ring is fetched only if a quorum could be missing.
    """
    status, config = engine.status(timeout_s=timeout_s), engine.config
    assessment = assess_status(status, config)
    failed_probes = frozenset[str]()
    if probe_timeout_s is not None and (names := nodes_to_probe(assessment)):
        failed_probes = engine.probe_client_path(names, timeout_s=probe_timeout_s)
    if failed_probes:
        assessment = assess_status(status, config, None, failed_probes)
    quorums = check_quorums(assessment)
    if status.unavailable is not UNSET:  # Cassandra has a ring and a report for each keyspace.
        quorums = QuorumHealth((*quorums.problems, *check_client_access(assessment)))
    elif not quorums.problems and is_impaired(assessment):
        try:
            ring = engine.ring(timeout_s=timeout_s)
        except StoreError as error:
            quorums = QuorumHealth((f"cannot fetch the ring: {error.message}",))
        else:
            assert isinstance(ring, PartitionedRing)
            assessment = assess_status(status, config, ring.active, failed_probes)
            quorums = check_quorums(assessment)
    return ClusterCheck(with_assessment(status, assessment, quorums), assessment, quorums)
