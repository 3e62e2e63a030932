"""`kvctl up`: start a cluster, creating it if it does not exist."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Literal

from msgspec import Struct
from msgspec.structs import asdict

from kvctl.cli.commands.gateway import explain_secret
from kvctl.cli.commands.lifecycle import report_nodes_on_interrupt
from kvctl.cli.context import Invocation
from kvctl.cli.options import (
    CASSANDRA_OPTIONS,
    NODE_COUNT,
    Level,
    Mode,
    check_mutually_exclusive,
    complete_settings,
    read_config_file,
    split_settings,
)
from kvctl.cli.parameters import Between, Parameter, Seconds
from kvctl.cli.registration import command
from kvctl.cli.render.capacity_limits import describe_capacity_limits
from kvctl.cli.render.faults import active_faults_note
from kvctl.cli.render.prefixes import linearizable_note
from kvctl.cluster.config.quorum_overlap import stale_reads_note
from kvctl.cluster.processes.foreground import run_in_foreground
from kvctl.cluster.processes.orphans import stop_leftover_processes
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import BuiltinOnly, Capability
from kvctl.engine.config_diff import setting_names
from kvctl.engine.reports import UpReport
from kvctl.engine.roles import ClusterControl
from kvctl.engine.up_options import UpOptions
from kvctl.errors import (
    ClusterNotFoundError,
    LockedError,
    NodeStartError,
    RunningElsewhereError,
    WaitTimeoutError,
)
from kvctl.gateway.gateway_types import REDIS
from kvctl.health.quorum_summary import describe_configured_sizes
from kvctl.paths import DEFAULT_CLUSTER, cluster_directory
from kvctl.processes.discovery import GRACE_S
from kvctl.processes.foreground_marker import wait_for_removal
from kvctl.schemas.cluster import UpDocument
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize
from kvctl.text.write_waits import slow_write_notes
from kvctl_node.advice import Advice
from kvctl_node.config.data_centers import QUORUM_NAMES, Quorum
from kvctl_node.config.dc_defaults import overlap_warnings

_COMMON_CASSANDRA_SETTINGS = (
    *("authenticator", "authorizer", "jvm.heap_mb", "jvm.options"),
    *("materialized_views_enabled", "user_defined_functions_enabled"),
)


class ClusterOptions(Struct, frozen=True):
    """The cluster settings that `kvctl up` accepts. Omitted options keep their current values."""

    nodes: Annotated[int | None, "-n", "--nodes", "Number of nodes (default: 5).", NODE_COUNT] = (
        None
    )
    dc: Annotated[
        dict[str, int], "DC=K,...", "Data centers and the number of nodes in each.", NODE_COUNT
    ] = {}
    replicas: Annotated[
        str,
        *("-N", "--replicas", "N"),
        "Replication factor (default: 3). With --dc, you can set one for each data center, "
        "such as a=3,b=2.",
    ] = ""
    r: Annotated[
        Quorum | None,
        *("-r", "-R", "N"),
        "Read quorum: a number of replicas, or `one`, `quorum` (default) or `all`.",
        lambda _: QUORUM_NAMES,
    ] = None
    w: Annotated[
        Quorum | None,
        *("-w", "-W", "N"),
        "Write quorum: a number of replicas, or `one`, `quorum` (default) or `all`.",
        lambda _: QUORUM_NAMES,
    ] = None
    mode: Annotated[
        Mode | None,
        "Quorum mode: `sloppy` (default) counts fallback nodes toward W, and toward R only if they "
        "have the key, while `strict` counts only primary replicas.",
    ] = None
    level: Annotated[
        Level | None,
        "Consistency level across data centers: `local` waits for a majority of the replicas in "
        "the client's data center, `quorum` (default) waits for R or W replicas in any data "
        "center, and `each` makes writes wait for a majority in every data center.",
    ] = None
    capacity: Annotated[
        dict[str, float],
        "NODE=X,...",
        "Relative node capacities: a node with capacity 2 owns twice as much data as a node with "
        "capacity 1.",
    ] = {}
    zone: Annotated[
        dict[str, str],
        "NODE=Z,...",
        "Zone (failure domain) of each node. Replicas are spread across zones.",
    ] = {}
    config: Annotated[
        Path | None,
        "Configuration file in TOML or JSON format, or - for standard input. If it lists no nodes, "
        "-n or --dc determines them.",
    ] = None
    durability: Annotated[
        Literal["os", "fsync"] | None,
        "Write durability. With `fsync` (default), acknowledged writes survive a power failure. "
        "With `os` (default with --ephemeral), they survive only a process crash.",
    ] = None
    base_port: Annotated[
        int | None,
        "P",
        "First port to use. Each node takes three consecutive ports.",
        Between(1, 65535),
    ] = None
    partitions: Annotated[
        int | None, "Number of token ranges in the ring (default: 1024).", Between(8)
    ] = None
    linearizable: Annotated[
        list[str],
        "PREFIX",
        "Prefix of the keys that are linearizable and accept conditional writes, or '' for all "
        "keys. Repeatable, and fixed when the cluster is created.",
    ] = []
    cassandra_version: Annotated[
        str | None,
        "VERSION",
        "Version of a new Cassandra cluster: `4.1`, `5.0` (default), or a release such as 4.1.7.",
        CASSANDRA_OPTIONS,
    ] = None
    settings: Annotated[
        list[str],
        *("--set", "NAME=VALUE"),
        "Cassandra setting: a name from cassandra.yaml, `jvm.heap_mb` or `jvm.options`. "
        "Repeatable.",
        complete_settings(_COMMON_CASSANDRA_SETTINGS),
        CASSANDRA_OPTIONS,
    ] = []
    schema: Annotated[
        Path | None, "CQL file to apply once the Cassandra nodes are up.", CASSANDRA_OPTIONS
    ] = None
    ephemeral: Annotated[bool, "Delete the cluster and its data when it stops."] = False
    ttl_s: Annotated[
        Seconds | None, "--ttl", "Time after which the cluster stops automatically, such as 10m."
    ] = None


_REPLICAS = Parameter("replicas", Annotated[int, "N", "", Between(1)], None)
_DC_REPLICAS = Parameter("replicas", Annotated[dict[str, int], "a=3,b=3", "", Between(1)], None)


def _to_up_options(run: Invocation, options: ClusterOptions) -> UpOptions:
    """Convert command-line options to `UpOptions`.

    Raises `InvalidRequestError` for an invalid value, or `ConfigError` for an invalid file.
    """
    has_dcs = "=" in options.replicas
    file = read_config_file(options.config) if options.config else None
    parsed: dict[str, Any] = {
        "replicas": _REPLICAS.parse([options.replicas])
        if options.replicas and not has_dcs
        else None,
        "config": file.config if file else None,
        "ephemeral": options.ephemeral or None,
        "linearizable": tuple(options.linearizable),
        "settings": split_settings(options.settings),
    }
    return UpOptions(
        **asdict(options) | parsed,
        dc_replicas=_DC_REPLICAS.parse([options.replicas]) if has_dcs else {},
        config_settings=setting_names(file.written()) if file else None,
    )


@command("up", needs=ClusterControl, ignore_broken_pipe=True)
def up(
    run: Invocation,
    *,
    engine_name: Annotated[
        Literal["builtin", "cassandra"] | None,
        "--engine",
        "Storage system that a new cluster runs: `builtin` (default) is kvctl's own store, and "
        "`cassandra` is Apache Cassandra, which needs Java (see `kvctl help cassandra`).",
        CASSANDRA_OPTIONS,
    ] = None,
    requested: ClusterOptions,
    redis: Annotated[
        bool, "Also start the Redis gateway (see `kvctl gateway redis`).", BuiltinOnly("gateways")
    ] = False,
    fg: Annotated[
        bool,
        "Run in the foreground until Ctrl-C, SIGTERM, `down`, `stop --all` or --ttl.",
    ] = False,
    no_wait: Annotated[bool, "Return without waiting for the nodes to be ready."] = False,
) -> None:
    """Start a cluster, creating it if it does not exist.

    This command is idempotent: running nodes are left alone, and options that you omit keep their
    current values. It returns when every node serves requests and can reach every other node.
    Without --timeout, the built-in engine waits for as long as the nodes make progress.
    Injected faults survive a restart, and the command lists any that are still active.

    Examples:
      kvctl up                                 five nodes, N=3 R=2 W=2
      kvctl up -n 3 --mode strict --ttl 10m    three nodes for ten minutes
      kvctl up --zone n1=a,n2=b,n3=c -n 3      replicas in distinct zones
      kvctl up --dc a=3,b=3                    all keys in both data centers
      kvctl up --linearizable lock:            compare-and-set on keys under lock:
      kvctl up --engine cassandra -n 3         three Apache Cassandra nodes
      kvctl up -c shop --config shop.toml      settings from a configuration file
    """
    check_mutually_exclusive(fg=fg, no_wait=no_wait)
    options = replace(_to_up_options(run, requested), foreground=fg)
    is_inferred = run.pin_cluster() not in (None, DEFAULT_CLUSTER) and requested.config is None
    engine = ClusterControl.of(run.engine if engine_name is None else run.open_engine(engine_name))
    if is_inferred:
        _announce_inferred(run, engine.name)
    if redis:
        engine.require(BuiltinOnly("gateways"), ("up", "--redis"))

    def start() -> None:
        with nullcontext() if fg else _report_running_nodes(run):
            report = engine.up(options, wait=not no_wait)
        _show_up(run, report, waited=not no_wait)
        if requested.r or requested.w or requested.config:
            _note_stale_reads(run, report)
        if report.in_force:
            run.out.note(active_faults_note(report.in_force, report.nodes))
        if redis:
            builtin = run.builtin()
            settings = REDIS.starting_settings(builtin.directory)
            with _stop_if_locked_out(engine) if fg else nullcontext():
                builtin.set_gateway(REDIS, settings)
            run.out.note(f"the Redis gateway is ready; connect with `redis-cli -p {settings.port}`")
            explain_secret(run, REDIS)
        if report.ends_in_s is not None:
            left = format_duration(max(round(report.ends_in_s), 1))
            run.out.note(f"the cluster will stop automatically in {left}")
        if fg:
            run.out.note("press Ctrl-C to stop the cluster")

    if fg:
        run_in_foreground(
            up=start,
            wait=lambda: wait_for_removal(cluster_directory(engine.name)),
            is_up=lambda: bool(engine.running_nodes()),
            down=partial(_end_foreground, engine),
        )
    else:
        start()


def _announce_inferred(run: Invocation, name: str) -> None:
    run.out.note(
        Advice(
            "selected the existing cluster {name!r} because it is the only one; run {} to "
            "create a new cluster",
            ("up", "-c", DEFAULT_CLUSTER),
            name=name,
        )
    )


def _end_foreground(engine: ClusterControl) -> None:
    with _stop_if_locked_out(engine):
        engine.down(purge=False, grace_s=GRACE_S)


@contextmanager
def _stop_if_locked_out(engine: Engine) -> Iterator[None]:
    """Stop the nodes if the block times out on a lock, so that they do not outlive `up --fg`."""
    try:
        yield
    except LockedError:
        stop_leftover_processes(cluster_directory(engine.name), grace_s=GRACE_S)
        raise


@contextmanager
def _report_running_nodes(run: Invocation) -> Iterator[None]:
    """Say which nodes are left running if `up` is interrupted or gives up."""
    try:
        with report_nodes_on_interrupt(run):
            yield
    except RunningElsewhereError:
        raise  # `kvctl down` cannot stop those nodes.
    except (NodeStartError, WaitTimeoutError) as error:
        with suppress(ClusterNotFoundError):  # The cluster may not have been created.
            if running := len(run.engine.running_nodes() or ()):
                nodes = pluralize(running, "node is", "nodes are")
                note = Advice(nodes + " still running, and {} stops the cluster", ("down",))
                error.advice = Advice.join(error.advice, note)
        raise


def _note_stale_reads(run: Invocation, report: UpReport) -> None:
    has_warned = any(warning in report.warnings for warning in overlap_warnings(report.config))
    if not has_warned and (note := stale_reads_note(report.config)):
        run.out.note(note)


def _show_up(run: Invocation, report: UpReport, *, waited: bool) -> None:
    config, quorum = report.config, report.config.quorum
    for announcement in report.announcements:
        run.out.note(announcement)
    for warning in report.warnings:
        run.out.warn(warning)
    if run.out.is_json:
        run.out.json_line(UpDocument.from_report(report))
        return
    cluster, nodes = f"cluster {report.cluster!r}", pluralize(len(config.nodes), "node")
    if not report.started:
        run.out.note(f"{cluster} is already running ({nodes})")
        return
    state = f"is up: {nodes} ready" if waited else f"is starting: {nodes} launched"
    run.out.note(
        f"{cluster} {state} in {format_duration(report.seconds)} "
        f"({describe_configured_sizes(config)}, {quorum.mode} quorum)"
    )
    if config.replicas:
        replicas = ", ".join(f"{dc}={count}" for dc, count in config.replicas.items())
        run.out.note(f"replicas per data center: {replicas}; consistency level: {config.level}")
    if config.linearizable:
        run.out.note(linearizable_note(config.linearizable))
    if Capability.BUILTIN in run.engine.capabilities:  # Other engines place replicas differently.
        for limit in describe_capacity_limits(config):
            run.out.note(limit)
        for note in slow_write_notes(config):
            run.out.note(note)
