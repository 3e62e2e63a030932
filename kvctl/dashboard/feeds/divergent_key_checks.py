"""The live feed's search for divergent keys, which runs only while a replica lacks some write."""

import asyncio
import time
from typing import TYPE_CHECKING

from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import DivergentKeys
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.feeds.base import Clock, Sink
from kvctl.dashboard.feeds.polling_rate import poll_slowdown
from kvctl.paths import ClusterDirectory
from kvctl_node.config import ClusterConfig

if TYPE_CHECKING:
    from kvctl.analysis.keys.divergent_keys import DivergentKeyFinder

CHECK_INTERVAL_S = 1.0
CPU_SHARE_MAX = 0.01
"""The fraction of a core that checks may use in the dashboard."""


class DivergentKeyChecks:
    """Runs a `DivergentKeyFinder` in a worker thread, and passes each new result to the sink."""

    def __init__(self, directory: ClusterDirectory, config: ClusterConfig, clock: Clock) -> None:
        self._directory, self._config, self._clock = directory, config, clock
        self._finder: DivergentKeyFinder | None = None

    async def run(self, sink: Sink) -> None:
        """Check until canceled, with pauses in proportion to the work."""
        interval_s = CHECK_INTERVAL_S * poll_slowdown(len(self._config.nodes))
        while True:
            view, report, cpu_s = sink.view, None, 0.0
            if not view.has_missed_writes:
                self._finder, report = None, DivergentKeys(self._clock())
            elif self._finder is None or self._finder.has_work(view):
                report, cpu_s = await asyncio.to_thread(self._check, view)
            if report and replace(sink.view.divergent_keys, at_ms=report.at_ms) != report:
                sink.observe(report)
            await asyncio.sleep(max(interval_s, cpu_s / CPU_SHARE_MAX))

    def _check(self, view: ClusterView) -> tuple[DivergentKeys, float]:
        """Return the result of one check, and the CPU time that it took."""
        from kvctl.analysis.keys.divergent_keys import DivergentKeyFinder  # noqa: PLC0415 - fast startup
        from kvctl.cluster.monitoring.admin_client import AdminClient  # noqa: PLC0415

        started_s, config = time.thread_time(), self._config
        if self._finder is None:
            self._finder = DivergentKeyFinder(config, config.timing.replica_timeout_ms)
        with AdminClient(self._directory, config) as nodes:
            report = self._finder.check(nodes, view, self._clock())
        return report, time.thread_time() - started_s
