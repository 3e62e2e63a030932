"""Validation of a step's command line by the command's own parser and rules, without running it.

A variable that `let` sets is known only at run time. It stays in the arguments as `$name`, and any
error that its value could avoid is left for the run to find.
"""

from collections.abc import Sequence

from kvctl.cli.app import UnknownCommandError, find_command
from kvctl.cli.parameters import RawValues
from kvctl.cli.parsing import Command
from kvctl.cli.precheck import engine_without_cluster, precheck
from kvctl.cli.registry import COMMANDS
from kvctl.cli.suggestions import usage_hint
from kvctl.demos.command_executor import with_step_options
from kvctl.demos.shell_syntax import SHELL_HINT, find_shell_operator
from kvctl.demos.step import Step
from kvctl.demos.step_commands import is_endless
from kvctl.demos.variables import Variables, variable_names
from kvctl.engine.base import Engine
from kvctl.paths import DEFAULT_CLUSTER, DEFAULT_ENGINE
from kvctl_node.errors import ConfigError, InvalidRequestError


def check_command_line(
    step: Step, constants: Variables, *, will_run: bool, engine: Engine | None = None
) -> None:
    """Raise `StoreError` if a step's command cannot do what the step expects.

    `constants` has the variables that are known before the run. Unless `will_run` is set, only the
    shell operators and the names of the options are checked. `engine` replaces the step's own.
    """
    if operator := find_shell_operator(step.run):
        raise ConfigError(
            f"unexpected {operator!r}: steps do not run in a shell",
            hint=f"{SHELL_HINT}, or quote the argument if you mean the text",
        )
    if not step.expects_usage_error:
        names = {name for word in step.arguments for name in variable_names(word)}
        unknown = {name: f"${name}" for name in names - constants.keys()}
        words = list(map(Variables(constants | unknown).expand, step.arguments))
        words = with_step_options(DEFAULT_CLUSTER, words)
        engine = engine or engine_without_cluster(step.engine or DEFAULT_ENGINE)
        _parse(words, tuple(unknown.values()), engine if will_run else None)
    if will_run:
        _check_ends(step)


def _parse(words: Sequence[str], unknown: tuple[str, ...], engine: Engine | None) -> None:
    """Raise `StoreError` unless some values for the `unknown` variables might be valid.

    Without an `engine`, only the names of the command and its options are checked.
    """

    def is_unknown(text: str) -> bool:
        return any(variable in text for variable in unknown)

    given: RawValues = {}
    try:
        command, rest = find_command(words, given)
        if isinstance(command, Command):
            rest = command.parse_options(rest, given)
    except InvalidRequestError as error:
        if is_unknown(rejected_name(error)):
            return
        raise
    if engine is None or given.keys() & {"help", "version"}:
        return
    if not isinstance(command, Command):
        raise InvalidRequestError(f"`kvctl {command}` needs a subcommand", usage_hint(command))
    command.reject_substituted_dash(rest, given)
    arguments = [param for param in command.parameters if not param.flags]
    may_be_options = sum(word.startswith(unknown) for word in rest)
    if may_be_options and len(rest) > len(arguments) and not any(p.is_variadic for p in arguments):
        return
    command.bind_arguments(rest, given)
    pending = {name for name, values in given.items() if any(map(is_unknown, values))}
    if may_be_options and len(rest) > sum(param.is_required for param in arguments):
        for param in command.parameters:  # A further option could satisfy any rule.
            if param.name in given.keys() - pending:
                param.parse(given[param.name])
    else:
        precheck(command, given, engine, pending)


def rejected_name(error: InvalidRequestError) -> str:
    """Return the command or option that the parser did not recognize, or "" for another error."""
    return error.path if isinstance(error, UnknownCommandError) else error.rejected or ""


def _check_ends(step: Step) -> None:
    """Raise `ConfigError` if the step could never pass, because its command would not exit.

    A step that expects an error can pass, and the runner gives it a timeout.
    """
    if not (step.timeout or step.exit) and is_endless(step.arguments):
        name = step.arguments[0]
        flags = [f"--{option.rstrip('_')}" for option in COMMANDS[name].endless_without]
        remedy = f"add {' or '.join(flags)}" if flags else "poll with `within = '10s'` instead"
        raise ConfigError(
            f"this `kvctl {name}` command may never exit",
            hint=f"{remedy}, or set `timeout = '10s'` on the step",
        )
