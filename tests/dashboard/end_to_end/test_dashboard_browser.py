"""Tests for the dashboard in a real browser: live, read-only by default, and same-origin only."""

import re
import signal
import subprocess
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psutil
import pytest
from aiohttp import web

from kvctl.api import Cluster
from kvctl.engine.reports import UP
from tests.cluster.command_process import start_kvctl
from tests.dashboard.end_to_end.browser import REBOUND_HOST, Browse, Browser
from tests.dashboard.end_to_end.test_dashboard_pty import shows_all_up, states
from tests.support.ports import free_ports
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.long

LOOPBACK = {"127.0.0.1", "localhost"}
HAS_FOCUS = "document.activeElement.tagName == 'TEXTAREA'"
CLIPBOARD_PERMISSIONS = ["clipboardReadWrite", "clipboardSanitizedWrite"]
RECORD_KEYS = "keys = []; addEventListener('keydown', key => keys.push(key), true)"

TIMELINE_EVENT = re.compile(r"\d\d:\d\d:\d\d\.\d\d\d +[●◇│]")
"""A timeline row: the event's time, followed by the node lanes."""


@pytest.fixture
def cluster(three_nodes: Cluster) -> Cluster:
    """The shared three-node cluster. Tests must leave all of its nodes running."""
    return three_nodes


class DashboardServer:
    """A running `kvctl dashboard --web` process."""

    def __init__(self, port: int, token: str, process: subprocess.Popen[str]) -> None:
        self.port = port
        self.token = token
        self.url = f"http://127.0.0.1:{port}/?token={token}"
        self.process = process

    def tabs(self) -> list[psutil.Process]:
        """Return the dashboard process of each tab, excluding any nodes that it started."""
        children = psutil.Process(self.process.pid).children(recursive=True)
        return [child for child in children if "dashboard" in command_line_of(child)]

    def stop(self, signal_number: signal.Signals) -> None:
        """Stop the server with a signal, and check that no tab process remains."""
        tabs = self.tabs()
        self.process.send_signal(signal_number)
        self.process.wait(DEADLINE_S)
        _, remaining = psutil.wait_procs(tabs, DEADLINE_S)
        assert not remaining, f"still running: {remaining}"


def command_line_of(process: psutil.Process) -> list[str]:
    """Return a process's command line, or an empty list if it has exited."""
    try:
        return process.cmdline()
    except psutil.NoSuchProcess:
        return []


@contextmanager
def serve_dashboard(cluster: Cluster, *options: str) -> Iterator[DashboardServer]:
    """Serve a cluster's dashboard, and stop it with SIGINT unless the test already has."""
    [port] = free_ports(1)
    arguments = ["-c", cluster.name, "dashboard", "--web", "--port", str(port), *options]
    process = start_kvctl(cluster.home, *arguments, start_new_session=True)
    assert process.stdout and process.stderr
    try:
        first_line = process.stdout.readline()
        _, url, rest = first_line.partition(f"http://127.0.0.1:{port}/?token=")
        assert url, first_line
        server = DashboardServer(port, rest.split()[0], process)
        yield server
        if process.returncode is None:
            server.stop(signal.SIGINT)
    finally:
        process.kill()
        process.wait(DEADLINE_S)
        process.stdout.close()
        process.stderr.close()


@pytest.mark.ci(even_if_long=True)
def test_browser_shows_the_live_cluster_read_only(browse: Browse, cluster: Cluster) -> None:
    with serve_dashboard(cluster) as server:

        async def scenario(browser: Browser) -> None:
            await browser.open(server.url)
            await browser.until(shows_all_up)
            assert server.tabs()
            await browser.until_true(HAS_FOCUS)
            await browser.press("K")
            await browser.until(lambda text: "is read-only" in text and "--writable" in text)
            cluster.client().put("from-a-terminal", b"1")
            await browser.until(lambda text: "put  from-a-terminal" in text)
            await browser.press("6")
            await browser.until(TIMELINE_EVENT.search)
            await browser.press("s")
            await browser.until(lambda text: "cannot save files" in text)
            await browser.open("about:blank")
            await browser.until(lambda _: not server.tabs())
            hosts = [urlsplit(entry).hostname for entry in browser.requested if "://" in entry]
            assert hosts and set(hosts) <= LOOPBACK, browser.requested
            assert {"http", "ws"} <= {urlsplit(entry).scheme for entry in browser.requested}
            assert browser.failed == []
            assert not [entry for entry in browser.console if "Security Policy" in entry]

        browse(scenario)
        assert server.process.stderr
        assert "serving" in server.process.stderr.readline()
        assert "add --writable" in server.process.stderr.readline()
    assert set(states(cluster).values()) == {UP}


def test_browser_rewinds_to_an_outage_that_has_ended(browse: Browse, cluster: Cluster) -> None:
    with serve_dashboard(cluster, "--writable") as server:

        async def scenario(browser: Browser) -> None:
            await browser.open(server.url)
            await browser.until(shows_all_up)
            await browser.until_true(HAS_FOCUS)
            cluster.kill("n2")
            await browser.until(lambda text: "n2 is down" in text)
            cluster.start("n2")
            await browser.until(shows_all_up)
            await browser.press(" ")
            await browser.until(lambda text: "FROZEN" in text)
            while "n2 is down" not in browser.text:
                header = browser.text.splitlines()[0]
                await browser.press_chord("ArrowLeft", 37)
                await browser.until(lambda text, old=header: not text.startswith(old))
            assert browser.text.startswith("REWOUND")
            await browser.press("K")
            await browser.until(lambda text: "disabled while rewound" in text)
            await browser.press(" ")
            await browser.until(lambda text: text.startswith("LIVE") and shows_all_up(text))

        browse(scenario)


def test_the_page_shares_the_keyboard_and_the_clipboard(browse: Browse, cluster: Cluster) -> None:
    cluster.client().put("note", b"draft")
    with serve_dashboard(cluster, "--writable") as server:

        async def scenario(browser: Browser) -> None:
            async def press_control(letter: str) -> None:
                await browser.press_chord(letter, ord(letter.upper()), ctrl=True)

            await browser.open(server.url)
            await browser.until(shows_all_up)
            await browser.until_true(HAS_FOCUS)
            await press_control("c")
            await browser.until(lambda text: "press q to quit" in text)
            await browser.type("bpnote\r")
            await browser.until(lambda text: "Edit the value of note" in text)
            await browser.call("Browser.grantPermissions", permissions=CLIPBOARD_PERMISSIONS)
            await browser.evaluate("navigator.clipboard.writeText('pasted ')")
            await press_control("v")
            await browser.until(lambda text: "pasted draft" in text)
            await press_control("c")
            await browser.until(lambda text: "Escape to discard" in text and "pasted draft" in text)

            # A headless browser has no reload shortcut, so check that the page leaves it alone.
            await browser.evaluate(RECORD_KEYS)
            await browser.press_chord("F5", 116)
            await press_control("r")
            await press_control("s")
            assert await browser.evaluate("keys.map(key => key.defaultPrevented)") == [0, 0, 1]
            await browser.until(lambda _: cluster.client().get("note").value == b"pasted draft")

        browse(scenario)


def test_a_key_can_type_an_emoji(browse: Browse, cluster: Cluster) -> None:
    with serve_dashboard(cluster, "--writable") as server:

        async def scenario(browser: Browser) -> None:
            await browser.open(server.url)
            await browser.until(shows_all_up)
            await browser.until_true(HAS_FOCUS)
            await browser.type(":put mood a😀b\r")
            await browser.until(lambda _: cluster.client().get("mood").found)
            assert cluster.client().get("mood").value == "a😀b".encode()

        browse(scenario)


def test_pasted_and_dictated_text_survives_escape_and_a_reload(
    browse: Browse, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TEXTUAL_DISABLE_KITTY_KEY", "1")
    text, client = 'print("a\\\\b")\\\n\x1b[31mred', cluster.client()
    with serve_dashboard(cluster, "--writable") as server:

        async def scenario(browser: Browser) -> None:
            await browser.open(server.url)
            await browser.until(shows_all_up)
            await browser.until_true(HAS_FOCUS)
            await browser.call("Browser.grantPermissions", permissions=CLIPBOARD_PERMISSIONS)
            await browser.type(':put pasted "')
            await browser.evaluate(f"navigator.clipboard.writeText({text!r})")
            await browser.press_chord("v", ord("V"), ctrl=True)
            await browser.type('"\r:abc')
            await browser.press_chord("Escape", 27)
            await browser.type("bpdictated\r")
            await browser.until(lambda text: "Edit the value of dictated" in text)
            await browser.call("Input.insertText", text="one\ntwo\n\nthree")
            await browser.until(lambda text: "three" in text)
            await browser.call("Page.reload")
            await browser.until(lambda text: "left unsaved" in text)
            await browser.type("bu")
            await browser.press_chord("s", ord("S"), ctrl=True)
            await browser.until(lambda _: client.get("dictated").found)
            assert client.get("dictated").value == b"one\ntwo\n\nthree"
            assert client.get("pasted").value == text.encode()

        browse(scenario)


def test_a_reload_says_that_the_cluster_is_gone(browse: Browse, tmp_path: Path) -> None:
    with (
        Cluster(nodes=3, name="gone", home=tmp_path) as cluster,
        serve_dashboard(cluster) as server,
    ):

        async def scenario(browser: Browser) -> None:
            await browser.open(server.url)
            await browser.until(shows_all_up)
            cluster.down(purge=True)
            await browser.call("Page.reload")
            await browser.until(lambda _: not server.tabs())
            await browser.until_true("document.body?.innerText.startsWith('error:')")
            page = await browser.evaluate("document.body.innerText")
            assert "'gone'" in page and "`kvctl -c gone up`" in page

        browse(scenario)


def test_a_key_acts_in_the_dashboard_or_in_the_browser(browse: Browse, cluster: Cluster) -> None:
    with serve_dashboard(cluster) as server:

        async def scenario(browser: Browser) -> None:
            await browser.open(server.url)
            await browser.until(shows_all_up)
            await browser.until_true(HAS_FOCUS)
            await browser.type(":abc")
            await browser.press_chord("Escape", 27)
            await browser.press("6")
            await browser.until(TIMELINE_EVENT.search)
            for target, event, is_canceled in (
                ("document.body", "KeyboardEvent('keydown', {keyCode: 68, ctrlKey: 1", True),
                ("document.body", "KeyboardEvent('keydown', {key: 'ArrowLeft', altKey: 1", True),
                ("terminal", "MouseEvent('contextmenu', {shiftKey: 0", True),
                ("terminal", "MouseEvent('contextmenu', {shiftKey: 1", False),
            ):
                dispatch = f"{target}.dispatchEvent(new {event}, cancelable: true}}))"
                assert await browser.evaluate(dispatch) is not is_canceled, event

        browse(scenario)


def test_the_page_reports_a_reloaded_action_and_a_stopped_server(
    browse: Browse, tmp_path: Path
) -> None:
    with (
        Cluster(nodes=3, name="stage", home=tmp_path) as cluster,
        serve_dashboard(cluster, "--writable", "-q") as server,
    ):

        async def scenario(browser: Browser) -> None:
            await browser.open(server.url)
            await browser.until(shows_all_up)
            await browser.until_true(HAS_FOCUS)
            await browser.type(":restart n2\r")
            await browser.until(lambda text: "in progress" in text)
            await browser.call("Page.reload")
            await browser.until(lambda text: "restarted n2" in text)
            server.process.send_signal(signal.SIGINT)
            command = f"kvctl -c {cluster.name} dashboard --web --writable --port {server.port}"
            await browser.until_true(f"document.body.innerText.includes({command!r})")

        try:
            browse(scenario)
        finally:
            cluster.down(purge=True)  # A named cluster outlives its block.


Page = Callable[[web.Request], Coroutine[Any, Any, web.Response]]

CROSS_ORIGIN_PAGE = """<!DOCTYPE html><title>elsewhere</title><iframe src="{url}"></iframe><script>
async function tries() {{
  const opened = await new Promise((resolve) => {{
    const socket = new WebSocket("{url}".replace("http", "ws").replace("?token=", "ws/"));
    socket.onopen = () => resolve("open"); socket.onerror = () => resolve("refused");
  }});
  const read = await fetch("{url}").then(() => "read", () => "refused");
  return opened + " " + read;
}}
</script>"""


def test_cross_origin_pages_and_rebound_host_names_are_rejected(
    browse: Browse, cluster: Cluster
) -> None:
    with serve_dashboard(cluster) as server:

        async def scenario(browser: Browser) -> None:
            async def page(request: web.Request) -> web.Response:
                return web.Response(
                    text=CROSS_ORIGIN_PAGE.format(url=server.url), content_type="text/html"
                )

            other_site = web.Application()
            other_site.router.add_get("/", page)
            runner = web.AppRunner(other_site)
            await runner.setup()
            try:
                site = web.TCPSite(runner, "127.0.0.1", 0)
                await site.start()
                host, port = runner.addresses[0][:2]
                await browser.open(f"http://{host}:{port}/")
                await browser.until_true("document.title == 'elsewhere'")
                assert await browser.evaluate("tries()") == "refused refused"
                await browser.until(
                    lambda _: any("frame-ancestors" in message for message in browser.console)
                )
            finally:
                await runner.cleanup()
            await browser.open(f"http://{REBOUND_HOST}:{server.port}/")
            await browser.until_true("document.body.innerText.includes('must match the dashboard')")
            await browser.open(f"http://localhost:{server.port}/")
            await browser.until_true("document.body.innerText.includes('token is missing')")
            assert not server.tabs(), "rejected requests must not start a dashboard"
            await browser.open(f"http://localhost:{server.port}/?token={server.token}")
            await browser.until(shows_all_up)

        browse(scenario)


def test_the_edit_of_a_conflict_survives_a_reload(browse: Browse, cluster: Cluster) -> None:
    client = cluster.client()
    for value in ("eggs", "milk"):
        client.put("basket", value, blind=True, w=3)
    with serve_dashboard(cluster, "--writable") as server:

        async def scenario(browser: Browser) -> None:
            await browser.open(server.url)
            await browser.until(shows_all_up)
            await browser.until_true(HAS_FOCUS)
            await browser.type("3")
            await browser.until(lambda text: "merge lines" in text)
            await browser.type("e")
            await browser.until(lambda text: "Edit the value of basket" in text)
            await browser.type("tea ")
            await browser.until(lambda text: "tea " in text)
            await browser.call("Page.reload")
            await browser.until(lambda text: "left unsaved" in text)
            await browser.type("3")
            await browser.until(lambda text: "merge lines" in text)
            await browser.type("e")
            await browser.until(lambda text: "(unsaved edit)" in text)
            await browser.press_chord("s", ord("S"), ctrl=True)
            await browser.until(lambda text: "replaces all 2 siblings" in text)
            await browser.press("y")
            await browser.until(lambda text: "resolved the siblings" in text)
            assert "left unsaved" not in browser.text
            assert client.get("basket").value.startswith(b"tea ")

            await browser.call("Browser.grantPermissions", permissions=CLIPBOARD_PERMISSIONS)
            await browser.evaluate("navigator.clipboard.writeText('basket\\n')")
            await browser.type(":del ")
            await browser.press_chord("v", ord("V"), ctrl=True)
            await browser.until(lambda text: ":del basket" in text)
            await browser.type("\r")
            await browser.until(lambda _: not client.get("basket").found)

        browse(scenario)
