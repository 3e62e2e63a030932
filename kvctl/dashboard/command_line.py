"""The command line of the dashboard: `:` and a command of `kvctl`, or the name of a page.

    :kill n2     :config set r=1 w=3     :partition n1,n2 n3,n4     :where user:1     :nodes

A leading `kvctl` is optional. The tab key completes commands and their arguments (`completed`).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from kvctl.analysis.model.state import ClusterView
from kvctl.dashboard.actions.commands import COMMANDS, Meaning, meaning
from kvctl.text.command_hints import command_line
from kvctl.text.shell_split import words_of
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import InvalidRequestError

IN_A_SHELL = frozenset(
    (
        *("autoscale", "backup", "bench", "check", "completion", "dashboard", "demo", "doctor"),
        *("down", "dump", "exec", "gateway", "lab", "ls", "resolve", "restore", "run", "scan"),
        *("schema", "up", "version", "wait", "why"),
    )
)
"""The commands of `kvctl` that have nothing of their kind here."""
_SEE_HELP = "type `:help` to list the commands"


def parse_command(text: str, view: ClusterView, pages: Sequence[str]) -> Meaning:
    """What a typed line means. Raises `InvalidRequestError` with a sentence and a hint."""
    try:
        words = words_of(text)
    except ValueError as error:
        raise InvalidRequestError("unterminated quoted string") from error
    if words and words[0] == "kvctl":
        words = _without_cluster(words[1:], view)
    if not words:
        raise InvalidRequestError("missing command", hint=_SEE_HELP)
    name, *arguments = words
    if name in pages and not (name in COMMANDS and arguments):
        return f"app.show_page('{name}')"
    if name in IN_A_SHELL:
        raise InvalidRequestError(
            f"`{name}` is not available in the dashboard",
            hint=f"run `{command_line(words) or f'kvctl {name}'}` in a shell",
        )
    if name not in COMMANDS:
        raise InvalidRequestError(
            f"unknown command {name!r}",
            hint=did_you_mean(name, [*COMMANDS, *pages]) or _SEE_HELP,
        )
    if "--" in arguments:
        # Only arguments follow it, and here it has no other meaning.
        arguments.remove("--")
    return meaning(view, name, *arguments)


def completed(text: str, view: ClusterView, pages: Sequence[str]) -> str:
    """The line with its last word completed, or "".

    The first command, page or argument that fits is taken. A space follows what is complete and can
    go on, as in a shell.
    """
    before, _, word = text.rpartition(" ")
    name, _, given = before.strip().partition(" ")
    if not name:
        choices: Iterable[str] = [*COMMANDS, *pages]
    elif name in COMMANDS:
        # Commas separate the nodes of a group.
        begun, comma, word = word.rpartition(",")
        before = f"{before} {begun}{comma}" if comma else f"{before} "
        taken = set(given.replace(",", " ").split()) | set(begun.split(","))
        choices = [one for one in COMMANDS[name].arguments(view) if one not in taken]
    else:
        return ""
    found = next((one for one in choices if one.startswith(word)), "") if word else ""
    if not found:
        return ""
    takes_more = not name and found in COMMANDS and " " in COMMANDS[found].usage
    return f"{before}{found}{' ' * takes_more}"


def _without_cluster(words: list[str], view: ClusterView) -> list[str]:
    """Remove the cluster option, which copied commands may have. Other clusters are refused."""
    if words[:1] != ["-c"]:
        return words
    if words[1:2] != [view.cluster]:
        raise InvalidRequestError(
            f"this dashboard can only run commands on cluster {view.cluster!r}"
        )
    return words[2:]
