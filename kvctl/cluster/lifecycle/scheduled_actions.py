"""Deferred actions: the end of `--for 10s` and of `--ttl 10m`.

`kvctl pause n1 --for 10s` returns at once, so that a script can see what the cluster does
meanwhile. The pause ends after ten seconds even if every kvctl has ended by then: a detached
process waits and acts (`kvctl.deferred`).

The registry says which action is still wanted. A command that changes the node in between removes
it from there; the process then finds nothing to do. So an action is done once at most. If its
process is killed, `doctor` finds what is overdue.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from msgspec.structs import replace

from kvctl.cluster.lifecycle import nodes
from kvctl.cluster.processes.discovery import find_deferred
from kvctl.cluster.processes.spawn import spawn_deferred
from kvctl.cluster.state.locked_state import HeldState
from kvctl.cluster.state.registry import DeferredAction

START = "start"
RESUME = "resume"
DOWN = "down"


def defer(held: HeldState, action: str, after_s: float) -> DeferredAction:
    """Start a detached process that acts after a delay; the caller notes it in the registry.

    Raises `NodeStartError` if it cannot be started.
    """
    due_ms = time.time_ns() // 1_000_000 + round(after_s * 1000)
    nonce = spawn_deferred(held.directory, action, due_ms=due_ms)
    return DeferredAction(nonce, action, due_ms)


def for_a_time(
    held: HeldState, change: Callable[[], tuple[str, ...]], undo: str, for_s: float | None
) -> tuple[str, ...]:
    """Make a change to nodes, and defer the action that undoes it; None: it is not undone.

    Returns the nodes that it changed. The others keep what was deferred for them.
    """
    before = held.run.nodes
    changed = change()
    if for_s is None:
        return changed
    for name, known in before.items():
        if known.deferred is not None and name not in changed:
            held.remember_of([name], deferred=known.deferred)
    if changed:
        held.remember_of(changed, deferred=defer(held, undo, for_s))
    return changed


def keep_expiry(held: HeldState, ttl_s: float | None) -> DeferredAction | None:
    """Have the cluster stop itself after so long; None: when an earlier `up` said, if ever.

    After a reboot no process waits for that moment. It gets a new one, unless the moment is past.
    """
    expiry = held.run.expiry
    if ttl_s is None:
        if expiry is None or expiry.id in {one.nonce for one in find_deferred(held.directory.path)}:
            return expiry
        left_s = expiry.due_ms / 1000 - time.time()
        ttl_s = left_s if left_s > 0 else None
    expiry = None if ttl_s is None else defer(held, DOWN, ttl_s)
    held.remember_cluster(replace(held.run, expiry=expiry))
    return expiry


def act(held: HeldState, action_id: str) -> bool:
    """Do what was deferred under this id for nodes, if it is still wanted.

    Returns True if the time of the whole cluster is over; then nothing else is done.
    """
    if held.run.expiry is not None and held.run.expiry.id == action_id:
        return True
    due = [
        (node, known.deferred.action)
        for node, known in held.run.nodes.items()
        if known.deferred is not None and known.deferred.id == action_id
    ]
    to_start = [node for node, action in due if action == START]
    running = held.processes()
    to_resume = [node for node, action in due if action == RESUME and node in running]
    if to_start:
        nodes.start_nodes(held, to_start)
    if to_resume:
        nodes.resume_nodes(held, to_resume)
    return False
