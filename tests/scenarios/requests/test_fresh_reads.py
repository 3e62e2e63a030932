"""A sloppy read finds the client's own write, or is marked as possibly stale."""

import pytest

from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import GetDone
from kvctl_node.protocol.link_fault import CLIENT
from kvctl_node.topology.cluster_map import Phase
from tests.scenarios.requests.test_primary_preference import DETECTION_S, Cluster
from tests.support.held_change import hold_change

pytestmark = pytest.mark.slow


def slow_down_client(cluster, request_s, reply_s):
    for node in cluster.hosts:
        cluster.driver.links.faults[CLIENT, node] = StreamFault(delay_s=request_s)
        cluster.driver.links.faults[node, CLIENT] = StreamFault(delay_s=reply_s)


@pytest.mark.parametrize("delays_s", [(0.6, 0.6), (1.2, 0), (0, 1.2), (0.75, 0.75)])
def test_slow_client_writes_on_the_side_with_most_primaries(delays_s):
    cluster = Cluster()
    cluster.split_off_first_primary()
    slow_down_client(cluster, *delays_s)
    assert {*cluster.primaries[1:]} <= {*cluster.timed_put()[0].acked}
    assert cluster.client.get(cluster.key).value == b"new"


def test_write_without_time_for_a_search_is_rejected_and_a_read_is_marked():
    cluster = Cluster()
    cluster.split_off_first_primary()
    slow_down_client(cluster, 0.9, 0.9)
    with pytest.raises(UnavailableError, match=r"no time is left .*; nothing was stored"):
        cluster.timed_put()
    results = [cluster.driver.client(f"new {number}").get(cluster.key) for number in range(10)]
    assert {result.value for result in results} == {b"old"}
    assert all(
        result.possibly_stale != (cluster.primaries[1] in result.replied) for result in results
    )
    assert cluster.timed_put(timeout_s=10)[0].coordinator == cluster.primaries[1]


@pytest.mark.parametrize(
    ("faults", "round_trip_s"),
    [(("pause", "pause"), 1.2), (("kill", "pause"), 1.8), (("kill", "kill"), 1.8)],
)
def test_slow_client_writes_to_fallback_nodes_if_no_quorum_is_possible(faults, round_trip_s):
    cluster = Cluster()
    for fault, node in zip(faults, cluster.primaries[1:], strict=True):
        getattr(cluster, fault)(node)
    cluster.run_for(DETECTION_S)
    slow_down_client(cluster, round_trip_s / 2, round_trip_s / 2)
    assert cluster.timed_put()[0].coordinator == cluster.primaries[0]


@pytest.mark.parametrize("delay_s", [1.0, 1.8])
def test_late_primary_does_not_delay_a_write_that_the_other_two_can_serve(delay_s):
    cluster = Cluster(6)
    first, second, third = cluster.primaries
    cluster.cut.update([(first, third), (third, first)])
    cluster.network.quality[first, second] = LinkQuality(delay_s=delay_s)
    cluster.run_for(10)
    for number in range(24):  # A new client picks any node, which may forward the write.
        client = cluster.driver.client(f"new {number}") if number else cluster.client
        began_s = cluster.time_s
        assert {second, third} <= {*client.put(cluster.key, str(number)).acked}
        assert cluster.time_s - began_s < 0.2
        assert client.get(cluster.key).value == b"%d" % number


def moving_cluster(phase, **options):
    """Return a cluster that is removing the key's last primary, and the key's two replica sets."""
    cluster = Cluster(**options)
    hold_change(cluster, phase, remove=[cluster.primaries[-1]])
    ring = cluster.node(cluster.primaries[0]).parts.ring
    return cluster, *ring.replica_sets(cluster.ring.partition_of(cluster.key))


@pytest.mark.parametrize("phase", [Phase.PENDING, Phase.SWITCHED])
def test_read_of_a_moving_range_is_marked_where_writes_have_no_quorum(phase):
    cluster, serving, other = moving_cluster(phase)
    [only_serving] = {*serving} - {*other}
    shared = next(node for node in serving if node in other)
    cluster.split_off(shared, only_serving)
    cluster.client.put(cluster.key, "new")
    result = cluster.client.get(cluster.key)
    assert (result.value, result.possibly_stale) == (b"old", True)
    assert {*result.missing_primaries} == {*other} - {shared}
    assert not cluster.client.get(cluster.key, mode="strict").possibly_stale


def test_read_of_a_moving_range_is_not_marked_where_writes_have_their_quorum():
    cluster, serving, other = moving_cluster(Phase.PENDING)
    cluster.split_off(*{*other} - {*serving})
    assert not cluster.client.get(cluster.key).possibly_stale


def test_batched_reads_of_a_moving_range_are_marked():
    cluster, [serving], [other] = moving_cluster(Phase.PENDING, n=1, r=1, w=1)
    cluster.kill(other)
    cluster.run_for(DETECTION_S)
    requests = [cluster.get_request(cluster.key.decode()) for _ in range(2)]
    cluster.send(serving, *requests)
    for request in requests:
        reply = cluster.await_reply(request.id)
        assert type(reply) is GetDone and reply.missing_primaries == (other,)
