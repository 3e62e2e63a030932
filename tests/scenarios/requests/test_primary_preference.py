"""Fallback nodes complete a quorum only if the client can get no quorum of primary replicas."""

from contextlib import suppress
from itertools import count

import pytest
from msgspec.structs import replace

from kvctl.client.primary_search import LIFETIME_S, WAIT_S
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import StoreError, UnavailableError
from kvctl_node.protocol.client_messages import ClientPut, Failed
from kvctl_node.protocol.link_fault import CLIENT
from kvctl_node.protocol.peer_messages import ReplicaPut
from kvctl_node.topology.cluster_map import Phase
from tests.scenarios.requests.test_late_peers import LateCluster
from tests.support.held_change import hold_change

pytestmark = pytest.mark.slow

DETECTION_S = 6


class Cluster(LateCluster):
    """A cluster with a key that all its primaries hold, and a record of the puts that arrive."""

    def __init__(self, nodes=5, **options):
        super().__init__(nodes, **options)
        self.key = b"k"
        preference = self.ring.preference_list(self.ring.partition_of(self.key))
        self.primaries, self.fallbacks = preference
        for node in self.hosts:  # The client also connects, and learns the topology.
            self.client.put(self.key, "old", w=len(self.primaries), via=node)
        self.puts: list[tuple[str, ClientPut]] = []
        self.driver.links.on_request = self._on_request

    def _on_request(self, _client, node, request):
        if isinstance(request, ClientPut):
            self.puts.append((node, request))

    def split_off(self, *nodes):
        self.isolate(nodes)
        self.run_for(DETECTION_S)

    def split_off_first_primary(self):
        self.split_off(self.primaries[0], self.fallbacks[0])

    def timed_put(self, **options):
        began_s = self.time_s
        return self.client.put(self.key, "new", **options), self.time_s - began_s


def test_write_is_served_on_the_side_with_most_primaries():
    cluster = Cluster()
    cluster.split_off_first_primary()
    result, took_s = cluster.timed_put()
    assert {*cluster.primaries[1:]} <= {*result.acked}
    assert took_s < 0.1
    assert cluster.failed_attempts() == 0, "a redirect is not a failure"


def test_search_that_has_found_a_majority_does_not_wait_for_a_paused_node():
    cluster = Cluster()
    cluster.pause(cluster.fallbacks[1])
    cluster.split_off_first_primary()
    result, took_s = cluster.timed_put()
    assert result.coordinator == cluster.primaries[1]
    assert took_s < WAIT_S / 2


def test_via_writes_on_the_minority_side_and_marks_its_reads():
    cluster = Cluster()
    cluster.split_off_first_primary()
    first = cluster.primaries[0]
    assert cluster.client.put(cluster.key, "left", via=first).coordinator == first
    result = cluster.client.get(cluster.key, via=first)
    assert (result.value, result.possibly_stale) == (b"left", True)
    assert {*result.missing_primaries} == {*cluster.primaries[1:]}
    cluster.client.delete(cluster.key, via=first)
    result = cluster.client.get(cluster.key, via=first)
    assert (result.found, result.possibly_stale) == (False, True)
    assert not cluster.client.get(cluster.key).possibly_stale


def test_client_that_is_cut_off_with_the_minority_writes_there():
    cluster = Cluster()
    cluster.split_off_first_primary()
    for node in (*cluster.primaries[1:], cluster.fallbacks[1]):
        cluster.driver.links.faults[CLIENT, node] = StreamFault(drop=True)
    assert cluster.timed_put()[0].coordinator == cluster.primaries[0]


def test_paused_primaries_get_no_write_and_delay_only_the_first():
    cluster = Cluster()
    for node in cluster.primaries[1:]:
        cluster.pause(node)
    cluster.run_for(DETECTION_S)
    assert WAIT_S <= cluster.timed_put()[1] < WAIT_S + 0.2
    ends_s = cluster.time_s + 3 * LIFETIME_S
    while cluster.time_s < ends_s:
        assert cluster.timed_put()[1] < 0.03
    cluster.run_for(30)
    assert cluster.timed_put()[1] < 0.2
    assert {node for node, _ in cluster.puts} == {cluster.primaries[0]}


@pytest.mark.parametrize("timeout_s", [0.08, 0.3, 1])
def test_search_leaves_time_for_a_request_with_a_short_timeout(timeout_s):
    cluster = Cluster()
    for node in cluster.primaries[1:]:
        cluster.pause(node)
    cluster.run_for(DETECTION_S)
    assert cluster.timed_put(timeout_s=timeout_s)[0].coordinator == cluster.primaries[0]


def test_remembered_silence_ends_when_the_majority_answers():
    cluster = Cluster()
    cluster.split_off_first_primary()
    for node in cluster.primaries[1:]:
        cluster.driver.links.faults[CLIENT, node] = StreamFault(drop=True)
    cluster.driver.links.faults[CLIENT, cluster.fallbacks[1]] = StreamFault(drop=True)
    assert cluster.timed_put()[0].coordinator == cluster.primaries[0]
    cluster.driver.links.faults.clear()
    cluster.run_for(LIFETIME_S + 0.1)
    assert cluster.timed_put()[0].coordinator == cluster.primaries[1]


def test_key_with_a_write_in_flight_stays_with_its_node_after_the_heal():
    cluster = Cluster()
    cluster.split_off_first_primary()
    second = cluster.primaries[1]
    cluster.timed_put()
    cluster.driver.links.faults[second, CLIENT] = StreamFault(delay_s=2)
    with cluster.client.batch() as batch:
        earlier = batch.put(cluster.key, "earlier")
        batch.wait(0.1)
        cluster.heal()
        batch.wait(1.5)
        assert cluster.can_reach(cluster.primaries[0], second) and not earlier.done
        later = batch.put(cluster.key, "later")
    assert earlier.result().coordinator == later.result().coordinator == second


def test_majority_with_a_full_disk_does_not_attract_writes():
    cluster = Cluster(4)
    cluster.hosts[cluster.primaries[2]].storage.full = True
    cluster.split_off_first_primary()
    assert cluster.timed_put()[0].coordinator == cluster.primaries[0]


def test_forwarder_picks_a_target_that_reaches_the_majority():
    cluster = Cluster(6)
    first, *others = cluster.primaries
    cluster.cut.update((first, other) for other in others)
    cluster.run_for(DETECTION_S)
    for _ in range(10):
        assert cluster.timed_put(via=cluster.fallbacks[-1])[0].coordinator in others


def test_forwarder_picks_the_first_primary_if_none_reaches_another():
    cluster = Cluster(6)
    cluster.cut.update((one, other) for one in cluster.primaries for other in cluster.primaries)
    cluster.run_for(DETECTION_S)
    for _ in range(10):
        result, _ = cluster.timed_put(via=cluster.fallbacks[-1])
        assert result.coordinator == cluster.primaries[0]


@pytest.mark.parametrize("operation", ["put", "blind put", "increment", "get"])
def test_coordinator_waits_for_a_slow_primary_but_not_for_a_silent_one(operation):
    cluster = Cluster()
    first, second, third = cluster.primaries
    cluster.kill(third)
    cluster.run_for(DETECTION_S)
    key = next(
        key
        for key in (b"c%d" % number for number in count())
        if cluster.ring.partition_of(key) == cluster.ring.partition_of(cluster.key)
    )
    client = cluster.client
    send = {
        "put": lambda: client.put(key, "v", via=first).acked,
        "blind put": lambda: client.put(key, "v", via=first, blind=True).acked,
        "increment": lambda: client.increment(key, via=first).acked,
        "get": lambda: client.get(cluster.key, via=first).replied,
    }[operation]
    client.put(cluster.key, "on the fallback", via=first, w=3)
    cluster.network.quality[first, second] = LinkQuality(delay_s=0.3)
    assert second in send()
    cluster.pause(second)
    assert {*send()} == {first, cluster.fallbacks[0]}


def test_plain_delete_without_a_primary_is_rejected_and_stores_nothing():
    cluster = Cluster()
    context = cluster.client.get(cluster.key).context
    for node in cluster.primaries:
        cluster.kill(node)
    cluster.run_for(DETECTION_S)
    with pytest.raises(UnavailableError, match="without a primary replica"):
        cluster.client.delete(cluster.key)
    assert not any(cluster.hosts[node].storage.committed_positions() for node in cluster.fallbacks)
    assert {*cluster.client.delete(cluster.key, context=context).acked} == {*cluster.fallbacks}


def two_data_centers():
    """Return a cluster in which one primary in data center a is cut off from the others there."""
    cluster = Cluster(dc="aaaaabbb", replicas={"a": 3, "b": 3})
    local = [f"n{number}" for number in range(1, 6)]
    primaries = [node for node in cluster.primaries if node in local]
    side = {primaries[0], cluster.fallbacks[0]}
    cluster.cut.update((one, other) for one in side for other in local if other not in side)
    return cluster, primaries


def test_redirect_at_level_local_stays_in_the_data_center():
    cluster, primaries = two_data_centers()
    cluster.kill(primaries[2])
    cluster.run_for(DETECTION_S)
    result, _ = cluster.timed_put(level="local")
    assert (result.coordinator, result.failover_dc) == (primaries[0], None)


def test_redirect_at_level_each_names_every_data_center():
    cluster, primaries = two_data_centers()
    cluster.run_for(DETECTION_S)
    request = cluster.put_request("k", "v", w=int(ConsistencyLevel.EACH))
    cluster.send(primaries[0], replace(request, needs_primaries=True))
    reply = cluster.await_reply(request.id)
    assert isinstance(reply, Failed)
    assert [(quorum.dc, quorum.needed) for quorum in reply.primary_quorums] == [("a", 2), ("b", 2)]
    assert {*primaries[1:]} <= {*cluster.timed_put(level="each")[0].acked}


def test_redirect_names_both_replica_sets_of_a_moving_range():
    cluster = Cluster()
    hold_change(cluster, Phase.PENDING, remove=[cluster.primaries[2]])
    cluster.split_off_first_primary()
    request = cluster.put_request("k", "v")
    cluster.send(cluster.primaries[0], replace(request, needs_primaries=True))
    current, pending = cluster.await_reply(request.id).primary_quorums
    assert {*current.replicas} - {*pending.replicas} == {cluster.primaries[2]}


def test_plain_delete_is_not_sent_to_paused_primaries():
    cluster = Cluster()
    client = cluster.client
    for node in cluster.primaries:
        cluster.pause(node)
    cluster.run_for(DETECTION_S)
    with suppress(StoreError):  # This read lets the client notice the pause.
        client.get(cluster.key, timeout_s=15)
    with pytest.raises(UnavailableError, match="without a primary replica"):
        client.delete(cluster.key)
    assert {node for node, _ in cluster.puts} <= {*cluster.fallbacks}


def test_search_does_not_shorten_the_time_that_the_coordinator_has():
    cluster = Cluster()
    for node in cluster.primaries[1:]:
        cluster.pause(node)
    cluster.run_for(DETECTION_S)
    for node in cluster.fallbacks:
        cluster.network.quality[node, cluster.primaries[0]] = LinkQuality(delay_s=0.35)
    assert cluster.timed_put(timeout_s=2)[0].coordinator == cluster.primaries[0]


def test_read_follows_the_redirect_of_its_hedge():
    for seed in range(6):
        cluster = Cluster()
        for node in cluster.primaries[1:]:
            cluster.pause(node)
        cluster.run_for(DETECTION_S)
        cluster.driver.client("writer").put(cluster.key, "new", via=cluster.primaries[0], w=3)
        cluster.client.set_next_request_id(1000 + seed)
        began_s = cluster.time_s
        assert cluster.client.get(cluster.key).value == b"new"
        assert cluster.time_s - began_s < 2


def test_request_does_not_loop_while_a_dead_node_still_has_a_report():
    cluster = Cluster()
    cluster.split_off_first_primary()
    cluster.timed_put()
    cluster.kill(cluster.primaries[1])
    cluster.run_for(0.01)
    cluster.puts.clear()
    cluster.timed_put()
    assert len(cluster.puts) <= len(cluster.hosts)


def test_blocking_read_repair_waits_for_a_slow_primary():
    cluster = Cluster()
    first, second, third = cluster.primaries
    cluster.kill(third)
    cluster.run_for(DETECTION_S)
    cluster.network.tap = lambda _, to, message: to != second or type(message) is not ReplicaPut
    cluster.client.put(cluster.key, "new", via=first, blind=True)
    cluster.network.tap = None
    cluster.network.quality[first, second] = LinkQuality(delay_s=0.3)
    assert cluster.client.get(cluster.key, via=first, repair="blocking").values[1:]
    assert (
        b"new"
        in cluster.hosts[second]
        .storage.get(cluster.ring.partition_of(cluster.key), cluster.key)
        .content
    )


def test_late_report_does_not_move_other_keys_off_a_node_that_its_peers_reach():
    cluster = Cluster()
    cluster.split_off_first_primary()
    late = cluster.primaries[2]
    other_key = next(
        key
        for key in (b"c%d" % number for number in count())
        if cluster.ring.owners_of(cluster.ring.partition_of(key))[:2]
        == (late, cluster.primaries[1])
    )
    cluster.driver.links.faults[late, CLIENT] = StreamFault(delay_s=WAIT_S + 0.3)
    cluster.timed_put()
    cluster.driver.links.faults.clear()
    assert cluster.client.put(other_key, "v").coordinator == late


def test_write_that_is_canceled_during_its_search_does_not_block_its_key():
    cluster = Cluster()
    first, second, third = cluster.primaries
    cluster.split_off(second, cluster.fallbacks[0])
    cluster.pause(first)
    cluster.pause(third)
    with suppress(KeyboardInterrupt), cluster.client.batch() as batch:
        put = batch.put(cluster.key, "canceled")
        while not (put.done or len(put.attempts) == 2):
            batch.wait(0.01)
        assert put.attempts.unanswered and put.node is None
        raise KeyboardInterrupt
    assert cluster.timed_put()[0].coordinator == second
