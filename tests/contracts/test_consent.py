"""The contract of every round that needs consent: only a timely and complete reply gives it.

Each round is left one reply short, while all other traffic flows and every node looks healthy. Its
step must not happen until the replies get through again.
"""

from collections import defaultdict
from collections.abc import Callable, Collection
from dataclasses import dataclass
from functools import partial
from itertools import cycle

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.config import LimitsConfig, QuorumConfig, RepairConfig
from kvctl_node.protocol import consensus_messages as consensus
from kvctl_node.protocol import peer_messages as peer
from kvctl_node.protocol import register_messages as paxos
from kvctl_node.protocol import repair_messages as repairs
from kvctl_node.protocol.client_messages import Failed, RepairMode
from kvctl_node.topology.transitions import begin_change
from tests.scenarios.frames import gets, puts, send_batch
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.repair.helpers import (
    MANUAL_REPAIR_ONLY,
    events,
    hint_count,
    non_replica_for,
    position_of,
    store,
    version,
    wipe,
)
from tests.simulation.options import SLOW_GOSSIP
from tests.support.simulated_disks import primary_records
from tests.unit.node.topology.cluster_maps import plan_removal

QUICK_GC = RepairConfig(compare_interval_ms=0, reap_grace_ms=500, reap_interval_ms=300)
TIMEOUT_S = SLOW_GOSSIP.replica_timeout_ms / 1000
PER_KEY_FIELDS = {
    repairs.ReapAnswer: "clear",
    repairs.ReapDone: "dropped",
    repairs.PruneReply: "needed",
    repairs.WitnessReply: "obsolete",
    repairs.HomeHeld: "held",
}
make_cluster = partial(
    SimulatedCluster, partitions=8, timing=SLOW_GOSSIP, repair=MANUAL_REPAIR_ONLY
)


@dataclass
class Round:
    """A cluster that is about to ask for consent."""

    cluster: SimulatedCluster
    reply: type
    faulty: Collection[str]
    """The fewest nodes without whose replies the round must fail."""
    has_proceeded: Callable[[], object]
    """Whether the step has happened. For a client's round, each call sends a new request."""
    pattern: tuple[bool, ...] = (True,)
    """Which of a node's successive replies are faulty, for a protocol that asks twice."""
    applies_to: Callable[[peer.PeerMessage], object] = lambda reply: True
    is_batch: bool = False


class FaultyReplies:
    """A network interceptor that spoils the replies of a round's faulty nodes.

    A late reply arrives during the next attempt. A partial reply omits its last key. If replies
    have no keys, the quorum is partial instead: the other nodes reply twice.
    """

    def __init__(self, round_: Round, fault: str) -> None:
        self._round, self._fault, self._cluster = round_, fault, round_.cluster
        self._patterns = defaultdict(lambda: cycle(round_.pattern))
        self._withheld = defaultdict(list)
        self.has_retried = False

    def __call__(self, receiver: str, frame: peer.PeerFrame) -> bool:
        round_, (reply,), link = self._round, frame.messages, (frame.sender, receiver)
        if type(reply) is not round_.reply or not round_.applies_to(reply):
            return False
        if frame.sender not in round_.faulty:
            if self._fault == "partial":
                self._deliver(receiver, frame)
            return False
        if not next(self._patterns[link]):
            return False
        now_s = self._cluster.time_s
        overdue = [old for at_s, old in self._withheld[link] if now_s - at_s > 0.9 * TIMEOUT_S]
        # A retransmitted request keeps its ID, and any reply to it is valid.
        overdue = [old for old in overdue if old.messages != frame.messages]
        self._withheld[link].append((now_s, frame))
        self.has_retried |= bool(overdue)
        if self._fault == "late":
            self._deliver(receiver, *overdue)
        elif self._fault == "partial" and (field := PER_KEY_FIELDS.get(type(reply))):
            shorter = replace(reply, **{field: getattr(reply, field)[:-1]})
            self._deliver(receiver, replace(frame, messages=[shorter]))
        elif self._fault == "partial" and round_.is_batch:
            self._deliver(receiver, replace(frame, messages=[replace(reply, except_indices=[1])]))
        return True

    def _deliver(self, receiver: str, *frames: peer.PeerFrame) -> None:
        for frame in frames:
            self._cluster.time.after(0.02, partial(self._cluster.arrive, receiver, frame))


# ------------------------------------------------------------ rounds that delete data


def faulty_member(cluster, is_replica):
    return [list(primary_records(cluster, "k"))[1] if is_replica else non_replica_for(cluster, "k")]


def reap_query(pattern, is_replica):
    cluster = make_cluster(n=2, repair=QUICK_GC)
    cluster.put("n1", "k", None)
    faulty = faulty_member(cluster, is_replica)
    is_reaped = partial(events, cluster, "tombstone_reaped")
    return Round(cluster, repairs.ReapAnswer, faulty, is_reaped, pattern)


def reap_order():
    cluster = make_cluster(2, repair=QUICK_GC)
    cluster.put("n1", "k", None)
    (initiator, tombstone), (other, _) = primary_records(cluster, "k").items()

    def has_initiator_dropped():
        store(cluster, other, "k", tombstone)  # as anti-entropy would
        return primary_records(cluster, "k")[initiator] is None

    return Round(cluster, repairs.ReapDone, [other], has_initiator_dropped)


def prune_query(pattern, is_replica):
    cluster = make_cluster(n=2, limits=LimitsConfig(clock_entries=1))
    seen = CausalContext(tuple((f"old{number}#1", 1, cluster.wall_ms) for number in range(3)))
    for name in primary_records(cluster, "k"):
        store(cluster, name, "k", version(b"v", "other#1", seen))
    faulty = faulty_member(cluster, is_replica)
    is_pruned = partial(events, cluster, "clock_truncated")
    return Round(cluster, repairs.PruneReply, faulty, is_pruned, pattern)


def check_disk():
    cluster = make_cluster(2, repair=QUICK_GC)
    send_batch(cluster, *puts(cluster, "a", "b"))
    image = cluster.snapshot_disk("n2")
    for key in "ab":
        cluster.put("n1", key, None)
    assert cluster.run_until(lambda: not cluster.hosts["n1"].storage.committed_positions())
    cluster.kill("n2")
    cluster.restore("n2", image)
    cluster.start("n2")
    authority, storage = cluster.node("n2").parts.authority, cluster.hosts["n2"].storage
    return Round(
        cluster,
        repairs.WitnessReply,
        ["n1"],
        lambda: not (authority.needs_disk_check and storage.committed_positions()),
        applies_to=lambda reply: reply.obsolete,
    )


def hint(target, **options):
    cluster = make_cluster(**options)
    store(cluster, "n1", "k", version(b"v"))
    handoff = cluster.node("n1").parts.handoff
    handoff.store_hints([target], *position_of(cluster, "k"), cluster.now, counted=True)
    return Round(cluster, repairs.HandoffAck, ["n2"], lambda: not hint_count(cluster))


def stray(*, is_leaving):
    cluster = make_cluster(n=2)
    holder = non_replica_for(cluster, "k")
    store(cluster, holder, "k", version(b"v"))
    if is_leaving:
        cluster.change_members(holder, remove=[holder])
    else:
        cluster.node(holder).parts.stray_cleanup.enqueue(*position_of(cluster, "k"))

    def is_given_up():
        record = cluster.hosts[holder].storage.get(*position_of(cluster, "k"))
        return record is None or cluster.node(holder).parts.consensus.is_removed

    return Round(cluster, repairs.HomeHeld, faulty_member(cluster, True), is_given_up)


# ------------------------------------------------------------ rounds that count toward a quorum


def rebuild(reply):
    cluster = make_cluster()
    store(cluster, "n2", "k", version(b"too large for a key listing" * 4000))
    wipe(cluster, "n3")
    authority = cluster.node("n3").parts.authority
    return Round(cluster, reply, ["n2"], lambda: authority.answers_for(*position_of(cluster, "k")))


def topology_vote(reply):
    cluster = make_cluster(5)
    cluster.tap = lambda sender, _, sent: sender == "n1" or type(sent) is not consensus.MapPrepare
    log = cluster.node("n1").parts.consensus.topology_log
    first = log.epoch
    cluster.node("n1").parts.consensus.request_topology(
        begin_change(log.newest, plan_removal(log.newest, ["n4"]).goal)
    )
    return Round(cluster, reply, ["n3", "n4", "n5"], lambda: log.epoch > first)


def key_vote(reply):
    cluster = PaxosCluster(4, quorum=QuorumConfig(4, 1, 1), timing=SLOW_GOSSIP)
    send = cluster.get if reply is paxos.KeyState else partial(cluster.put, value="v")
    return Round(cluster, reply, ["n3", "n4"], lambda: not isinstance(send("n1", "k"), Failed))


def request(reply, build, keys):
    cluster = make_cluster(r=3, w=3)
    send_batch(cluster, *puts(cluster, *keys))

    def succeeds():
        return Failed not in map(type, send_batch(cluster, *build(cluster, *keys)))

    return Round(cluster, reply, ["n3"], succeeds, is_batch=len(keys) > 1)


def new_puts(cluster, *keys):
    return puts(cluster, *(f"{key}{cluster.wall_ms}" for key in keys))


def blocking_read_repair():
    cluster = make_cluster()

    def succeeds():
        store(cluster, "n1", "k", version(b"v", f"other#{cluster.wall_ms}"))
        return not isinstance(cluster.get("n1", "k", r=1, repair=RepairMode.BLOCKING), Failed)

    return Round(cluster, peer.ReplicaPutAck, ["n3"], succeeds)


def scan():
    cluster = make_cluster(r=3)
    return Round(
        cluster, peer.ReplicaScanReply, ["n3"], lambda: not isinstance(cluster.scan("n1"), Failed)
    )


ROUNDS = {
    **{
        f"{ordinal} {query.__name__} to a {role}": partial(query, pattern, role == "replica")
        for query in (reap_query, prune_query)
        for ordinal, pattern in (("first", (True, False)), ("second", (False, True)))
        for role in ("replica", "non-replica")
    },
    "reap order": reap_order,
    "disk check": check_disk,
    "hint": partial(hint, "n2", nodes=2),
    "hint for a data center": partial(hint, "@b", dc="abb", replicas={"a": 1, "b": 2}),
    "stray": partial(stray, is_leaving=False),
    "stray on a leaving node": partial(stray, is_leaving=True),
    "rebuild: hashes": partial(rebuild, repairs.MerkleReply),
    "rebuild: keys": partial(rebuild, repairs.MerkleKeysReply),
    "rebuild: records": partial(rebuild, repairs.RepairKeysReply),
    "topology: prepare": partial(topology_vote, consensus.MapPromise),
    "topology: accept": partial(topology_vote, consensus.MapAccepted),
    "key: read": partial(key_vote, paxos.KeyState),
    "key: prepare": partial(key_vote, paxos.KeyPromise),
    "key: accept": partial(key_vote, paxos.KeyAccepted),
    "put": partial(request, peer.ReplicaPutAck, new_puts, "k"),
    "get": partial(request, peer.ReplicaSame, gets, "k"),
    "batched put": partial(request, peer.ReplicaPutAck, new_puts, "abcd"),
    "batched get": partial(request, peer.ReplicaSame, gets, "abcd"),
    "blocking read repair": blocking_read_repair,
    "scan": scan,
}


@pytest.mark.sample(every=8, ci="all")
@pytest.mark.parametrize("fault", ["missing", "late", "partial"])
@pytest.mark.parametrize("name", ROUNDS)
def test_round_waits_for_consent(name: str, fault: str) -> None:
    round_ = ROUNDS[name]()
    cluster = round_.cluster
    cluster.network.intercept = replies = FaultyReplies(round_, fault)
    while not replies.has_retried:
        assert not round_.has_proceeded()
        assert cluster.time_s < 30, "the round was not repeated"
        cluster.run_for(0.1)
    cluster.run_for(TIMEOUT_S + SLOW_GOSSIP.message_lifetime_s)
    assert not round_.has_proceeded()
    cluster.network.intercept = None
    while not round_.has_proceeded():
        assert cluster.time_s < 60, "the round fails even with every reply"
        cluster.run_for(0.1)
