"""Tests for a stopping node, and for the peers that have received its announcement."""

from msgspec.structs import asdict

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientStatus, ClientUpdate, PutDone, PutKind
from kvctl_node.protocol.peer_messages import ReplicaPut
from tests.scenarios.frames import gets, puts, send_batch
from tests.scenarios.repair.helpers import drop_tap, non_replica_for
from tests.scenarios.responses import failure_kind
from tests.support.simulated_disks import primary_records


def increment(cluster, **options):
    request = cluster.put_request("k", "", kind=PutKind.UPDATE, **options)
    return ClientUpdate(**asdict(request), by=1)


def begin_stop(cluster, name):
    cluster.node(name).drain.begin()
    cluster.flush(cluster.hosts[name], cluster.node(name))


def test_new_requests_are_rejected_without_effect(cluster):
    begin_stop(cluster, "n1")
    cluster.send("n1", ClientStatus(999))
    replies = send_batch(cluster, increment(cluster), *puts(cluster, "a"), *gets(cluster, "a"))
    assert {(reply.kind, reply.stopping) for reply in replies} == {(FailureKind.UNAVAILABLE, True)}
    assert 999 not in cluster.replies
    cluster.run_for(1)
    assert not cluster.get("n2", "k").content and not cluster.get("n2", "a").content


def test_only_the_first_rejection_of_a_client_prolongs_the_drain(cluster):
    begin_stop(cluster, "n1")
    for is_first in (True, False):
        send_batch(cluster, increment(cluster))
        assert cluster.node("n1").drain.poll_busy() is is_first


def test_a_started_request_is_finished(cluster):
    cluster.send("n1", request := increment(cluster))
    drain = cluster.node("n1").drain
    assert cluster.run_until(drain.poll_busy)
    begin_stop(cluster, "n1")
    assert cluster.await_reply(request.id).result == b"1"
    assert not drain.poll_busy()


def test_a_peer_finishes_what_needs_the_node_and_starts_nothing_that_does(cluster):
    cluster.send("n2", started := increment(cluster, w=3))
    begin_stop(cluster, "n1")
    assert cluster.await_reply(started.id).result == b"1"
    cluster.run_for(2)  # Probes must not make n1 reachable again.
    (reply,) = send_batch(cluster, increment(cluster, w=3), via="n2")
    assert failure_kind(reply) == FailureKind.UNAVAILABLE
    cluster.kill("n1")
    cluster.start("n1")
    assert cluster.run_until(lambda: cluster.can_reach("n2", "n1"))


def test_a_peer_stops_waiting_when_the_connection_closes(cluster):
    cluster.tap = drop_tap("n1", ReplicaPut)
    cluster.send("n2", request := cluster.put_request("k", "v", w=3))
    begin_stop(cluster, "n1")
    assert cluster.run_until(lambda: not cluster.can_reach("n2", "n1"))
    assert request.id not in cluster.replies
    cluster.kill("n1")
    assert failure_kind(cluster.await_reply(request.id, 0.1)) == FailureKind.INDETERMINATE


def test_forwards_in_transit_are_served_and_later_ones_avoid_the_node():
    cluster = SimulatedCluster(5)
    stopping, forwarder = next(iter(primary_records(cluster, "k"))), non_replica_for(cluster, "k")
    requests = [increment(cluster) for _ in range(20)]
    cluster.send(forwarder, *requests)
    begin_stop(cluster, stopping)
    early = [cluster.await_reply(request.id) for request in requests]
    late = send_batch(cluster, *[increment(cluster) for _ in range(20)], via=forwarder)
    assert all(isinstance(reply, PutDone) for reply in early + late)
    assert stopping in {reply.coordinator for reply in early}
    assert stopping not in {reply.coordinator for reply in late}
