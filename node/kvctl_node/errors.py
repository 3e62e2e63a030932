"""Exceptions, classified by what the caller can conclude from them.

After a failure, a client of a replicated store needs to know whether its write may have been
applied. As in Maelstrom's client errors, there are two categories:

* **Definite**: nothing was stored, so the write can never be read. These are `UnavailableError`,
  `OverloadedError`, `ConditionFailedError`, and `InvalidRequestError` with its subclasses.
* **Indefinite**: the write may take effect now or later. This is `IndeterminateError`.

Every error has a one-line `message` and an optional `hint`. `FailureKind` represents the same
classification on the wire.
"""

import re
from enum import IntEnum

from kvctl_node.advice import Hint, Referral

NOT_LINEARIZABLE = (
    "a conditional write needs a linearizable key: the replicas of any other key accept writes "
    "independently, so two clients could both pass the condition"
)
LINEARIZABLE_HINT = (
    "move to a second cluster: run `kvctl backup DIR`, `kvctl -c NAME up --linearizable PREFIX` "
    "and `kvctl -c NAME restore DIR`, where PREFIX matches the key"
)
UNREACHABLE_HINT = Referral(
    "run {} to check for down nodes and {} for network faults", ("status",), ("faults",)
)


class FailureKind(IntEnum):
    """The category of a failed request, as sent to the client."""

    UNAVAILABLE = 1
    """Too few replicas were reachable. The request was not applied."""
    INDETERMINATE = 2
    """The write was stored on some replicas but did not reach its quorum. It may still take
    effect."""
    OVERLOADED = 3
    """A queue or the disk is full. The request was not applied."""
    INVALID = 4
    """The request is invalid and was not applied."""
    WRONG_CONTEXT = 5
    """The causal context is corrupt, or belongs to another key or cluster."""
    TOO_LARGE = 6
    """The key or value exceeds its size limit."""
    NOT_OWNER = 7
    """The node is not a replica for the key, and `may_forward` is false. The put was not
    applied."""
    CONDITION_FAILED = 8
    """The condition of a write to a linearizable key does not hold. The write was not applied."""
    WRONG_TYPE = 9
    """The update does not apply to the key's data type. The update was not applied."""
    INTEGER_OVERFLOW = 10
    """The total would not fit a signed 64-bit integer. The increment was not applied."""


class StoreError(Exception):
    """Base class for all errors that kvctl raises deliberately.

    `message` describes the problem in one line, and `hint` suggests what to do next (it may be
    empty). `kind` is a machine-readable identifier, derived from the class name unless the class
    overrides it.
    """

    kind = "error"

    def __init_subclass__(cls) -> None:
        if "kind" not in vars(cls):
            cls.kind = re.sub("(?<!^)([A-Z])", r"_\1", cls.__name__.removesuffix("Error")).lower()

    def __init__(
        self, message: str, hint: Hint = "", *, rejected: str | None = None, cause: int = 0
    ) -> None:
        super().__init__(message)
        self.message = message
        self.advice = hint  # Pass this on instead of `hint`, which is only its text.
        self.cause = cause  # the `FailureCause` that a node reported
        self.rejected = rejected  # an unrecognized name or choice, for the CLI's hints

    @property
    def hint(self) -> str:
        return str(self.advice)


class UnavailableError(StoreError):
    """Too few replicas were reachable. The write was not applied, or the read has no result."""


class OverloadedError(UnavailableError):
    """A limit such as requests in flight or disk space was reached. Nothing was stored."""


class IndeterminateError(StoreError):
    """The outcome is unknown: the write may have been applied, or may be applied later.

    Only a retry with the same request ID is recognized as a duplicate. A new call has a new ID.
    """


class InvalidRequestError(StoreError):
    """The request has an invalid size, option or encoding. Nothing was stored."""

    kind = "usage"


class TooLargeError(InvalidRequestError):
    """A key or value exceeds its size limit."""


class WrongTypeError(InvalidRequestError):
    """The operation does not apply to the key's data type, such as `increment` on a set."""


class IntegerOverflowError(InvalidRequestError):
    """An increment would take the total outside the range of a signed 64-bit integer."""


class WrongContextError(InvalidRequestError):
    """The causal context is corrupt, or belongs to another key or cluster."""


class ConditionFailedError(StoreError):
    """The condition of a conditional write does not hold. Nothing was stored."""

    value: bytes | None = None
    """The key's current value, or None if the key does not exist."""
    revision: int | None = None
    """The key's current revision: 0 if the key does not exist, and None on Cassandra."""


class ConfigError(StoreError):
    """A configuration file or option is malformed or inconsistent."""


class OpenFilesError(StoreError):
    """The system's limit on open files is lower than the process needs."""


class ProtocolError(StoreError):
    """A peer or client sent an invalid frame. The node counts it, drops it and keeps running."""


class StorageError(StoreError):
    """The storage engine failed. The node exits without acknowledging uncommitted writes."""


class StorageFullError(StorageError):
    """The disk is full, or the configured storage limit has been reached."""

    kind = "disk_full"


CORRUPTION_HINT = "run `kvctl doctor` to see how to recover from the corruption"


class CorruptRecordError(StorageError):
    """A record failed its checksum, or its file is corrupt. The key may still exist.

    Every handler follows one rule: an unreadable record is *unknown*, never absent. It does not
    count toward a quorum, confirm a garbage collection, complete a transfer or release a hint, and
    the work that needed it is retried. Replacing it is a data loss, after which the key counts
    again only once it has been verified against the other replicas (`Replica.read_for_update`).

    The stale-disk check is the one exception, because the node serves nothing while it waits. It
    skips data that a rewrite could not read, and drops an obsolete record without rereading it.
    """

    kind = "corrupt"


class DataDirectoryError(StorageError):
    """The data directory is locked, unreadable, owned by another node or in the wrong format."""


class DataFormatError(DataDirectoryError):
    """The database has an unsupported format version or a corrupt header."""


class DirectoryGoneError(DataDirectoryError):
    """The data directory was removed, moved or replaced while the node was running."""


ERROR_BY_FAILURE: dict[int, type[StoreError]] = {
    FailureKind.UNAVAILABLE: UnavailableError,
    FailureKind.INDETERMINATE: IndeterminateError,
    FailureKind.OVERLOADED: OverloadedError,
    FailureKind.INVALID: InvalidRequestError,
    FailureKind.WRONG_CONTEXT: WrongContextError,
    FailureKind.TOO_LARGE: TooLargeError,
    FailureKind.NOT_OWNER: UnavailableError,
    FailureKind.WRONG_TYPE: WrongTypeError,
    FailureKind.INTEGER_OVERFLOW: IntegerOverflowError,
    FailureKind.CONDITION_FAILED: ConditionFailedError,
}
