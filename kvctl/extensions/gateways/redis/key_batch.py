"""The requests that the handlers of key commands can make, and the results that they receive.

There are two implementations. `kvctl.client.batch.Batch` sends the requests to the cluster, and
documents their semantics. Inside a transaction or a script, `snapshot` executes them in memory.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

import msgspec

from kvctl.client.results import DataType
from kvctl_node.errors import StoreError


class Lifetime(msgspec.Struct, frozen=True, gc=False):
    """The expiry of a put that follows no read, as at most one of the client's two options.

    A TTL stays a duration, so that the client can count it again if a node corrects its clock.
    """

    ttl_s: float | None = None
    expires_ms: int | None = None


PERMANENT = Lifetime()


class KeyVersion(Protocol):
    """One sibling of a key."""

    @property
    def deleted(self) -> bool: ...
    @property
    def expires_ms(self) -> int | None: ...


class KeyState(Protocol):
    """The result of a read, such as a `GetResult`."""

    @property
    def key(self) -> bytes: ...
    @property
    def found(self) -> bool: ...
    @property
    def type(self) -> DataType | None: ...
    @property
    def value(self) -> bytes | None: ...
    @property
    def elements(self) -> tuple[bytes, ...]: ...
    @property
    def siblings(self) -> Sequence[KeyVersion]: ...
    @property
    def revision(self) -> int | None: ...
    @property
    def context(self) -> str | None: ...
    @property
    def read_ms(self) -> int | None: ...


class Incremented(Protocol):
    """The result of an increment."""

    @property
    def total(self) -> int: ...


class Completed[T](Protocol):
    """A request that has succeeded or failed, such as a `Pending`."""

    @property
    def key(self) -> bytes: ...
    @property
    def error(self) -> StoreError | None: ...
    def result(self) -> T:
        """Return the request's result, or raise its error."""


class LocalResult[T](msgspec.Struct, frozen=True):
    """A `Completed` request that sent nothing to the cluster."""

    key: bytes
    outcome: T | StoreError

    @property
    def error(self) -> StoreError | None:
        return self.outcome if isinstance(self.outcome, StoreError) else None

    def result(self) -> T:
        if isinstance(self.outcome, StoreError):
            raise self.outcome
        return self.outcome


type OnDone[T] = Callable[[Completed[T]], None]


class KeyBatch(Protocol):
    """A destination for requests, which calls `on_done` only after the method has returned."""

    @property
    def room(self) -> int: ...

    def check(self, key: bytes, value: bytes | None) -> None: ...

    def get(
        self,
        key: bytes,
        *,
        r: int | None,
        allow_stale: bool | None = None,
        timeout_s: float | None,
        on_done: OnDone[KeyState],
    ) -> object: ...

    def put(
        self,
        key: bytes,
        value: bytes,
        *,
        ttl_s: float | None = None,
        expires_ms: int | None,
        context: str | None = None,
        if_absent: bool = False,
        w: int | None,
        timeout_s: float | None,
        on_done: OnDone[object],
    ) -> object: ...

    def delete(
        self,
        key: bytes,
        *,
        context: str | None,
        w: int | None,
        timeout_s: float | None,
        on_done: OnDone[object],
    ) -> object: ...

    def increment(
        self,
        key: bytes,
        by: int,
        *,
        w: int | None,
        timeout_s: float | None,
        on_done: OnDone[Incremented],
    ) -> object: ...
