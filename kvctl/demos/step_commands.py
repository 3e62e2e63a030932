"""What a step's command line does, according to the classification in the command registry."""

from collections.abc import Sequence

from kvctl.cli.app import find_command
from kvctl.cli.parameters import RawValues
from kvctl.cli.parsing import Command
from kvctl.cli.registry import COMMANDS, CommandEntry
from kvctl_node.errors import InvalidRequestError


def _entry(arguments: Sequence[str]) -> CommandEntry:
    """Return the command's entry. A step that expects a usage error may name an unknown command."""
    return COMMANDS.get(arguments[0], CommandEntry("", ""))


def injects_fault(arguments: Sequence[str]) -> bool:
    """Return True if the command injects a fault, and must therefore not be interrupted."""
    return _entry(arguments).step_kind == "fault"


def runs_program(arguments: Sequence[str]) -> bool:
    """Return True if the purpose of the command is to run another program."""
    return _entry(arguments).step_kind == "program"


def given_options(arguments: Sequence[str]) -> RawValues:
    """Return the command's options by parameter name, or raise `InvalidRequestError`."""
    given: RawValues = {}
    command, rest = find_command(arguments, given)
    if isinstance(command, Command):
        command.parse_options(rest, given)
    return given


def is_endless(arguments: Sequence[str]) -> bool:
    """Return True if the command may run until it is interrupted."""
    entry = _entry(arguments)
    if not (entry.endless_with or entry.endless_without):
        return False
    try:
        given = given_options(arguments)
    except InvalidRequestError:
        return False  # The command reports this error and exits.
    if given.keys() & {"help", "version", *entry.endless_without}:
        return False
    return bool(entry.endless_without or given.keys() & entry.endless_with)
