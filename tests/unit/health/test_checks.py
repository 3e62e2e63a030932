"""Tests for what `kvctl status` concludes from the nodes' snapshots and the cluster's settings."""

from collections.abc import Collection
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.engine.problems import ProblemKind
from kvctl.engine.reports import ClusterStatus, build_node_status
from kvctl.health.assessment import Assessment
from kvctl.health.checks import QuorumHealth, check_quorums, find_problems, is_impaired
from kvctl.health.status_report import assess_status, with_assessment
from kvctl.schemas.cluster import FailedAttemptsDocument
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.protocol.link_fault import CLIENT, LinkFault
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap
from kvctl_node.topology.active_ring import ActiveRing
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES, node_response
from tests.unit.health.injected_faults import between, slow_disk

SPECS = tuple(NodeSpec(name, f"tcp://127.0.0.1:{7000 + i}") for i, name in enumerate(NAMES))
RING = PartitionMap(1, NO_PREVIOUS, NAMES, (NAMES[:3], NAMES[2:]))
"""Two ranges, whose only common primary is n3."""
CORRUPT = {"storage": {"corrupt_sstables": ["000001.sst"]}}


def status_with(dead: Collection[str] = (), **snapshots: dict[str, Any]) -> ClusterStatus:
    """Return a status in which each named node's snapshot has the given fields."""
    nodes = tuple(
        build_node_status(spec, "dead")
        if name in dead
        else build_node_status(
            spec, "up", node_response(name, 0, **snapshots.get(name, {})).snapshot
        )
        for name, spec in zip(NAMES, SPECS, strict=True)
    )
    return ClusterStatus(cluster="shop", quorum=QuorumConfig(3, 2, 2), epoch=1, nodes=nodes)


def assessed(status: ClusterStatus, joining: Collection[str] = (), **settings: Any) -> Assessment:
    ring = ActiveRing("n1", RING)
    ring.transitional = frozenset(joining)
    return assess_status(status, ClusterConfig(SPECS, **settings), ring)


def check(status: ClusterStatus, joining: Collection[str] = (), **settings: Any) -> QuorumHealth:
    return check_quorums(assessed(status, joining, **settings))


@pytest.mark.parametrize(
    ("fields", "expected"),
    [({}, False), ({"clock_disputed": True}, True), ({"accepts_writes": False}, True)],
)
def test_a_node_that_is_up_can_still_impair_the_cluster(
    fields: dict[str, Any], expected: bool
) -> None:
    assert is_impaired(assessed(status_with(n2=fields))) == expected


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
    split = ProblemKind.SPLIT(nodes=("n1",), newest="n2")
    assert check(status_with().with_problems(split)).summary == ""


@pytest.mark.parametrize(("is_reached", "readable"), [(True, 1.0), (False, 0.5)])
def test_a_node_that_misses_the_poll_counts_while_its_peers_reach_it(
    is_reached: bool, readable: float
) -> None:
    peers = {name: {"reachable": is_reached or name not in NAMES[:2]} for name in NAMES}
    status = status_with(**{name: {"peers": peers} for name in NAMES})
    silent = (build_node_status(spec, "unresponsive") for spec in SPECS[:2])
    assessment = assessed(replace(status, nodes=(*silent, *status.nodes[2:])))
    health = check_quorums(assessment)
    assert (health.shares, bool(health.problems)) == ((readable, 1.0), not is_reached)
    assert assessment.caveats == ("n1,n2 are not responding to polls",)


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
    assert is_impaired(assessed(status))
    assert assessed(status).caveats == ("n1<>n2 is late",)


@pytest.mark.parametrize(
    "fault",
    [
        LinkFault(id="f1", kind="disk", links=(), nodes=NAMES, disk_full=True),
        replace(slow_disk("n1", 5000), id="f1"),
        between(NAMES, NAMES, drop=True),
        between(NAMES, NAMES, delay_ms=4000),
        between([CLIENT], NAMES, drop=True),
    ],
)
def test_of_a_hidden_fault_only_the_id_is_used(fault: LinkFault) -> None:
    hidden = replace(fault, hidden=True)
    assessment = assessed(replace(status_with(), in_force=(hidden,)))
    assert assessment == assessed(replace(status_with(), in_force=(hidden.redacted(),)))
    assert (check_quorums(assessment).shares, find_problems(assessment)) == ((1.0, 1.0), [])
    assert assessment.caveats == ("hidden fault f1 is active",)


@pytest.mark.parametrize(
    ("storage", "problems"),
    [
        ({"frozen_memtables": 2}, []),
        (
            {"frozen_memtables": 2, "background_error": "I/O error"},
            ["5 nodes are rejecting writes"],
        ),
        ({}, ["5 nodes are rejecting writes"]),
    ],
    ids=["backpressure", "failing flushes", "full disks"],
)
def test_backpressure_fails_neither_check(storage: dict[str, Any], problems: list[str]) -> None:
    fields = {"accepts_writes": False, "state": "read-only", "storage": storage}
    assessment = assessed(status_with(**dict.fromkeys(NAMES, fields)))
    assert find_problems(assessment) == problems
    assert bool(check_quorums(assessment).problems) == bool(problems)
    assert assessment.caveats == (() if problems else ("5 nodes are throttling writes",))


def test_a_flush_in_progress_is_no_caveat() -> None:
    assert not assessed(status_with(n1={"storage": {"frozen_memtables": 1}})).caveats


def test_a_preview_uses_the_planned_quorum() -> None:
    assessment = assessed(status_with(dead=["n1"]))
    assert check_quorums(assessment.preview(quorum=QuorumConfig(3, 3, 2))).shares == (0.5, 1.0)


@pytest.mark.parametrize("fields", [{"clock_disputed": True}, {"screening": "the disk is old"}])
def test_a_node_that_rejects_all_requests_fails_the_check(fields: dict[str, Any]) -> None:
    assert find_problems(assessed(status_with(n2=fields))) == ["n2 is rejecting requests"]


def reporting(**report: Any) -> dict[str, dict[str, Any]]:
    """Return the fields with which each of n1 and n2 gives the same report on all of its peers."""
    prompt = {name: {"reachable": True} for name in NAMES}
    return {
        name: {"peers": {peer: report for peer in NAMES if peer != name}}
        if name in NAMES[:2]
        else {"peers": prompt | dict.fromkeys(NAMES[:2], report)}
        for name in NAMES
    }


@pytest.mark.parametrize(
    ("report", "is_shown", "fails"),
    [
        ({"unanswered_ms": 1999, "heard_ms": 9000}, False, False),
        ({"unanswered_ms": 2000, "heard_ms": 3999}, True, False),
        ({"unanswered_ms": 2000, "heard_ms": 4000}, True, True),
        ({"unanswered_ms": 9999, "heard_ms": 10}, True, False),
        ({"unanswered_ms": 10_000, "heard_ms": 10}, True, True),
        ({"heard_ms": 1999}, False, False),
        ({"heard_ms": 4000}, True, True),
        ({}, True, True),
    ],
)
def test_a_link_fails_the_check_only_if_it_stays_unreachable(
    report: dict[str, int], is_shown: bool, fails: bool
) -> None:
    assessment = assessed(status_with(**reporting(**report)))
    assert bool(assessment.links.unreachable) == is_shown
    assert bool(find_problems(assessment)) == fails


def test_a_node_that_has_just_started_is_not_unreachable() -> None:
    fields = reporting()
    fields["n1"]["uptime_s"] = fields["n2"]["uptime_s"] = 1.9
    assert not assessed(status_with(**fields)).links.unreachable


@pytest.mark.parametrize(
    ("round_trip_ms", "faults", "shares"),
    [
        (1999, (), (1.0, 1.0)),
        (2000, (), (0.5, 0.5)),
        (2400, (between(NAMES[:2], NAMES, delay_ms=1100, jitter_ms=101),), (1.0, 1.0)),
        (2400, (between(NAMES[:2], NAMES, delay_ms=1200, messages="ping"),), (1.0, 1.0)),
        (2400, (between(NAMES[:2], NAMES, delay_ms=100, jitter_ms=100),), (0.5, 0.5)),
        (2400, (slow_disk("n1", 300),), (1.0, 1.0)),
    ],
    ids=["in time", "too late", "jitter", "slow probes", "little jitter", "slow disk"],
)
def test_a_replica_counts_only_if_a_request_can_get_its_response_in_time(
    round_trip_ms: int, faults: tuple[LinkFault, ...], shares: tuple[float, float]
) -> None:
    fields = reporting(reachable=True, pace="too late", round_trip_ms=round_trip_ms)
    assert check(replace(status_with(**fields), in_force=faults)).shares == shares


def test_a_round_trip_counts_only_if_both_ends_measure_it() -> None:
    fields = reporting(reachable=True, pace="too late", round_trip_ms=3000)
    fields["n1"]["peers"]["n3"] = {"reachable": True, "pace": "late", "round_trip_ms": 1500}
    assert check(status_with(**fields)).shares == (1.0, 1.0)


@pytest.mark.parametrize(("commit_ms", "writable"), [(1999, 1.0), (2000, 0.5)])
def test_a_disk_that_is_slower_than_the_timeout_acknowledges_no_other_nodes_write(
    commit_ms: int, writable: float
) -> None:
    slow = {"commit_ms": commit_ms}
    assert check(status_with(n1=slow, n2=slow)).shares == (1.0, 1.0), "either can coordinate"
    assert check(status_with(n1=slow, n2=slow, n3=slow)).shares == (1.0, writable)


@pytest.mark.parametrize(
    ("report", "writable"),
    [
        ({"reachable": True, "pace": "prompt"}, 1.0),
        ({"unanswered_ms": 3000, "heard_ms": 10}, 1.0),
        ({"reachable": True, "pace": "too late"}, 0.5),
    ],
)
def test_fallbacks_count_until_the_nodes_have_measured_a_new_delay(
    report: dict[str, Any], writable: float
) -> None:
    status = status_with(**reporting(**report))
    delay = between(NAMES[:2], NAMES, delay_ms=3000)
    assert check(replace(status, in_force=(delay,))).shares == (0.5, writable)
    assert check_quorums(assessed(status).preview(faults=[delay])).shares[0] == 0.5


def test_the_failed_attempts_of_all_nodes_are_added_up() -> None:
    first = {"causes": {"no quorum": 1, "disk full": 2}, "latest_ms_ago": 900}
    second = {"causes": {"disk full": 3}, "latest_ms_ago": 40}
    status = status_with(n1={"recent_failures": first}, n2={"recent_failures": second})
    assessment = assessed(status)
    report = with_assessment(status, assessment, check_quorums(assessment))
    assert report.failed_attempts == FailedAttemptsDocument(6, {"disk full": 5, "no quorum": 1}, 40)
    assert next(iter(report.failed_attempts.causes)) == "disk full"
    assert report.healthy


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
