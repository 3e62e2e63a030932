"""The request loop, driven by an asyncio event loop instead of by a blocked caller.

The event loop watches the descriptors of the sockets, and runs a non-blocking turn when one is
readable, when requests have been submitted, and when a sweep is due. Requests that tasks submit in
the same iteration of the event loop share a turn, and therefore share frames.

The request loop detaches from the event loop at the first sweep without a waiting task. An idle
client thus costs nothing, can be garbage-collected, and can move to another event loop.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

import zmq

from kvctl.client.clock import monotonic
from kvctl.client.connection import ConnectionState
from kvctl.client.request import Pending
from kvctl.client.request_loop import SWEEP_INTERVAL_S, RequestLoop
from kvctl.client.sockets import NodeSockets
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import InvalidRequestError
from kvctl_node.runtime.transport.poller import SocketPoll

T = TypeVar("T")


class _TopologyNeeded(Exception):
    """A request cannot be validated until the topology has been refreshed."""


class _MirroredPoll(SocketPoll):
    """A poller that also registers its sockets with an event loop, if it is attached to one."""

    def __init__(self) -> None:
        super().__init__(forks=True)
        self._watcher: tuple[asyncio.AbstractEventLoop, Callable[[], None]] | None = None

    @property
    def needs_recheck(self) -> bool:
        """Whether a socket may be ready even though its descriptor will not signal that."""
        return bool(self._needs_recheck)

    def attach(self, event_loop: asyncio.AbstractEventLoop, on_ready: Callable[[], None]) -> None:
        self._watcher = event_loop, on_ready
        for descriptor in self._sockets:
            event_loop.add_reader(descriptor, on_ready)

    def detach(self) -> None:
        if self._watcher is not None:
            for descriptor in self._sockets:
                self._watcher[0].remove_reader(descriptor)
            self._watcher = None

    def add_socket(self, socket: zmq.Socket[bytes], events: int = int(zmq.POLLIN)) -> int:
        descriptor = super().add_socket(socket, events)
        if self._watcher is not None:
            event_loop, on_ready = self._watcher
            event_loop.add_reader(descriptor, on_ready)
        return descriptor

    def remove(self, descriptor: int) -> None:
        if self._watcher is not None:
            self._watcher[0].remove_reader(descriptor)
        super().remove(descriptor)


class AsyncRequestLoop(RequestLoop):
    """A request loop that never blocks. Call `attach` before submitting a request."""

    def __init__(
        self, config: ClusterConfig, sockets: NodeSockets, *, dc: str | None = None
    ) -> None:
        super().__init__(config, sockets, dc=dc)
        self._has_refreshed = False
        self._reset_attachment()

    def _reset_attachment(self) -> None:
        self._group.poll = self._poll = _MirroredPoll()
        self._event_loop: asyncio.AbstractEventLoop | None = None
        self._waiters: dict[int, list[asyncio.Future[None]]] = {}
        """The futures of the waiting tasks, by request ID."""
        self._next_turn: asyncio.Handle | None = None
        self._timer: asyncio.Handle | None = None

    def attach(self) -> asyncio.AbstractEventLoop:
        """Make the running event loop drive the requests, and return it.

        Raises `InvalidRequestError` if another event loop is using the client.
        """
        running = asyncio.get_running_loop()
        previous = self._event_loop
        if running is previous or self.closed:
            return running
        if previous is not None:
            if previous.is_running() or (self._waiters and not previous.is_closed()):
                raise InvalidRequestError(
                    "another event loop is using this client",
                    hint="create a client for each event loop with `kvctl.connect_async()`",
                )
            self._abandon_waiters()
            self._detach()
        self._event_loop = running
        self._poll.attach(running, self._schedule_turn)
        self._timer = running.call_later(SWEEP_INTERVAL_S, self._on_timer)
        return running

    def catch_up(self, *, will_wait: bool = False) -> None:
        """Process pending connection events.

        This is skipped if the event loop is already running turns for other requests.
        """
        if not self._waiters:
            super().catch_up(will_wait=will_wait)

    def refresh_topology(self) -> None:
        """Interrupt the caller so that `with_topology` can fetch the topology without blocking.

        Call this only from within `with_topology`.
        """
        if not self._has_refreshed:
            raise _TopologyNeeded

    async def with_topology(self, prepare: Callable[[], T]) -> T:
        """Call `prepare`. If it needs the current topology, fetch that and call it again.

        The blocking client instead waits for the topology in the middle of validating a request.
        """
        self.attach()
        with suppress(_TopologyNeeded):
            return prepare()
        self.catch_up()
        self.refresher.refresh(monotonic())
        assert self.refresher.last_request is not None
        await self.wait_until_done(self.refresher.last_request, shared=True)
        self._has_refreshed = True
        try:
            return prepare()
        finally:
            self._has_refreshed = False

    async def wait_until_done(self, pending: Pending, *, shared: bool = False) -> None:
        """Wait for a submitted request to finish.

        If the wait is canceled, the request is withdrawn, unless it is `shared`.
        """
        if pending.done:
            return
        future: asyncio.Future[None] = self.attach().create_future()
        self._waiters.setdefault(pending.request.id, []).append(future)
        pending.on_settled = self._wake
        self._schedule_turn()
        try:
            await future
        except asyncio.CancelledError:
            if not shared:
                self._withdraw(pending)
            raise

    def reset_after_fork(self) -> None:
        """Reset the request loop in a forked child, and forget the event loop.

        The event loop itself is not touched, because the parent shares its selector.
        """
        self._reset_attachment()
        super().reset_after_fork()
        self._group.poll = self._poll

    def close(self) -> None:
        """Close the loop and wake the waiting tasks, each of which raises its request's error."""
        self._detach()
        super().close()
        waiters, self._waiters = self._waiters, {}
        for futures in waiters.values():
            _resolve(futures)

    def _wake(self, pending: Pending) -> None:
        _resolve(self._waiters.pop(pending.request.id, []))

    def _withdraw(self, pending: Pending) -> None:
        """Stop sending and retrying a request, and ignore its response."""
        self._waiters.pop(pending.request.id, None)
        if self._in_flight.pop(pending.request.id, None) is not None:
            self._dequeue(pending)
            pending.abandon("the request was canceled before the response arrived")

    def _abandon_waiters(self) -> None:
        """Withdraw the requests of all waiting tasks, without waking the tasks."""
        for request_id in self._waiters.keys() & self._in_flight.keys():
            self._withdraw(self._in_flight[request_id])
        self._waiters.clear()

    def _detach(self) -> None:
        self._poll.detach()
        for handle in (self._next_turn, self._timer):
            if handle is not None:
                handle.cancel()
        self._event_loop = self._next_turn = self._timer = None

    def _schedule_turn(self) -> None:
        if self._next_turn is None and self._event_loop is not None:
            self._next_turn = self._event_loop.call_soon(self._run_turn)

    def _on_timer(self) -> None:
        if self._waiters and self._event_loop is not None:
            # Aim at the sweep itself. A turn that comes just before it would delay it by a period.
            delay_s = self._sweep_at - monotonic()
            self._timer = self._event_loop.call_later(
                delay_s if delay_s > 0 else SWEEP_INTERVAL_S, self._on_timer
            )
            self._schedule_turn()
        else:
            self._detach()

    def _run_turn(self) -> None:
        self._next_turn = None
        try:
            self.turn(blocks=False)
        except Exception as error:
            # The blocking client raises this from its call, for example if no socket can be opened.
            futures = [future for waiting in self._waiters.values() for future in waiting]
            if not futures:
                raise
            self._abandon_waiters()
            for future in futures:
                if not future.done():
                    future.set_exception(error)
            return
        if self._poll.needs_recheck or self.router.to_connect or self._can_flush():
            self._schedule_turn()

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
