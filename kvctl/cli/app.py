"""The `kvctl` entry point, which dispatches to a command and maps failures to exit codes.

Only the module of the requested command is imported.
"""

import os
import signal
import sys
from collections.abc import Iterable, Sequence

from kvctl.cli.error_handler import report_exception
from kvctl.cli.execution import run_command
from kvctl.cli.forgotten_target import suggesting_target
from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.parameters import RawValues
from kvctl.cli.parsing import Command, extract_options, group_parameters, wants_json
from kvctl.cli.registration import load_commands
from kvctl.cli.registry import (
    ALIASES,
    BRIEF_COMMANDS,
    COMMANDS,
    IMPLIED_SUBCOMMANDS,
    SUBCOMMAND_ALIASES,
)
from kvctl.engine.base import Engine
from kvctl.errors import ExitCode, Terminated
from kvctl.processes.lazy_imports import defer_imports, finish_imports
from kvctl.terminal.output import Output
from kvctl.terminal.streams import ReaderGoneError, print_error_lines
from kvctl.text.dashes import find_substituted_dash
from kvctl_node import VERSION
from kvctl_node.errors import InvalidRequestError

COMPLETION_VARIABLE = "_KVCTL_COMPLETE"
"""The environment variable that a shell sets when it requests completions."""


class UnknownCommandError(InvalidRequestError):
    """A command line names no command of kvctl."""

    kind = InvalidRequestError.kind

    def __init__(self, path: str, hint: str) -> None:
        super().__init__(f"unknown command {path!r}", hint)
        self.path = path


def main(
    arguments: Sequence[str] | None = None,
    *,
    engine: Engine | None = None,
    owns_process: bool = False,
) -> int:
    """Run a command line (by default `sys.argv`) and return its exit code.

    If `engine` is given, the command runs on it instead of on the selected cluster. Pass
    `owns_process` if the process exits with the command, which may then defer its imports.
    """
    words = list(sys.argv[1:] if arguments is None else arguments)
    if COMPLETION_VARIABLE in os.environ:
        words = ["completion", "offer"]
    given: RawValues = {}
    try:
        return int(_run(words, given, engine, owns_process) or ExitCode.DONE)
    except Terminated as stop:
        # A supervisor expects the process to die of the signal. The kernel ignores that signal for
        # PID 1, as in a container, which then exits with the code that a shell would report.
        signal.raise_signal(stop.number)
        return 128 + stop.number
    except KeyboardInterrupt:
        return int(ExitCode.INTERRUPTED)
    except ReaderGoneError:
        return int(ExitCode.DONE)
    except Exception as error:  # noqa: BLE001 - this is the top-level error handler
        cluster = given["cluster"][-1] if "cluster" in given else None
        return report_exception(
            error,
            json=wants_json(words),
            debug="--debug" in words,
            cluster=cluster,
            arguments=words,
        )


def _run(
    words: list[str], given: RawValues, engine: Engine | None, owns_process: bool
) -> ExitCode | None:
    command, rest = find_command(words, given, may_defer_imports=owns_process)
    rest = command.parse_options(rest, given) if isinstance(command, Command) else rest
    if "version" in given:
        Output(None).line(f"kvctl {VERSION}")
    elif "help" in given:
        Output(None).content(_help(command).encode())
    elif isinstance(command, Command):
        if given.keys() & COMMANDS[command.path.split()[0]].endless_with:
            finish_imports()
        with suggesting_target(command, rest, given):
            return run_command(command, rest, given, engine)
    else:
        print_error_lines(_help(command) if command else _first_screen())
        return ExitCode.USAGE
    return ExitCode.DONE


def _help(command: Command | str) -> str:
    from kvctl.cli.help_text import group_help, help_text  # noqa: PLC0415 - imports all of Typer

    return help_text(command) if isinstance(command, Command) else group_help(command)


def _first_screen() -> str:
    from kvctl.cli.help_text import FIRST_SCREEN  # noqa: PLC0415 - imports all of Typer

    return FIRST_SCREEN


def find_command(
    words: Sequence[str], given: RawValues, *, may_defer_imports: bool = False
) -> tuple[Command | str, list[str]]:
    """Return the command that `words` names, and the arguments that follow the name.

    If `words` names only a command group, return the group's name instead of a command. The
    top-level group is named "". Global options found along the way are added to `given`. Raises
    `UnknownCommandError`, or `InvalidRequestError` for an invalid option.
    """
    options = group_parameters(GlobalOptions)
    rest = extract_options("", list(words), options, given, interspersed=False)
    if not rest:
        return "", []
    name, *rest = [*ALIASES.get(rest[0], (rest[0],)), *rest[1:]]
    if name not in COMMANDS:
        raise _unknown_command("", name, rest)
    entry = COMMANDS[name]
    if may_defer_imports and name in BRIEF_COMMANDS:
        defer_imports()
    commands = load_commands(entry.module)
    if not entry.is_group:
        return commands[name], rest
    if entry.default_command and not commands.keys() & rest and not {"-h", "--help"} & {*rest}:
        return commands[entry.default_command], rest
    try:
        rest = extract_options(name, rest, options, given, interspersed=False)
    except InvalidRequestError as error:
        if error.rejected and not commands.keys() & rest:
            hint = _hint_for_missing_subcommand(commands.values(), error.rejected)
            error.advice = hint or error.advice
        raise
    if not rest:
        return name, []
    if implied := IMPLIED_SUBCOMMANDS.get((name, rest[0])):
        return commands[implied], rest
    subcommand = SUBCOMMAND_ALIASES.get((name, rest[0]), rest[0])
    if subcommand not in commands:
        raise _unknown_command(name, rest[0], rest[1:])
    return commands[subcommand], rest[1:]


def _hint_for_missing_subcommand(commands: Iterable[Command], flag: str) -> str:
    """Name the commands of a group that accept an option, as for `autoscale --min 3`."""
    accepting = [
        f"`kvctl {command.path}`"
        for command in commands
        if any(flag in param.flags for param in command.parameters)
    ]
    return f"use {flag} with {' or '.join(accepting)}" if accepting else ""


def _unknown_command(group: str, word: str, following: Sequence[str]) -> InvalidRequestError:
    """Return the error for a word that is not a command of `group`, or of kvctl if that is ""."""
    from kvctl.cli.guesses import commands  # noqa: PLC0415 - only after a usage error

    flags = [flag for option in group_parameters(GlobalOptions) for flag in option.flags]
    if dash := find_substituted_dash([word], flags):
        return InvalidRequestError(dash.message, hint=dash.hint)
    if group:
        hint = commands.hint_for_subcommand(group, word, *following)
        return UnknownCommandError(f"{group} {word}", hint)
    return UnknownCommandError(word, commands.hint_for_command(word, *following))


def check_options(words: Sequence[str]) -> None:
    """Check the option syntax of a command line without running it.

    Raises `InvalidRequestError` if an option is unknown or lacks a value. The values themselves are
    not validated.
    """
    command, rest = find_command(words, {})
    if isinstance(command, Command):
        command.parse_options(rest, {})
