"""Lookup of a node's process state and kvctl version in the operating system.

The registry records the process that kvctl started, and the lookup verifies that the PID still
belongs to that process. If it does not, the node may be running under another PID. Searching for it
reads the command line of every process, so searches are rate limited.
"""

import time
from pathlib import Path

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.cluster.faults.injection import Network
from kvctl.cluster.history.crashes import catch_up
from kvctl.cluster.monitoring.status import locate_processes
from kvctl.cluster.processes.elsewhere import is_elsewhere
from kvctl.cluster.processes.version_skew import other_releases
from kvctl.cluster.state.process_registry import Registry, RegistryError
from kvctl.dashboard.feeds.live import ProcessInfo
from kvctl.errors import HomeError, LockedError
from kvctl.paths import ClusterDirectory, cluster_directory, home_directory
from kvctl.processes.discovery import NodeProcess, ProcessState, find_nodes, process_state
from kvctl.processes.supervisor import RUNNING

SEARCH_INTERVAL_S = 10.0


class ProcessLookup:
    """A callable that looks up the processes of one cluster from worker threads."""

    def __init__(self, name: str, home: Path | None = None) -> None:
        self._directory: ClusterDirectory = cluster_directory(name, home)
        self._registry = Registry(home or home_directory())
        self._found: list[NodeProcess] = []
        self._searched_s = -SEARCH_INTERVAL_S

    def __call__(self, node: str) -> ProcessInfo:
        """Return the state of the node's process, and its faults. This method never raises."""
        process = self._process(node)
        try:
            return process._replace(faults=Network(self._directory).persisted_faults(node))
        except HomeError:
            return process

    def _process(self, node: str) -> ProcessInfo:
        try:
            run = self._registry.read(self._directory.name)
        except RegistryError, LockedError:
            return ProcessInfo(ProcessStatus.RUNNING)  # all that is known is that it is silent
        found = locate_processes(self._directory, run, [node], search=self._search)
        state = process_state(found.get(node))
        if state is ProcessState.GONE and not is_elsewhere(self._directory, node):
            should_run = run.node(node).wanted == RUNNING
            if should_run and not run.node(node).was_killed:
                catch_up(self._directory)
            return ProcessInfo(ProcessStatus.DEAD if should_run else ProcessStatus.STOPPED)
        status = ProcessStatus.PAUSED if state is ProcessState.PAUSED else ProcessStatus.RUNNING
        return ProcessInfo(status, other_releases(found).get(node, ""))

    def _search(self) -> list[NodeProcess]:
        now_s = time.monotonic()
        if now_s - self._searched_s >= SEARCH_INTERVAL_S:
            self._searched_s = now_s
            self._found = find_nodes()
        return self._found
