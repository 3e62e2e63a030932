"""Metrics over HTTP, as Prometheus collects them: `GET /metrics`.

It listens on the loopback interface unless another one is named. A page in a browser could reach
that, too, and read what it should not. So requests that a page of another site makes are refused:
they have an `Origin`, or name another host than this one. For whoever owns a name can let it mean
127.0.0.1 for a moment, and a browser then takes this server for theirs.

Containers call their host `host.docker.internal` or `host.containers.internal`, and others have
names of the same kind; Docker Desktop and Podman's machine pass that on to the loopback interface.
Such names are let in. Nobody can own one: `internal` is reserved and has no public names.

Python's own server speaks enough HTTP for that. Each connection has a thread, and is closed when it
says nothing for a while.
"""

from __future__ import annotations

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
from urllib.parse import urlsplit

from kvctl.metrics.exposition import TextFormat
from kvctl_node.errors import InvalidRequestError, StoreError

LOOPBACK: Final = "127.0.0.1"
CONNECTIONS_MAX: Final = 4096
SILENCE_S: Final = 150.0
"""Connections are kept from one scrape to the next, a minute later as a rule: none may be closed
just when it is used again."""
_PATIENCE: Final = 0.5
"""The part of the scraper's patience that the nodes may take. The rest is for all else."""
_FOR_LOCALS: Final = (
    "forbidden: cross-origin requests are not allowed, and the Host header must be localhost, a "
    "loopback address or a container host name such as host.docker.internal\n"
)
_PORT_DIGITS_MAX: Final = 5
_HOST_OF_A_CONTAINER: Final = re.compile(r"host\.[a-z0-9-]+\.internal")


Collect = Callable[[TextFormat, float], str]
"""Makes the text; the nodes may take so many seconds to answer."""


def parse_address(text: str) -> tuple[str, int]:
    """`:9464`, `9464`, `HOST:9464` or `[::1]:9464`. Raises `InvalidRequestError`."""
    host, _, port = text.rpartition(":")
    is_number = port.isascii() and port.isdigit() and len(port) <= _PORT_DIGITS_MAX
    if not is_number or int(port) > 65535:
        raise InvalidRequestError(
            f"invalid listen address {text[:100]!r}", hint="use [HOST]:PORT, as in --listen :9464"
        )
    return host.strip("[]") or LOOPBACK, int(port)


def format_for(accept: str) -> TextFormat:
    """The format that a request with this `Accept` wants.

    OpenMetrics is for those who name it, as Prometheus does. People with a browser or curl, and
    older collectors, name no format or `text/plain`.
    """
    kinds = {choice.partition(";")[0].strip().lower() for choice in accept.split(",")}
    if "application/openmetrics-text" in kinds:
        return TextFormat.OPEN_METRICS
    return TextFormat.PROMETHEUS


class ScrapeServer(ThreadingHTTPServer):
    """Answers each scrape with what `collect` returns."""

    request_queue_size = 128

    def __init__(self, host: str, port: int, collect: Collect) -> None:
        """Port 0 chooses a free one. Raises `OSError` if it cannot listen there."""
        if ":" in host:
            self.address_family = socket.AF_INET6
        super().__init__((host, port), _Handler)
        self._collect = collect
        self._one_at_a_time = Lock()
        self.is_local = ip_address(str(self.server_address[0])).is_loopback
        """Whether only this machine can connect."""

    def server_bind(self) -> None:
        """Without asking the network for this machine's name, which can take seconds."""
        TCPServer.server_bind(self)

    def handle_error(self, request: object, client_address: object) -> None:
        """Someone who hangs up is no news; anything else is a defect, and shown."""
        if not isinstance(sys.exception(), OSError):
            super().handle_error(request, client_address)  # type: ignore[arg-type]

    def collect(self, form: TextFormat, patience_s: float) -> bytes:
        """The figures now. Raises `StoreError`."""
        with self._one_at_a_time:
            return self._collect(form, patience_s).encode()


class _Handler(BaseHTTPRequestHandler):
    """One connection."""

    timeout = SILENCE_S
    protocol_version = "HTTP/1.1"
    server_version = "kvctl"
    sys_version = ""
    server: ScrapeServer

    def do_GET(self) -> None:
        """`/metrics`, and for people a word at `/`."""
        if self._is_foreign():
            self._say(403, _FOR_LOCALS)
        elif self.path == "/":
            self._say(200, "metrics are served at /metrics\n")
        elif self.path.partition("?")[0] != "/metrics":
            self._say(404, "not found; metrics are served at /metrics\n")
        else:
            form = format_for(",".join(self.headers.get_all("Accept", ())))
            try:
                figures = self.server.collect(form, self._patience_s())
            except StoreError as error:
                self._say(503, f"{error.message}\n")
                return
            self._send(200, figures, form)

    def do_HEAD(self) -> None:
        """The same without the text, for those who only want to know whether it works."""
        self.do_GET()

    def _patience_s(self) -> float:
        """How long the nodes may take: Prometheus says when it drops the whole scrape."""
        try:
            return float(self.headers.get("X-Prometheus-Scrape-Timeout-Seconds", "inf")) * _PATIENCE
        except ValueError:
            return inf

    def _is_foreign(self) -> bool:
        """Whether a page of another site may have made this request."""
        if "Origin" in self.headers:
            return True
        if not self.server.is_local:
            return False
        try:
            name = urlsplit(f"//{self.headers.get('Host', '')}").hostname or ""
            if name == "localhost" or _HOST_OF_A_CONTAINER.fullmatch(name):
                return False
            return not ip_address(name).is_loopback
        except ValueError:
            return True

    def _say(self, status: int, text: str) -> None:
        self._send(status, text.encode(), "text/plain; charset=utf-8")

    def _send(self, status: int, body: bytes, kind: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Scrapes are no news."""
