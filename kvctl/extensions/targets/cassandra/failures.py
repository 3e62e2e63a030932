"""The meaning of the driver's errors, and their translation into `StoreError`.

`Unavailable` means that nothing was stored, whereas a write that timed out may have been applied
(https://github.com/apache/cassandra/blob/trunk/doc/native_protocol_v5.spec, section 8).
"""

from typing import Any

from cassandra import (
    AuthenticationFailed,
    DriverException,
    InvalidRequest,
    OperationTimedOut,
    Timeout,
    Unauthorized,
    Unavailable,
)
from cassandra.cluster import NoHostAvailable
from cassandra.connection import ConnectionException
from cassandra.protocol import ErrorMessage, IsBootstrappingErrorMessage, OverloadedErrorMessage

from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError

DRIVER_ERRORS = (NoHostAvailable, DriverException, ErrorMessage, ConnectionException)
"""The exceptions of a failed request, which have no common base class."""
GRANT_HINT = "GRANT the permission to this role (see `kvctl help cassandra permissions`)"
AUTH_OUTAGE_HINT = (
    "the node cannot read the system_auth keyspace; try again once it can reach more replicas"
)
TIMESTAMP_HINT = (
    "set `user_timestamps_enabled: true` in cassandra.yaml; kvctl timestamps each plain write, so "
    "that a retry cannot overwrite a later write"
)
_NOT_APPLIED = (OverloadedErrorMessage, IsBootstrappingErrorMessage)


def is_auth_outage(error: BaseException | None) -> bool:
    """Return whether a node failed to look up a role or its permissions, and so executed nothing.

    Cassandra reports this with the error code of a real denial, so only the message differs.
    """
    is_denial = isinstance(error, Unauthorized | AuthenticationFailed)
    return is_denial and 'message="Unable to perform auth' in str(error)


def translate_error(error: Exception, future: Any, *, writes: bool) -> StoreError:
    """Translate a driver error. For a write, `future` shows which nodes received the request."""
    if isinstance(error, InvalidRequest):
        hint = TIMESTAMP_HINT if "Guardrail user_timestamps" in str(error) else ""
        return InvalidRequestError(describe_error(error), hint=hint)
    if isinstance(error, Unauthorized) and not (writes and len(future.attempted_hosts) > 1):
        hint = AUTH_OUTAGE_HINT if is_auth_outage(error) else GRANT_HINT
        return UnavailableError(describe_error(error), hint=hint)
    if not writes or not future.attempted_hosts:
        return UnavailableError(describe_error(error))
    if isinstance(error, Unavailable) and len(future.attempted_hosts) == 1:
        return UnavailableError(describe_error(error))
    if isinstance(error, NoHostAvailable):
        host_errors = [error.errors.get(host) for host in future.attempted_hosts]
        if all(isinstance(host_error, _NOT_APPLIED) for host_error in host_errors):
            return UnavailableError(describe_error(error))
    return IndeterminateError(describe_error(error))


def describe_error(error: Any) -> str:
    """Return a user-facing message for a driver error, whose own text is meant for programmers."""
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
        if not error.errors or not isinstance(error.errors, dict):  # It can be a list of addresses.
            return "no server is reachable"
        # A coordinator's report explains more than another node's missing connection does.
        for reason in error.errors.values():
            if isinstance(reason, Timeout):
                return describe_error(reason)
        server, reason = next(iter(error.errors.items()))
        return f"{getattr(server, 'endpoint', server)} is unavailable: {describe_error(reason)}"
    text = str(error.summary_msg() if hasattr(error, "summary_msg") else error)
    _, quoted, message = text.partition('message="')
    message = message.partition('" info={')[0].removesuffix('"')
    if is_auth_outage(error):  # The message has a prefix for each layer of the server.
        subject = "permissions" if isinstance(error, Unauthorized) else "the login"
        return f"cannot check {subject}: {message.rpartition(': ')[2].rstrip('.')}"
    return (message if quoted else text).rstrip(".")
