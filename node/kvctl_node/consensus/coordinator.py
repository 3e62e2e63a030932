"""One node's part in topology consensus: proposing, voting, learning and disseminating.

    MapStatus ◀──▶   compare epochs; the node that is ahead sends its topology   (dissemination)
    MapPrepare ──▶   promise ──▶ MapAccept ──▶ accepted ──▶ MapNews to all       (Paxos)

**Choosing the driver.** Any voter may propose the next topology, but simultaneous proposers would
preempt each other indefinitely. The first reachable voter by name therefore drives a change. If the
topology does not advance, the other voters take over one at a time.

A node with a possibly stale disk only catches up (see `topology_log`). A removed node still sends
its topology to others, because it may be the only node that knows the decision.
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
"""The average delay between proposal attempts."""
BALLOT_BITS: Final = 63
LOOK_S: Final = 0.25
"""The tick interval while there is work to do."""
PATIENCE_S: Final = 5.0
"""How long each voter gets to drive a change before the next voter takes over."""
UNDECIDED_PATIENCE_S: Final = 3.0
"""The takeover delay on a node that has accepted a topology, which may already be decided."""
RUMOUR_S: Final = 10.0
"""How often an idle node sends its status to a random peer, in case a topology push was lost."""


class Agreement:
    """One node's consensus state machine, which acts through storage and the outbox."""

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
        """The monotonic time at which `on_tick` is next due."""
        self.acceptor = Acceptor(storage, self.chain.newest.epoch + 1)
        self._outbox = outbox
        self._rng = rng
        self._progress = progress
        self._patient_since_s: float | None = None
        """When this node began to wait for its turn to drive, or None if there is no work."""
        self._reports = MemberReports()
        self._question = 0
        """The ID of this node's latest catch-up query, or 0 if there is none."""
        self._proposal: Proposal | None = None
        self._next_attempt_s = 0.0
        self.wish: ClusterMap | None = None
        """The topology that an operator requested, kept until a newer one is decided."""
        self._giving_up = b"", ""
        """The hash of the last requested or proposed topology, with any cancellation reason."""
        self.learned_s = 0.0
        """The monotonic time at which the newest topology was learned."""
        self.waits: tuple[str, ...] = ()
        """The reasons why this node, as the driver, cannot propose the next topology yet."""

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

    # ------------------------------------------------------------ driving

    @property
    def uuid(self) -> str:
        """The disk UUID under which this node votes."""
        return self._identity.storage_uuid

    @property
    def is_member(self) -> bool:
        """Whether the newest topology lists this node with its current disk."""
        return self.chain.newest.lists(self.name, self.uuid)

    @property
    def is_removed(self) -> bool:
        """Whether this node's disk has been permanently removed from the cluster."""
        return self.uuid in self.chain.newest.removed

    def on_tick(self, now: Instant, reachable: Collection[str]) -> None:
        """Catch up, drive a change, or send an idle status message, whichever is due."""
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
        """Whether this node has a requested or an accepted topology that is still undecided."""
        return self.wish is not None or bool(self.acceptor.vote.document)

    @property
    def _has_work(self) -> bool:
        """Whether a new topology needs to be proposed."""
        return self.is_voting or self.chain.newest.has_work or self.knows_new_disk

    @property
    def knows_new_disk(self) -> bool:
        """Whether some member is running on a new disk that has no vote yet."""
        return self._reports.knows_new_disk(self.chain.newest)

    def _work(self, now: Instant, reachable: Collection[str]) -> None:
        """Propose the operator's request, or drive the change if it is this node's turn."""
        if self._patient_since_s is None:
            self._patient_since_s = now.monotonic_s + self._rng.random()
        earlier_voters = [
            voter.name for voter in self.chain.newest.voters if voter.name < self.name
        ]
        delay_s = PATIENCE_S * len(set(earlier_voters).intersection(reachable))
        if self.acceptor.vote.document:
            delay_s = UNDECIDED_PATIENCE_S
        is_driver = not delay_s or now.monotonic_s >= self._patient_since_s + delay_s
        if not is_driver:
            self.waits = ()
        if now.monotonic_s < self._next_attempt_s:
            return
        if self.wish is not None and why_illegal(self.chain.newest, self.wish):
            self.wish = None  # another topology was decided first
        elif self.wish is not None:
            self._propose(self.wish, now)
        elif is_driver:
            self._drive(now)

    def on_link(self, peer: str) -> None:
        """Compare epochs with a newly connected peer, repeating any catch-up query."""
        self._outbox.send(peer, self.status(asks=self._question))

    def ask_for(self, wanted: ClusterMap, *, gives_up: str = "") -> None:
        """Keep proposing `topology` until it or a competing topology is decided.

        If the topology cancels a change, `cancel_reason` says why.
        """
        self.wish = wanted
        self._giving_up = wanted.hash, gives_up
        self.next_s = 0.0

    def _drive(self, now: Instant) -> None:
        """Propose an accepted topology again, since it may be decided, or else the next step."""
        newest = self.chain.newest
        if self.acceptor.vote.document:
            self._propose(ClusterMap.from_document(self.acceptor.vote.document), now)
            return
        if self._reports.is_time_to_ask(now.monotonic_s):
            self._send_to_all(self.status(asks=self._outbox.next_id()))
        self._reports.hear(self.name, self.status(), now.monotonic_s)
        step = next_map(newest, self._reports.of_members(newest, now.monotonic_s))
        self.waits = step.waits
        if step.proposal is not None:
            self._giving_up = step.proposal.hash, step.gives_up
            self._propose(step.proposal, now)

    # ------------------------------------------------------------ dissemination

    def status(self, *, asks: int = 0, answers: int = 0) -> MapStatus:
        """Return this node's newest epoch and its progress on that topology.

        `asks` is a query ID that requests a response, and `answers` echoes such an ID.
        """
        newest = self.chain.newest
        is_active = self.chain.in_force is newest
        return MapStatus(
            self.uuid,
            self.chain.epoch,
            newest.hash,
            self.chain.in_doubt,
            bool(self.acceptor.vote.document),
            is_active and self._progress.is_whole,
            is_active and self._progress.is_drained,
            asks,
            answers,
        )

    def _send_to_all(self, message: PeerMessage, *, also: Collection[str] = ()) -> None:
        names = [*self.chain.newest.by_name, *sorted(also)]
        self._outbox.send_to_all([name for name in names if name != self.name], message)

    def on_other_epoch(self, peer: str, epoch: int) -> None:
        """Push the topology to a peer that is behind, or prompt a peer that is ahead to push."""
        if epoch < self.chain.epoch:
            self.push(peer)
        elif epoch > self.chain.epoch:
            self._outbox.send(peer, self.status())

    def push(self, peer: str) -> None:
        """Send the newest topology to a peer that is behind, at most once per turn."""
        queued = self._outbox.to_peers.get(peer, ())
        if not any(isinstance(message, MapNews) for message in queued):
            self._outbox.send(peer, MapNews(self.chain.newest.document))

    def on_map_status(self, sender: str, message: MapStatus, now: Instant) -> None:
        """Record a peer's status, reconcile epochs, and respond if the status is a query."""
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
        """Stop proposing and voting until this stale disk has caught up with the topology log."""
        self.chain.doubt()
        self._proposal = self.wish = None
        self.next_s = 0.0
        self._read_on()

    def _read_on(self) -> None:
        """Query all known nodes for a newer topology, under a fresh query ID."""
        self._question = self._outbox.next_id()
        self._send_to_all(self.status(asks=self._question), also=self.chain.strangers)
        self._end_reading()

    def _end_reading(self) -> None:
        """Mark the log as current once the responses rule out a newer topology."""
        if not self.chain.in_doubt or not self._question:
            return
        if self.chain.is_at_the_end(self.name, self._reports.answers_to(self._question)):
            self.chain.trust()
            self._outbox.record("map_chain_read", epoch=self.chain.newest.epoch)

    def on_map_news(self, sender: str, message: MapNews, now: Instant) -> None:
        """Learn a decided topology."""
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
        proposed_hash, cancel_reason = self._giving_up
        if cancel_reason and proposed_hash == cluster_map.hash:
            self._outbox.record("change_taken_back", epoch=cluster_map.epoch, why=cancel_reason)
        if self.chain.in_doubt:
            self._read_on()  # writes may be waiting for a node that has just joined

    def force(self, cluster_map: ClusterMap, now: Instant) -> None:
        """Adopt a topology without consensus, on an operator's authority."""
        self._outbox.record("map_forced", epoch=cluster_map.epoch)
        self._learn(cluster_map, now)

    # ------------------------------------------------------------ proposer

    def _propose(self, wanted: ClusterMap, now: Instant) -> None:
        """Start a Paxos round with a ballot that has never been used."""
        newest = self.chain.newest
        ballot = (self.acceptor.vote.promised[0] + 1, self._rng.getrandbits(BALLOT_BITS), self.name)
        self._proposal = Proposal(newest, wanted, ballot)
        self._pause(now)
        prepare = MapPrepare(newest.epoch + 1, newest.hash, ballot)
        self._send_to_all(prepare)
        self.on_map_prepare(self.name, prepare, now)

    def _pause(self, now: Instant) -> None:
        """Delay the next attempt, with jitter so that competing proposers drift apart."""
        self._next_attempt_s = now.monotonic_s + ATTEMPT_S * self._rng.uniform(0.5, 1.5)

    def _own_proposal(self, ballot: Ballot) -> Proposal | None:
        """Return the running proposal if it has this ballot, or else None."""
        proposal = self._proposal
        return proposal if proposal is not None and proposal.ballot == ballot else None

    def on_map_promise(self, sender: str, message: MapPromise, now: Instant) -> None:
        """Count a promise, and send the accept request once a quorum has promised."""
        proposal = self._own_proposal(message.ballot)
        if proposal and proposal.add_promise(message.uuid, message.accepted, message.document):
            previous_hash = self.chain.newest.hash
            accept = MapAccept(message.epoch, previous_hash, message.ballot, proposal.document)
            self._send_to_all(accept)
            self.on_map_accept(self.name, accept, now)

    def on_map_accepted(self, sender: str, message: MapAccepted, now: Instant) -> None:
        """Count an acceptance, and announce the decision once a quorum has accepted.

        The announcement also goes to joining and removed nodes.
        """
        proposal = self._own_proposal(message.ballot)
        if proposal and proposal.add_accepted(message.uuid):
            decided = ClusterMap.from_document(proposal.document)
            recipients = {*self.chain.newest.by_name, *decided.by_name} - {self.name}
            self._outbox.send_to_all(sorted(recipients), MapNews(proposal.document))
            self._learn(decided, now)

    def on_map_outbid(self, sender: str, message: MapOutbid, now: Instant) -> None:
        """Abandon the proposal and back off, because another proposer has a higher ballot."""
        if self._own_proposal(message.ballot):
            self._proposal = None
            self.acceptor.promise(message.promised)  # so that the next ballot is higher
            self._pause(now)

    # ------------------------------------------------------------ acceptor

    def _may_vote(self, sender: str, epoch: int, previous_hash: bytes) -> bool:
        """Return whether this disk votes in the given Paxos instance.

        If the sender is at a different epoch, start reconciling the two nodes.
        """
        newest = self.chain.newest
        if epoch != newest.epoch + 1:
            self.on_other_epoch(sender, epoch - 1)
            return False
        return previous_hash == newest.hash and not self.chain.in_doubt and self.is_member

    def _answer(self, sender: str, message: PeerMessage, now: Instant) -> None:
        """Send a response. One to this node is handled inline and counts in the same commit."""
        if sender != self.name:
            self._outbox.send(sender, message)
        else:
            self.handlers()[type(message)](sender, message, now)

    def on_map_prepare(self, sender: str, message: MapPrepare, now: Instant) -> None:
        """Promise the ballot, unless a higher ballot has been promised."""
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
        """Accept a legal topology, unless a higher ballot has been promised."""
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

    # ------------------------------------------------------------ membership state

    @property
    def coming_or_going(self) -> str:
        """This node's state for status output: `joining`, `leaving`, or "" if it is staying."""
        member, goal = self.chain.newest.by_name.get(self.name), self.chain.newest.goal
        if member is None:
            return "leaving" if self.is_removed else "joining"
        stays = goal is None or any(server.name == self.name for server in goal.servers)
        if member.standing == Standing.LEAVING or not stays:
            return "leaving"
        return "joining" if member.standing == Standing.JOINING else ""

    def may_stop(self) -> bool:
        """Return whether this node was removed and a quorum of the remaining voters knows that.

        Only then is it safe to stop the node.
        """
        newest = self.chain.newest
        return self.is_removed and is_quorum(newest, self._reports.who_know(newest))

    def check_invariants(self) -> None:
        """Assert the invariants that hold between turns."""
        self.acceptor.check_invariants()
        assert self.acceptor.vote.epoch == self.chain.newest.epoch + 1
