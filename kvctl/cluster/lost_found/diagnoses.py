"""What `kvctl doctor` reports about each entry in `lost+found`.

`--fix` compares the records with the cluster, and writes nothing to it. It never deletes an entry,
because a comparison cannot prove that one is redundant: it skips corrupt records, and can take a
lost key for a deleted one.
"""

import time
from collections.abc import Iterator, Sequence
from functools import partial

from kvctl.client import connect
from kvctl.cluster.lost_found.recover import Recovery, Result
from kvctl.cluster.lost_found.removed_disks import describe_disks, removed_disks, restore_hint
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.inventory import Diagnosis
from kvctl.text.plural import pluralize
from kvctl.text.sizes import format_size
from kvctl_node.advice import Advice, Hint
from kvctl_node.errors import UnavailableError
from kvctl_node.shell_quoting import shell_quote
from kvctl_node.storage.disk.access import translate_os_error
from kvctl_node.storage.lost_found import Check, Entry, LostFound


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
                partial(_compare, state),
                informational=True,
            )
        yield from _entry_diagnoses(lost_found.entries(), name, is_running=is_running)
        if disks := removed_disks(state.directory):
            message = describe_disks(disks)
            hint = restore_hint(state.directory, disks)
            yield Diagnosis("removed_disk", name, message, hint, informational=True)
    except OSError as error:
        denied = translate_os_error(error, lost_found.path)
        yield Diagnosis("inaccessible", name, denied.message, denied.advice)


def _entry_diagnoses(
    entries: Sequence[Entry], cluster: str, *, is_running: bool
) -> Iterator[Diagnosis]:
    sizes = {entry.path: entry.size_bytes for entry in entries}
    for entry in entries:
        space = format_size(sizes[entry.path])
        if len(entries) > 1:
            space += f" of {format_size(sum(sizes.values()))} in lost+found"
        yield Diagnosis(
            "lost_found",
            entry.note.node or cluster,
            _describe(entry, space),
            next_step(entry, entries, is_running=is_running),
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


def next_step(entry: Entry, entries: Sequence[Entry], *, is_running: bool) -> Hint:
    """Return the one thing that the user should do about one of `entries`."""
    note = entry.note
    check = note.check or Check()
    dismiss = f"run `rm -r {shell_quote(str(entry.path))}`"
    if entry.has_store():
        dismiss += " if you can do without any records in it that kvctl cannot read"
    needs_check = _has_unchecked_records(entry) or _has_entry_unchecked_since_loss(entries)
    if not note.is_problem:
        return _optional_step(entry, needs_check=needs_check)
    if not is_running and (note.awaits_rebuild or check.missing or needs_check):
        return Advice("run {}", ("up",))
    if note.awaits_rebuild and not check.missing:
        return Advice("start any other replicas, and run {}", ("wait", "converged"))
    if check.missing or needs_check or check.error:
        return Advice("run {}", ("recover",))
    if check.skipped:
        return Advice(
            "run {} to save the skipped records, which may exist only in lost+found; once you have "
            "written back those that you need, {dismiss}",
            ("recover", "--export", "FILE"),
            dismiss=dismiss,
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


def _optional_step(entry: Entry, *, needs_check: bool) -> Hint:
    """Return the advice for an entry that is not a problem."""
    if needs_check:
        # Even a complete rebuild misses a write that only this node stored, as with `-w 1`.
        return Advice("run {} to check its records", ("recover",))
    if entry.note.check and entry.note.check.skipped:
        return Advice("run {} to list those keys", ("recover", "--dry-run"))
    return f"no action is needed; kvctl keeps {entry.path}"


def _has_records(entry: Entry) -> bool:
    return entry.has_store() or entry.dropped_records_file() is not None


def _compare(state: LockedState) -> None:
    """Check which records of the entries the cluster lacks. Raises `StoreError` or `OSError`."""
    failures: list[str] = []

    def note_failures(results: Sequence[Result]) -> None:
        failures.extend(result.error for result in results if result.current is None)

    with connect(state.config.name, home=state.directory.home, allow_stale=False) as client:
        Recovery(state, client, write=False).run(note_failures)
    if failures:
        raise UnavailableError(failures[0])
