"""The implementation of `kvctl up` and `kvctl down`.

`up` creates the cluster if necessary, then starts or resumes its nodes. It is idempotent, and
leaves no directory behind if the cluster cannot be created. If it gives up on the registry's lock,
it also stops the processes that it has started.
"""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import msgspec

from kvctl.cluster.faults.injection import Network
from kvctl.cluster.lifecycle import nodes, scheduled_actions
from kvctl.cluster.lifecycle.blocked_nodes import review_without_waiting, warn_of_blocked
from kvctl.cluster.lifecycle.sidecars import SIDECAR_LABELS, missing_sidecars, start_sidecar
from kvctl.cluster.membership.finalize import finalize_change, resume_change
from kvctl.cluster.membership.local_deployment import LockedLocalDeployment
from kvctl.cluster.monitoring.admin_connections import Snapshots
from kvctl.cluster.monitoring.status import write_rejection_warnings
from kvctl.cluster.processes.elsewhere import reject_elsewhere, reject_unreadable_locks
from kvctl.cluster.processes.orphans import nodes_started_in, stop_leftover_processes, stop_orphans
from kvctl.cluster.state.create import create_cluster, open_existing, start_all
from kvctl.cluster.state.locked_state import LockedState, lock_cluster
from kvctl.cluster.state.process_registry import ClusterRun, Registry
from kvctl.engine.caller import Caller
from kvctl.engine.operator_events import ClusterStopped
from kvctl.engine.reports import UpReport
from kvctl.engine.up_options import UpOptions
from kvctl.errors import (
    ClusterNotFoundError,
    CopiedClusterError,
    HomeError,
    LockedError,
    NewerFormatError,
    NodeStartError,
)
from kvctl.paths import ClusterDirectory, make_private_directory
from kvctl.processes.discovery import (
    GRACE_S,
    ProcessIdentity,
    find_background_processes,
    kill_processes,
    terminate_processes,
)
from kvctl.processes.foreground_marker import create_marker, remove_marker
from kvctl.processes.supervisor import RUNNING
from kvctl.schemas.cluster import DownDocument
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.config.dc_defaults import overlap_warnings
from kvctl_node.config.permissions import is_missing
from kvctl_node.errors import ConfigError, StoreError
from kvctl_node.runtime.send_marker import remove_orphaned_markers
from kvctl_node.runtime.transport.unix_sockets import remove_stale_sockets, requested_transport


def bring_up(
    directory: ClusterDirectory, options: UpOptions, caller: Caller, *, timeout_s: float | None
) -> UpReport:
    """Implement `Cluster.up`. If `timeout_s` is None, do not wait for the nodes to be ready."""
    started_s = time.monotonic()
    requested_transport()  # Reject a bad value before anything is created.
    with _open_or_create(directory, options, caller) as (state, is_new, announcements):
        if options.foreground:
            create_marker(directory)
        resumed = nodes.resume_nodes(state, ())
        if any(node.given_up for node in state.run.nodes.values()):
            finalize_change(LockedLocalDeployment(state))  # so that no removed node starts
        try:
            started, port_conflict = start_all(state, timeout_s=timeout_s)
        finally:  # the nodes keep running even if they were not ready in time
            expiry = scheduled_actions.schedule_expiry(state, options.ttl_s)
        sidecar_error = _start_sidecars(state)
        if state.config.members_changed:
            resume_change(LockedLocalDeployment(state))
        warn_of_blocked(state, review_without_waiting(state))
        snapshots = {
            name: state.snapshots[name] for name in state.config.names if name in state.snapshots
        }
        port_messages: tuple[str, ...] = ()
        if port_conflict and not is_new:
            port_messages = (f"{port_conflict}; assigned new ports to all nodes",)
        faults = Network(directory).persisted_faults()
        report = UpReport(
            cluster=directory.name,
            created=is_new,
            linearizable=state.config.linearizable,
            started=tuple(name for name in state.config.names if name in (*started, *resumed)),
            announcements=announcements + port_messages + _rebuild_notes(snapshots),
            warnings=(
                *(overlap_warnings(state.config) if is_new else ()),
                *write_rejection_warnings(snapshots, state.config.storage).values(),
            ),
            faults=tuple(fault.id for fault in faults),
            in_force=faults,
            nodes=state.config.names,
            quorum=state.config.quorum,
            config=state.config,
            seconds=round(time.monotonic() - started_s, 3),
            ends_in_s=None if expiry is None else expiry.due_ms / 1000 - time.time(),
        )
    if sidecar_error is not None:
        for announcement in report.announcements:
            caller.notify(announcement)
        for warning in report.warnings:
            caller.warn(warning)
        raise sidecar_error
    return report


def _start_sidecars(state: LockedState) -> NodeStartError | None:
    """Start the enabled sidecars that are not running, and return one error for any that fail."""
    problems, hints = [], []
    for name in missing_sidecars(state):
        try:
            start_sidecar(state, name)
        except StoreError as error:
            problems.append(f"{SIDECAR_LABELS[name]} is not running: {error.message}")
            hints.append(error.advice)
    if not problems:
        return None
    return NodeStartError("; ".join(problems), hint=Advice.join(*hints))


def _rebuild_notes(snapshots: Snapshots) -> tuple[str, ...]:
    return tuple(
        f"{name} is rebuilding from its peers: {snapshot.rebuilding}"
        for name, snapshot in snapshots.items()
        if snapshot.rebuilding
    )


@contextmanager
def _open_or_create(
    directory: ClusterDirectory, options: UpOptions, caller: Caller
) -> Iterator[tuple[LockedState, bool, tuple[str, ...]]]:
    """Lock the cluster, creating it if needed.

    Yield the cluster's state, whether the cluster is new, and messages for the user.
    """
    make_private_directory(directory.home)
    make_private_directory(directory.path.parent)
    directory.reject_foreign()
    with ExitStack() as stack:
        had_no_directory = _lock_directory(directory, caller, stack)
        orphan_message = stop_orphans(directory)
        is_new = not directory.exists()
        if is_new:
            directory.check_format()
            _reject_orphaned_data(directory)
            try:
                config, announcements = create_cluster(directory, options)
            except StoreError:
                if had_no_directory:
                    directory.remove()
                raise
            run = ClusterRun(cluster_id=config.cluster_id, ephemeral=bool(options.ephemeral))
            try:
                state = LockedState(directory, config, caller)
                state.record_cluster(run)
            except LockedError:
                directory.remove()
                raise
        else:
            state, announcements = open_existing(directory, options, caller)
        if orphan_message:
            announcements = (orphan_message, *announcements)
        with _undo_if_locked_out(state, is_new=is_new):
            yield state, is_new, announcements


@contextmanager
def _undo_if_locked_out(state: LockedState, *, is_new: bool) -> Iterator[None]:
    """Stop the processes that the block started if it raises `LockedError`.

    The registry is locked in that case, so the processes are found by their command lines. A new
    cluster is also deleted, unless it is persistent and a node may have accepted a write.
    """
    directory = state.directory
    before = set() if is_new else _processes_of(directory)
    try:
        yield
    except LockedError:
        terminate_processes(list(_processes_of(directory) - before))
        if is_new and (state.run.ephemeral or not directory.data_directories()):
            directory.remove()
        raise


def _processes_of(directory: ClusterDirectory) -> set[ProcessIdentity]:
    found = {node.identity for node, owner in nodes_started_in(directory) if owner is directory}
    return found.union(find_background_processes(directory.path))


def _lock_directory(directory: ClusterDirectory, caller: Caller, stack: ExitStack) -> bool:
    """Create the directory if needed, and hold its lock until `stack` closes.

    Return True if the directory did not exist. A concurrent `down --purge` can delete the
    directory, including the lock file that this call is waiting for. The directory is then created
    again.
    """
    while True:
        had_no_directory = is_missing(directory.path)
        make_private_directory(directory.path)
        try:
            stack.enter_context(caller.lock(directory.lock_path))
        except ClusterNotFoundError:
            continue
        return had_no_directory


def _reject_orphaned_data(directory: ClusterDirectory) -> None:
    """Raise `HomeError` if the directory contains node data but no `cluster.json`.

    A new configuration would have a different ring, and the nodes would not find their keys.
    """
    if stores := directory.data_directories():
        raise HomeError(
            f"{directory.path} contains data for {pluralize(len(stores), 'node')}, but "
            "cluster.json is missing",
            hint=Advice(
                "restore cluster.json, choose another cluster name with -c, or run {} to delete "
                "the data",
                ("down", "--purge"),
            ),
        )


# ------------------------------------------------------------------ shutdown


def take_down(
    directory: ClusterDirectory, caller: Caller, *, purge: bool, grace_s: float
) -> DownDocument:
    """Implement `Cluster.down`: stop every process of a cluster, including unregistered ones.

    This also works if the configuration is corrupt, the disk is full or the directory is gone,
    because it must always be possible to get rid of a cluster.
    """
    directory.reject_foreign()
    if is_missing(directory.path):
        leftover, forced = stop_leftover_processes(directory, grace_s=grace_s)
        if leftover:
            return DownDocument(directory.name, leftover, forced, purged=False)
    with caller.lock(directory.lock_path):
        config = _load_if_usable(directory)
        stopped: tuple[str, ...] = ()
        killed: tuple[str, ...] = ()
        if config is None:
            reject_elsewhere(directory)
        else:
            state = LockedState(directory, config)
            state.reject_elsewhere()
            purge = purge or state.run.ephemeral
            if purge:  # the data is about to be deleted, so skip the graceful shutdown
                running = state.processes()
                kill_processes(list(running.values()))
                stopped = tuple(running)
            else:
                _log_shutdown(state)
                stopped, killed = nodes.stop_nodes(state, (), grace_s=grace_s)
                state.record_cluster(msgspec.structs.replace(state.run, expiry=None))
        leftover, forced = stop_leftover_processes(directory, grace_s=grace_s)
        remove_stale_sockets()
        remove_marker(directory)
        if purge:
            reject_unreadable_locks(directory)
            directory.remove()
            Registry(directory.home).delete(directory.name)
        remove_orphaned_markers()
    return DownDocument(directory.name, [*stopped, *leftover], [*killed, *forced], purge)


def _log_shutdown(state: LockedState) -> None:
    """Record `down` in the cluster's history, unless the cluster was already down."""
    if any(node.wanted == RUNNING for node in state.run.nodes.values()):
        state.notice_crashes()
        state.history.record(lambda _: [ClusterStopped()])


def run_scheduled_action(directory: ClusterDirectory, caller: Caller, action_id: str) -> None:
    """Run the action that `--for` or `--ttl` scheduled, unless a later command has canceled it."""
    with lock_cluster(directory, caller) as state:
        has_expired = scheduled_actions.run_action(state, action_id)
    if has_expired:
        take_down(directory, caller, purge=False, grace_s=GRACE_S)


def _load_if_usable(directory: ClusterDirectory) -> ClusterConfig | None:
    """Return the configuration, or None if it is corrupt or the directory is a copy.

    Processes can be stopped without the configuration. A cluster with a newer format is still
    rejected, because its processes may need different handling.
    """
    try:
        return directory.load()
    except NewerFormatError:
        raise
    except ConfigError, CopiedClusterError:
        return None
