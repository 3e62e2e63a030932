"""Construction of the kvctl commands that hints, notes and dialogs suggest.

A suggested command must work when pasted into a shell. Keys are quoted, and operands that start
with a dash follow `--`. If the running command selected its cluster with `-c`, the suggestion does
too, since it would otherwise target a different cluster. A command is never truncated.

`Advice` has its commands as words. Other advice is text, such as a node's hint, a log line or a
sentence in a recording. There, every `kvctl` command in backticks counts as advice, whatever words
surround it, and any stored data must be quoted. A text that only mentions a command writes it
without the word `kvctl`, as in "paused by `hints hold`".
"""

import re
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from kvctl_node.advice import Hint, Referral, cluster_arguments, command_line
from kvctl_node.shell_quoting import shell_join

STANDALONE_COMMANDS = frozenset(
    {"ls", "demo", "run", "lab", "completion", "help", "version", "schema", "--help", "--version"}
)
"""The commands that touch no existing cluster."""
CLUSTERLESS_COMMANDS = STANDALONE_COMMANDS | {"doctor"}
"""The commands that need no `-c`. `doctor` examines every cluster."""

NO_WILDCARDS = "wildcards are not supported: `*` in a prefix matches only itself"
"""The error in front of a suggestion to list keys by a literal prefix."""

QUOTED = r"""(?<!\w)(?:\$'(?:[^'\\]|\\.)*'|'[^']*'|"[^"]*")"""
"""Pattern for a shell-quoted string. An apostrophe after a letter (node's) does not start one."""
CODE_SPAN = rf"`(?:{QUOTED}|[^`])*+`"
"""Pattern for text in backticks. A quoted key in it may contain more backticks."""

# These patterns are compiled on first use, because every command imports this module. Each also
# matches quoted strings, in order to skip a key that looks like a command.
_SPAN = rf"{QUOTED}|(?P<code>{CODE_SPAN})"
_INVOCATION = rf"{QUOTED}|(?:(?<=[`(])|(?<=[&|;] ))kvctl (?=(?P<name>[\w-]++)(?! --target ))"


def quote_prefixes(prefixes: Iterable[str]) -> str:
    """Return key prefixes in sorted order, quoted so that the empty prefix is visible."""
    return shell_join(*sorted(set(prefixes)))


NO_RESPONSE_HINT = Referral("run {} to check the nodes, or {} to start them", ("status",), ("up",))


def _line_for_cluster(words: Sequence[str], cluster: str | None) -> str:
    name = "" if "--target" in words[1:2] else words[0]
    if cluster is None and _needs_cluster(name):
        return ""
    return command_line(words, cluster if cluster and _needs_option(name) else "")


def _needs_cluster(name: str | None) -> bool:
    return bool(name) and name not in STANDALONE_COMMANDS


def _needs_option(name: str | None) -> bool:
    return bool(name) and name != "-c" and name not in CLUSTERLESS_COMMANDS


def format_hint(hint: Hint, cluster: str | None) -> str:
    """Return the text of a hint, with `-c CLUSTER` in each command that targets a cluster.

    Pass "" to omit that option. Pass None if no shell can reach the cluster, which omits the advice
    that needs it.
    """
    if not isinstance(hint, str):
        return hint.format(
            partial(_line_for_cluster, cluster=cluster), partial(format_hint, cluster=cluster)
        )
    if cluster is None:
        return hint if as_mentions(hint) == hint else ""
    prefix = shell_join("kvctl", *cluster_arguments(cluster))
    return _replace_program(hint, f"{prefix} ", _needs_option) if cluster else hint


def as_mentions(text: str) -> str:
    """Remove the word `kvctl` from each command that needs a cluster, so that it cannot be run."""
    return _replace_program(text, "", _needs_cluster)


def _replace_program(text: str, program: str, applies: Callable[[str | None], bool]) -> str:
    """Replace `kvctl ` in each command of `text` for whose name `applies` returns True."""

    def replace(invocation: re.Match[str]) -> str:
        return program if applies(invocation["name"]) else invocation[0]

    def rewrite(span: re.Match[str]) -> str:
        return re.sub(_INVOCATION, replace, span[0]) if span["code"] else span[0]

    return re.sub(_SPAN, rewrite, text) if "kvctl " in text else text
