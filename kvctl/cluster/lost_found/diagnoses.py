"""What `kvctl doctor` reports about each entry in `lost+found`.

`--fix` compares the records with the cluster, and writes nothing to it. It never deletes an entry,
because a comparison cannot prove that one is redundant: it skips corrupt records, and can take a
lost key for a deleted one.

For scripts that were written against 0.9.0, `--fix` also refreshes two files in each entry:
`records.jsonl` with the records that the cluster lacks, and `conflicts.jsonl` with those whose keys
have other writes.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from kvctl.client import connect
from kvctl.cluster.lost_found.recover import Recovery, Result
from kvctl.cluster.lost_found.removed_disks import describe_disks, removed_disks, restore_hint
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.inventory import Diagnosis
from kvctl.text.escaping import shell_quote
from kvctl.text.plural import pluralize
from kvctl.text.sizes import format_size
from kvctl_node.config.node_layout import LOST_FOUND_RECORDS
from kvctl_node.errors import UnavailableError
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.disk.access import translate_os_error
from kvctl_node.storage.lost_found import SAVED_FILE, Check, Entry, LostFound

CONFLICTS_FILE = "conflicts.jsonl"


def lost_found_diagnoses(state: LockedState, *, is_running: bool, fix: bool) -> Iterator[Diagnosis]:
    """Report each entry. With `fix`, first compare the records with the cluster."""
    lost_found = LostFound(state.directory.path)
    name = state.config.name
    try:
        entries = lost_found.entries()
        if fix and is_running and any(map(_has_records, entries)):
            yield Diagnosis(
                "lost_found",
                name,
                "lost+found may hold records",
                "check which of them the cluster lacks",
                partial(_compare, state, entries),
                informational=True,
            )
        yield from _entry_diagnoses(lost_found.entries(), name, is_running=is_running)
        if disks := removed_disks(state.directory):
            message = describe_disks(disks)
            hint = restore_hint(state.directory, disks)
            yield Diagnosis("removed_disk", name, message, hint, informational=True)
    except OSError as error:
        denied = translate_os_error(error, lost_found.path)
        yield Diagnosis("inaccessible", name, denied.message, denied.hint)


def _entry_diagnoses(
    entries: Sequence[Entry], cluster: str, *, is_running: bool
) -> Iterator[Diagnosis]:
    tool = f"kvctl -c {cluster}"
    sizes = {entry.path: entry.size_bytes for entry in entries}
    for entry in entries:
        space = format_size(sizes[entry.path])
        if len(entries) > 1:
            space += f" of {format_size(sum(sizes.values()))} in lost+found"
        yield Diagnosis(
            "lost_found",
            entry.note.node or cluster,
            _describe(entry, space),
            next_step(entry, entries, tool, is_running=is_running),
            informational=not entry.note.is_problem,
        )


def _describe(entry: Entry, space: str) -> str:
    path, note = entry
    summary = note.summary
    if note.check and note.check.skipped and not note.is_problem:
        keys = pluralize(note.check.skipped, "saved key")
        summary += f", but the cluster lacks {keys} that may have been deleted since"
    when = time.strftime(" on %Y-%m-%d at %H:%M", time.localtime(note.at_ms / 1000))
    incident = f"{note.node}{when}: " if note.node else ""
    return f"{summary} ({incident}{note.reason}; {space}; {path})"


def next_step(entry: Entry, entries: Sequence[Entry], tool: str, *, is_running: bool) -> str:
    """Return the one thing that the user should do about one of `entries`."""
    note = entry.note
    check = note.check or Check()
    dismiss = f"run `rm -r {shell_quote(str(entry.path))}`"
    if entry.has_store():
        dismiss += " if you can do without any records in it that kvctl cannot read"
    needs_check = _has_unchecked_records(entry) or _has_entry_unchecked_since_loss(entries)
    if not note.is_problem:
        return _optional_step(entry, tool, needs_check=needs_check)
    if not is_running and (note.awaits_rebuild or check.missing or needs_check):
        return f"run `{tool} up`"
    if note.awaits_rebuild and not check.missing:
        return f"start any other replicas, and run `{tool} wait converged`"
    if check.missing or needs_check or check.error:
        return f"run `{tool} recover`"
    if check.skipped:
        return (
            f"run `{tool} recover --export FILE` to save the skipped records, which may exist only "
            f"in lost+found; once you have written back those that you need, {dismiss}"
        )
    return (
        "if you have a backup, restore it into a separate cluster and copy any missing keys from "
        f"there (see `kvctl help lost+found`); then {dismiss}"
    )


def _has_unchecked_records(entry: Entry) -> bool:
    check = entry.note.check
    return _has_records(entry) if check is None else check.unchecked > 0


def _has_entry_unchecked_since_loss(entries: Sequence[Entry]) -> bool:
    """Return True if the records of some entry have not been checked since the latest loss.

    Such an entry may hold what was lost, even if the cluster had all of its records before.
    """
    lost_ms = max((note.at_ms for _, note in entries if note.is_loss), default=0)
    for entry in entries:
        checked_ms = entry.note.check.at_ms if entry.note.check else 0
        if checked_ms < lost_ms and _has_records(entry):
            return True
    return False


def _optional_step(entry: Entry, tool: str, *, needs_check: bool) -> str:
    """Return the advice for an entry that is not a problem."""
    if needs_check:
        # Even a complete rebuild misses a write that only this node stored, as with `-w 1`.
        return f"run `{tool} recover` to check its records"
    if entry.note.check and entry.note.check.skipped:
        return f"run `{tool} recover --dry-run` to list those keys"
    return f"no action is needed; kvctl keeps {entry.path}"


def _has_records(entry: Entry) -> bool:
    return entry.has_store() or entry.dropped_records_file() is not None


def _compare(state: LockedState, entries: Sequence[Entry]) -> None:
    """Check the entries, and refresh their files. Raises `StoreError` or `OSError`."""
    # A node that is still running its stale-disk check may add more records to its entries.
    checking = {name for name, snapshot in state.query_running().items() if snapshot.screening}
    growing = {path for path, note in entries if note.node in checking}
    entries = [entry for entry in entries if _has_records(entry) and entry.path not in growing]
    for entry in entries:
        records = entry.path / LOST_FOUND_RECORDS
        if entry.dropped_records_file() == records:
            # Release 0.9.0 saved the records only in this file, which is about to be replaced.
            durable_file.write_file(entry.path / SAVED_FILE, records.read_bytes())
    paths = [path / name for path, _ in entries for name in (LOST_FOUND_RECORDS, CONFLICTS_FILE)]
    failures: list[str] = []
    with ExitStack() as stack:
        home = state.directory.home
        client = stack.enter_context(connect(state.config.name, home=home, allow_stale=False))
        files = {path: stack.enter_context(_draft(path).open("wb")) for path in paths}

        def write(result: Result) -> None:
            name = CONFLICTS_FILE if result.outcome == "conflict" else LOST_FOUND_RECORDS
            if result.current is None:
                failures.append(result.error)
            elif result.outcome:
                for entry in result.entries:
                    if file := files.get(entry / name):
                        file.writelines(result.lines())

        def write_all(results: Sequence[Result]) -> None:
            for result in results:
                write(result)

        Recovery(state, client, write=False).run(write_all)
    if failures:
        raise UnavailableError(failures[0])
    for path in paths:
        durable_file.sync_file(_draft(path))
        durable_file.rename(_draft(path), path)


def _draft(path: Path) -> Path:
    return path.with_name(f".{path.name}")
