"""The contract of every path that moves a record between nodes: all of the record arrives.

Replicas compare only the digests of their objects, so no repair notices a missing idempotency log.
Without it, a retried write that was deleted can reappear.
"""

from collections.abc import Callable
from functools import cache
from typing import get_args

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.idempotency import decode_idempotency_log, encode_idempotency_log
from kvctl_node.causality.register import decode_proposal
from kvctl_node.config import ClusterConfig, LimitsConfig, NodeSpec, QuorumConfig
from kvctl_node.ports import Record
from kvctl_node.protocol import peer_messages as peer
from kvctl_node.protocol import register_messages as paxos
from kvctl_node.protocol import repair_messages as repairs
from kvctl_node.protocol.client_messages import PutKind
from tests.scenarios.frames import gets, puts, send_batch
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.repair.helpers import (
    MANUAL_REPAIR_ONLY,
    non_replica_for,
    position_of,
    repair,
    restart,
    store,
    version,
    watch,
    wipe,
)
from tests.simulation.options import SLOW_GOSSIP
from tests.support.simulated_disks import primary_records

RECORD_FIELDS = {"content", "copies", "entries", "put", "puts"}
SUMMARIES = {peer.GossipDigest, repairs.MerkleKeys, repairs.WitnessQuery}
CARRIERS = {
    kind for kind in get_args(peer.PeerMessage) if RECORD_FIELDS & set(kind.__struct_fields__)
} - SUMMARIES
"""The messages that can carry a record."""
UNUSED_ACTORS = [f"old{number}#1" for number in range(6)]


@cache
def full_record() -> Record:
    """Return a record with siblings, an expiry, a tombstone, a detached dot and a pinned retry."""
    config = ClusterConfig(nodes=(NodeSpec("origin"),), quorum=QuorumConfig(1, 1, 1), partitions=8)
    origin = SimulatedCluster(config=config)
    now_ms, (partition, _) = origin.wall_ms, position_of(origin, "k")
    seen = CausalContext(tuple((a, 1, now_ms) for a in UNUSED_ACTORS), (("gap#1", 3, now_ms),))
    for put in (
        origin.put_request("k", "expiring", client=7, expires_ms=now_ms + 10**9),
        origin.put_request("k", "retried", client=8, attempt=1),
        origin.put_request("k", None, client=9),
    ):
        record = origin.node("origin").parts.replica.mint(partition, put, seen, now_ms).record
    log = replace(decode_idempotency_log(record.recent), floor_ms=now_ms - 1000)
    return replace(record, recent=encode_idempotency_log(log))


class Transfer:
    """A cluster in which only the given kinds of message can carry a record."""

    def __init__(self, carriers: tuple[type, ...], merges: bool, **options) -> None:
        options = {"nodes": 2, "timing": SLOW_GOSSIP, "repair": MANUAL_REPAIR_ONLY} | options
        self.cluster = SimulatedCluster(partitions=8, **options)
        blocked = CARRIERS - set(carriers)
        self.cluster.tap = lambda sender, receiver, message: type(message) not in blocked
        self.targets: tuple[str, ...] = ()
        self._merges = merges

    def place(self, source: str = "n1", *targets: str) -> None:
        """Store the record on `source`, and expect it on `targets` (default: n2)."""
        cluster, record = self.cluster, full_record()
        replica = cluster.node(source).parts.replica
        replica.apply(*position_of(cluster, "k"), record.content, record.recent)
        self.targets = targets or ("n2",)
        for name in self.targets if self._merges else ():
            store(cluster, name, "k", version(b"concurrent", "other#1"))
        for host in cluster.hosts.values():
            host.storage.commit()

    def received(self) -> list[Record]:
        """Return the records of the targets that have heard of the record's versions."""
        position = position_of(self.cluster, "k")
        records = [self.cluster.hosts[name].storage.committed(*position) for name in self.targets]
        return [r for r in records if r and decode_object(r.content).context.covers("origin#1", 1)]


Route = Callable[[Transfer, SimulatedCluster], None]
ROUTES: dict[Route, tuple[tuple[type, ...], dict]] = {}
TWO_DCS = {"dc": "abb", "replicas": {"a": 1, "b": 2}}
EXCHANGE = (repairs.MerkleKeysReply, repairs.RepairKeys, repairs.RepairKeysReply)


def route(*carriers: type, **options) -> Callable[[Route], Route]:
    def register(function: Route) -> Route:
        ROUTES[function] = carriers, options
        return function

    return register


@route(peer.ReplicaPut)
def put(transfer, cluster):
    transfer.place()
    cluster.put("n1", "k", "v", kind=PutKind.BLIND)


@route(peer.ReplicaPuts)
def batched_put(transfer, cluster):
    transfer.place()
    send_batch(cluster, *puts(cluster, "a", "k", "b", "c", kind=PutKind.BLIND))


@route(peer.ReplicaPut)
def put_over_a_corrupt_record(transfer, cluster):
    transfer.place()
    cluster.corrupt_record("n2", b"k")
    cluster.put("n1", "k", "v", kind=PutKind.BLIND)


@route(peer.ReplicaPut, nodes=3, n=2, mode="sloppy")
def put_to_a_fallback(transfer, cluster):
    source, down = primary_records(cluster, "k")
    cluster.kill(down)
    transfer.place(source, non_replica_for(cluster, "k"))
    cluster.put(source, "k", "v", kind=PutKind.BLIND)


@route(peer.RelayedPut, **TWO_DCS)
def relayed_put(transfer, cluster):
    transfer.place("n1", "n2", "n3")
    cluster.put("n1", "k", "v", kind=PutKind.BLIND)


@route(peer.ReplicaGetReply)
def read_before_a_retry(transfer, cluster):
    transfer.place()
    cluster.put("n2", "k", "retried", client=8, sequence=2, attempt=2)


@route(peer.ReplicaGetReply, peer.ReplicaPut)
def read_repair_of_a_peer(transfer, cluster):
    transfer.place()
    cluster.get("n1", "k")


@route(peer.ReplicaGetReply)
def read_repair_of_the_coordinator(transfer, cluster):
    transfer.place()
    cluster.get("n2", "k")


@route(peer.ReplicaGetReply)
def read_repair_in_a_batch(transfer, cluster):
    transfer.place()
    send_batch(cluster, *gets(cluster, "a", "k", "b", "c"), via="n2")


def store_hint(cluster, target):
    handoff = cluster.node("n1").parts.handoff
    handoff.store_hints([target], *position_of(cluster, "k"), cluster.now, counted=True)


@route(repairs.HandoffPut)
def hint(transfer, cluster):
    transfer.place()
    store_hint(cluster, "n2")


@route(repairs.HandoffPut, **TWO_DCS)
def relayed_hint(transfer, cluster):
    transfer.place("n1", "n2", "n3")
    store_hint(cluster, "@b")


@route(repairs.HomeCopies, nodes=3, n=2)
def stray_cleanup(transfer, cluster):
    source = non_replica_for(cluster, "k")
    transfer.place(source, *primary_records(cluster, "k"))
    restart(cluster, source)


@route(*EXCHANGE)
def repair_from_the_source(transfer, cluster):
    transfer.place()
    repair(cluster, "n1", "n2")


@route(*EXCHANGE)
def repair_from_the_target(transfer, cluster):
    transfer.place()
    repair(cluster, "n2", "n1")


@route(*EXCHANGE)
def rebuild(transfer, cluster):
    wipe(cluster, "n2")
    transfer.place()


@route(*EXCHANGE, nodes=1, r=1, w=1)
def bootstrap(transfer, cluster):
    cluster.change_members("n1", add=[cluster.add_host("n2")])
    transfer.place()


@route(peer.ReplicaPut, limits=LimitsConfig(clock_entries=3))
def pruned_clock(transfer, cluster):
    first, second = primary_records(cluster, "k")
    transfer.place(first, second)
    stored = decode_object(full_record().content)
    known = CausalContext(tuple(e for e in stored.context.vector if e[0] in UNUSED_ACTORS))
    store(cluster, second, "k", version(b"older", "another#1", known))


@pytest.mark.parametrize("merges", [False, True], ids=["new key", "existing key"])
@pytest.mark.parametrize("move", ROUTES, ids=lambda move: move.__name__)
def test_whole_record_arrives(move: Route, merges: bool) -> None:
    carriers, options = ROUTES[move]
    transfer = Transfer(carriers, merges, **options)
    move(transfer, transfer.cluster)
    assert transfer.cluster.run_until(lambda: len(transfer.received()) == len(transfer.targets), 15)
    sent = decode_object(full_record().content)
    sent_log = decode_idempotency_log(full_record().recent)
    for record in transfer.received():
        stored, log = decode_object(record.content), decode_idempotency_log(record.recent)
        pruned = set(UNUSED_ACTORS if move is pruned_clock else ())
        assert stored.context.includes(sent.context.without(pruned))
        assert set(sent.siblings) <= set(stored.siblings)
        assert set(sent_log.applied) <= set(log.applied)
        assert log.floor_ms == sent_log.floor_ms


@pytest.mark.parametrize("conflicts_only", [False, True])
def test_whole_record_reaches_the_coordinator_of_a_scan(conflicts_only: bool) -> None:
    transfer = Transfer((), merges=False)
    transfer.place()
    cluster, record = transfer.cluster, full_record()
    pages = watch(cluster, peer.ReplicaScanReply)
    cluster.scan("n2", conflicts_only=conflicts_only)
    entry = peer.ScanEntry(*position_of(cluster, "k"), record.content, record.recent)
    assert entry in pages[0][2].entries


@pytest.mark.parametrize("keys", ["k", "akbc"], ids=["single", "batched"])
def test_whole_record_reaches_the_coordinator_of_an_overwrite(keys: str) -> None:
    transfer = Transfer((), merges=False)
    transfer.place()
    cluster, record = transfer.cluster, full_record()
    reports = watch(cluster, peer.ReplicaPutReport)
    send_batch(cluster, *puts(cluster, *keys), via="n2")
    assert (reports[0][2].content, reports[0][2].recent) == (record.content, record.recent)


def test_whole_proposal_is_accepted_and_recovered() -> None:
    cluster = PaxosCluster()
    cluster.run_for(2)
    cluster.write_without("n1", "v", "n3", expires_ms=cluster.wall_ms + 10**9)
    chosen = primary_records(cluster, "k")["n1"]
    assert primary_records(cluster, "k") == {"n1": chosen, "n2": chosen, "n3": None}
    cluster.read_without("n3", "n1")
    recovered = decode_proposal(primary_records(cluster, "k")["n3"])
    assert recovered == replace(decode_proposal(chosen), ballot=recovered.ballot)


def test_contract_covers_every_carrier_and_every_field() -> None:
    tested = {peer.ReplicaScanReply, peer.ReplicaPutReport}
    tested |= {paxos.KeyAccept, paxos.KeyPromise, paxos.KeyState}
    assert tested.union(*(carriers for carriers, _ in ROUTES.values())) == CARRIERS
    local_fields = {"digest", "my_actor", "hints"}
    assert set(Record.__struct_fields__) - local_fields == {"content", "recent"}
