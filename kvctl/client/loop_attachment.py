"""The link between an asyncio client and the event loop that currently drives it.

An idle client can move to another event loop while the previous one is blocked or runs in another
thread. Only an event loop's own thread may unregister its readers, so that can happen much later,
when the client has already closed a socket and the descriptor number has been reused. An attachment
therefore watches duplicates of the descriptors, which stay open until it has unregistered them.
"""

import asyncio
import os
import weakref
from collections.abc import Callable

import zmq

from kvctl_node.runtime.fd_limits import ensure_spare_fds
from kvctl_node.runtime.transport.poller import SocketPoll


class LoopAttachment:
    """A client's readers, scheduled callbacks and calls in one event loop."""

    def __init__(self, slots: int, run_turn: Callable[[LoopAttachment], None]) -> None:
        """Attach to the running event loop, with at most `slots` requests in flight."""
        self.event_loop = asyncio.get_running_loop()
        self.slots = asyncio.Semaphore(slots)
        self.calls = 0
        """Number of calls in progress, including those that wait for a slot."""
        self.timer: asyncio.Handle | None = None
        self._run_turn = run_turn
        self._next_turn: asyncio.Handle | None = None
        self._duplicates: dict[int, int] = {}
        # An event loop that is closed while it is stopped drops the call to `_release`.
        weakref.finalize(self, _close_all, self._duplicates).atexit = False

    def watch(self, descriptor: int) -> None:
        """Run a turn whenever `descriptor` is readable."""
        duplicate = self._duplicates[descriptor] = os.dup(descriptor)
        self.event_loop.add_reader(duplicate, self.schedule_turn)

    def unwatch(self, descriptor: int) -> None:
        """Stop watching a descriptor, if it is watched."""
        if (duplicate := self._duplicates.pop(descriptor, None)) is not None:
            if not self.event_loop.is_closed():
                self.event_loop.remove_reader(duplicate)
            os.close(duplicate)

    def schedule_turn(self) -> None:
        """Run a turn in the event loop's next iteration, unless one is already scheduled."""
        if self._next_turn is None:
            self._next_turn = self.event_loop.call_soon(self._on_turn)

    def release(self) -> None:
        """Remove everything from the event loop. Any thread may call this."""
        if not call_in_loop(self.event_loop, self._release):
            self._release()

    def forget(self) -> None:
        """Leave the readers registered in a forked child, whose parent shares the selector."""
        self._duplicates.clear()

    def _on_turn(self) -> None:
        self._next_turn = None
        self._run_turn(self)

    def _release(self) -> None:
        for descriptor in list(self._duplicates):
            self.unwatch(descriptor)
        for handle in (self._next_turn, self.timer):
            if handle is not None:
                handle.cancel()


class MirroredPoll(SocketPoll):
    """A poller that also registers its sockets with the current attachment, if there is one."""

    def __init__(self) -> None:
        super().__init__(forks=True)
        self._attachment: LoopAttachment | None = None

    @property
    def needs_recheck(self) -> bool:
        """Whether a socket may be ready even though its descriptor will not signal that."""
        return bool(self._needs_recheck)

    def mirror_to(self, attachment: LoopAttachment | None) -> None:
        """Register all sockets with `attachment` from now on. Raises `OpenFilesError`."""
        if attachment is not None:
            ensure_spare_fds(len(self._sockets), "this process")
        self._attachment = attachment
        if attachment is not None:
            for descriptor in self._sockets:
                attachment.watch(descriptor)

    def add_socket(self, socket: zmq.Socket[bytes], events: int = int(zmq.POLLIN)) -> int:
        descriptor = super().add_socket(socket, events)
        if self._attachment is not None:
            self._attachment.watch(descriptor)
        return descriptor

    def remove(self, descriptor: int) -> None:
        if self._attachment is not None:
            self._attachment.unwatch(descriptor)
        super().remove(descriptor)


def call_in_loop(event_loop: asyncio.AbstractEventLoop, callback: Callable[[], None]) -> bool:
    """Call `callback` in an event loop, at once if the caller runs in it.

    Return False, without calling it, if the event loop is closed.
    """
    try:
        is_current = asyncio.get_running_loop() is event_loop
    except RuntimeError:
        is_current = False
    if is_current:
        callback()
        return True
    try:
        event_loop.call_soon_threadsafe(callback)
    except RuntimeError:
        return False
    return True


def _close_all(duplicates: dict[int, int]) -> None:
    while duplicates:
        os.close(duplicates.popitem()[1])
