"""An HTTP server that Prometheus can scrape at `GET /metrics`.

The server listens on the loopback interface by default. A web page in a local browser could still
reach it, so it rejects cross-site requests: those that have an `Origin` header or a non-local
`Host` header. See `kvctl.gateway.host_header`.

Containers refer to their host as `host.docker.internal`, `host.containers.internal` or a similar
name, which Docker Desktop and Podman Machine forward to the loopback interface. These names are
allowed because the `internal` top-level domain is reserved and cannot be registered.

The standard library's HTTP server is sufficient here. Each connection has its own thread and is
closed after an idle timeout.
"""

import re
import socket
import sys
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from math import inf
from socketserver import TCPServer
from threading import Lock
from typing import Final

from kvctl.gateway.host_header import host_name
from kvctl.metrics.exposition import TextFormat
from kvctl_node.errors import InvalidRequestError, StoreError

LOOPBACK: Final = "127.0.0.1"
CONNECTIONS_MAX: Final = 4096
IDLE_TIMEOUT_S: Final = 150.0
"""Idle timeout of a connection. Prometheus reuses connections between scrapes, typically a minute
apart, so this must be long enough not to race with the next scrape.
"""
_NODE_TIMEOUT_FRACTION: Final = 0.5
"""The fraction of the scrape timeout to spend waiting for nodes. The rest covers overhead."""
_FORBIDDEN_MESSAGE: Final = (
    "forbidden: cross-origin requests are not allowed, and the Host header must be localhost, a "
    "loopback address or a container host name such as host.docker.internal\n"
)
_PORT_DIGITS_MAX: Final = 5
_CONTAINER_HOST_NAME: Final = re.compile(r"host\.[a-z0-9-]+\.internal")


Collect = Callable[[TextFormat, float], str]
"""A function that returns the metrics text, given a format and a node timeout in seconds."""


def parse_address(text: str) -> tuple[str, int]:
    """Parse `:9464`, `9464`, `HOST:9464` or `[::1]:9464` into a host and port.

    Raises `InvalidRequestError` if the port is invalid.
    """
    host, _, port = text.rpartition(":")
    is_number = port.isascii() and port.isdigit() and len(port) <= _PORT_DIGITS_MAX
    if not is_number or int(port) > 65535:
        raise InvalidRequestError(
            f"invalid listen address {text[:100]!r}", hint="use [HOST]:PORT, as in --listen :9464"
        )
    return host.strip("[]") or LOOPBACK, int(port)


def negotiate_format(accept: str) -> TextFormat:
    """Choose the exposition format for an `Accept` header.

    Only clients that explicitly request OpenMetrics get it, as Prometheus does. Browsers, curl and
    older collectors request `text/plain` or no specific format, and get the Prometheus format.
    """
    media_types = {choice.partition(";")[0].strip().lower() for choice in accept.split(",")}
    if "application/openmetrics-text" in media_types:
        return TextFormat.OPEN_METRICS
    return TextFormat.PROMETHEUS


class ScrapeServer(ThreadingHTTPServer):
    """An HTTP server that responds to each scrape with the output of `collect`."""

    request_queue_size = 128

    def __init__(self, host: str, port: int, collect: Collect) -> None:
        """Bind to the address, or raise `OSError`. Port 0 selects a free port."""
        if ":" in host:
            self.address_family = socket.AF_INET6
        super().__init__((host, port), _Handler)
        self._collect = collect
        self._collect_lock = Lock()
        self.is_local = ip_address(str(self.server_address[0])).is_loopback
        """Whether the server is bound to a loopback address."""

    def server_bind(self) -> None:
        """Bind the socket, skipping `HTTPServer`'s hostname lookup, which can take seconds."""
        TCPServer.server_bind(self)

    def handle_error(self, request: object, client_address: object) -> None:
        """Ignore client disconnects. Print a traceback for any other error, since it is a bug."""
        if not isinstance(sys.exception(), OSError):
            super().handle_error(request, client_address)  # type: ignore[arg-type]

    def collect(self, text_format: TextFormat, timeout_s: float) -> bytes:
        """Return the current metrics, serializing concurrent scrapes. Raises `StoreError`."""
        with self._collect_lock:
            return self._collect(text_format, timeout_s).encode()


class _Handler(BaseHTTPRequestHandler):
    """The request handler for one scraper connection."""

    timeout = IDLE_TIMEOUT_S
    protocol_version = "HTTP/1.1"
    server_version = "kvctl"
    sys_version = ""
    server: ScrapeServer

    def do_GET(self) -> None:
        """Serve the metrics at `/metrics`, and a pointer to them at `/`."""
        if self._is_cross_site():
            self._send_text(403, _FORBIDDEN_MESSAGE)
        elif self.path == "/":
            self._send_text(200, "metrics are served at /metrics\n")
        elif self.path.partition("?")[0] != "/metrics":
            self._send_text(404, "not found; metrics are served at /metrics\n")
        else:
            text_format = negotiate_format(",".join(self.headers.get_all("Accept", ())))
            try:
                body = self.server.collect(text_format, self._node_timeout_s())
            except StoreError as error:
                self._send_text(503, f"{error.message}\n")
                return
            self._send(200, body, text_format)

    def do_HEAD(self) -> None:
        """Respond as for GET but without a body, which is useful for health checks."""
        self.do_GET()

    def _node_timeout_s(self) -> float:
        """Return how long to wait for nodes, based on Prometheus's scrape timeout header."""
        try:
            return (
                float(self.headers.get("X-Prometheus-Scrape-Timeout-Seconds", "inf"))
                * _NODE_TIMEOUT_FRACTION
            )
        except ValueError:
            return inf

    def _is_cross_site(self) -> bool:
        """Return True if the request may have come from a web page on another site."""
        if "Origin" in self.headers:
            return True
        if not self.server.is_local:
            return False
        name = host_name(self.headers.get("Host", ""))
        if name == "localhost" or _CONTAINER_HOST_NAME.fullmatch(name):
            return False
        try:
            return not ip_address(name).is_loopback
        except ValueError:
            return True

    def _send_text(self, status: int, text: str) -> None:
        self._send(status, text.encode(), "text/plain; charset=utf-8")

    def _send(self, status: int, body: bytes, content_type: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Suppress the access log."""
