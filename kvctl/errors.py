"""What kvctl itself can fail at, and the exit code each failure ends the command with.

`kvctl_node.errors` has the failures of a request. The errors here are failures of a *command*: no
such cluster, a lock that is held, a node that did not start. Both are `StoreError`s with a sentence
and a hint, and are printed in the same way.

Exit codes are an interface scripts rely on; `exit_code_of` is the one place that assigns them.
"""

from __future__ import annotations

from enum import IntEnum

from kvctl_node.errors import (
    ConfigError,
    IndeterminateError,
    InvalidRequestError,
    OpenFilesError,
    StoreError,
    UnavailableError,
)


class ExitCode(IntEnum):
    """What a finished command tells the shell."""

    DONE = 0
    """Success."""
    NO = 1
    """Negative result: key not found, check failed, cluster unhealthy, or records rejected."""
    USAGE = 2
    """Usage error: the command line or configuration is invalid, and nothing was changed."""
    UNAVAILABLE = 3
    """Unavailable: the request failed and was definitely not applied."""
    INDETERMINATE = 4
    """Indeterminate: the write may or may not have been applied."""
    UNREACHABLE = 5
    """Unreachable: the cluster does not exist, or cannot be reached or started."""
    CONFLICT = 6
    """Conflict: the key has siblings, and no way to resolve them was specified."""
    UNDECIDED = 7
    """Inconclusive check: for example, the fault had no effect or nothing was read."""
    FAILED = 74
    """I/O or internal error: kvctl could not finish or could not write its output (`EX_IOERR`)."""
    TIMED_OUT = 124
    """Timeout: the command gave up waiting for a condition or a lock."""
    INTERRUPTED = 130
    """Interrupted by Ctrl-C."""


class KvctlError(StoreError):
    """Base of the failures of a command, as opposed to those of a request."""

    kind = "error"
    exit_code = ExitCode.FAILED


class ClusterNotFoundError(KvctlError):
    """There is no cluster of that name, or none was named and there is no single choice."""

    kind = "no_such_cluster"
    exit_code = ExitCode.UNREACHABLE


class CopiedClusterError(ClusterNotFoundError):
    """The directory is a copy of another cluster's, and no cluster of its own yet."""


class ClusterUnreachableError(KvctlError):
    """The cluster exists, but no node of it answers."""

    kind = "unreachable"
    exit_code = ExitCode.UNREACHABLE


class NodeStartError(KvctlError):
    """A node ended, or never began to serve, after it was started."""

    exit_code = ExitCode.UNREACHABLE


class PortTakenError(NodeStartError):
    """A port the cluster was given is in use by another process."""


class LockedError(KvctlError):
    """Another command held the cluster's lock for longer than this one was willing to wait."""

    exit_code = ExitCode.TIMED_OUT


class WaitTimeoutError(KvctlError):
    """A condition that was waited for did not come true in time."""

    kind = "timeout"
    exit_code = ExitCode.TIMED_OUT


class ContradictionError(KvctlError):
    """What was asked for contradicts what the cluster was made with, or itself."""

    exit_code = ExitCode.USAGE


class TakenBackError(KvctlError):
    """A change of the members was begun, and cancelled before it was through."""

    exit_code = ExitCode.NO


class NameTakenError(ContradictionError):
    """Another change of the members took the name that a new server was to have."""


class AlreadyRunningError(ContradictionError):
    """The command needs the node or cluster to be down, and it runs."""


class ConflictError(KvctlError):
    """The key has siblings and the command has no rule to choose between them."""

    exit_code = ExitCode.CONFLICT


class UndecidedError(KvctlError):
    """A check could not be decided, because what it looks at never happened."""

    exit_code = ExitCode.UNDECIDED


class RefutedError(KvctlError):
    """Something that was claimed does not hold."""

    exit_code = ExitCode.NO


class MissedChangesError(KvctlError):
    """Whoever watches cannot be told of every change any more."""

    exit_code = ExitCode.NO


class HomeError(KvctlError):
    """kvctl's own state (its home directory, registry, or a cluster's directory) is unusable."""

    exit_code = ExitCode.UNREACHABLE


class OutputError(KvctlError):
    """What the user asked for cannot be written, to a file or to standard output."""


class NewerFormatError(HomeError):
    """The files were written by a newer kvctl, whose format this one does not know."""


_EXIT_CODE_OF_STORE_ERRORS: tuple[tuple[type[StoreError], ExitCode], ...] = (
    (UnavailableError, ExitCode.UNAVAILABLE),
    (IndeterminateError, ExitCode.INDETERMINATE),
    (InvalidRequestError, ExitCode.USAGE),
    (ConfigError, ExitCode.USAGE),
    (OpenFilesError, ExitCode.UNREACHABLE),
)


def exit_code_of(error: BaseException) -> int:
    """The exit code of a command that failed with `error`; 74 when nothing more is known."""
    if isinstance(error, KeyboardInterrupt):
        return ExitCode.INTERRUPTED
    if isinstance(error, KvctlError):
        return error.exit_code
    for family, code in _EXIT_CODE_OF_STORE_ERRORS:
        if isinstance(error, family):
            return code
    return ExitCode.FAILED
