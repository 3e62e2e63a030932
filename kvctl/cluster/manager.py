"""A cluster on this machine, with a method for each thing that can be done to it.

    with kvctl.Cluster(nodes=3) as cluster:          # a new one, removed at the end of the block
        client = cluster.client()
        client.put("greeting", b"hello")
        cluster.kill("n2")

    kvctl.Cluster(name="shop").kill("n2")            # the one that `kvctl -c shop up` started

Commands, the dashboard, demos, `kvctl check`, fixtures and scripts all call these methods. Each has
done what it says when it returns. Changes take the cluster's lock, observing takes none. All state
is on disk, so many `Cluster`s, in many processes, may be the same one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Self

from kvctl.client import Client, connect
from kvctl.cluster.config.apply import change_settings
from kvctl.cluster.config.up_options import UpOptions
from kvctl.cluster.faults.injection import FaultOptions, Healed, Injected, Network
from kvctl.cluster.lifecycle import nodes as single_nodes
from kvctl.cluster.lifecycle import scheduled_actions, sidecars
from kvctl.cluster.lifecycle.up_down import bring_up, take_down
from kvctl.cluster.membership.change_request import joining, leaving, replacing
from kvctl.cluster.membership.manager import Members
from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.cluster.monitoring.models import ClusterStatus, UpReport
from kvctl.cluster.monitoring.status import observe
from kvctl.cluster.monitoring.wait import wait_for
from kvctl.cluster.processes.discovery import GRACE_S
from kvctl.cluster.processes.temporary_home import TemporaryHome
from kvctl.cluster.processes.version_skew import refuse_strangers
from kvctl.cluster.repair import Replicas
from kvctl.cluster.state.autoscale import AutoscaleDocument
from kvctl.cluster.state.lock import Caller
from kvctl.cluster.state.locked_state import HeldState, hold
from kvctl.cluster.state.registry import STOPPED
from kvctl.errors import ClusterNotFoundError
from kvctl.gateway.settings import GatewaySettings
from kvctl.paths import ClusterDirectory, cluster_directories, cluster_directory, home_directory
from kvctl.schemas.cluster import DownDocument, GatewayDocument
from kvctl.schemas.data import BackupDocument
from kvctl.schemas.settings import QuorumChange
from kvctl.transfer import backup as backups
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.protocol.link_fault import LinkFault

REMEMBERED = 40
"""How many of its last requests a client keeps, for whoever looks into a failure."""


class ClusterManager:
    """A cluster of the user's, by its name, or a new one in a temporary home.

    Methods take nodes as the commands do, `"n1", "n2"` or `"n1,n2"`; no name at all means every
    node, an unknown one raises `ConfigError`. With `for_s` a detached process undoes after so many
    seconds what was done. All that need an existing cluster raise `ClusterNotFoundError`, and those
    that change it `LockedError` if another command keeps it.
    """

    def __init__(
        self,
        nodes: int | None = None,
        *,
        name: str = "",
        home: Path | None = None,
        replicas: int | None = None,
        r: int | None = None,
        w: int | None = None,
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
        """Starts nothing yet.

        `name`: of a cluster that lasts, in `home` (default: as for `kvctl.connect`). Without a
        name it is a new one, which begins with `with` or `start_all` and ends with the block.
        The rest is as for `kvctl up`, when `start_all` makes the cluster; a `config` sets
        everything else.
        """
        if home is not None and not name:
            raise InvalidRequestError(
                "a persistent cluster needs a name: home was given without name",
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
        """The cluster's name within its home."""
        self._lasts = bool(name)
        self._home = (home or home_directory()).absolute() if name else None
        self._temporary: TemporaryHome | None = None
        self.timeout_s = timeout_s
        """How long nodes may take to start."""
        self._caller = caller
        self._clients: list[Client] = []
        self._first_quorum: QuorumConfig | None = None
        """The one that `start_all` found."""

    def __enter__(self) -> Self:
        self.start_all()
        return self

    def __exit__(self, *exception: object) -> None:
        if self._lasts:
            self._close_clients()
        else:
            self.remove()

    # ------------------------------------------------------------------ the whole cluster

    def start_all(self) -> None:
        """Make and start the cluster, as far as need be; what `with` does first. Raises as `up`."""
        if not self._lasts:
            assert self._temporary is None, "the cluster has already been started"
            self._temporary = TemporaryHome()
            self._home = self._temporary.path
        try:
            self.up(self._options)
        except BaseException:
            if not self._lasts:
                self.remove()
            raise
        self._first_quorum = self.config.quorum

    def up(self, options: UpOptions | None = None, *, wait: bool = True) -> UpReport:
        """Make the cluster if there is none, start or resume what does not run, and wait until
        every node serves and sees every other (not with `wait=False`). Without `options` it is made
        as this object was told.

        Idempotent. Raises `ContradictionError` naming an option that contradicts the cluster,
        `ConfigError`, `NodeStartError`, `WaitTimeoutError`.
        """
        wanted = options or (UpOptions() if self.directory.exists() else self._options)
        return bring_up(
            self.directory, wanted, self._caller, timeout_s=self.timeout_s if wait else None
        )

    def down(self, *, purge: bool = False, grace_s: float = GRACE_S) -> DownDocument:
        """Stop every process of the cluster, those kvctl had forgotten too. Idempotent.

        `purge`, and an ephemeral cluster, delete its directory with all data: nodes are killed, for
        they have nothing to keep. Else SIGKILL ends only a node that outlives `grace_s` seconds.
        """
        return take_down(self.directory, self._caller, purge=purge, grace_s=grace_s)

    def remove(self) -> None:
        """Stop every process and delete all data; what `with` does last to a new one. Idempotent.
        In a process forked from the one that started it, this only closes its clients."""
        self._close_clients()
        temporary = self._temporary
        if not self._lasts and (temporary is None or not temporary.is_ours):
            return
        try:
            # Others may have been made in its temporary home, which goes with it.
            others = [] if temporary is None else cluster_directories(temporary.path)
            for directory in (self.directory, *(one for one in others if one.name != self.name)):
                with suppress(ClusterNotFoundError):  # never made, or taken down already
                    take_down(directory, self._caller, purge=True, grace_s=GRACE_S)
        finally:
            if temporary is not None:
                temporary.remove()
                self._temporary = self._home = None

    def reset(self) -> None:
        """Make it as new: no fault, no hint held back, every node up, the first quorum, and no key.
        Members that came or went stay so, unless it was deleted since `start_all`: then it is made
        again. Raises `WaitTimeoutError`, and what `up` raises."""
        if self._first_quorum is not None and self._home is None:
            self.start_all()
        elif self._first_quorum is not None and not self.directory.exists():
            self.up()
        self.resume()  # a node that is healed while paused keeps its faults for up to a second
        self.heal()
        quorum = self._first_quorum or self.config.quorum
        if self.config.quorum != quorum:
            self.set_quorum(r=quorum.r, w=quorum.w, mode=quorum.mode)
        if not self.status().healthy:
            self.up()
        self.replicas.hold_hints(False)
        for condition in ("ready", "converged"):  # a node that is rebuilt does not know its keys
            self.wait(condition, timeout_s=self.timeout_s)
        self.replicas.delete_all()

    # ------------------------------------------------------------------ what it consists of

    @property
    def home(self) -> Path:
        """Where it is kept; `KVCTL_HOME` for commands that are to act on this cluster."""
        if self._home is None:
            hint = "start it with `with kvctl.Cluster(nodes=3) as cluster: ...`"
            raise ClusterNotFoundError("the cluster has not been started", hint=hint)
        return self._home

    @property
    def directory(self) -> ClusterDirectory:
        """The cluster's directory, with configuration, keys and the nodes' data."""
        return cluster_directory(self.name, self.home)

    @property
    def config(self) -> ClusterConfig:
        """The configuration as it is now, ports and all."""
        return self.directory.load()

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes."""
        return self.config.names

    def client(self, **options: Any) -> Client:
        """A new client, closed with the cluster. `options` are those of `kvctl.connect`."""
        client = connect(self.name, home=self.home, **{"remember": REMEMBERED, **options})
        self._clients = [*self.clients, client]
        return client

    @property
    def clients(self) -> tuple[Client, ...]:
        """Those that `client` made and nobody closed."""
        return tuple(one for one in self._clients if not one.closed)

    def _close_clients(self) -> None:
        for client in self._clients:
            client.close()
        self._clients.clear()

    def asking(self) -> NodeCommands:
        """Connections to all nodes, for operators' questions; a context manager."""
        return NodeCommands(self.directory, self.config)

    # ------------------------------------------------------------------ what happens to nodes

    def start(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        """Start nodes; on return they serve and the running nodes see them. Returns those started.

        Raises `ContradictionError` for a paused node, `NodeStartError`, `WaitTimeoutError`.
        """
        with self._held() as held:
            return single_nodes.start_nodes(held, nodes, timeout_s=self.timeout_s if wait else None)

    def stop(
        self, *nodes: str, for_s: float | None = None, grace_s: float = GRACE_S
    ) -> tuple[str, ...]:
        """Stop nodes cleanly; they are gone on return. Returns those that ran."""
        with self._held() as held:
            stop = partial(single_nodes.stop_nodes, held, nodes, grace_s=grace_s)
            return scheduled_actions.for_a_time(
                held, lambda: stop()[0], scheduled_actions.START, for_s
            )

    def restart(self, *nodes: str, wait: bool = True, rolling: bool = False) -> tuple[str, ...]:
        """Stop nodes cleanly and start them; on return they serve. Returns all of them.

        `rolling`: one after the other, each when no hint is left and all replicas agree, so that
        no two replicas are ever away.
        """
        if not rolling:
            with self._held() as held:
                return single_nodes.restart_nodes(
                    held, nodes, timeout_s=self.timeout_s if wait else None
                )
        state = self._state
        names = state.chosen(nodes)
        refuse_strangers(state.processes())  # they could not say whether they agree
        for name in names:
            self.wait("converged", timeout_s=self.timeout_s)
            self.restart(name)
            self._caller.notify(f"{name} is back up")
        self.wait("converged", timeout_s=self.timeout_s)
        return names

    def kill(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        """SIGKILL nodes; they are gone on return, and `dead`. Returns those that ran."""
        with self._held() as held:
            kill = partial(single_nodes.kill_nodes, held, nodes)
            return scheduled_actions.for_a_time(held, kill, scheduled_actions.START, for_s)

    def pause(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        """SIGSTOP nodes; they stand still on return. Returns those that did not before."""
        with self._held() as held:
            pause = partial(single_nodes.pause_nodes, held, nodes)
            return scheduled_actions.for_a_time(held, pause, scheduled_actions.RESUME, for_s)

    def resume(self, *nodes: str) -> tuple[str, ...]:
        """SIGCONT nodes; they run on return. Returns those that were paused."""
        with self._held() as held:
            return single_nodes.resume_nodes(held, nodes)

    def wipe(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        """Delete the nodes' data, as a lost disk would; nodes that ran serve again, empty."""
        with self._held() as held:
            return single_nodes.wipe_nodes(held, nodes, timeout_s=self.timeout_s if wait else None)

    # ------------------------------------------------------------------ who belongs to it

    @property
    def members(self) -> Members:
        """Changes of members step by step: planned, begun, followed, taken back."""
        return Members(self.directory, self._caller)

    def add_node(
        self, name: str | None = None, *, capacity: float = 1.0, zone: str = "", dc: str = ""
    ) -> str:
        """Have one more server join; on return it owns its share. Its name."""
        names = () if name is None else (name,)
        wanted = joining(self.config, names, capacity=capacity, zone=zone, dc=dc)
        self.members.carry_out(wanted, timeout_s=self.timeout_s)
        return wanted.joining[0].name

    def remove_node(self, *nodes: str, lost: bool = False) -> None:
        """Have nodes hand over what they own, and leave; they are gone on return.

        `lost`: their disks never return, and nobody waits for what is on them. Warns of what that
        costs.
        """
        wanted = leaving(self.config, nodes, gives_up=lost)
        self.members.carry_out(wanted, timeout_s=self.timeout_s)

    def replace_node(self, node: str, *, lost: bool = False) -> str:
        """Put a new server in the place of another, which is gone on return. The new one's name."""
        wanted = replacing(self.config, node, gives_up=lost)
        self.members.carry_out(wanted, timeout_s=self.timeout_s)
        return wanted.joining[0].name

    # ------------------------------------------------------------------ what happens to links

    @property
    def network(self) -> Network:
        """The links between the nodes. It needs no lock of the cluster, and no running node."""
        return Network(self.directory, self._caller)

    def partition(self, *groups: str | Sequence[str], for_s: float | None = None) -> Injected:
        """Cut all links between groups of nodes, such as `"n1", "n2,n3"`; the fault's id.

        One group alone is cut off from the rest. Raises `InvalidRequestError`.
        """
        return self.network.partition(groups, for_s=for_s)

    def isolate(
        self, *nodes: str, inward: bool = True, outward: bool = True, for_s: float | None = None
    ) -> Injected:
        """Cut all links to (`inward`) and from (`outward`) nodes; the fault's id."""
        return self.network.isolate(nodes, inward=inward, outward=outward, for_s=for_s)

    def link(self, *links: str, **options: Any) -> Injected:
        """Break links such as `n1>n2`; `options` are those of `FaultOptions`. The fault's id."""
        return self.network.link(links, FaultOptions(**options))

    def faults(self) -> tuple[LinkFault, ...]:
        """The faults in force, with the hits of all nodes."""
        return self.network.faults()

    def heal(self, fault_id: str = "") -> Healed:
        """Lift one fault, or all; what was lifted."""
        return self.network.heal(fault_id)

    # ------------------------------------------------------------------ what it holds

    @property
    def replicas(self) -> Replicas:
        """The copies of keys: hints, comparisons, repair."""
        return Replicas(self.directory)

    def backup(self, directory: Path | str) -> BackupDocument:
        """Write all records into a directory, with every write that was acknowledged before.

        Raises `InvalidRequestError` if there is a backup already, `OSError`, and what a scan does.
        """
        with self.client() as client:
            r = backups.r_for_all_writes(self.config.quorum)
            return backups.write_backup(client, self.name, Path(directory), r=r)

    def restore(self, directory: Path | str, *, replace: bool = False) -> None:
        """Make it hold the same as a backup. Unless it may `replace` records, it has to be empty.

        Raises `InvalidRequestError`, or why the first record that failed was not stored.
        """
        backups.read_summary(Path(directory))
        failures: list[StoreError] = []
        with self.client() as client:
            restorer = backups.Restorer(client, lambda _, key, error: failures.append(error))
            restorer.restore(Path(directory), replace=replace)
        if failures:
            raise failures[0]

    # ------------------------------------------------------------------ what is true of it

    def status(self, *, timeout_s: float = 1.0) -> ClusterStatus:
        """The facts; a node that does not answer costs `timeout_s`, once."""
        state = self._state
        status = observe(state.directory, state.config, state.run, timeout_s=timeout_s)
        missing = sidecars.missing_beside(state) if status.runs else []
        return status.among(self.network.remembered(), tuple(missing))

    def wait(self, condition: str, *, timeout_s: float = 30.0) -> float:
        """Wait for what `kvctl wait` waits for; the seconds it took. Raises `WaitTimeoutError`."""
        return wait_for(self.directory, self.config, condition, timeout_s=timeout_s)

    def running_pids(self) -> dict[str, int]:
        """Node → pid of those that have a process, paused ones included."""
        return {node: process.pid for node, process in self._state.processes().items()}

    def stopping(self) -> set[str]:
        """Nodes that were asked to stop, and still have a process."""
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
        """Change R, W or mode: in cluster.json, and live in every node that answers.

        Raises `ContradictionError` if N would change, which needs data moved; `ConfigError`.
        """
        numbers = {"quorum.n": n, "quorum.r": r, "quorum.w": w}
        return self.change_settings({**numbers, "quorum.mode": mode})

    def change_settings(self, wanted: Mapping[str, Any]) -> QuorumChange:
        """Change settings by their full names: those of `quorum` live, the others as nodes start.
        Raises `InvalidRequestError`, and what `set_quorum` raises."""
        with self._held() as held:
            return change_settings(held, wanted)

    def set_autoscale(self, **changes: Any) -> None:
        """Change settings of `AutoscaleConfig`, and start or end what watches the load."""
        self.change_settings({f"autoscale.{name}": value for name, value in changes.items()})

    def autoscaling(self) -> AutoscaleDocument:
        """Its settings, and what it found when it last looked."""
        return sidecars.autoscale_document(self.directory, self.config)

    def set_gateway(self, settings: GatewaySettings | None) -> None:
        """Let clients of Redis in, or no longer (None). Returns when they can connect."""
        with self._held() as held:
            sidecars.set_gateway(held, settings)

    def gateway(self) -> GatewayDocument:
        """Where clients of Redis connect, and whether they can."""
        return sidecars.gateway_document(self.directory)

    def run_deferred(self, action_id: str) -> None:
        """Do what was deferred under this id, if it is still meant; else nothing."""
        with self._held() as held:
            is_over = scheduled_actions.act(held, action_id)
        if is_over:
            self.down()

    def _held(self) -> AbstractContextManager[HeldState]:
        return hold(self.directory, self._caller)

    @property
    def _state(self) -> HeldState:
        """What is written down now, for who only reads it."""
        return HeldState(self.directory, self.config)
