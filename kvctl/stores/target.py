"""A running system under test."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kvctl.check.guarantees import Guarantee
from kvctl.stores.base import Store
from kvctl.stores.fault_schedule import FaultKind, PlannedFault
from kvctl_node.config import QuorumConfig

Course = Iterator[int]
"""The course of one fault, told like a fixture of pytest: it breaks something and yields 0. Asked
again, it mends that, and yields its hits: how many messages or processes were affected."""


IN_THE_END = frozenset(
    {Guarantee.DURABILITY, Guarantee.REFUSALS, Guarantee.DELETES, Guarantee.CONVERGENCE}
)
"""What every store promises that copies its data."""
IF_QUORUMS_MEET = frozenset({Guarantee.RECENCY, Guarantee.READ_YOUR_WRITES})
"""What is promised besides where R + W > N."""


class Asked(NamedTuple):
    """What a user asks of all requests, for stores whose clients choose; None: what is usual."""

    r: int | None = None
    w: int | None = None
    level: str | None = None
    """local, quorum or each."""
    dc: str | None = None
    """The data center of the client."""
    timeout_s: float | None = None
    """How long a request may take. Stores whose clients do not choose have a time of their own."""


USUAL = Asked()


class Target(ABC):
    """The servers that clients use, and their possible faults."""

    nodes: tuple[str, ...]
    """The servers, by name."""
    readers: tuple[str | None, ...] = (None,)
    """Servers for the final reads, each read alone; None: a normal read."""
    promised: frozenset[Guarantee]
    """The guarantees that decide the verdict, unless others are demanded."""
    keeps_siblings: bool
    fault_kinds: frozenset[FaultKind]
    """The possible faults."""
    requests_per_store = 1
    """How many requests a store can have under way."""
    quorum = QuorumConfig(1, 1, 1, "strict")
    """What its clients wait for. One of one: a read returns the writes acknowledged before it."""

    @abstractmethod
    def open_store(self) -> Store:
        """A connection for one client."""

    def open_cleanup_store(self) -> Store:
        """Return a connection for deleting the keys of a finished run."""
        return self.open_store()

    def divergent_keys(self, keys: Sequence[str]) -> Sequence[str]:
        """Return the keys whose replicas differ, if the final reads cannot reveal that.

        A run calls this after `settle` and before the final reads, which may repair the replicas.
        Raise `StoreError` if the replicas cannot be compared.
        """
        return ()

    def missing_definition(self) -> Sequence[str]:
        """The statements that `define` would carry out; () if records can be stored."""
        return ()

    def define(self) -> None:  # noqa: B027 - most stores need nothing
        """Make what is missing to store records, such as a table. Raises `StoreError`."""

    def close(self) -> None:  # noqa: B027 - most share nothing
        """Close what its stores share; idempotent."""

    @abstractmethod
    def course_of(self, fault: PlannedFault) -> Course:
        """Its beginning raises `StoreError` if that fails; then there is no fault."""

    @abstractmethod
    def settle(self, timeout_s: float) -> None:
        """Restore every server, and wait until all replicas agree.

        Raises `WaitTimeoutError` or `NodeStartError` if they do not, and any other `StoreError` if
        something outside the run broke or ended the store.
        """
