"""Tests for liveness views in simulated clusters under kills, pauses and network partitions."""

import pytest

from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.membership.failure_detector import Liveness
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.protocol.peer_messages import PingAck
from tests.scenarios.repair.helpers import put_back_an_earlier_life

UP, SUSPECT, DOWN = Liveness.UP, Liveness.SUSPECT, Liveness.DOWN
DETECTION_MAX_S = 5.0


def settled(nodes, **options):
    """Return a cluster in which every node considers every other node up."""
    cluster = SimulatedCluster(nodes, **options)
    assert cluster.run_until(lambda: everybody_up(cluster), 2)
    cluster.run_for(3)
    cluster.events.clear()
    return cluster


def believed(cluster, observer, member):
    if observer == member:
        return UP
    return cluster.node(observer).parts.membership.detector.members[member].belief


def everybody_up(cluster):
    names = cluster.running()
    return all(believed(cluster, observer, other) == UP for observer in names for other in names)


def in_every_row(cluster, member, belief):
    return all(
        believed(cluster, observer, member) == belief
        for observer in cluster.running()
        if observer != member
    )


def told_of(cluster, kind):
    """Return the (observer, member) pairs of all events of this kind."""
    return {
        (observer, fields["member"])
        for observer, event_kind, fields in cluster.events
        if event_kind == kind
    }


@pytest.mark.parametrize("seed", range(5))
def test_a_killed_node_is_suspect_at_once_and_down_in_every_row_within_five_seconds(seed):
    cluster = settled(5, seed=seed)
    cluster.kill("n5")
    cluster.run_for(0.01)
    assert in_every_row(cluster, "n5", SUSPECT), "its connections closed"
    assert cluster.run_until(lambda: in_every_row(cluster, "n5", DOWN), DETECTION_MAX_S)
    assert told_of(cluster, "member_down") == {(name, "n5") for name in cluster.running()}
    row = cluster.node("n1").liveness_view(cluster.now)["n5"]
    assert row.state == "down" and row.observers[0] == "n1" and len(row.observers) >= 2
    cluster.start("n5")
    assert cluster.run_until(lambda: everybody_up(cluster), 1)
    assert cluster.node("n1").liveness_view(cluster.now)["n5"].generation == 2


def test_a_quick_restart_is_never_taken_for_a_death():
    cluster = settled(3)
    for _ in range(5):
        cluster.kill("n2")
        cluster.run_for(0.5)
        cluster.start("n2")
        cluster.run_for(3)
    assert not told_of(cluster, "member_down") and everybody_up(cluster)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("nodes", "pairs"),
    [
        (3, [("n1", "n2"), ("n2", "n1")]),
        (3, [("n1", "n2")]),
        (5, [pair for a in ("n1", "n2") for b in ("n4", "n5") for pair in ((a, b), (b, a))]),
    ],
    ids=["one link", "one way", "all but a bridge"],
)
def test_cuts_that_news_can_go_around_never_make_anybody_down(nodes, pairs):
    cluster = settled(nodes)
    cluster.cut.update(pairs)
    cluster.run_for(60)
    assert not told_of(cluster, "member_down")
    for observer, other in pairs:
        assert not cluster.can_reach(observer, other) and not cluster.can_reach(other, observer)
        assert believed(cluster, observer, other) == SUSPECT == believed(cluster, other, observer)
    assert in_every_row(cluster, "n3", UP)
    cluster.heal()
    assert cluster.run_until(lambda: everybody_up(cluster), 5)


@pytest.mark.parametrize(("nodes", "side"), [(3, {"n3"}), (5, {"n1", "n2"})])
def test_each_side_of_a_split_needs_two_observers_to_declare_the_other_down(nodes, side):
    cluster = settled(nodes)
    cluster.isolate(side)
    cluster.run_for(60)
    for observer in cluster.hosts:
        own = side if observer in side else cluster.hosts.keys() - side
        for other in cluster.hosts:
            expected = UP if other in own else DOWN if len(own) > 1 else SUSPECT
            assert believed(cluster, observer, other) == expected
    cluster.heal()
    assert cluster.run_until(lambda: everybody_up(cluster), 5), "without any restart"
    assert isinstance(cluster.put("n1", "k", "v", w=3), PutDone)


@pytest.mark.parametrize("paused_s", [8.0, 60.0])
def test_a_resumed_node_accuses_nobody_and_is_taken_back(paused_s):
    cluster = settled(3)
    cluster.pause("n2")
    cluster.run_for(DETECTION_MAX_S)
    assert believed(cluster, "n1", "n2") == DOWN == believed(cluster, "n3", "n2")
    cluster.run_for(paused_s - DETECTION_MAX_S)
    cluster.events.clear()
    cluster.resume("n2")
    assert cluster.run_until(lambda: everybody_up(cluster), 2)
    cluster.run_for(10)
    assert everybody_up(cluster) and not told_of(cluster, "member_down")
    for observer in ("n1", "n3"):
        kinds = [
            kind for name, kind, fields in cluster.events if name == observer and "member" in fields
        ]
        # If the other observer withdrew its suspicion first, the node is briefly only suspect.
        assert kinds[-2:] == ["member_refuted", "member_alive"]
        assert set(kinds[:-2]) <= {"member_suspected"}
    assert "n2" not in [source for source, _ in told_of(cluster, "member_suspected")]
    assert [fields for source, kind, fields in cluster.events if kind == "was_stalled"]


@pytest.mark.slow
def test_stalls_of_two_seconds_never_make_anybody_down():
    cluster = settled(5, seed=7)
    for _ in range(60):
        name = cluster.rng.choice(list(cluster.hosts))
        cluster.pause(name)
        cluster.run_for(cluster.rng.uniform(0.5, 2.0))
        cluster.resume(name)
        cluster.run_for(cluster.rng.uniform(0.0, 2.0))
    assert not told_of(cluster, "member_down") | told_of(cluster, "member_suspected")


def test_a_restored_old_disk_learns_from_its_peers_that_it_is_old():
    cluster = settled(3)
    put_back_an_earlier_life(cluster, "n2")
    cluster.start("n2")
    assert cluster.node("n2").identity.generation == 2
    cluster.run_for(0.1)
    identity = cluster.node("n2").identity
    assert identity.generation > 4 and identity.actor_epoch > 1
    assert [
        fields
        for source, kind, fields in cluster.events
        if kind == "disk_is_older" and source == "n2"
    ]
    assert cluster.run_until(lambda: everybody_up(cluster), 5)
    row = cluster.node("n1").liveness_view(cluster.now)
    assert row["n2"].generation == identity.generation


def test_nodes_that_start_together_find_each_other_at_once(cluster):
    """n1's link came up first, so n2 could not reply. n1 probes again when n2's link comes up."""
    cluster.tap = lambda sender, receiver, message: (
        not ((sender, receiver) == ("n2", "n1") and isinstance(message, PingAck))
    )
    for name, peer in (("n1", "n2"), ("n2", "n1")):
        cluster.notice_link(name, peer, False)
    cluster.notice_link("n1", "n2", True)
    cluster.run_for(0.01)
    cluster.tap = None
    assert not cluster.can_reach("n1", "n2")
    cluster.notice_link("n2", "n1", True)
    for name, peer in (("n1", "n2"), ("n2", "n1")):
        assert cluster.run_until(lambda n=name, p=peer: cluster.can_reach(n, p), 0.02)


def test_an_answer_without_news_leaves_the_judgement_of_a_silent_member_to_the_next_tick():
    """Only a tick can mark a peer unreachable; until then the peer counts as reachable."""
    cluster = settled(3)
    membership = cluster.node("n1").parts.membership
    record = membership.gossip.get_member("n2")
    late = Instant(cluster.now.monotonic_s + 60, cluster.now.wall_ms + 60_000)
    old = PingAck(0, record.generation, record.heartbeat, record.storage_uuid, late.wall_ms)
    assert not membership.on_ping_ack("n2", old, late)
    membership.check_invariants()
    assert believed(cluster, "n1", "n2") == UP
