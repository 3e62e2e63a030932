"""The loop that runs a test, and the errors for a test that does not finish.

The calling thread only runs the clock, so it can report a task that never gives control back.
"""

import linecache
import math
import random
from collections.abc import Callable

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.runs.run import Run
from kvctl.extensions.simulate.timeline.events import TEST
from kvctl.extensions.simulate.timeline.locations import format_line, locate
from kvctl.extensions.simulated_cluster.tasks import TaskStalled

__tracebackhide__ = True

SKIP_S_MAX = 1e9
SKIP_COST_S = 0.01
"""How much each skip over idle time counts toward the default timeout.

It is not zero, so that a test with an endless series of timers still ends.
"""


def execute(run: Run, test: Callable[[], object]) -> None:
    """Run `test` until it ends or the run fails. Raises `SimulationError` if a task stalls."""
    random.seed(run.schedule.seed)
    task = run.spawn(TEST, test).task

    def has_ended() -> bool:
        return task.done or run.failure is not None

    try:
        with run.scheduler:
            while not has_ended():
                if run.clock.time_s >= run.deadline_s:
                    _fail_unfinished(run, f"{run.timeout_s:g} simulated seconds")
                else:
                    _advance(run, has_ended)
    except TaskStalled as stall:
        raise _stall_error(stall, run.limits.stall_s) from None


def _advance(run: Run, has_ended: Callable[[], bool]) -> None:
    """Run the clock for a while. Unless a cluster is busy, skip to the next action."""
    cluster, clock = run.cluster, run.clock
    if cluster and not cluster.is_idle:
        clock.run_until(lambda: cluster.is_idle or has_ended(), 1.0)
        return
    skip_s = clock.next_s - clock.time_s
    if skip_s == math.inf:
        if not run.await_real_threads():
            _fail_unfinished(run, None)
        return
    if run.limits.timeout_s is None and skip_s < SKIP_S_MAX:
        run.deadline_s += skip_s
    clock.run_until(has_ended, min(skip_s, run.deadline_s - clock.time_s) + SKIP_COST_S)


def _fail_unfinished(run: Run, limit: str | None) -> None:
    """Fail the run, and record where each thread is waiting.

    `limit` describes the timeout that the run has exceeded, or is None for a deadlock.
    """
    unfinished = [actor for actor in run.actors if not actor.task.done]
    in_functions = [actor for actor in unfinished if actor.process.number]
    waiting = in_functions or unfinished
    for actor in waiting:
        actor.location = locate(actor.task.stack()) or actor.location
        run.record(actor.task.name, "is waiting", actor.location)
    # The error names the last main thread that is waiting.
    actor = next(actor for actor in reversed(waiting) if actor.task is actor.process.tasks[0])
    if limit:
        error = actor.unfinished_error(limit, "timeout_s")
    else:
        place = f" at {actor.location}" if actor.location else ""
        error = SimulationError(
            f"deadlock: {actor.task.name} did not finish, because it waits forever{place}",
            hint="the timeline shows where each function and thread is waiting",
        )
    run.fail(actor, error, actor.location)


def _stall_error(stall: TaskStalled, stall_s: float) -> SimulationError:
    """Quote the line at which a task is stuck, which names the lock that it waits for."""
    frame, line = stall.stack[0] if stall.stack else (None, 0)
    path = frame.f_code.co_filename if frame else ""
    place = locate(stall.stack) or format_line(path, line)
    return SimulationError(
        f"{stall.name} blocked outside the simulator at {place}: it made no request "
        f"and did not sleep for {stall_s:g} real seconds\n"
        f"  {format_line(path, line)}: {linecache.getline(path, line).strip()}",
        hint="if that line waits for a lock or a queue, create it or its owner inside the test, "
        "and replace a stored factory with `lambda: threading.Lock()`; do not wait with a socket "
        "or a busy loop; if the code is only slow, increase `stall_s`",
    )
