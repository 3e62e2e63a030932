"""Scheduled actions, which run when a `--for 10s` or `--ttl 10m` expires.

`kvctl pause n1 --for 10s` returns immediately, so that a script can observe the cluster during the
pause. The pause ends after ten seconds even if no kvctl command is running by then, because a
detached process (`kvctl.deferred`) waits and resumes the node.

The registry records which actions are still pending. A command that changes the node in the
meantime removes the action, and the process then does nothing, so each action runs at most once. If
the process is killed, `doctor` reports the action as overdue.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from msgspec.structs import replace

from kvctl.cluster.lifecycle import nodes
from kvctl.cluster.processes.discovery import find_background_processes
from kvctl.cluster.processes.spawn import spawn_background
from kvctl.cluster.state.locked_state import LockedState
from kvctl.cluster.state.process_registry import ScheduledAction

START = "start"
RESUME = "resume"
DOWN = "down"


def schedule_action(state: LockedState, action: str, after_s: float) -> ScheduledAction:
    """Start a detached process that runs an action after a delay.

    The caller must record the returned action in the registry. Raises `NodeStartError` if the
    process cannot be started.
    """
    due_ms = time.time_ns() // 1_000_000 + round(after_s * 1000)
    nonce = spawn_background(state.directory, action, due_ms=due_ms)
    return ScheduledAction(nonce, action, due_ms)


def apply_temporarily(
    state: LockedState, change: Callable[[], tuple[str, ...]], undo: str, for_s: float | None
) -> tuple[str, ...]:
    """Apply a change to nodes, and schedule the `undo` action unless `for_s` is None.

    Returns the nodes that were changed. The other nodes keep their scheduled actions.
    """
    before = state.run.nodes
    changed = change()
    if for_s is None:
        return changed
    for name, node_run in before.items():
        if node_run.deferred is not None and name not in changed:
            state.update_nodes([name], deferred=node_run.deferred)
    if changed:
        state.update_nodes(changed, deferred=schedule_action(state, undo, for_s))
    return changed


def schedule_expiry(state: LockedState, ttl_s: float | None) -> ScheduledAction | None:
    """Schedule the cluster to stop after `ttl_s` seconds.

    If `ttl_s` is None, any existing expiry is kept. The background process for that expiry may be
    gone, for example after a reboot. A new one is then started, unless the expiry time has passed.
    """
    expiry = state.run.expiry
    if ttl_s is None:
        if expiry is None or expiry.id in {
            process.nonce for process in find_background_processes(state.directory.path)
        }:
            return expiry
        left_s = expiry.due_ms / 1000 - time.time()
        ttl_s = left_s if left_s > 0 else None
    expiry = None if ttl_s is None else schedule_action(state, DOWN, ttl_s)
    state.record_cluster(replace(state.run, expiry=expiry))
    return expiry


def run_action(state: LockedState, action_id: str) -> bool:
    """Start or resume the nodes for which the action is still scheduled.

    Returns True, without doing anything, if the action is the expiry of the entire cluster.
    """
    if state.run.expiry is not None and state.run.expiry.id == action_id:
        return True
    due = [
        (node, node_run.deferred.action)
        for node, node_run in state.run.nodes.items()
        if node_run.deferred is not None and node_run.deferred.id == action_id
    ]
    to_start = [node for node, action in due if action == START]
    running = state.processes()
    to_resume = [node for node, action in due if action == RESUME and node in running]
    if to_start:
        nodes.start_nodes(state, to_start)
    if to_resume:
        nodes.resume_nodes(state, to_resume)
    return False
