"""Failures that the search reports as notes, because the test did not ask to be checked for them.

A test that does not pass `faults` need not survive an outage, although its error handling must not
crash. A test that does not pass `pause_s_max` may assume that a key with a TTL has not expired (see
`expiries`).
"""

from __future__ import annotations

import dis
import json
import traceback
from collections.abc import Sequence

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.faults.expiries import WAIT_S_MAX
from kvctl.extensions.simulate.faults.kinds import Kind
from kvctl.extensions.simulate.faults.schedule import Schedule
from kvctl.extensions.simulate.runs.run import Actor, Run
from kvctl.extensions.simulate.timeline.locations import is_application, is_user_code

_MESSAGE_CHARS_MAX = 200
_RAISE = dis.opmap["RAISE_VARARGS"]


def has_outage(schedule: Schedule) -> bool:
    return any(fault.kind is Kind.OUTAGE for fault in schedule.faults)


def has_crashed(run: Run) -> bool:
    """Return whether a function raised an error that does not simply report an outage."""
    failure = run.failure
    if failure is None or failure.actor.process.number == 0:  # Number 0 is the test itself.
        return False
    return _is_crash(failure.error, failure.actor)


def _is_crash(error: BaseException, actor: Actor) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return any(_is_crash(member, actor) for member in error.exceptions)
    # `pytest.fail` and `sys.exit` are deliberate too. Their errors do not derive from `Exception`.
    if isinstance(error, AssertionError | SimulationError) or not isinstance(error, Exception):
        return False
    return not (_is_own_error(error) or find_connection_error(error, actor) is not None)


def _is_own_error(error: BaseException) -> bool:
    """Return whether the user's code raised its own kind of error, as when it stops retrying."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    return (
        bool(frames)
        and is_user_code(frames[-1])
        and is_application(type(error).__module__)
        and _is_from_raise_statement(error)
    )


def find_connection_error(error: BaseException, actor: Actor) -> BaseException | None:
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


def describe(run: Run, title: str, *, unlisted: Sequence[Kind], has_expiry: bool) -> str:
    """Return the note for a failure.

    If the failure needs an outage, `unlisted` has the default kinds of fault, which the test must
    list in order to fail. Otherwise, it is empty. `has_expiry` says whether a key must expire.
    """
    assert run.failure is not None
    causes, options = [], []
    if unlisted:
        causes.append("Redis is unreachable")
        options.append(f"faults={json.dumps(unlisted)}")
    if has_expiry:
        causes.append("a key expires that the test seems to rely on")
        options.append(f"pause_s_max={WAIT_S_MAX}")
    first_line = traceback.format_exception_only(run.failure.error)[0].splitlines()[0]
    summary = first_line[:_MESSAGE_CHARS_MAX]
    if run.failure.location:
        summary = f"{run.failure.location}: {summary}"
    return (
        f"  {title} fails if {' and '.join(causes)}; by default, that is only a note:\n"
        f"    {summary}\n"
        f'  To replay it, add to @kvctl.simulate: replay="{run.schedule}"\n'
        f"  To make it fail the test, add: {', '.join(options)}"
    )
