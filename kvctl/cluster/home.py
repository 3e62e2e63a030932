"""Operations on all clusters in a home directory: `kvctl ls` and `kvctl doctor`."""

from pathlib import Path

from kvctl.cluster.argument_types import check_argument_types
from kvctl.cluster.monitoring.status import locate_processes
from kvctl.cluster.processes.elsewhere import nodes_elsewhere
from kvctl.cluster.state.process_registry import ClusterRun, Registry
from kvctl.engine.registry import inventory_of
from kvctl.engine.reports import ClusterSummary, DoctorFinding
from kvctl.errors import CopiedClusterError
from kvctl.paths import cluster_directories, home_directory
from kvctl.paths.fixture_guard import reject_guarded_home
from kvctl.processes.discovery import find_nodes
from kvctl_node.errors import StoreError


@check_argument_types()
class Home:
    """A kvctl home directory, which contains any number of clusters.

    For example, this lists the clusters in the default home directory:

        for summary in kvctl.Home().clusters():
            print(summary.name, summary.running)
    """

    def __init__(self, path: Path | None = None, *, lock_wait_s: float = 30.0) -> None:
        """Open a home directory without creating or reading it.

        Args:
            path: The home directory, with the same default as `home` in `connect`.
            lock_wait_s: Seconds that `doctor` waits for each cluster's lock.

        Raises:
            `KvctlError`: The default home directory cannot be determined.
        """
        self.path = home_directory() if path is None else path.absolute()
        if path is None:
            reject_guarded_home(self.path)
        self._lock_wait_s = lock_wait_s

    def clusters(self) -> list[ClusterSummary]:
        """List all clusters, even unusable ones, sorted by name, as `kvctl ls` does.

        Raises:
            `KvctlError`: The home directory or its registry cannot be read.
        """
        found = find_nodes()
        registered = Registry(self.path).read_all()
        summaries = []
        for directory in cluster_directories(self.path):
            if not directory.exists():
                continue
            run = registered.get(directory.name, ClusterRun())
            names: tuple[str, ...] = ()
            problem = ""
            try:
                if inventory := inventory_of(directory):
                    summaries.append(inventory.summarize(directory.path))
                    continue
                config = directory.load()
                names, run = config.names, run.for_cluster(config.cluster_id)
            except CopiedClusterError as error:
                run, problem = ClusterRun(), error.message
            except StoreError as error:
                problem = error.message
            visible = locate_processes(directory, run, names, search=lambda: found)
            summaries.append(
                ClusterSummary(
                    name=directory.name,
                    nodes=len(names),
                    running=len(visible) + len(nodes_elsewhere(directory, visible)),
                    ephemeral=run.ephemeral,
                    expires_ms=run.expiry.due_ms if run.expiry else 0,
                    directory=str(directory.path),
                    problem=problem,
                )
            )
        return summaries

    def doctor(self, *, fix: bool = False) -> list[DoctorFinding]:
        """Find leftover processes, corrupt files and loose permissions, as `kvctl doctor` does.

        Args:
            fix: Whether to fix the problems that can be fixed without losing data.

        Returns:
            One finding per problem. A cluster that stays locked is reported as `busy`.

        Raises:
            `KvctlError`: The home directory cannot be read or locked.
        """
        from kvctl.cluster.doctor import diagnose_home  # noqa: PLC0415 - keeps `kvctl ls` fast

        return diagnose_home(self.path, lock_wait_s=self._lock_wait_s, fix=fix)
