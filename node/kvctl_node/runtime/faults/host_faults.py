"""The node's clock and disk, with optional injected faults.

The event loop reads the clock and the storage engine checks free space through this module, which
passes both on to the operating system unless a fault is active. While one is, the engine also
reports each of its steps. A fault changes when files are written, but never their content.
"""

import os
import signal
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kvctl_node.errors import InvalidRequestError
from kvctl_node.ports import Instant
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.protocol.host_fault import MACHINE_FAULT, MachineFault, MachineFaultAnswer
from kvctl_node.protocol.link_fault import LinkFault, commit_delay_s
from kvctl_node.runtime.faults.link_faults import ActiveFault

if TYPE_CHECKING:
    from kvctl_node.storage.engine import SqliteStorageEngine

_SINCE_BOOT_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""A clock that counts sleep. macOS has no `CLOCK_BOOTTIME`, but its `CLOCK_MONOTONIC` "will
continue to increment while the system is asleep" (`man 3 clock_gettime`), unlike `time.monotonic`.
"""


class SystemClock:
    """The operating system's monotonic and wall clocks, read together.

    On Linux and macOS, `time.monotonic` stops while the host sleeps, so a node's timers resume
    where they left off. A third clock tells the node that the wall clock's jump was a sleep.
    """

    def __init__(self) -> None:
        self.ahead_ms = 0
        """Injected offset of the wall clock (see `HostFaults`)."""

    def now(self) -> Instant:
        """Read the clocks. HOT PATH."""
        monotonic_s = time.monotonic()
        slept_s = time.clock_gettime(_SINCE_BOOT_CLOCK) - monotonic_s
        wall_ms = time.time_ns() // 1_000_000 + self.ahead_ms
        return Instant(monotonic_s, wall_ms, slept_s, self.ahead_ms)

    def monotonic_s(self) -> float:
        """Read the monotonic clock. HOT PATH."""
        return time.monotonic()


class HostFaults:
    """Injector of clock, disk and crash faults. Initially, no fault is active."""

    def __init__(
        self,
        clock: SystemClock,
        disk_free_bytes: Callable[[], int],
        steps: Sequence[str],
        sync_step: str,
    ) -> None:
        """Create the injector.

        `steps` lists the storage engine's crash points. A slow disk stalls at `sync_step`.
        """
        self._clock = clock
        self._disk_free_bytes = disk_free_bytes
        self._steps, self._sync_step = steps, sync_step
        self._injected: Sequence[ActiveFault] = ()
        self._transient = _as_active(MachineFault())
        """The clock and disk effects of the last `machine_fault` command."""
        self._dies_at = ""
        self._slow: list[ActiveFault] = []
        self._full: list[ActiveFault] = []
        self.storage: SqliteStorageEngine | None = None
        """The storage engine whose steps are hooked. Set once the engine is open."""
        self.current_turn: Callable[[], int] = lambda: 0
        """A function that returns the number of the event loop's turn. Set once the loop exists."""
        self._exempt: tuple[str, int] | None = None
        """A fault's ID, and the turn whose commit that fault does not delay."""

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
        response = MachineFaultAnswer(self._transient.hits)
        self._transient, self._dies_at = _as_active(fault), fault.dies_at
        self.activate(self._injected)
        return response

    def activate(self, injected: Sequence[ActiveFault]) -> None:
        """Replace the faults that have an ID. Network faults among them are ignored."""
        self._injected = injected
        faults = [*injected, self._transient]
        self._clock.ahead_ms = sum(active.fault.skew_ms or 0 for active in faults)
        was_slow = bool(self._slow)
        self._slow = [active for active in faults if active.fault.disk_delay_ms]
        self._full = [active for active in faults if active.fault.disk_full]
        if self.storage is not None:
            self.storage.on_step = self.on_step if self._slow or self._dies_at else None
            if was_slow and not self._slow and self.storage.accepts_writes():
                self.storage.sync()  # Only a commit shows the node that its disk has recovered.

    def exempt_current_turn(self, fault_id: str) -> None:
        """Make a fault delay commits only from the next turn on.

        A turn commits before it sends, so the fault would otherwise delay its own acknowledgment.
        """
        self._exempt = fault_id, self.current_turn()

    def unskewed_ms(self) -> int:
        """Return the Unix time in milliseconds, without the injected skew."""
        return self._clock.now().wall_ms - self._clock.ahead_ms

    def on_step(self, point: str) -> None:
        """Kill the process or delay the sync if a fault targets this step. HOT PATH."""
        if point == self._dies_at:
            os.kill(os.getpid(), signal.SIGKILL)
        if self._slow and point == self._sync_step:
            turn = self.current_turn()
            slow = [active for active in self._slow if (active.fault.id, turn) != self._exempt]
            for active in slow:
                active.hits += 1
            time.sleep(commit_delay_s(active.fault for active in slow))

    def free_bytes(self) -> int:
        """Return the free disk space, or 0 during a disk-full fault. Raises `OSError`."""
        for active in self._full:
            active.hits += 1
        return 0 if self._full else self._disk_free_bytes()


def _as_active(fault: MachineFault) -> ActiveFault:
    return ActiveFault(
        LinkFault(
            id="",
            kind=MACHINE_FAULT.name,
            links=(),
            skew_ms=fault.clock_offset_ms,
            disk_delay_ms=fault.commit_delay_ms,
            disk_full=fault.disk_full,
        )
    )
