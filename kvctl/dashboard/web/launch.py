"""The dashboard in a browser, on this machine only.

`textual-serve` starts a dashboard process for every browser tab, and sends its screen over a
websocket. `browser_rules` says who may look. The dashboards are read-only by default.
"""

from __future__ import annotations

import os
import select
import shlex
import signal
import sys
import threading
from collections.abc import Callable
from importlib.util import find_spec

from kvctl.dashboard.web.origin_policy import HOST
from kvctl.errors import KvctlError

DEFAULT_PORT = 8765
STANDARD_INPUT = 0


class WebServerError(KvctlError):
    """The dashboard cannot be served."""

    kind = "web"


def dashboard_command(*, cluster: str, replay: str | None, writable: bool, ascii_only: bool) -> str:
    """The shell command for each browser tab."""
    words = [sys.executable, "-P", "-m", "kvctl"]
    if replay is None:
        words += ["-c", cluster]
    words.append("dashboard")
    if replay is not None:
        words += ["--replay", replay]
    elif not writable:
        words.append("--read-only")
    if ascii_only:
        words.append("--ascii")
    return shlex.join(words)


def serve(command: str, *, port: int, title: str, tell: Callable[[str], None]) -> None:
    """Serve until interrupted. `tell` is called with the address when it is ready.

    Raises `WebServerError` if `textual-serve` is not installed or the port is taken.
    """
    if find_spec("textual_serve") is None:
        raise WebServerError(
            "the web dashboard requires the textual-serve package",
            hint="run `pip install textual-serve`",
        )
    from kvctl.dashboard.web.server import run_server  # noqa: PLC0415 - may not be installed

    try:
        run_server(command, port=port, title=title, tell=tell)
    except OSError as error:
        raise WebServerError(
            f"cannot listen on {HOST}:{port}: {os.strerror(error.errno or 0).lower()}",
            hint="choose another port with --port",
        ) from error


def end_without_server() -> None:
    """End this process, which runs behind a browser tab, as soon as the server is gone.

    A killed server cannot end its tabs. This waits in a thread of its own, because the dashboard
    may be busy for long: with a burst of resizes, or with output that nobody takes any more. There
    is nothing to tidy up, so SIGTERM ends it at once, too.
    """
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    threading.Thread(target=_exit_without_server, name="server", daemon=True).start()


def _exit_without_server() -> None:
    pipe = select.poll()
    pipe.register(STANDARD_INPUT, 0)  # no event but that it is closed
    pipe.poll()
    os._exit(0)
