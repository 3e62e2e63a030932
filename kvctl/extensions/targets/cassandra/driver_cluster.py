"""The driver's `Cluster`, adapted to outlast an outage of authentication and to tolerate a fork.

The driver has no public hooks for either, so this module relies on a few of its private names.
"""

import os
import sys
import time
from collections.abc import Callable
from functools import partial
from threading import RLock
from typing import Any, NamedTuple
from weakref import WeakSet

from cassandra import AuthenticationFailed
from cassandra.cluster import Cluster

from kvctl.extensions.targets.cassandra.connect_errors import (
    LoginUncheckedError,
    rejects_credentials,
)
from kvctl.extensions.targets.cassandra.failures import describe_error

LOGIN_BACKOFF_S = 0.5
LOGIN_BACKOFF_MAX_S = 4.0

_clusters: WeakSet[DriverCluster] = WeakSet()


class _Backoff(NamedTuple):
    """The pause after a login that a node could not check."""

    delay_s: float
    until_s: float
    reason: str


class DriverCluster(Cluster):  # type: ignore[misc]  # the driver has no types
    """A cluster that stops reconnecting to a node only if the node rejects its credentials.

    The driver gives up after any `AuthenticationFailed`. However, that is also the response of the
    first node to return from an outage, until it can reach a quorum of `system_auth`.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        self.connect_errors: dict[Any, Exception] = {}
        """The error for each endpoint whose last connection attempt failed."""
        self._backoffs: dict[Any, _Backoff] = {}
        super().__init__(*args, **options)
        # scylla-driver does not select the port, so it would assume that all nodes have the same.
        self.control_connection._SELECT_LOCAL = "SELECT * FROM system.local WHERE key='local'"
        _clusters.add(self)

    def connection_factory(self, endpoint: Any, *args: Any, **options: Any) -> Any:
        backoff = self._backoffs.get(endpoint)
        if backoff and time.monotonic() < backoff.until_s:
            raise LoginUncheckedError(backoff.reason)
        try:
            connection = self._log_in(endpoint, *args, **options)
        except Exception as error:
            self.connect_errors[endpoint] = error
            raise
        self.connect_errors.pop(endpoint, None)
        return connection

    def _log_in(self, endpoint: Any, *args: Any, **options: Any) -> Any:
        previous = self._backoffs.pop(endpoint, None)
        try:
            return super().connection_factory(endpoint, *args, **options)
        except AuthenticationFailed as error:
            if rejects_credentials(error):
                raise
            delay_s = min(
                2 * previous.delay_s if previous else LOGIN_BACKOFF_S, LOGIN_BACKOFF_MAX_S
            )
            reason = describe_error(error)
            self._backoffs[endpoint] = _Backoff(delay_s, time.monotonic() + delay_s, reason)
            raise LoginUncheckedError(reason) from error

    def _make_connection_factory(self, host: Any, *args: Any, **options: Any) -> Callable[[], Any]:
        """Return the function for reconnecting. The driver's own bypasses `connection_factory`."""
        return partial(self.connection_factory, host.endpoint, *args, **options)


def _abandon_after_fork() -> None:
    """Keep a forked child from shutting down its parent's sessions and event loop.

    The driver does so at exit, in finalizers and before it opens a new session. It would wait
    forever for any lock that one of the parent's threads held at the time of the fork.
    """
    for cluster in _clusters:
        for inherited in (cluster, *cluster.sessions):
            inherited._lock = RLock()
            inherited.is_shutdown = True
        reactor = sys.modules[cluster.connection_class.__module__]
        if loop := getattr(reactor, "_global_loop", None):
            loop._thread = None  # The driver does not clean up a loop that never ran.


os.register_at_fork(after_in_child=_abandon_after_fork)
