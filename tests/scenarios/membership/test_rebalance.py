"""Tests that moving token ranges under client load loses, hides and strands no data."""

import itertools
from collections import Counter

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientDescribe, Description, Failed, PutDone
from kvctl_node.protocol.consensus_messages import MapMessage
from kvctl_node.protocol.peer_messages import (
    PeerMessage,
    ReplicaGet,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPuts,
)
from kvctl_node.protocol.repair_messages import MerkleQuery
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from kvctl_node.topology.rebalance_planning import plan_rebalance
from tests.scenarios.frames import Tap, puts, send_batch, write_to_one_replica
from tests.scenarios.membership.rebalance_schedules import KEY, RangeMove
from tests.scenarios.responses import values
from tests.unit.node.topology.cluster_maps import plan_removal


def newest_topology(cluster: SimulatedCluster, name: str) -> ClusterMap:
    return cluster.node(name).parts.consensus.topology_log.newest


def change_capacities(cluster: SimulatedCluster, via: str, **capacities: float) -> ClusterMap:
    """Ask a node to change node capacities and return the topology from before the change."""
    current = newest_topology(cluster, via)
    nodes = [
        replace(member, capacity=capacities.get(member.name, member.capacity))
        for member in current.members
    ]
    plan = plan_rebalance(current, nodes)
    assert plan.replicas_to_stream
    cluster.node(via).parts.consensus.request_topology(plan.first_topology)
    return current


def is_stable(cluster: SimulatedCluster, *, after: int) -> bool:
    """Return True if all running nodes share a stable topology with an epoch above `after`."""
    topologies = [
        cluster.node(name).parts.consensus.topology_log.active for name in cluster.running()
    ]
    return all(
        topology is not None
        and topology == topologies[0]
        and topology.epoch > after
        and topology.phase == Phase.STABLE
        and topology.goal is None
        for topology in topologies
    )


def stray_records(cluster: SimulatedCluster) -> list[tuple[str, bytes]]:
    """Return the (node, key) pairs of records stored on nodes that are not their replicas."""
    ring = cluster.node("n1").parts.ring.map
    return [
        (name, position.key)
        for name, host in cluster.hosts.items()
        for position in host.storage.committed_positions()
        if name not in ring.owners[position.partition]
    ]


def moving_keys(move: RangeMove, count: int) -> list[str]:
    """Return `count` keys in the moving token range."""
    partition_of = move.cluster.ring.partition_of
    candidates = (f"k{number}" for number in itertools.count())
    return list(
        itertools.islice(
            (key for key in candidates if partition_of(key.encode()) == move.partition), count
        )
    )


def test_change_without_data_does_not_wait_for_periodic_polls() -> None:
    cluster = SimulatedCluster(3, partitions=16, latency_s=(0.001, 0.001))
    new = cluster.add_host("n4")
    cluster.run_for(2)
    plan = cluster.change_members("n1", add=(new,))
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch), 0.3)


def test_puts_stay_batched_while_range_moves() -> None:
    move = RangeMove()
    keys = moving_keys(move, 5)
    send_batch(move.cluster, *puts(move.cluster, *keys), via=move.a)
    move.activate(move.pending)
    tap = Tap(move.cluster)
    done = send_batch(move.cluster, *puts(move.cluster, *keys, value="new"), via=move.a)
    assert all(isinstance(storage, PutDone) for storage in done)
    assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut], tap.kinds[ReplicaGet]) == (3, 0, 0)
    move.cluster.run_for(0.01)  # The writes arrive, but the move does not finish.
    storages = [move.cluster.hosts[name].storage for name in (move.a, move.b, move.c, move.d)]
    for key in map(str.encode, keys):
        records = [storage.committed(move.partition, key) for storage in storages]
        assert len({record.content for record in records if record is not None}) == 1
        assert None not in records


def test_batched_puts_need_quorum_in_old_and_new_replica_sets() -> None:
    move = RangeMove()
    keys = moving_keys(move, 5)
    move.activate(move.pending)
    move.drop_messages((ReplicaPut, ReplicaPuts), to=[move.a, move.d])
    failed = send_batch(move.cluster, *puts(move.cluster, *keys), via=move.b)
    assert {getattr(reply, "kind", None) for reply in failed} == {FailureKind.INDETERMINATE}
    expected = "1 of 2 required replicas acknowledged in the range's other replica set"
    assert all(expected in reply.message for reply in failed if isinstance(reply, Failed))


def test_overwrite_of_moving_key_supersedes_versions_on_other_replicas() -> None:
    move = RangeMove()
    keys = moving_keys(move, 5)
    send_batch(move.cluster, *puts(move.cluster, *keys), via=move.a)
    write_to_one_replica(move.cluster, move.b, keys[2], b"beside")
    write_to_one_replica(move.cluster, move.c, keys[2], b"beside")
    move.activate(move.pending)
    send_batch(move.cluster, *puts(move.cluster, *keys, value="new"), via=move.a)
    move.cluster.run_for(0.5)
    for key in keys:
        assert values(move.cluster.get(move.b, key, r=3)) == [f"new of {key}"]


def test_overwrite_succeeds_when_pending_replica_dies() -> None:
    move = RangeMove()
    cluster, key = move.cluster, KEY
    assert isinstance(move.put(move.a), PutDone)
    for name in (move.b, move.c):
        write_to_one_replica(cluster, name, key, b"beside")
    move.activate(move.pending)
    cluster.latency_s = (0.05, 0.05)
    request = cluster.put_request(key, "new")
    cluster.send(move.a, request)
    cluster.run_for(0.01)
    cluster.kill(move.d)
    assert isinstance(cluster.await_reply(request.id), PutDone)
    assert values(cluster.get(move.b, key, r=3)) == ["new"]
    assert move.d in cluster.hosts[move.a].storage.hints.by_key()[key.encode()]


def test_in_flight_put_succeeds_when_new_coordinator_has_old_topology() -> None:
    """A former replica forwards the put to a node that has not yet learned of the switch."""
    move = RangeMove()
    cluster, keys = move.cluster, moving_keys(move, 20)
    move.activate(move.pending)
    move.drop_messages(ReplicaPutAck, to=[move.c])
    requests = puts(cluster, *keys)
    cluster.send(move.c, *requests)
    cluster.run_for(0.01)
    move.drop_messages((), to=[])
    move.activate(move.switched, move.c)
    move.activate(move.switched)
    replies = [cluster.await_reply(message.id) for message in requests]
    assert [message for message in replies if not isinstance(message, PutDone)] == []


@pytest.mark.slow
def test_only_pending_replicas_start_exchanges_during_move() -> None:
    """If other nodes started exchanges, they would resend data that the pending replica fetches."""
    cluster = SimulatedCluster(4, partitions=16)
    change_capacities(cluster, "n2", n1=3.0)
    rings = [cluster.node(name).parts.ring for name in cluster.running()]
    assert cluster.run_until(lambda: all(ring.moving for ring in rings))
    queries = Counter[str]()

    def on_message(sender: str, _receiver: str, message: PeerMessage) -> bool:
        queries[sender] += isinstance(message, MerkleQuery)
        return not isinstance(message, MapMessage)  # Freeze the topology in this phase.

    cluster.tap = on_message
    cluster.run_for(130)
    assert set(+queries) == {"n1"}


def test_cleanup_without_stray_records_does_not_scan(monkeypatch: pytest.MonkeyPatch) -> None:
    """Cleanup must not scan if the node has no stray records.

    A node's ranges are rarely adjacent, so each would need its own scan.
    """
    cluster = SimulatedCluster(5, partitions=32)
    send_batch(cluster, *puts(cluster, *(f"k{number}" for number in range(40))))
    cluster.run_for(5)
    node = cluster.node("n1")
    monkeypatch.setattr(cluster.hosts["n1"].storage, "scan", None)
    node.parts.stray_cleanup.on_new_ring()
    assert not node.parts.stray_cleanup.is_clean
    node.parts.stray_cleanup.on_tick(cluster.now)
    assert node.parts.stray_cleanup.is_clean


def test_description_lists_leaving_node_last() -> None:
    """A leaving node is busy streaming its data, so clients should prefer other replicas."""
    cluster = SimulatedCluster(5, partitions=32)
    current = newest_topology(cluster, "n1")
    cluster.node("n2").parts.consensus.request_topology(
        plan_removal(current, ["n1"]).first_topology
    )
    assert cluster.run_until(lambda: bool(cluster.node("n2").parts.ring.moving))
    cluster.send("n2", ClientDescribe(1))
    description = cluster.await_reply(1)
    assert isinstance(description, Description)
    rows = PartitionMap.from_document(description.ring).owners
    before = [row for row in current.old.rows if "n1" in row]
    assert {row[-1] for row in rows if "n1" in row} == {"n1"}
    assert len([row for row in rows if "n1" in row]) == len(before)
    assert list(map(set, rows)) == list(map(set, current.old.rows))
