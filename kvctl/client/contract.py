"""`KeyValueClient`, the interface that the blocking client of every engine implements.

Each single-key method is written here once, and passes its arguments to `_run`. An engine
implements only `_run`, and `AsyncClient` wraps the same methods around an awaitable `_run`.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Self, Unpack

from kvctl.client.operations import (
    DELETE,
    GET,
    INCREMENT,
    PUT,
    SET_ADD,
    SET_REMOVE,
    AnyOptions,
    GetOptions,
    Operation,
    PutOptions,
    UpdateOptions,
    WriteOptions,
)
from kvctl.client.results import GetResult, IncrementResult, PutResult, SetResult
from kvctl.paths.fixture_guard import GuardedClient
from kvctl_node.config.data_centers import Quorum

if TYPE_CHECKING:
    from kvctl.client.batch_protocols import OnWrite, WriteBatch
    from kvctl.client.scans import ScanGaps


class KeyValueClient(GuardedClient, ABC):
    """A blocking client of any engine, as returned by `connect` and `Cluster.client`.

    It has `get`, `put`, `delete`, `increment`, `set_add`, `set_remove`, `scan`, `close` and a
    `batch` for writes, all of which `Client` documents. An operation or option that the engine does
    not support raises `InvalidRequestError`.

    The built-in engine's client is a `Client`, which has more methods. To use them in type-checked
    code, assert `isinstance(client, kvctl.Client)`, or connect with `kvctl.client.connect`.
    """

    cluster: str

    @GET.document
    def get(self, key: str | bytes, **options: Unpack[GetOptions]) -> GetResult:
        """Read all current versions of a key.

        Args:
            key: The key, as text or UTF-8 bytes.
            **options: See `GetOptions`.

        Returns:
            A `GetResult`. A missing or deleted key is not an error: `found` is False.

        Raises:
            `UnavailableError`: Too few replicas responded before the timeout, or the cluster is
                overloaded (`OverloadedError`).
            `ClusterUnreachableError`: The request could not be sent to any node, or to `via`.
            `InvalidRequestError`: An argument is invalid, both `r` and `level` were given, or
                the key is too long (`TooLargeError`).
        """
        result: GetResult = self._run(GET, key, None, options)
        return result

    @PUT.document
    def put(self, key: str | bytes, value: bytes | str, **options: Unpack[PutOptions]) -> PutResult:
        """Write a value, and wait until a write quorum of replicas has stored it durably.

        By default, the value replaces all versions that a read quorum currently holds (in sloppy
        mode, as much of one as is reachable). For a safe read-modify-write, pass `context`, which
        keeps concurrent writes as siblings. A linearizable key has no siblings, so a put with
        `context` fails if the key has changed since the read.

        Args:
            key: The key, as text or UTF-8 bytes.
            value: The value. Text is encoded as UTF-8.
            **options: See `PutOptions`.

        Raises:
            `ConditionFailedError`: A condition does not hold, so nothing was written.
            `IndeterminateError`: The write was not confirmed, and its outcome is unknown.
            `UnavailableError`: Too few replicas were reachable, or a limit was reached
                (`OverloadedError`).
            `ClusterUnreachableError`: The request could not be sent to any node, or to `via`.
            `TooLargeError`: The key or value exceeds the cluster's limit.
            `WrongContextError`: The context is corrupt or belongs to another key or cluster.
            `InvalidRequestError`: Another argument is invalid, or two options conflict.
        """
        result: PutResult = self._run(PUT, key, value, options)
        return result

    @DELETE.document
    def delete(self, key: str | bytes, **options: Unpack[WriteOptions]) -> PutResult:
        """Delete a key by writing a tombstone, and wait for a write quorum.

        The tombstone replaces the same versions as a `put` would. Deleting a key that does not
        exist succeeds if R of its primary replicas are reachable, and otherwise raises
        `UnavailableError`.

        Args:
            key: The key, as text or UTF-8 bytes.
            **options: See `WriteOptions`.

        Raises:
            `ConditionFailedError`: A condition does not hold, so nothing was written.
            `IndeterminateError`: The write was not confirmed, and its outcome is unknown.
            `UnavailableError`: Too few replicas were reachable, or a limit was reached
                (`OverloadedError`).
            `ClusterUnreachableError`: The request could not be sent to any node, or to `via`.
            `WrongContextError`: The context is corrupt or belongs to another key or cluster.
            `InvalidRequestError`: Another argument is invalid, or two options conflict.
        """
        result: PutResult = self._run(DELETE, key, None, options)
        return result

    @INCREMENT.document
    def increment(
        self, key: str | bytes, by: int = 1, **options: Unpack[UpdateOptions]
    ) -> IncrementResult:
        """Add to a counter, which starts at 0 if the key does not exist.

        Concurrent increments all count, and never conflict. On a linearizable key, the increment
        atomically adds to the decimal integer that the key holds.

        Args:
            key: The key, as text or UTF-8 bytes.
            by: The amount to add, a signed 64-bit integer.
            **options: See `UpdateOptions`.

        Raises:
            `IndeterminateError`: The outcome is unknown. Repeating the increment could count it
                twice.
            `UnavailableError`: Too few replicas were reachable.
            `ClusterUnreachableError`: The request could not be sent to any node, or to `via`.
            `WrongTypeError`: The key holds a set or a plain value, or on a linearizable key, a
                value that is not an integer.
            `IntegerOverflowError`: The total would overflow 64 bits.
            `InvalidRequestError`: An argument is invalid.
        """
        result: IncrementResult = self._run(INCREMENT, key, by, options)
        return result

    @SET_ADD.document
    def set_add(
        self, key: str | bytes, *elements: bytes | str, **options: Unpack[UpdateOptions]
    ) -> SetResult:
        """Add elements to a set, and create the set if the key does not exist.

        An add wins over a concurrent remove of the same element.

        Args:
            key: The key, as text or UTF-8 bytes.
            elements: One or more elements. Text is encoded as UTF-8.
            **options: See `UpdateOptions`.

        Raises:
            `IndeterminateError`: The write was not confirmed, and its outcome is unknown.
            `UnavailableError`: Too few replicas were reachable.
            `ClusterUnreachableError`: The request could not be sent to any node, or to `via`.
            `WrongTypeError`: The key holds a counter or a plain value, or is linearizable.
            `TooLargeError`: The set would exceed 4,096 elements, or the size limit of a value.
            `InvalidRequestError`: Another argument is invalid.
        """
        result: SetResult = self._run(SET_ADD, key, elements, options)
        return result

    @SET_REMOVE.document
    def set_remove(
        self, key: str | bytes, *elements: bytes | str, **options: Unpack[UpdateOptions]
    ) -> SetResult:
        """Remove elements from a set. Removing the last element deletes the key.

        An element that is not in the set is ignored. The errors are those of `set_add`.

        Args:
            key: The key, as text or UTF-8 bytes.
            elements: One or more elements. Text is encoded as UTF-8.
            **options: See `UpdateOptions`.
        """
        result: SetResult = self._run(SET_REMOVE, key, elements, options)
        return result

    @abstractmethod
    def _run(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> Any:
        """Validate and execute an operation, and return its result.

        `argument` is what the method takes after the key, such as the value of a put.
        """

    @abstractmethod
    def scan(
        self,
        prefix: str | bytes = "",
        *,
        keys_only: bool = False,
        conflicts_only: bool = False,
        limit: int | None = None,
        r: Quorum | None = None,
        via: str | None = None,
        gaps: "ScanGaps | None" = None,
    ) -> Iterator[GetResult]:
        """Iterate over the keys that start with `prefix`."""

    @abstractmethod
    def batch(
        self,
        in_flight: int | None = None,
        *,
        ordered: bool = False,
        on_done: "OnWrite | None" = None,
        raise_errors: bool = True,
    ) -> "WriteBatch":
        """Create a batch, which keeps many writes in flight."""

    @property
    @abstractmethod
    def usual_in_flight(self) -> int:
        """The default number of requests that a batch keeps in flight."""

    @abstractmethod
    def check_replicas(self, *, r: Quorum | None = None, w: Quorum | None = None) -> None:
        """Raise `InvalidRequestError` if the cluster cannot provide these quorums."""

    @property
    @abstractmethod
    def closed(self) -> bool:
        """Whether `close` has been called."""

    @abstractmethod
    def close(self) -> None:
        """Close all connections. Calling it again has no effect."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
