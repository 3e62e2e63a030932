"""One put, from the client's request to the last replica's acknowledgement.

    start ──┬─ usually ────────────────────────────▶ store locally, send to the rest
            │                                          │
            └─ a retry, or an overwrite whose local    ▼
               copy proves nothing ▶ READING ──▶ REPLICATING ── W acks ──▶ answer
                                       │           ▲   │  │ too few: indeterminate
                      too few, for a retry:        │   ▼  ▼
                      unavailable      (once) REPLACING  collects until all answered

Until it is stored locally, a put that fails is definitely not stored (`unavailable`, or a refusal).
From then on it may be (`indeterminate`; Dynamo §4.5, and Maelstrom's two kinds of errors).
An owner that does not acknowledge is left a hint here.

An overwriting put supersedes what a read quorum holds now. To ask first would cost a round trip
that almost always learns nothing. So the put supersedes what the coordinator's own copy holds, and
goes out at once. A replica whose copy was another one reports it with its acknowledgement. The
client is answered when W have stored the put and R have said what they held: R answers meet every
write that W acknowledged, as long as R + W > N. In sloppy mode, if fewer than R can be reached, all
of those have to say it. If something new was reported, the write first gets a second dot, once,
which covers that, too (`causality.siblings` says why a new one). Until then a reader may see both
versions as siblings. Retries ask the replicas first (`prior_read`). An overwrite that can have no
second dot replicates again instead, until others have ended what it found (`older_versions`).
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

# Plain integers: reading a member of an enum costs as much as a small call.
_OVERWRITE: Final = int(PutKind.OVERWRITE)
_RESTORE: Final = int(PutKind.RESTORE)
_WITH_CONTEXT: Final = frozenset((int(PutKind.CONTEXT), _RESTORE))


class PutCoordinator(RequestCoordinator):
    """Coordinates one put or delete, at a node that fills a slot of its key."""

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
        """How many have to store it, unless it needs a majority in some data centers."""
        self._quorum = slots.quorum(self._w)
        self._sloppy = (request.mode or here.quorum.mode) == QuorumMode.SLOPPY
        self._given: CausalContext = EMPTY_CONTEXT
        self._prior: PriorRead | None = None
        """While the copies are asked for first; nothing is stored yet."""
        self._reporting = False
        """Whether the replicas report what they held before."""
        self._reports: ReadRound | None = None
        """What they reported; None while all held what was here."""
        self._older: frozenset[Dot] = frozenset()
        """Versions in the copy that was sent, which have to go before the put succeeds."""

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
        """Build on the local copy, if it counts and a read quorum can say what else there was."""
        here, reads = self.here, self._slots.read_row
        minted = None
        if not (reads.degraded and reads.quorum(here.quorum.r).is_missed):
            minted = here.replica.overwrite(self._partition, self._request, now.wall_ms)
        if minted is None:
            self._read(now)
        else:
            self._reporting = True
            self._replicate(minted, now)

    def too_few_reachable(self) -> Failed:
        """Why it cannot begin, if its quorum is missed from the start."""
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

    # ------------------------------------------------------------ reading first

    def _read(self, now: Instant) -> None:
        prior = PriorRead(self.here, self._request, self._partition, self._slots.read_row)
        self._prior = prior
        prior.ask(self.id, self.deadline_ms)
        self._consider_read(prior, now)

    def _consider_read(self, prior: PriorRead, now: Instant) -> None:
        """Strict mode promises that an overwrite has seen a read quorum. A retry needs one in any
        mode, as it could apply the request twice."""
        sloppy = self._sloppy and not self._request.attempt
        if prior.suffices(sloppy=sloppy):
            self._settle(prior, now)
        elif prior.quorum.is_missed and not sloppy:
            self._fail_reading(prior)

    def _fail_reading(self, prior: PriorRead) -> None:
        self.refuse(put_responses.read_in_vain(self.origin.request_id, prior.quorum))

    def _settle(self, prior: PriorRead, now: Instant) -> None:
        """Enough is known: find the request's dot before minting one.

        A first attempt is looked up as well: it may have been delayed, and its retry been applied
        and overwritten meanwhile; minting now would bring back a value that is long superseded.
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
            # A node that was stalled in the middle must not act on what it began long ago.
            self._fail_reading(prior)
        elif self._request.kind == _OVERWRITE:
            self._replicate_new(prior.superseded(), now)
        else:
            self._replicate_new(self._given, now)

    # ------------------------------------------------------------ replicating

    def _replicate_new(self, seen: CausalContext | None, now: Instant) -> None:
        try:
            minted = self.here.replica.mint(self._partition, self._request, seen, now.wall_ms)
        except OverloadedError as error:
            self.fail_with(error, FailureKind.OVERLOADED)
            return
        self._replicate(minted, now)

    def _restore(self, now: Instant) -> None:
        """Store what a backup had, in the place of what its sender has seen here.

        A retry merges the very same once more, so it need not be looked up.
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
        versions, named = decode_object(record.content).versions_left, restored.siblings[-1].dot
        self._replicate(Minted(record, named, versions, restored.context), now)

    def go_on(self, minted: Minted, quorum: Quorum, *, answered: bool) -> None:
        """Instead of `start`: it was stored here and sent to the others already.

        Those in `quorum` have stored it, and had held what was here.
        """
        self._minted, self.answered = minted, answered
        self._reporting = self._request.kind == _OVERWRITE
        self._quorum.add_all(quorum)

    def _replicate(self, minted: Minted, now: Instant) -> None:
        """The local copy is stored (durable with this turn): send it to all who fill a slot."""
        here, slots = self.here, self._slots
        self._minted, self._prior = minted, None
        if here.observer.active:
            here.observer.on_stored(self.id)
        record = minted.record
        if not self._quorum.add_ack(here.name):
            # Others own the key since it was stored here.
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
        spread(here, slots, message, self._request.attempt)
        if slots.degraded:
            keep_hints_for_away(here, slots, self._partition, self._request.key, now)
        self._consider_acks(now)

    def _on_report(self, sender: str, message: ReplicaPutReport, now: Instant) -> None:
        """A replica has stored it, and had held something else than this node."""
        if self._prior is not None or not self._quorum.is_waiting_for(sender):
            return
        if self._reporting and not self.answered:
            reports = self._begin_reports()
            reports.add(sender, message.state, message.content, message.recent)
        self._quorum.add_ack(sender)
        self._consider_acks(now)

    def _begin_reports(self) -> ReadRound:
        """From now on count acknowledgements and authoritative answers apart."""
        if self._reports is None:
            here, reads = self.here, self._slots.read_row
            quorum = reads.quorum(here.quorum.r).add_all(self._quorum)
            recent_max = here.limits.recent_requests_max
            self._reports = ReadRound(quorum, None, recent_max=recent_max)
        return self._reports

    def _consider_acks(self, now: Instant) -> None:
        quorum = self._quorum
        if not self.answered:
            if quorum.is_reached and self._older:
                if len(quorum.acked) > 1 or quorum.complete:  # a round trip has passed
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
                return  # the usual case: the first of several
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
            # All primaries have stored it, and had held what was here.
            self.here.replica.shared.note(self._request.key, self._minted.record)

    # ------------------------------------------------------------ replacing

    def _consider_reports(self, reports: ReadRound, now: Instant) -> None:
        """W replicas have stored the overwrite: is it known what it should have superseded?"""
        if reports.suffices(sloppy=self._sloppy):
            if reports.goes_beyond(decode_object(self._minted.record.content)):
                self._replace(reports, now)
            else:
                self.answer(self._success())
        elif reports.quorum.is_missed and not self._sloppy:
            self.answer(put_responses.too_few_witnesses(self.origin.request_id, reports.quorum))

    def _replace(self, reports: ReadRound, now: Instant) -> None:
        """Give the write a second dot, which covers what was reported, and replicate that."""
        here, request, dot, known = self.here, self._request, self._minted.dot, reports.known
        if self.is_over(now) or not here.storage.accepts_writes():
            self._fail_replicating()
            return
        place = (here.replica, self._partition, request.key)
        applied = reports.recent.find_besides(request.client, request.sequence, dot)
        if applied is None:
            minted = replace(*place, dot, known, self._minted.answer, now)
        else:
            # An earlier attempt had been applied after all, and something came after it.
            base, given = self._minted.base, self._given
            minted = retract(*place, dot, known, base, applied=applied, given=given)
        if minted is not None:
            self._replicate_again(minted, now)
        elif applied is not None:
            self._fail_replicating()
        elif older := found_before(reports, self.began.wall_ms):
            self._older = older
            here.replica.adopt(self._partition, request.key, known, reports.recent)
            self._wait_for_successor(now)
        else:
            self.answer(self._success())  # superseded already, and all else came later

    def _wait_for_successor(self, now: Instant) -> None:
        """Send the copy as it is by now. If the older versions are gone, this round is the last."""
        here, sent = self.here, self._minted
        has_no_round = self.id & ROUND_BITS == ROUND_BITS
        if has_no_round or self.is_over(now) or not here.storage.accepts_writes():
            self._fail_replicating()
            return
        place = (self._partition, self._request.key)
        record = here.replica.apply(*place, sent.record.content, sent.record.recent)
        stored = decode_object(record.content)
        self._older = still_alive(self._older, stored)
        copy = Minted(record, sent.dot, stored.versions_left, sent.answer)
        self._replicate_again(copy, now)

    def _replicate_again(self, minted: Minted, now: Instant) -> None:
        """Another round, under an id of its own: late answers to the one before are moot."""
        lost = self._quorum.lost
        self._reporting, self._reports = False, None
        self._quorum = self._slots.quorum(self._w)
        self.id += NEXT_ROUND
        self._replicate(minted, now)
        for node in lost:
            self.on_link_lost(node, now)

    # ------------------------------------------------------------ answering

    def answer(self, reply: ClientReply) -> None:
        super().answer(reply)
        if type(reply) is PutDone:
            self._tell_written(is_sure=True)
            return
        is_unsure = put_responses.is_unsure(reply)
        if is_unsure or self.origin.stored:
            request = self._request
            place = (self.here.replica, self._partition, request.key)
            remember_unanswered(*place, (request.client, request.sequence))
        if is_unsure and self._prior is None:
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

    # ------------------------------------------------------------ losing somebody

    def on_link_lost(self, peer: str, now: Instant) -> None:
        prior = self._prior
        if prior is not None:
            if prior.quorum.is_waiting_for(peer):
                prior.quorum.add_failure(peer)
                self._consider_read(prior, now)
        elif self._quorum.is_waiting_for(peer):
            # The peer will not acknowledge, and is not authoritative either: a hint is kept for it.
            if self._reporting and not self.answered:
                self._begin_reports().quorum.add_failure(peer)
            self._quorum.add_failure(peer)
            slot, key = self._slots.by_node[peer], self._request.key
            self.here.handoff.keep([slot], self._partition, key, now, counted=False)
            self._consider_acks(now)

    def unfinished(self) -> list[Unfinished]:
        again = self._request if self._prior is not None else as_retry(self._request)
        return [(again, self.origin)]

    def on_deadline(self, now: Instant) -> None:
        if self._prior is not None:
            self._fail_reading(self._prior)
            return
        slots = self._slots.by_node.items()
        silent = tuple([slot for node, slot in slots if self._quorum.is_waiting_for(node)])
        keep_hints_here(self.here, silent, self._partition, self._request.key, now)
        if not self.answered:
            self._fail_replicating()
        self.done = True

    @property
    def counted(self) -> Quorum:
        return self._quorum if self._prior is None else self._prior.quorum

    def subject(self) -> Subject:
        op = "del" if self._request.value is None else "put"
        return Subject(op, self._request.key, self._partition, self._slots)
