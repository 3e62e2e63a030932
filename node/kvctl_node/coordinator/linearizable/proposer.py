"""The coordinator of one request for a linearizable key, which acts as the Paxos proposer."""

import random
from collections.abc import Callable
from enum import Enum
from typing import Any, Final, cast

from msgspec.structs import replace

from kvctl_node.causality.dvvset import encode_object
from kvctl_node.causality.register import ACTOR, NO_PROPOSAL, Proposal, decode_proposal
from kvctl_node.config.data_centers import majority
from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    UnfinishedRequest,
)
from kvctl_node.coordinator.fanout import store_local_hints
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.coordinator.linearizable import responses
from kvctl_node.coordinator.linearizable.key_queues import KeyQueues, lifetime_ms, queue_timeout_ms
from kvctl_node.coordinator.linearizable.writes import Write, parse_write
from kvctl_node.coordinator.put_responses import failure_kind_of, storage_backpressure, update_name
from kvctl_node.coordinator.quorum import Quorum, QuorumGroup
from kvctl_node.coordinator.read_before_write import as_retry
from kvctl_node.coordinator.recent_operations import RequestSubject
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.errors import ConditionFailedError, FailureKind, InvalidRequestError, StoreError
from kvctl_node.ports import Instant, Record
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    ClientUpdate,
    Failed,
    GetDone,
)
from kvctl_node.protocol.events import KeyWritten
from kvctl_node.protocol.peer_messages import ReplicaRefused
from kvctl_node.protocol.register_messages import (
    KeyAccept,
    KeyAccepted,
    KeyOutbid,
    KeyPrepare,
    KeyRead,
    KeyState,
    RegisterRequest,
)
from kvctl_node.protocol.request_facts import Exchange, RequestFacts, Step
from kvctl_node.protocol.trace_messages import NEXT_ROUND, ROUND_BITS
from kvctl_node.replication.replica.acceptor import KeyAcceptor

BACKOFF_STEP_MS: Final = 40
"""A proposer that is outbid again waits for up to this long, times the number of its retries."""
ROUNDS_RESERVED: Final = 3
"""A queued request starts only if it has time for this many rounds: two, and one to spare."""


class Phase(Enum):
    """What a proposer is waiting for."""

    QUEUED = "queue"
    READING = "read"
    PREPARING = "prepare"
    ACCEPTING = "accept"
    BACKING_OFF = "backoff"


class Proposers:
    """The state that all proposers of a node share."""

    def __init__(
        self, acceptor: KeyAcceptor, in_flight: RequestsInFlight, rng: random.Random
    ) -> None:
        self.acceptor = acceptor
        self.in_flight = in_flight
        self.rng = rng
        self.queues = KeyQueues()
        self.highest_seen = 0
        """The highest ballot that outbid this node. A restarted peer rejects all keys below it."""

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {KeyOutbid: self.on_outbid}

    def on_outbid(self, sender: str, message: KeyOutbid, now: Instant) -> None:
        """Remember the ballot even if its round has ended, then notify the proposer."""
        self.highest_seen = max(self.highest_seen, message.ballot)
        self.in_flight.on_reply(sender, message, now)


class Proposer(RequestCoordinator):
    """Coordinator for a get, put or delete of a linearizable key, on one of its primaries."""

    _quorum: Quorum
    """The tally of the current round."""

    def __init__(
        self,
        here: CoordinatingNode,
        shared: Proposers,
        request: ClientPut | ClientGet,
        partition: int,
        plan: ReplicaPlan,
        origin: Origin,
        now: Instant,
    ) -> None:
        super().__init__(here, origin, request.deadline_ms, now)
        self._shared = shared
        self._request = request
        self._partition = partition
        self._plan = plan
        self._phase = Phase.QUEUED
        self._rounds: list[str] = []
        self._write: Write | None = None
        """The write that this proposer may still apply, or None if it only reads."""
        self._may_be_applied = isinstance(request, ClientPut) and request.attempt > 0
        """Whether this write may have been proposed, here or by an earlier attempt."""
        self._ballot = 0
        self._actor_epoch = 0
        """The node's actor epoch when the round began. It rises whenever a record is lost."""
        self._local_content = b""
        self._held: dict[str, bytes] = {}
        """The encoded object that each replica reported in the last read or prepare round."""
        self._voters: list[str] = []
        """The replicas in `_held` that voted for what they hold."""
        self._proposal = NO_PROPOSAL
        self._rejection: StoreError | None = None
        """Why the write does not apply to the highest proposal, or None if it does."""
        self._was_absent = False
        """Whether the write is a delete that found no value."""
        self._was_outbid = False
        self._retries = 0
        left_ms = lifetime_ms(request, here.timing, now)
        self._ends_ms = _monotonic_ms(now) + left_ms
        """The end of the request's lifetime. This and the following times are monotonic."""
        self._due_ms = _monotonic_ms(now) + queue_timeout_ms(request, left_ms)
        """The end of the current phase."""
        self._round_began_ms = 0
        self._round_ms = 0
        """The duration of the last round that reached its quorum."""

    # ------------------------------------------------------------ events

    def start(self, now: Instant) -> None:
        here, request = self.here, self._request
        if isinstance(request, ClientPut) and not self._may_be_applied:
            try:
                self._write = parse_write(request, here.cluster_id, here.limits)
            except InvalidRequestError as error:
                self.fail_with(error, failure_kind_of(error))
                return
        if self._shared.queues.acquire(request, self, now):
            self._begin(now)

    def on_turn(self, round_ms: int, now: Instant) -> bool:
        """Leave the queue, and return whether the request has started."""
        starts = self._has_time_for_rounds(round_ms, now)
        self._shared.in_flight.step(self, now, self._leave_queue if starts else self.on_deadline)
        return starts

    def _has_time_for_rounds(self, round_ms: int, now: Instant) -> bool:
        """Return whether to start. A write that times out after its proposal is indeterminate."""
        needed_ms = min(ROUNDS_RESERVED * round_ms, self.here.timing.replica_timeout_ms)
        return _monotonic_ms(now) + needed_ms <= self._due_ms

    def _leave_queue(self, now: Instant) -> None:
        self._renew_id()  # This cancels the queue's timer.
        self._begin(now)

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if self._phase in (Phase.QUEUED, Phase.BACKING_OFF):
            return
        quorum = self._quorum
        if not quorum.is_waiting_for(sender):
            return
        if isinstance(message, KeyState):
            content = message.content
            self._held[sender] = self._local_content if content is None else content
            if message.voted:
                self._voters.append(sender)
        if isinstance(message, KeyState | KeyAccepted):
            quorum.add_ack(sender)
        else:
            self._was_outbid |= isinstance(message, KeyOutbid)
            quorum.add_failure(sender)
        self._check_round(now)

    def on_link_lost(self, peer: str, now: Instant) -> None:
        self.on_reply(peer, ReplicaRefused(self.id, FailureKind.UNAVAILABLE, "unreachable"), now)

    def on_deadline(self, now: Instant) -> None:
        if self.answered:
            self._finish(now)
        elif self._phase is Phase.BACKING_OFF:
            self._prepare(now)
        elif self._phase is Phase.QUEUED:
            self._fail(responses.contended(self.origin.request_id, busy=True))
        elif self._was_outbid:
            self._fail(responses.contended(self.origin.request_id))
        else:
            self.timed_out = True
            self._fail(responses.no_majority(self.origin.request_id, self._quorum, self._plan))

    @property
    def due_ms(self) -> int:
        return self._due_ms

    # ------------------------------------------------------------ rounds

    def _begin(self, now: Instant) -> None:
        if self._write is not None:
            self._prepare(now)
        elif (record := self._open_round(Phase.READING, now)) is not None:
            request = KeyRead(self.id, self._request.key, record.digest, self.deadline_ms)
            self._send(record, request, now)

    def _prepare(self, now: Instant) -> None:
        record = self._open_round(Phase.PREPARING, now)
        if record is not None:
            shared, key = self._shared, self._request.key
            self._ballot = 1 + max(shared.acceptor.highest_ballot(key, record), shared.highest_seen)
            request = KeyPrepare(self.id, key, self._ballot, record.digest, self.deadline_ms)
            self._send(record, request, now)

    def _propose(self, proposal: Proposal, now: Instant) -> None:
        record = self._open_round(Phase.ACCEPTING, now)
        if record is not None:
            self._proposal = proposal
            content = encode_object(proposal.to_object())
            self._send(
                record, KeyAccept(self.id, self._request.key, content, self.deadline_ms), now
            )

    def _open_round(self, phase: Phase, now: Instant) -> Record | None:
        """Enter `phase` and return the local record. Fail the request if the round cannot start."""
        here, request_id = self.here, self.origin.request_id
        self._enter(phase)
        self._rounds.append(phase.value)
        self._round_began_ms = _monotonic_ms(now)
        if phase is not Phase.ACCEPTING:
            self._renew_deadline(now)
        self._quorum, self._was_outbid = self._new_quorum(), False
        self._actor_epoch = here.replica.identity.actor_epoch
        record = self._shared.acceptor.read_as_voter(self._partition, self._request.key)
        if self.is_expired(now):
            self._fail(responses.contended(request_id))
        elif self._quorum.is_missed:
            self._fail(responses.no_majority(request_id, self._quorum, self._plan))
        elif record is None:
            self._fail(responses.may_not_vote(request_id, here.name))
        elif phase is not Phase.READING and not here.storage.accepts_writes():
            self._fail(storage_backpressure(request_id, here))
        return None if self.done else record

    def _renew_deadline(self, now: Instant) -> None:
        """Restart the replica timeout, within the request's lifetime.

        An accept round keeps the deadline of its prepare round. Tombstone GC requires that no
        message carries a record for longer than the replica timeout after it was read.
        """
        left_ms = min(
            self.here.timing.replica_timeout_ms,
            self._ends_ms - _monotonic_ms(now),
            self._request.deadline_ms - now.wall_ms,
        )
        self.deadline_ms, self._due_ms = now.wall_ms + left_ms, _monotonic_ms(now) + left_ms

    def _enter(self, phase: Phase) -> None:
        """Enter `phase` under a new ID, so that late replies and timers are ignored."""
        if self._phase is not Phase.QUEUED:
            self._renew_id()
        self._phase = phase

    def _renew_id(self) -> None:
        is_last = self.id & ROUND_BITS == ROUND_BITS
        self.id = self.here.outbox.next_id() if is_last else self.id + NEXT_ROUND

    def _new_quorum(self) -> Quorum:
        """Return a tally that needs a majority of each replica set, or a higher explicit R or W."""
        ring, request, nodes = self.here.ring, self._request, self._plan.by_node
        requested = request.r if isinstance(request, ClientGet) else request.w
        groups = []
        for row in ring.replica_sets(self._partition):
            needed = min(len(row), max(requested, majority(len(row))))
            groups.append(QuorumGroup(needed, [node for node in row if node in nodes], len(row)))
        quorum = Quorum(groups, nodes)
        for node in self._plan.others:
            if not self.here.liveness.can_reach(node):
                quorum.add_failure(node)
        return quorum

    def _send(self, record: Record, message: RegisterRequest, now: Instant) -> None:
        """Handle a round's message locally, and send it to the other replicas if that succeeds."""
        here = self.here
        reply = self._shared.acceptor.vote(self._partition, record, message)
        if isinstance(reply, KeyOutbid):
            self._retry(now)
            return
        if not isinstance(message, KeyAccept):
            self._local_content, self._held, self._voters = record.content, {}, []
        elif self._write is not None and self._rejection is None:
            self._write, self._may_be_applied = None, True
        if here.tracer.active and isinstance(reply, KeyAccepted):
            here.tracer.facts.on_stored(self.id)
        here.outbox.send_to_all(self._plan.others, message)
        self.on_reply(here.name, reply, now)

    def _retry(self, now: Instant) -> None:
        """Prepare again after a failed round: at once the first time, then after a random pause."""
        self._retries += 1
        if self._retries == 1:
            self._prepare(now)
            return
        pause_ms = self._shared.rng.randint(1, BACKOFF_STEP_MS * (self._retries - 1))
        self._due_ms = min(_monotonic_ms(now) + pause_ms, self._ends_ms)
        self._enter(Phase.BACKING_OFF)

    # ------------------------------------------------------------ decisions

    def _check_round(self, now: Instant) -> None:
        quorum, phase = self._quorum, self._phase
        if not self.answered:
            if quorum.is_reached:
                self._round_ms = _monotonic_ms(now) - self._round_began_ms
            if quorum.is_reached and self._may_have_lost_own_vote():
                self._retry(now)
                return
            if quorum.is_reached and phase is Phase.ACCEPTING:
                self._respond_with(self._proposal)
            elif quorum.is_reached:
                self._decide(now)
                return
            elif self._was_outbid and (quorum.is_missed or phase is Phase.PREPARING):
                self._retry(now)
                return
            elif quorum.is_missed:
                self._fail(responses.no_majority(self.origin.request_id, quorum, self._plan))
                return
        if quorum.is_complete:
            self._finish(now)

    def _may_have_lost_own_vote(self) -> bool:
        """Return whether the local record may have been lost during this round.

        Other replicas recover a lost proposal from the coordinator, which stores it first. The
        coordinator may not recover it, because its peers may not have received it yet.
        """
        return self._actor_epoch != self.here.replica.identity.actor_epoch

    def _decide(self, now: Instant) -> None:
        """Choose the next step from the records that a majority has reported."""
        proposals = [decode_proposal(content) for content in {*self._held.values()}]
        highest = max(proposals, key=lambda proposal: proposal.ballot)
        is_chosen = len(proposals) == 1 and len(self._voters) == len(self._held)
        if highest.has_expired(now.wall_ms):
            stamp_ms = max(highest.stamp_ms, now.wall_ms)
            highest = replace(highest, value=None, expires_ms=None, stamp_ms=stamp_ms)
            is_chosen = False
        written = None if self._write is None else self._apply(self._write, highest, now)
        if written is not None:
            self._propose(written, now)
        elif is_chosen:
            self._respond_with(highest)
            self.done = True
        elif self._phase is Phase.READING:
            self._prepare(now)
        else:
            self._propose(replace(highest, ballot=self._ballot), now)

    def _apply(self, write: Write, previous: Proposal, now: Instant) -> Proposal | None:
        """Return the proposal that replaces `previous`, or None if the write does not apply."""
        try:
            (value, expires_ms), self._rejection = write.resolve(previous), None
        except (ConditionFailedError, InvalidRequestError) as error:
            self._rejection = error
            return None
        self._was_absent = value is None and previous.value is None
        request, ballot = self._request, self._ballot
        assert isinstance(request, ClientPut)
        stamp_ms = max(previous.stamp_ms, now.wall_ms)
        request_id = (request.client, request.sequence)
        return Proposal(ballot, ballot, value, request_id, stamp_ms, expires_ms)

    # ------------------------------------------------------------ responses

    def _respond_with(self, chosen: Proposal) -> None:
        """Answer the request, given the proposal that is now known to be chosen."""
        request, request_id = self._request, self.origin.request_id
        if isinstance(request, ClientGet):
            self.respond(self._get_done(request, chosen))
        elif self._rejection is not None:
            self.respond(responses.not_applicable(request_id, self._rejection, chosen))
        elif chosen.request == (request.client, request.sequence) and (
            chosen.value is not None or not isinstance(request, ClientUpdate)  # It has expired.
        ):
            name, quorum, plan = self.here.name, self._quorum, self._plan
            self.respond(responses.put_done(request, chosen, name, quorum, plan, self._was_absent))
            self._record_write_event(chosen)
        else:
            self.respond(responses.not_current(request_id))

    def _get_done(self, request: ClientGet, chosen: Proposal) -> GetDone:
        here, quorum = self.here, self._quorum
        explanation = None
        if request.explain:
            explanation = responses.explain_read(
                here, self._partition, chosen, quorum, self._held, self._rounds
            )
        elif request.lists:
            explanation = {"written_ms": [(ACTOR, chosen.revision, chosen.stamp_ms)]}
        return GetDone(
            self.origin.request_id,
            responses.visible_content(chosen),
            here.name,
            tuple(quorum.acked),
            self._plan.degraded,
            explanation,
            wall_ms=self.began.wall_ms,
        )

    def _fail(self, failed: Failed) -> None:
        """Finish with a definite failure, or an indeterminate one if the write was proposed."""
        if self._may_be_applied:
            failed = responses.outcome_unknown(failed.id, failed.message, failed.cause)
        self.reject(failed)

    def respond(self, reply: ClientReply) -> None:
        super().respond(reply)
        if self._phase is not Phase.QUEUED:
            self._shared.queues.release(self._request.key, self._round_ms)

    def _finish(self, now: Instant) -> None:
        """Store hints for the replicas that did not accept the chosen proposal."""
        self.done = True
        acked = self._quorum.acked
        missed = [node for node in self._plan.others if node not in acked]
        if missed or self._plan.missing:
            targets = (*missed, *self._plan.missing)
            store_local_hints(self.here, targets, self._partition, self._request.key, now)

    def _record_write_event(self, chosen: Proposal) -> None:
        outbox, plan = self.here.outbox, self._plan
        if not outbox.admit_write_event(self._request.key, self.began.monotonic_s):
            return
        outbox.record(
            KeyWritten(
                key=self._request.key.decode("utf-8", "replace"),
                op=self.subject().op,
                how="paxos",
                update=update_name(self._request),
                dot=(ACTOR, chosen.revision),
                version=[(ACTOR, chosen.revision)],
                siblings=1,
                acked=tuple(self._quorum.acked),
                hinted={},
                away=plan.unreachable if plan.degraded else (),
            )
        )

    # ------------------------------------------------------------ queries

    def unfinished_requests(self) -> list[UnfinishedRequest]:
        request = self._request
        if isinstance(request, ClientPut) and self._may_be_applied:
            request = as_retry(request)
        return [(request, self.origin)]

    @property
    def is_operation(self) -> bool:
        return not (isinstance(self._request, ClientGet) and self._request.lists)

    @property
    def current_quorum(self) -> Quorum | None:
        return None if self._phase in (Phase.QUEUED, Phase.BACKING_OFF) else self._quorum

    def facts(self) -> RequestFacts | None:
        facts = super().facts()
        assert facts is not None
        own = self.here.name
        facts.paxos_rounds = list(self._rounds)
        if self._rounds:
            facts.tallies = [self._quorum.tally(cast("Step", self._rounds[-1]))]
        if own in self._held:
            facts.reads[own] = Exchange(reply="done", content=self._local_content)
        return facts

    def subject(self) -> RequestSubject:
        request = self._request
        op = "get" if isinstance(request, ClientGet) else "del" if request.value is None else "put"
        return RequestSubject(op, request.key, self._partition, self._plan)


def _monotonic_ms(now: Instant) -> int:
    return int(now.monotonic_s * 1000)
