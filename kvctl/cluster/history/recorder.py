"""Storing the ledger in `history/ledger.json`, and appending its events to the cluster's log.

The ledger has a lock of its own, because `heal` and `status` do not hold the cluster's. Events are
appended before the ledger is replaced, so an interruption can repeat an event but not lose one. The
new ledger is written first, or every command would repeat the events for as long as a disk is full.
"""

import time
from collections.abc import Callable

import msgspec

from kvctl.cluster.history.ledger import Events, Ledger
from kvctl.paths import ClusterDirectory, write_private_file
from kvctl.paths.lock import hold_lock
from kvctl.processes.operator_log import append_events
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.errors import StoreError
from kvctl_node.storage.disk import durable_file

_LOCK_WAIT_S = 5.0
Step = Callable[[Ledger], Events]


class History:
    """The writer of one cluster's log. A failure goes to `warn`, and blocks nothing."""

    def __init__(self, directory: ClusterDirectory, warn: Callable[[str], None]) -> None:
        self._directory = directory
        self._path = directory.history_path / "ledger.json"
        self._warn = warn

    def read(self) -> Ledger:
        """Return the ledger. Like a node's file of faults, an unreadable one counts as empty."""
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=Ledger)
        except (OSError, *DECODE_ERRORS):
            return Ledger()

    def record(self, step: Step, *, at_ms: int | None = None) -> None:
        """End the faults that have expired, then take a step. `at_ms` defaults to the present."""
        at_ms = now_ms() if at_ms is None else at_ms
        ledger = self.read()
        if not (ledger.expire(at_ms) or step(ledger)):
            return  # Most calls have nothing to add, and then neither lock nor write.
        try:
            self._commit(step, at_ms)
        except (OSError, StoreError) as error:
            self._warn(
                f"cannot write the cluster's history: {error}; `kvctl events` will not show this "
                "change"
            )

    def _commit(self, step: Step, at_ms: int) -> None:
        self._path.parent.mkdir(0o700, exist_ok=True)
        lock = self._path.with_suffix(".lock")
        with hold_lock(lock, wait_s=_LOCK_WAIT_S, subject="the cluster's history"):
            ledger = self.read()
            events = [*ledger.expire(at_ms), *step(ledger)]
            staged = self._path.with_suffix(".new")
            write_private_file(staged, msgspec.json.encode(ledger))
            append_events(self._directory.operator_log_path, events, at_ms=at_ms)
            durable_file.rename(staged, self._path)


def now_ms() -> int:
    return time.time_ns() // 1_000_000
