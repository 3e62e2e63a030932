"""Tests that a dashboard that stays open agrees with a newly opened one, and with the CLI.

Commands run through the CLI against real processes. After each, both dashboards are read from their
widgets. Ages and past outcomes are left out, because only the open dashboard has witnessed them.
"""

import asyncio
import re
import traceback
from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import combinations
from random import Random
from typing import Any

import pytest

import kvctl
from kvctl.dashboard.app import KvctlApp, wall_clock_ms
from kvctl.dashboard.feeds import live, polling_rate
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.ring_pane import RingPane
from kvctl.dashboard.widgets.summary_panes import ConflictSummary, HintSummary, RepairSummary
from kvctl.text.node_names import split_list
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, RepairConfig
from tests.cli.cli_run import Command, CommandResult
from tests.dashboard.end_to_end.test_predictions import TIMING
from tests.dashboard.make_pictures import open_dashboard
from tests.support.waiting import async_attempts, until

SIZE = (300, 70)
"""Large enough that no pane wraps or omits a line."""
STEPS_PER_SEED = 12
STEPS = (
    "put {key} {value} --via {0}",
    "put {key} {value} --blind --via {0}; put {key} x{value} --blind --via {1}",
    "put {key} {value} --blind --via {0}",
    "put {key} {value} --blind --ttl 1s",
    "del {key}",
    "resolve {key} --value {value}",
    "incr count:{key}; set add set:{key} {value}",
    "hints hold; kill {0}; put a {value}; put b {value}; put c {value}; start {0}",
    "hints release",
    "kill {0}",
    "kill {0} {1} {2}",
    "stop {0}",
    "pause {0}",
    "restart {0}",
    "wipe {0}",
    "partition {0},{1}; put {key} {value} --via {0}; put {key} x{value} --via {2}",
    "isolate {0}",
    "link {0}>{1} --delay 20ms",
    "disk {0} --full",
    "heal",
    "repair {0}",
    "merkle {0} {1}",
    "reset",
    "reset --purge",
    "reset; node add",
    "reset; node rm {0}",
    "config set r={r} w={w} mode={mode}",
)
"""Commands with placeholders for random nodes and values. A command may be refused."""


def random_steps(seed: int, cluster: kvctl.Cluster) -> Iterator[str]:
    rng = Random(seed)
    for step in rng.sample(STEPS, STEPS_PER_SEED):
        values = {"key": rng.choice("ab"), "value": rng.randrange(1000)}
        quorum = {"r": rng.randint(1, 3), "w": rng.randint(1, 3)}
        nodes, mode = rng.sample(cluster.nodes, 3), rng.choice(("strict", "sloppy"))
        yield step.format(*nodes, **values, **quorum, mode=mode)


def table(app: KvctlApp, name: str) -> dict[str, list[str]]:
    rows = app.query_one(name, FixedTable).rows
    return {row.key: [cell.text.strip() for cell in row.cells] for row in rows}


def present_lines(widget: Any) -> list[str]:
    """Return a pane's lines without ages, bars, explanations and past or stale entries."""
    text = str(widget.render()) if widget.display else ""
    lines = re.sub(r".*\n.*\nwaiting: it is not responding", "", text).splitlines()
    omitted = (" ago", " stale", getattr(widget, "ABOUT", "\n"))
    kept = [line for line in lines if not any(part in line for part in omitted)]
    words = (re.sub(r"[<>≥]?\b\d+(\.\d+)?[smh]\b\+?|━", "", line).split() for line in kept)
    return [" ".join(line) for line in words if line]


def read_screen(app: KvctlApp) -> dict[str, Any]:
    """Return what the header and the panes of the overview say about the present."""
    ring = app.query_one(RingPane).picture
    header = str(app.query_one("#header").render())
    return {
        "header": re.sub(r"^(LIVE|STOPPED|NO RESPONSE)[^│]*| › [^│]*", "", header),
        "ring": (ring.arcs, ring.health, ring.offline, ring.sides),
        "nodes": {
            name: [state, owns, *([keys, hints] if name not in ring.offline else [])]
            for name, (_, _, state, owns, _, keys, hints, *_) in table(app, "#nodes").items()
        },
        "gossip": {
            name: [cell.split()[0].replace("●", "up") for cell in cells[1:]]
            for name, cells in table(app, "#gossip").items()
        },
        "faults": sorted(present_lines(app.query_one("#faults"))),
        "conflicts": present_lines(app.query_one(ConflictSummary)),
        "hints": present_lines(app.query_one(HintSummary)),
        "repair": present_lines(app.query_one(RepairSummary)),
    }


async def eventually(check: Callable[[], Awaitable[None]]) -> None:
    """Repeat a check until its assertions hold. On timeout, fail with the last one that did not."""
    failures = []
    async for _ in async_attempts(lambda: f"the check to pass:\n{failures[-1]}"):
        try:
            await check()
            break
        except AssertionError:
            failures.append(traceback.format_exc())


class Session:
    """An open dashboard, and an operator at the command line."""

    def __init__(self, app: KvctlApp, cluster: kvctl.Cluster, command: Command) -> None:
        self.app, self.cluster, self.command = app, cluster, command
        self.reset_ms = 0

    async def cli(self, line: str) -> CommandResult:
        output = () if " -o " in line else ("-o", "json")
        result = await asyncio.to_thread(self.command, *output, *line.split())
        assert "usage" not in result.stderr, result.stderr
        return result

    async def take(self, step: str) -> None:
        print(step)
        for line in step.split("; "):
            self.reset_ms = wall_clock_ms() if "--purge" in line else self.reset_ms
            if line.startswith("lose "):
                next(self.cluster.home.rglob(f"{line.split()[1]}/data.sqlite")).unlink()
            else:
                await self.cli(line)
        await eventually(self.check_against_cli)
        fresh = open_dashboard(self.cluster)
        async with fresh.run_test(size=SIZE):
            await eventually(lambda: self.check_against(fresh))

    async def check_against(self, fresh: KvctlApp) -> None:
        assert fresh.view.is_complete and fresh.view.events
        expected = [event for event in fresh.view.events if event.node in self.app.view.nodes]
        assert [event for event in expected if event not in self.app.view.events] == []
        assert [event for event in self.app.view.events if event.at_ms < self.reset_ms] == []
        actual, wanted = read_screen(self.app), read_screen(fresh)
        for view, content in actual.items():
            assert content == wanted[view], view

    async def check_against_cli(self) -> None:
        status = (await self.cli("status --timeout 0.3")).document
        screen, quorum = read_screen(self.app), status["quorum"]
        up = [node["id"] for node in status["nodes"] if node["state"] == "up"]
        assert list(screen["nodes"]) == [node["id"] for node in status["nodes"]]
        assert screen["ring"][2] == screen["nodes"].keys() - up
        assert quorum["mode"] in screen["header"]
        if level := self.cluster.config.level.removeprefix("quorum"):
            assert f"R=2 W={'2+2' if level == 'each' else 2} {level}" in screen["header"]
        else:
            assert "N={n} R={r} W={w}".format(**quorum) in screen["header"]
        pane = self.app.query_one("#faults")
        listed = str(pane.render()) if pane.display else ""
        warnings = {node["id"]: node["reason"] for node in status["nodes"] if "reason" in node}
        assert all(text in " ".join(listed.split()) for text in warnings.values())
        subjects = re.findall(r"^\S+", listed, re.MULTILINE)
        assert set(split_list(subjects)) == {*status["faults"], *screen["ring"][2], *warnings}
        assert not warnings or "converged" not in screen["repair"]
        assert ("nodes are up" in screen["header"]) == (len(up) > 1 and not listed)
        for node in status["nodes"]:
            if node["id"] in up:
                counts = [f"{node['share']:.1%}", str(node["keys"]), str(node["hints"])]
                assert screen["nodes"][node["id"]][1:] == counts
        if up:
            await self.check_responding_nodes(screen, up, has_faults=bool(status["faults"]))

    async def check_responding_nodes(
        self, screen: dict[str, Any], up: Sequence[str], *, has_faults: bool
    ) -> None:
        names, is_partial = list(screen["nodes"]), len(up) < len(screen["nodes"])
        views = (await self.cli("gossip --timeout 0.3")).document["views"]
        for name in up:
            states = ["self" if peer == name else views[name][peer]["state"] for peer in names]
            assert screen["gossip"][name] == states
        hints = (await self.cli("hints --timeout 0.3")).document["total"]
        shown = [f"{hints}{'+' * is_partial}"] if hints else []
        assert re.findall(r"hints (\S+)", screen["header"]) == shown
        assert ("no pending hints" in screen["hints"]) == (not hints and not is_partial)
        if is_partial or has_faults:
            assert not is_partial or "no keys have siblings" not in screen["conflicts"]
            assert not is_partial or "converged" not in screen["repair"]
            return
        conflicts = (await self.cli("conflicts -o jsonl")).lines
        siblings = sum(len(conflict["siblings"]) for conflict in conflicts)
        assert (f"conflicts {len(conflicts)} " in f"{screen['header']} ") == bool(conflicts)
        assert len(screen["conflicts"]) == (siblings or 1), screen["conflicts"]
        checks = [await self.cli(f"merkle {a} {b} --check") for a, b in combinations(up, 2)]
        differing = sum(check.code == 1 for check in checks)
        assert screen["repair"][0].startswith(f"{differing} pair" if differing else "converged")


def run_steps(
    monkeypatch: pytest.MonkeyPatch,
    steps: Callable[[kvctl.Cluster], Iterator[str] | Sequence[str]],
    dcs: Sequence[str] = ("",) * 4,
) -> None:
    monkeypatch.setattr(polling_rate, "BUSY_INTERVAL_MS", 500)
    monkeypatch.setattr(live, "FOLLOW_INTERVAL_S", 0.1)
    replicas = dict.fromkeys(filter(None, dcs), 3)
    config = ClusterConfig(
        nodes=tuple(NodeSpec(f"n{number}", dc=dc) for number, dc in enumerate(dcs, 1)),
        replicas=replicas,
        quorum={1: QuorumConfig(1, 1, 1), 6: QuorumConfig(6, 4, 4)}.get(len(dcs), QuorumConfig()),
        partitions=16,
        timing=TIMING,
        repair=RepairConfig(compare_interval_ms=0),  # Differences last until a command ends them.
    )

    async def run(cluster: kvctl.Cluster) -> None:
        app = open_dashboard(cluster)
        async with app.run_test(size=SIZE):
            session = Session(app, cluster, Command(monkeypatch))
            await until(lambda: app.view.events)
            for step in steps(cluster):
                await session.take(step)

    with kvctl.Cluster(config=config) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        asyncio.run(run(cluster))


@pytest.mark.ci
@pytest.mark.slow
def test_a_node_that_missed_a_conflict(monkeypatch: pytest.MonkeyPatch) -> None:
    step = "hints hold; kill n3; put a 1 --via n1; put a 2 --blind --via n2; start n3"
    run_steps(monkeypatch, lambda _: [step], ("",) * 3)


@pytest.mark.ci
@pytest.mark.slow
def test_a_node_that_lost_its_data(monkeypatch: pytest.MonkeyPatch) -> None:
    run_steps(monkeypatch, lambda _: ["put a 1; flush; stop n1; lose n1; start n1"], ("",))


@pytest.mark.long
def test_consistency_levels(monkeypatch: pytest.MonkeyPatch) -> None:
    run_steps(monkeypatch, lambda _: ("config set level=local", "config set level=each"), "aaabbb")


@pytest.mark.long
@pytest.mark.parametrize("seed", [2])
def test_random_commands(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    run_steps(monkeypatch, lambda cluster: random_steps(seed, cluster))
