"""A comparison of `lost+found` with the cluster, which can restore what the cluster lacks."""

import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.client import Batch, Client, GetResult, Pending
from kvctl.client.observing import observe_keys
from kvctl.client.operations import GetOptions
from kvctl.client.request import PendingGet
from kvctl.client.results import stored_object
from kvctl.cluster.lost_found.decisions import Evidence, decide, observe, obstacle
from kvctl.cluster.lost_found.merging import Saved, combine
from kvctl.cluster.lost_found.replacement import has_new_sibling, replacement
from kvctl.cluster.lost_found.restored_keys import add_restored_key, read_restored_keys
from kvctl.cluster.lost_found.saved_copies import Copy, read_copies
from kvctl.cluster.state.locked_state import LockedState
from kvctl.paths.lock import hold_lock
from kvctl.schemas.storage import RecoveryOutcome
from kvctl.transfer.formats.reader_types import with_new_dots
from kvctl.transfer.writes.store_clock import StoreClock
from kvctl.transfer.writes.token_sort import bounded_groups
from kvctl_node.advice import Advice
from kvctl_node.causality.context_token import encode_token, token_to_text
from kvctl_node.causality.dvvset import StoredObject, encode_context
from kvctl_node.errors import ConditionFailedError, StoreError, UnavailableError
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.storage.load_format import encode_line
from kvctl_node.storage.lost_found import (
    REMOVED_REASON,
    SPLIT_REASON,
    Check,
    Entry,
    LostFound,
    saved_bytes,
    write_check,
)

_BATCH_KEYS = 512


class Result(NamedTuple):
    """What became of one key."""

    saved: Saved
    outcome: RecoveryOutcome | None
    """None if the cluster has the saved versions, has superseded them, or has presumably deleted
    them."""
    finding: RecoveryOutcome | None
    """What the checks of the key's entries record. Consent to restore a key is no evidence that
    it is missing, so until the key is written, this ignores `include_unverified`."""
    current: StoredObject | None = None
    """The cluster's version before any write, or None if it could not be read."""
    error: str = ""
    """Why the key is `unavailable`."""
    has_new_sibling: bool | None = False
    """Whether the restored versions are now siblings of a concurrent write, or None if unknown."""

    def with_outcome(self, outcome: RecoveryOutcome, error: str = "") -> Result:
        """Return the result after a request has settled the key, or has failed."""
        return self._replace(outcome=outcome, finding=outcome, error=error)

    @property
    def entries(self) -> set[Path]:
        """The entries that hold the saved versions."""
        return {copy.entry.path for copy in self.saved.copies}

    def lines(self) -> Iterator[bytes]:
        """Yield the saved record for `kvctl load`, or each copy if they cannot be merged."""
        for stored in self.saved.objects:
            yield encode_line(self.saved.key, stored)


class Recovery:
    """One pass over all entries of a cluster's `lost+found`. Raises `StoreError` or `OSError`."""

    def __init__(
        self, state: LockedState, client: Client, *, write: bool, include_unverified: bool = False
    ) -> None:
        self.errors: dict[Path, Exception] = {}
        """The reason for each entry that could not be checked in full."""
        self._state = state
        self._client = client
        self._clock = StoreClock(client)
        self._write = write
        self._include_unverified = include_unverified
        self._lost_found = LostFound(state.directory.path)
        self._restored_ms: dict[Path, dict[bytes, int]] = {}
        self._entries = self._lost_found.entries()
        config = state.config
        snapshots = state.query_running().values()
        self._range_lost_ms = _latest_range_loss_ms(snapshots)
        losses_ms = [note.at_ms for _, note in self._entries if note.may_be_last_copy]
        self._lost_ms = max([self._range_lost_ms, *losses_ms])
        self._now_ms = int(time.time() * 1000)
        reapable_ms = self._now_ms - config.repair.reap_grace_ms + config.timing.clock_skew_ms
        self._reaped_ms = max([reapable_ms, *(node.reap_watermark_ms for node in snapshots)])
        has_silent_node = len(snapshots) < len(config.names)
        self._may_have_hints = has_silent_node or any(node.hints for node in snapshots)

    def run(self, on_key: Callable[[Sequence[Result]], None]) -> None:
        """Handle every key, and record each entry's state.

        A key has several results if `combine` keeps some of its copies apart.
        """
        if not self._entries:
            return
        counts = {path: Counter[str | None]() for path, _ in self._entries}
        sizes = {path: saved_bytes(path) for path in counts}
        # Two concurrent recoveries would both write each missing key, and so create siblings.
        lock = self._lost_found.path / ".lock"
        with hold_lock(lock, wait_s=self._state.caller.lock_wait_s, subject="lost+found"):
            self._restored_ms = {entry.path: read_restored_keys(entry) for entry in self._entries}
            keys = read_copies(self._entries, self._state.config, self.errors)
            for group in bounded_groups(keys, _BATCH_KEYS, _size_bytes):
                combined = [saved for copies in group for saved in self._combine(copies)]
                results = self._handle(combined)
                for _, of_key in groupby(results, key=lambda result: result.saved.key):
                    on_key(list(of_key))
                for result in results:
                    for path in result.entries:
                        counts[path][result.finding] += 1
            self._check_for_new_loss([path for path in counts if counts[path]])
            for entry in self._entries:
                self._record(entry, counts[entry.path], sizes[entry.path])

    def _combine(self, copies: Sequence[Copy]) -> Iterable[Saved]:
        """Merge a key's copies. Only a version with an expiry needs the cluster time."""
        has_expiry = any(part.expires_ms for copy in copies for part in copy.stored.siblings)
        return combine(copies, int(self._clock.now_ms()) if has_expiry else self._now_ms)

    def _check_for_new_loss(self, compared: Sequence[Path]) -> None:
        """Mark the compared entries as unchecked if a node has recorded a loss in the meantime.

        The keys of the lost range may have been taken for deleted ones.
        """
        if _latest_range_loss_ms(self._state.query_running().values()) > self._range_lost_ms:
            error = UnavailableError(
                "a node reported a lost token range during the comparison",
                hint=Advice("run {}, and try again", ("wait", "converged")),
            )
            for path in compared:
                self.errors.setdefault(path, error)

    def _record(self, entry: Entry, counts: Counter[str | None], size_bytes: int) -> None:
        check = Check(
            missing=counts["missing"],
            skipped=counts["conflict"] + counts["unverified"],
            unchecked=counts["unavailable"],
            error=str(self.errors.get(entry.path, "")),
            is_complete=entry.dropped_records_file() is not None
            or entry.note.reason == SPLIT_REASON
            or (entry.note.reason == REMOVED_REASON and entry.has_store()),
            at_ms=self._now_ms,
            saved_bytes=size_bytes,
        )
        proven = 0 if check.is_clean else _count_proven(counts, entry.note.check or Check())
        if entry.note.at_ms < self._range_lost_ms or _precedes_loss(entry, self._entries):
            # An absent key may have been lost in that later incident instead of being deleted.
            proven = max(proven, check.missing + check.skipped)
        try:
            write_check(entry, replace(check, proven=proven))
        except OSError as error:
            self.errors.setdefault(entry.path, error)

    def _handle(self, group: Sequence[Saved]) -> list[Result]:
        """Read the keys, decide, and restore those that are missing."""
        results = [Result(saved, "unavailable", "unavailable") for saved in group]
        reads: dict[int, PendingGet] = {}
        # A quorum read can show that the cluster has a key, but not that every replica lacks it.
        # The keys that the first read does not settle are therefore read again from all replicas.
        for options in (GetOptions(), GetOptions(r="all", mode="strict")):
            pending = [i for i, result in enumerate(results) if result.outcome and not result.error]
            by_key = self._read([group[i].key for i in pending], options)
            reads |= {i: by_key[group[i].key] for i in pending}
            for i in pending:
                if error := reads[i].error:
                    results[i] = Result(group[i], "unavailable", "unavailable", error=error.message)
                else:
                    results[i] = self._compare(group[i], stored_object(reads[i].result()))
        if self._write:
            self._restore(results, reads)
            self._remember_restored(results)
            self._find_new_siblings(results)
        return results

    def _read(self, keys: Sequence[bytes], options: GetOptions) -> dict[bytes, PendingGet]:
        """Return the finished reads of `keys`. A pass that only checks repairs no replica."""
        if not self._write:
            return observe_keys(self._client.batch, keys, **options)
        with self._client.batch(raise_errors=False) as batch:
            return {key: batch.get(key, lists=True, **options) for key in keys}

    def _compare(self, saved: Saved, current: StoredObject) -> Result:
        evidence = Evidence(
            reaped_ms=self._reaped_ms,
            lost_ms=self._lost_ms,
            restored_ms=self._restored_ms,
            has_unreadable_entry=any(isinstance(error, OSError) for error in self.errors.values()),
            may_have_hints=self._may_have_hints,
            range_lost_ms=self._range_lost_ms,
        )
        facts = observe(saved, current, evidence, has_consent=self._include_unverified)
        outcome = decide(facts).outcome
        finding = decide(facts._replace(has_consent=False)).outcome
        if outcome == "missing" and (reason := obstacle(saved, evidence)):
            if finding == "missing":
                finding = "unavailable"
            return Result(saved, "unavailable", finding, current, reason)
        return Result(saved, outcome, finding, current)

    def _restore(self, results: list[Result], reads: Mapping[int, PendingGet]) -> None:
        """Write the missing keys, and update their results."""

        def on_written(i: int, write: Pending) -> None:
            if isinstance(write.error, ConditionFailedError):
                results[i] = results[i].with_outcome("conflict")
            elif write.error:
                results[i] = results[i].with_outcome("unavailable", write.error.message)
            else:
                results[i] = results[i].with_outcome("restored")

        with self._client.batch() as batch:
            for i, result in enumerate(results):
                if result.outcome != "missing":
                    continue
                try:
                    self._submit(batch, result.saved, reads[i].result(), partial(on_written, i))
                except StoreError as refusal:
                    results[i] = result.with_outcome("unavailable", refusal.message)

    def _remember_restored(self, results: Sequence[Result]) -> None:
        for result in results:
            if result.outcome == "restored" and self._client.is_linearizable(result.saved.key):
                add_restored_key(result.entries, result.saved.key, self._now_ms)

    def _find_new_siblings(self, results: list[Result]) -> None:
        """Read the restored keys back, because a write's coordinator may lack a concurrent one."""
        with self._client.batch(raise_errors=False) as batch:
            reads = {
                i: batch.get(result.saved.key)
                for i, result in enumerate(results)
                if result.outcome == "restored"
                and not self._client.is_linearizable(result.saved.key)
            }
        for i, read in reads.items():
            if read.error:
                results[i] = results[i]._replace(has_new_sibling=None)
            elif has_new_sibling(results[i].saved, stored_object(read.result())):
                results[i] = results[i]._replace(has_new_sibling=True)

    def _submit(
        self, batch: Batch, saved: Saved, current: GetResult, on_done: Callable[[Pending], None]
    ) -> None:
        """Add the write that restores a key to `batch`.

        Only a linearizable key has a revision. Its write is conditional on the version just read.
        """
        key = saved.key
        record, context = replacement(saved, stored_object(current))
        cluster_id = self._state.config.cluster_id
        token = token_to_text(encode_token(encode_context(context), cluster_id=cluster_id, key=key))
        has_value = any(value is not None for value in record.versions)
        if has_value:
            if current.revision is not None:
                token = current.context
            batch.restore(key, with_new_dots(record), context=token, w="all", on_done=on_done)
        elif current.revision is not None:
            batch.delete(key, if_revision=current.revision, on_done=on_done)
        else:
            batch.delete(key, context=token, w="all", on_done=on_done)


def _count_proven(counts: Counter[str | None], previous: Check) -> int:
    """Return `Check.proven`. A missing record does not become harmless by growing old."""
    proven_before = previous.missing if previous.proven is None else previous.proven
    return max(counts["missing"] + counts["conflict"], proven_before - counts["restored"])


def _latest_range_loss_ms(snapshots: Iterable[NodeSnapshot]) -> int:
    """Return when a range was last lost. A wipe or a force-removal adds no entry to show this."""
    return max((node.range_lost_ms for node in snapshots), default=0)


def _precedes_loss(entry: Entry, entries: Sequence[Entry]) -> bool:
    """Return True if a later incident lost records that were neither rebuilt nor all saved."""
    return any(
        later.note.may_be_last_copy
        and not later.note.awaits_rebuild
        and later.dropped_records_file() is None
        for later in entries
        if later.note.at_ms > entry.note.at_ms
    )


def _size_bytes(copies: Sequence[Copy]) -> int:
    return sum(len(part.value or b"") for copy in copies for part in copy.stored.siblings)
