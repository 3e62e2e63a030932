"""`kvctl up` and `kvctl down` for a local Cassandra cluster."""

import os
import time
import uuid
from dataclasses import replace
from typing import NamedTuple

import msgspec

from kvctl.engine.caller import Caller
from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.config_diff import IMMUTABLE_HINT
from kvctl.engine.reports import UpReport
from kvctl.engine.up_config import check_contradictions, new_config
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ContradictionError, HomeError, NewerFormatError, NodeStartError
from kvctl.extensions.cassandra.local import nodes
from kvctl.extensions.cassandra.local.access import warn_if_exposed
from kvctl.extensions.cassandra.local.cluster_directory import (
    ENGINE,
    CassandraDirectory,
    JoinMode,
    LocalCluster,
    LocalState,
    NodeState,
    write_document,
)
from kvctl.extensions.cassandra.local.configure import apply_up_settings
from kvctl.extensions.cassandra.local.cql_file import read_statements
from kvctl.extensions.cassandra.local.install import (
    DEFAULT_VERSION,
    check_version,
    default_version,
    release_of,
    series_of,
)
from kvctl.extensions.cassandra.local.jvm import Jvm
from kvctl.extensions.cassandra.local.network import ProxiedNetwork
from kvctl.extensions.cassandra.local.processes import (
    MEMBERSHIP,
    find_processes,
    node_processes,
    reject_elsewhere,
    with_role,
)
from kvctl.extensions.cassandra.local.requirements import check_driver, check_memory
from kvctl.extensions.cassandra.local.schema_file import apply_file
from kvctl.extensions.cassandra.local.settings import merge_settings
from kvctl.extensions.cassandra.local.settings_check import check_settings
from kvctl.extensions.cassandra.local.tokens import initial_tokens
from kvctl.paths import make_private_directory, write_private_file
from kvctl.processes.discovery import kill_processes
from kvctl.processes.foreground_marker import create_marker, remove_marker
from kvctl.processes.ports import check_ports, find_ports, is_free
from kvctl.processes.supervisor import DOWN, schedule_action, set_paused
from kvctl.schemas.cluster import DownDocument
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ConfigError

DEFAULT_NODES = 3
_LISTEN_HOSTS = ("::1", "127.0.0.2")
"""Loopback addresses that need no alias: the first on any host with IPv6, the second on Linux."""


class _Server(NamedTuple):
    """The fields of `LocalState` that say what the nodes run."""

    version: str
    java: str
    settings: dict[str, str]


_DEFAULT_SERVER = _Server(DEFAULT_VERSION, "", {})


def bring_up(
    directory: CassandraDirectory,
    options: UpOptions,
    caller: Caller,
    *,
    timeout_s: float,
    wait: bool = True,
) -> UpReport:
    """Create the cluster if necessary, and start or resume its nodes. This is idempotent."""
    _reject_unsupported(options)
    check_driver()
    if options.cassandra_version is not None:
        check_version(options.cassandra_version)
    statements = read_statements(options.schema) if options.schema else None
    announcements: tuple[str, ...] = ()
    new = None
    if not directory.exists():  # run every check before anything is written
        config, announcements = _new_config(directory.name, options)
        new = config, _check_server(len(config.nodes), options, caller)
        directory.reject_foreign()
        for path in (directory.home, directory.path.parent, directory.path):
            make_private_directory(path)
    started_s = time.monotonic()
    with caller.lock(directory.lock_path):
        reject_elsewhere(directory)
        is_new = new is not None and not directory.exists()
        if new is not None and is_new:
            _create(directory, new[0], ephemeral=bool(options.ephemeral), server=new[1])
        cluster = LocalCluster(directory, caller)
        check_contradictions(cluster.config, options, ephemeral=cluster.state.ephemeral)
        _check_same_version(cluster, options.cassandra_version)
        apply_up_settings(cluster, options.settings)
        if options.foreground:
            create_marker(directory)
        started = _start_members(cluster, timeout_s, wait=wait or statements is not None)
        warn_if_exposed(cluster, node_processes(directory))
        if options.ttl_s is not None:
            cluster.state.expiry = schedule_action(cluster, DOWN, options.ttl_s)
            cluster.save()
        if statements is not None:
            apply_file(cluster, statements)
    faults, expiry = ProxiedNetwork(cluster).faults(), cluster.state.expiry
    return UpReport(
        cluster=directory.name,
        created=is_new,
        started=started,
        announcements=announcements,
        faults=tuple(fault.id for fault in faults),
        in_force=faults,
        nodes=cluster.config.names,
        quorum=cluster.config.quorum,
        config=cluster.config,
        seconds=round(time.monotonic() - started_s, 3),
        ends_in_s=None if expiry is None else expiry.due_ms / 1000 - time.time(),
    )


def _check_server(count: int, options: UpOptions, caller: Caller) -> _Server:
    """Return what a new cluster's nodes run, after checking that this host can run them."""
    settings = merge_settings({}, options.settings)
    check_memory(count, settings)
    version = options.cassandra_version or default_version()
    jvm = Jvm.locate(caller.notify, version)
    if settings:
        check_settings(jvm, settings)
    return _Server(version, jvm.java, settings)


def _check_same_version(cluster: LocalCluster, requested: str | None) -> None:
    version = cluster.state.version
    if requested not in (None, version, series_of(version), release_of(version)):
        raise ContradictionError(
            f"cluster {cluster.config.name!r} runs Cassandra {version}, not {requested}",
            hint=Advice.join(
                "omit --cassandra-version to keep the current version",
                IMMUTABLE_HINT,
                separator=", or ",
            ),
        )


def _start_members(cluster: LocalCluster, timeout_s: float, *, wait: bool) -> tuple[str, ...]:
    """Start or resume all nodes except those that a membership change is responsible for."""
    state = cluster.state
    lost = state.change.leaving if state.change and state.change.lost else []
    names = [
        name
        for name in cluster.config.names
        if state.nodes[name].join is not JoinMode.BOOTSTRAP and name not in lost
    ]
    resumed = set_paused(cluster, (), paused=False)
    if missing := set(names) - node_processes(cluster.directory).keys():
        cluster.caller.notify(f"starting {pluralize(len(missing), 'Cassandra node')}")
    started = nodes.start_nodes(cluster, names, timeout_s=timeout_s, wait=wait)
    return tuple(name for name in names if name in started or name in resumed)


def _reject_unsupported(options: UpOptions) -> None:
    given = {
        "--mode sloppy": options.mode == "sloppy",
        "--durability os": options.durability == "os",
        "--linearizable": bool(options.linearizable),
        "--partitions": options.partitions is not None,
        "--capacity": bool(options.capacity),
        "--config": options.config is not None,
    }
    for option, is_given in given.items():
        if is_given:
            raise UnsupportedError(
                f"the Cassandra engine does not support {option}",
                hint="use `--set NAME=VALUE` for the settings of cassandra.yaml"
                if option == "--config"
                else "see `kvctl help cassandra`",
            )
    if not {options.r, options.w} <= {None, "quorum"}:
        raise UnsupportedError(
            "the Cassandra engine does not support default quorums other than `quorum`",
            hint=Advice("pass -r or -w to each command, as in {}", ("get", "KEY", "-r", "one")),
        )


def _new_config(name: str, options: UpOptions) -> tuple[ClusterConfig, tuple[str, ...]]:
    count = DEFAULT_NODES if options.nodes is None and not options.dc else options.nodes
    options = replace(
        options,
        nodes=count,
        mode=options.mode or "strict",
        durability=options.durability or "fsync",
    )
    config, announcements = new_config(name, options)
    if options.base_port is not None:
        check_ports(config.nodes)
    return config, announcements


def _create(
    directory: CassandraDirectory,
    config: ClusterConfig,
    *,
    ephemeral: bool,
    server: _Server = _DEFAULT_SERVER,
) -> None:
    """Write a new cluster's files.

    `cluster.json` is written last, because the cluster counts as existing once that file exists.
    """
    if any(directory.path.glob("nodes/*/*")):
        raise HomeError(
            f"{directory.path} contains node data, but cluster.json is missing",
            hint=Advice("restore cluster.json, or run {} to delete the data", ("down", "--purge")),
        )
    # Processes of a deleted cluster with this name would be mistaken for the new cluster's.
    kill_processes([found.identity for found in find_processes(directory)])
    state = LocalState(
        listen_host=_listen_host(),
        nodes={name: NodeState(tokens=own) for name, own in initial_tokens(config.nodes).items()},
        ephemeral=ephemeral,
        **server._asdict(),
    )
    config = msgspec.structs.replace(
        config, cluster_id=uuid.uuid4().hex, nodes=find_ports(directory, config.nodes)
    )
    write_private_file(directory.engine_path, f"{ENGINE}\n".encode())
    directory.write_format()
    write_document(directory.state_path, state)
    directory.save(config)


def _listen_host() -> str:
    for host in _LISTEN_HOSTS:
        try:
            if is_free(host, 0):
                return host
        except OSError:
            continue  # the kernel has no IPv6 support
    raise NodeStartError(
        f"the nodes need a second loopback address, but neither {' nor '.join(_LISTEN_HOSTS)} "
        "is available",
        hint="enable IPv6 on the loopback interface",
    )


def take_down(
    directory: CassandraDirectory, caller: Caller, *, purge: bool, grace_s: float
) -> DownDocument:
    """Stop all of the cluster's processes, even if its files are corrupt."""
    stopped: tuple[str, ...] = ()
    killed: tuple[str, ...] = ()
    directory.check_format()
    kill_processes(with_role(directory, MEMBERSHIP))  # it may hold the lock; `up` restarts it
    with caller.lock(directory.lock_path):
        reject_elsewhere(directory)
        cluster = _load_if_usable(directory, caller)
        purge = purge or (cluster is not None and cluster.state.ephemeral)
        if cluster is not None and not purge:
            cluster.state.expiry = None
            stopped, killed = nodes.stop_nodes(cluster, cluster.config.names, grace_s)
        # This process is one of the cluster's if it is the timer of `--ttl`.
        rest = [found for found in find_processes(directory) if found.identity.pid != os.getpid()]
        kill_processes([found.identity for found in rest])
        remove_marker(directory)
        if purge:
            directory.remove()
    others = sorted(found.role for found in rest if found.is_node)
    return DownDocument(directory.name, [*stopped, *others], list(killed), purge)


def _load_if_usable(directory: CassandraDirectory, caller: Caller) -> LocalCluster | None:
    try:
        return LocalCluster(directory, caller) if directory.exists() else None
    except NewerFormatError:
        raise
    except ConfigError, HomeError:
        return None
