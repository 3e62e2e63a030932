"""The logged writes of all keys, for the commands that need those of many keys."""

import re
from collections import defaultdict
from contextlib import closing
from operator import attrgetter

import msgspec

from kvctl.analysis.keys.key_history import split_lifetimes
from kvctl.engine.event_parsing import read_event
from kvctl.engine.protocols import NodeLogs
from kvctl.processes.logs import peek_kind
from kvctl_node.protocol.events import KeyWritten, TombstoneReaped, WritesSkipped, types_by_kind

_KEY_FIELD = re.compile(rb'"kind":"key_written".*?"key":("(?:[^"\\]|\\.)*")')
_REAPED, _SKIPPED = types_by_kind([TombstoneReaped, WritesSkipped])


def peek_written_key(line: bytes) -> bytes | None:
    """Return the key of a `key_written` event as JSON, or None for any other line."""
    return match[1] if (match := _KEY_FIELD.search(line)) else None


class LoggedWrites:
    """The `key_written` events by key. They are parsed only on demand."""

    def __init__(self, logs: NodeLogs) -> None:
        """Read the logs, and close them."""
        self.is_sample = False
        """Whether any node has left writes out of its log."""
        self._lines: defaultdict[bytes, list[bytes]] = defaultdict(list)
        with closing(logs):
            for log in logs.by_name.values():
                for line in log.new_lines():
                    self._add(line)

    def _add(self, line: bytes) -> None:
        if key := peek_written_key(line):
            self._lines[key].append(line)
        elif (kind := peek_kind(line)) == _SKIPPED:
            self.is_sample = True
        elif kind == _REAPED and isinstance(event := read_event(line), TombstoneReaped):
            for name in event.keys or ():
                self._lines[msgspec.json.encode(name)].append(line)

    def of(self, key: str) -> list[KeyWritten]:
        """Return a key's writes in time order, since it last started over with an empty clock."""
        return _current_writes(self._lines.get(msgspec.json.encode(key), []))

    def of_each_key(self) -> list[list[KeyWritten]]:
        """Return the writes of every key that has any, as `of` does."""
        return [writes for lines in self._lines.values() if (writes := _current_writes(lines))]


def _current_writes(lines: list[bytes]) -> list[KeyWritten]:
    events = sorted(filter(None, map(read_event, lines)), key=attrgetter("at_ms"))
    return split_lifetimes(events)[-1]
