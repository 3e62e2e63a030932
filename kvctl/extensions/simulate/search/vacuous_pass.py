"""Detection of a search that passes without having tested anything."""

from collections import Counter
from collections.abc import Collection, Sequence

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.faults.kinds import Kind
from kvctl.extensions.simulate.runs.run import Run
from kvctl.text.plural import pluralize

__tracebackhide__ = True

_THREAD_HINT = (
    "start that thread or event loop inside the function that you pass to `sim.run`, or call its "
    "job directly, as in `sim.run(job)`; to search only for races, pass `faults=[]`"
)
_FAKE_HINT = (
    "check that no fixture or setting replaces the client with fakeredis, a mock or an in-memory "
    'backend; if the functions need no requests, pass `faults=[]`, or list only "app-pause" and '
    '"app-crash" to strike their sleeps'
)
_PROCESS_FAULTS = {Kind.APP_PAUSE, Kind.APP_CRASH}
"""The faults that can strike a function that only sleeps."""

_Call = tuple[str, int]
"""A function's name, and how many functions of that name its run has started so far."""


class Evidence:
    """What the runs of one search have exercised."""

    def __init__(self) -> None:
        self.injected: set[Kind] = set()
        self._has_requests = self._has_function_requests = self._has_function_steps = False
        self._outside_thread = ""
        self._fault_exempt_requests: int | None = None
        """Those of the first run without faults."""
        self._returned: set[_Call] = set()
        self._errors: dict[_Call, BaseException] = {}
        """The errors of functions in runs without faults."""

    def record_steps(self, run: Run) -> None:
        """Record a run's faults, and which of its threads have taken steps."""
        self.injected |= run.injected
        self._has_requests |= run.has_requests
        self._has_function_steps |= bool(run.step_log.steps)
        self._has_function_requests |= run.has_function_requests
        self._outside_thread = self._outside_thread or run.outside_thread

    def record_outcomes(self, run: Run) -> None:
        """Record which functions of a run that passed have returned or raised an error."""
        if self._fault_exempt_requests is None and not run.schedule.faults:
            self._fault_exempt_requests = run.fault_exempt_requests
        counts: Counter[str] = Counter()
        for task in (
            actor.task for actor in run.actors[1:] if actor.number == actor.process.number
        ):
            counts[task.name] += 1
            if task.crashed:
                continue
            if task.error is None:
                self._returned.add((task.name, counts[task.name]))
            elif not run.schedule.faults:
                self._errors[task.name, counts[task.name]] = task.error

    def check_outcomes(self, runs: int, *, has_redis: bool) -> None:
        """Raise `SimulationError` unless every function has returned in some run."""
        for call, error in self._errors.items():
            if call not in self._returned:
                raise SimulationError(
                    f"{call[0]} never returned; even without faults, it raised {error!r}",
                    hint="if that error is intended, catch it in the function and return",
                ) from error
        if not self._returned:
            raise SimulationError(
                f"no function completed in {pluralize(runs, 'run')}",
                hint="pass the code under test to `sim.run`, and check that it can succeed",
            )
        if has_redis and not self._has_requests:
            raise SimulationError(
                "the test sent no Redis command, so it checked nothing",
                hint="check that the test settings do not replace Redis with an in-memory backend",
            )

    def check_faults(self, kinds: Collection[Kind], busy_threads: Sequence[str]) -> None:
        """Raise `SimulationError` if `kinds` had nothing to strike, as when a fake does the work.

        `busy_threads` names the threads from before the test that have not finished a run's work.
        """
        if self._has_function_requests:
            return
        problem = "no fault could strike the code under test, because the functions of `sim.run`"
        if self._outside_thread or busy_threads:
            thread = self._outside_thread or f"the thread {busy_threads[0]!r} from before the test"
            message = f"{problem} sent no request, and left their work to {thread}"
            raise SimulationError(message, hint=_THREAD_HINT)
        if not (self._has_function_steps and _PROCESS_FAULTS.issuperset(kinds)):
            raise SimulationError(f"{problem} sent no request to the simulator", hint=_FAKE_HINT)

    def describe_fault_exempt_requests(self) -> str:
        """Return the end of the coverage line, or "" if faults could strike every request."""
        if not self._fault_exempt_requests:
            return ""
        requests = pluralize(self._fault_exempt_requests, "request")
        return f"; no fault could strike {requests} that the test's own threads sent"
