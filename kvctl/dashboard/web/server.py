"""The HTTP server for `kvctl dashboard --web`, which enforces `origin_policy`.

This module requires the optional `textual-serve` package.
"""

import asyncio
import os
import secrets
import signal
from collections.abc import Awaitable, Callable
from contextlib import suppress
from copy import copy

import psutil
from aiohttp import web
from textual_serve.server import Server

from kvctl.dashboard.exit_report import TAB_VARIABLE
from kvctl.dashboard.web.origin_policy import (
    HOST,
    PLACEHOLDER_URL,
    is_same_origin,
    rewrite_page,
    security_headers,
)
from kvctl.errors import Terminated
from kvctl_node.errors import StoreError

SHUTDOWN_S = 1.0
_POLL_INTERVAL_S = 0.1

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class GuardedServer(Server):
    """A `textual-serve` server that rejects cross-origin requests, and those without its token."""

    def __init__(
        self,
        command: str,
        *,
        port: int,
        title: str,
        check: Callable[[], object],
        restart_command: str = "",
    ) -> None:
        """Create the server. `check` raises `StoreError` if `command` would fail to start."""
        # `exec` replaces the shell, so that the dashboard is a direct child of the server.
        super().__init__(
            f"exec {command}", host=HOST, port=port, title=title, public_url=PLACEHOLDER_URL
        )
        self._check = check
        self._restart_command = restart_command
        self._inherited_children = set(psutil.Process().children())
        """The jobs of a shell that this process replaced."""
        self._token = secrets.token_hex(24)
        self.url = f"http://{HOST}:{port}/?token={self._token}"

    async def on_startup(self, app: web.Application) -> None:
        """Suppress the base class's startup banner."""

    async def _error_page(self) -> web.Response | None:
        """Explain why a tab cannot start, if so. The usual page would wait for it forever."""
        try:
            await asyncio.to_thread(self._check)
        except StoreError as error:
            hint = f"{error.hint or 'correct this'}, then reload this page"
            return web.Response(status=503, text=f"error: {error.message}\nhint: {hint}\n")
        return None

    async def on_shutdown(self, app: web.Application) -> None:
        """Ask each tab's process to quit, and wait until all have finished their actions."""
        asked: set[psutil.Process] = set()
        while tabs := set(self._tabs()):
            # A request that was already accepted can still start a tab.
            for tab in tabs - asked:
                with suppress(psutil.NoSuchProcess):
                    tab.terminate()
            asked |= tabs
            await asyncio.sleep(_POLL_INTERVAL_S)

    def _tabs(self) -> list[psutil.Process]:
        """Return the tabs' processes, including those that have yet to execute their command."""
        tabs = []
        for child in set(psutil.Process().children()) - self._inherited_children:
            with suppress(psutil.NoSuchProcess, ProcessLookupError):
                # As a container's first process, the server also adopts the detached nodes.
                if os.getsid(child.pid) == os.getsid(0) and child.status() != psutil.STATUS_ZOMBIE:
                    tabs.append(child)
        return tabs

    async def make_app(self) -> web.Application:
        """Create the web application with the origin check as middleware."""
        app: web.Application = await self._make_app()
        # The page's script appends a query string of its own to the WebSocket's URL.
        app.router.add_get("/ws/{token}", self.handle_websocket)
        app.router.add_get("/ws/{token}/{tab:[0-9a-f-]{36}}", self._handle_tab)
        app.middlewares.append(self._guard)
        return app

    async def _handle_tab(self, request: web.Request) -> web.WebSocketResponse:
        """Run a dashboard that knows the ID of its tab."""
        session = copy(self)
        session.command = f"export {TAB_VARIABLE}={request.match_info['tab']}; {self.command}"
        return await session.handle_websocket(request)

    @web.middleware
    async def _guard(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if not is_same_origin(request.host, request.headers.get("Origin")):
            return web.Response(
                status=403,
                text="forbidden: Host and Origin must match the dashboard's local address\n",
            )
        if request.match_info.route.name != "static" and not self._has_token(request):
            return web.Response(
                status=403,
                text="forbidden: the token is missing or incorrect; open the URL that "
                "`kvctl dashboard --web` printed\n",
            )
        response: web.StreamResponse | None = None
        if request.match_info.route.name == "index":
            response = await self._error_page()
        if response is None:
            response = await handler(request)
        if not response.prepared:
            response.headers.update(security_headers(request.host))
            if isinstance(response, web.Response) and response.content_type == "text/html":
                socket_url = f"ws://{request.host}/ws/{self._token}"
                response.text = rewrite_page(
                    response.text or "", self.title, socket_url, self._restart_command
                )
        return response

    def _has_token(self, request: web.Request) -> bool:
        sent = request.match_info.get("token") or request.query.get("token", "")
        return sent.isascii() and secrets.compare_digest(sent, self._token)


def run_server(server: GuardedServer, announce: Callable[[str], None]) -> None:
    """Serve until a signal arrives, and then raise `Terminated`."""
    raise Terminated(asyncio.run(_serve_until_signal(server, announce)))


async def _serve_until_signal(server: GuardedServer, announce: Callable[[str], None]) -> int:
    """Return the first signal's number after the shutdown, which later signals cannot interrupt."""
    # An ordinary signal handler would raise inside a request's handler, which could then wait for
    # its tab forever.
    signals = asyncio.Queue[int]()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:  # as under `nohup`
            asyncio.get_running_loop().add_signal_handler(number, signals.put_nowait, number)
    # Open tabs never disconnect on their own, so do not wait long for them.
    runner = web.AppRunner(await server.make_app(), shutdown_timeout=SHUTDOWN_S)
    await runner.setup()
    try:
        await web.TCPSite(runner, HOST, server.port).start()
        announce(server.url)
        return await signals.get()
    finally:
        await runner.cleanup()
