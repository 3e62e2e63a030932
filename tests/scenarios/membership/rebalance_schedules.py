"""Scripted rebalance schedules that random simulation rarely hits, each exposing one mutant.

All topology messages are dropped and topologies are delivered to nodes explicitly, so a schedule
controls which topology each node has active. Most schedules move the token range of one key from
replicas `a b c` to `a b d`, and end by checking that an acknowledged write is still readable.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from msgspec.structs import replace

from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.config import RepairConfig
from kvctl_node.protocol.client_messages import ClientReply, GetDone, PutDone, PutKind
from kvctl_node.protocol.consensus_messages import MapAccept, MapMessage, MapNews, MapPrepare
from kvctl_node.protocol.peer_messages import (
    PeerFrame,
    PeerMessage,
    ReplicaGetReply,
    ReplicaPut,
    ReplicaPutAck,
)
from kvctl_node.protocol.repair_messages import HandoffPut, HomeCopies, MerkleQuery, RepairKeys
from kvctl_node.replication.anti_entropy.exchange_plan import ExchangeMode
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.topology.cluster_map import ClusterMap, Goal
from kvctl_node.topology.placement import ReplicaPlacement
from kvctl_node.topology.transitions import begin_change, finish_change, switch_reads
from tests.scenarios.responses import token_of, values
from tests.simulation.options import TIMING
from tests.unit.node.topology.cluster_maps import removal

KEY = "k"
Schedule = Callable[[], None]


class Stage:
    """A five-node cluster and the three topologies that move one token range."""

    def __init__(self, *, mode: str = "strict") -> None:
        repair = RepairConfig(compare_interval_ms=0, recheck_pause_ms=500)
        self.cluster = SimulatedCluster(
            5, partitions=8, mode=mode, timing=TIMING, repair=repair, latency_s=(0.001, 0.001)
        )
        self.lost: Callable[[str, str, PeerMessage], bool] = lambda *_: False
        """A predicate that selects messages to drop, in addition to topology messages."""
        self.hints_get_lost = True
        self.lost_about_maps: tuple[type, ...] = MapMessage.__args__
        self.cluster.tap = self._passes
        founding = self.cluster.node("n1").parts.consensus.topology_log.newest
        self.partition = self.cluster.ring.partition_of(KEY.encode())
        row = founding.old.rows[self.partition]
        self.a, self.b, self.c = row
        # The first fallback, e, gains no range.
        self.e, self.d = self.cluster.ring.preference_list(self.partition).fallbacks
        self.founding = founding
        rows = list(founding.old.rows)
        rows[self.partition] = (self.a, self.b, self.d)
        moved = replace(founding.old, rows=tuple(rows))
        self.plan(begin_change(founding, Goal.from_nodes(founding.members, moved)))

    def _passes(self, sender: str, receiver: str, message: PeerMessage) -> bool:
        if isinstance(message, self.lost_about_maps) or self.lost(sender, receiver, message):
            return False
        return not (self.hints_get_lost and isinstance(message, HandoffPut))

    def plan(self, pending: ClusterMap) -> None:
        """Use the change that begins with `pending` as the move."""
        self.pending = pending
        self.switched = switch_reads(pending)
        self.stable = finish_change(self.switched)

    def learn(self, cluster_map: ClusterMap, *names: str) -> None:
        """Activate the topology on the named nodes, or on all running nodes."""
        for name in names or tuple(self.cluster.running()):
            news = PeerFrame("n1" if name != "n1" else "n2", 1, [MapNews(cluster_map.document)])
            self.cluster.arrive(name, news)
        self.cluster.run_for(0.01)

    def lose(self, kinds: type | tuple[type, ...], *, to: Collection[str]) -> None:
        """Drop messages of these types that are addressed to the nodes in `to`."""
        self.lost = lambda _, receiver, message: receiver in to and isinstance(message, kinds)

    def put(self, via: str, value: str = "v", *, missing: Collection[str] = ()) -> ClientReply:
        """Put a value while dropping the replica writes to the nodes in `missing`."""
        self.lose(ReplicaPut, to=missing)
        return self.cluster.put(via, KEY, value, kind=PutKind.BLIND, timeout_s=0.6)

    def is_whole(self, name: str) -> bool:
        """Return True if the node reports that it has bootstrapped all of its pending ranges."""
        return self.cluster.node(name).parts.consensus.status().whole

    def compare(self, name: str, *, but: Collection[str] = ()) -> None:
        """Wait until the node has bootstrapped, blocking its exchanges with the excluded nodes."""
        self.lose((MerkleQuery, RepairKeys), to=but)
        assert self.cluster.run_until(lambda: self.is_whole(name), 20)

    def must_read(self, via: str, other: str) -> None:
        """Assert that a read from only these two nodes returns the acknowledged value or fails."""
        self.lost = lambda *_: False
        self.cluster.isolate([via, other])
        read = self.cluster.get(via, KEY, r=2)
        self.cluster.heal()
        if isinstance(read, GetDone):
            assert values(read) == ["v"], "the read missed an acknowledged write"

    def must_lose_its_copy(self, name: str, *, within_s: float = 20) -> None:
        """Assert that the node, which is not a replica of the key, removes its record in time."""
        self.hints_get_lost, self.lost = False, lambda *_: False
        storage = self.cluster.hosts[name].storage
        assert self.cluster.run_until(
            lambda: storage.committed(self.partition, KEY.encode()) is None, within_s
        ), "the stray record was never removed"


def reads_stay_with_the_old_owners_while_the_new_one_is_filled() -> None:
    """Read while b lacks the write and d has no data yet."""
    move = Stage()
    assert isinstance(move.put(move.a, missing=[move.b]), PutDone)
    move.learn(move.pending)
    move.lose((MerkleQuery, RepairKeys), to=move.cluster.hosts)
    move.cluster.isolate([move.b, move.d, move.c])
    read = move.cluster.get(move.b, KEY, r=2)
    assert isinstance(read, GetDone)
    assert values(read) == ["v"]


def a_gainer_meets_the_one_owner_who_lacks_the_write() -> None:
    """Let d exchange only with b, which lacks the write."""
    move = Stage()
    assert isinstance(move.put(move.a, missing=[move.b]), PutDone)
    move.learn(move.pending)
    move.lose((MerkleQuery, RepairKeys), to=[move.a, move.c])
    move.cluster.run_until(lambda: move.is_whole(move.d), 5)
    if not move.is_whole(move.d):
        move.compare(move.d)
    move.learn(move.switched)
    move.must_read(move.b, move.d)


def a_gainer_was_compared_before_it_gained() -> None:
    """Let d finish exchanges before the move, when they do not cover the moving range."""
    move = Stage()
    assert isinstance(move.put(move.a, missing=[move.b]), PutDone)
    anti_entropy = move.cluster.node(move.d).parts.anti_entropy
    for peer in (move.a, move.b, move.c):
        anti_entropy.start_manual_exchange(peer, ExchangeMode.REPAIR, move.cluster.now)
    move.cluster.run_for(1)
    move.lose((MerkleQuery, RepairKeys), to=move.cluster.hosts)
    move.learn(move.pending)
    if not move.is_whole(move.d):
        move.compare(move.d)
    move.learn(move.switched)
    move.must_read(move.b, move.d)


def a_put_is_under_way_when_the_partition_begins_to_move() -> None:
    """Store a put only on b, and replicate it to c after d has bootstrapped from c."""
    move = Stage()
    move.lose((ReplicaPut, ReplicaPutAck), to=move.cluster.hosts)
    request = move.cluster.put_request(KEY, "v", timeout_s=0.35)
    move.cluster.send(move.b, request)
    move.cluster.run_for(0.01)
    move.learn(move.pending, move.a, move.c, move.d, move.e)
    move.lost = lambda sender, receiver, message: (
        move.b in (sender, receiver) or isinstance(message, ReplicaPut)
    )
    assert move.cluster.run_until(lambda: move.is_whole(move.d), 0.3)
    move.lose(ReplicaPut, to=[move.a, move.d])
    move.learn(move.pending, move.b)
    done = move.cluster.await_reply(request.id)
    move.learn(move.switched)
    if isinstance(done, PutDone):
        move.must_read(move.a, move.d)


def a_put_is_under_way_when_its_coordinator_gives_the_partition_away() -> None:
    """Switch reads while only c has stored the put."""
    move = Stage()
    move.learn(move.pending)
    move.compare(move.d)
    _supersede_what_is_under_way(move, move.c, then=move.switched)


def a_put_is_under_way_at_a_stand_in_when_owners_change() -> None:
    """Begin the move while only the fallback e has stored the put and c is reachable again."""
    move = Stage(mode="sloppy")
    move.cluster.isolate([move.c])
    assert move.cluster.run_until(lambda: not move.cluster.can_reach(move.e, move.c), 5)
    _supersede_what_is_under_way(move, move.e, then=move.pending)
    move.must_lose_its_copy(move.e)


def a_put_is_under_way_when_its_copy_has_been_brought_home() -> None:
    """Let c skip to the final topology and drop its record before the replicas respond."""
    move = Stage()
    move.learn(move.pending)
    move.compare(move.d)
    parts = move.cluster.node(move.c).parts

    def clean_up_first(_: str, receiver: str, message: PeerMessage) -> bool:
        if receiver == move.c and isinstance(message, ReplicaGetReply):
            parts.replica.drop(move.partition, KEY.encode())
            parts.cleanup._cursor, parts.cleanup._in_flight = None, {}  # End the cleanup scan.
            parts.cleanup._runner.start(parts.cleanup._run())
        return isinstance(message, HomeCopies)

    move.lose(ReplicaPut, to=move.cluster.hosts)
    request = move.cluster.put_request(KEY, "v", kind=PutKind.BLIND)
    move.cluster.send(move.c, request)
    move.cluster.run_for(0.01)
    move.lost = clean_up_first
    move.learn(move.stable)
    assert isinstance(move.cluster.await_reply(request.id), PutDone)
    move.must_lose_its_copy(move.c)


def _supersede_what_is_under_way(stage: Stage, via: str, *, then: ClusterMap) -> None:
    """Read an in-flight put, activate `then`, and check that a later put supersedes the first."""
    stage.lose(ReplicaPut, to=stage.cluster.hosts)
    request = stage.cluster.put_request(KEY, "v", kind=PutKind.BLIND)
    stage.cluster.send(via, request)
    stage.cluster.run_for(0.01)
    seen = token_of(stage.cluster, KEY, stage.cluster.get(via, KEY, r=1))
    stage.cluster.run_for(0.01)  # Read repair messages are dropped as well.
    stage.lost = lambda *_: False
    stage.cluster.heal()
    assert stage.cluster.run_until(
        lambda: stage.cluster.can_reach(via, stage.c) or via == stage.c, 1
    )
    stage.learn(then)
    assert isinstance(stage.cluster.await_reply(request.id), PutDone)
    done = stage.cluster.put(stage.a, KEY, "w", kind=PutKind.CONTEXT, context=seen)
    assert isinstance(done, PutDone)
    assert values(stage.cluster.get(stage.a, KEY, r=2)) == ["w"], "one put was stored as two"


def a_write_is_acknowledged_by_old_owners_only() -> None:
    """Write to b and c, which are two of the old replicas but only one of the new ones."""
    move = Stage()
    move.learn(move.pending)
    move.compare(move.d)
    done = move.put(move.b, missing=[move.a, move.d])
    move.learn(move.switched)
    if isinstance(done, PutDone):
        move.must_read(move.a, move.d)


def an_old_owner_sleeps_through_the_move() -> None:
    """Keep b on the first topology and let it write to c, which is not a replica anymore."""
    move = Stage()
    others = (move.a, move.c, move.d, move.e)
    move.learn(move.pending, *others)
    move.compare(move.d, but=[move.b])
    move.learn(move.switched, *others)
    move.learn(move.stable, *others)
    done = move.put(move.b, missing=[move.a])
    if isinstance(done, PutDone):
        move.must_read(move.a, move.d)


def former_owners_are_left_with_their_copies() -> None:
    """Check that c removes its stray record, which is never read and blocks tombstone GC."""
    move = Stage()
    assert isinstance(move.put(move.a), PutDone)
    move.learn(move.pending)
    move.compare(move.d)
    move.learn(move.switched)
    move.learn(move.stable)
    move.must_lose_its_copy(move.c, within_s=1)


def a_hint_is_for_somebody_who_gives_the_partition_away() -> None:
    """Deliver the fallback's hint for c after reads have switched, while a lacks the write."""
    move = Stage(mode="sloppy")
    move.cluster.isolate([move.c])
    move.cluster.run_for(2)
    done = move.put(move.b, missing=[move.a])
    assert isinstance(done, PutDone)
    [holder] = done.hinted
    move.cluster.heal()
    move.learn(move.pending)
    move.compare(move.d, but=[move.a, move.b])
    move.learn(move.switched)
    move.hints_get_lost = False
    move.lost = lambda sender, _, message: (
        isinstance(message, MerkleQuery | RepairKeys) or sender == move.b
    )
    hints = move.cluster.hosts[holder].storage.hints
    assert move.cluster.run_until(
        lambda: all(targets == {move.b} for targets in hints.by_key().values()), 20
    )
    move.learn(move.stable)
    for failed in (move.c, move.b):
        move.cluster.kill(failed)
    holders = [
        name
        for name in move.cluster.running()
        if move.cluster.hosts[name].storage.committed(move.partition, KEY.encode())
    ]
    assert holders, "losing one disk loses the write"


def a_row_becomes_thinner() -> None:
    """Shrink the replica set to a and b, and check that a receives the write that it missed."""
    move = Stage()
    assert isinstance(move.put(move.b, missing=[move.a]), PutDone)
    smaller = ReplicaPlacement(2, 2, tuple(row[:2] for row in move.founding.old.rows))
    move.plan(begin_change(move.founding, Goal.from_nodes(move.founding.members, smaller)))
    move.learn(move.pending)
    move.lost = lambda *_: False
    at_a, at_b = move.a, move.b
    assert move.cluster.run_until(lambda: move.is_whole(at_a) and move.is_whole(at_b), 20)
    record = move.cluster.hosts[move.a].storage.committed(move.partition, KEY.encode())
    assert record, "a remaining replica lacks an acknowledged write"


def a_joiner_is_the_only_one_who_could_stand_in() -> None:
    """Write while c, d and e are unreachable and a misses the write.

    The joining node must not count as a fallback, because its join can still be rolled back.
    """
    move = Stage(mode="sloppy")
    cluster, founding = move.cluster, move.founding
    new = cluster.add_host("n6")
    entry = RingNode("n6", new.uuid)
    rows = list(founding.old.rows)
    other = next(index for index in range(len(rows)) if index != move.partition)
    rows[other] = (*rows[other][:2], "n6")
    goal = Goal.from_nodes([*founding.members, entry], replace(founding.old, rows=tuple(rows)))
    move.plan(begin_change(founding, goal, [entry]))
    move.lost_about_maps = (MapPrepare, MapAccept)
    move.learn(move.pending)
    assert cluster.run_until(lambda: cluster.can_reach(move.b, "n6"), 20)
    cluster.isolate([move.c, move.d, move.e])
    cluster.run_for(2)
    done = move.put(move.b, missing=[move.a])
    assert not isinstance(done, PutDone), "rolling back the join would lose a counted replica"


def a_leaver_keeps_a_hint_for_somebody_who_is_away() -> None:
    """Check that a decommission does not wait for a hint's target to return."""
    move = Stage()
    move.plan(removal(move.founding, [move.a]).first_topology)
    assert isinstance(move.put(move.a, missing=[move.b]), PutDone)
    assert move.cluster.run_until(
        lambda: move.cluster.hosts[move.a].storage.hints.by_key() != {}, 5
    )
    move.cluster.kill(move.b)
    move.learn(move.pending)
    move.learn(move.switched)
    move.hints_get_lost, move.lost = False, lambda *_: False
    leaver = move.cluster.node(move.a).parts.consensus
    assert move.cluster.run_until(lambda: leaver.status().drained, 20), (
        "the leaving node never drained"
    )
