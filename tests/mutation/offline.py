"""A guard that keeps mutants from contacting any server but those that their test has started.

A mutant can turn any host or port into a default one, at which a real store may be listening. The
guard covers Python's `socket` module and ZeroMQ, but not subprocesses.
"""

import errno
import os
import socket
from pathlib import Path
from typing import Any
from weakref import WeakSet

import zmq


def go_offline(scratch: Path) -> None:
    """Refuse connections to sockets that this process has not bound, and look up no host name.

    ZeroMQ may connect before its peer binds, so it can also reach any socket file in `scratch`.
    """
    root = scratch.resolve()
    bound: WeakSet[socket.socket] = WeakSet()
    bind, connect_ex, connect = socket.socket.bind, socket.socket.connect_ex, socket.socket.connect
    getaddrinfo, zmq_bind, zmq_connect = socket.getaddrinfo, zmq.Socket.bind, zmq.Socket.connect
    endpoints: set[str] = set()

    def is_own(address: Any) -> bool:
        return any(own.fileno() >= 0 and own.getsockname() == address for own in list(bound))

    def recording_bind(self: socket.socket, address: Any) -> None:
        bind(self, address)
        bound.add(self)

    def refuse(*_: object) -> None:
        raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))

    def guarded_connect(self: socket.socket, address: Any) -> None:
        if not is_own(address):
            refuse()
        connect(self, address)

    def guarded_connect_ex(self: socket.socket, address: Any) -> int:
        return connect_ex(self, address) if is_own(address) else errno.ECONNREFUSED

    def recording_zmq_bind(self: zmq.Socket, endpoint: str) -> Any:
        binding = zmq_bind(self, endpoint)
        endpoints.add(self.last_endpoint.decode())
        return binding

    def guarded_zmq_connect(self: zmq.Socket, endpoint: str) -> Any:
        is_file = endpoint.startswith("ipc:///")
        in_scratch = is_file and Path(endpoint.removeprefix("ipc://")).resolve().is_relative_to(
            root
        )
        if not (endpoint in endpoints or endpoint.startswith("inproc://") or in_scratch):
            refuse()
        return zmq_connect(self, endpoint)

    def numeric_getaddrinfo(host, port, family=0, type=0, proto=0, flags=0):
        host = "127.0.0.1" if host == "localhost" else host
        return getaddrinfo(host, port, family, type, proto, flags | socket.AI_NUMERICHOST)

    def refuse_lookup(host: str) -> None:
        raise socket.gaierror(socket.EAI_NONAME, f"{host} was not looked up")

    socket.socket.bind = recording_bind
    socket.socket.connect, socket.socket.connect_ex = guarded_connect, guarded_connect_ex
    socket.getaddrinfo = numeric_getaddrinfo
    socket.gethostbyname = socket.gethostbyname_ex = socket.gethostbyaddr = refuse_lookup
    zmq.Socket.bind, zmq.Socket.connect = recording_zmq_bind, guarded_zmq_connect
