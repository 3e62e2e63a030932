"""Tests that the predicted availability matches real gets and puts under combinations of faults.

Each command is entered in a dashboard on a real cluster. Once the cluster has settled, every node
receives a get and a put for every range. Their outcomes must match the header, the rim, the
confirmation that preceded the command, its `--dry-run`, and each side's background traffic.
"""

import asyncio
import re
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from itertools import count, product
from random import Random
from typing import Any, NamedTuple

import pytest
from msgspec.structs import replace

import kvctl
from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.cli.app import find_command
from kvctl.cli.registry import COMMANDS
from kvctl.dashboard.actions.action import Action
from kvctl.dashboard.actions.commands import resolve_command
from kvctl.dashboard.dialogs.common import ConfirmDialog
from kvctl.dashboard.traffic import generator
from kvctl.dashboard.widgets.ring_pane import RingPane
from kvctl.engine.capabilities import Capability
from kvctl.engine.roles import NetworkFaults, NodeControl
from kvctl.health.request_model import RangeHealth
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.sections import TimingConfig
from kvctl_node.errors import StoreError
from kvctl_node.protocol.link_fault import MESSAGE_KINDS, LinkFault
from tests.cli.cli_run import Command
from tests.dashboard.dashboard_pilot import Dashboard, run_app
from tests.dashboard.make_pictures import open_dashboard
from tests.support.waiting import until
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES, all_up, view_after

RANGES = range(16)
TIMING = TimingConfig(
    gossip_interval_ms=150, link_dead_after_ms=600, suspect_after_ms=900, replica_timeout_ms=300
)
REQUEST_TIMEOUT_S = 0.8
SETTLE_TIMEOUT_S = 15.0
SPLITS = ("partition {0},{1}", "partition {0},{1} {2},{3}", "isolate {0}", "isolate {0} --in")
FAULTS = (
    *SPLITS,
    *(f"{verb} {{0}}" for verb in ("kill", "stop", "pause", "wipe")),
    "disk {0} --full",
    "disk {0} {1} {2} --full",
    "disk {0} --delay 2ms",
    "clock {0} --skew 1h",
    "link {0}>{1} {2}>{1} --drop",
    "link {0}>* --loss 100%",
    "link {0}>* --delay 20ms --jitter 10ms --dup 50%",
    "link {0}>* {1}>* --delay 400ms",
    "link *>{0} *>{1} --kind put --first 2",
    "link client>{0} client>{1} client>{2} --drop",
    "link {0}>client {1}>client --reset",
    *(f"link {{0}}>* {{1}}>* {{2}}>* {{3}}>* --kind {kind}" for kind in MESSAGE_KINDS),
)
"""Commands with placeholders for random nodes. Partial loss has no exact prediction."""
FAULTS_PER_SEED = 3
SEEDS = range(-(-len(FAULTS) // FAULTS_PER_SEED))
"""Enough seeds to use every fault. Any other seed deals the faults differently."""


def shown_share(header: str, letter: str, verb: str) -> int:
    """Return the percentage of keys that the header says a side can `read` or `write`."""
    clause = re.search(rf"(?:side \w|clients) can [a-z ]*({verb}|use)[^;│]*", header)
    share = clause and re.search(rf"{letter and f'side {letter} '}\D*(\d+)%", clause[0])
    return int(share[1]) if share else 100


def random_commands(seed: int, names: Sequence[str]) -> list[str]:
    """Return a quorum change, the seed's share of the shuffled faults, and a partition."""
    deal, hand = divmod(seed, len(SEEDS))
    faults, rng = Random(deal).sample(FAULTS, len(FAULTS))[hand :: len(SEEDS)], Random(seed)
    r, w = rng.choices((1, 2, 2, 2, 3), k=2)
    return [
        f"config set r={r} w={w} mode={rng.choice(('strict', 'sloppy'))}",
        *(fault.format(*rng.sample(names, 4)) for fault in (*faults, rng.choice(SPLITS))),
    ]


class Probe(NamedTuple):
    op: str
    node: str
    partition: int


class Experiment:
    """Enters commands in a dashboard, and checks its predictions."""

    def __init__(self, dashboard: Dashboard, cluster: kvctl.Cluster, cli: Command) -> None:
        self.dashboard, self.app, self.cluster, self.cli = dashboard, dashboard.app, cluster, cli
        self.names = cluster.nodes
        self.probes = {Probe(*each) for each in product(("get", "put"), self.names, RANGES)}
        self.succeeded = set(self.probes)
        self.keys = (b"key%d" % number for number in count())

    def failing(self, op: str, nodes: Collection[str]) -> set[int]:
        """Return the ranges for which `op` succeeded through none of `nodes`."""
        served = (probe for probe in self.succeeded if probe.op == op and probe.node in nodes)
        return set(RANGES) - {probe.partition for probe in served}

    def lost_quorums(self) -> list[int]:
        return [len(self.failing(op, self.names)) for op in ("put", "get")]

    async def send(self, client: kvctl.AsyncClient, probe: Probe) -> None:
        """Request a new key, which no fallback node has."""
        ring = self.app.view.ring
        key = next(key for key in self.keys if ring.partition_of(key) == probe.partition)
        arguments = (key, b"value") if probe.op == "put" else (key,)
        try:
            await getattr(client, probe.op)(*arguments, via=probe.node)
        except StoreError:
            return
        self.succeeded.add(probe)

    async def enter(self, words: Sequence[str]) -> list[int] | None:
        """Run a command. Return the lost write and read quorums of its confirmation, if any."""
        outcomes, warned = list[bool](), None
        action = resolve_command(self.app.view, *words)
        self.app.submit_action(action._replace(on_done=outcomes.append))
        await self.dashboard.settle()
        if isinstance(self.app.screen, ConfirmDialog):
            found = re.findall(r"(\d+) of \d+ ranges would have no (\w+)", self.dashboard.text)
            counts = {op: int(number) for number, op in found}
            warned = [counts.get("write", 0), counts.get("read", 0)]
            self.app.screen.dismiss(True)
        await self.dashboard.until(lambda: outcomes or "last copy" in self.dashboard.text)
        if not outcomes:
            self.app.screen.dismiss(True)
            await self.dashboard.until(lambda: outcomes)
        assert outcomes == [True], self.dashboard.notice
        return warned

    async def wait_for_rebuild(self) -> None:
        """Let a rebuild finish unless a fault blocks it, or it would outdate the next preview."""
        with suppress(TimeoutError):
            async with asyncio.timeout(SETTLE_TIMEOUT_S):
                while any(
                    node.snapshot.unproven
                    if node.answers
                    else node.process is ProcessStatus.RUNNING
                    for node in self.app.view.nodes.values()
                ):
                    await asyncio.sleep(0.05)

    async def wait_for_poll(self) -> None:
        now_ms = time.time() * 1000
        await until(lambda: min(node.seen_ms for node in self.app.view.nodes.values()) >= now_ms)

    async def check(self, command: str) -> None:
        print(command)
        words, before, dry_run = command.split(), self.lost_quorums(), None
        if words[0] in ("partition", "isolate"):
            dry_run = self.cli(*words, "--dry-run", "-o", "json").document
        warned = await self.enter(words)
        await asyncio.to_thread(self.cluster.wait, "noticed")
        await self.wait_for_poll()
        if words[0] == "wipe":
            await self.wait_for_rebuild()
        deadline_s = time.monotonic() + SETTLE_TIMEOUT_S
        async with self.cluster.async_client(timeout_s=REQUEST_TIMEOUT_S) as client:
            for attempt in count():
                # A node forwards to a random replica, so successes add up over several attempts.
                if attempt in (0, 1, 4, 12):
                    self.succeeded.clear()
                remaining = sorted(self.probes - self.succeeded)
                await asyncio.gather(*(self.send(client, probe) for probe in remaining))
                await self.dashboard.settle()
                try:
                    self.check_screen()
                    if words[0] != "wipe":  # Its preview is about the time before the rebuild.
                        self.check_previews(before, warned, dry_run)
                except AssertionError:
                    if time.monotonic() > deadline_s:
                        raise
                else:
                    if attempt:  # The first one may have overlapped with failure detection.
                        return

    def check_screen(self) -> None:
        """Select a node on each side in turn, and check the header and the rim."""
        context = self.app.painter.render_context
        for side in context.sides:
            self.app.page.inherit_selection(min(side))
            self.app.paint()
            no_writes, no_reads = self.failing("put", side), self.failing("get", side)
            header = str(self.app.query_one("#header").render())
            for verb, lost in (("read", no_reads), ("write", no_writes)):
                assert shown_share(header, context.side_name(min(side)), verb) == round(
                    100 * (1 - len(lost) / len(RANGES))
                ), header
            self.check_rim(no_writes | no_reads)

    def check_rim(self, broken: set[int]) -> None:
        for partition, health in enumerate(self.app.query_one(RingPane).picture.health):
            assert (health is RangeHealth.BROKEN) == (partition in broken)
            if health is RangeHealth.FULL:
                replicas = self.app.view.ring.owners[partition]
                assert self.succeeded.issuperset(product(("get", "put"), replicas, [partition]))

    async def check_traffic(self) -> None:
        """Check that each side's strips have a cross for every key that the side cannot serve."""
        await self.dashboard.press("T")
        await self.dashboard.until(lambda: self.app.traffic.leftover_prefix)
        prefix, ring = self.app.traffic.leftover_prefix, self.app.view.ring
        for letter, side in zip("AB", self.app.painter.render_context.sides, strict=True):
            strips = rf"{letter}: get (\S{{20}}) put (\S{{20}})"
            await self.dashboard.until(lambda strips=strips: re.search(strips, self.dashboard.text))
            gets, puts = re.search(strips, self.dashboard.text).groups()
            for op, strip, stem in (("get", gets, prefix), ("put", puts, prefix + letter)):
                ranges = [ring.partition_of(f"{stem}{number}".encode()) for number in range(20)]
                assert strip.count("✗") == sum(map(self.failing(op, side).__contains__, ranges))
        await self.dashboard.resize(80, 24)
        self.app.status.show("partitioned the network", "", "press U to undo", ["partition"] * 5)
        await self.dashboard.until(
            lambda: len(re.findall(r"(?m)^n\d [AB] ", self.dashboard.text)) == 5
        )
        assert all(f"■ n{number} " in self.dashboard.text for number in range(1, 6))
        await asyncio.to_thread(self.cluster.heal)
        await self.dashboard.until(lambda: "traffic: " in self.dashboard.text)
        await self.dashboard.play(("T", None, "deleted its keys"))
        with self.cluster.client() as client:
            assert not list(client.scan(prefix))

    def check_previews(self, before: list[int], warned: list[int] | None, dry_run: Any) -> None:
        after = self.lost_quorums()
        assert warned == (after if after[0] > before[0] or after[1] > before[1] else None)
        if dry_run is not None:
            assert [dry_run["no_write"], dry_run["no_read"]] == after
            for side in dry_run["sides"]:
                assert side["no_writes"] == len(self.failing("put", side["through"])), side
                assert len(RANGES) - side["reads"] == len(self.failing("get", side["through"]))


def run_commands(
    monkeypatch: pytest.MonkeyPatch, commands: Sequence[str], dcs: str = "", level: str = "quorum"
) -> None:
    """Check the commands on five nodes, or on one node per data center letter in `dcs`."""
    nodes = [NodeSpec(f"n{number}", dc=dc) for number, dc in enumerate(dcs or [""] * 5, 1)]
    config = ClusterConfig(nodes=tuple(nodes), partitions=len(RANGES), timing=TIMING)
    if dcs:
        replicas, quorum = dict.fromkeys(dcs, 3), QuorumConfig(6, 4, 4)
        config = replace(config, replicas=replicas, quorum=quorum, level=level)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "nodes are up" in dashboard.header)
        experiment = Experiment(dashboard, cluster, Command(monkeypatch))
        for command in commands:
            await (experiment.check_traffic() if command == "T" else experiment.check(command))

    with kvctl.Cluster(config=config) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        run_app(scenario, open_dashboard(cluster), size=(240, 30))


@pytest.mark.ci
@pytest.mark.slow
def test_full_disks(monkeypatch: pytest.MonkeyPatch) -> None:
    run_commands(monkeypatch, ["disk n1 n2 n3 --full"])


@pytest.mark.long
def test_late_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    run_commands(monkeypatch, ["link n1>* n2>* --delay 400ms", "kill n3"])


@pytest.mark.long
@pytest.mark.parametrize(
    "mode",
    [
        pytest.param("strict", marks=pytest.mark.slow),
        pytest.param("sloppy", marks=pytest.mark.long),
    ],
)
def test_both_sides_of_a_partition(monkeypatch: pytest.MonkeyPatch, mode: str) -> None:
    monkeypatch.setattr(generator, "KEY_COUNT", generator.RECENT_COUNT)
    monkeypatch.setattr(generator, "REQUEST_INTERVAL_S", 0.005)
    run_commands(monkeypatch, [f"config set mode={mode}", "partition n1,n2", "T"])


@pytest.mark.long
@pytest.mark.parametrize("seed", SEEDS)
def test_random_faults(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    run_commands(monkeypatch, random_commands(seed, NAMES))


@pytest.mark.long
@pytest.mark.parametrize("level", ["local", "quorum", "each"])
def test_two_data_centers(monkeypatch: pytest.MonkeyPatch, level: str) -> None:
    commands = ["disk n1 n5 --full", "kill n2", "link n6<>n7 --drop", "partition @a @b"]
    run_commands(monkeypatch, commands, "aaaabbb", level)


@pytest.mark.slow
def test_every_kind_of_fault_is_covered() -> None:
    """A new command or effect needs an entry in `FAULTS`, and a rule in `Impairments`."""
    lines = [line.split() for seed in SEEDS for line in random_commands(seed, NAMES)]
    disruptive = (NetworkFaults, Capability.HOST_FAULTS, NodeControl)
    commands = {
        name
        for name in COMMANDS
        if getattr(find_command([name], {})[0], "needs", None) in disruptive
    }
    assert commands - {words[0] for words in lines} == {
        *("faults", "heal", "start", "restart", "resume")
    }
    view = view_after(*all_up())
    actions = [resolve_command(view, *words) for words in lines]
    faults = [fault for action in actions if isinstance(action, Action) for fault in action.faults]
    fields = LinkFault.__struct_fields__
    unused = {name for name in fields if not any(getattr(fault, name) for fault in faults)}
    assert unused == {"expires_ms", "hits", "hidden", "injected_ms"}
