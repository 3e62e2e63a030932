"""Simulated sockets for redis-py, whose own pools, parsers and retries run on top of them.

Each function uses its own copy of a connection pool, as it would in its own process. A module-level
client therefore shares no connection between functions, runs or event loops, and its real pool is
left untouched.
"""

import _thread
import asyncio
import copy
import math
import os
import re
import select
import socket
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib import import_module
from typing import Any

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.adapters.celery import own_globals, simulated_kombu
from kvctl.extensions.simulate.adapters.versions import private_api
from kvctl.extensions.simulate.faults.script_reloads import calling_task
from kvctl.extensions.simulate.redis.backend import Server
from kvctl.extensions.simulate.redis.connection import RedisConnection, is_handshake, parse_request
from kvctl.extensions.simulate.runs.run import Actor, actor_of
from kvctl.extensions.simulate.runtime.event_loop import think
from kvctl.extensions.simulate.runtime.finalizers import FinalizerGuard
from kvctl.extensions.simulate.runtime.patches import Function, redirect, wrap
from kvctl.extensions.simulate.runtime.polling import EMPTY_POLLS_MAX, Poller, allocate_fileno
from kvctl.extensions.simulated_cluster.tasks import Signal
from kvctl.gateway.settings import HOST, REDIS_PORT

__tracebackhide__ = True

_ADDRESS = (HOST, REDIS_PORT)
_MAINTENANCE_SETUP = "_add_maint_notifications_to_handshake"
"""The method of redis-py that requests maintenance notifications, which the simulator skips.

Neither server sends such notifications, and handshakes take half the time of a short test.
"""
_POOL_METHODS = {
    "can_get_connection",
    "disconnect",
    "get_available_connection",
    "get_connection",
    "get_connection_count",
    "make_connection",
    "owns_connection",
    "release",
}
"""The methods that use a pool's connections, and so must use those of the calling function."""
_POOL_SETUP_METHODS = {
    "_get_free_connections",
    "_get_in_use_connections",
    "_get_pool_lock",
    "re_auth_callback",
    "reset",
    "set_retry",
}
"""These use the connections too, but can run before a pool is ready to be copied."""
_OUTAGE = re.compile(
    r"(^|caused error: \(?['\"]?)(UNAVAILABLE|INDETERMINATE|WAIT cannot be used with replica) "
)


class SimulatedRedis(ExitStack):
    """The patches for one search, which last until this context exits."""

    _server: Server

    def __init__(self, libraries: Sequence[str]) -> None:
        """`libraries` names redis-py, its fork valkey-py, or both."""
        super().__init__()
        self._libraries = list(map(import_module, libraries))
        self._async_connections: list[Any] = []
        try:
            self.enter_context(redirect(os, "fork", _refuse_fork))
            self.enter_context(redirect(select, "poll", Poller))
            self.enter_context(simulated_kombu())
            for name in libraries:
                with private_api(name):
                    self._patch(name)
        except BaseException:
            self.close()
            raise

    def _patch(self, name: str) -> None:
        blocking, awaitable = import_module(name), import_module(f"{name}.asyncio")
        base_error = getattr(blocking, f"{name.title()}Error")  # `RedisError` or `ValkeyError`
        connect = partial(self._connect, base_error)
        for owner in (
            blocking.Connection,
            blocking.SSLConnection,
            blocking.UnixDomainSocketConnection,
        ):
            self.enter_context(redirect(owner, "_connect", connect))
        for owner in awaitable.Connection, awaitable.UnixDomainSocketConnection:
            self.enter_context(redirect(owner, "_connect", self._connect_async))
        self.enter_context(
            wrap(awaitable.connection.AbstractConnection, "read_response", _read_async)
        )
        for module, send, order in (
            (blocking, partial(_send, name), _order),
            (awaitable, partial(_send_async, name), _order_async),
        ):
            self.enter_context(
                wrap(module.connection.AbstractConnection, "send_packed_command", send)
            )
            self.enter_context(wrap(getattr(module, name.title()), "parse_response", order))
            self.enter_context(wrap(module.client.Pipeline, "execute", order))
            for owner in module.ConnectionPool, module.BlockingConnectionPool:
                use_own = partial(_use_own_pool, module is awaitable, blocking.ConnectionError)
                for method in vars(owner).keys() & _POOL_METHODS:
                    self.enter_context(wrap(owner, method, use_own))
                prefer_own = partial(_prefer_own_pool, module is awaitable)
                for method in vars(owner).keys() & _POOL_SETUP_METHODS:
                    self.enter_context(wrap(owner, method, prefer_own))
        if hasattr(blocking.Connection, _MAINTENANCE_SETUP):
            owner = blocking.connection.AbstractConnection
            self.enter_context(redirect(owner, _MAINTENANCE_SETUP, lambda *_, **__: None))
        hiredis = getattr(blocking._parsers, "hiredis", None)
        if hasattr(hiredis, "_socket_can_read"):  # It polls a file descriptor.
            self.enter_context(redirect(hiredis, "_socket_can_read", _can_read))

    @contextmanager
    def serve(self, server: Server) -> Iterator[None]:
        """Connect the clients to a new server for the duration of its run."""
        self._server = server
        server.run.drain_redis, server.run.is_redis_outage = server.drain, self._is_outage
        try:
            with own_globals(server.run):
                yield
        finally:
            for connection in self._async_connections:
                connection._reader = connection._writer = None  # Avoid a `ResourceWarning`.
            self._async_connections = []
            del self._server

    def _connect(self, refusal: type[Exception], actor: Actor, connection: Any) -> _Socket:
        """Return a simulated socket, and guard the connection against finalizers.

        `refusal` is the error that a finalizer gets if it tries to reconnect after the run. It must
        not be a `ConnectionError`, because the connection would retry that for seconds.
        """
        FinalizerGuard.install(connection, "_connect", refusal)
        _skip_driver_info(actor, connection)
        return _Socket(self._server, connection.socket_timeout)

    async def _connect_async(self, actor: Actor, connection: Any) -> None:
        _skip_driver_info(actor, connection)
        connection._reader = asyncio.StreamReader()
        connection._writer = _Writer(self._server, connection._reader, connection.socket_timeout)
        self._async_connections.append(connection)

    def _is_outage(self, error: BaseException) -> bool:
        for library in self._libraries:
            if isinstance(error, library.WatchError):  # A lost connection also ends a WATCH.
                return error.__context__ is not None and self._is_outage(error.__context__)
            if isinstance(error, library.ResponseError):
                return isinstance(error, library.ReadOnlyError) or bool(_OUTAGE.search(str(error)))
            if isinstance(error, library.ConnectionError | library.TimeoutError):
                return True
        return False


def _skip_driver_info(actor: Actor, connection: Any) -> None:
    """Omit `CLIENT SETINFO` from a handshake with the complete server, which ignores it."""
    if actor.run.cluster is None and hasattr(connection, "driver_info"):
        connection.driver_info = None


def _refuse_fork(actor: Actor) -> None:
    hint = "use a worker that does not fork, such as rq's `SimpleWorker` or Celery's solo pool"
    actor.abort(SimulationError("simulated code cannot fork", hint=hint))


def _use_own_pool(
    is_async: bool,
    refusal: type[Exception],
    method: Function,
    actor: Actor,
    pool: Any,
    /,
    *arguments: Any,
    **options: Any,
) -> Any:
    """Call a method on the function's own copy of a pool, which is created on first use."""
    process = actor.process
    loop = asyncio._get_running_loop() if is_async else None

    def create() -> Any:
        FinalizerGuard.install(pool, "get_connection", refusal)
        own = copy.copy(pool)
        del own.get_connection  # The copied guard would call the original pool.
        for name, value in vars(pool).items():
            if isinstance(value, asyncio.Lock | asyncio.Condition | set):
                setattr(own, name, type(value)())
            elif isinstance(value, _thread.LockType | _thread.RLock):
                setattr(own, name, threading.RLock())
        own.reset()
        return process.own((loop, own), lambda: own)

    return method(process.own((loop, pool), create), *arguments, **options)


def _prefer_own_pool(
    is_async: bool, method: Function, actor: Actor, pool: Any, /, *arguments: Any, **options: Any
) -> Any:
    """Call a method on the function's own copy of a pool if it has one, and else on the pool."""
    loop = asyncio._get_running_loop() if is_async else None
    return method(actor.process.find_own((loop, pool)) or pool, *arguments, **options)


class _OrderedSet(set[Any]):
    """A reply whose order does not depend on Python's hash seed."""

    def __iter__(self) -> Iterator[Any]:
        return iter(sorted(super().__iter__()))

    def __repr__(self) -> str:
        return f"{{{', '.join(map(repr, self))}}}" if self else "set()"

    def pop(self) -> Any:
        if not self:
            return super().pop()
        self.remove(member := min(self))
        return member


def _with_ordered_sets(reply: Any) -> Any:
    if type(reply) is list and set in map(type, reply):
        return list(map(_with_ordered_sets, reply))
    return _OrderedSet(reply) if type(reply) is set else reply


def _order(call: Function, actor: Actor, /, *arguments: Any, **options: Any) -> Any:
    return _with_ordered_sets(call(*arguments, **options))


async def _order_async(call: Function, actor: Actor, /, *arguments: Any, **options: Any) -> Any:
    return _with_ordered_sets(await call(*arguments, **options))


def join_request(command: Any) -> bytes:
    """Return a request in one piece, so that it is a single step."""
    if isinstance(command, str):
        return command.encode()
    return command if isinstance(command, bytes) else b"".join(command)


def _count_attempt(library: str, actor: Actor, connection: Any) -> None:
    with private_api(library):
        retries = connection.retry._retries
    actor.process.outage.before_request(connection, retries)


def _send(
    library: str,
    send: Function,
    actor: Actor,
    connection: Any,
    command: Any,
    check_health: bool = True,
) -> None:
    data = join_request(command)
    if not is_handshake(parse_request(actor, data)):
        actor.think()
        _count_attempt(library, actor, connection)
    send(connection, [data], check_health)


async def _send_async(
    library: str,
    send: Function,
    actor: Actor,
    connection: Any,
    command: Any,
    check_health: bool = True,
) -> None:
    data = join_request(command)
    if not is_handshake(parse_request(actor, data)):
        calling_task.set(asyncio.current_task())
        await think(actor)
        _count_attempt(library, actor, connection)
    await send(connection, [data], check_health)


async def _read_async(
    read: Function, actor: Actor, connection: Any, *arguments: Any, **options: Any
) -> Any:
    response = await read(connection, *arguments, **options)
    if isinstance(connection._writer, _Writer):
        connection._writer.connection.on_reply_read()
    return response


def _can_read(actor: Actor, sock: object, timeout: float) -> bool:
    return isinstance(sock, _Socket) and sock.wait(timeout)


class _Socket:
    """The part of `socket.socket` that redis-py uses."""

    def __init__(self, server: Server, timeout_s: float | None) -> None:
        self._connection = RedisConnection(server, self._receive, can_time_out=bool(timeout_s))
        self._empty_polls = 0
        self._run, self._timeout_s = server.run, timeout_s
        self._readable = Signal(server.run.clock)
        self.watchers = [self._readable]
        self._fileno: int | None = None
        self._unread = bytearray()
        self._is_closed = False

    def _receive(self, data: bytes) -> None:
        self._unread += data
        self._is_closed |= not data
        for watcher in self.watchers:
            watcher.notify()

    @property
    def is_readable(self) -> bool:
        return bool(self._unread) or self._is_closed

    def fileno(self) -> int:
        self._fileno = self._fileno or allocate_fileno(self._run, self)
        return self._fileno

    def sendall(self, data: bytes) -> None:
        self._empty_polls = 0
        self._connection.send(data)

    def pending(self) -> bool:
        return bool(self._unread)

    def wait(self, timeout_s: float | None) -> bool:
        """Return whether the socket is readable, or becomes so in time."""
        self._empty_polls = 0 if self._unread or timeout_s != 0 else self._empty_polls + 1
        if self._empty_polls > EMPTY_POLLS_MAX:
            timeout_s = min(self._empty_polls / 1000, 0.1)
            actor_of(self._run).count_wait(timeout_s)
        if not (self._unread or self._is_closed or timeout_s == 0):
            self._readable.wait(timeout_s or math.inf)
            self._connection.on_reply_read()
        return self.is_readable

    def recv(self, size: int, flags: int = 0) -> bytes:
        if not self.wait(self._timeout_s):
            raise TimeoutError("timed out")
        data = bytes(self._unread[:size])
        if not flags & socket.MSG_PEEK:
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
        self._receive(b"")
        self._connection.close()

    getsockname, shutdown = getpeername, close


class _Writer:
    """The part of `asyncio.StreamWriter` and its transport that redis-py uses."""

    def __init__(
        self, server: Server, reader: asyncio.StreamReader, timeout_s: float | None
    ) -> None:
        self.connection = RedisConnection(server, self._receive, can_time_out=bool(timeout_s))
        self.transport = self
        self._reader, self._loop = reader, asyncio.get_running_loop()
        self._is_closed = False
        self._unfed = 0

    def _receive(self, data: bytes) -> None:
        if not (self._is_closed or self._loop.is_closed()):
            self._unfed += 1
            if not data and self.connection.is_dropped and self._unfed == 1:
                # `sim.run` blocks the loop of an async test, whose pool must still see the close.
                self._feed(data)
            else:
                self._loop.call_soon(self._feed, data)
        self._is_closed |= not data

    def _feed(self, data: bytes) -> None:
        self._unfed -= 1
        if data:
            self._reader.feed_data(data)
        else:
            self._reader.feed_eof()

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
        self.connection.close()

    wait_closed, abort = drain, close
