"""An adapter that gives an external store the client methods that `bench`, `load` and `dump` use.

Most store connections handle one request at a time, so requests are sent from threads with one
connection each. Connections are reused across batches, because opening one to a Redis cluster takes
30 ms of CPU time. Callbacks run in the submitting thread, as with `kvctl.client.Batch`.
"""

import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from math import ceil
from queue import Empty, SimpleQueue
from threading import Thread
from typing import Unpack

from kvctl.client.arguments import as_bytes
from kvctl.client.batch import default_in_flight
from kvctl.client.batch_failures import BatchFailures, RequestOutcome
from kvctl.client.batch_protocols import OnRequest, ReadWriteBatch
from kvctl.client.operations import DELETE, GET, PUT, GetOptions, PutOptions, Support, WriteOptions
from kvctl.extensions.targets.base import (
    ReadResult,
    Store,
    StoreRecord,
    StoreRequest,
    decode_key,
    encode_key,
)
from kvctl.extensions.targets.connect_errors import PERMISSION_DENIED
from kvctl.extensions.targets.registry import open_target
from kvctl.extensions.targets.target import DEFAULT_OPTIONS, RequestOptions, Target
from kvctl_node.advice import Advice
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import StoreError
from kvctl_node.protocol.client_messages import GetDone

NO_VALUE = "{} of a non-string type, such as a list or hash"
"""The message template for keys that the record format cannot represent."""

THREADS_MAX = 64
"""The maximum number of threads per batch. More would only add contention."""
INTERRUPT_GRACE_S = 2.0
"""The time that requests in flight get after Ctrl-C, however long their timeout is."""
_SUPPORT = Support("the target store", {GET: "", PUT: "blind expires_ms", DELETE: ""})
"""These stores have no siblings, so a benchmark's blind put of a new key is a plain write."""


def _text(key: str | bytes) -> str:
    return decode_key(key) if isinstance(key, bytes) else key


class StorePending(RequestOutcome):
    """A request in flight, which is a `TimedRequest`."""

    def __init__(self, request: StoreRequest, on_done: OnRequest | None) -> None:
        super().__init__(encode_key(request.key))
        self.request = request
        self.on_done = on_done
        self.values: tuple[bytes | None, ...] = ()
        """The values that a read returned."""
        self.reply: GetDone | None = None
        self.started_at = time.monotonic()
        self.finished_at = 0.0

    def on_response(
        self, done: Callable[[StorePending], None], response: ReadResult | StoreError
    ) -> None:
        """Store the result or error, then call `done`."""
        if isinstance(response, StoreError):
            self.failure = response
        elif self.request.is_read:
            self.values = response.values
            self.reply = GetDone(0, (self.values[0] if self.values else None) or b"", "", ())
        self.finished_at = time.monotonic()
        done(self)

    def result(self) -> StoreRecord:
        return StoreRecord(self.key, self.values)


class StoreBatch(ReadWriteBatch):
    """A batch of up to `in_flight` concurrent requests. Requests for one key stay in order."""

    def __init__(
        self, client: StoreClient, in_flight: int, on_done: OnRequest | None, *, raise_errors: bool
    ) -> None:
        self._failures = BatchFailures(raise_errors=raise_errors)
        self._in_flight = in_flight
        self._on_done = on_done
        self._outstanding = 0
        self._is_abandoned = False
        self._done: SimpleQueue[StorePending | BaseException] = SimpleQueue()
        self._queues: list[SimpleQueue[StorePending | None]] = []
        self._threads: list[Thread] = []
        threads = ceil(in_flight / client.target.requests_per_store)
        for _ in range(min(threads, THREADS_MAX)):
            queue: SimpleQueue[StorePending | None] = SimpleQueue()
            thread = Thread(target=self._run_worker, args=(client, queue), daemon=True)
            self._queues.append(queue)
            self._threads.append(thread)
            thread.start()

    def put(
        self,
        key: str | bytes,
        value: bytes | str,
        *,
        joins: bool = False,
        on_done: OnRequest | None = None,
        **options: Unpack[PutOptions],
    ) -> StorePending:
        _SUPPORT.validate(PUT, options)
        content, expires_ms = as_bytes(value, "value"), options.get("expires_ms")
        return self._submit(StoreRequest(_text(key), content, expires_ms=expires_ms), on_done)

    def delete(
        self,
        key: str | bytes,
        *,
        joins: bool = False,
        on_done: OnRequest | None = None,
        **options: Unpack[WriteOptions],
    ) -> StorePending:
        _SUPPORT.validate(DELETE, options)
        return self._submit(StoreRequest(_text(key)), on_done)

    def get(
        self,
        key: str | bytes,
        *,
        on_done: OnRequest | None = None,
        **options: Unpack[GetOptions],
    ) -> StorePending:
        _SUPPORT.validate(GET, options)
        return self._submit(StoreRequest(_text(key), is_read=True), on_done)

    def wait(self, timeout_s: float | None = None) -> None:
        deadline_s = None if timeout_s is None else time.monotonic() + timeout_s
        with suppress(Empty):
            while self._outstanding:
                self._finish_one(deadline_s)

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        try:
            if error is None:
                self.wait()
                self._failures.raise_unseen()
        finally:
            self._is_abandoned = True
            for queue in self._queues:
                queue.put(None)
            self._join_workers(is_interrupted=isinstance(sys.exception(), KeyboardInterrupt))

    def _join_workers(self, *, is_interrupted: bool) -> None:
        deadline_s = time.monotonic() + INTERRUPT_GRACE_S
        for thread in self._threads:
            thread.join(deadline_s - time.monotonic() if is_interrupted else None)

    def _submit(self, request: StoreRequest, on_done: OnRequest | None) -> StorePending:
        while self._outstanding >= self._in_flight:
            self._finish_one()
        pending = StorePending(request, on_done or self._on_done)
        self._outstanding += 1
        self._queues[hash(pending.key) % len(self._queues)].put(pending)
        return pending

    def _finish_one(self, deadline_s: float | None = None) -> None:
        """Handle the next response. Raise `Empty` if none arrives before the deadline."""
        timeout_s = None if deadline_s is None else max(0.0, deadline_s - time.monotonic())
        done = self._done.get(timeout=timeout_s)
        if isinstance(done, BaseException):
            raise done
        self._outstanding -= 1
        if done.failure is not None:
            self._failures.add(done, has_callback=done.on_done is not None)
        if done.on_done is not None:
            done.on_done(done)

    def _run_worker(self, client: StoreClient, queue: SimpleQueue[StorePending | None]) -> None:
        try:
            with client.borrow_store() as store:
                while (pending := queue.get()) is not None and not self._is_abandoned:
                    store.submit(pending.request, partial(pending.on_response, self._done.put))
        except BaseException as error:  # noqa: BLE001 - the batch re-raises it in the submitting thread
            self._done.put(error)


class StoreClient:
    """A client of an external store. Use it as a context manager to close its connections."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self._idle: list[Store] = []
        self.skipped: Counter[str] = Counter()
        """The number of keys that the last `scan` skipped, by message template."""

    def __enter__(self) -> StoreClient:
        return self

    def __exit__(self, *exception: object) -> None:
        while self._idle:
            self._idle.pop().close()
        self.target.close()

    @contextmanager
    def borrow_store(self) -> Iterator[Store]:
        """Lend an idle or new connection to the calling thread for the duration of the block."""
        try:
            store = self._idle.pop()
        except IndexError:
            store = self.target.open_store()
        try:
            yield store
        finally:
            self._idle.append(store)

    def batch(
        self,
        in_flight: int | None = None,
        *,
        ordered: bool = False,
        on_done: OnRequest | None = None,
        raise_errors: bool = True,
    ) -> StoreBatch:
        """Return a batch of concurrent requests. Requests for one key always stay in order."""
        return StoreBatch(
            self, in_flight or self.usual_in_flight, on_done, raise_errors=raise_errors
        )

    @property
    def usual_in_flight(self) -> int:
        """The default in-flight limit.

        The store's size is unknown, so this is the limit for a one-node kvctl cluster.
        """
        return default_in_flight(1)

    def scan(
        self, prefix: str | bytes = "", *, keys_only: bool = False, r: Quorum | None = None
    ) -> Iterator[StoreRecord]:
        """Yield the records with a key prefix, and count unrepresentable data in `skipped`.

        `r` has no effect, because the target's options fix its read quorum.
        """
        text = _text(prefix)
        self.skipped.clear()
        with self.borrow_store() as store:
            if keys_only:
                yield from (StoreRecord(key, ()) for key in store.keys(text))
                return
            try:
                for record in store.records(text):
                    if record.values is None:
                        self.skipped[NO_VALUE] += 1
                        continue
                    yield record
            except StoreError as error:
                if error.cause == PERMISSION_DENIED and not text:
                    narrow = "give a key prefix if the user can read only some keys"
                    error.advice = Advice.join(error.advice, narrow, separator=", or ")
                raise

    def describe(self) -> Target:
        """Return the target in place of a cluster description.

        Like a description, it has a `quorum`, but it has no topology.
        """
        return self.target


def connect_external(url: str, options: RequestOptions = DEFAULT_OPTIONS) -> StoreClient:
    """Return a client of the store at `url`. Errors from `open_target` propagate."""
    return StoreClient(open_target(url, options))
