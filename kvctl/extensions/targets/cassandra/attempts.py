"""Retries and speculative executions of a request, and the outcome that follows from them.

A request is a series of attempts within one timeout. Each attempt goes to a different coordinator,
in the order of the routing policy, which offers only the client's data center. A request for a
given `host` has only that coordinator.

    The attempt ended with         READ, WRITE     TRANSACTION     PAGE, TRACED_READ
    -----------------------------  --------------  --------------  -----------------
    not sent (no connection)       next *          next *          next
    cannot check permissions       next *          next *          next
    Unavailable, (LOCAL_)SERIAL    -               next *          -
    Unavailable, any other level   next *          stop            next
    overloaded, bootstrapping      next *          stop            stop
    invalid, unauthorized          stop *          stop *          stop
    connection lost, server error  next            stop            stop
    read or write timeout          next, once      stop            stop
    anything else                  stop            stop            stop
    no response for 0.5 s          next, twice     wait            wait

The first attempt that succeeds is the result. A request fails only once no attempt is in flight.
A failed write is `UnavailableError` or `InvalidRequestError` only if every attempt ended in a way
that is marked *, which proves that it had no effect. Otherwise, it is `IndeterminateError`.

* A coordinator raises `Unavailable` from its own failure detector, before it sends a plain write to
  any replica. Another coordinator, on the other side of a partition, may still have a quorum.
* A coordinator checks permissions before it executes a statement. If it is cut off from the
  replicas of `system_auth`, it responds with `Unauthorized`, although another would accept.
* All attempts of a plain write carry the same timestamp, so a duplicate is harmless.
* A transaction checks the serial level before each Paxos round, and starts another round only if no
  replica accepted its proposal. It checks the commit level, and can report overload, after a
  majority has accepted (`StorageProxy.doPaxos` and `commitPaxos`). Another attempt could then
  report a failed condition for a write that was applied.
* A page that overwhelms one server must not be sent unchanged to the others, so `paging` retries
  it. A trace must describe the only read that reached the replicas.

Each attempt is a separate driver request for one host, because the driver's own retries cannot
follow these rules. They keep only the last error of each host, and fail a request when the hosts
run out, even if a speculative execution is still in flight. They also skip a host whose connection
is still opening, as all but one may be in a new session, or whose send buffer is full. Here, a
request tries such a host last, and waits for it.

The driver notices that an idle connection has closed only when it tries to send on it, and then
reconnects in the background. If no attempt could be sent for that reason, the request waits until a
coordinator has reconnected, or until the driver has failed to reconnect to each of them.
"""

import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from enum import Enum, auto
from threading import RLock
from typing import Any, NamedTuple

from cassandra import ConsistencyLevel, InvalidRequest, Timeout, Unauthorized, Unavailable
from cassandra.cluster import NoHostAvailable, ResultSet, Session
from cassandra.connection import ConnectionException
from cassandra.policies import FallthroughRetryPolicy
from cassandra.pool import Host
from cassandra.protocol import IsBootstrappingErrorMessage, OverloadedErrorMessage, ServerError
from cassandra.query import BoundStatement

from kvctl.extensions.targets.cassandra.failures import (
    describe_error,
    is_auth_outage,
    translate_error,
)
from kvctl.extensions.targets.cassandra.routing import describe_no_coordinator
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError

SPECULATION_DELAY_S = 0.5
"""Time without a response after which a read or plain write is also sent to the next node."""
SPECULATIVE_EXECUTIONS = 2
_CONNECTION_POLL_S = 0.01
_NO_DRIVER_RETRIES = FallthroughRetryPolicy()
_SERIAL_LEVELS = (ConsistencyLevel.SERIAL, ConsistencyLevel.LOCAL_SERIAL)


class Kind(Enum):
    """The kind of a request, which selects its column in the table above."""

    READ = auto()
    WRITE = auto()
    TRANSACTION = auto()
    PAGE = auto()
    TRACED_READ = auto()


_REPEATABLE = (Kind.READ, Kind.WRITE)


class Failure(NamedTuple):
    """The end of an attempt that did not succeed."""

    error: Exception
    was_sent: bool


def was_turned_away(kind: Kind, failure: Failure) -> bool:
    """Return whether an attempt had no effect, for a reason that may not apply to other nodes."""
    error = failure.error
    if not failure.was_sent or is_auth_outage(error):
        return True
    if isinstance(error, Unavailable):
        return kind is not Kind.TRANSACTION or error.consistency in _SERIAL_LEVELS
    is_busy = isinstance(error, OverloadedErrorMessage | IsBootstrappingErrorMessage)
    return is_busy and kind in _REPEATABLE


def had_no_effect(kind: Kind, failure: Failure) -> bool:
    """Return whether an attempt is certain not to have changed any replica."""
    is_refused = isinstance(failure.error, InvalidRequest | Unauthorized)
    return is_refused or was_turned_away(kind, failure)


def may_try_next(kind: Kind, failures: Sequence[Failure]) -> bool:
    """Return whether the last of a request's failures permits an attempt on another node."""
    error = failures[-1].error
    if was_turned_away(kind, failures[-1]):
        return True
    if kind not in _REPEATABLE:
        return False
    if isinstance(error, Timeout):
        return sum(isinstance(failure.error, Timeout) for failure in failures) == 1
    # `NoHostAvailable` means that the connection was lost while the driver prepared the statement.
    return isinstance(error, ConnectionException | ServerError | NoHostAvailable)


def final_error(kind: Kind, failures: Sequence[Failure]) -> StoreError:
    """Return the error of a request that was sent but failed. Its cause is a driver error."""
    uncertain = [failure for failure in failures if not had_no_effect(kind, failure)]
    candidates = uncertain if uncertain and kind is not Kind.READ else failures
    cause = max(candidates, key=_relevance).error
    error: StoreError
    if uncertain and kind is Kind.WRITE:
        error = IndeterminateError(describe_error(cause))
    elif uncertain and kind is Kind.TRANSACTION:
        error = IndeterminateError(
            f"{describe_error(cause)}; the conditional write may or may not take effect",
            hint="repeat the write, which settles it; a failed condition then shows the current "
            "value",
        )
    else:
        error = translate_error(cause, None, writes=False)
    error.__cause__ = cause
    return error


def _relevance(failure: Failure) -> tuple[bool, ...]:
    """Rank a failure. A coordinator's report explains more than a missing response does."""
    error, is_outage = failure.error, is_auth_outage(failure.error)
    reports = (InvalidRequest, Unauthorized, Timeout, Unavailable)
    ranks = (isinstance(error, report) and not is_outage for report in reports)
    return (*ranks, is_outage, failure.was_sent)


def _found_no_connection(failure: Failure) -> bool:
    """Return whether an attempt was not sent because its host had no open connection."""
    if failure.was_sent or not isinstance(failure.error, NoHostAvailable):
        return False
    return all(isinstance(error, ConnectionException) for error in failure.error.errors.values())


def _is_writable(pool: Any) -> bool:
    """Return False while the driver would reject a request, and leak its stream ID in doing so.

    The driver has no public accessor for this.
    """
    return all(getattr(each, "_socket_writable", True) for each in pool.get_connections())


class Request:
    """The attempts to execute one statement.

    After `send`, the driver's event loop thread drives the request through callbacks and a timer.
    """

    def __init__(
        self,
        session: Session,
        statement: BoundStatement,
        kind: Kind,
        *,
        timeout_s: float | None = None,
        host: Host | None = None,
        first: Host | None = None,
        paging_state: bytes | None = None,
        unreachable: Callable[[str], StoreError] = UnavailableError,
    ) -> None:
        """Create a request, by default with the session's timeout.

        `host` is the only coordinator to use, whereas `first` is only tried before the others.
        `unreachable` creates the error, from a message, if no attempt can be sent.
        """
        profile = session.cluster.profile_manager.default
        timeout_s = timeout_s or profile.request_timeout
        statement.retry_policy = _NO_DRIVER_RETRIES
        self._session = session
        self._statement = statement
        self._kind = kind
        self._chosen_host = host
        self._paging_state = paging_state
        self._unreachable = unreachable
        self._deadline = time.monotonic() + timeout_s
        self._speculation_delay_s = min(
            SPECULATION_DELAY_S, timeout_s / (SPECULATIVE_EXECUTIONS + 1)
        )
        self._speculations_left = SPECULATIVE_EXECUTIONS if kind in _REPEATABLE else 0
        hosts = [host] if host else profile.load_balancing_policy.make_query_plan(None, statement)
        self._untried: list[Host] = sorted(hosts, key=lambda other: other is not first)
        self._in_flight: set[Any] = set()
        self._failures: list[Failure] = []
        self._timer: Any = None
        self._lock = RLock()  # The driver runs the callback of a finished attempt at once.
        self._outcome: Future[ResultSet] = Future()

    def send(self) -> Future[ResultSet]:
        """Start the request, and return a future for its rows or its `StoreError`.

        Canceling the future prevents further attempts.
        """
        with self._lock:
            self._advance()
        return self._outcome

    def _advance(self) -> None:
        """Start another attempt, or else fail the request if there is nothing to wait for."""
        if self._outcome.done():
            return
        remaining_s = self._deadline - time.monotonic()
        can_send = remaining_s > 0 and not self._session.is_shutdown
        if can_send and self._untried:
            if (host := self._take_host()) is None:
                self._set_timer(_CONNECTION_POLL_S, self._advance)
            else:
                self._attempt(host, remaining_s)
        elif can_send and (hosts := self._reconnecting_hosts()):
            self._untried = [host for host in hosts if host.is_up is not False]
            self._set_timer(_CONNECTION_POLL_S, self._advance)
        elif not self._in_flight and self._claim_outcome():
            self._outcome.set_exception(self._error())

    def _reconnecting_hosts(self) -> list[Host]:
        """Return the coordinators that are worth waiting for, if no attempt has been sent."""
        if self._in_flight or not all(map(_found_no_connection, self._failures)):
            return []
        cluster = self._session.cluster
        dc = cluster.profile_manager.default.load_balancing_policy.local_dc
        return [
            host
            for host in cluster.metadata.all_hosts()  # A query plan omits those marked down.
            if (host == self._chosen_host if self._chosen_host else host.datacenter == dc)
            and host.endpoint not in cluster.connect_errors
        ]

    def _error(self) -> StoreError:
        if any(failure.was_sent for failure in self._failures):
            return final_error(self._kind, self._failures)
        cause = self._failures[0].error if self._failures else None
        if cause is not None and self._chosen_host is not None:
            error = self._unreachable(describe_error(cause))
        else:
            error = self._unreachable(describe_no_coordinator(self._session))
        error.__cause__ = cause
        return error

    def _take_host(self) -> Host | None:
        """Remove and return the next coordinator, or None if none can take a request yet."""
        pools = {pool.host: pool for pool in tuple(self._session.get_pools())}
        for host in self._untried:
            if host.is_up is False or (host in pools and _is_writable(pools[host])):
                self._untried.remove(host)
                return host
        return None

    def _attempt(self, host: Host, timeout_s: float) -> None:
        attempt = self._session.execute_async(
            self._statement,
            host=host,
            timeout=timeout_s,
            trace=self._kind is Kind.TRACED_READ,
            paging_state=self._paging_state,
        )
        self._in_flight.add(attempt)
        if self._speculations_left and self._untried:
            self._set_timer(self._speculation_delay_s, self._speculate)
        else:
            self._cancel_timer()
        attempt.add_callbacks(
            self._on_success, self._on_failure, callback_args=(attempt,), errback_args=(attempt,)
        )

    def _speculate(self) -> None:
        self._speculations_left -= 1
        self._advance()

    def _on_success(self, _rows: object, attempt: Any) -> None:
        with self._lock:
            if self._claim_outcome():
                self._outcome.set_result(attempt.result())

    def _on_failure(self, error: Exception, attempt: Any) -> None:
        with self._lock:
            if attempt not in self._in_flight:  # The driver can report a second error.
                return
            self._in_flight.remove(attempt)
            self._failures.append(Failure(error, was_sent=bool(attempt.attempted_hosts)))
            if not may_try_next(self._kind, self._failures):
                self._untried.clear()
            self._advance()

    def _claim_outcome(self) -> bool:
        """Stop the request. Return False if it already has an outcome, or was canceled."""
        self._cancel_timer()
        return not self._outcome.done() and self._outcome.set_running_or_notify_cancel()

    def _set_timer(self, delay_s: float, action: Callable[[], None]) -> None:
        """Replace the timer. One that was replaced never runs its action, even if it was due."""

        def run_if_current() -> None:
            with self._lock:
                if self._timer is timer:
                    self._timer = None
                    action()

        self._cancel_timer()
        timer = self._session.cluster.connection_class.create_timer(delay_s, run_if_current)
        self._timer = timer

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
