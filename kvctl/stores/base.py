"""The interface of a store: reads, writes with an explicit context, a list of keys.

By default a write replaces the current value. With `over`, a `Reading`, it supersedes exactly what
that read returned. If the key has changed since then, a store with siblings keeps both versions,
and any other store refuses the write (`ChangedError`).

Errors are those of `kvctl_node.errors`: `IndeterminateError` if a write may have been applied, now
or later; every other `StoreError` if it definitely was not.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from kvctl.client.results import Version
from kvctl_node.errors import StoreError


def name_of(key: bytes) -> str:
    """A key as text. Bytes that are no UTF-8 text survive it, as in the names of files."""
    return key.decode("utf-8", "surrogateescape")


def bytes_of(name: str) -> bytes:
    """A key as the bytes that the store has."""
    return name.encode("utf-8", "surrogateescape")


class Reading(NamedTuple):
    """The result of one read."""

    values: tuple[bytes | None, ...]
    """Several values are siblings, and None among them is a delete; () if there is no value."""
    context: Any = None
    """The store's identifier of what was read: a causal context, a revision."""


UNSEEN = Reading(())
"""A write over this supersedes nothing: a blind write, for stores with siblings."""


class Request(NamedTuple):
    """A read, or a write without `over`."""

    key: str
    value: bytes | None = None
    """What a write stores; None deletes."""
    reads: bool = False


class Record(NamedTuple):
    """A key of a store, with what it has; the result of a get, like `kvctl.client.GetResult`."""

    key: bytes
    values: tuple[bytes | None, ...] | None
    """As in a `Reading`; None if it has something else than a value."""
    expires: bool = False
    """Whether the store deletes the key by itself at some time."""

    @property
    def text(self) -> str:
        return name_of(self.key)

    @property
    def found(self) -> bool:
        return bool(self.values)

    @property
    def siblings(self) -> tuple[Version, ...]:
        """The value, without a version: other stores have no vector clocks."""
        return tuple(Version(value, value is None, [], ("", 0)) for value in self.values or ())


class ChangedError(StoreError):
    """The key has changed since it was read; nothing was written."""


class Store(ABC):
    """One client's connection, for one thread."""

    asked: str | None = None
    """The server that handled the last successful request, if known."""
    answered: tuple[str, ...] | None = None
    """The replicas that had answered that server."""

    @abstractmethod
    def read(self, key: str, *, node: str | None = None) -> Reading:
        """Read a key; with `node`, from that server alone."""

    @abstractmethod
    def write(self, key: str, value: bytes | None, *, over: Reading | None = None) -> None:
        """Write, or delete with None; see above for `over`."""

    def begin(self, request: Request, on_answer: Callable[[Reading | StoreError], None]) -> None:
        """Carry out a request, and hand over its reading or its error.

        By default it is over when this returns. A store that can have several requests under way
        (`Target.requests_per_store`) returns at once, and answers from another thread.
        """
        answer: Reading | StoreError = UNSEEN
        try:
            if request.reads:
                answer = self.read(request.key)
            else:
                self.write(request.key, request.value)
        except StoreError as error:
            answer = error
        on_answer(answer)

    @abstractmethod
    def keys(self, prefix: str) -> Iterator[bytes]:
        """The keys with this prefix, in any order, possibly with repetitions."""

    def records(self, prefix: str) -> Iterator[Record]:
        """The same keys, with what they have. By default each is read for itself."""
        for key in self.keys(prefix):
            yield Record(key, self.read(name_of(key)).values)

    @abstractmethod
    def close(self) -> None:
        """Close the connection; idempotent."""
