"""Detection of a search that passes without having tested anything."""

from __future__ import annotations

import warnings
from collections.abc import Sequence

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.runs.run import Run
from kvctl.text.plural import pluralize

__tracebackhide__ = True

_THREAD_HINT = (
    "start that thread or event loop inside the function that you pass to `sim.run`, or call its "
    "job directly, as in `sim.run(job)`; to search only for races, pass `faults=[]`"
)
_NO_REQUESTS = "the functions of `sim.run` sent none to the simulator"
_FAKE_HINT = (
    "check that no fixture or setting replaces the client with fakeredis, a mock or an in-memory "
    "backend; if the functions need no requests, pass `faults=[]`"
)


class Evidence:
    """What the runs of one search have exercised."""

    def __init__(self) -> None:
        self.has_requests = False
        self._has_function_requests = False
        self._outside_thread = ""
        self._fault_exempt_requests: int | None = None
        """Those of the first run without faults."""
        self._returned: set[str] = set()
        self._errors: dict[str, BaseException] = {}
        """The errors of functions in runs without faults."""

    def record_requests(self, run: Run) -> None:
        """Record which threads of a run have sent requests."""
        self.has_requests |= run.has_requests
        self._has_function_requests |= run.has_function_requests
        self._outside_thread = self._outside_thread or run.outside_thread

    def record_outcomes(self, run: Run) -> None:
        """Record which functions of a run that passed have returned or raised an error."""
        if self._fault_exempt_requests is None and not run.schedule.faults:
            self._fault_exempt_requests = run.fault_exempt_requests
        for actor in run.actors[1:]:
            task = actor.task
            is_main_thread = actor.number == actor.process.number
            if not is_main_thread or task.crashed:
                continue
            if task.error is None:
                self._returned.add(task.name)
            elif not run.schedule.faults:
                self._errors[task.name] = task.error

    def check(self, runs: int, *, has_redis: bool) -> None:
        """Raise `SimulationError` if the search checked nothing, and warn about a function."""
        returned, errors = self._returned, self._errors
        if not returned:
            raise SimulationError(
                f"no function completed in {pluralize(runs, 'run')}",
                hint="pass the code under test to `sim.run`, and check that it can succeed",
            ) from next(iter(errors.values()), None)
        if has_redis and not self.has_requests:
            raise SimulationError(
                "the test sent no Redis command, so it checked nothing",
                hint="check that the test settings do not replace Redis with an in-memory backend",
            )
        for name in sorted(errors.keys() - returned):
            message = f"{name} never returned; even without faults, it raised {errors[name]!r}"
            warnings.warn(message, RuntimeWarning, stacklevel=1)

    def check_faults(self, busy_threads: Sequence[str]) -> str:
        """Warn if no function sent a request, as when a fake or another thread did its work.

        `busy_threads` names the threads from before the test that have not finished such work.

        A test without any request may be meant to check only threads and timers, and must still
        pass with `-W error`. Return a note for such a test instead of warning, and otherwise "".
        """
        if self._has_function_requests:
            return ""
        if self._outside_thread or busy_threads:
            thread = self._outside_thread or f"the thread {busy_threads[0]!r} from before the test"
            message = (
                "no fault struck the code under test, because the functions of `sim.run` sent no "
                f"request, and left their work to {thread}\nhint: {_THREAD_HINT}"
            )
        elif self.has_requests:
            message = f"no fault struck a request, because {_NO_REQUESTS}\nhint: {_FAKE_HINT}"
        else:
            return f"  No fault struck a request, because {_NO_REQUESTS}.\n  hint: {_FAKE_HINT}"
        warnings.warn(message, RuntimeWarning, stacklevel=1)
        return ""

    def describe_fault_exempt_requests(self) -> str:
        """Return the end of the coverage line, or "" if faults could strike every request."""
        if not self._fault_exempt_requests:
            return ""
        requests = pluralize(self._fault_exempt_requests, "request")
        return f"; no fault could strike {requests} that the test's own threads sent"
