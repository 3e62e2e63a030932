"""The operations of all connections: in order for each key, with as few requests as possible.

    SET a 1   SET a 2   GET a   GET a   SET a 3        one key, in order of arrival
    └──── 1 put: 2 ──┘  └─ 1 get ──┘   └ 1 put ┘       each begins after the answer to the last one

Redis clients rely on order: after a write, a client reads that value or a later one. So each key
has one request under way at a time. Neighbouring operations of the same kind share a request: of
several puts only the last would ever be read, and waiting gets may all return the same value.
Different keys do not wait for each other.

An operation ends with an outcome: a `GetResult`, None for a stored put, or the error. Puts that
share a request also share its error.

Clients wait for a few seconds, and then close the connection without having heard what became of a
write. So the time of an operation runs from its arrival: what had to wait gets what is left of it,
and is refused if that is too little.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

import msgspec

from kvctl.client.batch import Batch
from kvctl.client.clock import monotonic
from kvctl.client.request import ATTEMPT_LEAST_S, Pending, Place
from kvctl.client.results import GetResult
from kvctl_node.errors import StoreError, UnavailableError

Outcome = GetResult | StoreError | None
Take = Callable[[Outcome], None]

GET: Final = 0
PUT: Final = 1
WITH_CONTEXT: Final = 2

ANSWER_S: Final = 2.6
"""The time of an operation. By default go-redis and Redisson wait for 3 s, redis-py for 5 s."""
LATE_S: Final = 0.1
"""What has waited for less time gets all of it."""


class _Step(msgspec.Struct, gc=False):
    """One request."""

    kind: int
    replicas: int | None
    """R or W; None: the cluster's."""
    takers: list[Take]
    since: float
    """When the first of its operations arrived."""
    value: bytes | None = None
    """The value of a put; None deletes the key."""
    context: str | None = None
    joins: bool = False
    """Whether it fails unsent if the one before it fails."""


class KeyQueue:
    """Requests that wait for another one of their key, and those under way."""

    def __init__(self, batch: Batch) -> None:
        self._batch = batch
        self._under_way: dict[bytes, _Step] = {}
        self._waiting: dict[bytes, deque[_Step]] = {}
        self._unsent: deque[bytes] = deque()
        """Keys whose request is still to be sent."""
        self._unsent_scans: deque[Callable[[], object]] = deque()
        self._now = monotonic()
        """The beginning of this pass."""

    def get(self, key: bytes, r: int | None, take: Take) -> None:
        """Read a key. Raises `InvalidRequestError` if the key is not valid."""
        self._batch.check(key, None)
        self._add(key, GET, r, take, None)

    def put(
        self, key: bytes, value: bytes | None, w: int | None, take: Take, *, joins: bool = False
    ) -> None:
        """Overwrite a key, or delete it (None). Raises `InvalidRequestError`.

        `joins`: nothing is written if the operation before it failed, which was of this key.
        """
        self._batch.check(key, value)
        self._add(key, PUT, w, take, value, joins)

    def put_over(
        self, key: bytes, value: bytes | None, context: str, w: int | None, take: Take
    ) -> None:
        """Supersede exactly what a context covers. Raises `InvalidRequestError`."""
        self._batch.check(key, value, context=context)
        self._begin_or_wait(key, _Step(WITH_CONTEXT, w, [take], self._now, value, context))

    def scan(
        self, place: Place, prefix: bytes, *, limit: int, on_done: Callable[[Pending], None]
    ) -> None:
        """Read a page of keys, as `Batch.scan`. Scans and operations on keys run independently."""
        self._unsent_scans.append(
            partial(self._batch.scan, place, prefix, limit=limit, on_done=on_done)
        )

    def submit(self) -> None:
        """Send new requests while the batch has room; the rest waits for a later pass."""
        self._now = monotonic()
        while self._unsent_scans and self._batch.room:
            self._unsent_scans.popleft()()
        while self._unsent and self._send(self._unsent[0]):
            self._unsent.popleft()

    def _send(self, key: bytes) -> bool:
        """Send a request, or refuse it if its time is over. False: there is no room."""
        step = self._under_way[key]
        left_s = step.since + ANSWER_S - self._now
        if left_s < ATTEMPT_LEAST_S:
            reason = "the request timed out in the queue behind earlier requests and was not sent"
            self._end(key, UnavailableError(reason))
            return True
        if not self._batch.room:
            return False
        timeout_s = None if left_s > ANSWER_S - LATE_S else left_s
        if step.kind == GET:
            self._batch.get(key, r=step.replicas, timeout_s=timeout_s, on_done=self._on_get)
            return True
        put = self._batch.delete
        if step.value is not None:
            put = partial(self._batch.put, value=step.value)
        put(key, context=step.context, w=step.replicas, timeout_s=timeout_s, on_done=self._on_put)
        return True

    def _add(
        self,
        key: bytes,
        kind: int,
        replicas: int | None,
        take: Take,
        value: bytes | None,
        joins: bool = False,
    ) -> None:
        """Join the last waiting request if it is of the same kind. HOT PATH."""
        if waiting := self._waiting.get(key):
            last = waiting[-1]
            if last.kind == kind and last.replicas == replicas and last.joins == joins:
                last.takers.append(take)
                last.value = value
                return
        self._begin_or_wait(key, _Step(kind, replicas, [take], self._now, value, None, joins))

    def _begin_or_wait(self, key: bytes, step: _Step) -> None:
        if key in self._under_way:
            self._waiting.setdefault(key, deque()).append(step)
        else:
            self._begin(key, step)

    def _begin(self, key: bytes, step: _Step) -> None:
        """Queue it for the next pass: this may be a callback, which must not wait for room."""
        self._under_way[key] = step
        self._unsent.append(key)

    def _on_get(self, pending: Pending) -> None:
        error = pending.error
        self._end(pending.key, pending.result() if error is None else error)

    def _on_put(self, pending: Pending) -> None:
        self._end(pending.key, pending.error)

    def _end(self, key: bytes, outcome: Outcome) -> None:
        """Deliver the outcome, and begin the next request of the key. HOT PATH."""
        step = self._under_way.pop(key)
        takers = step.takers
        waiting = self._waiting.get(key)
        if waiting:
            if waiting[0].joins and isinstance(outcome, StoreError):
                takers = takers + waiting.popleft().takers
            if waiting:
                self._begin(key, waiting.popleft())
            if not waiting:
                del self._waiting[key]
        for take in takers:
            take(outcome)
