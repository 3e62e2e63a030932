"""The assessment of an engine's `ClusterStatus`, and the report that includes it."""

from msgspec import UNSET
from msgspec.structs import replace

from kvctl.engine.reports import ClusterStatus, NodeStatus, describe_unavailable
from kvctl.health.assessment import Assessment, assess
from kvctl.health.checks import QuorumHealth, find_problems
from kvctl.health.evidence import Layout, build_evidence
from kvctl.schemas.cluster import AvailabilityDocument, FailedAttemptsDocument, LateLinkDocument
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.status import MemberBelief, NodeSnapshot
from kvctl_node.topology.active_ring import ActiveRing


def assess_status(
    status: ClusterStatus,
    config: ClusterConfig,
    ring: ActiveRing | None = None,
    failed_probes: frozenset[str] = frozenset(),
) -> Assessment:
    """Assess the nodes in an engine's report. Without the `ring`, no availability is predicted."""
    evidence = build_evidence(
        ((node.id, node.state, node.snapshot or _gossip_snapshot(node)) for node in status.nodes),
        config.timing.replica_timeout_ms,
        status.in_force,
        None if ring is None else Layout.from_config(config, status.quorum, ring),
        status.all_problems(),
    )
    return assess(evidence._replace(failed_probes=failed_probes))


def _gossip_snapshot(node: NodeStatus) -> NodeSnapshot:
    """Return the substitute for the snapshot of a node that has none, as on Cassandra."""
    return NodeSnapshot(members=dict.fromkeys(node.marks_down, MemberBelief(state="down")))


def with_lateness(status: ClusterStatus, assessment: Assessment) -> ClusterStatus:
    """Return a copy of `status` that marks the late nodes and links."""
    lateness = assessment.lateness

    def marked(node: NodeStatus) -> NodeStatus:
        if (late := lateness.nodes.get(node.id)) is None:
            return node
        return replace(node, pace=late.pace.label, round_trip_ms=late.round_trip_ms)

    links = tuple(LateLinkDocument(*link) for link in lateness.links.items())
    return replace(status, nodes=tuple(map(marked, status.nodes)), late_links=links or UNSET)


def with_assessment(
    status: ClusterStatus, assessment: Assessment, quorums: QuorumHealth
) -> ClusterStatus:
    """Return a copy of `status` that includes all of the assessment."""
    outages = map(describe_unavailable, status.unavailable or ())
    problems = dict.fromkeys((*find_problems(assessment), *quorums.problems, *outages))
    status = replace(
        with_lateness(status, assessment),
        problems=tuple(problems),
        unreachable_links=assessment.links.unreachable or UNSET,
    )
    if quorums.shares is not None:
        availability = AvailabilityDocument(*quorums.shares, quorums.problems, assessment.caveats)
        status = replace(status, availability=availability)
    if failures := assessment.recent_failures:
        count = sum(failures.causes.values())
        attempts = FailedAttemptsDocument(count, failures.causes, failures.latest_ms_ago)
        status = replace(status, failed_attempts=attempts)
    return status
