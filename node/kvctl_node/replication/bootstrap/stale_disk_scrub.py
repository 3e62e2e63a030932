"""The stale-disk scrub, which keeps a restored disk from resurrecting deleted keys.

A restored disk may hold records of deleted keys whose tombstones the other nodes have since reaped.
Nothing supersedes those records anymore, so a merge would bring the deleted values back. The node
therefore scrubs the disk before it uses it:

    query all members ──▶ scan in pages ──▶ ask a witness about each record ──▶ drop or keep
    to find witnesses                       that predates the latest reap

A witness reports a record as *obsolete* if all of these conditions hold:

* The disk has missed a reap, according to its consent mark (see `replica.reap_watermark`).
* No write in the record is newer than the witness's durable reap watermark (`reaped_through_ms`).
* The witness's causal context for the key, if it has one, does not include the record's. Otherwise,
  an ordinary merge removes whatever was superseded.
* The witness holds no version that the record knows. Such a version would prove that the key has
  not been reaped since, and that the witness has only missed a write.

A key that was recreated after the reap has only new versions, because every primary started a new
actor epoch. Its context proves nothing, however: a client may have supplied an old one, which
brings back part of the reaped history.

For a linearizable key, a higher ballot at the witness proves nothing either. Its proposal may never
be chosen, so the merge cannot be relied on, and the watermark alone decides.

If the disk has missed a round of clock GC, a record is also obsolete if the witness's vector clock
for the key is at its size limit, differs from the record's, and lacks none of the record's writes
since that round. The entries that supersede the record's versions may then be pruned before the
rebuild merges it, or may be gone already. The rebuild restores the versions that are still live.

Every reap involves all primaries, so any of them can be a witness. A node that became a primary
later, with a new disk or as a replacement, adopted the watermark of the replicas that it streamed
from. The watermark records what was actually reaped, regardless of the current time and
configuration.

Nothing is reaped while a member is down. A write that only this node acknowledged before it stopped
is therefore newer than the watermark, however old it is. The scrub keeps that write, and the
subsequent rebuild merges it.

That argument fails if the cluster clock was set back behind a watermark. The scrub therefore keeps
every record that has a version with an untrusted timestamp (see `replica.reap_watermark`), at the
risk of bringing back a deleted key.

During the scrub, the node serves no data and ignores probes, so its peers treat it as unreachable
and store hints for it. Otherwise a read could return a deleted value, or a put could be merged with
one.

A witness is a replica whose records are authoritative, or that lost only its last commits in a
power failure (a reap's watermark is lost together with its deletions). If all other replicas of a
partition respond that they cannot be witnesses, their disks are stale or new too. This disk may
then hold the only remaining records, so nothing is dropped. If some replicas do not respond, the
node waits until they do or are declared lost, since it has no quorum without them anyway.

A read error may be transient, so the scrub and its witness both wait until the salvage finishes or
fails. If the record is still unreadable, the scrub skips the record before it and the rest of its
partition, and a witness reports it as not obsolete.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import msgspec

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import decode_context, decode_object, encode_context
from kvctl_node.causality.register import ACTOR, is_proposal
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import CorruptRecordError
from kvctl_node.membership.feature_gate import FeatureGate
from kvctl_node.ports import Instant, Position, StorageEngine, StoredEntry
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.repair_messages import ScrubQuery, ScrubReply
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.replication.coroutine_task import Task, TaskRunner
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.reap_watermark import (
    consented_through_ms,
    distrust_timestamps,
    newest_stamp_ms,
    obsolete_through_ms,
    oldest_stamp_ms,
    pruned_through_ms,
    reaped_through_ms,
    untrusted_through_ms,
)
from kvctl_node.replication.replica.record_iterator import read_page
from kvctl_node.topology.active_ring import ActiveRing

PAGE_KEYS = 256
PAGE_BYTES_MAX = 4 * 1024 * 1024
SALVAGE_POLL_S = 0.2
_DISK_AGE = "scrub_disk_age"
"""Metadata key: the encoded `_DiskAge` of an unfinished scrub, or empty."""


class _DiskAge(NamedTuple):
    """The GC rounds that the disk had seen at startup, as `ScrubQuery` reports them.

    The live values would hide missed rounds, because peers can advance them before the scrub ends.
    """

    consented_through_ms: int
    obsolete_through_ms: int
    predates_clock_gc: bool

    @classmethod
    def load(cls, storage: StorageEngine, clock_gc: FeatureGate) -> _DiskAge:
        if stored := storage.metadata(_DISK_AGE):
            return cls(*msgspec.msgpack.decode(stored))
        return cls(
            consented_through_ms(storage), obsolete_through_ms(storage), not clock_gc.is_open
        )


class _Candidate(msgspec.Struct, frozen=True):
    """A local record whose key may have been deleted and reaped."""

    partition: int
    key: bytes
    digest: bytes
    context: CausalContext
    written_ms: int
    """The oldest timestamp among the actors of the record's versions."""

    @classmethod
    def from_entry(cls, entry: StoredEntry) -> _Candidate:
        stored = decode_object(entry.record.content)
        context, actors = stored.context, {sibling.actor for sibling in stored.siblings}
        entries = (*context.vector, *context.detached)
        written_ms = min((stamp for actor, _, stamp in entries if actor in actors), default=0)
        return cls(entry.partition, entry.key, entry.record.digest, context, written_ms)


class StaleDiskScrub:
    """The scrub of this node's disk, and the responder for the scrubs of other nodes."""

    def __init__(
        self,
        config: ClusterConfig,
        ring: ActiveRing,
        replica: Replica,
        handoff: HintedHandoff,
        outbox: Outbox,
        clock_gc: FeatureGate,
    ) -> None:
        self._config = config
        self._ring = ring
        self._replica = replica
        self._handoff = handoff
        self._outbox = outbox
        self._storage = replica.storage
        self._authority = replica.authority
        self._clock_gc = clock_gc
        self._disk_age = _DiskAge.load(self._storage, clock_gc)
        self.dropped = 0
        """The number of obsolete records dropped since startup."""
        self._witnesses: dict[str, int] = {}
        """The newest write that each member may have reaped or pruned, or -1 for a non-witness."""
        self._pruned_through_ms = 0
        """The newest clock entry that any witness may have pruned."""
        self._runner = TaskRunner(outbox, config.timing.replica_timeout_ms)

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {ScrubQuery: self.on_query, ScrubReply: self.on_response}

    # ------------------------------------------------------------ scheduling

    def begin(self, *, is_rolled_back: bool = True) -> None:
        """Start the scrub, after the disk has been found to be stale.

        A disk that was not rolled back also reflects the GC rounds that it has seen since startup.
        """
        if not is_rolled_back:
            self._disk_age = _DiskAge.load(self._storage, self._clock_gc)
        self._authority.begin_scrub()
        self._storage.set_metadata(_DISK_AGE, msgspec.msgpack.encode(self._disk_age))
        candidates, next_position = self._read_candidates(Position(0, b""))
        if self._ring.map.n == 1 or not (candidates or next_position):
            self._finish()
        else:
            self._outbox.record("screening_started")
            self._runner.start(self._scrub())

    def next_s(self) -> float:
        """Return the monotonic time at which `on_tick` is next due."""
        return self._runner.next_s

    def wake(self) -> None:
        """Query the members again when a peer becomes reachable, if none has responded yet."""
        if self._authority.needs_scrub and not self._witnesses:
            self._runner.start(self._scrub())

    def on_tick(self, now: Instant) -> None:
        """Resume the scrub if it is due."""
        self._runner.on_tick(now)

    def fill_in(self, snapshot: NodeSnapshot) -> None:
        """Add the scrub's state and its count of dropped records to a node snapshot."""
        message = (
            "stale-disk check in progress: the node serves no data until other replicas confirm "
            "which of its keys were deleted"
        )
        snapshot.screening = message if self._authority.needs_scrub else ""
        snapshot.forgotten_copies_dropped = self.dropped

    # ------------------------------------------------------------ scrubbing

    def _scrub(self) -> Task[None]:
        """Check every record page by page, unless no witness has ever reaped or pruned anything."""
        cursor: Position | None = Position(0, b"")
        self._witnesses.clear()
        yield from self._find_witnesses()
        while cursor is not None and max(self._witnesses.values(), default=0) > 0:
            start = cursor
            candidates, cursor = self._read_candidates(start)
            while candidates:
                candidates = yield from self._check_candidates(candidates)
            yield self._runner.now.monotonic_s + (SALVAGE_POLL_S if cursor == start else 0)
        self._finish()
        self._outbox.record("screening_finished", dropped=self.dropped)

    def _find_witnesses(self) -> Task[None]:
        """Ask all members whether they can be witnesses, until enough have responded."""
        while not self._has_enough_witnesses():
            query = ScrubQuery(self._outbox.next_id(), ())
            yield from self._runner.request(dict.fromkeys(self._ring.peers(), query), ScrubReply)

    def on_response(self, sender: str, message: ScrubReply, now: Instant) -> None:
        """Handle a member's witness status, or its report of which records are obsolete."""
        if not message.forgotten:
            was_enough = self._has_enough_witnesses()
            through_ms = max(message.reaped_through_ms, message.shortened_through_ms)
            self._witnesses[sender] = through_ms if message.can_tell else -1
            self._pruned_through_ms = max(self._pruned_through_ms, message.shortened_through_ms)
            if message.untrusted_through_ms is not None:
                distrust_timestamps(self._storage, message.untrusted_through_ms)
            elif through_ms > now.wall_ms:
                distrust_timestamps(self._storage, through_ms)
            if self._has_enough_witnesses() and not was_enough:
                self._runner.next_s = 0.0  # continue without waiting for the other members
        self._runner.on_response(sender, message, now)

    def _has_enough_witnesses(self) -> bool:
        """Return whether every partition has a witness or is known to have none."""
        witnesses, excused = self._witnesses, {self._ring.name, *self._ring.lost}
        return all(
            any(witnesses.get(owner, -1) >= 0 for owner in row)
            or all(owner in witnesses for owner in row if owner not in excused)
            for row in set(self._ring.map.owners)
        )

    @property
    def _is_salvaging(self) -> bool:
        """Whether the storage engine is about to determine which unreadable data is lost.

        A salvage that fails, for example for lack of space, may never finish.
        """
        storage = self._storage
        return storage.corrupt_partitions() is None and not storage.stats().background_error

    def _read_candidates(self, cursor: Position) -> tuple[list[_Candidate], Position | None]:
        """Return a page of records and the next position.

        Near corrupt data, records are read one at a time. The position does not advance past an
        unreadable record during a salvage.
        """
        stop = self._ring.map.partitions
        for keys_max in (PAGE_KEYS, 1):
            page = read_page(
                self._storage, cursor, stop, keys_max=keys_max, bytes_max=PAGE_BYTES_MAX
            )
            if not page.corrupt:
                break
        if page.corrupt and self._is_salvaging:
            return [], cursor
        return list(map(_Candidate.from_entry, page.entries)), page.next

    def _check_candidates(self, candidates: Sequence[_Candidate]) -> Task[list[_Candidate]]:
        """Ask a witness about each record that is old enough, and drop the obsolete ones.

        Return the records whose witness did not respond.
        """
        through_ms = max(self._witnesses.values(), default=0)
        by_witness: dict[str, list[_Candidate]] = {}
        for candidate in candidates:
            witness = self._witness_for(candidate.partition)
            if witness and (
                newest_stamp_ms(candidate.context) <= through_ms
                or oldest_stamp_ms(candidate.context) <= self._pruned_through_ms
            ):
                by_witness.setdefault(witness, []).append(candidate)
        message_id = self._outbox.next_id()
        queries = {
            node: ScrubQuery(
                message_id,
                tuple((candidate.key, encode_context(candidate.context)) for candidate in batch),
                *self._disk_age,
            )
            for node, batch in by_witness.items()
        }
        responses = yield from self._runner.request(queries, ScrubReply)
        unchecked = []
        for node, batch in by_witness.items():
            response = responses.get(node)
            if response is not None and len(response.forgotten) == len(batch):
                self._drop(
                    [
                        candidate
                        for candidate, is_obsolete in zip(batch, response.forgotten, strict=True)
                        if is_obsolete
                    ]
                )
            else:
                unchecked += batch
        if unchecked:
            self._witnesses.clear()
            yield from self._find_witnesses()
        return unchecked

    def _witness_for(self, partition: int) -> str:
        owners = self._ring.map.owners[partition]
        return next((owner for owner in owners if self._witnesses.get(owner, -1) >= 0), "")

    def _drop(self, candidates: Sequence[_Candidate]) -> None:
        """Drop these records, except those that have an untrusted timestamp or have changed."""
        dropped = kept = 0
        untrusted_ms = untrusted_through_ms(self._storage)
        for candidate in candidates:
            if untrusted_ms and candidate.written_ms <= untrusted_ms:
                kept += 1
                continue
            try:
                record = self._storage.get(candidate.partition, candidate.key)
                if record is None or record.digest != candidate.digest:
                    continue
                self._handoff.release(candidate.key, record)
            except CorruptRecordError:
                pass  # It is dropped anyway, because it could become readable again.
            self._replica.drop(candidate.partition, candidate.key)
            dropped += 1
        if kept:
            self._outbox.record("scrub_records_kept", count=kept)
        if dropped:
            self.dropped += dropped
            self._outbox.record(
                "forgotten_copies_dropped",
                count=dropped,
                reason="the keys were deleted and their tombstones garbage-collected while this "
                "disk was out of date",
            )

    def _finish(self) -> None:
        """End the scrub. The node then responds to probes, so its peers see that it is back."""
        self._authority.finish_scrub()
        self._storage.set_metadata(_DISK_AGE, b"")

    # ------------------------------------------------------------ witness

    def on_query(self, sender: str, message: ScrubQuery, now: Instant) -> None:
        """Report which records on the sender's stale disk have been reaped or pruned here."""
        reaped_ms = reaped_through_ms(self._storage)
        is_witness = self._authority.may_witness
        try:
            obsolete = [
                self._is_obsolete(key, decode_context(context), message)
                for key, context in (message.copies if is_witness else ())
            ]
        except CorruptRecordError:
            return  # The sender repeats its query.
        pruned_ms = pruned_through_ms(self._storage)
        response = ScrubReply(
            message.id,
            is_witness,
            reaped_ms,
            tuple(obsolete),
            pruned_ms,
            untrusted_through_ms(self._storage),
        )
        self._outbox.send(sender, response)

    def _is_obsolete(self, key: bytes, context: CausalContext, query: ScrubQuery) -> bool:
        """Return whether the record is obsolete. Raise `CorruptRecordError` during a salvage."""
        partition, last_write_ms = self._ring.map.partition_of(key), newest_stamp_ms(context)
        if not self._ring.owns(partition):
            return False
        try:
            record = self._storage.get(partition, key)
        except CorruptRecordError:
            if self._is_salvaging:
                raise
            return False
        reaped_ms = reaped_through_ms(self._storage)
        may_be_reaped = query.consented_through_ms < reaped_ms and last_write_ms <= reaped_ms
        if record is None:
            return may_be_reaped
        local = decode_object(record.content)
        if is_proposal(local):
            is_older = context.highest_counter(ACTOR) < local.siblings[0].counter
            return is_older and may_be_reaped
        has_missed_clock_gc = query.obsolete_through_ms < obsolete_through_ms(self._storage)
        if has_missed_clock_gc and self._replica.may_have_pruned(local.context, context):
            return True
        if local.context.includes(context):
            return False
        if any(context.covers(*sibling.dot) for sibling in local.siblings):
            return False
        is_full = len(local.context.vector) >= self._config.limits.clock_entries
        return may_be_reaped or (
            query.predates_clock_gc and is_full and last_write_ms <= oldest_stamp_ms(local.context)
        )

    def check_invariants(self) -> None:
        """Assert that this node is not waiting for a response from itself."""
        self._runner.check_invariants(self._ring.name)
