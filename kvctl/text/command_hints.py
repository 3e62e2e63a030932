"""kvctl commands shown in hints, notes and dialogs: pasted into a shell, each does what it says.

A key in a shown command is quoted, and operands that begin with a dash stand behind `--`. If the
running command was given its cluster with `-c`, the shown one names it too; without `-c` it would
go to another cluster. A command is shown whole or not at all.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from kvctl.text.escaping import command

CLUSTERLESS = frozenset({"ls", "doctor", "demo", "run", "completion", "help", "version", "schema"})
"""Commands that are about no single cluster, or about one of their own."""

QUOTED = r"""(?<!\w)(?:\$'(?:[^'\\]|\\.)*'|'[^']*'|"[^"]*")"""
"""Pattern for a shell-quoted string. An apostrophe after a letter (node's) does not start one."""

_QUOTED_OR_COMMAND = re.compile(
    rf""" {QUOTED}  # may hold a key that looks like a command
        | (?<![\w/.=-])kvctl\ (?=(?P<name>[a-z]+)\b)
    """,
    re.VERBOSE,
)


_FORMAT = re.compile(r"(?:\A|\0)(?:-[fq]*o|--output)[\0=]?([a-z]+)(?=\0|\Z)")
"""`-o json`, also behind flags of one letter: `-qo json`."""


def command_words(
    name: str, arguments: Sequence[str] = (), options: Sequence[str] = ()
) -> tuple[str, ...]:
    """The words after `kvctl`; arguments that begin with a dash go behind `--`."""
    if any(argument.startswith("-") for argument in arguments):
        return (*name.split(), *options, "--", *arguments)
    return (*name.split(), *arguments, *options)


def kvctl_command(name: str, *operands: str, options: Sequence[str] = ()) -> str:
    """`kvctl NAME OPERANDS OPTIONS`, quoted."""
    return command("kvctl", *command_words(name, operands, options))


def command_line(words: Sequence[str], cluster: str = "") -> str:
    """The whole command; `cluster` is named if there is one.

    Returns "" if there are no words, or none a shell can pass: no argument holds a NUL.
    """
    if not words or any("\0" in word for word in words):
        return ""
    return command("kvctl", *of_cluster(cluster), *words)


def of_cluster(cluster: str) -> tuple[str, ...]:
    """The option that names a cluster; none for ""."""
    return ("-c", cluster) if cluster else ()


def for_cluster(text: str, cluster: str | None, known: Sequence[str]) -> str:
    """The text with `-c CLUSTER` in each of its commands; as it is if no cluster was named.

    `known` are the names of all commands: `kvctl keeps it` is prose. A command that names a cluster
    itself is left alone.
    """
    if cluster is None:
        return text

    def named(match: re.Match[str]) -> str:
        name = match["name"]
        if name is None or name in CLUSTERLESS or name not in known:
            return match[0]
        return command("kvctl", "-c", cluster) + " "

    return _QUOTED_OR_COMMAND.sub(named, text)


def wants_json(words: Sequence[str]) -> bool:
    """Whether the command line asks for JSON. It is not parsed, since it may be invalid."""
    options = list(words)[: words.index("--") if "--" in words else None]
    return _FORMAT.findall("\0".join(options))[-1:] in (["json"], ["jsonl"])
