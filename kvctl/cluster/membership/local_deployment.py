"""The `Deployment` of a cluster of local processes.

A new node gets ports, an encryption key and an entry in `cluster.json`. Its process starts before
the topology lists it, so that it can report its disk UUID, but it serves no requests yet.
"""

import shutil
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import msgspec

from kvctl.cluster.faults.injection import Network
from kvctl.cluster.history.recorder import History, Step, now_ms
from kvctl.cluster.lifecycle.data_safety import save_losing_disk
from kvctl.cluster.lifecycle.last_copies import (
    has_last_copies,
    keeps_acknowledged_writes,
    report_loss_to_watches,
)
from kvctl.cluster.lifecycle.nodes import (
    record_identity,
    save_overruled_disks,
    start_nodes,
    stop_nodes,
)
from kvctl.cluster.lost_found.removed_disks import removed_disks, unused_disk_path
from kvctl.cluster.membership.deployment import POLL_INTERVAL_S, Deployment, LockedDeployment
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.admin_connections import Snapshots
from kvctl.cluster.processes.orphans import was_started_in
from kvctl.cluster.processes.readiness import start_failure
from kvctl.cluster.processes.spawn import spawn_membership_finalizer
from kvctl.cluster.slow_motion import timeout_clause
from kvctl.cluster.state.autoscale import untrack_added_node
from kvctl.cluster.state.locked_state import LockedState, lock_cluster
from kvctl.cluster.state.process_registry import ClusterRun, Registry
from kvctl.engine.caller import Caller
from kvctl.engine.operator_events import OperatorAction
from kvctl.errors import HomeError, NodeStartError
from kvctl.paths import REMOVED_FOLDER, ClusterDirectory, make_private_directory
from kvctl.paths.lock import command_line
from kvctl.paths.selection import is_temporary_home
from kvctl.processes.discovery import ProcessState, process_state, terminate_processes
from kvctl.processes.polling import poll
from kvctl.processes.ports import find_ports
from kvctl.text.node_names import natural_order
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.config.forced_removals import Removals
from kvctl_node.config.loader import read_removals
from kvctl_node.config.node_layout import KEPT_BY_WIPE
from kvctl_node.config.permissions import is_missing
from kvctl_node.protocol.admin_messages import CHANGES
from kvctl_node.runtime.curve_keys import create_keys
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.lost_found import LostFound
from kvctl_node.storage.offline_identity import read_topology
from kvctl_node.topology.cluster_map import ClusterMap

_GRACE_S = 1.0


class LocalDeployment(Deployment):
    """The cluster in a directory."""

    def __init__(self, directory: ClusterDirectory, caller: Caller) -> None:
        self._directory = directory
        self._caller = caller

    @property
    def config(self) -> ClusterConfig:
        return self._directory.load()

    @property
    def run(self) -> ClusterRun:
        stored = Registry(self._directory.home).read(self._directory.name)
        return stored.for_cluster(self.config.cluster_id)

    @property
    def removals(self) -> Removals:
        return read_removals(self._directory.path)

    def admin(self) -> AdminClient:
        return AdminClient(self._directory, self.config)

    @contextmanager
    def lock(self) -> Iterator[LockedDeployment]:
        with lock_cluster(self._directory, self._caller) as state:
            yield LockedLocalDeployment(state)

    def reject_other_releases(self) -> None:
        LockedState(self._directory, self.config).reject_other_releases()

    def has_last_copies(self, names: Sequence[str]) -> bool | None:
        if is_temporary_home(self._directory.home):  # A test or a demo may lose data on purpose.
            return None
        return has_last_copies(LockedState(self._directory, self.config, self._caller), names)

    def keeps_acknowledged_writes(self, names: Sequence[str]) -> bool:
        state = LockedState(self._directory, self.config, self._caller)
        return keeps_acknowledged_writes(state, names)

    def record_history(self, step: Step) -> None:
        History(self._directory, self._caller.warn).record(step)

    @property
    def requester(self) -> str:
        """Another program's arguments are left out, because they may contain secrets."""
        line = command_line()
        program = line if line.startswith("kvctl ") else Path(sys.argv[0]).name
        return self._caller.command or program

    def timeout_clause(self) -> str:
        return timeout_clause(self._directory)

    def spawn_finalizer(self) -> None:
        if self._directory.exists():
            spawn_membership_finalizer(self._directory)

    def notify(self, message: str) -> None:
        self._caller.notify(message)

    def monotonic(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)


class LockedLocalDeployment(LocalDeployment, LockedDeployment):
    """The cluster whose lock `state` holds."""

    def __init__(self, state: LockedState) -> None:
        super().__init__(state.directory, state.caller)
        self._state = state

    @property
    def config(self) -> ClusterConfig:
        return self._state.config

    @property
    def run(self) -> ClusterRun:
        return self._state.run

    def save(self, config: ClusterConfig) -> None:
        self._state.save(config)

    def record_cluster(self, run: ClusterRun) -> None:
        self._state.record_cluster(run)

    def record_removals(self, removals: Removals) -> None:
        self._state.record_removals(removals)

    def record_snapshots(self, snapshots: Snapshots) -> None:
        self._state.record_snapshots(snapshots)

    def start_new_nodes(self, specs: Sequence[NodeSpec], *, timeout_s: float) -> dict[str, str]:
        return start_new_nodes(self._state, specs, timeout_s=timeout_s)

    def stop_nodes(self, names: Sequence[str]) -> None:
        stop_nodes(self._state, names, grace_s=_GRACE_S)

    def stored_topology(self, name: str) -> ClusterMap | None:
        return None if self._state.processes([name]) else read_topology(self._directory.node(name))

    def save_overruled_disks(self, names: Sequence[str]) -> None:
        save_overruled_disks(self._state, names)

    def discard_node(self, name: str, *, is_empty: bool) -> None:
        discard_node(self._state, name, is_empty=is_empty)


def start_new_nodes(
    state: LockedState, specs: Sequence[NodeSpec], *, timeout_s: float
) -> dict[str, str]:
    """Configure and start new nodes, and return their disk UUIDs. Raises as `start_nodes` does."""
    names = [new_spec.name for new_spec in specs]
    nodes = find_ports(state.directory, state.config.nodes + tuple(specs))
    for name in names:
        _set_aside_leftover(state, name)
    state.update_nodes(names, ring_epoch=0)  # Otherwise, their directories would count as lost.
    create_keys(state.directory.keys, names)
    nodes = tuple(sorted(nodes, key=lambda spec: natural_order(spec.name)))
    state.save(msgspec.structs.replace(state.config, nodes=nodes, members_changed=True))
    Network(state.directory, Caller(lock_wait_s=timeout_s)).extend_faults(names)
    start_nodes(state, names)
    return _wait_for_disks(state, names, timeout_s=timeout_s)


def _set_aside_leftover(state: LockedState, name: str) -> None:
    """Move an existing directory of a node that is not configured to `lost+found`.

    Restoring a home over a later state leaves such a directory. Its disk would pass for the new
    node's, and replace the restored topology and data with its own.
    """
    cluster_path = state.directory.path
    path = state.directory.node(name)
    running = [node for node in state.host_nodes if was_started_in(node, cluster_path)]
    terminate_processes([node.identity for node in running if node.name == name])
    try:
        files = [] if is_missing(path) else [entry.name for entry in path.iterdir()]
        if files:
            has_data = not all(file.startswith(KEPT_BY_WIPE) for file in files)
            reason = "its directory was left over from an earlier node with the same name"
            LostFound(cluster_path).move([path], name, reason, may_be_last_copy=has_data)
    except OSError as error:
        raise HomeError(
            f"cannot move the leftover directory {path} to lost+found: {error.strerror}",
            hint="move it out of the cluster's directory, then try again",
        ) from error


def _wait_for_disks(
    state: LockedState, names: Sequence[str], *, timeout_s: float
) -> dict[str, str]:
    """Wait until the new nodes respond, and return their disk UUIDs by node name."""
    processes = state.processes(names)
    with AdminClient(state.directory, state.config) as nodes:
        for _ in poll(timeout_s, every_s=POLL_INTERVAL_S):
            responses = nodes.broadcast(CHANGES, names)
            if len(responses) == len(names):
                return {name: response.uuid for name, response in responses.items()}
            for name in names:
                if process_state(processes.get(name)) is ProcessState.GONE:
                    raise start_failure(state.directory, name, state.run.node(name).nonce)
    late = ", ".join(name for name in names if name not in responses)
    raise NodeStartError(
        f"{late} did not respond within {timeout_s:g} s of starting",
        hint="on a busy machine, allow more time with `--timeout 60s`",
    )


def discard_node(state: LockedState, name: str, *, is_empty: bool) -> None:
    """Stop a non-member and remove its directory, so that its name can be reused.

    If `is_empty` is true, the directory holds nothing of value and is deleted. Otherwise it is
    moved aside: to `lost+found` after a split, and to `removed` in any other case. The node's
    events are kept, and so is its encryption key, because clients associate it with the name.
    """
    stop_nodes(state, (name,))
    if not is_empty:
        report_loss_to_watches(state, (name,))
    Network(state.directory, state.caller).end_faults_of(name)
    record_identity(state, name)  # The events of a later namesake must follow this node's.
    state.keep_events(name)
    save_overruled_disks(state, (name,))
    if state.run.was_split and not is_empty:
        save_losing_disk(state, name)
    specs = tuple(spec for spec in state.config.nodes if spec.name != name)
    state.save(msgspec.structs.replace(state.config, nodes=specs))
    state.log_action(OperatorAction.REMOVE, [name], now_ms())
    path, aside = state.directory.node(name), unused_disk_path(state.directory, name)
    try:
        if not is_missing(path):
            make_private_directory(aside.parent)
            durable_file.rename(path, aside)
            if is_empty:
                shutil.rmtree(aside)
    except OSError as error:
        raise HomeError(f"cannot remove node directory {path}: {error.strerror}") from error
    state.update_nodes((name,), given_up=False, proposed_epoch=0, ring_epoch=0)
    untrack_added_node(state.directory, name)
    if aside in removed_disks(state.directory):
        state.caller.notify(
            f"moved the disk of {name} to {REMOVED_FOLDER}/{aside.name}; if data is missing, run "
            f"`kvctl -c {state.config.name} recover` to see how to restore it"
        )
