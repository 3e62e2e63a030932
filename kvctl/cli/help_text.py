"""The `--help` output for commands and command groups.

Only `kvctl --help` lists the global options. Every other help text refers to it.
"""

from importlib import import_module

from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.parsing import Command, group_parameters
from kvctl.cli.registration import load_commands
from kvctl.cli.registry import COMMANDS, SECTIONS
from kvctl.cli.typer_adapter import render_help, typer_command

_DESCRIPTION = (
    "Run, inspect and break a leaderless, Dynamo-style key-value store on your own machine."
)
_GETTING_STARTED = """\
kvctl up                    start five nodes
kvctl put greeting hello    write a key
kvctl get greeting          read it back
kvctl dashboard             watch the cluster and inject faults
kvctl down --purge          stop the cluster and delete its data"""
FIRST_SCREEN = """\
Run, inspect and break a Dynamo-style key-value store on your own machine.

Getting started:
  kvctl up                    start five nodes
  kvctl put greeting hello    write a key
  kvctl get greeting          read it back
  kvctl status                show the state of each node
  kvctl down --purge          stop the cluster and delete its data

Faults:
  kvctl dashboard             watch the cluster and inject faults
  kvctl kill n2               crash a node
  kvctl partition n1,n2       cut two nodes off from the others
  kvctl reset                 heal all faults and start all nodes

Learning:
  kvctl demo                  list the guided failure demos
  kvctl lab                   step through a simulated cluster
  kvctl help                  read the manual

Run `kvctl --help` for all commands, or `kvctl COMMAND --help` for details.
"""
"""What `kvctl` prints without a command. It fits a terminal of 80 by 24."""
_ROOT_TEXTS = {
    "More help": (
        "Run `kvctl COMMAND --help` for details on a command, or `kvctl help` for the\n"
        "manual. Set KVCTL_HOME to change the directory where clusters are stored."
    ),
}
_GLOBAL_OPTIONS = "Run `kvctl --help` for -c, -o, -q, --timeout and the other global options."
_GROUP_USAGE = "[OPTIONS] COMMAND [ARGS]..."


def help_text(command: Command) -> str:
    """Return a command's help: usage, description, arguments, options and examples."""
    parameters = [
        param for param in command.parameters if param not in group_parameters(GlobalOptions)
    ]
    page = typer_command(parameters, help=f"{command.summary}\n\n{command.description}")
    page.texts = {"Global options": _GLOBAL_OPTIONS, "Examples": command.examples}
    return render_help(command.path, page)


def group_help(name: str) -> str:
    """Return the help for a command group, or for kvctl itself if `name` is empty.

    A group's module can define `GROUP_HELP` to add paragraphs after the summary.
    """
    if not name:
        page = typer_command(
            group_parameters(GlobalOptions), help=_DESCRIPTION, options_metavar=_GROUP_USAGE
        )
        page.opening_texts = {"Getting started": _GETTING_STARTED}
        page.options_title = "Global options"
        page.lists = {
            title: [(command_name, entry.summary) for command_name, entry in section.items()]
            for title, section in SECTIONS.items()
        }
        page.texts = _ROOT_TEXTS
        return render_help(name, page)
    entry = COMMANDS[name]
    commands = load_commands(entry.module)
    examples = (
        commands[entry.default_command].examples if entry.default_command else ""
    )  # from the default command
    details = getattr(import_module(entry.module), "GROUP_HELP", "")
    page = typer_command(
        (), help=f"{entry.summary}\n\n{details}".strip(), options_metavar=_GROUP_USAGE
    )
    page.lists = {
        "Commands": [(command_name, command.summary) for command_name, command in commands.items()]
    }
    page.texts = {"Global options": _GLOBAL_OPTIONS, "Examples": examples}
    return render_help(name, page)
