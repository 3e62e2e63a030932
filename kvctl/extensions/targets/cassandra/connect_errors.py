"""The reason that a connection cannot be opened: the login, TLS, or a node that is down."""

import re
import socket
import ssl
from collections.abc import Mapping
from typing import Any

from cassandra import AuthenticationFailed, DriverException
from cassandra.connection import ConnectionShutdown

from kvctl.extensions.targets.cassandra.failures import (
    AUTH_OUTAGE_HINT,
    describe_error,
    is_auth_outage,
)
from kvctl_node.errors import UnavailableError

LOGIN_HINT = "see `kvctl help cassandra-reference` for how to set the username and password"
TLS_HINT = (
    "check SSL_CERTFILE and the TLS settings in cqlshrc (see `kvctl help cassandra-reference`)"
)
ENABLE_TLS_HINT = (
    "set SSL_CERTFILE to the CA certificate, or enable TLS in cqlshrc "
    "(see `kvctl help cassandra-reference`)"
)
_TLS_PROBE_TIMEOUT_S = 2.0
_BAD_CREDENTIALS = "0100"
_CLOSED = (ssl.SSLError, BrokenPipeError, ConnectionResetError, ConnectionShutdown)
_ACCEPTED = (*_CLOSED, DriverException)
"""The errors of a TCP connection that the node accepted."""

ConnectErrors = Mapping[Any, Exception]
"""The error of the last connection attempt, by driver endpoint."""


class LoginUncheckedError(DriverException):  # type: ignore[misc]  # the driver has no types
    """A node neither accepted nor rejected the credentials."""


def rejects_credentials(error: AuthenticationFailed) -> bool:
    """Return whether a login failed because of the credentials, and not the node's condition."""
    code = re.search(r"\bcode=(\w+)", str(error))  # There is none if the client has no login.
    return code is None or (code[1] == _BAD_CREDENTIALS and not is_auth_outage(error))


def handshake_error(errors: ConnectErrors) -> UnavailableError | None:
    """Return the error for a node that is running but refused the login or TLS, if there is one."""
    for endpoint, error in errors.items():
        if isinstance(error, AuthenticationFailed):
            message = f"{endpoint} rejected the login: {describe_error(error)}"
            return UnavailableError(message, hint=LOGIN_HINT)
    for endpoint, error in errors.items():
        # The driver keeps only the text of an `SSLError`.
        if tls := re.search(r"\[SSL: \w+\] ([^(]+)", str(error)):
            message = f"the TLS handshake with {endpoint} failed: {tls[1].strip()}"
            return UnavailableError(message, hint=TLS_HINT)
        if isinstance(error, LoginUncheckedError):
            hint = AUTH_OUTAGE_HINT if is_auth_outage(error.__cause__) else ""
            return UnavailableError(f"{endpoint} is unavailable: {error}", hint=hint)
    return None


def connection_error(
    errors: ConnectErrors, *, uses_tls: bool, is_managed: bool = False
) -> UnavailableError:
    """Return the error that best explains why no session could be opened, from at least one.

    A dead contact point explains the least, because the others should have taken its place.
    `is_managed` means that the nodes are those of a local cluster, which never use TLS.
    """
    if refusal := handshake_error(errors):
        return refusal
    endpoint, error = max(errors.items(), key=lambda item: isinstance(item[1], _ACCEPTED))
    if uses_tls and isinstance(error, _CLOSED):
        # With TLS 1.3, the connection can close before the client reads the server's alert.
        message = f"{endpoint} closed the TLS connection; it may require a client certificate"
        return UnavailableError(message, hint=TLS_HINT)
    may_need_tls = not (uses_tls or is_managed)
    if may_need_tls and isinstance(error, _ACCEPTED) and _speaks_tls(endpoint.resolve()):
        return UnavailableError(f"{endpoint} requires TLS", hint=ENABLE_TLS_HINT)
    reason = describe_error(error).rpartition("Last error: ")[2]
    return UnavailableError(f"{endpoint} is unavailable: {reason}")


def _speaks_tls(address: tuple[str, int]) -> bool:
    """Return whether a server responds to the start of a TLS handshake, which never completes."""
    trusts_nobody = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        with socket.create_connection(address, _TLS_PROBE_TIMEOUT_S) as connection:
            trusts_nobody.wrap_socket(connection, server_hostname=address[0]).close()
    except OSError as error:
        return isinstance(error, ssl.SSLCertVerificationError)
    return True
