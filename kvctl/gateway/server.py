"""The loop of the gateway: many connections in, one client of the cluster out.

One pass:

1. Send requests to the nodes, and receive their answers.
2. Read from the connections that have data, and begin their commands.
3. Send the known answers of each connection, up to the first unknown one.

Everything runs in one thread. A connection with too many commands under way, or one that does not
read its answers, is not read until it has caught up. Other connections are not affected.
"""

from __future__ import annotations

import selectors
import socket
import time
from typing import Final

from kvctl.client import Client
from kvctl.client.clock import monotonic
from kvctl.errors import ClusterNotFoundError
from kvctl.gateway.context import Store
from kvctl.gateway.dispatch import COMMANDS, dispatch
from kvctl.gateway.key_scheduler import ANSWER_S
from kvctl.gateway.resp_encoder import error
from kvctl.gateway.resp_parser import FrameError
from kvctl.gateway.session import CONNECTIONS_MAX, Session
from kvctl.gateway.settings import HOST, read_settings
from kvctl.paths import ClusterDirectory
from kvctl_node.errors import ConfigError
from kvctl_node.runtime.fd_limits import allow_connections, client_files
from kvctl_node.runtime.python_gc import GarbageSchedule

# ------------------------------------------------------------------ service
# The process of a gateway. It ends when its cluster is stopped or removed.


IN_FLIGHT: Final = 1024
"""Maximum requests to the nodes under way."""
_LOOK_S: Final = 1.0


def run_gateway(directory: ClusterDirectory) -> None:
    """Serve until the cluster is stopped or removed. Raises `StoreError`."""
    settings, config = read_settings(directory), directory.load()
    if settings is None:
        return
    password = settings.password()
    connections_max = allow_connections(CONNECTIONS_MAX, client_files(len(config.nodes)))
    try:
        listener = socket.create_server((HOST, settings.port), backlog=BACKLOG)
    except OSError as error:
        raise ConfigError(f"cannot listen on port {settings.port}: {error.strerror}") from error
    listener.setblocking(False)
    with Client(config, directory.keys, timeout_s=ANSWER_S) as client:
        store = Store(
            client.batch(IN_FLIGHT), config, COMMANDS, port=settings.port, password=password
        )
        server = GatewayServer(store, listener, connections_max=connections_max)
        looks_at = time.monotonic()
        garbage = GarbageSchedule()
        garbage.begin()
        while True:
            server.run_once()
            garbage.after_turn(idle=server.is_idle)
            if time.monotonic() >= looks_at:
                looks_at = time.monotonic() + _LOOK_S
                try:
                    store.config = directory.load()
                except ClusterNotFoundError:
                    return


RECEIVE_BYTES: Final = 64 * 1024
RECEIVES_MAX: Final = 256
BACKLOG: Final = 511
_READ, _WRITE = selectors.EVENT_READ, selectors.EVENT_WRITE


class Connection(Session):
    """A session with its socket."""

    def __init__(self, own: socket.socket, number: int, address: str, *, authenticated: bool):
        super().__init__(number, address, authenticated=authenticated)
        self.socket = own
        self.events = _READ
        """The events that the selector waits for; 0: the socket is not registered."""


class GatewayServer:
    """Serves the connections of one listening socket."""

    def __init__(self, store: Store, listener: socket.socket, *, connections_max: int) -> None:
        self._store = store
        self._listener = listener
        self._connections_max = connections_max
        self._selector = selectors.DefaultSelector()
        self._selector.register(listener, _READ, None)
        self._connections: dict[int, Connection] = {}
        """By session number."""
        self._busy: dict[int, Connection] = {}
        """Connections with answers that are unknown or not sent."""

    @property
    def is_idle(self) -> bool:
        """Whether no connection waits for an answer."""
        return not self._busy

    def run_once(self) -> None:
        """One pass; it waits up to 50 ms for something to do."""
        self._store.keys.submit()
        self._store.batch.turn(self._selector.fileno())
        for key, events in self._selector.select(0):
            connection: Connection | None = key.data
            if connection is None:
                self._accept()
            elif events & _READ:
                self._read(connection)
        for connection in list(self._busy.values()):
            self._answer(connection)

    def close(self) -> None:
        """Close all connections."""
        for connection in list(self._connections.values()):
            self._close(connection)
        self._selector.close()
        self._listener.close()

    # ------------------------------------------------------------ one connection

    def _accept(self) -> None:
        try:
            own, (host, port) = self._listener.accept()
        except (BlockingIOError, ConnectionError):
            return  # the client closed the connection before it was accepted
        own.setblocking(False)
        try:
            own.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if len(self._connections) >= self._connections_max:
                own.send(error("max number of clients reached"))
                own.close()
                return
        except OSError:  # the client closed the connection just now
            own.close()
            return
        self._store.accepted += 1
        number = self._store.accepted
        is_open = not self._store.password
        connection = Connection(own, number, f"{host}:{port}", authenticated=is_open)
        self._connections[number] = self._store.sessions[number] = connection
        self._selector.register(own, _READ, connection)

    def _read(self, connection: Connection) -> None:
        try:
            data = connection.socket.recv(RECEIVE_BYTES)
        except BlockingIOError:
            return
        except OSError:
            self._close(connection)
            return
        if not data and (connection.answers or connection.unsent):
            connection.ends = True  # as `echo GET a | nc` does, which waits for the answer
            self._wait_for(connection)
            return
        if not data:
            self._close(connection)
            return
        self._busy[connection.number] = connection
        connection.heard_at = monotonic()
        connection.commands = connection.parser.read(data)
        self._begin_commands(connection)

    def _begin_commands(self, connection: Connection) -> None:
        """Begin the commands that have arrived, while there is room. HOT PATH."""
        store = self._store
        assert connection.commands is not None
        try:
            for arguments in connection.commands:
                dispatch(store, connection, arguments)
                if connection.ends or connection.is_full:
                    return
        except FrameError as wrong:
            connection.expect().refuse(f"Protocol error: {wrong}")
            connection.ends = True
            self._discard(connection)
        connection.commands = None

    def _discard(self, connection: Connection) -> None:
        """Read the remaining input: closing a socket with unread input drops its last answer."""
        try:
            for _ in range(RECEIVES_MAX):
                if not connection.socket.recv(RECEIVE_BYTES):
                    return
        except OSError:
            return  # no more input, or the client is gone

    def _answer(self, connection: Connection) -> None:
        """Send the known answers, and go on with commands that had to wait."""
        connection.collect()
        if connection.unsent:
            try:
                del connection.unsent[: connection.socket.send(connection.unsent)]
            except BlockingIOError:
                pass
            except OSError:
                self._close(connection)
                return
            connection.collect()  # what there was no room for: as long as some is left, it is sent
        if connection.ends and not connection.answers and not connection.unsent:
            self._close(connection)
            return
        if connection.commands is not None and not connection.ends and not connection.is_full:
            self._begin_commands(connection)
            connection.collect()  # some are answered at once, and nothing else would wake the loop
        if not connection.answers and not connection.unsent and connection.commands is None:
            del self._busy[connection.number]
        self._wait_for(connection)

    def _wait_for(self, connection: Connection) -> None:
        """Register the events that the connection waits for."""
        events = _WRITE if connection.unsent else 0
        if connection.commands is None and not connection.ends:
            events |= _READ
        if events == connection.events:
            return
        if not connection.events:
            self._selector.register(connection.socket, events, connection)
        elif events:
            self._selector.modify(connection.socket, events, connection)
        else:
            self._selector.unregister(connection.socket)
        connection.events = events

    def _close(self, connection: Connection) -> None:
        """Close it. Its requests are still carried out; their answers are dropped."""
        if connection.events:
            self._selector.unregister(connection.socket)
        connection.socket.close()
        number = connection.number
        del self._connections[number]
        self._busy.pop(number, None)
        del self._store.sessions[number]
