"""Starting, stopping, pausing and wiping the built-in engine's nodes, on top of `supervisor`.

Starting waits until the node is serving and has two-way contact with every other running node.
Wiping stops the node and deletes its data. The node restarts if it was running or dead.

The functions take a `LockedState`, so the caller must hold the cluster's lock. A `timeout_s` of
None means not to wait for the nodes to become ready.

A wiped node starts with an empty disk under its old name. If it reused a dot, that dot would
identify two values, and an acknowledged write would be lost. kvctl therefore reads the highest
actor epoch from the disk before deleting it, and passes that epoch to the node at startup.
"""

import secrets
import shutil
import time
from collections.abc import Sequence
from functools import partial

from msgspec.structs import replace

from kvctl.cluster.lifecycle.blocked_nodes import (
    review_blocked,
    review_without_waiting,
    warn_of_blocked,
)
from kvctl.cluster.lifecycle.data_safety import (
    check_permissions,
    prepare_start,
    save_losing_disk,
    warn_of_recovery,
)
from kvctl.cluster.lifecycle.last_copies import report_loss_to_watches
from kvctl.cluster.lifecycle.upgrade import check_disk_space, upgrade_data
from kvctl.cluster.membership.restore_votes import unblock_startup
from kvctl.cluster.processes.orphans import stop_displaced
from kvctl.cluster.processes.readiness import wait_until_ready
from kvctl.cluster.processes.spawn import fork_nodes, spawn_node
from kvctl.cluster.state.durability import upgrade_durability
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.operator_events import OperatorAction, OperatorWiped
from kvctl.errors import HomeError, KvctlError, NodeStartError
from kvctl.processes.discovery import GRACE_S, ProcessIdentity, ProcessState, process_state
from kvctl.processes.ports import check_ports
from kvctl.processes.supervisor import (
    RUNNING,
    STOPPED,
    kill_nodes,
    reject_paused,
    set_paused,
    terminate_nodes,
)
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import KEPT_BY_WIPE
from kvctl_node.config.permissions import is_missing
from kvctl_node.runtime.fd_limits import check_hard_limit, node_fd_budget
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.offline_identity import read_offline_identity

ACTOR_EPOCH_MARGIN = 1 << 20
"""The amount added to the last known actor epoch if a disk cannot be read before it is wiped.

It exceeds the number of epochs that a node can start between two status queries.
"""
_QUICK_START_NODES_MAX, _PROGRESS_DELAY_S = 20, 3.0
"""A start of up to this many nodes shows its progress only if it takes this long."""
_NODES_PER_GRACE = 25
"""Stopping nodes share the CPUs, so the default grace period grows beyond this number."""


def start_nodes(
    state: LockedState,
    selectors: Sequence[str],
    *,
    timeout_s: float | None = None,
    reports_blocked: bool = True,
) -> tuple[str, ...]:
    """Start the selected nodes, and wait until all of them are ready.

    Nodes that already have a process are not started again. Returns the nodes that were started.
    With `reports_blocked`, this warns of the nodes that a force-removal keeps from serving.

    Raises `ContradictionError` for a paused node, which needs `resume`, and
    `ClusterUnreachableError` if a running node belongs to another release. Also raises
    `PortTakenError`, `NodeStartError` or `WaitTimeoutError`.
    """
    names = state.select_nodes(selectors)
    stop_displaced(state, names)
    state.reject_other_releases()
    started: list[str] = []
    began_ms = time.time_ns() // 1_000_000
    while True:
        processes = state.processes()
        started += _start_missing(state, names, processes)
        if timeout_s is None:
            blocked = review_without_waiting(state)
            break
        try:
            delay_s = _PROGRESS_DELAY_S if len(started) <= _QUICK_START_NODES_MAX else 0.0
            with state.caller.progress(delay_s) as show_progress:
                snapshots = wait_until_ready(
                    state.directory,
                    state.config,
                    processes,
                    names,
                    timeout_s=timeout_s,
                    warn=state.caller.warn,
                    show_progress=show_progress,
                    extends_timeout=state.caller.extends_timeout,
                    unblock=partial(unblock_startup, state, notify=state.caller.notify),
                    find_blocked=partial(review_blocked, state),
                )
        except NodeStartError:
            # A node that was just killed may have appeared to be running, so start it too.
            gone = {name for name in names if process_state(processes[name]) is ProcessState.GONE}
            if not gone or not gone.isdisjoint(started):
                raise
        else:
            state.record_snapshots(snapshots)
            blocked = [name for name in snapshots if snapshots[name].blocked]
            break
    if reports_blocked:
        warn_of_blocked(state, blocked)
    warn_of_recovery(state, began_ms)
    return tuple(started)


def _start_missing(
    state: LockedState, names: Sequence[str], processes: dict[str, ProcessIdentity]
) -> list[str]:
    """Start the nodes that have no entry in `processes`, and return their names.

    The new processes are added to `processes`.
    """
    down = [name for name in names if name not in processes]
    reject_paused(names, processes)
    if down:
        check_open_files(state.config)
        save_overruled_disks(state, down)
        prepare_start(state, down)
        upgrade_data(state, down)
        upgrade_durability(state)
    check_ports([state.config.node(name) for name in down])
    state.record_desired_state(names, RUNNING)
    at_ms = time.time_ns() // 1_000_000
    try:
        cluster_id, node_runs = (
            state.config.cluster_id,
            {name: state.run.node(name) for name in down},
        )
        processes.update(fork_nodes(state.directory, cluster_id, node_runs))
        for name in down:
            if name not in processes:
                processes[name] = spawn_node(state.directory, name, cluster_id, node_runs[name])
    except KvctlError:
        # A node that could not be spawned did not crash, so record it as stopped, not dead.
        state.record_desired_state([name for name in down if name not in processes], STOPPED)
        raise
    finally:
        state.record_nodes(  # also records processes that were found by scanning
            {
                name: replace(state.run.node(name), **identity._asdict())
                for name, identity in processes.items()
            }
        )
        state.log_action(OperatorAction.START, [name for name in down if name in processes], at_ms)
    return down


def check_open_files(config: ClusterConfig) -> None:
    """Raise `OpenFilesError` if the open file limit is too low for this cluster's nodes."""
    count = len(config.nodes)
    subject = config.nodes[0].name if count == 1 else f"each of the {count} nodes"
    check_hard_limit(node_fd_budget(config).total, subject)


def stop_nodes(
    state: LockedState,
    selectors: Sequence[str] = (),
    *,
    grace_s: float = GRACE_S,
    desired_state: str = STOPPED,
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Stop nodes gracefully. Return the nodes that were running, and those that needed SIGKILL."""
    names = state.select_nodes(selectors)
    state.record_snapshots(state.query_running(names))
    if grace_s == GRACE_S:  # Only the default grows, because the caller chose any other value.
        grace_s *= max(1.0, len(names) / _NODES_PER_GRACE)
    stopped = terminate_nodes(state, names, grace_s=grace_s, desired_state=desired_state)
    state.record_exited(names)
    return stopped


def restart_nodes(
    state: LockedState, selectors: Sequence[str], *, timeout_s: float | None
) -> tuple[str, ...]:
    """Stop nodes gracefully, start them again, and return their names."""
    names = state.select_nodes(selectors)
    state.reject_other_releases(stopping=names)
    check_permissions(state, names)
    check_disk_space(state.directory, names)
    stop_nodes(state, names)
    return start_nodes(state, names, timeout_s=timeout_s)


def crash_nodes(state: LockedState, selectors: Sequence[str]) -> tuple[str, ...]:
    """Kill nodes as `kill_nodes` does, and record the cause for `kvctl status`."""
    killed = kill_nodes(state, selectors)
    runs = {name: state.run.node(name) for name in killed}
    state.record_nodes({name: replace(run, killed_nonce=run.nonce) for name, run in runs.items()})
    return killed


def pause_nodes(state: LockedState, selectors: Sequence[str]) -> tuple[str, ...]:
    """Pause nodes with SIGSTOP. Raises `ContradictionError` if a named node is down."""
    return _set_paused(state, selectors, paused=True)


def resume_nodes(state: LockedState, selectors: Sequence[str]) -> tuple[str, ...]:
    """Resume nodes with SIGCONT. Raises `ContradictionError` if a named node is down."""
    resumed = _set_paused(state, selectors, paused=False)
    if resumed:
        warn_of_blocked(state, review_without_waiting(state))
    return resumed


def _set_paused(state: LockedState, selectors: Sequence[str], *, paused: bool) -> tuple[str, ...]:
    """Also cancel the scheduled actions of the nodes that were already in the requested state."""
    changed = set_paused(state, selectors, paused=paused)
    if others := state.processes(state.select_nodes(selectors)).keys() - changed:
        state.record_desired_state(others, RUNNING)
    return changed


def wipe_nodes(
    state: LockedState, selectors: Sequence[str], *, timeout_s: float | None
) -> tuple[str, ...]:
    """Delete the nodes' data, restart those that were running or dead, and return all names.

    Dead nodes are restarted because wiping replaces a disk that is too corrupt to start from.
    """
    names = state.select_nodes(selectors)
    state.reject_other_releases(stopping=names)
    running = state.processes(names)
    to_restart = [
        name for name in names if name in running or state.run.node(name).wanted == RUNNING
    ]
    if to_restart:
        stop_nodes(state, to_restart, desired_state=RUNNING)
    report_loss_to_watches(state, names)
    save_overruled_disks(state, names)
    at_ms = time.time_ns() // 1_000_000
    for name in names:
        record_identity(state, name)
        _delete_data(state, name)
        _log_wipe(state, name, at_ms, was_running=name in running)
    if to_restart:
        start_nodes(state, to_restart, timeout_s=timeout_s)
    return names


def _log_wipe(state: LockedState, name: str, at_ms: int, *, was_running: bool) -> None:
    event = OperatorWiped(name, scheduled=False, was_running=was_running)
    state.history.record(lambda _: [event], at_ms=at_ms)


def save_overruled_disks(state: LockedState, names: Sequence[str]) -> None:
    """Move the disks of these stopped nodes to `lost+found`, if they have been overruled.

    Such a node then starts like a wiped one. See `kvctl.cluster.membership.overruling`.
    """
    for name, removal in state.removals.items():
        if name in names and removal.is_overruled:
            record_identity(state, name)
            state.update_nodes([name], ring_epoch=0)  # Otherwise, the disk would count as lost.
            save_losing_disk(state, name)
            state.record_removals({**state.removals, name: replace(removal, is_overruled=False)})


def record_identity(state: LockedState, name: str) -> None:
    """Record a stopped node's highest generation and actor epoch before its disk is deleted."""
    node_run = state.run.node(name)
    disk = read_offline_identity(state.directory.node(name))
    if disk is None:
        highest = (node_run.generation, node_run.actor_epoch + ACTOR_EPOCH_MARGIN)
    else:
        highest = (
            max(node_run.generation, disk.generation),
            max(node_run.actor_epoch, disk.actor_epoch),
        )
    state.update_nodes([name], generation=highest[0], actor_epoch=highest[1])


def _delete_data(state: LockedState, name: str) -> None:
    """Delete everything in a stopped node's directory except its logs.

    A rename makes the deletion atomic, because a partially emptied directory would look like a
    corrupt disk rather than a new one.
    """
    path = state.directory.node(name)
    if is_missing(path):
        return
    discarded = path.with_name(f".{name}.wiped-{secrets.token_hex(4)}")
    try:
        path.rename(discarded)
        durable_file.make_directory(path)  # This also makes the rename durable.
        for entry in discarded.iterdir():
            if entry.name.startswith(KEPT_BY_WIPE):
                entry.rename(path / entry.name)
        shutil.rmtree(discarded)
    except OSError as error:
        raise HomeError(f"cannot wipe {path}: {error.strerror}") from error
