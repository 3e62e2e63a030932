"""A poller that waits on many ZeroMQ sockets and file descriptors with one system call.

`zmq.Poller` checks every socket before and after it waits, which costs a system call per socket,
mostly for idle ones such as monitors. `SocketPoll` waits only on the sockets' descriptors (ZMQ_FD).
Such a descriptor becomes readable when the I/O thread has an update for the socket, usually a new
message. It is *edge-triggered*: any call on the socket consumes the update and resets the
descriptor. Callers therefore have two duties:

* After receiving, either drain the socket completely or call `recheck`.
* After sending on a socket that also receives, call `recheck`.

A readable descriptor does not guarantee that a message is waiting.

Each peer has a monitor, so a large cluster has many descriptors. On Linux, `epoll` keeps the list
in the kernel instead of passing it with every call. Forked children would share that list, so
`epoll` is used only in processes that do not fork.
"""

import select
import sys

import zmq

# These are plain integers because combining enum flags costs as much as receiving a frame.
_EVENTS, _POLLIN = int(zmq.EVENTS), int(zmq.POLLIN)
POLL_IN_OUT = int(zmq.POLLIN | zmq.POLLOUT)


class SocketPoll:
    """A poller for sockets and file descriptors, all of which are identified by descriptor."""

    def __init__(self, *, forks: bool = False) -> None:
        """Pass `forks=True` if the process may fork while the poller is in use."""
        if sys.platform == "linux" and not forks:
            self._poll: select.epoll | select.poll = select.epoll()
            self._unit_ms = 1000
        else:
            self._poll, self._unit_ms = select.poll(), 1
        self._sockets: dict[int, tuple[zmq.Socket[bytes], int]] = {}
        """(socket, event mask) by descriptor."""
        self._needs_recheck: set[int] = set()
        """Descriptors that may not signal even though their socket is ready."""

    def add_socket(self, socket: zmq.Socket[bytes], events: int = _POLLIN) -> int:
        """Watch a socket, and return the descriptor by which `wait` identifies it."""
        descriptor = int(socket.getsockopt(zmq.FD))
        self._poll.register(descriptor, select.POLLIN)
        self._sockets[descriptor] = socket, events
        self._needs_recheck.add(descriptor)
        return descriptor

    def set_events(self, descriptor: int, events: int = _POLLIN) -> None:
        """Change the events that a socket is watched for."""
        self._sockets[descriptor] = self._sockets[descriptor][0], events
        self._needs_recheck.add(descriptor)

    def add(self, descriptor: int) -> None:
        """Watch a plain file descriptor for readability."""
        self._poll.register(descriptor, select.POLLIN)

    def remove(self, descriptor: int) -> None:
        """Stop watching a descriptor."""
        self._poll.unregister(descriptor)
        self._sockets.pop(descriptor, None)
        self._needs_recheck.discard(descriptor)

    def recheck(self, descriptor: int) -> None:
        """Make the next `wait` query this socket directly. Unwatched descriptors are ignored."""
        if descriptor in self._sockets:
            self._needs_recheck.add(descriptor)

    def wait(self, timeout_ms: int) -> set[int]:
        """Return the descriptors that may be ready, or an empty set on timeout."""
        ready: set[int] = set()
        if self._needs_recheck:
            for descriptor in self._needs_recheck:
                socket, events = self._sockets[descriptor]
                if int(socket.get(_EVENTS)) & events:
                    ready.add(descriptor)
            self._needs_recheck.clear()
        for descriptor, _ in self._poll.poll(0 if ready else timeout_ms / self._unit_ms):
            ready.add(descriptor)
        return ready
