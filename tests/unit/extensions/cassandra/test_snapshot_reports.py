"""Tests for the ring, reports and wait conditions that are derived from a Cassandra snapshot."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.node_survey import Liveness, NodeReport, PeerView, PendingHints
from kvctl.engine.reports import describe_unavailable
from kvctl.errors import ClusterUnreachableError, WaitTimeoutError
from kvctl.extensions.cassandra import wait_conditions
from kvctl.extensions.cassandra.availability import (
    reachable_nodes,
    unavailable_keyspaces,
    unobserved_nodes,
)
from kvctl.extensions.cassandra.hint_files import read_hint_files, with_unlisted_hints
from kvctl.extensions.cassandra.reports import cluster_status, gossip_views, pending_hints
from kvctl.extensions.cassandra.snapshot import ClusterSnapshot
from kvctl.extensions.cassandra.token_ring import KeyspacePlacement, TokenRange, TokenRing
from kvctl.extensions.cassandra.wait_conditions import (
    check_cuts_noticed,
    check_no_hints,
    check_noticed,
    check_ready,
    check_seen,
)
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig

RING = TokenRing(
    ClusterConfig(tuple(map(NodeSpec, "abc")), QuorumConfig(2, 2, 2, "strict")),
    (
        TokenRange(10, 0.5, "a", ("a", "b")),
        TokenRange(20, 0.25, "b", ("b", "c")),
        TokenRange(30, 0.25, "c", ("c", "a")),
    ),
    int,
)


def silent(name: str) -> NodeReport:
    return NodeReport(name, f"{name}:9042", "dc1", "rack1", "5.0", "cannot connect over CQL")


def responding(name: str, c: Liveness = "up", status: str = "NORMAL") -> NodeReport:
    """Return a node that sees a and b as up, and c with the given liveness and gossip status."""
    up = PeerView("up", 1, 100, "NORMAL", None)
    gossip = {"a": up, "b": up, "c": up._replace(liveness=c, status=status)}
    return silent(name)._replace(problem=None, gossip=gossip, hints=())


def snapshot(*nodes: NodeReport) -> ClusterSnapshot:
    return ClusterSnapshot(0.0, {node.name: node for node in nodes}, RING)


@pytest.mark.parametrize(("token", "index"), [(-5, 0), (10, 0), (11, 1), (30, 2), (31, 0)])
def test_a_range_includes_its_end_and_the_ring_wraps_around(token: int, index: int) -> None:
    place = RING.locate(b"%d" % token)
    assert (place.partition, tuple(place.primaries)) == (index, RING.ranges[index].replicas)


def test_shares_depend_on_the_width_of_the_ranges() -> None:
    assert [owner.share for owner in RING.ownership().owners] == [0.375, 0.375, 0.25]


@pytest.mark.parametrize(
    ("status", "state"), [("NORMAL", "unresponsive"), ("shutdown", "stopped"), ("BOOT", "joining")]
)
def test_gossip_explains_why_a_node_does_not_respond(status: str, state: str) -> None:
    nodes = responding("a", "down", status), responding("b", "down", status), silent("c")
    c = cluster_status(snapshot(*nodes)).node("c")
    assert (c.state, c.hints, c.keys) == (state, None, None)


@pytest.mark.parametrize(
    ("seen", "c", "reachable"),
    [
        ("up", responding("c"), "abc"),
        ("suspect", responding("c"), "abc"),
        ("suspect", silent("c"), "ab"),
        ("up", silent("c"), "abc"),  # Only its client port is unreachable.
    ],
)
def test_reachability_combines_responses_and_gossip(
    seen: Liveness, c: NodeReport, reachable: str
) -> None:
    cluster = snapshot(responding("a", seen), responding("b", seen), c)
    assert reachable_nodes(cluster) == set(reachable)


def test_the_largest_side_counts_even_before_gossip_notices_a_partition() -> None:
    cluster = snapshot(*map(responding, "abc"))
    assert reachable_nodes(cluster, {("a", "b"), ("c", "a")}) == {"b", "c"}


def test_each_keyspace_needs_a_majority_of_its_own_replicas() -> None:
    def placement(name: str, factor: int, *replicas: str) -> KeyspacePlacement:
        ranges = [(1 / len(replicas), frozenset(nodes)) for nodes in replicas]
        return KeyspacePlacement(name, factor, ranges)

    keyspaces = (
        placement("one", 1, "a", "b", "c"),
        placement("two", 2, "ab", "bc", "ca"),
        placement("three", 3, "abc"),
        placement("five", 5, "ab"),
    )
    assert [*map(describe_unavailable, unavailable_keyspaces(keyspaces, frozenset("ab")))] == [
        "keyspace 'one' (RF 1) is unavailable: no replica for 33% of keys (c unreachable)",
        "keyspace 'two' (RF 2) is unavailable: no quorum for 67% of keys (c unreachable)",
        "keyspace 'five' (RF 5) is unavailable: no quorum for 100% of keys (too few nodes)",
    ]


def test_hint_files_are_not_counted_as_hints() -> None:
    holder = responding("a")._replace(hints=(PendingHints("c", 2, 5000),))
    cluster = snapshot(holder, responding("b"), responding("c"))
    document = pending_hints(cluster)
    assert (document.total, document.queues[0].count, document.queues[0].files) == (None, None, 2)
    assert [node.hints for node in cluster_status(cluster).nodes] == [None, 0, 0]
    assert check_no_hints(cluster) == "a has 2 hint files for c"


def test_hints_for_a_node_outside_the_ring_are_not_awaited() -> None:
    holder = responding("a")._replace(hints=(PendingHints("0f3a8a5e", 1, 5000),))
    assert check_no_hints(snapshot(holder, responding("b"), responding("c"))) == ""


def test_hints_for_an_unreachable_node_are_unknown_rather_than_zero() -> None:
    holder = responding("a", "down")
    holder = holder._replace(hints=with_unlisted_hints(holder))
    cluster = snapshot(holder, responding("b"), responding("c"))
    document = pending_hints(cluster)
    assert document.total is None
    assert [(queue.target, queue.files) for queue in document.queues] == [("c", None)]
    assert check_no_hints(cluster) == "a cannot reach c and may have hints for it"


def test_hint_files_on_disk_are_grouped_by_target(tmp_path: Path) -> None:
    host_id = "0f3a8a5e-5a41-4d0b-9c55-0a4c1b6e7d21"
    for name in ("1000-2.hints", "1000-2.crc32", "2000-2.hints"):
        (tmp_path / f"{host_id}-{name}").touch()
    [hints] = read_hint_files(tmp_path, {host_id: "c"})
    assert (hints.target, hints.files) == ("c", 2)


def test_a_missing_virtual_table_is_not_an_empty_one() -> None:
    old = snapshot(*(silent(name)._replace(problem=None) for name in "abc"))
    assert cluster_status(old).healthy
    for report in (gossip_views, pending_hints, check_no_hints):
        with pytest.raises(UnsupportedError, match="system_views"):
            report(old)
    with pytest.raises(ClusterUnreachableError):
        pending_hints(snapshot(*map(silent, "abc")))


def test_a_suspect_node_is_neither_ready_nor_down() -> None:
    early = snapshot(responding("a", "down"), responding("b", "suspect"), responding("c"))
    assert check_ready(early) == "a cannot reach c"
    assert check_seen("seen c=down", early) == "b sees c as suspect"
    assert check_noticed(early) == "b has not marked c down yet"
    late = snapshot(responding("a", "down"), responding("b", "down"), silent("c"))
    assert check_seen("seen c=down", late) == check_noticed(late) == ""


def test_a_cut_is_awaited_unless_another_node_relays_the_gossip() -> None:
    unaware = snapshot(*map(responding, "abc"))
    assert check_cuts_noticed(unaware, {("a", "c"), ("c", "b")}) == "a has not marked c down yet"
    assert check_cuts_noticed(unaware, {("a", "c"), ("c", "a")}) == ""
    no_relay = snapshot(responding("a", "down"), responding("b", "down"), silent("c"))
    assert check_cuts_noticed(no_relay, {("a", "b")}) == "a has not marked b down yet"
    assert check_cuts_noticed(no_relay, {("a", "c"), ("b", "c")}) == ""


def test_no_hints_must_hold_without_a_break_until_a_new_hint_would_be_listed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The hint that appears after 5 s is delivered at 7 s, and the nodes take 10 s to list one."""
    clock = SimpleNamespace(now_s=100.0)
    clock.monotonic = lambda: clock.now_s
    clock.sleep = lambda seconds: setattr(clock, "now_s", clock.now_s + seconds)
    monkeypatch.setattr(wait_conditions, "time", clock)

    def take_snapshot(*, activity: bool) -> ClusterSnapshot:
        hints = (PendingHints("c", 1, 0),) if 105 <= clock.now_s < 107 else ()
        return snapshot(responding("a")._replace(hints=hints), responding("b"), responding("c"))

    inspector = SimpleNamespace(snapshot=take_snapshot, hint_delay_s=lambda: 10.0)
    assert wait_conditions.wait_for(inspector, "hints=0", lambda: None, timeout_s=60) == 17
    with pytest.raises(WaitTimeoutError):
        wait_conditions.wait_for(inspector, "hints=0", lambda: None, timeout_s=9)


@pytest.mark.parametrize(
    ("observer", "is_confirmed"),
    [
        (responding("a")._replace(gossip=None), False),
        (responding("a", c="down"), True),
        (silent("a"), True),
    ],
)
def test_a_quorum_is_unknown_if_no_gossip_covers_the_silent_replicas(
    observer: NodeReport, *, is_confirmed: bool
) -> None:
    cluster = snapshot(observer, silent("b"), silent("c"))
    keyspaces = [KeyspacePlacement("shop", 2, [(1.0, frozenset("ac"))])]
    [outage] = unavailable_keyspaces(keyspaces, reachable_nodes(cluster), unobserved_nodes(cluster))
    assert outage.confirmed is is_confirmed
    assert ("unknown" in describe_unavailable(outage)) is not is_confirmed
