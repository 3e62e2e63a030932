"""Accepting connections without running out of file descriptors.

asyncio's server accepts its whole backlog before any protocol can reject a connection. A burst then
takes every free descriptor, and the gateway can neither identify a client nor open a file.
"""

import asyncio
import socket
from collections.abc import Callable
from typing import Final

STARTING_MAX: Final = 32
"""The limit on connections that have been accepted, but not yet handed to their protocol."""
ACCEPTOR_FDS: Final = 2 * STARTING_MAX
"""The descriptors of those connections, and of as many rejected ones that are about to close."""
_RETRY_S: Final = 0.1


class Acceptor:
    """A listening socket whose excess connections wait in the kernel's backlog."""

    def __init__(self, listener: socket.socket, protocol: Callable[[], asyncio.Protocol]) -> None:
        self._listener = listener
        self._protocol = protocol
        self._loop = asyncio.get_running_loop()
        self._starting: set[asyncio.Task[object]] = set()
        self._retry: asyncio.TimerHandle | None = None
        self._watch()

    def close(self) -> None:
        """Stop listening. The open connections are not affected."""
        if self._retry is not None:
            self._retry.cancel()
        self._loop.remove_reader(self._listener)
        self._listener.close()

    def _watch(self) -> None:
        self._loop.add_reader(self._listener, self._accept)

    def _accept(self) -> None:
        while len(self._starting) < STARTING_MAX:
            try:
                accepted, _ = self._listener.accept()
            except BlockingIOError, ConnectionError:
                return
            except OSError:  # The system is out of descriptors or memory.
                self._loop.remove_reader(self._listener)
                self._retry = self._loop.call_later(_RETRY_S, self._watch)
                return
            start = self._loop.connect_accepted_socket(self._protocol, accepted)
            task: asyncio.Task[object] = self._loop.create_task(start)
            self._starting.add(task)
            task.add_done_callback(self._starting.discard)
