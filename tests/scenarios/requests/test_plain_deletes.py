"""A plain delete succeeds only if it found a version, or if R primary replicas responded."""

import pytest

from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.errors import FailureKind, IndeterminateError, UnavailableError
from kvctl_node.protocol.client_messages import PutDone
from tests.scenarios.requests.test_primary_preference import DETECTION_S, Cluster

pytestmark = pytest.mark.slow


class DeleteCluster(Cluster):
    """A cluster with an unused key that has the same preference list as `key`."""

    def __init__(self, nodes=5, **options):
        super().__init__(nodes, **options)
        partition = self.ring.partition_of(self.key)
        keys = (b"absent%d" % number for number in range(100_000))
        self.absent = next(key for key in keys if self.ring.partition_of(key) == partition)

    def holders(self, key):
        partition = self.ring.partition_of(key)
        return {name for name, host in self.hosts.items() if host.storage.get(partition, key)}

    def stop_other_primaries(self, fault="kill"):
        for node in self.primaries[1:]:
            getattr(self, fault)(node)
        self.run_for(DETECTION_S)


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_delete_that_finds_nothing_on_one_primary_stores_nothing(fault):
    cluster = DeleteCluster()
    cluster.stop_other_primaries(fault)
    with pytest.raises(UnavailableError, match=r"cannot find the key .*; nothing was stored"):
        cluster.client.delete(cluster.absent)
    assert not cluster.holders(cluster.absent)


def test_delete_that_finds_a_value_or_a_tombstone_on_one_primary_succeeds():
    cluster = DeleteCluster()
    cluster.stop_other_primaries()
    for _ in range(2):
        assert cluster.client.delete(cluster.key).coordinator == cluster.primaries[0]
    assert not cluster.client.get(cluster.key).found


def test_delete_removes_a_value_that_only_a_fallback_node_has():
    cluster = DeleteCluster()
    first, fallback = cluster.primaries[0], cluster.fallbacks[0]
    cluster.stop_other_primaries()
    cluster.split_off(first)
    cluster.client.put(cluster.absent, "v", via=fallback)
    cluster.heal()
    for name in cluster.running():
        cluster.node(name).parts.handoff.set_paused(True)
    cluster.run_for(DETECTION_S)
    assert first not in cluster.holders(cluster.absent)
    cluster.client.delete(cluster.absent, via=first)
    assert not cluster.client.get(cluster.absent).found


def test_delete_with_a_context_needs_no_proof():
    cluster = DeleteCluster()
    context = cluster.client.get(cluster.absent).context
    cluster.stop_other_primaries()
    assert cluster.client.delete(cluster.absent, context=context).degraded


def test_two_primaries_prove_that_a_key_is_absent():
    cluster = DeleteCluster()
    cluster.kill(cluster.primaries[0])
    cluster.run_for(DETECTION_S)
    for via in (cluster.fallbacks[0], cluster.primaries[1]):
        assert cluster.client.delete(cluster.absent, via=via).coordinator == via


def test_lower_write_quorum_does_not_replace_the_proof():
    cluster = DeleteCluster(3)
    cluster.stop_other_primaries()
    with pytest.raises(UnavailableError, match="cannot find the key"):
        cluster.client.delete(cluster.absent, w=1)


def test_delete_goes_to_the_side_that_has_the_key_after_a_second_split():
    cluster = DeleteCluster()
    cluster.split_off_first_primary()
    cluster.client.put(cluster.absent, "v")
    cluster.split_off(cluster.primaries[2])
    assert cluster.client.delete(cluster.absent).coordinator != cluster.primaries[0]
    cluster.heal()
    cluster.run_for(DETECTION_S)
    assert not cluster.client.get(cluster.absent, r=3).found


def test_refusal_is_explained_by_the_best_node_instead_of_the_last():
    cluster = DeleteCluster()
    cluster.stop_other_primaries()
    cluster.split_off(cluster.fallbacks[1])
    with pytest.raises(UnavailableError, match="cannot find the key"):
        cluster.client.delete(cluster.absent)


def test_delete_that_loses_its_second_primary_in_flight_has_an_unknown_outcome():
    cluster = DeleteCluster()
    first, second, third = cluster.primaries
    cluster.kill(third)
    cluster.run_for(DETECTION_S)
    cluster.pause(second)
    request = cluster.put_request(cluster.absent.decode(), None)
    cluster.send(first, request)
    cluster.run_for(0.1)
    cluster.kill(second)
    assert cluster.await_reply(request.id).kind == FailureKind.INDETERMINATE
    assert first in cluster.holders(cluster.absent)


def test_delete_that_found_the_key_survives_that_loss():
    cluster = DeleteCluster()
    first, second, third = cluster.primaries
    cluster.kill(third)
    cluster.run_for(DETECTION_S)
    cluster.pause(second)
    request = cluster.put_request(cluster.key.decode(), None)
    cluster.send(first, request)
    cluster.run_for(0.1)
    cluster.kill(second)
    assert type(cluster.await_reply(request.id)) is PutDone


def test_tombstone_of_a_delete_that_missed_the_key_is_no_proof():
    cluster = DeleteCluster()
    cluster.split_off_first_primary()
    first = cluster.primaries[0]
    cluster.client.put(cluster.absent, "on the other side")
    cluster.client.delete(cluster.absent, blind=True, via=first)
    with pytest.raises(UnavailableError, match="cannot find the key"):
        cluster.client.delete(cluster.absent, via=first)


def test_coordinator_that_has_the_key_needs_only_one_round_trip():
    cluster = DeleteCluster()
    cluster.stop_other_primaries()
    for node in cluster.fallbacks:
        cluster.network.quality[cluster.primaries[0], node] = LinkQuality(delay_s=1.1)
    assert cluster.client.delete(cluster.key, via=cluster.primaries[0]).degraded


def test_primary_with_a_full_disk_does_not_fail_the_delete_of_an_absent_key():
    cluster = DeleteCluster()
    first, second, third = cluster.primaries
    cluster.kill(third)
    cluster.run_for(DETECTION_S)
    cluster.hosts[second].storage.full = True
    assert second not in cluster.client.delete(cluster.absent, via=first).acked


def test_rejected_retry_of_a_stored_delete_has_an_unknown_outcome():
    cluster = DeleteCluster()
    for node in cluster.primaries:
        cluster.isolate([node])
    with pytest.raises(IndeterminateError):
        cluster.client.delete(cluster.absent)
    assert cluster.holders(cluster.absent)
