"""The engine for a named cluster of Cassandra nodes that kvctl runs on this host."""

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

import msgspec

from kvctl.engine import roles
from kvctl.engine.base import EngineOptions
from kvctl.engine.capabilities import Capability
from kvctl.engine.faults import FaultOptions, Healed, Injected
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.node_selectors import select_nodes
from kvctl.engine.node_survey import Survey
from kvctl.engine.protocols import Membership, NodeLogs
from kvctl.engine.reports import UP, ClusterStatus, Rows, UpReport
from kvctl.engine.up_options import UpOptions
from kvctl.engine.wait_syntax import validate_condition
from kvctl.errors import ClusterNotFoundError, ClusterUnreachableError, UndecidedError
from kvctl.extensions.cassandra.engine import CassandraEngine
from kvctl.extensions.cassandra.hint_files import HintsDirectory
from kvctl.extensions.cassandra.local import nodes as lifecycle
from kvctl.extensions.cassandra.local.cluster_directory import (
    DEFAULT_DC,
    HOST,
    CassandraDirectory,
    LocalCluster,
    lock_cluster,
)
from kvctl.extensions.cassandra.local.configure import change_settings, read_settings
from kvctl.extensions.cassandra.local.cql_file import read_statements
from kvctl.extensions.cassandra.local.flush_compact import run_storage_command
from kvctl.extensions.cassandra.local.keyspace import (
    KEYSPACE,
    cluster_url,
    cql_session,
    ensure_keyspace,
    own_login,
    serving_nodes,
    serving_url,
    truncate_tables,
)
from kvctl.extensions.cassandra.local.membership import CassandraMembers
from kvctl.extensions.cassandra.local.network import ProxiedNetwork, check_effect
from kvctl.extensions.cassandra.local.node_config import requires_password
from kvctl.extensions.cassandra.local.node_log import mark_killed
from kvctl.extensions.cassandra.local.nodetool import nodetool_command
from kvctl.extensions.cassandra.local.processes import node_processes, nodes_elsewhere
from kvctl.extensions.cassandra.local.readiness import wait_for_any_node, wait_until_serving
from kvctl.extensions.cassandra.local.repair import compare_nodes, repair_nodes, wait_until_equal
from kvctl.extensions.cassandra.local.schema_file import restore_schema
from kvctl.extensions.cassandra.local.status import local_status
from kvctl.extensions.cassandra.local.up_down import bring_up, take_down
from kvctl.extensions.targets.registry import require_cassandra_driver
from kvctl.extensions.targets.target import RequestOptions, Target
from kvctl.paths import choose_cluster, cluster_directory
from kvctl.processes.discovery import GRACE_S
from kvctl.processes.foreground_marker import is_attached
from kvctl.processes.logs import NodeLogTails
from kvctl.processes.supervisor import RESUME, START, kill_nodes, set_paused, undo_later
from kvctl.schemas.cluster import DownDocument
from kvctl.schemas.settings import QuorumChange
from kvctl.schemas.storage import StorageDocument
from kvctl.text.store_url import StoreUrl
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.config.node_layout import LOG_FILE
from kvctl_node.protocol.admin_messages import ComparisonRow
from kvctl_node.protocol.link_fault import Link, LinkFault

if TYPE_CHECKING:
    from kvctl.bench.worker import WorkerConfig
    from kvctl.extensions.cassandra.client import CassandraClient

_HEALTH_TIMEOUT_S = 5.0


class LocalCassandraEngine(
    CassandraEngine,
    roles.ClusterControl,
    roles.NodeControl,
    roles.MembershipControl,
    roles.NetworkFaults,
    roles.StorageControl,
    roles.Repair,
    roles.Settings,
    roles.Logs,
    roles.Environment,
    roles.Nodetool,
):
    """A named cluster of Cassandra nodes on this host."""

    capabilities = CassandraEngine.capabilities | {
        Capability.ROLLING_RESTART,
        Capability.TIMED_ACTIONS,
        Capability.LINK_DELAY,
        Capability.BENCH,
    }

    def __init__(self, options: EngineOptions) -> None:
        super().__init__(options)
        self._caller = options.caller
        self._names: dict[int, str] = {}
        """Node names by CQL port."""

    @property
    def name(self) -> str:
        return choose_cluster(self._options.cluster, self._options.home)

    @property
    def directory(self) -> CassandraDirectory:
        """The cluster's directory, which may not exist yet."""
        return CassandraDirectory(cluster_directory(self.name, self._options.home).path)

    @property
    def config(self) -> ClusterConfig:
        return self.directory.load()

    @property
    def url(self) -> StoreUrl:
        return serving_url(self._load())

    def node_name(self, address: str, port: int) -> str | None:
        if port not in self._names:
            self._names |= {spec.client_port: spec.name for spec in self.config.nodes}
        return self._names.get(port)

    def connect(
        self,
        *,
        timeout_s: float,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = False,
    ) -> CassandraClient:
        options = self._with_defaults(RequestOptions(dc=dc, level=level))
        return super().connect(
            timeout_s=timeout_s, dc=options.dc, level=options.level, allow_stale=allow_stale
        )

    def bench_config(self, config: WorkerConfig) -> WorkerConfig:
        """Return `config` with the URL and defaults with which an application would connect."""
        require_cassandra_driver()
        options = self._with_defaults(RequestOptions(config.r, config.w, config.level, config.dc))
        url = self.url._replace(direct_host="")
        return msgspec.structs.replace(config, url=url, dc=options.dc, level=options.level)

    def _with_defaults(self, options: RequestOptions) -> RequestOptions:
        """Fill in the cluster's default data center and consistency level."""
        cluster = self._load()
        config, dc, level = cluster.config, options.dc, options.level
        if dc is None and config.replicas:  # otherwise the driver picks a random data center
            dc = config.node(serving_nodes(cluster)[0]).dc
        has_consistency = (level, options.r, options.w) != (None, None, None)
        if not has_consistency and config.replicas and config.level != "quorum":
            level = config.level
        return options._replace(dc=dc, level=level)

    def _pinned(self) -> LocalCassandraEngine:
        directory = self._load().directory
        return type(self)(self._options._replace(cluster=directory.name, home=directory.home))

    def check_target(self, options: RequestOptions) -> Target:
        """Return a target for `kvctl check`.

        Raise `UndecidedError` if a node is not up, because the run could never converge.
        """
        require_cassandra_driver()
        from kvctl.extensions.cassandra.local.check_target import LocalCassandraTarget  # noqa: PLC0415 - needs the driver

        for node in self.status(timeout_s=_HEALTH_TIMEOUT_S).nodes:
            if node.state != UP:
                raise UndecidedError(
                    f"{node.id} is {node.state}, so nothing was checked",
                    hint=Advice(
                        "run {}, and start or resume the nodes that are not up", ("status",)
                    ),
                )
        return LocalCassandraTarget(self, self.url, options)

    def hints_directory(self) -> HintsDirectory:
        directory = self.directory
        return lambda node: directory.node(node) / "hints"

    def cut_links(self) -> Collection[Link]:
        return {link for fault in self.faults() if fault.cuts for link in fault.links}

    def _load(self) -> LocalCluster:
        return LocalCluster(self.directory, self._caller)

    def _lock(self) -> AbstractContextManager[LocalCluster]:
        return lock_cluster(self.directory, self._caller)

    # ------------------------------------------------------------------ inspection

    def status(self, *, timeout_s: float) -> ClusterStatus:
        cluster = self._load()
        try:
            over_cql = super().status(timeout_s=timeout_s)
        except ClusterUnreachableError:
            over_cql = None  # each node's row gives the reason
        return local_status(cluster, over_cql, self._keyspace)

    def survey(self) -> Survey:
        cluster = self._load()
        try:
            survey = super().survey()
        except ClusterUnreachableError:
            return Survey(time.monotonic(), local_status(cluster, None, self._keyspace))
        return survey._replace(status=local_status(cluster, survey.status, self._keyspace))

    def wait(self, condition: str, *, timeout_s: float) -> float:
        """Wait for a condition, even if no node accepts clients yet."""
        started_s = time.monotonic()
        validate_condition(condition, self.config.names)

        def left_s() -> float:
            return max(round(started_s + timeout_s - time.monotonic(), 1), 0.1)

        wait_for_any_node(self._load(), timeout_s)
        if condition.strip() == "converged":
            for step in ("ready", "hints=0"):
                super().wait(step, timeout_s=left_s())
            wait_until_equal(self._load(), left_s)
        else:
            super().wait(condition, timeout_s=left_s())
        if condition.strip() == "ready":  # CQL lists only the nodes that have joined the ring
            wait_until_serving(self._load(), left_s())
        return time.monotonic() - started_s

    def logs(self, *nodes: str) -> NodeLogs:
        return NodeLogTails(self.directory, LOG_FILE, nodes)

    def running_nodes(self) -> Collection[str]:
        running = {*node_processes(self.directory), *nodes_elsewhere(self.directory)}
        return [name for name in self.config.names if name in running]

    def environment(self) -> Mapping[str, str]:
        cluster = self._load()
        specs = cluster.config.nodes
        login = dict(
            zip(("CASSANDRA_USERNAME", "CASSANDRA_PASSWORD"), own_login(cluster), strict=True)
        )
        return {
            **(login if any(requires_password(cluster, spec.name) for spec in specs) else {}),
            **cluster.directory.selection(),
            "CASSANDRA_CONTACT_POINTS": ",".join(f"{HOST}:{spec.client_port}" for spec in specs),
            "CASSANDRA_DC": specs[0].dc or DEFAULT_DC,
            "CASSANDRA_KEYSPACE": KEYSPACE,
            "CASSANDRA_URL": cluster_url(cluster),
            "CQLSH_HOST": HOST,
            "CQLSH_PORT": str(specs[0].client_port),
        }

    def nodetool_command(self, node: str, arguments: Sequence[str]) -> Sequence[str]:
        return nodetool_command(self._load(), node, *arguments)

    # ------------------------------------------------------------------ cluster and nodes

    def up(self, options: UpOptions, *, wait: bool = True) -> UpReport:
        timeout_s = self._options.timeout_s
        report = bring_up(self.directory, options, self._caller, timeout_s=timeout_s, wait=wait)
        self.members().resume()
        return report

    def down(self, *, purge: bool, grace_s: float) -> DownDocument:
        return take_down(self.directory, self._caller, purge=purge, grace_s=grace_s)

    def reset(self, options: UpOptions, quorum: QuorumConfig | None) -> None:
        """Reset the cluster. With `options.schema`, also undo any changes to the schema."""
        statements = None if options.schema is None else read_statements(options.schema)
        with suppress(ClusterNotFoundError):
            ProxiedNetwork(self._load()).reset()
        if statements is not None:
            self.up(replace(options, schema=None))
            with self._lock() as cluster:
                restore_schema(cluster, statements)
            return
        with suppress(ClusterNotFoundError):
            self.heal()
        self.up(options)
        cluster = self._load()
        with cql_session(cluster) as session:
            truncate_tables(session)
            ensure_keyspace(cluster, session)

    def settings(self, *names: str) -> Mapping[str, object]:
        return read_settings(self._load(), *names)

    def change_settings(self, wanted: Mapping[str, object]) -> QuorumChange:
        with self._lock() as cluster:
            return change_settings(cluster, wanted)

    def start(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        with self._lock() as cluster:
            return self._start(cluster, select_nodes(cluster.config, nodes), wait=wait)

    def _start(self, cluster: LocalCluster, names: Sequence[str], *, wait: bool) -> tuple[str, ...]:
        return lifecycle.start_nodes(cluster, names, timeout_s=self._options.timeout_s, wait=wait)

    def stop(self, *nodes: str, for_s: float | None = None, grace_s: float) -> tuple[str, ...]:
        with self._lock() as cluster:
            stopped, _ = lifecycle.stop_nodes(cluster, select_nodes(cluster.config, nodes), grace_s)
            undo_later(cluster, stopped, START, for_s)
        stops_cluster = not nodes and for_s is None
        if stops_cluster and is_attached(cluster.directory):
            self.down(purge=False, grace_s=grace_s)  # This ends the waiting `kvctl up --fg`.
        return stopped

    def restart(self, *nodes: str, wait: bool = True, rolling: bool = False) -> tuple[str, ...]:
        with self._lock() as cluster:
            names = select_nodes(cluster.config, nodes)
            for batch in [(name,) for name in names] if rolling else [names]:
                lifecycle.stop_nodes(cluster, batch, GRACE_S)
                self._start(cluster, batch, wait=wait or rolling)
                if rolling:
                    self._caller.notify(f"{batch[0]} is back up")
            return names

    def kill(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        with self._lock() as cluster:
            killed = kill_nodes(cluster, nodes)
            for name in killed:
                mark_killed(cluster.directory.log_path(name))
            return undo_later(cluster, killed, START, for_s)

    def pause(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        with self._lock() as cluster:
            return undo_later(cluster, set_paused(cluster, nodes, paused=True), RESUME, for_s)

    def resume(self, *nodes: str) -> tuple[str, ...]:
        with self._lock() as cluster:
            resumed = set_paused(cluster, nodes, paused=False)
        ProxiedNetwork(cluster).wait_for_links(resumed)
        return resumed

    def wipe(self, *nodes: str, wait: bool = True, force: bool = False) -> tuple[str, ...]:
        with self._lock() as cluster:
            names = select_nodes(cluster.config, nodes)
            return lifecycle.wipe_nodes(
                cluster, names, timeout_s=self._options.timeout_s, force=force
            )

    def members(self) -> Membership:
        self.directory.load()
        return CassandraMembers(self.directory, self._caller)

    # ------------------------------------------------------------------ network faults

    def check_fault(self, links: Sequence[Link], options: FaultOptions) -> None:
        check_effect(links, options)

    def inject_fault(self, links: LinkSelector, options: FaultOptions) -> Injected:
        return ProxiedNetwork(self._load()).inject(links, options)

    def faults(self) -> tuple[LinkFault, ...]:
        return ProxiedNetwork(self._load()).faults()

    def heal(self, fault_id: str = "") -> Healed:
        return ProxiedNetwork(self._load()).heal(fault_id)

    # ------------------------------------------------------------------ replication

    def flush(self, *nodes: str, timeout_s: float) -> StorageDocument:
        names = select_nodes(self.config, nodes)
        return run_storage_command(self._load(), "flush", names, timeout_s=timeout_s)

    def compact(self, *nodes: str, timeout_s: float) -> StorageDocument:
        names = select_nodes(self.config, nodes)
        return run_storage_command(self._load(), "compact", names, timeout_s=timeout_s)

    def compare(
        self, one: str, other: str, partition: int | None, *, timeout_s: float
    ) -> ComparisonRow | None:
        if partition is not None:
            raise self.unsupported("comparing a single token range", "--partition")
        return compare_nodes(self._load(), one, other, timeout_s=timeout_s)

    def repair(
        self, *nodes: str, dc: str, timeout_s: float | None, on_progress: Callable[[Rows], None]
    ) -> tuple[ComparisonRow, ...]:
        cluster = self._load()
        return repair_nodes(cluster, nodes, dc=dc, timeout_s=timeout_s, on_progress=on_progress)
