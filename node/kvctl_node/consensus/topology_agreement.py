"""One node's part in topology consensus: proposing, voting, learning and disseminating.

To disseminate a topology, two nodes compare epochs with `MapStatus`, and the node that is ahead
sends its topology. To decide on a new one, the voters run Paxos:

    MapPrepare ──▶ promise ──▶ MapAccept ──▶ accepted ──▶ MapNews to all

**Choosing the driver.** Any voter may propose the next topology, but simultaneous proposers would
preempt each other indefinitely. The first reachable voter by name therefore drives a change. If the
topology does not advance, the other voters take over one at a time.

A node with a possibly stale disk only catches up (see `topology_log`). A removed node still sends
its topology to others, because it may be the only node that knows the decision.
"""

import random
from collections.abc import Callable, Collection
from typing import Any, Final

from kvctl_node.consensus.next_topology import choose_next_topology
from kvctl_node.consensus.paxos import Acceptor, Proposal
from kvctl_node.consensus.progress_reports import (
    QUERY_INTERVAL_S,
    ChangeProgress,
    MemberReports,
    query_interval_s,
)
from kvctl_node.consensus.topology_log import TopologyLog
from kvctl_node.errors import ProtocolError
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.ports import Instant, StorageEngine
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.admin_messages import Blocker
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
from kvctl_node.protocol.events import (
    ChangeTakenBack,
    MapChainRead,
    MapDiffers,
    MapForced,
    MapLearned,
)
from kvctl_node.protocol.peer_messages import PeerMessage
from kvctl_node.ring.node_spec import MemberRole
from kvctl_node.topology.cluster_map import ClusterMap, is_quorum
from kvctl_node.topology.transitions import disregards, transition_error

RETRY_INTERVAL_S: Final = 2.0
"""The average delay between proposal attempts."""
BALLOT_BITS: Final = 63
POLL_INTERVAL_S: Final = 0.25
"""The tick interval while there is work to do."""
TAKEOVER_DELAY_S: Final = 5.0
"""How long each voter gets to drive a change before the next voter takes over."""
UNDECIDED_TAKEOVER_DELAY_S: Final = 3.0
"""The takeover delay on a node that has accepted a topology, which may already be decided."""
IDLE_STATUS_INTERVAL_S: Final = 10.0
"""How often an idle node sends its status to a random peer, in case a topology push was lost."""


class ConsensusCoordinator:
    """One node's consensus state machine, which acts through storage and the outbox."""

    def __init__(
        self,
        identity: NodeIdentity,
        topology_log: TopologyLog,
        storage: StorageEngine,
        outbox: Outbox,
        rng: random.Random,
        progress: ChangeProgress,
        *,
        linearizable: bool = False,
    ) -> None:
        self._linearizable = linearizable
        self.name = identity.name
        self._identity = identity
        self.topology_log = topology_log
        self.next_s = 0.0
        """The monotonic time at which `on_tick` is next due."""
        self.acceptor = Acceptor(storage, self.topology_log.newest.epoch + 1)
        self._outbox = outbox
        self._rng = rng
        self._progress = progress
        self._waiting_since_s: float | None = None
        """When this node began to wait for its turn to drive, or None if there is no work."""
        self._reports = MemberReports()
        self._catch_up_id = 0
        """The ID of this node's latest catch-up query, or 0 if there is none."""
        self._proposal: Proposal | None = None
        self._next_attempt_s = 0.0
        self.requested: ClusterMap | None = None
        """The topology that an operator requested, kept until a newer one is decided."""
        self._cancellation = b"", ""
        """The hash of the last requested or proposed topology, with any cancellation reason."""
        self.learned_s = 0.0
        """The monotonic time at which the newest topology was learned."""
        self.blockers: tuple[Blocker, ...] = ()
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
        return self.topology_log.newest.has_disk(self.name, self.uuid)

    @property
    def is_removed(self) -> bool:
        """Whether this node's disk has been permanently removed from the cluster."""
        return self.uuid in self.topology_log.newest.removed

    def on_tick(self, now: Instant, reachable: Collection[str]) -> None:
        """Catch up, drive a change, or send an idle status message, whichever is due."""
        now_s = now.monotonic_s
        self.next_s = now_s + POLL_INTERVAL_S
        if self.topology_log.may_be_stale or not self.is_member:
            self.next_s = now_s + QUERY_INTERVAL_S
            if self._reports.start_poll_if_due(now_s):
                self._send_catch_up_query()
        elif self._has_work:
            self._maybe_propose(now, reachable)
        else:
            self._waiting_since_s = None
            self.next_s = now_s + IDLE_STATUS_INTERVAL_S * self._rng.uniform(0.5, 1.5)
            peers = sorted(
                set(reachable).intersection(self.topology_log.newest.by_name) - {self.name}
            )
            if peers:
                self._outbox.send(self._rng.choice(peers), self.status())

    @property
    def is_voting(self) -> bool:
        """Whether this node has requested or accepted a topology that is still undecided."""
        return self.requested is not None or self._has_accepted

    @property
    def _has_accepted(self) -> bool:
        """Whether this disk holds an accepted proposal that a later round can still recover.

        A stale disk has a new UUID, so the vote that it stored under its old one is void.
        """
        return bool(self.acceptor.vote.document) and self.is_member

    @property
    def _has_work(self) -> bool:
        """Whether a new topology needs to be proposed."""
        return self.is_voting or self.topology_log.newest.is_changing or self.has_unadmitted_disk

    @property
    def has_unadmitted_disk(self) -> bool:
        """Whether some member is running on a new disk that has no vote yet."""
        return self._reports.has_unadmitted_disk(self.topology_log.newest)

    def _maybe_propose(self, now: Instant, reachable: Collection[str]) -> None:
        """Propose the topology that an operator requested, if there is one.

        Otherwise, drive the current change if it is this node's turn to do so.
        """
        if self._waiting_since_s is None:
            self._waiting_since_s = now.monotonic_s + self._rng.random()
        earlier_voters = [
            voter.name for voter in self.topology_log.newest.voters if voter.name < self.name
        ]
        delay_s = TAKEOVER_DELAY_S * len(set(earlier_voters).intersection(reachable))
        if self.acceptor.vote.document:
            delay_s = UNDECIDED_TAKEOVER_DELAY_S
        is_driver = not delay_s or now.monotonic_s >= self._waiting_since_s + delay_s
        if not is_driver:
            self.blockers = ()
        if now.monotonic_s < self._next_attempt_s:
            return
        if self.requested is not None and transition_error(
            self.topology_log.newest, self.requested
        ):
            self.requested = None  # an invalid transition must never be decided
        elif self.requested is not None:
            self._propose(self.requested, now)
        elif is_driver:
            self._drive(now)

    def on_link(self, peer: str) -> None:
        """Compare epochs with a newly connected peer, repeating any catch-up query."""
        self._outbox.send(peer, self.status(asks=self._catch_up_id))
        if peer in self.topology_log.newest.lost:
            self.push(peer)  # After a split, it may have no link on which to ask for the topology.

    def request_topology(self, topology: ClusterMap, *, cancel_reason: str = "") -> None:
        """Keep proposing `topology` until it or a competing topology is decided.

        If the topology cancels a change, `cancel_reason` says why.
        """
        self.requested = topology
        self._cancellation = topology.hash, cancel_reason
        self.next_s = 0.0

    def _drive(self, now: Instant) -> None:
        """Propose the next step of the change.

        If this node has already accepted a topology, propose that one again instead, because it may
        have been decided.
        """
        newest = self.topology_log.newest
        if self.acceptor.vote.document:
            self._propose(ClusterMap.from_document(self.acceptor.vote.document), now)
            return
        interval_s = query_interval_s(now.monotonic_s - self.learned_s)
        self.next_s = min(self.next_s, now.monotonic_s + interval_s / 2)
        if self._reports.start_poll_if_due(now.monotonic_s, interval_s):
            self._broadcast(self.status(asks=self._outbox.next_id()))
        self._reports.record(self.name, self.status(), now.monotonic_s)
        self._reports.forget_silent(newest.lost, now.monotonic_s)
        reports = self._reports.for_members(newest, now.monotonic_s)
        step = choose_next_topology(newest, reports, linearizable=self._linearizable)
        self.blockers = step.blockers
        if step.proposal is not None:
            self._cancellation = step.proposal.hash, step.gives_up
            self._propose(step.proposal, now)

    # ------------------------------------------------------------ dissemination

    def status(self, *, asks: int = 0, answers: int = 0) -> MapStatus:
        """Return this node's newest epoch and its progress on that topology.

        `asks` is a query ID that requests a response, and `answers` echoes such an ID.
        """
        newest = self.topology_log.newest
        is_active = self.topology_log.active is newest
        return MapStatus(
            self.uuid,
            self.topology_log.epoch,
            newest.hash,
            self.topology_log.may_be_stale,
            self._has_accepted,
            is_active and self._progress.is_caught_up,
            is_active and self._progress.is_drained,
            asks,
            answers,
        )

    def _broadcast(self, message: PeerMessage, *, also: Collection[str] = ()) -> None:
        names = [*self.topology_log.newest.by_name, *sorted(also)]
        self._outbox.send_to_all([name for name in names if name != self.name], message)

    def on_peer_epoch(self, peer: str, epoch: int) -> None:
        """Reconcile epochs with a peer.

        A peer that is behind is sent this node's topology. A peer that is ahead is prompted to send
        its own.
        """
        if epoch < self.topology_log.epoch:
            self.push(peer)
        elif epoch > self.topology_log.epoch:
            self._outbox.send(peer, self.status())

    def push(self, peer: str) -> None:
        """Send the newest topology to a peer that is behind, at most once per turn."""
        queued = self._outbox.to_peers.get(peer, ())
        if not any(isinstance(message, MapNews) for message in queued):
            self._outbox.send(peer, MapNews(self.topology_log.newest.document))

    def on_map_status(self, sender: str, message: MapStatus, now: Instant) -> None:
        """Record a peer's status, reconcile epochs, and respond if the status is a query."""
        newest = self.topology_log.newest
        self._reports.record(sender, message, now.monotonic_s)
        if self.has_unadmitted_disk:
            self.next_s = min(self.next_s, now.monotonic_s + POLL_INTERVAL_S)
        self.on_peer_epoch(sender, message.epoch)
        if message.epoch == self.topology_log.epoch > 0 and message.hash != newest.hash:
            ours, theirs = newest.hash.hex(), message.hash.hex()
            self._outbox.record(
                MapDiffers(peer=sender, epoch=message.epoch, ours=ours, theirs=theirs)
            )
        if message.asks:
            self._outbox.send(sender, self.status(answers=message.asks))
        elif not message.answers and message.epoch == self.topology_log.epoch:
            self._repeat_catch_up_query(sender)
        self._maybe_finish_catch_up()

    def _repeat_catch_up_query(self, peer: str) -> None:
        """Query a peer again after it has sent an unsolicited status.

        A peer does that when its link to this node opens, so an earlier response was dropped.
        """
        if self.topology_log.may_be_stale and self._catch_up_id:
            self._outbox.send(peer, self.status(asks=self._catch_up_id))

    def on_stale_disk(self) -> None:
        """Stop proposing and voting until this stale disk has caught up with the topology log."""
        self.topology_log.mark_stale()
        self._proposal = self.requested = None
        self.next_s = 0.0
        self._send_catch_up_query()

    def _send_catch_up_query(self) -> None:
        """Query all known nodes for a newer topology, under a fresh query ID."""
        self._catch_up_id = self._outbox.next_id()
        self._broadcast(self.status(asks=self._catch_up_id), also=self.topology_log.unlisted_nodes)
        self._maybe_finish_catch_up()

    def _maybe_finish_catch_up(self) -> None:
        """Mark the log as current once the responses rule out a newer topology."""
        if not self.topology_log.may_be_stale or not self._catch_up_id:
            return
        if self.topology_log.is_caught_up(self.name, self._reports.responses_to(self._catch_up_id)):
            self.topology_log.mark_current()
            self._outbox.record(MapChainRead(epoch=self.topology_log.newest.epoch))

    def on_map_news(self, sender: str, message: MapNews, now: Instant) -> None:
        """Learn a decided topology. Many peers announce the same one, and decoding it is costly."""
        log = self.topology_log
        if log.is_provisional or message.document != log.newest.document:
            self._learn(ClusterMap.from_document(message.document), now)

    def _learn(self, cluster_map: ClusterMap, now: Instant) -> None:
        previous = self.topology_log.newest
        if not self.topology_log.learn(cluster_map):
            return
        if disregards(cluster_map, previous, self.name, self.uuid):
            self.topology_log.set_disregarded(disregarded=True)
        self.acceptor.advance(cluster_map.epoch + 1)
        self._proposal = self.requested = None
        self._catch_up_id, self.blockers = 0, ()
        self._reports.forget(cluster_map.lost)
        self._waiting_since_s = None
        self.learned_s = now.monotonic_s
        self.next_s = self._next_attempt_s = 0.0
        self._outbox.record(
            MapLearned(
                epoch=cluster_map.epoch,
                hash=cluster_map.hash.hex(),
                phase=cluster_map.phase.name.lower(),
            )
        )
        proposed_hash, cancel_reason = self._cancellation
        if cancel_reason and proposed_hash == cluster_map.hash:
            self._outbox.record(ChangeTakenBack(epoch=cluster_map.epoch, why=cancel_reason))
        if self.topology_log.may_be_stale:
            self._send_catch_up_query()  # writes may be waiting for a node that has just joined

    def force(self, cluster_map: ClusterMap, now: Instant) -> None:
        """Adopt a topology without consensus, on an operator's authority."""
        self._outbox.record(MapForced(epoch=cluster_map.epoch))
        self._learn(cluster_map, now)

    # ------------------------------------------------------------ proposer

    def _propose(self, topology: ClusterMap, now: Instant) -> None:
        """Start a Paxos round with a ballot that has never been used."""
        newest = self.topology_log.newest
        ballot = (self.acceptor.vote.promised[0] + 1, self._rng.getrandbits(BALLOT_BITS), self.name)
        self._proposal = Proposal(newest, topology, ballot)
        self._back_off(now)
        prepare = MapPrepare(newest.epoch + 1, newest.hash, ballot)
        self._broadcast(prepare)
        self.on_map_prepare(self.name, prepare, now)

    def _back_off(self, now: Instant) -> None:
        """Delay the next attempt, with jitter so that competing proposers drift apart."""
        self._next_attempt_s = now.monotonic_s + RETRY_INTERVAL_S * self._rng.uniform(0.5, 1.5)

    def _proposal_for(self, ballot: Ballot) -> Proposal | None:
        """Return the running proposal if it has this ballot, or else None."""
        proposal = self._proposal
        return proposal if proposal is not None and proposal.ballot == ballot else None

    def on_map_promise(self, sender: str, message: MapPromise, now: Instant) -> None:
        """Count a promise, and send the accept request once a quorum has promised."""
        proposal = self._proposal_for(message.ballot)
        if proposal and proposal.add_promise(message.uuid, message.accepted, message.document):
            previous_hash = self.topology_log.newest.hash
            accept = MapAccept(message.epoch, previous_hash, message.ballot, proposal.document)
            self._broadcast(accept)
            self.on_map_accept(self.name, accept, now)

    def on_map_accepted(self, sender: str, message: MapAccepted, now: Instant) -> None:
        """Count an acceptance, and announce the decision once a quorum has accepted.

        The announcement also goes to joining and removed nodes.
        """
        proposal = self._proposal_for(message.ballot)
        if proposal and proposal.add_accepted(message.uuid):
            decided = ClusterMap.from_document(proposal.document)
            recipients = {*self.topology_log.newest.by_name, *decided.by_name} - {self.name}
            self._outbox.send_to_all(sorted(recipients), MapNews(proposal.document))
            self._learn(decided, now)

    def on_map_outbid(self, sender: str, message: MapOutbid, now: Instant) -> None:
        """Abandon the proposal and back off, because another proposer has a higher ballot."""
        if self._proposal_for(message.ballot):
            self._proposal = None
            self.acceptor.promise(message.promised)  # so that the next ballot is higher
            self._back_off(now)

    # ------------------------------------------------------------ acceptor

    def _may_vote(self, sender: str, epoch: int, previous_hash: bytes) -> bool:
        """Return whether this disk votes in the given Paxos instance.

        If the sender is at a different epoch, start reconciling the two nodes.
        """
        newest = self.topology_log.newest
        if epoch != newest.epoch + 1:
            self.on_peer_epoch(sender, epoch - 1)
            return False
        return (
            previous_hash == newest.hash and not self.topology_log.may_be_stale and self.is_member
        )

    def _respond(self, sender: str, message: PeerMessage, now: Instant) -> None:
        """Send a response.

        A response addressed to this node is handled inline, so it takes effect in the same commit.
        """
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
            self._respond(sender, MapOutbid(epoch, ballot, self.acceptor.vote.promised), now)
            return
        vote = self.acceptor.vote
        promise = MapPromise(epoch, ballot, self.uuid, vote.accepted, vote.document)
        self._respond(sender, promise, now)

    def on_map_accept(self, sender: str, message: MapAccept, now: Instant) -> None:
        """Accept a legal topology, unless a higher ballot has been promised."""
        if not self._may_vote(sender, message.epoch, message.previous_hash):
            return
        epoch, ballot = message.epoch, message.ballot
        reason = transition_error(
            self.topology_log.newest, ClusterMap.from_document(message.document)
        )
        if reason:
            raise ProtocolError(f"rejected the proposed topology for epoch {epoch}: {reason}")
        if not self.acceptor.accept(ballot, message.document):
            self._respond(sender, MapOutbid(epoch, ballot, self.acceptor.vote.promised), now)
            return
        self.next_s = min(self.next_s, now.monotonic_s + POLL_INTERVAL_S)
        self._respond(sender, MapAccepted(epoch, ballot, self.uuid), now)

    # ------------------------------------------------------------ membership state

    @property
    def transition_state(self) -> str:
        """This node's state for status output: `joining`, `leaving`, or "" if it is staying."""
        member, goal = (
            self.topology_log.newest.by_name.get(self.name),
            self.topology_log.newest.goal,
        )
        if member is None:
            return "leaving" if self.is_removed else "joining"
        stays = goal is None or any(server.name == self.name for server in goal.servers)
        if member.role == MemberRole.LEAVING or not stays:
            return "leaving"
        return "joining" if member.role == MemberRole.JOINING else ""

    def is_decommission_complete(self) -> bool:
        """Return whether this node was removed and a quorum of the remaining voters knows that.

        Only then is it safe to stop the node.
        """
        newest = self.topology_log.newest
        return self.is_removed and is_quorum(newest, self._reports.disks_with_topology(newest))

    def check_invariants(self) -> None:
        """Assert the invariants that hold between turns."""
        self.acceptor.check_invariants()
        assert self.acceptor.vote.epoch == self.topology_log.newest.epoch + 1
