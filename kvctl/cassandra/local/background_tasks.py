"""The entry point of a local cluster's background tasks.

    python -m kvctl.cassandra.local.background_tasks DIRECTORY membership
    python -m kvctl.cassandra.local.background_tasks DIRECTORY timer ID DUE_MS

A timer ends a `--for` or a `--ttl`. It does nothing if a later command has canceled its action.
"""

from __future__ import annotations

import sys
import time
from pathlib import Path

from kvctl.cassandra.local import nodes
from kvctl.cassandra.local.cluster_directory import CassandraDirectory, lock_cluster
from kvctl.cassandra.local.membership import carry_out
from kvctl.cassandra.local.up_down import take_down
from kvctl.cluster.lifecycle.scheduled_actions import RESUME, START
from kvctl.cluster.processes.discovery import GRACE_S
from kvctl.cluster.state.lock import Caller

_CALLER = Caller("kvctl background task", lock_wait_s=600.0)
_START_TIMEOUT_S = 60.0
_POLL_INTERVAL_S = 0.5


def run_timer(directory: CassandraDirectory, action_id: str, due_ms: int) -> None:
    """Wait until an action is due, and run it if it is still scheduled."""
    while (left_s := due_ms / 1000 - time.time()) > 0:
        if not directory.exists():
            return
        time.sleep(min(left_s, _POLL_INTERVAL_S))
    with lock_cluster(directory, _CALLER) as cluster:
        due = {
            name: node.scheduled.action
            for name, node in cluster.state.nodes.items()
            if node.scheduled is not None and node.scheduled.id == action_id
        }
        if names := [name for name in due if due[name] == RESUME]:
            nodes.set_paused(cluster, names, paused=False)
        if names := [name for name in due if due[name] == START]:
            nodes.start_nodes(cluster, names, timeout_s=_START_TIMEOUT_S, wait=False)
        expiry = cluster.state.expiry
    if expiry is not None and expiry.id == action_id:
        take_down(directory, _CALLER, purge=False, grace_s=GRACE_S)


def main(path: str, task: str, *arguments: str) -> None:
    """Run a task. An error ends up in the cluster's `tasks.log`."""
    directory = CassandraDirectory(Path(path))
    if task == "membership":
        carry_out(directory, _CALLER)
    else:
        run_timer(directory, arguments[0], int(arguments[1]))


if __name__ == "__main__":
    main(*sys.argv[1:])
