"""What a node reports about paces: to its peers, in its snapshot, and in its events."""

from unittest.mock import Mock

import pytest

from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.errors import UnavailableError
from kvctl_node.membership.disk_probe import TEST_INTERVAL_S, DiskProbe
from kvctl_node.membership.pace import Pace
from kvctl_node.membership.pace_log import PaceReport
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import FailureCause
from kvctl_node.protocol.peer_messages import Ping, PingAck, ReplicaPut
from tests.scenarios.repair.helpers import watch
from tests.scenarios.requests.pinned_paces import LATE_S, TOO_LATE_S, PinnedCluster


def next_ack(cluster, receiver):
    """Return n1's response to a new probe of `receiver`."""
    seen = watch(cluster, PingAck)

    def acks():
        return [ack for sender, target, ack in seen if (sender, target) == ("n1", receiver)]

    assert cluster.run_until(lambda: bool(acks()), 2)
    return acks()[0]


def events_of(cluster, *kinds):
    return [
        (kind, fields) for node, kind, fields in cluster.events if node == "n1" and kind in kinds
    ]


@pytest.mark.parametrize(
    ("commits_s", "late_peers", "expected"),
    [
        pytest.param((0.0, 0.0), (), (0, 4), id="healthy"),
        pytest.param((0.0, 0.0), ("n2", "n3", "n4"), (0, 1), id="one prompt peer"),
        pytest.param((0.0, 0.0), ("n2", "n3", "n4", "n5"), (0, 0), id="none"),
        pytest.param((9.0, 0.25), (), (250, 0), id="disk is not fast"),
        pytest.param((0.4, 0.5), (), (400, 0), id="disk is late"),
        pytest.param((1.0, 1.0), (), (1000, 0), id="disk is too late"),
    ],
)
def test_probe_response_describes_its_sender(commits_s, late_peers, expected):
    cluster = PinnedCluster()
    cluster.report("n5")
    cluster.report(*late_peers, round_trip_s=LATE_S)
    cluster.hosts["n1"].storage.commit_durations_s = commits_s
    ack = next_ack(cluster, "n2")
    assert (ack.commit_ms, ack.fast_peers) == expected
    assert cluster.node("n1").snapshot(cluster.now).commit_ms == ack.commit_ms


def test_cluster_is_not_clean_with_a_hint_or_a_peer_that_is_too_late():
    cluster = PinnedCluster(4)
    parts = cluster.node("n1").parts
    assert cluster.run_until(lambda: parts.membership.is_cluster_clean, 10)
    cluster.report("n2", round_trip_s=TOO_LATE_S)
    assert cluster.run_until(lambda: not parts.membership.is_cluster_clean, 1.1)
    parts.handoff.set_paused(True)
    cluster.tap = lambda _, target, message: target != "n2" or not isinstance(message, ReplicaPut)
    cluster.put("n1", next(cluster.keys_on("n1", "n2", "n3")), "v")
    assert cluster.run_until(lambda: parts.handoff.count > 0, 3)
    cluster.report("n2")
    assert not cluster.run_until(lambda: parts.membership.is_cluster_clean, 3)
    parts.handoff.set_paused(False)
    assert cluster.run_until(lambda: parts.membership.is_cluster_clean, 10)


def test_snapshot_has_measurements_only_of_reachable_peers():
    cluster = PinnedCluster()
    cluster.report("n2", round_trip_s=LATE_S)
    cluster.report("n3")
    cluster.report("n4", "n5", round_trip_s=TOO_LATE_S)
    cluster.liveness.mark_unreachable("n5")
    cluster.liveness.on_probe("n5", 1, cluster.now)
    snapshot = cluster.node("n1").snapshot(cluster.now)
    peers = snapshot.peers.values()
    assert [(peer.reachable, peer.pace, peer.round_trip_ms) for peer in peers] == [
        (True, "late", 1000),
        (True, "prompt", 1),
        (True, "too late", 3000),
        (False, "", None),
    ]
    assert [peer.unanswered_ms for peer in peers] == [None, None, None, 0]
    assert snapshot.peers["n5"].commit_ms == 0, "a stalled disk makes its node unreachable"
    assert all(0 < peer.heard_ms <= 100 for peer in peers)
    members = [snapshot.members[name] for name in snapshot.peers]
    assert [(member.pace, member.round_trip_ms) for member in members] == [
        ("late", 1000),
        ("", None),
        ("too late", 3000),
        ("", None),
    ]


def test_each_change_of_pace_is_one_event_and_needs_no_further_round():
    cluster = PinnedCluster(2, r=1, w=1)
    cluster.network.quality["n2", "n1"] = LinkQuality(delay_s=0.9)
    cluster.run_for(5)
    [(_, late)] = events_of(cluster, "peer_late")
    assert (late["peer"], late["pace"]) == ("n2", "late") and 900 <= late["round_trip_ms"] < 910
    cluster.network.quality.clear()
    cluster.run_for(1.1)
    [(_, prompt)] = events_of(cluster, "peer_prompt")
    assert prompt["peer"] == "n2" and prompt["round_trip_ms"] < 10


def test_peer_that_is_still_late_after_its_restart_is_logged_again():
    cluster = PinnedCluster(2, r=1, w=1)
    cluster.network.quality["n2", "n1"] = LinkQuality(delay_s=0.9)
    cluster.run_for(5)
    cluster.stop("n2")
    cluster.start("n2")
    cluster.run_for(6)
    assert [kind for kind, _ in events_of(cluster, "peer_late", "peer_prompt")] == ["peer_late"] * 2


def test_a_late_peer_is_logged_again_only_if_its_figure_or_cause_changes():
    cluster = PinnedCluster(2, r=1, w=1)
    for delay_s in (0.9, 1.2, 1.5):
        cluster.network.quality["n2", "n1"] = LinkQuality(delay_s=delay_s)
        cluster.run_for(8)
    cluster.hosts["n2"].storage.commit_delay_s = 0.6
    cluster.hosts["n2"].storage.commit_durations_s = (0.6, 0.6)
    cluster.run_for(2.6)
    reports = [fields for _, fields in events_of(cluster, "peer_late")]
    assert [round(fields["round_trip_ms"], -2) for fields in reports[:2]] == [900, 1500]
    assert [(fields.get("cause"), fields["commit_ms"]) for fields in reports[:3]] == [
        (None, 0),
        (None, 0),
        ("disk", 600),
    ]


@pytest.mark.parametrize(
    ("round_trip_ms", "commits_ms", "expected"),
    [
        (900, (0, 0), ("", 900)),
        (900, (225, 0), ("", 900)),
        (900, (300, 0), ("disk", 300)),
        (5000, (400, 500), ("disk", 400)),
        (900, (0, 500), ("own disk", 500)),
    ],
)
def test_a_disk_is_the_cause_if_it_is_late_or_explains_the_round_trip(
    round_trip_ms, commits_ms, expected
):
    assert PaceReport.diagnose(Pace.LATE, round_trip_ms, commits_ms, 2000)[1:] == expected


def test_stall_event_has_the_duration_of_the_stall_and_of_the_commits():
    cluster = PinnedCluster(2, r=1, w=1)
    cluster.pause("n1")
    cluster.run_for(5)
    cluster.hosts["n1"].storage.commit_durations_s = (2.0, 3.0)
    cluster.resume("n1")
    cluster.run_for(0.1)
    [(_, stall)] = events_of(cluster, "was_stalled")
    assert stall["commit_ms"] == 2000 and 5000 <= stall["stalled_ms"] <= 5200


def test_healed_link_is_probed_at_once_with_a_new_timeout():
    cluster = PinnedCluster(2, r=1, w=1)
    cluster.isolate(["n2"])
    cluster.run_for(2)
    assert cluster.liveness.ms_unanswered("n2", cluster.now) > 500
    cluster.node("n1").parts.membership.on_link_healed("n2", cluster.now)
    assert cluster.liveness.ms_unanswered("n2", cluster.now) == 0


@pytest.mark.parametrize(
    ("leaving", "cause"), [("n4", FailureCause.LEAVING_NODE_STOPPED), ("n3", 0)]
)
def test_decommission_suggests_a_force_removal_only_of_a_stopped_node(leaving, cause):
    cluster = PinnedCluster()
    cluster.stop("n4")
    with pytest.raises(UnavailableError, match="cannot reach n4") as caught:
        cluster.change_members("n1", remove=[leaving])
    assert "`kvctl start n4`" in caught.value.hint
    assert ("--lost" in caught.value.hint, caught.value.cause) == (bool(cause), cause)


def test_idle_node_probes_each_prompt_peer_only_once_per_round():
    cluster = PinnedCluster(2, r=1, w=1)
    seen = watch(cluster, Ping)
    cluster.run_for(3)
    assert [sender for sender, _, _ in seen].count("n1") == 3


@pytest.mark.parametrize(
    ("commits_s", "test_commits"), [((0.0, 0.5), 1), ((0.5, 0.0), 0), ((0.0, 0.0), 0)]
)
def test_disk_is_tested_after_an_interval_if_its_last_commit_was_slow(commits_s, test_commits):
    parts = PinnedCluster(4).node("n1").parts
    storage = Mock(commit_durations_s=commits_s)
    probe = DiskProbe(storage, parts.ring, 2000)
    for now_s in (0.0, TEST_INTERVAL_S - 1):
        probe.on_round(Instant(now_s, 0))
    assert not storage.sync.called
    probe.on_round(Instant(TEST_INTERVAL_S, 0))
    assert storage.sync.call_count == test_commits


def test_cluster_is_not_clean_while_a_node_may_have_stray_records(monkeypatch):
    cluster = PinnedCluster(2, r=1, w=1)
    parts = cluster.node("n1").parts
    assert cluster.run_until(lambda: parts.membership.is_cluster_clean, 10)
    monkeypatch.setattr(type(parts.stray_cleanup), "is_clean", False)
    assert cluster.run_until(lambda: not parts.membership.is_cluster_clean, 3)
