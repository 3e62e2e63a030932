"""Startup and shutdown of the web dashboard, which is served only on the loopback interface.

`textual-serve` starts a dashboard process for each browser tab and streams its screen over a
WebSocket. `origin_policy` controls access. These dashboards are read-only by default.
"""

import os
import shlex
import sys
from collections.abc import Callable
from importlib.util import find_spec

from kvctl.dashboard.web.origin_policy import HOST
from kvctl.errors import KvctlError
from kvctl.text.install_hints import extra_hint
from kvctl_node.errors import InvalidRequestError

DEFAULT_PORT = 8765


class WebServerError(KvctlError):
    """The web dashboard could not be started."""

    kind = "web"


def dashboard_command(
    *,
    cluster: str,
    replay: str | None,
    writable: bool,
    ascii_only: bool,
    keyspace: str | None = None,
) -> str:
    """Return the shell command that the server runs for each browser tab."""
    argv = [sys.executable, "-P", "-m", "kvctl"]
    if replay is None:
        argv += ["-c", cluster]
    argv.append("dashboard")
    if replay is not None:
        argv += ["--replay", replay]
    elif not writable:
        argv.append("--read-only")
    if keyspace is not None:
        argv += ["--keyspace", keyspace]
    if ascii_only:
        argv.append("--ascii")
    return shlex.join(argv)


def serve(
    command: str,
    *,
    port: int,
    title: str,
    check: Callable[[], object],
    announce: Callable[[str], None],
    restart_command: str = "",
) -> None:
    """Serve until interrupted, passing the URL to `announce` once listening.

    `check` is called before each page load. If it raises `StoreError`, the page shows that error.
    A page shows `restart_command` once the server has stopped.

    Raise `InvalidRequestError` if `textual-serve` is not installed, and `WebServerError` if the
    port is in use.
    """
    if find_spec("textual_serve") is None:
        raise InvalidRequestError(
            "the web dashboard requires the textual-serve package",
            hint=extra_hint("web"),
        )
    from kvctl.dashboard.web.server import GuardedServer, run_server  # noqa: PLC0415 - optional

    try:
        server = GuardedServer(
            command, port=port, title=title, check=check, restart_command=restart_command
        )
        run_server(server, announce)
    except OSError as error:
        raise WebServerError(
            f"cannot listen on {HOST}:{port}: {os.strerror(error.errno or 0).lower()}",
            hint="choose another port with --port",
        ) from error
