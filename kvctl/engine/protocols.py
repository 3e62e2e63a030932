"""The objects that an `Engine` returns. Engines implement these protocols structurally."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from kvctl.engine.change_request import MembershipChange
from kvctl.engine.loss_estimate import DataLossEstimate
from kvctl.schemas.cluster import ChangesDocument, PlaceDocument, RingDocument
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.admin_messages import PlanAnswer


class Ring(Protocol):
    """A snapshot of a cluster's token ring."""

    @property
    def config(self) -> ClusterConfig:
        """The nodes, and the replication settings that the ring was computed with."""

    @property
    def replication_factor(self) -> int:
        """The number of replicas of each key, over all data centers."""

    @property
    def is_live(self) -> bool:
        """Whether a running node reported the ring. Otherwise it comes from the configuration."""

    def ownership(self) -> RingDocument:
        """Return each node's share of the ring."""

    def locate(self, key: bytes, without: Sequence[str] = ()) -> PlaceDocument:
        """Return a key's replicas if the nodes in `without` were unreachable.

        Raises `InvalidRequestError` for an unknown node.
        """


class Membership(Protocol):
    """The steps of a membership change, as `kvctl node` takes them."""

    @property
    def config(self) -> ClusterConfig:
        """The cluster's current configuration."""

    def changes(self) -> ChangesDocument:
        """Return the progress of the current change."""

    def plan(self, wanted: MembershipChange) -> PlanAnswer:
        """Return what a change would move, without starting it."""

    def cost(self, wanted: MembershipChange) -> DataLossEstimate:
        """Estimate the data loss from force-removing the leaving nodes."""

    def begin(
        self, wanted: MembershipChange, *, version: str | None = None, timeout_s: float
    ) -> PlanAnswer:
        """Start a change. `version` is the version of a plan that the user reviewed."""

    def follow(
        self, wanted: MembershipChange, begun: PlanAnswer, *, timeout_s: float
    ) -> Iterator[ChangesDocument]:
        """Yield the progress of a change until it is complete."""

    def detach(self, wanted: MembershipChange) -> None:
        """Let a change finish in the background."""

    def resume(self) -> None:
        """Finish a change whose command was killed."""

    def cancel(self, *, timeout_s: float) -> None:
        """Roll back the change in progress."""


class LineSource(Protocol):
    """One node's log."""

    def new_lines(self) -> Iterable[bytes]:
        """Return the lines written since the previous call, or all lines on the first call."""


class NodeLogs(Protocol):
    """The same log on each selected node."""

    @property
    def by_name(self) -> Mapping[str, LineSource]:
        """The logs by node name."""

    def refresh_nodes(self) -> None:
        """Add the logs of nodes that have joined."""

    def close(self) -> None:
        """Close all logs."""
