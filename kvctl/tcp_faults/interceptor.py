"""Client faults on the connections of an asyncio server."""

import asyncio
import math
import time
from collections.abc import Iterable
from typing import Any

from kvctl.tcp_faults.streams import ClientFaults, Stream, reset_on_close
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.runtime.faults.link_faults import Claim


def reset_transport(transport: asyncio.Transport) -> None:
    """Close a transport with a TCP RST."""
    reset_on_close(transport.get_extra_info("socket"))
    transport.abort()


class Interceptors:
    """The client faults of one server, and the connections that they currently intercept."""

    def __init__(self, claim: Claim | None = None) -> None:
        self.faults = ClientFaults(claim)
        self.by_protocol: dict[Any, _Interceptor] = {}

    def update(self, faults: Iterable[LinkFault], protocols: Iterable[Any]) -> None:
        """Replace the faults, and apply them to the open connections. Call this periodically."""
        resets_all = self.faults.update(faults)
        for protocol in protocols if self.faults else ():
            self.intercept(protocol)
        for interceptor in list(self.by_protocol.values()):
            if resets_all:
                self.faults.requests.apply()
                interceptor.reset()
            else:
                interceptor.refresh()

    def discard_delayed(self) -> None:
        """Reset the connections that have data in transit, so that it never arrives."""
        for interceptor in list(self.by_protocol.values()):
            if not interceptor.is_clear:
                interceptor.reset()

    def intercept(self, protocol: Any) -> None:
        """Apply any faults to a connection, whose protocol must write through its `transport`."""
        if self.faults and protocol not in self.by_protocol and protocol.transport is not None:
            self.by_protocol[protocol] = _Interceptor(protocol, self)


class _Interceptor(asyncio.Protocol):
    """A layer that acts as the protocol of a transport, and as the transport of its protocol."""

    def __init__(self, protocol: Any, owner: Interceptors) -> None:
        self._protocol = protocol
        self._transport: asyncio.Transport = protocol.transport
        self._owner = owner
        self._faults = owner.faults
        self._requests, self._replies = Stream(), Stream()
        self._timer: asyncio.TimerHandle | None = None
        self._is_closing = self._is_at_eof = False
        self._transport.set_protocol(self)
        protocol.transport = self

    @property
    def is_clear(self) -> bool:
        """Whether no data is delayed or has been lost, in either direction."""
        return self._requests.is_clear and self._replies.is_clear

    def refresh(self) -> None:
        """Reset the connection if a cut has damaged it, or step aside if the faults are gone."""
        faults = self._faults
        if self._requests.must_reset(faults.requests) or self._replies.must_reset(faults.replies):
            self.reset()
        elif self.is_clear and not (faults or self.is_closing()):
            self._transport.set_protocol(self._protocol)
            self._protocol.transport = self._transport
            del self._owner.by_protocol[self._protocol]

    def reset(self) -> None:
        """Close the connection with a TCP RST."""
        reset_transport(self._transport)

    def _deliver(self) -> None:
        """Pass on the chunks that are due, and set a timer for the next one."""
        if self._is_at_eof and (self._requests.has_gap or self._replies.has_gap):
            self._transport.abort()  # The client has given up on the connection.
        while not self._transport.is_closing() and (data := self._requests.pop()) is not None:
            if data:
                self._protocol.data_received(data)
            elif not self._protocol.eof_received():
                self.close()
        while not self._transport.is_closing() and (data := self._replies.pop()) is not None:
            if data:
                self._transport.write(data)
            else:
                self._transport.close()
        if self._timer is not None:
            self._timer.cancel()
        wait_s = min(self._requests.due_s, self._replies.due_s) - time.monotonic()
        if wait_s < math.inf and not self._transport.is_closing():
            self._timer = asyncio.get_running_loop().call_later(wait_s, self._deliver)

    # ------------------------------------------------------------ as a protocol

    def data_received(self, data: bytes) -> None:
        if self._requests.push(data, self._faults.requests):
            self._deliver()
        else:
            self.reset()

    def eof_received(self) -> bool:
        self._is_at_eof = True
        self.data_received(b"")
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self._owner.by_protocol.pop(self._protocol, None)
        self._protocol.connection_lost(exc)

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()

    # ------------------------------------------------------------ as a transport

    def write(self, data: bytes) -> None:
        if data and not self.is_closing():
            self._send(bytes(data))

    def writelines(self, chunks: Iterable[bytes]) -> None:
        self.write(b"".join(chunks))

    def close(self) -> None:
        if not self.is_closing():
            self._is_closing = True
            self._send(b"")

    def is_closing(self) -> bool:
        return self._is_closing or self._transport.is_closing()

    def _send(self, data: bytes) -> None:
        if self._replies.push(data, self._faults.replies):
            asyncio.get_running_loop().call_soon(self._deliver)
        else:
            self.reset()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)
