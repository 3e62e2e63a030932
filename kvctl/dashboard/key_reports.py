"""What the key page learns from a lookup: each node's copy of a key, and the key's history."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from kvctl.analysis.keys.key_log import KeyLog
from kvctl.engine.event_parsing import read_event

if TYPE_CHECKING:
    from kvctl.engine.key_copies import KeyCopies
    from kvctl.engine.protocols import NodeLogs


class KeyHistory(NamedTuple):
    """The history that `kvctl why` prints."""

    entries: Sequence[tuple[int, str]] = ()
    """The time and the description of each write and each replication event."""
    notes: Sequence[str] = ()
    """The reasons why entries can be missing."""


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

    def read(self) -> KeyHistory:
        """Return the history, after reading the events that are new since the last call."""
        self._logs.refresh_nodes()
        has_changed = False
        for source in self._logs.by_name.values():
            for line in source.new_lines():
                if (event := read_event(line)) is not None:
                    has_changed |= self._log.add(event)
        entries = self._log.entries() if has_changed else self._history.entries
        self._history = KeyHistory(entries, self._log.notes())
        return self._history

    def close(self) -> None:
        """Close the logs."""
        self._logs.close()
