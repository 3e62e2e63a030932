"""Tests for serving the dashboard to browsers: the origin policy and the processes it starts."""

from __future__ import annotations

import asyncio
import re
import shlex
import signal
import socket
import subprocess
import sys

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
        launch.serve("true", port=8765, title="kvctl", announce=print)
    assert "'textual-serve>=" in caught.value.hint


def test_port_in_use_is_reported_before_serving() -> None:
    pytest.importorskip("textual_serve")
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        with pytest.raises(launch.WebServerError) as caught:
            launch.serve("true", port=taken.getsockname()[1], title="kvctl", announce=print)
    assert "--port" in caught.value.hint


@pytest.mark.parametrize("host", ["127.0.0.1:8765", "localhost:9000", "127.0.0.1"])
def test_the_page_needs_the_token_and_works_on_any_port(host: str) -> None:
    pytest.importorskip("textual_serve")
    from aiohttp.test_utils import TestClient, TestServer

    from kvctl.dashboard.web.server import GuardedServer

    server = GuardedServer("true", port=8765, title="kvctl")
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
import os, sys
from kvctl.dashboard.web.launch import exit_with_server
exit_with_server()
os.write(1, b"busy")
os.set_blocking(2, True)
while True:
    os.write(2, bytes(65536))  # Blocks, because the pipe is never read.
"""


@pytest.mark.parametrize("how", ["server gone", "SIGTERM"])
def test_blocked_tab_process_exits_on_server_exit_or_sigterm(how: str) -> None:
    tab = subprocess.Popen(
        [sys.executable, "-c", BUSY_TAB],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    assert tab.stdin and tab.stdout and tab.stderr
    try:
        assert tab.stdout.read(4) == b"busy"
        if how == "SIGTERM":
            tab.terminate()
        else:
            tab.stdin.close()
        tab.wait(DEADLINE_S)
    finally:
        tab.kill()
        for pipe in (tab.stdin, tab.stdout, tab.stderr):
            pipe.close()


SERVER = """
import functools, sys
from kvctl.dashboard.web import launch
announce = functools.partial(print, flush=True)
launch.serve(sys.argv[1], port=int(sys.argv[2]), title="kvctl", announce=announce)
"""
UNRESPONSIVE_TAB = "import sys; print('__GANGLION__', flush=True); sys.stdin.buffer.read()"


@pytest.mark.ci
def test_ctrl_c_stops_the_server_while_a_tab_is_open() -> None:
    pytest.importorskip("textual_serve")
    import aiohttp

    [port] = free_ports(1)
    command = shlex.join([sys.executable, "-c", UNRESPONSIVE_TAB])
    server = subprocess.Popen(
        [sys.executable, "-c", SERVER, command, str(port)], stdout=subprocess.PIPE, text=True
    )

    async def interrupt_with_an_open_tab(token: str) -> None:
        async with (
            aiohttp.ClientSession() as session,
            session.ws_connect(f"http://127.0.0.1:{port}/ws/{token}") as tab,
        ):
            await tab.send_json(["ping", 1])
            assert await tab.receive_json() == ["pong", 1]
            server.send_signal(signal.SIGINT)
            assert await asyncio.to_thread(server.wait, DEADLINE_S) == -signal.SIGINT

    assert server.stdout
    try:
        [token] = re.findall(rf":{port}/\?token=(\w+)", server.stdout.readline())
        asyncio.run(interrupt_with_an_open_tab(token))
    finally:
        server.kill()
        server.stdout.close()
