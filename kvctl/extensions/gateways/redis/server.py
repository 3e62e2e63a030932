"""The gateway's event loop, which multiplexes many connections onto one cluster client.

Each iteration does the following:

1. Send requests to the nodes and receive their responses.
2. Read from the connections that have data, and start their commands.
3. Send each connection's completed replies, up to the first incomplete one.

Everything runs on one thread. For backpressure, the server stops reading from a connection that has
too many commands in flight or is not reading its replies. Other connections are unaffected.

During a client fault, each connection reads and writes through a `FaultySocket`.
"""

import math
import selectors
import socket
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from functools import partial
from typing import Final

from kvctl.client.batch import Batch
from kvctl.client.client import ExemptClient
from kvctl.client.clock import monotonic
from kvctl.errors import ClusterNotFoundError
from kvctl.extensions.gateways.error_log import ErrorLog
from kvctl.extensions.gateways.redis.command_context import GatewayContext
from kvctl.extensions.gateways.redis.counted_faults import NOT_YET, apply_counted_faults
from kvctl.extensions.gateways.redis.dispatch import COMMANDS, dispatch
from kvctl.extensions.gateways.redis.error_replies import is_refusal, log_error_reply
from kvctl.extensions.gateways.redis.key_scheduler import OPERATION_TIMEOUT_S
from kvctl.extensions.gateways.redis.resp_encoder import error
from kvctl.extensions.gateways.redis.resp_parser import FrameError
from kvctl.extensions.gateways.redis.script_worker import ScriptWorker
from kvctl.extensions.gateways.redis.session import CONNECTIONS_MAX, RedisSession
from kvctl.extensions.gateways.refusals import RefusalReporter
from kvctl.gateway.gateway_types import REDIS
from kvctl.gateway.runtime_state import Refusal
from kvctl.gateway.settings import GatewaySettings, listen
from kvctl.paths import ClusterDirectory
from kvctl.tcp_faults.faulty_socket import FaultySocket
from kvctl.tcp_faults.gateway_files import POLL_INTERVAL_S, PlanFollower
from kvctl.tcp_faults.streams import ClientFaults, reset_on_close
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.runtime.faults.shared_counts import SharedCounts
from kvctl_node.runtime.fd_limits import client_fd_budget, reserve_connection_fds
from kvctl_node.runtime.python_gc import GcScheduler

# ------------------------------------------------------------------ gateway process


IN_FLIGHT: Final = 1024
"""The maximum number of in-flight requests to the nodes."""
_CONFIG_POLL_S: Final = 1.0


def _new_client(
    directory: ClusterDirectory, config: ClusterConfig, settings: GatewaySettings
) -> ExemptClient:
    allow_stale = settings.allow_stale or None  # None follows the cluster's setting.
    return ExemptClient(
        config, directory.keys, timeout_s=OPERATION_TIMEOUT_S, allow_stale=allow_stale
    )


def _reserve_connections(config: ClusterConfig) -> int:
    """Return how many connections fit beside the gateway's own files."""
    return reserve_connection_fds(CONNECTIONS_MAX, client_fd_budget(len(config.nodes)))


def run_gateway(directory: ClusterDirectory) -> None:
    """Serve until the cluster is stopped or removed. Raise `StoreError` if startup fails."""
    settings, config = REDIS.read_settings(directory), directory.load()
    if settings is None:
        return
    REDIS.check(settings)
    access = REDIS.access(directory, settings)
    connections_max = _reserve_connections(config)
    refusals = RefusalReporter(directory, REDIS, access)
    selector = selectors.DefaultSelector()
    script_worker = ScriptWorker(selector)
    if settings.scripts:
        script_worker.start()
    listener = listen(settings.port)
    with ExitStack() as stack:

        def connect(config: ClusterConfig) -> Batch:
            return stack.enter_context(_new_client(directory, config, settings)).batch(IN_FLIGHT)

        def discard_requests() -> None:
            server.reset_busy_connections()
            if gateway.batch.outstanding or not gateway.scheduler.is_idle:
                stack.close()
                gateway.use_batch(connect(gateway.config))

        gateway = GatewayContext(
            connect(config),
            config,
            COMMANDS,
            port=settings.port,
            access=access,
            batches_transactions=settings.transactions == "batch",
        )
        if settings.scripts:
            gateway.scripts, gateway.script_worker = {}, script_worker
        server = GatewayServer(gateway, listener, selector, connections_max=connections_max)
        server.on_error = partial(log_error_reply, ErrorLog(directory, REDIS.name))
        server.on_refusal = refusals.add
        server.faults = ClientFaults(SharedCounts(directory.path).claim)
        plan = PlanFollower(directory, REDIS.name, discard_requests)
        server.set_faults(plan.poll())
        _serve(directory, gateway, server, plan, refusals)


def _serve(
    directory: ClusterDirectory,
    gateway: GatewayContext,
    server: GatewayServer,
    plan: PlanFollower,
    refusals: RefusalReporter,
) -> None:
    """Run the event loop, and follow the cluster's files until the cluster is removed."""
    next_poll_at = next_reload_at = time.monotonic()
    gc_schedule = GcScheduler()
    gc_schedule.begin()
    while True:
        server.run_once()
        gc_schedule.after_turn(idle=server.is_idle)
        if (now := time.monotonic()) < next_poll_at:
            continue
        next_poll_at = now + POLL_INTERVAL_S
        server.set_faults(plan.poll())
        plan.report(server.faults.hits())
        refusals.report()
        if now >= next_reload_at:
            next_reload_at = now + _CONFIG_POLL_S
            try:
                gateway.config = directory.load()
            except ClusterNotFoundError:
                return
            server.connections_max = _reserve_connections(gateway.config)


RECEIVE_BYTES: Final = 64 * 1024
RECEIVES_MAX: Final = 256
_TURN_MAX_S: Final = 0.06
"""Longer than the cluster client waits in one iteration."""
_DELAY_STEP_S: Final = 0.001
_READ, _WRITE = selectors.EVENT_READ, selectors.EVENT_WRITE


class RedisConnection(RedisSession):
    """A session and its socket."""

    def __init__(self, sock: socket.socket, number: int, address: str, *, is_trusted: bool):
        super().__init__(number, address, is_trusted=is_trusted)
        self.socket = sock
        self.faulty: FaultySocket | None = None
        """The wrapper through which the connection reads and writes during a client fault."""
        self.events = _READ
        """The events that the selector waits for, or 0 if the socket is not registered."""


class GatewayServer:
    """A server for the connections of one listening socket."""

    def __init__(
        self,
        gateway: GatewayContext,
        listener: socket.socket,
        selector: selectors.DefaultSelector | None = None,
        *,
        connections_max: int,
    ) -> None:
        self._gateway = gateway
        self._listener = listener
        self.connections_max = connections_max
        self._selector = selector or selectors.DefaultSelector()
        self._selector.register(listener, _READ, None)
        self._connections: dict[int, RedisConnection] = {}
        """Open connections by session ID."""
        self._busy: dict[int, RedisConnection] = {}
        """Connections that have incomplete or unsent replies."""
        self.on_error: Callable[[list[bytes] | None, bytes], None] | None = None
        """Called with each command that fails, and its error reply."""
        self.on_refusal: Callable[[Refusal], None] = lambda reason: None
        self._refused: set[int] = set()
        """The open connections that have been counted as unauthenticated."""
        self.faults = ClientFaults()
        self._faulty: dict[int, RedisConnection] = {}
        """Connections that have a `FaultySocket`."""

    @property
    def is_idle(self) -> bool:
        """True if no connection is waiting for a reply."""
        return not self._busy

    def run_once(self) -> None:
        """Run one event loop iteration, waiting up to 50 ms for activity."""
        self._gateway.scheduler.submit()
        if self._gateway.script_worker is not None:
            self._gateway.script_worker.poll()
        if self._faulty:
            self._turn_with_faults()
        else:
            self._gateway.batch.turn(self._selector.fileno())
        for key, events in self._selector.select(0):
            connection: RedisConnection | ScriptWorker | None = key.data
            if connection is None:
                self._accept()
            elif isinstance(connection, ScriptWorker):
                connection.transfer()
            elif events & _READ:
                self._read(connection)
        self._gateway.key_counter.poll()
        for connection in list(self._busy.values()):
            self._flush(connection)

    def close(self) -> None:
        """Close all connections and the listening socket."""
        for connection in list(self._connections.values()):
            self._close(connection)
        self._selector.close()
        self._listener.close()

    # ------------------------------------------------------------ client faults

    def set_faults(self, faults: Iterable[LinkFault]) -> None:
        """Replace the client faults, and apply them to the open connections."""
        resets_all = self.faults.update(faults)
        for connection in list(self._connections.values()) if self.faults else ():
            if resets_all:
                self.faults.requests.apply()
                reset_on_close(connection.socket)
                self._close(connection)
            elif connection.faulty is None:
                self._wrap(connection)

    def reset_busy_connections(self) -> None:
        """Reset the connections that have unfinished commands or delayed data."""
        for connection in list(self._connections.values()):
            if connection.id in self._busy or (
                connection.faulty and not connection.faulty.is_clear
            ):
                reset_on_close(connection.socket)
                self._close(connection)

    def _wrap(self, connection: RedisConnection) -> None:
        connection.faulty = FaultySocket(connection.socket, self.faults)
        self._faulty[connection.id] = connection

    def _turn_with_faults(self) -> None:
        """Run the cluster client without sleeping past any delay, and release the due data."""
        due_s = min(map(_next_due_s, self._faulty.values()))
        if (wait_s := due_s - time.monotonic()) > _TURN_MAX_S:
            self._gateway.batch.turn(self._selector.fileno())
        else:
            self._selector.select(min(wait_s, _DELAY_STEP_S))
            self._gateway.batch.turn(self._selector.fileno(), blocks=False)
        for connection in list(self._faulty.values()):
            self._release(connection)

    def _release(self, connection: RedisConnection) -> None:
        faulty = connection.faulty
        assert faulty is not None
        try:
            faulty.flush()
        except OSError:
            self._close(connection)
            return
        if not self.faults and faulty.is_clear and connection.commands is None:
            connection.faulty = None
            del self._faulty[connection.id]
        self._busy[connection.id] = connection
        while connection.id in self._faulty and _next_request_s(connection) <= time.monotonic():
            self._read(connection)

    # ------------------------------------------------------------ connection handling

    def _accept(self) -> None:
        try:
            sock, (host, port) = self._listener.accept()
        except BlockingIOError, ConnectionError:
            return  # The client disconnected before it was accepted.
        sock.setblocking(False)
        try:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if len(self._connections) >= self.connections_max:
                self.on_refusal("over_limit")
                sock.send(error("max number of clients reached"))
                sock.close()
                return
        except OSError:  # The client has just disconnected.
            sock.close()
            return
        self._gateway.connections_accepted += 1
        number = self._gateway.connections_accepted
        is_trusted = self._gateway.access.trusts(sock)
        connection = RedisConnection(sock, number, f"{host}:{port}", is_trusted=is_trusted)
        connection.on_error = partial(self._report_error, number)
        self._connections[number] = self._gateway.sessions[number] = connection
        self._selector.register(sock, _READ, connection)
        if self.faults:
            self._wrap(connection)

    def _report_error(self, number: int, arguments: list[bytes] | None, reply: bytes) -> None:
        if self.on_error is not None:
            self.on_error(arguments, reply)
        connection = self._connections.get(number)
        if connection and number not in self._refused and is_refusal(connection, arguments, reply):
            self._refused.add(number)
            self.on_refusal("unauthenticated")

    def _read(self, connection: RedisConnection) -> None:
        try:
            data = (connection.faulty or connection.socket).recv(RECEIVE_BYTES)
        except BlockingIOError:
            return
        except OSError:
            self._close(connection)
            return
        if not data and _owes_replies(connection):
            connection.closing = True  # Half-closed, as by `echo GET a | nc`: reply first.
            self._update_selector(connection)
            return
        if not data:
            self._close(connection)
            return
        self._busy[connection.id] = connection
        connection.last_read_at = monotonic()
        connection.commands = connection.parser.read(data)
        if connection.faulty is not None:
            connection.commands = apply_counted_faults(
                connection.commands, connection, connection.faulty, self.faults
            )
        if self._gateway.batches_transactions:
            connection.commands = connection.with_released(connection.commands)
        self._dispatch_commands(connection)

    def _dispatch_commands(self, connection: RedisConnection) -> None:
        """Dispatch received commands until the connection reaches its limits. HOT PATH."""
        gateway = self._gateway
        assert connection.commands is not None
        try:
            for arguments in connection.commands:
                dispatch(gateway, connection, arguments)
                if connection.closing or connection.is_full or arguments is NOT_YET:
                    return
        except FrameError as frame_error:
            connection.reserve_reply().set_error(f"Protocol error: {frame_error}")
            connection.closing = True
            self._drain_input(connection)
        connection.commands = None

    def _drain_input(self, connection: RedisConnection) -> None:
        """Discard pending input, because closing a socket with unread data drops the last reply."""
        try:
            for _ in range(RECEIVES_MAX):
                if not connection.socket.recv(RECEIVE_BYTES):
                    return
        except OSError:
            return  # The input is drained, or the client has disconnected.

    def _flush(self, connection: RedisConnection) -> None:
        """Send completed replies, and resume commands that backpressure held back."""
        connection.buffer_replies()
        if connection.unsent:
            sock = connection.faulty or connection.socket
            try:
                del connection.unsent[: sock.send(connection.unsent)]
            except BlockingIOError:
                pass
            except OSError:
                self._close(connection)
                return
            connection.buffer_replies()  # Refill the buffer so that remaining replies get sent.
        if connection.closing and not _owes_replies(connection):
            self._close(connection)
            return
        if connection.commands is not None and not connection.closing and not connection.is_full:
            self._dispatch_commands(connection)
            connection.buffer_replies()  # Immediate replies would not otherwise wake the loop.
        if not connection.replies and not connection.unsent and connection.commands is None:
            del self._busy[connection.id]
        self._update_selector(connection)

    def _update_selector(self, connection: RedisConnection) -> None:
        """Register the socket for the events that the connection currently needs."""
        events = _WRITE if connection.unsent else 0
        if connection.commands is None and not connection.closing:
            events |= _READ
        if connection.faulty is not None:
            events = connection.faulty.events(events)
        if events == connection.events:
            return
        if not connection.events:
            self._selector.register(connection.socket, events, connection)
        elif events:
            self._selector.modify(connection.socket, events, connection)
        else:
            self._selector.unregister(connection.socket)
        connection.events = events

    def _close(self, connection: RedisConnection) -> None:
        """Close a connection. Its in-flight requests still run, but their replies are discarded."""
        if connection.events:
            self._selector.unregister(connection.socket)
        connection.socket.close()
        number = connection.id
        del self._connections[number]
        self._refused.discard(number)
        self._busy.pop(number, None)
        self._faulty.pop(number, None)
        del self._gateway.sessions[number]


def _owes_replies(connection: RedisConnection) -> bool:
    faulty = connection.faulty
    return bool(connection.replies or connection.unsent or (faulty and faulty.holds_replies))


def _next_request_s(connection: RedisConnection) -> float:
    """Return when a delayed request is due, or infinity if the connection cannot take one."""
    if connection.faulty is None or connection.commands is not None or connection.closing:
        return math.inf
    return connection.faulty.requests.due_s


def _next_due_s(connection: RedisConnection) -> float:
    assert connection.faulty is not None
    if connection.commands is not None and not (connection.replies or connection.unsent):
        return time.monotonic() + _DELAY_STEP_S  # A counted fault is delaying a command.
    return min(_next_request_s(connection), connection.faulty.replies.due_s)
