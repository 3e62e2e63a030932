"""What can go wrong, told apart by what the caller may conclude from it.

A client of a replicated store has to know, after a failure, whether its write *may* exist. So
failures come in two families (the distinction Maelstrom's client errors make):

* **definite**: nothing was stored and nothing will ever be read: `UnavailableError`,
  `OverloadedError`, `InvalidRequestError` and its kin;
* **indefinite**: the write may appear, now or later: `IndeterminateError`.

Every error carries one plain sentence (`message`) and, where one helps, a `hint`. `FailureKind`
is the same classification as it travels on the wire.
"""

from __future__ import annotations

import re
from enum import IntEnum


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


class StoreError(Exception):
    """Base of every error the project raises on purpose.

    `message` is one sentence for a person; `hint` says what to do next ("" if nothing helps).
    `kind` names the error to a script: the class's name, unless the class says another.
    """

    kind = "error"

    def __init_subclass__(cls) -> None:
        if "kind" not in vars(cls):
            cls.kind = re.sub("(?<!^)([A-Z])", r"_\1", cls.__name__.removesuffix("Error")).lower()

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint


class UnavailableError(StoreError):
    """Too few replicas were reachable: definitely nothing was stored, or nothing could be read."""


class OverloadedError(UnavailableError):
    """A named limit was reached (requests in flight, disk space): definitely nothing was stored."""


class IndeterminateError(StoreError):
    """The write may have been applied, now or later; a retry with the same request id is safe."""


class InvalidRequestError(StoreError):
    """The request is wrong in itself (sizes, options, encoding): definitely nothing was stored."""

    kind = "usage"


class TooLargeError(InvalidRequestError):
    """A key or value is over its limit."""


class WrongContextError(InvalidRequestError):
    """A causal context was given that belongs to another key or cluster, or is damaged."""


class ConfigError(StoreError):
    """A configuration file or option is malformed or contradicts itself."""


class OpenFilesError(StoreError):
    """The system allows fewer open files than the process needs."""


class ProtocolError(StoreError):
    """Bytes from a peer or client that are not a valid frame; counted and dropped, never fatal."""


class StorageError(StoreError):
    """The storage engine cannot go on; the process ends rather than acknowledge anything."""


class StorageFullError(StorageError):
    """The disk (or the configured limit) is full."""

    kind = "disk_full"


class CorruptRecordError(StorageError):
    """A stored record failed its checksum or its file is damaged: *not* proof of absence."""

    kind = "corrupt"


class DataDirectoryError(StorageError):
    """The data directory is in use, unreadable, another node's, or of another format."""


class DataFormatError(DataDirectoryError):
    """The database says a format that this kvctl does not read, or its header is damaged."""


class DirectoryGoneError(DataDirectoryError):
    """The data directory was removed, moved or replaced under the running node."""


ERROR_BY_FAILURE: dict[int, type[StoreError]] = {
    FailureKind.UNAVAILABLE: UnavailableError,
    FailureKind.INDETERMINATE: IndeterminateError,
    FailureKind.OVERLOADED: OverloadedError,
    FailureKind.INVALID: InvalidRequestError,
    FailureKind.WRONG_CONTEXT: WrongContextError,
    FailureKind.TOO_LARGE: TooLargeError,
    FailureKind.NOT_OWNER: UnavailableError,
}
