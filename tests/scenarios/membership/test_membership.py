"""Tests for liveness views in simulated clusters under kills, pauses and network partitions."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.membership.failure_detector import Liveness
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.protocol.peer_messages import PingAck
from tests.scenarios.repair.helpers import restore_earlier_generation

UP, SUSPECT, DOWN = Liveness.UP, Liveness.SUSPECT, Liveness.DOWN
DETECTION_MAX_S = 5.0


def healthy_cluster(nodes, **options):
    """Return a cluster in which every node considers every other node up."""
    cluster = SimulatedCluster(nodes, **options)
    assert cluster.run_until(lambda: all_up(cluster), 2)
    cluster.run_for(3)
    cluster.events.clear()
    return cluster


def liveness_of(cluster, observer, member):
    if observer == member:
        return UP
    return cluster.node(observer).parts.membership.detector.members[member].belief


def all_up(cluster):
    names = cluster.running()
    return all(liveness_of(cluster, observer, other) == UP for observer in names for other in names)


def all_consider(cluster, member, state):
    return all(
        liveness_of(cluster, observer, member) == state
        for observer in cluster.running()
        if observer != member
    )


def event_pairs(cluster, kind):
    """Return the (observer, member) pairs of all events of this kind."""
    return {
        (observer, fields["member"])
        for observer, event_kind, fields in cluster.events
        if event_kind == kind
    }


@pytest.mark.parametrize("seed", range(5))
def test_killed_node_is_suspect_immediately_and_down_within_five_seconds(seed):
    cluster = healthy_cluster(5, seed=seed)
    cluster.kill("n5")
    cluster.run_for(0.01)
    assert all_consider(cluster, "n5", SUSPECT), "its connections closed"
    assert cluster.run_until(lambda: all_consider(cluster, "n5", DOWN), DETECTION_MAX_S)
    assert event_pairs(cluster, "member_down") == {(name, "n5") for name in cluster.running()}
    row = cluster.node("n1").liveness_view(cluster.now)["n5"]
    assert row.state == "down" and row.observers[0] == "n1" and len(row.observers) >= 2
    cluster.start("n5")
    assert cluster.run_until(lambda: all_up(cluster), 1)
    assert cluster.node("n1").liveness_view(cluster.now)["n5"].generation == 2


def test_quick_restart_does_not_mark_node_down():
    cluster = healthy_cluster(3)
    for _ in range(5):
        cluster.kill("n2")
        cluster.run_for(0.5)
        cluster.start("n2")
        cluster.run_for(3)
    assert not event_pairs(cluster, "member_down") and all_up(cluster)


@pytest.mark.sample(every=3, ci="all")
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
def test_partial_partition_never_marks_node_down(nodes, pairs):
    cluster = healthy_cluster(nodes)
    cluster.cut.update(pairs)
    cluster.run_for(60)
    assert not event_pairs(cluster, "member_down")
    for observer, other in pairs:
        assert not cluster.can_reach(observer, other) and not cluster.can_reach(other, observer)
        assert (
            liveness_of(cluster, observer, other)
            == SUSPECT
            == liveness_of(cluster, other, observer)
        )
    assert all_consider(cluster, "n3", UP)
    cluster.heal()
    assert cluster.run_until(lambda: all_up(cluster), 5)


@pytest.mark.ci
@pytest.mark.parametrize(("nodes", "side"), [(3, {"n3"}), (5, {"n1", "n2"})])
def test_each_side_of_partition_needs_two_observers_to_mark_down(nodes, side):
    cluster = healthy_cluster(nodes)
    cluster.isolate(side)
    cluster.run_for(60)
    for observer in cluster.hosts:
        own = side if observer in side else cluster.hosts.keys() - side
        for other in cluster.hosts:
            expected = UP if other in own else DOWN if len(own) > 1 else SUSPECT
            assert liveness_of(cluster, observer, other) == expected
    cluster.heal()
    assert cluster.run_until(lambda: all_up(cluster), 5), "without any restart"
    assert isinstance(cluster.put("n1", "k", "v", w=3), PutDone)


@pytest.mark.parametrize("cut_s", [0.9, 1.6, 1.95, 8.3])
def test_healed_link_is_usable_after_one_round_trip(cut_s):
    cluster = healthy_cluster(3)
    cluster.isolate({"n3"})
    cluster.run_for(cut_s)
    cluster.heal()
    cluster.events.clear()
    for peer in ("n1", "n2"):
        cluster.node(peer).parts.membership.on_link_healed("n3", cluster.now)
        cluster.node("n3").parts.membership.on_link_healed(peer, cluster.now)
    for name in cluster.running():
        cluster.send(name)
    cluster.run_for(0.02)
    assert all_up(cluster)
    cluster.run_for(3)
    assert "peer_unreachable" not in {kind for _, kind, _ in cluster.events}


@pytest.mark.parametrize("paused_s", [8.0, 60.0])
def test_resumed_node_suspects_no_peer_and_is_marked_up(paused_s):
    cluster = healthy_cluster(3)
    cluster.pause("n2")
    cluster.run_for(DETECTION_MAX_S)
    assert liveness_of(cluster, "n1", "n2") == DOWN == liveness_of(cluster, "n3", "n2")
    cluster.run_for(paused_s - DETECTION_MAX_S)
    cluster.events.clear()
    cluster.resume("n2")
    assert cluster.run_until(lambda: all_up(cluster), 2)
    cluster.run_for(10)
    assert all_up(cluster) and not event_pairs(cluster, "member_down")
    for observer in ("n1", "n3"):
        kinds = [
            kind for name, kind, fields in cluster.events if name == observer and "member" in fields
        ]
        # If the other observer withdrew its suspicion first, the node is briefly only suspect.
        assert kinds[-2:] == ["member_refuted", "member_alive"]
        assert set(kinds[:-2]) <= {"member_suspected"}
    assert "n2" not in [source for source, _ in event_pairs(cluster, "member_suspected")]
    stalls = [fields for _, kind, fields in cluster.events if kind == "was_stalled"]
    assert stalls and all(stall["commit_ms"] == 0 for stall in stalls), "the disk is not to blame"


@pytest.mark.ci
@pytest.mark.slow
def test_two_second_pauses_never_mark_node_down():
    cluster = healthy_cluster(5, seed=7)
    for _ in range(60):
        name = cluster.rng.choice(list(cluster.hosts))
        cluster.pause(name)
        cluster.run_for(cluster.rng.uniform(0.5, 2.0))
        cluster.resume(name)
        cluster.run_for(cluster.rng.uniform(0.0, 2.0))
    assert not event_pairs(cluster, "member_down") | event_pairs(cluster, "member_suspected")


def test_restored_disk_is_detected_as_stale_through_gossip():
    cluster = healthy_cluster(3)
    restore_earlier_generation(cluster, "n2")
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
    assert cluster.run_until(lambda: all_up(cluster), 5)
    row = cluster.node("n1").liveness_view(cluster.now)
    assert row["n2"].generation == identity.generation


def test_nodes_starting_together_connect_immediately(cluster):
    """n1 must probe n2 again as soon as n2's link comes up.

    n1's link comes up first, so n2 cannot reply to the first probe.
    """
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


def test_stale_ping_ack_leaves_liveness_change_to_next_tick():
    """Only a tick can mark a peer unreachable; until then the peer counts as reachable."""
    cluster = healthy_cluster(3)
    membership = cluster.node("n1").parts.membership
    record = membership.gossip.get_member("n2")
    late = Instant(cluster.now.monotonic_s + 60, cluster.now.wall_ms + 60_000)
    old = PingAck(0, record.generation, record.heartbeat, record.storage_uuid, late.wall_ms)
    assert not membership.on_ping_ack("n2", old, late)
    membership.check_invariants()
    assert liveness_of(cluster, "n1", "n2") == UP
