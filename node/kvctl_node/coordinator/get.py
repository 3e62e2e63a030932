"""One get: ask all N, answer at R with the merge, then repair the replicas that differ.

The coordinator reads its own copy first. It asks the others for theirs *unless the digest is the
same*. So one round trip is enough whether replicas agree or not, and full copies travel only where
they differ. Then a `ReadRound` has the merge, and what each replica holds.

Only authoritative answers count toward R. A replica that is rebuilding, or whose record is damaged,
does not prove that the key is absent. With fewer than R authoritative answers the get is
`unavailable`, never "not found".

After the answer the coordinator goes on collecting. Every primary that held something else, or
nothing, is sent the merge (read repair, Dynamo §5). A blocking repair happens before the answer:
then N - R + 1 replicas hold the merge, every later read quorum meets it, and reads are monotonic.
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

# Plain integers: reading a member of an enum costs as much as a small call.
_ABSENT = int(ReplicaState.ABSENT)
_NOT_AUTHORITATIVE = int(ReplicaState.NOT_AUTHORITATIVE)
_BLOCKING = int(RepairMode.BLOCKING)


class GetCoordinator(RequestCoordinator):
    """Coordinates one get, at a node that fills a slot of its key."""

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
        if slots.groups:  # of this data center, the only one that is asked
            self._r = slots.groups[0].needed
        self._local: Record | None = None
        self._round: ReadRound | None = None
        """None while everybody who answered holds what this node does."""
        self._repairing: Quorum | None = None

    def start(self, now: Instant) -> None:
        here, request, slots = self.here, self._request, self._slots
        if self._r > len(slots.by_node):
            why = f"read quorum not met: {who_is_there(slots)}, R={self._r} required"
            self.fail(FailureKind.UNAVAILABLE, why, WHO_IS_AWAY)
            return
        needed = self._r if request.repair != _BLOCKING else self._answers_to_vouch()
        quorum = self._quorum = slots.quorum(needed)
        own = here.name
        local, counts = here.replica.witness(self._partition, request.key)
        self._local = local
        if counts:
            quorum.add_ack(own)
        else:
            self._add(own, *testimony_of(local, counts=False))
        known = b"" if local is None else local.digest
        message = ReplicaGet(self.id, request.key, known, self.deadline_ms)
        here.outbox.send_to_all(slots.others, message)
        self._consider(now)

    def go_on(self, local: Record, quorum: Quorum, *, answered: bool) -> None:
        """Instead of `start`: copies were asked for already, and those in `quorum` are as the one
        here."""
        self._quorum = self._slots.quorum(self._r).add_all(quorum)
        self._local, self.answered = local, answered

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if isinstance(message, ReplicaRefused):
            self.on_link_lost(sender, now)
        elif self._repairing is not None:
            # The answer will be what is being repaired: copies that come now are no part of it.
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
        """A replica does not hold what this node does, or cannot say."""
        if state == _ABSENT and self._local is None and self._round is None:
            self._quorum.add_ack(node)
        elif state == _NOT_AUTHORITATIVE and self._slots.stands_for(node):
            self._quorum.add_failure(node)  # no surprise in a stand-in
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
                self._fail()  # and go on collecting: whoever differs is mended all the same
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
        """Whether there is something to be read, and other owners will soon be asked for it."""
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
        """The answers needed. A blocking read has to know of N - R + 1 replicas what they hold."""
        return max(self._r, self._slots.size - self._r + 1)

    def _fail(self) -> None:
        message = (
            "read quorum not met: "
            f"{why_too_few(self._quorum, self._slots, self.here.liveness, self._r)}"
        )
        hint = WHO_IS_AWAY
        unproven = self._unproven()
        if unproven:
            message = (
                f"read quorum not met: fewer than R={self._r} replicas have authoritative data "
                f"for the key (rebuilding or corrupt: {', '.join(unproven)})"
            )
            hint = (
                "rebuilding needs more replicas online; find the down nodes with `kvctl status`, "
                "then run `kvctl start NODE`, or `kvctl wipe NODE` if the node's disk is lost"
            )
        self.answer(Failed(self.origin.request_id, FailureKind.UNAVAILABLE, message, hint))

    def _unproven(self) -> list[str]:
        """The primaries that answered, and whose answers are not authoritative."""
        if self._round is None:
            return []
        said = {*self._round.held, *self._round.unsure}
        return [node for node in self._quorum.lost if node in said]

    # ------------------------------------------------------------ repair

    def _repair_first(self, now: Instant) -> None:
        """Blocking mode: have the merge at a quorum before answering; in both rows, if the
        partition moves, since later reads may go to either."""
        found, ring = self._begin_round(), self.here.ring
        content = found.content
        needed = self._slots.size - self._r + 1
        second, second_r = ring.moving.get(self._partition, ()), ring.moving_r
        if self._slots.groups:  # of this data center only
            second = ring.near(second)
            second_r = majority(len(second))
        groups = [Group(needed, self._slots.by_node, self._slots.size)]
        if second:
            groups.append(Group(len(second) - second_r + 1, second, len(second)))
        repairing = self._repairing = Quorum(groups, {*self._slots.by_node, *second})
        for node, held in found.held.items():
            if held == content:
                repairing.add_ack(node)
        unasked = [node for node in second if node not in self._slots.by_node]
        for node in unasked:
            if not self.here.liveness.can_reach(node):
                repairing.add_failure(node)
        self._mend(found, now, unasked)
        if found.held.get(self.here.name) == content:
            repairing.add_ack(self.here.name)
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
        """All answers are in: mend whoever differs, in the background."""
        self.done = True
        if self._round is not None:
            self._mend(self._round, now)

    def _mend(self, found: ReadRound, now: Instant, unasked: Sequence[str] = ()) -> None:
        """Send the merge to every primary that answered and does not hold it, and to `unasked`.

        It is an ordinary write, and nobody has to wait for the answers: whoever misses it is found
        by the next read. Stand-ins are left alone: what they keep is on its way home as a hint.
        """
        here, key, content = self.here, self._request.key, found.content
        if not content:
            return
        stand_ins = self._slots.stand_ins
        stale = [
            node for node, held in found.held.items() if held != content and node not in stand_ins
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

    # ------------------------------------------------------------ the rest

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
        """Who answered with which clock, and who dominated."""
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
