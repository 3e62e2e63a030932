"""The interface through which membership commands reach nodes, processes and the clock.

The rest of this package makes the decisions and performs no I/O of its own, so the simulation can
run it unchanged. `local_deployment` is the implementation for real processes.
"""

import math
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.admin_connections import Snapshots
from kvctl.processes.polling import poll
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.config.forced_removals import Removals
from kvctl_node.topology.cluster_map import ClusterMap

if TYPE_CHECKING:
    from kvctl.cluster.history.recorder import Step
    from kvctl.cluster.state.process_registry import ClusterRun

POLL_INTERVAL_S = 0.05


class Deployment(ABC):
    """A cluster as a command sees it without holding its lock."""

    @property
    @abstractmethod
    def config(self) -> ClusterConfig:
        """The configuration, which lists a node from before it joins until after it has left."""

    @property
    @abstractmethod
    def run(self) -> ClusterRun:
        """The recorded run state."""

    @property
    @abstractmethod
    def removals(self) -> Removals:
        """The force-removals that have begun, and block their nodes."""

    @abstractmethod
    def admin(self) -> AdminClient:
        """Return a client for the nodes that the configuration lists now."""

    @abstractmethod
    def lock(self) -> AbstractContextManager[LockedDeployment]:
        """Wait for exclusive access. Raises `LockedError`."""

    @abstractmethod
    def spawn_finalizer(self) -> None:
        """Run `Members.wait_and_finalize` in the background."""

    @abstractmethod
    def notify(self, message: str) -> None:
        """Report progress to the user."""

    @abstractmethod
    def monotonic(self) -> float:
        """Return the monotonic time in seconds."""

    @abstractmethod
    def sleep(self, seconds: float) -> None:
        """Block until `monotonic` has advanced by `seconds`."""

    def reject_other_releases(self) -> None:  # noqa: B027 - only processes can differ in release
        """Raise `ClusterUnreachableError` if a node runs another kvctl release."""

    def has_last_copies(self, names: Sequence[str]) -> bool | None:
        """Return whether these nodes may hold the last copy of some data, or None if unchecked."""
        return None

    def keeps_acknowledged_writes(self, names: Sequence[str]) -> bool:
        """Return True if every write that reached a write quorum is known to be on another node."""
        return False

    def record_history(self, step: Step) -> None:  # noqa: B027 - a simulation keeps no history
        """Add the events of a step to the cluster's own log."""

    @property
    def requester(self) -> str:
        """The command or program that is running, as the history names it."""
        return ""

    def timeout_clause(self) -> str:
        """Return what to add to the message of a rebalance that has timed out, or ""."""
        return ""

    def poll(
        self, timeout_s: float, *, every_s: float = POLL_INTERVAL_S, first_s: float = math.inf
    ) -> Iterator[None]:
        """Drive a polling loop on this deployment's clock."""
        return poll(
            timeout_s, every_s=every_s, first_s=first_s, monotonic=self.monotonic, sleep=self.sleep
        )


class LockedDeployment(Deployment):
    """A cluster whose configuration and processes the command may change."""

    @abstractmethod
    def save(self, config: ClusterConfig) -> None:
        """Durably replace the configuration. Raises `ConfigError` if it is invalid."""

    @abstractmethod
    def record_cluster(self, run: ClusterRun) -> None:
        """Durably replace the run state."""

    @abstractmethod
    def record_removals(self, removals: Removals) -> None:
        """Durably replace the record of force-removals."""

    @abstractmethod
    def record_snapshots(self, snapshots: Snapshots) -> None:
        """Record the generations and epochs that the nodes reported."""

    @abstractmethod
    def start_new_nodes(self, specs: Sequence[NodeSpec], *, timeout_s: float) -> dict[str, str]:
        """Add nodes to the configuration and start them. Return their disk UUIDs by name."""

    @abstractmethod
    def stop_nodes(self, names: Sequence[str]) -> None:
        """Stop nodes promptly, if they are running."""

    @abstractmethod
    def stored_topology(self, name: str) -> ClusterMap | None:
        """Return the topology on a node's disk, or None if it is in use or cannot be read."""

    @abstractmethod
    def save_overruled_disks(self, names: Sequence[str]) -> None:
        """Move the disks of these stopped nodes to `lost+found`, if they have been overruled."""

    @abstractmethod
    def discard_node(self, name: str, *, is_empty: bool) -> None:
        """Stop a non-member and forget it. Its data is kept unless `is_empty` is true."""

    def update_nodes(self, names: Iterable[str], **changes: Any) -> None:
        """Update some fields in the run state of the given nodes."""
        run = self.run
        self.record_cluster(
            run.with_nodes({name: replace(run.node(name), **changes) for name in names})
        )
