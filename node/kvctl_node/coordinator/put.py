"""The put coordinator, from the client's request to the last replica's acknowledgment.

The coordinator is a state machine, like Riak's `riak_kv_put_fsm`. `put_states` names its states,
and lists the moves between them. Its events are `start` (or `resume`), `on_reply`,
`on_link_lost` and `on_deadline`. The two common paths are:

    put with a context, or blind    PREPARING ─▶ REPLICATING ─ W acks ────────────▶ DRAINING
    overwrite                       PREPARING ─▶ OVERWRITING ─ W acks, R reports ─▶ CONFIRMING

Before the put is stored locally, any failure is definite (`unavailable` or a rejection). After
that, failures are `indeterminate` (Dynamo §4.5, and Maelstrom's two error categories). The
coordinator stores a hint for each primary that does not acknowledge. If its own record may have
been lost in the meantime, it stores the put again before it responds.

An overwrite supersedes the versions that a read quorum currently holds. Reading first would cost a
round trip that rarely finds anything new, so the coordinator supersedes its own versions and
replicates immediately. A replica that held a different record reports it with its acknowledgment.
The client gets a response once W replicas have stored the put and R have confirmed or reported what
they held. If R + W > N, those R replicas have seen every acknowledged write. In sloppy mode, if
fewer than R replicas are reachable, the coordinator waits for all reachable ones. If a flush
backlog is what kept primaries from reporting, the response names them, so that a bulk command can
repeat the put.

If a replica reports an unknown version, the write first gets a replacement dot that also supersedes
that version (`kvctl_node.causality.dvvset` explains why a new dot is needed). This happens at most
once, and until then readers may see both versions as siblings. An overwrite that cannot get a
replacement dot instead replicates again until later writes have superseded the older versions.
Retries always read from the replicas first. See `read_before_write` for both cases, and
`plain_delete` for an overwrite without a value that lacks R primaries.
"""

from typing import Final

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext, Dot, fold_dot
from kvctl_node.causality.context_token import decode_token
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.expiry import count_versions, has_live_value
from kvctl_node.causality.idempotency import fingerprint_log
from kvctl_node.config import QuorumMode
from kvctl_node.coordinator import put_responses
from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    UnfinishedRequest,
)
from kvctl_node.coordinator.fanout import fan_out, store_hints_for_unreachable, store_local_hints
from kvctl_node.coordinator.log_trimming import on_stable
from kvctl_node.coordinator.plain_delete import (
    has_no_primary,
    have_primaries_responded,
    is_plain_delete,
    lacks_primaries,
    shows_key,
)
from kvctl_node.coordinator.put_responses import record_write_event
from kvctl_node.coordinator.put_states import PutState
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.read_before_write import (
    PriorRead,
    as_retry,
    filter_live_dots,
    find_dots_missed_by_attempt,
    find_older_dots,
)
from kvctl_node.coordinator.read_resolver import ReadResolver
from kvctl_node.coordinator.recent_operations import RequestSubject
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.coordinator.restore import decode_restore, may_follow_another_attempt
from kvctl_node.coordinator.unfinished_put import offer_retry
from kvctl_node.errors import FailureKind, InvalidRequestError, OverloadedError, WrongContextError
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut, ClientReply, Failed, PutDone, PutKind
from kvctl_node.protocol.peer_messages import (
    FLUSH_BACKLOG,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaRefused,
)
from kvctl_node.protocol.request_facts import RequestFacts
from kvctl_node.protocol.trace_messages import NEXT_ROUND, ROUND_BITS
from kvctl_node.replication.replica.local_replica import NO_RECORD, MintedVersion
from kvctl_node.replication.replica.overwrite_fixups import (
    merge_idempotency_log,
    pin_idempotency_record,
    reissue_version,
    retract_version,
)

# Use module constants, because accessing an enum member costs as much as a small function call.
_PREPARING: Final = PutState.PREPARING
_READING: Final = PutState.READING
_REPLICATING: Final = PutState.REPLICATING
_OVERWRITING: Final = PutState.OVERWRITING
_SUPERSEDING: Final = PutState.SUPERSEDING
_REPLACING: Final = PutState.REPLACING
_DRAINING: Final = PutState.DRAINING
_CONFIRMING: Final = PutState.CONFIRMING

_OVERWRITE: Final = int(PutKind.OVERWRITE)
_RESTORE: Final = int(PutKind.RESTORE)
_WITH_CONTEXT: Final = frozenset((int(PutKind.CONTEXT), _RESTORE))

_NOT_STORED: Final = MintedVersion(NO_RECORD, Dot("", 0), 0, EMPTY_CONTEXT)
"""The version of a put that has not been stored yet."""


class PutCoordinator(RequestCoordinator):
    """Coordinator for a single put or delete, on a node that is in the key's replica plan."""

    _prior_read: PriorRead | None = None
    """The read that preceded the write, if the put has entered READING."""
    _read_quorum: Quorum | None = None
    """The tally toward R of the prior read or of the first round's reports, once there is one."""
    _minted = _NOT_STORED
    """The locally stored version, which each replication round replaces."""
    _older_dots: frozenset[Dot] = frozenset()
    """The older versions that must be superseded before success."""
    _seeks_proof = False
    """Whether the put asked for reports only so that idempotency records can be evicted."""
    _has_report = False
    """Whether any replica reported a different previous record, even after the response."""
    _backlogged: tuple[str, ...] = ()
    """The nodes whose flush backlog kept them from reporting their versions."""
    _refused_by: tuple[str, ...] = ()
    """The nodes that refused to store the put, for any reason."""

    def __init__(
        self,
        here: CoordinatingNode,
        request: ClientPut,
        partition: int,
        plan: ReplicaPlan,
        origin: Origin,
        now: Instant,
    ) -> None:
        super().__init__(here, origin, request.deadline_ms, now)
        self._request = request
        self._partition = partition
        self._plan = plan
        self._w = here.quorum.writes[request.w].count
        """The write quorum. Not used if the level requires per-data-center majorities."""
        self._quorum = plan.quorum(self._w)
        self._sloppy = (request.mode or here.quorum.mode) == QuorumMode.SLOPPY
        self._client_context: CausalContext = EMPTY_CONTEXT
        self._state = _PREPARING
        self.actor_epoch = here.replica.identity.actor_epoch
        """The node's actor epoch when the put began. It rises whenever a record is lost."""
        self._reports: ReadResolver | None = None
        """The replicas' reports, or None while all of them match the local record."""

    # ------------------------------------------------------------ events

    def start(self, now: Instant) -> None:
        here, request = self.here, self._request
        if self._quorum.is_missed:
            self.reject(self.too_few_reachable())
            return
        if self._plan.fallbacks and is_plain_delete(request) and has_no_primary(self._plan):
            self.reject(put_responses.no_primary_for_delete(self.origin.request_id, self._plan))
            return
        if not here.storage.accepts_writes():
            self.reject(put_responses.storage_backpressure(self.origin.request_id, here))
            return
        if request.kind in _WITH_CONTEXT:
            try:
                self._client_context = decode_token(
                    request.context, cluster_id=here.cluster_id, key=request.key
                )
            except WrongContextError as error:
                self.fail_with(error, FailureKind.WRONG_CONTEXT)
                return
            if request.kind == _RESTORE:
                self._restore(now)
                return
        if request.attempt:
            self._start_read(now)
        elif request.kind == _OVERWRITE:
            self._overwrite(now)
        else:
            self._replicate_new(self._client_context, now)

    def resume(self, minted: MintedVersion, quorum: Quorum, *, answered: bool) -> None:
        """Take over a put from a batch. Call this method instead of `start`.

        The put has already been stored locally and sent to the replicas. Every replica whose
        acknowledgment is in `quorum` has stored the put. If the put needs reports, that replica's
        previous record also matched the local one.
        """
        is_overwrite = self._request.kind == _OVERWRITE
        self._minted = minted
        self._state = _OVERWRITING if is_overwrite else _REPLICATING
        self._seeks_proof = minted.proof_plan.needs_reports and not is_overwrite
        self._quorum.add_all(quorum)
        if answered:
            self.answered = True
            self._state = _CONFIRMING if is_overwrite or self._seeks_proof else _DRAINING

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if type(message) is ReplicaPutAck:
            if self._state is not _READING and self._quorum.add_ack(sender):
                if self._reports is not None:
                    self._reports.quorum.add_ack(sender)
                self._check_acks(now)
        elif isinstance(message, ReplicaPutReport):
            # An ack from a replica whose previous record differed from the local one.
            self._has_report = True
            if self._state is not _READING and self._quorum.is_waiting_for(sender):
                if message.content and message.content == self._minted.base.content:
                    target = (self.here.replica, self._partition, self._request.key)
                    merge_idempotency_log(*target, message.content, message.recent)
                if self._state is _OVERWRITING:
                    reports = self._ensure_reports()
                    reports.add(sender, message.state, message.content, message.recent)
                self._quorum.add_ack(sender)
                self._check_acks(now)
        elif isinstance(message, ReplicaRefused):
            if self._state is not _READING:
                self._refused_by += (sender,)
            if self._state is _OVERWRITING and message.reason == FLUSH_BACKLOG:
                self._backlogged += (sender,)
            self.on_link_lost(sender, now)
        elif (prior := self._read_in_progress) and prior.add_reply(sender, message):
            self._check_read(prior, now)

    def on_link_lost(self, peer: str, now: Instant) -> None:
        if prior := self._read_in_progress:
            if prior.quorum.is_waiting_for(peer):
                prior.quorum.add_failure(peer)
                self._check_read(prior, now)
        elif self._quorum.is_waiting_for(peer):
            # The peer will neither acknowledge nor report its versions, so store a hint for it.
            if self._state is _OVERWRITING:
                self._ensure_reports().quorum.add_failure(peer)
            self._quorum.add_failure(peer)
            primary, key = self._plan.by_node[peer], self._request.key
            self.here.handoff.store_hints([primary], self._partition, key, now, counted=False)
            self._check_acks(now)

    def on_primaries_overdue(self, now: Instant) -> None:
        if prior := self._read_in_progress:
            self._check_read(prior, now)
        else:
            self._check_acks(now)

    def on_deadline(self, now: Instant) -> None:
        self.timed_out = True
        if prior := self._read_in_progress:
            self._fail_reading(prior)
            return
        targets = self._plan.by_node.items()
        unresponsive = tuple(
            [primary for node, primary in targets if self._quorum.is_waiting_for(node)]
        )
        store_local_hints(self.here, unresponsive, self._partition, self._request.key, now)
        if self._state is _SUPERSEDING and self.id & ROUND_BITS:
            # The rounds repeat until the deadline, so the last one is no replica's fault.
            self.respond(put_responses.not_replaced(self.origin.request_id))
        elif not self.answered:
            self._fail_replicating()
        self.done = True

    # ------------------------------------------------------------ PREPARING

    def _overwrite(self, now: Instant) -> None:
        """Overwrite the local record, or read from the replicas first if that is not safe.

        The local record must be authoritative, and a read quorum must be reachable to report any
        other versions.
        """
        here, read_plan = self.here, self._plan.read_plan
        minted = None
        if not (read_plan.degraded and self._must_read_first()):
            minted = here.replica.overwrite(self._partition, self._request, now.wall_ms)
        if minted is None:
            self._start_read(now)
        else:
            self._replicate(_OVERWRITING, minted, now)

    def _must_read_first(self) -> bool:
        """Return whether too few nodes are reachable to rely on their reports."""
        here, request = self.here, self._request
        if self._plan.read_plan.quorum(here.quorum.r).is_missed:
            return True
        if request.value is not None or not lacks_primaries(self._plan, here.quorum.r):
            return False
        local = here.replica.read_or_none(self._partition, request.key)
        return local is None or not shows_key(decode_object(local.content))

    def _restore(self, now: Instant) -> None:
        """Store versions from a backup, superseding those that the client's context covers.

        A retry merges an identical object, which has no effect while the clock covers it.
        """
        here, request = self.here, self._request
        try:
            restored = decode_restore(here, request, self._client_context)
        except InvalidRequestError as error:
            self.fail_with(error, FailureKind.INVALID)
            return
        if may_follow_another_attempt(here, request, now) and here.replica.may_have_pruned_restore(
            self._partition, request, {sibling.dot for sibling in restored.siblings}
        ):
            self.reject(put_responses.idempotency_undecidable(self.origin.request_id))
            return
        try:
            minted = here.replica.restore(self._partition, request.key, restored, now.wall_ms)
        except OverloadedError as error:
            self.fail_with(error, FailureKind.OVERLOADED)
            return
        self._replicate(_REPLICATING, minted, now)

    # ------------------------------------------------------------ READING

    @property
    def _read_in_progress(self) -> PriorRead | None:
        """The prior read in the state READING, and None in any other."""
        return self._prior_read if self._state is _READING else None

    def _start_read(self, now: Instant) -> None:
        prior = PriorRead(self.here, self._request, self._partition, self._plan.read_plan)
        self._state = _READING
        self._prior_read, self._read_quorum = prior, prior.quorum
        prior.send(self.id, self.deadline_ms)
        self._check_read(prior, now)

    def _check_read(self, prior: PriorRead, now: Instant) -> None:
        """Continue to the write once enough replicas have responded, or fail if they cannot.

        In strict mode, an overwrite is guaranteed to have seen a read quorum. A retry needs a read
        quorum in either mode, or it could be applied twice.
        """
        sloppy = self._sloppy and not self._request.attempt
        if prior.has_enough_responses(sloppy=sloppy):
            if not self.awaits_primary(prior.quorum):
                self._write_after_read(prior, now)
        elif prior.quorum.is_missed and not sloppy:
            self._fail_reading(prior)

    def _fail_reading(self, prior: PriorRead) -> None:
        failure = put_responses.prior_read_failed(
            self.origin.request_id,
            self._request,
            prior.quorum,
            self._plan,
            timed_out=self.timed_out,
        )
        if self.origin.stored:  # A ring change has restarted the put.
            failure = offer_retry(self.here, self._request, self._plan, prior.quorum, failure)
        self.reject(self._note_sufficient_w(failure, prior.quorum))

    def _write_after_read(self, prior: PriorRead, now: Instant) -> None:
        """Write the put after reading from the replicas.

        If the read found a version from another attempt of this request, replicate that version.
        Otherwise, create a new one.

        This check applies to a first attempt too. It may have been delayed while its retry was
        applied and overwritten, in which case a new dot would resurrect a superseded value.
        """
        prior.add_local_changes()
        if is_plain_delete(self._request) and not (
            shows_key(prior.merged) or have_primaries_responded(prior.quorum)
        ):
            failed = put_responses.key_not_found(self.origin.request_id, prior.quorum, self._plan)
            self.reject(failed)
            return
        earlier = prior.adopt_earlier(self._client_context, now, was_in_flight=self.origin.stored)
        if earlier is not None:
            request, state = self._request, _REPLICATING
            if request.kind == _OVERWRITE:
                stored = decode_object(earlier.record.content)
                request_id = (request.client, request.sequence)
                self._older_dots = find_dots_missed_by_attempt(prior, stored, request_id)
                if self._older_dots:
                    state = _SUPERSEDING
            self._replicate(state, earlier, now)
        elif self._request.attempt and not prior.can_apply_retry():
            self.reject(put_responses.idempotency_undecidable(self.origin.request_id))
        else:
            self._write_new_version(prior, now)

    def _write_new_version(self, prior: PriorRead, now: Instant) -> None:
        if self.is_expired(now):
            # A node that stalled during the read must not apply a request that has expired.
            self.reject(put_responses.expired_after_read(self.origin.request_id))
        elif self._request.kind == _OVERWRITE:
            self._replicate_new(prior.context_to_supersede(), now)
        else:
            self._replicate_new(self._client_context, now)

    # ------------------------------------------------------------ REPLICATING and later states

    def _replicate_new(self, seen: CausalContext | None, now: Instant) -> None:
        try:
            minted = self.here.replica.mint(self._partition, self._request, seen, now.wall_ms)
        except OverloadedError as error:
            self.fail_with(error, FailureKind.OVERLOADED)
            return
        self.replicate_stored(minted, now)

    def replicate_stored(self, minted: MintedVersion, now: Instant) -> None:
        """Replicate a version that needs only W acknowledgments."""
        self._seeks_proof = minted.proof_plan.needs_reports
        self._replicate(_REPLICATING, minted, now)

    def _replicate(self, state: PutState, minted: MintedVersion, now: Instant) -> None:
        """Enter `state` and send the stored version to the replicas.

        The version becomes durable locally with this turn's commit.
        """
        here, plan = self.here, self._plan
        self._state, self._minted = state, minted
        if here.tracer.active:
            here.tracer.on_stored(self.id)
        record = minted.record
        if not self._quorum.add_ack(here.name):
            # The key has moved to other replicas since it was stored here.
            here.handoff.on_unhinted(self._partition, self._request.key)
        message = ReplicaPut(
            self.id,
            self._request.key,
            record.content,
            record.recent,
            self.deadline_ms,
            minted.base.digest,
            "",
            state is _OVERWRITING or self._seeks_proof,
            fingerprint_log(minted.base.recent),
        )
        fan_out(here, plan, message, self._request.attempt > 0)
        if plan.degraded:
            store_hints_for_unreachable(here, plan, self._partition, self._request.key, now)
        self._check_acks(now)

    def _check_acks(self, now: Instant) -> None:
        """Take the current state's next step, after the write quorum has counted a reply."""
        state, quorum = self._state, self._quorum
        if state is _DRAINING or state is _CONFIRMING:
            pass
        elif not quorum.is_reached:
            if not quorum.is_missed:
                return  # Usually, more acknowledgments are still to come.
            self._fail_replicating()
        elif self.reserve_ms and quorum.awaits_primary:
            return
        elif state is _OVERWRITING and (self._reports is not None or self.here.quorum.r > self._w):
            self._check_reports(self._reports or self._ensure_reports(), now)
        elif state is _SUPERSEDING:
            if len(quorum.acked) > 1 or quorum.is_complete:  # A round trip has passed.
                self._wait_for_successor(self._older_dots, now)
        else:
            self._succeed()
        self.done = self._quorum.is_complete  # The step may have started a new round.
        if (
            self.done
            and self._state is _CONFIRMING
            and not self._has_report
            and self._minted.proof_plan
            and self._plan.proves_stable(self._quorum)
        ):
            stable = (self._partition, self._request.key, self._minted)
            on_stable(self, self._plan, [stable], is_overwrite=not self._seeks_proof)

    # ------------------------------------------------------------ OVERWRITING and SUPERSEDING

    def _report_quorum(self) -> Quorum:
        """Return the reports' tally toward R. Until there is a report, every ack counts."""
        if self._reports is not None:
            return self._reports.quorum
        return self._plan.read_plan.quorum(self.here.quorum.r).add_all(self._quorum)

    def _ensure_reports(self) -> ReadResolver:
        """Return the resolver for the replicas' reports.

        It counts authoritative replies separately from write acknowledgments.
        """
        if self._reports is None:
            quorum, recent_max = self._report_quorum(), self.here.limits.recent_requests_max
            self._reports = ReadResolver(quorum, None, recent_max=recent_max)
            self._read_quorum = quorum
        return self._reports

    def _check_reports(self, reports: ReadResolver, now: Instant) -> None:
        """Finish an overwrite that has W acknowledgments, unless it needs a replacement dot first.

        The replicas' reports determine whether it does.
        """
        if reports.has_enough_responses(sloppy=self._sloppy):
            if self.awaits_primary(reports.quorum):
                return
            if reports.has_versions_beyond(decode_object(self._minted.record.content)):
                self._replace(reports, now)
            else:
                self._succeed()
        elif reports.quorum.is_missed and not self._sloppy:
            self._fail_replicating()

    def _replace(self, reports: ReadResolver, now: Instant) -> None:
        """Give the write a replacement dot that supersedes the reported versions, and replicate."""
        here, request, dot, known = self.here, self._request, self._minted.dot, reports.merged
        if self.is_expired(now) or not here.storage.accepts_writes():
            self.respond(put_responses.not_replaced(self.origin.request_id))
            return
        target = (here.replica, self._partition, request.key)
        applied = reports.idempotency_log.find_other_dot(request.client, request.sequence, dot)
        if applied is None:
            minted = reissue_version(*target, dot, known, self._minted.answer, now)
        else:
            # An earlier attempt was applied after all, and has since been overwritten.
            base, client_context = self._minted.base, self._client_context
            minted = retract_version(
                *target, dot, known, base, applied=applied, given=client_context, now_ms=now.wall_ms
            )
        if minted is not None:
            self._replicate_again(_REPLACING, minted, now)
        elif applied is not None:
            self.respond(put_responses.not_replaced(self.origin.request_id))
        elif older := find_older_dots(reports, self.began.wall_ms):
            here.replica.adopt(self._partition, request.key, known, reports.idempotency_log)
            self._wait_for_successor(older, now)
        else:
            self._succeed()  # Already superseded, and the other versions are newer.

    def _wait_for_successor(self, older: frozenset[Dot], now: Instant) -> None:
        """Replicate the current record again, while waiting for later writes to supersede `older`.

        If none of the older versions remains, this round is the last.
        """
        here, sent = self.here, self._minted
        is_out_of_rounds = self.id & ROUND_BITS == ROUND_BITS
        if is_out_of_rounds or self.is_expired(now) or not here.storage.accepts_writes():
            self.respond(put_responses.not_replaced(self.origin.request_id))
            return
        target = (self._partition, self._request.key)
        record = here.replica.apply(*target, sent.record.content, sent.record.recent)
        stored = decode_object(record.content)
        self._older_dots = filter_live_dots(older, stored)
        current = MintedVersion(record, sent.dot, count_versions(stored, now.wall_ms), sent.answer)
        self._replicate_again(_SUPERSEDING if self._older_dots else _REPLACING, current, now)

    def _replicate_again(self, state: PutState, minted: MintedVersion, now: Instant) -> None:
        """Start another replication round under a new ID, so that late replies are ignored."""
        lost = self._quorum.failed
        self._reports = None
        self._quorum = self._plan.quorum(self._w)
        self.id += NEXT_ROUND
        self._replicate(state, minted, now)
        for node in lost:
            self.on_link_lost(node, now)

    # ------------------------------------------------------------ responses

    def respond(self, reply: ClientReply) -> None:
        super().respond(reply)
        state = self._state
        if state is _OVERWRITING or self._seeks_proof:
            self._state = _CONFIRMING
        elif state is not _PREPARING and state is not _READING:  # A rejection stops the machine.
            self._state = _DRAINING
        if type(reply) is PutDone:
            self._record_write_event(is_confirmed=True)
            if reply.silent:
                self._pin_request_id()
            return
        indeterminate = put_responses.is_indeterminate(reply)
        if indeterminate or self.origin.stored:
            self._pin_request_id()
        if indeterminate and state is not _READING and state is not _PREPARING:
            self._record_write_event(is_confirmed=False)

    def _pin_request_id(self) -> None:
        """Keep the put's idempotency record, because a retry may give the put a second dot."""
        request = self._request
        target = (self.here.replica, self._partition, request.key)
        pin_idempotency_record(*target, (request.client, request.sequence))

    def _record_write_event(self, *, is_confirmed: bool) -> None:
        outbox, acked = self.here.outbox, self._quorum.acked
        if outbox.admit_write_event(self._request.key, self.began.monotonic_s):
            record_write_event(
                outbox, self._request, self._minted, acked, self._plan, is_confirmed=is_confirmed
            )

    def _succeed(self) -> None:
        """Acknowledge the put, provided that the local record still counts toward W."""
        replica = self.here.replica
        if self._request.value is None and self._may_have_missed_key():
            self._fail_replicating()
        elif self.actor_epoch == replica.identity.actor_epoch or replica.reapply(
            self._partition, self._request.key, self._minted.record
        ):
            done = self._success()
            self.respond(self._offer_retry(done) if done.hinted else done)
        else:
            self.respond(put_responses.local_copy_lost(self.origin.request_id, self.here.name))

    def _may_have_missed_key(self) -> bool:
        """Return whether a stored plain delete has neither found a version nor ruled one out."""
        if self._state is not _OVERWRITING:
            return False
        if have_primaries_responded(self._report_quorum(), self._refused_by):
            return False
        if self._reports is not None and shows_key(self._reports.merged):
            return False
        base = self._minted.base.content
        return not (base and shows_key(decode_object(base)))

    def _success(self) -> PutDone:
        minted, acked = self._minted, self._quorum.acked
        # An overwrite succeeds in this state only if no replica reported a version beyond its base.
        was_absent = (
            self._request.value is None
            and self._state is _OVERWRITING
            and not has_live_value(minted.base.content, self.began.wall_ms)
        )
        backlogged = self._backlogged
        if backlogged and self._read_quorum is not None:
            backlogged = self._read_quorum.find_missing_primaries(backlogged)
        return put_responses.put_done(
            self.origin.request_id,
            minted,
            self.here.name,
            acked,
            self._plan,
            was_absent=was_absent,
            backlogged=backlogged,
        )

    def _fail_replicating(self) -> None:
        reads = self._ensure_reports().quorum if self._state is _OVERWRITING else None
        failure = put_responses.replication_failure(
            self.origin.request_id, self._quorum, reads, self._plan, timed_out=self.timed_out
        )
        if self._state in (_REPLICATING, _OVERWRITING):
            failure = self._offer_retry(failure)
        self.respond(failure if reads is None else self._note_sufficient_w(failure, reads))

    def _offer_retry[Response: (Failed, PutDone)](self, reply: Response) -> Response:
        if self._refused_by:
            return reply
        request = as_retry(self._request) if self.id & ROUND_BITS else self._request
        recent = self._minted.record.recent
        return offer_retry(self.here, request, self._plan, self._quorum, reply, recent)

    def _note_sufficient_w(self, failure: Failed, reads: Quorum) -> Failed:
        return put_responses.note_sufficient_w(
            failure, self._request, reads, self._quorum, timed_out=self.timed_out
        )

    # ------------------------------------------------------------ queries

    def too_few_reachable(self) -> Failed:
        """Return the failure for a put that cannot reach enough replicas to start."""
        return put_responses.too_few_reachable(self.origin.request_id, self._plan, self._w)

    def unfinished_requests(self) -> list[UnfinishedRequest]:
        request = self._request if self._state is _READING else as_retry(self._request)
        return [(request, self.origin)]

    @property
    def current_quorum(self) -> Quorum:
        prior = self._read_in_progress
        return prior.quorum if prior else self._quorum

    def facts(self) -> RequestFacts | None:
        facts = super().facts()
        assert facts is not None
        reads = self._report_quorum() if self._state is _OVERWRITING else self._read_quorum
        facts.tallies = [self._quorum.tally("write")]
        if reads is not None:
            facts.tallies.append(reads.tally("read"))
        facts.is_overwrite = self._request.kind == _OVERWRITE
        if self._prior_read is not None:
            facts.reads[self.here.name] = self._prior_read.own_exchange()
        if self._state not in (_PREPARING, _READING):
            facts.dot = fold_dot(self._minted.dot, self._minted.answer)
            facts.rounds += (self.id & ROUND_BITS) // NEXT_ROUND
        return facts

    def subject(self) -> RequestSubject:
        op = "del" if self._request.value is None else "put"
        return RequestSubject(op, self._request.key, self._partition, self._plan)
