"""Schedules of moving partitions that chance seldom meets, each led to where one mistake shows.

The maps are handed to the nodes one by one, since nothing else about maps gets through: so a test
decides who acts by which. Every schedule moves the partition of one key from `a b c` to `a b d`,
and ends by reading what was acknowledged, or by finding nobody to read it from.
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
    """Five nodes, and the three maps of one move."""

    def __init__(self, *, mode: str = "strict") -> None:
        repair = RepairConfig(compare_interval_ms=0, recheck_pause_ms=500)
        self.cluster = SimulatedCluster(
            5, partitions=8, mode=mode, timing=TIMING, repair=repair, latency_s=(0.001, 0.001)
        )
        self.lost: Callable[[str, str, PeerMessage], bool] = lambda *_: False
        """Which messages get lost, besides those about maps."""
        self.hints_get_lost = True
        self.lost_about_maps: tuple[type, ...] = MapMessage.__args__
        self.cluster.tap = self._passes
        founding = self.cluster.node("n1").parts.consensus.topology_log.newest
        self.partition = self.cluster.ring.partition_of(KEY.encode())
        row = founding.old.rows[self.partition]
        self.a, self.b, self.c = row
        # The first to stand in gains nothing.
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
        """Make this the move."""
        self.pending = pending
        self.switched = switch_reads(pending)
        self.stable = finish_change(self.switched)

    def learn(self, cluster_map: ClusterMap, *names: str) -> None:
        """These nodes (or all) act by this map from now on."""
        for name in names or tuple(self.cluster.running()):
            news = PeerFrame("n1" if name != "n1" else "n2", 1, [MapNews(cluster_map.document)])
            self.cluster.arrive(name, news)
        self.cluster.run_for(0.01)

    def lose(self, kinds: type | tuple[type, ...], *, to: Collection[str]) -> None:
        """Messages of these kinds never reach these nodes."""
        self.lost = lambda _, receiver, message: receiver in to and isinstance(message, kinds)

    def put(self, via: str, value: str = "v", *, missing: Collection[str] = ()) -> ClientReply:
        """Put, while these nodes hear of no write."""
        self.lose(ReplicaPut, to=missing)
        return self.cluster.put(via, KEY, value, kind=PutKind.BLIND, timeout_s=0.6)

    def is_whole(self, name: str) -> bool:
        """Whether a node says that it has all it gains."""
        return self.cluster.node(name).parts.consensus.status().whole

    def compare(self, name: str, *, but: Collection[str] = ()) -> None:
        """Let a gainer compare itself with all but these, and wait until it is whole."""
        self.lose((MerkleQuery, RepairKeys), to=but)
        assert self.cluster.run_until(lambda: self.is_whole(name), 20)

    def must_read(self, via: str, other: str) -> None:
        """These two alone answer with what was acknowledged, or not at all."""
        self.lost = lambda *_: False
        self.cluster.isolate([via, other])
        read = self.cluster.get(via, KEY, r=2)
        self.cluster.heal()
        if isinstance(read, GetDone):
            assert values(read) == ["v"], "an acknowledged write is missed"

    def must_lose_its_copy(self, name: str, *, within_s: float = 20) -> None:
        """This node owns nothing of it any more."""
        self.hints_get_lost, self.lost = False, lambda *_: False
        storage = self.cluster.hosts[name].storage
        assert self.cluster.run_until(
            lambda: storage.committed(self.partition, KEY.encode()) is None, within_s
        ), "a stray copy stays for ever"


def reads_stay_with_the_old_owners_while_the_new_one_is_filled() -> None:
    """b has not heard of the write, and d has nothing yet."""
    stage = Stage()
    assert isinstance(stage.put(stage.a, missing=[stage.b]), PutDone)
    stage.learn(stage.pending)
    stage.lose((MerkleQuery, RepairKeys), to=stage.cluster.hosts)
    stage.cluster.isolate([stage.b, stage.d, stage.c])
    read = stage.cluster.get(stage.b, KEY, r=2)
    assert isinstance(read, GetDone)
    assert values(read) == ["v"]


def a_gainer_meets_the_one_owner_who_lacks_the_write() -> None:
    """d can compare itself with b only, who has not heard of it."""
    stage = Stage()
    assert isinstance(stage.put(stage.a, missing=[stage.b]), PutDone)
    stage.learn(stage.pending)
    stage.lose((MerkleQuery, RepairKeys), to=[stage.a, stage.c])
    stage.cluster.run_until(lambda: stage.is_whole(stage.d), 5)
    if not stage.is_whole(stage.d):
        stage.compare(stage.d)
    stage.learn(stage.switched)
    stage.must_read(stage.b, stage.d)


def a_gainer_was_compared_before_it_gained() -> None:
    """d compared all that it shared with the others, which this partition was not part of."""
    stage = Stage()
    assert isinstance(stage.put(stage.a, missing=[stage.b]), PutDone)
    repaired = stage.cluster.node(stage.d).parts.anti_entropy
    for peer in (stage.a, stage.b, stage.c):
        repaired.start_manual_exchange(peer, ExchangeMode.REPAIR, stage.cluster.now)
    stage.cluster.run_for(1)
    stage.lose((MerkleQuery, RepairKeys), to=stage.cluster.hosts)
    stage.learn(stage.pending)
    if not stage.is_whole(stage.d):
        stage.compare(stage.d)
    stage.learn(stage.switched)
    stage.must_read(stage.b, stage.d)


def a_put_is_under_way_when_the_partition_begins_to_move() -> None:
    """It was stored at b alone; c, which d was compared with, hears of it afterwards."""
    stage = Stage()
    stage.lose((ReplicaPut, ReplicaPutAck), to=stage.cluster.hosts)
    request = stage.cluster.put_request(KEY, "v", timeout_s=0.35)
    stage.cluster.send(stage.b, request)
    stage.cluster.run_for(0.01)
    stage.learn(stage.pending, stage.a, stage.c, stage.d, stage.e)
    stage.lost = lambda sender, receiver, message: (
        stage.b in (sender, receiver) or isinstance(message, ReplicaPut)
    )
    assert stage.cluster.run_until(lambda: stage.is_whole(stage.d), 0.3)
    stage.lose(ReplicaPut, to=[stage.a, stage.d])
    stage.learn(stage.pending, stage.b)
    done = stage.cluster.await_reply(request.id)
    stage.learn(stage.switched)
    if isinstance(done, PutDone):
        stage.must_read(stage.a, stage.d)


def a_put_is_under_way_when_its_coordinator_gives_the_partition_away() -> None:
    """Only c has it."""
    stage = Stage()
    stage.learn(stage.pending)
    stage.compare(stage.d)
    _supersede_what_is_under_way(stage, stage.c, then=stage.switched)


def a_put_is_under_way_at_a_stand_in_when_owners_change() -> None:
    """Only e has it, and c is back."""
    stage = Stage(mode="sloppy")
    stage.cluster.isolate([stage.c])
    assert stage.cluster.run_until(lambda: not stage.cluster.can_reach(stage.e, stage.c), 5)
    _supersede_what_is_under_way(stage, stage.e, then=stage.pending)
    stage.must_lose_its_copy(stage.e)


def a_put_is_under_way_when_its_copy_has_been_brought_home() -> None:
    """c sleeps through the end of the move, and drops its copy before the owners answer."""
    stage = Stage()
    stage.learn(stage.pending)
    stage.compare(stage.d)
    parts = stage.cluster.node(stage.c).parts

    def bring_home_first(_: str, receiver: str, message: PeerMessage) -> bool:
        if receiver == stage.c and isinstance(message, ReplicaGetReply):
            parts.replica.drop(stage.partition, KEY.encode())
            parts.cleanup._cursor, parts.cleanup._in_flight = None, {}  # the walk is over
            parts.cleanup._runner.start(parts.cleanup._run())
        return isinstance(message, HomeCopies)

    stage.lose(ReplicaPut, to=stage.cluster.hosts)
    request = stage.cluster.put_request(KEY, "v", kind=PutKind.BLIND)
    stage.cluster.send(stage.c, request)
    stage.cluster.run_for(0.01)
    stage.lost = bring_home_first
    stage.learn(stage.stable)
    assert isinstance(stage.cluster.await_reply(request.id), PutDone)
    stage.must_lose_its_copy(stage.c)


def _supersede_what_is_under_way(stage: Stage, via: str, *, then: ClusterMap) -> None:
    """Read a put that has just begun, and put what takes its place once this map is in force."""
    stage.lose(ReplicaPut, to=stage.cluster.hosts)
    request = stage.cluster.put_request(KEY, "v", kind=PutKind.BLIND)
    stage.cluster.send(via, request)
    stage.cluster.run_for(0.01)
    seen = token_of(stage.cluster, KEY, stage.cluster.get(via, KEY, r=1))
    stage.cluster.run_for(0.01)  # the read repairs nobody either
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
    """b and c are two of all who own the key, and one of those who will."""
    stage = Stage()
    stage.learn(stage.pending)
    stage.compare(stage.d)
    done = stage.put(stage.b, missing=[stage.a, stage.d])
    stage.learn(stage.switched)
    if isinstance(done, PutDone):
        stage.must_read(stage.a, stage.d)


def an_old_owner_sleeps_through_the_move() -> None:
    """b goes on by the first map, and writes with c, who owns nothing of it any more."""
    stage = Stage()
    others = (stage.a, stage.c, stage.d, stage.e)
    stage.learn(stage.pending, *others)
    stage.compare(stage.d, but=[stage.b])
    stage.learn(stage.switched, *others)
    stage.learn(stage.stable, *others)
    done = stage.put(stage.b, missing=[stage.a])
    if isinstance(done, PutDone):
        stage.must_read(stage.a, stage.d)


def former_owners_are_left_with_their_copies() -> None:
    """Nobody reads them, and they keep tombstones from being forgotten."""
    stage = Stage()
    assert isinstance(stage.put(stage.a), PutDone)
    stage.learn(stage.pending)
    stage.compare(stage.d)
    stage.learn(stage.switched)
    stage.learn(stage.stable)
    stage.must_lose_its_copy(stage.c, within_s=1)


def a_hint_is_for_somebody_who_gives_the_partition_away() -> None:
    """a lacks the write and c is away; its stand-in e delivers the hint after the switch."""
    stage = Stage(mode="sloppy")
    stage.cluster.isolate([stage.c])
    stage.cluster.run_for(2)
    done = stage.put(stage.b, missing=[stage.a])
    assert isinstance(done, PutDone)
    [holder] = done.hinted
    stage.cluster.heal()
    stage.learn(stage.pending)
    stage.compare(stage.d, but=[stage.a, stage.b])
    stage.learn(stage.switched)
    stage.hints_get_lost = False
    stage.lost = lambda sender, _, message: (
        isinstance(message, MerkleQuery | RepairKeys) or sender == stage.b
    )
    hints = stage.cluster.hosts[holder].storage.hints
    assert stage.cluster.run_until(
        lambda: all(targets == {stage.b} for targets in hints.by_key().values()), 20
    )
    stage.learn(stage.stable)
    for gone in (stage.c, stage.b):
        stage.cluster.kill(gone)
    left = [
        name
        for name in stage.cluster.running()
        if stage.cluster.hosts[name].storage.committed(stage.partition, KEY.encode())
    ]
    assert left, "with one disk lost the write is nowhere"


def a_row_becomes_thinner() -> None:
    """Of a, b and c, a and b remain; a lacks what the others took, and b's disk is lost."""
    stage = Stage()
    assert isinstance(stage.put(stage.b, missing=[stage.a]), PutDone)
    thinner = ReplicaPlacement(2, 2, tuple(row[:2] for row in stage.founding.old.rows))
    stage.plan(begin_change(stage.founding, Goal.from_nodes(stage.founding.members, thinner)))
    stage.learn(stage.pending)
    stage.lost = lambda *_: False
    at_a, at_b = stage.a, stage.b
    assert stage.cluster.run_until(lambda: stage.is_whole(at_a) and stage.is_whole(at_b), 20)
    held = stage.cluster.hosts[stage.a].storage.committed(stage.partition, KEY.encode())
    assert held, "those who remain lack an acknowledged write"


def a_joiner_is_the_only_one_who_could_stand_in() -> None:
    """c, d and e are away, a does not hear of the write, and the joiner is given up again."""
    stage = Stage(mode="sloppy")
    cluster, founding = stage.cluster, stage.founding
    new = cluster.add_host("n6")
    entry = RingNode("n6", new.uuid)
    rows = list(founding.old.rows)
    other = next(at for at in range(len(rows)) if at != stage.partition)
    rows[other] = (*rows[other][:2], "n6")
    goal = Goal.from_nodes([*founding.members, entry], replace(founding.old, rows=tuple(rows)))
    stage.plan(begin_change(founding, goal, [entry]))
    stage.lost_about_maps = (MapPrepare, MapAccept)
    stage.learn(stage.pending)
    assert cluster.run_until(lambda: cluster.can_reach(stage.b, "n6"), 20)
    cluster.isolate([stage.c, stage.d, stage.e])
    cluster.run_for(2)
    done = stage.put(stage.b, missing=[stage.a])
    assert not isinstance(done, PutDone), "a copy that counts would go with the joiner"


def a_leaver_keeps_a_hint_for_somebody_who_is_away() -> None:
    """It must not wait for them to come back."""
    stage = Stage()
    stage.plan(removal(stage.founding, [stage.a]).first_topology)
    assert isinstance(stage.put(stage.a, missing=[stage.b]), PutDone)
    assert stage.cluster.run_until(
        lambda: stage.cluster.hosts[stage.a].storage.hints.by_key() != {}, 5
    )
    stage.cluster.kill(stage.b)
    stage.learn(stage.pending)
    stage.learn(stage.switched)
    stage.hints_get_lost, stage.lost = False, lambda *_: False
    leaver = stage.cluster.node(stage.a).parts.consensus
    assert stage.cluster.run_until(lambda: leaver.status().drained, 20), "it stays for ever"
