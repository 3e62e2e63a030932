"""Sentinel writes, which stay untouched until the final reads so that their loss is visible.

The clients keep overwriting a few keys, and an overwrite hides the loss of the value before it. A
separate writer therefore puts each of its values in a key of its own. It writes at a steady rate,
because the user can inject a fault at any time, and takes its next turn early when the nemesis
is about to inject one. If the workload has deletes, the writer also deletes every second
sentinel, so that a deleted value that reappears is visible too.

Sentinel operations are ordinary operations of the workload, so the checkers do not know about them.

A long run has more writes than keys. Up to half of the keys are pinned, and never written again:
some at even intervals, and one before each fault. The writer reuses the others, oldest first, but
overwrites a key only after a read has shown that its last acknowledged change survived.
"""

import threading
import time
from collections import deque
from collections.abc import Callable
from itertools import count
from typing import NamedTuple

from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.check_runner.workloads import (
    ClientSession,
    RegisterWorkload,
    Workload,
    WorkloadStep,
)
from kvctl.extensions.targets.base import ReadResult
from kvctl.schemas.history import LineType

KEYS_MAX = 2000
RATE_MAX_HZ = 20.0
RATE_SHARE = 0.25
"""The largest share of a limited rate that the sentinels take from the clients."""
FAULT_DELAY_MAX_S = 0.1
"""The time that a fault waits for the sentinel write that precedes it."""

Execute = Callable[[ClientSession, str, WorkloadStep], LineType]
"""A function that executes and records an operation on a key, and returns its outcome."""


def sentinel_rate_hz(plan: Plan) -> float:
    """Return the sentinel writer's operations per second, which count toward the plan's rate."""
    if not plan.rate_hz:
        return RATE_MAX_HZ
    return min(RATE_MAX_HZ, plan.rate_hz * RATE_SHARE)


class _Sentinel(NamedTuple):
    """A key and the last change that the writer made to it."""

    key: str
    value: str | None
    """The value that was written, or None for a delete."""
    is_acknowledged: bool

    def is_missing_from(self, reading: ReadResult) -> bool:
        """Return whether the change was acknowledged, but `reading` does not reflect it."""
        if not self.is_acknowledged:
            return False
        if self.value is None:
            return any(reading.values)
        return self.value.encode() not in reading.values


class SentinelWriter:
    """The client that writes the sentinels. It performs one operation per turn."""

    def __init__(self, plan: Plan, workload: Workload, prefix: str, stop: threading.Event) -> None:
        self.key_prefix = f"{prefix}sentinel."
        self._workload = workload
        self._stop = stop
        self._interval_s = 1 / sentinel_rate_hz(plan)
        # Every operation has its own process, so that no session state carries over. The numbers
        # have the same remainder as the final reader's, and so differ from those of the clients.
        stride = plan.clients + 1
        self._processes = count(plan.clients + stride, stride)
        self._free = deque(f"{self.key_prefix}{number}" for number in range(KEYS_MAX))
        """The keys that can be written without hiding a loss."""
        self._unverified: deque[_Sentinel] = deque()
        """The sentinels that must be read before their keys are free again."""
        self._to_delete: deque[_Sentinel] = deque()
        self._next_delete: tuple[_Sentinel, ReadResult] | None = None
        """A sentinel from `_to_delete`, and the read whose result the delete will supersede."""
        self._writes = 0
        self._pins_left = KEYS_MAX // 2
        self._pin_interval_s = plan.seconds / (KEYS_MAX // 4)
        self._next_pin_s = 0.0
        self._woken = threading.Event()
        self._written_before_fault = threading.Event()

    def run(self, execute: Execute) -> None:
        """Write sentinels until the stop event is set and `wake` is called."""
        due_s = time.monotonic() + self._interval_s / 2
        while True:
            # A fault can bring one turn forward, but never adds a turn, so the rate holds.
            self._stop.wait(max(0.0, due_s - self._interval_s - time.monotonic()))
            precedes_fault = self._woken.wait(max(0.0, due_s - time.monotonic()))
            if precedes_fault:
                self._woken.clear()
            if self._stop.is_set():
                return
            due_s = max(due_s, time.monotonic()) + self._interval_s
            self._take_turn(execute, precedes_fault=precedes_fault)
            if precedes_fault:
                self._written_before_fault.set()

    def wake(self) -> None:
        """End the writer's wait for its next turn."""
        self._woken.set()

    def write_before_fault(self) -> None:
        """Have the writer write a sentinel now, and wait briefly for the outcome."""
        self._written_before_fault.clear()
        self.wake()
        self._written_before_fault.wait(FAULT_DELAY_MAX_S)

    def _take_turn(self, execute: Execute, *, precedes_fault: bool) -> None:
        if precedes_fault and self._free:
            self._write(execute, precedes_fault=True)
        elif self._next_delete is not None:
            sentinel, reading = self._next_delete
            self._next_delete = None
            self._delete(execute, sentinel, reading)
        elif len(self._to_delete) > 1:
            # The newest one waits, because losing both a write and its delete leaves no trace.
            self._prepare_delete(execute, self._to_delete.popleft())
        elif len(self._free) > 1:  # The last free key is reserved for the next fault.
            self._write(execute, precedes_fault=False)
        elif self._unverified:
            self._verify(execute, self._unverified.popleft())

    def _write(self, execute: Execute, *, precedes_fault: bool) -> None:
        key = self._free.popleft()
        session = ClientSession(next(self._processes))
        step = self._workload.write_step(session)
        sentinel = _Sentinel(key, step.value, execute(session, key, step) is LineType.OK)
        self._writes += 1
        should_delete = "delete" in self._workload.mix and self._writes % 2 == 1
        if should_delete and sentinel.is_acknowledged and not precedes_fault:
            self._to_delete.append(sentinel)
        elif self._pins_left and (precedes_fault or time.monotonic() >= self._next_pin_s):
            self._pins_left -= 1
            self._next_pin_s = time.monotonic() + self._pin_interval_s
        elif isinstance(self._workload, RegisterWorkload):
            self._unverified.append(sentinel)
        else:
            self._free.append(key)  # Adding to a collection or a counter overwrites nothing.

    def _prepare_delete(self, execute: Execute, sentinel: _Sentinel) -> None:
        reading = self._read(execute, sentinel.key)
        if reading is None or sentinel.is_missing_from(reading):
            self._unverified.append(sentinel)
        else:
            self._next_delete = sentinel, reading

    def _delete(self, execute: Execute, sentinel: _Sentinel, reading: ReadResult) -> None:
        session = ClientSession(next(self._processes))
        outcome = execute(session, sentinel.key, WorkloadStep("delete", over=reading))
        if outcome is not LineType.FAIL:
            sentinel = _Sentinel(sentinel.key, None, outcome is LineType.OK)
        self._unverified.append(sentinel)

    def _verify(self, execute: Execute, sentinel: _Sentinel) -> None:
        reading = self._read(execute, sentinel.key)
        if reading is None or sentinel.is_missing_from(reading):
            self._unverified.append(sentinel)
        else:
            self._free.append(sentinel.key)

    def _read(self, execute: Execute, key: str) -> ReadResult | None:
        """Read a key of a `RegisterWorkload`. Return None if the read fails."""
        session = ClientSession(next(self._processes))
        execute(session, key, WorkloadStep("read"))
        reading: ReadResult | None = session.memory.get(key)
        return reading
