"""Generated overlapping faults, and the quorums of primary replicas that they leave available."""

import random
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from itertools import permutations

from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.protocol.link_fault import CLIENT

Link = tuple[str, str]


@dataclass
class Faults:
    """The faults that are in force at one time. Links are directed."""

    cuts: set[Link] = field(default_factory=set)
    delays_s: dict[Link, float] = field(default_factory=dict)
    paused: set[str] = field(default_factory=set)
    killed: set[str] = field(default_factory=set)
    client_cuts: set[str] = field(default_factory=set)

    def partition(self, *groups: Iterable[str]) -> Faults:
        """Cut the links between the groups, and return `self`."""
        for first, second in permutations([[*group] for group in groups], 2):
            self.cuts.update((one, other) for one in first for other in second)
        return self

    def reaches(self, one: str, other: str) -> bool:
        is_cut = (one, other) in self.cuts or (other, one) in self.cuts
        return not (is_cut or {one, other} & (self.paused | self.killed))

    def has_quorum(self, primaries: Collection[str], needed: int) -> bool:
        """Return whether the client reaches a primary that reaches `needed` of the primaries."""
        return any(
            sum(self.reaches(node, other) for other in primaries) >= needed
            for node in primaries
            if node not in self.client_cuts
        )

    def inject(self, cluster: SimulatedCluster, driver: Driver) -> None:
        cluster.cut.update(self.cuts)
        for link, delay_s in self.delays_s.items():
            cluster.network.quality[link] = LinkQuality(delay_s=delay_s)
        for node in sorted(self.killed):
            cluster.kill(node)
        for node in sorted(self.paused):
            cluster.pause(node)
        for node in self.client_cuts:
            driver.links.faults[CLIENT, node] = StreamFault(drop=True)

    def heal(self, cluster: SimulatedCluster, driver: Driver) -> None:
        cluster.heal()
        cluster.network.quality.clear()
        driver.links.faults.clear()
        for node in sorted(self.paused):
            cluster.resume(node)
        for node in sorted(self.killed):
            cluster.start(node)


@dataclass
class Scenario:
    seed: int
    nodes: int
    n: int
    r: int
    w: int
    faults: Faults


def draw_scenario(seed: int) -> Scenario:
    """Return a sloppy cluster with R + W > N, under one to three overlapping faults."""
    rng = random.Random(f"primary quorums {seed}")
    n = rng.choice([1, 2, 3, 3, 3, 4, 5])
    nodes = [f"n{number + 1}" for number in range(n + rng.randint(1, 3))]
    w = n // 2 + 1 if rng.random() < 0.7 else rng.randint(1, n)
    faults = Faults()
    for _ in range(rng.randint(1, 3)):
        _add_fault(faults, nodes, rng)
    faults.paused -= faults.killed
    return Scenario(seed, len(nodes), n, max(n - w + 1, n // 2 + 1), w, faults)


def _add_fault(faults: Faults, nodes: list[str], rng: random.Random) -> None:
    links = list(permutations(nodes, 2))
    some_nodes = rng.sample(nodes, rng.randint(1, 2))
    match rng.choice(["partition", "partition", "cuts", "delays", "pause", "kill", "client"]):
        case "partition":
            shuffled, sides = rng.sample(nodes, len(nodes)), rng.choice([2, 2, 3])
            faults.partition(*(shuffled[side::sides] for side in range(sides)))
        case "cuts":
            faults.cuts.update(rng.sample(links, rng.randint(1, len(nodes))))
            faults.delays_s.update(dict.fromkeys(rng.sample(links, len(nodes)), 0.2))
        case "delays":
            for link in rng.sample(links, len(links) // 2):
                faults.delays_s[link] = rng.choice([0.02, 0.1, 0.25])
        case "pause":
            faults.paused.update(some_nodes)
        case "kill":
            faults.killed.update(some_nodes)
        case _:
            faults.client_cuts.update(some_nodes)
