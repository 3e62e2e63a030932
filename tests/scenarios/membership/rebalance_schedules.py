"""Scripted rebalance schedules that random simulation rarely hits, each exposing one mutant.

All topology messages are dropped and topologies are delivered to nodes explicitly, so a schedule
controls which topology each node has active. Most schedules move the token range of one key from
replicas `a b c` to `a b d`, and end by checking that an acknowledged write is still readable.
"""

from collections.abc import Callable, Collection

from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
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
from tests.scenarios.responses import context_token, values
from tests.simulation.options import TIMING
from tests.unit.node.topology.cluster_maps import plan_removal

KEY = "k"
Schedule = Callable[[], None]


class RangeMove:
    """A five-node cluster and the three topologies that move one token range."""

    def __init__(self, *, mode: str = "strict") -> None:
        repair = RepairConfig(compare_interval_ms=0, recheck_pause_ms=500)
        self.cluster = SimulatedCluster(
            5, partitions=8, mode=mode, timing=TIMING, repair=repair, latency_s=(0.001, 0.001)
        )
        self.lost: Callable[[str, str, PeerMessage], bool] = lambda *_: False
        """A predicate that selects messages to drop, in addition to topology messages."""
        self.drop_hints = True
        self.dropped_topology_messages: tuple[type, ...] = MapMessage.__args__
        self.cluster.tap = self._should_deliver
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

    def _should_deliver(self, sender: str, receiver: str, message: PeerMessage) -> bool:
        if isinstance(message, self.dropped_topology_messages) or self.lost(
            sender, receiver, message
        ):
            return False
        return not (self.drop_hints and isinstance(message, HandoffPut))

    def plan(self, pending: ClusterMap) -> None:
        """Use the change that begins with `pending` as the move."""
        self.pending = pending
        self.switched = switch_reads(pending)
        self.stable = finish_change(self.switched)

    def activate(self, cluster_map: ClusterMap, *names: str) -> None:
        """Activate the topology on the named nodes, or on all running nodes."""
        for name in names or tuple(self.cluster.running()):
            news = PeerFrame("n1" if name != "n1" else "n2", 1, [MapNews(cluster_map.document)])
            self.cluster.arrive(name, news)
        self.cluster.run_for(0.01)

    def drop_messages(self, kinds: type | tuple[type, ...], *, to: Collection[str]) -> None:
        """Drop messages of these types that are addressed to the nodes in `to`."""
        self.lost = lambda _, receiver, message: receiver in to and isinstance(message, kinds)

    def put(self, via: str, value: str = "v", *, missing: Collection[str] = ()) -> ClientReply:
        """Put a value while dropping the replica writes to the nodes in `missing`."""
        self.drop_messages(ReplicaPut, to=missing)
        return self.cluster.put(via, KEY, value, kind=PutKind.BLIND, timeout_s=0.6)

    def is_caught_up(self, name: str) -> bool:
        """Return True if the node reports that it has bootstrapped all of its pending ranges."""
        return self.cluster.node(name).parts.consensus.status().whole

    def bootstrap(self, name: str, *, excluding: Collection[str] = ()) -> None:
        """Wait until the node has bootstrapped, blocking its exchanges with the excluded nodes."""
        self.drop_messages((MerkleQuery, RepairKeys), to=excluding)
        assert self.cluster.run_until(lambda: self.is_caught_up(name), 20)

    def assert_readable(self, via: str, other: str) -> None:
        """Assert that a read from only these two nodes returns the acknowledged value or fails."""
        self.lost = lambda *_: False
        self.cluster.isolate([via, other])
        read = self.cluster.get(via, KEY, r=2)
        self.cluster.heal()
        if isinstance(read, GetDone):
            assert values(read) == ["v"], "the read missed an acknowledged write"

    def assert_stray_removed(self, name: str, *, within_s: float = 20) -> None:
        """Assert that the node, which is not a replica of the key, removes its record in time."""
        self.drop_hints, self.lost = False, lambda *_: False
        storage = self.cluster.hosts[name].storage
        assert self.cluster.run_until(
            lambda: storage.committed(self.partition, KEY.encode()) is None, within_s
        ), "the stray record was never removed"


def reads_use_old_replicas_during_bootstrap() -> None:
    """Read while b lacks the write and d has no data yet."""
    move = RangeMove()
    assert isinstance(move.put(move.a, missing=[move.b]), PutDone)
    move.activate(move.pending)
    move.drop_messages((MerkleQuery, RepairKeys), to=move.cluster.hosts)
    move.cluster.isolate([move.b, move.d, move.c])
    read = move.cluster.get(move.b, KEY, r=2)
    assert isinstance(read, GetDone)
    assert values(read) == ["v"]


def pending_replica_reaches_only_stale_replica() -> None:
    """Let d exchange only with b, which lacks the write."""
    move = RangeMove()
    assert isinstance(move.put(move.a, missing=[move.b]), PutDone)
    move.activate(move.pending)
    move.drop_messages((MerkleQuery, RepairKeys), to=[move.a, move.c])
    move.cluster.run_until(lambda: move.is_caught_up(move.d), 5)
    if not move.is_caught_up(move.d):
        move.bootstrap(move.d)
    move.activate(move.switched)
    move.assert_readable(move.b, move.d)


def pending_replica_exchanged_before_the_move() -> None:
    """Let d finish exchanges before the move, when they do not cover the moving range."""
    move = RangeMove()
    assert isinstance(move.put(move.a, missing=[move.b]), PutDone)
    anti_entropy = move.cluster.node(move.d).parts.anti_entropy
    for peer in (move.a, move.b, move.c):
        anti_entropy.start_manual_exchange(peer, ExchangeMode.REPAIR, move.cluster.now)
    move.cluster.run_for(1)
    move.drop_messages((MerkleQuery, RepairKeys), to=move.cluster.hosts)
    move.activate(move.pending)
    if not move.is_caught_up(move.d):
        move.bootstrap(move.d)
    move.activate(move.switched)
    move.assert_readable(move.b, move.d)


def put_in_flight_when_move_begins() -> None:
    """Store a put only on b, and replicate it to c after d has bootstrapped from c."""
    move = RangeMove()
    move.drop_messages((ReplicaPut, ReplicaPutAck), to=move.cluster.hosts)
    request = move.cluster.put_request(KEY, "v", timeout_s=0.35)
    move.cluster.send(move.b, request)
    move.cluster.run_for(0.01)
    move.activate(move.pending, move.a, move.c, move.d, move.e)
    move.lost = lambda sender, receiver, message: (
        move.b in (sender, receiver) or isinstance(message, ReplicaPut)
    )
    assert move.cluster.run_until(lambda: move.is_caught_up(move.d), 0.3)
    move.drop_messages(ReplicaPut, to=[move.a, move.d])
    move.activate(move.pending, move.b)
    done = move.cluster.await_reply(request.id)
    move.activate(move.switched)
    if isinstance(done, PutDone):
        move.assert_readable(move.a, move.d)


def put_in_flight_when_coordinator_loses_range() -> None:
    """Switch reads while only c has stored the put."""
    move = RangeMove()
    move.activate(move.pending)
    move.bootstrap(move.d)
    _supersede_in_flight_put(move, move.c, then=move.switched)


def put_in_flight_on_fallback_when_replicas_change() -> None:
    """Begin the move while only the fallback e has stored the put and c is reachable again."""
    move = RangeMove(mode="sloppy")
    move.cluster.isolate([move.c])
    assert move.cluster.run_until(lambda: not move.cluster.can_reach(move.e, move.c), 5)
    _supersede_in_flight_put(move, move.e, then=move.pending)
    move.assert_stray_removed(move.e)


def put_in_flight_after_stray_cleanup() -> None:
    """Let c skip to the final topology and drop its record before the replicas respond."""
    move = RangeMove()
    move.activate(move.pending)
    move.bootstrap(move.d)
    parts = move.cluster.node(move.c).parts

    def clean_up_first(_: str, receiver: str, message: PeerMessage) -> bool:
        if receiver == move.c and isinstance(message, ReplicaGetReply):
            parts.replica.drop(move.partition, KEY.encode())
            # End the cleanup scan.
            parts.stray_cleanup._cursor, parts.stray_cleanup._in_flight = None, {}
            parts.stray_cleanup._runner.start(parts.stray_cleanup._run())
        return isinstance(message, HomeCopies)

    move.drop_messages(ReplicaPut, to=move.cluster.hosts)
    request = move.cluster.put_request(KEY, "v", kind=PutKind.BLIND)
    move.cluster.send(move.c, request)
    move.cluster.run_for(0.01)
    move.lost = clean_up_first
    move.activate(move.stable)
    assert isinstance(move.cluster.await_reply(request.id), PutDone)
    move.assert_stray_removed(move.c)


def _supersede_in_flight_put(move: RangeMove, via: str, *, then: ClusterMap) -> None:
    """Check that a later put supersedes a put that was read while still in flight.

    The topology `then` is activated between the read and the later put.
    """
    move.drop_messages(ReplicaPut, to=move.cluster.hosts)
    request = move.cluster.put_request(KEY, "v", kind=PutKind.BLIND)
    move.cluster.send(via, request)
    move.cluster.run_for(0.01)
    seen = context_token(move.cluster, KEY, move.cluster.get(via, KEY, r=1))
    move.cluster.run_for(0.01)  # Read repair messages are dropped as well.
    move.lost = lambda *_: False
    move.cluster.heal()
    assert move.cluster.run_until(lambda: move.cluster.can_reach(via, move.c) or via == move.c, 1)
    move.activate(then)
    assert isinstance(move.cluster.await_reply(request.id), PutDone)
    done = move.cluster.put(move.a, KEY, "w", kind=PutKind.CONTEXT, context=seen)
    assert isinstance(done, PutDone)
    assert values(move.cluster.get(move.a, KEY, r=2)) == ["w"], "one put was stored as two"


def write_acknowledged_only_by_old_replicas() -> None:
    """Write to b and c, which are two of the old replicas but only one of the new ones."""
    move = RangeMove()
    move.activate(move.pending)
    move.bootstrap(move.d)
    done = move.put(move.b, missing=[move.a, move.d])
    move.activate(move.switched)
    if isinstance(done, PutDone):
        move.assert_readable(move.a, move.d)


def old_replica_misses_the_move() -> None:
    """Keep b on the first topology and let it write to c, which is not a replica anymore."""
    move = RangeMove()
    others = (move.a, move.c, move.d, move.e)
    move.activate(move.pending, *others)
    move.bootstrap(move.d, excluding=[move.b])
    move.activate(move.switched, *others)
    move.activate(move.stable, *others)
    done = move.put(move.b, missing=[move.a])
    if isinstance(done, PutDone):
        move.assert_readable(move.a, move.d)


def former_replica_holds_stray_record() -> None:
    """Check that c removes its stray record, which is never read and blocks tombstone GC."""
    move = RangeMove()
    assert isinstance(move.put(move.a), PutDone)
    move.activate(move.pending)
    move.bootstrap(move.d)
    move.activate(move.switched)
    move.activate(move.stable)
    move.assert_stray_removed(move.c, within_s=1)


def hint_target_loses_range() -> None:
    """Deliver the fallback's hint for c after reads have switched, while a lacks the write."""
    move = RangeMove(mode="sloppy")
    move.cluster.isolate([move.c])
    move.cluster.run_for(2)
    done = move.put(move.b, missing=[move.a])
    assert isinstance(done, PutDone)
    [holder] = done.hinted
    move.cluster.heal()
    move.activate(move.pending)
    move.bootstrap(move.d, excluding=[move.a, move.b])
    move.activate(move.switched)
    move.drop_hints = False
    move.lost = lambda sender, _, message: (
        isinstance(message, MerkleQuery | RepairKeys) or sender == move.b
    )
    hints = move.cluster.hosts[holder].storage.hints
    assert move.cluster.run_until(
        lambda: all(targets == {move.b} for targets in hints.by_key().values()), 20
    )
    move.activate(move.stable)
    for failed in (move.c, move.b):
        move.cluster.kill(failed)
    holders = [
        name
        for name in move.cluster.running()
        if move.cluster.hosts[name].storage.committed(move.partition, KEY.encode())
    ]
    assert holders, "losing one disk loses the write"


def replica_set_shrinks() -> None:
    """Shrink the replica set to a and b, and check that a receives the write that it missed."""
    move = RangeMove()
    assert isinstance(move.put(move.b, missing=[move.a]), PutDone)
    smaller = ReplicaPlacement(2, 2, tuple(row[:2] for row in move.founding.old.rows))
    move.plan(begin_change(move.founding, Goal.from_nodes(move.founding.members, smaller)))
    move.activate(move.pending)
    move.lost = lambda *_: False
    at_a, at_b = move.a, move.b
    assert move.cluster.run_until(lambda: move.is_caught_up(at_a) and move.is_caught_up(at_b), 20)
    record = move.cluster.hosts[move.a].storage.committed(move.partition, KEY.encode())
    assert record, "a remaining replica lacks an acknowledged write"


def joining_node_is_only_possible_fallback() -> None:
    """Write while c, d and e are unreachable and a misses the write.

    The joining node must not count as a fallback, because its join can still be rolled back.
    """
    move = RangeMove(mode="sloppy")
    cluster, founding = move.cluster, move.founding
    new = cluster.add_host("n6")
    entry = RingNode("n6", new.uuid)
    rows = list(founding.old.rows)
    other = next(index for index in range(len(rows)) if index != move.partition)
    rows[other] = (*rows[other][:2], "n6")
    goal = Goal.from_nodes([*founding.members, entry], replace(founding.old, rows=tuple(rows)))
    move.plan(begin_change(founding, goal, [entry]))
    move.dropped_topology_messages = (MapPrepare, MapAccept)
    move.activate(move.pending)
    assert cluster.run_until(lambda: cluster.can_reach(move.b, "n6"), 20)
    cluster.isolate([move.c, move.d, move.e])
    cluster.run_for(2)
    done = move.put(move.b, missing=[move.a])
    assert not isinstance(done, PutDone), "rolling back the join would lose a counted replica"


def leaving_node_has_hint_for_down_node() -> None:
    """Check that a decommission does not wait for a hint's target to return."""
    move = RangeMove()
    move.plan(plan_removal(move.founding, [move.a]).first_topology)
    assert isinstance(move.put(move.a, missing=[move.b]), PutDone)
    assert move.cluster.run_until(
        lambda: move.cluster.hosts[move.a].storage.hints.by_key() != {}, 5
    )
    move.cluster.kill(move.b)
    move.activate(move.pending)
    move.activate(move.switched)
    move.drop_hints, move.lost = False, lambda *_: False
    leaver = move.cluster.node(move.a).parts.consensus
    assert move.cluster.run_until(lambda: leaver.status().drained, 20), (
        "the leaving node never drained"
    )
