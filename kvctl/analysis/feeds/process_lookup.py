"""Asks the operating system about a node: whether it is there, and which version it runs.

The registry names the process that kvctl started, and the lookup verifies that it is still the same
process. If it is not, the node may run as another process. A search reads the command line of every
process, so it is done rarely.
"""

from __future__ import annotations

import time
from pathlib import Path

from kvctl.analysis.feeds.live import ProcessSeen
from kvctl.analysis.model.observation import ProcessWord
from kvctl.cluster.monitoring.status import locate
from kvctl.cluster.processes.discovery import FoundNode, ProcessState, find_nodes, state_of
from kvctl.cluster.processes.version_skew import other_releases
from kvctl.cluster.state.registry import RUNNING, Registry, RegistryError
from kvctl.paths import ClusterDirectory, cluster_directory, home_directory

SEARCH_INTERVAL_S = 10.0


class ProcessLookup:
    """Looks up the processes of one cluster; called from worker threads."""

    def __init__(self, name: str, home: Path | None = None) -> None:
        self._directory: ClusterDirectory = cluster_directory(name, home)
        self._registry = Registry(home or home_directory())
        self._found: list[FoundNode] = []
        self._searched_s = -SEARCH_INTERVAL_S

    def __call__(self, node: str) -> ProcessSeen:
        """What is known of the node's process. Never raises."""
        try:
            run = self._registry.read(self._directory.name)
        except RegistryError:
            return ProcessSeen(ProcessWord.RUNNING)  # only its silence is known
        found = locate(self._directory, run, [node], search=self._search)
        state = state_of(found.get(node))
        if state is ProcessState.GONE:
            is_missed = run.node(node).wanted == RUNNING
            return ProcessSeen(ProcessWord.DEAD if is_missed else ProcessWord.STOPPED)
        word = ProcessWord.PAUSED if state is ProcessState.PAUSED else ProcessWord.RUNNING
        other = other_releases(found).get(node)
        return ProcessSeen(word, "" if other is None else other.version)

    def _search(self) -> list[FoundNode]:
        now_s = time.monotonic()
        if now_s - self._searched_s >= SEARCH_INTERVAL_S:
            self._searched_s = now_s
            self._found = find_nodes()
        return self._found
