"""Per-key ordering and coalescing of the operations from all connections.

In this example, five operations on one key become three requests:

    SET a 1   SET a 2   GET a   GET a   SET a 3        one key, in order of arrival
    └──── 1 put: 2 ──┘  └─ 1 get ──┘   └ 1 put ┘       each starts when the previous one ends

Redis clients rely on ordering: after a write, a client reads that value or a later one. Each key
therefore has at most one request in flight. Adjacent operations of the same kind share a request,
because only the last of several puts could ever be read, and queued gets may all return the same
value. Different keys do not block each other.

The outcome of a get or put is a `KeyState`, None for a successful put, or an error. Puts that
share a request also share its error.

Every other operation is a *procedure*: a generator that yields one request at a time, and is
resumed with the request's result or error. No other operation on the key runs until it ends.

Clients time out after a few seconds and close the connection without learning the outcome of a
write. An operation's timeout therefore starts when it arrives. A queued operation gets only the
remaining time, and is rejected if too little is left. The keys of a large command arrive gradually
(see `pacer`).
"""

from collections import deque
from collections.abc import Callable, Generator
from typing import Any, Final

import msgspec

from kvctl.client.cluster_time import ClusterTime
from kvctl.client.request import ATTEMPT_MIN_S
from kvctl.client.results import GetResult
from kvctl.extensions.gateways.redis.key_batch import (
    PERMANENT,
    Completed,
    KeyBatch,
    KeyState,
    Lifetime,
)
from kvctl.extensions.gateways.redis.pacer import Pacer
from kvctl_node.errors import StoreError, UnavailableError

ReadOutcome = KeyState | StoreError
Outcome = ReadOutcome | None
OutcomeCallback = Callable[[Outcome], None]

Step = Callable[..., object]
"""A method of the batch that lacks only the key, `timeout_s` and `on_done`."""
type Procedure[T] = Generator[Step, Any, T]
"""A sequence of requests for one key. It can time out between two requests, which is reported as
"not applied", so it must not leave a command partly applied at that point."""

GET: Final = 0
PUT: Final = 1
PROCEDURE: Final = 2

OPERATION_TIMEOUT_S: Final = 2.6
"""The timeout of an operation. By default, go-redis and Redisson wait 3 s and redis-py 5 s."""
QUEUE_GRACE_S: Final = 0.1
"""An operation that was queued for less than this still gets the full timeout."""


class _KeyRequest(msgspec.Struct, gc=False):
    """A request to the cluster on behalf of one or more coalesced operations."""

    kind: int
    replicas: int | None
    """R or W, or None for the cluster default."""
    callbacks: list[Callable[[Any], None]]
    since: float
    """The arrival time of the request's first operation."""
    value: bytes = b""
    lifetime: Lifetime = PERMANENT
    timeout_s: float = OPERATION_TIMEOUT_S
    procedure: Procedure[Any] | None = None
    step: Step | None = None
    """The procedure's next request."""
    tag: object = None


class KeyScheduler:
    """A scheduler that keeps at most one request per key in flight and queues the rest."""

    def __init__(self, batch: KeyBatch, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._batch = batch
        self.cluster_time = ClusterTime()
        self.pacer = Pacer()
        """The source of the operations of large multi-key commands."""
        self._active: dict[bytes, _KeyRequest] = {}
        self._waiting: dict[bytes, deque[_KeyRequest]] = {}
        self._unsent: deque[bytes] = deque()
        """Keys whose active request has not been sent yet."""
        self._unordered: deque[Callable[[], object]] = deque()
        self._now = monotonic()
        """The start time of the current event loop iteration."""

    @property
    def is_idle(self) -> bool:
        """Whether no key has an operation, and no other request is waiting to be sent."""
        return not (self._active or self._unordered or self.pacer.has_jobs)

    def get(
        self,
        key: bytes,
        r: int | None,
        callback: Callable[[ReadOutcome], None],
        timeout_s: float = OPERATION_TIMEOUT_S,
    ) -> None:
        """Queue a read. Raise `InvalidRequestError` if the key is invalid."""
        self._batch.check(key, None)
        self._add(key, GET, r, callback, timeout_s, b"")

    def put(
        self,
        key: bytes,
        value: bytes,
        w: int | None,
        callback: OutcomeCallback,
        *,
        lifetime: Lifetime = PERMANENT,
        timeout_s: float = OPERATION_TIMEOUT_S,
    ) -> None:
        """Queue an overwrite. Raise `InvalidRequestError` if the key or value is invalid."""
        self._batch.check(key, value)
        self._add(key, PUT, w, callback, timeout_s, value, lifetime)

    def run[T](
        self,
        key: bytes,
        procedure: Procedure[T],
        callback: Callable[[T | StoreError], None],
        timeout_s: float = OPERATION_TIMEOUT_S,
        *,
        tag: object = None,
    ) -> None:
        """Queue a procedure, whose outcome is the value that it returns or the error it raises.

        The timeout covers all of its requests. Raise `InvalidRequestError` if the key is invalid.
        """
        self._batch.check(key, None)
        request = _KeyRequest(PROCEDURE, None, [callback], self._now, timeout_s=timeout_s, tag=tag)
        request.procedure, request.step = procedure, next(procedure)
        self._activate_or_queue(key, request)

    def last_tag(self, key: bytes) -> object:
        """Return the `tag` of the last procedure that is waiting for a key, if nothing follows it.

        That procedure has sent nothing yet, so the next operation can join it.
        """
        waiting = self._waiting.get(key)
        return waiting[-1].tag if waiting else None

    def send_unordered(self, send: Callable[[], object]) -> None:
        """Call `send` once the batch has room for a request that has no key, such as a scan."""
        self._unordered.append(send)

    def submit(self) -> None:
        """Send pending requests while the batch has room, leaving the rest for a later call."""
        self._now = self._monotonic()
        self.pacer.advance()
        while self._unordered and self._batch.room:
            self._unordered.popleft()()
        while self._unsent and self._send(self._unsent[0]):
            self._unsent.popleft()

    def _send(self, key: bytes) -> bool:
        """Send a key's active request, or fail it if it has expired.

        Return False if the batch has no room.
        """
        request = self._active[key]
        left_s = request.since + request.timeout_s - self._now
        if left_s < ATTEMPT_MIN_S:
            reason = "the request timed out in the queue behind earlier requests and was not sent"
            if request.kind == PROCEDURE:
                reason = "the command timed out behind other requests, and had no effect"
            self._complete(key, UnavailableError(reason))
            return True
        if not self._batch.room:
            return False
        is_default = abs(left_s - OPERATION_TIMEOUT_S) < QUEUE_GRACE_S
        timeout_s = None if is_default else left_s
        if request.kind == GET:
            self._batch.get(key, r=request.replicas, timeout_s=timeout_s, on_done=self._on_get)
            return True
        try:
            if request.step is not None:
                request.step(key, timeout_s=timeout_s, on_done=self._on_step)
            else:
                self._batch.put(
                    key,
                    request.value,
                    ttl_s=request.lifetime.ttl_s,
                    expires_ms=request.lifetime.expires_ms,
                    w=request.replicas,
                    timeout_s=timeout_s,
                    on_done=self._on_put,
                )
        except StoreError as error:  # For example, the cluster does not support expiry yet.
            self._complete(key, error)
        return True

    def _add(
        self,
        key: bytes,
        kind: int,
        replicas: int | None,
        callback: Callable[[Any], None],
        timeout_s: float,
        value: bytes,
        lifetime: Lifetime = PERMANENT,
    ) -> None:
        """Merge an operation into the key's last queued request, or queue a new one. HOT PATH."""
        if waiting := self._waiting.get(key):
            last = waiting[-1]
            if last.kind == kind and last.replicas == replicas and last.timeout_s == timeout_s:
                last.callbacks.append(callback)
                last.value, last.lifetime = value, lifetime
                return
        self._activate_or_queue(
            key, _KeyRequest(kind, replicas, [callback], self._now, value, lifetime, timeout_s)
        )

    def _activate_or_queue(self, key: bytes, request: _KeyRequest) -> None:
        if key in self._active:
            self._waiting.setdefault(key, deque()).append(request)
        else:
            self._activate(key, request)

    def _activate(self, key: bytes, request: _KeyRequest) -> None:
        """Make a request the key's active one, to be sent by the next `submit`.

        It is not sent immediately, because this runs in completion callbacks, which must not block.
        """
        self._active[key] = request
        self._unsent.append(key)

    def _on_get(self, pending: Completed[KeyState]) -> None:
        key, error = pending.key, pending.error
        if error is not None:
            self._complete(key, error)
            return
        result = pending.result()
        self.cluster_time.observe(result.read_ms, self._monotonic() - self._active[key].since)
        self._complete(key, result)

    def _on_step(self, pending: Completed[object]) -> None:
        """Resume a procedure. Its next request goes ahead of those that are waiting for the key."""
        request = self._active[pending.key]
        assert request.procedure is not None
        try:
            if pending.error is None:
                if isinstance(result := pending.result(), GetResult):
                    self.cluster_time.observe(result.read_ms, self._monotonic() - request.since)
                request.step = request.procedure.send(result)
            else:
                request.step = request.procedure.throw(pending.error)
        except StopIteration as stop:
            self._complete(pending.key, stop.value)
        except StoreError as error:
            self._complete(pending.key, error)
        else:
            self._activate(pending.key, request)

    def _on_put(self, pending: Completed[object]) -> None:
        self._complete(pending.key, pending.error)

    def _complete(self, key: bytes, outcome: object) -> None:
        """Deliver the outcome and activate the key's next request. HOT PATH."""
        request = self._active.pop(key)
        if waiting := self._waiting.get(key):
            self._activate(key, waiting.popleft())
            if not waiting:
                del self._waiting[key]
        for callback in request.callbacks:
            callback(outcome)
