"""The settings of a run. The same plan gives the same operations and the same faults.

The timing of nodes and clients still differs from run to run. So a violation may appear again only
after several runs.
"""

from __future__ import annotations

from shlex import quote

import msgspec

from kvctl.stores.fault_schedule import FaultKind
from kvctl.stores.url import without_password

USUAL_NODES = 5


class Plan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """`plan.json`."""

    workload: str
    seed: int
    seconds: float = 60.0
    """How long clients work and faults happen; settling and the final reads come after."""
    clients: int = 8
    rate_hz: float = 0.0
    """Operations per second, all clients together; 0: no limit."""
    keys: int = 8
    """Keys in use at the same time."""
    own_keys: bool = False
    """Whether each client has a key of its own, which no other uses."""
    faults: tuple[FaultKind, ...] = ()
    nodes: int = USUAL_NODES
    r: int | None = None
    w: int | None = None
    mode: str | None = None
    """The quorum of a new cluster; None: the default of `kvctl up`. R and W also of Cassandra."""
    level: str | None = None
    """What Cassandra is asked for in place of R and W: local, quorum or each."""
    target: str = ""
    """The URL of another store; "" for a cluster of kvctl. Never written down with its password."""
    demand: tuple[str, ...] = ()
    """Guarantees that decide the verdict; () for those that the target promises."""
    settle_s: float = 60.0
    """How long replicas may take to agree after the last fault."""

    def __str__(self) -> str:
        """The workload, the seed and the faults, for people."""
        return (
            f"{self.workload} workload, seed {self.seed}, "
            f"faults: {', '.join(self.faults) or 'none'}"
        )

    @property
    def command(self) -> str:
        """The command line that runs it again."""
        options = {
            "--faults": ",".join(self.faults) or "none",
            "--time": f"{self.seconds:g}s",
            "--clients": self.clients,
            "--rate": f"{self.rate_hz:g}" if self.rate_hz else None,
            "--own-keys": "" if self.own_keys else None,
            "--target": quote(without_password(self.target)) if self.target else None,
            "--nodes": None if self.nodes == USUAL_NODES else self.nodes,
            "-r": self.r,
            "-w": self.w,
            "--level": self.level,
            "--mode": self.mode,
            "--demand": ",".join(self.demand) or None,
            "--seed": self.seed,
        }
        given = (f"{name} {value}".strip() for name, value in options.items() if value is not None)
        return " ".join(("kvctl check", self.workload, *given))
