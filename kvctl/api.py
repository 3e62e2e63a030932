"""The public `Cluster` class."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from kvctl._compat.supervisor import Supervisor
from kvctl.cluster.manager import ClusterManager

if TYPE_CHECKING:
    from kvctl.check.verdict import Verdict


class Cluster(ClusterManager):
    """A local cluster of node processes, either temporary or persistent.

    Without a name, the cluster is temporary. A `with` block starts it, and deletes it on exit:

        with kvctl.Cluster(nodes=3) as cluster:
            client = cluster.client()
            client.put("greeting", b"hello")
            cluster.kill("n2")

    With a name, the object refers to a persistent cluster, such as one that `kvctl up` started. A
    `with` block starts that cluster if necessary, and leaves it running on exit:

        kvctl.Cluster(name="shop").kill("n2")

    Methods accept nodes as the CLI does: `"n1", "n2"`, `"n1,n2"`, or `"@b"` for every node in data
    center b. `start`, `stop`, `restart`, `kill`, `pause`, `resume` and `wipe` act on all nodes if
    you pass none, and raise `ConfigError` for an unknown node.

    Methods that need an existing cluster raise `ClusterNotFoundError` if there is none. Methods
    that modify the cluster raise `LockedError` if they time out waiting for another command's lock.
    Every kvctl error is a subclass of `StoreError`.
    """

    def check(
        self,
        workload: str = "register",
        *,
        faults: str = "none",
        time: str = "10s",
        seed: int = 0,
        demand: str = "",
        out: Path | str | None = None,
    ) -> Verdict:
        """Run a workload while injecting faults and check the history, as `kvctl check -c` does.

        A violated guarantee is reported in the verdict, not raised.

        Args:
            workload: The name of a `kvctl check` workload, such as `"register"` or `"set"`.
            faults: Comma-separated fault kinds, such as `"kill,partition"`, or `"none"`.
            time: How long to run the workload, such as `"10s"`.
            seed: The random seed for the workload and the fault schedule.
            demand: Comma-separated guarantees to require even if the settings do not give them.
            out: A directory for the history and the report. By default, no files are kept.

        Returns:
            The verdict, with the result for each guarantee.

        Raises:
            `InvalidRequestError`: An argument is invalid.
            `KvctlError`: A node is stopped, or `out` cannot be written.
        """
        # Imported here so that other uses of this class do not load the checkers.
        from kvctl.harness.api import check_cluster  # noqa: PLC0415

        directory = None if out is None else Path(out)
        return check_cluster(
            self, workload, faults=faults, time=time, seed=seed, demand=demand, out=directory
        )

    @property
    def supervisor(self) -> Supervisor:
        """The interface of releases before 0.3.0, kept for compatibility."""
        return Supervisor(self.home, lambda name: Cluster(name=name, home=self.home))
