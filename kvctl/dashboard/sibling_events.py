"""The `key_written` events of the keys that have siblings, read from the nodes' event files."""

from collections import deque
from collections.abc import Collection, Mapping
from pathlib import Path

import msgspec

from kvctl.analysis.keys.key_history import Write, parse_write
from kvctl.analysis.keys.logged_writes import peek_written_key
from kvctl.engine.event_parsing import read_event
from kvctl.processes.log_tail import LogTail
from kvctl_node.protocol.events import KeyWritten

WRITES_PER_KEY_MAX = 256
"""The number of a node's most recent writes that are kept for each key."""


class CoordinatorEvents:
    """A reader of one node's event file, which keeps only the writes of the requested keys.

    The file can be long. It is reread only if a key is requested that the previous call did not ask
    for, and is otherwise followed.
    """

    def __init__(self, path: Path) -> None:
        self._tail = LogTail(path)
        self._path = path
        self._lines: dict[bytes, deque[bytes]] = {}
        """The events of each key, by the key's JSON form."""

    def writes(self, keys: Collection[str]) -> Mapping[str, list[Write]]:
        """Return the writes that the node has logged for each key, oldest first."""
        encoded = {key: msgspec.json.encode(key) for key in keys}
        if not all(key in self._lines for key in encoded.values()):
            self.close()
            self._tail, self._lines = LogTail(self._path), {}
        self._lines = {
            key: self._lines.get(key) or deque(maxlen=WRITES_PER_KEY_MAX)
            for key in encoded.values()
        }
        for line in self._tail.new_lines():
            if (written := peek_written_key(line)) in self._lines:
                self._lines[written].append(line)
        return {
            key: [
                parse_write(event)
                for line in self._lines[name]
                if isinstance(event := read_event(line), KeyWritten)
            ]
            for key, name in encoded.items()
        }

    def close(self) -> None:
        """Close the file."""
        self._tail.close()
