"""The driver session, which all stores of a target share.

Opening a session takes longer than a thousand requests, and one session supports any number of
concurrent requests.

Requests for records follow the retry rules in `attempts`. The retry policy here is for the other
statements, such as schema changes.
"""

import logging
import time
from collections.abc import Sequence
from typing import Any

from cassandra import UnresolvableContactPoints
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, Session
from cassandra.policies import ConstantReconnectionPolicy, RetryPolicy
from cassandra.query import tuple_factory

from kvctl.extensions.targets.cassandra.auth import (
    given_credentials,
    is_local_cluster,
    load_credentials,
    load_tls_context,
)
from kvctl.extensions.targets.cassandra.connect_errors import connection_error
from kvctl.extensions.targets.cassandra.direct_endpoints import (
    DirectEndPoint,
    DirectEndPointFactory,
)
from kvctl.extensions.targets.cassandra.driver_cluster import DriverCluster
from kvctl.extensions.targets.cassandra.failures import (
    DRIVER_ERRORS,
    describe_error,
    is_auth_outage,
    translate_error,
)
from kvctl.extensions.targets.cassandra.routing import routing_policy
from kvctl.extensions.targets.target import RequestOptions
from kvctl.text.store_url import StoreUrl, split_server
from kvctl_node.errors import IndeterminateError, InvalidRequestError, UnavailableError

CONNECT_TIMEOUT_S = 10.0
REQUEST_TIMEOUT_S = 10.0
"""A timeout longer than the servers' own, so that they can report the outcome of a write."""
SCHEMA_TIMEOUT_S = 60.0
RECONNECT_S = 1.0
_POOL_POLL_S = 0.01

logging.getLogger("cassandra").addHandler(logging.NullHandler())  # Failures surface as exceptions.


def open_session(
    url: StoreUrl,
    options: RequestOptions,
    *,
    all_dcs: bool = False,
    connect_timeout_s: float = CONNECT_TIMEOUT_S,
) -> Session:
    """Connect and return a session. To close the session, shut down its `cluster`.

    With `all_dcs`, the session also connects to the nodes of other data centers.

    Raise `UnavailableError` if connecting fails, or `InvalidRequestError` for an unknown data
    center.
    """
    options = options._replace(dc=options.dc or url.parameter("dc"))
    cluster = _build_cluster(url, options, all_dcs, connect_timeout_s)
    try:
        session = cluster.connect()
        if all_dcs:  # Connecting succeeds even if no node is in the local data center.
            _check_dc(cluster, options.dc)
            _wait_for_local_pool(session, connect_timeout_s)
    except (*DRIVER_ERRORS, OSError) as error:
        cluster.shutdown()
        _check_dc(cluster, options.dc)
        if not cluster.connect_errors:
            raise UnavailableError(describe_error(error)) from error
        raise connection_error(
            cluster.connect_errors,
            uses_tls=cluster.ssl_context is not None,
            is_managed=url.is_managed,
        ) from error
    except BaseException:
        cluster.shutdown()
        raise
    return session


def _check_dc(cluster: Cluster, dc: str | None) -> None:
    """Raise `InvalidRequestError` if the driver has discovered nodes, but none in `dc`."""
    dcs = {host.datacenter for host in cluster.metadata.all_hosts()} - {None}
    if dc and dcs and dc not in dcs:
        raise InvalidRequestError(
            f"unknown data center {dc!r}", hint=f"choose one of: {', '.join(sorted(dcs))}"
        )


def _wait_for_local_pool(session: Session, timeout_s: float) -> None:
    """Wait until a node that requests are routed to is connected, unless all of them are down.

    The driver returns a session as soon as any node is connected, even one in another data center.
    """
    policy = session.cluster.profile_manager.default.load_balancing_policy
    deadline = time.monotonic() + timeout_s
    while time.monotonic() < deadline:
        hosts = {host for host in policy.make_query_plan() if host.is_up is not False}
        if not hosts or not hosts.isdisjoint(session.get_pool_state()):
            return
        time.sleep(_POOL_POLL_S)


def _build_cluster(
    url: StoreUrl, options: RequestOptions, all_dcs: bool, connect_timeout_s: float
) -> DriverCluster:
    """Return a configured driver `Cluster` that is not connected yet."""
    is_local = is_local_cluster(url)
    credentials = given_credentials(url) if is_local else load_credentials(url)
    addresses = [split_server(server) for server in url.servers]
    direct = url.direct_host
    profile = ExecutionProfile(
        load_balancing_policy=routing_policy(options.dc or "", all_dcs=all_dcs),
        retry_policy=NextHostRetryPolicy(),
        request_timeout=options.timeout_s or REQUEST_TIMEOUT_S,
        row_factory=tuple_factory,
    )
    try:
        return DriverCluster(
            [DirectEndPoint(*address, direct) for address in addresses] if direct else addresses,
            endpoint_factory=DirectEndPointFactory(direct, addresses[0][1]) if direct else None,
            port=addresses[0][1],
            auth_provider=PlainTextAuthProvider(*credentials) if credentials else None,
            ssl_context=None if is_local else load_tls_context(url),
            connect_timeout=connect_timeout_s,
            control_connection_timeout=connect_timeout_s,
            reconnection_policy=ConstantReconnectionPolicy(RECONNECT_S, max_attempts=None),
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        )
    except UnresolvableContactPoints as error:
        hosts = ", ".join(host for host, _ in addresses)
        raise UnavailableError(f"cannot resolve {hosts}") from error


def apply_schema(session: Session, statements: Sequence[str]) -> None:
    """Execute schema changes and wait for schema agreement. Raise `StoreError` on failure."""
    for statement in statements:
        future = _execute_schema_change(session, statement)
        if not future.is_schema_agreed:
            raise IndeterminateError(
                f"the schema change has not reached all servers yet: {statement}",
                hint="try again in a minute",
            )


def _execute_schema_change(session: Session, statement: str) -> Any:
    """Return the finished future, skipping the coordinators that cannot check permissions."""
    retries = 0
    while True:
        future = session.execute_async(statement, timeout=SCHEMA_TIMEOUT_S)
        try:
            wait_for_result(future, writes=True)
        except UnavailableError as error:
            retries += 1  # The driver sends each statement to the next node in turn.
            if not is_auth_outage(error.__cause__) or retries >= len(session.get_pool_state()):
                raise
        else:
            return future


def wait_for_result(future: Any, *, writes: bool) -> Any:
    """Return the result of a driver future, translating a failure into a `StoreError`."""
    try:
        return future.result()
    except DRIVER_ERRORS as error:
        raise translate_error(error, future, writes=writes) from error


class NextHostRetryPolicy(RetryPolicy):  # type: ignore[misc]  # the driver has no types
    """A policy that retries a failed request on the next host.

    A timeout is retried once. A connection error is retried until every host has been tried.
    """

    def on_read_timeout(self, *_: Any, retry_num: int, **kwargs: Any) -> Any:
        return (self.RETHROW if retry_num else self.RETRY_NEXT_HOST), None

    def on_write_timeout(self, *_: Any, retry_num: int, **kwargs: Any) -> Any:
        return (self.RETHROW if retry_num else self.RETRY_NEXT_HOST), None

    def on_unavailable(self, *_: Any, **kwargs: Any) -> Any:
        return self.RETHROW, None

    def on_request_error(self, *_: Any, **kwargs: Any) -> Any:
        return self.RETRY_NEXT_HOST, None
