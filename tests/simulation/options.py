"""The options of one run, all drawn from its seed ("swarm testing": each run has its own mixture).

A run that had every kind of fault at once would rarely get far enough to meet the subtle ones, so
each draws some kinds, and some rates, and leaves the others out.

The fault budget: an acknowledged write may be lost when W disks are destroyed. So at most W - 1
nodes of a run, chosen beforehand (`expendable`), ever have their disk wiped, put back or damaged.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, field, replace
from enum import Enum

import msgspec

from kvctl.sim.network import LinkQuality
from kvctl_node.config import (
    ClusterConfig,
    LimitsConfig,
    NodeSpec,
    QuorumConfig,
    RepairConfig,
    TimingConfig,
)


class Fault(Enum):
    """What may befall a cluster."""

    CUT = "one direction of one link is cut"
    PARTITION = "two groups are cut from each other"
    DARK = "a data center is cut off from the others"
    BRIDGE = "two groups meet in one node only"
    FLAPPING = "a group is cut off, and back, again and again"
    KILL = "a process dies, at any step of a turn"
    PAUSE = "a process is stopped for a while"
    SLOW_NODE = "turns of a node take long"
    BAD_LINK = "a link loses, repeats and delays"
    DISK_FULL = "a disk takes no writes for a while"
    MASS_RESTART = "all processes die at once"
    REBOOT = "a machine goes down and comes up with another boot id"
    BIT_FLIP = "a record is damaged on an expendable disk"
    WIPE = "an expendable disk is replaced by an empty one"
    RESTORE = "an expendable disk is put back to an older state"
    CLOCK = "a machine's wall clock is set wrong for a while, by up to a day"
    MOVE = "nodes get other capacities, and partitions move"
    JOIN = "a new server joins, perhaps in the place of another"
    LEAVE = "a server leaves"
    CANCEL = "a change of the members is taken back"


MEMBERS = frozenset({Fault.MOVE, Fault.JOIN, Fault.LEAVE, Fault.CANCEL})
WITH_CENTERS = frozenset({Fault.DARK})
DESTRUCTIVE = frozenset({Fault.BIT_FLIP, Fault.WIPE, Fault.RESTORE})


class Action(Enum):
    """What a client may do next."""

    GET = "get"
    BLOCKING_GET = "blocking get"
    OVERWRITE = "overwrite"
    BLIND = "blind put"
    CONTEXT = "put with the last context"
    READ_MODIFY_WRITE = "get, then put with its context"
    DELETE = "delete"


TIMING = TimingConfig(
    gossip_interval_ms=200,
    link_dead_after_ms=500,
    suspect_after_ms=800,
    replica_timeout_ms=400,
    retry_window_ms=6_000,
    handoff_interval_ms=200,
    hint_ttl_ms=60_000,
    clock_skew_ms=100,
)
"""The defaults, five times as fast."""


@dataclass(frozen=True)
class Options:
    """Everything about a run that its seed decides before it begins."""

    seed: int
    nodes: int
    zones: int
    """0: every node is a zone of its own."""
    quorum: QuorumConfig
    keys: int
    clients: int
    actions: dict[Action, int]
    """Weights."""
    actions_max: int
    """Of all clients together."""
    think_s: float
    """Mean pause of a client between two actions."""
    timeout_s: float
    latency_s: tuple[float, float]
    links: LinkQuality
    skewed: bool
    faults: dict[Fault, int]
    """Weights."""
    fault_interval_s: float
    expendable: tuple[str, ...]
    timing: TimingConfig
    repair: RepairConfig
    clock_entries: int
    gather_s: float
    """How long requests to one node are gathered to travel in one frame; 0: each goes alone."""
    doors: tuple[str, ...]
    """The nodes that clients ask first."""
    centers: str = ""
    """The data center of each node in turn, a letter each; "" where there is one (`centers`)."""
    replicas: dict[str, int] = field(default_factory=dict)
    """Copies in each data center."""
    requests_kept: int = 32
    """Request ids remembered per key, where they need not stay: few, so that the cap is met."""

    def config(self) -> ClusterConfig:
        """The cluster's configuration."""
        config = ClusterConfig(
            nodes=tuple(
                NodeSpec(
                    name,
                    zone=f"z{index % self.zones}" if self.zones else "",
                    dc=self.centers[index : index + 1],
                )
                for index, name in enumerate(self.names)
            ),
            quorum=self.quorum,
            replicas=self.replicas,
            partitions=16,
            cluster_id="simulation",
            limits=LimitsConfig(
                clock_entries=self.clock_entries, recent_requests_max=self.requests_kept
            ),
            timing=self.timing,
            repair=self.repair,
        )
        config.validate()
        return config

    @property
    def names(self) -> list[str]:
        """The nodes' names."""
        return [f"n{number}" for number in range(1, self.nodes + 1)]

    def center_of(self, name: str) -> str:
        """The data center of a node, "" where there is one. Those who join are dealt out in turn,
        beginning with the first."""
        at = int(name.removeprefix("n")) - 1
        return self.centers[at % len(self.centers)] if self.centers else ""


def draw_options(seed: int) -> Options:
    """The options of the run with this seed."""
    rng = random.Random(seed)
    nodes = rng.choice([2, 3, 3, 3, 4, 5, 5, 6, 7])
    quorum = _draw_quorum(rng, nodes)
    faults = _draw_faults(rng)
    destroys = bool(DESTRUCTIVE & faults.keys())
    names = [f"n{number}" for number in range(1, nodes + 1)]
    expendable = tuple(sorted(rng.sample(names, quorum.w - 1))) if destroys else ()
    if not expendable:
        faults = {fault: weight for fault, weight in faults.items() if fault not in DESTRUCTIVE}
    reaps = rng.random() < 0.3
    hint_ttl_ms = rng.choice([1_000, 60_000])
    timing = msgspec.structs.replace(TIMING, hint_ttl_ms=1_000 if reaps else hint_ttl_ms)
    drawn = Options(
        seed=seed,
        nodes=nodes,
        zones=rng.choice([0, 0, 0, 2, 3]),
        quorum=quorum,
        keys=rng.randint(1, 4),
        clients=rng.randint(1, 5),
        actions=_draw_actions(rng),
        actions_max=rng.randint(30, 120),
        think_s=rng.choice([0.005, 0.05, 0.2]),
        timeout_s=rng.choice([0.6, 1.5, 4.0]),
        latency_s=rng.choice([(0.0005, 0.002), (0.001, 0.02), (0.0001, 0.1)]),
        links=_draw_links(rng),
        skewed=rng.random() < 0.5,
        faults=faults,
        fault_interval_s=rng.choice([0.1, 0.3, 1.0]),
        expendable=expendable,
        timing=timing,
        repair=RepairConfig(
            compare_interval_ms=rng.choice([1_000, 3_000]),
            recheck_pause_ms=500,
            rebuild_interval_ms=rng.choice([2_000, 60_000]),
            reap_grace_ms=7_500 if reaps else 3_600_000,
            reap_interval_ms=500 if reaps else 0,
        ),
        clock_entries=2 * quorum.n + 4 if rng.random() < 0.2 else 100,
        gather_s=0.0,
        doors=tuple(names),
    )
    if random.Random(f"{seed} requests").random() < 0.3:
        drawn = replace(drawn, requests_kept=2)
    if random.Random(f"{seed} clocks").random() < 0.3:
        drawn.faults[Fault.CLOCK] = 1
    if nodes > quorum.n and random.Random(f"{seed} moves").random() < 0.5:
        drawn.faults[Fault.MOVE] = 2
    if random.Random(f"{seed} members").random() < 0.3:
        drawn.faults.update({Fault.JOIN: 2, Fault.LEAVE: 2, Fault.CANCEL: 1})
    if MEMBERS & drawn.faults.keys():
        drawn = _spare_the_voters(drawn)
    return _gather(rng, drawn) if rng.random() < 0.5 else drawn


def _spare_the_voters(options: Options) -> Options:
    """With half of the disks gone at once it takes a person to decide on the next map."""
    expendable = options.expendable[: (options.nodes - 1) // 2]
    kept = {
        fault: weight
        for fault, weight in options.faults.items()
        if expendable or fault not in DESTRUCTIVE
    }
    return replace(options, expendable=expendable, faults=kept)


def _gather(rng: random.Random, options: Options) -> Options:
    """Many clients, whose requests reach few nodes, several in one frame."""
    doors = rng.sample(options.names, rng.choice([1, 1, 2]))
    return replace(
        options,
        clients=rng.randint(6, 16),
        think_s=rng.choice([0.02, 0.1]),
        actions_max=3 * options.actions_max,
        timeout_s=rng.choice([1.5, 4.0]),
        gather_s=rng.choice([0.01, 0.1]),
        doors=tuple(doors),
    )


def _draw_quorum(rng: random.Random, nodes: int) -> QuorumConfig:
    n = rng.choice([one for one in (2, 3, 3, 3, 4, 5) if one <= nodes])
    if rng.random() < 0.6:
        r = w = n // 2 + 1
    else:
        r, w = rng.randint(1, n), rng.randint(1, n)
    return QuorumConfig(n, r, w, rng.choice(["strict", "sloppy"]))


def _draw_faults(rng: random.Random) -> dict[Fault, int]:
    share = rng.choice([0.0, 0.2, 0.4, 0.7])
    return {
        fault: rng.choice([1, 3])
        for fault in Fault
        if fault is not Fault.CLOCK and fault not in MEMBERS | WITH_CENTERS and rng.random() < share
    }


def _draw_actions(rng: random.Random) -> dict[Action, int]:
    chosen = {action: rng.choice([1, 3]) for action in Action if rng.random() < 0.6}
    return chosen or {Action.READ_MODIFY_WRITE: 1}


def _draw_links(rng: random.Random) -> LinkQuality:
    if rng.random() < 0.4:
        return LinkQuality()
    return LinkQuality(
        loss=rng.choice([0.0, 0.01, 0.1]),
        duplicates=rng.choice([0.0, 0.05, 0.2]),
        stragglers=rng.choice([0.0, 0.05, 0.2]),
        straggle_s=rng.choice([0.02, 0.2, 1.0]),
    )
