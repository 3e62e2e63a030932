"""The removal of faults from a failed run.

Removing a fault also removes the retries that it caused, so the later steps of its thread get other
numbers. The remaining faults are therefore tried at their old step numbers, and then at their old
logical requests (see `step_log`).
"""

from collections.abc import Callable, Iterator, Sequence

from kvctl.extensions.check.shrink import minimize
from kvctl.extensions.simulate.faults.kinds import CRASH_AFTER_REQUEST_S, Action, Fault, Kind, Step
from kvctl.extensions.simulate.faults.schedule import Schedule
from kvctl.extensions.simulate.faults.step_log import LogicalRequest
from kvctl.extensions.simulate.runs.run import Run

__tracebackhide__ = True

Execute = Callable[[Schedule], Run]
_Target = tuple[Fault, LogicalRequest | None]
"""A fault and the request that it should strike. One that precedes a function has no request."""


def _symptom(run: Run) -> object:
    """Return a value that is equal for runs that fail in the same way."""
    return run.failure and (type(run.failure.error), run.failure.location)


def shrink(run: Run, execute: Execute) -> Run:
    """Return a run that fails in the same way, with no unnecessary fault, delay or lost write."""
    smallest = run

    def still_fails(faults: Sequence[Fault]) -> bool:
        nonlocal smallest
        for candidate in _reruns(run, faults, execute):
            if _symptom(candidate) == _symptom(run):
                smallest = candidate
                return True
        return False

    minimize(run.schedule.faults, still_fails)
    if smallest is not run:
        return shrink(smallest, execute)
    for schedule in run.schedule.simplifications():
        simpler = execute(schedule)
        if _symptom(simpler) == _symptom(run):
            return shrink(simpler, execute)
    return run


def _reruns(run: Run, faults: Sequence[Fault], execute: Execute) -> Iterator[Run]:
    """Repeat a run with only some of its faults. Yield a run for each way to place them."""
    by_number = execute(run.schedule.with_faults(faults))
    yield by_number
    targets = [(fault, run.step_log.request_at(fault.position)) for fault in faults]
    if any(by_number.step_log.request_at(fault.position) != request for fault, request in targets):
        yield execute(_RetargetedSchedule(run.schedule, targets))
    for index, fault in enumerate(faults):
        step = run.step_log.steps.get(fault.position)
        if fault.kind is Kind.APP_CRASH and step and step.failed_before:
            # The crash struck a retry or a backoff, which may now be gone. It is then equivalent to
            # a crash before or after the request that failed, depending on whether that arrived.
            for seconds in 0, CRASH_AFTER_REQUEST_S:
                moved = list(targets)
                moved[index] = fault._replace(seconds=seconds), step.failed_before
                yield execute(_RetargetedSchedule(run.schedule, moved))


class _RetargetedSchedule(Schedule):
    """A schedule that finds the step numbers of its faults as the run proceeds."""

    def __init__(self, original: Schedule, targets: Sequence[_Target]) -> None:
        super().__init__(original.seed, (), original.start_ms, original.late_start)
        self._pending = list(targets)

    @property
    def may_fail_over(self) -> bool:
        return any(fault.kind is Kind.REDIS_FAILOVER for fault, _ in self._pending)

    def fault_at(self, step: Step) -> Fault | None:
        for fault, request in self._pending:
            if step.action is Action.START:
                is_target = fault.position == step.position
            else:
                is_target = request == step.request
            if is_target and fault.kind in step.weights:
                self._pending.remove((fault, request))
                self.faults.append(fault._replace(position=step.position))
                return self.faults[-1]
        return None
