"""Tests for serving the dashboard to browsers: the origin policy and the processes it starts."""

import asyncio
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
from unittest.mock import Mock

import psutil
import pytest

from kvctl.dashboard.web import launch, origin_policy
from kvctl_node.errors import InvalidRequestError
from tests.support.ports import free_ports
from tests.support.waiting import DEADLINE_S


@pytest.mark.parametrize(
    ("host", "origin", "is_own"),
    [
        ("127.0.0.1:8765", None, True),
        ("127.0.0.1:8765", "http://127.0.0.1:8765", True),
        ("localhost:8765", "http://localhost:8765", True),
        ("127.0.0.1:8765", "http://evil.example", False),
        ("127.0.0.1:8765", "https://127.0.0.1:8765", False),
        ("127.0.0.1:8765", "null", False),
        ("rebound.example:8765", None, False),
        ("localhost", "http://localhost", True),
        ("localhost:9000", "http://localhost:8765", False),
        ("localhost:9000; script-src *", None, False),
        ("", None, False),
    ],
)
def test_only_same_origin_requests_are_allowed(host: str, origin: str | None, is_own: bool) -> None:
    assert origin_policy.is_same_origin(host, origin) is is_own


def test_web_dashboard_is_read_only_by_default() -> None:
    arguments = shlex.split(
        launch.dashboard_command(cluster="demo", replay=None, writable=False, ascii_only=False)
    )
    assert arguments[1:] == ["-P", "-m", "kvctl", "-c", "demo", "dashboard", "--read-only"]
    writable = launch.dashboard_command(cluster="demo", replay=None, writable=True, ascii_only=True)
    assert "--read-only" not in writable and writable.endswith("--ascii")


def test_replay_path_is_quoted_for_the_shell() -> None:
    command = launch.dashboard_command(
        cluster="", replay="/a b/$(rm).rec", writable=False, ascii_only=False
    )
    assert shlex.split(command)[-2:] == ["--replay", "/a b/$(rm).rec"]


def test_page_has_a_title_and_no_external_resources() -> None:
    page = (
        "<head>\n"
        '<link rel="stylesheet" href="http://dashboard.invalid/static/css/xterm.css" />\n'
        '<link\n  rel="stylesheet"\n  href="https://fonts.example.com/css?family=Mono"\n/>'
    )
    rewritten = origin_policy.rewrite_page(page, "of <demo>", "ws://localhost/ws")
    assert "<title>of &lt;demo&gt;</title>" in rewritten
    assert '"/static/css/xterm.css"' in rewritten and "fonts.example.com" not in rewritten


def test_missing_textual_serve_is_reported_with_an_install_hint(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(launch, "find_spec", lambda _: None)
    with pytest.raises(InvalidRequestError) as caught:
        launch.serve("true dashboard", port=8765, title="kvctl", check=dict, announce=print)
    assert "'textual-serve>=" in caught.value.hint


def test_port_in_use_is_reported_before_serving() -> None:
    pytest.importorskip("textual_serve")
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        with pytest.raises(launch.WebServerError) as caught:
            launch.serve(
                "true dashboard",
                port=taken.getsockname()[1],
                title="kvctl",
                check=dict,
                announce=print,
            )
    assert "--port" in caught.value.hint


@pytest.mark.parametrize("host", ["127.0.0.1:8765", "localhost:9000", "127.0.0.1"])
def test_the_page_needs_the_token_and_works_on_any_port(host: str) -> None:
    pytest.importorskip("textual_serve")
    from aiohttp.test_utils import TestClient, TestServer

    from kvctl.dashboard.web.server import GuardedServer

    server = GuardedServer("true dashboard", port=8765, title="kvctl", check=dict)
    token = server.url.partition("?token=")[2]

    async def browse() -> None:
        async with TestClient(TestServer(await server.make_app()), headers={"Host": host}) as web:
            for path in ("/", "/?token=", "/?token=é", "/ws", "/ws/wrong", "/download/a"):
                response = await web.get(path)
                assert (response.status, token in await response.text()) == (403, False)
            response = await web.get(f"/?token={token}")
            page = await response.text()
            assert f'"ws://{host}/ws/{token}"' in page
            assert f"ws://{host};" in response.headers["Content-Security-Policy"]
            [script] = re.findall(r'<script src="(/[^"]+)"', page)
            assert (await web.get(script)).status == 200

    asyncio.run(browse())


BUSY_TAB = """
import sys
from kvctl.dashboard.terminal_app import TerminalApp

class Flood(TerminalApp):
    def on_ready(self):
        self._driver.write("busy")
        for _ in range(100):
            self._driver.write("x" * 65536)  # The pipe fills up, because it is never read.

    def finish_work(self):
        print("finished", file=sys.stderr)

Flood(ascii=False).run()
"""


@pytest.mark.slow
@pytest.mark.parametrize("how", ["server gone", "SIGTERM"])
def test_a_tab_whose_output_is_not_read_still_quits_normally(how: str) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", BUSY_TAB],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env={**os.environ, "TEXTUAL_DRIVER": "textual.drivers.web_driver:WebDriver"},
    ) as tab:
        assert tab.stdin and tab.stdout and tab.stderr
        try:
            output = b""
            while b"busy" not in output:
                output += (chunk := tab.stdout.read(1024))
                assert chunk, tab.stderr.read()
            if how == "SIGTERM":
                tab.terminate()
            else:
                tab.stdin.close()
                tab.stdout.close()
            assert (tab.wait(DEADLINE_S), tab.stderr.read()) == (0, b"finished\n")
        finally:
            tab.kill()


SERVER = """
import functools, sys
from kvctl.dashboard.web import launch
announce = functools.partial(print, flush=True)
try:
    port = int(sys.argv[2])
    launch.serve(sys.argv[1], port=port, title="kvctl", check=dict, announce=announce)
except KeyboardInterrupt:
    sys.exit(130)
"""
SIGNAL_DURING_A_REPLY = """
import signal
from aiohttp.web import WebSocketResponse
send_json = WebSocketResponse.send_json
async def send_and_interrupt(*arguments):
    await send_json(*arguments)
    signal.raise_signal(signal.SIGINT)
WebSocketResponse.send_json = send_and_interrupt
"""
UNRESPONSIVE_TAB = "import sys; print('__GANGLION__', flush=True); sys.stdin.buffer.read()"


def test_shutdown_also_stops_a_tab_that_was_still_starting(monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("textual_serve")
    from kvctl.dashboard.web.server import GuardedServer

    early, late = Mock(), Mock()
    server = GuardedServer("dashboard", port=1, title="kvctl", check=dict)
    monkeypatch.setattr(server, "_tabs", Mock(side_effect=[[early], [early, late], [late], []]))
    monkeypatch.setattr("kvctl.dashboard.web.server._POLL_INTERVAL_S", 0)
    asyncio.run(server.on_shutdown(Mock()))
    assert (early.terminate.call_count, late.terminate.call_count) == (1, 1)


@pytest.mark.ci
@pytest.mark.parametrize("preamble", ["", SIGNAL_DURING_A_REPLY], ids=["idle", "during a reply"])
def test_ctrl_c_stops_the_server_while_a_tab_is_open(preamble: str) -> None:
    pytest.importorskip("textual_serve")
    import aiohttp

    [port] = free_ports(1)
    command = shlex.join([sys.executable, "-c", UNRESPONSIVE_TAB])
    server = subprocess.Popen(
        [sys.executable, "-c", preamble + SERVER, command, str(port)],
        stdout=subprocess.PIPE,
        text=True,
    )

    async def interrupt_with_an_open_tab(token: str) -> None:
        async with (
            aiohttp.ClientSession() as session,
            session.ws_connect(f"http://127.0.0.1:{port}/ws/{token}") as tab,
        ):
            await tab.send_json(["ping", 1])
            assert await tab.receive_json() == ["pong", 1]
            if not preamble:
                server.send_signal(signal.SIGINT)
            assert await asyncio.to_thread(server.wait, DEADLINE_S) == 130

    assert server.stdout
    try:
        [token] = re.findall(rf":{port}/\?token=(\w+)", server.stdout.readline())
        listeners = psutil.Process(server.pid).net_connections()
        assert [listener.laddr for listener in listeners] == [("127.0.0.1", port)]
        asyncio.run(interrupt_with_an_open_tab(token))
    finally:
        server.kill()
        server.stdout.close()
