"""Tests for clock skew and clock steps on nodes and clients."""

import msgspec
import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.peer_messages import Forward, PingAck, ReplicaRefused
from tests.scenarios.repair.helpers import events, inject, restart, watch
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records

DAY_MS = 24 * 60 * 60 * 1000
NODES = ("n1", "n2", "n3")


def step_clock(cluster, name, ahead_ms):
    cluster.hosts[name].wall_ahead_ms += ahead_ms


def put_with_node_time(cluster, via):
    own_ms = cluster.host_time(cluster.hosts[via]).wall_ms + corrections(cluster)[via]
    request = msgspec.structs.replace(
        cluster.put_request(f"by {via}", "v", w=3), started_ms=own_ms, deadline_ms=own_ms + 5000
    )
    cluster.send(via, request)
    return cluster.await_reply(request.id)


def corrections(cluster):
    return {name: cluster.node(name).parts.membership.clock.correction_ms for name in cluster.hosts}


@pytest.mark.parametrize("ahead_ms", [-DAY_MS, DAY_MS, -3_000, 3_000])
def test_skewed_node_follows_majority_without_failing_requests(cluster, ahead_ms):
    cluster.kill("n3")
    step_clock(cluster, "n3", ahead_ms)
    cluster.start("n3")
    cluster.run_for(3)
    for number in range(30):
        key = f"k{number}"
        assert isinstance(cluster.put(NODES[number % 3], key, "v", w=3), PutDone)
        for via in NODES:
            assert values(cluster.get(via, key, r=3)) == ["v"]
    found = corrections(cluster)
    assert (found["n1"], found["n2"]) == (0, 0)
    assert found["n3"] == pytest.approx(-ahead_ms, abs=50)


def test_one_of_two_nodes_compensates_for_its_own_clock_step():
    cluster = SimulatedCluster(2)
    step_clock(cluster, "n2", -DAY_MS)
    cluster.run_for(3)
    assert isinstance(cluster.put("n1", "k", "v", w=2), PutDone)
    assert isinstance(cluster.put("n2", "k", "w", w=2), PutDone)
    found = corrections(cluster)
    assert found["n1"] == 0
    assert found["n2"] == pytest.approx(DAY_MS, abs=50)


@pytest.mark.parametrize("ahead_ms", [-DAY_MS, DAY_MS])
@pytest.mark.parametrize("who", [["n3"], list(NODES)])
def test_clock_step_does_not_stall_in_flight_put(ahead_ms, who):
    cluster = SimulatedCluster(3, latency_s=(0.05, 0.06))
    cluster.run_for(2)
    cluster.tap = lambda _, receiver, __: receiver != "n2" or cluster.time_s > 4
    began_s = cluster.time_s
    request = cluster.put_request("k", "v", kind=PutKind.BLIND, w=3)
    cluster.send("n3", request)
    cluster.run_for(0.02)
    for name in who:
        step_clock(cluster, name, ahead_ms)
    reply = cluster.await_reply(request.id)
    assert isinstance(reply, PutDone) or reply.kind == FailureKind.INDETERMINATE
    assert cluster.time_s - began_s < 5
    assert cluster.run_until(lambda: not cluster.node("n3").parts.requests.in_flight.unanswered, 10)


def test_common_clock_step_needs_no_correction(cluster):
    cluster.run_for(2)
    for name in NODES:
        step_clock(cluster, name, DAY_MS)
    cluster.run_for(3)
    assert set(corrections(cluster).values()) == {0}
    assert isinstance(put_with_node_time(cluster, "n1"), PutDone)


@pytest.mark.parametrize("ahead_ms", [-DAY_MS, DAY_MS])
@pytest.mark.parametrize("last", NODES)
def test_node_that_adopts_common_step_late_still_serves_requests(cluster, ahead_ms, last):
    cluster.run_for(2)
    cluster.tap = lambda _, receiver, message: receiver != last or not isinstance(message, PingAck)
    for name in NODES:
        step_clock(cluster, name, ahead_ms)
    cluster.run_for(1.5)
    found = corrections(cluster)
    assert found.pop(last) == pytest.approx(-ahead_ms, abs=50)
    assert set(found.values()) == {0}
    for via in NODES:
        assert isinstance(put_with_node_time(cluster, via), PutDone)


@pytest.mark.parametrize(("ahead_ms", "word"), [(-DAY_MS, "after its deadline"), (DAY_MS, "clock")])
def test_skewed_client_is_rejected_and_receives_cluster_time(ahead_ms, word):
    cluster = SimulatedCluster(3)
    request = cluster.put_request("k", "v", kind=PutKind.OVERWRITE)
    request = msgspec.structs.replace(
        request,
        deadline_ms=request.deadline_ms + ahead_ms,
        started_ms=cluster.now.wall_ms + ahead_ms,
    )
    cluster.send("n1", request)
    reply = cluster.await_reply(request.id)
    assert failure_kind(reply) == FailureKind.UNAVAILABLE
    assert word in reply.message
    assert reply.wall_ms == pytest.approx(cluster.now.wall_ms, abs=1000)
    assert set(primary_records(cluster, "k").values()) == {None}


def clock_errors_ms(cluster):
    """Return how far the cluster time of each running node is from the true time."""
    return [
        cluster.hosts[name].wall_ahead_ms + cluster.node(name).parts.membership.clock.correction_ms
        for name in cluster.running()
    ]


@pytest.mark.parametrize("ahead_ms", [-DAY_MS, DAY_MS])
@pytest.mark.parametrize("restarted", [[], ["n2"], ["n1"], ["n1", "n2"]], ids=str)
def test_one_wrong_clock_hides_no_value_while_another_node_is_down(cluster, restarted, ahead_ms):
    cluster.put("n1", "k", "acknowledged", expires_ms=cluster.wall_ms + 1_800_000, w=3)
    cluster.kill("n3")
    step_clock(cluster, "n1", ahead_ms)
    cluster.run_for(3)
    for name in restarted:
        restart(cluster, name)
        cluster.run_for(3)
    assert clock_errors_ms(cluster) == pytest.approx([0, 0], abs=50)
    for via in ("n1", "n2"):
        assert values(cluster.get(via, "k")) == ["acknowledged"]
        assert isinstance(cluster.put(via, via, "v"), PutDone)


def test_clock_of_a_node_that_is_down_has_no_vote(cluster):
    step_clock(cluster, "n3", DAY_MS)
    cluster.run_for(3)
    cluster.kill("n3")
    step_clock(cluster, "n1", DAY_MS)
    cluster.run_for(3)
    assert clock_errors_ms(cluster) == pytest.approx([0, 0], abs=50)


@pytest.mark.parametrize("nodes", [2, 4])
def test_half_of_the_clocks_cannot_move_the_time(nodes):
    cluster = SimulatedCluster(nodes)
    for name in list(cluster.hosts)[: nodes // 2]:
        step_clock(cluster, name, DAY_MS)
    cluster.run_for(3)
    assert clock_errors_ms(cluster) == pytest.approx([0] * nodes, abs=50)


@pytest.mark.parametrize("nodes", [1, 2])
def test_small_cluster_follows_a_common_clock_step(nodes):
    cluster = SimulatedCluster(nodes, r=1, w=1)
    for name in cluster.hosts:
        step_clock(cluster, name, DAY_MS)
    cluster.run_for(3)
    assert set(corrections(cluster).values()) == {0}


def test_late_ping_responses_do_not_move_the_time(cluster):
    cluster.kill("n1")
    cluster.start("n1")
    cluster.pause("n2")
    cluster.pause("n3")
    cluster.run_for(0.1)
    cluster.pause("n1")
    cluster.resume("n2")
    cluster.resume("n3")
    cluster.run_for(2)
    cluster.resume("n1")
    cluster.run_for(3)
    assert not events(cluster, "clock_corrected")


def test_nodes_that_start_with_different_clocks_reject_requests_until_a_majority_agrees(cluster):
    cluster.put("n1", "k", "v", expires_ms=cluster.wall_ms + 1_800_000, w=3)
    for name in NODES:
        cluster.kill(name)
    step_clock(cluster, "n1", DAY_MS)
    cluster.start("n1")
    cluster.start("n2")
    cluster.run_for(3)
    for name in ("n1", "n2"):
        reply = cluster.get(name, "k")
        assert failure_kind(reply) == FailureKind.UNAVAILABLE
        assert "clock" in reply.message
        assert not reply.wall_ms, "a client must not adopt a disputed time"
        assert cluster.node(name).snapshot(cluster.now).clock_disputed
    cluster.start("n3")
    cluster.run_for(3)
    assert [values(cluster.get(name, "k")) for name in NODES] == [["v"]] * 3


def test_one_wrong_clock_does_not_stop_a_minority_that_starts_alone():
    cluster = SimulatedCluster(5, mode="sloppy")
    for name in cluster.running():
        cluster.kill(name)
    step_clock(cluster, "n1", -DAY_MS)
    for name in NODES:
        cluster.start(name)
    cluster.run_for(6)
    disputed = [cluster.node(name).snapshot(cluster.now).clock_disputed for name in NODES]
    assert disputed == [True, False, False]


def test_node_with_a_disputed_clock_rejects_a_forwarded_put(cluster):
    for name in NODES:
        cluster.kill(name)
    step_clock(cluster, "n1", DAY_MS)
    cluster.start("n1")
    cluster.start("n2")
    cluster.run_for(3)
    rejections = watch(cluster, ReplicaRefused)
    put = cluster.put_request("k", "v", kind=PutKind.BLIND, w=1)
    inject(cluster, "n1", "n2", Forward(1, put, cluster.node("n2").identity.generation))
    [(_, _, rejection)] = rejections
    assert rejection.kind == FailureKind.UNAVAILABLE and "clock" in rejection.reason
    assert not any(primary_records(cluster, "k").values())
