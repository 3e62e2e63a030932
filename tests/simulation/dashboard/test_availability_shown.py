"""Tests that `status` and the header tell the truth about requests under one to three faults.

* A share without caveats matches the requests that succeed.
* No share is far below them, with or without caveats.
* Kills, pauses, cuts, full disks and short delays get no caveat.
"""

import asyncio
import random
from functools import partial
from itertools import product
from typing import NamedTuple

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import NodeResponse, NodeSilent, ProcessStatus
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.cluster_view.verdict import verdict
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.render_context import RenderContext
from kvctl.engine.reports import DEAD, PAUSED, UNRESPONSIVE, UP, ClusterStatus, build_node_status
from kvctl.extensions.lab.tui.cluster_view import cluster_observation
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl.health.assessment import Assessment
from kvctl.health.checks import QuorumHealth, check_quorums
from kvctl.health.status_report import assess_status
from kvctl_node.errors import StoreError
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.topology.active_ring import ActiveRing
from tests.simulation.slow_nodes.applications import SimulatedAsyncClient, SimulatedEventLoop
from tests.support.observed_cluster import ObservedCluster
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES
from tests.unit.health.injected_faults import between, slow_disk

pytestmark = pytest.mark.slow
KEYS, TOLERANCE = 40, 0.2
NOTICED_S, SPREAD_S = 8, 4
PROCESSES = {DEAD: ProcessStatus.DEAD, PAUSED: ProcessStatus.PAUSED}


class Case(NamedTuple):
    faults: tuple[LinkFault, ...] = ()
    killed: tuple[str, ...] = ()
    paused: tuple[str, ...] = ()

    @property
    def is_exact(self) -> bool:
        return not any(f.loss or f.delay_ms > 50 or f.disk_delay_ms for f in self.faults)


def draw_case(seed: int) -> Case:
    rng = random.Random(seed)
    *victims, other = rng.sample(NAMES, rng.randint(2, 4))
    case = Case()
    for node in victims:
        delay_ms = rng.choice([20, 300, 700, 1200, 2000])
        step = rng.choice(
            [
                Case(killed=(node,)),
                Case(paused=(node,)),
                Case((between([node], NAMES, drop=True),)),
                Case((LinkFault(id="f3", kind="disk", links=(), nodes=(node,), disk_full=True),)),
                Case((slow_disk(node, max(delay_ms, 300)),)),
                Case((between([node], NAMES, delay_ms=delay_ms),)),
                Case((between([node], [other], delay_ms=delay_ms),)),
                Case((between([node], NAMES, loss=rng.choice([0.1, 0.4, 0.8])),)),
            ]
        )
        case = Case(*(before + added for before, added in zip(case, step, strict=True)))
    return case


class Trial:
    """A cluster under faults, whose nodes miss the poll while they are in a slow commit."""

    def __init__(self, case: Case) -> None:
        self.cluster = ObservedCluster(5, mode="sloppy", partitions=64)
        self.case, self.view = case, ClusterView()
        self.faults = tuple(
            replace(fault, id=f"f{number}") for number, fault in enumerate(case.faults, 1)
        )

    def inject(self) -> None:
        cluster, quality = self.cluster, self.cluster.network.quality
        for name in self.case.killed:
            cluster.kill(name)
        for name in self.case.paused:
            cluster.pause(name)
        for fault in self.faults:
            for name in fault.nodes or ():
                cluster.hosts[name].storage.full = bool(fault.disk_full)
                cluster.hosts[name].storage.commit_delay_s = (fault.disk_delay_ms or 0) / 1000
            cluster.cut.update(fault.links if fault.drop else ())
            for link in fault.links:
                before = quality.get(link, LinkQuality())
                quality[link] = LinkQuality(
                    loss=1 - (1 - before.loss) * (1 - fault.loss),
                    delay_s=before.delay_s + fault.delay_ms / 1000,
                )

    def poll(self, name: str) -> tuple[str, NodeSnapshot | None]:
        host = self.cluster.hosts[name]
        if host.node is None or host.paused:
            return (PAUSED if host.paused else DEAD), None
        if host.is_committing:
            return UNRESPONSIVE, None
        return UP, host.node.snapshot(self.cluster.now)

    def report(self) -> Assessment:
        """Return what `status` says, and give the same responses to the dashboard's view."""
        cluster, config = self.cluster, self.cluster.config
        nodes = tuple(build_node_status(spec, *self.poll(spec.name)) for spec in config.nodes)
        self.view = reduce(self.view, cluster_observation(cluster))
        for node in nodes:
            process = PROCESSES.get(node.state, ProcessStatus.RUNNING)
            self.view = reduce(
                self.view,
                NodeResponse(cluster.wall_ms, node.id, 1.0, node.snapshot, faults=self.faults)
                if node.snapshot
                else NodeSilent(cluster.wall_ms, node.id, process, faults=self.faults),
            )
        status = ClusterStatus(
            cluster="shop", quorum=config.quorum, epoch=1, nodes=nodes, in_force=self.faults
        )
        return assess_status(status, config, ActiveRing("n1", cluster.ring))

    def header(self) -> str:
        context = RenderContext(self.view, self.cluster.wall_ms, FeedKind.LIVE)
        nodes = [min(side) for side in context.sides] or [""]
        sides = {context.side_name(node): context.availability(node) for node in nodes}
        return verdict(self.view, sides).texts[0]


class Report(NamedTuple):
    status: QuorumHealth
    caveats: tuple[str, ...]
    header: str
    header_shares: tuple[float, float]
    header_caveats: tuple[str, ...]
    has_missed_poll: bool


def run_case(case: Case, after_s: float = NOTICED_S) -> tuple[list[Report], list[float]]:
    """Return the reports made during the requests, and the shares of successful gets and puts."""
    trial, reports = Trial(case), []
    cluster = trial.cluster

    async def succeeds(is_put: bool, index: int) -> bool:
        await asyncio.sleep(SPREAD_S * index / KEYS)
        try:
            async with SimulatedAsyncClient(cluster.config, driver.environment("app")) as client:
                await (client.put(f"new:{index}", "v") if is_put else client.get(f"old:{index}"))
        except StoreError:
            return False
        return True

    async def measure() -> list[bool]:
        requests = asyncio.gather(*(succeeds(*r) for r in product((False, True), range(KEYS))))
        for _ in range(SPREAD_S):
            await asyncio.sleep(1)
            health, outlook = trial.report(), trial.view.assessment.outlook
            shares = (1 - outlook.no_read / 64, 1 - outlook.no_write / 64)
            caveats, missed = trial.view.assessment.caveats, trial.view.assessment.missed_poll
            reports.append(
                Report(
                    check_quorums(health),
                    health.caveats,
                    trial.header(),
                    shares,
                    caveats,
                    bool(missed),
                )
            )
        return await requests

    new_loop = partial(SimulatedEventLoop, cluster.time)
    with Driver(cluster, 0) as driver, asyncio.Runner(loop_factory=new_loop) as runner:
        client = driver.client("setup")
        for index in range(KEYS):
            client.put(f"old:{index}", "v", w=3)
        trial.report()
        trial.inject()
        cluster.run_for(after_s)
        outcomes = runner.run(measure())
    return reports, [sum(outcomes[:KEYS]) / KEYS, sum(outcomes[KEYS:]) / KEYS]


def check_case(case: Case) -> None:
    reports, observed = run_case(case)
    for report in reports:
        assert bool(report.caveats) == bool(report.header_caveats) != case.is_exact
        for shares in (report.status.shares, report.header_shares):
            for claimed, actual in zip(shares, observed, strict=True):
                assert actual - claimed <= TOLERANCE, report
                if case.is_exact:
                    assert claimed - actual <= (2 / KEYS if claimed == 1 else TOLERANCE), report
        for text in (report.status.summary, report.header):
            if not case.is_exact:
                assert "all keys are available" not in text
        if case.is_exact:
            assert report.status.shares == report.header_shares


@pytest.mark.parametrize(
    "fault",
    [between(NAMES, NAMES, delay_ms=700), *(between(NAMES, NAMES, loss=x) for x in (0.6, 0.7))],
    ids=["delay", "some loss", "heavy loss"],
)
def test_a_fault_on_every_link_is_a_caveat(fault: LinkFault) -> None:
    check_case(Case((fault,)))


@pytest.mark.sample(every=8, ci="all")
@pytest.mark.parametrize("seed", range(32))
def test_the_shares_match_the_requests_or_are_upper_bounds(seed: int) -> None:
    check_case(draw_case(seed))


@pytest.mark.parametrize("after_s", [2, 4, 8])
def test_the_shares_are_upper_bounds_while_the_nodes_adapt_to_a_delay(after_s: float) -> None:
    reports, observed = run_case(Case((between(NAMES[:3], NAMES, delay_ms=3000),)), after_s)
    for shares in (reports[0].status.shares, reports[0].header_shares):
        assert all(a - c <= TOLERANCE for c, a in zip(shares, observed, strict=True)), observed


def test_nodes_that_miss_polls_beside_slow_disks_still_count() -> None:
    reports, (read, _) = run_case(Case((slow_disk("n1", 600), slow_disk("n2", 600))))
    assert read == 1
    assert any(report.has_missed_poll for report in reports)
    assert {(report.status.shares, report.header_shares) for report in reports} == {((1, 1),) * 2}
    assert all(report.header.endswith("; requests may fail") for report in reports)


def test_the_shares_are_steady_while_peers_lose_and_regain_nodes_with_stalled_disks() -> None:
    trial = Trial(Case(tuple(slow_disk(name, 5000) for name in NAMES[:3])))
    trial.inject()
    headers, shares = [], set()
    for second in range(60):
        for name in NAMES[:3]:
            if not trial.cluster.hosts[name].is_committing:
                trial.cluster.hosts[name].storage.sync()
        trial.cluster.run_for(1)
        health = trial.report()
        if second >= 30:
            headers.append(trial.header().partition("; ")[2])
            shares.add(check_quorums(health).shares)
    assert len(set(headers)) == len(shares) == 1, headers
