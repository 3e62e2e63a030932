"""Detection of real network I/O, which the simulator can neither reorder nor disrupt.

The guard wraps the methods of Python's socket classes, so it also sees connections that were opened
before the test. It cannot see a C library that makes its own system calls.
"""

import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from ssl import SSLSocket
from typing import Any, Literal

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.runs.run import Actor
from kvctl.extensions.simulate.runtime.patches import observe
from kvctl.extensions.simulate.timeline.locations import locate_caller

__tracebackhide__ = True

NetworkPolicy = Literal["deny", "allow"]
_FAKES = (
    'replace other services with in-memory fakes; if this I/O is intended, pass `network="allow"`'
)
_HINT = f"reach the simulated cluster with `kvctl.connect()` or `redis=True`, and {_FAKES}"
_REDIS_HINT = f"only redis-py and valkey-py reach the simulated server, so use one, and {_FAKES}"


def _peer(connection: socket.socket, *_: object, **__: object) -> object:
    try:
        return connection.getpeername()  # This is empty for a socket pair, which is not a network.
    except OSError:
        return None  # The socket is not connected.


def _last_argument(connection: socket.socket, *arguments: object) -> object:
    return arguments[-1] if arguments else None


def _message_target(connection: socket.socket, *arguments: object) -> object:
    return _last_argument(connection, *arguments[3:]) or _peer(connection)


def _service(host: object, port: object, *_: object, **__: object) -> object:
    return host and port and (host, port)


_CALLS: tuple[tuple[object, str, Callable[..., object]], ...] = (
    (socket, "getaddrinfo", _service),
    (socket.socket, "connect connect_ex sendto", _last_argument),
    (socket.socket, "sendmsg", _message_target),
    (socket.socket, "send sendall sendfile recv recv_into recvfrom recvfrom_into recvmsg", _peer),
    (SSLSocket, "send write read", _peer),
)
"""The guarded functions, and how to derive the remote address from their arguments."""


@contextmanager
def guard_network(policy: NetworkPolicy, *, has_redis: bool) -> Iterator[None]:
    """Apply `policy` to the sockets that simulated code uses."""

    def checker(find_address: Callable[..., object]) -> Callable[..., None]:
        def check(actor: Actor, /, *arguments: Any, **options: Any) -> None:
            if address := find_address(*arguments, **options):
                _refuse(actor, address, _REDIS_HINT if has_redis else _HINT)

        return check

    with ExitStack() as stack:
        for owner, names, find_address in () if policy == "allow" else _CALLS:
            for name in names.split():
                stack.enter_context(observe(owner, name, checker(find_address)))
        yield


def _refuse(actor: Actor, address: object, hint: str) -> None:
    if isinstance(address, tuple) and len(address) > 1:
        host, port = address[:2]
        address = f"[{host}]:{port}" if ":" in str(host) else f"{host}:{port}"
    message = f"{actor.task.name} tried to use the real network ({address}) at {locate_caller()}"
    actor.abort(SimulationError(message, hint=hint))
