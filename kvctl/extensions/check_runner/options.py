"""The settings of a run. The same plan generates the same operations and the same faults.

The timing of nodes and clients still varies, so reproducing a violation may take several runs.
"""

from shlex import quote

import msgspec

from kvctl.extensions.targets.fault_schedule import FaultKind
from kvctl.text.store_url import without_password
from kvctl_node.config.data_centers import Quorum

DEFAULT_NODES = 5


def default_workload(*, linearizable: bool) -> str:
    """Return the workload of a run that does not name one."""
    return "cas" if linearizable else "register"


class Plan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The settings of a run, as saved in `plan.json`.

    The field names are public, because `Cluster.check` and `kvctl_check` pass options by name.
    """

    workload: str
    seed: int
    seconds: float = 60.0
    """The duration of the workload and faults, excluding convergence and the final reads."""
    clients: int = 8
    rate_hz: float = 0.0
    """The total operations per second across all clients, or 0 for no limit."""
    keys: int = 8
    """The number of keys in use at a time."""
    own_keys: bool = False
    """Whether each client uses a private key."""
    faults: tuple[FaultKind, ...] = ()
    nodes: int = DEFAULT_NODES
    r: Quorum | None = None
    w: Quorum | None = None
    mode: str | None = None
    """The quorum mode of a new cluster.

    `r`, `w` and `mode` default to the settings of `kvctl up`. `r` and `w` also apply to Cassandra.
    """
    level: str | None = None
    """The Cassandra consistency level to use instead of R and W: local, quorum or each."""
    target: str = ""
    """The URL of an external store, or "" for a kvctl cluster. Its password is never saved."""
    demand: tuple[str, ...] = ()
    """The guarantees that determine the verdict, or () for those that the target offers."""
    settle_s: float = 60.0
    """The time that replicas may take to converge after the last fault."""
    linearizable: bool = False
    """Whether to test linearizable keys, and to require linearizability."""

    def __str__(self) -> str:
        """Return a summary of the workload, the seed and the faults."""
        faults = f"faults: {', '.join(self.faults)}" if self.faults else "no injected faults"
        return f"{self.workload} workload, seed {self.seed}, {faults}"

    @property
    def command(self) -> str:
        """The command line that repeats this run."""
        options = {
            "--linearizable": "" if self.linearizable else None,
            "--faults": ",".join(self.faults) or "none",
            "--time": f"{self.seconds:g}s",
            "--clients": self.clients,
            "--rate": f"{self.rate_hz:g}" if self.rate_hz else None,
            "--own-keys": "" if self.own_keys else None,
            "--target": quote(without_password(self.target)) if self.target else None,
            "--nodes": None if self.nodes == DEFAULT_NODES else self.nodes,
            "-r": self.r,
            "-w": self.w,
            "--level": self.level,
            "--mode": self.mode,
            "--demand": ",".join(self.demand) or None,
            "--seed": self.seed,
        }
        arguments = (
            f"{name} {value}".strip() for name, value in options.items() if value is not None
        )
        return " ".join(("kvctl check", self.workload, *arguments))
