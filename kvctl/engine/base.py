"""`Engine`, the operations that commands can perform on every cluster."""

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, ClassVar, NamedTuple, Self

from kvctl.engine.caller import Caller
from kvctl.engine.capabilities import BuiltinOnly, Capability, UnsupportedError, describe_usage
from kvctl_node.advice import Words

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence
    from pathlib import Path

    from kvctl.client import GetResult, KeyValueClient
    from kvctl.client.async_client import AsyncClient
    from kvctl.engine.protocols import Ring
    from kvctl.engine.reports import ClusterStatus
    from kvctl.schemas.cluster import BeliefDocument
    from kvctl.schemas.replication import HintFilesDocument, HintsDocument
    from kvctl_node.config import ClusterConfig
    from kvctl_node.protocol.status import MemberBelief


STATUS_TIMEOUT_S = 1.0
"""The usual time to wait for the responses to a health check."""


class EngineOptions(NamedTuple):
    """The argument of an engine's factory."""

    cluster: str | None = None
    """The cluster's name or URL, or None for the default cluster (see `choose_cluster`)."""
    timeout_s: float = 30.0
    """Seconds to wait for nodes to become ready."""
    caller: Caller = Caller()
    """The lock timeout, and callbacks for progress messages and warnings."""
    home: Path | None = None
    """The home directory, or None for the default."""
    remember: int = 0
    """The number of recent requests that each client keeps, if the engine's clients can."""


class Engine(ABC):
    """One cluster, as commands see it.

    An engine inherits from each of the `roles` that it has, and sets `label` and `capabilities`.
    Creating an engine must not contact any node or require the cluster to exist.

    Each method returns once its effect is complete, and raises a `StoreError` on failure. `nodes`
    arguments are selectors such as `n1`, `n1,n2` or `@b`, and an empty selection means all nodes.
    """

    label: str
    """The engine's name as the subject of an error message, such as "the lab"."""
    capabilities: frozenset[Capability]
    """The supported features that need no methods, and so no role."""
    feature: ClassVar[str]
    """What a role provides. It completes "X does not support ..."."""

    def __init_subclass__(cls, feature: str = "this operation") -> None:
        cls.feature = feature

    @classmethod
    def of(cls, engine: Engine) -> Self:
        """Return `engine` in this role, or raise `UnsupportedError` if it lacks the role."""
        if not isinstance(engine, cls):
            raise engine.unsupported(cls.feature)
        return engine

    def supports(self, need: Need) -> bool:
        """Return True if the engine has a role or a capability."""
        if isinstance(need, BuiltinOnly):
            need = Capability.BUILTIN
        return need in self.capabilities if isinstance(need, Capability) else isinstance(self, need)

    def require(self, need: Need, usage: str | Words = "") -> None:
        """Raise `UnsupportedError` if a role or a capability is missing.

        `usage` is what needs it: a command's words, or a phrase such as "a TTL".
        """
        if not self.supports(need):
            raise self.unsupported(need.feature, usage)

    def unsupported(self, feature: str, usage: str | Words = "") -> UnsupportedError:
        """Return the error for a feature that this engine lacks."""
        problem = f"{self.label} does not support {feature}"
        return UnsupportedError(
            f"cannot use {describe_usage(usage)}: {problem}" if usage else problem
        )

    # ------------------------------------------------------------------ identity

    @property
    @abstractmethod
    def name(self) -> str:
        """The cluster's name, for messages. It must not contain credentials."""

    @property
    @abstractmethod
    def config(self) -> ClusterConfig:
        """The current node names, data centers, default quorums and size limits."""

    def close(self) -> None:  # noqa: B027 - optional
        """Release any connections. The CLI calls this when the command ends."""

    # ------------------------------------------------------------------ data

    @abstractmethod
    def connect(
        self,
        *,
        timeout_s: float,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = False,
    ) -> KeyValueClient:
        """Return a new client with these defaults, to be used as a context manager.

        kvctl acts on most of what it reads, so its own clients ignore the cluster's `allow_stale`.
        """

    def connect_async(
        self,
        *,
        timeout_s: float,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = False,
    ) -> AsyncClient:
        """Return a new asyncio client with these defaults, without contacting a node."""
        raise self.unsupported("asyncio clients")

    def explain_read(self, result: GetResult) -> Sequence[str] | None:
        """Return the sentences that `get --explain` prints.

        None means that the explanation is built from the report of the kvctl coordinator.
        """
        return None

    def require_records_table(self) -> None:  # noqa: B027 - most engines have no schema
        """Raise `InvalidRequestError` if a scan finds nothing because it cannot see the data."""

    # ------------------------------------------------------------------ inspection

    def inspect_keyspace(self, keyspace: str | None, table: str | None = None) -> None:
        """Choose the keyspace that `status`, `ring` and `survey` describe, before calling them.

        `table` determines how the ring parses keys. None keeps the default. Clients are unaffected.
        """
        if (keyspace, table) != (None, None):
            self.require(Capability.KEYSPACES)

    @abstractmethod
    def status(self, *, timeout_s: float) -> ClusterStatus:
        """Return the state of every node, with None for any count that is unknown."""

    def probe_client_path(self, nodes: Collection[str], *, timeout_s: float) -> frozenset[str]:
        """Return those of the responding `nodes` that do not respond to a client in time.

        An engine needs this only if something that `status` does not report can block clients.
        """
        return frozenset()

    @abstractmethod
    def ring(self, *, timeout_s: float) -> Ring:
        """Return a snapshot of the token ring."""

    @abstractmethod
    def gossip(
        self, *, timeout_s: float | None = None
    ) -> Mapping[str, Mapping[str, MemberBelief | BeliefDocument]]:
        """Return each responding node's view of its peers.

        `timeout_s` is how long to wait for a node, or None for the engine's default. Raises
        `ClusterUnreachableError` if no node responds.
        """

    @abstractmethod
    def hints(self, *, timeout_s: float | None = None) -> HintsDocument | HintFilesDocument:
        """Return the hints that are pending on each node. `timeout_s` is as in `gossip`."""

    @abstractmethod
    def wait(self, condition: str, *, timeout_s: float) -> float:
        """Wait for a `kvctl wait` condition, and return the elapsed time in seconds.

        Raises `WaitTimeoutError` if the condition is not met in time.
        """

    def running_nodes(self) -> Collection[str] | None:
        """Return the nodes that have a process, or None if the engine cannot see processes."""
        return None

    def running_pids(self) -> dict[str, int]:
        """Return the pid of each node that has a process on this host, by node name."""
        status = self.status(timeout_s=STATUS_TIMEOUT_S)
        return {node.id: node.pid for node in status.nodes if node.pid}

    def stopping_nodes(self) -> Collection[str]:
        """Return the running nodes that have been asked to stop."""
        return ()

    def selection(self) -> Mapping[str, str]:
        """Return the variables that select this cluster in the command of `update` or `--merge`."""
        return {}


Need = type[Engine] | Capability | BuiltinOnly
"""What a command or option requires: a role, a capability, or just `Engine`."""
