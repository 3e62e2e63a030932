"""The HTTP server for `kvctl dashboard --web`, which enforces `origin_policy`.

This module requires the optional `textual-serve` package.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from aiohttp import web
from textual_serve.server import Server

from kvctl.cluster.processes.foreground import interrupt_on_termination
from kvctl.dashboard.web.origin_policy import HOST, is_same_origin, rewrite_page, security_headers

SHUTDOWN_S = 1.0

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class GuardedServer(Server):
    """A `textual-serve` server that rejects cross-origin requests."""

    def __init__(self, command: str, *, port: int, title: str) -> None:
        # `exec` replaces the shell, so that the dashboard is a direct child of the server.
        super().__init__(f"exec {command}", host=HOST, port=port, title=title)
        self._headers = security_headers(port)

    async def on_startup(self, app: web.Application) -> None:
        """Suppress the base class's startup banner."""

    async def make_app(self) -> web.Application:
        """Create the web application with the origin check as middleware."""
        app: web.Application = await self._make_app()
        app.middlewares.append(self._guard)
        return app

    @web.middleware
    async def _guard(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if not is_same_origin(request.host, request.headers.get("Origin"), self.port):
            return web.Response(
                status=403,
                text="forbidden: Host and Origin must match the dashboard's local address\n",
            )
        response = await handler(request)
        if not response.prepared:
            response.headers.update(self._headers)
            if isinstance(response, web.Response) and response.content_type == "text/html":
                response.text = rewrite_page(response.text or "", self.title)
        return response


def run_server(command: str, *, port: int, title: str, announce: Callable[[str], None]) -> None:
    """Serve until a signal arrives, and then raise `KeyboardInterrupt`."""
    with interrupt_on_termination():
        web.run_app(
            GuardedServer(command, port=port, title=title).make_app(),
            host=HOST,
            port=port,
            # aiohttp calls this once the server is listening.
            print=lambda *_: announce(
                f"serving {title} at http://{HOST}:{port} (press Ctrl+C to stop)"
            ),
            # Open tabs never disconnect on their own, so do not wait long for them.
            shutdown_timeout=SHUTDOWN_S,
            handle_signals=False,
        )
        raise KeyboardInterrupt  # aiohttp caught the original one to shut down.
