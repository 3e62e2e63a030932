"""One line of `kvctl batch`: the checks that it must pass, and the context in which it runs.

A line goes through the same parser and command function as a command line. Only its `Invocation`
differs, which borrows the batch's engine and client.
"""

import re
import time
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from kvctl.cli.app import UnknownCommandError, find_command
from kvctl.cli.context import Invocation
from kvctl.cli.error_handler import report_exception
from kvctl.cli.execution import run_command
from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.options import DEFAULT_DC_OPTIONS, DcOptions
from kvctl.cli.parameters import AFTER_OPTIONS, RawValues
from kvctl.cli.parsing import Command, wants_json
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode
from kvctl.text.shell_script import ScriptCommand
from kvctl_node.advice import Advice
from kvctl_node.config.data_centers import Quorum
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client import KeyValueClient

ALLOWED_COMMANDS = ("put", "get", "del", "incr", "set add", "set rm")
"""The commands that a line may run. None of them can start a program."""
FOREIGN_COMMANDS = (
    *("set", "setex", "setnx", "cas", "mget", "exists", "ttl", "expire"),
    *("incrby", "decr", "decrby", "sadd", "srem", "smembers"),
)
"""The commands of other tools whose equivalents in kvctl a line may run."""
CLIENTS_MAX = 4
"""The number of clients that stay open, if lines differ in `--timeout`, `--dc` or `--level`."""
_SERVER_CLOCK_TICK_S = 0.001
_MAY_HAVE_WRITTEN = (ExitCode.DONE, ExitCode.INDETERMINATE, ExitCode.FAILED)
"""The exit codes after which a write may have been applied. Printing its result can fail too."""
_SHELL_OPERATOR = re.compile(r"[;&|<>]{1,2}")
_COMMANDS_HINT = f"use one of these commands: {', '.join(ALLOWED_COMMANDS)}"


class LineOutcome(NamedTuple):
    """A line's own exit code, and whether it may have changed any data."""

    code: ExitCode
    may_have_written: bool = False


class LineRunner:
    """The state that the lines of a batch share."""

    def __init__(self, batch: Invocation) -> None:
        self._batch = batch
        self._defaults = {
            name: values[-1]
            for name in GlobalOptions.__struct_fields__
            if (values := batch.raw_values(name))
        }
        self._clients: dict[tuple[float, DcOptions], KeyValueClient] = {}

    def run(self, line: ScriptCommand, number: int) -> LineOutcome:
        """Run a line, and print its error if it fails."""
        is_write = False
        try:
            command, arguments, given = self._parse(line)
            is_write = command.path != "get"
            self._order_conditional_write(given)
            context = partial(_LineInvocation, self, number)
            code = run_command(command, arguments, given, self._batch.engine, context)
        except Exception as error:  # noqa: BLE001 - even after a defect, earlier writes are reported
            code = self.report(error, number, line.words)
        code = code or ExitCode.DONE
        return LineOutcome(code, is_write and code in _MAY_HAVE_WRITTEN)

    def report(self, error: Exception, number: int, words: Sequence[str] = ()) -> ExitCode:
        """Print the error of the line with these `words`, and return the line's exit code."""
        code = report_exception(
            error,
            json=wants_json(["-o", self._batch.out.format, *words]),
            debug=self._batch.options.debug,
            cluster=self._batch.options.cluster,
            arguments=words,
            line=number,
        )
        return ExitCode(code)

    def client(self, timeout_s: float, at: DcOptions) -> KeyValueClient:
        """Return the client with these settings, which the caller must not close."""
        client = self._clients.get((timeout_s, at))
        if client is None:
            if len(self._clients) == CLIENTS_MAX:
                self._clients.popitem()[1].close()
            client = self._batch.engine.connect(timeout_s=timeout_s, dc=at.dc, level=at.level)
            self._clients[timeout_s, at] = client
            if not self._batch.out.is_json:  # JSON output has `failover_dc`.
                self._batch.note_failovers(client)
        return client

    def close(self) -> None:
        for client in self._clients.values():
            client.close()

    def _parse(self, line: ScriptCommand) -> tuple[Command, list[str], RawValues]:
        """Return a line's command, arguments and options, or raise `InvalidRequestError`."""
        _check_syntax(line)
        given: RawValues = {}
        words = line.words[1:] if line.words[0] == "kvctl" else line.words
        command, rest = _find_line_command(words, given)
        if not isinstance(command, Command):
            raise InvalidRequestError("incomplete command", hint=_COMMANDS_HINT)
        if command.path not in ALLOWED_COMMANDS:
            raise InvalidRequestError(
                f"`{command.path}` is not available in a batch", hint=_COMMANDS_HINT
            )
        arguments = command.parse_options(rest, given)
        _check_arguments(command, arguments, given)
        for cluster in given.pop("cluster", ()):
            if cluster not in (self._batch.options.cluster, self._batch.engine.name):
                raise InvalidRequestError(
                    "a line cannot select another cluster", hint="run one batch for each cluster"
                )
        for name, value in self._defaults.items():
            given.setdefault(name, [value])
        return command, arguments, given

    def _order_conditional_write(self, given: RawValues) -> None:
        """Make sure that a conditional write gets a later timestamp than the previous line.

        Cassandra timestamps it in whole milliseconds, whereas the client timestamps a plain write
        in microseconds. Within one millisecond, the earlier write would therefore win.
        """
        is_conditional = "if_value" in given or "if_absent" in given
        if is_conditional and Capability.REVISIONS not in self._batch.engine.capabilities:
            time.sleep(_SERVER_CLOCK_TICK_S)


def _find_line_command(words: Sequence[str], given: RawValues) -> tuple[Command | str, list[str]]:
    """Like `find_command`, but never suggest a command that a batch cannot run."""
    try:
        return find_command(words, given)
    except UnknownCommandError as error:
        path = error.path.lower()
        if path in ("quit", "exit"):
            error.advice = "a batch ends with its input; on a terminal, press Ctrl-D"
        elif path.partition(" ")[0] not in FOREIGN_COMMANDS:
            # A typo seldom changes the first letter, and Redis's `hdel` must not suggest `del`.
            similar = [command for command in ALLOWED_COMMANDS if command[0] == path[:1]]
            error.advice = did_you_mean(path, similar) or _COMMANDS_HINT
        raise


def _check_syntax(line: ScriptCommand) -> None:
    if line.mistake:
        raise line.mistake
    # Otherwise, `del a && get b` would delete b.
    if operator := _SHELL_OPERATOR.search(" ".join(line.unquoted)):
        raise InvalidRequestError(
            f"shell operator {operator[0]!r} is not available in a batch",
            hint="write one command per line, and quote the operator if it is data",
        )
    if "\0" in "".join(line.words):
        raise InvalidRequestError(
            "a command cannot contain a NUL byte",
            hint=Advice("save the commands as UTF-8, and use {} for binary values", ("load",)),
        )


def _check_arguments(command: Command, arguments: Sequence[str], given: RawValues) -> None:
    for name, flag in (("key_prefix", "--prefix"), ("help", "--help"), ("version", "--version")):
        if name in given:
            raise InvalidRequestError(
                f"`{command.path} {flag}` is not available in a batch",
                hint="run it as a separate command",
            )
    if command.path == "put" and arguments[1:] == ["-"] and not given.get(AFTER_OPTIONS):
        raise InvalidRequestError(
            "a line cannot read its value from standard input",
            hint="write the value on the line, or use `put -- KEY -` to store a dash",
        )


class _LineInvocation(Invocation):
    """The context of a command that runs as a line of a batch."""

    def __init__(
        self, runner: LineRunner, number: int, options: GlobalOptions, **settings: Any
    ) -> None:
        super().__init__(options, **settings)
        self.out.ignore_broken_pipe = True
        self.batch_line = number
        self._runner = runner

    def connect(
        self,
        at: DcOptions = DEFAULT_DC_OPTIONS,
        *,
        r: Quorum | None = None,
        w: Quorum | None = None,
        note_failovers: bool = True,
    ) -> AbstractContextManager[KeyValueClient]:
        if self.raw_values("trace") or self.raw_values("explain"):
            # Tracing permanently marks a client's request IDs.
            return super().connect(at, r=r, w=w, note_failovers=note_failovers)
        at.reject_explicit_quorums(r, w)
        client = self._runner.client(self.request_timeout_s, at)
        client.check_replicas(r=r, w=w)
        return nullcontext(client)
