"""The failures of a batch's requests, which must not pass unnoticed on any engine.

Invariant: a `with` block ends without an exception only if the caller has seen every failure, or
has passed `raise_errors=False`. The caller sees a failure through a callback, by reading the
request's `error` or result, or by reading the batch's `failed` after it has occurred.
"""

from collections.abc import Callable
from functools import partial
from typing import Protocol

from kvctl.errors import BatchError
from kvctl.text.plural import pluralize
from kvctl_node.errors import StoreError


class TrackedRequest(Protocol):
    """A request whose public `error` reports that it has been read."""

    key: bytes
    failure: StoreError | None
    is_failure_seen: bool
    on_failure_seen: Callable[[], None] | None


class RequestOutcome:
    """The outcome of a request in the batch of a store that has no `Pending`."""

    def __init__(self, key: bytes) -> None:
        self.key = key
        self.failure: StoreError | None = None
        self.is_failure_seen = False
        self.on_failure_seen: Callable[[], None] | None = None

    @property
    def error(self) -> StoreError | None:
        """The error that the request failed with, or None if it succeeded or is in flight."""
        return see_failure(self)


def see_failure(request: TrackedRequest) -> StoreError | None:
    """Return a request's failure, if any, and record that the caller has seen it."""
    if request.failure is not None:
        request.is_failure_seen = True
        if request.on_failure_seen is not None:
            request.on_failure_seen()
    return request.failure


class BatchFailures:
    """The failures of one batch. It keeps no request, so that their values can be freed."""

    def __init__(self, *, raise_errors: bool) -> None:
        self._raise_errors = raise_errors
        self._count = 0
        self._unseen: set[int] = set()
        """The ordinal numbers of the failures that the caller has not seen."""
        self._first: tuple[bytes, StoreError] | None = None

    def add(self, request: TrackedRequest, *, has_callback: bool) -> None:
        """Record a completed request that has failed."""
        assert request.failure is not None
        self._count += 1
        if self._raise_errors and not (has_callback or request.is_failure_seen):
            if not self._unseen:
                self._first = request.key, request.failure
            self._unseen.add(self._count)
            request.on_failure_seen = partial(self._unseen.discard, self._count)

    def see_count(self) -> int:
        """Return the number of failures so far, and record that the caller has seen them."""
        self._unseen.clear()
        return self._count

    def raise_unseen(self) -> None:
        """Raise `BatchError` if the caller has not seen every failure."""
        if not self._unseen:
            return
        assert self._first is not None
        key, cause = self._first
        raise BatchError(
            f"{pluralize(self.see_count(), 'request')} in the batch failed, including one for key "
            f"{key.decode(errors='replace')!r}: {cause.message}",
            hint="to handle the failures yourself, pass `on_done` or `raise_errors=False`",
        ) from cause
