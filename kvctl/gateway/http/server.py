"""The HTTP gateway's process, and its limits on connections, headers and stalled clients.

This uses aiohttp's low-level server, so that every response, including one to a request that cannot
be parsed, has the gateway's JSON error format and safety headers.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

from aiohttp import web
from aiohttp.http_exceptions import LineTooLong

from kvctl.errors import ClusterNotFoundError, ExitCode
from kvctl.gateway.gateway_types import HTTP
from kvctl.gateway.http.responses import HttpError, error_response
from kvctl.gateway.http.routes import HttpApi, PagingClient
from kvctl.gateway.settings import BACKLOG, listen
from kvctl.paths import ClusterDirectory
from kvctl_node.errors import InvalidRequestError, StoreError, TooLargeError
from kvctl_node.runtime.fd_limits import client_fd_budget, reserve_connection_fds

CONNECTIONS_MAX: Final = 1024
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
    connections_max = reserve_connection_fds(CONNECTIONS_MAX, client_fd_budget(len(config.nodes)))
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(PagingClient(config, directory.keys))
        api = HttpApi(client, config, token=settings.token())
        server = await start_server(api, listen(settings.port), connections_max=connections_max)
        stack.callback(server.close)
        while True:
            await asyncio.sleep(_CONFIG_POLL_S)
            try:
                config = directory.load()
            except ClusterNotFoundError:
                return
            if config.limits != api.config.limits:
                # A client's limits are fixed. The old client stays open for its pending requests.
                api.client = await stack.enter_async_context(PagingClient(config, directory.keys))
            api.config = config


async def start_server(
    api: HttpApi, listener: socket.socket, *, connections_max: int
) -> asyncio.Server:
    """Start serving `api` on a listening socket."""
    manager = web.Server(partial(_handle, api))
    return await asyncio.get_running_loop().create_server(
        partial(_Connection, manager, api, connections_max), sock=listener, backlog=BACKLOG
    )


async def _handle(api: HttpApi, request: web.BaseRequest) -> web.StreamResponse:
    try:
        response = await api.respond(request)
    except StoreError as error:
        response = error_response(error)
    if not request.content.is_eof():
        response.force_close()  # the rest of the body may never arrive
    try:
        async with asyncio.timeout(api.stall_timeout_s):
            await response.prepare(request)
            await response.write_eof()
    except (TimeoutError, ConnectionError):
        if request.transport is not None:  # the client has stopped reading
            request.transport.abort()
    return response


class _Connection(web.RequestHandler):
    """One client connection."""

    def __init__(self, manager: web.Server, api: HttpApi, connections_max: int) -> None:
        super().__init__(
            manager,
            loop=asyncio.get_running_loop(),
            keepalive_timeout=api.stall_timeout_s,  # also limits the wait for a request's headers
            lingering_time=_LINGER_S,
            # A URL can hold a percent-encoded prefix and a cursor, each as long as a key.
            max_line_size=HEADER_BYTES_MAX + 5 * api.config.limits.key_bytes_max,
            max_field_size=HEADER_BYTES_MAX,
            max_headers=_HEADERS_MAX,
            auto_decompress=False,
            access_log=None,  # type: ignore[arg-type]
        )
        self._web_server = manager
        self._connections_max = connections_max

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        if len(self._web_server.connections) > self._connections_max:
            transport.close()

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Respond to a malformed request or an unexpected exception, and close the connection."""
        error: StoreError
        if isinstance(exc, LineTooLong):
            error = TooLargeError("the URL or a header is too long")
        elif status < 500:
            reason = (message or "").partition("\n")[0].rstrip(": ")
            error = InvalidRequestError(f"malformed HTTP request: {reason}")
        else:
            _log.error("%s request failed", request.method, exc_info=exc)
            hint = f"see deferred-{HTTP.sidecar}.log in the cluster's directory"
            error = HttpError(500, "defect", "internal error", hint=hint, exit_code=ExitCode.FAILED)
        response = error_response(error)
        response.force_close()
        return response
