"""Detection of failed `--for` and `--ttl` timers.

A timer has failed if its action is still scheduled and still needed, but its process is gone. That
covers a timer that was killed or could not take the lock, neither of which can update the state.
"""

from contextlib import suppress

import psutil

from kvctl.engine.problems import Problem, ProblemKind
from kvctl.extensions.cassandra.local.cluster_directory import LocalCluster
from kvctl.extensions.cassandra.local.node_log import current_run
from kvctl.extensions.cassandra.local.processes import TIMER, node_processes, with_role
from kvctl.paths.process_info import process_arguments
from kvctl.processes.discovery import ProcessState, process_state
from kvctl.processes.supervisor import RESUME, START
from kvctl.text.escaping import escape_unprintable

_UNDONE_STATES = {RESUME: ProcessState.PAUSED, START: ProcessState.GONE}
"""The state of a node's process while each action is still needed."""


def failure_line(action_id: str, cause: str) -> str:
    """Return the line with which a timer reports an error in `tasks.log`."""
    return f"timer {action_id} failed: {escape_unprintable(cause)}"


def timer_failures(cluster: LocalCluster) -> list[Problem]:
    """Return the cluster's failed timers. The one that stops the cluster has no node."""
    actions = [(name, node.scheduled) for name, node in cluster.state.nodes.items()]
    scheduled = [(name, timer) for name, timer in [*actions, (None, cluster.state.expiry)] if timer]
    if not scheduled:
        return []
    # Look for the timers first, so that the effect of one that has just finished is visible.
    live_ids = _timer_arguments(cluster)
    processes = node_processes(cluster.directory)

    def is_needed(name: str | None, action: str) -> bool:
        if name is None:
            return bool(processes)
        return process_state(processes.get(name)) is _UNDONE_STATES.get(action)

    return [
        (ProblemKind.FOR_TIMER_FAILED if name else ProblemKind.TTL_TIMER_FAILED)(
            name or "", action=timer.action, cause=_cause(cluster, timer.id)
        )
        for name, timer in scheduled
        if timer.id not in live_ids and is_needed(name, timer.action)
    ]


def _timer_arguments(cluster: LocalCluster) -> set[str]:
    arguments: set[str] = set()
    for timer in with_role(cluster.directory, TIMER):
        with suppress(psutil.Error):  # the process has exited
            arguments.update(process_arguments(psutil.Process(timer.pid)))
    return arguments


def _cause(cluster: LocalCluster, action_id: str) -> str:
    path = cluster.directory.tasks_log_path
    _, found, rest = current_run(path).partition(failure_line(action_id, ""))
    return rest.partition("\n")[0] if found else f"its process exited early (see {path})"
