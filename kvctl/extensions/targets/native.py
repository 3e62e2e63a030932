"""A kvctl cluster as a target."""

import random
import time
from collections.abc import Callable, Iterator, Sequence

from kvctl.client import Client, ClusterMap
from kvctl.client.results import GetResult, PutResult
from kvctl.cluster.config.explain import explain
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.monitoring.wait import Condition, wait_for
from kvctl.engine.base import STATUS_TIMEOUT_S
from kvctl.engine.reports import STOPPED
from kvctl.errors import NodeStartError, UndecidedError, WaitTimeoutError
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.targets.base import BLIND, ChangedError, DataTypeStore, ReadResult, Store
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.native_convergence import KeysConverged
from kvctl.extensions.targets.native_faults import LastCopyGuard, TemporaryNodes, fault_lifecycle
from kvctl.extensions.targets.native_sides import ClientSides
from kvctl.extensions.targets.target import (
    EVENTUAL_GUARANTEES,
    QUORUM_GUARANTEES,
    FaultLifecycle,
    Target,
)
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ConditionFailedError, InvalidRequestError

REQUEST_TIMEOUT_S = 2.0
"""A short timeout, so that a client does not wait long for a paused node."""
BASE_GUARANTEES = EVENTUAL_GUARANTEES | {Guarantee.SIBLINGS}
"""The guarantees that hold with any quorum settings."""


class KvctlStore(DataTypeStore):
    """One client of a kvctl cluster."""

    def __init__(self, client: Client, via: Callable[[], str | None]) -> None:
        """`via` returns the node that the next request must use, or None for any node."""
        self._client, self._via = client, via

    def read(self, key: str, *, node: str | None = None) -> ReadResult:
        result = self._get(key, node)
        return ReadResult(result.values, result.context)

    def write(self, key: str, value: bytes | None, *, over: ReadResult | None = None) -> None:
        blind = over is BLIND
        context = None if over is None or blind else over.context
        try:
            if value is None:
                result = self._client.delete(key, context=context, blind=blind, via=self._via())
            else:
                result = self._client.put(key, value, context=context, blind=blind, via=self._via())
        except ConditionFailedError as failure:
            error = ChangedError(failure.message)
            error.current = ReadResult(() if failure.value is None else (failure.value,))
            raise error from failure
        self._note_write(result)

    def delete_keys(self, keys: Sequence[str]) -> None:
        with self._client.batch(raise_errors=False) as batch:
            deletes = [batch.delete(key) for key in keys]
        for delete in deletes:
            delete.result()

    def increment(self, key: str, by: int) -> None:
        self._note_write(self._client.increment(key, by, via=self._via()))

    def read_total(self, key: str, *, node: str | None = None) -> int:
        return self._get(key, node).total

    def set_add(self, key: str, element: bytes) -> None:
        self._note_write(self._client.set_add(key, element, via=self._via()))

    def set_remove(self, key: str, element: bytes) -> None:
        result = self._client.set_remove(key, element, via=self._via())
        if not result.changed:
            raise ChangedError("the element is not in the set")
        self._note_write(result)

    def read_elements(self, key: str, *, node: str | None = None) -> tuple[bytes, ...]:
        return self._get(key, node).elements

    def _get(self, key: str, node: str | None) -> GetResult:
        """Read a key. A linearizable key needs a majority, so `node` only receives the request."""
        r = None if node is None or self._client.is_linearizable(key) else 1
        result = self._client.get(key, r=r, via=node or self._via())
        self.coordinator, self.responders = result.coordinator, tuple(result.replied)
        return result

    def _note_write(self, result: PutResult) -> None:
        self.coordinator, self.responders = result.coordinator, result.acked

    def keys(self, prefix: str) -> Iterator[bytes]:
        return (result.key for result in self._client.scan(prefix, keys_only=True))

    def close(self) -> None:
        self._client.close()


class KvctlTarget(Target):
    """A running kvctl cluster. The caller is responsible for creating and removing it."""

    has_counters = True
    fault_kinds = frozenset(FaultKind)

    def __init__(
        self, cluster: BuiltinEngine, *, linearizable: bool = False, is_temporary: bool = False
    ) -> None:
        """With `linearizable`, test keys under the cluster's first linearizable prefix.

        Raise `InvalidRequestError` if it has none. Unless the cluster `is_temporary`, it may
        have other clients, and data that must survive the run.
        """
        self._cluster = cluster
        self._is_temporary = is_temporary
        self._guard = LastCopyGuard(cluster)
        config = cluster.config
        if linearizable and not config.linearizable:
            raise InvalidRequestError(
                f"cluster {cluster.name!r} has no linearizable keys",
                hint=Advice(
                    "create a cluster with {}, or check a temporary cluster instead",
                    ("up", "--linearizable", "PREFIX"),
                ),
            )
        if linearizable:
            self.key_prefix = config.linearizable[0] + self.key_prefix
        linearizable = self.key_prefix.startswith(config.linearizable)
        self.has_compare_and_set = linearizable
        self.keeps_siblings = self.has_sets = not linearizable
        self.nodes = config.names
        self.readers = self.nodes
        self.guarantees = frozenset(Guarantee) if linearizable else config_guarantees(config)
        self._temporary_nodes = TemporaryNodes(cluster.members())
        self._sides = ClientSides(self.nodes, random.Random())

    def open_store(self) -> Store:
        client = self._cluster.connect(timeout_s=REQUEST_TIMEOUT_S)
        return KvctlStore(client, self._sides.coordinator)

    def fault_lifecycle(self, fault: PlannedFault) -> FaultLifecycle:
        if fault.kind is FaultKind.TOPOLOGY:
            return self._temporary_nodes.lifecycle()
        guard = None if self._is_temporary else self._guard
        lifecycle = fault_lifecycle(self._cluster, fault, guard)
        # Only a quorum that fallback nodes complete depends on the client's side.
        is_sloppy = self.keeps_siblings and self._cluster.config.quorum.mode == "sloppy"
        return self._sides.track(fault, lifecycle) if is_sloppy else lifecycle

    def skipped_step(self, fault: PlannedFault) -> str | None:
        return self._guard.skipped.get(fault.id)

    def undo_topology_changes(self, timeout_s: float) -> None:
        self._temporary_nodes.decommission_all(timeout_s)

    def wait_for_convergence(self, timeout_s: float) -> None:
        self._converge(None, timeout_s)

    def wait_for_keys(self, keys: Sequence[str], timeout_s: float) -> None:
        if self._is_temporary:
            self.wait_for_convergence(timeout_s)
        else:
            self._converge(KeysConverged(keys, self._describe), timeout_s)

    def _describe(self) -> ClusterMap:
        with self._cluster.connect(timeout_s=REQUEST_TIMEOUT_S) as client:
            return client.describe()

    def _converge(self, condition: Condition | None, timeout_s: float) -> None:
        self._require_no_stopped_nodes()
        began_s = time.monotonic()
        try:
            BuiltinEngine(self._cluster.options._replace(timeout_s=timeout_s)).start()
        except NodeStartError as error:
            if self._guard.has_skipped_wipe:
                raise UndecidedError(f"a corrupt disk was not replaced; {error.message}") from error
            raise
        self.undo_topology_changes(timeout_s)
        remaining_s = max(1.0, began_s + timeout_s - time.monotonic())
        try:
            wait_for(
                *self._cluster.open(), "converged", timeout_s=remaining_s, replacement=condition
            )
        except WaitTimeoutError as error:
            if others := self._cluster.faults():
                raise UndecidedError(
                    f"fault {others[0].id} ({others[0].kind}) was injected outside this run and is "
                    f"still active; {error.message}"
                ) from error
            raise

    def check_health(self) -> None:
        """Check that the cluster is reachable and that no node is stopped.

        Raise `ClusterUnreachableError` if no node is running, or `UndecidedError` if a node is
        stopped.
        """
        self._describe()
        self._require_no_stopped_nodes()

    def _require_no_stopped_nodes(self) -> None:
        """Raise `UndecidedError` if a node was stopped outside this run.

        The run must not start such a node, and cannot check the node's data while it is down.
        """
        status = self._cluster.status(timeout_s=STATUS_TIMEOUT_S)
        stopped = [node.id for node in status.nodes if node.state == STOPPED]
        if stopped:
            raise UndecidedError(
                f"the reads at the end of the check require every node, but {', '.join(stopped)} "
                f"{'is' if len(stopped) == 1 else 'are'} stopped",
                hint=Advice("run {}, then repeat the check", ("start", *stopped)),
            )


def config_guarantees(config: ClusterConfig) -> frozenset[Guarantee]:
    """Return the guarantees of a configuration, by the rules of `kvctl config explain`.

    At consistency level `local`, R and W do not matter: a client whose data center is down fails
    over to another, which may not have received the client's latest writes.
    """
    if config.replicas and config.level == "local":
        return BASE_GUARANTEES
    holds = {guarantee.name for guarantee in explain(config.quorum).guarantees if guarantee.holds}
    if "read_your_writes" in holds:
        return BASE_GUARANTEES | QUORUM_GUARANTEES
    return BASE_GUARANTEES
