"""The driver's session with the servers, which all stores of a target share, and its failures.

Opening one takes longer than a thousand requests, and it carries as many as are wanted.

A request is repeated on another server if it got no answer. A write has its time from the client,
so the second copy of it changes nothing. `Unavailable` comes before anything is stored. A time-out
may come after it: those of plain writes have the kind SIMPLE, and other kinds belong to batches,
counters and transactions, which are not used here
(https://github.com/apache/cassandra/blob/trunk/doc/native_protocol_v5.spec, section 8).
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Any

from cassandra import (
    AuthenticationFailed,
    DriverException,
    InvalidRequest,
    OperationTimedOut,
    Timeout,
    Unauthorized,
    Unavailable,
    UnresolvableContactPoints,
)
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import (
    EXEC_PROFILE_DEFAULT,
    Cluster,
    ExecutionProfile,
    NoHostAvailable,
    Session,
)
from cassandra.policies import (
    ConstantReconnectionPolicy,
    DCAwareRoundRobinPolicy,
    RetryPolicy,
    TokenAwarePolicy,
)
from cassandra.protocol import IsBootstrappingErrorMessage, OverloadedErrorMessage
from cassandra.query import tuple_factory

from kvctl.experiments.check.targets.cassandra.login import login, tls
from kvctl.experiments.check.targets.store_url import StoreUrl
from kvctl.experiments.check.targets.target import Asked
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError

CONNECT_TIMEOUT_S = 10.0
REQUEST_TIMEOUT_S = 10.0
"""Longer than the servers' own limits, so that they can say what became of a write."""
SCHEMA_TIMEOUT_S = 60.0
RECONNECT_S = 1.0

logging.getLogger("cassandra").addHandler(logging.NullHandler())  # what matters is an error here


def connected(url: StoreUrl, asked: Asked) -> Session:
    """A session; its `cluster` is closed with it. Raises `UnavailableError`."""
    cluster = _cluster(url, asked)
    try:
        return cluster.connect()
    except (NoHostAvailable, DriverException, OSError) as error:
        cluster.shutdown()
        centers = {host.datacenter for host in cluster.metadata.all_hosts()} - {None}
        if asked.dc and centers and asked.dc not in centers:
            there = ", ".join(sorted(centers))
            raise InvalidRequestError(
                f"unknown data center {asked.dc!r}", hint=f"choose one of: {there}"
            ) from error
        raise unreachable(error) from error


def _cluster(url: StoreUrl, asked: Asked) -> Cluster:
    """The servers as the driver knows them before it connects."""
    known = login(url)
    places = [server.rpartition(":") for server in url.servers]
    profile = ExecutionProfile(
        load_balancing_policy=any_replica(asked.dc or ""),
        retry_policy=OnAnotherServer(),
        request_timeout=asked.timeout_s or REQUEST_TIMEOUT_S,
        row_factory=tuple_factory,
    )
    try:
        return Cluster(
            [(host, int(port)) for host, _, port in places],
            port=int(places[0][2]),
            auth_provider=PlainTextAuthProvider(*known) if known else None,
            ssl_context=tls(),
            connect_timeout=CONNECT_TIMEOUT_S,
            control_connection_timeout=CONNECT_TIMEOUT_S,
            reconnection_policy=ConstantReconnectionPolicy(RECONNECT_S, max_attempts=None),
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        )
    except UnresolvableContactPoints as error:
        hosts = ", ".join(host for host, _, _ in places)
        raise UnavailableError(f"cannot resolve {hosts}") from error


def any_replica(dc: str) -> TokenAwarePolicy:
    """Sends each request to any of the key's replicas in a data center; "": that of the server.

    By itself the driver always takes the first one. Then nobody notices what the others miss, and
    all wait for one server that has stopped.
    """
    return TokenAwarePolicy(DCAwareRoundRobinPolicy(dc), shuffle_replicas=True)


def carry_out(session: Session, statements: Sequence[str]) -> None:
    """Change the schema, and wait until all servers know it. Raises `StoreError`."""
    for statement in statements:
        future: Any = session.execute_async(statement, timeout=SCHEMA_TIMEOUT_S)
        answer_of(future, writes=True)
        if not future.is_schema_agreed:
            raise IndeterminateError(
                f"the schema change has not reached all servers yet: {statement}",
                hint="try again in a minute",
            )


def answer_of(future: Any, *, writes: bool) -> Any:
    """Raises `StoreError`."""
    try:
        return future.result()
    except (NoHostAvailable, DriverException) as error:
        raise failure_of(error, future, writes=writes) from error


# ------------------------------------------------------------------ failures


LOGIN_HINT = "see `kvctl help cassandra` for how to set the username and password"
_NOTHING_DONE = (OverloadedErrorMessage, IsBootstrappingErrorMessage)


class OnAnotherServer(RetryPolicy):  # type: ignore[misc]  # the driver has no types
    """Repeats a request once after a time-out, and on every server after a lost connection."""

    def on_read_timeout(self, *_: Any, retry_num: int, **more: Any) -> Any:
        return (self.RETHROW if retry_num else self.RETRY_NEXT_HOST), None

    def on_write_timeout(self, *_: Any, retry_num: int, **more: Any) -> Any:
        return (self.RETHROW if retry_num else self.RETRY_NEXT_HOST), None

    def on_unavailable(self, *_: Any, **more: Any) -> Any:
        return self.RETHROW, None

    def on_request_error(self, *_: Any, **more: Any) -> Any:
        return self.RETRY_NEXT_HOST, None


def failure_of(error: Exception, future: Any, *, writes: bool) -> StoreError:
    """The error of a request. `future`: the driver's, which knows whom the request was sent to."""
    if isinstance(error, InvalidRequest):
        return InvalidRequestError(_told(error))
    if isinstance(error, Unauthorized):
        return UnavailableError(_told(error), hint=LOGIN_HINT)
    if not writes or not future.attempted_hosts:
        return UnavailableError(_told(error))
    if isinstance(error, Unavailable) and len(future.attempted_hosts) == 1:
        return UnavailableError(_told(error))
    if isinstance(error, NoHostAvailable):
        answers = [error.errors.get(host) for host in future.attempted_hosts]
        if all(isinstance(answer, _NOTHING_DONE) for answer in answers):
            return UnavailableError(_told(error))
    return IndeterminateError(_told(error))


def unreachable(error: Any) -> UnavailableError:
    """The error if no session could be opened."""
    reasons = list((getattr(error, "errors", None) and error.errors.values()) or [error])
    refused = any(isinstance(reason, AuthenticationFailed) for reason in reasons)
    return UnavailableError(_told(error), hint=LOGIN_HINT if refused else "")


def _told(error: Any) -> str:
    """What went wrong, as a sentence. The driver's own words are for programmers."""
    if isinstance(error, Unavailable):
        return (
            f"not enough replicas are up ({error.required_replicas} required, "
            f"{error.alive_replicas} alive)"
        )
    if isinstance(error, Timeout):
        return (
            f"timed out waiting for replicas ({error.required_responses} required, "
            f"{error.received_responses} responded)"
        )
    if isinstance(error, OperationTimedOut):
        return "timed out waiting for a server to respond"
    if isinstance(error, NoHostAvailable):
        if not error.errors:
            return "no server is reachable"
        server, reason = next(iter(error.errors.items()))
        return f"{getattr(server, 'endpoint', server)} is unavailable: {_told(reason)}"
    said = str(getattr(error, "summary_msg", "") or error)
    _, quoted, message = said.partition('message="')
    return (message.removesuffix('"') if quoted else said).rstrip(".")
