"""What `--help` prints: of a command its parameters, of a group its commands.

Only `kvctl --help` lists the global options. Every other help text points to it.
"""

from __future__ import annotations

from kvctl.cli.context import Command, GlobalOptions, commands_in, fields_of
from kvctl.cli.registry import COMMANDS, SECTIONS
from kvctl.cli.typer_adapter import typer_command, written_help

_ABOUT = "Run, inspect and break a leaderless, Dynamo-style key-value store on your own machine."
_ROOT_TEXTS = {
    "Getting started": "kvctl up\nkvctl put greeting hello",
    "More help": (
        "Run `kvctl COMMAND --help` for details on a command, or `kvctl help` for the\n"
        "manual. Set KVCTL_HOME to change the directory where clusters are stored."
    ),
}
_GLOBAL_OPTIONS = "Run `kvctl --help` for -c, -o, -q, --timeout and the other global options."
_COMMAND = "[OPTIONS] COMMAND [ARGS]..."


def help_text(command: Command) -> str:
    """Usage, description, arguments, options, examples."""
    own = [one for one in command.parameters if one not in fields_of(GlobalOptions)]
    shown = typer_command(own, help=f"{command.summary}\n\n{command.about}")
    shown.texts = {"Global options": _GLOBAL_OPTIONS, "Examples": command.examples}
    return written_help(command.path, shown)


def group_help(name: str) -> str:
    """The commands of a group; "": all of kvctl."""
    if not name:
        shown = typer_command(fields_of(GlobalOptions), help=_ABOUT, options_metavar=_COMMAND)
        shown.options_title = "Global options"
        shown.lists = {
            title: [(each, entry.summary) for each, entry in section.items()]
            for title, section in SECTIONS.items()
        }
        shown.texts = _ROOT_TEXTS
        return written_help(name, shown)
    entry = COMMANDS[name]
    commands = commands_in(entry.module)
    examples = commands[entry.usual].examples if entry.usual else ""  # it runs if none is named
    shown = typer_command((), help=entry.summary, options_metavar=_COMMAND)
    shown.lists = {"Commands": [(each, one.summary) for each, one in commands.items()]}
    shown.texts = {"Global options": _GLOBAL_OPTIONS, "Examples": examples}
    return written_help(name, shown)
