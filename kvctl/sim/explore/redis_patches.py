"""Simulated sockets for redis-py, whose own pools, parsers and retries run on top of them.

Each function uses its own copy of a connection pool, as it would in its own process. A module-level
client therefore shares no connection between functions, runs or event loops, and its real pool is
left untouched.
"""

from __future__ import annotations

import asyncio
import copy
import math
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

import redis
import redis.asyncio
from redis._parsers import hiredis

from kvctl.gateway.settings import HOST, REDIS_PORT
from kvctl.sim.explore.event_loop import think
from kvctl.sim.explore.patches import redirect
from kvctl.sim.explore.redis_connection import RedisConnection, is_handshake, parse_request
from kvctl.sim.explore.redis_server import RedisServer
from kvctl.sim.explore.run import Actor, Run
from kvctl.sim.tasks import Signal

__tracebackhide__ = True

Method = Callable[..., Any]
_ADDRESS = (HOST, REDIS_PORT)
_OUTAGE = re.compile(r"(^|caused error: \(?['\"]?)(UNAVAILABLE|INDETERMINATE) ")
_POOLS = (
    redis.ConnectionPool,
    redis.BlockingConnectionPool,
    redis.asyncio.ConnectionPool,
    redis.asyncio.BlockingConnectionPool,
)


class SimulatedRedis(ExitStack):
    """The patches for one search, which last until this context exits."""

    _server: RedisServer

    def __init__(self, *, has_node_faults: bool) -> None:
        super().__init__()
        self._has_node_faults = has_node_faults
        self._pools: dict[tuple[int, object, object], Any] = {}
        """The copy of each pool, by function, event loop and pool."""
        self._async_connections: list[Any] = []
        owner: type
        for owner in (redis.Connection, redis.SSLConnection, redis.UnixDomainSocketConnection):
            self.enter_context(redirect(owner, "_connect", self._connect))
        for owner in (redis.asyncio.Connection, redis.asyncio.UnixDomainSocketConnection):
            self.enter_context(redirect(owner, "_connect", self._connect_async))
        self._wrap(redis.connection.AbstractConnection, "send_packed_command", _send)
        self._wrap(redis.asyncio.connection.AbstractConnection, "send_packed_command", _send_async)
        self._wrap(redis.asyncio.connection.AbstractConnection, "read_response", _read_async)
        for owner in _POOLS:
            for name in vars(owner).keys() & {"get_connection", "release", "disconnect"}:
                self._wrap(owner, name, self._use_own_pool)
        if hasattr(hiredis, "_socket_can_read"):  # It polls a file descriptor.
            self.enter_context(redirect(hiredis, "_socket_can_read", _can_read))

    @contextmanager
    def serve(self, run: Run) -> Iterator[None]:
        """Connect redis-py to a new server for the duration of a run."""
        self._server = RedisServer(run, has_node_faults=self._has_node_faults)
        run.drain_redis, run.is_redis_outage = self._server.drain, _is_outage
        try:
            yield
        finally:
            for connection in self._async_connections:
                connection._reader = connection._writer = None  # Avoid a `ResourceWarning`.
            self._async_connections, self._pools = [], {}

    def _wrap(self, owner: type, name: str, wrapper: Method) -> None:
        self.enter_context(redirect(owner, name, partial(wrapper, getattr(owner, name))))

    def _use_own_pool(
        self, method: Method, actor: Actor, pool: Any, /, *arguments: Any, **options: Any
    ) -> Any:
        is_async = isinstance(pool, redis.asyncio.ConnectionPool)
        user = actor.number, asyncio._get_running_loop() if is_async else None
        if (own := self._pools.get((*user, pool))) is None:
            own = copy.copy(pool)
            for name, value in vars(pool).items():
                if isinstance(value, asyncio.Lock | asyncio.Condition | set):
                    setattr(own, name, type(value)())
            own.reset()
            self._pools[*user, pool] = self._pools[*user, own] = own
        return method(own, *arguments, **options)

    def _connect(self, actor: Actor, connection: Any) -> _Socket:
        return _Socket(self._server, connection.socket_timeout)

    async def _connect_async(self, actor: Actor, connection: Any) -> None:
        connection._reader = asyncio.StreamReader()
        connection._writer = _Writer(self._server, connection._reader, connection.socket_timeout)
        self._async_connections.append(connection)


def _is_outage(error: BaseException) -> bool:
    if isinstance(error, redis.ResponseError):
        return bool(_OUTAGE.search(str(error)))
    return isinstance(error, redis.ConnectionError | redis.TimeoutError)


def _join(command: Any) -> bytes:
    """Return a request in one piece, so that it is a single step."""
    if isinstance(command, str):
        return command.encode()
    return command if isinstance(command, bytes) else b"".join(command)


def _send(
    send: Method, actor: Actor, connection: Any, command: Any, check_health: bool = True
) -> None:
    if not is_handshake(parse_request(actor, data := _join(command))):
        actor.think()
    send(connection, [data], check_health)


async def _send_async(
    send: Method, actor: Actor, connection: Any, command: Any, check_health: bool = True
) -> None:
    if not is_handshake(parse_request(actor, data := _join(command))):
        await think(actor)
    await send(connection, [data], check_health)


async def _read_async(
    read: Method, actor: Actor, connection: Any, *arguments: Any, **options: Any
) -> Any:
    response = await read(connection, *arguments, **options)
    if isinstance(connection._writer, _Writer):
        connection._writer.connection.on_reply_read()
    return response


def _can_read(actor: Actor, sock: object, timeout: float) -> bool:
    return isinstance(sock, _Socket) and sock.pending()


class _Socket:
    """The part of `socket.socket` that redis-py uses."""

    def __init__(self, server: RedisServer, timeout_s: float | None) -> None:
        self._connection = RedisConnection(server, self._receive, can_time_out=bool(timeout_s))
        self.sendall = self._connection.send
        self._timeout_s = timeout_s
        self._readable = Signal(server.run.cluster.time)
        self._unread = bytearray()
        self._is_closed = False

    def _receive(self, data: bytes) -> None:
        self._unread += data
        self._is_closed |= not data
        self._readable.notify()

    def pending(self) -> bool:
        return bool(self._unread)

    def recv(self, size: int) -> bytes:
        if not (self._unread or self._is_closed or self._timeout_s == 0):
            self._readable.wait(self._timeout_s or math.inf)
            self._connection.on_reply_read()
        if not (self._unread or self._is_closed):
            raise TimeoutError("timed out")
        data = bytes(self._unread[:size])
        del self._unread[:size]
        return data

    def recv_into(self, buffer: bytearray) -> int:
        data = self.recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def settimeout(self, timeout_s: float | None) -> None:
        self._timeout_s = timeout_s

    def gettimeout(self) -> float | None:
        return self._timeout_s

    def getpeername(self) -> tuple[str, int]:
        return _ADDRESS

    def close(self, *_: object) -> None:
        self._is_closed = True

    getsockname, shutdown = getpeername, close


class _Writer:
    """The part of `asyncio.StreamWriter` and its transport that redis-py uses."""

    def __init__(
        self, server: RedisServer, reader: asyncio.StreamReader, timeout_s: float | None
    ) -> None:
        self.connection = RedisConnection(server, self._receive, can_time_out=bool(timeout_s))
        self.transport = self
        self._reader, self._loop = reader, asyncio.get_running_loop()
        self._is_closed = False

    def _receive(self, data: bytes) -> None:
        if not (self._is_closed or self._loop.is_closed()):
            feed = partial(self._reader.feed_data, data) if data else self._reader.feed_eof
            self._loop.call_soon(feed)
        self._is_closed |= not data

    def writelines(self, parts: list[bytes]) -> None:
        self.connection.send(b"".join(parts))

    async def drain(self) -> None:
        """Return at once, because nothing is buffered."""

    def get_extra_info(self, name: str) -> object:
        return _ADDRESS if name in ("peername", "sockname") else None

    def is_closing(self) -> bool:
        return self._is_closed

    def close(self) -> None:
        self._receive(b"")

    wait_closed, abort = drain, close
