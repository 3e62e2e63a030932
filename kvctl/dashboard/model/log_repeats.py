"""Collapsing of repeated log entries, so that a flood of one message does not hide the others."""

import re
from collections.abc import Iterable
from typing import NamedTuple

from kvctl_node.config.node_layout import RATE_LIMIT_NOTE

GAP_MAX_MS = 30_000
"""The longest pause after which an entry still counts as a repeat."""
_NUMBER = re.compile(r"\b\d[\d.,]*( \w+?)?s?\b")
"""A number that is not part of a name, and the noun that it counts without its plural ending."""


class LogEntry(NamedTuple):
    """A line of a node's log, parsed for display."""

    key: str
    node: str
    at_ms: int | None
    message: str
    """The text after the timestamp."""
    pattern: str | None
    """The message without its numbers, or None if the line must not be collapsed."""
    text: str
    """The entire line."""
    severity: int


class Repeats(NamedTuple):
    """A run of entries from one node that differ only in their numbers."""

    first: LogEntry
    last: LogEntry
    total: int = 1


def message_pattern(message: str) -> str:
    """Return the part of a message that its repeats have in common."""
    return _NUMBER.sub(r"#\1", message.removesuffix(RATE_LIMIT_NOTE))


def collapse_repeats(entries: Iterable[LogEntry]) -> list[Repeats]:
    """Group repeated entries, even if others come between them, and order the groups by last entry.

    An entry that continues on further lines, such as a traceback, is never collapsed.
    """
    entries = list(entries)
    continued, previous = set(), dict[str, str]()
    for entry in entries:
        if entry.pattern is None:
            continued.add(previous.get(entry.node))
        previous[entry.node] = entry.key
    runs: dict[str, Repeats] = {}
    open_runs: dict[tuple[str, str], Repeats] = {}
    for entry in entries:
        run = Repeats(entry, entry)
        if entry.pattern is not None and entry.key not in continued:
            earlier = open_runs.get((entry.node, entry.pattern))
            if earlier and (entry.at_ms or 0) - (earlier.last.at_ms or 0) <= GAP_MAX_MS:
                run = Repeats(earlier.first, entry, earlier.total + 1)
                del runs[run.first.key]
            open_runs[entry.node, entry.pattern] = run
        runs[run.first.key] = run
    return list(runs.values())
