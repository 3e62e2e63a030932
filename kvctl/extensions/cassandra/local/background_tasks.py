"""The entry point of a local cluster's background tasks.

    python -m kvctl.extensions.cassandra.local.background_tasks DIRECTORY membership
    python -m kvctl.extensions.cassandra.local.background_tasks DIRECTORY timer ID DUE_MS

A timer ends a `--for` or a `--ttl`. It does nothing if a later command has canceled its action.
"""

import sys
from pathlib import Path

from kvctl.engine.caller import Caller
from kvctl.extensions.cassandra.local import nodes
from kvctl.extensions.cassandra.local.cluster_directory import (
    CassandraDirectory,
    LocalCluster,
    lock_cluster,
)
from kvctl.extensions.cassandra.local.membership import carry_out
from kvctl.extensions.cassandra.local.node_log import is_serving
from kvctl.extensions.cassandra.local.processes import node_processes
from kvctl.extensions.cassandra.local.readiness import startup_error
from kvctl.extensions.cassandra.local.timer_failures import failure_line
from kvctl.extensions.cassandra.local.up_down import take_down
from kvctl.processes.discovery import GRACE_S
from kvctl.processes.polling import poll
from kvctl.processes.supervisor import START, due_nodes, resume_due_nodes, sleep_until
from kvctl_node.errors import StoreError

_CALLER = Caller("kvctl background task", lock_wait_s=600.0)
_START_TIMEOUT_S = 60.0
_POLL_INTERVAL_S = 0.5


def run_timer(directory: CassandraDirectory, action_id: str, due_ms: int) -> None:
    """Wait until an action is due, and run it if it is still scheduled."""
    if not sleep_until(due_ms, directory):
        return
    with lock_cluster(directory, _CALLER) as cluster:
        resume_due_nodes(cluster, action_id)
        if starting := due_nodes(cluster, action_id, START):
            nodes.start_nodes(cluster, list(starting), timeout_s=_START_TIMEOUT_S, wait=False)
            # The action stays scheduled until the nodes serve, so that a crash is reported.
            cluster.record_scheduled(starting)
        expiry = cluster.state.expiry
    if starting:
        _watch_startup(cluster, action_id, list(starting))
    if expiry is not None and expiry.id == action_id:
        take_down(directory, _CALLER, purge=False, grace_s=GRACE_S)


def _watch_startup(cluster: LocalCluster, action_id: str, names: list[str]) -> None:
    """Wait for nodes without holding the lock. Raises `NodeStartError` if one of them exits."""
    directory = cluster.directory
    for _ in poll(_START_TIMEOUT_S, every_s=_POLL_INTERVAL_S):
        if all(is_serving(cluster, name) for name in node_processes(directory).keys() & names):
            break
    with lock_cluster(directory, _CALLER) as current:
        due, running = due_nodes(current, action_id, START), node_processes(directory)
        current.record_scheduled(dict.fromkeys(due.keys() & running))
    if exited := sorted(due.keys() - running):
        raise startup_error(current, exited[0], "exited during startup")


def main(path: str, task: str, *arguments: str) -> None:
    """Run a task. An error ends up in the cluster's `tasks.log`, where `timer_failures` looks."""
    directory = CassandraDirectory(Path(path))
    if task == "membership":
        carry_out(directory, _CALLER)
        return
    try:
        run_timer(directory, arguments[0], int(arguments[1]))
    except Exception as error:
        cause = error.message if isinstance(error, StoreError) else repr(error)
        sys.stderr.write(f"{failure_line(arguments[0], cause)}\n")
        raise


if __name__ == "__main__":
    main(*sys.argv[1:])
