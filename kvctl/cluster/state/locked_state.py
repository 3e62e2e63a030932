"""A cluster's configuration and run state, for the command that holds its lock.

The lock is held while a `LockedState` is in use, so all changes go through that object. Each change
to the run state is written before the next step. If a command dies partway through, the registry
therefore reflects what it had done so far.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import Any

from msgspec.structs import replace

from kvctl.cluster.history.crashes import find_crashes
from kvctl.cluster.history.recorder import History
from kvctl.cluster.monitoring.admin_connections import AdminConnections, Snapshots
from kvctl.cluster.monitoring.status import locate_processes
from kvctl.cluster.processes.elsewhere import reject_elsewhere
from kvctl.cluster.processes.spawn import restart_background_processes, spawn_background
from kvctl.cluster.processes.version_skew import reject_other_releases
from kvctl.cluster.state.process_registry import ClusterRun, NodeRun, Registry
from kvctl.engine.caller import Caller
from kvctl.engine.node_selectors import select_nodes
from kvctl.engine.operator_events import OperatorAction
from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import (
    NodeProcess,
    ProcessIdentity,
    ProcessState,
    find_nodes,
    process_state,
    running_nodes,
)
from kvctl.processes.former_logs import keep_events
from kvctl.processes.operator_log import append_events
from kvctl.processes.polling import poll
from kvctl.processes.supervisor import ScheduledAction
from kvctl_node import VERSION
from kvctl_node.config import ClusterConfig
from kvctl_node.config.forced_removals import Removals
from kvctl_node.config.loader import read_removals
from kvctl_node.config.permissions import is_missing
from kvctl_node.errors import ConfigError, OpenFilesError

_REQUEST_TIMEOUT_S = 0.5
_RELEASE_TIMEOUT_S, _RELEASE_POLL_INTERVAL_S = 10.0, 0.05


class LockedState:
    """Exclusive access to the configuration and run state of one cluster."""

    def __init__(
        self,
        directory: ClusterDirectory,
        config: ClusterConfig,
        caller: Caller = Caller(),  # noqa: B008 - immutable
    ) -> None:
        self.directory = directory
        self.config = config
        self.caller = caller
        self.history = History(directory, caller.warn)
        self._registry = Registry(directory.home)
        self.run = self._registry.read(directory.name).for_cluster(config.cluster_id)
        self.snapshots: Snapshots = {}
        """The status snapshots from the most recent query."""
        self.is_scheduled = False
        """Whether the lock's holder is the timer of a `--for` option."""

    def save(self, config: ClusterConfig) -> None:
        """Save a configuration durably, which may permanently lock out earlier kvctl releases.

        Raises `ConfigError` for an invalid configuration, which no command would be able to load.
        """
        config.validate()
        if self.directory.has_older_layout():
            self.caller.warn(
                f"upgrading cluster {config.name!r} to data format "
                f"{self.directory.format_version}: kvctl releases with an older format will no "
                "longer be able to open it; see `kvctl help upgrade`"
            )
        if self.is_from_other_release():
            # A gateway or autoscaler from another release might not understand this one's data.
            restart_background_processes(self.directory)
        self.config = self.directory.save(config)

    @property
    def removals(self) -> Removals:
        """The force-removals that have begun. Raises `ConfigError` if they are unreadable."""
        return read_removals(self.directory.path)

    def record_removals(self, removals: Removals) -> None:
        """Durably replace the record of force-removals, and wait for the nodes that it releases.

        A running node reads the record only ten times per second. If one does not confirm its
        release in time, the caller is warned. That is not an error, because the record is final.
        """
        released = set(self.config.names) - removals.keys()
        with suppress(ConfigError):  # A corrupt record is replaced, and may have listed any node.
            released &= self.removals.keys()
        self.directory.save_removals(removals)
        if unconfirmed := self._await_release(sorted(released)):
            self.caller.warn(
                f"{', '.join(unconfirmed)} did not confirm the end of the force-removal within "
                f"{_RELEASE_TIMEOUT_S:g} s, and may still reject requests; run "
                f"`kvctl -c {self.config.name} status` to check"
            )

    def _await_release(self, names: Sequence[str]) -> Sequence[str]:
        """Wait until the running nodes among these report no block. Return those that have not."""
        for _ in poll(_RELEASE_TIMEOUT_S, every_s=_RELEASE_POLL_INTERVAL_S):
            snapshots = self.query_running(names)
            names = [
                name
                for name in running_nodes(self.processes(names))
                if name not in snapshots or snapshots[name].blocked
            ]
            if not names:
                break
        return names

    def is_from_other_release(self) -> bool:
        """Return True if another kvctl version or data format last wrote the directory."""
        directory = self.directory
        return directory.has_older_layout() or (
            directory.exists() and directory.written_by() != VERSION
        )

    def select_nodes(self, selectors: Sequence[str]) -> tuple[str, ...]:
        """Return the nodes that the selectors match. See `node_selectors.select_nodes`."""
        return select_nodes(self.config, selectors)

    def processes(self, names: Iterable[str] | None = None) -> dict[str, ProcessIdentity]:
        """Return the live processes of the named nodes (default: all)."""
        named = self.config.names if names is None else names
        return locate_processes(self.directory, self.run, named, search=self._live_cluster_nodes)

    def reject_elsewhere(self) -> None:
        """Raise `RunningElsewhereError` if the cluster has processes that kvctl cannot see."""
        # An empty search leaves only the registered processes, and avoids a scan of the host.
        recorded = locate_processes(self.directory, self.run, self.config.names, search=list)
        reject_elsewhere(self.directory, recorded)

    def reject_other_releases(self, *, stopping: Collection[str] = ()) -> None:
        """Raise `ClusterUnreachableError` if a node runs another kvctl release.

        The nodes that the caller is `stopping` do not count.
        """
        remaining = [name for name in self.config.names if name not in stopping]
        reject_other_releases(self.processes(remaining))

    @cached_property
    def host_nodes(self) -> list[NodeProcess]:
        """All node processes on this host.

        One scan is enough, because no other command can start this cluster's nodes until the lock
        is released.
        """
        return find_nodes()

    def _live_cluster_nodes(self) -> list[NodeProcess]:
        in_directory = (node for node in self.host_nodes if node.directory == self.directory.path)
        return [
            node for node in in_directory if process_state(node.identity) is not ProcessState.GONE
        ]

    def record_nodes(self, changed: Mapping[str, NodeRun]) -> None:
        """Durably replace the run state of the given nodes."""
        self.record_cluster(self.run.with_nodes(changed))

    def record_cluster(self, run: ClusterRun) -> None:
        """Durably replace the cluster's run state, except for its faults.

        Faults have their own lock, so that `heal` does not block on a command that is waiting for
        partitioned nodes.
        """

        def keep_faults(stored: ClusterRun) -> ClusterRun:
            if stored.cluster_id != run.cluster_id:
                return run
            return replace(run, faults=stored.faults, faults_made=stored.faults_made)

        self.run = self._registry.update(self.directory.name, keep_faults)

    def update_nodes(self, names: Iterable[str], **changes: Any) -> None:
        """Update some fields in the run state of the given nodes."""
        self.record_nodes({name: replace(self.run.node(name), **changes) for name in names})

    def record_desired_state(self, names: Iterable[str], desired: str) -> None:
        """Record whether the nodes should be running, and cancel their scheduled actions."""
        self.notice_crashes()
        self.update_nodes(names, wanted=desired, deferred=None)

    def notice_crashes(self) -> None:
        """Add the crashes to the history, before a change of the run state hides them."""
        crashes = find_crashes(self.directory, self.run)
        self.history.record(lambda ledger: ledger.notice_crashes(crashes))

    def log_action(self, action: OperatorAction, names: Sequence[str], at_ms: int) -> None:
        """Append an action to the operator log, or warn the caller if that fails.

        The startup of a new or reset cluster is not logged, because it recovers from nothing.
        """
        path = self.directory.operator_log_path
        is_new = is_missing(path) and not any(node.generation for node in self.run.nodes.values())
        if not names or (action.is_recovery and is_new):
            return
        events = [action.event(name, scheduled=self.is_scheduled) for name in names]
        try:
            append_events(path, events, at_ms=at_ms)
        except OSError as error:
            self.caller.warn(
                f"cannot write {path}: {error.strerror}; `kvctl events` will not show this "
                f"{action.name.lower()}"
            )

    def keep_events(self, name: str) -> None:
        """Save the events of a stopped node that is losing its directory, or warn the caller."""
        try:
            keep_events(self.directory, name)
        except (HomeError, OSError) as error:
            self.caller.warn(f"cannot keep the events of {name} in the cluster's history: {error}")

    def scheduled_actions(self) -> dict[str, ScheduledAction]:
        """Return the action of each node that has one."""
        return {name: node.deferred for name, node in self.run.nodes.items() if node.deferred}

    def record_scheduled(self, actions: Mapping[str, ScheduledAction | None]) -> None:
        """Replace the scheduled actions of the given nodes."""
        self.record_nodes(
            {name: replace(self.run.node(name), deferred=one) for name, one in actions.items()}
        )

    def start_timer(self, action: str, due_ms: int) -> str:
        """Start a timer's process, and return the ID of its action. Raises `NodeStartError`."""
        return spawn_background(self.directory, action, due_ms=due_ms)

    def record_exited(self, names: Iterable[str]) -> None:
        """Clear the recorded processes of the given nodes."""
        self.update_nodes(names, pid=0, started_s=0.0, nonce="")

    def record_snapshots(self, snapshots: Snapshots) -> None:
        """Record each node's ring epoch, generation and actor epoch.

        The generation and actor epoch are updated only if they are higher than the recorded values.
        """
        self.snapshots = snapshots
        changed = {}
        for name, snapshot in snapshots.items():
            node_run = self.run.node(name)
            changed[name] = replace(
                node_run,
                generation=max(node_run.generation, snapshot.generation),
                actor_epoch=max(node_run.actor_epoch, snapshot.actor_epoch),
                ring_epoch=snapshot.ring_epoch,
            )
        self.record_nodes(changed)

    def query_running(self, names: Iterable[str] | None = None) -> Snapshots:
        """Return the snapshots of the named nodes that respond, or none if connecting fails."""
        running = running_nodes(self.processes(names))
        if not running:
            return {}
        try:
            with AdminConnections(self.config, self.directory.keys) as connections:
                return connections.query_status(running, timeout_s=_REQUEST_TIMEOUT_S)
        except ConfigError, OpenFilesError:
            return {}  # stopping and killing use signals, so they work without a connection


@contextmanager
def lock_cluster(directory: ClusterDirectory, caller: Caller) -> Iterator[LockedState]:
    """Lock an existing cluster and yield its state.

    Raises `ClusterNotFoundError`, `LockedError` or `RunningElsewhereError`.
    """
    directory.load()  # fail first, so that a missing cluster gets no lock file
    with caller.lock(directory.lock_path):
        state = LockedState(directory, directory.load(), caller)
        state.reject_elsewhere()
        yield state
