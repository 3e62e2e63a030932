"""The options of a run, all derived from its seed (swarm testing).

A run with every kind of fault would rarely make enough progress to reach subtle bugs, so each run
enables a random subset of faults, kinds of key, operations and tiny limits. Most runs are small,
because many small runs try more combinations than a few large ones.

Fault budget: destroying W disks can lose an acknowledged write. Therefore, at most W - 1 nodes,
chosen in advance (`expendable`), ever have their disks wiped, restored or corrupted. Linearizable
keys, data centers and membership changes each lower that limit (`_expendable_max`). Transient read
errors and false alarms affect any disk. A power failure stops every host, but until the `drills`,
only the expendable disks lose commits in it.
"""

import random
from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import NamedTuple

import msgspec

from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.config import (
    ClusterConfig,
    LimitsConfig,
    NodeSpec,
    QuorumConfig,
    RepairConfig,
    StorageConfig,
    TimingConfig,
    TracingConfig,
)
from kvctl_node.config.data_centers import majority
from tests.simulation.tiny_limits import SETTINGS, draw_constants, draw_some
from tests.simulation.world.keys import CRDTS, LINEARIZABLE, LINEARIZABLE_PREFIX, Kind

CLUSTER_ID = "simulation"
MODES = {
    "dc": (0.07, "multiple data centers"),
    "zones": (0.1, "one replica in each of three zones, and zone outages"),
    "expiry": (0.3, "values that expire"),
    "crdt": (0.35, "counters and sets"),
    "linearizable": (0.35, "linearizable keys"),
    "transfers": (0.35, "scans, backups, restores and loads"),
    "pruning": (0.35, "a vector clock limit that keys exceed"),
    "tiny": (0.4, "tiny limits, pages and tables"),
    "membership": (0.2, "membership and quorum changes"),
    "late": (0.1, "nodes whose links or disks are slow enough for timeouts and redirects"),
}
"""The share of seeds that have each feature, and its description. Features are independent."""


class Fault(Enum):
    """A kind of fault that the nemesis can inject."""

    CUT = "one direction of one link is cut"
    PARTITION = "the network is partitioned into two groups"
    DC_OUTAGE = "a data center is partitioned from the others"
    BRIDGE = "two groups are connected only through one node"
    FLAPPING = "a network partition repeatedly forms and heals"
    KILL = "a process crashes at a random step of a turn"
    PAUSE = "a process is paused temporarily"
    SLOW_NODE = "a node's turns are slow"
    LATE_NODE = "a node's links or commits take about as long as the replica timeout"
    BAD_LINK = "a link drops, duplicates and delays messages"
    CLIENT_LINK = "the clients' links to a node drop, delay or reset requests or responses"
    CLIENT_INTERRUPT = "a user abandons the requests in flight"
    REPAIR = "a manual repair starts, which does not wait to recheck differences"
    DISK_FULL = "a disk is temporarily full"
    MASS_RESTART = "all processes crash simultaneously"
    REBOOT = "a host loses power, perhaps between sending a write and syncing it"
    BIT_FLIP = "a record is corrupted on an expendable disk"
    READ_ERROR = "the records on a disk are temporarily unreadable"
    WIPE = "an expendable disk is replaced by an empty one"
    RESTORE = "an expendable disk is restored from a backup"
    CLOCK = "a host's wall clock is temporarily off by up to a day"
    LONE_CLOCK = "one host's clock is wrong while some nodes are down and another restarts"
    MOVE = "node capacities change, which triggers a rebalance"
    JOIN = "a node joins, possibly replacing another"
    LEAVE = "a node is decommissioned"
    CANCEL = "a membership change is canceled"
    LOSE = "an expendable node is force-removed, and may come back"
    QUORUM = "R, W and the quorum mode change"
    OPERATOR_INTERRUPT = "an operator's command is interrupted or killed"
    POWER_FAILURE = "all hosts reboot at once, and may lose the commits that they had not synced"
    FALSE_ALARM = "a node restarts and takes its intact disk for an old copy"
    CLOCK_JUMP = "the clocks of most hosts are temporarily a week ahead"


MEMBERSHIP_FAULTS = frozenset({Fault.MOVE, Fault.JOIN, Fault.LEAVE, Fault.CANCEL, Fault.LOSE})
OPERATOR_FAULTS = MEMBERSHIP_FAULTS | {Fault.QUORUM, Fault.OPERATOR_INTERRUPT}
MULTI_DC_FAULTS = frozenset({Fault.DC_OUTAGE})
CLOCK_FAULTS = frozenset({Fault.CLOCK, Fault.LONE_CLOCK, Fault.CLOCK_JUMP})
POWER_FAULTS = (Fault.POWER_FAILURE, Fault.FALSE_ALARM)
DESTRUCTIVE = frozenset({Fault.BIT_FLIP, Fault.WIPE, Fault.RESTORE, Fault.LOSE})


class Focus(NamedTuple):
    """A protocol that a run keeps busy, and during which it injects most of its faults."""

    modes: tuple[str, ...]
    faults: tuple[Fault, ...]
    essential: tuple[Fault, ...] = ()
    """The faults that every run has. It draws a subset of the others."""


FOCUSES = {
    "key-votes": Focus(("linearizable",), (Fault.KILL, Fault.CUT, Fault.WIPE, *POWER_FAULTS)),
    "topology-votes": Focus(("membership",), (Fault.KILL, Fault.CUT, Fault.WIPE, *POWER_FAULTS)),
    "gc": Focus(("expiry",), (Fault.KILL, Fault.PAUSE, Fault.READ_ERROR, *POWER_FAULTS)),
    "handoff": Focus(("zones",), (Fault.KILL, Fault.DISK_FULL, Fault.READ_ERROR), (Fault.LEAVE,)),
    "streaming": Focus((), (Fault.DISK_FULL, Fault.CUT), (Fault.READ_ERROR,)),
    "restore": Focus((), (Fault.KILL, Fault.RESTORE, Fault.FALSE_ALARM)),
}
FOCUS_SHARE = 0.3
SLEEP_SHARE = 0.1
"""The share of the seeds with faults in which the machine also sleeps."""
SLOW_MOTION_SHARE = 0.25
"""The share of the seeds that turn slow motion on and off."""
RESTORE_SHARE = 0.2
"""The share of the remaining seeds that have the focus `restore`, which has many cases to cover."""
RESTORE_SHAPES = ((1, 1), (2, 1), (3, 1), (2, 2), (2, 2), (3, 2), (3, 3), (3, 3), (3, 3), (4, 3))
"""The numbers of nodes and replicas with which such a run starts."""


class Action(Enum):
    """An operation on a plain value."""

    GET = "get"
    BLOCKING_GET = "blocking get"
    OVERWRITE = "overwrite"
    BLIND = "blind put"
    CONTEXT = "put with the last context"
    READ_MODIFY_WRITE = "get, then put with its context"
    DELETE = "delete"


class Transfer(Enum):
    """An operation on many keys."""

    SCAN = "scan"
    BACKUP = "backup"
    RESTORE = "restore --replace"
    LOAD = "load"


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
"""Timing settings that are about five times as fast as the defaults."""
SLOW_GOSSIP = msgspec.structs.replace(
    TIMING, gossip_interval_ms=500, link_dead_after_ms=1_000, suspect_after_ms=1_500
)
"""The timing of most runs, because gossip is the main cost of a simulated second."""
HOPS_MAX = 16
"""The number of sequential messages that fit in the replica timeout on a healthy network."""


@dataclass(frozen=True)
class Options:
    """All the parameters of a run that its seed determines in advance."""

    seed: int
    nodes: int
    zones: int
    """The number of zones. Zero puts each node in its own zone."""
    quorum: QuorumConfig
    keys: int
    clients: int
    actions: dict[Action, int]
    """The relative weight of each action."""
    actions_max: int
    """The total number of actions across all clients."""
    think_s: float
    """A client's mean pause between actions."""
    timeout_s: float
    latency_s: tuple[float, float]
    links: LinkQuality
    skewed: bool
    faults: dict[Fault, int]
    """The relative weight of each fault."""
    fault_interval_s: float
    expendable: tuple[str, ...]
    timing: TimingConfig
    repair: RepairConfig
    clock_entries: int = 100
    """Unlike in a real cluster, this may be below 2N + 4."""
    kinds: dict[Kind, int] = field(default_factory=lambda: {Kind.PLAIN: 1})
    """The relative weight of each kind of key."""
    transfers: dict[Transfer, int] = field(default_factory=dict)
    """The relative weight of each transfer."""
    transfer_share: float = 0.0
    batch_share: float = 0.0
    via_share: float = 0.0
    """The fractions of actions that are transfers, are batches, and name their coordinator."""
    reconnect_share: float = 0.0
    """The fraction of actions after which a user replaces its client."""
    client_skew_ms: int = 0
    traces_one_in: int = 0
    starts_partitioned: bool = False
    """Whether the clients start in a long network partition that the nodes have noticed."""
    centers: str = ""
    """One data center letter per node, or empty for a single data center."""
    replicas: dict[str, int] = field(default_factory=dict)
    """The replication factor of each data center."""
    requests_kept: int = 32
    """Evictable request IDs kept per key. The value is small so that runs reach the cap."""
    ttl_share: float = 0.0
    """The fraction of puts that have an expiry."""
    limits: dict[str, int] = field(default_factory=dict)
    constants: dict[str, int] = field(default_factory=dict)
    """The settings and module constants that have tiny values (see `tiny_limits`)."""
    durability: str = "os"
    focus: str = ""
    """A key of `FOCUSES`, or "" if faults strike only at random times."""
    linger_s: float = 0.0
    """How long the faults continue after the clients have finished."""
    awake_s: float = 0.0
    """The mean time between two sleeps of the whole machine, or 0 if it never sleeps."""
    slow_motion_s: float = 0.0
    """The mean time for which slow motion stays on, or 0 if it is never turned on."""

    def config(self) -> ClusterConfig:
        """Build and validate the cluster configuration."""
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
            cluster_id=CLUSTER_ID,
            limits=LimitsConfig(
                clock_entries=100, recent_requests_max=self.requests_kept, **self.limits
            ),
            timing=self.timing,
            repair=self.repair,
            storage=StorageConfig(durability=self.durability),
            tracing=TracingConfig(self.traces_one_in),
            linearizable=(LINEARIZABLE_PREFIX,) if self.linearizable else (),
        )
        config.validate()
        limits = msgspec.structs.replace(config.limits, clock_entries=self.clock_entries)
        return msgspec.structs.replace(config, limits=limits)

    @property
    def linearizable(self) -> bool:
        """Whether some keys are linearizable."""
        return any(kind in self.kinds for kind in LINEARIZABLE)

    @property
    def healthy_latency_s(self) -> tuple[float, float]:
        """The run's latency, limited to what lets every request finish in time."""
        low_s, high_s = self.latency_s
        return low_s, min(high_s, self.timing.replica_timeout_ms / 1000 / HOPS_MAX)

    @property
    def is_fault_free(self) -> bool:
        """Whether the run has no faults, and its links are reliable and fast enough."""
        is_fast = self.latency_s == self.healthy_latency_s and self.timeout_s >= 1.5
        has_faults = self.faults or self.focus or self.awake_s
        return is_fast and not has_faults and self.links == LinkQuality()

    @property
    def names(self) -> list[str]:
        return [f"n{number}" for number in range(1, self.nodes + 1)]


def draw_options(seed: int, required: Collection[str] = ()) -> Options:
    """Return the options that this seed determines, with the `required` modes and focus."""
    rng = random.Random(seed)
    generators = {"late": random.Random(f"{seed} late")}  # This keeps the other pinned seeds valid.
    modes = {
        name for name, (share, _) in MODES.items() if generators.get(name, rng).random() < share
    }.union(required)
    options = replace(_draw_base(seed, rng), focus=_draw_focus(seed, required))
    if options.focus:
        modes.update(FOCUSES[options.focus].modes)
    steps = (
        _with_keys,
        _with_limits,
        _with_zones,
        _with_data_centers,
        _with_faults,
        _with_power_faults,
        _with_late_nodes,
        _with_focus,
        _with_fault_budget,
        _with_sleep,
        _with_slow_motion,
    )
    for step in steps:
        options = step(options, modes, random.Random(f"{seed} {step.__name__}"))
    if options.is_fault_free:  # A tiny table drops reordered forwards, which is message loss.
        options.constants.pop("SEEN_FORWARDS_MAX", None)
    return options


def _draw_focus(seed: int, required: Collection[str]) -> str:
    rng = random.Random(f"{seed} focus")
    if rng.random() < FOCUS_SHARE:
        drawn = rng.choice([name for name in FOCUSES if name != "restore"])
    else:
        drawn = "restore" if rng.random() < RESTORE_SHARE else ""
    return next((name for name in FOCUSES if name in required), drawn)


def _draw_base(seed: int, rng: random.Random) -> Options:
    is_large = rng.random() < 0.1
    nodes = rng.choice([3, 4, 5, 5, 6, 7] if is_large else [2, 3, 3, 3, 3, 3, 4, 4, 5])
    reaps, skewed = rng.random() < 0.2, rng.random() < 0.5
    timing = TIMING if rng.random() < 0.15 else SLOW_GOSSIP
    hint_ttl_ms = 1_000 if reaps else rng.choice([1_000, 60_000])
    return Options(
        seed=seed,
        nodes=nodes,
        zones=rng.choice([0, 0, 0, 2, 3]),
        quorum=_draw_quorum(rng, nodes),
        keys=rng.choice([1, 2, 4, 8] if is_large else [1, 1, 2, 3]),
        clients=rng.randint(3, 8) if is_large else rng.randint(1, 4),
        actions=_draw_weights(rng, Action) or {Action.READ_MODIFY_WRITE: 1},
        actions_max=rng.randint(60, 200) if is_large else rng.randint(20, 60),
        think_s=rng.choice([0.005, 0.05, 0.2]),
        timeout_s=rng.choice([0.6, 1.5, 1.5, 4.0]),
        latency_s=rng.choice([(0.0005, 0.002), (0.001, 0.02), (0.0001, 0.1)]),
        links=_draw_links(rng),
        skewed=skewed,
        faults={},
        fault_interval_s=rng.choice([0.1, 0.3, 1.0]),
        expendable=(),
        timing=msgspec.structs.replace(timing, hint_ttl_ms=hint_ttl_ms),
        repair=RepairConfig(
            compare_interval_ms=rng.choice([1_000, 3_000, 3_000]),
            recheck_pause_ms=500,
            rebuild_interval_ms=rng.choice([2_000, 60_000]),
            reap_grace_ms=7_500 if reaps else 3_600_000,
            reap_interval_ms=500 if reaps else 0,
        ),
        batch_share=rng.choice([0.0, 0.0, 0.15, 0.8]),
        via_share=rng.choice([0.0, 0.0, 0.3, 0.8]),
        reconnect_share=rng.choice([0.0, 0.3, 1.0]),
        client_skew_ms=timing.clock_skew_ms // 2 if skewed else 0,
        requests_kept=rng.choice([2, 32, 32]),
        traces_one_in=2 if rng.random() < 0.03 else 0,
    )


def _with_keys(options: Options, modes: set[str], rng: random.Random) -> Options:
    kinds: dict[Kind, int] = {}
    for mode, group in (("crdt", CRDTS), ("linearizable", LINEARIZABLE)):
        if mode in modes:
            kinds |= _draw_weights(rng, group) or {group[0]: 3}
    if not kinds or rng.random() < 0.6:
        kinds[Kind.PLAIN] = 3
    transfers = _draw_weights(rng, Transfer) or {Transfer.SCAN: 1} if "transfers" in modes else {}
    if "pruning" in modes and rng.random() < 0.5:  # Imports are what makes clocks long.
        transfers |= {Transfer.RESTORE: 3, Transfer.LOAD: 1}
        kinds[rng.choice([Kind.PLAIN, Kind.MIXED])] = 3
    return replace(
        options,
        kinds=kinds,
        ttl_share=rng.choice([0.3, 0.6, 1.0]) if "expiry" in modes else 0.0,
        transfers=transfers,
        transfer_share=rng.choice([0.1, 0.3]),
    )


def _with_limits(options: Options, modes: set[str], rng: random.Random) -> Options:
    share = rng.choice([0.2, 0.5]) if "tiny" in modes else 0.0
    options = replace(
        options,
        clock_entries=rng.choice([1, 1, 2, 3]) if "pruning" in modes else 100,
        limits=draw_some(rng, SETTINGS, share),
        constants=draw_constants(rng, share),
    )
    if Transfer.SCAN in options.transfers and rng.random() < 0.8:
        options.constants["SCAN_PAGE_KEYS"] = 1  # Only the pages after the first use digests.
    return options


def _with_zones(options: Options, modes: set[str], rng: random.Random) -> Options:
    if "zones" not in modes:
        return options
    quorum = QuorumConfig(mode=rng.choice(["sloppy", options.quorum.mode]))
    return replace(options, nodes=rng.choice([4, 4, 5]), zones=3, quorum=quorum)


def _with_data_centers(options: Options, modes: set[str], rng: random.Random) -> Options:
    if "dc" not in modes:
        return options
    sizes = rng.choice([(3, 3), (2, 2), (2, 3), (4, 2), (3, 1), (2, 2, 2), (3, 2, 2)])
    centers = "".join(name * size for name, size in zip("abc", sizes, strict=False))
    replicas = {name: rng.randint(1, min(3, size)) for name, size in Counter(centers).items()}
    n = sum(replicas.values())
    quorum = QuorumConfig(n, majority(n), majority(n), options.quorum.mode)
    return replace(options, nodes=len(centers), centers=centers, replicas=replicas, quorum=quorum)


def _with_faults(options: Options, modes: set[str], rng: random.Random) -> Options:
    if "membership" not in modes and rng.random() < 0.15:
        return _with_contention(options, rng)
    special = CLOCK_FAULTS | OPERATOR_FAULTS | MULTI_DC_FAULTS
    special |= {Fault.READ_ERROR, Fault.LATE_NODE, *POWER_FAULTS}
    share = rng.choice([0.1, 0.2, 0.4, 0.7])
    faults = _draw_weights(rng, [fault for fault in Fault if fault not in special], share)
    if rng.random() < 0.25:
        faults[Fault.CLIENT_LINK] = 3  # Most retries come from this fault.
    if rng.random() < 0.25:
        faults[Fault.CLOCK] = 1
        options = replace(options, client_skew_ms=rng.choice([options.client_skew_ms, 60_000]))
    elif "expiry" in modes and rng.random() < 0.4:
        faults[Fault.LONE_CLOCK] = 1
    if "dc" in modes and rng.random() < 0.7:
        faults[Fault.DC_OUTAGE] = 2
    if options.nodes > options.quorum.n and rng.random() < 0.25:
        faults[Fault.MOVE] = 2
    if "membership" in modes:
        faults |= {Fault.JOIN: 2, Fault.LEAVE: 2, Fault.CANCEL: 1}
        faults |= _draw_weights(rng, [Fault.LOSE, Fault.OPERATOR_INTERRUPT])
        faults |= _draw_weights(rng, [Fault.QUORUM], 0.3)
    is_partitioned = bool(faults) and rng.random() < (0.7 if "zones" in modes else 0.2)
    if rng.random() < 0.15:
        faults[Fault.READ_ERROR] = 2
    return replace(options, faults=faults, starts_partitioned=is_partitioned)


def _with_power_faults(options: Options, modes: set[str], rng: random.Random) -> Options:
    faults = options.faults and options.faults | _draw_weights(rng, POWER_FAULTS, 0.05)
    return replace(options, faults=faults, durability=rng.choice(["os", "fsync"]))


def _with_late_nodes(options: Options, modes: set[str], rng: random.Random) -> Options:
    """Add late nodes to a run with faults, and make it long enough for the nodes to notice them."""
    if "late" not in modes or not options.faults:
        return options
    if not (options.centers or options.zones):  # Add nodes that forward requests to the late ones.
        nodes = max(options.nodes, options.quorum.n + rng.randint(0, 2))
        options = replace(options, nodes=nodes)
    return replace(options, faults=options.faults | {Fault.LATE_NODE: 3}, think_s=0.2)


def _with_focus(options: Options, modes: set[str], rng: random.Random) -> Options:
    """Add the faults of the run's focus, and a workload that keeps its protocol busy."""
    if not options.focus:
        return options
    focus = FOCUSES[options.focus]
    faults = options.faults | _draw_weights(rng, focus.faults) | dict.fromkeys(focus.essential, 4)
    options = replace(options, faults=faults, fault_interval_s=rng.choice([1.0, 3.0]))
    if options.nodes >= 3 and not options.centers and rng.random() < 0.7:
        quorum = QuorumConfig(mode=options.quorum.mode)  # Its quorums overlap in only one replica.
        options = replace(options, quorum=quorum, links=LinkQuality())
    kinds = options.kinds | {Kind.PLAIN: 3}
    match options.focus:
        case "key-votes":
            kinds, clients = {Kind.REGISTER: 1}, max(4, options.clients)
            return replace(
                options,
                kinds=kinds,
                keys=1,
                clients=clients,
                via_share=1.0,
                actions_max=100,
                think_s=0.05,
                batch_share=0.0,
            )
        case "gc":
            jumps = rng.random() < 0.5  # A jump ends the grace period of every tombstone.
            return replace(
                options,
                faults=faults | ({Fault.CLOCK_JUMP: 1} if jumps else {}),
                actions=options.actions | {Action.DELETE: 3},
                timing=msgspec.structs.replace(options.timing, hint_ttl_ms=1_000),
                repair=msgspec.structs.replace(
                    options.repair, reap_grace_ms=7_500, reap_interval_ms=500
                ),
                linger_s=4.0 if jumps else 10.0,
            )
        case "handoff":
            quorum = msgspec.structs.replace(options.quorum, mode="sloppy")
            return replace(
                options, kinds=kinds, keys=8, quorum=quorum, starts_partitioned=True, linger_s=5.0
            )
        case "streaming":
            quorum = msgspec.structs.replace(options.quorum, mode="strict")
            repair = msgspec.structs.replace(options.repair, compare_interval_ms=8_000)
            options = replace(options, quorum=quorum, repair=repair, fault_interval_s=3.0)
            return replace(
                options, faults=faults | {Fault.WIPE: 1}, kinds=kinds, keys=8, linger_s=3.0
            )
        case "restore":
            return _with_restore_drill(options, rng)
    return options


def _with_restore_drill(options: Options, rng: random.Random) -> Options:
    """Return a short run on a small cluster, which leaves membership changes to its drill."""
    nodes, n = rng.choice(RESTORE_SHAPES)
    allowed = set(Fault) - CLOCK_FAULTS - OPERATOR_FAULTS - MULTI_DC_FAULTS
    if nodes == 1:
        allowed = {Fault.KILL, *POWER_FAULTS}
    options.constants.pop("UNVERIFIED_KEYS_MAX", None)  # One corrupt key would be a lost disk.
    return replace(
        options,
        nodes=nodes,
        zones=0,
        centers="",
        replicas={},
        quorum=QuorumConfig(n, majority(n), majority(n), options.quorum.mode),
        # With one replica, a restore loses writes, which the checkers of other keys would report.
        kinds=options.kinds if n > 1 else {Kind.MIXED: 1},
        faults={fault: weight for fault, weight in options.faults.items() if fault in allowed},
        starts_partitioned=False,
        actions_max=15,
        clock_entries=rng.choice([1, 2, options.clock_entries]),
        timing=msgspec.structs.replace(options.timing, hint_ttl_ms=1_000),
        repair=msgspec.structs.replace(options.repair, reap_grace_ms=7_500, reap_interval_ms=500),
    )


def _with_contention(options: Options, rng: random.Random) -> Options:
    """Return options without faults, in which requests compete for few keys."""
    return replace(
        options,
        links=LinkQuality(),
        latency_s=rng.choice([options.healthy_latency_s, (0.015, 0.025)]),
        timeout_s=max(options.timeout_s, 1.5),
        keys=1,
        batch_share=rng.choice([options.batch_share, 0.8]),
        via_share=rng.choice([options.via_share, 0.0]),
    )


def _with_fault_budget(options: Options, modes: set[str], rng: random.Random) -> Options:
    if DESTRUCTIVE & options.faults.keys() and (count := _expendable_max(options)):
        return replace(options, expendable=tuple(sorted(rng.sample(options.names, count))))
    faults = {fault: weight for fault, weight in options.faults.items() if fault not in DESTRUCTIVE}
    return replace(options, faults=faults)


def _with_sleep(options: Options, modes: set[str], rng: random.Random) -> Options:
    if options.faults and rng.random() < SLEEP_SHARE:
        return replace(options, awake_s=rng.choice([1.0, 4.0]))
    return options


def _with_slow_motion(options: Options, modes: set[str], rng: random.Random) -> Options:
    if rng.random() < SLOW_MOTION_SHARE:
        return replace(options, slow_motion_s=rng.choice([0.5, 3.0, 60.0]))
    return options


def _expendable_max(options: Options) -> int:
    """Return the number of disks that can be lost without voiding a documented guarantee."""
    limits = []
    if options.kinds.keys() - set(LINEARIZABLE):
        # A write at the level `local` is stored only by a majority in one data center.
        limits += [w - 1 for w in (options.quorum.w, *map(majority, options.replicas.values()))]
    if options.linearizable:
        limits.append((options.quorum.n - 1) // 2)
    if MEMBERSHIP_FAULTS & options.faults.keys():
        limits.append((options.nodes - 1) // 2)  # Losing half requires manual recovery.
    return min(limits)


def _draw_quorum(rng: random.Random, nodes: int) -> QuorumConfig:
    n = rng.choice([factor for factor in (2, 3, 3, 3, 4, 5) if factor <= nodes])
    if rng.random() < 0.6:
        r = w = n // 2 + 1
    else:
        r, w = rng.randint(1, n), rng.randint(1, n)
    return QuorumConfig(n, r, w, rng.choice(["strict", "sloppy"]))


def _draw_weights[T](rng: random.Random, choices: Iterable[T], share: float = 0.6) -> dict[T, int]:
    return {choice: rng.choice([1, 3]) for choice in choices if rng.random() < share}


def _draw_links(rng: random.Random) -> LinkQuality:
    if rng.random() < 0.4:
        return LinkQuality()
    return LinkQuality(
        loss=rng.choice([0.0, 0.01, 0.1]),
        duplicates=rng.choice([0.0, 0.05, 0.2]),
        stragglers=rng.choice([0.0, 0.05, 0.2]),
        straggle_s=rng.choice([0.02, 0.2, 1.0]),
    )
