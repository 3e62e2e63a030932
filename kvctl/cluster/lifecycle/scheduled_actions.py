"""The built-in engine's scheduled actions, which run when a `--for 10s` or `--ttl 10m` expires.

`kvctl pause n1 --for 10s` returns immediately, so that a script can observe the cluster during the
pause. The pause ends after ten seconds even if no kvctl command is running by then, because a timer
(see `supervisor`) resumes the node. The timer's process is `kvctl.deferred`, and the registry
records the pending actions. If the process is killed, `doctor` reports the action as overdue.
"""

import time
from collections.abc import Callable

from msgspec.structs import replace

from kvctl.cluster.lifecycle import nodes
from kvctl.cluster.state.locked_state import LockedState
from kvctl.processes.discovery import find_background_processes
from kvctl.processes.supervisor import (
    DOWN,
    START,
    ScheduledAction,
    due_nodes,
    resume_due_nodes,
    schedule_action,
    undo_later,
)


def apply_temporarily(
    state: LockedState, change: Callable[[], tuple[str, ...]], undo: str, for_s: float | None
) -> tuple[str, ...]:
    """Apply a change to nodes, and schedule the `undo` action unless `for_s` is None.

    Returns the nodes that were changed. The other nodes keep their scheduled actions.
    """
    before = state.scheduled_actions()
    changed = change()
    if for_s is not None and (kept := before.keys() - changed):
        state.record_scheduled({name: before[name] for name in kept})
    return undo_later(state, changed, undo, for_s)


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
    state.is_scheduled = True
    if to_start := due_nodes(state, action_id, START):
        nodes.start_nodes(state, list(to_start))
    resume_due_nodes(state, action_id)
    return False
