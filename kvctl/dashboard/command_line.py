"""The dashboard's command line, which accepts a `kvctl` command or a page name after `:`.

    :kill n2     :config set r=1 w=3     :partition n1,n2 n3,n4     :where user:1     :nodes

A leading `kvctl` is optional. Tab completes commands and their arguments (see `complete_line`).
"""

from collections.abc import Iterable, Sequence

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.cli.app import find_command
from kvctl.cli.parameters import RawValues
from kvctl.cli.parsing import Command
from kvctl.dashboard.actions.commands import COMMANDS, ResolvedCommand, resolve_command
from kvctl.dashboard.actions.syntax import other_cluster_error, reject_arguments, shell_only_error
from kvctl.text.typed_commands import split_typed_command
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import InvalidRequestError

SHELL_ONLY_COMMANDS = frozenset(
    (
        *("autoscale", "backup", "batch", "bench", "check", "completion", "dashboard", "demo"),
        *("down", "dump", "exec", "gateway", "lab", "ls", "resolve", "restore", "run", "scan"),
        *("compact", "flush", "nodetool", "salvage", "schema", "up", "version"),
        *("recover", "update", "wait"),
    )
)
"""The `kvctl` commands that have no dashboard equivalent."""
_SEE_HELP = "type `:help` to list the commands"


def parse_command(text: str, view: ClusterView, pages: Sequence[str]) -> ResolvedCommand:
    """Resolve a typed line to an action. Raise `InvalidRequestError` if the line is invalid."""
    words = split_typed_command(text)
    words = _strip_cluster_option(words[1:] if words[:1] == ["kvctl"] else words, view)
    if not words:
        raise InvalidRequestError("missing command", hint=_SEE_HELP)
    name, *arguments = words
    if name == "key" and arguments:
        name = "inspect"
    if name in pages and not (name in COMMANDS and arguments):
        reject_arguments(name, arguments)
        return f"app.show_page('{name}')"
    if name in SHELL_ONLY_COMMANDS:
        raise shell_only_error(name, words, view.cluster)
    if name not in COMMANDS:
        raise InvalidRequestError(
            f"unknown command {name!r}",
            hint=did_you_mean(name, [*dict.fromkeys([*COMMANDS, *pages])]) or _SEE_HELP,
        )
    return resolve_command(view, name, *arguments)


def command_values(words: list[str]) -> list[str]:
    """Return the value that a command would write, and those that it would compare."""
    given: RawValues = {}
    command, rest = find_command(words[1:] if words[:1] == ["kvctl"] else words, given)
    if not isinstance(command, Command) or command.path not in ("put", "del"):
        return []
    arguments = command.parse_options(rest, given)
    return [*(arguments[1:] if command.path == "put" else ()), *given.get("if_value", ())]


def complete_line(text: str, view: ClusterView, pages: Sequence[str]) -> str:
    """Return `text` with its last word completed, or "" if there is no completion.

    The first matching command, page or argument wins. As in a shell, a space is appended to a
    command that takes arguments.
    """
    before, _, word = text.rpartition(" ")
    name, _, given = before.strip().partition(" ")
    if not name:
        choices: Iterable[str] = [*COMMANDS, *pages]
    elif name in COMMANDS:
        # Commas separate the nodes of a group.
        group_prefix, comma, word = word.rpartition(",")
        before = f"{before} {group_prefix}{comma}" if comma else f"{before} "
        used = set(given.replace(",", " ").split()) | set(group_prefix.split(","))
        choices = [choice for choice in COMMANDS[name].completions(view) if choice not in used]
    else:
        return ""
    completion = next((choice for choice in choices if choice.startswith(word)), "") if word else ""
    if not completion:
        return ""
    takes_more = not name and completion in COMMANDS and " " in COMMANDS[completion].usage
    return f"{before}{completion}{' ' * takes_more}"


def _strip_cluster_option(words: list[str], view: ClusterView) -> list[str]:
    """Remove the `-c` option from a pasted command.

    Reject the command if the option names a cluster other than the one on display.
    """
    if words[:1] != ["-c"]:
        return words
    if words[1:2] != [view.cluster]:
        raise other_cluster_error(view.cluster)
    return words[2:]
