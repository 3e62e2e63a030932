"""What `kvctl doctor` reports about each entry in `lost+found`.

`--fix` compares the records with the cluster, and writes nothing to it. For scripts that were
written against 0.9.0, it also refreshes two files in each entry: `records.jsonl` with the records
that the cluster lacks, and `conflicts.jsonl` with those whose keys have other writes.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from kvctl.client import connect
from kvctl.cluster.lost_found.recover import Recovery, Result
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.inventory import Diagnosis
from kvctl.text.escaping import shell_quote
from kvctl_node.config.node_layout import LOST_FOUND_RECORDS
from kvctl_node.errors import UnavailableError
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.disk.access import translate_os_error
from kvctl_node.storage.lost_found import SAVED_FILE, Check, Entry, LostFound

CONFLICTS_FILE = "conflicts.jsonl"


def lost_found_diagnoses(state: LockedState, *, is_running: bool, fix: bool) -> Iterator[Diagnosis]:
    """Report each entry. Only a redundant one does not count as a problem."""
    lost_found, name = LostFound(state.directory.path), state.config.name
    try:
        if fix and is_running and (entries := list(filter(_has_records, lost_found.entries()))):
            yield Diagnosis(
                "lost_found",
                name,
                "lost+found holds records",
                "check which of them the cluster lacks",
                partial(_compare, state, entries),
                informational=True,
            )
        for entry in (entries := lost_found.entries()):
            path, note = entry
            when = time.strftime(" on %Y-%m-%d at %H:%M", time.localtime(note.at_ms / 1000))
            incident = f"{note.node}{when}: " if note.node else ""
            yield Diagnosis(
                "lost_found",
                note.node or name,
                f"{note.summary} ({incident}{note.reason}; {path})",
                next_step(entry, entries, f"kvctl -c {name}", is_running=is_running),
                informational=note.state == "redundant",
            )
    except OSError as error:
        denied = translate_os_error(error, lost_found.path)
        yield Diagnosis("inaccessible", name, denied.message, denied.hint)


def next_step(entry: Entry, entries: Sequence[Entry], tool: str, *, is_running: bool) -> str:
    """Return the one thing that the user should do about one of `entries`."""
    note, dismiss = entry.note, f"run `rm -r {shell_quote(str(entry.path))}`"
    check = note.check or Check(unchecked=_has_records(entry))
    lost_ms = max((other.at_ms for _, other in entries if other.is_loss), default=0)
    if any(_has_records(old) and (old.note.check or Check()).at_ms < lost_ms for old in entries):
        check = replace(check, unchecked=1)  # Any entry may hold what was lost since its check.
    if note.state == "redundant":
        if check.unchecked:  # A rebuild cannot tell whether a write had a smaller quorum.
            return f"run `{tool} recover` to check its records before the entry expires"
        return "let the entry expire"
    if not is_running and (note.awaits_rebuild or check.missing or check.unchecked):
        return f"run `{tool} up`"
    if note.awaits_rebuild and not check.missing:
        return f"start any other replicas, and run `{tool} wait converged`"
    if check.missing or check.unchecked or check.error:
        return f"run `{tool} recover`"
    if check.skipped:
        return f"run `{tool} recover` to review the skipped records, and then {dismiss}"
    return f"restore any missing keys from a backup, and then {dismiss}"


def _has_records(entry: Entry) -> bool:
    return entry.has_store() or entry.dropped_records_file() is not None


def _compare(state: LockedState, entries: Sequence[Entry]) -> None:
    """Check the entries, and refresh their files. Raises `StoreError` or `OSError`."""
    checking = {name for name, snapshot in state.query_running().items() if snapshot.screening}
    entries = [entry for entry in entries if entry.note.node not in checking]  # They are growing.
    for entry in entries:
        if (source := entry.path / LOST_FOUND_RECORDS) == entry.dropped_records_file():
            durable_file.write_file(entry.path / SAVED_FILE, source.read_bytes())
    paths = [path / name for path, _ in entries for name in (LOST_FOUND_RECORDS, CONFLICTS_FILE)]
    failures: list[str] = []
    with ExitStack() as stack:
        client = stack.enter_context(connect(state.config.name, home=state.directory.home))
        files = {path: stack.enter_context(_draft(path).open("wb")) for path in paths}

        def write(result: Result) -> None:
            name = CONFLICTS_FILE if result.outcome == "conflict" else LOST_FOUND_RECORDS
            if result.outcome == "unavailable":
                failures.append(result.error)
            elif result.outcome:
                for path in {copy.entry.path / name for copy in result.saved.copies} & files.keys():
                    files[path].writelines(result.lines())

        Recovery(state, client, write=False).run(write)
    if failures:
        raise UnavailableError(failures[0])
    for path in paths:
        durable_file.sync_file(_draft(path))
        durable_file.rename(_draft(path), path)


def _draft(path: Path) -> Path:
    return path.with_name(f".{path.name}")
