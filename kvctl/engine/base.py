"""`Engine`, the operations that commands perform on a cluster."""

from abc import ABC, abstractmethod
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from kvctl.engine.caller import Caller
from kvctl.engine.capabilities import Capability, UnsupportedError, describe_usage
from kvctl.errors import ClusterNotFoundError
from kvctl_node.advice import Words

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence
    from pathlib import Path

    from kvctl.client import GetResult, KeyValueClient
    from kvctl.client.async_client import AsyncClient
    from kvctl.engine.faults import FaultOptions, Healed, Injected
    from kvctl.engine.key_copies import KeyCopies
    from kvctl.engine.link_selectors import LinkSelector
    from kvctl.engine.node_survey import Survey
    from kvctl.engine.protocols import Membership, NodeLogs, Ring
    from kvctl.engine.reports import ClusterStatus, Rows, UpReport
    from kvctl.engine.up_options import UpOptions
    from kvctl.schemas.cluster import BeliefDocument, DownDocument
    from kvctl.schemas.replication import HintFilesDocument, HintsDocument
    from kvctl.schemas.settings import QuorumChange
    from kvctl.schemas.storage import StorageDocument
    from kvctl_node.config import ClusterConfig, QuorumConfig
    from kvctl_node.protocol.admin_messages import ComparisonRow
    from kvctl_node.protocol.link_fault import Link, LinkFault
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

    A subclass sets `label` and `capabilities`, and overrides the methods that those capabilities
    require. The other methods raise `UnsupportedError`. Creating an engine must not contact any
    node or require the cluster to exist.

    Each method returns once its effect is complete, and raises a `StoreError` on failure. `nodes`
    arguments are selectors such as `n1`, `n1,n2` or `@b`, and an empty selection means all nodes.
    """

    label: str
    """The engine's name as the subject of an error message, such as "the lab"."""
    capabilities: frozenset[Capability]
    """The supported features. They may depend on the cluster, such as on who started it."""

    def require(self, capability: Capability, usage: str | Words = "") -> None:
        """Raise `UnsupportedError` if a capability is missing.

        `usage` is what needs it: a command's words, or a phrase such as "a TTL".
        """
        if capability not in self.capabilities:
            raise self.unsupported(capability.value, usage)

    def unsupported(self, feature: str, usage: str | Words = "") -> UnsupportedError:
        """Return the error for a feature that this engine lacks."""
        problem = f"{self.label} does not support {feature}"
        return UnsupportedError(
            f"cannot use {describe_usage(usage)}: {problem}" if usage else problem
        )

    def _missing(self, capability: Capability) -> UnsupportedError:
        return self.unsupported(capability.value)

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
        raise self._missing(Capability.KEY_VALUE)

    def connect_async(
        self,
        *,
        timeout_s: float,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = False,
    ) -> AsyncClient:
        """Return a new asyncio client with these defaults, without contacting a node."""
        raise self._missing(Capability.KEY_VALUE)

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
            raise self._missing(Capability.KEYSPACES)

    def status(self, *, timeout_s: float) -> ClusterStatus:
        """Return the state of every node, with None for any count that is unknown."""
        raise self._missing(Capability.STATUS)

    def probe_client_path(self, nodes: Collection[str], *, timeout_s: float) -> frozenset[str]:
        """Return those of the responding `nodes` that do not respond to a client in time.

        An engine needs this only if something that `status` does not report can block clients.
        """
        return frozenset()

    def ring(self, *, timeout_s: float) -> Ring:
        """Return a snapshot of the token ring."""
        raise self._missing(Capability.RING)

    def inspect(self, key: bytes, *, timeout_s: float) -> KeyCopies:
        """Return each node's own copy of a key. A node that cannot be read is not an error."""
        raise self._missing(Capability.COPIES)

    def gossip(
        self, *, timeout_s: float | None = None
    ) -> Mapping[str, Mapping[str, MemberBelief | BeliefDocument]]:
        """Return each responding node's view of its peers.

        `timeout_s` is how long to wait for a node, or None for the engine's default. Raises
        `ClusterUnreachableError` if no node responds.
        """
        raise self._missing(Capability.GOSSIP)

    def survey(self) -> Survey:
        """Poll every node once, without writing. Nodes that do not respond are not an error."""
        raise self._missing(Capability.DASHBOARD)

    def wait(self, condition: str, *, timeout_s: float) -> float:
        """Wait for a `kvctl wait` condition, and return the elapsed time in seconds.

        Raises `WaitTimeoutError` if the condition is not met in time.
        """
        raise self._missing(Capability.WAIT)

    def logs(self, *nodes: str) -> NodeLogs:
        """Open the nodes' text logs. Lines are merged by a leading ISO 8601 UTC timestamp."""
        raise self._missing(Capability.LOGS)

    def events(self, *nodes: str) -> NodeLogs:
        """Open the nodes' event logs, which have one JSON-encoded `NodeEvent` per line."""
        raise self._missing(Capability.EVENTS)

    def events_and_actions(self, *nodes: str) -> NodeLogs:
        """Open the same logs as `events`, and that of all `operator_events`, named `OPERATOR`."""
        return self.events(*nodes)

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

    def environment(self) -> Mapping[str, str]:
        """Return the environment variables that point a program at this cluster."""
        raise self._missing(Capability.EXEC)

    def nodetool_command(self, node: str, arguments: Sequence[str]) -> Sequence[str]:
        """Return the command line that runs nodetool on a node."""
        raise self._missing(Capability.NODETOOL)

    # ------------------------------------------------------------------ cluster and nodes

    def up(self, options: UpOptions, *, wait: bool = True) -> UpReport:
        """Create the cluster if necessary, and start its nodes."""
        raise self._missing(Capability.CLUSTER_CONTROL)

    def down(self, *, purge: bool, grace_s: float) -> DownDocument:
        """Stop all of the cluster's processes, and delete its data if `purge` is true."""
        raise self._missing(Capability.CLUSTER_CONTROL)

    def reset(self, options: UpOptions, quorum: QuorumConfig | None) -> None:
        """Heal all faults, start every node and delete all user data, as `Cluster.reset` does.

        `options` create the cluster again if it was deleted. `quorum` holds the settings to
        restore, if the engine can change them.
        """
        with suppress(ClusterNotFoundError):
            self.heal()
        self.up(options)
        self.delete_all()

    def delete_all(self) -> None:
        """Delete all user data, but keep the cluster running."""
        raise self.unsupported("deleting all data")

    def start(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        """Start nodes, and return those whose state changed, as all the lifecycle methods do."""
        raise self._missing(Capability.NODE_CONTROL)

    def stop(self, *nodes: str, for_s: float | None = None, grace_s: float) -> tuple[str, ...]:
        """Stop nodes gracefully. `for_s` is set only if the engine has `TIMED_ACTIONS`."""
        raise self._missing(Capability.NODE_CONTROL)

    def restart(self, *nodes: str, wait: bool = True, rolling: bool = False) -> tuple[str, ...]:
        """Stop nodes gracefully and start them again."""
        raise self._missing(Capability.NODE_CONTROL)

    def kill(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        """Crash nodes."""
        raise self._missing(Capability.NODE_CONTROL)

    def pause(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        """Freeze nodes without closing their connections."""
        raise self._missing(Capability.NODE_CONTROL)

    def resume(self, *nodes: str) -> tuple[str, ...]:
        """Resume paused nodes."""
        raise self._missing(Capability.NODE_CONTROL)

    def wipe(self, *nodes: str, wait: bool = True, force: bool = False) -> tuple[str, ...]:
        """Delete the data of nodes, and restart those that were running.

        Raises `LastCopyError` if that may lose data, unless `force` is set.
        """
        raise self._missing(Capability.NODE_CONTROL)

    def has_last_copies(self, *nodes: str) -> bool:
        """Return True if wiping the nodes may erase data that no other node has.

        An engine that can tell only during `wipe` returns False.
        """
        return False

    def members(self) -> Membership:
        """Return the interface for adding and removing nodes."""
        raise self._missing(Capability.MEMBERSHIP)

    # ------------------------------------------------------------------ network faults

    def check_fault(self, links: Sequence[Link], options: FaultOptions) -> None:  # noqa: B027 - optional
        """Raise `UnsupportedError` if the engine cannot apply this effect to these links.

        This needs no cluster.
        """

    def inject_fault(self, links: LinkSelector, options: FaultOptions) -> Injected:
        """Apply a fault to the selected links or, with `HOST_FAULTS`, to clocks and disks."""
        raise self._missing(Capability.NETWORK_FAULTS)

    def faults(self) -> tuple[LinkFault, ...]:
        """Return the active faults, oldest first. Hidden ones are redacted."""
        raise self._missing(Capability.NETWORK_FAULTS)

    def reveal_faults(self) -> None:
        """Make the hidden faults visible, without healing them."""
        raise self._missing(Capability.HIDDEN_FAULTS)

    def heal(self, fault_id: str = "") -> Healed:
        """Remove one fault, or all faults by default."""
        raise self._missing(Capability.NETWORK_FAULTS)

    def finish_healing(self, *, timeout_s: float) -> None:  # noqa: B027 - most faults end at once
        """Wait until the healed faults no longer affect new requests.

        Every fault must have been healed, and every node must be ready. Raises `WaitTimeoutError`.
        """

    # ------------------------------------------------------------------ replication

    def hints(self, *, timeout_s: float | None = None) -> HintsDocument | HintFilesDocument:
        """Return the hints that are pending on each node. `timeout_s` is as in `gossip`."""
        raise self._missing(Capability.HINTS)

    def hold_hints(self, held: bool) -> HintsDocument:
        """Pause or resume hint delivery, and return the pending hints."""
        raise self._missing(Capability.HINT_CONTROL)

    def deliver_hints(self, *nodes: str, timeout_s: float) -> HintsDocument:
        """Deliver the hints that `nodes` hold, and return those that remain."""
        raise self._missing(Capability.HINT_CONTROL)

    def flush(self, *nodes: str, timeout_s: float) -> StorageDocument:
        """Write the nodes' memtables to SSTables."""
        raise self._missing(Capability.STORAGE)

    def compact(self, *nodes: str, timeout_s: float) -> StorageDocument:
        """Merge each node's SSTables into one."""
        raise self._missing(Capability.STORAGE)

    def compare(
        self, one: str, other: str, partition: int | None, *, timeout_s: float
    ) -> ComparisonRow | None:
        """Compare two replicas without repairing them. Return None if they share no ranges."""
        raise self._missing(Capability.REPAIR)

    def repair(
        self, *nodes: str, dc: str, timeout_s: float | None, on_progress: Callable[[Rows], None]
    ) -> tuple[ComparisonRow, ...]:
        """Repair `nodes`, or data center `dc`, and return one row per pair of nodes."""
        raise self._missing(Capability.REPAIR)

    def begin_comparison(self, one: str, other: str) -> None:
        """Start `compare` without waiting. The nodes report its progress as events."""
        raise self._missing(Capability.EVENTS)

    def begin_repair(self, *nodes: str) -> None:
        """Start `repair` without waiting. The nodes report its progress as events."""
        raise self._missing(Capability.EVENTS)

    # ------------------------------------------------------------------ settings

    def settings(self, *names: str) -> Mapping[str, object]:
        """Return the named settings, or by default all that the cluster's configuration holds."""
        raise self._missing(Capability.SETTINGS)

    def change_settings(self, wanted: Mapping[str, Any]) -> QuorumChange:
        """Change settings atomically. See `Cluster.change_settings`."""
        raise self._missing(Capability.SETTINGS)

    def set_quorum(
        self,
        *,
        r: int | None = None,
        w: int | None = None,
        mode: str | None = None,
        n: int | None = None,
    ) -> QuorumChange:
        """Change the default quorums without a restart. Omitted values stay the same."""
        raise self._missing(Capability.QUORUM_SETTINGS)
