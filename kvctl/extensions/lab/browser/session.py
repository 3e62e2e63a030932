"""The worker's side of the conversation with the page.

Messages are JSON objects with a `type`. The page sends the Structs below, and `static/page.js` has
a handler for each type that it receives.

A file that the lab writes to its working directory, as `:save` and the screenshot key do, becomes
a download.
"""

import asyncio
import gc
from collections.abc import Callable
from pathlib import Path
from typing import cast

import msgspec
from textual.driver import Driver
from textual.geometry import Size

from kvctl.extensions.lab.browser.activity import Activity, Source
from kvctl.extensions.lab.browser.driver import PageDriver
from kvctl.extensions.lab.tui.app import LabApp
from kvctl_node.errors import StoreError

AFTER_QUIT = "To leave the lab, close this tab."
OPEN_POLL_S = 0.05


class Open(msgspec.Struct, tag="open"):
    source: Source
    storage: dict[str, str]
    start_over: bool = False


class Input(msgspec.Struct, tag="input"):
    data: str


class Resize(msgspec.Struct, tag="resize"):
    columns: int
    rows: int


class Download(msgspec.Struct, tag="download"):
    pass


_DECODER = msgspec.json.Decoder(Open | Input | Resize | Download)


class Session:
    """Shows the activity that the page opened last."""

    def __init__(self, send: Callable[[str], object], home: str, downloads: str) -> None:
        """Create a session. `downloads` is the working directory, and must be empty."""
        self._send_json = send
        self._home, self._downloads = Path(home), Path(downloads)
        self._size = Size(80, 24)
        self._activity: Activity | None = None
        self._opened = asyncio.Event()
        self._app: LabApp | None = None
        self._driver: PageDriver | None = None
        self._saved_work = ""

    def receive(self, text: str) -> None:
        """Handle a message from the page."""
        match _DECODER.decode(text):
            case Open() as request:
                self._open(request)
            case Input(data) if self._driver is not None:
                self._driver.feed(data)
            case Resize(columns, rows):
                self._size = Size(columns, rows)
                if self._driver is not None:
                    self._driver.resize(self._size)
            case Download() if self._activity is not None:
                self._send("download", name=self._activity.file_name, text=self._activity.run.text)

    def _send(self, kind: str, **fields: object) -> None:
        self._send_json(msgspec.json.encode({"type": kind, **fields}).decode())

    def _open(self, request: Open) -> None:
        """Switch to another activity. If its source is invalid, keep the current one."""
        try:
            activity = Activity(
                request.source, request.storage, self._home, start_over=request.start_over
            )
        except StoreError as error:
            self._send("rejected", message=error.message, hint=error.hint)
            return
        # Merely opening an activity must not overwrite work that could not be restored.
        self._activity, self._saved_work = activity, "" if request.start_over else activity.work
        self._send("opened", warning=activity.warning)
        self._opened.set()
        if self._app is not None:
            self._app.exit()

    async def run(self) -> None:
        """Run an application for each activity, until canceled or until an application crashes."""
        while True:
            await self._opened.wait()
            self._opened.clear()
            assert self._activity is not None
            app = self._app = self._activity.create_app()
            app.driver_class = cast("type[Driver]", self._create_driver)
            announcement = asyncio.create_task(self._announce(app))
            await app.run_async()
            announcement.cancel()
            self._app = self._driver = None
            gc.unfreeze()  # The application has excluded itself from garbage collection.
            if app.chosen_puzzle is not None:
                self._send("next", name=app.chosen_puzzle.name)
            elif not self._opened.is_set():
                self._send("notice", message=AFTER_QUIT)
                self._opened.set()

    async def _announce(self, app: LabApp) -> None:
        """Tell the page once the application has drawn its first frame."""
        while not app.is_open.is_set():
            await asyncio.sleep(OPEN_POLL_S)
        self._send("shown")

    def _create_driver(self, app: LabApp, **_: object) -> PageDriver:
        self._driver = PageDriver(app, self._draw, self._size)
        return self._driver

    def _draw(self, frame: str) -> None:
        """Save any new work first, so that the screen never shows a step that a reload loses."""
        assert self._activity is not None
        if (work := self._activity.work) != self._saved_work:
            self._saved_work = work
            self._send("store", key=self._activity.key, work=work)
        for path in sorted(self._downloads.iterdir()):
            self._send("download", name=path.name, text=path.read_text(encoding="utf-8"))
            path.unlink()
        self._send("output", data=frame)
