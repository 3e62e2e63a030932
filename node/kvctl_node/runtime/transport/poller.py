"""Waiting for many ZeroMQ sockets and descriptors at the price of one system call.

`zmq.Poller` checks every socket before and after it waits. That is a system call for each, mostly
for sockets without any traffic, such as monitors. `SocketPoll` waits on the sockets' descriptors
(ZMQ_FD) alone. Such a descriptor becomes readable when the socket's I/O thread has news, most often
that a message came. It is *edge-triggered*: the next call on the socket, whatever it is for, takes
in the news, and the descriptor falls silent. So there are two duties:

* whoever takes messages from a socket goes on until it has no more, or says `ask_again`;
* whoever sends through a socket that also receives says `ask_again`, too.

A descriptor that is readable does not promise a message.

Each peer has a monitor, so there are many descriptors in a large cluster. Linux can keep the list
of them itself (`epoll`); otherwise it is handed over with each call. Such a list is shared with
forked processes, so only a process that forks nothing may have it.
"""

from __future__ import annotations

import select
import sys

import zmq

# Plain integers: combining two members of an enum costs as much as receiving a frame.
_EVENTS, _TO_READ = int(zmq.EVENTS), int(zmq.POLLIN)
TO_READ_OR_SEND = int(zmq.POLLIN | zmq.POLLOUT)


class SocketPoll:
    """What there is to read. Everything is known by its descriptor."""

    def __init__(self, *, forks: bool = False) -> None:
        """`forks`: whether this process may fork while this is in use."""
        if sys.platform == "linux" and not forks:
            self._poll: select.epoll | select.poll = select.epoll()
            self._unit_ms = 1000
        else:
            self._poll, self._unit_ms = select.poll(), 1
        self._sockets: dict[int, tuple[zmq.Socket[bytes], int]] = {}
        """Each with what it is watched for."""
        self._doubtful: set[int] = set()
        """Sockets whose descriptor may be silent though messages wait."""

    def add_socket(self, socket: zmq.Socket[bytes], events: int = _TO_READ) -> int:
        """Watch a socket; its descriptor, by which `wait` speaks of it."""
        descriptor = int(socket.getsockopt(zmq.FD))
        self._poll.register(descriptor, select.POLLIN)
        self._sockets[descriptor] = socket, events
        self._doubtful.add(descriptor)
        return descriptor

    def watch_for(self, descriptor: int, events: int = _TO_READ) -> None:
        """From now on watch a socket for something else."""
        self._sockets[descriptor] = self._sockets[descriptor][0], events
        self._doubtful.add(descriptor)

    def add(self, descriptor: int) -> None:
        """Watch a descriptor that is no socket's."""
        self._poll.register(descriptor, select.POLLIN)

    def remove(self, descriptor: int) -> None:
        """Watch it no longer."""
        self._poll.unregister(descriptor)
        self._sockets.pop(descriptor, None)
        self._doubtful.discard(descriptor)

    def ask_again(self, descriptor: int) -> None:
        """Before waiting, ask this socket, if it is watched, whether a message waits."""
        if descriptor in self._sockets:
            self._doubtful.add(descriptor)

    def wait(self, timeout_ms: int) -> set[int]:
        """Descriptors of all on which something may wait; empty if the time passed before."""
        ready: set[int] = set()
        if self._doubtful:
            for descriptor in self._doubtful:
                socket, events = self._sockets[descriptor]
                if int(socket.get(_EVENTS)) & events:
                    ready.add(descriptor)
            self._doubtful.clear()
        for descriptor, _ in self._poll.poll(0 if ready else timeout_ms / self._unit_ms):
            ready.add(descriptor)
        return ready
