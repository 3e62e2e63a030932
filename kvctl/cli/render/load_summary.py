"""Reporting for `load` and `restore`: rejected records, the summary and the exit code."""

import gc
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain, islice

from kvctl.cli.context import Invocation
from kvctl.cli.error_handler import print_error_document
from kvctl.errors import ExitCode, KvctlError, exit_code_of
from kvctl.terminal.streams import print_error
from kvctl.text.plural import pluralize
from kvctl.transfer.formats.key_template import TEMPLATE_HINT
from kvctl.transfer.formats.reader_types import InputEntry, InputReport, quote_names
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.loader import Loader
from kvctl.transfer.writes.repeated_keys import KeyCollisions
from kvctl_node.errors import StoreError

_LONGER_TEMPLATE_HINT = "to keep every record, add a field that tells them apart to the template"
_GC_OBJECTS = 200_000
"""More objects than the records in flight and read ahead have, so they trigger no collections."""


class RepeatedKeyError(KvctlError):
    """The fields that the user chose as the key do not identify a record."""

    exit_code = ExitCode.NO


class IncompleteInputError(KvctlError):
    """The input says that it holds only some of its source's records."""

    exit_code = ExitCode.NO


class LoadReporter:
    """A reporter that prints the errors and final summary of an import."""

    def __init__(self, run: Invocation) -> None:
        self._out = run.out
        self._has_template = bool(run.raw_values("key_template"))
        self._collisions = KeyCollisions()
        self.input = InputReport()

    def on_rejection(self, number: int, key: str, error: StoreError) -> None:
        """Print an error document for a failed record. Text output groups failures at the end."""
        if self._out.is_json:
            code = int(exit_code_of(error))
            print_error_document(code, error.kind, error.message, error.hint, line=number, key=key)

    def announce_format(self, entries: Iterator[InputEntry]) -> Iterator[InputEntry]:
        """Yield the entries, and print how the input is interpreted as soon as that is known."""
        first = list(islice(entries, 1))
        if self.input.description:
            self._out.note(self.input.description)
        yield from chain(first, entries)

    def watch_keys(self, entries: Iterator[InputEntry]) -> Iterator[InputEntry]:
        """Yield the entries, and remember them for `require_distinct_keys`."""
        return self._collisions.watch(entries)

    def require_complete_input(self) -> None:
        """Raise `IncompleteInputError` if the input ended before the last page of an export."""
        if name := self.input.next_page_field:
            raise IncompleteInputError(
                f"the export is incomplete: its field `{name}` says that more records follow",
                hint="export again without a limit, or pipe all pages to one load, in order",
            )

    def require_distinct_keys(self, *, dry_run: bool = False) -> None:
        """Raise `RepeatedKeyError` if the watched entries have different records for one key."""
        lost = self._collisions.finish()
        if lost is None:
            raise RepeatedKeyError(
                f"cannot tell whether records overwrite each other: {self._collisions.error}",
                hint="free some temporary disk space, or pass --allow-repeats to skip this check",
            )
        if lost:
            verb = "would be" if dry_run else "was" if lost == 1 else "were"
            raise RepeatedKeyError(
                f"{pluralize(lost, 'record')} {verb} overwritten by a different record with the "
                "same key",
                hint=f"{_LONGER_TEMPLATE_HINT if self._has_template else TEMPLATE_HINT}; to keep "
                "only the last record of each key, pass --allow-repeats",
            )

    @contextmanager
    def summarizing(self, loader: Loader) -> Iterator[None]:
        """Print the counts of stored, rejected and indeterminate records when the block exits.

        The summary is also printed after an interrupt, and after an error if any record was
        processed.
        """
        try:
            with _draining_on_interrupt(loader), _collecting_rarely():
                yield
        except KeyboardInterrupt:
            self._out.note("interrupted")
            self._print_summary(loader.tally)
            raise
        except StoreError:
            if any(loader.tally.counts().values()):
                self._print_summary(loader.tally)
            raise
        self._print_summary(loader.tally)

    def _print_summary(self, tally: LoadTally) -> None:
        report, problems = self.input, tally.failures.problems.lines()
        if self._out.is_json:
            details = {
                "replaced": tally.replaced,
                "format": report.format or None,
                "header": report.header,
                "key_column": report.key_column,
                "value_column": report.value_column,
                "problems": problems or None,
            }
            present = {name: value for name, value in details.items() if value is not None}
            self._out.json_line({**tally.counts(), "seconds": round(tally.seconds, 3), **present})
        else:
            for problem in problems:
                print_error(problem)
            for hint in tally.failures.hints:
                self._out.note(f"hint: {hint}")
        self._out.note(tally.summary())
        if tally.repeated_keys.error:
            self._out.warn(f"could not count repeated keys: {tally.repeated_keys.error}")
        self.warn_about_input()

    def warn_about_input(self) -> None:
        """Print the readers' warnings."""
        for name in sorted(self.input.ignored_fields):
            self._out.warn(f"ignored unknown field {name!r} in some records")
        if names := sorted(self.input.unapplied_expiry):
            self._out.warn(
                f"did not apply {quote_names(names)} as an expiry",
                hint="to make the records expire, add `expires_ms`, a Unix time in milliseconds; "
                "to silence this warning, pass --ignore-ttl",
            )


@contextmanager
def _draining_on_interrupt(loader: Loader) -> Iterator[None]:
    """Make the first Ctrl-C wait for the writes in flight. A second one stops immediately."""

    def on_interrupt(*_: object) -> None:
        if not loader.interrupt():
            raise KeyboardInterrupt

    is_main = threading.current_thread() is threading.main_thread()
    if not is_main or signal.getsignal(signal.SIGINT) is not signal.default_int_handler:
        yield
        return
    signal.signal(signal.SIGINT, on_interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@contextmanager
def _collecting_rarely() -> Iterator[None]:
    """Raise the garbage collector's threshold, at whose default it takes a tenth of the time."""
    thresholds = gc.get_threshold()
    gc.set_threshold(_GC_OBJECTS)
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)


def load_exit_code(tally: LoadTally) -> ExitCode:
    """Return the exit code for an import that ran to completion."""
    if tally.rejected or tally.mismatched:
        return ExitCode.NO
    return ExitCode.INDETERMINATE if tally.indeterminate else ExitCode.DONE
