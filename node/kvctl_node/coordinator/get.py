"""The get coordinator: query N replicas, respond after R, then run read repair.

The coordinator reads its own record first and sends the digest to the other replicas, which return
their record only if it differs. One round trip therefore suffices whether or not the replicas
agree, and full records are transferred only on a mismatch. A `ReadResolver` then merges the records
and tracks what each replica holds.

Only authoritative responses count toward R. A replica that is rebuilding or has a corrupt record
cannot prove that the key is absent. With fewer than R authoritative responses, the get fails with
`unavailable` rather than returning "not found". A fallback that has the key counts too, but only
in place of a primary that cannot (`primary_preference`), and the response then says so. It
also does if the key's range is moving, and writes cannot get their quorum on this node.

The coordinator keeps collecting replies after it responds, and then repairs the stale replicas.
Blocking read repair runs before the response instead. See `read_repair` for both. With
`RepairMode.NONE`, the get writes nothing, not even to the coordinator's own replica.
"""

from typing import Any

from msgspec.structs import replace

from kvctl_node.advice import Hint
from kvctl_node.causality.causal_context import fold_version
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.expiry import has_live_value, hide_expired
from kvctl_node.causality.idempotency import EMPTY_IDEMPOTENCY_LOG, decode_idempotency_log
from kvctl_node.config.node_order import sort_names
from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    UnfinishedRequest,
)
from kvctl_node.coordinator.errors import (
    READS,
    REPAIRS,
    describe_reachable,
    describe_shortfall,
    find_rebuilding,
    shortfall_cause,
    unavailable,
)
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.read_repair import ReadRepair
from kvctl_node.coordinator.read_resolver import ReadResolver
from kvctl_node.coordinator.recent_operations import RequestSubject
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.errors import UNREACHABLE_HINT
from kvctl_node.ports import Instant, Record
from kvctl_node.protocol.client_messages import ClientGet, Failed, FailureCause, GetDone, RepairMode
from kvctl_node.protocol.peer_messages import (
    ReplicaGet,
    ReplicaGetReply,
    ReplicaPutAck,
    ReplicaRefused,
    ReplicaSame,
    ReplicaState,
)
from kvctl_node.protocol.request_facts import Exchange, RequestFacts
from kvctl_node.replication.replica.peer_request_handlers import make_replica_report

# Use plain integers, because accessing an enum member costs as much as a small function call.
_ABSENT = int(ReplicaState.ABSENT)
_NOT_AUTHORITATIVE = int(ReplicaState.NOT_AUTHORITATIVE)
_BLOCKING = int(RepairMode.BLOCKING)
_NO_REPAIR = int(RepairMode.NONE)


class GetCoordinator(RequestCoordinator):
    """Coordinator for a single get, on a node that is in the key's replica plan."""

    missing_pending: tuple[str, ...] = ()
    """The result of `ReplicaPlanner.find_missing_pending`, if the key's range is moving."""
    _held_before_repair: dict[str, bytes] | None = None
    """The record that each node returned, once blocking read repair has started to replace them."""

    def __init__(
        self,
        here: CoordinatingNode,
        request: ClientGet,
        partition: int,
        plan: ReplicaPlan,
        origin: Origin,
        now: Instant,
    ) -> None:
        super().__init__(here, origin, request.deadline_ms, now)
        self._request = request
        self._partition = partition
        self._plan = plan
        self._r = here.quorum.reads[request.r].count
        if plan.groups:  # Only the local data center is queried.
            self._r = plan.groups[0].needed
        self._local: Record | None = None
        self._resolver: ReadResolver | None = None
        """The resolver, or None while every response so far matches the local record."""
        self._read_repair_quorum: Quorum | None = None

    def start(self, now: Instant) -> None:
        here, request, plan = self.here, self._request, self._plan
        needed = self._r if request.repair != _BLOCKING else self._blocking_quorum_size()
        quorum = self._quorum = plan.quorum(needed)
        own = here.name
        local, is_authoritative = here.replica.read_for_quorum(self._partition, request.key)
        self._local = local
        if self._r > len(plan.by_node):
            shortfall = f"{describe_reachable(plan)}, R={self._r} required"
            cause = FailureCause.NO_QUORUM
            self.reject(self._failure(shortfall, UNREACHABLE_HINT, cause, is_authoritative))
            return
        if is_authoritative:
            quorum.add_ack(own)
        else:
            self._add_response(own, *make_replica_report(local, is_authoritative=False))
        digest = b"" if local is None else local.digest
        message = ReplicaGet(self.id, request.key, digest, self.deadline_ms)
        here.outbox.send_to_all(plan.others, message)
        self._check_progress(now)

    def resume(self, local: Record | None, quorum: Quorum, *, answered: bool) -> None:
        """Take over a get from a batch. Call this method instead of `start`.

        The batch has already queried the replicas. Every replica whose acknowledgment is in
        `quorum` has a record that matches `local`, or is known to have none if `local` is None.
        """
        self._quorum = self._plan.quorum(self._r).add_all(quorum)
        self._local, self.answered = local, answered

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if isinstance(message, ReplicaRefused):
            self.on_link_lost(sender, now)
        elif self._read_repair_quorum is not None:
            # The response must be the object that is being repaired, so ignore late records.
            if isinstance(message, ReplicaPutAck):
                self._read_repair_quorum.add_ack(sender)
                self._check_read_repair(now)
        elif type(message) is ReplicaSame:
            if self._quorum.add_ack(sender):
                if self._resolver is not None:
                    self._resolver.contents[sender] = (
                        b"" if self._local is None else self._local.content
                    )
                self._check_progress(now)
        elif isinstance(message, ReplicaGetReply) and self._quorum.is_waiting_for(sender):
            self._add_response(sender, message.state, message.content, message.recent)
            self._check_progress(now)

    def _add_response(self, node: str, state: int, content: bytes, recent: bytes) -> None:
        """Process a response that differs from the local record or is not authoritative."""
        if state == _ABSENT and self._local is None and self._resolver is None:
            self._quorum.add_ack(node)
        elif state == _NOT_AUTHORITATIVE and node in self._plan.fallbacks:
            # A fallback is not expected to have the key.
            self._quorum.add_inconclusive(node, has_record=False)
        else:
            self._ensure_resolver().add(node, state, content, recent)

    def _ensure_resolver(self) -> ReadResolver:
        if self._resolver is None:
            recent_max = self.here.limits.recent_requests_max
            self._resolver = ReadResolver(self._quorum, self._local, recent_max=recent_max)
        return self._resolver

    def _check_progress(self, now: Instant) -> None:
        quorum = self._quorum
        if not self.answered:
            if quorum.is_reached:
                if self.reserve_ms and quorum.awaits_primary:
                    return
                if self._request.repair == _BLOCKING and (self._has_mismatch or self._is_moving):
                    self._start_blocking_read_repair(now)
                else:
                    self.respond(self._success())
            elif quorum.is_missed:
                self._fail()  # Keep collecting replies so that read repair still runs.
        if self.answered and quorum.is_complete:
            self._finish(now)

    def on_primaries_overdue(self, now: Instant) -> None:
        if self._read_repair_quorum is None:
            self._check_progress(now)
        else:
            self._check_read_repair(now)

    @property
    def _content(self) -> bytes:
        if self._resolver is not None:
            return self._resolver.content
        return b"" if self._local is None else self._local.content

    @property
    def _has_mismatch(self) -> bool:
        return self._resolver is not None and self._resolver.has_mismatch

    @property
    def _is_moving(self) -> bool:
        """Whether the key has data and its range is moving to other replicas."""
        return self._partition in self.here.ring.moving and bool(self._content)

    def _success(self) -> GetDone:
        return GetDone(
            self.origin.request_id,
            hide_expired(self._content, self.began.wall_ms),
            self.here.name,
            tuple(self._quorum.acked),
            self._plan.degraded,
            self._explanation() if self._request.explain or self._request.lists else None,
            self._missing_primaries() if self._plan.fallbacks or self.missing_pending else (),
            self.began.wall_ms,
        )

    def _missing_primaries(self) -> tuple[str, ...]:
        """Return the primaries for lack of which the result may be stale."""
        plan, acked = self._plan, self._quorum.acked
        missing = {*self.missing_pending}
        if self._quorum.groups[0].count_primaries(acked) < self._r:
            missing |= {*plan.by_node.values(), *plan.missing}.difference(acked)
        return tuple(sort_names(missing))

    def _blocking_quorum_size(self) -> int:
        """Return how many responses a blocking read needs: the larger of R and N - R + 1."""
        return max(self._r, self._plan.size - self._r + 1)

    def _fail(self) -> None:
        if self._read_repair_quorum is not None:
            quorum, wording = self._read_repair_quorum, REPAIRS
            reason = "; blocking read repair needs N - R + 1 replicas to hold it"
        elif self._quorum.groups[0].needed != self._r:
            quorum, wording = self._quorum, READS._replace(letter="")
            reason = f"; with R={self._r}, blocking read repair needs N - R + 1 responses"
        else:
            quorum, wording = self._quorum, READS
            reason = ""
        hint: Hint = UNREACHABLE_HINT
        if find_rebuilding(quorum, self._plan):
            hint = (
                "rebuilding needs more replicas online; run `kvctl start NODE` for any that are "
                "down, and `kvctl doctor` if a disk is corrupt or lost"
            )
        shortfall = describe_shortfall(quorum, self._plan, wording, timed_out=self.timed_out)
        cause = shortfall_cause(timed_out=self.timed_out)
        is_authoritative = self.here.name in self._quorum.acked
        self.respond(self._failure(shortfall + reason, hint, cause, is_authoritative))

    def _failure(self, shortfall: str, hint: Hint, cause: int, is_authoritative: bool) -> Failed:
        """Return the reply for a missed quorum. `is_authoritative` describes the local record."""
        has_value = (
            is_authoritative
            and self.here.name not in self._plan.fallbacks
            and has_live_value(self._content, self.began.wall_ms)
        )
        message = f"read quorum not met: {shortfall}"
        failed = unavailable(self.origin.request_id, message, cause, hint)
        return replace(failed, has_value=has_value)

    # ------------------------------------------------------------ read repair

    def _read_repair(self, resolver: ReadResolver) -> ReadRepair:
        key = self._request.key
        return ReadRepair(self.here, self.id, self._partition, key, self._plan, resolver)

    def _start_blocking_read_repair(self, now: Instant) -> None:
        resolver = self._ensure_resolver()
        self._held_before_repair = dict(resolver.contents)
        repair = self._read_repair(resolver)
        self._read_repair_quorum = repair.start_blocking(self._r, now)
        self._check_read_repair(now)

    def _check_read_repair(self, now: Instant) -> None:
        assert self._read_repair_quorum is not None
        if self._read_repair_quorum.is_reached:
            if not self.awaits_primary(self._read_repair_quorum):
                self.respond(self._success())
                self.done = True
        elif self._read_repair_quorum.is_missed:
            self._fail()
            self.done = True

    def _finish(self, now: Instant) -> None:
        """Finish the get and start asynchronous read repair of any stale replicas."""
        self.done = True
        if self._resolver is not None and self._request.repair != _NO_REPAIR:
            self._read_repair(self._resolver).send(now)

    # ------------------------------------------------------------ failures and explanations

    def on_link_lost(self, peer: str, now: Instant) -> None:
        if self._read_repair_quorum is not None:
            self._read_repair_quorum.add_failure(peer)
            self._check_read_repair(now)
        elif self._quorum.is_waiting_for(peer):
            self._quorum.add_failure(peer)
            self._check_progress(now)

    def unfinished_requests(self) -> list[UnfinishedRequest]:
        return [(self._request, self.origin)]

    def on_deadline(self, now: Instant) -> None:
        if not self.answered:
            self.timed_out = True
            self._fail()
        if self._read_repair_quorum is None:
            self._finish(now)
        self.done = True

    def _explanation(self) -> dict[str, Any]:
        return self._explain() if self._request.explain else {"written_ms": self._written_ms()}

    def _written_ms(self) -> list[tuple[str, int, int]]:
        if self._resolver is not None:
            recent = self._resolver.idempotency_log
        else:
            recent = (
                EMPTY_IDEMPOTENCY_LOG
                if self._local is None
                else decode_idempotency_log(self._local.recent)
            )
        return [(record.actor, record.counter, record.stamp_ms) for record in recent.applied]

    def _explain(self) -> dict[str, Any]:
        """Return the `--explain` data: each replica's vector clock and whether it is current."""
        content = self._content
        held_by = self._returned_records()
        preference = self.here.ring.preference_list(self._partition)
        answers = {
            node: {
                "version": fold_version(decode_object(held).context) if held else None,
                "current": held == content,
            }
            for node, held in held_by.items()
        }
        stale = [
            node
            for node, held in held_by.items()
            if held != content and node not in self._plan.fallbacks
        ]
        return {
            "partition": self._partition,
            "primaries": list(preference.primaries),
            "fallbacks": list(preference.fallbacks),
            "unreachable": [
                node for node in preference.primaries if not self.here.liveness.can_reach(node)
            ],
            "r": self._r,
            "answers": answers,
            "stand_ins": dict(self._plan.fallbacks),
            "silent": [node for node in self._plan.by_node if node not in held_by],
            "repair": [] if self._request.repair == _NO_REPAIR else stale,
        }

    def _returned_records(self) -> dict[str, bytes]:
        """Return the encoded object that each responding node returned, or b"" for none."""
        if self._held_before_repair is not None:
            returned = self._held_before_repair
        elif self._resolver is not None:
            returned = self._resolver.contents
        else:
            returned = dict.fromkeys(self._quorum.acked, self._content)
        return dict.fromkeys(self._quorum.inconclusive, b"") | returned

    def facts(self) -> RequestFacts | None:
        facts = super().facts()
        assert facts is not None
        quorum, own = self._quorum, self.here.name
        facts.r = self._r
        facts.content = self._content
        facts.tallies = [quorum.tally("read")]
        if self._read_repair_quorum is not None:
            facts.tallies.append(self._read_repair_quorum.tally("repair"))
        if not quorum.is_waiting_for(own):
            content = b"" if self._local is None else self._local.content
            counts = own in quorum.acked
            facts.reads[own] = Exchange(reply="done", content=content, is_authoritative=counts)
        return facts

    @property
    def is_operation(self) -> bool:
        return not self._request.lists

    @property
    def current_quorum(self) -> Quorum:
        return self._quorum

    def subject(self) -> RequestSubject:
        return RequestSubject("get", self._request.key, self._partition, self._plan)
