"""What is written down of a cluster, for the command that holds its lock.

The lock is held for as long as a `HeldState` is used, so configuration and run state change only
through it. Every change of the run state is written before the next step, so that a
command that dies half-way leaves a registry that is right about what was done so far.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
from typing import Any

from msgspec.structs import replace

from kvctl.cluster.monitoring.admin_connections import AdminConnections, Snapshots
from kvctl.cluster.monitoring.status import locate
from kvctl.cluster.node_selectors import chosen_nodes
from kvctl.cluster.processes.discovery import (
    FoundNode,
    ProcessIdentity,
    ProcessState,
    find_nodes,
    running_among,
    state_of,
)
from kvctl.cluster.processes.spawn import replace_deferred
from kvctl.cluster.state.lock import Caller
from kvctl.cluster.state.registry import ClusterRun, NodeRun, Registry
from kvctl.paths import ClusterDirectory
from kvctl_node import VERSION
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ConfigError, OpenFilesError

_ASK_S = 0.5


class HeldState:
    """Configuration and run state of one cluster, exclusively."""

    def __init__(
        self,
        directory: ClusterDirectory,
        config: ClusterConfig,
        caller: Caller = Caller(),  # noqa: B008 - immutable
    ) -> None:
        self.directory = directory
        self.config = config
        self.caller = caller
        self._registry = Registry(directory.home)
        self.run = self._registry.read(directory.name).of(config.cluster_id)
        self.snapshots: Snapshots = {}
        """What nodes said when they were last asked."""

    def save(self, config: ClusterConfig) -> None:
        """Replace the configuration, durably, which may shut out earlier versions for good.

        Raises `ConfigError` if it makes no sense: no command could open the cluster with it.
        """
        config.validate()
        if self.directory.is_of_earlier_layout():
            self.caller.warn(
                f"upgrading cluster {config.name!r}: kvctl releases before {VERSION} will no "
                "longer be able to open it; see `kvctl help upgrade`"
            )
            replace_deferred(self.directory)
        self.config = self.directory.save(config)

    def chosen(self, wanted: Sequence[str]) -> tuple[str, ...]:
        """The nodes that these words name. Raises as `chosen_nodes`."""
        return chosen_nodes(self.config, wanted)

    def processes(self, names: Iterable[str] | None = None) -> dict[str, ProcessIdentity]:
        """The living processes of the named nodes (default: all)."""
        named = self.config.names if names is None else names
        return locate(self.directory, self.run, named, search=self._found_here)

    @cached_property
    def found(self) -> list[FoundNode]:
        """All node processes of the machine. One look is enough: until the lock is released, nobody
        else starts nodes of this cluster."""
        return find_nodes()

    def _found_here(self) -> list[FoundNode]:
        here = (one for one in self.found if one.directory == self.directory.path)
        return [one for one in here if state_of(one.identity) is not ProcessState.GONE]

    def remember(self, changed: Mapping[str, NodeRun]) -> None:
        """Replace what is remembered of some nodes, durably."""
        self.remember_cluster(self.run.with_nodes(changed))

    def remember_cluster(self, run: ClusterRun) -> None:
        """Replace all that is remembered of the cluster, durably, except its faults.

        Those have a lock of their own, so that `heal` need not wait for a command that is waiting
        for nodes which cannot see each other.
        """

        def keep_faults(known: ClusterRun) -> ClusterRun:
            if known.cluster_id != run.cluster_id:
                return run
            return replace(run, faults=known.faults, faults_made=known.faults_made)

        self.run = self._registry.update(self.directory.name, keep_faults)

    def remember_of(self, names: Iterable[str], **changes: Any) -> None:
        """Replace some fields of what is remembered of these nodes."""
        self.remember({name: replace(self.run.node(name), **changes) for name in names})

    def remember_wanted(self, names: Iterable[str], wanted: str) -> None:
        """Note what was asked for, and that what was deferred for these nodes is off."""
        self.remember_of(names, wanted=wanted, deferred=None)

    def remember_gone(self, names: Iterable[str]) -> None:
        """Note that nodes have no process, and are not to be looked for."""
        self.remember_of(names, pid=0, started_s=0.0, nonce="")

    def remember_snapshots(self, snapshots: Snapshots) -> None:
        """Record each node's ring epoch, and its generation and actor epoch if they are higher."""
        self.snapshots = snapshots
        changed = {}
        for name, snapshot in snapshots.items():
            known = self.run.node(name)
            changed[name] = replace(
                known,
                generation=max(known.generation, snapshot.generation),
                actor_epoch=max(known.actor_epoch, snapshot.actor_epoch),
                ring_epoch=snapshot.ring_epoch,
            )
        self.remember(changed)

    def ask_running(self, names: Iterable[str] | None = None) -> Snapshots:
        """The snapshots of those of the named nodes that run and answer; none without a key."""
        running = running_among(self.processes(names))
        if not running:
            return {}
        try:
            with AdminConnections(self.config, self.directory.keys) as connections:
                return connections.ask_status(running, timeout_s=_ASK_S)
        except (ConfigError, OpenFilesError):
            return {}  # nodes are stopped and killed by signals, for which nothing is needed


@contextmanager
def hold(directory: ClusterDirectory, caller: Caller) -> Iterator[HeldState]:
    """Lock an existing cluster. Raises `ClusterNotFoundError`, `LockedError`."""
    directory.load()  # before the lock, so that a missing cluster leaves no lock file behind
    with caller.lock(directory.lock_path):
        yield HeldState(directory, directory.load(), caller)
