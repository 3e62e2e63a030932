"""Carries out a schedule of faults, and records the beginning, end and hits of each."""

from __future__ import annotations

import threading
import time
from bisect import insort
from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from kvctl.check.history.operation import NEMESIS, LineType
from kvctl.check.history.recorder import Recorder
from kvctl.stores.fault_schedule import FaultKind, PlannedFault
from kvctl.stores.target import Course, Target
from kvctl_node.errors import StoreError


class _Active(NamedTuple):
    """A fault that has begun."""

    ends_s: float
    fault: PlannedFault
    course: Course


class Nemesis:
    """Injects faults. When it has stopped, no fault is left."""

    def __init__(
        self,
        target: Target,
        schedule: Sequence[PlannedFault],
        recorder: Recorder,
        stop: threading.Event,
    ) -> None:
        self.hits = 0
        """The hits of all faults that are over."""
        self._target = target
        self._schedule = schedule
        self._recorder = recorder
        self._stop = stop
        self._active: list[_Active] = []
        """The one that ends first stands first."""
        self._begun: set[FaultKind] = set()

    @property
    def active(self) -> list[str]:
        """The current faults, as text for people."""
        return [f"{one.fault.kind} {one.fault}" for one in list(self._active)]

    def work(self) -> None:
        """Carry out the schedule, until it is over or this is stopped.

        When its time is over, only kinds of faults that had no turn yet still begin.
        """
        began_s = time.monotonic()
        kinds = {fault.kind for fault in self._schedule}
        over_s = began_s + max((fault.ends_s for fault in self._schedule), default=0.0)
        for fault in self._schedule:
            begins_s = began_s + fault.begins_s
            self._end_until(begins_s)
            now_s = time.monotonic()
            if now_s > over_s and self._begun >= kinds:
                break
            if self._stop.wait(max(0.0, begins_s - now_s)):
                break
            # On a busy machine a fault begins late. All later ones are then delayed as well;
            # otherwise faults would overlap more and more until nothing works.
            began_s += max(0.0, now_s - begins_s)
            self._begin(fault)
        self._end_until(float("inf"))
        while self._active:
            self._end_first()
        self._note_missing_kinds()

    def _end_until(self, moment_s: float) -> None:
        """End the faults whose time is over before a moment, each when it is due."""
        while self._active and (ends_s := self._active[0].ends_s) <= moment_s:
            if self._stop.wait(max(0.0, ends_s - time.monotonic())):
                return
            self._end_first()

    def _begin(self, fault: PlannedFault) -> None:
        self._note(fault, "begin")
        course = self._target.course_of(fault)
        try:
            next(course)
        except StoreError as error:
            self._note(fault, "end", hits=0, error=error.message)
            return
        ends_s = time.monotonic() + fault.ends_s - fault.begins_s
        insort(self._active, _Active(ends_s, fault, course), key=attrgetter("ends_s"))

    def _end_first(self) -> None:
        hits = next(self._active[0].course)
        fault = self._active.pop(0).fault
        self.hits += hits
        self._note(fault, "end", hits=hits)

    def _note_missing_kinds(self) -> None:
        """Record kinds that never began as faults without hits, so that the run is not valid."""
        for fault in self._schedule:
            if fault.kind not in self._begun:
                self._note(fault, "begin")
                self._note(fault, "end", error="the workload ended before the fault was injected")

    def _note(
        self, fault: PlannedFault, phase: str, *, hits: int = 0, error: str | None = None
    ) -> None:
        self._begun.add(fault.kind)
        value = {"id": fault.id, "what": str(fault), "phase": phase, "hits": hits}
        self._recorder.note(NEMESIS, LineType.INFO, fault.kind, None, value, error=error)
