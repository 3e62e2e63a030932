"""The `Store` interface: reads, writes with an optional causal context, and key listing.

This is the driver that `kvctl check` and `--target` need from any store, including ones that are
not engines. Applications and the other commands use `kvctl.KeyValueClient`.

By default, a write replaces the current value. If `over` is a `ReadResult`, the write supersedes
exactly what that read returned. If the key has changed in the meantime, a store with siblings keeps
both versions, and any other store rejects the write with `ChangedError`.

Errors come from `kvctl_node.errors`. `IndeterminateError` means that a write may have been applied
or may still be applied. Any other `StoreError` means that it definitely was not.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from queue import SimpleQueue
from typing import Any, NamedTuple

from kvctl.client.results import Version, make_version
from kvctl_node.errors import InvalidRequestError, StoreError


def decode_key(key: bytes) -> str:
    """Decode a key, preserving invalid UTF-8 as surrogate escapes, like `os.fsdecode`."""
    return key.decode("utf-8", "surrogateescape")


def encode_key(name: str) -> bytes:
    """Encode a key as bytes, reversing `decode_key`."""
    return name.encode("utf-8", "surrogateescape")


class ReadResult(NamedTuple):
    """The values and the context that a read returned."""

    values: tuple[bytes | None, ...]
    """The siblings, with None for a tombstone. Empty if the key has no value."""
    context: Any = None
    """The store's ID for the version that was read, such as a causal context or revision."""


BLIND = ReadResult(())
"""The `over` argument for a blind write, which supersedes nothing in a store with siblings."""


class StoreRequest(NamedTuple):
    """A read, or an unconditional write or delete."""

    key: str
    value: bytes | None = None
    """The value to write, or None to delete the key."""
    is_read: bool = False
    expires_ms: int | None = None
    """The Unix time in milliseconds at which the written value expires, if it does."""


class StoreRecord(NamedTuple):
    """A key and its values, with the same interface as `kvctl.client.GetResult`."""

    key: bytes
    values: tuple[bytes | None, ...] | None
    """The values as in `ReadResult`, or None if the key has another type, such as a Redis list."""
    expires_ms: int | None = None
    """The Unix time in milliseconds at which the key's TTL or lease ends, if it has one."""

    @property
    def text(self) -> str:
        return decode_key(self.key)

    @property
    def found(self) -> bool:
        return bool(self.values)

    @property
    def siblings(self) -> tuple[Version, ...]:
        """The values as versions with empty vector clocks, which external stores lack."""
        return tuple(
            make_version(value, [], ("", 0), self.expires_ms) for value in self.values or ()
        )


class ChangedError(StoreError):
    """The key has changed since it was read; nothing was written."""

    current: ReadResult | None = None
    """What the key held instead, if the store reports it."""


class Store(ABC):
    """One client's connection to a store. It is not thread-safe."""

    coordinator: str | None = None
    """The node that handled the last successful request, if known."""
    responders: tuple[str, ...] | None = None
    """The replicas that responded to the coordinator of the last successful request, if known."""

    @abstractmethod
    def read(self, key: str, *, node: str | None = None) -> ReadResult:
        """Read a key. With `node`, read from that node only."""

    @abstractmethod
    def write(self, key: str, value: bytes | None, *, over: ReadResult | None = None) -> None:
        """Write a value, or delete the key if it is None. The module docstring explains `over`."""

    def write_expiring(self, key: str, value: bytes, expires_ms: int) -> None:
        """Replace a key's value with one that expires at `expires_ms`, and never earlier.

        The default implementation raises `InvalidRequestError`, so an expiry is never dropped.
        """
        raise InvalidRequestError("the target store does not support expiry")

    def submit(
        self, request: StoreRequest, on_response: Callable[[ReadResult | StoreError], None]
    ) -> None:
        """Execute `request`, and pass its result or error to `on_response`.

        The default implementation is synchronous. A store that supports concurrent requests (see
        `Target.requests_per_store`) returns immediately and calls `on_response` from another
        thread.
        """
        response: ReadResult | StoreError = BLIND
        try:
            if request.is_read:
                response = self.read(request.key)
            elif request.value is not None and request.expires_ms is not None:
                self.write_expiring(request.key, request.value, request.expires_ms)
            else:
                self.write(request.key, request.value)
        except StoreError as error:
            response = error
        on_response(response)

    def delete_keys(self, keys: Sequence[str]) -> None:
        """Delete a few keys, concurrently if possible. Raise the first `StoreError`."""
        responses: SimpleQueue[ReadResult | StoreError] = SimpleQueue()
        unsent = list(keys)
        for _ in keys:
            while unsent and responses.empty():
                self.submit(StoreRequest(unsent.pop()), responses.put)
            if isinstance(response := responses.get(), StoreError):
                raise response

    @abstractmethod
    def keys(self, prefix: str) -> Iterator[bytes]:
        """Yield the keys that start with `prefix`, in any order and possibly with duplicates."""

    def records(self, prefix: str) -> Iterator[StoreRecord]:
        """Yield the records whose keys start with `prefix`. By default, read them one by one."""
        for key in self.keys(prefix):
            yield StoreRecord(key, self.read(decode_key(key)).values)

    @abstractmethod
    def close(self) -> None:
        """Close the connection. Calling this again has no effect."""


class DataTypeStore(Store):
    """A connection to a store with counters and sets that merge concurrent updates."""

    @abstractmethod
    def increment(self, key: str, by: int) -> None:
        """Add to a counter."""

    @abstractmethod
    def read_total(self, key: str, *, node: str | None = None) -> int:
        """Return the total of a counter. `node` is as in `read`."""

    @abstractmethod
    def set_add(self, key: str, element: bytes) -> None:
        """Add an element to a set."""

    @abstractmethod
    def set_remove(self, key: str, element: bytes) -> None:
        """Remove an element from a set. Raise `ChangedError` if the store did not find it."""

    @abstractmethod
    def read_elements(self, key: str, *, node: str | None = None) -> tuple[bytes, ...]:
        """Return the elements of a set. `node` is as in `read`."""
