"""Tests for how the nodes' reports of late peers reach the status document and the metrics."""

import msgspec
import pytest

from kvctl.engine.reports import ClusterStatus
from kvctl.health.lateness import describe_lateness, find_lateness
from kvctl.health.status_report import assess_status, with_lateness
from kvctl.metrics.exposition import _metric_families
from kvctl_node.config import ClusterConfig, QuorumConfig, TimingConfig
from kvctl_node.membership.pace import Pace
from kvctl_node.protocol.status import NodeSnapshot, PeerSnapshot
from tests.support.node_statuses import node_status

NODES = ("n1", "n2", "n3", "n4", "n10")
TIMEOUT_MS = 1000
CONFIG = ClusterConfig((), timing=TimingConfig(replica_timeout_ms=TIMEOUT_MS))
LATE, TOO_LATE = Pace.LATE, Pace.TOO_LATE


def status_with(reports: dict[str, tuple[Pace, int]]) -> ClusterStatus:
    """Return a marked status, given the late ones among the reports such as `n1>n2`."""

    def snapshot(node: str) -> NodeSnapshot:
        peers = {}
        for peer in set(NODES) - {node}:
            pace, round_trip_ms = reports.get(f"{node}>{peer}", (Pace.PROMPT, 1))
            peers[peer] = {"reachable": True, "pace": pace.label, "round_trip_ms": round_trip_ms}
        return msgspec.convert({"peers": peers}, NodeSnapshot)

    nodes = tuple(node_status(node, snapshot=snapshot(node)) for node in NODES)
    status = ClusterStatus(cluster="shop", quorum=QuorumConfig(3, 2, 2), epoch=1, nodes=nodes)
    return with_lateness(status, assess_status(status, CONFIG))


def slow_disks(**commit_ms: int) -> dict[str, NodeSnapshot]:
    return {node: NodeSnapshot(commit_ms=duration) for node, duration in commit_ms.items()}


def reported_by_n1(**peers: dict[str, object]) -> dict[str, NodeSnapshot]:
    reports = {name: {"reachable": True, **report} for name, report in peers.items()}
    return {"n1": msgspec.convert({"peers": reports}, NodeSnapshot)}


def sentences(status: ClusterStatus) -> list[str]:
    return list(describe_lateness(assess_status(status, CONFIG).lateness, len(NODES)))


@pytest.mark.parametrize(("third", "pace"), [(LATE, "late"), (TOO_LATE, "too late")])
def test_a_node_has_the_pace_that_most_of_its_peers_report(third: Pace, pace: str) -> None:
    status = status_with(
        {"n1>n2": (TOO_LATE, 1500), "n3>n2": (TOO_LATE, 1400), "n4>n2": (third, 900)}
    )
    marked = {node.id: (node.pace, node.round_trip_ms) for node in status.nodes if node.pace}
    assert (marked, status.late_links) == ({"n2": (pace, 1400)}, msgspec.UNSET)
    assert sentences(status) == [f"n2 is {pace}: n1, n3, n4 measure a round trip of 1.4s"]


def test_a_peer_that_few_nodes_find_late_makes_only_their_links_late() -> None:
    status = status_with({"n10>n1": (LATE, 700), "n1>n10": (LATE, 1200), "n2>n1": (LATE, 600)})
    assert not any(node.pace for node in status.nodes)
    links = [(link.nodes, link.round_trip_ms) for link in status.late_links]
    assert links == [(("n1", "n2"), 600), (("n1", "n10"), 1200)]
    assert sentences(status) == ["links n1<>n2, n1<>n10 are late: their round trips are up to 1.2s"]
    one_link = status_with({"n2>n10": (LATE, 9990)})
    assert sentences(one_link) == ["link n2<>n10 is late: its round trip is 9.99s"]


def test_a_link_is_not_blamed_while_one_of_its_ends_does_not_respond() -> None:
    status = status_with({"n1>n2": (TOO_LATE, 3000), "n3>n4": (LATE, 700)})
    nodes = tuple(node for node in status.nodes if node.id != "n2")
    lateness = assess_status(msgspec.structs.replace(status, nodes=nodes), CONFIG).lateness
    assert (lateness.nodes, lateness.links) == ({}, {("n3", "n4"): 700})


def test_nodes_with_slow_commits_are_late_on_their_own_evidence_and_in_natural_order() -> None:
    nodes = find_lateness(slow_disks(n10=250, n1=5, n2=900), TIMEOUT_MS).nodes
    assert list(nodes.items()) == [("n2", (TOO_LATE, 900, ())), ("n10", (LATE, 250, ()))]


@pytest.mark.parametrize("ends", [("n1", "n2"), ("n2", "n1")])
@pytest.mark.parametrize(("round_trip_ms", "is_disk"), [(450, True), (900, False)])
def test_a_disk_is_blamed_for_a_round_trip_that_its_commits_explain(
    ends: tuple[str, str], round_trip_ms: int, is_disk: bool
) -> None:
    snapshots, (observer, peer) = slow_disks(n1=5, n2=150), ends
    snapshots[observer].peers = {peer: PeerSnapshot(pace="late", round_trip_ms=round_trip_ms)}
    lateness = find_lateness(snapshots, TIMEOUT_MS)
    assert lateness.nodes == ({"n2": (LATE, 150, ())} if is_disk else {})
    assert bool(lateness.links) != is_disk


def test_a_node_that_has_not_committed_is_prompt_under_any_timeout() -> None:
    assert not find_lateness({"n1": NodeSnapshot()}, replica_timeout_ms=1).nodes


def test_a_report_without_a_round_trip_is_no_evidence() -> None:
    snapshots = reported_by_n1(n2={"pace": "late"}, n3={"pace": Pace.PROMPT.label})
    lateness = find_lateness(snapshots | {"n2": NodeSnapshot()}, TIMEOUT_MS)
    assert (lateness.nodes, lateness.links) == ({}, {})


@pytest.mark.parametrize(
    ("late", "node_count", "is_shared"), [(1, 1, False), (2, 4, False), (2, 3, True), (3, 5, True)]
)
def test_late_nodes_share_a_sentence_only_if_they_are_several_and_a_majority(
    late: int, node_count: int, is_shared: bool
) -> None:
    snapshots = slow_disks(**dict(zip(NODES[:late], (9990, 600, 700), strict=False)))
    first, *others = describe_lateness(find_lateness(snapshots, TIMEOUT_MS), node_count)
    assert (f"{late} of {node_count} nodes" in first) == is_shared
    assert " 9.99s" in first and "disk is slow" in first
    assert len(others) == (0 if is_shared else late - 1)


def test_the_metrics_report_slow_commits_that_no_peer_has_measured() -> None:
    snapshots = slow_disks(n1=5, n2=900)
    nodes = tuple(node_status(node, snapshot=snapshot) for node, snapshot in snapshots.items())
    status = ClusterStatus(cluster="shop", quorum=QuorumConfig(2, 2, 2), epoch=1, nodes=nodes)
    families = _metric_families(with_lateness(status, assess_status(status, CONFIG)))
    metrics = {name: dict(samples) for name, _, _, samples in families}
    assert metrics["kvctl_node_late"] == {(("node", "n2"),): True}
    assert metrics["kvctl_commit_seconds"] == {(("node", "n1"),): 0.005, (("node", "n2"),): 0.9}


def test_the_metrics_report_each_measured_node_and_peer() -> None:
    status = status_with({f"{node}>n2": (LATE, 700) for node in NODES})
    metrics = {name: dict(samples) for name, _, _, samples in _metric_families(status)}
    assert metrics["kvctl_node_late"] == {(("node", node),): node == "n2" for node in NODES}
    for peer, is_late, round_trip_s in (("n2", True, 0.7), ("n3", False, 0.001)):
        labels = (("node", "n1"), ("peer", peer))
        assert metrics["kvctl_peer_late"][labels] == is_late
        assert metrics["kvctl_peer_round_trip_seconds"][labels] == round_trip_s
