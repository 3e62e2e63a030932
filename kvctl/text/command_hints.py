"""Construction of the kvctl commands that hints, notes and dialogs suggest.

A suggested command must work when pasted into a shell. Keys are quoted, and operands that start
with a dash follow `--`. If the running command selected its cluster with `-c`, the suggestion does
too, since it would otherwise target a different cluster. A command is never truncated.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from kvctl.text.escaping import shell_join

CLUSTERLESS_COMMANDS = frozenset(
    {"ls", "doctor", "demo", "run", "completion", "help", "version", "schema"}
)
"""Commands that do not target a single cluster, or that create their own."""
STANDALONE_COMMANDS = (CLUSTERLESS_COMMANDS | {"lab", "--help", "--version"}) - {"doctor"}
"""The commands that touch no existing cluster. `doctor` examines all of them."""

NO_WILDCARDS = "wildcards are not supported: `*` in a prefix matches only itself"
"""The error in front of a suggestion to list keys by a literal prefix."""

QUOTED = r"""(?<!\w)(?:\$'(?:[^'\\]|\\.)*'|'[^']*'|"[^"]*")"""
"""Pattern for a shell-quoted string. An apostrophe after a letter (node's) does not start one."""

# This pattern is compiled on first use, because every command imports this module.
_QUOTED_OR_COMMAND = rf"""(?x)
        {QUOTED}  # may hold a key that looks like a command
        | (?<![\w/.=-])kvctl\ (?=(?P<name>[a-z]+)\b(?!\ --target\ ))
    """


def command_arguments(
    name: str, arguments: Sequence[str] = (), options: Sequence[str] = ()
) -> tuple[str, ...]:
    """Return the arguments that follow `kvctl`, using `--` if an operand starts with a dash."""
    if any(argument.startswith("-") for argument in arguments):
        return (*name.split(), *options, "--", *arguments)
    return (*name.split(), *arguments, *options)


def kvctl_command(name: str, *operands: str, options: Sequence[str] = ()) -> str:
    """Return the shell-quoted command `kvctl NAME OPERANDS OPTIONS`."""
    return shell_join("kvctl", *command_arguments(name, operands, options))


def quote_prefixes(prefixes: Iterable[str]) -> str:
    """Return key prefixes in sorted order, quoted so that the empty prefix is visible."""
    return shell_join(*sorted(set(prefixes)))


def command_line(words: Sequence[str], cluster: str = "") -> str:
    """Return a shell-quoted kvctl command, with `-c CLUSTER` if `cluster` is given.

    Return "" if `words` is empty or contains a NUL character, which a shell cannot pass.
    """
    if not words or any("\0" in word for word in words):
        return ""
    return shell_join("kvctl", *cluster_arguments(cluster), *words)


class Remedy:
    """Advice to run `kvctl` commands, each of which stays a list of words until it is displayed.

    `wording` has a `{}` for each command, as in `Remedy("run {} to start it", ("start", "n1"))`.
    `lead` is a clause in front of that, which is displayed even if the commands are not.
    """

    def __init__(self, wording: str, *commands: Sequence[str], lead: str = "") -> None:
        self.wording, self.commands, self.lead = wording, commands, lead

    def for_cluster(self, cluster: str | None) -> str:
        """Return the advice, with `-c CLUSTER` in each command that targets a cluster.

        Pass "" to omit that option. Pass None if no shell can reach the cluster, in which case the
        result is only `lead`, unless the advice can be followed anyway.
        """
        if cluster is None and any(words[0] not in STANDALONE_COMMANDS for words in self.commands):
            return self.lead
        lines = (
            command_line(words, "" if words[0] in CLUSTERLESS_COMMANDS else cluster or "")
            for words in self.commands
        )
        advice = self.wording.format(*(f"`{line}`" for line in lines))
        return f"{self.lead}; {advice}" if self.lead else advice

    def __str__(self) -> str:
        return self.for_cluster("")


def cluster_arguments(cluster: str) -> tuple[str, ...]:
    """Return the arguments `-c CLUSTER`, or an empty tuple if `cluster` is empty."""
    return ("-c", cluster) if cluster else ()


def add_cluster_option(text: str, cluster: str | None, command_names: Sequence[str]) -> str:
    """Insert `-c CLUSTER` into each kvctl command in `text`, unless `cluster` is None.

    `command_names` distinguishes commands from prose such as "kvctl keeps it". Commands that
    already select a cluster, or start with `--target`, are left unchanged.
    """
    if cluster is None:
        return text

    def add_option(match: re.Match[str]) -> str:
        name = match["name"]
        if name is None or name in CLUSTERLESS_COMMANDS or name not in command_names:
            return match[0]
        return shell_join("kvctl", "-c", cluster) + " "

    return re.sub(_QUOTED_OR_COMMAND, add_option, text)
