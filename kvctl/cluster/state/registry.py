"""What kvctl remembers of its clusters between two commands: the registry.

There is one document for each cluster: which nodes should run, as which process, and the highest
generation and actor epoch seen of each. All of it can be rebuilt by `doctor --fix`: pids and nonces
are on the command lines of the running processes, generations in the nodes' directories. After
that, a node that is down counts as stopped, and an ephemeral cluster is kept.

Why sqlitedict here, and not for the nodes' data. Measured per row: the standard library's sqlite3
takes 13.9 µs to write in batches of 64 and 4.3 µs to read, sqlitedict 26.9 µs and 45.8 µs.
sqlitedict also sets `synchronous=OFF`, on which no acknowledged write may depend, and pickles by
default, which runs whatever a tampered file says. None of that matters for a dozen small documents
that can be rebuilt. There a dictionary in a file, with a JSON encoder in the place of pickle, is
the plainest way.

If a commit fails, sqlitedict's worker thread dies and its caller waits for ever. So each access
holds a file lock for a few milliseconds, which keeps transactions apart, and the file is checked
before sqlitedict opens it.

The rollback journal is kept between transactions (`journal_mode=PERSIST`). So a transaction needs
no new space, and nodes can be stopped and wiped on a full disk.
"""

from __future__ import annotations

import logging
import os
import sqlite3
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import msgspec
from sqlitedict import SqliteDict

from kvctl.cluster.faults.links import LinksMeant
from kvctl.cluster.processes.discovery import ProcessIdentity
from kvctl.cluster.state.lock import lock_file
from kvctl.errors import HomeError
from kvctl.paths import make_private_directory
from kvctl_node import VERSION
from kvctl_node.config.parsing import UNREADABLE

REGISTRY_NAME = "registry.sqlite"
_TABLE = "run_state"

RUNNING = "running"
STOPPED = "stopped"

# Its errors reach us as exceptions; its log lines, stacks and all, would only repeat them.
logging.getLogger("sqlitedict").setLevel(logging.CRITICAL + 1)


class RegistryError(HomeError):
    """The registry cannot be read or written."""


class DeferredAction(msgspec.Struct, frozen=True):
    """Something a detached process will do later, unless another command comes first."""

    id: str
    action: str
    """`start`, `resume` or `down`."""
    due_ms: int
    """Wall-clock milliseconds."""


class NodeRun(msgspec.Struct, frozen=True):
    """What is remembered of one node."""

    wanted: str = STOPPED
    """`running` or `stopped`: what the last command asked for."""
    pid: int = 0
    started_s: float = 0.0
    nonce: str = ""
    generation: int = 0
    """Highest ever seen. A node that starts with less on its disk has an old disk."""
    actor_epoch: int = 0
    """Highest ever seen; see `kvctl_node.membership.identity`."""
    deferred: DeferredAction | None = None
    given_up: bool = False
    """It was to be declared lost. So nobody waits for its data, even if it is started again."""
    ring_epoch: int = 0
    """Ring epoch that the node last reported, or 0 if it has not reported one."""
    proposed_epoch: int = 0
    """Epoch of the topology that was proposed to add this node, or 0 if there was no proposal."""

    @property
    def identity(self) -> ProcessIdentity | None:
        """The process it was last started as."""
        return ProcessIdentity(self.pid, self.started_s, self.nonce) if self.pid else None


class ClusterRun(msgspec.Struct, frozen=True):
    """What is remembered of one cluster. Immutable: the functions below make changed copies."""

    cluster_id: str = ""
    ephemeral: bool = False
    expiry: DeferredAction | None = None
    nodes: Mapping[str, NodeRun] = {}
    faults: Mapping[str, LinksMeant] = {}
    """Injected faults by id, as they were asked for; what is in force is what the nodes say."""
    faults_made: int = 0
    """How many there ever were: ids are not given out twice."""

    def node(self, name: str) -> NodeRun:
        """What is remembered of a node; a blank memory if nothing is."""
        return self.nodes.get(name, NodeRun())

    def of(self, cluster_id: str) -> ClusterRun:
        """This, or a blank memory if it is of another cluster that had the name before."""
        return self if self.cluster_id == cluster_id else ClusterRun(cluster_id=cluster_id)

    def with_nodes(self, changed: Mapping[str, NodeRun]) -> ClusterRun:
        """A copy in which these nodes are replaced or added."""
        return msgspec.structs.replace(self, nodes={**self.nodes, **changed})

    def of_a_copy(self, cluster_id: str) -> ClusterRun:
        """What holds of a copy of this cluster that has an id of its own now: how far its disks had
        come, and what was broken; its processes are the other's."""
        nodes = {
            name: NodeRun(
                generation=node.generation,
                actor_epoch=node.actor_epoch,
                ring_epoch=node.ring_epoch,
                proposed_epoch=node.proposed_epoch,
            )
            for name, node in self.nodes.items()
        }
        return msgspec.structs.replace(self, cluster_id=cluster_id, expiry=None, nodes=nodes)


class Registry:
    """The run state of all clusters of one home directory."""

    def __init__(self, home: Path) -> None:
        self._home = home
        self.path = home / REGISTRY_NAME

    def read(self, cluster: str) -> ClusterRun:
        """What is remembered of a cluster; a blank memory if nothing is. Raises `RegistryError`."""
        return self.read_all().get(cluster, ClusterRun())

    def read_all(self) -> dict[str, ClusterRun]:
        """Everything, by cluster name. Raises `RegistryError`."""
        if not self.path.exists():
            return {}
        with self._opened() as table:
            return {str(name): run for name, run in table.items()}

    def update(self, cluster: str, change: Callable[[ClusterRun], ClusterRun]) -> ClusterRun:
        """Replace what is remembered by a changed copy, in one step. Raises `RegistryError`."""
        with self._opened() as table:
            changed = change(table.get(cluster, ClusterRun()))
            table[cluster] = changed
            if table[cluster] != changed:  # also makes the worker thread report a failed write
                raise RegistryError(
                    f"failed to write to the registry {self.path}: the data read back does not "
                    "match"
                )
        return changed

    def forget(self, cluster: str) -> None:
        """Remember nothing of a cluster. Raises `RegistryError`."""
        if not self.path.exists():
            return
        with self._opened() as table:
            table.pop(cluster, None)

    def set_aside(self) -> None:
        """Move an unreadable registry out of the way, keeping it for whoever wants to look."""
        self.path.replace(self.path.with_suffix(".unreadable"))

    @contextmanager
    def _opened(self) -> Iterator[SqliteDict]:
        make_private_directory(self._home)
        with _exclusively(self.path.with_suffix(".lock")):
            try:
                _check_database(self.path)
                with SqliteDict(
                    str(self.path),
                    tablename=_TABLE,
                    autocommit=True,
                    journal_mode="PERSIST",
                    encode=lambda run: msgspec.json.encode(run).decode(),
                    decode=msgspec.json.Decoder(ClusterRun).decode,
                    outer_stack=False,
                ) as table:
                    yield table
            except (sqlite3.Error, OSError, *UNREADABLE) as error:
                raise self._unusable(error) from error

    def _unusable(self, error: Exception) -> RegistryError:
        rebuild = "run `kvctl doctor --fix` to rebuild the registry from the cluster directories"
        if isinstance(error, msgspec.ValidationError):
            return RegistryError(
                f"registry {self.path} is corrupt or was written by a kvctl release other than "
                f"{VERSION}",
                hint=f"use the newest kvctl release that has used this directory, or {rebuild}",
            )
        if getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_FULL:
            rebuild = "free some disk space, then try again"
        return RegistryError(f"cannot use registry {self.path}: {error}", hint=rebuild)


def _check_database(path: Path) -> None:
    """Raises `sqlite3.Error` if the file is no database; a missing one is made, mode 0600."""
    os.close(os.open(path, os.O_RDWR | os.O_CREAT, 0o600))
    connection = sqlite3.connect(path)
    try:
        connection.execute("PRAGMA schema_version").fetchone()
    finally:
        connection.close()


@contextmanager
def _exclusively(path: Path) -> Iterator[None]:
    """Raises `RegistryError` or `HomeError` if there can be no lock."""
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    except OSError as error:
        raise RegistryError(
            f"cannot open lock file {path}: {error.strerror}",
            hint="make the directory writable, or set KVCTL_HOME to another directory",
        ) from error
    try:
        lock_file(descriptor, path, waits=True)
        yield
    finally:
        os.close(descriptor)
