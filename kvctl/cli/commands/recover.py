"""`kvctl recover`: restore the records in `lost+found` that the cluster lacks."""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import IO, Annotated

from msgspec.structs import replace

from kvctl.cli.context import Invocation
from kvctl.cli.registration import command, validates
from kvctl.cluster.lost_found.counter_totals import CounterTotals, counter_totals
from kvctl.cluster.lost_found.diagnoses import next_step
from kvctl.cluster.lost_found.recover import Recovery, Result
from kvctl.cluster.lost_found.removed_disks import describe_disks, removed_disks, restore_hint
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.errors import ExitCode
from kvctl.schemas.storage import LostFoundEntry, RecoverDocument, RecoveredKey
from kvctl.terminal.output import Columns, Table, escape_line
from kvctl.terminal.progress import Progress
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice, Hint
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.storage.disk.access import translate_os_error
from kvctl_node.storage.disk.durable_file import create_private
from kvctl_node.storage.lost_found import Entry, LostFound

_COLUMNS: Columns = {"KEY": lambda row: escape_line(row.key.encode()), "OUTCOME": "outcome"}
_SKIPPED = {
    "conflict": (
        "with other writes",
        "compare each saved record with the key's current value, and write only the changes that "
        "it lacks; `load` would overwrite the other writes",
    ),
    "unverified": (
        "that may have been deleted since",
        "add `--include-unverified` to restore them anyway",
    ),
}
"""For each reason to skip a key, the description of such keys and a hint."""


@command("recover", needs=BuiltinOnly("salvaging corrupt SSTables"), ignore_broken_pipe=True)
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
    exits with code 1. A deleted key can return if its delete was lost too. See
    `kvctl help lost+found`.

    Examples:
      kvctl recover --dry-run
      kvctl recover --export skipped.jsonl
    """
    state = LockedState(*run.builtin().open(), run.builtin().options.caller)
    report = _Report()
    lost_found = LostFound(state.directory.path)
    with ExitStack() as stack:
        client = stack.enter_context(run.connect_builtin())
        client.describe()  # Report a stopped cluster as such, before any file is created.
        file = stack.enter_context(_create(export)) if export else None
        progress = stack.enter_context(Progress("recover", enabled=not run.out.quiet))

        def on_key(results: Sequence[Result]) -> None:
            progress.advance()
            report.add(results)
            if file:
                file.writelines(_skipped_lines(results))

        recovery = Recovery(state, client, write=not dry_run, include_unverified=include_unverified)
        try:
            recovery.run(on_key)
            entries, disks = lost_found.entries(), removed_disks(state.directory)
        except OSError as error:
            raise translate_os_error(error, lost_found.path) from error
    document = RecoverDocument(
        dry_run=dry_run,
        restored=report.counts["restored"],
        redundant=report.counts[None],
        keys=tuple(report.rows),
        entries=tuple(LostFoundEntry(path=str(path), state=note.state) for path, note in entries),
        new_siblings=tuple(report.new_siblings),
    )
    run.out.result(document, Table.from_items(report.rows, _COLUMNS), report.rows)
    run.out.note(report.summary(dry_run=dry_run))
    code = _warn_of_problems(run, document, recovery.errors)
    if export:
        run.out.note(f"wrote the skipped records to {export}")
    elif report.counts["conflict"]:
        run.out.note("hint: add `--export FILE` to see the saved records")
    for message, hint in report.warnings():
        run.out.warn(message, hint=hint)
    if code is ExitCode.DONE and not dry_run:
        _warn_of_entries(run, entries)
    if disks:
        run.out.note(f"{describe_disks(disks)}, which was not checked")
        run.out.note(f"hint: {restore_hint(state.directory, disks)}")
    return code


@validates(recover)
def _validate(run: Invocation) -> None:
    if "-" in run.raw_values("export"):
        raise InvalidRequestError("--export needs a file", hint="specify a new file, not `-`")


def _skipped_lines(results: Sequence[Result]) -> list[bytes]:
    """Return the distinct saved records of one key that were skipped."""
    skipped = [result for result in results if result.outcome not in (None, "restored", "missing")]
    return list(dict.fromkeys(line for result in skipped for line in result.lines()))


def _warn_of_entries(run: Invocation, entries: Sequence[Entry]) -> None:
    for entry in entries:
        if entry.note.is_problem:
            hint = next_step(entry, entries, is_running=True)
            run.out.warn(f"{entry.note.summary} ({entry.note.reason})", hint=hint)


class _Report:
    """What the command has to say about the keys, collected one key at a time."""

    def __init__(self) -> None:
        self.counts = Counter[str | None]()
        """The number of keys with each outcome. None counts the keys that needed no write."""
        self.absent_count = 0
        """The number of keys that needed no write, and have no value in the cluster."""
        self.rows: list[RecoveredKey] = []
        self.new_siblings: list[str] = []
        self._counters: list[str] = []
        """A comparison of the totals of each counter that has a conflict."""
        self._unread_count = 0
        """The number of restored keys that could not be read back to check for siblings."""

    def add(self, results: Sequence[Result]) -> None:
        """Count one key once per outcome, and as up to date only if it has no other outcome."""
        outcomes = list(dict.fromkeys(result.outcome for result in results))
        if len(outcomes) > 1 and None in outcomes:
            outcomes.remove(None)
        for outcome in outcomes:
            self._add_outcome([result for result in results if result.outcome == outcome])

    def _add_outcome(self, results: Sequence[Result]) -> None:
        result = results[0]  # Only the first can have been written.
        key, outcome = result.saved.key.decode(errors="replace"), result.outcome
        self.counts[outcome] += 1
        if outcome is None and result.current is not None and result.current.deleted:
            self.absent_count += 1
        if result.has_new_sibling:
            self.new_siblings.append(key)
        elif result.has_new_sibling is None:
            self._unread_count += 1
        if outcome is None or outcome == "restored":
            return
        row = RecoveredKey(key=key, outcome=outcome, error=result.error or None)
        objects = dict.fromkeys(stored for each in results for stored in each.saved.objects)
        if outcome == "conflict" and (totals := counter_totals(objects, result.current)):
            row = replace(row, saved_totals=totals.saved, current_total=totals.current)
            self._counters.append(_describe_totals(key, totals))
        self.rows.append(row)

    def summary(self, *, dry_run: bool) -> str:
        """Return a line that counts the restored keys, and those that needed no write."""
        verb = "would restore" if dry_run else "restored"
        restored = pluralize(self.counts["restored"] + self.counts["missing"], "key")
        line = f"{verb} {restored}; {self.counts[None] - self.absent_count:,} already up to date"
        if self.absent_count:
            line += f"; {self.absent_count:,} absent, and presumed deleted or expired"
        return line

    def warnings(self) -> Iterator[tuple[str, str]]:
        """Yield the warnings that do not affect the exit code, each with a hint or ""."""
        yield from _with_one_hint(
            self._counters,
            "never add a saved total to a counter; add only the increments that you know it lacks",
        )
        message = "restored key {} has a sibling, because a client wrote it at the same time"
        yield from _with_one_hint(
            [message.format(_quote(key)) for key in self.new_siblings],
            "run `kvctl get KEY` to see the siblings, and `kvctl resolve KEY` to choose one",
        )
        if self._unread_count:
            keys = pluralize(self._unread_count, "restored key")
            yield f"could not check {keys} for siblings", "run `kvctl conflicts` to list any"


def _with_one_hint(messages: Sequence[str], hint: str) -> Iterator[tuple[str, str]]:
    """Yield each message, and the hint only with the last one."""
    for number, message in enumerate(messages, 1):
        yield message, hint if number == len(messages) else ""


def _describe_totals(key: str, totals: CounterTotals) -> str:
    saved = " or ".join(map(str, totals.saved))
    subject = f"counter {_quote(key)} has a total of {saved} in lost+found"
    if totals.current is None:
        return f"{subject}, and none in the cluster"
    overlap = "overlap" if totals.are_overlapping else "may overlap"
    return f"{subject} and {totals.current} in the cluster; the totals {overlap}"


def _quote(key: str) -> str:
    return f"'{escape_line(key.encode())}'"


def _create(path: Path) -> IO[bytes]:
    try:
        return create_private(path)
    except OSError as error:
        hint = "specify a new file in a writable directory"
        raise InvalidRequestError(f"cannot create {path}: {error.strerror}", hint=hint) from error


def _warn_of_problems(
    run: Invocation, document: RecoverDocument, errors: dict[Path, Exception]
) -> ExitCode:
    counts = Counter[str](row.outcome for row in document.keys)
    problems: list[tuple[str, Hint]] = [
        (f"skipped {pluralize(counts[outcome], 'key')} {description}", hint)
        for outcome, (description, hint) in _SKIPPED.items()
        if counts[outcome]
    ]
    if failed := [row.error for row in document.keys if row.error]:
        hint: Hint = (
            ""
            if errors
            else Advice("start all nodes, run {}, and try again", ("wait", "converged"))
        )
        problems.append((f"could not recover {pluralize(len(failed), 'key')}: {failed[0]}", hint))
    for path, error in errors.items():
        hint = "make the entry readable, or move it out of lost+found, and try again"
        if isinstance(error, UnavailableError):
            hint = error.advice
        problems.append((f"cannot check all of {path}: {error}", hint))
    for message, hint in problems:
        run.out.warn(message, hint=hint)
    return ExitCode.NO if problems else ExitCode.DONE
