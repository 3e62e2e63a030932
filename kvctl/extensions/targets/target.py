"""The `Target` interface: a running system under test."""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from typing import NamedTuple, Protocol, runtime_checkable

from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.targets.base import Store
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import StoreError

FaultLifecycle = Iterator[int]
"""A generator that manages one fault, much like a pytest fixture.

The first `next` injects the fault and yields 0. The second heals the fault and yields its hits: the
number of messages or processes that it affected.
"""


EVENTUAL_GUARANTEES = frozenset(
    {Guarantee.DURABILITY, Guarantee.REFUSALS, Guarantee.DELETES, Guarantee.CONVERGENCE}
)
"""The guarantees that are expected of every replicated store."""
QUORUM_GUARANTEES = frozenset({Guarantee.RECENCY, Guarantee.READ_YOUR_WRITES})
"""The additional guarantees that hold if R + W > N."""


class RequestOptions(NamedTuple):
    """Settings for all requests to a store with tunable consistency. None selects the default."""

    r: Quorum | None = None
    w: Quorum | None = None
    level: str | None = None
    """The consistency level: local, quorum or each."""
    dc: str | None = None
    """The client's data center."""
    timeout_s: float | None = None
    """The request timeout. It also applies to stores without tunable consistency."""


DEFAULT_OPTIONS = RequestOptions()


class Target(ABC):
    """A running store, with its nodes, its guarantees and the faults that it supports."""

    nodes: tuple[str, ...]
    """The names of the nodes."""
    readers: tuple[str | None, ...] = (None,)
    """The nodes that each get a final read of every key. None represents an ordinary read."""
    guarantees: frozenset[Guarantee]
    """The guarantees that determine the verdict, unless the user requires others."""
    keeps_siblings: bool
    has_compare_and_set = False
    """Whether a write with `over` fails if the key has changed."""
    has_counters = False
    has_sets = False
    """Whether the store has convergent sets. With these or counters, it is a `DataTypeStore`."""
    repairs_idle_keys = True
    """Whether a replica that missed a write is expected to catch up if no client uses the key."""
    key_prefix = "check-"
    """The start of every key that a check uses."""
    fault_kinds: frozenset[FaultKind]
    """The supported kinds of fault."""
    connect_errors: Sequence[StoreError] = ()
    """The errors of the servers that were skipped when the target was opened."""
    requests_per_store = 1
    """The number of requests that one `Store` can have in flight."""
    quorum = QuorumConfig(1, 1, 1, "strict")
    """The clients' quorum. The default, 1 of 1, means that reads see acknowledged writes."""

    @abstractmethod
    def open_store(self) -> Store:
        """Return a new connection for one client."""

    def open_auxiliary_store(self) -> Store:
        """Return a connection for writing sentinels, or for deleting the keys of a finished run."""
        return self.open_store()

    def divergent_keys(self, keys: Sequence[str], timeout_s: float) -> Sequence[str]:
        """Return the keys whose replicas differ, allowing up to `timeout_s` for replication lag.

        Only a store whose final reads cannot reveal divergence needs to override this. A run calls
        it after `wait_for_convergence` and before the final reads, which may repair the replicas.
        Raise `StoreError` if the replicas cannot be compared.
        """
        return ()

    def other_databases(self) -> dict[str, int]:
        """Return the key count of each other database in reach, if the URL did not select one."""
        return {}

    def require_monitoring(self) -> None:  # noqa: B027 - most need no further permission
        """Raise `StoreError` if this user cannot see whether the servers have converged."""

    def wait_for_keys(self, keys: Sequence[str], timeout_s: float) -> None:
        """Like `wait_for_convergence`, but only the replicas of `keys` have to agree.

        A store overrides this if the writes of other clients could prolong the wait.
        """
        self.wait_for_convergence(timeout_s)

    def skipped_step(self, fault: PlannedFault) -> str | None:
        """Describe the step of a healed fault that was skipped as unsafe, if there was one."""
        return None

    def missing_schema(self) -> Sequence[str]:
        """Return the statements that `create_schema` would execute, or () if none are needed."""
        return ()

    def create_schema(self) -> None:  # noqa: B027 - most stores need nothing
        """Create any missing keyspace or table for records. Raise `StoreError` on failure."""

    def undo_topology_changes(self, timeout_s: float) -> None:  # noqa: B027 - most have none
        """Remove any nodes that faults added. Raise `StoreError` on failure."""

    def close(self) -> None:  # noqa: B027 - most share nothing
        """Close the resources that the target's stores share. Calling this again has no effect."""

    @abstractmethod
    def fault_lifecycle(self, fault: PlannedFault) -> FaultLifecycle:
        """Return a generator that injects and then heals `fault`.

        If injection fails, the first `next` raises `StoreError` and no fault is active.
        """

    @abstractmethod
    def wait_for_convergence(self, timeout_s: float) -> None:
        """Restore every node, and wait until all replicas agree.

        Raise `WaitTimeoutError` or `NodeStartError` if they do not, and any other `StoreError` if
        something outside the run broke or stopped the store.
        """


@runtime_checkable
class TargetSource(Protocol):
    """An engine, other than the built-in one, whose cluster `kvctl check` can test."""

    def check_target(self, options: RequestOptions) -> Target:
        """Return a new target for the engine's cluster."""
