"""A headless Chromium for tests, driven through the DevTools protocol.

The only dependency is aiohttp, which the dashboard's server already requires. External host names
do not resolve, so a page cannot load outside resources, and `requested` records any attempt. The
output sent to the page's terminal is interpreted by pyte, as in
`tests.dashboard.end_to_end.terminal`.
"""

import asyncio
import base64
import json
import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any

import aiohttp

from tests.dashboard.end_to_end.terminal import Screen
from tests.support.waiting import DEADLINE_S, async_attempts, until

BROWSER_NAMES = ("google-chrome", "google-chrome-stable", "chromium", "chromium-browser")
"""Chrome comes first, because Chromium has no usable sandbox on GitHub's Ubuntu runners."""
BROWSER_VARIABLE = "KVCTL_TEST_BROWSER"
"""The variable that selects the browser. If it is set, a missing browser is an error, not a skip.
"""
REBOUND_HOST = "rebound.example"
"""A host name that the browser resolves to loopback, to simulate DNS rebinding."""
_CONTROL = 2
_FLAGS = (
    "--headless",
    *(["--no-sandbox"] if os.geteuid() == 0 else []),  # Its sandbox refuses to run as root.
    "--disable-gpu",
    "--disable-software-rasterizer",
    "--disable-extensions",
    # Disable the browser's built-in pages, which dominate its startup time.
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,PreloadTopChromeWebUI,InitialWebUI,"
    "WebUIReloadButton,SpareRendererForSitePerProcess",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
    f"--host-resolver-rules=MAP {REBOUND_HOST} 127.0.0.1, MAP * ~NOTFOUND, "
    "EXCLUDE 127.0.0.1, EXCLUDE localhost",
    "--remote-debugging-port=0",
    "--window-size=1280,800",
)


def find_browser() -> str | None:
    """Return the browser that the environment selects, or else a Chromium on the PATH."""
    return os.environ.get(BROWSER_VARIABLE) or next(
        filter(None, map(shutil.which, BROWSER_NAMES)), None
    )


class Browser:
    """A browser process with a single page. Use `browser_session` to start and stop it."""

    def __init__(self, program: str, directory: Path) -> None:
        """`directory` is a new, empty directory for the browser's profile."""
        self.requested: list[str] = []
        """The URLs that the page requested, including WebSockets."""
        self.failed: list[str] = []
        """The error for each failed request."""
        self.console: list[str] = []
        """The page's console messages and exceptions."""
        self._program = program
        self._url = "about:blank"
        self._directory = directory
        self._session = aiohttp.ClientSession()
        self._process: subprocess.Popen[bytes] | None = None
        self._reader_task: asyncio.Task[None] | None = None
        self._ids = count(1)
        self._pending: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._screen: Screen | None = None

    async def start(self) -> None:
        """Start the browser and subscribe to page events. Call `close` even if this fails."""
        self._process = subprocess.Popen(
            [self._program, *_FLAGS, f"--user-data-dir={self._directory}", "about:blank"],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        self._socket = await self._session.ws_connect(await self._devtools_url(), max_msg_size=0)
        self._reader_task = asyncio.create_task(self._read())
        for domain in ("Page", "Network", "Runtime", "Log"):
            await self.call(f"{domain}.enable")

    async def close(self) -> None:
        """Kill the browser and close the session."""
        if self._reader_task is not None:
            self._reader_task.cancel()
        await self._session.close()
        if self._process is not None:
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait(DEADLINE_S)

    async def _devtools_url(self) -> str:
        """Wait for the browser to listen, and return the DevTools URL of its first page."""
        port_file = self._directory / "DevToolsActivePort"
        assert self._process is not None
        async for _ in async_attempts("the browser to listen"):
            assert self._process.poll() is None, "the browser exited"
            if port_file.exists() and "\n" in port_file.read_text():
                break
        port = port_file.read_text().split()[0]
        async for _ in async_attempts("the browser to open a page"):
            async with self._session.get(f"http://127.0.0.1:{port}/json/list") as response:
                pages = [target for target in await response.json() if target["type"] == "page"]
            if pages:
                break
        return str(pages[0]["webSocketDebuggerUrl"])

    # ------------------------------------------------------------ DevTools protocol

    async def call(self, method: str, **parameters: Any) -> dict[str, Any]:
        """Call a DevTools method and return its result."""
        call_id = next(self._ids)
        future = self._pending[call_id] = asyncio.get_running_loop().create_future()
        await self._socket.send_json({"id": call_id, "method": method, "params": parameters})
        async with asyncio.timeout(DEADLINE_S):
            response = await future
        assert "error" not in response, response
        return dict(response["result"])

    async def _read(self) -> None:
        async for message in self._socket:
            payload = message.json()
            if "id" in payload:
                future = self._pending.pop(payload["id"])
                if not future.cancelled():  # A late response must not fail the later tests.
                    future.set_result(payload)
            else:
                self._on_event(payload["method"], payload["params"])

    def _on_event(self, method: str, params: dict[str, Any]) -> None:
        if method == "Network.requestWillBeSent":
            self.requested.append(params["request"]["url"])
        elif method == "Network.webSocketCreated":
            self.requested.append(params["url"])
        elif method == "Network.loadingFailed":
            self.failed.append(f"{params['errorText']} {params.get('blockedReason', '')}")
        elif method == "Network.webSocketFrameSent":
            self._on_sent(params["response"]["payloadData"])
        elif method == "Network.webSocketFrameReceived":
            self._on_received(params["response"])
        elif method == "Page.frameNavigated":
            self._url = params["frame"]["url"]
        elif method == "Log.entryAdded":
            self.console.append(params["entry"]["text"])
        elif method == "Runtime.exceptionThrown":
            self.console.append(params["exceptionDetails"]["text"])

    def _on_sent(self, payload: str) -> None:
        """Track the terminal size that the page sends to the server as `["resize", {...}]`."""
        if payload.startswith('["resize"'):
            size = json.loads(payload)[1]
            self._screen = Screen(size["width"], size["height"])

    def _on_received(self, frame: dict[str, Any]) -> None:
        """Feed the app's output, which arrives in binary frames, to the screen."""
        if frame["opcode"] == 2 and self._screen is not None:
            self._screen.feed(base64.b64decode(frame["payloadData"]))

    # ------------------------------------------------------------ Page

    async def open(self, url: str) -> None:
        """Navigate to a URL."""
        await self.call("Page.navigate", url=url)

    async def leave(self) -> None:
        """Navigate to a blank page, and discard the terminal screen."""
        await self.open("about:blank")
        await self.until(lambda _: self._url == "about:blank")  # Calls fail until it has committed.
        self._screen = None

    @property
    def text(self) -> str:
        """The text of the page's terminal."""
        return "" if self._screen is None else self._screen.text

    async def until(self, condition: Callable[[str], object]) -> None:
        """Wait until the terminal's text meets the condition. On timeout, fail with that text."""
        await until(
            lambda: condition(self.text),
            lambda: f"the page, which shows\n{self.text}\n{self.console}",
        )

    async def press(self, key: str) -> None:
        """Press a printable key."""
        await self.call("Input.dispatchKeyEvent", type="keyDown", key=key, text=key)
        await self.call("Input.dispatchKeyEvent", type="keyUp", key=key)

    async def type(self, text: str) -> None:
        """Press the key of each character. A carriage return is the Enter key."""
        for key in text:
            await (self.press_chord("Enter", 13) if key == "\r" else self.press(key))

    async def press_chord(self, key: str, code: int, *, ctrl: bool = False) -> None:
        """Press a key by its virtual key code, which also triggers the browser's shortcuts."""
        for kind in ("rawKeyDown", "keyUp"):
            await self.call(
                "Input.dispatchKeyEvent",
                type=kind,
                key=key,
                windowsVirtualKeyCode=code,
                modifiers=_CONTROL if ctrl else 0,
            )

    async def until_true(self, expression: str) -> None:
        """Wait until a JavaScript expression is true."""
        async for _ in async_attempts(expression):
            if await self.evaluate(expression):
                return

    async def evaluate(self, expression: str) -> Any:
        """Evaluate a JavaScript expression, await it, and return its value."""
        response = await self.call(
            "Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True
        )
        return response["result"].get("value")


Scenario = Callable[[Browser], Coroutine[Any, Any, None]]
Browse = Callable[[Scenario], None]


@contextmanager
def browser_session(program: str, directory: Path) -> Iterator[Browse]:
    """Yield a function that runs scenarios in one browser, resetting it for each."""

    async def create_browser() -> Browser:
        return Browser(program, directory)  # The aiohttp session needs a running loop.

    def browse(scenario: Scenario) -> None:
        for log in (browser.requested, browser.failed, browser.console):
            log.clear()
        try:
            loop.run(scenario(browser))
        finally:
            loop.run(browser.leave())

    with asyncio.Runner() as loop:
        browser = loop.run(create_browser())
        try:
            loop.run(browser.start())
            yield browse
        finally:
            loop.run(browser.close())
