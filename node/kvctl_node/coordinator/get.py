"""The get coordinator: query N replicas, respond after R, then run read repair.

The coordinator reads its own record first and sends the digest to the other replicas, which return
their record only if it differs. One round trip therefore suffices whether or not the replicas
agree, and full records are transferred only on a mismatch. A `ReadResolver` then merges the records
and tracks what each replica holds.

Only authoritative responses count toward R. A replica that is rebuilding or has a corrupt record
cannot prove that the key is absent. With fewer than R authoritative responses, the get fails with
`unavailable` rather than returning "not found".

The coordinator keeps collecting replies after it responds, and sends the merged object to every
primary that had a different record or none (read repair, Dynamo §5). Blocking read repair runs
before the response instead. It waits until N - R + 1 replicas hold the merged object, so every
later read quorum includes one of them and reads are monotonic.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kvctl_node.causality.causal_context import fold_version
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.idempotency import NO_REQUESTS, decode_recent, encode_recent
from kvctl_node.config.data_centers import majority
from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    Unfinished,
)
from kvctl_node.coordinator.quorum import Group, Quorum
from kvctl_node.coordinator.read_resolver import ReadRound
from kvctl_node.coordinator.recent_operations import Subject
from kvctl_node.coordinator.replica_plan import WHO_IS_AWAY, Slots, who_is_there, why_too_few
from kvctl_node.errors import FailureKind
from kvctl_node.ports import Instant, Record
from kvctl_node.protocol.client_messages import ClientGet, Failed, GetDone, RepairMode
from kvctl_node.protocol.peer_messages import (
    ReplicaGet,
    ReplicaGetReply,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaRefused,
    ReplicaSame,
    ReplicaState,
)
from kvctl_node.replication.replica.service import testimony_of

# Use plain integers, because accessing an enum member costs as much as a small function call.
_ABSENT = int(ReplicaState.ABSENT)
_NOT_AUTHORITATIVE = int(ReplicaState.NOT_AUTHORITATIVE)
_BLOCKING = int(RepairMode.BLOCKING)


class GetCoordinator(RequestCoordinator):
    """Coordinator for a single get, on a node that is in the key's replica plan."""

    def __init__(
        self,
        here: CoordinatingNode,
        request: ClientGet,
        partition: int,
        slots: Slots,
        origin: Origin,
        now: Instant,
    ) -> None:
        super().__init__(here, origin, request.deadline_ms, now)
        self._request = request
        self._partition = partition
        self._slots = slots
        self._r = request.r if request.r > 0 else here.quorum.r
        if slots.groups:  # Only the local data center is queried.
            self._r = slots.groups[0].needed
        self._local: Record | None = None
        self._round: ReadRound | None = None
        """The resolver, or None while every response so far matches the local record."""
        self._repairing: Quorum | None = None

    def start(self, now: Instant) -> None:
        here, request, plan = self.here, self._request, self._slots
        if self._r > len(plan.by_node):
            reason = f"read quorum not met: {who_is_there(plan)}, R={self._r} required"
            self.fail(FailureKind.UNAVAILABLE, reason, WHO_IS_AWAY)
            return
        needed = self._r if request.repair != _BLOCKING else self._answers_to_vouch()
        quorum = self._quorum = plan.quorum(needed)
        own = here.name
        local, is_authoritative = here.replica.witness(self._partition, request.key)
        self._local = local
        if is_authoritative:
            quorum.add_ack(own)
        else:
            self._add(own, *testimony_of(local, counts=False))
        digest = b"" if local is None else local.digest
        message = ReplicaGet(self.id, request.key, digest, self.deadline_ms)
        here.outbox.send_to_all(plan.others, message)
        self._consider(now)

    def go_on(self, local: Record, quorum: Quorum, *, answered: bool) -> None:
        """Take over a get from a batch, in place of `start`.

        The batch has already queried the replicas. Those acknowledged in `quorum` match `local`.
        """
        self._quorum = self._slots.quorum(self._r).add_all(quorum)
        self._local, self.answered = local, answered

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if isinstance(message, ReplicaRefused):
            self.on_link_lost(sender, now)
        elif self._repairing is not None:
            # The response must be the object that is being repaired, so ignore late records.
            if isinstance(message, ReplicaPutAck):
                self._repairing.add_ack(sender)
                self._consider_repair(now)
        elif type(message) is ReplicaSame:
            if self._quorum.add_ack(sender):
                if self._round is not None:
                    self._round.held[sender] = b"" if self._local is None else self._local.content
                self._consider(now)
        elif isinstance(message, ReplicaGetReply) and self._quorum.is_waiting_for(sender):
            self._add(sender, message.state, message.content, message.recent)
            self._consider(now)

    def _add(self, node: str, state: int, content: bytes, recent: bytes) -> None:
        """Process a response that differs from the local record or is not authoritative."""
        if state == _ABSENT and self._local is None and self._round is None:
            self._quorum.add_ack(node)
        elif state == _NOT_AUTHORITATIVE and self._slots.stands_for(node):
            self._quorum.add_failure(node)  # A fallback is not expected to have the key.
        else:
            self._begin_round().add(node, state, content, recent)

    def _begin_round(self) -> ReadRound:
        if self._round is None:
            recent_max = self.here.limits.recent_requests_max
            self._round = ReadRound(self._quorum, self._local, recent_max=recent_max)
        return self._round

    def _consider(self, now: Instant) -> None:
        quorum = self._quorum
        if not self.answered:
            if quorum.is_reached:
                if self._request.repair == _BLOCKING and (self._differs or self._is_moving):
                    self._repair_first(now)
                else:
                    self.answer(self._success())
            elif quorum.is_missed:
                self._fail()  # Keep collecting replies so that read repair still runs.
        if self.answered and quorum.complete:
            self._finish(now)

    @property
    def _content(self) -> bytes:
        if self._round is not None:
            return self._round.content
        return b"" if self._local is None else self._local.content

    @property
    def _differs(self) -> bool:
        return self._round is not None and self._round.differs

    @property
    def _is_moving(self) -> bool:
        """Whether the key has data and its range is moving to other replicas."""
        return self._partition in self.here.ring.moving and bool(self._content)

    def _success(self) -> GetDone:
        return GetDone(
            self.origin.request_id,
            self._content,
            self.here.name,
            tuple(self._quorum.acked),
            self._slots.degraded,
            self._explanation() if self._request.explain or self._request.lists else None,
        )

    def _answers_to_vouch(self) -> int:
        """Return the responses that a blocking read needs: the larger of R and N - R + 1."""
        return max(self._r, self._slots.size - self._r + 1)

    def _fail(self) -> None:
        message = (
            "read quorum not met: "
            f"{why_too_few(self._quorum, self._slots, self.here.liveness, self._r)}"
        )
        hint = WHO_IS_AWAY
        non_authoritative = self._unproven()
        if non_authoritative:
            message = (
                f"read quorum not met: fewer than R={self._r} replicas have authoritative data "
                f"for the key (rebuilding or corrupt: {', '.join(non_authoritative)})"
            )
            hint = (
                "rebuilding needs more replicas online; find the down nodes with `kvctl status`, "
                "then run `kvctl start NODE`, or `kvctl wipe NODE` if the node's disk is lost"
            )
        self.answer(Failed(self.origin.request_id, FailureKind.UNAVAILABLE, message, hint))

    def _unproven(self) -> list[str]:
        """Return the primaries that responded but are rebuilding or have a corrupt record."""
        if self._round is None:
            return []
        responded = {*self._round.held, *self._round.unsure}
        return [node for node in self._quorum.lost if node in responded]

    # ------------------------------------------------------------ read repair

    def _repair_first(self, now: Instant) -> None:
        """Write the merged object to a quorum before responding.

        If the range is moving, both replica sets need a quorum, because later reads may use either.
        """
        resolver, ring = self._begin_round(), self.here.ring
        content = resolver.content
        needed = self._slots.size - self._r + 1
        pending, pending_r = ring.moving.get(self._partition, ()), ring.moving_r
        if self._slots.groups:  # Only the local data center counts.
            pending = ring.near(pending)
            pending_r = majority(len(pending))
        groups = [Group(needed, self._slots.by_node, self._slots.size)]
        if pending:
            groups.append(Group(len(pending) - pending_r + 1, pending, len(pending)))
        quorum = self._repairing = Quorum(groups, {*self._slots.by_node, *pending})
        for node, held in resolver.held.items():
            if held == content:
                quorum.add_ack(node)
        unqueried = [node for node in pending if node not in self._slots.by_node]
        for node in unqueried:
            if not self.here.liveness.can_reach(node):
                quorum.add_failure(node)
        self._mend(resolver, now, unqueried)
        if resolver.held.get(self.here.name) == content:
            quorum.add_ack(self.here.name)
        self._consider_repair(now)

    def _consider_repair(self, now: Instant) -> None:
        assert self._repairing is not None
        if self._repairing.is_reached:
            self.answer(self._success())
            self.done = True
        elif self._repairing.is_missed:
            self._fail()
            self.done = True

    def _finish(self, now: Instant) -> None:
        """Finish the get and start asynchronous read repair of any stale replicas."""
        self.done = True
        if self._round is not None:
            self._mend(self._round, now)

    def _mend(self, found: ReadRound, now: Instant, unasked: Sequence[str] = ()) -> None:
        """Send the merged object to each stale primary that responded, and to `unqueried`.

        Read repair is an ordinary write that does not need to be awaited, because the next read
        detects a replica that missed it. Fallbacks are skipped, since they hold the record only for
        hinted handoff.
        """
        here, key, content = self.here, self._request.key, found.content
        if not content:
            return
        fallbacks = self._slots.stand_ins
        stale = [
            node for node, held in found.held.items() if held != content and node not in fallbacks
        ]
        stale += [*found.unsure, *unasked]
        recent = encode_recent(found.recent)
        if here.name in stale:
            if here.storage.accepts_writes():
                here.replica.apply(self._partition, key, content, recent)
            else:
                stale.remove(here.name)
        if not stale:
            return
        deadline_ms = now.wall_ms + here.timing.replica_timeout_ms
        message = ReplicaPut(self.id, key, content, recent, deadline_ms)
        here.outbox.send_to_all([node for node in stale if node != here.name], message)
        here.outbox.record("read_repaired", key=key.decode("utf-8", "replace"), nodes=stale)
        found.held.update(dict.fromkeys(stale, content))

    # ------------------------------------------------------------ failures and explanations

    def on_link_lost(self, peer: str, now: Instant) -> None:
        if self._repairing is not None:
            self._repairing.add_failure(peer)
            self._consider_repair(now)
        elif self._quorum.is_waiting_for(peer):
            self._quorum.add_failure(peer)
            self._consider(now)

    def unfinished(self) -> list[Unfinished]:
        return [(self._request, self.origin)]

    def on_deadline(self, now: Instant) -> None:
        if not self.answered:
            self._fail()
        if self._repairing is None:
            self._finish(now)
        self.done = True

    def _explanation(self) -> dict[str, Any]:
        return self._explain() if self._request.explain else {"written_ms": self._written_ms()}

    def _written_ms(self) -> list[tuple[str, int, int]]:
        if self._round is not None:
            recent = self._round.recent
        else:
            recent = NO_REQUESTS if self._local is None else decode_recent(self._local.recent)
        return [(actor, counter, at_ms) for at_ms, _, _, actor, counter, *_ in recent.applied]

    def _explain(self) -> dict[str, Any]:
        """Return the `--explain` data: each replica's vector clock and whether it is current."""
        content = self._content
        held_by = (
            dict.fromkeys(self._quorum.acked, content) if self._round is None else self._round.held
        )
        preference = self.here.ring.map.preference_list(self._partition)
        answers = {
            node: {
                "version": fold_version(decode_object(held).context) if held else None,
                "current": held == content,
            }
            for node, held in held_by.items()
        }
        return {
            "partition": self._partition,
            "primaries": list(preference.primaries),
            "fallbacks": list(preference.fallbacks),
            "unreachable": [
                node for node in preference.primaries if not self.here.liveness.can_reach(node)
            ],
            "r": self._r,
            "answers": answers,
            "stand_ins": dict(self._slots.stand_ins),
            "silent": [node for node in self._slots.by_node if node not in held_by],
            "repair": [node for node, held in held_by.items() if held != content],
        }

    @property
    def is_operation(self) -> bool:
        return not self._request.lists

    @property
    def counted(self) -> Quorum:
        return self._quorum

    def subject(self) -> Subject:
        return Subject("get", self._request.key, self._partition, self._slots)
