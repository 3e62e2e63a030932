"""The errors of kvctl commands, and their exit codes.

`kvctl_node.errors` defines the failures of a request. This module defines the failures of a
command, such as a missing cluster, a held lock or a node that did not start. Both kinds are
`StoreError`s with a message and a hint, and are printed in the same way.

Scripts rely on the exit codes. Only `exit_code_of` maps errors to them.
"""

from collections.abc import Iterable
from enum import IntEnum

from kvctl_node.advice import Hint
from kvctl_node.errors import (
    ConditionFailedError,
    ConfigError,
    IndeterminateError,
    InvalidRequestError,
    OpenFilesError,
    StoreError,
    UnavailableError,
)


class ExitCode(IntEnum):
    """The exit code of a kvctl command."""

    DONE = 0
    """Success."""
    NO = 1
    """Negative result: key not found, condition or check failed, unhealthy, or records rejected."""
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
    """Interrupted by Ctrl-C: kvctl died of SIGINT, which a shell reports as this code."""


class KvctlError(StoreError):
    """The base class for failures of a command or a cluster operation, rather than of a request.

    `exit_code` is the exit code of a command that fails with this error. The default is 74.
    """

    kind = "error"
    exit_code = ExitCode.FAILED


class ClusterNotFoundError(KvctlError):
    """The cluster does not exist, or none was selected and several exist (exit code 5).

    A temporary `Cluster` also raises this error if it is used before it has been started.
    """

    kind = "no_such_cluster"
    exit_code = ExitCode.UNREACHABLE


class CopiedClusterError(ClusterNotFoundError):
    """The cluster directory is a copy of another cluster's (exit code 5).

    Run `kvctl up` on the copy to make it an independent cluster.
    """


class ClusterUnreachableError(KvctlError):
    """The cluster exists, but the nodes that the operation needs do not respond (exit code 5).

    This error is also raised if running nodes use an incompatible protocol version.
    """

    kind = "unreachable"
    exit_code = ExitCode.UNREACHABLE

    def __init__(
        self,
        message: str,
        hint: Hint = "",
        *,
        rejected: str | None = None,
        nodes: Iterable[str] = (),
    ) -> None:
        super().__init__(message, hint, rejected=rejected)
        self.nodes = tuple(nodes)  # those that did not respond, if only they could have served


class NodeStartError(KvctlError):
    """A node or a gateway failed to start, or exited during startup (exit code 5)."""

    exit_code = ExitCode.UNREACHABLE


class RunningElsewhereError(NodeStartError):
    """The cluster's processes are in another PID namespace, out of reach (exit code 5)."""


class PortTakenError(NodeStartError):
    """A port that the cluster needs is in use by another process (exit code 5)."""


class LockedError(KvctlError):
    """The command timed out waiting for a lock that another process holds (exit code 124)."""

    exit_code = ExitCode.TIMED_OUT


class WaitTimeoutError(KvctlError):
    """A condition was not met before the timeout (exit code 124).

    Work that the nodes have already started, such as a rebalance or a repair, continues.
    """

    kind = "timeout"
    exit_code = ExitCode.TIMED_OUT


class ContradictionError(KvctlError):
    """The request conflicts with itself, or with the cluster's settings or state (exit code 2).

    Examples are changing the replication factor, and pausing a node that is not running.
    """

    exit_code = ExitCode.USAGE


class TakenBackError(KvctlError):
    """A membership change was rolled back before it completed (exit code 1)."""

    exit_code = ExitCode.NO


class NameTakenError(ContradictionError):
    """A concurrent membership change took the name chosen for a new node (exit code 2)."""


class WrongEngineError(ContradictionError):
    """The cluster uses a different engine than the operation needs (exit code 2)."""


class AlreadyRunningError(ContradictionError):
    """The operation requires a stopped node or cluster, but it is running (exit code 2)."""


class LastCopyError(ContradictionError):
    """The operation may erase the last copy of some data, and was not forced (exit code 2)."""

    kind = ContradictionError.kind


class ConflictError(KvctlError):
    """The key has siblings, and no way to resolve them was specified (exit code 6)."""

    exit_code = ExitCode.CONFLICT


class BatchError(KvctlError):
    """Requests in a batch failed, and the program did not see all of those failures.

    The batch's other requests succeeded. `__cause__` is the error of one failed request. The others
    may have failed differently, so any of the failed writes may have been applied.
    """

    kind = IndeterminateError.kind
    exit_code = ExitCode.INDETERMINATE


class UndecidedError(KvctlError):
    """A check was inconclusive, because the tested situation never occurred (exit code 7)."""

    exit_code = ExitCode.UNDECIDED


class RefutedError(KvctlError):
    """An assertion does not hold (exit code 1)."""

    exit_code = ExitCode.NO


class MissedChangesError(KvctlError):
    """A watcher missed changes, so it cannot report all of them (exit code 1)."""

    exit_code = ExitCode.NO


class SimulationError(KvctlError):
    """A simulated test hangs, is not deterministic, or uses something that cannot be simulated."""

    def __str__(self) -> str:
        return f"{self.message}\nhint: {self.hint}" if self.hint else self.message


class HomeError(KvctlError):
    """The home directory, the registry or a cluster directory is unusable (exit code 5)."""

    exit_code = ExitCode.UNREACHABLE


class OutputError(KvctlError):
    """The requested output cannot be written to a file or to standard output (exit code 74)."""


class NewerFormatError(HomeError):
    """The files were written by a newer kvctl release in an unsupported format (exit code 5)."""


class Terminated(KeyboardInterrupt):
    """A signal such as SIGTERM arrived. After the same cleanup as for Ctrl-C, kvctl dies of it."""

    def __init__(self, number: int) -> None:
        super().__init__()
        self.number = number


_STORE_ERROR_EXIT_CODES: tuple[tuple[type[StoreError], ExitCode], ...] = (
    (UnavailableError, ExitCode.UNAVAILABLE),
    (IndeterminateError, ExitCode.INDETERMINATE),
    (InvalidRequestError, ExitCode.USAGE),
    (ConditionFailedError, ExitCode.NO),
    (ConfigError, ExitCode.USAGE),
    (OpenFilesError, ExitCode.UNREACHABLE),
)


def exit_code_of(error: BaseException) -> int:
    """Return the exit code for a command that failed with `error`, or 74 for an unknown error."""
    if isinstance(error, KeyboardInterrupt):
        return ExitCode.INTERRUPTED
    if isinstance(error, KvctlError):
        return error.exit_code
    for error_type, code in _STORE_ERROR_EXIT_CODES:
        if isinstance(error, error_type):
            return code
    return ExitCode.FAILED
