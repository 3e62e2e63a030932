"""`BuiltinEngine`, the entry point for every operation on a cluster of kvctl's own nodes.

Methods that modify the cluster take its lock, and read-only methods do not. All state is on disk,
so any number of engines and processes can manage the same cluster.

`kvctl get` loads this module, so cluster management code is imported only when it is used.
"""

# ruff: noqa: PLC0415

from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

from kvctl.engine import roles
from kvctl.engine.capabilities import Capability, UnsupportedError
from kvctl.paths import choose_cluster, cluster_directory, open_cluster

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
    from contextlib import AbstractContextManager

    from kvctl.client import Client
    from kvctl.client.async_client import AsyncClient
    from kvctl.cluster.faults.injection import Network
    from kvctl.cluster.membership.manager import Members
    from kvctl.cluster.monitoring.admin_client import AdminClient
    from kvctl.cluster.monitoring.inspector import Inspector
    from kvctl.cluster.monitoring.status import Poll
    from kvctl.cluster.repair import Replicas
    from kvctl.cluster.state.locked_state import LockedState
    from kvctl.engine.base import EngineOptions
    from kvctl.engine.faults import FaultOptions, Healed, Injected
    from kvctl.engine.key_copies import KeyCopies
    from kvctl.engine.link_selectors import LinkSelector
    from kvctl.engine.protocols import NodeLogs, Ring
    from kvctl.engine.reports import ClusterStatus, Rows, UpReport
    from kvctl.engine.up_options import UpOptions
    from kvctl.gateway.gateway_types import GatewayKind
    from kvctl.gateway.http_settings import HttpGatewaySettings
    from kvctl.gateway.settings import GatewaySettings
    from kvctl.paths import ClusterDirectory
    from kvctl.schemas.cluster import DownDocument
    from kvctl.schemas.replication import HintsDocument
    from kvctl.schemas.settings import QuorumChange
    from kvctl.schemas.storage import StorageDocument
    from kvctl_node.config import ClusterConfig, QuorumConfig
    from kvctl_node.protocol.admin_messages import AdminCommand, ComparisonRow
    from kvctl_node.protocol.inspect_messages import RecordsAnswer
    from kvctl_node.protocol.link_fault import LinkFault
    from kvctl_node.protocol.status import MemberBelief


class BuiltinEngine(
    roles.ClusterControl,
    roles.NodeControl,
    roles.MembershipControl,
    roles.HiddenFaults,
    roles.HintControl,
    roles.StorageControl,
    roles.BackgroundWork,
    roles.Settings,
    roles.Copies,
    roles.Logs,
    roles.Events,
    roles.Environment,
):
    """A named cluster of kvctl node processes on this host.

    Methods raise `WrongEngineError` if the cluster belongs to another engine.
    """

    label = "the built-in engine"
    capabilities = frozenset(Capability) - {Capability.KEYSPACES}

    def __init__(self, options: EngineOptions) -> None:
        self.options = options

    @property
    def name(self) -> str:
        return choose_cluster(self.options.cluster, self.options.home)

    @property
    def directory(self) -> ClusterDirectory:
        """The cluster's directory, which may not exist yet."""
        return cluster_directory(self.name, self.options.home)

    @property
    def config(self) -> ClusterConfig:
        return self.open()[1]

    def open(self, *, accept_copy: bool = False) -> tuple[ClusterDirectory, ClusterConfig]:
        """Return the directory and configuration. Raises `ClusterNotFoundError`.

        The engine then stays with that cluster, even if another one becomes the default.
        """
        directory, config = open_cluster(
            self.options.cluster, self.options.home, accept_copy=accept_copy
        )
        self.options = self.options._replace(cluster=directory.name)
        return directory, config

    def _lock(self) -> AbstractContextManager[LockedState]:
        from kvctl.cluster.state.locked_state import lock_cluster

        return lock_cluster(self.open()[0], self.options.caller)

    def _read_state(self) -> LockedState:
        """Load the configuration and run state without the lock, for read-only use."""
        from kvctl.cluster.state.locked_state import LockedState

        return LockedState(*self.open())

    def _ready_timeout_s(self, wait: bool) -> float | None:
        return self.options.timeout_s if wait else None

    # ------------------------------------------------------------------ data

    def connect(
        self,
        *,
        timeout_s: float,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = False,
    ) -> Client:
        from kvctl.client import connect

        cluster, home, remember = self.options.cluster, self.options.home, self.options.remember
        return connect(
            cluster,
            home=home,
            timeout_s=timeout_s,
            dc=dc,
            level=level,
            remember=remember,
            allow_stale=allow_stale,
        )

    def connect_async(
        self,
        *,
        timeout_s: float,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = False,
    ) -> AsyncClient:
        from kvctl.client.async_client import connect_async

        cluster, home, remember = self.options.cluster, self.options.home, self.options.remember
        return connect_async(
            cluster,
            home=home,
            timeout_s=timeout_s,
            dc=dc,
            level=level,
            remember=remember,
            allow_stale=allow_stale,
        )

    # ------------------------------------------------------------------ inspection

    def status(self, *, timeout_s: float) -> ClusterStatus:
        from kvctl.cluster.monitoring.poll import poll_nodes

        return self.status_from(partial(poll_nodes, timeout_s=timeout_s))

    def status_from(self, poll: Poll) -> ClusterStatus:
        """Return the status, with the nodes' replies that `poll` provides."""
        from kvctl.cluster.history.crashes import catch_up
        from kvctl.cluster.lifecycle.sidecars import missing_sidecars
        from kvctl.cluster.monitoring.status import dead_sidecar, run_health_check

        state = self._read_state()
        status = run_health_check(state.directory, state.config, state.run, poll)
        if any(node.pid is None for node in status.nodes):
            catch_up(state.directory)
        missing = missing_sidecars(state) if status.runs else []
        status = status.with_problems(*map(dead_sidecar, missing))
        return status.with_details(self._network().persisted_faults(), tuple(missing))

    def probe_client_path(self, nodes: Collection[str], *, timeout_s: float) -> frozenset[str]:
        from kvctl.cluster.monitoring.client_probe import probe_client_path

        return probe_client_path(self.config, self.directory.keys, nodes, timeout_s=timeout_s)

    def ring(self, *, timeout_s: float) -> Ring:
        """Fetch the ring from a node, or compute it from the configuration if none responds."""
        from kvctl.cluster.monitoring.ownership import fetch_ring
        from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing

        config = self.config
        description = fetch_ring(config, lambda: self.connect(timeout_s=timeout_s))
        if description is None:
            return PartitionedRing.from_config(config)
        return PartitionedRing.from_description(config, description)

    @cached_property
    def _inspector(self) -> Inspector:
        """The inspector, which is kept because it caches what it has read from files."""
        from kvctl.cluster.monitoring.inspector import Inspector

        return Inspector(self.open(accept_copy=True)[0])

    def inspect(self, key: bytes, *, timeout_s: float) -> KeyCopies:
        _, config = self.open(accept_copy=True)
        return self._inspector.copies(config, key, timeout_s)

    def node_records(
        self, node: str, prefix: bytes, *, timeout_s: float
    ) -> Iterator[RecordsAnswer]:
        """Yield the records that one node holds, in pages. See `Inspector.records`."""
        _, config = self.open(accept_copy=True)
        return self._inspector.records(config, config.node(node).name, prefix, timeout_s)

    def gossip(self, *, timeout_s: float | None = None) -> Mapping[str, Mapping[str, MemberBelief]]:
        from kvctl_node.protocol.admin_messages import GOSSIP, NoArguments

        with self.admin_client(timeout_s) as nodes:
            return nodes.query_all(GOSSIP, NoArguments())

    def wait(self, condition: str, *, timeout_s: float) -> float:
        from kvctl.cluster.monitoring.wait import wait_for
        from kvctl.engine.repair_progress import INDICATOR_DELAY_S

        with self.options.caller.progress(INDICATOR_DELAY_S) as show:
            return wait_for(*self.open(), condition, timeout_s=timeout_s, show_progress=show)

    def logs(self, *nodes: str) -> NodeLogs:
        from kvctl.processes.logs import NodeLogTails
        from kvctl_node.config.node_layout import LOG_FILE

        return NodeLogTails(self.open()[0], LOG_FILE, nodes)

    def events(self, *nodes: str) -> NodeLogs:
        from kvctl.processes.logs import EventLogTails

        return EventLogTails(self.open()[0], nodes)

    def events_and_actions(self, *nodes: str) -> NodeLogs:
        from kvctl.cluster.history.crashes import catch_up
        from kvctl.processes.logs import tail_events_and_actions

        directory, _ = self.open()
        catch_up(directory)
        return tail_events_and_actions(directory, nodes)

    def running_pids(self) -> dict[str, int]:
        return {node: process.pid for node, process in self._read_state().processes().items()}

    def running_nodes(self) -> Collection[str]:
        from kvctl.cluster.processes.elsewhere import nodes_elsewhere

        visible = self.running_pids()
        return [*visible, *nodes_elsewhere(self.directory, visible)]

    def stopping_nodes(self) -> Collection[str]:
        from kvctl.processes.supervisor import STOPPED

        state = self._read_state()
        return {node for node in state.processes() if state.run.node(node).wanted == STOPPED}

    def selection(self) -> Mapping[str, str]:
        return self.directory.selection()

    def environment(self) -> Mapping[str, str]:
        from kvctl.cluster.env_vars import cluster_environment

        return cluster_environment(self.open()[0])

    # ------------------------------------------------------------------ cluster and nodes

    def up(self, options: UpOptions, *, wait: bool = True) -> UpReport:
        from kvctl.cluster.lifecycle.up_down import bring_up

        if options.settings:
            raise UnsupportedError(
                "--set applies only to Cassandra clusters",
                hint="write the settings in a TOML file and pass it with `--config FILE`, or add "
                "`--engine cassandra` when you create the cluster",
            )
        for option, value in (
            ("--cassandra-version", options.cassandra_version),
            ("--schema", options.schema),
        ):
            if value:
                raise UnsupportedError(
                    f"{option} applies only to Cassandra clusters",
                    hint="add `--engine cassandra` when you create the cluster",
                )
        timeout_s = self._ready_timeout_s(wait)
        return bring_up(self.directory, options, self.options.caller, timeout_s=timeout_s)

    def down(self, *, purge: bool, grace_s: float) -> DownDocument:
        from kvctl.cluster.lifecycle.up_down import take_down

        return take_down(self.directory, self.options.caller, purge=purge, grace_s=grace_s)

    def reset(self, options: UpOptions, quorum: QuorumConfig | None) -> None:
        from kvctl.cluster.lifecycle.reset import erase_cluster
        from kvctl.engine.up_options import UpOptions

        if quorum is not None and not self.directory.exists():
            self.up(options)
        with self._lock() as state, self.options.caller.lock(state.directory.faults_lock_path):
            erase_cluster(state, quorum)
        self.up(UpOptions())

    def start(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        from kvctl.cluster.lifecycle.nodes import start_nodes

        with self._lock() as state:
            return start_nodes(state, nodes, timeout_s=self._ready_timeout_s(wait))

    def stop(self, *nodes: str, for_s: float | None = None, grace_s: float) -> tuple[str, ...]:
        from kvctl.cluster.lifecycle.nodes import stop_nodes
        from kvctl.cluster.lifecycle.scheduled_actions import apply_temporarily
        from kvctl.processes.foreground_marker import is_attached
        from kvctl.processes.supervisor import START

        with self._lock() as state:
            if for_s is not None:
                state.reject_other_releases(stopping=state.select_nodes(nodes))
            stopped = apply_temporarily(
                state, lambda: stop_nodes(state, nodes, grace_s=grace_s)[0], START, for_s
            )
            ends_foreground = not nodes and for_s is None and is_attached(state.directory)
        if ends_foreground:
            self.down(purge=False, grace_s=grace_s)
        return stopped

    def restart(self, *nodes: str, wait: bool = True, rolling: bool = False) -> tuple[str, ...]:
        from kvctl.cluster.lifecycle.nodes import restart_nodes

        if rolling:
            return self._restart_one_by_one(nodes)
        with self._lock() as state:
            return restart_nodes(state, nodes, timeout_s=self._ready_timeout_s(wait))

    def _restart_one_by_one(self, nodes: Sequence[str]) -> tuple[str, ...]:
        state = self._read_state()
        names = state.select_nodes(nodes)
        state.reject_other_releases()
        for name in names:
            self.wait("converged", timeout_s=self.options.timeout_s)
            self.restart(name)
            self.options.caller.notify(f"{name} is back up")
        self.wait("converged", timeout_s=self.options.timeout_s)
        return names

    def kill(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        from kvctl.cluster.lifecycle.nodes import crash_nodes
        from kvctl.cluster.lifecycle.scheduled_actions import apply_temporarily
        from kvctl.processes.supervisor import START

        with self._lock() as state:
            if for_s is not None:
                state.reject_other_releases(stopping=state.select_nodes(nodes))
            return apply_temporarily(state, lambda: crash_nodes(state, nodes), START, for_s)

    def pause(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        from kvctl.cluster.lifecycle.nodes import pause_nodes
        from kvctl.cluster.lifecycle.scheduled_actions import apply_temporarily
        from kvctl.processes.supervisor import RESUME

        with self._lock() as state:
            return apply_temporarily(state, lambda: pause_nodes(state, nodes), RESUME, for_s)

    def resume(self, *nodes: str) -> tuple[str, ...]:
        from kvctl.cluster.lifecycle.nodes import resume_nodes

        with self._lock() as state:
            resumed = resume_nodes(state, nodes)
        self._network().wait_for_links(resumed)
        return resumed

    def wipe(self, *nodes: str, wait: bool = True, force: bool = False) -> tuple[str, ...]:
        from kvctl.cluster.lifecycle.last_copies import reject_last_copies
        from kvctl.cluster.lifecycle.nodes import wipe_nodes

        with self._lock() as state:
            if not force:
                reject_last_copies(state, state.select_nodes(nodes))
            return wipe_nodes(state, nodes, timeout_s=self._ready_timeout_s(wait))

    def has_last_copies(self, *nodes: str) -> bool:
        from kvctl.cluster.lifecycle.last_copies import has_last_copies

        state = self._read_state()
        return has_last_copies(state, state.select_nodes(nodes))

    def members(self) -> Members:
        from kvctl.cluster.membership.manager import Members

        return Members(self.open()[0], self.options.caller)

    # ------------------------------------------------------------------ network faults

    def _network(self) -> Network:
        from kvctl.cluster.faults.injection import Network

        return Network(self.open()[0], self.options.caller)

    def inject_fault(self, links: LinkSelector, options: FaultOptions) -> Injected:
        return self._network().inject(links, options)

    def faults(self) -> tuple[LinkFault, ...]:
        return self._network().faults()

    def reveal_faults(self) -> None:
        self._network().reveal()

    def heal(self, fault_id: str = "") -> Healed:
        return self._network().heal(fault_id)

    def finish_healing(self, *, timeout_s: float) -> None:
        self._network().finish_healing(timeout_s=timeout_s)

    # ------------------------------------------------------------------ replication

    def _replicas(self) -> Replicas:
        from kvctl.cluster.repair import Replicas

        return Replicas(self, self.open()[0])

    def hints(self, *, timeout_s: float | None = None) -> HintsDocument:
        return self._replicas().hints(timeout_s=timeout_s)

    def hold_hints(self, held: bool) -> HintsDocument:
        return self._replicas().hold_hints(held)

    def deliver_hints(self, *nodes: str, timeout_s: float) -> HintsDocument:
        return self._replicas().push_hints(*nodes, timeout_s=timeout_s)

    def flush(self, *nodes: str, timeout_s: float) -> StorageDocument:
        from kvctl_node.protocol.admin_messages import FLUSH

        return self._run_storage_command(FLUSH, nodes, timeout_s)

    def compact(self, *nodes: str, timeout_s: float) -> StorageDocument:
        from kvctl_node.protocol.admin_messages import COMPACT

        return self._run_storage_command(COMPACT, nodes, timeout_s)

    def salvage(self, *nodes: str, timeout_s: float) -> StorageDocument:
        """Set aside the unreadable records of the nodes, even if no other replica has them."""
        from kvctl.cluster.lifecycle.salvage import failed_on_corruption, salvage_nodes
        from kvctl_node.protocol.admin_messages import SALVAGE

        if failed_on_corruption(self._read_state(), nodes):
            with self._lock() as state:
                if failed_on_corruption(state, nodes):
                    return salvage_nodes(state, nodes, timeout_s=timeout_s)
        return self._run_storage_command(SALVAGE, nodes, timeout_s)

    def _run_storage_command(
        self, command: AdminCommand[Any, Any], nodes: Sequence[str], timeout_s: float
    ) -> StorageDocument:
        from kvctl.cluster.flush_compact import run_storage_command
        from kvctl.engine.node_selectors import select_nodes

        names = select_nodes(self.config, nodes)
        with self.admin_client() as admin:
            return run_storage_command(admin, command, names, timeout_s=timeout_s)

    def compare(
        self, one: str, other: str, partition: int | None, *, timeout_s: float
    ) -> ComparisonRow | None:
        return self._replicas().compare(one, other, partition, timeout_s=timeout_s)

    def repair(
        self, *nodes: str, dc: str, timeout_s: float | None, on_progress: Callable[[Rows], None]
    ) -> tuple[ComparisonRow, ...]:
        return self._replicas().repair(*nodes, dc=dc, timeout_s=timeout_s, on_progress=on_progress)

    def begin_comparison(self, one: str, other: str) -> None:
        self._replicas().begin_comparison(one, other)

    def begin_repair(self, *nodes: str) -> None:
        self._replicas().begin_repair(*nodes)

    # ------------------------------------------------------------------ settings

    def settings(self, *names: str) -> Mapping[str, object]:
        from kvctl.engine.config_diff import setting_values

        values = setting_values(self.config)
        return {name: values[name] for name in names or values}

    def change_settings(self, wanted: Mapping[str, Any]) -> QuorumChange:
        from kvctl.cluster.config.apply import change_settings

        with self._lock() as state:
            state.reject_other_releases()
            return change_settings(state, wanted)

    # ------------------------------------------------------------------ built-in engine only

    def reject_other_releases(self) -> None:
        """Raise `ClusterUnreachableError` if a node runs another kvctl release."""
        self._read_state().reject_other_releases()

    def admin_client(self, timeout_s: float | None = None) -> AdminClient:
        """Return a context manager that sends admin commands directly to the nodes."""
        from kvctl.cluster.monitoring.admin_client import RESPONSE_TIMEOUT_S, AdminClient

        return AdminClient(*self.open(), timeout_s=timeout_s or RESPONSE_TIMEOUT_S)

    def set_gateway[SettingsT: (GatewaySettings, HttpGatewaySettings)](
        self, kind: GatewayKind[SettingsT], settings: SettingsT | None
    ) -> None:
        """Start or reconfigure a gateway, or stop it if `settings` is None."""
        from kvctl.cluster.lifecycle.sidecars import set_gateway

        with self._lock() as state:
            set_gateway(state, settings, kind)
