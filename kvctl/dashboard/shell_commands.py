"""The `kvctl` commands that the dashboard displays, each of which must be safe to copy.

A command is pasted into another shell, whose `KVCTL_CLUSTER` is unknown, so it always names its
cluster. `-c` comes before the command's name. A command that is cut or wrapped therefore either
selects the right cluster or does not run.

No `-c` can select a simulated, recorded or temporary cluster. A command for one of these would
reach the user's own cluster, so none is displayed.

A `Remedy` has its commands as words. Other advice is text, such as a node's hint, a log line or a
sentence in a recording. There, every `kvctl` command in backticks counts as advice, whatever words
surround it. A message that only mentions a command writes it without the word `kvctl`, as in
"paused by `hints hold`".
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from kvctl.engine.problems import Problem, join_clauses
from kvctl.text.command_hints import QUOTED, STANDALONE_COMMANDS, cluster_arguments, command_line
from kvctl.text.escaping import shell_join
from kvctl.text.wrap import wrap_command
from kvctl_node.errors import Hint

CODE_SPAN = rf"`(?:{QUOTED}|[^`])*+`"
"""Pattern for text in backticks. A quoted key in it may contain more backticks."""

# Each pattern also matches quoted strings, in order to skip a key that looks like a command.
_SPAN = re.compile(rf"{QUOTED}|(?P<code>{CODE_SPAN})")
_INVOCATION = re.compile(
    rf"{QUOTED}|(?:(?<=[`(])|(?<=[&|;] ))kvctl (?=(?P<name>[\w-]++)(?! --target ))"
)


class ShellCommands(NamedTuple):
    """Writes commands so that they act on the cluster on display, or not at all."""

    cluster: str | None = None
    """The value of `-c`, "" to omit that option, or None if no shell can reach the cluster."""

    @property
    def can_reach_cluster(self) -> bool:
        return self.cluster is not None

    def command(self, words: Sequence[str]) -> str:
        """Return the shell command with these `kvctl` arguments, or "" if there is none."""
        return "" if self.cluster is None else command_line(words, self.cluster)

    def heading(self, words: Sequence[str], *, width: int) -> list[str]:
        """Return the rows that name an action in a dialog, as a shell command if there is one."""
        if self.cluster is not None:
            return wrap_command(words, self.cluster, width=width)
        return [f":{shell_join(*words)}"] if command_line(words) else []

    def describe(self, problems: Iterable[Problem]) -> str:
        """Return one line with the problems, and with the remedies that can be followed."""
        return join_clauses(problem.format(self.prose, self.advice) for problem in problems)

    def advice(self, text: Hint) -> str:
        """Add `-c` to each command of a hint, or drop the hint if it cannot be followed.

        Any stored data in `text` must be quoted.
        """
        if not isinstance(text, str):
            return text.for_cluster(self.cluster)
        if "kvctl " not in text or self.cluster == "":
            return text
        if self.cluster is None:
            return "" if _needs_cluster(text) else text
        prefix = shell_join("kvctl", *cluster_arguments(self.cluster))

        def add_option(invocation: re.Match[str]) -> str:
            is_complete = invocation["name"] in (None, "-c", "doctor", *STANDALONE_COMMANDS)
            return invocation[0] if is_complete else f"{prefix} "

        def rewrite(span: re.Match[str]) -> str:
            return _INVOCATION.sub(add_option, span[0]) if span["code"] else span[0]

        return _SPAN.sub(rewrite, text)

    def prose(self, text: str) -> str:
        """Like `advice`, but for a text that also states facts, so drop only the word `kvctl`."""
        return as_mentions(text) if self.cluster is None else self.advice(text)


def as_mentions(text: str) -> str:
    """Remove the word `kvctl` from each command that needs a cluster, so that it cannot be run."""

    def shorten(span: re.Match[str]) -> str:
        return span[0].replace("kvctl ", "") if _needs_cluster(span[0]) else span[0]

    return _SPAN.sub(shorten, text)


def _needs_cluster(text: str) -> bool:
    return any(
        invocation["name"] not in (None, *STANDALONE_COMMANDS)
        for span in _SPAN.finditer(text)
        if span["code"]
        for invocation in _INVOCATION.finditer(span[0])
    )
