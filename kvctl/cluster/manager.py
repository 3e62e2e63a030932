"""`ClusterManager`, which has one method for each operation on a local cluster.

The CLI, the dashboard, demos, `kvctl check`, fixtures and scripts all call these methods. Each
method returns only after its effect is complete. Methods that modify the cluster take its lock, and
read-only methods do not. All state is on disk, so any number of objects and processes can manage
the same cluster.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from kvctl.client import Client, connect
from kvctl.client.request_builder import as_bytes, check_key
from kvctl.cluster.argument_types import check_argument_types
from kvctl.cluster.config.apply import change_settings
from kvctl.cluster.config.up_options import UpOptions
from kvctl.cluster.faults.affected_nodes import AffectedNodes
from kvctl.cluster.faults.injection import Healed, Injected, Network
from kvctl.cluster.faults.link_options import parse_link_options
from kvctl.cluster.flush_compact import run_storage_command
from kvctl.cluster.lifecycle import nodes as single_nodes
from kvctl.cluster.lifecycle import scheduled_actions, sidecars
from kvctl.cluster.lifecycle.up_down import bring_up, take_down
from kvctl.cluster.membership.change_request import (
    MembershipChange,
    bootstrap_request,
    decommission_request,
    replacement_request,
)
from kvctl.cluster.membership.manager import Members
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.models import ClusterStatus, UpReport
from kvctl.cluster.monitoring.ownership import fetch_ring, placement_document
from kvctl.cluster.monitoring.status import run_health_check
from kvctl.cluster.monitoring.wait import wait_for
from kvctl.cluster.node_selectors import select_nodes
from kvctl.cluster.other_engines import inventory_of
from kvctl.cluster.processes.discovery import GRACE_S
from kvctl.cluster.processes.temporary_home import TemporaryHome
from kvctl.cluster.processes.version_skew import reject_incompatible_nodes
from kvctl.cluster.repair import Replicas
from kvctl.cluster.state.autoscale import AutoscaleDocument
from kvctl.cluster.state.lock import Caller
from kvctl.cluster.state.locked_state import LockedState, lock_cluster
from kvctl.cluster.state.process_registry import STOPPED
from kvctl.errors import ClusterNotFoundError
from kvctl.gateway.gateway_types import HTTP
from kvctl.gateway.http.settings import HttpGatewaySettings
from kvctl.gateway.settings import GatewaySettings
from kvctl.paths import ClusterDirectory, cluster_directories, cluster_directory, home_directory
from kvctl.schemas.cluster import DownDocument, GatewayDocument, PlaceDocument
from kvctl.schemas.data import BackupDocument
from kvctl.schemas.settings import QuorumChange
from kvctl.schemas.storage import StorageDocument
from kvctl.transfer import backup as backups
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.protocol.admin_messages import COMPACT, FLUSH
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.topology.initial import initial_topology

if TYPE_CHECKING:
    from kvctl.client.async_client import AsyncClient

RECENT_REQUESTS_MAX = 40
"""The number of recent requests that a client keeps for failure reports."""


@check_argument_types(except_in=["set_quorum"])
class ClusterManager:
    """A manager for a persistent, named cluster, or for a new cluster in a temporary home.

    This is the base class of the public `kvctl.Cluster`, which adds `check`.

    Methods accept nodes as the CLI does: `"n1", "n2"`, `"n1,n2"`, or `"@b"` for every node in data
    center b. `start`, `stop`, `restart`, `kill`, `pause`, `resume` and `wipe` act on all nodes if
    you pass none, and raise `ConfigError` for an unknown node.

    Methods that need an existing cluster raise `ClusterNotFoundError` if there is none. Methods
    that modify the cluster raise `LockedError` if they time out waiting for another command's lock.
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
        capacity: Mapping[str, float] | None = None,
        zone: Mapping[str, str] | None = None,
        config: ClusterConfig | None = None,
        timeout_s: float = 30.0,
        caller: Caller = Caller(),  # noqa: B008 - immutable
    ) -> None:
        """Describe a cluster without starting it. Use `with` or `start_all` to start it.

        The options are those of `kvctl up`. For an existing cluster, `start_all` keeps the current
        value of an omitted option, and rejects an option that conflicts with the cluster.

        Args:
            nodes: The number of nodes. The default is 3, or 5 for a named cluster.
            name: The name of a persistent cluster. Without a name, the cluster is temporary and is
                deleted at the end of the `with` block.
            home: The home directory of a named cluster. The default is `$KVCTL_HOME` or the
                platform's user state directory.
            engine: `"builtin"` for kvctl's own store, or `"cassandra"` for Apache Cassandra (see
                `kvctl help cassandra`). The default is the engine of an existing cluster, and
                otherwise `"builtin"`.
            replicas: The replication factor (N), per data center if `dc` is given. The default is
                3, or the number of nodes if that is lower.
            r: The read quorum: a number of replicas, `"one"`, `"quorum"` (the default) or `"all"`.
            w: The write quorum, with the same values as `r`.
            mode: `"sloppy"` to count fallback nodes toward R and W, or `"strict"` to count only
                primary replicas.
            dc: The number of nodes in each data center, such as `{"a": 3, "b": 3}`.
            level: The default consistency level across data centers: `"local"`, `"quorum"` or
                `"each"`.
            durability: `"os"` for writes that survive a process crash, or `"fsync"` for writes
                that also survive a power loss.
            capacity: Relative capacities by node name, such as `{"n1": 2.0}`.
            zone: Zones by node name, such as `{"n1": "rack1"}`.
            config: A complete configuration. The other options take precedence over it.
            timeout_s: Seconds to wait for nodes to become ready or to agree on a change.
            caller: The lock timeout, and callbacks for progress messages and warnings.

        Raises:
            `InvalidRequestError`: `home` was given without `name`.
        """
        if home is not None and not name:
            raise InvalidRequestError(
                "`name` is required when `home` is set",
                hint='pass a name, such as `name="default"`',
            )
        if not name and nodes is None and config is None and not dc:
            nodes = 3
        self._options = UpOptions(
            nodes=nodes,
            dc=dc or {},
            level=level,
            replicas=replicas,
            r=r,
            w=w,
            mode=mode,
            durability=durability,
            capacity=capacity or {},
            zone=zone or {},
            config=config,
            ephemeral=None if name else True,
        )
        self.name = name or "local"
        """The cluster's name within its home directory."""
        self._is_persistent = bool(name)
        self._home = (home or home_directory()).absolute() if name else None
        self._engine = engine
        self._temporary: TemporaryHome | None = None
        self.timeout_s = timeout_s
        """Seconds to wait for nodes to become ready or to agree on a change."""
        self._caller = caller
        self._clients: list[Client | AsyncClient] = []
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
        """Create the cluster if necessary, start it, and wait until it is ready.

        Entering a `with` block calls this method. A temporary cluster can be started only once
        until it is removed, and is removed if it fails to start. Raises the same errors as `up`.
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

        Returns:
            A report with the cluster's configuration and the nodes that were started.

        Raises:
            `ContradictionError`: An option conflicts with the existing cluster.
            `ConfigError`: The configuration is invalid.
            `NodeStartError`: A node failed to start.
            `WaitTimeoutError`: The cluster was not ready within `timeout_s`.
        """
        effective = options or (UpOptions() if self.directory.exists() else self._options)
        return bring_up(
            self.directory, effective, self._caller, timeout_s=self.timeout_s if wait else None
        )

    def down(self, *, purge: bool = False, grace_s: float = GRACE_S) -> DownDocument:
        """Stop all of the cluster's processes, including any that are missing from the registry.

        Calling this on a stopped cluster has no further effect.

        Args:
            purge: Whether to kill the nodes and delete all data. An ephemeral cluster, which
                includes a temporary one, is always purged.
            grace_s: Seconds to wait after SIGTERM before sending SIGKILL.

        Returns:
            The nodes that were stopped or had to be killed, and whether the data was deleted.
        """
        return take_down(self.directory, self._caller, purge=purge, grace_s=grace_s)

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
            for directory in (
                self.directory,
                *(other for other in others if other.name != self.name),
            ):
                with suppress(ClusterNotFoundError):  # never created, or already removed
                    if inventory := inventory_of(directory):
                        inventory.purge(directory.path, self._caller)
                    else:
                        take_down(directory, self._caller, purge=True, grace_s=GRACE_S)
        finally:
            if temporary is not None:
                temporary.remove()
                self._temporary = self._home = None

    def reset(self) -> None:
        """Restore the cluster to a healthy, empty state.

        This heals all faults, starts or resumes every node, resumes hint delivery, restores the
        quorum settings from `start_all`, and deletes every key. It does not undo membership
        changes. If the cluster was deleted after `start_all`, it is created again.

        Raises `WaitTimeoutError` if the cluster does not converge, and the same errors as `up`.
        """
        if self._initial_quorum is not None and self._home is None:
            self.start_all()
        elif self._initial_quorum is not None and not self.directory.exists():
            self.up()
        self.resume()  # a node that is healed while paused keeps its faults for up to a second
        self.heal()
        quorum = self._initial_quorum or self.config.quorum
        if self.config.quorum != quorum:
            self.set_quorum(r=quorum.r, w=quorum.w, mode=quorum.mode)
        if not self.status().healthy:
            self.up()
        self.replicas.hold_hints(False)
        for condition in ("ready", "converged"):  # a rebuilding node cannot list all of its keys
            self.wait(condition, timeout_s=self.timeout_s)
        self.replicas.delete_all()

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
        return self.directory.load()

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes."""
        return self.config.names

    def client(self, **options: Any) -> Client:
        """Connect a new client, which is closed by `remove` or at the end of the `with` block.

        Args:
            **options: Keyword arguments for `kvctl.connect`.

        Returns:
            The client. Raises the same errors as `kvctl.connect`.
        """
        client = connect(self.name, home=self.home, **{"remember": RECENT_REQUESTS_MAX, **options})
        self._clients = [*self.clients, client]
        return client

    def async_client(self, **options: Any) -> AsyncClient:
        """Create an asyncio client, which is closed by `remove` or at the end of the `with` block.

        Args:
            **options: Keyword arguments for `kvctl.connect_async`.

        Returns:
            The client. Raises the same errors as `kvctl.connect_async`.
        """
        from kvctl.client.async_client import connect_async  # noqa: PLC0415 - loads asyncio

        options = {"remember": RECENT_REQUESTS_MAX, **options}
        client = connect_async(self.name, home=self.home, **options)
        self._clients = [*self.clients, client]
        return client

    @property
    def clients(self) -> tuple[Client | AsyncClient, ...]:
        """The clients created by `client` or `async_client` that are still open."""
        return tuple(client for client in self._clients if not client.closed)

    def _close_clients(self) -> None:
        for client in self._clients:
            client.close()
        self._clients.clear()

    def admin_client(self) -> AdminClient:
        """Return a context manager that sends admin commands directly to the nodes."""
        return AdminClient(self.directory, self.config)

    # ------------------------------------------------------------------ node lifecycle

    def start(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        """Start the nodes that are not running.

        Args:
            *nodes: The nodes to start. The default is all nodes.
            wait: Whether to wait until the nodes are serving and reachable by their peers.

        Returns:
            The nodes that were started.

        Raises:
            `ContradictionError`: A node is paused. Use `resume` instead.
            `NodeStartError`: A node failed to start.
            `WaitTimeoutError`: The nodes were not ready within `timeout_s`.
        """
        with self._lock() as state:
            return single_nodes.start_nodes(
                state, nodes, timeout_s=self.timeout_s if wait else None
            )

    def stop(
        self, *nodes: str, for_s: float | None = None, grace_s: float = GRACE_S
    ) -> AffectedNodes:
        """Stop nodes gracefully, and wait until their processes have exited.

        Args:
            *nodes: The nodes to stop. The default is all nodes.
            for_s: Seconds after which a background process starts the nodes again.
            grace_s: Seconds to wait after SIGTERM before sending SIGKILL.

        Returns:
            The nodes that were running. As a context manager, the result starts them on exit.
        """
        with self._lock() as state:
            stop = partial(single_nodes.stop_nodes, state, nodes, grace_s=grace_s)
            stopped = scheduled_actions.apply_temporarily(
                state, lambda: stop()[0], scheduled_actions.START, for_s
            )
        return AffectedNodes(stopped, self._start_if_down)

    def restart(self, *nodes: str, wait: bool = True, rolling: bool = False) -> tuple[str, ...]:
        """Stop nodes gracefully and start them again.

        Args:
            *nodes: The nodes to restart. The default is all nodes.
            wait: Whether to wait until the nodes are ready. A rolling restart always waits.
            rolling: Whether to restart one node at a time, waiting for the cluster to converge
                in between, so that two replicas are never down together.

        Returns:
            The nodes that were restarted.

        Raises:
            `NodeStartError`: A node failed to start.
            `WaitTimeoutError`: The nodes did not become ready or converge within `timeout_s`.
            `ClusterUnreachableError`: A running node uses an incompatible protocol version.
        """
        if not rolling:
            with self._lock() as locked:
                return single_nodes.restart_nodes(
                    locked, nodes, timeout_s=self.timeout_s if wait else None
                )
        state = self._state
        names = state.select_nodes(nodes)
        reject_incompatible_nodes(state.processes())  # they could not report convergence
        for name in names:
            self.wait("converged", timeout_s=self.timeout_s)
            self.restart(name)
            self._caller.notify(f"{name} is back up")
        self.wait("converged", timeout_s=self.timeout_s)
        return names

    def kill(self, *nodes: str, for_s: float | None = None) -> AffectedNodes:
        """Crash nodes with SIGKILL, and wait until their processes have exited.

        The nodes have the state `dead` until they are started again.

        Args:
            *nodes: The nodes to kill. The default is all nodes.
            for_s: Seconds after which a background process starts the nodes again.

        Returns:
            The nodes that were running. As a context manager, the result starts them on exit.
        """
        with self._lock() as state:
            kill = partial(single_nodes.kill_nodes, state, nodes)
            dead = scheduled_actions.apply_temporarily(state, kill, scheduled_actions.START, for_s)
        return AffectedNodes(dead, self._start_if_down)

    def _start_if_down(self, nodes: Sequence[str]) -> None:
        down = set(self.nodes).intersection(nodes).difference(self.running_pids())
        if down:  # Without arguments, `start` would start every node.
            self.start(*sorted(down))

    def _resume_if_alive(self, nodes: Sequence[str]) -> None:
        alive = self.running_pids().keys() & nodes
        if alive:
            self.resume(*sorted(alive))

    def pause(self, *nodes: str, for_s: float | None = None) -> AffectedNodes:
        """Freeze nodes with SIGSTOP. Their sockets stay open, but they do not respond.

        Args:
            *nodes: The nodes to pause. The default is all running nodes.
            for_s: Seconds after which a background process resumes the nodes.

        Returns:
            The nodes that this call paused. As a context manager, the result resumes them on exit.

        Raises:
            `ContradictionError`: A named node is not running.
        """
        with self._lock() as state:
            pause = partial(single_nodes.pause_nodes, state, nodes)
            paused = scheduled_actions.apply_temporarily(
                state, pause, scheduled_actions.RESUME, for_s
            )
        return AffectedNodes(paused, self._resume_if_alive)

    def resume(self, *nodes: str) -> tuple[str, ...]:
        """Resume paused nodes with SIGCONT.

        Args:
            *nodes: The nodes to resume. The default is all paused nodes.

        Returns:
            The nodes that were resumed by this call.

        Raises:
            `ContradictionError`: A named node has no process.
        """
        with self._lock() as state:
            return single_nodes.resume_nodes(state, nodes)

    def wipe(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        """Delete the data on nodes to simulate disk loss.

        Nodes that were running or dead restart empty and rebuild from their peers. Stopped nodes
        stay stopped.

        Args:
            *nodes: The nodes to wipe. The default is all nodes.
            wait: Whether to wait until the restarted nodes are ready.

        Returns:
            The nodes that were wiped.

        Raises:
            `NodeStartError`: A node failed to restart.
            `WaitTimeoutError`: The nodes were not ready within `timeout_s`.
        """
        with self._lock() as state:
            return single_nodes.wipe_nodes(state, nodes, timeout_s=self.timeout_s if wait else None)

    # ------------------------------------------------------------------ membership

    @property
    def members(self) -> Members:
        """The step-by-step membership interface: plan, begin, follow or cancel a change."""
        return Members(self.directory, self._caller)

    def add_node(
        self, name: str | None = None, *, capacity: float = 1.0, zone: str = "", dc: str = ""
    ) -> str:
        """Bootstrap a new node, and wait until it has streamed its share of the ring.

        Args:
            name: The node's name. The default is the first unused one of `n1`, `n2` and so on.
            capacity: The node's relative capacity, which determines its share of the ring.
            zone: The node's zone.
            dc: The node's data center. This is required if the cluster has data centers.

        Returns:
            The name of the new node.

        Raises:
            `ContradictionError`: The name is in use, or another change started first.
            `ConfigError`: The name or capacity is invalid.
            `InvalidRequestError`: `dc` is missing or unknown, or the nodes rejected the change.
            `NodeStartError`: The node failed to start.
            `ClusterUnreachableError`: The existing nodes do not respond.
            `WaitTimeoutError`: The change did not start within `timeout_s`, or did not finish
                within 10 minutes. A change that has started continues in the background.
            `KvctlError`: The change was rolled back.
        """
        names = () if name is None else (name,)
        change = bootstrap_request(self.config, names, capacity=capacity, zone=zone, dc=dc)
        self._change_members(change)
        return change.joining[0].name

    def remove_node(self, *nodes: str, lost: bool = False) -> None:
        """Decommission nodes: stream their data to the other nodes, then stop and delete them.

        Args:
            *nodes: The names of the nodes to remove.
            lost: Whether to force-remove the nodes without streaming, because their disks are
                permanently lost. This issues a Python warning if data may be lost, or if a node
                is still running.

        Raises:
            `ConfigError`: A node does not exist.
            `InvalidRequestError`: The removal is impossible, for example if no node would remain.
            `ContradictionError`: Another membership change started first.
            `ClusterUnreachableError`: The remaining nodes do not respond.
            `WaitTimeoutError`: The change did not start within `timeout_s`, or did not finish
                within 10 minutes. A change that has started continues in the background.
            `KvctlError`: The change was rolled back.
        """
        change = decommission_request(self.config, nodes, gives_up=lost)
        self._change_members(change)

    def replace_node(self, node: str, *, lost: bool = False) -> str:
        """Replace a node with a new one that has the same capacity, zone and data center.

        Args:
            node: The name of the node to decommission.
            lost: Whether to force-remove the node without streaming, as in `remove_node`.

        Returns:
            The name of the new node. Raises the same errors as `add_node` and `remove_node`.
        """
        change = replacement_request(self.config, node, gives_up=lost)
        self._change_members(change)
        return change.joining[0].name

    # ------------------------------------------------------------------ network faults

    @property
    def network(self) -> Network:
        """The network fault interface, which needs neither the cluster lock nor running nodes."""
        return Network(self.directory, self._caller)

    def partition(self, *groups: str | Sequence[str], for_s: float | None = None) -> Injected:
        """Create a network partition by dropping all messages between groups of nodes.

        Args:
            *groups: The sides of the partition, such as `"n1", "n2,n3"`. A single group is cut
                off from all other nodes. With several, a node in no group keeps all its links.
            for_s: Seconds after which the fault heals automatically.

        Returns:
            The fault's ID, which `heal` accepts. As a context manager, it heals the fault on exit.

        Raises:
            `InvalidRequestError`: A node is unknown or in two groups, or one side is empty.
        """
        return self.network.partition(groups, for_s=for_s)

    def isolate(
        self, *nodes: str, inward: bool = True, outward: bool = True, for_s: float | None = None
    ) -> Injected:
        """Cut nodes off from all other nodes. Clients can still reach them.

        Args:
            *nodes: The nodes to isolate. The nodes of `"@b"` keep their links to each other.
            inward: Whether to drop messages sent to the nodes.
            outward: Whether to drop messages sent by the nodes.
            for_s: Seconds after which the fault heals automatically.

        Returns:
            The fault's ID, which `heal` accepts. As a context manager, it heals the fault on exit.

        Raises:
            `InvalidRequestError`: A node is unknown, or there is no link to cut.
        """
        return self.network.isolate(nodes, inward=inward, outward=outward, for_s=for_s)

    def link(self, *links: str, **options: Any) -> Injected:
        """Drop, delay or duplicate messages on specific links.

        Args:
            *links: `"n1>n2"` for one direction or `"n1<>n2"` for both. Either end can be `*` for
                all other nodes, or `@b` for the nodes in data center b.
            **options: The options of `kvctl link`: `drop=True`, `delay="200ms"`, `jitter="50ms"`,
                `loss="10%"`, `dup="5%"`, `kind="hint"`, `first=3` and `for_="1m"`. The fields of
                `FaultOptions` also work, such as `delay_ms=200`, `loss=0.1` and `for_s=60`. With
                only `kind` or `first`, the selected messages are dropped.

        Returns:
            The fault's ID, which `heal` accepts. As a context manager, it heals the fault on exit.

        Raises:
            `InvalidRequestError`: A link or an option value is invalid.
        """
        return self.network.link(links, parse_link_options(options))

    def faults(self) -> tuple[LinkFault, ...]:
        """Return the active network faults, oldest first, with hits summed over all nodes."""
        return self.network.faults()

    def heal(self, fault_id: str = "") -> Healed:
        """Heal one network fault or all of them. This does not start or resume nodes.

        Args:
            fault_id: The ID of the fault to heal. The default is all faults.

        Returns:
            A tuple of the faults that were healed.

        Raises:
            `InvalidRequestError`: No fault has that ID.
        """
        return self.network.heal(fault_id)

    # ------------------------------------------------------------------ data

    @property
    def replicas(self) -> Replicas:
        """The interface for hinted handoff, Merkle tree comparison and anti-entropy repair."""
        return Replicas(self.directory)

    def where(self, key: str | bytes, *, without: str | Sequence[str] = ()) -> PlaceDocument:
        """Return the replicas and fallback nodes of a key, as `kvctl where` does.

            cluster.kill(cluster.where("cart:17").primaries[0])

        Args:
            key: The key, as text or UTF-8 bytes. It does not have to exist.
            without: Nodes to treat as unreachable. The result's `slots` then show which fallback
                node replaces each of them.

        Returns:
            The placement. `primaries` and `fallbacks` list node names in preference list order,
            whether or not the nodes are up.

        Raises:
            `InvalidRequestError`: The key is invalid.
            `ConfigError`: A node in `without` is unknown.
            `ClusterUnreachableError`: No node is running, and the membership has changed since the
                cluster was created. If nodes run but do not respond, this is `UnavailableError`.
        """
        config, key = self.config, as_bytes(key, "key")
        check_key(key, config.limits.key_bytes_max)
        selectors = [without] if isinstance(without, str) else list(without)
        unreachable = select_nodes(config, selectors) if selectors else ()
        ring = fetch_ring(config, self.client) or initial_topology(config).ring
        return placement_document(ring, key, config.centers, unreachable)

    def flush(self, *nodes: str, timeout_s: float = 30.0) -> StorageDocument:
        """Write each node's memtable to a new SSTable, as `kvctl flush` does.

        Args:
            *nodes: The nodes to flush. Defaults to all nodes.
            timeout_s: Maximum time to wait, in seconds.

        Returns:
            Each node's storage before and after. `silent` lists the nodes that did not respond.

        Raises:
            `ConfigError`: A node is unknown.
            `ClusterUnreachableError`: None of the nodes responded.
            `UnavailableError`: The operation failed on a node, for example on a full disk.
            `WaitTimeoutError`: A node did not finish in time.
        """
        names = select_nodes(self.config, nodes)
        with self.admin_client() as admin:
            return run_storage_command(admin, FLUSH, names, timeout_s=timeout_s)

    def compact(self, *nodes: str, timeout_s: float = 30.0) -> StorageDocument:
        """Merge each node's SSTables into one, as `kvctl compact` does.

        The errors are those of `flush`. Call `flush` first to include recent writes.

        Args:
            *nodes: The nodes to compact. Defaults to all nodes.
            timeout_s: Maximum time to wait, in seconds.

        Returns:
            Each node's storage before and after. `silent` lists the nodes that did not respond.
        """
        names = select_nodes(self.config, nodes)
        with self.admin_client() as admin:
            return run_storage_command(admin, COMPACT, names, timeout_s=timeout_s)

    def backup(self, directory: Path | str) -> BackupDocument:
        """Back up all records, including every write that was acknowledged before this call.

        Args:
            directory: The directory to write the backup to.

        Returns:
            A summary with the number of keys and bytes in the backup.

        Raises:
            `InvalidRequestError`: The directory already contains a backup.
            `OSError`: The backup cannot be written.
            `StoreError`: Reading failed, as it can for `Client.scan`.
        """
        with self.client() as client:
            r = backups.overlapping_read_quorum(self.config.quorum)
            return backups.write_backup(client, self.name, Path(directory), r=r)

    def restore(self, directory: Path | str, *, replace: bool = False) -> None:
        """Restore a backup, so that the cluster holds the same records as the backup.

        Args:
            directory: A directory that `backup` wrote.
            replace: Whether to overwrite existing keys and delete those that are not in the
                backup. Otherwise the cluster must be empty.

        Raises:
            `InvalidRequestError`: The backup is invalid, or the cluster is not empty and
                `replace` is false.
            `StoreError`: A record could not be stored. The first such error is raised.
        """
        backups.read_manifest(Path(directory))
        failures: list[StoreError] = []
        with self.client() as client:
            restorer = backups.Restorer(client, lambda _, key, error: failures.append(error))
            restorer.restore(Path(directory), replace=replace)
        if failures:
            raise failures[0]

    # ------------------------------------------------------------------ monitoring

    def status(self, *, timeout_s: float = 1.0) -> ClusterStatus:
        """Run a health check on every node, as `kvctl status` does.

        Args:
            timeout_s: Seconds to wait for responses. The nodes are queried in parallel, and a
                node that does not respond in time is reported as `unresponsive`.

        Returns:
            The state of each node, and the active faults. `healthy` is true if all nodes are up.
        """
        state = self._state
        status = run_health_check(state.directory, state.config, state.run, timeout_s=timeout_s)
        missing = sidecars.missing_sidecars(state) if status.runs else []
        return status.with_details(self.network.persisted_faults(), tuple(missing))

    def wait(self, condition: str, *, timeout_s: float = 30.0) -> float:
        """Wait until a condition holds, as `kvctl wait` does.

        Args:
            condition: `"ready"`, `"converged"`, `"hints=0"`, `"noticed"`, or a liveness state
                such as `"seen n3=down"`.
            timeout_s: The maximum number of seconds to wait.

        Returns:
            The number of seconds waited.

        Raises:
            `InvalidRequestError`: The condition is invalid.
            `WaitTimeoutError`: The condition was not met in time. The message gives the reason.
        """
        return wait_for(self.directory, self.config, condition, timeout_s=timeout_s)

    def running_pids(self) -> dict[str, int]:
        """Return the pid of each node that has a process, including paused nodes, by node name."""
        return {node: process.pid for node, process in self._state.processes().items()}

    def stopping(self) -> set[str]:
        """Return the nodes that are being stopped but whose processes have not exited yet."""
        state = self._state
        return {node for node in state.processes() if state.run.node(node).wanted == STOPPED}

    # ------------------------------------------------------------------ settings

    def set_quorum(
        self,
        *,
        r: int | None = None,
        w: int | None = None,
        mode: str | None = None,
        n: int | None = None,
    ) -> QuorumChange:
        """Change R, W or the quorum mode without a restart. Omitted values stay the same.

        The change is saved in `cluster.json`, and applied on every node that responds.

        Args:
            r: The read quorum.
            w: The write quorum.
            mode: `"sloppy"` or `"strict"`.
            n: The replication factor, which must equal the current one.

        Returns:
            The new settings, and which nodes have confirmed them.

        Raises:
            `ContradictionError`: `n` differs from the current value; that requires moving data.
            `ConfigError`: The resulting settings are invalid, such as R greater than N.
            `InvalidRequestError`: A value has the wrong type.
        """
        numbers = {"quorum.n": n, "quorum.r": r, "quorum.w": w}
        return self.change_settings({**numbers, "quorum.mode": mode})

    def change_settings(self, wanted: Mapping[str, Any]) -> QuorumChange:
        """Change several settings atomically, as `kvctl config set` does.

        Quorum and autoscaler settings take effect immediately. The others take effect on each node
        when it next starts.

        Args:
            wanted: New values by full setting name, such as `{"repair.keys_per_s": 500}`. A value
                of None leaves the setting unchanged.

        Returns:
            The quorum settings, with the other changed values in `at_start`.

        Raises:
            `InvalidRequestError`: A name is unknown, or a value has the wrong type.
            `ContradictionError`: A setting is fixed at creation, such as `partitions`.
            `ConfigError`: The resulting settings are invalid.
        """
        with self._lock() as state:
            return change_settings(state, wanted)

    def set_autoscale(self, **changes: Any) -> None:
        """Change the autoscaler's settings, and start or stop it accordingly.

        Args:
            **changes: Fields of `AutoscaleConfig`, such as `enabled=True, min=3, max=6`.

        Raises:
            `ConfigError`: The resulting settings are invalid.
            `InvalidRequestError`: A value has the wrong type.
        """
        self.change_settings({f"autoscale.{name}": value for name, value in changes.items()})

    def autoscaling(self) -> AutoscaleDocument:
        """Return the autoscaler's settings, whether it is running, and its latest decision."""
        return sidecars.autoscale_document(self.directory, self.config)

    def set_gateway(self, settings: GatewaySettings | None) -> None:
        """Start, reconfigure or stop the Redis gateway, and wait until it accepts connections.

        Args:
            settings: The gateway's port and password file, or None to stop the gateway.

        Raises:
            `ConfigError`: The password file cannot be used.
            `NodeStartError`: The port is in use, or the gateway failed to start.
            `WaitTimeoutError`: The gateway did not accept connections in time.
        """
        with self._lock() as state:
            sidecars.set_gateway(state, settings)

    def gateway(self) -> GatewayDocument:
        """Return the Redis gateway's port and pid, and whether it is accepting connections."""
        return sidecars.gateway_document(self.directory)

    def set_http_gateway(self, settings: HttpGatewaySettings | None) -> None:
        """Start, reconfigure or stop the HTTP gateway, and wait until it accepts connections.

        Args:
            settings: The gateway's port and token file, or None to stop the gateway.

        Raises:
            `ConfigError`: The token file cannot be used.
            `NodeStartError`: aiohttp is missing, the port is in use, or the gateway failed to
                start.
            `WaitTimeoutError`: The gateway did not accept connections in time.
        """
        with self._lock() as state:
            sidecars.set_gateway(state, settings, HTTP)

    def http_gateway(self) -> GatewayDocument:
        """Return the HTTP gateway's port and pid, and whether it is accepting connections."""
        return sidecars.gateway_document(self.directory, HTTP)

    def run_scheduled_action(self, action_id: str) -> None:
        """Run a scheduled action, unless a later command has canceled it.

        The background processes behind `for_s` and `--ttl` call this method.

        Args:
            action_id: The ID under which the action is recorded in the registry.
        """
        with self._lock() as state:
            has_expired = scheduled_actions.run_action(state, action_id)
        if has_expired:
            self.down()

    def _change_members(self, change: MembershipChange) -> None:
        self.members.execute(change, timeout_s=self.timeout_s)

    def _lock(self) -> AbstractContextManager[LockedState]:
        return lock_cluster(self.directory, self._caller)

    @property
    def _state(self) -> LockedState:
        """The current configuration and run state, loaded without the lock for read-only use."""
        return LockedState(self.directory, self.config)

    # Names from earlier releases
    asking = admin_client
    run_deferred = run_scheduled_action
