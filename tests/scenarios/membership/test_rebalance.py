"""Partitions move between nodes while clients go on: nothing is lost, hidden or left behind."""

from __future__ import annotations

import itertools
from collections import Counter

import pytest
from msgspec.structs import replace

from kvctl.sim.cluster import SimulatedCluster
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
from kvctl_node.topology.planning import plan_rebalance
from tests.scenarios.frames import Tap, ask, puts, write_behind_back
from tests.scenarios.membership.rebalance_schedules import KEY, Stage
from tests.scenarios.responses import values
from tests.unit.node.topology.cluster_maps import removal


def newest(cluster: SimulatedCluster, name: str) -> ClusterMap:
    return cluster.node(name).parts.consensus.topology_log.newest


def reweigh(cluster: SimulatedCluster, via: str, **capacities: float) -> ClusterMap:
    """Ask a node for other capacities; the map at the end."""
    current = newest(cluster, via)
    servers = [
        replace(one, capacity=capacities.get(one.name, one.capacity)) for one in current.members
    ]
    plan = plan_rebalance(current, servers)
    assert plan.replicas_to_stream
    cluster.node(via).parts.consensus.request_topology(plan.first_topology)
    return current


def at_rest(cluster: SimulatedCluster, *, after: int) -> bool:
    """Whether all act by the same map, newer than that epoch, and nothing moves."""
    acting = [cluster.node(name).parts.consensus.topology_log.active for name in cluster.running()]
    return all(
        one is not None
        and one == acting[0]
        and one.epoch > after
        and one.phase == Phase.STABLE
        and one.goal is None
        for one in acting
    )


def strays(cluster: SimulatedCluster) -> list[tuple[str, bytes]]:
    """Copies that lie where the ring does not want them."""
    ring = cluster.node("n1").parts.ring.map
    return [
        (name, place.key)
        for name, host in cluster.hosts.items()
        for place in host.storage.committed_positions()
        if name not in ring.owners[place.partition]
    ]


def keys_of(stage: Stage, count: int) -> list[str]:
    """Keys of the partition that moves."""
    place = stage.cluster.ring.partition_of
    named = (f"k{number}" for number in itertools.count())
    return list(
        itertools.islice((key for key in named if place(key.encode()) == stage.partition), count)
    )


def test_puts_of_a_frame_share_messages_while_their_partition_moves() -> None:
    stage = Stage()
    keys = keys_of(stage, 5)
    ask(stage.cluster, *puts(stage.cluster, *keys), via=stage.a)
    stage.learn(stage.pending)
    tap = Tap(stage.cluster)
    done = ask(stage.cluster, *puts(stage.cluster, *keys, value="new"), via=stage.a)
    assert all(isinstance(one, PutDone) for one in done)
    assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut], tap.kinds[ReplicaGet]) == (3, 0, 0)
    stage.cluster.run_for(0.1)
    owners = [stage.cluster.hosts[name].storage for name in (stage.a, stage.b, stage.c, stage.d)]
    for key in map(str.encode, keys):
        held = [one.committed(stage.partition, key) for one in owners]
        assert len({record.content for record in held if record is not None}) == 1
        assert None not in held


def test_puts_of_a_frame_need_a_quorum_in_both_rows() -> None:
    stage = Stage()
    keys = keys_of(stage, 5)
    stage.learn(stage.pending)
    stage.lose((ReplicaPut, ReplicaPuts), to=[stage.a, stage.d])
    failed = ask(stage.cluster, *puts(stage.cluster, *keys), via=stage.b)
    assert {getattr(one, "kind", None) for one in failed} == {FailureKind.INDETERMINATE}
    assert all("1 of W=2" in one.message for one in failed if isinstance(one, Failed))


def test_an_overwrite_of_a_moving_key_replaces_what_another_owner_held() -> None:
    stage = Stage()
    keys = keys_of(stage, 5)
    ask(stage.cluster, *puts(stage.cluster, *keys), via=stage.a)
    write_behind_back(stage.cluster, stage.b, keys[2], b"beside")
    write_behind_back(stage.cluster, stage.c, keys[2], b"beside")
    stage.learn(stage.pending)
    ask(stage.cluster, *puts(stage.cluster, *keys, value="new"), via=stage.a)
    stage.cluster.run_for(0.5)
    for key in keys:
        assert values(stage.cluster.get(stage.b, key, r=3)) == [f"new of {key}"]


def test_an_overwrite_is_replaced_though_a_new_owner_died_meanwhile() -> None:
    stage = Stage()
    cluster, key = stage.cluster, KEY
    assert isinstance(stage.put(stage.a), PutDone)
    for name in (stage.b, stage.c):
        write_behind_back(cluster, name, key, b"beside")
    stage.learn(stage.pending)
    cluster.latency_s = (0.05, 0.05)
    request = cluster.put_request(key, "new")
    cluster.send(stage.a, request)
    cluster.run_for(0.01)
    cluster.kill(stage.d)
    assert isinstance(cluster.await_reply(request.id), PutDone)
    assert values(cluster.get(stage.b, key, r=3)) == ["new"]
    assert stage.d in cluster.hosts[stage.a].storage.hints.by_key()[key.encode()]


def test_a_put_under_way_goes_on_though_its_new_coordinator_is_behind() -> None:
    """A former owner hands it on to one who does not know yet that the partition is its own."""
    stage = Stage()
    cluster, keys = stage.cluster, keys_of(stage, 20)
    stage.learn(stage.pending)
    stage.lose(ReplicaPutAck, to=[stage.c])
    requests = puts(cluster, *keys)
    cluster.send(stage.c, *requests)
    cluster.run_for(0.01)
    stage.lose((), to=[])
    stage.learn(stage.switched, stage.c)
    stage.learn(stage.switched)
    answers = [cluster.await_reply(one.id) for one in requests]
    assert [one for one in answers if not isinstance(one, PutDone)] == []


@pytest.mark.slow
def test_only_who_gains_something_compares_while_partitions_move() -> None:
    """All others would list and send once more what it fetches itself."""
    cluster = SimulatedCluster(4, partitions=16)
    reweigh(cluster, "n2", n1=3.0)
    rings = [cluster.node(name).parts.ring for name in cluster.running()]
    assert cluster.run_until(lambda: all(ring.moving for ring in rings))
    asking = Counter[str]()

    def on_message(sender: str, _receiver: str, message: PeerMessage) -> bool:
        asking[sender] += isinstance(message, MerkleQuery)
        return not isinstance(message, MapMessage)  # so that it stays like this

    cluster.tap = on_message
    cluster.run_for(130)
    assert set(+asking) == {"n1"}


def test_a_node_without_strays_reads_nothing_to_find_out(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nearly every partition begins a range of its own, and each would take a scan."""
    cluster = SimulatedCluster(5, partitions=32)
    ask(cluster, *puts(cluster, *(f"k{number}" for number in range(40))))
    cluster.run_for(5)
    node = cluster.node("n1")
    monkeypatch.setattr(cluster.hosts["n1"].storage, "scan", None)
    node.parts.cleanup.on_new_ring()
    assert not node.parts.cleanup.is_clean
    node.parts.cleanup.on_tick(cluster.now)
    assert node.parts.cleanup.is_clean


def test_clients_are_told_to_ask_those_who_stay_first() -> None:
    """A node that leaves is busy with giving everything away."""
    cluster = SimulatedCluster(5, partitions=32)
    current = newest(cluster, "n1")
    cluster.node("n2").parts.consensus.request_topology(removal(current, ["n1"]).first_topology)
    assert cluster.run_until(lambda: bool(cluster.node("n2").parts.ring.moving))
    cluster.send("n2", ClientDescribe(1))
    told = cluster.await_reply(1)
    assert isinstance(told, Description)
    rows = PartitionMap.from_document(told.ring).owners
    before = [row for row in current.old.rows if "n1" in row]
    assert {row[-1] for row in rows if "n1" in row} == {"n1"}
    assert len([row for row in rows if "n1" in row]) == len(before)
    assert list(map(set, rows)) == list(map(set, current.old.rows))
