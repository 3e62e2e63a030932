"""The node's clock and disk, with optional injected faults.

The event loop reads the clock and the storage engine checks free space through this module, which
passes both on to the operating system unless a fault is active. While one is, the engine also
reports each of its steps. A fault changes when files are written, but never their content.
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
    """The operating system's monotonic and wall clocks, read together.

    On Linux and macOS, the monotonic clock stops while the host sleeps, so a node's timers resume
    where they left off. The node detects the gap from the age of the messages that it receives.
    """

    def __init__(self) -> None:
        self.ahead_ms = 0
        """Injected offset of the wall clock (see `HostFaults`)."""

    def now(self) -> Instant:
        """Return the current monotonic time (seconds) and wall-clock time (Unix milliseconds)."""
        return Instant(time.monotonic(), time.time_ns() // 1_000_000 + self.ahead_ms)


class HostFaults:
    """Injector of clock, disk and crash faults. Initially, no fault is active."""

    def __init__(
        self, clock: SystemClock, disk_free_bytes: Callable[[], int], steps: Sequence[str]
    ) -> None:
        """Create the injector.

        `steps` lists the storage engine's crash points. The first one marks the start of a commit.
        """
        self._clock = clock
        self._disk_free_bytes = disk_free_bytes
        self._steps = steps
        self._fault: MachineFault | None = None
        self._hits = 0
        self.storage: SqliteStorageEngine | None = None
        """The storage engine whose steps are hooked. Set once the engine is open."""

    def register(self, admin: AdminCommands) -> None:
        """Register the `machine_fault` admin command."""
        admin.register(MACHINE_FAULT, self.on_command)

    def on_command(self, fault: MachineFault, now: Instant) -> MachineFaultAnswer:
        """Apply a fault and return the previous fault's hit count. Raises `InvalidRequestError`."""
        fault.validate()
        if fault.dies_at and fault.dies_at not in self._steps:
            raise InvalidRequestError(
                f"unknown crash point {fault.dies_at!r}",
                hint=f"use one of: {', '.join(self._steps)}",
            )
        response = MachineFaultAnswer(self._hits)
        self._hits = 0
        self._fault = None if fault == MachineFault() else fault
        if self.storage is not None:
            self.storage.on_step = None if self._fault is None else self.on_step
        self._clock.ahead_ms = fault.clock_offset_ms
        return response

    def on_step(self, point: str) -> None:
        """Kill the process or delay the commit if the active fault targets this step. HOT PATH."""
        fault = self._fault
        if fault is None:
            return
        if point == fault.dies_at:
            os.kill(os.getpid(), signal.SIGKILL)
        if fault.commit_delay_ms and point == self._steps[0]:
            self._hits += 1
            time.sleep(fault.commit_delay_ms / 1000)

    def free_bytes(self) -> int:
        """Return the free disk space, or 0 during a disk-full fault. Raises `OSError`."""
        if self._fault is not None and self._fault.disk_full:
            self._hits += 1
            return 0
        return self._disk_free_bytes()
