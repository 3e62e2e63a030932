"""Noticing crashes. No process supervises the nodes, so a crash waits for the next command.

A node has crashed if it should be running, its recorded process is gone, and `kvctl kill` did not
end that process. A command that is about to change the node's record looks first, and so do the
commands that show the nodes or their events.
"""

import os
from contextlib import suppress

from kvctl.cluster.history.recorder import History
from kvctl.cluster.processes.elsewhere import is_elsewhere
from kvctl.cluster.processes.spawn import read_exit_reason
from kvctl.cluster.state.process_registry import ClusterRun, NodeRun, Registry
from kvctl.engine.caller import ignore_message
from kvctl.engine.operator_events import NodeCrashed
from kvctl.errors import HomeError, LockedError
from kvctl.paths import ClusterDirectory
from kvctl.paths.lock import is_held
from kvctl.processes.discovery import ProcessState, process_state
from kvctl.processes.supervisor import RUNNING
from kvctl_node.config.node_layout import EVENT_FILE, LOG_FILE
from kvctl_node.errors import StoreError


def find_crashes(directory: ClusterDirectory, run: ClusterRun) -> dict[str, NodeCrashed]:
    """Return the crashes that the run state shows, by the nonce of the process."""
    crashes = {}
    for name, node in run.nodes.items():
        if _is_gone(node) and not is_elsewhere(directory, name):
            record = read_exit_reason(directory, name, node.nonce)
            last_seen_ms = max(record.at_ms, _last_write_ms(directory, name))
            crashes[node.nonce] = NodeCrashed(name, record.message, last_seen_ms)
    return crashes


def _is_gone(node: NodeRun) -> bool:
    should_run = node.wanted == RUNNING and node.identity is not None and not node.was_killed
    return should_run and process_state(node.identity) is ProcessState.GONE


def _last_write_ms(directory: ClusterDirectory, name: str) -> int:
    """Return when a node last wrote to its logs, on the host's clock, or 0 if they are gone."""
    times_ms = [0]
    for file in (EVENT_FILE, LOG_FILE):
        with suppress(OSError):
            times_ms.append((directory.node(name) / file).stat().st_mtime_ns // 1_000_000)
    return max(times_ms)


def catch_up(directory: ClusterDirectory) -> None:
    """Record crashes and expired faults, for a command that does not hold the cluster's lock.

    A failure is not reported, because it loses nothing: the next command finds the same evidence.
    Only the cluster's owner records anything, because the files of another user, such as root,
    would lock the owner out.
    """
    with suppress(OSError, StoreError):
        if directory.path.stat().st_uid == os.geteuid():
            crashes = _confirmed_crashes(directory)
            History(directory, ignore_message).record(lambda ledger: ledger.notice_crashes(crashes))


def _confirmed_crashes(directory: ClusterDirectory) -> dict[str, NodeCrashed]:
    """Like `find_crashes`, for a command that may run beside the holder of the cluster's lock."""
    registry, cluster_id = Registry(directory.home), directory.load().cluster_id

    def look() -> dict[str, NodeCrashed]:
        return find_crashes(directory, registry.read(directory.name).for_cluster(cluster_id))

    with suppress(HomeError, LockedError):
        # The holder of the lock may have ended a process without having recorded that yet. Once the
        # lock has been free, the registry accounts for every process that was gone before.
        if (gone := look()) and not is_held(directory.lock_path):
            return {nonce: crash for nonce, crash in look().items() if nonce in gone}
    return {}
