"""The clock and the disk of this node, as they are or as a fault makes them.

The storage engine asks for the free space, and the loop reads the clock: both go through here, to
the real thing. The engine tells of its steps while there is a fault. Files are written as ever: a
fault changes when, not what.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kvctl_node.errors import InvalidRequestError
from kvctl_node.ports import Instant
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.protocol.host_fault import MACHINE_FAULT, MachineFault, MachineFaultAnswer

if TYPE_CHECKING:
    from kvctl_node.storage.engine import SqliteStorageEngine


class SystemClock:
    """Reads the monotonic clock and the wall clock together.

    On Linux and macOS the monotonic clock stands still while the machine sleeps. So a node that
    slept finds its timers where it left them. It learns from the age of what arrives that it was
    away.
    """

    def __init__(self) -> None:
        self.ahead_ms = 0
        """How wrong the wall clock is made to be (`MachineFaults`)."""

    def now(self) -> Instant:
        """One reading: seconds that never jump, and milliseconds since the Unix epoch."""
        return Instant(time.monotonic(), time.time_ns() // 1_000_000 + self.ahead_ms)


class MachineFaults:
    """What is wrong with the machine; nothing at first."""

    def __init__(
        self, clock: SystemClock, disk_free_bytes: Callable[[], int], steps: Sequence[str]
    ) -> None:
        """`steps`: what the storage engine calls its steps; the first one begins a commit."""
        self._clock = clock
        self._disk_free_bytes = disk_free_bytes
        self._steps = steps
        self._fault: MachineFault | None = None
        self._hits = 0
        self.storage: SqliteStorageEngine | None = None
        """The engine that tells of its steps, once it is open."""

    def register(self, admin: AdminCommands) -> None:
        """Offer `machine_fault`."""
        admin.register(MACHINE_FAULT, self.on_command)

    def on_command(self, wanted: MachineFault, now: Instant) -> MachineFaultAnswer:
        """In force when answered. Raises `InvalidRequestError`."""
        wanted.validate()
        if wanted.dies_at and wanted.dies_at not in self._steps:
            raise InvalidRequestError(
                f"unknown crash point {wanted.dies_at!r}",
                hint=f"use one of: {', '.join(self._steps)}",
            )
        answer = MachineFaultAnswer(self._hits)
        self._hits = 0
        self._fault = None if wanted == MachineFault() else wanted
        if self.storage is not None:
            self.storage.on_step = None if self._fault is None else self.on_step
        self._clock.ahead_ms = wanted.clock_offset_ms
        return answer

    def on_step(self, point: str) -> None:
        """The storage engine has come this far. HOT PATH."""
        fault = self._fault
        if fault is None:
            return
        if point == fault.dies_at:
            os.kill(os.getpid(), signal.SIGKILL)
        if fault.commit_delay_ms and point == self._steps[0]:
            self._hits += 1
            time.sleep(fault.commit_delay_ms / 1000)

    def free_bytes(self) -> int:
        """The free space of the disk. Raises `OSError`."""
        if self._fault is not None and self._fault.disk_full:
            self._hits += 1
            return 0
        return self._disk_free_bytes()
