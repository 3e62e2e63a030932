"""Mutants of the Paxos protocol. Each one violates a single rule."""

import pytest
from msgspec.structs import replace

from kvctl_node.causality.register import Proposal
from kvctl_node.config import QuorumMode
from kvctl_node.coordinator.forward_filter import ForwardFilter
from kvctl_node.coordinator.forwarding import ForwardedRequest
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.coordinator.linearizable import proposer
from kvctl_node.coordinator.linearizable.key_queues import KeyQueues
from kvctl_node.coordinator.linearizable.proposer import Proposer
from kvctl_node.coordinator.replica_plan import ReplicaPlanner
from kvctl_node.coordinator.routing import RequestRouter
from kvctl_node.core.admission_control import EpochFence
from kvctl_node.errors import FailureKind
from kvctl_node.membership import identity
from kvctl_node.protocol.register_messages import KeyAccept, KeyPrepare, RegisterRequest
from kvctl_node.replication.anti_entropy import responder
from kvctl_node.replication.bootstrap import verdicts
from kvctl_node.replication.bootstrap.streaming_tracker import StreamingTracker
from kvctl_node.replication.replica import local_replica
from kvctl_node.replication.replica.acceptor import KeyAcceptor
from kvctl_node.replication.replica.authority import ReplicaAuthority
from kvctl_node.replication.replica.promises import Promises
from kvctl_node.replication.replica.voting_rights import VotingRights
from kvctl_node.topology.active_ring import ActiveRing


def _after(patch: pytest.MonkeyPatch, owner: type, name: str, action) -> None:
    """Run `action(self)` after every call of a method."""
    method = getattr(owner, name)

    def wrapper(self, *args, **options):
        result = method(self, *args, **options)
        action(self)
        return result

    patch.setattr(owner, name, wrapper)


def _lower_highest_ballot(patch: pytest.MonkeyPatch, kind: type, lower) -> None:
    """Make the acceptor see `lower(ballot)` as its highest ballot for one kind of message."""
    vote, highest_ballot = KeyAcceptor.vote, KeyAcceptor.highest_ballot

    def lenient_vote(self, partition, record, message):
        if isinstance(message, kind):
            self.highest_ballot = lambda *args: lower(highest_ballot(self, *args))
        reply = vote(self, partition, record, message)
        vars(self).pop("highest_ballot", None)
        return reply

    patch.setattr(KeyAcceptor, "vote", lenient_vote)


def accept_ignores_promises(patch: pytest.MonkeyPatch) -> None:
    """Accept every proposal, whatever has been promised."""
    _lower_highest_ballot(patch, KeyAccept, lambda _: 0)


def ballot_is_promised_twice(patch: pytest.MonkeyPatch) -> None:
    """Promise a ballot that equals the highest one."""
    _lower_highest_ballot(patch, KeyPrepare, lambda ballot: ballot - 1)


def promise_is_lost_on_restart(patch: pytest.MonkeyPatch) -> None:
    """Start with a floor of 0 instead of the ceiling."""
    _after(patch, Promises, "__init__", lambda self: setattr(self, "_floor", 0))


def floor_is_never_raised(patch: pytest.MonkeyPatch) -> None:
    """Forget ballots without raising the floor."""
    patch.setattr(Promises, "raise_floor", lambda self, ballot: None)


def reaping_forgets_the_ballot(patch: pytest.MonkeyPatch) -> None:
    """Drop a record without raising the floor to its ballot."""
    patch.setattr(local_replica, "decode_proposal", lambda _: Proposal(0, 0, None, (0, 0), 0))


def holding_counts_as_voting(patch: pytest.MonkeyPatch) -> None:
    """Let a read return a proposal that a majority holds but did not vote for."""
    patch.setattr(KeyAcceptor, "_has_voted", lambda self, key, record: True)


def unchosen_value_is_reported(patch: pytest.MonkeyPatch) -> None:
    """Respond to a read or a failed condition without an accept round."""
    propose = Proposer._propose

    def respond(self, proposal, now):
        if proposal.revision == proposal.ballot:
            propose(self, proposal, now)
        else:
            self._respond_with(proposal)
            self.done = True

    patch.setattr(Proposer, "_propose", respond)


def retry_is_applied_again(patch: pytest.MonkeyPatch) -> None:
    """Treat a client's retry, or a write restarted by a ring change, as a new write."""
    _after(patch, Proposer, "__init__", lambda self: setattr(self, "_may_be_applied", False))


def outbid_write_is_applied_again(patch: pytest.MonkeyPatch) -> None:
    """Start over with the write after its accept round was outbid."""
    retry = Proposer._retry

    def start_over(self, now):
        if self._may_be_applied and not self._request.attempt:
            here = self.here
            self._write = proposer.parse_write(self._request, here.cluster_id, here.limits)
            self._may_be_applied = False
        retry(self, now)

    patch.setattr(Proposer, "_retry", start_over)


def proposed_write_is_reported_as_rejected(patch: pytest.MonkeyPatch) -> None:
    """Report a definite failure although the proposal is stored."""
    patch.setattr(Proposer, "_fail", lambda self, failed: self.reject(failed))


def forward_survives_a_restart(patch: pytest.MonkeyPatch) -> None:
    """Serve a forwarded write that an earlier process may have served."""
    patch.setattr(ForwardFilter, "_may_predate_restart", lambda self, message: False)


def forward_survives_its_eviction(patch: pytest.MonkeyPatch) -> None:
    """Serve a forwarded write that the duplicate table no longer holds."""
    patch.setattr(ForwardFilter, "_may_be_evicted", lambda self, sender, message: False)


def unanswered_forward_is_rejected(patch: pytest.MonkeyPatch) -> None:
    """Report a definite failure if the target of a forward does not respond."""
    patch.setattr(
        ForwardedRequest, "on_deadline", lambda self, now: self.fail(FailureKind.UNAVAILABLE, "")
    )


def batches_bypass_paxos(patch: pytest.MonkeyPatch) -> None:
    """Batch linearizable keys like plain ones."""
    patch.setattr(RequestRouter, "_split_by_protocol", lambda self, requests: (requests, ()))


def expired_value_is_only_hidden(patch: pytest.MonkeyPatch) -> None:
    """Report an expired value as absent without storing a tombstone."""
    propose = Proposer._propose

    def hide(self, proposal, now):
        held = [proposer.decode_proposal(content) for content in self._held.values()]
        if proposal.value is None and any(item.has_expired(now.wall_ms) for item in held):
            self._respond_with(proposal)
            self.done = True
        else:
            propose(self, proposal, now)

    patch.setattr(Proposer, "_propose", hide)


def acceptor_ignores_deadlines(patch: pytest.MonkeyPatch) -> None:
    """Store a proposal however late it arrives."""

    class Timeless:
        def is_expired(self, deadline_ms, now):
            return False

    _after(patch, KeyAcceptor, "__init__", lambda self: setattr(self, "_clock", Timeless()))


def no_epoch_fence(patch: pytest.MonkeyPatch) -> None:
    """Vote on messages from other ring epochs."""
    admit = EpochFence.admit

    def admit_paxos(self, frame):
        paxos = [message for message in frame.messages if isinstance(message, RegisterRequest)]
        return [*admit(self, frame), *paxos]

    patch.setattr(EpochFence, "admit", admit_paxos)


def one_replica_set_is_enough(patch: pytest.MonkeyPatch) -> None:
    """Need a majority of only the replica set that serves reads."""
    patch.setattr(ActiveRing, "replica_sets", lambda self, partition: (self.map.owners[partition],))


def votes_are_never_suspended(patch: pytest.MonkeyPatch) -> None:
    """Vote as soon as plain keys have been rebuilt."""
    patch.setattr(VotingRights, "suspend", lambda self, partitions: None)


def one_source_may_be_missing(patch: pytest.MonkeyPatch) -> None:
    """Vote again after an exchange with all but one of the other replicas."""
    missing = StreamingTracker._missing_vote_sources
    patch.setattr(
        StreamingTracker, "_missing_vote_sources", lambda *args: set(sorted(missing(*args))[1:])
    )


def skipped_partition_counts(patch: pytest.MonkeyPatch) -> None:
    """Count an exchange for a partition that the source left out because of corruption."""
    patch.setattr(StreamingTracker, "_complete_sources", lambda self, _: set(self._sources))


def disk_check_trusts_a_higher_ballot(patch: pytest.MonkeyPatch) -> None:
    """Keep a stale record if the witness holds a proposal that would replace it."""
    patch.setattr(verdicts, "is_proposal", lambda _: False)


def ceiling_is_not_streamed(patch: pytest.MonkeyPatch) -> None:
    """Copy a source's records, but not its ballot ceiling."""
    reply = responder.MerkleReply
    patch.setattr(
        responder,
        "MerkleReply",
        lambda *args, **fields: replace(reply(*args, **fields), ballot_ceiling=0),
    )


def cloned_disk_votes_at_once(patch: pytest.MonkeyPatch) -> None:
    """Trust the disks of a cloned cluster."""
    patch.setattr(identity, "VOTES_SUSPENDED", "unused")


def new_replica_follows_r_and_w(patch: pytest.MonkeyPatch) -> None:
    """Finish bootstrapping as soon as plain keys have caught up."""
    patch.setattr(StreamingTracker, "_may_take_over_votes", lambda self, partition: True)


def fallback_nodes_vote(patch: pytest.MonkeyPatch) -> None:
    """Count fallback nodes toward a majority, as a sloppy quorum does."""
    plan = ReplicaPlanner.plan

    def sloppy_plan(self, partition, mode, level, *, reads):
        return plan(self, partition, QuorumMode.SLOPPY, level, reads=reads)

    patch.setattr(ReplicaPlanner, "plan", sloppy_plan)
    patch.setattr(Proposer, "_new_quorum", lambda self: self._plan.quorum(2))
    patch.setattr(ReplicaAuthority, "may_vote", lambda self, partition, key: True)


def ceiling_is_not_synced(patch: pytest.MonkeyPatch) -> None:
    """Store the ceiling without forcing it to disk."""
    cover = Promises._cover

    def cover_lazily(self, ballot):
        with pytest.MonkeyPatch.context() as during_call:
            during_call.setattr(self._storage, "sync", lambda: None)
            cover(self, ballot)

    patch.setattr(Promises, "_cover", cover_lazily)


def votes_outlive_their_epoch(patch: pytest.MonkeyPatch) -> None:
    """Remember votes across a ring change."""
    patch.setattr(KeyAcceptor, "on_new_ring", lambda self: None)


def round_outlives_its_epoch(patch: pytest.MonkeyPatch) -> None:
    """Let a round continue across a ring change."""
    patch.setattr(RequestsInFlight, "take_unfinished", lambda self, now: [])
    patch.setattr(KeyQueues, "clear", lambda self: None)


def coordinator_sends_before_it_votes(patch: pytest.MonkeyPatch) -> None:
    """Send a round's message even if the coordinator's own acceptor rejects it."""
    send = Proposer._send

    def send_first(self, record, message, now):
        if isinstance(message, KeyAccept):
            self.here.outbox.send_to_all(self._plan.others, message)
        send(self, record, message, now)

    patch.setattr(Proposer, "_send", send_first)


def coordinator_counts_its_lost_vote(patch: pytest.MonkeyPatch) -> None:
    """Complete a round although the coordinator has lost its record."""
    patch.setattr(Proposer, "_may_have_lost_own_vote", lambda self: False)


def lost_vote_returns_with_its_record(patch: pytest.MonkeyPatch) -> None:
    """Remember a vote even after a promise that did not report it."""
    vote = KeyAcceptor.vote

    def keep_votes(self, partition, record, message):
        before = dict(self._votes)
        reply = vote(self, partition, record, message)
        self._votes = before | self._votes
        return reply

    patch.setattr(KeyAcceptor, "vote", keep_votes)


def recovery_chooses_by_revision(patch: pytest.MonkeyPatch) -> None:
    """Continue from the proposal with the highest revision instead of the highest ballot."""

    def by_revision(*values, key=None):
        return max(*values, key=key and (lambda proposal: (proposal.revision, proposal.ballot)))

    patch.setattr(proposer, "max", by_revision, raising=False)
