"""The roles of an engine: groups of operations that some engines have, and others lack.

An engine inherits from each role that it has. Code that needs one asks for it, as in
`NodeControl.of(engine).kill("n1")`, which raises `UnsupportedError` if the engine lacks the role.
"""

from abc import abstractmethod
from typing import TYPE_CHECKING, Any

from kvctl.engine.base import Engine

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from kvctl.engine.faults import FaultOptions, Healed, Injected
    from kvctl.engine.key_copies import KeyCopies
    from kvctl.engine.link_selectors import LinkSelector
    from kvctl.engine.node_survey import Survey
    from kvctl.engine.protocols import Membership, NodeLogs
    from kvctl.engine.reports import Rows, UpReport
    from kvctl.engine.up_options import UpOptions
    from kvctl.schemas.cluster import DownDocument
    from kvctl.schemas.replication import HintsDocument
    from kvctl.schemas.settings import QuorumChange
    from kvctl.schemas.storage import StorageDocument
    from kvctl_node.config import QuorumConfig
    from kvctl_node.protocol.admin_messages import ComparisonRow
    from kvctl_node.protocol.link_fault import Link, LinkFault


class ClusterControl(Engine, feature="starting and stopping the cluster"):
    @abstractmethod
    def up(self, options: UpOptions, *, wait: bool = True) -> UpReport:
        """Create the cluster if necessary, and start its nodes."""

    @abstractmethod
    def down(self, *, purge: bool, grace_s: float) -> DownDocument:
        """Stop all of the cluster's processes, and delete its data if `purge` is true."""

    @abstractmethod
    def reset(self, options: UpOptions, quorum: QuorumConfig | None) -> None:
        """Heal all faults, start every node and delete all user data, as `Cluster.reset` does.

        `options` create the cluster again if it was deleted. `quorum` holds the settings to
        restore, if the engine can change them.
        """


class NodeControl(Engine, feature="starting and stopping nodes"):
    @abstractmethod
    def start(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        """Start nodes, and return those whose state changed, as all the lifecycle methods do."""

    @abstractmethod
    def stop(self, *nodes: str, for_s: float | None = None, grace_s: float) -> tuple[str, ...]:
        """Stop nodes gracefully. `for_s` is set only if the engine has `TIMED_ACTIONS`."""

    @abstractmethod
    def restart(self, *nodes: str, wait: bool = True, rolling: bool = False) -> tuple[str, ...]:
        """Stop nodes gracefully and start them again."""

    @abstractmethod
    def kill(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        """Crash nodes."""

    @abstractmethod
    def pause(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        """Freeze nodes without closing their connections."""

    @abstractmethod
    def resume(self, *nodes: str) -> tuple[str, ...]:
        """Resume paused nodes."""

    @abstractmethod
    def wipe(self, *nodes: str, wait: bool = True, force: bool = False) -> tuple[str, ...]:
        """Delete the data of nodes, and restart those that were running.

        Raises `LastCopyError` if that may lose data, unless `force` is set.
        """

    def has_last_copies(self, *nodes: str) -> bool:
        """Return True if wiping the nodes may erase data that no other node has.

        An engine that can tell only during `wipe` returns False.
        """
        return False


class MembershipControl(Engine, feature="membership changes"):
    @abstractmethod
    def members(self) -> Membership:
        """Return the interface for adding and removing nodes."""


class NetworkFaults(Engine, feature="network faults"):
    def check_fault(self, links: Sequence[Link], options: FaultOptions) -> None:
        """Raise `UnsupportedError` if the engine cannot apply this effect to these links.

        This needs no cluster.
        """

    @abstractmethod
    def inject_fault(self, links: LinkSelector, options: FaultOptions) -> Injected:
        """Apply a fault to the selected links or, with `HOST_FAULTS`, to clocks and disks."""

    @abstractmethod
    def faults(self) -> tuple[LinkFault, ...]:
        """Return the active faults, oldest first. Hidden ones are redacted."""

    @abstractmethod
    def heal(self, fault_id: str = "") -> Healed:
        """Remove one fault, or all faults by default."""

    def finish_healing(self, *, timeout_s: float) -> None:
        """Wait until the healed faults no longer affect new requests.

        Every fault must have been healed, and every node must be ready. Raises `WaitTimeoutError`.
        """


class HiddenFaults(NetworkFaults, feature="hidden faults"):
    @abstractmethod
    def reveal_faults(self) -> None:
        """Make the hidden faults visible, without healing them."""


class HintControl(Engine, feature="controlling hint delivery"):
    @abstractmethod
    def hold_hints(self, held: bool) -> HintsDocument:
        """Pause or resume hint delivery, and return the pending hints."""

    @abstractmethod
    def deliver_hints(self, *nodes: str, timeout_s: float) -> HintsDocument:
        """Deliver the hints that `nodes` hold, and return those that remain."""


class StorageControl(Engine, feature="on-demand flushes and compactions"):
    @abstractmethod
    def flush(self, *nodes: str, timeout_s: float) -> StorageDocument:
        """Write the nodes' memtables to SSTables."""

    @abstractmethod
    def compact(self, *nodes: str, timeout_s: float) -> StorageDocument:
        """Merge each node's SSTables into one."""


class Repair(Engine, feature="anti-entropy repair"):
    @abstractmethod
    def compare(
        self, one: str, other: str, partition: int | None, *, timeout_s: float
    ) -> ComparisonRow | None:
        """Compare two replicas without repairing them. Return None if they share no ranges."""

    @abstractmethod
    def repair(
        self, *nodes: str, dc: str, timeout_s: float | None, on_progress: Callable[[Rows], None]
    ) -> tuple[ComparisonRow, ...]:
        """Repair `nodes`, or data center `dc`, and return one row per pair of nodes."""


class BackgroundWork(Repair):
    """Nodes that finish long operations by themselves, and report the progress as events."""

    @abstractmethod
    def begin_comparison(self, one: str, other: str) -> None:
        """Start `compare` without waiting."""

    @abstractmethod
    def begin_repair(self, *nodes: str) -> None:
        """Start `repair` without waiting."""


class Settings(Engine, feature="viewing and changing settings"):
    @abstractmethod
    def settings(self, *names: str) -> Mapping[str, object]:
        """Return the named settings, or by default all that the cluster's configuration holds."""

    @abstractmethod
    def change_settings(self, wanted: Mapping[str, Any]) -> QuorumChange:
        """Change settings atomically. See `Cluster.change_settings`."""


class Copies(Engine, feature="reading each node's own records"):
    @abstractmethod
    def inspect(self, key: bytes, *, timeout_s: float) -> KeyCopies:
        """Return each node's own copy of a key. A node that cannot be read is not an error."""


class Logs(Engine, feature="node logs"):
    @abstractmethod
    def logs(self, *nodes: str) -> NodeLogs:
        """Open the nodes' text logs. Lines are merged by a leading ISO 8601 UTC timestamp."""


class Events(Engine, feature="node events"):
    @abstractmethod
    def events(self, *nodes: str) -> NodeLogs:
        """Open the nodes' event logs, which have one JSON-encoded `NodeEvent` per line."""

    @abstractmethod
    def events_and_actions(self, *nodes: str) -> NodeLogs:
        """Open the same logs as `events`, and that of all `operator_events`, named `OPERATOR`."""


class Surveys(Engine, feature="the dashboard"):
    @abstractmethod
    def survey(self) -> Survey:
        """Poll every node once, without writing. Nodes that do not respond are not an error."""


class Environment(Engine, feature="running programs against the cluster"):
    @abstractmethod
    def environment(self) -> Mapping[str, str]:
        """Return the environment variables that point a program at this cluster."""


class Nodetool(Engine, feature="nodetool"):
    @abstractmethod
    def nodetool_command(self, node: str, arguments: Sequence[str]) -> Sequence[str]:
        """Return the command line that runs nodetool on a node."""
