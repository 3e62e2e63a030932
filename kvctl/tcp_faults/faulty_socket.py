"""Client faults on the connections of a server that polls non-blocking sockets."""

import socket
from contextlib import suppress
from selectors import EVENT_READ, EVENT_WRITE
from typing import NoReturn

from kvctl.tcp_faults.streams import ClientFaults, Stream, reset_on_close


class FaultySocket:
    """A socket's `recv` and `send`, subject to faults.

    Any method may raise `OSError`, after which the server must close the socket.
    """

    def __init__(self, sock: socket.socket, faults: ClientFaults) -> None:
        self._socket = sock
        self._faults = faults
        self.requests, self.replies = Stream(), Stream()
        self._unsent = bytearray()
        """Replies that are due, but that the socket has not accepted yet."""
        self._is_at_eof = False

    @property
    def holds_replies(self) -> bool:
        """Whether some replies have not reached the socket."""
        return bool(self._unsent) or not self.replies.is_clear

    @property
    def is_clear(self) -> bool:
        """Whether no data is delayed or has been lost, in either direction."""
        return self.requests.is_clear and not self.holds_replies

    def events(self, wanted: int) -> int:
        """Return the events to poll the socket for, given those that the server wants."""
        events = wanted & ~EVENT_READ if self._is_at_eof else wanted
        return events | EVENT_WRITE if self._unsent else events

    def recv(self, size: int) -> bytes:
        """Return the next chunk that is due. Raises `BlockingIOError` if there is none."""
        if not self._is_at_eof:
            with suppress(BlockingIOError):
                received = self._socket.recv(size)
                if not received and (self.requests.has_gap or self.replies.has_gap):
                    raise ConnectionAbortedError  # The client has given up on the connection.
                self._is_at_eof = not received
                if not self.requests.push(received, self._faults.requests):
                    self._reset()
        if (data := self.requests.pop()) is None:
            raise BlockingIOError
        return data

    def send(self, data: bytearray) -> int:
        """Accept all of `data`. Raises `BlockingIOError` while the client is not reading."""
        if self._unsent:
            raise BlockingIOError
        if not self.replies.push(bytes(data), self._faults.replies):
            self._reset()
        return len(data)

    def flush(self) -> None:
        """Send the replies that are due, and reset the connection if a cut has damaged it."""
        while data := self.replies.pop():
            self._unsent += data
        if self._unsent:
            with suppress(BlockingIOError):
                del self._unsent[: self._socket.send(self._unsent)]
        faults = self._faults
        if self.requests.must_reset(faults.requests) or self.replies.must_reset(faults.replies):
            self._reset()

    def _reset(self) -> NoReturn:
        reset_on_close(self._socket)
        raise ConnectionResetError
