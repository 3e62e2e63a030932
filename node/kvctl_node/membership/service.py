"""Membership of one node: its rounds of gossip and probes, and what it concludes from the answers.

Every `gossip_interval_ms` a round: raise the own heartbeat, publish what changed in the own record,
probe the next peers, send a digest to one live peer (sometimes to an unreachable one). While
somebody owes an answer or is not UP, the node looks four times as often, so that verdicts and
second probes do not wait for the next round. An idle cluster sends one small frame to each peer a
second, and one answer.

Messages come in through the `on_<message>` handlers; what a peer's record says is handed to the
`FailureDetector`; links are judged by `PeerLiveness`. Routing needs both and looks at one set,
`PeerLiveness.reachable`: a member whose heartbeat goes stale leaves it too, until it has answered.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from kvctl_node.config import ClusterConfig
from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.membership.digest import DigestEntry, decode_digest
from kvctl_node.membership.failure_detector import FailureDetector
from kvctl_node.membership.gossip import Gossip, knows_more
from kvctl_node.membership.gossip_targets import SEEDS, ProbeOrder, gossip_targets
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.membership.member import Member, StateKey, encode_accused, member_id
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ports import Instant, StorageEngine
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.peer_messages import GossipDeltas, GossipDigest, GossipReply, Ping, PingAck
from kvctl_node.topology.active import RingInForce

LOOKS_PER_ROUND = 4
"""How often per round the node looks while something is amiss."""
ASK_AROUND = 3
"""Live peers that are asked for news of a member that cannot be asked directly."""
PUSH_TARGETS_MAX = 8
"""Live peers that are told at once of a new observation; the others hear by gossip."""
PING_PAUSE_S = 0.001
"""Whoever asks is asked back, but not twice in one turn."""


class Membership:
    """Runs membership for one node."""

    def __init__(
        self,
        config: ClusterConfig,
        identity: NodeIdentity,
        storage: StorageEngine,
        ring: RingInForce,
        liveness: PeerLiveness,
        outbox: Outbox,
        rng: random.Random,
        *,
        keeps_foreign: Callable[[], bool],
    ) -> None:
        """`keeps_foreign`: whether this node keeps a hint, or a copy that belongs elsewhere."""
        timing = config.timing
        self._identity = identity
        self._storage = storage
        self._ring = ring
        self._keeps_foreign = keeps_foreign
        self._outbox = outbox
        self._rng = rng
        self.liveness = liveness
        """Who can be reached from here."""
        own = Member(member_id(ring.name), generation=identity.generation)
        self.gossip = Gossip(own)
        self.detector = FailureDetector(
            ring.name,
            self.gossip.members,
            suspect_after_ms=timing.suspect_after_ms,
            interval_ms=timing.gossip_interval_ms,
        )
        """Who is up, suspect or down."""
        self.clock = ClusterClock(skew_ms=timing.clock_skew_ms)
        """What the members agree the time is."""
        self.nobody_keeps_hints = False
        """Whether nothing moves, all members answer, and all said last, of the same ring, that they
        keep no hint and no copy that belongs elsewhere."""
        self._interval_s = timing.gossip_interval_ms / 1000
        self._look_s = self._interval_s / LOOKS_PER_ROUND
        self._stall_s = self._interval_s + timing.link_dead_after_ms / 2000
        """An own pause longer than this could by itself make an answer look overdue."""
        self._probes = ProbeOrder(rng)
        self._followed: tuple[str, ...] = ()
        self._round_s = self._looked_s = self._asked_around_s = 0.0
        self._epochs_seen: dict[int, int] = {}
        """Member → the highest actor epoch it was ever seen in."""
        self._disks: dict[int, str] = {}
        """Member → the uuid of its disk, as last seen."""
        self._reported: set[tuple[str, str]] = set()
        """What people were told of, and need not be told again."""
        self._publish()

    # ------------------------------------------------------------ time

    def start(self, now: Instant) -> None:
        """Begin to watch; the first round follows with the first tick."""
        self.follow_ring(now)
        self._round_s = self._looked_s = now.monotonic_s

    def next_s(self) -> float:
        """When `on_tick` has something to do, on the monotonic clock."""
        if self.liveness.owed_s or self.detector.not_up:
            return min(self._round_s, self._looked_s + self._look_s)
        return self._round_s

    def on_tick(self, now: Instant) -> list[str]:
        """Do what is due; peers that this made unreachable."""
        stalled_s = now.monotonic_s - self._looked_s
        if stalled_s > self._stall_s:
            # It accuses nobody before it has caught up.
            self._outbox.record("was_stalled", stalled_ms=int(stalled_s * 1000))
            self.liveness.forgive(now)
            self.detector.forgive(now)
        self._looked_s = now.monotonic_s
        lost = self.liveness.overdue(now)
        if now.monotonic_s >= self._round_s:
            self._round_s = now.monotonic_s + self._interval_s
            self._round(now)
        self._judge(self.detector.watched, now)
        lost += [name for name in self.detector.accused() if self.liveness.distrust(name)]
        self._probe_the_silent(now)
        return lost

    def _round(self, now: Instant) -> None:
        self.follow_ring(now)
        self._publish()
        self._read_records()
        self.gossip.own.beat(now.monotonic_s)
        for peer in self._probes.take():
            self._probe(peer, now, pause_s=self._look_s)
        peers, live = self.liveness.peers, self._live()
        unreachable = [peer for peer in peers if peer not in self.liveness.reachable]
        for target in gossip_targets(live, unreachable, peers[:SEEDS], self._rng):
            self.send_digest(target)

    def _live(self, count_max: int | None = None) -> Sequence[str]:
        """The peers that can be reached; so many of them at most, by chance."""
        live = self.liveness.reachable_of(self.liveness.peers)
        return live if count_max is None else self._rng.sample(live, min(len(live), count_max))

    def _read_records(self) -> None:
        """What all members say of their rings, and of what they keep for others."""
        ring = self._ring
        nobody_keeps_hints = not (self._keeps_foreign() or ring.moving)
        for peer in self.liveness.peers:
            member = self.gossip.record_of(peer)
            is_same_epoch = member.number(StateKey.RING_EPOCH) == ring.map.epoch
            theirs = member.data(StateKey.RING_HASH)
            if is_same_epoch and theirs != ring.map.hash:
                told = {"peer": peer, "epoch": ring.map.epoch, "ours": ring.map.hash.hex()}
                self._report_once(peer, theirs.hex(), "ring_differs", **told, theirs=theirs.hex())
            nobody_keeps_hints &= (
                is_same_epoch
                and peer in self.liveness.reachable
                and member.number(StateKey.KEEPS_HINTS, default=1) == 0
            )
        self.nobody_keeps_hints = nobody_keeps_hints

    def _report_once(self, who: str, what: str, kind: str, **told: Any) -> None:
        if (who, what) not in self._reported:
            self._reported.add((who, what))
            self._outbox.record(kind, **told)

    def follow_ring(self, now: Instant) -> None:
        """Watch the members of the ring in force. Who joined is asked at once: writes may need
        it."""
        if self._ring.map.members is self._followed:
            return
        self._followed = self._ring.map.members
        before, peers = self.liveness.peers, self._ring.peers()
        for name in before:
            if name not in peers:
                self.gossip.forget(member_id(name))
                self._outbox.record("member_left", member=name)
        self.liveness.set_peers(peers, now)
        self.clock.keep_only(peers)
        self.detector.set_members(peers, now)
        self._judge(self.detector.not_up, now)
        self._probes.set_peers(peers)
        for peer in peers:
            if peer not in before and peer in self.liveness.connected:
                self.on_link(peer, now)

    def refuse(self, uuids: frozenset[str]) -> None:
        """Have nothing more to do with these disks: the map in force says who was removed."""
        new = uuids - self.gossip.removed
        self.gossip.removed = uuids
        if self._identity.storage_uuid in new:
            self._outbox.record("removed_from_cluster")
        for member in list(self.gossip.members.values()):
            if member.storage_uuid in new and member is not self.gossip.own:
                self.gossip.forget(member.id)

    # ------------------------------------------------------------ links and probes

    def on_link(self, peer: str, now: Instant) -> None:
        """A link opened: ask at once, and compare what both know."""
        if peer in self.detector.watched:
            self._probe(peer, now, pause_s=0.0)
            self.send_digest(peer)

    def ask_all(self, now: Instant) -> None:
        """This node answers probes from now on. Whoever is asked asks back, and knows it."""
        for peer in self.liveness.peers:
            self.on_link(peer, now)

    def on_lost(self, peer: str, now: Instant) -> None:
        """A link was lost: without contact a member is suspect at once."""
        if peer in self.detector.watched:
            self._judge([peer], now)

    def on_unproven(self, peer: str, now: Instant) -> None:
        """Heard from a peer that counts as unreachable: ask it directly."""
        self._probe(peer, now, pause_s=self._look_s / 5)

    def _probe(self, peer: str, now: Instant, *, pause_s: float) -> None:
        own = self.gossip.own
        if self.liveness.wants_probe(peer, now, pause_s=pause_s):
            sequence = self._outbox.next_id()
            self.liveness.on_probe(peer, sequence, now)
            self.clock.on_ping(peer, sequence, now)
            uuid = self._identity.storage_uuid
            self._outbox.send(peer, Ping(sequence, own.generation, own.heartbeat, uuid))

    def _probe_the_silent(self, now: Instant) -> None:
        """Ask again whoever owes an answer, and about whoever has been silent for long.

        What SWIM does with indirect probes is done by gossip here: a member that cannot be asked is
        asked about, before anybody accuses it.
        """
        for peer, since_s in list(self.liveness.owed_s.items()):
            is_recent = now.monotonic_s - since_s < self._interval_s
            self._probe(peer, now, pause_s=self._look_s if is_recent else self._interval_s)
        silent = self.detector.probe_due(now)
        for peer in silent:
            self._probe(peer, now, pause_s=self._interval_s)
        reachable, watched = self.liveness.reachable, self.detector.watched
        is_time = now.monotonic_s - self._asked_around_s >= self._interval_s / 2
        if is_time and any(one not in reachable and not watched[one].stale for one in silent):
            self._asked_around_s = now.monotonic_s
            for peer in self._live(ASK_AROUND):
                self.send_digest(peer)

    def on_ping(self, sender: str, message: Ping, now: Instant) -> None:
        """Answer, with a heartbeat nobody has seen yet."""
        if self._is_ghost(sender, message.storage_uuid):
            return
        own = self.gossip.own
        own.beat(now.monotonic_s)
        uuid = self._identity.storage_uuid
        self._outbox.send(
            sender,
            PingAck(message.sequence, own.generation, own.heartbeat, uuid, self.clock.wall_ms),
        )
        self._hear(sender, message, now)
        if sender not in self.liveness.reachable:
            # Its link to us may have come up just now, and what it answered before be lost.
            self._probe(sender, now, pause_s=PING_PAUSE_S)

    def on_ping_ack(self, sender: str, message: PingAck, now: Instant) -> bool:
        """A direct answer: the only thing that makes a peer reachable. True if it just did."""
        if self._is_ghost(sender, message.storage_uuid) or sender not in self.detector.watched:
            return False
        if self.clock.on_answer(sender, message.sequence, message.wall_ms, now):
            self._outbox.record("clock_corrected", by_ms=self.clock.correction_ms)
        self._hear(sender, message, now)
        if sender in self.detector.not_up:  # ticks judge the others, and tell whom this node lost
            self._judge([sender], now)
        if self.detector.watched[sender].stale:
            # Not news: a late answer, or a new life whose record has been asked for just now.
            return False
        came_back = self.liveness.on_answer(sender, message.sequence, now)
        if came_back:
            self.send_digest(sender)
            self._judge([sender], now)
        return came_back

    def _hear(self, sender: str, message: Ping | PingAck, now: Instant) -> None:
        """A heartbeat straight from its owner. One of another generation needs a whole record."""
        member = self.gossip.record_of(sender)
        if member.generation != message.generation:
            self.send_digest(sender)
        else:
            member.hear(message.heartbeat, now.monotonic_s)

    def _is_ghost(self, sender: str, uuid: str) -> bool:
        if uuid not in self.gossip.removed:
            return False
        told = {"peer": sender, "storage_uuid": uuid}
        self._report_once(sender, uuid, "removed_member_refused", **told)
        return True

    # ------------------------------------------------------------ gossip

    def send_digest(self, peer: str) -> None:
        """Begin an exchange with a peer."""
        theirs, entries = self.gossip.record_of(peer), self.gossip.digest()
        epoch, uuid = self._epochs_seen.get(theirs.id, 0), theirs.storage_uuid
        self._outbox.send(peer, GossipDigest(entries, True, theirs.generation, epoch, uuid))

    def on_gossip_digest(self, sender: str, message: GossipDigest, now: Instant) -> bool:
        """Compare and answer. Returns whether the sender remembers a later disk of this node."""
        entries = decode_digest(message.entries)
        of_this_node = (one for one in entries if one.member == self.gossip.own.id)
        is_older = self._learn_past(sender, message, next(of_this_node, None))
        reply = self.gossip.on_digest(entries, now.monotonic_s, self._rng)
        if reply.deltas or reply.wanted:
            self._outbox.send(sender, reply)
        return is_older

    def on_gossip_reply(self, sender: str, message: GossipReply, now: Instant) -> None:
        """Take what this node lacked, and give what the other lacks."""
        self.on_gossip_deltas(sender, message, now)
        deltas = self.gossip.on_wanted(message.wanted, now.monotonic_s, self._rng)
        if deltas is not None:
            self._outbox.send(sender, deltas)

    def on_gossip_deltas(
        self, sender: str, message: GossipDeltas | GossipReply, now: Instant
    ) -> None:
        """The last step of an exchange, or news pushed out of turn."""
        for member in self.gossip.on_deltas(message.deltas, now.monotonic_s):
            epoch, uuid = member.number(StateKey.ACTOR_EPOCH), member.storage_uuid
            self._epochs_seen[member.id] = max(self._epochs_seen.get(member.id, 0), epoch)
            before = self._disks.get(member.id, uuid)
            if before != uuid:
                self._outbox.record("member_new_disk", member=member.name, before=before, now=uuid)
            self._disks[member.id] = uuid
        self._judge(self.detector.not_up, now)

    # ------------------------------------------------------------ the own record

    def _publish(self) -> None:
        """Bring the own record up to date; nobody else writes it."""
        own, ring = self.gossip.own, self._ring
        own.set(StateKey.NAME, ring.name.encode())
        own.set(StateKey.STORAGE_UUID, self._identity.storage_uuid.encode())
        own.set(StateKey.RING_EPOCH, ring.map.epoch)
        own.set(StateKey.RING_HASH, ring.map.hash)
        own.set(StateKey.ACTOR_EPOCH, self._identity.actor_epoch)
        own.set(StateKey.KEEPS_HINTS, int(self._keeps_foreign()))

    def _learn_past(self, witness: str, message: GossipDigest, entry: DigestEntry | None) -> bool:
        """Compare what a peer remembers of this node with what its own disk knows; True if that is
        less.

        An old disk is nearly always known for one when the node starts (`identity`). If it was not,
        the node takes a new generation, actor epoch and uuid now, so as to repeat no dot or vote.
        """
        own, identity, uuid = self.gossip.own, self._identity, message.your_storage_uuid
        is_other_disk = uuid not in ("", identity.storage_uuid)
        if is_other_disk:
            self._report_once("", uuid, "disk_is_new", witness=witness, before=uuid)
        # Further on than we are, or as far on another disk: a run of it that this disk does not
        # know of.
        is_older = (
            message.your_actor_epoch > identity.actor_epoch
            or (is_other_disk and message.your_generation == identity.generation)
            or (entry is not None and knows_more(entry, own))
        )
        if is_older:
            if not identity.forgot_votes:
                identity.forget_votes(self._storage, self._rng.randbytes(16).hex())
            identity.disown_actors(self._storage, above=message.your_actor_epoch)
            identity.raise_generation(self._storage, above=message.your_generation)
            own.begin_generation(identity.generation)
            self._publish()
            told = {"generation": identity.generation, "actor_epoch": identity.actor_epoch}
            self._outbox.record("disk_is_older", witness=witness, **told)
        return is_older

    # ------------------------------------------------------------ judgement

    def _judge(self, names: Iterable[str], now: Instant) -> None:
        """Let the detector conclude, and tell people and peers."""
        events = self.detector.judge(names, self.liveness.reachable, now)
        for kind, fields in events:
            self._outbox.record(kind, **fields)
        accused = self.detector.accused()
        if events or accused:
            self._publish_observations(accused, now)

    def _publish_observations(self, accused: Mapping[str, int], now: Instant) -> None:
        """Put the own observations into the own record, and push them if they changed."""
        own = self.gossip.own
        missed = {member_id(name): generation for name, generation in accused.items()}
        version = own.version
        if not own.set(StateKey.ACCUSED, encode_accused(missed)):
            return
        own.beat(now.monotonic_s)
        news = GossipDeltas((own.delta_since(own.generation, version, now.monotonic_s),))
        for peer in self._live(PUSH_TARGETS_MAX):
            self._outbox.send(peer, news)

    def check_invariants(self) -> None:
        """Assert what must hold between turns."""
        self.gossip.check_invariants()
        self.detector.check_invariants()
        self.liveness.check_invariants()
        for name in self.liveness.reachable:
            assert not self.detector.watched[name].stale
