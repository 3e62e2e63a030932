"""The directory of a local Cassandra cluster.

    engine            `cassandra`
    format            4, or 3 in an old directory (see `kvctl.paths.format_marker`)
    cluster.json      the nodes, ports and quorums; a node's `event_port` is its JMX port
    cassandra.json    `LocalState`
    network.json      the proxy's routes and faults (see `proxy`)
    nodes/NAME/       a node's generated configuration, log and data

Process IDs are not stored, because `processes` finds processes by their command lines.
"""

import secrets
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from enum import StrEnum
from pathlib import Path

import msgspec

from kvctl.engine.caller import Caller
from kvctl.engine.operator_events import OperatorAction
from kvctl.errors import HomeError
from kvctl.extensions.cassandra.local.processes import (
    TIMER,
    node_processes,
    python_command,
    reject_elsewhere,
    spawn,
)
from kvctl.paths import ClusterDirectory, write_private_file
from kvctl.processes.discovery import ProcessIdentity
from kvctl.processes.supervisor import STOPPED, ScheduledAction
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import LOG_FILE
from kvctl_node.config.parsing import DECODE_ERRORS

ENGINE = "cassandra"
FORMAT_VERSION = 4
HOST = "127.0.0.1"
"""The address of the nodes' client and JMX ports, and of the proxy."""
DEFAULT_DC = "datacenter1"
DEFAULT_RACK = "rack1"
_OWN_ENTRIES = frozenset(
    {"cassandra.json", "network.json", "proxy.json", "proxy.log", "tasks.log"}
    | {".cassandra", "logback-nodetool.xml"}
)


class JoinMode(StrEnum):
    """How a node enters the ring when it next starts."""

    MEMBER = "member"
    """With the data that it has."""
    BOOTSTRAP = "bootstrap"
    """As a new node that streams its ranges from the other nodes."""
    REPLACE = "replace"
    """As the replacement of its own wiped disk, streaming from the other replicas."""


class NodeState(msgspec.Struct, kw_only=True):
    """What kvctl records about a node in addition to its `NodeSpec`."""

    tokens: tuple[int, ...]
    join: JoinMode = JoinMode.MEMBER
    stopped: bool = True
    """Whether the node was stopped on request. Otherwise, a node without a process is dead."""
    scheduled: ScheduledAction | None = None
    """The action that ends a `--for`."""


class PendingChange(msgspec.Struct, kw_only=True):
    """The remaining steps of a membership change."""

    joining: list[str] = []
    leaving: list[str] = []
    lost: bool = False
    """Whether the leaving nodes are force-removed."""
    error: str | None = None
    """The reason that the change failed."""


class AppliedSchema(msgspec.Struct):
    """What `up --schema` has done. See `schema_file`."""

    statements: list[str] = []
    """A digest of each statement that has run."""
    objects: dict[str, str] = {}
    """The schema objects that existed afterward."""
    is_exact: bool = False
    """Whether those objects came from these statements alone."""


class LocalState(msgspec.Struct, kw_only=True):
    """The contents of `cassandra.json`. Modify it only under the cluster's lock."""

    listen_host: str
    """The loopback address on which the nodes receive the traffic that the proxy forwards."""
    nodes: dict[str, NodeState]
    ephemeral: bool = False
    has_schema: bool = False
    """Whether the `kvctl` keyspace has been created."""
    expiry: ScheduledAction | None = None
    epoch: int = 1
    """A counter that increases whenever a node joins or leaves."""
    change: PendingChange | None = None
    repaired_ms: int = 0
    """The Unix time before which changes to a keyspace's replication are known to be repaired."""
    version: str = "5.0"
    """The Cassandra series or release. Clusters that do not record one run 5.0."""
    java: str = ""
    """The Java that the cluster was created with, for when the environment has no suitable one."""
    settings: dict[str, str] = {}
    """The user's settings. See `settings`."""
    schema: AppliedSchema | None = None
    password: str = ""
    """The password of kvctl's role, once it has been created. See `login`."""
    has_replicated_roles: bool = False
    """Whether every node has a replica of the roles."""


class CassandraDirectory(ClusterDirectory):
    """The paths and files of a local Cassandra cluster, which may not exist yet."""

    engine = ENGINE
    format_version = FORMAT_VERSION

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.state_path = path / "cassandra.json"
        self.network_path = path / "network.json"
        self.proxy_status_path = path / "proxy.json"
        self.tasks_log_path = path / "tasks.log"

    def foreign_entries(self) -> list[str]:
        """Return the sorted names of entries that kvctl did not create. Raises `HomeError`."""
        return [name for name in super().foreign_entries() if name not in _OWN_ENTRIES]

    def log_path(self, name: str) -> Path:
        """Return the file that holds a node's log and anything else that its JVM prints."""
        return self.node(name) / LOG_FILE

    def load_state(self) -> LocalState:
        """Load `cassandra.json`. Raises `HomeError`."""
        state = read_document(self.state_path, LocalState)
        if state is None:
            raise HomeError(f"{self.state_path} is missing", hint=_PURGE_HINT)
        return state


class LocalCluster:
    """A snapshot of a cluster's configuration and state. It implements `supervisor.Supervised`."""

    def __init__(self, directory: CassandraDirectory, caller: Caller = Caller()) -> None:  # noqa: B008
        """Load the cluster. Raises the same errors as `ClusterDirectory.load`."""
        self.directory = directory
        self.caller = caller
        self.config: ClusterConfig = directory.load()
        self.state = directory.load_state()
        if unknown := [name for name in self.config.names if name not in self.state.nodes]:
            raise HomeError(f"{directory.state_path} lacks node {unknown[0]}", hint=_PURGE_HINT)

    def save(self) -> None:
        """Write `state` to disk."""
        write_document(self.directory.state_path, self.state)

    def processes(self, names: Iterable[str] | None = None) -> dict[str, ProcessIdentity]:
        found = node_processes(self.directory)
        named = self.config.names if names is None else names
        return {name: found[name] for name in named if name in found}

    def record_desired_state(self, names: Iterable[str], desired: str) -> None:
        for name in names:
            node = self.state.nodes[name]
            node.stopped, node.scheduled = desired == STOPPED, None
        self.save()

    def log_action(self, action: OperatorAction, names: Sequence[str], at_ms: int) -> None:
        """Do nothing, because this engine has no events."""

    def scheduled_actions(self) -> dict[str, ScheduledAction]:
        return {name: node.scheduled for name, node in self.state.nodes.items() if node.scheduled}

    def record_scheduled(self, actions: Mapping[str, ScheduledAction | None]) -> None:
        for name, scheduled in actions.items():
            self.state.nodes[name].scheduled = scheduled
        self.save()

    def start_timer(self, action: str, due_ms: int) -> str:
        action_id = secrets.token_hex(8)
        words = ("timer", action_id, str(due_ms))
        command = python_command(self.directory, TIMER, "background_tasks", *words)
        spawn(command, self.directory.tasks_log_path)
        return action_id


_PURGE_HINT = Advice(
    "restore the file, or run {} to delete the cluster and its data", ("down", "--purge")
)


@contextmanager
def lock_cluster(directory: CassandraDirectory, caller: Caller) -> Iterator[LocalCluster]:
    """Hold the cluster's lock, and yield its current configuration and state."""
    directory.load()  # fail first, so that a missing cluster gets no lock file
    with caller.lock(directory.lock_path):
        reject_elsewhere(directory)
        yield LocalCluster(directory, caller)


def read_document[Document](path: Path, kind: type[Document]) -> Document | None:
    """Decode a JSON file, or return None if it does not exist. Raises `HomeError`."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise HomeError(f"cannot read {path}: {error.strerror}") from error
    except DECODE_ERRORS as error:
        raise HomeError(f"{path} is corrupt: {error}", hint=_PURGE_HINT) from error


def write_document(path: Path, document: msgspec.Struct) -> None:
    """Replace a JSON file atomically. Raises `HomeError`."""
    write_private_file(path, msgspec.json.encode(document) + b"\n")
