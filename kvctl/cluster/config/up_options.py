"""Merging what `up` was asked for with what the cluster was made with.

`up` is idempotent. An option that is left out keeps the cluster's value. An option that contradicts
the cluster is refused before anything is changed, with a hint that names the command for such a
change.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

import msgspec

from kvctl.cluster.config.diff import (
    CAPACITY,
    FIXED_FOR_LIFE,
    MEMBERS,
    SET_AT_START,
    SET_LIVE,
    Change,
    fixed_changes,
    refuse_identity,
    with_quorum,
)
from kvctl.errors import ContradictionError
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, StorageConfig
from kvctl_node.config.data_centers import majority, usual_replicas
from kvctl_node.errors import ConfigError

PORTS_PER_NODE = 3
"""Client, peer and event port, in this order from the base port."""
DEFAULT_NODES = 5
DEFAULT_REPLICAS = 3

Value = TypeVar("Value")


@dataclass(frozen=True, slots=True)
class UpOptions:
    """The options of `up`; None (or an empty mapping) means: not given."""

    nodes: int | None = None
    replicas: int | None = None
    r: int | None = None
    w: int | None = None
    mode: str | None = None
    level: str | None = None
    """In which data centers a request needs a quorum."""
    durability: str | None = None
    partitions: int | None = None
    base_port: int | None = None
    capacity: Mapping[str, float] = field(default_factory=dict)
    zone: Mapping[str, str] = field(default_factory=dict)
    dc: Mapping[str, int] = field(default_factory=dict)
    """How many nodes each data center has."""
    dc_replicas: Mapping[str, int] = field(default_factory=dict)
    """How many copies of a key each data center holds."""
    config: ClusterConfig | None = None
    """A configuration file, read and validated; the other options take precedence over it."""
    ephemeral: bool | None = None
    """The cluster's directory is removed when it is stopped."""
    ttl_s: float | None = None
    """The cluster stops itself this many seconds after it was started."""


def new_config(name: str, options: UpOptions) -> tuple[ClusterConfig, tuple[str, ...]]:
    """The configuration of a cluster that does not exist yet, without identity and ports.

    Returns it with the announcements a person should see. Raises `ContradictionError` if the
    options contradict the file they came with, `ConfigError` if the result is impossible.
    """
    base = options.config
    announcements: tuple[str, ...] = ()
    if options.dc_replicas and not options.dc:
        raise ContradictionError(
            "--replicas with per-data-center values requires --dc",
            hint="define the data centers, such as `--dc a=3,b=3`",
        )
    if base is None and options.dc:
        base = _with_centers(options)
    elif base is None:
        count = DEFAULT_NODES if options.nodes is None else options.nodes
        if count < 1:
            raise ConfigError(f"a cluster needs at least one node, not {count}")
        n = min(DEFAULT_REPLICAS, count) if options.replicas is None else options.replicas
        base = _usual_config([""] * count, n)
        if count < DEFAULT_REPLICAS:
            announcements = (_small_cluster_sentence(count, overlay(base, options).quorum),)
    else:
        refuse_identity(name, base)
        if options.nodes is not None and options.nodes != len(base.nodes):
            raise ContradictionError(
                f"-n {options.nodes} does not match the nodes in the configuration file: "
                f"{', '.join(base.names)}",
                hint="omit -n, or edit the file",
            )
        if options.dc:
            raise ContradictionError(
                "--dc cannot be used with a configuration file",
                hint="omit --dc and set the data center of each node in the file, such as "
                '`dc = "a"`',
            )
    config = msgspec.structs.replace(overlay(base, options), name=name)
    config.validate()
    return config, announcements


def _with_centers(options: UpOptions) -> ClusterConfig:
    """A cluster of several data centers, its nodes numbered throughout. Raises `ConfigError`."""
    wanted = options.dc
    if options.nodes not in (None, sum(wanted.values())):
        raise ContradictionError(
            f"-n {options.nodes} does not match the total number of nodes in --dc "
            f"({sum(wanted.values())})",
            hint="omit -n",
        )
    centers = [center for center, count in wanted.items() for _ in range(count)]
    replicas = dict(options.dc_replicas) or usual_replicas(centers)
    if options.replicas is not None:
        replicas = dict.fromkeys(wanted, options.replicas)
    return msgspec.structs.replace(
        _usual_config(centers, sum(replicas.values())), replicas=replicas
    )


def _usual_config(centers: Sequence[str], n: int) -> ClusterConfig:
    """One node for each entry of `centers`, and majorities of the N replicas."""
    nodes = tuple(NodeSpec(f"n{number}", dc=dc) for number, dc in enumerate(centers, 1))
    return with_quorum(ClusterConfig(nodes), QuorumConfig(n=n, r=majority(n), w=majority(n)))


def _small_cluster_sentence(count: int, quorum: QuorumConfig) -> str:
    return (
        f"using N={quorum.n} R={quorum.r} W={quorum.w} for a {count}-node cluster; "
        "tolerating a node failure requires at least 3 nodes"
    )


def overlay(base: ClusterConfig, options: UpOptions) -> ClusterConfig:
    """`base` with every option that was given in its place. Raises `ConfigError`."""
    replicas = None if base.replicas else options.replicas  # there, each center has its own
    quorum = QuorumConfig(
        n=_given(replicas, base.quorum.n),
        r=_given(options.r, base.quorum.r),
        w=_given(options.w, base.quorum.w),
        mode=_given(options.mode, base.quorum.mode),
    )
    storage: StorageConfig = msgspec.structs.replace(
        base.storage, durability=_given(options.durability, base.storage.durability)
    )
    for named in (*options.capacity, *options.zone):
        base.node(named)
    nodes = tuple(
        msgspec.structs.replace(
            spec,
            capacity=options.capacity.get(spec.name, spec.capacity),
            zone=options.zone.get(spec.name, spec.zone),
        )
        for spec in base.nodes
    )
    if options.base_port is not None:
        nodes = number_ports(nodes, options.base_port)
    return msgspec.structs.replace(
        base,
        nodes=nodes,
        quorum=quorum,
        storage=storage,
        level=_given(options.level, base.level),
        partitions=_given(options.partitions, base.partitions),
    )


def _given(wanted: Value | None, kept: Value) -> Value:
    return kept if wanted is None else wanted


def number_ports(nodes: tuple[NodeSpec, ...], base_port: int) -> tuple[NodeSpec, ...]:
    """Consecutive ports from `base_port`, three a node. Raises `ConfigError` past 65535."""
    last = base_port + PORTS_PER_NODE * len(nodes) - 1
    if base_port < 1 or last > 65535:
        raise ConfigError(
            f"the cluster would need ports {base_port} to {last}, but valid ports are 1 to 65535",
            hint="choose a lower --base-port",
        )
    return tuple(
        msgspec.structs.replace(
            spec,
            client_port=base_port + PORTS_PER_NODE * index,
            peer_port=base_port + PORTS_PER_NODE * index + 1,
            event_port=base_port + PORTS_PER_NODE * index + 2,
        )
        for index, spec in enumerate(nodes)
    )


def check_contradictions(config: ClusterConfig, options: UpOptions, *, ephemeral: bool) -> None:
    """Raises `ContradictionError`, naming the first option that contradicts an existing cluster."""
    for option, actual, wanted, way_out in _claims(config, options, ephemeral):
        if wanted is not None and wanted != actual:
            raise ContradictionError(
                f"cluster {config.name!r} {_conflict(option, actual, wanted)}",
                hint=f"omit {option.split()[0]} to keep the current value, or {way_out}",
            )
    if options.config is not None:
        for change in fixed_changes(config, overlay(options.config, options)):
            raise change.refusal(config.name)


def _conflict(option: str, actual: object, wanted: object) -> str:
    """Describe how an existing cluster differs from an option, as a clause without its subject."""
    if option == "-n":
        return f"already has {actual} {'node' if actual == 1 else 'nodes'}, not {wanted}"
    if option == "--ephemeral":
        return "already exists and is not ephemeral" if wanted else "is already ephemeral"
    separator = "=" if " " in option else " "
    current = f"uses {option}{separator}{actual}" if actual else "already exists"
    return f"{current} and cannot be started with {option}{separator}{wanted}"


def _claims(config: ClusterConfig, options: UpOptions, ephemeral: bool) -> Iterator[Change]:
    """What `up` was told about the cluster, beside what is the case."""
    centers = Counter(spec.dc for spec in config.nodes if spec.dc)
    yield Change("-n", len(config.nodes), options.nodes, MEMBERS)
    for dc, count in options.dc.items():
        way_out = MEMBERS if centers[dc] else FIXED_FOR_LIFE
        yield Change(f"--dc {dc}", centers[dc], count, way_out)
    for dc, count in options.dc_replicas.items():
        yield Change(f"--replicas {dc}", config.replicas.get(dc, 0), count, FIXED_FOR_LIFE)
    actuals = set(config.replicas.values()) or {config.quorum.n}
    actual = next(iter(actuals)) if len(actuals) == 1 else 0
    yield Change("--replicas", actual, options.replicas, FIXED_FOR_LIFE)
    yield Change("-r", config.quorum.r, options.r, SET_LIVE)
    yield Change("-w", config.quorum.w, options.w, SET_LIVE)
    yield Change("--mode", config.quorum.mode, options.mode, SET_LIVE)
    yield Change("--level", config.level, options.level, SET_AT_START)
    yield Change("--durability", config.storage.durability, options.durability, FIXED_FOR_LIFE)
    yield Change("--partitions", config.partitions, options.partitions, FIXED_FOR_LIFE)
    yield Change("--ephemeral", ephemeral, options.ephemeral, FIXED_FOR_LIFE)
    for name, capacity in options.capacity.items():
        yield Change(f"--capacity {name}", config.node(name).capacity, capacity, CAPACITY)
    for name, zone in options.zone.items():
        yield Change(f"--zone {name}", config.node(name).zone, zone, FIXED_FOR_LIFE)
    if options.base_port is not None:
        numbered = number_ports(config.nodes, options.base_port) == config.nodes
        port = options.base_port if numbered else config.nodes[0].client_port
        yield Change("--base-port", port, options.base_port, FIXED_FOR_LIFE)
