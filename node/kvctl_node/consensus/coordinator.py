"""One node's part in the agreement on the cluster map: it votes, drives, learns and tells.

    MapStatus ◀──▶   who knows which map; whoever is ahead sends it          (spreading)
    MapPrepare ──▶   promise ──▶ MapAccept ──▶ accepted ──▶ MapNews to all   (deciding)

**Whose turn it is to drive.** Every voter may propose the next map. If all did so at once, they
would outbid each other without end. So the first reachable voter by name begins, and if the map
does not change, the next ones take over, one after the other.

A node whose disk is in doubt only reads (`map_chain`). A removed node still sends its map to
others, because it may be the only one left that knows the decision.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection
from typing import Any, Final

from kvctl_node.consensus.next_topology import next_map
from kvctl_node.consensus.paxos import Acceptor, Proposal
from kvctl_node.consensus.progress_reports import QUESTION_PAUSE_S, MemberReports, Progress
from kvctl_node.consensus.topology_log import MapChain
from kvctl_node.errors import ProtocolError
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.ports import Instant, StorageEngine
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.consensus_messages import (
    Ballot,
    MapAccept,
    MapAccepted,
    MapNews,
    MapOutbid,
    MapPrepare,
    MapPromise,
    MapStatus,
)
from kvctl_node.protocol.peer_messages import PeerMessage
from kvctl_node.ring.node_spec import Standing
from kvctl_node.topology.cluster_map import ClusterMap, is_quorum
from kvctl_node.topology.transitions import why_illegal

ATTEMPT_S: Final = 2.0
"""About how long a node waits before its next attempt, after one without a decision."""
BALLOT_BITS: Final = 63
LOOK_S: Final = 0.25
"""How often a node looks while there is something to do."""
PATIENCE_S: Final = 5.0
"""Between the turns of one voter and the next."""
UNDECIDED_PATIENCE_S: Final = 3.0
"""The same where this node has accepted a map, which may be decided already."""
RUMOUR_S: Final = 10.0
"""How often a node at rest tells another which map it knows, in case a push was lost."""


class Agreement:
    """The part of one node. It stores through its port and leaves what it sends in the outbox."""

    def __init__(
        self,
        identity: NodeIdentity,
        chain: MapChain,
        storage: StorageEngine,
        outbox: Outbox,
        rng: random.Random,
        progress: Progress,
    ) -> None:
        self.name = identity.name
        self._identity = identity
        self.chain = chain
        self.next_s = 0.0
        """When `on_tick` has something to do, on the monotonic clock."""
        self.acceptor = Acceptor(storage, self.chain.newest.epoch + 1)
        self._outbox = outbox
        self._rng = rng
        self._progress = progress
        self._patient_since_s: float | None = None
        """Since when it has been waiting for its turn to drive; None while there is nothing to."""
        self._reports = MemberReports()
        self._question = 0
        """The number under which it asked for the end of the chain; 0 if it did not."""
        self._proposal: Proposal | None = None
        self._next_attempt_s = 0.0
        self.wish: ClusterMap | None = None
        """What a person wants decided next; void as soon as another map is."""
        self._giving_up = b"", ""
        """The hash of the map last wished for or proposed, and why it takes a change back."""
        self.learned_s = 0.0
        """When the newest map came, on the monotonic clock."""
        self.waits: tuple[str, ...] = ()
        """Why this node, while it drives, does not propose the next map yet."""

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {
            MapPrepare: self.on_map_prepare,
            MapPromise: self.on_map_promise,
            MapAccept: self.on_map_accept,
            MapAccepted: self.on_map_accepted,
            MapOutbid: self.on_map_outbid,
            MapNews: self.on_map_news,
            MapStatus: self.on_map_status,
        }

    # ------------------------------------------------------------ turns

    @property
    def uuid(self) -> str:
        """Under which this disk votes."""
        return self._identity.storage_uuid

    @property
    def is_member(self) -> bool:
        """Whether the newest map lists this very disk."""
        return self.chain.newest.lists(self.name, self.uuid)

    @property
    def is_removed(self) -> bool:
        """Whether this disk is refused for good."""
        return self.uuid in self.chain.newest.removed

    def on_tick(self, now: Instant, reachable: Collection[str]) -> None:
        """Ask, read or drive, whatever is due."""
        now_s = now.monotonic_s
        self.next_s = now_s + LOOK_S
        if self.chain.in_doubt or not self.is_member:
            self.next_s = now_s + QUESTION_PAUSE_S
            if self._reports.is_time_to_ask(now_s):
                self._read_on()
        elif self._has_work:
            self._work(now, reachable)
        else:
            self._patient_since_s = None
            self.next_s = now_s + RUMOUR_S * self._rng.uniform(0.5, 1.5)
            peers = sorted(set(reachable).intersection(self.chain.newest.by_name) - {self.name})
            if peers:
                self._outbox.send(self._rng.choice(peers), self.status())

    @property
    def is_voting(self) -> bool:
        """Whether a next map is wished for here, or accepted."""
        return self.wish is not None or bool(self.acceptor.vote.document)

    @property
    def _has_work(self) -> bool:
        """Whether somebody has to propose something."""
        return self.is_voting or self.chain.newest.has_work or self.knows_new_disk

    @property
    def knows_new_disk(self) -> bool:
        """Whether a member acts on a disk that has no vote yet."""
        return self._reports.knows_new_disk(self.chain.newest)

    def _work(self, now: Instant, reachable: Collection[str]) -> None:
        """Propose what a person wants, or drive when it is this node's turn."""
        if self._patient_since_s is None:
            self._patient_since_s = now.monotonic_s + self._rng.random()
        voters = [one.name for one in self.chain.newest.voters if one.name < self.name]
        patience_s = PATIENCE_S * len(set(voters).intersection(reachable))
        if self.acceptor.vote.document:
            patience_s = UNDECIDED_PATIENCE_S
        is_turn = not patience_s or now.monotonic_s >= self._patient_since_s + patience_s
        if not is_turn:
            self.waits = ()
        if now.monotonic_s < self._next_attempt_s:
            return
        if self.wish is not None and why_illegal(self.chain.newest, self.wish):
            self.wish = None  # another map came first
        elif self.wish is not None:
            self._propose(self.wish, now)
        elif is_turn:
            self._drive(now)

    def on_link(self, peer: str) -> None:
        """A peer can be reached: compare maps, and ask on where a question may have been lost."""
        self._outbox.send(peer, self.status(asks=self._question))

    def ask_for(self, wanted: ClusterMap, *, gives_up: str = "") -> None:
        """Try to have this map decided next, until it is or another one is.

        `gives_up`: why it takes a change back, if it does.
        """
        self.wish = wanted
        self._giving_up = wanted.hash, gives_up
        self.next_s = 0.0

    def _drive(self, now: Instant) -> None:
        """Finish what may be decided already, or take the next step."""
        newest = self.chain.newest
        if self.acceptor.vote.document:
            self._propose(ClusterMap.from_document(self.acceptor.vote.document), now)
            return
        if self._reports.is_time_to_ask(now.monotonic_s):
            self._send_to_all(self.status(asks=self._outbox.next_id()))
        self._reports.hear(self.name, self.status(), now.monotonic_s)
        driving = next_map(newest, self._reports.of_members(newest, now.monotonic_s))
        self.waits = driving.waits
        if driving.proposal is not None:
            self._giving_up = driving.proposal.hash, driving.gives_up
            self._propose(driving.proposal, now)

    # ------------------------------------------------------------ spreading

    def status(self, *, asks: int = 0, answers: int = 0) -> MapStatus:
        """Which map this node knows, and what it has done for it."""
        newest = self.chain.newest
        acts_by_it = self.chain.in_force is newest
        return MapStatus(
            self.uuid,
            self.chain.epoch,
            newest.hash,
            self.chain.in_doubt,
            bool(self.acceptor.vote.document),
            acts_by_it and self._progress.is_whole,
            acts_by_it and self._progress.is_drained,
            asks,
            answers,
        )

    def _send_to_all(self, message: PeerMessage, *, also: Collection[str] = ()) -> None:
        names = [*self.chain.newest.by_name, *sorted(also)]
        self._outbox.send_to_all([name for name in names if name != self.name], message)

    def on_other_epoch(self, peer: str, epoch: int) -> None:
        """A frame or gossip shows that a peer is behind or ahead."""
        if epoch < self.chain.epoch:
            self.push(peer)
        elif epoch > self.chain.epoch:
            self._outbox.send(peer, self.status())

    def push(self, peer: str) -> None:
        """Send the newest map to a peer that is behind, once a turn."""
        queued = self._outbox.to_peers.get(peer, ())
        if not any(isinstance(message, MapNews) for message in queued):
            self._outbox.send(peer, MapNews(self.chain.newest.document))

    def on_map_status(self, sender: str, message: MapStatus, now: Instant) -> None:
        """Help whoever is behind, answer who asks, and keep the rest for driving."""
        newest = self.chain.newest
        self._reports.hear(sender, message, now.monotonic_s)
        if self.knows_new_disk:
            self.next_s = min(self.next_s, now.monotonic_s + LOOK_S)
        self.on_other_epoch(sender, message.epoch)
        if message.epoch == self.chain.epoch > 0 and message.hash != newest.hash:
            ours, theirs = newest.hash.hex(), message.hash.hex()
            self._outbox.record(
                "map_differs", peer=sender, epoch=message.epoch, ours=ours, theirs=theirs
            )
        if message.asks:
            self._outbox.send(sender, self.status(answers=message.asks))
        self._end_reading()

    def read_again(self) -> None:
        """The disk has turned out to be an old one: find the end of the chain, and do no more."""
        self.chain.doubt()
        self._proposal = self.wish = None
        self.next_s = 0.0
        self._read_on()

    def _read_on(self) -> None:
        """Ask for the end of the chain, under a number of its own."""
        self._question = self._outbox.next_id()
        self._send_to_all(self.status(asks=self._question), also=self.chain.strangers)
        self._end_reading()

    def _end_reading(self) -> None:
        """Trust the disk again, once nobody can know of a later map."""
        if not self.chain.in_doubt or not self._question:
            return
        if self.chain.is_at_the_end(self.name, self._reports.answers_to(self._question)):
            self.chain.trust()
            self._outbox.record("map_chain_read", epoch=self.chain.newest.epoch)

    def on_map_news(self, sender: str, message: MapNews, now: Instant) -> None:
        """Learn a decided map."""
        self._learn(ClusterMap.from_document(message.document), now)

    def _learn(self, cluster_map: ClusterMap, now: Instant) -> None:
        if not self.chain.learn(cluster_map):
            return
        self.acceptor.advance(cluster_map.epoch + 1)
        self._proposal = self.wish = None
        self._question, self.waits = 0, ()
        self._reports.forget(cluster_map.lost)
        self._patient_since_s = None
        self.learned_s = now.monotonic_s
        self.next_s = self._next_attempt_s = 0.0
        self._outbox.record(
            "map_learned",
            epoch=cluster_map.epoch,
            hash=cluster_map.hash.hex(),
            phase=cluster_map.phase.name.lower(),
        )
        proposed, why = self._giving_up
        if why and proposed == cluster_map.hash:
            self._outbox.record("change_taken_back", epoch=cluster_map.epoch, why=why)
        if self.chain.in_doubt:
            self._read_on()  # writes may wait for whoever has just joined

    def force(self, cluster_map: ClusterMap, now: Instant) -> None:
        """Take a map that nobody decided: a person answers for it."""
        self._outbox.record("map_forced", epoch=cluster_map.epoch)
        self._learn(cluster_map, now)

    # ------------------------------------------------------------ proposing

    def _propose(self, wanted: ClusterMap, now: Instant) -> None:
        """Begin an attempt, under a ballot that nobody ever used."""
        newest = self.chain.newest
        ballot = (self.acceptor.vote.promised[0] + 1, self._rng.getrandbits(BALLOT_BITS), self.name)
        self._proposal = Proposal(newest, wanted, ballot)
        self._pause(now)
        prepare = MapPrepare(newest.epoch + 1, newest.hash, ballot)
        self._send_to_all(prepare)
        self.on_map_prepare(self.name, prepare, now)

    def _pause(self, now: Instant) -> None:
        """Make no other attempt for a while; nobody's pause is quite as long as another's."""
        self._next_attempt_s = now.monotonic_s + ATTEMPT_S * self._rng.uniform(0.5, 1.5)

    def _own_proposal(self, ballot: Ballot) -> Proposal | None:
        """The attempt that an answer belongs to, if it still runs."""
        proposal = self._proposal
        return proposal if proposal is not None and proposal.ballot == ballot else None

    def on_map_promise(self, sender: str, message: MapPromise, now: Instant) -> None:
        """With a quorum of promises, ask to accept."""
        proposal = self._own_proposal(message.ballot)
        if proposal and proposal.add_promise(message.uuid, message.accepted, message.document):
            previous_hash = self.chain.newest.hash
            accept = MapAccept(message.epoch, previous_hash, message.ballot, proposal.document)
            self._send_to_all(accept)
            self.on_map_accept(self.name, accept, now)

    def on_map_accepted(self, sender: str, message: MapAccepted, now: Instant) -> None:
        """With a quorum of acceptances the map is decided: everybody is told, who joins and who
        was removed, too."""
        proposal = self._own_proposal(message.ballot)
        if proposal and proposal.add_accepted(message.uuid):
            decided = ClusterMap.from_document(proposal.document)
            concerned = {*self.chain.newest.by_name, *decided.by_name} - {self.name}
            self._outbox.send_to_all(sorted(concerned), MapNews(proposal.document))
            self._learn(decided, now)

    def on_map_outbid(self, sender: str, message: MapOutbid, now: Instant) -> None:
        """Somebody else has a higher ballot: leave it to them for now."""
        if self._own_proposal(message.ballot):
            self._proposal = None
            self.acceptor.promise(message.promised)  # the next attempt is to be above it
            self._pause(now)

    # ------------------------------------------------------------ voting

    def _may_vote(self, sender: str, epoch: int, previous_hash: bytes) -> bool:
        """Whether this disk has a vote in that instance. Whoever is behind is helped."""
        newest = self.chain.newest
        if epoch != newest.epoch + 1:
            self.on_other_epoch(sender, epoch - 1)
            return False
        return previous_hash == newest.hash and not self.chain.in_doubt and self.is_member

    def _answer(self, sender: str, message: PeerMessage, now: Instant) -> None:
        """Send an answer; to itself, at once: it counts with this very commit."""
        if sender != self.name:
            self._outbox.send(sender, message)
        else:
            self.handlers()[type(message)](sender, message, now)

    def on_map_prepare(self, sender: str, message: MapPrepare, now: Instant) -> None:
        """Promise, unless a higher ballot was promised."""
        if not self._may_vote(sender, message.epoch, message.previous_hash):
            return
        epoch, ballot = message.epoch, message.ballot
        if not self.acceptor.promise(ballot):
            self._answer(sender, MapOutbid(epoch, ballot, self.acceptor.vote.promised), now)
            return
        vote = self.acceptor.vote
        promise = MapPromise(epoch, ballot, self.uuid, vote.accepted, vote.document)
        self._answer(sender, promise, now)

    def on_map_accept(self, sender: str, message: MapAccept, now: Instant) -> None:
        """Accept a legal map, unless a higher ballot was promised."""
        if not self._may_vote(sender, message.epoch, message.previous_hash):
            return
        epoch, ballot = message.epoch, message.ballot
        reason = why_illegal(self.chain.newest, ClusterMap.from_document(message.document))
        if reason:
            raise ProtocolError(f"rejected the proposed topology for epoch {epoch}: {reason}")
        if not self.acceptor.accept(ballot, message.document):
            self._answer(sender, MapOutbid(epoch, ballot, self.acceptor.vote.promised), now)
            return
        self.next_s = min(self.next_s, now.monotonic_s + LOOK_S)
        self._answer(sender, MapAccepted(epoch, ballot, self.uuid), now)

    # ------------------------------------------------------------ the rest

    @property
    def coming_or_going(self) -> str:
        """`joining` or `leaving`, as status calls it; "" for a member that stays."""
        own, goal = self.chain.newest.by_name.get(self.name), self.chain.newest.goal
        if own is None:
            return "leaving" if self.is_removed else "joining"
        stays = goal is None or any(server.name == self.name for server in goal.servers)
        if own.standing == Standing.LEAVING or not stays:
            return "leaving"
        return "joining" if own.standing == Standing.JOINING else ""

    def may_stop(self) -> bool:
        """Whether this node was removed, and enough of the others know to go on without it."""
        newest = self.chain.newest
        return self.is_removed and is_quorum(newest, self._reports.who_know(newest))

    def check_invariants(self) -> None:
        """Assert what must hold between turns."""
        self.acceptor.check_invariants()
        assert self.acceptor.vote.epoch == self.chain.newest.epoch + 1
