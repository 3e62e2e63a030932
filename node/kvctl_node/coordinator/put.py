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
from kvctl_node.causality.idempotency import NO_REQUESTS, fingerprint_of
from kvctl_node.causality.restore import restored_object
from kvctl_node.config import QuorumMode
from kvctl_node.coordinator import put_responses
from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    Unfinished,
)
from kvctl_node.coordinator.fanout import keep_hints_for_away, keep_hints_here, spread
from kvctl_node.coordinator.put_responses import tell_written
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.read_before_write import (
    PriorRead,
    as_retry,
    found_before,
    left_by_earlier_attempt,
    still_alive,
)
from kvctl_node.coordinator.read_resolver import ReadRound
from kvctl_node.coordinator.recent_operations import Subject
from kvctl_node.coordinator.replica_plan import Slots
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
from kvctl_node.replication.replica.local_replica import Minted
from kvctl_node.replication.replica.overwrite_fixups import remember_unanswered, replace, retract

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
        slots: Slots,
        origin: Origin,
        now: Instant,
    ) -> None:
        super().__init__(here, origin, request.deadline_ms, now)
        self._request = request
        self._partition = partition
        self._slots = slots
        self._w = request.w if request.w > 0 else here.quorum.w
        """The write quorum. Not used if the level requires per-data-center majorities."""
        self._quorum = slots.quorum(self._w)
        self._sloppy = (request.mode or here.quorum.mode) == QuorumMode.SLOPPY
        self._given: CausalContext = EMPTY_CONTEXT
        self._prior: PriorRead | None = None
        """The read that precedes the write, while it is in progress and nothing is stored."""
        self._reporting = False
        """Whether replicas are asked to report the record that they held before the put."""
        self._reports: ReadRound | None = None
        """The replicas' reports, or None while all of them match the local record."""
        self._older: frozenset[Dot] = frozenset()
        """Older versions in the replicated record that must be superseded before success."""

    def start(self, now: Instant) -> None:
        here, request = self.here, self._request
        if self._quorum.is_missed:
            self.refuse(self.too_few_reachable())
            return
        if not here.storage.accepts_writes():
            self.refuse(put_responses.takes_no_writes(self.origin.request_id, here.name))
            return
        if request.kind in _WITH_CONTEXT:
            try:
                self._given = decode_token(
                    request.context, cluster_id=here.cluster_id, key=request.key
                )
            except WrongContextError as error:
                self.fail_with(error, FailureKind.WRONG_CONTEXT)
                return
            if request.kind == _RESTORE:
                self._restore(now)
                return
        if request.attempt:
            self._read(now)
        elif request.kind == _OVERWRITE:
            self._overwrite(now)
        else:
            self._replicate_new(self._given, now)

    def _overwrite(self, now: Instant) -> None:
        """Overwrite the local record, or read from the replicas first if that is not safe.

        The local record must be authoritative, and a read quorum must be reachable to report any
        other versions.
        """
        here, read_plan = self.here, self._slots.read_row
        minted = None
        if not (read_plan.degraded and read_plan.quorum(here.quorum.r).is_missed):
            minted = here.replica.overwrite(self._partition, self._request, now.wall_ms)
        if minted is None:
            self._read(now)
        else:
            self._reporting = True
            self._replicate(minted, now)

    def too_few_reachable(self) -> Failed:
        """Return the failure for a put that cannot reach enough replicas to start."""
        return put_responses.too_few_reachable(self.origin.request_id, self._slots, self._w)

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if type(message) is ReplicaPutAck:
            if self._prior is None and self._quorum.add_ack(sender):
                if self._reports is not None:
                    self._reports.quorum.add_ack(sender)
                self._consider_acks(now)
        elif isinstance(message, ReplicaPutReport):
            self._on_report(sender, message, now)
        elif isinstance(message, ReplicaRefused):
            self.on_link_lost(sender, now)
        elif self._prior is not None and self._prior.add_reply(sender, message):
            self._consider_read(self._prior, now)

    # ------------------------------------------------------------ read before write

    def _read(self, now: Instant) -> None:
        prior = PriorRead(self.here, self._request, self._partition, self._slots.read_row)
        self._prior = prior
        prior.ask(self.id, self.deadline_ms)
        self._consider_read(prior, now)

    def _consider_read(self, prior: PriorRead, now: Instant) -> None:
        """Continue to the write once enough replicas have responded, or fail if they cannot.

        In strict mode, an overwrite is guaranteed to have seen a read quorum. A retry needs a read
        quorum in either mode, or it could be applied twice.
        """
        sloppy = self._sloppy and not self._request.attempt
        if prior.suffices(sloppy=sloppy):
            self._settle(prior, now)
        elif prior.quorum.is_missed and not sloppy:
            self._fail_reading(prior)

    def _fail_reading(self, prior: PriorRead) -> None:
        self.refuse(put_responses.read_in_vain(self.origin.request_id, prior.quorum))

    def _settle(self, prior: PriorRead, now: Instant) -> None:
        """Replicate an earlier attempt's version if the read found one, or else create a new one.

        A first attempt is looked up too. It may have been delayed while its retry was applied and
        overwritten, in which case a new dot would resurrect a superseded value.
        """
        earlier = prior.adopt_earlier(self._given, now, was_under_way=self.origin.stored)
        if earlier is not None:
            request = self._request
            if request.kind == _OVERWRITE:
                stored = decode_object(earlier.record.content)
                request_id = (request.client, request.sequence)
                self._older = left_by_earlier_attempt(prior, stored, request_id)
            self._replicate(earlier, now)
        elif self._request.attempt and not prior.decides():
            self.refuse(put_responses.earlier_attempt_hidden(self.origin.request_id))
        else:
            self._replicate_after(prior, now)

    def _replicate_after(self, prior: PriorRead, now: Instant) -> None:
        if self.is_over(now):
            # A node that stalled during the read must not apply a request that has expired.
            self._fail_reading(prior)
        elif self._request.kind == _OVERWRITE:
            self._replicate_new(prior.superseded(), now)
        else:
            self._replicate_new(self._given, now)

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
            restored = restored_object(
                request.value,
                self._given,
                request=(request.client, request.sequence),
                stamp_ms=request.started_ms,
                limits=here.limits,
            )
        except InvalidRequestError as error:
            self.fail_with(error, FailureKind.INVALID)
            return
        record = here.replica.adopt(self._partition, request.key, restored, NO_REQUESTS)
        versions, dot = decode_object(record.content).versions_left, restored.siblings[-1].dot
        self._replicate(Minted(record, dot, versions, restored.context), now)

    def go_on(self, minted: Minted, quorum: Quorum, *, answered: bool) -> None:
        """Take over a put from a batch, in place of `start`.

        The put is already stored locally and sent to the replicas. Those acknowledged in `quorum`
        have stored it, and their previous record matched the local one.
        """
        self._minted, self.answered = minted, answered
        self._reporting = self._request.kind == _OVERWRITE
        self._quorum.add_all(quorum)

    def _replicate(self, minted: Minted, now: Instant) -> None:
        """Send the locally stored version, which is durable after this turn, to the replicas."""
        here, plan = self.here, self._slots
        self._minted, self._prior = minted, None
        if here.observer.active:
            here.observer.on_stored(self.id)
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
            self._reporting,
            fingerprint_of(minted.base.recent),
        )
        spread(here, plan, message, self._request.attempt)
        if plan.degraded:
            keep_hints_for_away(here, plan, self._partition, self._request.key, now)
        self._consider_acks(now)

    def _on_report(self, sender: str, message: ReplicaPutReport, now: Instant) -> None:
        """Handle an acknowledgment from a replica whose previous record differed from ours."""
        if self._prior is not None or not self._quorum.is_waiting_for(sender):
            return
        if self._reporting and not self.answered:
            reports = self._begin_reports()
            reports.add(sender, message.state, message.content, message.recent)
        self._quorum.add_ack(sender)
        self._consider_acks(now)

    def _begin_reports(self) -> ReadRound:
        """Return the report resolver, which counts authoritative replies separately from acks."""
        if self._reports is None:
            here, read_plan = self.here, self._slots.read_row
            quorum = read_plan.quorum(here.quorum.r).add_all(self._quorum)
            recent_max = here.limits.recent_requests_max
            self._reports = ReadRound(quorum, None, recent_max=recent_max)
        return self._reports

    def _consider_acks(self, now: Instant) -> None:
        quorum = self._quorum
        if not self.answered:
            if quorum.is_reached and self._older:
                if len(quorum.acked) > 1 or quorum.complete:  # A round trip has passed.
                    self._wait_for_successor(now)
            elif quorum.is_reached:
                if self._reporting and self.here.quorum.r > self._w:
                    self._begin_reports()
                if self._reports is None:
                    self.answer(self._success())
                else:
                    self._consider_reports(self._reports, now)
            elif quorum.is_missed:
                self._fail_replicating()
            else:
                return  # Usually, more acknowledgments are still to come.
        self.done = self._quorum.complete
        if (
            self.done
            and self._reporting
            and (self._reports is None or not self._reports.differs)
            and self._slots.in_read_row is None
            and not self._slots.degraded
            and self._minted.may_shrink
            and len(self._quorum.acked) == len(self._slots.by_node)
        ):
            # All primaries have stored the put, and all previously matched the local record.
            self.here.replica.shared.note(self._request.key, self._minted.record)

    # ------------------------------------------------------------ replacement dots

    def _consider_reports(self, reports: ReadRound, now: Instant) -> None:
        """Finish an overwrite that has W acks, or replace its dot if the reports require that."""
        if reports.suffices(sloppy=self._sloppy):
            if reports.goes_beyond(decode_object(self._minted.record.content)):
                self._replace(reports, now)
            else:
                self.answer(self._success())
        elif reports.quorum.is_missed and not self._sloppy:
            self.answer(put_responses.too_few_witnesses(self.origin.request_id, reports.quorum))

    def _replace(self, reports: ReadRound, now: Instant) -> None:
        """Give the write a replacement dot that supersedes the reported versions, and replicate."""
        here, request, dot, known = self.here, self._request, self._minted.dot, reports.known
        if self.is_over(now) or not here.storage.accepts_writes():
            self._fail_replicating()
            return
        target = (here.replica, self._partition, request.key)
        applied = reports.recent.find_besides(request.client, request.sequence, dot)
        if applied is None:
            minted = replace(*target, dot, known, self._minted.answer, now)
        else:
            # An earlier attempt was applied after all, and has since been overwritten.
            base, client_context = self._minted.base, self._given
            minted = retract(*target, dot, known, base, applied=applied, given=client_context)
        if minted is not None:
            self._replicate_again(minted, now)
        elif applied is not None:
            self._fail_replicating()
        elif older := found_before(reports, self.began.wall_ms):
            self._older = older
            here.replica.adopt(self._partition, request.key, known, reports.recent)
            self._wait_for_successor(now)
        else:
            self.answer(self._success())  # Already superseded, and the other versions are newer.

    def _wait_for_successor(self, now: Instant) -> None:
        """Replicate the current record again, for the last time if no older version remains."""
        here, sent = self.here, self._minted
        is_out_of_rounds = self.id & ROUND_BITS == ROUND_BITS
        if is_out_of_rounds or self.is_over(now) or not here.storage.accepts_writes():
            self._fail_replicating()
            return
        target = (self._partition, self._request.key)
        record = here.replica.apply(*target, sent.record.content, sent.record.recent)
        stored = decode_object(record.content)
        self._older = still_alive(self._older, stored)
        current = Minted(record, sent.dot, stored.versions_left, sent.answer)
        self._replicate_again(current, now)

    def _replicate_again(self, minted: Minted, now: Instant) -> None:
        """Start another replication round under a new ID, so that late replies are ignored."""
        lost = self._quorum.lost
        self._reporting, self._reports = False, None
        self._quorum = self._slots.quorum(self._w)
        self.id += NEXT_ROUND
        self._replicate(minted, now)
        for node in lost:
            self.on_link_lost(node, now)

    # ------------------------------------------------------------ responses

    def answer(self, reply: ClientReply) -> None:
        super().answer(reply)
        if type(reply) is PutDone:
            self._tell_written(is_sure=True)
            return
        indeterminate = put_responses.is_unsure(reply)
        if indeterminate or self.origin.stored:
            request = self._request
            target = (self.here.replica, self._partition, request.key)
            remember_unanswered(*target, (request.client, request.sequence))
        if indeterminate and self._prior is None:
            self._tell_written(is_sure=False)

    def _tell_written(self, *, is_sure: bool) -> None:
        outbox, acked = self.here.outbox, self._quorum.acked
        if outbox.may_tell(self.began.monotonic_s):
            tell_written(outbox, self._request, self._minted, acked, self._slots, is_sure=is_sure)
        else:
            outbox.skipped_writes += 1

    def _success(self) -> PutDone:
        return put_responses.put_done(
            self.origin.request_id, self._minted, self.here.name, self._quorum.acked, self._slots
        )

    def _fail_replicating(self) -> None:
        request_id, stored = self.origin.request_id, self._quorum
        if self._older and stored.is_reached:
            self.answer(put_responses.not_replaced(request_id))
            return
        reports = self._quorum if self._reports is None else self._reports.quorum
        reads = reports if self._reporting else None
        self.answer(put_responses.too_few_stored_or_told(request_id, stored, self._w, reads))

    # ------------------------------------------------------------ unreachable replicas and
    # deadlines

    def on_link_lost(self, peer: str, now: Instant) -> None:
        prior = self._prior
        if prior is not None:
            if prior.quorum.is_waiting_for(peer):
                prior.quorum.add_failure(peer)
                self._consider_read(prior, now)
        elif self._quorum.is_waiting_for(peer):
            # The peer will neither acknowledge nor report its versions, so store a hint for it.
            if self._reporting and not self.answered:
                self._begin_reports().quorum.add_failure(peer)
            self._quorum.add_failure(peer)
            primary, key = self._slots.by_node[peer], self._request.key
            self.here.handoff.keep([primary], self._partition, key, now, counted=False)
            self._consider_acks(now)

    def unfinished(self) -> list[Unfinished]:
        request = self._request if self._prior is not None else as_retry(self._request)
        return [(request, self.origin)]

    def on_deadline(self, now: Instant) -> None:
        if self._prior is not None:
            self._fail_reading(self._prior)
            return
        targets = self._slots.by_node.items()
        unresponsive = tuple(
            [primary for node, primary in targets if self._quorum.is_waiting_for(node)]
        )
        keep_hints_here(self.here, unresponsive, self._partition, self._request.key, now)
        if not self.answered:
            self._fail_replicating()
        self.done = True

    @property
    def counted(self) -> Quorum:
        return self._quorum if self._prior is None else self._prior.quorum

    def subject(self) -> Subject:
        op = "del" if self._request.value is None else "put"
        return Subject(op, self._request.key, self._partition, self._slots)
