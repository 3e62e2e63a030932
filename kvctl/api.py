"""The public `Cluster` class."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from kvctl._compat.supervisor import Supervisor
from kvctl.cluster.manager import ClusterManager

if TYPE_CHECKING:
    from kvctl.check.verdict import Verdict


class Cluster(ClusterManager):
    """A local cluster: either a named, persistent one, or a temporary one for a `with` block.

    Methods accept nodes as the CLI does, either `"n1", "n2"` or `"n1,n2"`. Passing no nodes selects
    all of them, and an unknown node raises `ConfigError`. With `for_s`, a background process undoes
    the action after that many seconds. Methods that need an existing cluster raise
    `ClusterNotFoundError`, and those that modify it raise `LockedError` if another command holds
    its lock.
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
        """Let clients work while things break, and judge what they saw, as `kvctl check -c` does.

        A broken promise is a verdict, not an error. Files are kept only in `out`. Raises
        `InvalidRequestError`, and `KvctlError` if a node is stopped or `out` cannot be written.
        """
        # Imported here so that other uses of this class do not load the checkers.
        from kvctl.harness.api import verdict_on  # noqa: PLC0415

        folder = None if out is None else Path(out)
        return verdict_on(
            self, workload, faults=faults, time=time, seed=seed, demand=demand, out=folder
        )

    @property
    def supervisor(self) -> Supervisor:
        """The interface of releases before 0.3.0, kept for compatibility."""
        return Supervisor(self.home, lambda name: Cluster(name=name, home=self.home))
