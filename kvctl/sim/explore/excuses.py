"""Failures that a test did not ask to be checked for, which become notes.

A test that lists no faults need not allow for an outage, although its error handling must not
crash. A test without `pause_s_max` may rely on a key that has a TTL (see `expiries`).
"""

from __future__ import annotations

import dis
import json
import traceback
from collections.abc import Sequence

from kvctl.errors import SimulationError
from kvctl.sim.explore.expiries import WAIT_S_MAX
from kvctl.sim.explore.faults import Kind
from kvctl.sim.explore.locations import is_application, is_user_code
from kvctl.sim.explore.run import Actor, Run
from kvctl.sim.explore.schedule import Schedule

_MESSAGE_CHARS_MAX = 200
_RAISE = dis.opmap["RAISE_VARARGS"]


def has_outage(schedule: Schedule) -> bool:
    return any(fault.kind is Kind.OUTAGE for fault in schedule.faults)


def has_crashed(run: Run) -> bool:
    """Return whether a function raised an error that does not simply report an outage."""
    failure = run.failure
    return bool(
        failure and failure.actor.process.number and _is_crash(failure.error, failure.actor)
    )


def _is_crash(error: BaseException, actor: Actor) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return any(_is_crash(member, actor) for member in error.exceptions)
    # `pytest.fail` and `sys.exit` raise no `Exception`.
    if isinstance(error, AssertionError | SimulationError) or not isinstance(error, Exception):
        return False
    return not (_is_own_error(error) or _wraps_connection_error(error, actor))


def _is_own_error(error: BaseException) -> bool:
    """Return whether the user's code raised its own kind of error, as when it stops retrying."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    return (
        bool(frames)
        and is_user_code(frames[-1])
        and is_application(type(error).__module__)
        and _is_from_raise_statement(error)
    )


def _wraps_connection_error(error: BaseException, actor: Actor) -> bool:
    pending, seen = [error], set()
    while pending:
        error = pending.pop()
        if actor.tolerates(error):
            return True
        if id(error) not in seen:
            seen.add(id(error))
            # An accident in an `except` block has the same context as a deliberate `raise`.
            context = error.__context__ if _is_from_raise_statement(error) else None
            linked = error.__cause__, context, *error.args, *vars(error).values()
            pending += [other for other in linked if isinstance(other, BaseException)]
    return False


def _is_from_raise_statement(error: BaseException) -> bool:
    trace = error.__traceback__
    while trace and trace.tb_next:
        trace = trace.tb_next
    return trace is None or trace.tb_frame.f_code.co_code[trace.tb_lasti] == _RAISE


def describe(run: Run, title: str, *, unlisted: Sequence[Kind], has_expiry: bool) -> str:
    """Return the note for a failure. `unlisted` has the default faults, if it needs an outage."""
    assert run.failure is not None
    causes, options = [], []
    if unlisted:
        causes.append("Redis is unreachable")
        options.append(f"faults={json.dumps(unlisted)}")
    if has_expiry:
        causes.append("a key expires that the test seems to rely on")
        options.append(f"pause_s_max={WAIT_S_MAX}")
    error, place = run.failure.error, run.failure.location
    text = traceback.format_exception_only(error)[0].splitlines()[0][:_MESSAGE_CHARS_MAX]
    return (
        f"  {title} fails if {' and '.join(causes)}; by default, that is only a note:\n"
        f"    {place}{': ' if place else ''}{text}\n"
        f'  To replay it, add to @kvctl.simulate: replay="{run.schedule}"\n'
        f"  To make it fail the test, add: {', '.join(options)}"
    )
