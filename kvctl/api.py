"""The public `Cluster` class."""

from __future__ import annotations

import os
from functools import update_wrapper
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, cast

from kvctl._compat.supervisor import Supervisor
from kvctl.cluster.argument_types import check_argument_types
from kvctl.cluster.manager import ClusterManager
from kvctl.engine.engine_manager import EngineManager
from kvctl.engine.registry import recorded_engine
from kvctl.paths import DEFAULT_ENGINE

if TYPE_CHECKING:
    from kvctl.check.verdict import Verdict


@check_argument_types()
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

    Faults also work as context managers. `with cluster.partition("n1", "n2,n3"):` heals the network
    partition on exit, and `with cluster.kill("n1"):` starts the node again.

    An argument of the wrong type raises `InvalidRequestError` before the method has any effect.
    Methods that need an existing cluster raise `ClusterNotFoundError` if there is none. Methods
    that modify the cluster raise `LockedError` if they time out waiting for another command's lock.
    Every kvctl error is a subclass of `StoreError`.
    """

    def __new__(cls, *arguments: Any, **options: Any) -> Self:
        """Return an instance of the class that implements the cluster's engine."""
        engine, name, home = (options.get(key) for key in ("engine", "name", "home"))
        if engine is None and name and isinstance(name, str):
            is_path = isinstance(home, str | os.PathLike)  # `__init__` rejects any other type
            engine = recorded_engine(name, Path(home) if home and is_path else None)
        is_builtin = engine in (None, DEFAULT_ENGINE) or cls is not Cluster
        return cast("Self", super().__new__(cls if is_builtin else _EngineCluster))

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


# Make `inspect.signature(Cluster)` show the parameters of `__init__`.
update_wrapper(Cluster.__new__, ClusterManager.__init__, assigned=())


class _EngineCluster(EngineManager, Cluster):
    """A `Cluster` of an engine other than the built-in one."""
