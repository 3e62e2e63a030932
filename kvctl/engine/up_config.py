"""How the options of `kvctl up` create a configuration, or merge with an existing one.

`up` is idempotent. An omitted option keeps the cluster's value. An option that conflicts with the
cluster is rejected before anything changes, with a hint that names the command for that change.
"""

import dataclasses
from collections import Counter
from collections.abc import Iterator, Sequence

import msgspec

from kvctl.engine.config_diff import (
    CAPACITY_HINT,
    IMMUTABLE_HINT,
    PREFIXES_HINT,
    RESIZE_HINT,
    SET_AT_START_HINT,
    SET_LIVE_HINT,
    ConfigDifference,
    immutable_changes,
    reject_identity_fields,
    with_quorum,
)
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ContradictionError
from kvctl.text.command_hints import quote_prefixes
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, StorageConfig
from kvctl_node.config.data_centers import default_dc_replicas, majority, quorum_size
from kvctl_node.errors import ConfigError

PORTS_PER_NODE = 3
"""The client, peer and event ports, numbered in that order from the base port."""
DEFAULT_NODES = 5
DEFAULT_REPLICAS = 3


def new_config(name: str, options: UpOptions) -> tuple[ClusterConfig, tuple[str, ...]]:
    """Build the configuration of a new cluster, without an ID or ports.

    Returns the configuration and messages for the user. Raises `ContradictionError` if the options
    conflict with each other or with the configuration file, and `ConfigError` if the result is
    invalid.
    """
    base = options.config
    announcements: tuple[str, ...] = ()
    if options.dc_replicas and not options.dc:
        raise ContradictionError(
            "per-data-center replication factors in --replicas require --dc",
            hint="add --dc with the number of nodes in each data center, as in `--dc a=3,b=3`",
        )
    if base is not None and not base.nodes:
        reject_identity_fields(name, base)
        defaults, announcements = new_config(name, _options_without_file(base, options))
        base = complete_file(base, options, defaults)
    elif base is None and options.dc:
        base = _multi_dc_config(options)
    elif base is None:
        count = DEFAULT_NODES if options.nodes is None else options.nodes
        if count < 1:
            raise ConfigError(f"a cluster needs at least one node, not {count}")
        n = min(DEFAULT_REPLICAS, count) if options.replicas is None else options.replicas
        base = _default_config([""] * count, n)
        if count < DEFAULT_REPLICAS:
            announcements = (_small_cluster_message(count, overlay(base, options).quorum),)
    else:
        reject_identity_fields(name, base)
        if options.nodes is not None and options.nodes != len(base.nodes):
            raise ContradictionError(
                f"-n {options.nodes} does not match the nodes in the configuration file: "
                f"{summarize_list(base.names)}",
                hint="omit -n, or edit the file",
            )
        if options.dc:
            raise ContradictionError(
                "--dc cannot be used with a configuration file",
                hint="omit --dc and set the data center of each node in the file, such as "
                '`dc = "a"`',
            )
        if base.replicas and options.replicas and {*base.replicas.values()} != {options.replicas}:
            raise ContradictionError(
                f"--replicas {options.replicas} does not match the configuration file",
                hint="omit --replicas, or edit [replicas] in the file",
            )
    config = msgspec.structs.replace(overlay(base, options), name=name)
    config.validate()
    return config, announcements


def _options_without_file(file: ClusterConfig, options: UpOptions) -> UpOptions:
    """Return the options that determine the nodes and quorums for a file that has no nodes."""
    from_file = {
        option: getattr(file.quorum, name)
        for option, name in (("replicas", "n"), ("r", "r"), ("w", "w"))
        if _is_written(options, f"quorum.{name}") and getattr(options, option) is None
    }
    if options.dc:
        from_file.pop("replicas", None)  # The file's N is a total, but the option is per center.
        from_file["dc_replicas"] = options.dc_replicas or file.replicas
    return dataclasses.replace(options, config=None, **from_file)


def complete_file(file: ClusterConfig, options: UpOptions, cluster: ClusterConfig) -> ClusterConfig:
    """Give a file without nodes those of `cluster`, and the replication settings that it omits."""
    omitted = {
        name: getattr(cluster.quorum, name)
        for name in ("n", "r", "w")
        if not _is_written(options, f"quorum.{name}")
    }
    config = msgspec.structs.replace(
        file,
        nodes=cluster.nodes,
        replicas=file.replicas or cluster.replicas,
        quorum=msgspec.structs.replace(file.quorum, **omitted),
    )
    if _is_written(options, "limits.clock_entries"):
        return config
    return with_quorum(config, config.quorum)


def _is_written(options: UpOptions, setting: str) -> bool:
    """Return True if the configuration file spells out a setting."""
    return options.config_settings is None or setting in options.config_settings


def _multi_dc_config(options: UpOptions) -> ClusterConfig:
    """Return a configuration with nodes numbered across data centers. Raises `ConfigError`."""
    nodes_per_dc = options.dc
    if options.nodes not in (None, sum(nodes_per_dc.values())):
        raise ContradictionError(
            f"-n {options.nodes} does not match the total number of nodes in --dc "
            f"({sum(nodes_per_dc.values())})",
            hint="omit -n",
        )
    dcs = [dc for dc, count in nodes_per_dc.items() for _ in range(count)]
    replicas = dict(options.dc_replicas) or default_dc_replicas(dcs)
    if options.replicas is not None:
        replicas = dict.fromkeys(nodes_per_dc, options.replicas)
    return msgspec.structs.replace(_default_config(dcs, sum(replicas.values())), replicas=replicas)


def _default_config(node_dcs: Sequence[str], n: int) -> ClusterConfig:
    """Return a configuration with majority quorums and one node per entry in `node_dcs`."""
    nodes = tuple(NodeSpec(f"n{number}", dc=dc) for number, dc in enumerate(node_dcs, 1))
    return with_quorum(ClusterConfig(nodes), QuorumConfig(n=n, r=majority(n), w=majority(n)))


def _small_cluster_message(count: int, quorum: QuorumConfig) -> str:
    return (
        f"using N={quorum.n} R={quorum.r} W={quorum.w} for a {count}-node cluster; "
        "tolerating a node failure requires at least 3 nodes"
    )


def overlay(base: ClusterConfig, options: UpOptions) -> ClusterConfig:
    """Return `base` with the given options applied. Raises `ConfigError`."""
    replicas = None if base.replicas else options.replicas  # N is per data center there
    n = _or_default(replicas, base.quorum.n)
    quorum = QuorumConfig(
        n=n,
        r=base.quorum.r if options.r is None else quorum_size(options.r, n),
        w=base.quorum.w if options.w is None else quorum_size(options.w, n),
        mode=_or_default(options.mode, base.quorum.mode),
    )
    storage: StorageConfig = msgspec.structs.replace(
        base.storage, durability=_or_default(options.durability, base.storage.durability)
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
        level=_or_default(options.level, base.level),
        partitions=_or_default(options.partitions, base.partitions),
        linearizable=tuple(sorted({*(options.linearizable or base.linearizable)})),
    )


def _or_default[Value](value: Value | None, default: Value) -> Value:
    return default if value is None else value


def number_ports(nodes: tuple[NodeSpec, ...], base_port: int) -> tuple[NodeSpec, ...]:
    """Assign each node three consecutive ports. Raises `ConfigError` if any is out of range."""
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
    """Raise `ContradictionError` for the first option that conflicts with an existing cluster."""
    for option, actual, requested, hint in _compare_options(config, options, ephemeral):
        if requested is not None and requested != actual:
            raise ContradictionError(
                f"cluster {config.name!r} {_describe_conflict(option, actual, requested)}",
                hint=Advice.join(
                    f"omit {option.split()[0]} to keep the current value", hint, separator=", or "
                ),
            )
    if options.config is not None:
        requested = overlay(options.config, options)
        if changes := immutable_changes(config, requested, options.config_settings):
            others = summarize_list(change.field for change in changes[1:])
            raise changes[0].to_error(config.name, why=others and f"; it also differs in {others}")


def _describe_conflict(option: str, actual: object, requested: object) -> str:
    """Describe how an existing cluster differs from an option, as a clause without its subject."""
    if option == "-n":
        return f"already has {actual} {'node' if actual == 1 else 'nodes'}, not {requested}"
    if option == "--ephemeral":
        return "already exists and is not ephemeral" if requested else "is already ephemeral"
    separator = "=" if " " in option else " "
    current = f"uses {option}{separator}{actual}" if actual else "already exists"
    return f"{current} and cannot be started with {option}{separator}{requested}"


def _compare_options(
    config: ClusterConfig, options: UpOptions, ephemeral: bool
) -> Iterator[ConfigDifference]:
    """Yield each option's requested value along with the cluster's current value."""
    nodes_per_dc = Counter(spec.dc for spec in config.nodes if spec.dc)
    yield ConfigDifference("-n", len(config.nodes), options.nodes, RESIZE_HINT)
    for dc, count in options.dc.items():
        hint = RESIZE_HINT if nodes_per_dc[dc] else IMMUTABLE_HINT
        yield ConfigDifference(f"--dc {dc}", nodes_per_dc[dc], count, hint)
    for dc, count in options.dc_replicas.items():
        yield ConfigDifference(
            f"--replicas {dc}", config.replicas.get(dc, 0), count, IMMUTABLE_HINT
        )
    actuals = set(config.replicas.values()) or {config.quorum.n}
    actual = next(iter(actuals)) if len(actuals) == 1 else 0
    yield ConfigDifference("--replicas", actual, options.replicas, IMMUTABLE_HINT)
    quorum = config.quorum
    for option, current, given in (("-r", quorum.r, options.r), ("-w", quorum.w, options.w)):
        size = None if given is None else quorum_size(given, quorum.n)
        yield ConfigDifference(option, current, size, SET_LIVE_HINT)
    yield ConfigDifference("--mode", config.quorum.mode, options.mode, SET_LIVE_HINT)
    yield ConfigDifference("--level", config.level, options.level, SET_AT_START_HINT)
    yield ConfigDifference("--partitions", config.partitions, options.partitions, IMMUTABLE_HINT)
    yield ConfigDifference(
        "--linearizable",
        quote_prefixes(config.linearizable),
        quote_prefixes(options.linearizable) or None,
        PREFIXES_HINT,
    )
    yield ConfigDifference("--ephemeral", ephemeral, options.ephemeral, IMMUTABLE_HINT)
    for name, capacity in options.capacity.items():
        yield ConfigDifference(
            f"--capacity {name}", config.node(name).capacity, capacity, CAPACITY_HINT
        )
    for name, zone in options.zone.items():
        yield ConfigDifference(f"--zone {name}", config.node(name).zone, zone, IMMUTABLE_HINT)
    if options.base_port is not None:
        numbered = number_ports(config.nodes, options.base_port) == config.nodes
        port = options.base_port if numbered else config.nodes[0].client_port
        yield ConfigDifference("--base-port", port, options.base_port, IMMUTABLE_HINT)
