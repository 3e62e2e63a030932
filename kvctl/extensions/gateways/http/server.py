"""The HTTP gateway's process, and its limits on connections, headers and stalled clients.

This uses aiohttp's low-level server, so that every response, including one to a request that cannot
be parsed, has the gateway's JSON error format and safety headers.
"""

import asyncio
import logging
import socket
import time
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial
from http import HTTPStatus
from typing import Final

from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError, LineTooLong

from kvctl.errors import ClusterNotFoundError, ExitCode, exit_code_of
from kvctl.extensions.gateways.error_log import ErrorLog
from kvctl.extensions.gateways.http.acceptor import ACCEPTOR_FDS, Acceptor
from kvctl.extensions.gateways.http.overflow import OVERFLOW_MESSAGE, RejectedConnection
from kvctl.extensions.gateways.http.responses import HttpError, error_response
from kvctl.extensions.gateways.http.routes import MANAGEMENT_PATHS, HttpApi, PagingClient
from kvctl.extensions.gateways.refusals import RefusalReporter
from kvctl.gateway.gateway_types import HTTP
from kvctl.gateway.runtime_state import Refusal
from kvctl.gateway.settings import listen
from kvctl.paths import ClusterDirectory
from kvctl.tcp_faults.gateway_files import POLL_INTERVAL_S, PlanFollower
from kvctl.tcp_faults.interceptor import Interceptors, reset_transport
from kvctl_node.errors import InvalidRequestError, StoreError, TooLargeError
from kvctl_node.runtime.faults.link_faults import Claim, Disruption, StreamFaults
from kvctl_node.runtime.faults.shared_counts import SharedCounts
from kvctl_node.runtime.fd_limits import client_fd_budget, reserve_connection_fds

CONNECTIONS_MAX: Final = 1024
_SOCKETS_MAX: Final = 16 * CONNECTIONS_MAX
"""The limit on open connections plus the rejected ones that wait for their client."""
IDLE_TIMEOUT_S: Final = 3630.0
"""The time after which an idle connection is closed, which is also aiohttp's default.

A request that races with the close has an unknown outcome, so this is longer than most clients keep
a connection, and is not a likely polling interval.
"""
HEADER_BYTES_MAX: Final = 32 * 1024
"""The limit on one header line, which must fit a causal context."""
_HEADERS_MAX: Final = 64
_LINGER_S: Final = 2.0
"""The time spent discarding a rejected body, so that its sender can read the response."""
_CONFIG_POLL_S: Final = 1.0

_log = logging.getLogger(__name__)


def run_http_gateway(directory: ClusterDirectory) -> None:
    """Serve until the cluster is stopped or removed. Raise `StoreError` if startup fails."""
    asyncio.run(_run(directory))


async def _run(directory: ClusterDirectory) -> None:
    settings, config = HTTP.read_settings(directory), directory.load()
    if settings is None:
        return
    connections = Connections(
        _reserve_sockets(len(config.nodes)), SharedCounts(directory.path).claim
    )
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(PagingClient(config, directory.keys))
        access = HTTP.access(directory, settings)
        api = HttpApi(client, config, access=access, allow_stale=settings.allow_stale)
        refusals = RefusalReporter(directory, HTTP, access)
        connections.on_refusal = refusals.add
        connections.error_log = ErrorLog(directory, HTTP.name)
        plan = PlanFollower(directory, HTTP.name, connections.discard_requests)
        connections.follow(plan)
        stack.callback(start_server(api, listen(settings.port), connections).close)
        while True:
            for _ in range(round(_CONFIG_POLL_S / POLL_INTERVAL_S)):
                await asyncio.sleep(POLL_INTERVAL_S)
                connections.follow(plan)
                refusals.report()
            try:
                config = directory.load()
            except ClusterNotFoundError:
                return
            if config.limits != api.config.limits:
                # A client's limits are fixed. The old client stays open for its pending requests.
                client = await stack.enter_async_context(PagingClient(config, directory.keys))
                api.use_client(client)
            api.config = config
            connections.sockets_max = _reserve_sockets(len(config.nodes))


def _reserve_sockets(nodes: int) -> int:
    """Return how many client sockets fit beside the gateway's own files."""
    return reserve_connection_fds(_SOCKETS_MAX, client_fd_budget(nodes) + ACCEPTOR_FDS)


class Connections:
    """The open connections, and the client faults that apply to them."""

    def __init__(
        self, sockets_max: int, claim: Claim | None = None, *, open_max: int = CONNECTIONS_MAX
    ) -> None:
        self.sockets_max = sockets_max
        self._open_max = open_max
        self.open: set[_Connection] = set()
        self._rejected: set[RejectedConnection] = set()
        self.on_refusal: Callable[[Refusal], None] = lambda reason: None
        self.interceptors = Interceptors(claim)
        self.handlers: set[asyncio.Task[None]] = set()
        """The tasks that are running a request, even if its client has disconnected."""
        self.error_log: ErrorLog | None = None

    def log_error(self, request: web.BaseRequest, error: StoreError, status: int) -> None:
        """Log an error response, unless it only reports a missing key or an unmet condition."""
        if self.error_log is not None and exit_code_of(error) != ExitCode.NO:
            summary = f"{request.method} {request.rel_url.raw_path}"
            self.error_log.add(summary, f"{status} {error.message}")

    def discard_requests(self) -> None:
        """Abandon the delayed and running requests, and close their connections."""
        self.interceptors.discard_delayed()
        for task in self.handlers:
            task.cancel()

    def make_room(self) -> bool:
        """At the limit, evict the connection that has been idle the longest.

        Return False if there is no room for a new connection.
        """
        if len(self.open) < min(self._open_max, self.sockets_max):
            return True
        idle = [connection for connection in self.open if connection.is_idle]
        if not idle:
            return False
        min(idle, key=lambda connection: connection.used_at_s).evict()
        return True

    def reject(self, transport: asyncio.Transport, timeout_s: float) -> RejectedConnection:
        """Take over an excess connection. It waits for its client only if descriptors are spare."""
        can_wait = self._open_max + len(self._rejected) < self.sockets_max
        return RejectedConnection(transport, timeout_s if can_wait else 0.0, self._rejected)

    def follow(self, plan: PlanFollower) -> None:
        self.interceptors.update(plan.poll(), self.open)
        plan.report(self.interceptors.faults.hits())


def start_server(api: HttpApi, listener: socket.socket, connections: Connections) -> Acceptor:
    """Start serving `api` on a listening socket."""
    manager = web.Server(partial(_handle, api, connections))
    return Acceptor(listener, partial(_Connection, manager, api, connections))


async def _handle(
    api: HttpApi, connections: Connections, request: web.BaseRequest
) -> web.StreamResponse:
    assert isinstance(request.protocol, _Connection)
    connections.handlers.add(task := request.task)
    faults = connections.interceptors.faults
    is_counted = faults.is_counting and request.path not in MANAGEMENT_PATHS
    try:
        if is_counted:
            await _count_message(request, lambda: faults.requests)
        try:
            response = await api.respond(request, is_trusted=request.protocol.is_trusted)
        except StoreError as error:
            response = error_response(error)
            connections.log_error(request, error, response.status)
            if response.status == HTTPStatus.UNAUTHORIZED and not request.protocol.was_refused:
                request.protocol.was_refused = True
                connections.on_refusal("unauthenticated")
        if is_counted:
            await _count_message(request, lambda: faults.replies)
    finally:
        connections.handlers.discard(task)
    if not request.content.is_eof():
        response.force_close()  # the rest of the body may never arrive
    try:
        async with asyncio.timeout(api.stall_timeout_s):
            await response.prepare(request)
            await response.write_eof()
    except TimeoutError, ConnectionError:
        if request.transport is not None:  # the client has stopped reading
            request.transport.abort()
    return response


async def _count_message(request: web.BaseRequest, faults: Callable[[], StreamFaults]) -> None:
    """Apply the `--first` faults to a request or its response. Cancel the handler if it is lost."""
    connection, effect = request.protocol, faults().claim()
    if not isinstance(effect, Disruption):
        await asyncio.sleep(effect)
        return
    assert isinstance(connection, _Connection)
    while effect is Disruption.DROP and faults().drops and connection.is_open:
        await asyncio.sleep(POLL_INTERVAL_S)
    if connection.transport is not None:
        reset_transport(connection.transport)
    raise asyncio.CancelledError


class _Connection(web.RequestHandler):
    """One client connection."""

    _socket_transport: asyncio.Transport
    """The transport without any fault interceptor, which `transport` may be."""

    def __init__(self, manager: web.Server, api: HttpApi, connections: Connections) -> None:
        super().__init__(
            manager,
            loop=asyncio.get_running_loop(),
            keepalive_timeout=IDLE_TIMEOUT_S,
            lingering_time=_LINGER_S,
            # A URL can hold a percent-encoded prefix and a cursor, each as long as a key.
            max_line_size=HEADER_BYTES_MAX + 5 * api.config.limits.key_bytes_max,
            max_field_size=HEADER_BYTES_MAX,
            max_headers=_HEADERS_MAX,
            auto_decompress=False,
            access_log=None,  # type: ignore[arg-type]
        )
        self._connections = connections
        self._access = api.access
        self.is_trusted = False
        """Whether the connection's requests need no token."""
        self.was_refused = False
        """Whether a request has lacked a valid token."""
        self._is_at_eof = False
        self._stall_timeout_s = api.stall_timeout_s
        self._header_timer: asyncio.TimerHandle | None = None
        """The deadline of the next request's headers, if some of them may have arrived."""
        self._is_reading_headers = False
        """Whether part of a request has arrived since the last response."""
        self.used_at_s = time.monotonic()
        """The time of the last response, or of the connection's start."""

    @property
    def is_open(self) -> bool:
        """Whether the client has not closed its side of the connection."""
        return self.transport is not None and not self._is_at_eof

    @property
    def is_idle(self) -> bool:
        """Whether the connection can be closed without interrupting a request or a response."""
        if self.transport is None or self.transport.get_write_buffer_size():
            return False
        interceptor = self._connections.interceptors.by_protocol.get(self)
        is_clear = interceptor is None or interceptor.is_clear
        return self._awaits_request and not self._is_reading_headers and is_clear

    @property
    def _awaits_request(self) -> bool:
        return self._waiter is not None and not self._messages

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._socket_transport = transport
        connections = self._connections
        if connections.make_room():
            self.is_trusted = self._access.trusts(transport.get_extra_info("socket"))
            super().connection_made(transport)
            connections.open.add(self)
            connections.interceptors.intercept(self)
        else:
            connections.reject(transport, self._stall_timeout_s)
            connections.on_refusal("over_limit")
            if connections.error_log is not None:
                connections.error_log.add("new connection", f"503 {OVERFLOW_MESSAGE}")

    def evict(self) -> None:
        """Give up an idle connection, with a 503 response in case a request is on its way."""
        self.transport = None  # Otherwise, aiohttp would close it.
        self._socket_transport.get_protocol().connection_lost(None)
        rejected = self._connections.reject(self._socket_transport, self._stall_timeout_s)
        if self._request_count:
            rejected.respond()  # The client's pool then discards the connection.
        else:
            self._connections.on_refusal("over_limit")

    def connection_lost(self, exc: BaseException | None) -> None:
        self._connections.open.discard(self)
        self._cancel_header_timer()
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Parse the data, and limit the time that the rest of a request's headers may take."""
        super().data_received(data)
        if self._messages:
            self._cancel_header_timer()
        # An empty line may precede a request.
        elif self._awaits_request and not self._is_reading_headers and data.strip():
            self._start_header_timer()
            self._is_reading_headers = True

    def _start_header_timer(self) -> None:
        self._cancel_header_timer()
        self._header_timer = self._loop.call_later(self._stall_timeout_s, self._close_if_stalled)

    def _close_if_stalled(self) -> None:
        if self._awaits_request and (self._is_reading_headers or self._discard_partial_headers()):
            self.force_close()

    def _discard_partial_headers(self) -> bool:
        """Return True if the parser held unfinished headers, in which case it is now unusable.

        The parser does not expose its state. However, it ignores empty lines between requests,
        whereas they either complete unfinished headers or make them invalid.
        """
        assert self._parser is not None
        try:
            messages, _, _ = self._parser.feed_data(b"\r\n\r\n")
        except HttpProcessingError:
            return True
        return bool(messages)

    def _cancel_header_timer(self) -> None:
        self._is_reading_headers = False
        if self._header_timer is not None:
            self._header_timer.cancel()
            self._header_timer = None

    def eof_received(self) -> bool:  # type: ignore[override]
        """Keep a half-closed connection open until its requests have their responses."""
        self._is_at_eof = True
        has_requests = not self._awaits_request
        self._close_after_last_request()
        return has_requests

    async def finish_response(
        self, request: web.BaseRequest, resp: web.StreamResponse, start_time: float | None
    ) -> tuple[web.StreamResponse, bool]:
        result = await super().finish_response(request, resp, start_time)
        self.used_at_s = time.monotonic()
        if self.is_open and not self._messages:
            self._start_header_timer()  # Part of a pipelined request may have arrived meanwhile.
        self._close_after_last_request()
        return result

    def _close_after_last_request(self) -> None:
        if self._is_at_eof and not self._messages:
            self.close()

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Respond to a malformed request or an unexpected exception, and close the connection."""
        error: StoreError
        if isinstance(exc, LineTooLong) and exc.args[1] == self.max_line_size:
            error = HttpError(414, TooLargeError.kind, "the URL is too long")
        elif isinstance(exc, LineTooLong):
            error = TooLargeError("a header is too long")
        elif status < 500:
            reason = (message or "").partition("\n")[0].rstrip(": ")
            error = InvalidRequestError(f"malformed HTTP request: {reason}")
        else:
            _log.error("%s request failed", request.method, exc_info=exc)
            hint = f"see deferred-{HTTP.sidecar}.log in the cluster's directory"
            error = HttpError(500, "defect", "internal error", hint=hint, exit_code=ExitCode.FAILED)
        response = error_response(error)
        self._connections.log_error(request, error, response.status)
        response.force_close()
        return response
