"""The 503 response on a connection that does not fit within the gateway's limit.

Only the request's method is examined, so no request can be applied. The rest of the data is still
read, because closing a socket with unread data resets it, which can destroy the response.
"""

import asyncio
from typing import Final

from kvctl.extensions.gateways.http.responses import error_response
from kvctl_node.errors import OverloadedError

OVERFLOW_MESSAGE: Final = "the gateway has too many open connections; the request was not applied"
_HEAD: Final = b"HEAD "


class RejectedConnection(asyncio.Protocol):
    """A protocol that takes over a transport, and closes it within `timeout_s`.

    It responds once a request begins, because some clients treat an earlier response as an error.
    It is a member of `rejected` until it is closed.
    """

    def __init__(
        self, transport: asyncio.Transport, timeout_s: float, rejected: set[RejectedConnection]
    ) -> None:
        self._rejected = rejected
        rejected.add(self)
        self._transport = transport
        self._has_responded = False
        self._request_start = b""
        self._deadline = asyncio.get_running_loop().call_later(timeout_s, self._close)
        transport.set_protocol(self)

    def respond(self) -> None:
        """Send the response and end the output, unless that has been done."""
        if self._has_responded:
            return
        self._has_responded = True
        self._transport.write(_encode_response(has_body=self._request_start != _HEAD))
        try:
            self._transport.write_eof()
        except OSError:  # The client has just disconnected.
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        # An empty line may precede a request, and the method may arrive in pieces.
        start = self._request_start = (self._request_start + data).lstrip(b"\r\n")[: len(_HEAD)]
        if start == _HEAD or not _HEAD.startswith(start):
            self.respond()

    def connection_lost(self, exc: Exception | None) -> None:
        self._rejected.discard(self)
        self._deadline.cancel()

    def _close(self) -> None:
        self.respond()
        self._transport.abort()


def _encode_response(*, has_body: bool) -> bytes:
    error = OverloadedError(OVERFLOW_MESSAGE, hint="retry the request, or use fewer connections")
    response = error_response(error)
    assert isinstance(response.body, bytes)
    headers = {**response.headers, "Content-Length": len(response.body), "Connection": "close"}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    head = f"HTTP/1.1 {response.status} {response.reason}\r\n{lines}\r\n".encode()
    return head + response.body if has_body else head
