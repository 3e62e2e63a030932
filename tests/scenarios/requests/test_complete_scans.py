"""Tests that the scan behind a backup sees every acknowledged write, or fails."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster, expect_reply
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientScan, PutDone, PutKind, ScanDone
from kvctl_node.protocol.peer_messages import ReplicaScan, ReplicaScanReply
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.responses import failure_kind
from tests.support.simulated_disks import primary_records


def keys(reply):
    return [key for key, _ in expect_reply(reply, ScanDone).entries]


def three_zones(mode):
    nodes = tuple(NodeSpec(f"n{index}", zone=zone) for index, zone in enumerate("abcc", 1))
    quorum = QuorumConfig(3, 2, 2, mode)
    config = ClusterConfig(nodes=nodes, quorum=quorum, partitions=8, cluster_id="virtual")
    return SimulatedCluster(config=config)


def write_in_partition(cluster, *side):
    cluster.isolate(side)
    cluster.run_for(6)
    expect_reply(cluster.put(side[0], "k", "v", kind=PutKind.BLIND), PutDone)


def assert_only_a_complete_scan_fails(cluster, r):
    assert keys(cluster.scan("n1", r=r)) == []
    assert failure_kind(cluster.scan("n1", r=r, complete=True)) == FailureKind.UNAVAILABLE


def test_fails_while_a_primary_and_its_fallback_are_unreachable():
    cluster = three_zones("sloppy")
    write_in_partition(cluster, "n3", "n4")
    assert_only_a_complete_scan_fails(cluster, r=2)


def test_strict_cluster_tolerates_the_outage_of_a_zone():
    cluster = three_zones("strict")
    write_in_partition(cluster, "n1", "n2")
    assert keys(cluster.scan("n1", complete=True)) == [b"k"]


def test_fails_while_a_local_quorum_is_unreachable():
    cluster = SimulatedCluster(config=replace(SimulatedCluster(dc="aaabbb").config, level="local"))
    write_in_partition(cluster, "n5", "n6")
    assert_only_a_complete_scan_fails(cluster, r=4)


def test_fails_while_a_paxos_majority_is_unreachable():
    cluster = PaxosCluster(quorum=QuorumConfig(3, 1, 3))
    cluster.isolate(["n1"])
    cluster.run_for(6)
    expect_reply(cluster.write("n2", "v"), PutDone)
    assert_only_a_complete_scan_fails(cluster, r=1)


def test_sees_a_record_that_its_fallback_hands_off_during_the_page():
    cluster = three_zones("sloppy")
    write_in_partition(cluster, "n3", "n4")
    [fallback] = {"n3", "n4"} - primary_records(cluster, "k").keys()
    [primary] = {"n3", "n4"} - {fallback}
    handoff = cluster.node(fallback).parts.handoff
    handoff.set_paused(True)
    cluster.kill(primary)
    cluster.heal()
    assert cluster.run_until(lambda: cluster.can_reach("n1", fallback))
    assert cluster.run_until(lambda: all(cluster.can_reach(fallback, n) for n in ("n1", "n2")))
    held = []

    def hold_first_scan(receiver, frame):
        if held or receiver != fallback or not isinstance(frame.messages[0], ReplicaScan):
            return False
        held.append(frame)
        return True

    cluster.network.intercept = hold_first_scan
    cluster.send("n1", ClientScan(99, 0, b"", b"", 64, cluster.wall_ms + 5000, complete=True))
    cluster.run_for(0.01)
    handoff.set_paused(False)
    assert cluster.run_until(lambda: not cluster.hosts[fallback].storage.committed_positions())
    cluster.arrive(fallback, held[0])
    assert keys(cluster.await_reply(99)) == [b"k"]


def five_nodes_and_a_non_replica():
    cluster = SimulatedCluster(5)
    expect_reply(cluster.put("n1", "k", "v"), PutDone)
    return cluster, min(cluster.hosts.keys() - primary_records(cluster, "k").keys())


def test_duplicate_of_a_first_round_reply_is_not_an_empty_page():
    cluster, via = five_nodes_and_a_non_replica()
    first_replies = {}

    def repeat_first_reply(receiver, frame):
        if isinstance(frame.messages[0], ReplicaScanReply):
            first = first_replies.setdefault(frame.sender, frame)
            if first is not frame:
                cluster.arrive(receiver, first)
        return False

    cluster.network.intercept = repeat_first_reply
    assert keys(cluster.scan(via, complete=True)) == [b"k"]


def test_tolerates_one_node_that_times_out_in_the_first_round():
    cluster, via = five_nodes_and_a_non_replica()
    silent = min(primary_records(cluster, "k"))
    cluster.tap = lambda _, to, message: not (to == silent and isinstance(message, ReplicaScan))
    assert keys(cluster.scan(via, complete=True)) == [b"k"]


def test_each_round_has_its_own_replica_timeout():
    cluster, via = five_nodes_and_a_non_replica()
    cluster.latency_s = (0.6, 0.6)
    assert keys(cluster.scan(via, complete=True)) == [b"k"]


@pytest.mark.slow
def test_level_each_fails_only_while_a_whole_write_quorum_is_unreachable():
    cluster = SimulatedCluster(config=replace(SimulatedCluster(dc="aaabbb").config, level="each"))
    write_in_partition(cluster, "n2", "n3", "n5", "n6")
    assert_only_a_complete_scan_fails(cluster, r=2)
    cluster.heal()
    cluster.isolate(["n4", "n5", "n6"])
    cluster.run_for(6)
    assert keys(cluster.scan("n1", r=2, complete=True)) == [b"k"]


def test_level_local_tolerates_one_unreachable_node_in_each_data_center():
    cluster = SimulatedCluster(config=replace(SimulatedCluster(dc="aaabbb").config, level="local"))
    expect_reply(cluster.put("n6", "k", "v"), PutDone)
    cluster.kill("n3")
    cluster.kill("n6")
    assert keys(cluster.scan("n1", r=4, complete=True)) == [b"k"]
