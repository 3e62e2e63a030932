"""The check that no command on the screen would reach a cluster other than the one on display.

It reads the finished screen row by row, as a user who copies from it does.
"""

import re
from collections.abc import Iterable

from kvctl.cli.registry import COMMANDS

_COMMAND = re.compile(r"(?<![\w/-])kvctl (?:-c \S+ )?(?P<name>[a-z]+)\b(?: [^\s`\]│]+)*")
_REQUESTER = re.compile(r"(?:requested by|membership change for) kvctl dashboard\b")
"""The name of the program that began a membership change, which is not advice to run it."""
_NEED_NO_CLUSTER = frozenset(("lab", "help", "demo", "run", "ls", "version"))


def unsafe_commands(rows: Iterable[str], cluster: str | None) -> list[str]:
    """Return the commands that do not select `cluster`, which is None if no shell can reach it."""
    matches = (match for row in rows for match in _COMMAND.finditer(_REQUESTER.sub("", row)))
    return [match[0] for match in matches if not _is_safe(match[0], match["name"], cluster)]


def _is_safe(command: str, name: str, cluster: str | None) -> bool:
    if name not in COMMANDS or command == "kvctl kill":  # prose, or the cause of a node's death
        return True
    if name in _NEED_NO_CLUSTER:
        return True
    if name in ("up", "restore") and command.startswith("kvctl -c NAME "):  # a new cluster
        return True
    if name == "doctor":  # It examines all of the user's clusters.
        return cluster is not None
    return set(re.findall(r" -c (\S+)", command.partition(" -- ")[0])) == {cluster}
