"""What bulk loads, exports and benchmarks need from a batch, whichever store it writes to.

`Batch` documents the semantics. The batches of Cassandra and the lab only write, whereas those of
the built-in engine, the simulator and the external stores also read.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterable, Sequence
from typing import Protocol, Self, Unpack

from kvctl.client.arguments import Pairs, check_keys, iterate_pairs
from kvctl.client.batch_failures import BatchFailures
from kvctl.client.operations import GetOptions, PutOptions, WriteOptions
from kvctl.client.results import Version
from kvctl_node.errors import StoreError


class KeyRecord(Protocol):
    """A key and its values, such as a `GetResult`."""

    @property
    def key(self) -> bytes: ...
    @property
    def text(self) -> str: ...
    @property
    def found(self) -> bool: ...
    @property
    def values(self) -> tuple[bytes | None, ...] | None: ...
    @property
    def siblings(self) -> tuple[Version, ...]: ...


class BatchRequest(Protocol):
    """A request that was submitted to a batch, such as a `Pending`."""

    @property
    def key(self) -> bytes: ...
    @property
    def error(self) -> StoreError | None:
        """The error that the request failed with, or None if it succeeded or is in flight."""


class TimedRequest(BatchRequest, Protocol):
    """A request of a `ReadWriteBatch`. Times are monotonic seconds."""

    @property
    def started_at(self) -> float: ...
    @property
    def finished_at(self) -> float: ...
    @property
    def reply(self) -> object:
        """The raw reply, which is a `GetDone` after a successful get."""

    def result(self) -> KeyRecord:
        """Return what a successful get has read."""


OnWrite = Callable[[BatchRequest], None]
OnRequest = Callable[[TimedRequest], None]


class WriteBatch(Protocol):
    """A batch on any engine, with `put`, `put_all`, `delete`, `wait` and `failed` as in `Batch`.

    Leaving the `with` block waits for all requests, and raises `BatchError` as `Batch` does.
    """

    _failures: BatchFailures

    @property
    def failed(self) -> int:
        """Number of requests that have failed so far."""
        return self._failures.see_count()

    @abstractmethod
    def put(
        self,
        key: str | bytes,
        value: bytes | str,
        *,
        joins: bool = False,
        on_done: OnWrite | None = None,
        **options: Unpack[PutOptions],
    ) -> BatchRequest:
        """Submit a put, blocking while the batch is full."""

    def put_all(
        self,
        pairs: Pairs,
        *,
        on_done: OnWrite | None = None,
        **options: Unpack[PutOptions],
    ) -> None:
        """Submit a put for each (key, value) pair."""
        for key, value in iterate_pairs(pairs):
            self.put(key, value, on_done=on_done, **options)

    @abstractmethod
    def delete(
        self,
        key: str | bytes,
        *,
        joins: bool = False,
        on_done: OnWrite | None = None,
        **options: Unpack[WriteOptions],
    ) -> BatchRequest:
        """Submit a delete, blocking while the batch is full."""

    def check(self, key: str | bytes, value: str | bytes | None) -> None:
        """Validate a write without submitting it. By default, only the store validates writes."""
        return

    def check_siblings(self, values: Sequence[bytes | None]) -> None:
        """Check that a key could hold these siblings. By default, only the store checks that."""
        return

    @abstractmethod
    def wait(self) -> None:
        """Block until every submitted request has completed. Request errors are not raised."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        if error is None:
            self.wait()
            self._failures.raise_unseen()


class ReadWriteBatch(WriteBatch, Protocol):
    """A batch that also reads, and that times its requests."""

    @abstractmethod
    def put(
        self,
        key: str | bytes,
        value: bytes | str,
        *,
        joins: bool = False,
        on_done: OnRequest | None = None,
        **options: Unpack[PutOptions],
    ) -> BatchRequest:
        """Submit a put, blocking while the batch is full."""

    def put_all(
        self,
        pairs: Pairs,
        *,
        on_done: OnRequest | None = None,
        **options: Unpack[PutOptions],
    ) -> None:
        """Submit a put for each (key, value) pair."""
        for key, value in iterate_pairs(pairs):
            self.put(key, value, on_done=on_done, **options)

    @abstractmethod
    def get(
        self, key: str | bytes, *, on_done: OnRequest | None = None, **options: Unpack[GetOptions]
    ) -> BatchRequest:
        """Submit a get, blocking while the batch is full."""

    def get_all(
        self,
        keys: Iterable[str | bytes],
        *,
        on_done: OnRequest | None = None,
        **options: Unpack[GetOptions],
    ) -> None:
        """Submit a get for each key."""
        check_keys(keys)
        for key in keys:
            self.get(key, on_done=on_done, **options)


class BatchClient(Protocol):
    """A destination for a bulk load: any `KeyValueClient`, or the client of an external store."""

    def batch(
        self, in_flight: int | None = None, *, ordered: bool = False, raise_errors: bool = True
    ) -> WriteBatch:
        """Create a batch. With `ordered`, the requests for each key are applied in order."""
