"""The syntax, help and validation of dashboard commands, taken from the CLI's definitions.

A definition's module is imported when the command is first used, which keeps startup fast.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from inspect import Signature
from typing import TYPE_CHECKING, Any, NamedTuple

from kvctl.cli.app import find_command
from kvctl.cli.parameters import AFTER_OPTIONS, Parameter, RawValues
from kvctl.cli.parsing import Command, selected_clusters
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.engine.roles import Settings
from kvctl_node.advice import command_arguments, command_line
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.engine.base import Engine


class CommandLine(NamedTuple):
    """A command line that the CLI's parser has accepted."""

    path: str
    """The command's full name, such as `node add`."""
    values: dict[str, Any]
    """The arguments that the CLI would pass to the command's function."""
    options: tuple[str, ...]
    """The options that were given, as command-line words."""
    has_literal_arguments: bool = False
    """Whether any argument followed `--`."""

    def words(self, arguments: Sequence[str]) -> tuple[str, ...]:
        """Return this command's `kvctl` arguments, using `arguments` as the positional ones."""
        if self.has_literal_arguments:
            return (*self.path.split(), *self.options, "--", *arguments)
        return command_arguments(self.path, arguments, self.options)


class Syntax(NamedTuple):
    """The part of a CLI command that the dashboard can run."""

    path: str
    supported: Collection[str] = ()
    """The names of the parameters that the dashboard honors."""
    operands: str = ""
    """The rest of the usage line, if the CLI's would include a form that the dashboard refuses."""
    description: str = ""
    """The summary, if the CLI's would promise more than the dashboard does."""

    @property
    def definition(self) -> Command:
        command, _ = find_command(self.path.split(), {})
        assert isinstance(command, Command)
        return command

    def is_supported(self, engine: "Engine | None") -> bool:
        """Return False if `engine` lacks what the dashboard needs for this command."""
        needs = self.definition.needs
        if needs is Settings:  # The dashboard changes only the quorums.
            needs = BuiltinOnly("changing the default quorums")
        return engine is None or needs is None or engine.supports(needs)

    @property
    def usage(self) -> str:
        """The command's name, arguments and required options, such as `heal [ID]`."""
        if self.operands:
            return f"{self.path} {self.operands}"
        arguments = (_format_argument(param) for param in self._parameters() if not param.flags)
        required = (
            f"{param} {param.metavar}"
            for param in self._parameters()
            if param.flags and param.default is Signature.empty
        )
        return " ".join((self.path, *arguments, *required))

    @property
    def summary(self) -> str:
        """The first line of the command's help, as a lower-case phrase without its options."""
        summary = re.split("; (?:add )?--", self.definition.summary)[0].removesuffix(".")
        return self.description or summary[0].lower() + summary[1:]

    @property
    def flags(self) -> list[str]:
        """The supported options, for completion."""
        return [str(param) for param in self._parameters() if param.flags]

    def _parameters(self) -> Iterator[Parameter]:
        return (param for param in self.definition.parameters if param.name in self.supported)


def parse_line(words: Sequence[str], syntaxes: Collection[Syntax], cluster: str) -> CommandLine:
    """Parse a command as the CLI does.

    Raise `InvalidRequestError` if the CLI would reject it, if it is not covered by `syntaxes`, or
    if it selects a cluster other than `cluster`.
    """
    given: RawValues = {}
    command, rest = find_command(words, given)
    usage = f"usage: {' or '.join(syntax.usage for syntax in syntaxes)}"
    if not isinstance(command, Command):
        raise InvalidRequestError(f"missing subcommand after `{command}`", hint=usage)
    syntax = next((syntax for syntax in syntaxes if syntax.path == command.path), None)
    if syntax is None:
        raise shell_only_error(command.path, words, cluster)
    rest = command.parse_options(rest, given)
    if "help" in given:
        raise InvalidRequestError(syntax.summary, hint=" ".join((usage, *syntax.flags)))
    values = command.parse_arguments(rest, given)
    command.reject_substituted_dash(rest, given)
    if given.pop("cluster", [cluster])[-1] != cluster:
        raise other_cluster_error(cluster)
    options: list[str] = []
    for param in command.parameters:
        if param.name not in given:
            continue
        if param.name not in syntax.supported:
            raise shell_only_error(f"{command.path} {param}", words, cluster)
        if param.flags:
            options += [str(param)] if param.kind is bool else [str(param), given[param.name][-1]]
    return CommandLine(command.path, values, tuple(options), bool(given.get(AFTER_OPTIONS)))


def check_capabilities(engine: "Engine", words: Sequence[str]) -> Command:
    """Return a command's definition, or raise `UnsupportedError` if the engine cannot run it.

    `words` is a valid command line, or just the name of a command.
    """
    given: RawValues = {}
    command, rest = find_command(words, given)
    assert isinstance(command, Command)
    if arguments := command.parse_options(rest, given):
        command.parse_arguments(arguments, given)
    command.check_capabilities(engine, given)
    return command


def reject_arguments(name: str, arguments: Sequence[str]) -> None:
    """Raise `InvalidRequestError` if a command that takes no arguments has any."""
    if arguments:
        raise InvalidRequestError(
            f"unexpected argument {arguments[0]!r}", hint=f"`:{name}` takes no arguments"
        )


def other_cluster_error(cluster: str) -> InvalidRequestError:
    """Return the error for a command that selects a cluster other than `cluster`."""
    return InvalidRequestError(f"this dashboard can only run commands on cluster {cluster!r}")


def shell_only_error(what: str, words: Sequence[str], cluster: str) -> InvalidRequestError:
    """Return the error for a `kvctl` command or option that the dashboard cannot run.

    The hint repeats the command, unless that selects a cluster other than `cluster`.
    """
    if any(name != cluster for name in selected_clusters(words)):
        return other_cluster_error(cluster)
    return InvalidRequestError(
        f"`{what}` is not available in the dashboard",
        hint=f"run `{command_line(words) or f'kvctl {what}'}` in a shell",
    )


def _format_argument(param: Parameter) -> str:
    text = param.metavar.strip("[]")
    if param.is_variadic and not text.endswith("..."):
        text += "..."
    is_optional = param.default in ((), "") or (param.kind is int and param.default is None)
    return f"[{text}]" if is_optional or param.choices else text
