"""The exception that reports a failed run, and the timeline and hints that are attached to it."""

import dis
import re

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.faults.schedule import format_time
from kvctl.extensions.simulate.runs.run import Actor, Failure, Run
from kvctl.extensions.simulate.timeline.events import render
from kvctl.extensions.simulate.timeline.locations import is_application, is_redis_client
from kvctl.extensions.simulated_cluster.hosts import WALL_START_MS
from kvctl.text.plural import pluralize

_SQLITE_BUSY = "database is locked"
_SQLITE_HINT = (
    "hint: SQLite waits for a lock in real time, while no other function can run and commit; make "
    "no request and do not sleep inside a transaction, or connect with `timeout=0` and retry after "
    "`time.sleep`"
)
_WAIT_HINT = (
    "hint: WAIT cannot protect a write in its own transaction, or one that was lost before the "
    "client reconnected; send the write and WAIT together in a `pipeline(transaction=False)`"
)
_WAIT_COMMAND = re.compile(r"(^|; )WAIT [1-9]")
_RAISE = dis.opmap["RAISE_VARARGS"]


def report(run: Run, title: str, *, in_full: bool) -> BaseException:
    """Return a run's exception, with the timeline as a note."""
    assert run.failure is not None
    error, count = run.failure.error, len(run.schedule.faults)
    is_usual_start = run.schedule.start_ms == WALL_START_MS
    start = "" if is_usual_start else f", starting at {format_time(run.started_ms)}"
    lines = [
        f"{title} failed with {pluralize(count, 'fault') if count else 'no faults'}{start}:",
        *render(run.events, in_full=in_full),
        f'To replay it in full, add to @kvctl.simulate: replay="{run.schedule}"',
    ]
    if type(error).__name__ == "OperationalError" and _SQLITE_BUSY in str(error):
        error.add_note(_SQLITE_HINT)
    error.add_note("\n".join(lines[:-1] if in_full else lines))
    if hint := _wrapped_error_hint(run.failure):
        error.add_note(hint)
    if _has_waited_for_lost_write(run):
        error.add_note(_WAIT_HINT)
    trace = error.__traceback__
    while trace and not is_application(trace.tb_frame.f_globals.get("__name__", "")):
        trace = trace.tb_next
    return error.with_traceback(trace or error.__traceback__)


def _has_waited_for_lost_write(run: Run) -> bool:
    """Return whether a thread's WAIT was executed although a failover lost its latest write."""
    is_latest_lost: dict[str, bool] = {}
    for event in run.events:
        if event.written:
            is_latest_lost[event.actor] = event.is_lost
        is_executed = event.keys is not None
        if is_executed and is_latest_lost.get(event.actor) and _WAIT_COMMAND.search(event.text):
            return True
    return False


def _wrapped_error_hint(failure: Failure) -> str:
    """Return how to accept an exception that wraps a connection error, or "" for any other."""
    error, actor = failure.error, failure.actor
    while isinstance(error, BaseExceptionGroup):
        error = next(member for member in error.exceptions if not actor.tolerates(member))
    if isinstance(error, AssertionError | SimulationError) or not isinstance(error, Exception):
        return ""
    if (wrapped := _find_connection_error(error, actor)) is None:
        return ""
    module, name = type(wrapped).__module__, type(error).__name__
    if is_redis_client(module):
        accepted = f"{module.partition('.')[0]}.ConnectionError"
    else:
        accepted = "kvctl.IndeterminateError"  # Unlike the others, it promises nothing.
    return (
        f"hint: {name} wraps {type(wrapped).__name__}, which would not have failed the test; "
        f"if {name} is expected too, convert it in {actor.task.name}:\n"
        f"    except {name} as error:\n"
        f"        raise {accepted}(str(error)) from error"
    )


def _find_connection_error(error: BaseException, actor: Actor) -> BaseException | None:
    """Return an error that `actor` tolerates, and that `error` is, was caused by, or contains."""
    pending = [error]
    seen = set()
    while pending:
        error = pending.pop()
        if actor.tolerates(error):
            return error
        if id(error) not in seen:
            seen.add(id(error))
            # Python sets `__context__` on any error in an `except` block, even an accidental one
            # such as a `TypeError`. Follow it only if the error comes from a `raise` statement.
            context = error.__context__ if _is_from_raise_statement(error) else None
            linked = error.__cause__, context, *error.args, *vars(error).values()
            pending += [other for other in linked if isinstance(other, BaseException)]
    return None


def _is_from_raise_statement(error: BaseException) -> bool:
    trace = error.__traceback__
    while trace and trace.tb_next:
        trace = trace.tb_next
    return trace is None or trace.tb_frame.f_code.co_code[trace.tb_lasti] == _RAISE
