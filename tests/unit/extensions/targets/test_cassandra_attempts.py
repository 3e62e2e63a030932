"""Tests for the coordinators that a Cassandra request tries, and the outcome that it reports."""

import time
from concurrent.futures import Future
from typing import Any
from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra import (
    ConsistencyLevel,
    InvalidRequest,
    OperationTimedOut,
    Unavailable,
    WriteFailure,
    WriteTimeout,
    WriteType,
)
from cassandra.connection import ConnectionShutdown
from cassandra.protocol import OverloadedErrorMessage

from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.targets.base import ReadResult, StoreRequest
from kvctl.extensions.targets.cassandra.attempts import Kind, Request
from kvctl.extensions.targets.cassandra.failures import AUTH_OUTAGE_HINT, GRANT_HINT, TIMESTAMP_HINT
from kvctl.extensions.targets.cassandra.store import CassandraStore, HostClock
from kvctl_node.errors import IndeterminateError, InvalidRequestError, UnavailableError
from tests.support.cassandra_session import DENIED, PERMISSIONS_UNCHECKED, FakeSession

NO_QUORUM = Unavailable("", ConsistencyLevel.QUORUM, 2, 1)
NO_SERIAL = Unavailable("", ConsistencyLevel.SERIAL, 2, 1)
NO_LOCAL_SERIAL = Unavailable("", ConsistencyLevel.LOCAL_SERIAL, 2, 1)
TIMEOUT = WriteTimeout("", write_type=WriteType.SIMPLE)
FAILED = WriteFailure("", write_type=WriteType.SIMPLE)
SILENCE = OperationTimedOut()
LOST = ConnectionShutdown("closed")
OVERLOADED = OverloadedErrorMessage(0, "", {})
INVALID = InvalidRequest("too large")


@pytest.fixture
def session() -> FakeSession:
    return FakeSession("abc")


def send(session: FakeSession, kind: Kind, **options: Any) -> Future[Any]:
    return Request(session, Mock(), kind, unreachable=ClusterUnreachableError, **options).send()


def error_of(outcome: Future[Any]) -> type[object]:
    return type(outcome.exception(timeout=0))


@pytest.mark.parametrize("kind", Kind)
def test_the_last_coordinator_can_still_serve_a_request(session: FakeSession, kind: Kind) -> None:
    outcome = send(session, kind)
    session.attempts[0].finish(NO_SERIAL if kind is Kind.TRANSACTION else NO_QUORUM)
    session.attempts[1].finish(PERMISSIONS_UNCHECKED)
    session.attempts[-1].finish(["row"])
    assert outcome.result(timeout=0).current_rows == ["row"]
    assert session.coordinators == "abc"


@pytest.mark.parametrize(
    ("kind", "errors", "expected"),
    [
        (Kind.WRITE, [NO_QUORUM, NO_QUORUM, NO_QUORUM], UnavailableError),
        (Kind.WRITE, [NO_QUORUM, OVERLOADED, NO_QUORUM], UnavailableError),
        (Kind.WRITE, [TIMEOUT, NO_QUORUM, NO_QUORUM], IndeterminateError),
        (Kind.WRITE, [NO_QUORUM, LOST, NO_QUORUM], IndeterminateError),
        (Kind.WRITE, [TIMEOUT, TIMEOUT], IndeterminateError),
        (Kind.WRITE, [NO_QUORUM, SILENCE], IndeterminateError),
        (Kind.WRITE, [FAILED], IndeterminateError),
        (Kind.WRITE, [NO_QUORUM, INVALID], InvalidRequestError),
        (Kind.WRITE, [LOST, INVALID], IndeterminateError),
        (Kind.WRITE, [DENIED], UnavailableError),
        (Kind.WRITE, [LOST, PERMISSIONS_UNCHECKED, DENIED], IndeterminateError),
        (Kind.TRANSACTION, [PERMISSIONS_UNCHECKED] * 3, UnavailableError),
        (Kind.TRANSACTION, [NO_SERIAL, NO_LOCAL_SERIAL, NO_SERIAL], UnavailableError),
        (Kind.TRANSACTION, [NO_QUORUM], IndeterminateError),
        (Kind.TRANSACTION, [NO_SERIAL, NO_QUORUM], IndeterminateError),
        (Kind.TRANSACTION, [OVERLOADED], IndeterminateError),
        (Kind.TRANSACTION, [TIMEOUT], IndeterminateError),
        (Kind.TRANSACTION, [LOST], IndeterminateError),
        (Kind.READ, [LOST, LOST, LOST], UnavailableError),
        (Kind.PAGE, [LOST], UnavailableError),
        (Kind.TRACED_READ, [TIMEOUT], UnavailableError),
    ],
)
def test_the_attempts_decide_when_a_request_stops_and_how_it_fails(
    session: FakeSession, kind: Kind, errors: list[Exception], expected: type[Exception]
) -> None:
    outcome = send(session, kind)
    for index, error in enumerate(errors):
        session.attempts[index].finish(error)
    assert len(session.attempts) == len(errors)
    assert error_of(outcome) is expected


@pytest.mark.parametrize(
    ("response", "expected"),
    [((), type(None)), (NO_QUORUM, UnavailableError), (SILENCE, IndeterminateError)],
)
def test_rejected_speculative_executions_leave_the_outcome_to_the_first_attempt(
    session: FakeSession, response: Any, expected: type[object]
) -> None:
    outcome = send(session, Kind.WRITE)
    session.run_timers()
    session.attempts[1].finish(NO_QUORUM)
    session.attempts[2].finish(NO_QUORUM)
    assert not outcome.done()
    session.attempts[0].finish(response)
    assert error_of(outcome) is expected


@pytest.mark.parametrize(
    ("kind", "coordinators"),
    [(Kind.READ, "abc"), (Kind.WRITE, "abc"), (Kind.TRANSACTION, "a"), (Kind.PAGE, "a")],
)
def test_only_reads_and_plain_writes_are_executed_speculatively(
    kind: Kind, coordinators: str
) -> None:
    session = FakeSession("abcde")
    send(session, kind)
    for _ in session.hosts:
        session.run_timers()
    assert session.coordinators == coordinators


def test_a_short_timeout_leaves_time_for_both_speculative_executions(session: FakeSession) -> None:
    send(session, Kind.READ, timeout_s=0.9)
    assert session.timers[0].end - time.time() <= 0.3


def test_all_attempts_share_one_timeout(
    session: FakeSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = Mock(monotonic=Mock(return_value=0.0))
    monkeypatch.setattr("kvctl.extensions.targets.cassandra.attempts.time", clock)
    outcome = send(session, Kind.WRITE, timeout_s=5.0)
    for now_s in (3.0, 5.0):
        clock.monotonic.return_value = now_s
        session.attempts[-1].finish(NO_QUORUM)
    assert [attempt.timeout_s for attempt in session.attempts] == [5.0, 2.0]
    assert error_of(outcome) is UnavailableError


def test_a_chosen_coordinator_is_the_only_one(session: FakeSession) -> None:
    outcome = send(session, Kind.WRITE, host=session.hosts["b"])
    session.run_timers()
    session.attempts[0].finish(NO_QUORUM)
    assert (session.coordinators, error_of(outcome)) == ("b", UnavailableError)


def test_a_request_waits_for_a_coordinator_that_is_still_connecting(session: FakeSession) -> None:
    session.hosts["a"].is_connected = session.hosts["c"].is_connected = False
    outcome = send(session, Kind.WRITE)
    session.attempts[0].finish(NO_QUORUM)
    session.run_timers()
    session.hosts["c"].is_connected = True
    session.run_timers()
    session.attempts[1].finish()
    assert (session.coordinators, error_of(outcome)) == ("bc", type(None))


def test_a_request_waits_while_every_send_buffer_is_full(session: FakeSession) -> None:
    for host in session.hosts.values():
        host.is_writable = False
    outcome = send(session, Kind.WRITE)
    session.hosts["b"].is_writable = True
    session.run_timers()
    session.attempts[0].finish()
    assert (session.coordinators, error_of(outcome)) == ("b", type(None))


def test_nodes_that_are_down_do_not_make_an_outcome_unknown(session: FakeSession) -> None:
    for name in "ac":
        session.hosts[name].is_up = session.hosts[name].is_connected = False
    outcome = send(session, Kind.TRANSACTION)
    session.attempts[0].finish(NO_SERIAL)
    assert error_of(outcome) is UnavailableError
    session.fail_to_reconnect("abc")
    assert error_of(send(session, Kind.WRITE)) is ClusterUnreachableError


@pytest.mark.parametrize("kind", Kind)
@pytest.mark.parametrize("chosen", [None, "b"])
def test_requests_wait_for_a_connection_that_closed_while_it_was_idle(
    session: FakeSession, kind: Kind, chosen: str | None
) -> None:
    for host in session.hosts.values():
        host.is_stale = True
    outcomes = [send(session, kind, host=session.hosts.get(chosen)) for _ in range(2)]
    session.run_timers()
    session.hosts["b"].is_up = session.hosts["b"].is_connected = True
    for _ in range(2):
        session.run_timers()
    for attempt in session.attempts:
        attempt.finish()
    assert (session.coordinators, *map(error_of, outcomes)) == ("bb", type(None), type(None))


@pytest.mark.parametrize("ends_with", ["refusal", "timeout"])
def test_the_wait_for_a_closed_connection_ends_in_a_definite_failure(
    session: FakeSession, monkeypatch: pytest.MonkeyPatch, ends_with: str
) -> None:
    clock = Mock(monotonic=Mock(return_value=0.0))
    monkeypatch.setattr("kvctl.extensions.targets.cassandra.attempts.time", clock)
    for host in session.hosts.values():
        host.is_stale = True
    outcome = send(session, Kind.TRANSACTION, timeout_s=5.0)
    session.fail_to_reconnect("ab")
    session.run_timers()
    assert not outcome.done()
    if ends_with == "refusal":
        session.fail_to_reconnect("c")
    else:
        clock.monotonic.return_value = 5.0
    session.run_timers()
    assert (session.coordinators, error_of(outcome)) == ("", ClusterUnreachableError)


def test_a_canceled_request_makes_no_further_attempt(session: FakeSession) -> None:
    send(session, Kind.WRITE).cancel()
    session.run_timers()
    session.attempts[0].finish(NO_QUORUM)
    assert session.coordinators == "a"


def test_a_request_with_several_responses_completes_once(session: FakeSession) -> None:
    on_done = Mock()
    CassandraStore(session, Mock(), {}, HostClock()).submit(StoreRequest("k", b"v"), on_done)
    session.run_timers()
    session.run_timers()
    for attempt, response in zip(session.attempts, ((), (), SILENCE), strict=True):
        attempt.finish(response)
    on_done.assert_called_once_with(ReadResult(()))


@pytest.mark.parametrize(
    ("errors", "hint"),
    [
        ([PERMISSIONS_UNCHECKED, DENIED], GRANT_HINT),
        ([PERMISSIONS_UNCHECKED] * 3, AUTH_OUTAGE_HINT),
        ([InvalidRequest('message="Guardrail user_timestamps violated"')], TIMESTAMP_HINT),
    ],
    ids=["denial", "outage", "guardrail"],
)
def test_the_hint_fits_the_cause(session: FakeSession, errors: list[Exception], hint: str) -> None:
    outcome = send(session, Kind.WRITE)
    for error in errors:
        session.attempts[-1].finish(error)
    assert outcome.exception(timeout=0).hint == hint


def test_a_data_center_that_is_down_is_named(session: FakeSession) -> None:
    session.hosts["c"].datacenter = "west"
    session.fail_to_reconnect("ab")
    session.hosts["c"].is_up = session.hosts["c"].is_connected = False
    with pytest.raises(ClusterUnreachableError, match="'datacenter1'"):
        send(session, Kind.READ).result(timeout=0)
