"""The real dashboard, attached to a simulated cluster, and readers for what it has drawn.

The dashboard receives the nodes' own status reports, and scans and resolves keys with the real
client. The tests take their expected values from the simulated disks, links and processes instead.
"""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from unittest import mock

from msgspec.structs import replace

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.observation import ConflictScan, KeyConflict, Observation
from kvctl.analysis.keys.hinted_keys import HintedKeys, fetch_hinted_keys
from kvctl.analysis.keys.key_conflict import to_key_conflict
from kvctl.analysis.keys.key_history import parse_write
from kvctl.analysis.merkle.divergence import DivergenceDetector
from kvctl.analysis.merkle.merkle_diff import TreeComparison, TreePosition
from kvctl.analysis.merkle.merkle_lookup import fetch_comparison
from kvctl.client import Client, GetResult
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.node_queries import Lookups
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, RepairConfig
from kvctl_node.protocol.link_fault import LinkFault
from tests.dashboard.dashboard_pilot import Dashboard, FakeCluster, run_app
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.support.observed_cluster import ObservedCluster

RANGES = 16
CAPACITIES = (1.0, 2.5, 1.5, 3.0, 2.0)
SCREEN_SIZE = (132, 42)
"""Large enough for every row and column of the tables under test."""
_UNITS = {"s": 1, "m": 60, "B": 1, "K": 1024, "%": 0.01, "": 1}

Cells = dict[str, str]
"""The text of a row, by column heading."""


class ShownCluster(ObservedCluster):
    """Nodes of unequal capacity that report their cut links, and repair only on command."""

    def __init__(self, nodes: int, *, mode: str, seed: int) -> None:
        self.unshown: list[Observation] = []
        """The observations that the dashboard has not received yet."""
        self._fault_ids: dict[frozenset[tuple[str, str]], str] = {}
        self._detector = DivergenceDetector(RANGES, confirm_after_ms=0)
        specs = (
            NodeSpec(f"n{index + 1}", capacity=CAPACITIES[(index + seed) % len(CAPACITIES)])
            for index in range(nodes)
        )
        config = ClusterConfig(
            nodes=tuple(specs),
            quorum=QuorumConfig(3, 2, 2, mode),
            partitions=RANGES,
            cluster_id="simulated",
            repair=RepairConfig(compare_interval_ms=0),
        )
        super().__init__(config=config, seed=seed)
        self.driver = Driver(self, seed)

    def on_observation(self, observation: Observation) -> None:
        super().on_observation(observation)
        self.unshown.append(observation)

    def faults_at(self, name: str) -> tuple[LinkFault, ...]:
        if not self.cut:
            return ()
        fault_id = self._fault_ids.setdefault(frozenset(self.cut), f"f{len(self._fault_ids) + 1}")
        fault = LinkFault(id=fault_id, kind="partition", links=tuple(sorted(self.cut)), drop=True)
        return (fault.at(name),)

    def connect(self, **options: object) -> Client:
        return self.driver.client("dashboard", exempt=True, **options)

    def resize(self, name: str, capacity: float) -> None:
        """Change a node's capacity, and wait until the rebalance is complete."""
        nodes = (
            replace(spec, capacity=capacity) if spec.name == name else spec
            for spec in self.config.nodes
        )
        self.config = replace(self.config, nodes=tuple(nodes), members_changed=True)
        self.change_members(name, capacities={name: capacity})
        self.watch(1.0)
        assert self.run_until(
            lambda: not self.node(name).parts.consensus.topology_log.newest.is_changing
        )
        self.watch(1.0)

    def records(self, name: str) -> dict[bytes, bytes]:
        """Return the content of each key on a node's disk."""
        records = self.hosts[name].storage.image().records
        return {key: record.content for (_, key), record in records.items()}

    def replicas(self, key: bytes) -> Sequence[str]:
        return self.ring.owners_of(self.ring.partition_of(key))

    async def show(self, dashboard: Dashboard) -> None:
        """Poll the nodes, compare their ranges, and bring the current page up to date."""
        await self._report(dashboard)
        started_s = self.time_s
        await dashboard.look_up()
        if self.time_s > started_s:  # A scan takes time, in which heartbeats and hints grow older.
            await self._report(dashboard)

    async def _report(self, dashboard: Dashboard) -> None:
        view = self.poll()
        self.on_observation(
            self._detector.check(
                self.admin, serving_nodes(view), view.assessment.links.broken, self.wall_ms
            )
        )
        observations, self.unshown = self.unshown, []
        await dashboard.observe(*observations)


class _SimulatedLookups(Lookups):
    def __init__(self, cluster: ShownCluster) -> None:
        self._cluster = cluster

    def _connect(self) -> Client:
        return self._cluster.connect()

    def conflicts(self) -> ConflictScan:
        return replace(super().conflicts(), at_ms=self._cluster.wall_ms)

    def _with_clocks(self, results: Sequence[GetResult]) -> list[KeyConflict]:
        cluster, conflicts = self._cluster, []
        events = [event for event in cluster.node_events if event.kind == "key_written"]
        for result in results:
            writes = [
                parse_write(event) for event in events if event.details()["key"] == result.text
            ]
            conflicts.append(to_key_conflict(result, writes, cluster.config.cluster_id))
        return conflicts

    def hinted_keys(self, holder: str, target: str) -> HintedKeys:
        return fetch_hinted_keys(self._cluster.admin, holder, target)

    def merkle_trees(self, target: TreePosition, serving: Collection[str]) -> TreeComparison:
        return fetch_comparison(self._cluster.admin, target, serving)


def run_on_cluster(scenario: Callable[[Dashboard], Awaitable[None]], cluster: ShownCluster) -> None:
    """Run a scenario. Client requests reach the cluster, and other actions are only recorded."""
    engine, feed = FakeCluster(), ScriptedFeed()
    engine.connect = cluster.connect
    app = KvctlApp(
        feed,
        clock=lambda: cluster.wall_ms,
        cluster_option="",
        open_engine=lambda: engine,
        open_lookups=lambda: _SimulatedLookups(cluster),
        paints_per_s=0,
    )

    async def run(dashboard: Dashboard) -> None:
        try:
            await scenario(dashboard)
        except AssertionError as error:
            error.add_note(dashboard.text)
            raise

    # The readers below render what they need, so rendering each frame would only cost time.
    with cluster.driver, mock.patch("textual._compositor.Compositor.render_partial_update"):
        run_app(run, app, SCREEN_SIZE, engine, feed)


def rounds(seed: int, faults: list[str], further: list[str]) -> list[list[str]]:
    """Return the faults to inject before each look at the screen.

    Painting takes most of a run's time, so seed 0, which is a default test, looks only once.
    """
    return [[fault] for fault in (*faults, *further)] if seed else [faults]


def read_table(dashboard: Dashboard, selector: str) -> list[Cells]:
    """Return the rows that a table on the current page has drawn."""
    table = dashboard.app.page.query_one(selector, FixedTable)
    if not table.rows:
        return []
    spans = [(span.start, span.end + span.gap) for span in table.spans if span.width]
    lines = (table.render_line(y).text for y in range(len(table.rows) + 1))
    headings, *rows = ([line[start:end].strip() for start, end in spans] for line in lines)
    return [dict(zip(headings, row, strict=True)) for row in rows]


def read_pane(dashboard: Dashboard, selector: str) -> str:
    """Return the text of a pane on the current page."""
    return dashboard.app.page.query_one(selector).plain


def numbers(text: str) -> list[int]:
    """Return the whole numbers in a text, except those that are part of a name."""
    return [int(number) for number in re.findall(r"\b\d+\b", text)]


@asynccontextmanager
async def filtered(dashboard: Dashboard, text: str) -> AsyncIterator[None]:
    """Type a filter, and clear it afterward."""
    await dashboard.press("slash")
    await dashboard.type(text)
    yield
    await dashboard.press("escape")


@dataclass(frozen=True, eq=False)
class Rounded:
    """A number of seconds or bytes, or a ratio, that equals any text that is a rounding of it."""

    value: float
    tolerance: float = 0.0
    __hash__ = None

    def __eq__(self, text: object) -> bool:
        found = re.fullmatch(r"(<?)(\d+(?:\.(\d+))?)([smBK%]?)", str(text))
        if found is None:
            return False
        is_bound, number, decimals, unit = found.groups("")
        error = self.value / _UNITS[unit] - float(number)
        return error < 0 if is_bound else abs(error) <= 0.51 / 10 ** len(decimals) + self.tolerance
