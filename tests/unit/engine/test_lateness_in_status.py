"""Tests for how the nodes' reports of late peers reach the status document and the metrics."""

from __future__ import annotations

import msgspec
import pytest

from kvctl.engine.lateness import describe_lateness, lateness_of, with_lateness
from kvctl.engine.reports import ClusterStatus
from kvctl.metrics.exposition import _metric_families
from kvctl_node.config import QuorumConfig
from kvctl_node.membership.pace import Pace
from kvctl_node.protocol.status import NodeSnapshot
from tests.support.node_statuses import node_status

NODES = ("n1", "n2", "n3", "n4", "n10")
TIMEOUT_MS = 1000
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
    return with_lateness(status, TIMEOUT_MS)


def sentences(status: ClusterStatus) -> list[str]:
    return list(describe_lateness(lateness_of(status, TIMEOUT_MS), len(NODES)))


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
    one_link = status_with({"n2>n10": (LATE, 1200)})
    assert sentences(one_link) == ["link n2<>n10 is late: its round trip is 1.2s"]


def test_a_link_is_not_blamed_while_one_of_its_ends_does_not_respond() -> None:
    status = status_with({"n1>n2": (TOO_LATE, 3000), "n3>n4": (LATE, 700)})
    nodes = tuple(node for node in status.nodes if node.id != "n2")
    lateness = lateness_of(msgspec.structs.replace(status, nodes=nodes), TIMEOUT_MS)
    assert (lateness.nodes, lateness.links) == ({}, {("n3", "n4"): 700})


def test_the_metrics_report_each_measured_node_and_peer() -> None:
    status = status_with({f"{node}>n2": (LATE, 700) for node in NODES})
    metrics = {name: dict(samples) for name, _, _, samples in _metric_families(status)}
    assert metrics["kvctl_node_late"] == {(("node", node),): node == "n2" for node in NODES}
    for peer, is_late, round_trip_s in (("n2", True, 0.7), ("n3", False, 0.001)):
        labels = (("node", "n1"), ("peer", peer))
        assert metrics["kvctl_peer_late"][labels] == is_late
        assert metrics["kvctl_peer_round_trip_seconds"][labels] == round_trip_s
