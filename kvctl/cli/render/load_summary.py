"""Reporting for `load` and `restore`: rejected records, the summary and the exit code."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain, islice

from kvctl.cli.context import Invocation
from kvctl.cli.error_handler import print_error_document
from kvctl.errors import ExitCode, exit_code_of
from kvctl.terminal.streams import print_error
from kvctl.text.plural import pluralize
from kvctl.transfer.formats.jsonl import CONTENT_FIELDS
from kvctl.transfer.formats.key_template import TEMPLATE_HINT
from kvctl.transfer.formats.reader_types import InputEntry, InputReport, OverriddenType, quote_text
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.loader import Loader
from kvctl_node.errors import StoreError

_LONGER_TEMPLATE_HINT = "to keep every record, add a field that tells them apart to the template"
_UPDATE_COMMANDS = {"counter": "`kvctl incr`", "set": "`kvctl set add` or `kvctl set rm`"}


class LoadReporter:
    """A reporter that prints the errors and final summary of an import."""

    def __init__(self, run: Invocation) -> None:
        self._out = run.out
        self._has_template = bool(run.raw_values("key_template"))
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

    @contextmanager
    def summarizing(self, loader: Loader) -> Iterator[None]:
        """Print the counts of stored, rejected and indeterminate records when the block exits.

        The summary is also printed after an interrupt, and after an error if any record was
        processed.
        """
        try:
            with _draining_on_interrupt(loader):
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
        if tally.replaced and report.has_key_fields:
            self._out.note(
                f"hint: {_LONGER_TEMPLATE_HINT if self._has_template else TEMPLATE_HINT}"
            )
        if tally.repeated_keys.error:
            self._out.warn(f"could not count repeated keys: {tally.repeated_keys.error}")
        self.warn_about_input()

    def warn_about_input(self) -> None:
        """Print the readers' warnings."""
        for name in sorted(self.input.ignored_fields):
            self._out.warn(f"ignored unknown field {name!r} in some records")
        for warning, hint in self.input.warnings.items():
            self._out.warn(warning, hint)
        for name, overridden in self.input.overridden_types.items():
            self._warn_about_overridden_type(name, overridden)

    def _warn_about_overridden_type(self, name: str, overridden: OverriddenType) -> None:
        first, content = overridden.first, CONTENT_FIELDS[name]
        value = (first.versions[0] or b"").decode(errors="replace")
        self._out.warn(
            f"a `value` field overrides the {name} in {pluralize(overridden.records, 'record')}: "
            f"loading key {quote_text(first.key)} stores the plain value {quote_text(value)} "
            f"instead of the {content} {quote_text(overridden.ignored_content)}",
            f"change a {name} with {_UPDATE_COMMANDS[name]}; to load one, give its record "
            f"`{content}` and no `value`",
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


def load_exit_code(tally: LoadTally) -> ExitCode:
    """Return the exit code for an import that ran to completion."""
    if tally.rejected or tally.mismatched:
        return ExitCode.NO
    return ExitCode.INDETERMINATE if tally.indeterminate else ExitCode.DONE
