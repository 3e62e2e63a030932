"""Versions that an overwrite should have superseded, and cannot supersede any more.

A second dot ends what the replicas reported (`causality.siblings`). Two overwrites cannot have one:

* one that was superseded between its rounds. Its second dot would be dead at once, and what that
  ended could be a later write than its successor;
* one whose coordinator gave no answer. Its retry cannot know for sure what was there before the
  first attempt, and what was written since.

Neither is acknowledged while an older version is alive. On a busy key a successor ends that within
a round trip. So the coordinator sends its copy to the replicas again, a few times at most. The put
succeeds once W of them have a copy without the older versions. Else it is `indeterminate`.

The stamps of the remembered requests tell which versions are younger. Those may stay as siblings:
else puts of a busy key would fail in a sound cluster. Stamps decide only what a put waits for. So a
wrong clock can leave a sibling, and loses nothing.

What a put learns before it mints a version: from its own copy alone, or from a read quorum.

An overwriting put supersedes the versions that are there. Usually the coordinator takes them from
its own copy (`Replica.overwrite`), and the replicas report others with their acknowledgements. In
two cases it must ask the replicas first, with a `PriorRead`. A retry has to find out whether an
earlier attempt was applied. And a local copy that is damaged, doubted or missing proves nothing.

Either way a `ReadRound` collects what the replicas held when the put came. It is over when R of
them have given an answer that counts. Where so few are left that R cannot be reached, a sloppy
overwrite supersedes what those know who can be asked, and waits for all of them.
Versions that only others know stay as siblings, so nothing is lost.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kvctl_node.causality.causal_context import CausalContext, Dot
from kvctl_node.causality.dvvset import StoredObject, decode_object
from kvctl_node.coordinator.base import CoordinatingNode, Reply
from kvctl_node.coordinator.read_resolver import ReadRound
from kvctl_node.coordinator.replica_plan import Slots
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut, PutKind
from kvctl_node.protocol.peer_messages import ReplicaGet, ReplicaGetReply, ReplicaSame
from kvctl_node.replication.replica.local_replica import Minted
from kvctl_node.replication.replica.overwrite_fixups import replace


def found_before(found: ReadRound, began_ms: int) -> frozenset[Dot]:
    """The versions that the replicas hold, but for those minted since `began_ms`."""
    younger = {
        Dot(actor, counter)
        for stamp_ms, _, _, actor, counter, *_ in found.recent.applied
        if stamp_ms >= began_ms
    }
    return frozenset(one.dot for one in found.known.siblings) - younger


def left_by_earlier_attempt(
    found: ReadRound, stored: StoredObject, request: tuple[int, int]
) -> frozenset[Dot]:
    """The older versions in the copy of a retry that has found its request applied.

    There are none if its version has a second dot, or was minted by a retry. That has superseded
    what a read quorum held.
    """
    if any(one.request == request and (one.replaces or one.attempt) for one in stored.siblings):
        return frozenset()
    first_ms = min(one[0] for one in found.recent.applied if one[1:3] == request)
    return still_alive(found_before(found, first_ms), stored)


def still_alive(older: frozenset[Dot], stored: StoredObject) -> frozenset[Dot]:
    """Those of them that are left in a copy which has seen the write.

    If only one version is left, it is the write or a successor, whatever its stamp.
    """
    if len(stored.siblings) == 1:
        return frozenset()
    return older.intersection(one.dot for one in stored.siblings)


_OVERWRITE: Final = int(PutKind.OVERWRITE)


def as_retry(request: ClientPut) -> ClientPut:
    """The same put as a retry: if it is stored already, it has to find that version."""
    return request if request.attempt else msgspec.structs.replace(request, attempt=1)


class PriorRead(ReadRound):
    """Begins before the put: asks every reachable primary for its copy, unless it is as ours."""

    def __init__(
        self, here: CoordinatingNode, request: ClientPut, partition: int, slots: Slots
    ) -> None:
        local, counts = here.replica.witness(partition, request.key)
        quorum = slots.quorum(here.quorum.r)
        if counts:
            quorum.add_ack(here.name)
        else:
            quorum.add_failure(here.name)
        super().__init__(quorum, local, recent_max=here.limits.recent_requests_max)
        self._here = here
        self._request = request
        self._partition = partition
        self._others = slots.others
        # A retry needs the request ids too, which a conditional read of equal copies would omit.
        self._digest = b"" if local is None or request.attempt else local.digest

    def ask(self, message_id: int, deadline_ms: int) -> None:
        """Send for the others' copies."""
        message = ReplicaGet(message_id, self._request.key, self._digest, deadline_ms)
        self._here.outbox.send_to_all(self._others, message)

    def add_reply(self, sender: str, message: Reply) -> bool:
        """A replica's answer; False if it was not waited for. Raises `ProtocolError`."""
        if isinstance(message, ReplicaSame):
            return self.quorum.add_ack(sender)
        if not isinstance(message, ReplicaGetReply) or not self.quorum.is_waiting_for(sender):
            return False
        self.add(sender, message.state, message.content, message.recent)
        return True

    def superseded(self) -> CausalContext | None:
        """All that was found here and elsewhere; None when that is just what the local copy has
        seen."""
        if not self.differs:
            return None
        known = self.known.context
        local = self._here.replica.readable(self._partition, self._request.key)
        return known if local is None else known.union(decode_object(local.content).context)

    def adopt_earlier(
        self, given: CausalContext, now: Instant, *, was_under_way: bool
    ) -> Minted | None:
        """The version that an earlier attempt of this request stored; None if there is none.

        The copy has all that came of it since. `given`: the context that came with the request.
        `was_under_way`: this node had stored it, and was still learning what else it supersedes.
        """
        request = self._request
        dot = self.recent.find(request.client, request.sequence)
        if dot is None or not self.known.siblings:
            return None
        replica = self._here.replica
        record = replica.adopt(self._partition, request.key, self.known, self.recent)
        stored = decode_object(record.content)
        if request.kind == _OVERWRITE and [one.dot for one in stored.siblings] == [dot]:
            answer = stored.context  # its value is all there is; else others came after it
        else:
            answer = given.with_dot(dot.actor, dot.counter, 0)
        adopted = Minted(record, dot, stored.versions_left, answer)
        if not (was_under_way and request.kind == _OVERWRITE and len(stored.siblings) > 1):
            return adopted
        if any(one.dot == dot and one.replaces for one in stored.siblings):
            return adopted  # it had learnt that already
        if replica.identity.actor_of(record.my_actor) != dot.actor:
            return adopted  # another node's dot: only that node may give it a second one
        partition, key = self._partition, request.key
        return replace(replica, partition, key, dot, self.known, answer, now) or adopted

    def decides(self) -> bool:
        """Whether it is certain that no earlier attempt was applied, since no replica remembers
        one, and this one can be remembered."""
        request, recent, here = self._request, self.recent, self._here
        skew_ms, entries_max = here.timing.clock_skew_ms, here.limits.recent_requests_max
        return recent.has_room(entries_max=entries_max) and recent.decides(
            request.client, request.sequence, request.started_ms, skew_ms
        )
