"""The meaning of redis-py's errors, and their translation into `StoreError`."""

import re
from collections.abc import Iterator

from redis.exceptions import (
    AuthenticationError,
    BusyLoadingError,
    ConnectionError,
    MaxConnectionsError,
    NoPermissionError,
    RedisClusterException,
    RedisError,
    TimeoutError,
)

from kvctl.extensions.targets.connect_errors import (
    LOGIN_REJECTED,
    PERMISSION_DENIED,
    PERMISSION_HINT,
)
from kvctl.text.store_url import LOGIN_HINT, StoreUrl, without_secrets
from kvctl_node.errors import UnavailableError

DRIVER_ERRORS = (RedisError, RedisClusterException, OSError)
"""The exceptions that redis-py raises. Its cluster client has a separate exception hierarchy."""
_UNSENT = re.compile(r"connecting to|writing to socket|max number of clients reached")
"""Matches the messages of failures that occur before a command has been sent in full."""
_QUOTED_ARGUMENTS = re.compile(r", with args beginning with.*", re.DOTALL)
"""Matches the end of the error for an unknown command, which may have part of a password."""


def is_indeterminate(error: BaseException) -> bool:
    """Return whether a command that failed with `error` may have been applied.

    It was not applied if it was never sent in full or if the server rejected it. The cluster client
    tries other servers after a failure, and their errors mask the original, so the exception chain
    is searched.
    """
    if isinstance(error, RedisClusterException):
        return any(map(is_indeterminate, _causes(error)))
    if not isinstance(error, ConnectionError | TimeoutError):
        return str(error).startswith("INDETERMINATE ")  # kvctl's Redis gateway uses this prefix.
    if isinstance(error, AuthenticationError | BusyLoadingError | MaxConnectionsError):
        return False
    return not _UNSENT.search(str(error))


def find_cause[E: BaseException](error: BaseException, kind: type[E]) -> E | None:
    """Return the first exception of type `kind` among `error` and its causes, if there is one."""
    return next((each for each in (error, *_causes(error)) if isinstance(each, kind)), None)


def unavailable_error(summary: str, error: BaseException, url: StoreUrl) -> UnavailableError:
    """Return the error for a request that was definitely not applied, and redact `error`."""
    # The cluster client reports a denied `CLUSTER SLOTS` as "Cluster mode is not enabled".
    if denial := find_cause(error, NoPermissionError):
        return UnavailableError(
            f"{summary}: {redact(denial, url)}", PERMISSION_HINT, cause=PERMISSION_DENIED
        )
    needs_login = isinstance(error, AuthenticationError) or "Authentication required" in str(error)
    hint, cause = (LOGIN_HINT, LOGIN_REJECTED) if needs_login else ("", 0)
    return UnavailableError(f"{summary}: {redact(error, url)}", hint, cause=cause)


def redact(error: BaseException, url: StoreUrl) -> str:
    """Remove the password from `error` and its causes, which a traceback shows. Return its text."""
    for each in (error, *_causes(error)):
        if isinstance(each, RedisError | RedisClusterException):
            each.args = (without_secrets(_QUOTED_ARGUMENTS.sub("", str(each)), url.password),)
    return str(error)


def _causes(error: BaseException) -> Iterator[BaseException]:
    """Yield the exceptions that led to `error`, ending with the first that was raised."""
    while (cause := error.__cause__ or error.__context__) is not None:
        yield cause
        error = cause
