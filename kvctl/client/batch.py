"""Many requests in flight at once: throughput without threads.

    with client.batch() as batch:
        for key, value in records:
            batch.put(key, value, on_done=report)      # blocks while the batch is full
        batch.put_all(more_records)                    # the same for each, at less cost
        batch.get_all(keys, on_done=report)

Submitting queues a request and returns a `Pending`. Requests queued in one pass travel together.
They wait for more while their node is busy with as many (`Connection.gathers`). A slot frees when a
request is done, so a batch is a closed loop of fixed depth. `usual_in_flight` is its depth if the
caller names none.

Callbacks run between passes, in this thread. They may submit (the slot of the request that is done
is free already) but not wait. A failure is kept in its `Pending` and counted in `failed`: nothing
is raised on leaving the block, which waits for everything that is outstanding. An exception in the
block ends all that at once: such a write may or may not be stored, and `failed` does not count it.

With `ordered`, two requests of one key are never in flight together. The second is sent when the
first has succeeded or failed. A put with `joins` is not sent if the first has failed: it fails,
too. Requests of different keys overtake each other.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from numbers import Real
from typing import TYPE_CHECKING, TypeVar

from kvctl.client.request import Pending, PendingGet, PendingPage, PendingPut, Place
from kvctl.client.request_builder import RequestBuilder, wrong_type
from kvctl.client.request_loop import RequestLoop
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl_node.causality.restore import KeptObject

IN_FLIGHT_MAX = 65_536
IN_FLIGHT_BYTES_MAX = 64 * 1024 * 1024
"""Keys and values outstanding in one batch; large values lower the number in flight."""
IN_FLIGHT_USUAL = 256
IN_FLIGHT_PER_NODE = 20

Submitted = TypeVar("Submitted", bound=Pending)


def usual_in_flight(nodes: int) -> int:
    """How many requests to keep going if nobody says: 256, or 20 for each node if that is more.

    Nodes handle together what arrives together. So the cost of a request depends on how many there
    are for each node, not on how many there are.
    """
    return max(IN_FLIGHT_USUAL, IN_FLIGHT_PER_NODE * nodes)


class Batch:
    """Keeps up to `in_flight` requests going. Made by `Client.batch`; belongs to its thread."""

    def __init__(
        self,
        loop: RequestLoop,
        builder: RequestBuilder,
        in_flight: int,
        *,
        ordered: bool = False,
        collect: bool = False,
        on_done: Callable[[Pending], None] | None = None,
    ) -> None:
        if not isinstance(in_flight, int | Real):
            raise wrong_type(in_flight, "in_flight must be a number")
        if not 1 <= in_flight <= IN_FLIGHT_MAX:
            raise InvalidRequestError(
                f"in_flight must be between 1 and {IN_FLIGHT_MAX}, not {in_flight}"
            )
        self.failed = 0
        """How many requests have failed so far."""
        self.outstanding = 0
        """How many are submitted and not done."""
        self._outstanding_bytes = 0
        self._in_flight = in_flight
        self._loop = loop
        self._builder = builder
        self._on_done = on_done
        self._last_of_key: dict[bytes, Pending] | None = {} if ordered else None
        self._completed: deque[Pending] | None = deque() if collect else None
        self._settle_bound = self._settle

    def put(
        self,
        key: str | bytes,
        value: bytes | str,
        *,
        w: int | None = None,
        mode: str | None = None,
        context: str | None = None,
        blind: bool = False,
        joins: bool = False,
        timeout_s: float | None = None,
        on_done: Callable[[Pending], None] | None = None,
    ) -> PendingPut:
        """Submit a put; blocks while the batch is full. Options as in `Client.put`.

        With `joins`, in a batch that is `ordered`, it fails unsent when the request of its key that
        it waits for has failed. Raises `InvalidRequestError` for wrong arguments; every other
        failure is in the `Pending`.
        """
        terms = self._builder.put_terms(w, mode, context, blind, timeout_s=timeout_s)
        return self._submit(self._builder.put(key, value, terms), on_done, joins)

    def put_all(
        self,
        pairs: Iterable[tuple[str | bytes, bytes | str]],
        *,
        w: int | None = None,
        mode: str | None = None,
        blind: bool = False,
        on_done: Callable[[Pending], None] | None = None,
    ) -> None:
        """Submit a put for each (key, value); blocks whenever the batch is full.

        Does what `put` does, at less cost for each. Raises `InvalidRequestError` at the first wrong
        pair; those before it are submitted. If a callback raises, the last pair taken from `pairs`
        may not be submitted.
        """
        put, terms = self._builder.put, self._builder.put_terms(w, mode, blind=blind)
        for key, value in pairs:
            self._submit(put(key, value, terms), on_done)

    def delete(
        self,
        key: str | bytes,
        *,
        context: str | None = None,
        blind: bool = False,
        w: int | None = None,
        mode: str | None = None,
        joins: bool = False,
        timeout_s: float | None = None,
        on_done: Callable[[Pending], None] | None = None,
    ) -> PendingPut:
        """Submit a delete; otherwise as `put`."""
        terms = self._builder.put_terms(w, mode, context, blind, timeout_s=timeout_s)
        return self._submit(self._builder.delete(key, terms), on_done, joins)

    def restore(
        self,
        key: str,
        kept: KeptObject,
        *,
        context: str,
        on_done: Callable[[Pending], None] | None = None,
    ) -> None:
        """Submit what a backup had of a key, in the place of all that `context` has seen.

        Otherwise as `put`.
        """
        self._submit(self._builder.restore(key, kept, context), on_done)

    def get(
        self,
        key: str | bytes,
        *,
        r: int | None = None,
        mode: str | None = None,
        repair: str = "async",
        lists: bool = False,
        via: str | None = None,
        timeout_s: float | None = None,
        on_done: Callable[[Pending], None] | None = None,
    ) -> PendingGet:
        """Submit a get; otherwise as `put`. Options as in `Client.get`. `lists`: it belongs to a
        listing of many keys, and says when each version was written."""
        terms = self._builder.get_terms(r, mode, repair, via, timeout_s, lists=lists)
        return self._submit(self._builder.get(key, terms), on_done)

    def scan(
        self,
        place: Place,
        prefix: bytes = b"",
        *,
        limit: int,
        on_done: Callable[[Pending], None] | None = None,
    ) -> PendingPage:
        """Submit one page of a scan for keys, from a place on."""
        return self._submit(self._builder.page(place, prefix, limit=limit), on_done)

    def get_all(
        self,
        keys: Iterable[str | bytes],
        *,
        r: int | None = None,
        mode: str | None = None,
        repair: str = "async",
        on_done: Callable[[Pending], None] | None = None,
    ) -> None:
        """Submit a get for each key, at less cost than `get`."""
        get, terms = self._builder.get, self._builder.get_terms(r, mode, repair)
        for key in keys:
            self._submit(get(key, terms), on_done)

    @property
    def room(self) -> int:
        """How many more requests can be submitted without blocking, large values apart."""
        return self._in_flight - self.outstanding

    def check(
        self, key: str | bytes, value: str | bytes | None, *, context: str | None = None
    ) -> None:
        """Raise what `put` would raise about its arguments, and submit nothing."""
        key = self._builder.key_bytes(key)
        if context is not None:
            self._builder.token(key, context)
        if value is not None:
            self._builder.value_bytes(value)

    def check_siblings(self, values: Sequence[bytes | None]) -> None:
        """Raise what a node would raise if a key had these siblings."""
        self._builder.check_siblings(values)

    def turn(self, descriptor: int) -> None:
        """One pass: send, take in answers, call back.

        It waits for an answer, for something to read from `descriptor`, or 50 ms at most.
        """
        self._loop.wake_on(descriptor)
        self._loop.turn()

    def wait(self) -> None:
        """Block until nothing is outstanding."""
        while self.outstanding:
            self._loop.turn()

    def completed(self) -> Iterator[Pending]:
        """Requests in the order in which they finished, until none is outstanding; blocking.

        Only for a batch made with `collect=True`, which keeps finished requests for it.
        """
        if self._completed is None:
            raise InvalidRequestError(
                "this batch does not collect completed requests",
                hint="create the batch with `collect=True`, or pass an `on_done` callback",
            )
        while self._completed or self.outstanding:
            if self._completed:
                yield self._completed.popleft()
            else:
                self._loop.turn()

    def __enter__(self) -> Batch:
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        if error is None:
            self.wait()
        else:
            self._loop.abandon(self._settle_bound)
            self.outstanding = self._outstanding_bytes = 0
            if self._last_of_key is not None:
                self._last_of_key.clear()

    def _submit(
        self,
        pending: Submitted,
        on_done: Callable[[Pending], None] | None,
        joins: bool = False,
    ) -> Submitted:
        """Send it in the next pass, or when there is room for it. HOT PATH."""
        size = pending.content_bytes
        if (
            not 0 < self.outstanding < self._in_flight
            or self._outstanding_bytes + size > IN_FLIGHT_BYTES_MAX
        ):
            self._make_room(size)
            pending.restart_clock()
        pending.joins = joins
        self.outstanding += 1
        self._outstanding_bytes += size
        pending.on_settled = self._settle_bound
        pending.on_done = on_done if on_done is not None else self._on_done
        if self._last_of_key is not None:
            before = self._last_of_key.get(pending.key)
            self._last_of_key[pending.key] = pending
            if before is not None:
                before.next = pending
                return pending
        self._loop.submit(pending)
        return pending

    def _make_room(self, size: int) -> None:
        """Turn the loop until there is a slot, and room for `size` bytes more.

        A request larger than the whole allowance still goes, alone. If nothing is under way, the
        loop may have stood still for hours. Then it first notices which nodes were restarted.
        """
        if not self.outstanding:
            self._loop.catch_up()
        while self.outstanding >= self._in_flight or (
            self.outstanding and self._outstanding_bytes + size > IN_FLIGHT_BYTES_MAX
        ):
            self._loop.turn()

    def _settle(self, pending: Pending) -> None:
        self.outstanding -= 1
        self._outstanding_bytes -= pending.content_bytes
        if pending.error is not None:
            self.failed += 1
        if self._completed is not None:
            self._completed.append(pending)
        if self._last_of_key is None:
            return
        following = pending.next
        if following is not None:
            pending.next = None
            following.restart_clock()
            if pending.error is not None and following.joins:
                self._loop.refuse(following, pending.error)
            else:
                self._loop.submit(following)
        else:
            del self._last_of_key[pending.key]
