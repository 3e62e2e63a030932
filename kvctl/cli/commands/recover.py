"""`kvctl recover`: restore the records in `lost+found` that the cluster lacks."""

from __future__ import annotations

from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from typing import IO, Annotated

from kvctl.cli.context import Invocation, command
from kvctl.cluster.lost_found.diagnoses import next_step
from kvctl.cluster.lost_found.recover import Recovery, Result
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode
from kvctl.schemas.storage import LostFoundEntry, RecoverDocument, RecoveredKey
from kvctl.terminal.output import Columns, Table, escape_line
from kvctl.terminal.progress import Progress
from kvctl.text.plural import pluralize
from kvctl_node.errors import InvalidRequestError
from kvctl_node.storage.disk.access import translate_os_error
from kvctl_node.storage.lost_found import LostFound

_COLUMNS: Columns = {"KEY": lambda row: escape_line(row.key.encode()), "OUTCOME": "outcome"}
_SKIPPED = {
    "conflict": (
        "with other writes",
        "merge their saved records by hand with `put`, `incr` or `set add`, because `load` would "
        "overwrite those writes",
    ),
    "unverified": (
        "that may have been deleted since",
        "add `--include-unverified` to restore them anyway",
    ),
}
"""For each reason to skip a key, the description of such keys and a hint."""


@command("recover", needs=Capability.SALVAGE, ignore_broken_pipe=True)
def recover(
    run: Invocation,
    *,
    dry_run: Annotated[bool, "List what would be restored, and write no keys."] = False,
    include_unverified: Annotated[
        bool, "Also restore absent keys that may have been deleted and garbage-collected."
    ] = False,
    export: Annotated[
        Path | None, "FILE", "New JSON Lines file for the saved records of the skipped keys."
    ] = None,
) -> ExitCode:
    """Restore the records in lost+found that the cluster lacks.

    A key is written only if the cluster has no version of it, or only older ones, so the command
    never overwrites a newer write and is safe to repeat. It lists the keys that it skips, and then
    exits with code 1. See `kvctl help lost+found`.

    Examples:
      kvctl recover --dry-run
      kvctl recover --export skipped.jsonl
    """
    if "-" in run.raw_values("export"):
        raise InvalidRequestError("--export needs a file", hint="specify a new file, not `-`")
    state = LockedState(*run.builtin().open(), run.builtin().options.caller)
    counts, rows = Counter[str | None](), []
    lost_found = LostFound(state.directory.path)
    with ExitStack() as stack:
        client = stack.enter_context(run.connect_builtin())
        client.describe()  # Report a stopped cluster as such, before any file is created.
        file = stack.enter_context(_create(export)) if export else None
        progress = stack.enter_context(Progress("recover", enabled=not run.out.quiet))

        def on_result(result: Result) -> None:
            progress.advance()
            outcome = "unavailable" if result.error else result.outcome
            counts[outcome] += 1
            if outcome and outcome != "restored":
                key = result.saved.key.decode(errors="replace")
                rows.append(RecoveredKey(key=key, outcome=outcome, error=result.error or None))
                if file and outcome != "missing":
                    file.writelines(result.lines())

        recovery = Recovery(state, client, write=not dry_run, include_unverified=include_unverified)
        try:
            recovery.run(on_result)
            entries = lost_found.entries()
        except OSError as error:
            raise translate_os_error(error, lost_found.path) from error
    document = RecoverDocument(
        dry_run=dry_run,
        restored=counts["restored"],
        redundant=counts[None],
        keys=tuple(rows),
        entries=tuple(LostFoundEntry(path=str(path), state=note.state) for path, note in entries),
    )
    run.out.result(document, Table.from_items(rows, _COLUMNS), rows)
    code = _summarize(run, document, recovery.errors)
    if export:
        run.out.note(f"wrote the skipped records to {export}")
    elif counts["conflict"]:
        run.out.note("hint: add `--export FILE` to see the saved records")
    for entry in entries if code is ExitCode.DONE and not dry_run else ():
        if entry.note.state != "redundant":
            hint = next_step(entry, entries, "kvctl", is_running=True)
            run.out.warn(f"{entry.note.summary} ({entry.note.reason})", hint=hint)
    return code


def _create(path: Path) -> IO[bytes]:
    try:
        return path.open("xb")
    except OSError as error:
        hint = "specify a new file in a writable directory"
        raise InvalidRequestError(f"cannot create {path}: {error.strerror}", hint=hint) from error


def _summarize(
    run: Invocation, document: RecoverDocument, errors: dict[Path, Exception]
) -> ExitCode:
    counts = Counter[str](row.outcome for row in document.keys)
    verb = "would restore" if document.dry_run else "restored"
    restored = pluralize(document.restored + counts["missing"], "key")
    run.out.note(f"{verb} {restored}; {document.redundant:,} already up to date")
    problems = [
        (f"skipped {pluralize(counts[outcome], 'key')} {description}", hint)
        for outcome, (description, hint) in _SKIPPED.items()
        if counts[outcome]
    ]
    if failed := [row.error for row in document.keys if row.error]:
        hint = "" if errors else "start all nodes, run `kvctl wait converged`, and try again"
        problems.append((f"could not recover {pluralize(len(failed), 'key')}: {failed[0]}", hint))
    hint = "make the entry readable, or move it out of lost+found, and try again"
    problems += [(f"cannot check all of {path}: {error}", hint) for path, error in errors.items()]
    for message, hint in problems:
        run.out.warn(message, hint=hint)
    return ExitCode.NO if problems else ExitCode.DONE
