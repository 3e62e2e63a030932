"""The decorators that define a command, and the lookup of the commands that they have registered.

A command function's first parameter receives the `Invocation`, and the others are parsed from the
command line as described in `parameters`.

The rules for those arguments that need no cluster are separate functions, marked with `validates`
or `prechecks`, so that `kvctl run --check` can apply them without running the command. A rule names
the command's parameters that it needs, and `run` for the `Invocation`. It must not depend on a
cluster, a file or standard input, all of which an earlier step of a scenario may change.
"""

from collections.abc import Callable, Iterator, Sequence
from importlib import import_module

from kvctl.cli.parsing import Command, OptionParser, Rule
from kvctl.cli.registry import COMMANDS
from kvctl.engine.base import Need
from kvctl.errors import ExitCode
from kvctl.terminal.output import DIAGRAM_FORMATS, OutputFormat

_registered: list[Command] = []


def load_commands(module: str) -> dict[str, Command]:
    """Import a module and return its commands by name."""
    import_module(module)
    return {
        registered.name: registered for registered in _registered if registered.module == module
    }


def all_commands() -> Iterator[Command]:
    """Yield every command, importing all command modules."""
    for module in dict.fromkeys(entry.module for entry in COMMANDS.values()):
        yield from load_commands(module).values()


def command[CommandFunctionT: Callable[..., ExitCode | None]](
    name: str,
    *,
    needs: Need | None = None,
    unless: str | None = None,
    ignore_broken_pipe: bool = False,
    diagrams: bool | Sequence[OutputFormat] = False,
    parser: OptionParser | None = None,
) -> Callable[[CommandFunctionT], CommandFunctionT]:
    """Return a decorator that registers a function as a command.

    The function's docstring is the help text: the first line is the summary, and the examples are
    shown below the options. The function returns an exit code, or None for success.

    `needs` is the role or capability that the cluster's engine must have, or `Engine` for any
    cluster. It is not checked if the option named `unless` is given.

    Set `ignore_broken_pipe` to keep the command running after stdout is closed. Use it for commands
    that make changes or whose exit code is their result. `diagrams` lists the diagram formats that
    the command can print, or is True for all of them. `parser` replaces `extract_options`.
    """

    def register(function: CommandFunctionT) -> CommandFunctionT:
        definition = Command(name, function)
        definition.needs, definition.unless = needs, unless
        definition.ignore_broken_pipe = ignore_broken_pipe
        definition.parser = parser
        definition.diagrams = DIAGRAM_FORMATS if diagrams is True else diagrams or ()
        _registered.append(definition)
        return function

    return register


def validates[RuleT: Rule](*functions: Callable[..., object]) -> Callable[[RuleT], RuleT]:
    """Return a decorator for a rule that is applied before each of these commands runs."""
    return _add_rule([_definition(function).validators for function in functions])


def prechecks[RuleT: Rule](*functions: Callable[..., object]) -> Callable[[RuleT], RuleT]:
    """Return a decorator for a rule that stands in for one that these commands apply as they run.

    Such a rule calls the validation of the engine or the client, with a cluster that has whatever
    the arguments name. A running command skips it, so that its errors describe the actual cluster.
    """
    return _add_rule([_definition(function).prechecks for function in functions])


def _definition(function: Callable[..., object]) -> Command:
    return next(registered for registered in _registered if registered.function is function)


def _add_rule[RuleT: Rule](rule_lists: Sequence[list[Rule]]) -> Callable[[RuleT], RuleT]:
    def register(rule: RuleT) -> RuleT:
        for rules in rule_lists:
            rules.append(rule)
        return rule

    return register
