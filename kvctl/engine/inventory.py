"""What `kvctl ls` and `kvctl doctor` need from an engine other than the built-in one."""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple, Protocol

from kvctl.engine.reports import ClusterSummary
from kvctl_node.advice import Hint
from kvctl_node.protocol.link_fault import LinkFault


class Diagnosis(NamedTuple):
    """The fields of a `DoctorFinding`, and a function that fixes the problem."""

    kind: str
    subject: str
    message: str
    fix: Hint
    """A description of what `apply_fix` does, or instructions for the user."""
    apply_fix: Callable[[], object] | None = None
    """The function that fixes the problem, or None if it must be fixed manually."""
    informational: bool = False


class Inventory(Protocol):
    """A module that describes one engine's clusters. `path` is a cluster's directory."""

    def summarize(self, path: Path) -> ClusterSummary:
        """Return a cluster's row in `kvctl ls`."""

    def active_faults(self, path: Path) -> tuple[LinkFault, ...]:
        """Return a cluster's network faults without contacting its nodes."""

    def node_names(self, path: Path) -> Sequence[str]:
        """Return a cluster's members. Raises `StoreError` if its files are unreadable."""

    def diagnose(self, path: Path) -> Iterator[Diagnosis]:
        """Yield a cluster's problems. The caller holds the cluster's lock."""

    def diagnose_orphans(self, home: Path) -> Iterator[Diagnosis]:
        """Yield the processes whose cluster in this home has been deleted."""
