"""The `kvctl` commands that the dashboard displays, each of which must be safe to copy.

A command is pasted into another shell, whose `KVCTL_CLUSTER` is unknown, so it always names its
cluster. `-c` comes before the command's name. A command that is cut or wrapped therefore either
selects the right cluster or does not run.

No `-c` can select a simulated, recorded or temporary cluster. A command for one of these would
reach the user's own cluster, so none is displayed.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from kvctl.engine.problems import Problem
from kvctl.text.command_hints import as_mentions, format_hint
from kvctl.text.wrap import wrap_command
from kvctl_node.advice import Hint, command_line
from kvctl_node.shell_quoting import shell_join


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
        return "; ".join(problem.format(self.prose, self.advice) for problem in problems)

    def advice(self, hint: Hint) -> str:
        """Add `-c` to each command of a hint, or drop the hint if it cannot be followed."""
        return format_hint(hint, self.cluster)

    def prose(self, text: str) -> str:
        """Like `advice`, but for a text that also states facts, so drop only the word `kvctl`."""
        return as_mentions(text) if self.cluster is None else self.advice(text)
