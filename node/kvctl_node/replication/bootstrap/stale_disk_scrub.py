"""Screening an old disk: what was deleted and forgotten since the backup must not come back.

A restored disk may hold copies of deleted keys whose tombstones the other nodes have reaped since.
Nothing is left that would supersede these copies, so a merge would revive the deleted values. So
the disk is screened before the node does anything else with it:

    ask all members ──▶ page by page ──▶ ask an owner of each copy ──▶ drop, or keep
    who can tell?       only what is as old as the latest reap

An owner says that a copy was *forgotten* if

* all that the copy has seen is at least as old as what this owner has reaped, by its own durable
  account (`reaped_through_ms`), and
* the owner has nothing of the key, or a history that shares no actor with the copy's: the key was
  created again after the reap, for which every primary had begun a new actor epoch;

or if the key's clock is at its limit, and all that the copy has seen is older than the clock's
oldest entry, and shares no actor with it: the clock was shortened since, and no longer covers it.

Every reap involves all primaries, so each of them can tell. Whoever became one since, with a new
disk or in the place of another, was compared with those who were, and has taken over their account.
It records what was reaped, whatever the clock and the configuration say now.

Nothing is reaped while a member is away. So a write that only this node acknowledged before it
stopped is younger than that record, however long ago it was. It is kept, and the rebuild that
follows merges it.

During the screening the node serves no data and answers no probe. The others treat it as
unreachable and keep hints for it. Otherwise a read could return the old value, or a put could be
merged with it.

Who can tell: an owner whose own copies are authoritative, or lack the last commits before a power
loss at most (a reap is forgotten together with the dropping it did). If all other owners of a
partition answer that they cannot, their disks are old or new as well. Then this one may have the
only copies left, and nothing is dropped. If some do not answer, the node waits for them: without
them it has no quorum anyway.

A record that cannot be read hides the one before it, and what follows in its partition: those are
not screened.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import decode_context, decode_object, encode_context
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import CorruptRecordError
from kvctl_node.membership.identity import LOST_COMMITS, REBUILDING, UNSCREENED
from kvctl_node.ports import Instant, Position
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.repair_messages import ScreenAnswer, ScreenQuestion
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.paging import read_on
from kvctl_node.replication.replica.reap_watermark import (
    oldest_ms,
    reaped_through_ms,
    shortened_through_ms,
    youngest_ms,
)
from kvctl_node.replication.task import Conversation, Story
from kvctl_node.topology.active import RingInForce

PAGE_KEYS = 256
PAGE_BYTES_MAX = 4 * 1024 * 1024


class _Suspect(msgspec.Struct, frozen=True):
    """A copy that may have been forgotten."""

    partition: int
    key: bytes
    digest: bytes
    context: CausalContext


def _actors(context: CausalContext) -> set[str]:
    return {actor for actor, _, _ in (*context.vector, *context.detached)}


class DiskScreening:
    """The screening of this node's disk, and this node's word on the copies of others."""

    def __init__(
        self,
        config: ClusterConfig,
        ring: RingInForce,
        replica: Replica,
        handoff: HintedHandoff,
        outbox: Outbox,
    ) -> None:
        self._config = config
        self._ring = ring
        self._replica = replica
        self._handoff = handoff
        self._outbox = outbox
        self._storage = replica.storage
        self.active = bool(self._storage.metadata(UNSCREENED))
        """Whether the disk is still to be screened, and no data may be served from it."""
        self.dropped = 0
        """Copies dropped since the start, since their keys were forgotten meanwhile."""
        self._witnesses: dict[str, int] = {}
        """Member → time of the latest write that it may have forgotten; -1 if it cannot tell."""
        self._talk = Conversation(outbox, config.timing.replica_timeout_ms)

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {ScreenQuestion: self.on_question, ScreenAnswer: self.on_answer}

    # ------------------------------------------------------------ time

    def begin(self) -> None:
        """The disk is an older one than somebody knows of."""
        self.active = True
        self._storage.set_metadata(UNSCREENED, b"1")
        suspects, following = self._read_on(Position(0, b""))
        if self._ring.map.n == 1 or not (suspects or following):
            self._trust()
        else:
            self._outbox.record("screening_started")
            self._talk.begin(self._screen())

    def next_s(self) -> float:
        """When there is something to do, on the monotonic clock."""
        return self._talk.next_s

    def wake(self) -> None:
        """A peer can be reached now: do not wait for the answers of those that could not."""
        if self.active and not self._witnesses:
            self._talk.begin(self._screen())

    def on_tick(self, now: Instant) -> None:
        """While active: go on if it is time."""
        self._talk.on_tick(now)

    def fill_in(self, snapshot: NodeSnapshot) -> None:
        """Say in a snapshot of the node what is under way, and what was dropped."""
        waits = (
            "stale-disk check in progress: the node serves no data until other replicas confirm "
            "which of its keys were deleted"
        )
        snapshot.screening = waits if self.active else ""
        snapshot.forgotten_copies_dropped = self.dropped

    # ------------------------------------------------------------ asking

    def _screen(self) -> Story[None]:
        """Page by page, until all are through; or at once, if nobody has ever reaped anything."""
        cursor: Position | None = Position(0, b"")
        self._witnesses.clear()
        yield from self._find_witnesses()
        while cursor is not None and max(self._witnesses.values()) > 0:
            suspects, cursor = self._read_on(cursor)
            while suspects:
                suspects = yield from self._ask_about(suspects)
            yield self._talk.now.monotonic_s
        self._trust()
        self._outbox.record("screening_finished", dropped=self.dropped)

    def _find_witnesses(self) -> Story[None]:
        """Ask all members whether they can tell, until enough of them have answered."""
        while not self._is_enough():
            question = ScreenQuestion(self._outbox.next_id(), ())
            yield from self._talk.ask(dict.fromkeys(self._ring.peers(), question), ScreenAnswer)

    def on_answer(self, sender: str, message: ScreenAnswer, now: Instant) -> None:
        """A member says whether it can tell, or which copies were forgotten."""
        if not message.forgotten:
            was_enough = self._is_enough()
            through_ms = max(message.reaped_through_ms, message.shortened_through_ms)
            self._witnesses[sender] = through_ms if message.can_tell else -1
            if self._is_enough() and not was_enough:
                self._talk.next_s = 0.0  # go on without the others
        self._talk.on_answer(sender, message, now)

    def _is_enough(self) -> bool:
        """Whether every partition has an owner who can tell, or none of its owners can."""
        told, own = self._witnesses, self._ring.name
        return all(
            any(told.get(owner, -1) >= 0 for owner in row)
            or all(owner in told for owner in row if owner != own)
            for row in set(self._ring.map.owners)
        )

    def _read_on(self, cursor: Position) -> tuple[list[_Suspect], Position | None]:
        """A page, and where to go on. What lies before something damaged is read one by one."""
        stop = self._ring.map.partitions
        for keys_max in (PAGE_KEYS, 1):
            page = read_on(self._storage, cursor, stop, keys_max=keys_max, bytes_max=PAGE_BYTES_MAX)
            if not page.damaged:
                break
        suspects = [
            _Suspect(partition, key, record.digest, decode_object(record.content).context)
            for partition, key, record in page.entries
        ]
        return suspects, page.next

    def _ask_about(self, suspects: Sequence[_Suspect]) -> Story[list[_Suspect]]:
        """Ask an owner of each copy that is old enough, and drop what was forgotten.

        Returns those that nobody spoke of: who could tell a moment ago does not answer.
        """
        through_ms = max(self._witnesses.values())
        asked: dict[str, list[_Suspect]] = {}
        for one in suspects:
            witness = self._witness_of(one.partition)
            if witness and youngest_ms(one.context) <= through_ms:
                asked.setdefault(witness, []).append(one)
        message_id = self._outbox.next_id()
        questions = {
            node: ScreenQuestion(
                message_id, tuple((one.key, encode_context(one.context)) for one in some)
            )
            for node, some in asked.items()
        }
        answers = yield from self._talk.ask(questions, ScreenAnswer)
        unanswered = []
        for node, some in asked.items():
            answer = answers.get(node)
            if answer is not None and len(answer.forgotten) == len(some):
                self._drop([one for one, gone in zip(some, answer.forgotten, strict=True) if gone])
            else:
                unanswered += some
        if unanswered:
            self._witnesses.clear()
            yield from self._find_witnesses()
        return unanswered

    def _witness_of(self, partition: int) -> str:
        owners = self._ring.map.owners[partition]
        return next((one for one in owners if self._witnesses.get(one, -1) >= 0), "")

    def _drop(self, suspects: Sequence[_Suspect]) -> None:
        """Compare and delete: a request that was under way may have changed a copy meanwhile."""
        dropped = 0
        for one in suspects:
            record = self._replica.readable(one.partition, one.key)
            if record is not None and record.digest == one.digest:
                self._handoff.release(record)
                self._replica.forget(one.partition, one.key)
                dropped += 1
        if dropped:
            self.dropped += dropped
            self._outbox.record(
                "forgotten_copies_dropped",
                count=dropped,
                reason="the keys were deleted and their tombstones garbage-collected while this "
                "disk was out of date",
            )

    def _trust(self) -> None:
        """From now on the node answers probes, which is how the others notice that it is back."""
        self.active = False
        self._storage.set_metadata(UNSCREENED, b"")

    # ------------------------------------------------------------ answering

    def on_question(self, sender: str, message: ScreenQuestion, now: Instant) -> None:
        """Say which copies of an old disk are of keys that were forgotten here."""
        reaped_ms = reaped_through_ms(self._storage)
        lost_commits_only = self._storage.metadata(REBUILDING) == LOST_COMMITS.encode()
        vouches = self._replica.all_authoritative or lost_commits_only
        can_tell = not self.active and vouches
        forgotten = [
            can_tell and self._is_forgotten(key, decode_context(context), reaped_ms)
            for key, context in message.copies
        ]
        if not can_tell:
            forgotten.clear()
        shortened_ms = shortened_through_ms(self._storage)
        answer = ScreenAnswer(message.id, can_tell, reaped_ms, tuple(forgotten), shortened_ms)
        self._outbox.send(sender, answer)

    def _is_forgotten(self, key: bytes, context: CausalContext, reaped_ms: int) -> bool:
        partition, youngest = self._ring.map.partition_of(key), youngest_ms(context)
        if not self._ring.owns(partition):
            return False
        try:
            record = self._storage.get(partition, key)
        except CorruptRecordError:
            return False
        if record is None:
            return youngest <= reaped_ms
        known = decode_object(record.content).context
        if not _actors(known).isdisjoint(_actors(context)):
            return False
        is_full = len(known.vector) >= self._config.limits.clock_entries
        return youngest <= max(reaped_ms, oldest_ms(known) if is_full else 0)

    def check_invariants(self) -> None:
        """Assert that this node does not wait for its own word."""
        self._talk.check_invariants(self._ring.name)
