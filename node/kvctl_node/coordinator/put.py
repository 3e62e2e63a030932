"""The put coordinator, from the client's request to the last replica's acknowledgment.

    start ──┬─ usually ────────────────────────────▶ store locally, send to the other replicas
            │                                          │
            └─ a retry, or an overwrite without an     ▼
               authoritative record ▶ READING ──▶ REPLICATING ── W acks ──▶ respond
                                       │           ▲   │  │ too few: indeterminate
                      too few, for a retry:        │   ▼  ▼
                      unavailable      (once) REPLACING  collect the remaining replies

Before the put is stored locally, any failure is definite (`unavailable` or a rejection). After
that, failures are `indeterminate` (Dynamo §4.5, and Maelstrom's two error categories). The
coordinator stores a hint for each primary that does not acknowledge.

An overwrite supersedes the versions that a read quorum currently holds. Reading first would cost a
round trip that rarely finds anything new, so the coordinator supersedes its own versions and
replicates immediately. A replica that held a different record reports it with its acknowledgment.
The client gets a response once W replicas have stored the put and R have confirmed or reported what
they held. If R + W > N, those R replicas have seen every acknowledged write. In sloppy mode, if
fewer than R replicas are reachable, the coordinator waits for all reachable ones.

If a replica reports an unknown version, the write first gets a replacement dot that also supersedes
that version (`kvctl_node.causality.dvvset` explains why a new dot is needed). This happens at most
once, and until then readers may see both versions as siblings. An overwrite that cannot get a
replacement dot instead replicates again until later writes have superseded the older versions.
Retries always read from the replicas first. See `read_before_write` for both cases.
"""

from __future__ import annotations

from typing import Final

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext, Dot
from kvctl_node.causality.context_token import decode_token
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.idempotency import EMPTY_IDEMPOTENCY_LOG, fingerprint_log
from kvctl_node.causality.restore import restore_object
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
from kvctl_node.coordinator.put_responses import record_write_event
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
from kvctl_node.errors import FailureKind, InvalidRequestError, OverloadedError, WrongContextError
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut, ClientReply, Failed, PutDone, PutKind
from kvctl_node.protocol.peer_messages import (
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaRefused,
)
from kvctl_node.protocol.trace_messages import NEXT_ROUND, ROUND_BITS
from kvctl_node.replication.replica.local_replica import MintedVersion
from kvctl_node.replication.replica.overwrite_fixups import (
    pin_idempotency_record,
    reissue_version,
    retract_version,
)

# Use plain integers, because accessing an enum member costs as much as a small function call.
_OVERWRITE: Final = int(PutKind.OVERWRITE)
_RESTORE: Final = int(PutKind.RESTORE)
_WITH_CONTEXT: Final = frozenset((int(PutKind.CONTEXT), _RESTORE))


class PutCoordinator(RequestCoordinator):
    """Coordinator for a single put or delete, on a node that is in the key's replica plan."""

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
        self._w = request.w if request.w > 0 else here.quorum.w
        """The write quorum. Not used if the level requires per-data-center majorities."""
        self._quorum = plan.quorum(self._w)
        self._sloppy = (request.mode or here.quorum.mode) == QuorumMode.SLOPPY
        self._client_context: CausalContext = EMPTY_CONTEXT
        self._prior_read: PriorRead | None = None
        """The read that precedes the write, while it is in progress and nothing is stored."""
        self._wants_reports = False
        """Whether replicas are asked to report the record that they held before the put."""
        self._reports: ReadResolver | None = None
        """The replicas' reports, or None while all of them match the local record."""
        self._older_dots: frozenset[Dot] = frozenset()
        """Older versions in the replicated record that must be superseded before success."""

    def start(self, now: Instant) -> None:
        here, request = self.here, self._request
        if self._quorum.is_missed:
            self.reject(self.too_few_reachable())
            return
        if not here.storage.accepts_writes():
            self.reject(put_responses.storage_backpressure(self.origin.request_id, here.name))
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

    def _overwrite(self, now: Instant) -> None:
        """Overwrite the local record, or read from the replicas first if that is not safe.

        The local record must be authoritative, and a read quorum must be reachable to report any
        other versions.
        """
        here, read_plan = self.here, self._plan.read_plan
        minted = None
        if not (read_plan.degraded and read_plan.quorum(here.quorum.r).is_missed):
            minted = here.replica.overwrite(self._partition, self._request, now.wall_ms)
        if minted is None:
            self._start_read(now)
        else:
            self._wants_reports = True
            self._replicate(minted, now)

    def too_few_reachable(self) -> Failed:
        """Return the failure for a put that cannot reach enough replicas to start."""
        return put_responses.too_few_reachable(self.origin.request_id, self._plan, self._w)

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if type(message) is ReplicaPutAck:
            if self._prior_read is None and self._quorum.add_ack(sender):
                if self._reports is not None:
                    self._reports.quorum.add_ack(sender)
                self._check_acks(now)
        elif isinstance(message, ReplicaPutReport):
            self._on_report(sender, message, now)
        elif isinstance(message, ReplicaRefused):
            self.on_link_lost(sender, now)
        elif self._prior_read is not None and self._prior_read.add_reply(sender, message):
            self._check_read(self._prior_read, now)

    # ------------------------------------------------------------ read before write

    def _start_read(self, now: Instant) -> None:
        prior = PriorRead(self.here, self._request, self._partition, self._plan.read_plan)
        self._prior_read = prior
        prior.send(self.id, self.deadline_ms)
        self._check_read(prior, now)

    def _check_read(self, prior: PriorRead, now: Instant) -> None:
        """Continue to the write once enough replicas have responded, or fail if they cannot.

        In strict mode, an overwrite is guaranteed to have seen a read quorum. A retry needs a read
        quorum in either mode, or it could be applied twice.
        """
        sloppy = self._sloppy and not self._request.attempt
        if prior.has_enough_responses(sloppy=sloppy):
            self._write_after_read(prior, now)
        elif prior.quorum.is_missed and not sloppy:
            self._fail_reading(prior)

    def _fail_reading(self, prior: PriorRead) -> None:
        self.reject(put_responses.prior_read_failed(self.origin.request_id, prior.quorum))

    def _write_after_read(self, prior: PriorRead, now: Instant) -> None:
        """Replicate an earlier attempt's version if the read found one, or else create a new one.

        A first attempt is looked up too. It may have been delayed while its retry was applied and
        overwritten, in which case a new dot would resurrect a superseded value.
        """
        earlier = prior.adopt_earlier(self._client_context, now, was_in_flight=self.origin.stored)
        if earlier is not None:
            request = self._request
            if request.kind == _OVERWRITE:
                stored = decode_object(earlier.record.content)
                request_id = (request.client, request.sequence)
                self._older_dots = find_dots_missed_by_attempt(prior, stored, request_id)
            self._replicate(earlier, now)
        elif self._request.attempt and not prior.can_apply_retry():
            self.reject(put_responses.idempotency_undecidable(self.origin.request_id))
        else:
            self._write_new_version(prior, now)

    def _write_new_version(self, prior: PriorRead, now: Instant) -> None:
        if self.is_expired(now):
            # A node that stalled during the read must not apply a request that has expired.
            self._fail_reading(prior)
        elif self._request.kind == _OVERWRITE:
            self._replicate_new(prior.context_to_supersede(), now)
        else:
            self._replicate_new(self._client_context, now)

    # ------------------------------------------------------------ replication

    def _replicate_new(self, seen: CausalContext | None, now: Instant) -> None:
        try:
            minted = self.here.replica.mint(self._partition, self._request, seen, now.wall_ms)
        except OverloadedError as error:
            self.fail_with(error, FailureKind.OVERLOADED)
            return
        self._replicate(minted, now)

    def _restore(self, now: Instant) -> None:
        """Store versions from a backup, superseding those that the client's context covers.

        A retry merges an identical object, so no idempotency lookup is needed.
        """
        here, request = self.here, self._request
        try:
            restored = restore_object(
                request.value,
                self._client_context,
                request=(request.client, request.sequence),
                stamp_ms=request.started_ms,
                limits=here.limits,
            )
        except InvalidRequestError as error:
            self.fail_with(error, FailureKind.INVALID)
            return
        record = here.replica.adopt(self._partition, request.key, restored, EMPTY_IDEMPOTENCY_LOG)
        versions, dot = decode_object(record.content).version_count, restored.siblings[-1].dot
        self._replicate(MintedVersion(record, dot, versions, restored.context), now)

    def resume(self, minted: MintedVersion, quorum: Quorum, *, answered: bool) -> None:
        """Take over a put from a batch, in place of `start`.

        The put is already stored locally and sent to the replicas. Those acknowledged in `quorum`
        have stored it, and their previous record matched the local one.
        """
        self._minted, self.answered = minted, answered
        self._wants_reports = self._request.kind == _OVERWRITE
        self._quorum.add_all(quorum)

    def _replicate(self, minted: MintedVersion, now: Instant) -> None:
        """Send the locally stored version, which is durable after this turn, to the replicas."""
        here, plan = self.here, self._plan
        self._minted, self._prior_read = minted, None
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
            self._wants_reports,
            fingerprint_log(minted.base.recent),
        )
        fan_out(here, plan, message, self._request.attempt)
        if plan.degraded:
            store_hints_for_unreachable(here, plan, self._partition, self._request.key, now)
        self._check_acks(now)

    def _on_report(self, sender: str, message: ReplicaPutReport, now: Instant) -> None:
        """Handle an acknowledgment from a replica whose previous record differed from ours."""
        if self._prior_read is not None or not self._quorum.is_waiting_for(sender):
            return
        if self._wants_reports and not self.answered:
            reports = self._ensure_reports()
            reports.add(sender, message.state, message.content, message.recent)
        self._quorum.add_ack(sender)
        self._check_acks(now)

    def _ensure_reports(self) -> ReadResolver:
        """Return the report resolver, which counts authoritative replies separately from acks."""
        if self._reports is None:
            here, read_plan = self.here, self._plan.read_plan
            quorum = read_plan.quorum(here.quorum.r).add_all(self._quorum)
            recent_max = here.limits.recent_requests_max
            self._reports = ReadResolver(quorum, None, recent_max=recent_max)
        return self._reports

    def _check_acks(self, now: Instant) -> None:
        quorum = self._quorum
        if not self.answered:
            if quorum.is_reached and self._older_dots:
                if len(quorum.acked) > 1 or quorum.is_complete:  # A round trip has passed.
                    self._wait_for_successor(now)
            elif quorum.is_reached:
                if self._wants_reports and self.here.quorum.r > self._w:
                    self._ensure_reports()
                if self._reports is None:
                    self.respond(self._success())
                else:
                    self._check_reports(self._reports, now)
            elif quorum.is_missed:
                self._fail_replicating()
            else:
                return  # Usually, more acknowledgments are still to come.
        self.done = self._quorum.is_complete
        if (
            self.done
            and self._wants_reports
            and (self._reports is None or not self._reports.has_mismatch)
            and self._plan.read_subplan is None
            and not self._plan.degraded
            and self._minted.may_shrink
            and len(self._quorum.acked) == len(self._plan.by_node)
        ):
            # All primaries have stored the put, and all previously matched the local record.
            self.here.replica.stability.mark_stable(self._request.key, self._minted.record)

    # ------------------------------------------------------------ replacement dots

    def _check_reports(self, reports: ReadResolver, now: Instant) -> None:
        """Finish an overwrite that has W acks, or replace its dot if the reports require that."""
        if reports.has_enough_responses(sloppy=self._sloppy):
            if reports.has_versions_beyond(decode_object(self._minted.record.content)):
                self._replace(reports, now)
            else:
                self.respond(self._success())
        elif reports.quorum.is_missed and not self._sloppy:
            self.respond(put_responses.too_few_reports(self.origin.request_id, reports.quorum))

    def _replace(self, reports: ReadResolver, now: Instant) -> None:
        """Give the write a replacement dot that supersedes the reported versions, and replicate."""
        here, request, dot, known = self.here, self._request, self._minted.dot, reports.merged
        if self.is_expired(now) or not here.storage.accepts_writes():
            self._fail_replicating()
            return
        target = (here.replica, self._partition, request.key)
        applied = reports.idempotency_log.find_other_dot(request.client, request.sequence, dot)
        if applied is None:
            minted = reissue_version(*target, dot, known, self._minted.answer, now)
        else:
            # An earlier attempt was applied after all, and has since been overwritten.
            base, client_context = self._minted.base, self._client_context
            minted = retract_version(
                *target, dot, known, base, applied=applied, given=client_context
            )
        if minted is not None:
            self._replicate_again(minted, now)
        elif applied is not None:
            self._fail_replicating()
        elif older := find_older_dots(reports, self.began.wall_ms):
            self._older_dots = older
            here.replica.adopt(self._partition, request.key, known, reports.idempotency_log)
            self._wait_for_successor(now)
        else:
            self.respond(self._success())  # Already superseded, and the other versions are newer.

    def _wait_for_successor(self, now: Instant) -> None:
        """Replicate the current record again, for the last time if no older version remains."""
        here, sent = self.here, self._minted
        is_out_of_rounds = self.id & ROUND_BITS == ROUND_BITS
        if is_out_of_rounds or self.is_expired(now) or not here.storage.accepts_writes():
            self._fail_replicating()
            return
        target = (self._partition, self._request.key)
        record = here.replica.apply(*target, sent.record.content, sent.record.recent)
        stored = decode_object(record.content)
        self._older_dots = filter_live_dots(self._older_dots, stored)
        current = MintedVersion(record, sent.dot, stored.version_count, sent.answer)
        self._replicate_again(current, now)

    def _replicate_again(self, minted: MintedVersion, now: Instant) -> None:
        """Start another replication round under a new ID, so that late replies are ignored."""
        lost = self._quorum.failed
        self._wants_reports, self._reports = False, None
        self._quorum = self._plan.quorum(self._w)
        self.id += NEXT_ROUND
        self._replicate(minted, now)
        for node in lost:
            self.on_link_lost(node, now)

    # ------------------------------------------------------------ responses

    def respond(self, reply: ClientReply) -> None:
        super().respond(reply)
        if type(reply) is PutDone:
            self._record_write_event(is_confirmed=True)
            return
        indeterminate = put_responses.is_indeterminate(reply)
        if indeterminate or self.origin.stored:
            request = self._request
            target = (self.here.replica, self._partition, request.key)
            pin_idempotency_record(*target, (request.client, request.sequence))
        if indeterminate and self._prior_read is None:
            self._record_write_event(is_confirmed=False)

    def _record_write_event(self, *, is_confirmed: bool) -> None:
        outbox, acked = self.here.outbox, self._quorum.acked
        if outbox.sample_write_event(self.began.monotonic_s):
            record_write_event(
                outbox, self._request, self._minted, acked, self._plan, is_confirmed=is_confirmed
            )
        else:
            outbox.skipped_writes += 1

    def _success(self) -> PutDone:
        return put_responses.put_done(
            self.origin.request_id, self._minted, self.here.name, self._quorum.acked, self._plan
        )

    def _fail_replicating(self) -> None:
        request_id, stored = self.origin.request_id, self._quorum
        if self._older_dots and stored.is_reached:
            self.respond(put_responses.not_replaced(request_id))
            return
        reports = self._quorum if self._reports is None else self._reports.quorum
        reads = reports if self._wants_reports else None
        self.respond(put_responses.replication_failure(request_id, stored, self._w, reads))

    # ------------------------------------------------------------ unreachable replicas and
    # deadlines

    def on_link_lost(self, peer: str, now: Instant) -> None:
        prior = self._prior_read
        if prior is not None:
            if prior.quorum.is_waiting_for(peer):
                prior.quorum.add_failure(peer)
                self._check_read(prior, now)
        elif self._quorum.is_waiting_for(peer):
            # The peer will neither acknowledge nor report its versions, so store a hint for it.
            if self._wants_reports and not self.answered:
                self._ensure_reports().quorum.add_failure(peer)
            self._quorum.add_failure(peer)
            primary, key = self._plan.by_node[peer], self._request.key
            self.here.handoff.store_hints([primary], self._partition, key, now, counted=False)
            self._check_acks(now)

    def unfinished_requests(self) -> list[UnfinishedRequest]:
        request = self._request if self._prior_read is not None else as_retry(self._request)
        return [(request, self.origin)]

    def on_deadline(self, now: Instant) -> None:
        if self._prior_read is not None:
            self._fail_reading(self._prior_read)
            return
        targets = self._plan.by_node.items()
        unresponsive = tuple(
            [primary for node, primary in targets if self._quorum.is_waiting_for(node)]
        )
        store_local_hints(self.here, unresponsive, self._partition, self._request.key, now)
        if not self.answered:
            self._fail_replicating()
        self.done = True

    @property
    def current_quorum(self) -> Quorum:
        return self._quorum if self._prior_read is None else self._prior_read.quorum

    def subject(self) -> RequestSubject:
        op = "del" if self._request.value is None else "put"
        return RequestSubject(op, self._request.key, self._partition, self._plan)
