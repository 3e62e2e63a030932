"""The public `Cluster` class, a facade over the `Engine` of a local cluster.

`Cluster` checks and converts its arguments, owns the temporary home and the clients, and leaves all
other work to the engine. It opens the engine for each call, so it holds no connection.
"""

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from kvctl.client import KeyValueClient
from kvctl.client.arguments import as_bytes, check_key
from kvctl.cluster.argument_types import check_argument_types, check_client_options
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.faults.affected_nodes import AffectedNodes
from kvctl.cluster.faults.injection import Network
from kvctl.cluster.faults.link_options import parse_link_options
from kvctl.cluster.lifecycle import sidecars
from kvctl.cluster.lifecycle.up_down import run_scheduled_action
from kvctl.cluster.membership.manager import Members
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.cluster_check import assess_cluster
from kvctl.cluster.processes.temporary_home import TemporaryHome
from kvctl.cluster.repair import Replicas
from kvctl.cluster.state.autoscale import AutoscaleDocument
from kvctl.engine import roles
from kvctl.engine.base import Engine, EngineOptions, Need
from kvctl.engine.caller import Caller
from kvctl.engine.capabilities import Capability
from kvctl.engine.change_request import (
    MembershipChange,
    bootstrap_request,
    decommission_request,
    replacement_request,
)
from kvctl.engine.execute_change import execute_change
from kvctl.engine.faults import FaultOptions, Healed, Injected, disk_effect
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.node_selectors import select_nodes
from kvctl.engine.registry import open_engine
from kvctl.engine.reports import ClusterStatus, UpReport
from kvctl.engine.restore_health import recover
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ClusterNotFoundError
from kvctl.gateway.gateway_types import HTTP, REDIS
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import GatewaySettings
from kvctl.health.checks import CLIENT_PROBE_TIMEOUT_S
from kvctl.paths import ClusterDirectory, cluster_directories, cluster_directory, home_directory
from kvctl.paths.fixture_guard import reject_guarded
from kvctl.paths.selection import guarded_location
from kvctl.processes.discovery import GRACE_S
from kvctl.schemas.cluster import DownDocument, GatewayDocument, PlaceDocument
from kvctl.schemas.copies import InspectDocument
from kvctl.schemas.data import BackupDocument
from kvctl.schemas.settings import QuorumChange
from kvctl.schemas.storage import StorageDocument
from kvctl.text.durations import parse_milliseconds, parse_offset
from kvctl.transfer import backup as backups
from kvctl.transfer.restore import Restorer
from kvctl.transfer.writes.backpressure import Backpressure
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.protocol.admin_messages import ComparisonRow
from kvctl_node.protocol.link_fault import LinkFault

if TYPE_CHECKING:
    from kvctl.client.async_client import AsyncClient
    from kvctl.extensions.check.verdict import Verdict

RECENT_REQUESTS_MAX = 40
"""The number of recent requests that a client keeps for failure reports."""
_RECENT_CLIENTS = 40
"""The number of recent clients that a cluster keeps for failure reports, even once they close."""
_REQUEST_TIMEOUT_S = 5.0
_CLIENT_DEFAULTS: dict[str, Any] = {"timeout_s": _REQUEST_TIMEOUT_S, "allow_stale": None}


@check_argument_types(except_in=["set_quorum"])
class Cluster:
    """A local cluster of node processes, either temporary or persistent.

    Without a name, the cluster is temporary: a `with` block starts it, and deletes it on exit.
    `Cluster(name="shop")` refers to a persistent cluster, such as one that `kvctl up` started. A
    `with` block is then optional; it starts the cluster if necessary, and leaves it running.

    Pass nodes as separate arguments, as one string such as `"n1,n2"`, or as `"@b"` for every node
    in data center b. `start`, `stop`, `restart`, `kill`, `pause`, `resume` and `wipe` return the
    names of the nodes that they affected, and raise `ConfigError` for an unknown node.

    A fault that is used as a context manager is undone on exit (see `AffectedNodes` and
    `Injected`).

    An argument of the wrong type raises `InvalidRequestError` before the method has any effect.
    Methods that need an existing cluster raise `ClusterNotFoundError` if there is none, and those
    that modify it raise `LockedError` if they time out waiting for its lock.
    """

    def __init__(
        self,
        nodes: int | None = None,
        *,
        name: str = "",
        home: Path | None = None,
        engine: str | None = None,
        replicas: int | None = None,
        r: Quorum | None = None,
        w: Quorum | None = None,
        mode: str | None = None,
        dc: Mapping[str, int] | None = None,
        level: str | None = None,
        durability: str | None = None,
        linearizable: Sequence[str] = (),
        capacity: Mapping[str, float] | None = None,
        zone: Mapping[str, str] | None = None,
        config: ClusterConfig | None = None,
        cassandra_version: str | None = None,
        settings: Mapping[str, Any] | None = None,
        schema: Path | None = None,
        timeout_s: float = 30.0,
        caller: Caller = Caller(),  # noqa: B008 - immutable
    ) -> None:
        """Define a cluster without starting it.

        The options are those of `kvctl up`. For an existing cluster, `start_all` keeps the current
        value of an omitted option, and rejects an option that conflicts with the cluster.

        Args:
            nodes: The number of nodes. The default is 3, or 5 for a named cluster.
            name: The name of a persistent cluster.
            home: The home directory of a named cluster, as in `connect`.
            engine: `"builtin"` (the default for a new cluster) or `"cassandra"` (see
                `kvctl help cassandra`). An existing cluster defaults to its own engine.
            replicas: The replication factor (N), per data center if `dc` is given. The default is
                3, or the number of nodes if that is lower.
            r: The read quorum. The default is `"quorum"`.
            w: The write quorum. The default is `"quorum"`.
            mode: The default quorum mode, as in `Client.get`.
            dc: The number of nodes in each data center, such as `{"a": 3, "b": 3}`.
            level: The default consistency level, as in `Client.get`.
            durability: `"fsync"` for writes that survive a power failure, or `"os"` for writes
                that survive only a process crash. The default is `"fsync"` for a named cluster,
                and `"os"` for a temporary one.
            linearizable: The prefixes of the linearizable keys, such as `["lock:"]`. The prefix
                `""` matches every key.
            capacity: Relative capacities by node name, such as `{"n1": 2.0}`.
            zone: Zones by node name, such as `{"n1": "rack1"}`.
            config: A complete configuration. The other options take precedence over it.
            cassandra_version: `"4.1"`, `"5.0"` (the default), or a release such as `"4.1.7"`.
            settings: Cassandra's settings, such as `{"materialized_views_enabled": True}`.
            schema: A CQL file to apply once the Cassandra nodes are up.
            timeout_s: Seconds to wait for nodes to become ready or to agree on a change.
            caller: The lock timeout, and callbacks for progress messages and warnings.

        Raises:
            `InvalidRequestError`: `home` was given without `name`.
        """
        if home is not None and not name:
            hint = 'pass a name, such as `name="default"`'
            raise InvalidRequestError("`name` is required when `home` is set", hint=hint)
        self._options = UpOptions(
            nodes=3 if not name and nodes is None and config is None and not dc else nodes,
            dc=dc or {},
            level=level,
            replicas=replicas,
            r=r,
            w=w,
            mode=mode,
            durability=durability,
            linearizable=[linearizable] if isinstance(linearizable, str) else linearizable,
            capacity=capacity or {},
            zone=zone or {},
            config=config,
            ephemeral=None if name else True,
            cassandra_version=cassandra_version,
            settings=settings or {},
            schema=schema and schema.absolute(),
        )
        self.name = name or "local"
        """The cluster's name within its home directory."""
        self._is_persistent = bool(name)
        self._home = (home or home_directory()).absolute() if name else None
        self._default_location = guarded_location(home, name)
        self._engine_name = engine
        self._temporary: TemporaryHome | None = None
        self.timeout_s = timeout_s
        """The constructor's `timeout_s`."""
        self._caller = caller
        self._clients: list[KeyValueClient | AsyncClient] = []
        self._initial_quorum: QuorumConfig | None = None
        """The quorum settings after `start_all`, which `reset` restores."""

    def __enter__(self) -> Self:
        self.start_all()
        return self

    def __exit__(self, *exception: object) -> None:
        if self._is_persistent:
            self._close_clients()
        else:
            self.remove()

    # ------------------------------------------------------------------ cluster lifecycle

    def start_all(self) -> None:
        """Call `up` with the constructor's options, as entering a `with` block does.

        A temporary cluster is removed if it fails to start. Once it has started, you must `remove`
        it before you call this method again.
        """
        if not self._is_persistent:
            assert self._temporary is None, "the cluster has already been started"
            self._temporary = TemporaryHome()
            self._home = self._temporary.path
        try:
            self.up(self._options)
        except BaseException:
            if not self._is_persistent:
                self.remove()
            raise
        self._initial_quorum = self.config.quorum

    def up(self, options: UpOptions | None = None, *, wait: bool = True) -> UpReport:
        """Create the cluster if necessary, and start or resume its nodes. This is idempotent.

        Args:
            options: The options of `kvctl up`. By default, a new cluster uses the constructor's
                options, and an existing cluster keeps its configuration.
            wait: Whether to wait until every node is serving and can reach every other node.

        Raises:
            `ContradictionError`: An option conflicts with the existing cluster.
            `ConfigError`: The configuration is invalid.
            `NodeStartError`: A node, a gateway or the autoscaler failed to start.
            `WaitTimeoutError`: The nodes were not ready within `timeout_s`.
        """
        with self._open() as engine:
            options = options or self._up_options()
            return roles.ClusterControl.of(engine).up(options, wait=wait)

    def down(self, *, purge: bool = False, grace_s: float = GRACE_S) -> DownDocument:
        """Stop all of the cluster's processes, including any that are missing from the registry.

        This is idempotent.

        Args:
            purge: Whether to kill the nodes and delete all data. An ephemeral or temporary cluster
                is always purged.
            grace_s: Seconds to wait after SIGTERM before sending SIGKILL.
        """
        with self._open() as engine:
            return roles.ClusterControl.of(engine).down(purge=purge, grace_s=grace_s)

    def remove(self) -> None:
        """Close the cluster's clients, stop its processes and delete its data. This is idempotent.

        Leaving the `with` block of a temporary cluster calls this method. In a process forked from
        the one that started a temporary cluster, it only closes the clients.
        """
        self._close_clients()
        temporary = self._temporary
        if not self._is_persistent and (temporary is None or not temporary.is_owned):
            return
        try:
            # The temporary home is deleted too, so stop any other clusters in it.
            others = [] if temporary is None else cluster_directories(temporary.path)
            for name in dict.fromkeys([self.name, *(other.name for other in others)]):
                engine = open_engine(self._engine_options()._replace(cluster=name))
                with closing(engine), suppress(ClusterNotFoundError):  # never created, or removed
                    roles.ClusterControl.of(engine).down(purge=True, grace_s=GRACE_S)
        finally:
            if temporary is not None:
                temporary.remove()
                self._temporary = self._home = None

    def reset(self, *, purge: bool = True) -> None:
        """Restore the cluster to a healthy, empty state.

        This heals all faults, starts or resumes every node, and restores the quorum settings from
        `start_all`. It erases all data, including tombstones, revisions and hints, and the nodes'
        logs and statistics. The members, the gateways and the other settings stay as they are, and
        clients reconnect. If the cluster was deleted after `start_all`, it is created again.

        On Cassandra, it truncates every table. With `schema`, it also undoes any changes to the
        schema, and restores the rows that the file inserts.

        With `purge=False`, it only heals the faults and starts the nodes, as `kvctl reset` does.

        Raises the same errors as `up`.
        """
        if not purge:
            with self._open() as engine:
                recover(engine, timeout_s=self._engine_options().timeout_s)
            return
        if self._initial_quorum is not None and self._home is None:
            self.start_all()
        with self._open() as engine:
            options = replace(self._up_options(), schema=self._options.schema)
            roles.ClusterControl.of(engine).reset(options, self._initial_quorum)

    # ------------------------------------------------------------------ properties and clients

    @property
    def home(self) -> Path:
        """The cluster's home directory. Set `KVCTL_HOME` to it to use the CLI on this cluster.

        Raises `ClusterNotFoundError` if a temporary cluster has not been started.
        """
        if self._home is None:
            hint = "use it as a context manager: `with kvctl.Cluster(nodes=3) as cluster: ...`"
            raise ClusterNotFoundError("the cluster has not been started", hint=hint)
        return self._home

    @property
    def directory(self) -> ClusterDirectory:
        """The cluster's directory, which holds its configuration, encryption keys and data."""
        return cluster_directory(self.name, self.home)

    @property
    def config(self) -> ClusterConfig:
        """The current configuration, including ports, read from disk on every access."""
        with self._open() as engine:
            return engine.config

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes."""
        return self.config.names

    def client(self, **options: Any) -> KeyValueClient:
        """Create a client, with the options and errors of `kvctl.connect`.

        The client is closed by `remove` or at the end of the cluster's `with` block.
        """
        check_client_options(f"{type(self).__name__}.client", options)
        with self._open(options.pop("remember", RECENT_REQUESTS_MAX)) as engine:
            client = engine.connect(**_CLIENT_DEFAULTS | options)
        self._track(client)
        return client

    def async_client(self, **options: Any) -> "AsyncClient":
        """Create a client as `client` does, but with `kvctl.connect_async`."""
        check_client_options(f"{type(self).__name__}.async_client", options)
        with self._open(options.pop("remember", RECENT_REQUESTS_MAX)) as engine:
            client = engine.connect_async(**_CLIENT_DEFAULTS | options)
        self._track(client)
        return client

    @property
    def clients(self) -> "tuple[KeyValueClient | AsyncClient, ...]":
        """The clients created by `client` or `async_client` that are still open."""
        return tuple(client for client in self._clients if not client.closed)

    def _track(self, client: "KeyValueClient | AsyncClient") -> None:
        """Remember a new client, and forget the old clients that are closed.

        Recent clients are kept even if they are closed, for pytest's failure reports.
        """
        client._default_location = self._default_location
        recent = self._clients[-_RECENT_CLIENTS:]
        older = self._clients[:-_RECENT_CLIENTS]
        still_open = [other for other in older if not other.closed]
        self._clients = [*still_open, *recent, client]

    def _close_clients(self) -> None:
        for client in self.clients:
            client.close()

    def environment(self) -> dict[str, str]:
        """Return the variables that point a program at the cluster, as `kvctl exec` sets them."""
        with self._open() as engine:
            return dict(roles.Environment.of(engine).environment())

    def admin_client(self) -> AdminClient:
        """Return a context manager that sends admin commands directly to the nodes."""
        return self._builtin().admin_client()

    # ------------------------------------------------------------------ node lifecycle

    def start(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        """Start the nodes (by default, all) that are not running.

        Args:
            wait: Whether to wait until the nodes are serving and reachable by their peers.

        Raises:
            `ContradictionError`: A node is paused. Use `resume` instead.
            `NodeStartError`: A node failed to start.
            `WaitTimeoutError`: The nodes were not ready within `timeout_s`.
        """
        with self._open() as engine:
            return roles.NodeControl.of(engine).start(*nodes, wait=wait)

    def stop(
        self, *nodes: str, for_s: float | None = None, grace_s: float = GRACE_S
    ) -> AffectedNodes:
        """Stop nodes (by default, all) gracefully, and wait until their processes have exited.

        Args:
            for_s: Seconds after which a background process starts the nodes again.
            grace_s: Seconds to wait after SIGTERM before sending SIGKILL.
        """
        with self._open() as engine:
            stopped = roles.NodeControl.of(engine).stop(*nodes, for_s=for_s, grace_s=grace_s)
            return AffectedNodes(stopped, self._start_if_down)

    def restart(self, *nodes: str, wait: bool = True, rolling: bool = False) -> tuple[str, ...]:
        """Stop nodes (by default, all) gracefully and start them again.

        Args:
            wait: Whether to wait until the nodes are ready. A rolling restart always waits.
            rolling: Whether to restart one node at a time, waiting for the cluster to converge
                in between, so that two replicas are never down together.

        Raises:
            `NodeStartError`: A node failed to start.
            `WaitTimeoutError`: The nodes did not become ready or converge within `timeout_s`.
            `ClusterUnreachableError`: A running node uses an incompatible protocol version.
        """
        with self._open() as engine:
            return roles.NodeControl.of(engine).restart(*nodes, wait=wait, rolling=rolling)

    def kill(self, *nodes: str, for_s: float | None = None) -> AffectedNodes:
        """Crash nodes (by default, all) with SIGKILL, and wait until their processes have exited.

        The nodes have the state `dead` until they are started again.

        Args:
            for_s: Seconds after which a background process starts the nodes again.
        """
        with self._open() as engine:
            killed = roles.NodeControl.of(engine).kill(*nodes, for_s=for_s)
            return AffectedNodes(killed, self._start_if_down)

    def _start_if_down(self, nodes: Sequence[str]) -> None:
        down = set(self.nodes).intersection(nodes).difference(self.running_pids())
        if down:  # Without arguments, `start` would start every node.
            self.start(*sorted(down))

    def _resume_if_alive(self, nodes: Sequence[str]) -> None:
        alive = self.running_pids().keys() & nodes
        if alive:
            self.resume(*sorted(alive))

    def pause(self, *nodes: str, for_s: float | None = None) -> AffectedNodes:
        """Freeze running nodes (by default, all) with SIGSTOP.

        Their sockets stay open, but they do not respond.

        Args:
            for_s: Seconds after which a background process resumes the nodes.

        Raises:
            `ContradictionError`: A named node is not running.
        """
        with self._open() as engine:
            paused = roles.NodeControl.of(engine).pause(*nodes, for_s=for_s)
            return AffectedNodes(paused, self._resume_if_alive)

    def resume(self, *nodes: str) -> tuple[str, ...]:
        """Resume paused nodes (by default, all) with SIGCONT, and wait for their links.

        Raises:
            `ContradictionError`: A named node has no process.
        """
        with self._open() as engine:
            return roles.NodeControl.of(engine).resume(*nodes)

    def wipe(self, *nodes: str, wait: bool = True, force: bool = False) -> tuple[str, ...]:
        """Delete the data on nodes to simulate disk loss.

        Nodes that were running or dead restart empty and rebuild from their peers. Stopped nodes
        stay stopped.

        Args:
            wait: Whether to wait until the restarted nodes are ready.
            force: Whether to proceed if the nodes may hold the last copy of some data. A temporary
                cluster needs this only to lose part of a Cassandra keyspace.

        Raises:
            `InvalidRequestError`: No node was specified.
            `LastCopyError`: Data may be lost, and `force` is false.
            `NodeStartError`: A node failed to start.
            `WaitTimeoutError`: The nodes were not ready within `timeout_s`.
        """
        if not nodes:
            hint = "specify the nodes to wipe, or call `reset()` to erase all data"
            raise InvalidRequestError("no nodes specified", hint=hint)
        with self._open() as engine:
            return roles.NodeControl.of(engine).wipe(*nodes, wait=wait, force=force)

    # ------------------------------------------------------------------ membership

    @property
    def members(self) -> Members:
        """The step-by-step membership interface: plan, begin, follow or cancel a change."""
        return Members(self.directory, self._caller)

    def add_node(
        self, name: str | None = None, *, capacity: float = 1.0, zone: str = "", dc: str = ""
    ) -> str:
        """Bootstrap a new node, wait until it has streamed its data, and return its name.

        Args:
            name: The node's name. The default is the first unused one of `n1`, `n2` and so on.
            capacity: The node's relative capacity, which determines its share of the ring.
            zone: The node's zone.
            dc: The node's data center, which is required if the cluster has any.

        Raises:
            `ContradictionError`: The name is in use, or another change started first.
            `ConfigError`: The name or capacity is invalid.
            `InvalidRequestError`: `dc` is missing or unknown, or the nodes rejected the change.
            `NodeStartError`: A node failed to start.
            `ClusterUnreachableError`: The other nodes do not respond.
            `WaitTimeoutError`: The change did not start within `timeout_s`, or did not finish
                within 10 minutes. A change that has started continues in the background.
            `KvctlError`: The change was rolled back.
        """
        names = () if name is None else (name,)
        change = bootstrap_request(self.config, names, capacity=capacity, zone=zone, dc=dc)
        self._change_members(change)
        return change.joining[0].name

    def remove_node(self, *nodes: str, lost: bool = False, force: bool = False) -> None:
        """Decommission nodes: stream their data to the other nodes, then stop and delete them.

        Args:
            lost: Whether to force-remove the nodes without streaming, because their disks are
                permanently lost. This issues a Python warning if a node is still running.
            force: With `lost`, whether to proceed if a disk may hold the last copy of some data, if
                too few nodes remain to reach consensus, or if the removal overrules an earlier
                one that blocks the remaining nodes.

        Raises:
            `ConfigError`: A node does not exist.
            `InvalidRequestError`: The removal is impossible, for example if no node would remain.
            `ContradictionError`: Another membership change started first, or `force` is needed.
            `ClusterUnreachableError`: The other nodes do not respond.
            `WaitTimeoutError`: The change did not start within `timeout_s`, or did not finish
                within 10 minutes. A change that has started continues in the background.
            `KvctlError`: The change was rolled back.
        """
        change = decommission_request(self.config, nodes, gives_up=lost, by_force=force)
        self._change_members(change)

    def replace_node(self, node: str, *, lost: bool = False, force: bool = False) -> str:
        """Replace a node with a new one that has the same capacity, zone and data center.

        Return the new node's name. `lost` and `force` are as in `remove_node`, and the errors are
        those of `add_node` and `remove_node`.
        """
        change = replacement_request(self.config, node, gives_up=lost, by_force=force)
        self._change_members(change)
        return change.joining[0].name

    def _change_members(self, change: MembershipChange) -> None:
        with self._open() as engine:
            members = roles.MembershipControl.of(engine).members()
            execute_change(members, change, timeout_s=self.timeout_s, stacklevel=5)

    # ------------------------------------------------------------------ network faults

    @property
    def network(self) -> Network:
        """The network fault interface, which needs neither the cluster lock nor running nodes."""
        return Network(self.directory, self._caller)

    def partition(
        self, *groups: str | Sequence[str], for_s: float | None = None, hidden: bool = False
    ) -> Injected:
        """Create a network partition by dropping all messages between groups of nodes.

        Args:
            *groups: The sides of the partition, such as `"n1", "n2,n3"`. A single group is cut
                off from all other nodes. With several, a node in no group keeps all its links.
            for_s: Seconds after which the fault heals automatically.
            hidden: Whether to show only the fault's symptoms (see `kvctl help game-day`).

        Raises:
            `InvalidRequestError`: A node is unknown or in two groups, or one side is empty.
        """
        links = LinkSelector.parse("partition", groups)
        return self._inject(links, FaultOptions(drop=True, for_s=for_s, hidden=bool(hidden)))

    def isolate(
        self,
        *nodes: str,
        inward: bool = True,
        outward: bool = True,
        for_s: float | None = None,
        hidden: bool = False,
    ) -> Injected:
        """Cut nodes off from all other nodes. Clients can still reach them.

        Args:
            *nodes: The nodes to isolate. The nodes of `"@b"` keep their links to each other.
            inward: Whether to drop messages sent to the nodes.
            outward: Whether to drop messages sent by the nodes.
            for_s: Seconds after which the fault heals automatically.
            hidden: Whether to show only the fault's symptoms (see `kvctl help game-day`).

        Raises:
            `InvalidRequestError`: A node is unknown, or there is no link to cut.
        """
        links = LinkSelector.parse("isolate", [nodes], inward=inward, outward=outward)
        return self._inject(links, FaultOptions(drop=True, for_s=for_s, hidden=bool(hidden)))

    def link(self, *links: str, **options: Any) -> Injected:
        """Drop, delay or duplicate messages on specific links.

        Args:
            *links: `"n1>n2"` for one direction or `"n1<>n2"` for both. Either end can be `*` for
                all other nodes, `@b` for the nodes in data center b, or `client` for the
                applications' connections, which accept `delay`, `jitter`, `drop`, `reset=True`
                and `first`.
            **options: The options of `kvctl link`: `drop=True`, `delay="200ms"`, `jitter="50ms"`,
                `loss="10%"`, `dup="5%"`, `kind="hint"`, `first=3`, `for_="1m"` and `hidden=True`.
                The fields of `FaultOptions` also work, such as `delay_ms=200`, `loss=0.1` and
                `for_s=60`. With only `kind` or `first`, the selected messages are dropped.

        Raises:
            `InvalidRequestError`: An argument is invalid.
        """
        effect = parse_link_options(options)
        return self._inject(LinkSelector.parse("link", [links]), effect)

    def clock(
        self, *nodes: str, skew: str, for_s: float | None = None, hidden: bool = False
    ) -> Injected:
        """Set the wall clock of nodes ahead or back.

        Args:
            skew: The offset, such as `"1h"` or `"-30s"`. Skews on the same node add up.
            for_s: Seconds after which the fault heals automatically.
            hidden: Whether to show only the fault's symptoms (see `kvctl help game-day`).

        Raises:
            `InvalidRequestError`: An argument is invalid, or the engine is Cassandra.
        """
        effect = FaultOptions(
            skew_ms=parse_offset(skew, option="skew"), for_s=for_s, hidden=bool(hidden)
        )
        return self._inject(LinkSelector.parse("clock", [nodes]), effect, Capability.HOST_FAULTS)

    def disk(
        self,
        *nodes: str,
        full: bool = False,
        delay: str | None = None,
        for_s: float | None = None,
        hidden: bool = False,
    ) -> Injected:
        """Simulate a full or slow disk on nodes.

        Args:
            full: Whether the nodes reject writes for lack of space.
            delay: The latency to add to each commit instead, such as `"200ms"`.
            for_s: Seconds after which the fault heals automatically.
            hidden: Whether to show only the fault's symptoms (see `kvctl help game-day`).

        Raises:
            `InvalidRequestError`: An argument is invalid, or the engine is Cassandra.
        """
        delay_ms = 0 if delay is None else parse_milliseconds(delay, option="delay")
        effect = disk_effect(full=bool(full), delay_ms=delay_ms, for_s=for_s, hidden=bool(hidden))
        return self._inject(LinkSelector.parse("disk", [nodes]), effect, Capability.HOST_FAULTS)

    def _inject(
        self,
        links: LinkSelector,
        options: FaultOptions,
        needs: Need = roles.NetworkFaults,
    ) -> Injected:
        with self._open() as engine:
            engine.require(needs)
            if options.hidden:
                engine.require(roles.HiddenFaults)
            return roles.NetworkFaults.of(engine).inject_fault(links, options)

    def faults(self, *, reveal: bool = False) -> tuple[LinkFault, ...]:
        """Return the active faults, oldest first, with hits summed over all nodes.

        A hidden fault has the kind `hidden`, and no links, nodes, effects or hits.

        Args:
            reveal: Whether to make the hidden faults visible first, without healing them.
        """
        with self._open() as engine:
            if reveal:
                roles.HiddenFaults.of(engine).reveal_faults()
            return roles.NetworkFaults.of(engine).faults()

    def heal(self, fault_id: str = "") -> Healed:
        """Heal the fault `fault_id`, or all of them, and wait for their links to work again.

        This does not start or resume nodes.

        Raises:
            `InvalidRequestError`: No fault has that ID.
        """
        with self._open() as engine:
            return roles.NetworkFaults.of(engine).heal(fault_id)

    # ------------------------------------------------------------------ data

    @property
    def replicas(self) -> Replicas:
        """The interface for hinted handoff, Merkle tree comparison and anti-entropy repair."""
        return Replicas(self._builtin(), self.directory)

    def inspect(self, key: str | bytes) -> InspectDocument:
        """Return each node's own copy of a key, without a quorum and without repairing anything.

            assert cluster.inspect("cart:17").nodes["n1"].values == (b"bread",)

        A killed or stopped node is read from its files. A put returns after W replicas have the
        write, so use `w="all"` or `wait("converged")` before you assert on all of them.

        Args:
            key: The key whose copies to compare.

        Returns:
            The copies that `kvctl inspect` prints. A node that cannot be read is not an error.

        Raises:
            `InvalidRequestError`: The key is invalid, or the cluster does not support
                inspection, as on Cassandra.
        """
        with self._open() as engine:
            key = as_bytes(key, "key")
            return roles.Copies.of(engine).inspect(key, timeout_s=_REQUEST_TIMEOUT_S).document

    def where(
        self,
        key: str | bytes,
        *,
        without: str | Sequence[str] = (),
        keyspace: str | None = None,
        table: str | None = None,
    ) -> PlaceDocument:
        """Return the replicas and fallback nodes of a key, whether or not they are up.

            cluster.kill(cluster.where("cart:17").primaries[0])

        Args:
            key: The key, which does not have to exist.
            without: Nodes to treat as unreachable. The result's `slots` then show which fallback
                node replaces each of them.
            keyspace: On Cassandra, the keyspace whose replicas to return. The default is `kvctl`.
            table: On Cassandra, the table whose partition key type is used to parse `key`, such as
                `"7:eu"` for `(int, text)`. It is required if the keyspace's tables have different
                key types.

        Returns:
            The placement that `kvctl where` prints.

        Raises:
            `InvalidRequestError`: The key is invalid, or the keyspace or table does not exist.
            `ConfigError`: A node in `without` is unknown.
            `ClusterUnreachableError`: No node is running, and the membership has changed since the
                cluster was created. If nodes run but do not respond, this is `UnavailableError`.
        """
        selectors = [without] if isinstance(without, str) else list(without)
        with self._open() as engine:
            engine.inspect_keyspace(keyspace, table)
            config, key = engine.config, as_bytes(key, "key")
            check_key(key, config.limits.key_bytes_max)
            unreachable = select_nodes(config, selectors) if selectors else ()
            return engine.ring(timeout_s=_REQUEST_TIMEOUT_S).locate(key, unreachable)

    def repair(
        self, *nodes: str, dc: str = "", timeout_s: float | None = None
    ) -> tuple[ComparisonRow, ...]:
        """Run anti-entropy repair on nodes (by default, all), as `kvctl repair` does.

        Returns one row per pair of nodes. An unfinished pair has the `state` `"interrupted"`.

        Args:
            dc: A data center to bring up to date with the others, instead of `nodes`.

        Raises:
            `WaitTimeoutError`: The repair did not finish within `timeout_s`.
        """
        with self._open() as engine:
            repairs = roles.Repair.of(engine)
            return repairs.repair(*nodes, dc=dc, timeout_s=timeout_s, on_progress=lambda rows: None)

    def flush(self, *nodes: str, timeout_s: float = 30.0) -> StorageDocument:
        """Write the memtables of nodes (by default, all) to new SSTables, as `kvctl flush` does.

        Raises:
            `ConfigError`: A node is unknown.
            `ClusterUnreachableError`: No node responded.
            `UnavailableError`: The operation failed on a node, for example on a full disk.
            `WaitTimeoutError`: A node did not finish within `timeout_s`.
        """
        with self._open() as engine:
            return roles.StorageControl.of(engine).flush(*nodes, timeout_s=timeout_s)

    def compact(self, *nodes: str, timeout_s: float = 30.0) -> StorageDocument:
        """Merge each node's SSTables into one, as `kvctl compact` does.

        The arguments and errors are those of `flush`. Call `flush` first to include recent writes.
        """
        with self._open() as engine:
            return roles.StorageControl.of(engine).compact(*nodes, timeout_s=timeout_s)

    def backup(self, directory: Path | str) -> BackupDocument:
        """Back up all records to `directory`, including every write acknowledged before the call.

        Raises:
            `InvalidRequestError`: The directory already contains a backup.
            `OSError`: The backup cannot be written.
            `StoreError`: Reading failed, as it can for `Client.scan`.
        """
        engine = self._builtin()
        with engine.connect(timeout_s=_REQUEST_TIMEOUT_S) as client:
            r = backups.overlapping_read_quorum(self.config.quorum)
            return backups.write_backup(client, self.name, Path(directory), r=r)

    def restore(self, directory: Path | str, *, replace: bool = False) -> None:
        """Restore the backup in `directory`, so that the cluster holds exactly its records.

        Args:
            replace: Whether to overwrite existing keys and delete those that are not in the backup.

        Raises:
            `InvalidRequestError`: The backup is invalid, or the cluster is not empty and
                `replace` is false.
            `StoreError`: A record could not be stored. The first such error is raised.
        """
        backups.read_manifest(Path(directory))
        failures: list[StoreError] = []
        with self._builtin().connect(timeout_s=_REQUEST_TIMEOUT_S) as client:
            restorer = Restorer(
                client,
                lambda _, key, error: failures.append(error),
                Backpressure(client, self.config),
            )
            restorer.restore(Path(directory), replace=replace)
        if failures:
            raise failures[0]

    # ------------------------------------------------------------------ monitoring

    def status(
        self, *, timeout_s: float = 1.0, keyspace: str | None = None, probe: bool = True
    ) -> ClusterStatus:
        """Run a health check on every node, as `kvctl status --check` does.

        Args:
            timeout_s: Seconds to wait for responses. The nodes are queried in parallel, and a
                node that does not respond in time is reported as `unresponsive`.
            keyspace: On Cassandra, the keyspace whose quorums and shares to report. The default is
                `kvctl`. The result's `unavailable` always covers all keyspaces.
            probe: Whether to also test that each node responds to a client, for which it gets five
                seconds. Without that, `healthy` misses a hidden fault on the client links.
        """
        with self._open() as engine:
            engine.inspect_keyspace(keyspace)
            limit_s = CLIENT_PROBE_TIMEOUT_S if probe else None
            return assess_cluster(engine, timeout_s=timeout_s, probe_timeout_s=limit_s).status

    def wait(self, condition: str, *, timeout_s: float = 30.0) -> float:
        """Wait until a condition holds, as `kvctl wait` does, and return the seconds waited.

        Args:
            condition: `"ready"`, `"converged"`, `"hints=0"`, `"noticed"`, or a liveness state
                such as `"seen n3=down"`.

        Raises:
            `InvalidRequestError`: An argument is invalid.
            `WaitTimeoutError`: The condition was not met within `timeout_s`. The message gives the
                reason.
        """
        with self._open() as engine:
            return engine.wait(condition, timeout_s=timeout_s)

    def running_pids(self) -> dict[str, int]:
        """Return the pid of each node that has a process, including paused nodes, by node name."""
        with self._open() as engine:
            return engine.running_pids()

    def stopping(self) -> set[str]:
        """Return the nodes that are being stopped but whose processes have not exited yet."""
        with self._open() as engine:
            return set(engine.stopping_nodes())

    def check(
        self,
        workload: str | None = None,
        *,
        faults: str = "none",
        time: str = "10s",
        seed: int = 0,
        demand: str = "",
        out: Path | str | None = None,
        linearizable: bool = False,
    ) -> "Verdict":
        """Run a workload while injecting faults and check the history, as `kvctl check -c` does.

        A violated guarantee is reported in the verdict, not raised.

        Args:
            workload: The name of a `kvctl check` workload, such as `"set"`. The default is
                `"register"`, or `"cas"` with `linearizable`.
            faults: Comma-separated fault kinds, such as `"kill,partition"`, or `"none"`.
            time: How long to run the workload.
            seed: The random seed for the workload and the fault schedule.
            demand: Comma-separated guarantees to require even if the settings do not give them.
            out: A directory for the history and the report. By default, no files are kept.
            linearizable: Test keys under the cluster's first linearizable prefix, and require
                linearizability.

        Raises:
            `InvalidRequestError`: An argument is invalid.
            `KvctlError`: A node is stopped, or `out` cannot be written.
        """
        # Imported here so that other uses of this class do not load the checkers.
        from kvctl.extensions.check_runner.api import check_cluster  # noqa: PLC0415

        directory = None if out is None else Path(out)
        return check_cluster(
            workload,
            cluster=self.name,
            home=self.home,
            faults=faults,
            time=time,
            seed=seed,
            demand=demand,
            out=directory,
            linearizable=linearizable,
        )

    # ------------------------------------------------------------------ settings

    def set_quorum(
        self,
        *,
        r: int | None = None,
        w: int | None = None,
        mode: str | None = None,
        n: int | None = None,
    ) -> QuorumChange:
        """Change R, W or the quorum mode (`"sloppy"` or `"strict"`) without a restart.

        Omitted values stay the same. The change is saved in `cluster.json`, and applied on every
        node that responds.

        Raises:
            `ContradictionError`: `n` differs from the current replication factor, which cannot
                change without moving data.
            `ConfigError`: The resulting settings are invalid, such as R greater than N.
        """
        wanted = {"quorum.n": n, "quorum.r": r, "quorum.w": w, "quorum.mode": mode}
        return self._builtin().change_settings(wanted)

    def change_settings(self, wanted: Mapping[str, Any]) -> QuorumChange:
        """Change several settings atomically, as `kvctl config set` does.

        Quorum and autoscaler settings take effect immediately. The others take effect on each node
        when it next starts. For Cassandra's settings, see `kvctl help cassandra settings`.

        Args:
            wanted: New values by full setting name, such as `{"repair.keys_per_s": 500}`. A value
                of None leaves the setting unchanged.

        Raises:
            `InvalidRequestError`: A name is unknown, or a value has the wrong type.
            `ContradictionError`: A setting is fixed at creation, such as `partitions`.
            `ConfigError`: The resulting settings are invalid.
        """
        with self._open() as engine:
            return roles.Settings.of(engine).change_settings(wanted)

    def set_autoscale(self, **changes: Any) -> None:
        """Change the autoscaler's settings, and start or stop it accordingly.

        Pass fields of `AutoscaleConfig`, such as `enabled=True, min=3, max=6`. The errors are those
        of `change_settings`.
        """
        self.change_settings({f"autoscale.{name}": value for name, value in changes.items()})

    def autoscaling(self) -> AutoscaleDocument:
        """Return the autoscaler's settings, whether it is running, and its latest decision."""
        return sidecars.autoscale_document(self.directory, self.config)

    def set_gateway(self, settings: GatewaySettings | None) -> None:
        """Start or reconfigure the Redis gateway, and wait until it accepts connections.

        Pass None to stop the gateway.

        Raises:
            `ConfigError`: A setting is invalid, or the password file cannot be used.
            `NodeStartError`: The port is in use, or the gateway failed to start.
            `WaitTimeoutError`: The gateway did not accept connections in time.
        """
        self._builtin().set_gateway(REDIS, settings)

    def gateway(self) -> GatewayDocument:
        """Return the Redis gateway's port and pid, and whether it is accepting connections."""
        return sidecars.gateway_document(self.directory)

    def set_http_gateway(self, settings: HttpGatewaySettings | None) -> None:
        """Start, reconfigure or stop the HTTP gateway, as `set_gateway` does for Redis.

        An unusable token file raises `ConfigError`. Without aiohttp, this raises
        `InvalidRequestError`.
        """
        self._builtin().set_gateway(HTTP, settings)

    def http_gateway(self) -> GatewayDocument:
        """Return the HTTP gateway's port and pid, and whether it is accepting connections."""
        return sidecars.gateway_document(self.directory, HTTP)

    def run_scheduled_action(self, action_id: str) -> None:
        """Run a scheduled action, unless a later command has canceled it.

        The background processes behind `for_s` and `--ttl` call this method.

        Args:
            action_id: The ID under which the action is recorded in the registry.
        """
        run_scheduled_action(self.directory, self._caller, action_id)

    # ------------------------------------------------------------------ the engine

    def _open(self, remember: int = 0) -> AbstractContextManager[Engine]:
        """Open the engine that the constructor named, or else the one that the cluster records."""
        return closing(open_engine(self._engine_options(remember), self._engine_name))

    def _builtin(self) -> BuiltinEngine:
        """Return the built-in engine, whose methods reject a cluster of any other engine."""
        return BuiltinEngine(self._engine_options())

    def _engine_options(self, remember: int = 0) -> EngineOptions:
        if self._default_location:
            reject_guarded(self._default_location)
        return EngineOptions(self.name, self.timeout_s, self._caller, self.home, remember)

    def _up_options(self) -> UpOptions:
        """Return the constructor's options for a new cluster, and none for an existing one."""
        return UpOptions() if self.directory.exists() else self._options
