"""`kvctl batch`: run many data commands in one process. `batch_line` runs each of them."""

from contextlib import AbstractContextManager, closing, nullcontext
from pathlib import Path
from typing import Annotated, BinaryIO

from kvctl.cli.commands.batch_line import ALLOWED_COMMANDS, LineOutcome, LineRunner
from kvctl.cli.context import Invocation
from kvctl.cli.options import STDIN_PATH
from kvctl.cli.registration import command
from kvctl.engine.base import Engine
from kvctl.errors import ExitCode
from kvctl.terminal.streams import open_stdin
from kvctl.text.plural import pluralize
from kvctl.text.shell_script import ScriptReader
from kvctl_node.errors import IndeterminateError, InvalidRequestError

_INPUT_HINT = "specify a file with one command per line, or pipe the commands in"


@command("batch", needs=Engine, ignore_broken_pipe=True)
def batch(
    run: Invocation,
    file: Annotated[Path, "FILE", "File of commands (default: standard input)."] = STDIN_PATH,
    *,
    keep_going: Annotated[bool, "Continue after a command fails."] = False,
) -> ExitCode:
    r"""Run many data commands in one process, one per line.

    Each line is a `put`, `get`, `del`, `incr` or `set` command, with or without a leading `kvctl`.
    The commands run in order, and each one's output ends with a newline. The batch's -o, -q and
    --timeout are the defaults for every line. A line cannot read standard input, select another
    cluster or use `del --prefix`. A batch is not a transaction; to import records, use
    `kvctl load`.

    Quotes and comments work as in bash, but nothing is expanded. An unquoted ; & | < or > is an
    error, as are unquoted JSON and a bare apostrophe. To pass arbitrary data, put it after `--` and
    quote it with `printf %q` or jq's `@sh`. After `--`, a value of - is just a dash.

    The batch stops at the first failure, including a `get` of an absent key, and reports that
    line's number and exit code. An unclosed quote stops it even with --keep-going, and a closed
    output pipe never does. A failed batch exits with code 4 if any write was or may have been
    applied, and otherwise with the code of its first failure.

    Examples:
      kvctl batch commands.txt
      kvctl batch commands.txt --keep-going -o jsonl
      printf 'put -- %q %q\n' "$key" "$value" | kvctl batch
      jq -r '.[] | @sh "incr -- \(.page)"' visits.json | kvctl batch
    """
    run.pin_cluster()
    tally = _Tally()
    with _open_input(file) as stream, closing(LineRunner(run)) as runner:
        script = ScriptReader(stream, ("kvctl", *ALLOWED_COMMANDS))
        try:
            is_complete = _run_script(script, runner, tally, keep_going=keep_going)
        except KeyboardInterrupt:
            run.out.warn(
                f"interrupted at line {script.line_number}, whose outcome is unknown; "
                f"{tally.summary()} before it"
            )
            raise
    if not tally.failed:
        return ExitCode.DONE
    ending = "finished" if is_complete else f"stopped at line {script.line_number}"
    summary = f"batch {ending}: {tally.summary()}"
    if tally.may_have_written:
        raise IndeterminateError(
            summary, hint="writes are not rolled back, so check the data before you repeat a line"
        )
    if not run.out.is_json:
        run.out.note(f"{summary}; nothing was written")
    return tally.first_failure


class _Tally:
    """The combined outcome of the commands so far."""

    def __init__(self) -> None:
        self.succeeded = self.failed = 0
        self.first_failure = ExitCode.DONE
        self.may_have_written = False

    def add(self, outcome: LineOutcome) -> None:
        self.may_have_written |= outcome.may_have_written
        if outcome.code is ExitCode.DONE:
            self.succeeded += 1
        else:
            self.failed += 1
            self.first_failure = self.first_failure or outcome.code

    def summary(self) -> str:
        return f"{pluralize(self.succeeded, 'command')} succeeded and {self.failed:,} failed"


def _run_script(
    script: ScriptReader, runner: LineRunner, tally: _Tally, *, keep_going: bool
) -> bool:
    """Run the commands, and return True if the end of the input was reached."""
    try:
        for line in script:
            tally.add(runner.run(line, script.line_number))
            if tally.failed and not keep_going:
                return False
    except (InvalidRequestError, OSError, MemoryError) as error:  # The input cannot be read.
        tally.add(LineOutcome(runner.report(error, script.line_number)))
        return False
    return True


def _open_input(file: Path) -> AbstractContextManager[BinaryIO]:
    if file == STDIN_PATH:
        return nullcontext(open_stdin("no commands: standard input is a terminal", _INPUT_HINT))
    try:
        return file.open("rb")
    except OSError as error:
        raise InvalidRequestError(
            f"cannot read {file}: {error.strerror}", hint=_INPUT_HINT
        ) from error
