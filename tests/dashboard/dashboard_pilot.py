"""Helpers that drive the dashboard with a scripted feed and a fixed clock, and read its screen."""

import asyncio
import os
import re
import threading
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

from msgspec.structs import replace
from rich.style import Style
from textual.events import Key
from textual.keys import key_to_character
from textual.pilot import Pilot
from textual.widgets import Input

from kvctl.analysis.cluster_view.observation import (
    AutoscaleReport,
    ConflictScan,
    KeyConflict,
    Observation,
)
from kvctl.analysis.keys.hinted_keys import HintedKeys
from kvctl.analysis.keys.key_log import KeyHistory
from kvctl.analysis.merkle.merkle_diff import LevelDiff, TreeComparison, TreePosition, trace_path
from kvctl.client.results import make_version
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.state.autoscale import AutoscaleDocument
from kvctl.dashboard.actions.key_requests import Dot
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.feeds.base import Feed
from kvctl.dashboard.feeds.recorder import FeedRecorder
from kvctl.dashboard.key_reports import KeyReport
from kvctl.dashboard.node_queries import LogLine, Lookups
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.narration_pane import Narration
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.faults import FaultOptions
from kvctl.engine.key_copies import KeyCopies
from kvctl.engine.link_selectors import LinkSelector
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import StoreError
from kvctl_node.protocol.admin_messages import HintKeyRow, HintKeysAnswer, PlanAnswer, ShareChange
from kvctl_node.protocol.link_fault import LinkFault
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.support.outdated import fail_as_outdated
from tests.support.waiting import DEADLINE_S, async_attempts
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    node_response,
    put_observation,
)

SNAPSHOTS = Path(__file__).parent / "snapshots"
NOW_MS = BEGAN_MS + 3000


class FakeCluster:
    """An engine that records calls. Each call waits for `gate` and raises `error`, if set."""

    capabilities = frozenset(Capability)
    supports, require = Engine.supports, Engine.require

    def __init__(self) -> None:
        self.calls: list[tuple[object, ...]] = []
        self.reads: list[str] = []
        """The keys that were read."""
        self.error: StoreError | OSError | None = None
        self.gate: threading.Event | None = None
        self.stored: dict[Dot, bytes | None] = {("n1", 1): b"hello"}
        """The siblings that a read of any key returns."""
        self.faults = 1
        """The number of active faults."""
        self.unchanged_nodes: set[str] = set()
        """Nodes that are already in the state that a command requests."""
        self.config = ClusterConfig(nodes=tuple(map(NodeSpec, NAMES)))
        self.last_copies: set[str] = set()
        """Nodes that hold the last copy of some data."""

    def has_last_copies(self, *nodes: str) -> bool:
        return not self.last_copies.isdisjoint(nodes)

    def wipe(self, node: str, *, wait: bool, force: bool) -> Any:
        assert force == self.has_last_copies(node)
        return self._do("wipe", node, wait=wait)

    def members(self) -> FakeCluster:
        return self

    def close(self) -> None:
        pass

    def status(self, *, timeout_s: float) -> SimpleNamespace:
        return SimpleNamespace(nodes=[SimpleNamespace(id=name, state="up") for name in NAMES])

    def inject_fault(self, links: LinkSelector, options: FaultOptions) -> str:
        effect = {name: value for name, value in options._asdict().items() if value}
        if links.kind != "link":
            assert effect.pop("drop")
        return self._do(links.kind, *map(",".join, links.words), **effect)

    def change_settings(self, wanted: dict[str, object]) -> None:
        self.set_quorum(**{name.removeprefix("quorum."): value for name, value in wanted.items()})

    def set_quorum(self, **changes: object) -> None:
        self._do("set_quorum", **changes)
        self.config = replace(self.config, quorum=replace(self.config.quorum, **changes))

    def deliver_hints(self, *nodes: str, timeout_s: float) -> SimpleNamespace:
        assert not timeout_s, "the dashboard must not wait for hints"
        self._do("push_hints", *nodes)
        return SimpleNamespace(total=12, failover_dc=None)

    def __getattr__(self, command: str) -> Callable[..., object]:
        if command.startswith("_"):
            raise AttributeError(command)
        return partial(self._do, command)

    def _do(self, command: str, *arguments: object, wait: bool = False, **options: object) -> Any:
        assert not wait, "the dashboard must not wait for nodes"
        self._wait_or_raise()
        self.calls.append((command, *arguments, *([options] if options else [])))
        if command in ("kill", "start", "stop", "pause", "resume", "restart"):
            return tuple(name for name in arguments if name not in self.unchanged_nodes)
        cut = LinkFault(id="f1", kind="link", links=(("n1", "n2"),), drop=True)
        return [cut] * self.faults if command == "heal" else "f1"

    def _wait_or_raise(self) -> None:
        if self.gate is not None:
            self.gate.wait(DEADLINE_S)
        if self.error is not None:
            raise self.error

    def plan(self, change: MembershipChange) -> PlanAnswer:
        self._do("plan", *change.leaving, *(node.dc for node in change.joining))
        shares = {"n1": ShareChange(before=0.2, after=0.25)}
        return PlanAnswer(version="7-ab", epoch=7, moves=12, keys=340, bytes=0, shares=shares)

    def begin(self, change: MembershipChange, *, version: str, timeout_s: float) -> None:
        self._do("begin", version, *change.leaving, *(node.dc for node in change.joining))

    def detach(self, change: MembershipChange) -> None:
        assert self.calls[-1][0] == "begin"

    def connect(self, **_: object) -> AbstractContextManager[FakeCluster]:
        return nullcontext(self)

    def get(self, key: str) -> SimpleNamespace:
        self._wait_or_raise()
        self.reads.append(key)
        versions = [make_version(value, [], dot, None) for dot, value in self.stored.items()]
        return SimpleNamespace(
            failover_dc=None,
            found=True,
            key=key,
            possibly_stale=False,
            siblings=versions,
            context="seen",
            type="value",
            revision=None,
            expires_ms=None,
        )

    def put(self, key: str, value: bytes | None, **_: object) -> SimpleNamespace:
        self._do("put", key, value)
        return SimpleNamespace(
            failover_dc=None, context="seen", acked=("n1", "n2"), hinted={"n4": "n3"}, revision=None
        )

    def delete(self, key: str, **_: object) -> SimpleNamespace:
        return self.put(key, None)


for role in BuiltinEngine.__bases__:
    role.register(FakeCluster)


class FakeLookups:
    """Lookups that return preset results and record each query in `queries`."""

    def __init__(self, *conflicts: KeyConflict) -> None:
        self.queries: list[object] = []
        self.keys = conflicts
        self.levels: dict[TreePosition, LevelDiff] = {}
        self.lines: list[LogLine] = []
        self.autoscaler: AutoscaleDocument | None = None
        self.copies: KeyCopies | None = None
        """The copies of any key."""
        self.history = KeyHistory()
        self.hinted = [b"cart:7", b"user:2"]
        """The first keys in any hint queue."""
        self.hint_count = 40

    def key_report(self, key: str, *, with_history: bool) -> KeyReport:
        return KeyReport(key, self.copies, history=self.history if with_history else None)

    def hinted_keys(self, holder: str, target: str) -> HintedKeys:
        rows = tuple(HintKeyRow(key, 40) for key in self.hinted)
        return HintedKeys(holder, target, HintKeysAnswer(keys=rows, count=self.hint_count))

    def conflicts(self) -> ConflictScan:
        self.queries.append("conflicts")
        return ConflictScan(NOW_MS + len(self.queries), self.keys)

    def autoscale(self) -> AutoscaleReport:
        return AutoscaleReport(NOW_MS, self.autoscaler)

    def merkle_trees(self, target: TreePosition, serving: object) -> TreeComparison:
        self.queries.append(target)
        levels = trace_path(target, self._merkle_level)
        root = {target.pair: not levels[0].differing} if levels[0].children else {}
        return TreeComparison(levels, root)

    def _merkle_level(self, position: TreePosition) -> LevelDiff:
        return self.levels.get(position, LevelDiff(position, problem="n2 does not answer"))

    def new_log_lines(self) -> list[LogLine]:
        self.queries.append("logs")
        lines, self.lines = self.lines, []
        return lines


class Dashboard:
    """A running app under test, with helpers to drive it and read its screen."""

    def __init__(
        self, app: KvctlApp, pilot: Pilot[None], cluster: FakeCluster, feed: Feed | None
    ) -> None:
        self.app = app
        self.pilot = pilot
        self.cluster = cluster
        self._feed = feed

    async def observe(self, *observations: Observation) -> None:
        """Deliver observations through the feed, and repaint."""
        assert isinstance(self._feed, ScriptedFeed)
        self._feed.emit(*observations)
        await self.settle()

    async def settle(self) -> None:
        """Repaint, and wait until the screen is up to date."""
        self.app.paint()
        await self.pilot.pause()
        self.app.screen._compositor.render_partial_update()

    async def look_up(self) -> None:
        """Run the current page's lookups, and repaint."""
        await self.app.lookups.look_up(self.app.page)
        await self.settle()

    async def press(self, *keys: str) -> None:
        """Press keys, and repaint."""
        await self.pilot.press(*keys)
        await self.settle()

    async def resize(self, width: int, height: int) -> None:
        """Resize the terminal, and wait for the new layout, which Textual delays with a timer."""
        await self.pilot.resize_terminal(width, height)
        await self.until(lambda: self.app._resize_event is None, "the new size")

    async def click(self, text: str, **options: int) -> None:
        """Click the middle of the lowest occurrence of `text` on the screen, and repaint."""
        found = [(y, line) for y, line in enumerate(self.lines) if text in line]
        assert found, f"{text!r} is not on the screen:\n{self.text}"
        y, line = found[-1]
        await self.pilot.click(offset=(line.index(text) + len(text) // 2, y), **options)
        await self.settle()

    async def burst(self, *keys: str) -> None:
        """Send keys without pausing between them, as one read from the terminal does."""
        for key in keys:
            self.app.post_message(Key(key, key_to_character(key)))
        await self.settle()

    async def type(self, text: str) -> None:
        """Type a line into the open prompt, and press Enter."""
        self.app.query_one("#prompt-input", Input).value += text
        await self.press("enter")

    async def play(self, *steps: tuple[str, object, str]) -> None:
        """Run steps of the form (input, expected cluster call or None, expected notice text).

        The input is either space-separated keys or a command that starts with a colon.
        """
        for keys, call, notice in steps:
            self.cluster.calls.clear()
            if keys.startswith(":"):
                await self.press("colon")
                await self.type(keys[1:])
            else:
                await self.press(*keys.split())
            calls = [] if call is None else call if isinstance(call, list) else [call]
            await self.until(partial(self._shows_outcome, notice), keys)
            assert self.cluster.calls == calls, keys

    def _shows_outcome(self, text: str) -> bool:
        """Return True if the notice contains `text` and no longer reports a running action.

        The notice of a running action already quotes its command.
        """
        return text in self.notice and not self.notice.startswith("in progress...")

    async def until(self, condition: Callable[[], object], what: str = "") -> None:
        """Repaint until the condition holds. Use this for work that runs in another thread."""
        async for _ in async_attempts(
            lambda: f"{what or 'the screen'}: {self.notice}\n{self.text}"
        ):
            if condition():
                break
            self.app.paint()
            await self.pilot.pause(0.01)
        await self.settle()

    @property
    def lines(self) -> list[str]:
        """The screen's lines."""
        return [
            "".join(segment.text for segment in strip).rstrip()
            for strip in self.app.screen._compositor.render_strips()
        ]

    @property
    def text(self) -> str:
        """The screen's text."""
        return "\n".join(self.lines)

    @property
    def words_by_style(self) -> str:
        """A line for each style on the screen, with the words that are drawn in it."""
        words: dict[str, dict[str, None]] = defaultdict(dict)
        for strip in self.app.screen._compositor.render_strips():
            for text, style, _ in strip:
                for word in re.findall(r"\w(?:\S*\w)?", text):
                    words[_describe_style(style)][word] = None
        return "\n".join(f"{style}: {' '.join(words[style])}" for style in sorted(words))

    def style_of(self, text: str) -> Style:
        """Return the style at the start of the lowest occurrence of `text` on the screen."""
        y, line = [(y, line) for y, line in enumerate(self.lines) if text in line][-1]
        return self.app.screen.get_style_at(line.index(text), y)

    @property
    def rows(self) -> list[str]:
        """The screen's lines without the left and right borders."""
        return [line.removeprefix("│").removesuffix("│").rstrip() for line in self.lines]

    @property
    def header(self) -> str:
        """The first line of the screen."""
        return self.lines[0]

    @property
    def notice(self) -> str:
        """The latest status message."""
        return str(self.app.query_one("#notice").render())


def shown_in(dashboard: Dashboard, table: FixedTable) -> str:
    """Return the text that is drawn inside a table's border."""
    x, y, width, height = table.content_region
    return "\n".join(line[x : x + width] for line in dashboard.lines[y : y + height])


def _describe_style(style: Style) -> str:
    attributes = [name for name in ("bold", "dim", "underline", "reverse") if getattr(style, name)]
    return " ".join([*attributes, style.color.name if style.color else "default"])


def busy_cluster() -> list[Observation]:
    """Return observations of five nodes with a few requests and pending hints."""
    observations = all_up()
    observations += [
        node_response("n4", BEGAN_MS + 2000, hints=[{"target": "n3", "count": 12}]),
        put_observation("user:1", BEGAN_MS + 1500),
        put_observation("user:2", BEGAN_MS + 2500, n4="n3"),
    ]
    return observations


@asynccontextmanager
async def fast_idle_waits(pilot: Pilot[None]) -> AsyncIterator[None]:
    """Replace Textual's idle wait after each key with one that only drains the event loop.

    Textual sends several messages to every widget and then waits for the process to go idle, which
    would take three quarters of these tests' time. It also renders every intermediate frame. With
    this patch, a frame is rendered only when a test calls `settle`.
    """
    loop: Any = asyncio.get_running_loop()

    async def drain(*_: float) -> bool:
        while True:
            while loop._ready:  # Anything else is waiting for a timer, a thread or a key.
                await asyncio.sleep(0)
            if pilot.app._exception is not None:  # The screen will never be updated.
                raise pilot.app._exception
            screen = pilot.app.screen
            if not (screen._callbacks or screen._dirty_widgets or screen._layout_required):
                return True
            screen._on_timer_update()
            await asyncio.sleep(0)  # The update may be waiting for a timer.

    with (
        mock.patch("textual.app.wait_for_idle", drain),
        mock.patch("textual.pilot.wait_for_idle", drain),
        mock.patch.object(pilot, "_wait_for_screen", drain),
        mock.patch("textual._compositor.Compositor.render_update", lambda *_, **__: None),
    ):
        yield


def run_dashboard(
    scenario: Callable[[Dashboard], Awaitable[None]],
    *observations: Observation,
    size: tuple[int, int] = (120, 35),
    read_only: bool = False,
    ascii: bool = False,
    feed: Feed | None = None,
    clock: Callable[[], int] = lambda: NOW_MS,
    recorder: FeedRecorder | None = None,
    reader: Lookups | None = None,
    narration: Narration | None = None,
    usage_marker: Path | None = None,
) -> None:
    """Run a scenario against a dashboard whose feed starts with these observations."""
    cluster = FakeCluster()
    source: Feed = ScriptedFeed(*observations) if feed is None else feed
    app = KvctlApp(
        source,
        clock=clock,
        cluster_option="",
        open_engine=lambda: cluster,
        open_lookups=None if reader is None else lambda: reader,
        recorder=recorder,
        ascii=ascii,
        paints_per_s=0,
        read_only=read_only,
        narration=narration,
        usage_marker=usage_marker,
    )

    run_app(scenario, app, size, cluster, source)


def run_app(
    scenario: Callable[[Dashboard], Awaitable[None]],
    app: KvctlApp,
    size: tuple[int, int] = (120, 40),
    cluster: FakeCluster | None = None,
    feed: Feed | None = None,
) -> None:
    """Run a scenario against the given app, such as the lab's."""

    async def run() -> None:
        async with app.run_test(size=size) as pilot, fast_idle_waits(pilot):
            await app.navigator.finish_loading()
            dashboard = Dashboard(app, pilot, cluster or FakeCluster(), feed)
            await dashboard.settle()
            await scenario(dashboard)

    try:
        asyncio.run(run())
    finally:
        app.finish_work()


def assert_snapshot(name: str, text: str) -> None:
    """Compare text with a snapshot, such as `snapshots/page/80x24.txt` for `page-80x24`.

    Set UPDATE_SNAPSHOTS=1 to rewrite the snapshot.
    """
    page, _, size = name.partition("-")
    path = SNAPSHOTS / page / f"{size}.txt"
    if os.environ.get("UPDATE_SNAPSHOTS") == "1":
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text + "\n", encoding="utf-8")
    recorded = path.read_text(encoding="utf-8") if path.exists() else ""
    if recorded != text + "\n":
        test = os.environ["PYTEST_CURRENT_TEST"].partition("[")[0].removesuffix(" (call)")
        command = f"UPDATE_SNAPSHOTS=1 python -m pytest --ci {test}"
        fail_as_outdated(f"snapshot {name}", recorded, text, update_command=command)
