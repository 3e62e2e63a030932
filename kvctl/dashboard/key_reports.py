"""What the key page learns from a lookup: each node's copy of a key, and the key's history."""

from typing import TYPE_CHECKING, NamedTuple

from kvctl.analysis.keys.key_log import KeyHistory, KeyLog
from kvctl.engine.event_parsing import read_event

if TYPE_CHECKING:
    from kvctl.engine.key_copies import KeyCopies
    from kvctl.engine.protocols import NodeLogs


class KeyReport(NamedTuple):
    """The state of one key."""

    key: str
    copies: KeyCopies | None = None
    problem: str = ""
    """Why `copies` is None."""
    history: KeyHistory | None = None
    """The history, or None if it was not read."""


class HistoryFollower:
    """A reader of all nodes' event logs that keeps the history of one key up to date."""

    def __init__(self, key: str, logs: "NodeLogs") -> None:
        self.key = key
        self._logs = logs
        self._log = KeyLog(key)
        self._history = KeyHistory()
        self._inputs: object = None

    def read(self, copies: "KeyCopies | None") -> KeyHistory:
        """Return the history of `copies`, after reading the events since the last call."""
        self._logs.refresh_nodes()
        has_changed = False
        for source in self._logs.by_name.values():
            for line in source.new_lines():
                if (event := read_event(line)) is not None:
                    has_changed |= self._log.add(event)
        inputs = self._log.notes(), copies and (copies.merged, copies.versions, not copies.unread)
        if has_changed or inputs != self._inputs:
            self._history, self._inputs = self._log.history(copies), inputs
        return self._history

    def close(self) -> None:
        """Close the logs."""
        self._logs.close()
