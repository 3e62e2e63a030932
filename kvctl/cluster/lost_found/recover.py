"""A comparison of `lost+found` with the cluster, which can restore what the cluster lacks."""

from __future__ import annotations

import time
from binascii import hexlify
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from kvctl.client import Batch, Client, GetResult, Pending
from kvctl.client.operations import GetOptions, WriteOptions
from kvctl.client.request import PendingGet
from kvctl.client.results import stored_object
from kvctl.cluster.lost_found.decisions import Saved, combine, decide, replacement
from kvctl.cluster.lost_found.saved_copies import Copy, read_copies
from kvctl.cluster.state.locked_state import LockedState
from kvctl.paths.lock import hold_lock
from kvctl.schemas.storage import RecoveryOutcome
from kvctl.transfer.token_sort import bounded_groups
from kvctl.transfer.typed_records import with_new_dots
from kvctl_node.causality.context_token import encode_token, token_to_text
from kvctl_node.causality.dvvset import StoredObject, encode_context
from kvctl_node.errors import ConditionFailedError, StoreError
from kvctl_node.storage.load_format import encode_line
from kvctl_node.storage.lost_found import Check, Entry, LostFound, saved_bytes, write_check

_BATCH_KEYS = 512
_RESTORED_FILE = "restored-keys"
"""The linearizable keys that were restored from an entry, in hex. No revision shows that."""


class Result(NamedTuple):
    """What became of one key."""

    saved: Saved
    outcome: RecoveryOutcome | None
    """None if the cluster has the saved versions, or has superseded them."""
    error: str = ""
    """Why `outcome` could not be confirmed or acted on."""

    def lines(self) -> Iterator[bytes]:
        """Yield the saved record for `kvctl load`, or each copy if they cannot be merged."""
        saved = self.saved
        copies = {copy.stored: None for copy in saved.copies}
        for stored in copies if saved.is_ambiguous else [saved.stored]:
            yield encode_line(saved.key, stored)


class Recovery:
    """One pass over all entries of a cluster's `lost+found`. Raises `StoreError` or `OSError`."""

    def __init__(
        self, state: LockedState, client: Client, *, write: bool, include_unverified: bool = False
    ) -> None:
        self.errors: dict[Path, Exception] = {}
        """The reason for each entry that could not be checked in full."""
        self._state, self._client = state, client
        self._write, self._include_unverified = write, include_unverified
        self._lost_found = LostFound(state.directory.path)
        self._restored: dict[Path, set[bytes]] = {}
        self._entries = self._lost_found.entries()
        notes = [note for _, note in self._entries]
        self._lost_ms = max((note.at_ms for note in notes if note.may_be_last_copy), default=0)
        config, snapshots = state.config, state.query_running().values()
        self._now_ms = int(time.time() * 1000)
        reapable_ms = self._now_ms - config.repair.reap_grace_ms + config.timing.clock_skew_ms
        self._reaped_ms = max([reapable_ms, *(node.reap_watermark_ms for node in snapshots)])
        self._may_have_hints = sum(not node.hints for node in snapshots) < len(config.names)

    def run(self, on_result: Callable[[Result], None]) -> None:
        """Handle every key, and record each entry's state."""
        if not self._entries:
            return
        counts = {path: Counter[str | None]() for path, _ in self._entries}
        sizes = {path: saved_bytes(path) for path in counts}
        lock, wait_s = self._lost_found.path / ".lock", self._state.caller.lock_wait_s
        with hold_lock(lock, wait_s=wait_s, subject="lost+found"):  # Two writers create siblings.
            for path in counts:
                with suppress(OSError):  # Without the file, such a key is listed as a conflict.
                    if (file := path / _RESTORED_FILE).stat().st_mtime * 1000 > self._lost_ms:
                        self._restored[path] = set(file.read_bytes().split())
            keys = read_copies(self._entries, self._state.config, self.errors)
            for group in bounded_groups(keys, _BATCH_KEYS, _size_bytes):
                combined = [saved for copies in group for saved in combine(copies, self._now_ms)]
                results = self._handle(combined)
                self._remember_restored(results)
                for result in results:
                    on_result(result)
                    for path in {copy.entry.path for copy in result.saved.copies}:
                        counts[path]["unavailable" if result.error else result.outcome] += 1
            for entry in self._entries:
                self._record(entry, counts[entry.path], sizes[entry.path])

    def _remember_restored(self, results: Sequence[Result]) -> None:
        for saved, outcome, _ in results:
            if outcome == "restored" and self._client.is_linearizable(saved.key):
                for path in {copy.entry.path for copy in saved.copies}:
                    with (path / _RESTORED_FILE).open("ab") as file:
                        file.write(hexlify(saved.key) + b"\n")

    def _record(self, entry: Entry, counts: Counter[str | None], size_bytes: int) -> None:
        check = Check(
            missing=counts["missing"],
            skipped=counts["conflict"] + counts["unverified"],
            unchecked=counts["unavailable"],
            error=str(self.errors.get(entry.path, "")),
            is_complete=entry.dropped_records_file() is not None,
            at_ms=self._now_ms,
            saved_bytes=size_bytes,
        )
        try:
            write_check(entry, check)
        except OSError as error:
            self.errors.setdefault(entry.path, error)

    def _handle(self, group: Sequence[Saved]) -> list[Result]:
        """Read the keys, and decide. A quorum can show that a key is there, but not its absence."""
        results = [Result(saved, "unavailable") for saved in group]
        reads: dict[int, PendingGet] = {}
        for options in (GetOptions(), GetOptions(r="all", mode="strict")):
            pending = [i for i, result in enumerate(results) if result.outcome and not result.error]
            with self._client.batch() as batch:
                reads |= {i: batch.get(group[i].key, lists=True, **options) for i in pending}
            for i in pending:
                if error := reads[i].error:
                    results[i] = results[i]._replace(error=error.message)
                else:
                    results[i] = self._decide(group[i], stored_object(reads[i].result()))

        def on_written(i: int, write: Pending) -> None:
            if isinstance(write.error, ConditionFailedError):
                results[i] = Result(group[i], "conflict")
            elif write.error:
                results[i] = Result(group[i], "missing", write.error.message)
            else:
                results[i] = Result(group[i], "restored")

        with self._client.batch() as batch:
            for i, (saved, outcome, reason) in enumerate(results):
                try:
                    if self._write and outcome == "missing" and not reason:
                        self._submit(batch, saved, reads[i].result(), partial(on_written, i))
                except StoreError as refusal:
                    results[i] = Result(saved, "missing", refusal.message)
        return results

    def _decide(self, saved: Saved, current: StoredObject) -> Result:
        outcome = decide(saved, current, self._reaped_ms)
        checks = [copy.entry.note.check for copy in saved.copies]
        if outcome == "unverified" and self._include_unverified:
            outcome = "missing"
        elif outcome in ("conflict", "unverified") and all(
            check and check.is_clean and check.at_ms > self._lost_ms for check in checks
        ):
            outcome = None  # The cluster had the record, so a client has replaced it since.
        elif outcome == "conflict" and all(
            hexlify(saved.key) in self._restored.get(copy.entry.path, ()) for copy in saved.copies
        ):
            outcome = None
        if outcome != "missing":
            return Result(saved, outcome)
        if any(isinstance(error, OSError) for error in self.errors.values()):
            return Result(saved, outcome, "an unreadable entry may hold a newer version")
        if self._may_have_hints and any(part.type for part in saved.stored.siblings):
            return Result(saved, outcome, "an undelivered hint may hold a newer version")
        return Result(saved, outcome)

    def _submit(
        self, batch: Batch, saved: Saved, current: GetResult, on_done: Callable[[Pending], None]
    ) -> None:
        key, revision, cluster_id = saved.key, current.revision, self._state.config.cluster_id
        record, context = replacement(saved, stored_object(current))
        token = token_to_text(encode_token(encode_context(context), cluster_id=cluster_id, key=key))
        if not any(value is not None for value in record.versions):
            options = WriteOptions(context=token, w="all")
            options = options if revision is None else WriteOptions(if_revision=revision)
            batch.delete(key, on_done=on_done, **options)
        else:  # For a linearizable key, the context of the read makes the write conditional.
            token = token if revision is None else current.context
            batch.restore(key, with_new_dots(record), context=token, w="all", on_done=on_done)


def _size_bytes(copies: Sequence[Copy]) -> int:
    return sum(len(part.value or b"") for copy in copies for part in copy.stored.siblings)
