"""Request pipelining, which gives high throughput from a single thread.

A batch queues each request and returns a `Pending`. Requests for one node that are queued in the
same turn of the request loop share a frame, and are held back for more while that node is busy
(`Connection.should_coalesce`). A slot is freed when a request completes, so a batch is a closed
loop of fixed depth that applies backpressure to its caller. `Batch` documents the semantics.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from numbers import Real
from typing import TYPE_CHECKING, Unpack

from kvctl.client.arguments import Pairs, check_keys, iterate_pairs, unique_elements
from kvctl.client.batch_failures import BatchFailures, see_failure
from kvctl.client.batch_protocols import ReadWriteBatch
from kvctl.client.operations import (
    DELETE,
    GET,
    INCREMENT,
    PUT,
    SET_ADD,
    SET_REMOVE,
    GetOptions,
    PutOptions,
    UpdateOptions,
    WriteOptions,
    wrong_type_error,
)
from kvctl.client.read_window import WINDOW_BYTES, read_limit
from kvctl.client.request import (
    Pending,
    PendingGet,
    PendingIncrement,
    PendingPage,
    PendingPut,
    PendingSetUpdate,
    ScanCursor,
)
from kvctl.client.request_builder import RequestBuilder
from kvctl.client.request_loop import RequestLoop
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client.adaptive_window import AdaptiveWindow
    from kvctl_node.causality.backup_restore import BackupObject

IN_FLIGHT_MAX = 65_536
IN_FLIGHT_BYTES_MAX = 64 * 1024 * 1024
"""The limit that also applies to callbacks, which cannot wait for the window."""
FIRST_READS_MAX = 16
"""The depth of `get_all` until the first response, for nodes that ignore `ClientGet.bytes_max`."""
IN_FLIGHT_DEFAULT = 256
IN_FLIGHT_PER_NODE = 20
_RESTORED = "restored"
"""The name in the dots of a counter or a set that was written as a whole."""


def default_in_flight(nodes: int) -> int:
    """Return the default depth of a batch: 256, or 20 per node if that is more.

    A node processes requests that arrive together as a group, so the cost of a request depends on
    the number in flight per node, not on the total.
    """
    return max(IN_FLIGHT_DEFAULT, IN_FLIGHT_PER_NODE * nodes)


class Batch(ReadWriteBatch):
    """A pipeline that keeps many requests in flight. Create one with `Client.batch`.

        with client.batch() as batch:
            for key, value in records:
                batch.put(key, value, on_done=report)   # blocks while full
            batch.put_all(more_records)                 # the same, with less overhead
            batch.get_all(keys, on_done=report)

    `put`, `get` and the other single-key methods take the same options as in `Client`. Submitting a
    request blocks while the batch is full, which means that `in_flight` requests or 8 MiB of keys
    and values are outstanding. Requests make progress only while a call on the batch or its client
    is blocking. A request's timeout and TTL start when it gets a slot. Reads of large values are
    sent 8 MiB at a time, and their timeout restarts while they wait. Use a batch only from its
    client's thread.

    An invalid argument or a closed client raises `InvalidRequestError` immediately. Any other
    failure that a method does not list, including an unknown `via` node, is stored in the request's
    `Pending.error` and counted in `failed`.

    Leaving the `with` block waits for all outstanding requests. It then raises `BatchError` if the
    program has not seen a failure: the request had no callback, `completed` did not yield it, and
    the block did not read its `error` or `result`, or `failed`, after it had failed. To check the
    outcomes after the block instead, pass `raise_errors=False`. If the block raises an exception,
    outstanding requests are abandoned: such a write may or may not be applied, and `failed` does
    not count it.

    Callbacks run in the calling thread. A callback may submit a request, because the completed
    request's slot is already free, but it must not wait for one.
    """

    def __init__(
        self,
        loop: RequestLoop,
        builder: RequestBuilder,
        in_flight: int,
        *,
        ordered: bool = False,
        collect: bool = False,
        on_done: Callable[[Pending], None] | None = None,
        raise_errors: bool = True,
    ) -> None:
        if not isinstance(in_flight, int | Real):
            raise wrong_type_error(in_flight, "`in_flight` must be a number")
        if not 1 <= in_flight <= IN_FLIGHT_MAX:
            raise InvalidRequestError(
                f"`in_flight` must be between 1 and {IN_FLIGHT_MAX}, not {in_flight}"
            )
        if on_done is not None and not callable(on_done):
            raise wrong_type_error(on_done, "`on_done` must be callable")
        self._failures = BatchFailures(raise_errors=raise_errors)
        self.outstanding = 0
        """Number of requests that have been submitted and have not completed."""
        self._outstanding_bytes = 0
        self._in_flight = in_flight
        self._bytes_max = WINDOW_BYTES
        self._window: AdaptiveWindow | None = None
        self._read_bytes_max = read_limit(in_flight)
        self._loop = loop
        self._builder = builder
        self._on_done = on_done
        self._last_by_key: dict[bytes, Pending] | None = {} if ordered else None
        self._completed: deque[Pending] | None = deque() if collect else None
        self._on_complete_bound = self._on_complete

    @PUT.document
    def put(
        self,
        key: str | bytes,
        value: bytes | str,
        *,
        joins: bool = False,
        on_done: Callable[[Pending], None] | None = None,
        **options: Unpack[PutOptions],
    ) -> PendingPut:
        """Submit a `Client.put`.

        Args:
            key: The key, as text or UTF-8 bytes.
            value: The value. Text is encoded as UTF-8.
            joins: In an `ordered` batch, depend on the outstanding request for the same key. If
                that request fails, this one fails with the same error and is never sent.
            on_done: Called with the request when it completes, instead of the batch's callback.
            **options: See `PutOptions`.

        Raises:
            `UnavailableError`: An expiry was given, but the cluster has not enabled expiry.
        """
        builder = self._builder
        encoded = builder.encode_write(PUT, options)
        return self._submit(builder.write(key, builder.value_bytes(value), encoded), on_done, joins)

    @PUT.document
    def put_all(
        self,
        pairs: Pairs,
        *,
        on_done: Callable[[Pending], None] | None = None,
        **options: Unpack[PutOptions],
    ) -> None:
        """Submit a `put` for each (key, value) pair, with the same options and less overhead.

        To get the outcomes, use `on_done`, `completed` or `failed`.

        Args:
            pairs: A mapping or an iterable, consumed lazily, so the pairs before an invalid one are
                submitted. If a callback raises an exception, the last pair taken may not have been
                submitted.
            on_done: Called with the request when it completes, instead of the batch's callback.
            **options: See `PutOptions`.
        """
        write, value_bytes = self._builder.write, self._builder.value_bytes
        encoded = self._builder.encode_write(PUT, options)
        for key, value in iterate_pairs(pairs):
            self._submit(write(key, value_bytes(value), encoded), on_done)

    @DELETE.document
    def delete(
        self,
        key: str | bytes,
        *,
        joins: bool = False,
        on_done: Callable[[Pending], None] | None = None,
        **options: Unpack[WriteOptions],
    ) -> PendingPut:
        """Submit a `Client.delete`.

        Args:
            key: The key, as text or UTF-8 bytes.
            joins: In an `ordered` batch, depend on the outstanding request for the same key. If
                that request fails, this one fails with the same error and is never sent.
            on_done: Called with the request when it completes, instead of the batch's callback.
            **options: See `WriteOptions`.
        """
        encoded = self._builder.encode_write(DELETE, options)
        return self._submit(self._builder.write(key, None, encoded), on_done, joins)

    @INCREMENT.document
    def increment(
        self,
        key: str | bytes,
        by: int = 1,
        *,
        joins: bool = False,
        on_done: Callable[[Pending], None] | None = None,
        **options: Unpack[UpdateOptions],
    ) -> PendingIncrement:
        """Submit a `Client.increment`.

        Args:
            key: The key, as text or UTF-8 bytes.
            by: The amount to add, a signed 64-bit integer.
            joins: In an `ordered` batch, depend on the outstanding request for the same key. If
                that request fails, this one fails with the same error and is never sent.
            on_done: Called with the request when it completes, instead of the batch's callback.
            **options: See `UpdateOptions`.

        Raises:
            `UnavailableError`: The cluster has not enabled counters and sets.
            `ClusterUnreachableError`: No node has been reached since the client was created.
        """
        return self._submit(self._builder.increment(key, by, options), on_done, joins)

    @SET_ADD.document
    def set_add(
        self,
        key: str | bytes,
        *elements: bytes | str,
        joins: bool = False,
        on_done: Callable[[Pending], None] | None = None,
        **options: Unpack[UpdateOptions],
    ) -> PendingSetUpdate:
        """Submit a `Client.set_add`.

        Args:
            key: The key, as text or UTF-8 bytes.
            elements: One or more elements. Text is encoded as UTF-8.
            joins: In an `ordered` batch, depend on the outstanding request for the same key. If
                that request fails, this one fails with the same error and is never sent.
            on_done: Called with the request when it completes, instead of the batch's callback.
            **options: See `UpdateOptions`.

        Raises:
            `UnavailableError`: The cluster has not enabled counters and sets.
            `ClusterUnreachableError`: No node has been reached since the client was created.
        """
        return self._submit(
            self._builder.update_set(SET_ADD, key, elements, options), on_done, joins
        )

    @SET_REMOVE.document
    def set_remove(
        self,
        key: str | bytes,
        *elements: bytes | str,
        joins: bool = False,
        on_done: Callable[[Pending], None] | None = None,
        **options: Unpack[UpdateOptions],
    ) -> PendingSetUpdate:
        """Submit a `Client.set_remove`.

        Args:
            key: The key, as text or UTF-8 bytes.
            elements: One or more elements. Text is encoded as UTF-8.
            joins: In an `ordered` batch, depend on the outstanding request for the same key. If
                that request fails, this one fails with the same error and is never sent.
            on_done: Called with the request when it completes, instead of the batch's callback.
            **options: See `UpdateOptions`.

        Raises:
            `UnavailableError`: The cluster has not enabled counters and sets.
            `ClusterUnreachableError`: No node has been reached since the client was created.
        """
        return self._submit(
            self._builder.update_set(SET_REMOVE, key, elements, options), on_done, joins
        )

    def restore(
        self,
        key: str | bytes,
        kept: "BackupObject",
        *,
        context: str,
        w: Quorum | None = None,
        on_done: Callable[[Pending], None] | None = None,
    ) -> PendingPut:
        """Submit a write that restores a key's versions from a backup.

        Args:
            key: The key, as text or UTF-8 bytes.
            kept: The versions to restore, which must be within the cluster's limits.
            context: Causal context from a read of the key. The restored versions replace the
                versions that it covers.
            w: Write quorum, as in `put`.
            on_done: Called with the request when it completes, instead of the batch's callback.

        Raises:
            `UnavailableError`: The versions expire, or include a counter or a set, and the
                cluster has not enabled that feature.
        """
        builder = self._builder
        token = builder.context_token(builder.key_bytes(key), context)
        return self._submit(builder.restore(key, kept, token, w), on_done)

    def restore_value(
        self,
        key: str | bytes,
        value: int | Iterable[bytes | str],
        *,
        context: str,
        expires_ms: int | None = None,
        on_done: Callable[[Pending], None] | None = None,
    ) -> PendingPut:
        """Submit a `restore` that sets a counter's total or a set's elements to `value`.

        The value replaces the versions that `context` covers, and is combined with any others of
        its type. With `expires_ms`, the key expires at that Unix time.
        """
        from kvctl_node.causality.backup_restore import BackupObject  # noqa: PLC0415 - keeps `kvctl scan` fast

        if isinstance(value, str | bytes | bool) or not isinstance(value, int | Iterable):
            raise wrong_type_error(value, "`value` must be an integer or an iterable of elements")
        parts = (b"%d" % value,) if isinstance(value, int) else unique_elements(value)
        kept = BackupObject(
            {_RESTORED: len(parts)},
            tuple((_RESTORED, counter, part) for counter, part in enumerate(parts, 1)),
            (expires_ms,) * len(parts),
            (ValueType.COUNTER if isinstance(value, int) else ValueType.SET,) * len(parts),
        )
        return self.restore(key, kept, context=context, on_done=on_done)

    @GET.document
    def get(
        self,
        key: str | bytes,
        *,
        lists: bool = False,
        on_done: Callable[[Pending], None] | None = None,
        **options: Unpack[GetOptions],
    ) -> PendingGet:
        """Submit a `Client.get`.

        Args:
            key: The key, as text or UTF-8 bytes.
            lists: Mark the read as part of a multi-key listing. Nodes do not count it as a
                separate operation, and the result includes `GetResult.written_ms`.
            on_done: Called with the request when it completes, instead of the batch's callback.
            **options: See `GetOptions`.
        """
        encoded = self._builder.encode_get(options, lists)
        return self._submit(self._builder.get(key, encoded, self._read_bytes_max), on_done)

    def scan(
        self,
        place: ScanCursor,
        prefix: bytes = b"",
        *,
        limit: int,
        on_done: Callable[[Pending], None] | None = None,
    ) -> PendingPage:
        """Submit a request for one `Page` of a keys-only scan.

        The page has up to `limit` keys that start with `prefix`. `place` is `(0, b"")` for the
        first page, and then the previous page's `following`.
        """
        return self._submit(self._builder.page(place, prefix, limit=limit), on_done)

    @GET.document
    def get_all(
        self,
        keys: Iterable[str | bytes],
        *,
        on_done: Callable[[Pending], None] | None = None,
        **options: Unpack[GetOptions],
    ) -> None:
        """Submit a `get` for each key, with the same options and less overhead.

        To get the results, use `on_done` or `completed`.

        Args:
            keys: An iterable that is consumed lazily, so the keys before an invalid one are
                submitted.
            on_done: Called with the request when it completes, instead of the batch's callback.
            **options: See `GetOptions`.
        """
        get, encoded = self._builder.get, self._builder.encode_get(options)
        check_keys(keys)
        bytes_max = self._read_bytes_max
        for count, key in enumerate(keys):
            if count == FIRST_READS_MAX and not self._loop.is_in_turn:
                while self.outstanding >= count:
                    self._loop.turn()
            self._submit(get(key, encoded, bytes_max), on_done)

    @property
    def room(self) -> int:
        """Number of free slots, or 0 if the batch has reached its size limit."""
        is_full = self._outstanding_bytes >= self._bytes_max
        return 0 if is_full else self._in_flight - self.outstanding

    def check(
        self, key: str | bytes, value: str | bytes | None, *, context: str | None = None
    ) -> None:
        """Validate the arguments of a put or delete without submitting it.

        Args:
            key: The key to validate.
            value: The value to validate, or None for a delete.
            context: The causal context to validate, if any.

        Raises:
            `TooLargeError`: The key or value exceeds the cluster's limit.
            `WrongContextError`: The context is corrupt or belongs to another key or cluster.
            `InvalidRequestError`: An argument is invalid for another reason.
        """
        key = self._builder.key_bytes(key)
        if context is not None:
            self._builder.context_token(key, context)
        if value is not None:
            self._builder.value_bytes(value)

    def check_siblings(self, values: Sequence[bytes | None]) -> None:
        """Check that a key could hold these siblings, without submitting anything.

        Args:
            values: The value of each sibling, or None for a tombstone.

        Raises:
            `TooLargeError`: The siblings exceed the cluster's limit on their number or size.
        """
        self._builder.check_siblings(values)

    def turn(self, descriptor: int, *, blocks: bool = True) -> None:
        """Run one turn of the request loop: send requests, read responses and run callbacks.

        Use this to drive a batch from your own I/O loop. The call returns when a response arrives,
        when `descriptor` becomes readable, or after about 50 ms.

        Args:
            descriptor: A file descriptor that ends the wait when it is readable. It remains
                registered with the client after the call.
            blocks: Whether to wait. If false, the call handles only what has already arrived.

        Raises:
            `InvalidRequestError`: The client is closed, or the call was made from a callback
                or while another thread is using the client.
        """
        self._loop.wake_on(descriptor)
        self._loop.turn(blocks=blocks)

    def wait(self, timeout_s: float | None = None) -> None:
        """Block until every submitted request has completed. Request errors are not raised.

        Args:
            timeout_s: Seconds after which to return anyway.

        Raises:
            `InvalidRequestError`: Requests are outstanding, but the client is closed or
                `Pending.wait` would raise this error.
        """
        if timeout_s is None:
            while self.outstanding:
                self._loop.turn()
            return
        if not isinstance(timeout_s, int | float):
            raise wrong_type_error(timeout_s, "timeout must be a number of seconds")
        deadline_s = self._loop.monotonic() + timeout_s
        while self.outstanding and (left_s := deadline_s - self._loop.monotonic()) > 0:
            self._loop.turn_for(min(left_s, 60))

    def completed(self) -> Iterator[Pending]:
        """Yield each request as it succeeds or fails, blocking until none is outstanding.

        Raises:
            `InvalidRequestError`: The batch was not created with `collect=True`.
        """
        if self._completed is None:
            raise InvalidRequestError(
                "this batch does not collect completed requests",
                hint="create the batch with `collect=True`, or pass an `on_done` callback",
            )
        while self._completed or self.outstanding:
            if self._completed:
                pending = self._completed.popleft()
                see_failure(pending)
                yield pending
            else:
                self._loop.turn()

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        if error is None:
            self.wait()
            self._failures.raise_unseen()
        else:
            self._loop.abandon(self._on_complete_bound)
            self.outstanding = self._outstanding_bytes = 0
            if self._last_by_key is not None:
                self._last_by_key.clear()

    def _submit[PendingT: Pending](
        self,
        pending: PendingT,
        on_done: Callable[[Pending], None] | None,
        joins: bool = False,
    ) -> PendingT:
        """Queue a request for the next turn, first waiting for a free slot. HOT PATH."""
        if on_done is not None and not callable(on_done):
            raise wrong_type_error(on_done, "`on_done` must be callable")
        size = pending.content_bytes
        if (
            not 0 < self.outstanding < self._in_flight
            or self._outstanding_bytes >= self._bytes_max
            or self._outstanding_bytes + size > IN_FLIGHT_BYTES_MAX
        ):
            self._apply_backpressure(size)
            pending.restart_clock()
        pending.joins = joins
        self.outstanding += 1
        self._outstanding_bytes += size
        pending.on_settled = self._on_complete_bound
        pending.on_done = on_done if on_done is not None else self._on_done
        if self._last_by_key is not None:
            previous = self._last_by_key.get(pending.key)
            self._last_by_key[pending.key] = pending
            if previous is not None:
                previous.next = pending
                return pending
        self._loop.submit(pending)
        return pending

    def _apply_backpressure(self, size: int) -> None:
        """Block the caller and run the request loop until a slot and `size` bytes are free.

        A request that exceeds the byte limit is sent alone. If no request is outstanding, the loop
        may have been idle for hours, so this method first checks for nodes that have restarted.
        """
        if not self.outstanding:
            self._loop.catch_up()
        while (
            self.outstanding >= self._in_flight
            or (self.outstanding and self._outstanding_bytes + size > IN_FLIGHT_BYTES_MAX)
            or (self._outstanding_bytes >= self._bytes_max and not self._loop.is_in_turn)
        ):
            self._loop.turn()

    def _on_complete(self, pending: Pending) -> None:
        """Free a completed request's slot, and release the next request for the same key."""
        self.outstanding -= 1
        self._outstanding_bytes -= pending.content_bytes
        if self._window is not None:
            self._window.observe(pending)
            self._bytes_max = self._window.bytes_max
        if pending.failure is not None:
            self._failures.add(pending, has_callback=pending.on_done is not None)
        if self._completed is not None:
            self._completed.append(pending)
        if self._last_by_key is None:
            return
        successor = pending.next
        if successor is not None:
            pending.next = None
            successor.restart_clock()
            if pending.failure is not None and successor.joins:
                self._loop.fail_unsent(successor, pending.failure)
            else:
                self._loop.submit(successor)
        else:
            del self._last_by_key[pending.key]


def restore_with_token(
    batch: Batch, key: str, kept: BackupObject, token: bytes, on_done: Callable[[Pending], None]
) -> None:
    """Submit a `Batch.restore` whose context is the `binary_context` of a read. HOT PATH."""
    batch._submit(batch._builder.restore(key, kept, token), on_done)


def submit_time_request(batch: Batch, on_done: Callable[[Pending], None]) -> None:
    """Submit a `PendingTime`."""
    batch._submit(batch._builder.cluster_time(), on_done)


def follow_window(batch: Batch, window: AdaptiveWindow) -> None:
    """Make a batch keep within the limit of `window`, which learns from its requests."""
    batch._window, batch._bytes_max = window, window.bytes_max
