"""The live feed's checks for divergent replicas, which run only while some Merkle roots differ."""

import asyncio
from collections.abc import Callable
from functools import partial

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.observation import DivergenceReport
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.feeds.base import Clock, Sink
from kvctl.dashboard.feeds.polling_rate import poll_slowdown
from kvctl.dashboard.model.convergence import reports_ranges
from kvctl.paths import ClusterDirectory
from kvctl_node.config import ClusterConfig

CHECK_INTERVAL_S = 1.0
CHECK_SHARE_MAX = 0.1
"""The maximum fraction of time spent on checks."""
PAUSE_MAX_S = 3.0
"""The longest pause between checks, before it is scaled up for a large cluster.

In a small cluster, a check is slow only if it waited for a hung node, which causes no load.
"""
SETTLE_S = 0.1
"""The time for the other nodes to respond to the same round of polls."""


class DivergenceChecks:
    """Compares range hashes in a worker thread, and passes each report to the sink."""

    def __init__(self, directory: ClusterDirectory, config: ClusterConfig, clock: Clock) -> None:
        self._directory, self._config, self._clock = directory, config, clock

    async def run(self, sink: Sink, roots_changed: asyncio.Event) -> None:
        """Check after `roots_changed` is set, and again until every difference is confirmed."""
        check: Callable[[ClusterView], DivergenceReport] | None = None
        loop = asyncio.get_running_loop()
        slowdown = poll_slowdown(len(self._config.nodes))
        while True:
            await roots_changed.wait()
            await asyncio.sleep(SETTLE_S)
            roots_changed.clear()
            view = sink.view
            started_s = loop.time()
            if not view.mismatched_roots:
                if view.divergence is not None and view.divergence.pairs:
                    sink.observe(DivergenceReport(self._clock(), ()))
                continue
            if check is None:
                check = await asyncio.to_thread(self._create_check)
            report = await asyncio.to_thread(partial(check, view))
            sink.observe(report)
            missed = set(serving_nodes(view)).difference(report.compared)
            if report.unconfirmed or any(reports_ranges(view, name) for name in missed):
                roots_changed.set()
            pause_s = min((loop.time() - started_s) / CHECK_SHARE_MAX, PAUSE_MAX_S)
            await asyncio.sleep(max(CHECK_INTERVAL_S - 2 * SETTLE_S, pause_s) * slowdown)

    def _create_check(self) -> Callable[[ClusterView], DivergenceReport]:
        from kvctl.analysis.merkle.divergence import DivergenceDetector  # noqa: PLC0415 - fast startup
        from kvctl.cluster.monitoring.admin_client import AdminClient  # noqa: PLC0415

        config = self._config
        detector = DivergenceDetector(config.partitions, config.timing.replica_timeout_ms)

        def check(view: ClusterView) -> DivergenceReport:
            with AdminClient(self._directory, config) as nodes:
                return detector.check(
                    nodes, serving_nodes(view), view.assessment.links.broken, self._clock()
                )

        return check
