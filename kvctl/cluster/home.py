"""A home directory: what concerns all its clusters together, `kvctl ls` and `kvctl doctor`.

* `doctor`: looks for leftovers and damage, and mends what is safe to mend.
* `exposure`: what other users can read or change.
"""

from __future__ import annotations

from pathlib import Path

from kvctl.cluster.doctor import examine
from kvctl.cluster.monitoring.models import ClusterSummary, DoctorFinding
from kvctl.cluster.monitoring.status import locate
from kvctl.cluster.processes.discovery import find_nodes
from kvctl.cluster.state.registry import ClusterRun, Registry
from kvctl.errors import CopiedClusterError
from kvctl.paths import cluster_directories, home_directory
from kvctl_node.errors import StoreError


class Home:
    """The clusters of a directory; by default of `$KVCTL_HOME`, as for `kvctl.connect`."""

    def __init__(self, path: Path | None = None, *, lock_wait_s: float = 30.0) -> None:
        """`lock_wait_s`: how long to wait for a cluster that another command is changing."""
        self.path = home_directory() if path is None else path.absolute()
        self._lock_wait_s = lock_wait_s

    def clusters(self) -> list[ClusterSummary]:
        """Every cluster, by name, unreadable ones with the reason."""
        found = find_nodes()
        remembered = Registry(self.path).read_all()
        summaries = []
        for directory in cluster_directories(self.path):
            if not directory.exists():
                continue
            run = remembered.get(directory.name, ClusterRun())
            names: tuple[str, ...] = ()
            problem = ""
            try:
                config = directory.load()
                names, run = config.names, run.of(config.cluster_id)
            except CopiedClusterError as error:
                run, problem = ClusterRun(), error.message
            except StoreError as error:
                problem = error.message
            summaries.append(
                ClusterSummary(
                    name=directory.name,
                    nodes=len(names),
                    running=len(locate(directory, run, names, search=lambda: found)),
                    ephemeral=run.ephemeral,
                    expires_ms=run.expiry.due_ms if run.expiry else 0,
                    directory=str(directory.path),
                    problem=problem,
                )
            )
        return summaries

    def doctor(self, *, fix: bool = False) -> list[DoctorFinding]:
        """What is left over or damaged; with `fix`, mended where that is safe."""
        return examine(self.path, lock_wait_s=self._lock_wait_s, fix=fix)
