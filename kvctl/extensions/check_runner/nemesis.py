"""The nemesis, which injects scheduled faults and records the start, end and hits of each."""

import threading
import time
from bisect import insort
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import NamedTuple

from kvctl.extensions.check.history.operation import NEMESIS
from kvctl.extensions.check.history.recorder import HistoryRecorder
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.target import FaultLifecycle, Target
from kvctl.schemas.history import LineType
from kvctl_node.errors import StoreError


class _ActiveFault(NamedTuple):
    """A fault that has been injected and not yet healed."""

    ends_s: float
    fault: PlannedFault
    lifecycle: FaultLifecycle


class Nemesis:
    """A fault injector. It heals every fault before it stops."""

    def __init__(
        self,
        target: Target,
        schedule: Sequence[PlannedFault],
        recorder: HistoryRecorder,
        stop: threading.Event,
        before_fault: Callable[[], None] = lambda: None,
    ) -> None:
        self.hits = 0
        """The number of messages and processes affected by the faults that have ended."""
        self._target = target
        self._schedule = schedule
        self._recorder = recorder
        self._stop = stop
        self._before_fault = before_fault
        self._active: list[_ActiveFault] = []
        """The active faults, sorted by end time."""
        self._started_kinds: set[FaultKind] = set()

    @property
    def active(self) -> list[str]:
        """A description of each active fault."""
        return [f"{active.fault.kind} {active.fault}" for active in list(self._active)]

    def run(self) -> None:
        """Inject the scheduled faults until the schedule ends or the stop event is set.

        If the schedule overruns, it continues only until every kind of fault has been injected.
        """
        try:
            self._follow_schedule()
        finally:
            self._heal_all()
        self._record_skipped_kinds()

    def _follow_schedule(self) -> None:
        began_s = time.monotonic()
        kinds = {fault.kind for fault in self._schedule}
        deadline_s = began_s + max((fault.ends_s for fault in self._schedule), default=0.0)
        for fault in self._schedule:
            begins_s = began_s + fault.begins_s
            self._heal_until(begins_s)
            now_s = time.monotonic()
            if now_s > deadline_s and self._started_kinds >= kinds:
                break
            if self._stop.wait(max(0.0, begins_s - now_s)):
                break
            # On a busy host, a fault can start late. Delay all later faults by the same amount;
            # otherwise, they would overlap more and more until the store is unusable.
            began_s += max(0.0, now_s - begins_s)
            self._inject(fault)
        self._heal_until(float("inf"))

    def _heal_all(self) -> None:
        """Heal every active fault, even if healing an earlier one raises an exception."""
        if self._active:
            try:
                self._heal_next()
            finally:
                self._heal_all()

    def _heal_until(self, deadline_s: float) -> None:
        """Heal each fault that is due by `deadline_s`, waiting for its end time."""
        while self._active and (ends_s := self._active[0].ends_s) <= deadline_s:
            if self._stop.wait(max(0.0, ends_s - time.monotonic())):
                return
            self._heal_next()

    def _inject(self, fault: PlannedFault) -> None:
        self._before_fault()
        self._record(fault, "begin")
        lifecycle = self._target.fault_lifecycle(fault)
        try:
            next(lifecycle)
        except StoreError as error:
            self._record(fault, "end", hits=0, error=error.message)
            return
        ends_s = time.monotonic() + fault.ends_s - fault.begins_s
        insort(self._active, _ActiveFault(ends_s, fault, lifecycle), key=attrgetter("ends_s"))

    def _heal_next(self) -> None:
        _, fault, lifecycle = self._active[0]
        try:
            hits = next(lifecycle)
        finally:
            del self._active[0]
        self.hits += hits
        self._record(fault, "end", hits=hits, error=self._target.skipped_step(fault))

    def _record_skipped_kinds(self) -> None:
        """Record a fault with zero hits for each kind of fault that was never injected.

        This prevents the run from being reported as valid.
        """
        for fault in self._schedule:
            if fault.kind not in self._started_kinds:
                self._record(fault, "begin")
                self._record(fault, "end", error="the workload ended before the fault was injected")

    def _record(
        self, fault: PlannedFault, phase: str, *, hits: int = 0, error: str | None = None
    ) -> None:
        self._started_kinds.add(fault.kind)
        value = {"id": fault.id, "what": str(fault), "phase": phase, "hits": hits}
        self._recorder.record(NEMESIS, LineType.INFO, fault.kind, None, value, error=error)
