"""Warnings that the lines of a watch do not match the stored keys."""

import time
from typing import NamedTuple

from kvctl.cli.watch.lines import Change, expects_later_line
from kvctl.cli.watch.values import Outcome
from kvctl.terminal.output import Output
from kvctl.text.plural import pluralize

LATER_LINE_WAIT_S = 1.0
"""The time to wait for a write's event, because a read can see a write before it is recorded."""
OUTDATED_KEYS_MAX = 100_000
"""The number of outdated lines at which a watch that never catches up warns anyway."""
_OUTDATED_HINT = "use the `now` field of -o jsonl instead of `op` to mirror keys"


class _OutdatedLine(NamedTuple):
    op: str
    printed_s: float


class OutdatedLines:
    """The keys whose last line is a delete although they exist, or a put although they do not.

    The next line for such a key is usually on its way, so the warning waits for the watch to catch
    up or to end.
    """

    def __init__(self, out: Output) -> None:
        self._out = out
        self._lines: dict[str, _OutdatedLine] = {}

    def record(self, change: Change, outcome: Outcome | None) -> None:
        """Record a key's newest line."""
        self._lines.pop(change.key, None)
        if expects_later_line(change, outcome):
            self._lines[change.key] = _OutdatedLine(change.event.op, time.monotonic())
            if len(self._lines) >= OUTDATED_KEYS_MAX:
                self.close()

    def on_caught_up(self) -> None:
        """Warn about the lines that no later line has replaced in time."""
        cutoff_s = time.monotonic() - LATER_LINE_WAIT_S
        self._warn([key for key, line in self._lines.items() if line.printed_s <= cutoff_s])

    def close(self) -> None:
        """Warn about all outdated lines that have not been reported yet."""
        self._warn(list(self._lines))

    def _warn(self, keys: list[str]) -> None:
        if not keys:
            return
        first, *others = [self._lines.pop(key) for key in keys]
        state = "exists" if first.op == "del" else "has expired or been deleted"
        message = f"the last line for {keys[0]} is a {first.op}, but the key {state}"
        if others:
            message += f"; the last line is also outdated for {pluralize(len(others), 'other key')}"
        self._out.warn(message, _OUTDATED_HINT)
