"""The request loop, driven by an asyncio event loop instead of by a blocked caller.

The event loop watches the descriptors of the sockets, and runs a non-blocking turn when one is
readable, when requests have been submitted, and when a sweep is due. Requests that tasks submit in
the same iteration of the event loop share a turn, and therefore share frames.

The request loop belongs to one event loop for as long as a call is in progress there. Between
calls, any other event loop can take it over, even from another thread. A lock guards every step
that touches the request loop, and is never held across an `await`.

The request loop detaches from the event loop at the first sweep without a call in progress or a
health check to evaluate (`slow_nodes`). An idle client thus costs nothing and can be
garbage-collected.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from threading import RLock
from typing import Protocol

from kvctl.client.batch import default_in_flight
from kvctl.client.connection import ConnectionState
from kvctl.client.environment import Environment
from kvctl.client.loop_attachment import LoopAttachment, MirroredPoll, call_in_loop
from kvctl.client.read_window import read_limit
from kvctl.client.request import Pending
from kvctl.client.request_loop import SWEEP_INTERVAL_S, RequestLoop, closed_client_error
from kvctl.client.zmq_transport import ZmqTransport
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import InvalidRequestError, OpenFilesError

_CANCELED = "the request was canceled before the response arrived"


class _TopologyNeeded(Exception):
    """A request cannot be validated until the topology has been refreshed."""


class Watcher(Protocol):
    """The link that makes an event loop run a turn when the transport has input."""

    @property
    def needs_recheck(self) -> bool: ...
    def mirror_to(self, attachment: LoopAttachment | None) -> None: ...


class AsyncRequestLoop(RequestLoop):
    """A request loop that never blocks. Use it only through `call`, `validate` and `close`."""

    extra_fds_per_node = 2

    def __init__(
        self,
        config: ClusterConfig,
        environment: Environment,
        *,
        dc: str | None = None,
        allow_stale: bool | None = None,
    ) -> None:
        super().__init__(config, environment, dc=dc, allow_stale=allow_stale)
        self._has_refreshed = False
        self._reset_attachment()

    def _watch_transport(self) -> Watcher:
        assert isinstance(self._transport, ZmqTransport)
        poll = self._transport.poll = MirroredPoll()
        return poll

    def _reset_attachment(self) -> None:
        self._lock = RLock()
        self._poll = self._watch_transport()
        self._attachment: LoopAttachment | None = None
        self._waiters: dict[int, list[asyncio.Future[None]]] = {}
        """The futures of the waiting tasks, by request ID."""
        self._submitted: list[tuple[Pending, asyncio.Future[None]]] = []
        """The requests submitted since the last turn, each with the future that its task awaits."""

    async def call[PendingT: Pending](self, send: Callable[[], PendingT]) -> PendingT:
        """Wait for a free slot, submit a request with `send`, and return it once it is done.

        Canceling the call withdraws the request. Raises `InvalidRequestError` if the client is
        closed or another event loop is using it.
        """
        attachment = self._begin_call()
        try:
            async with attachment.slots:
                pending = await self._with_topology(attachment, send)
                future = self._wait(attachment, pending)
                self._submitted.append((pending, future))
                try:
                    await future
                except asyncio.CancelledError:
                    with self._lock:
                        self._waiters.pop(pending.request.id, None)
                        self.withdraw([pending], _CANCELED)
                    raise
            return pending
        finally:
            attachment.calls -= 1

    async def validate[T](self, check: Callable[[], T]) -> T:
        """Call `check`, which may need the topology but sends no request. Raises as `call` does."""
        attachment = self._begin_call()
        try:
            return await self._with_topology(attachment, check)
        finally:
            attachment.calls -= 1

    def catch_up(self, *, will_wait: bool = False) -> None:
        """Process pending connection events.

        This is skipped if the event loop is already running turns for other requests.
        """
        if not self._waiters:
            super().catch_up(will_wait=will_wait)

    def refresh_topology(self) -> None:
        """Interrupt the caller, so that `_with_topology` can fetch it without blocking."""
        if not self._has_refreshed:
            raise _TopologyNeeded

    def reset_after_fork(self) -> None:
        """Reset the request loop in a forked child, and forget the event loop."""
        if self._attachment is not None:
            self._attachment.forget()
        self._reset_attachment()
        super().reset_after_fork()
        self._poll = self._watch_transport()  # The transport has replaced its poller.

    def close(self) -> None:
        """Close the loop and wake the waiting tasks, each of which raises its request's error.

        Any thread may call this.
        """
        with self._lock:
            self._detach()
            super().close()
            waiters, self._waiters = self._waiters, {}
        for futures in waiters.values():
            call_in_loop(futures[0].get_loop(), partial(_resolve, futures))

    def _begin_call(self) -> LoopAttachment:
        """Make the running event loop drive the requests, and count a new call in it."""
        with self._lock:
            if self.closed:
                raise closed_client_error()
            attachment = self._attachment
            if attachment is None or attachment.event_loop is not asyncio.get_running_loop():
                attachment = self._take_over(attachment)
            attachment.calls += 1
            return attachment

    def _take_over(self, previous: LoopAttachment | None) -> LoopAttachment:
        if previous is not None:
            if previous.calls and not previous.event_loop.is_closed():
                raise InvalidRequestError(
                    "another event loop is using this client",
                    hint="create a client for each event loop with `kvctl.connect_async()`",
                )
            self._abandon_waiters()
            self._detach()
        slots = default_in_flight(len(self.router.connections))
        self.read_bytes_max = read_limit(slots)
        attachment = self._attachment = LoopAttachment(slots, self._run_turn)
        try:
            self._poll.mirror_to(attachment)
        except OSError, OpenFilesError:
            self._detach()
            raise
        self._set_timer(attachment, SWEEP_INTERVAL_S)
        return attachment

    def _detach(self) -> None:
        attachment, self._attachment = self._attachment, None
        self._submitted = []
        if attachment is not None:
            self._poll.mirror_to(None)
            attachment.release()

    async def _with_topology[T](self, attachment: LoopAttachment, prepare: Callable[[], T]) -> T:
        """Call `prepare`. If it needs the current topology, fetch that and call it again.

        The blocking client instead waits for the topology in the middle of validating a request.
        """
        with self._lock:
            try:
                return prepare()
            except _TopologyNeeded:
                pass
            self.catch_up()
            self.refresher.refresh(self.monotonic())
            request = self.refresher.last_request
        assert request is not None
        await self._wait(attachment, request)
        with self._lock:
            self._has_refreshed = True
            try:
                return prepare()
            finally:
                self._has_refreshed = False

    def _wait(self, attachment: LoopAttachment, pending: Pending) -> asyncio.Future[None]:
        """Return a future that is resolved when a submitted request is done."""
        future: asyncio.Future[None] = attachment.event_loop.create_future()
        with self._lock:
            if pending.done:
                future.set_result(None)
            else:
                self._waiters.setdefault(pending.request.id, []).append(future)
                pending.on_settled = self._wake
                attachment.schedule_turn()
        return future

    def _wake(self, pending: Pending) -> None:
        _resolve(self._waiters.pop(pending.request.id, []))

    def _abandon_waiters(self) -> None:
        """Withdraw the requests of all waiting tasks, without waking the tasks."""
        waiting = self._waiters.keys() & self._in_flight.keys()
        self._waiters.clear()
        self.withdraw([self._in_flight[request_id] for request_id in waiting], _CANCELED)

    def _set_timer(self, attachment: LoopAttachment, delay_s: float) -> None:
        attachment.timer = attachment.event_loop.call_later(delay_s, self._on_timer, attachment)

    def _on_timer(self, attachment: LoopAttachment) -> None:
        with self._lock:
            if attachment is not self._attachment:
                return
            if not (attachment.calls or self._detector.is_measuring):
                self._detach()
                return
            # Aim at the sweep itself. A turn that comes just before it would delay it by a period.
            delay_s = self._sweep_at - self.monotonic()
            self._set_timer(attachment, delay_s if delay_s > 0 else SWEEP_INTERVAL_S)
            attachment.schedule_turn()

    def _run_turn(self, attachment: LoopAttachment) -> None:
        with self._lock:
            if attachment is not self._attachment:
                return
            # A canceled task resumes, and withdraws its request, only after this turn. The turn
            # would send the request first, so it is withdrawn here.
            submitted, self._submitted = self._submitted, []
            if canceled := [pending for pending, future in submitted if future.cancelled()]:
                self.withdraw(canceled, _CANCELED)
            try:
                self.turn(blocks=False)
            except Exception as error:
                # The blocking client raises this from its call, as when no socket can be opened.
                futures = [future for waiting in self._waiters.values() for future in waiting]
                if not futures:
                    raise
                self._abandon_waiters()
                for future in futures:
                    if not future.done():
                        future.set_exception(error)
                return
            if self._poll.needs_recheck or self.router.to_connect or self._can_flush():
                attachment.schedule_turn()

    def _can_flush(self) -> bool:
        return any(
            connection.unsent
            and connection.state is ConnectionState.READY
            and not (connection.is_send_blocked or connection.should_coalesce)
            for connection in self.router.connections.values()
        )


def _resolve(futures: list[asyncio.Future[None]]) -> None:
    for future in futures:
        if not (future.done() or future.get_loop().is_closed()):
            future.set_result(None)
