"""The stale-disk check, which keeps a restored disk from resurrecting deleted keys.

A restored disk may hold records of deleted keys whose tombstones the other nodes have since reaped.
Nothing supersedes those records anymore, so a merge would bring the deleted values back. The node
therefore checks the disk before it uses it:

    read a page ──▶ find witnesses for ──▶ ask them about each record ──▶ drop or keep
                    its partitions         that predates their watermarks

`witness_roster` chooses the witnesses, `witness` is their side of the protocol, and `verdicts`
defines when a record is *obsolete*.

Every reap involves all primaries, so any of them can be a witness. A node that became a primary
later, with a new disk or as a replacement, adopted the watermark of the replicas that it streamed
from. The watermark records what was actually reaped, regardless of the current time and
configuration.

Nothing is reaped while a member is down. A write that only this node acknowledged before it stopped
is therefore newer than the watermark, however old it is. The check keeps that write, and the
subsequent rebuild merges it.

That argument fails if the cluster clock was set back behind a watermark. The check therefore keeps
every record that has a version with an untrusted timestamp (see `replica.backdating`), at the
risk of bringing back a deleted key.

During the check, the node serves no data and ignores probes, so its peers treat it as unreachable
and store hints for it. Otherwise a read could return a deleted value, or a put could be merged with
one.

A verdict can be wrong, for example if the witness missed a write whose other copies were lost.
Every record therefore goes to `lost+found` before it is dropped.

A read error may be transient, so the check and its witness both wait until the rewrite finishes or
fails. If the record is still unreadable, the check skips it, and a witness reports it as not
obsolete.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import compress
from typing import Any, NamedTuple

import msgspec

from kvctl_node.causality.dvvset import StoredObject, decode_object, encode_context
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import CorruptRecordError
from kvctl_node.membership.identity import mark_clock_gc, predates_clock_gc
from kvctl_node.ports import Instant, Position, Record, StorageEngine, StoredEntry
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.events import (
    ForgottenCopiesDropped,
    ScreeningFinished,
    ScreeningStarted,
    ScrubRecordsKept,
)
from kvctl_node.protocol.repair_messages import WitnessQuery, WitnessReply
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.replication.bootstrap.verdicts import (
    DiskAge,
    has_untrusted_version,
    may_be_reaped,
    predates_watermarks,
)
from kvctl_node.replication.bootstrap.witness import is_rewriting
from kvctl_node.replication.bootstrap.witness_roster import WitnessRoster
from kvctl_node.replication.coroutine_task import Task, TaskRunner
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active_ring import ActiveRing

PAGE_KEYS = 256
PAGE_BYTES_MAX = 4 * 1024 * 1024
REWRITE_POLL_S = 0.2
WITNESS_POLL_S = 0.5
_DISK_AGE = "scrub_disk_age"
"""Metadata key: the encoded `DiskAge` of an unfinished check, or empty."""
_REAPED = "its disk was out of date, and the other replicas reported these keys as deleted"
_PRUNED = "its disk was out of date, and these values may have been overwritten since"


def assume_missed_rounds(storage: StorageEngine) -> None:
    """Make the next check treat the disk as older than every GC round, whatever its marks say."""
    storage.set_metadata(_DISK_AGE, msgspec.msgpack.encode(DiskAge(0, 0, predates_clock_gc=True)))


class _Candidate(NamedTuple):
    """A local record whose key may have been deleted and reaped."""

    partition: int
    key: bytes
    record: Record
    stored: StoredObject

    @classmethod
    def from_entry(cls, entry: StoredEntry) -> _Candidate:
        partition, key, record = entry
        return cls(partition, key, record, decode_object(record.content))


class StaleDiskCheck:
    """The search for obsolete records on this node's disk."""

    def __init__(
        self,
        config: ClusterConfig,
        ring: ActiveRing,
        replica: Replica,
        handoff: HintedHandoff,
        outbox: Outbox,
    ) -> None:
        self._ring = ring
        self._replica = replica
        self._handoff = handoff
        self._outbox = outbox
        self._storage, self._marks = replica.storage, replica.marks
        self._authority = replica.authority
        self._disk_age = self._read_disk_age()
        """The age at startup. Peers can advance the live marks, which would hide missed rounds."""
        self.dropped = 0
        """The number of obsolete records dropped since startup."""
        self._roster = WitnessRoster(ring)
        self._awaited: set[int] = set()
        """The partitions for which the check is looking for witnesses."""
        self._runner = TaskRunner(outbox, config.timing.replica_timeout_ms)

    def _read_disk_age(self) -> DiskAge:
        if stored := self._storage.metadata(_DISK_AGE):
            return DiskAge(*msgspec.msgpack.decode(stored))
        marks = self._marks.read()
        return DiskAge(
            marks.reap_consent_ms, marks.prune_consent_ms, predates_clock_gc(self._storage)
        )

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {WitnessReply: self.on_response}

    # ------------------------------------------------------------ scheduling

    def begin(self, *, is_rolled_back: bool = True) -> None:
        """Start the check, after the disk has been found to be stale.

        A disk that was not rolled back also reflects the GC rounds that it has seen since startup.
        """
        if not is_rolled_back:
            self._disk_age = self._read_disk_age()
        self._authority.begin_disk_check()
        self._storage.set_metadata(_DISK_AGE, msgspec.msgpack.encode(self._disk_age))
        candidates, next_position = self._read_candidates(Position(0, b""))
        if not (candidates or next_position):
            self._finish()
        else:
            self._outbox.record(ScreeningStarted())
            self._roster, self._awaited = WitnessRoster(self._ring), set()
            self._runner.start(self._run())

    def next_s(self) -> float:
        """Return the monotonic time at which `on_tick` is next due."""
        return self._runner.next_s

    def on_peer_reachable(self) -> None:
        """Look for witnesses again, and record that the disk is in use under clock GC.

        A disk that has reached no peer keeps its age, because a peer may yet find it to be stale.
        """
        if self._storage.accepts_writes():
            mark_clock_gc(self._storage)
        if self._awaited:
            self._runner.wake()

    def on_tick(self, now: Instant) -> None:
        """Resume the check if it is due."""
        self._runner.on_tick(now)

    def fill_in(self, snapshot: NodeSnapshot) -> None:
        """Add the check's state, its count of dropped records and the watermark to a snapshot."""
        message = (
            "stale-disk check in progress: the node serves no data until other replicas confirm "
            "which of its keys were deleted"
        )
        snapshot.screening = message if self._authority.needs_disk_check else ""
        snapshot.forgotten_copies_dropped = self.dropped
        snapshot.reap_watermark_ms = self._marks.read().reap_watermark_ms

    # ------------------------------------------------------------ checking

    def _run(self) -> Task[None]:
        """Check the records page by page."""
        cursor: Position | None = Position(0, b"")
        while cursor is not None and (start := self._skip_unaffected(cursor)) is not None:
            candidates, cursor = self._read_candidates(start)
            while candidates:
                yield from self._find_witnesses({candidate.partition for candidate in candidates})
                candidates = yield from self._check_candidates(candidates)
            yield self._runner.now.monotonic_s + (REWRITE_POLL_S if cursor == start else 0)
        self._finish()
        self._outbox.record(ScreeningFinished(dropped=self.dropped))

    def _skip_unaffected(self, cursor: Position) -> Position | None:
        """Advance past the partitions in which no witness has ever reaped or pruned anything."""
        for partition in range(cursor.partition, self._ring.map.partitions):
            witnesses = self._roster.witnesses_for(partition)
            if witnesses is None or any(
                reply.reap_watermark_ms or reply.pruned_through_ms
                for reply in map(self._roster.reply_of, witnesses)
            ):
                return max(cursor, Position(partition, b""))
        return None

    def _find_witnesses(self, partitions: set[int]) -> Task[None]:
        """Query the members until the witnesses for these partitions are known."""
        self._awaited = partitions
        while not self._knows_witnesses():
            self._outbox.send_to_all(self._ring.peers(), WitnessQuery(self._outbox.next_id(), ()))
            yield self._runner.now.monotonic_s + WITNESS_POLL_S
        self._awaited = set()

    def _knows_witnesses(self) -> bool:
        return None not in map(self._roster.witnesses_for, self._awaited)

    def on_response(self, sender: str, message: WitnessReply, now: Instant) -> None:
        """Handle a member's standing as a witness, and any verdicts that come with it."""
        self._roster.update(sender, message)
        self._marks.distrust_timestamps(message.untrusted_through_ms)
        if self._awaited and self._knows_witnesses():
            self._runner.wake()
        self._runner.on_response(sender, message, now)

    def _read_candidates(self, cursor: Position) -> tuple[list[_Candidate], Position | None]:
        """Return a page of records and the next position.

        Unreadable records are skipped, but the position does not advance past one during a rewrite.
        """
        page = self._storage.scan(
            cursor,
            self._ring.map.partitions,
            limit=PAGE_KEYS,
            bytes_max=PAGE_BYTES_MAX,
            skip_corrupt=True,
        )
        if page.unreadable and is_rewriting(self._storage):
            return [], cursor
        return list(map(_Candidate.from_entry, page.entries)), page.next

    def _check_candidates(self, candidates: Sequence[_Candidate]) -> Task[list[_Candidate]]:
        """Ask the witnesses about the records, and drop the obsolete ones.

        Return the records to check again, because a witness was silent or its standing changed.
        """
        batches: dict[str, list[_Candidate]] = {}
        for candidate in candidates:
            for witness in self._roster.witnesses_for(candidate.partition) or ():
                standing = self._roster.reply_of(witness)
                if predates_watermarks(
                    candidate.stored.context, standing.reap_watermark_ms, standing.pruned_through_ms
                ):
                    batches.setdefault(witness, []).append(candidate)
        current = {witness: self._roster.reply_of(witness).current for witness in batches}
        queries = {witness: self._query(batch) for witness, batch in batches.items()}
        responses = yield from self._runner.request(queries, WitnessReply)
        # Maps each obsolete key to the highest reap watermark of the witnesses that reported it.
        obsolete: dict[bytes, int] = {}
        unchecked: set[bytes] = set()
        for witness, batch in batches.items():
            keys = [candidate.key for candidate in batch]
            reply = responses.get(witness)
            if reply and len(reply.obsolete) == len(batch) and reply.current == current[witness]:
                for key in compress(keys, reply.obsolete):
                    obsolete[key] = max(obsolete.get(key, 0), reply.reap_watermark_ms)
            else:
                unchecked.update(keys)
                self._roster.discard(witness)
        self._drop([candidate for candidate in candidates if candidate.key in obsolete], obsolete)
        unchecked.difference_update(obsolete)
        return [candidate for candidate in candidates if candidate.key in unchecked]

    def _query(self, batch: Sequence[_Candidate]) -> WitnessQuery:
        records = tuple(
            (candidate.key, encode_context(candidate.stored.context)) for candidate in batch
        )
        losses = self._authority.losses.of(candidate.partition for candidate in batch)
        return WitnessQuery(self._outbox.next_id(), records, *self._disk_age, losses)

    def _drop(self, candidates: Sequence[_Candidate], reaped_ms: Mapping[bytes, int]) -> None:
        """Drop these records, except those that have an untrusted timestamp or have changed."""
        dropped: list[_Candidate] = []
        kept = 0
        untrusted_ms = self._marks.read().untrusted_through_ms
        for candidate in candidates:
            if has_untrusted_version(candidate.stored, untrusted_ms):
                kept += 1
                continue
            try:
                record = self._storage.get(candidate.partition, candidate.key)
                if record is None or record.digest != candidate.record.digest:
                    continue
                self._handoff.release(candidate.key, record)
            except CorruptRecordError:
                pass  # It is dropped anyway, because it could become readable again.
            self._replica.drop(candidate.partition, candidate.key)
            dropped.append(candidate)
        if kept:
            self._outbox.record(ScrubRecordsKept(count=kept))
        if dropped:
            self._preserve(dropped, reaped_ms)
            self.dropped += len(dropped)
            self._outbox.record(
                ForgottenCopiesDropped(
                    count=len(dropped),
                    reason="the keys were deleted and their tombstones garbage-collected while "
                    "this disk was out of date",
                )
            )

    def _preserve(self, dropped: Sequence[_Candidate], reaped_ms: Mapping[bytes, int]) -> None:
        """Save records to `lost+found`, in the turn that drops them.

        If tombstone GC cannot explain why a record is obsolete, the verdict rests on the clock GC
        watermark alone. An inherited watermark (see `GcMarks.from_metadata`) can make a write that
        no other replica has look obsolete, so such a record is saved as a possible last copy.
        """
        entries: dict[bool, list[StoredEntry]] = {}
        for partition, key, record, stored in dropped:
            is_reaped = may_be_reaped(stored.context, self._disk_age, reaped_ms[key])
            entries.setdefault(is_reaped, []).append(StoredEntry(partition, key, record))
        for is_reaped, batch in entries.items():
            reason = _REAPED if is_reaped else _PRUNED
            self._storage.preserve(batch, reason, may_be_last_copy=not is_reaped)

    def _finish(self) -> None:
        """End the check. The node then responds to probes, so its peers see that it is back."""
        self._authority.finish_disk_check()
        self._storage.set_metadata(_DISK_AGE, b"")

    def check_invariants(self) -> None:
        """Assert that this node is not waiting for a response from itself."""
        self._runner.check_invariants(self._ring.name)
