"""Tests for what `kvctl status` concludes from the nodes' snapshots and the cluster's settings."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.analysis.health.quorum_health import QuorumHealth, check_quorums, is_impaired
from kvctl.engine.lateness import with_lateness
from kvctl.engine.reports import ClusterStatus, build_node_status
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.protocol.link_fault import CLIENT, LinkFault
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap
from kvctl_node.topology.active_ring import ActiveRing
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES, node_response
from tests.unit.analysis.health.injected_faults import between, slow_disk

SPECS = tuple(NodeSpec(name, f"tcp://127.0.0.1:{7000 + i}") for i, name in enumerate(NAMES))
RING = PartitionMap(1, NO_PREVIOUS, NAMES, (NAMES[:3], NAMES[2:]))
"""Two ranges, whose only common primary is n3."""
CORRUPT = {"storage": {"corrupt_sstables": ["000001.sst"]}}


def status_with(dead: Collection[str] = (), **snapshots: dict[str, Any]) -> ClusterStatus:
    """Return a status in which each named node's snapshot has the given fields."""
    nodes = tuple(
        build_node_status(spec, "down")
        if name in dead
        else build_node_status(
            spec, "up", node_response(name, 0, **snapshots.get(name, {})).snapshot
        )
        for name, spec in zip(NAMES, SPECS, strict=True)
    )
    return ClusterStatus(cluster="shop", quorum=QuorumConfig(3, 2, 2), epoch=1, nodes=nodes)


def check(status: ClusterStatus, joining: Collection[str] = (), **settings: Any) -> QuorumHealth:
    ring = ActiveRing("n1", RING)
    ring.transitional = frozenset(joining)
    return check_quorums(status, ClusterConfig(SPECS, **settings), ring)


@pytest.mark.parametrize(
    ("fields", "expected"),
    [({}, False), ({"clock_disputed": True}, True), ({"accepts_writes": False}, True)],
)
def test_a_node_that_is_up_can_still_impair_the_cluster(
    fields: dict[str, Any], expected: bool
) -> None:
    assert is_impaired(status_with(n2=fields)) == expected


def test_the_shares_are_for_paxos_only_if_every_key_is_linearizable() -> None:
    status = status_with(dead=["n1", "n2"])
    assert check(status, linearizable=("lock:",)).shares == (0.5, 1.0)
    assert check(status, linearizable=("",)).shares == (0.5, 0.5)


def test_a_joining_node_is_no_fallback() -> None:
    assert check(status_with(dead=["n1", "n2"]), joining=["n4", "n5"]).shares == (0.5, 0.5)


def test_r_and_w_apply_at_the_default_level() -> None:
    status = replace(status_with(dead=["n1", "n2"]), quorum=QuorumConfig(3, 1, 1))
    assert check(status).shares == (1.0, 1.0)
    assert check(status, level="local").shares == (0.5, 1.0)


def test_stale_reads_are_reported_but_do_not_pass_the_check() -> None:
    health = check(status_with(dead=["n1", "n2"]), allow_stale=True)
    assert "stale" in health.summary
    assert health.problems


def test_a_split_cluster_is_not_called_available() -> None:
    assert check(status_with()).summary == "all keys are available"
    assert check(replace(status_with(), split="n1 and n2 disagree")).summary == ""


@pytest.mark.parametrize(("is_reached", "readable"), [(True, 1.0), (False, 0.5)])
def test_a_node_that_misses_the_poll_counts_while_its_peers_reach_it(
    is_reached: bool, readable: float
) -> None:
    peers = {name: {"reachable": is_reached or name not in NAMES[:2]} for name in NAMES}
    status = status_with(**{name: {"peers": peers} for name in NAMES})
    silent = (build_node_status(spec, "unresponsive") for spec in SPECS[:2])
    health = check(replace(status, nodes=(*silent, *status.nodes[2:])))
    assert (health.shares, bool(health.problems)) == ((readable, 1.0), not is_reached)
    assert health.caveats == ("n1,n2 are not responding to polls",)


def test_the_check_fails_while_a_stalled_node_is_unreachable_for_a_moment() -> None:
    peers = {name: {"reachable": name != "n1"} for name in NAMES}
    status = status_with(**{name: {"peers": peers} for name in NAMES})
    nodes = (build_node_status(SPECS[0], "unresponsive"), *status.nodes[1:])
    stalls = (slow_disk("n1", 5000), slow_disk("n2", 5000))
    health = check(replace(status, nodes=nodes, in_force=stalls))
    assert health.problems and health.shares == (1.0, 0.5)


def test_a_late_link_is_a_caveat_without_any_fault() -> None:
    report = {"reachable": True, "pace": "late", "round_trip_ms": 900}
    status = status_with(n1={"peers": {"n2": report}})
    assert is_impaired(with_lateness(status, 2000))
    assert check(status).caveats == ("n1<>n2 is late",)


def test_a_hidden_fault_is_a_caveat_but_changes_no_share() -> None:
    full = LinkFault(id="f1", kind="disk", links=(), nodes=NAMES, disk_full=True, hidden=True)
    health = check(status_with().with_details((full.redacted(),), ()))
    assert (health.shares, health.caveats) == ((1.0, 1.0), ("hidden fault f1 is active",))


def test_cut_client_links_are_reported_along_with_a_missing_quorum() -> None:
    cut = between([CLIENT], NAMES, drop=True)
    quorum, clients = check(replace(status_with(dead=["n1", "n2"]), in_force=(cut,))).problems
    assert "no read quorum" in quorum
    assert "cut off" in clients


@pytest.mark.parametrize(("other", "is_at_risk"), [({}, False), ({"unproven": [0]}, True)])
def test_a_corrupt_sstable_is_a_risk_only_if_the_other_replicas_are_no_quorum(
    other: dict[str, Any], is_at_risk: bool
) -> None:
    problems = check(status_with(n1=CORRUPT, n2=other)).problems
    assert ["corrupt" in problem for problem in problems] == ([True] if is_at_risk else [])
