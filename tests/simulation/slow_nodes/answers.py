"""The property that slow links and disks cause errors at most, and never a wrong answer.

A run takes a sloppy cluster through the stages of one fault, and then heals it. Every key has one
writer, which sends one request at a time, so each read has one right answer. Only a write with an
unknown outcome adds another, because it may appear at any later time. Half of the requests name a
random coordinator, so that redirects cannot hide a flaw.

Round trips stay below `link_dead_after_ms`. A longer one begins as a cut, in which a sloppy quorum
may return stale data.

Run `python -m tests.simulation.slow_nodes --answers --seeds 100` to try many seeds.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count, product

from kvctl import ScanGaps
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.errors import IndeterminateError, StoreError
from tests.simulation.slow_nodes.applications import SimulatedAsyncClient, SimulatedEventLoop

KEYS = 40
HEALED_S = 6
TOO_LATE_S = 1.2
"""A one-way delay, or the duration of a commit, that exceeds the replica timeout."""

Link = tuple[str, str]


@dataclass(frozen=True)
class Stage:
    """The delays of the links, in both directions, and of the disks' commits, in seconds."""

    seconds: float
    links: Mapping[Link, float] = field(default_factory=dict)
    disks: Mapping[str, float] = field(default_factory=dict)


@dataclass(frozen=True)
class SlowFault:
    nodes: int
    stages: tuple[Stage, ...]
    holds_hints: bool = False
    """Whether hints are never delivered, which makes a missed write easy to find."""
    r: int = 2
    w: int = 2
    dcs: str = ""
    """One letter per node. Each data center has three replicas, and reads its own."""
    seed: int = 0


def names(count: int) -> list[str]:
    return [f"n{number + 1}" for number in range(count)]


def between(first: Iterable[str], second: Iterable[str], delay_s: float) -> dict[Link, float]:
    """Return a delay for each link between two groups of nodes."""
    return {(one, other): delay_s for one, other in product(first, second) if one != other}


def draw_slow_fault(seed: int) -> SlowFault:
    rng = random.Random(f"slow fault {seed}")
    dcs = "aaaaabbbb" if rng.random() < 0.1 else ""
    nodes = names(len(dcs) or rng.choice([4, 5, 5, 5, 7, 12]))
    stages = [_draw_stage(nodes, rng)]
    while rng.random() < 0.5 and len(stages) < 3:
        stages.append(_draw_next_stage(stages[-1], nodes, rng))
    r, w = (2, 2) if dcs else rng.choice([(2, 2), (2, 2), (2, 2), (1, 3), (3, 1)])
    return SlowFault(len(nodes), tuple(stages), rng.random() < 0.5, r, w, dcs, seed)


def _draw_stage(nodes: list[str], rng: random.Random) -> Stage:
    seconds, delay_s = rng.uniform(4, 16), rng.choice([0.97, 1.05, TOO_LATE_S, TOO_LATE_S])
    victims = rng.sample(nodes, rng.choice([1, 2, 2, 3]))
    others = [node for node in nodes if node not in victims]
    rng.shuffle(others)
    halves = others[: len(others) // 2], others[len(others) // 2 :]
    background = between(*halves, rng.choice([0.25, 0.5, delay_s])) if rng.random() < 0.3 else {}
    match rng.choice(["links", "links", "disks", "groups"]):
        case "links":
            return Stage(seconds, background | between(victims, nodes, delay_s))
        case "disks":
            return Stage(seconds, background, dict.fromkeys(victims, delay_s))
        case _:
            return Stage(seconds, background | between(victims, others, delay_s))


def _draw_next_stage(before: Stage, nodes: list[str], rng: random.Random) -> Stage:
    """Return a stage in which the fault has moved, or a part of it has healed."""
    if rng.random() < 0.5:
        return _draw_stage(nodes, rng)
    healed = set(rng.sample(nodes, 3))
    links = {link: delay_s for link, delay_s in before.links.items() if not healed >= {*link}}
    disks = {node: delay_s for node, delay_s in before.disks.items() if node not in healed}
    return Stage(rng.uniform(2, 10), links, disks)


def apply_stage(cluster: SimulatedCluster, stage: Stage) -> None:
    """Replace the delays in the cluster with those of `stage`."""
    cluster.network.quality.clear()
    for (one, other), delay_s in stage.links.items():
        for link in ((one, other), (other, one)):
            cluster.network.quality[link] = LinkQuality(delay_s=delay_s)
    for name, host in cluster.hosts.items():
        host.storage.commit_delay_s = stage.disks.get(name, 0.0)


def find_wrong_answers(fault: SlowFault) -> list[str]:
    """Run the fault, and describe each answer that its key's writer knows to be wrong."""
    cluster = SimulatedCluster(
        fault.nodes, r=fault.r, w=fault.w, mode="sloppy", dc=fault.dcs, seed=fault.seed
    )
    for name in cluster.hosts:
        cluster.node(name).parts.handoff.set_paused(fault.holds_hints)
    new_loop = partial(SimulatedEventLoop, cluster.time)
    with Driver(cluster, fault.seed) as driver, asyncio.Runner(loop_factory=new_loop) as runner:
        writers = runner.run(_run_writers(cluster, driver, fault))
    assert any(writer.judged for writer in writers), "no request succeeded"
    return [text for writer in writers for text in writer.wrong_answers]


async def _run_writers(cluster: SimulatedCluster, driver: Driver, fault: SlowFault) -> list[Writer]:
    async with SimulatedAsyncClient(cluster.config, driver.environment("app")) as client:
        writers: list[Writer] = []
        for number in range(KEYS):
            key, kind = f"k{number:02}", CounterWriter if number % 4 == 3 else ValueWriter
            writers.append(kind(client, key, cluster.ring.partition_of(key.encode()), fault))
        tasks = [asyncio.create_task(writer.run()) for writer in writers]
        for stage in (Stage(2), *fault.stages, Stage(HEALED_S)):
            apply_stage(cluster, stage)
            await asyncio.sleep(stage.seconds)
        for writer in writers:
            writer.is_stopping = True
        await asyncio.gather(*tasks)
    return writers


class Writer:
    """The only writer of one key, which also reads it."""

    def __init__(self, client, key: str, partition: int, fault: SlowFault) -> None:
        self._client, self._key, self._partition = client, key, partition
        # A read at the level `local` is only guaranteed to see the writes of its own data center.
        self._coordinators = names(fault.dcs.count("a") or fault.nodes)
        self._always_names_node = bool(fault.dcs)
        self._rng = random.Random(f"{fault.seed} {key}")
        self.is_stopping = False
        self.judged = 0
        self.wrong_answers: list[str] = []

    async def run(self) -> None:
        rng = self._rng
        pause_max_s = rng.choice([1.5, 15])  # A write that was missed stays so on a quiet key.
        while not self.is_stopping:
            await asyncio.sleep(rng.uniform(0, pause_max_s))
            if rng.random() < 0.6:
                await self._write()
            with suppress(StoreError):
                await self._read()

    def _via(self) -> str | None:
        names_node = self._always_names_node or self._rng.random() < 0.5
        return self._rng.choice(self._coordinators) if names_node else None

    def _judge(self, is_right: bool, answer: object, expected: object) -> None:
        self.judged += 1
        if not is_right:
            time_s = asyncio.get_running_loop().time()
            self.wrong_answers.append(f"{time_s:.2f} s: {self._key} is {answer}, not {expected}")

    async def _write(self) -> None:
        raise NotImplementedError

    async def _read(self) -> None:
        raise NotImplementedError


class ValueWriter(Writer):
    """A writer that puts unique values, and deletes them. None stands for a delete."""

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._values = (b"%d" % number for number in count())
        self._acknowledged: bytes | None = None
        self._unknown: set[bytes | None] = set()

    async def _write(self) -> None:
        value = None if self._rng.random() < 0.25 else next(self._values)
        options = {"via": self._via()}
        try:
            if self._rng.random() < 0.3:  # A write with a context needs only W replicas.
                options["context"] = (await self._client.get(self._key)).context
            if value is None:
                await self._client.delete(self._key, **options)
            else:
                await self._client.put(self._key, value, **options)
        except IndeterminateError:
            self._unknown.add(value)
        except StoreError:
            pass  # A rejected write must never appear.
        else:
            self._acknowledged = value

    async def _read(self) -> None:
        values: Collection[bytes]
        if self._rng.random() < 0.2:
            gaps = ScanGaps()
            results = self._client.scan(self._key, via=self._via(), gaps=gaps)
            found = [result async for result in results]
            if self._partition in gaps.ranges:
                return
            values = found[0].values if found else ()
        else:
            values = (await self._client.get(self._key, via=self._via())).values
        seen = {*values} or {None}
        self._judge(seen <= {self._acknowledged, *self._unknown}, seen, self._acknowledged)


class CounterWriter(Writer):
    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._outcomes: Counter[str] = Counter()

    async def _write(self) -> None:
        try:
            result = await self._client.increment(self._key, via=self._via())
        except IndeterminateError:
            self._outcomes["unknown"] += 1
        except StoreError:
            pass
        else:
            self._outcomes["acknowledged"] += 1
            self._judge_total(result.total)

    async def _read(self) -> None:
        result = await self._client.get(self._key, via=self._via())
        self._judge_total(result.total if result.found else 0)

    def _judge_total(self, total: int) -> None:
        least = self._outcomes["acknowledged"]
        self._judge(least <= total <= self._outcomes.total(), total, least)
