"""Stopping, killing and pausing the nodes of any engine, and the timers of `--for` and `--ttl`.

* Stopping sends SIGTERM, so the node commits its work and exits. SIGKILL follows after a grace
  period.
* Killing sends SIGKILL. The node crashes, and counts as dead until it is started.
* Pausing sends SIGSTOP, which freezes the node with its sockets open, like a stalled host. Resuming
  sends SIGCONT.

Each function waits for its effect. It records the desired state first, so that the next command
finds that state if this one is interrupted. An empty list of selectors means all nodes.

A timer is a detached process that sleeps until its action is due. A command that changes the node
in the meantime removes the action from the cluster's state, and the timer then does nothing, so
each action runs at most once.

Starting and wiping differ too much between the engines to be shared.
"""

import signal
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

import msgspec

from kvctl.engine.node_selectors import select_nodes
from kvctl.engine.operator_events import OperatorAction
from kvctl.errors import ContradictionError, KvctlError
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import (
    ProcessIdentity,
    ProcessState,
    SignalSender,
    kill_processes,
    process_state,
    send_signal,
    terminate_processes,
    wait_for_state,
)
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig

RUNNING = "running"
STOPPED = "stopped"
"""The desired states of a node."""
START = "start"
RESUME = "resume"
DOWN = "down"
"""The actions that a timer can run."""
_SIGNAL_TIMEOUT_S = 10.0
_TIMER_POLL_S = 0.5
_ACTIONS = {
    signal.SIGTERM: OperatorAction.STOP,
    signal.SIGKILL: OperatorAction.KILL,
    signal.SIGSTOP: OperatorAction.PAUSE,
    signal.SIGCONT: OperatorAction.RESUME,
}

Names = tuple[str, ...]


class ScheduledAction(msgspec.Struct, frozen=True):
    """An action that a detached process will run later, unless another command cancels it."""

    id: str
    action: str
    """One of `start`, `resume` or `down`."""
    due_ms: int
    """The wall-clock time at which the action is due."""


class Supervised(Protocol):
    """An engine's record of one cluster's processes. The caller holds the cluster's lock."""

    config: ClusterConfig

    def processes(self, names: Iterable[str] | None = None) -> dict[str, ProcessIdentity]:
        """Return the live processes of the named nodes (default: all), including paused ones."""

    def record_desired_state(self, names: Iterable[str], desired: str) -> None:
        """Record whether nodes should be `RUNNING` or `STOPPED`, and cancel their actions."""

    def log_action(self, action: OperatorAction, names: Sequence[str], at_ms: int) -> None:
        """Add an action to the cluster's events. A failure to do so must not raise an error."""

    def scheduled_actions(self) -> dict[str, ScheduledAction]:
        """Return the action of each node that has one."""

    def record_scheduled(self, actions: Mapping[str, ScheduledAction | None]) -> None:
        """Replace the scheduled actions of the given nodes."""

    def start_timer(self, action: str, due_ms: int) -> str:
        """Start a timer's process, and return the ID of its action. Raises `NodeStartError`."""


def terminate_nodes(
    cluster: Supervised, selectors: Sequence[str], *, grace_s: float, desired_state: str = STOPPED
) -> tuple[Names, Names]:
    """Stop nodes gracefully. Return the nodes that were running, and those that needed SIGKILL."""
    names = select_nodes(cluster.config, selectors)
    cluster.record_desired_state(names, desired_state)
    processes = cluster.processes(names)
    send = _logging_sender(cluster, processes)
    forced = terminate_processes(list(processes.values()), grace_s=grace_s, send=send)
    return tuple(processes), tuple(name for name in processes if processes[name] in forced)


def kill_nodes(cluster: Supervised, selectors: Sequence[str]) -> Names:
    """Send SIGKILL to nodes, and return those that had a process.

    Their desired state stays `running`, so they are reported as dead, as after a real crash.
    """
    processes = cluster.processes(select_nodes(cluster.config, selectors))
    cluster.record_desired_state(processes, RUNNING)
    kill_processes(list(processes.values()), send=_logging_sender(cluster, processes))
    return tuple(processes)


def not_running_error(verb: str, nodes: Sequence[str]) -> ContradictionError:
    return ContradictionError(
        f"cannot {verb} {summarize_list(nodes)}: not running",
        hint=Advice("run {}", ("start", *nodes)),
    )


def set_paused(cluster: Supervised, selectors: Sequence[str], *, paused: bool) -> Names:
    """Pause or resume nodes, and return those whose state changed.

    Raises `ContradictionError` if a node that a selector names is down.
    """
    verb = "pause" if paused else "resume"
    names = select_nodes(cluster.config, selectors)
    processes = cluster.processes(names)
    if missing := [name for name in names if selectors and name not in processes]:
        raise not_running_error(verb, missing)
    target = ProcessState.PAUSED if paused else ProcessState.RUNNING
    changed = {name: one for name, one in processes.items() if process_state(one) is not target}
    if changed:
        cluster.record_desired_state(changed, RUNNING)
    send = _logging_sender(cluster, changed)
    send(list(changed.values()), signal.SIGSTOP if paused else signal.SIGCONT)
    late = wait_for_state(changed.values(), target, timeout_s=_SIGNAL_TIMEOUT_S)
    for name, identity in changed.items():
        if identity in late:
            raise KvctlError(f"{name} (process {identity.pid}) did not {verb}")
    return tuple(changed)


def _logging_sender(cluster: Supervised, processes: Mapping[str, ProcessIdentity]) -> SignalSender:
    """Return a function that signals some of these nodes, and logs the signals that it delivered.

    The time is taken first, so that an action precedes the other nodes' reactions to it.
    """
    names = {identity: name for name, identity in processes.items()}

    def send(identities: Sequence[ProcessIdentity], number: signal.Signals) -> None:
        at_ms = time.time_ns() // 1_000_000
        signaled = []
        try:
            for identity in identities:
                if send_signal(identity, number):
                    signaled.append(names[identity])
        finally:
            cluster.log_action(_ACTIONS[number], signaled, at_ms)

    return send


def reject_paused(names: Sequence[str], processes: Mapping[str, ProcessIdentity]) -> None:
    """Raise `ContradictionError` if a node that is about to be started is paused."""
    paused = [name for name in names if process_state(processes.get(name)) is ProcessState.PAUSED]
    if paused:
        raise ContradictionError(
            f"cannot start {summarize_list(paused)}: paused, not stopped",
            hint=Advice("run {} instead", ("resume", *paused)),
        )


# ------------------------------------------------------------------ timers


def schedule_action(cluster: Supervised, action: str, after_s: float) -> ScheduledAction:
    """Start a timer, which does nothing unless the caller records the returned action.

    Raises `NodeStartError` if the timer's process cannot be started.
    """
    due_ms = time.time_ns() // 1_000_000 + round(after_s * 1000)
    return ScheduledAction(cluster.start_timer(action, due_ms), action, due_ms)


def undo_later(cluster: Supervised, names: Names, action: str, for_s: float | None) -> Names:
    """Schedule an action on the nodes unless `for_s` is None, and return the nodes."""
    if for_s is not None and names:
        cluster.record_scheduled(dict.fromkeys(names, schedule_action(cluster, action, for_s)))
    return names


def sleep_until(due_ms: int, directory: ClusterDirectory) -> bool:
    """Sleep until `due_ms`. Return False if the cluster is deleted first.

    This uses the wall clock, which keeps advancing while the host is suspended.
    """
    while directory.exists():
        left_s = due_ms / 1000 - time.time()
        if left_s <= 0:
            return True
        time.sleep(min(_TIMER_POLL_S, left_s))
    return False


def due_nodes(cluster: Supervised, action_id: str, action: str) -> dict[str, ScheduledAction]:
    """Return the nodes on which a timer still has to perform an action."""
    return {
        name: scheduled
        for name, scheduled in cluster.scheduled_actions().items()
        if (scheduled.id, scheduled.action) == (action_id, action)
    }


def resume_due_nodes(cluster: Supervised, action_id: str) -> None:
    """Resume the nodes that a timer is due to resume, except those that have exited."""
    if running := cluster.processes(due_nodes(cluster, action_id, RESUME)):
        set_paused(cluster, list(running), paused=False)
