"""The key that turns slow motion on and off, and the tip that offers it."""

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING

from kvctl.dashboard.actions.controller import notify_read_only
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.model.repairs import recovery_duration_ms
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import DIM, OK, WARN
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.text.slow_motion import SLOW_MOTION_NOTE
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.cluster.slow_motion import SlowMotionLease
    from kvctl.engine.base import Engine
    from kvctl.paths import ClusterDirectory

POLL_INTERVAL_S = 1.0
FIRST_POLL_TIMEOUT_S = 2.0
QUICK_RECOVERY_MS = 3000
TIP = "that recovery took under 3s; press Z to watch the next one in slow motion"


class SlowMotionControl:
    """Holds this dashboard's lease on slow motion."""

    def __init__(
        self,
        monitor: FeedMonitor,
        status: StatusReporter,
        engine: "Engine | None",
        *,
        read_only: bool,
        is_demo: bool,
    ) -> None:
        """Create the control. A demo is read-only, but its viewer may end its slow motion."""
        self._monitor = monitor
        self._status = status
        self._engine = engine
        self._read_only = read_only
        self._is_demo = is_demo
        self._lease: SlowMotionLease | None = None
        self._toggle_lock = asyncio.Lock()
        self._offers_tip = engine is not None and not read_only
        self._tip_since_ms = monitor.now_ms
        """Recoveries that ended before this time get no tip."""

    async def toggle(self) -> None:
        """End slow motion, whichever dashboard started it, or else start it."""
        await self._switch(may_end=True)

    async def start(self) -> None:
        """Start slow motion, or take over another dashboard's lease, once the nodes are polled."""
        with suppress(TimeoutError):
            async with asyncio.timeout(FIRST_POLL_TIMEOUT_S):
                while not self._monitor.view.is_complete:
                    await asyncio.sleep(0.01)
        await self._switch(may_end=False)

    async def _switch(self, *, may_end: bool) -> None:
        if self._read_only and not self._is_demo:
            notify_read_only(self._status, self._monitor)
            return
        if self._engine is None:
            self._status.show("slow motion needs a real cluster; the lab moves step by step", DIM)
            return
        try:
            self._engine.require(BuiltinOnly("slow motion"))
            async with self._toggle_lock:
                await self._switch_lease(self._engine, may_end=may_end)
        except StoreError as error:
            self._status.show_error(error)

    async def _switch_lease(self, engine: "Engine", *, may_end: bool) -> None:
        from kvctl.cluster import slow_motion  # noqa: PLC0415 - fast startup, and not in a browser

        directory = _directory(engine)
        if may_end and slow_motion.is_slow_motion(directory):
            slow_motion.end_slow_motion(directory)
            self.close()
            self._status.show("slow motion is off", OK)
        elif self._read_only:
            notify_read_only(self._status, self._monitor)
        else:
            self.close()
            self._lease, self._offers_tip = slow_motion.SlowMotionLease(directory), False
            self._status.show(SLOW_MOTION_NOTE, WARN, "press Z to end it")
        await asyncio.to_thread(slow_motion.notify_nodes, directory)

    def poll(self) -> None:
        """Report the end of this dashboard's lease, or offer slow motion after a quick recovery."""
        if self._lease is not None and not self._lease.is_held:
            self._lease = None
            self._status.show("slow motion has ended", WARN, "press Z to turn it on again")
        elif self._offers_tip:
            duration_ms = recovery_duration_ms(self._monitor.view, self._tip_since_ms)
            if duration_ms is not None:
                self._tip_since_ms = self._monitor.now_ms
                if duration_ms < QUICK_RECOVERY_MS and self._can_slow_down():
                    self._status.show_tip(TIP)

    def _can_slow_down(self) -> bool:
        """Return True if some nodes respond, and slow motion is off on all of them."""
        nodes = self._monitor.view.nodes.values()
        return {node.snapshot.slow_motion for node in nodes if node.answers} == {False}

    def close(self) -> None:
        """Release this dashboard's lease, if it has one."""
        lease, self._lease = self._lease, None
        if lease is not None:
            lease.release()


def _directory(engine: "Engine") -> "ClusterDirectory":
    """Return the directory of the engine's cluster. Raises `StoreError` if there is none."""
    from kvctl.cluster.engine import BuiltinEngine  # noqa: PLC0415 - not in a browser

    assert isinstance(engine, BuiltinEngine), "no other engine has slow motion"
    return engine.open()[0]
