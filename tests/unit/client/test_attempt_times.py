"""Tests of a request's timestamps, which decide whether a node may still apply an attempt."""

from types import SimpleNamespace
from typing import Any

import pytest

from kvctl.client.attempts import NO_ATTEMPTS, Attempt, AttemptOutcome
from kvctl.client.outcome import Abandoned, NoResponse, request_error
from kvctl.client.request import (
    ATTEMPT_MIN_S,
    GRACE_SHARE,
    Pending,
    PendingGet,
    PendingIncrement,
    PendingPut,
    plan_attempt,
)
from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import FailureKind, IndeterminateError, UnavailableError
from kvctl_node.protocol.client_messages import (
    ClientDescribe,
    ClientExpiringPut,
    ClientGet,
    Failed,
    PutKind,
)

AHEAD_S = 1000
"""The wall clock minus the monotonic clock. Each request starts at 10 s, with a timeout of 8 s."""
STARTED_MS, DEADLINE_MS = 1_010_000, 1_018_000
TTL_MS = 60_000
UNANSWERED = NO_ATTEMPTS.add(Attempt("n1", AttemptOutcome.TIMED_OUT))


def pending_of(kind: type[Pending], request: Any, **fields: Any) -> Pending:
    driver = SimpleNamespace(monotonic=lambda: 12.0)
    return kind(driver, request, b"k", 10.0, 18.0, 14.0, clock_ahead_s=AHEAD_S, **fields)


def put(kind: type[Pending] = PendingPut, **fields: Any) -> Pending:
    request = ClientExpiringPut(
        id=1,
        key=b"k",
        value=b"v",
        kind=PutKind.OVERWRITE,
        deadline_ms=DEADLINE_MS,
        client=1,
        sequence=1,
        started_ms=STARTED_MS,
        expires_ms=STARTED_MS + TTL_MS,
        w=3,
    )
    return pending_of(kind, request, ttl_ms=TTL_MS, **fields)


def get(**fields: Any) -> Pending:
    return pending_of(PendingGet, ClientGet(1, b"k", DEADLINE_MS, r=3), **fields)


def shifts_ms(pending: Pending) -> tuple[int, int, int]:
    """Return how far a put's start, deadline and expiry have moved."""
    request = pending.request
    expiry_shift = request.expires_ms - STARTED_MS - TTL_MS
    return request.started_ms - STARTED_MS, request.deadline_ms - DEADLINE_MS, expiry_shift


def clock(step_s: float = 0) -> Any:
    return SimpleNamespace(ahead_s=AHEAD_S + step_s)


def test_a_write_ends_on_the_node_before_the_client_retries_it() -> None:
    assert plan_attempt(8, writes=True, skew_s=1) == (4, 3)
    assert plan_attempt(8, writes=False, skew_s=1) == (4, 8 / (1 + GRACE_SHARE))
    assert plan_attempt(2, writes=True, skew_s=1) == (2, 2 / (1 + GRACE_SHARE))
    assert plan_attempt(2 * ATTEMPT_MIN_S, writes=True, skew_s=0) == (ATTEMPT_MIN_S, ATTEMPT_MIN_S)

    pending = put()
    pending.begin_attempt(12, clock(), skew_s=1)
    assert (pending.attempt_ends, pending.request.deadline_ms) == (15, 1_014_000)
    assert pending.has_time_for_retry
    pending.begin_last_attempt(15, clock())
    assert pending.request.deadline_ms == pytest.approx(1_015_000 + 3000 / (1 + GRACE_SHARE), abs=1)
    assert (pending.attempt_ends, pending.has_time_for_retry) == (18, False)


def test_time_in_a_queue_moves_every_timestamp() -> None:
    write, read = put(), get()
    for pending in (write, read):
        pending.restart_clock()
        assert (pending.started_at, pending.attempt_ends, pending.deadline) == (12, 16, 20)
    assert shifts_ms(write) == (2000, 2000, 2000)
    assert read.request.deadline_ms == DEADLINE_MS + 2000


def test_a_deadline_is_extended_once_and_never_past_the_maximum_age_of_a_write() -> None:
    write, read = put(), get()
    for pending in (write, read, write, read):
        pending.extend_once(3, age_max_ms=9000)
        assert (pending.started_at, pending.attempt_ends, pending.deadline) == (10, 17, 21)
    assert shifts_ms(write) == (0, 1000, 0)
    assert read.request.deadline_ms == DEADLINE_MS + 3000


@pytest.mark.parametrize(
    ("is_retry", "step_s", "shifts"),
    [
        (False, 5, (5000, 5000, 5000)),
        (False, -5, (-5000, -5000, -5000)),
        (True, 5, (0, 5000, 0)),
        (True, -5, (0, -5000, 0)),
        (True, 100, (0, TTL_MS - 8000, 0)),
    ],
)
def test_a_retry_keeps_its_age_and_expiry_when_the_clock_steps(
    is_retry: bool, step_s: int, shifts: tuple[int, int, int]
) -> None:
    pending = put()
    if is_retry:
        pending.node = "n1"
        pending.abandon_attempt(AttemptOutcome.TIMED_OUT)
    for _ in range(2):
        pending.follow_clock(clock(step_s))
        assert shifts_ms(pending) == shifts


def test_a_retry_without_a_ttl_starts_earlier_when_the_clock_steps_back() -> None:
    pending = put()
    pending.node, pending.ttl_ms = "n1", None
    pending.abandon_attempt(AttemptOutcome.TIMED_OUT)
    pending.follow_clock(clock(-5))
    assert shifts_ms(pending) == (-5000, -5000, 0)


def test_a_request_is_valid_from_its_start_minus_the_skew_until_its_deadline() -> None:
    times_ms = (STARTED_MS - 501, STARTED_MS - 500, DEADLINE_MS - 1, DEADLINE_MS)
    for pending, validity in (
        (put(), [False, True, True, False]),
        (get(), [True, True, True, False]),
        (pending_of(Pending, ClientDescribe(1)), [True] * 4),
    ):
        assert [pending.is_valid_at(now_ms, skew_ms=500) for now_ms in times_ms] == validity


def test_a_named_quorum_is_lowered_to_fit_and_restored_for_the_next_node() -> None:
    for pending, field in ((put(quorum_name="all"), "w"), (get(quorum_name="all"), "r")):
        assert [pending.lower_quorum(n) for n in (3, 2, 1)] == [False, True, True]
        assert getattr(pending.request, field) == 1
        pending.restore_quorum()
        assert (getattr(pending.request, field), pending.quorum_before) == (3, 0)
    assert not put().lower_quorum(2)


def test_abandoned_attempts_are_numbered_and_remember_their_nodes() -> None:
    pending = put()
    for node in ("n1", "n2"):
        pending.node = node
        pending.abandon_attempt(AttemptOutcome.TIMED_OUT)
    assert (pending.attempts.unanswered, pending.request.attempt) == (["n1", "n2"], 2)


def test_only_a_write_that_may_have_arrived_is_indeterminate() -> None:
    rejection = Failed(id=1, kind=FailureKind.UNAVAILABLE, message="because", hint="advice")
    for error, expected in (
        (request_error(put(), NoResponse(True, "because")), IndeterminateError),
        (request_error(put(attempts=UNANSWERED), NoResponse(False, "because")), IndeterminateError),
        (request_error(put(), NoResponse(False, "because")), ClusterUnreachableError),
        (request_error(put(via="n1"), NoResponse(False, "because")), ClusterUnreachableError),
        (request_error(put(refusal=rejection), NoResponse(False, "")), UnavailableError),
        (request_error(get(), NoResponse(True, "because")), UnavailableError),
        (request_error(put(), Abandoned("because")), IndeterminateError),
        (request_error(get(), Abandoned("because")), UnavailableError),
        (request_error(put(), rejection), UnavailableError),
        (request_error(put(attempts=UNANSWERED), rejection), IndeterminateError),
        (request_error(get(attempts=UNANSWERED), rejection), UnavailableError),
    ):
        assert type(error) is expected
        assert "because" in error.message and error.hint


def test_an_increment_never_gets_the_advice_for_a_write_that_is_safe_to_repeat() -> None:
    def hint(pending: Pending, from_node: str) -> str:
        failed = Failed(id=1, kind=FailureKind.INDETERMINATE, message="", hint=from_node)
        return request_error(pending, failed).hint

    assert hint(put(), "retry") == "retry"
    assert hint(put(PendingIncrement), "retry") not in ("retry", "", hint(put(), ""))
    assert hint(put(), "")
