"""What became of the records of a `load` or a `restore`: refusals, the sum, the exit code."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from kvctl.cli.failures import print_error_document
from kvctl.cli.invocation import Invocation
from kvctl.cluster.replicas.records.loading import Loader
from kvctl.errors import ExitCode, exit_code_of
from kvctl.output.terminal.streams import print_error
from kvctl_node.errors import StoreError


class Outcome:
    """Prints it."""

    def __init__(self, run: Invocation) -> None:
        self._out = run.out
        self._hints: dict[str, None] = {}
        """What to do about refused records; said once, at the end."""

    def on_refusal(self, number: int, key: str, error: StoreError) -> None:
        """Name a record that was not stored, or may not have been."""
        if self._out.is_json:
            code = int(exit_code_of(error))
            print_error_document(code, error.kind, error.message, error.hint, line=number, key=key)
            return
        print_error(f"line {number}{f' ({key})' if key else ''}: {error.message}")
        if error.hint:
            self._hints[error.hint] = None

    @contextmanager
    def summed_up(self, loader: Loader) -> Iterator[None]:
        """After the block, print how many records were stored, refused or left in doubt. That is
        so after a failure, too, if the load had got to a record."""
        try:
            yield
        except KeyboardInterrupt:
            self._out.note("interrupted")
            self._sum_up(loader)
            raise
        except StoreError:
            if any(loader.counts().values()):
                self._sum_up(loader)
            raise
        self._sum_up(loader)

    def _sum_up(self, loader: Loader) -> None:
        if self._out.is_json:
            self._out.json_line({**loader.counts(), "seconds": round(loader.seconds, 3)})
        for hint in self._hints:
            self._out.note(f"hint: {hint}")
        self._out.note(loader.summary())
        for name in sorted(loader.ignored):
            self._out.warn(f"ignored unknown field {name!r} in some records")


def exit_code(loader: Loader) -> ExitCode:
    """Of a load that came to its end."""
    if loader.refused or loader.differing:
        return ExitCode.NO
    return ExitCode.INDETERMINATE if loader.indeterminate else ExitCode.DONE
