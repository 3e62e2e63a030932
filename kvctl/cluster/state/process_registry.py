"""The registry, which stores the run state of all clusters between commands.

Each cluster has one document. It records which nodes should be running, their processes, and the
highest generation and actor epoch seen for each node. `doctor --fix` can rebuild all of it from the
command lines of running processes (pids and nonces) and from the node directories (generations).
After a rebuild, a node that is down counts as stopped, and an ephemeral cluster becomes persistent.

The registry uses sqlitedict, but the nodes' storage uses the faster `sqlite3`. Speed does not
matter for a dozen small documents, so a file-backed dictionary is the simplest choice here. Two of
its defaults are overridden: pickle executes code from a tampered file, and with `synchronous=OFF` a
power failure could lose the actor epoch of a wiped node.

If a commit fails, sqlitedict's worker thread dies and its caller hangs. Each access therefore holds
a file lock for a few milliseconds to serialize transactions, and the file is checked before
sqlitedict opens it.

The rollback journal is kept between transactions (`journal_mode=PERSIST`). A transaction then needs
no new disk space, so nodes can be stopped and wiped on a full disk.
"""

import logging
import os
import signal
import sqlite3
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import msgspec
from sqlitedict import SqliteDict

from kvctl.engine.link_selectors import LinkSelector
from kvctl.errors import HomeError, LockedError
from kvctl.paths import make_private_directory
from kvctl.paths.lock import StallDetector, hold_lock
from kvctl.processes.discovery import ProcessIdentity
from kvctl.processes.signal_deferral import defer_signals
from kvctl.processes.supervisor import STOPPED, ScheduledAction
from kvctl_node import VERSION
from kvctl_node.advice import Advice
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.config.permissions import hint_if_denied, is_missing

REGISTRY_NAME = "registry.sqlite"
_TABLE = "run_state"
_BUSY_POLL_S = 0.1
"""How long SQLite waits for its own lock at a time. It does not handle signals meanwhile."""


# sqlitedict's errors arrive as exceptions, so its log messages and tracebacks are redundant.
logging.getLogger("sqlitedict").setLevel(logging.CRITICAL + 1)


class RegistryError(HomeError):
    """The registry cannot be read or written."""


class CorruptRegistryError(RegistryError):
    """The registry's content is unreadable, so the file must be rebuilt."""


class NodeRun(msgspec.Struct, frozen=True):
    """The run state of one node."""

    wanted: str = STOPPED
    """The desired state that the last command set: `running` or `stopped`."""
    pid: int = 0
    started_s: float = 0.0
    nonce: str = ""
    generation: int = 0
    """The highest generation seen. A node that starts with a lower one has a stale disk."""
    actor_epoch: int = 0
    """The highest actor epoch seen. See `kvctl_node.membership.identity`."""
    deferred: ScheduledAction | None = None
    given_up: bool = False
    """Whether force-removal was requested. If so, the node's directory is never deleted.

    This remains true even if the node is started again.
    """
    ring_epoch: int = 0
    """Ring epoch that the node last reported, or 0 if it has not reported one."""
    proposed_epoch: int = 0
    """Epoch of the topology that was proposed to add this node, or 0 if there was no proposal."""
    killed_nonce: str = ""
    """The `nonce` of the process that `kvctl kill` last killed."""

    @property
    def was_killed(self) -> bool:
        """Whether `kvctl kill` ended the process that was last started."""
        return bool(self.nonce) and self.killed_nonce == self.nonce

    @property
    def identity(self) -> ProcessIdentity | None:
        """The process that was last started for the node, or None if none is recorded."""
        return ProcessIdentity(self.pid, self.started_s, self.nonce) if self.pid else None


class ChangeRecord(msgspec.Struct, frozen=True):
    """The start and the goal of a membership change, from which a rollback is derived."""

    epoch: int
    """The epoch of the topology on which the change was planned."""
    joining: tuple[str, ...]
    shares_before: Mapping[str, float]
    shares_after: Mapping[str, float]


class ClusterRun(msgspec.Struct, frozen=True):
    """The run state of one cluster. It is immutable, so methods return modified copies."""

    cluster_id: str = ""
    ephemeral: bool = False
    expiry: ScheduledAction | None = None
    nodes: Mapping[str, NodeRun] = {}
    faults: Mapping[str, LinkSelector] = {}
    """The selectors of injected faults, by ID. Only the nodes know which are still active."""
    faults_made: int = 0
    """The number of faults ever injected, which keeps IDs unique."""
    change: ChangeRecord | None = None
    """The last membership change, until it has completed or has been rolled back entirely."""
    forced_epoch: int = 0
    """The highest epoch that a topology may have been given without a vote."""
    was_split: bool = False
    """Whether a node may hold writes from the losing side of a split that are not merged yet."""

    def node(self, name: str) -> NodeRun:
        """Return a node's run state, or an empty one if none is recorded."""
        return self.nodes.get(name, NodeRun())

    def for_cluster(self, cluster_id: str) -> ClusterRun:
        """Return this state if it belongs to the cluster with `cluster_id`.

        Otherwise, it belongs to an earlier cluster with the same name, and an empty state is
        returned.
        """
        return self if self.cluster_id == cluster_id else ClusterRun(cluster_id=cluster_id)

    def with_nodes(self, changed: Mapping[str, NodeRun]) -> ClusterRun:
        """Return a copy in which the given nodes are replaced or added."""
        return msgspec.structs.replace(self, nodes={**self.nodes, **changed})

    def for_copy(self, cluster_id: str) -> ClusterRun:
        """Return the run state for an adopted copy of this cluster with a new ID.

        The copy keeps the nodes' generations and epochs and the faults, but not the processes,
        which belong to the original.
        """
        nodes = {
            name: NodeRun(
                generation=node.generation,
                actor_epoch=node.actor_epoch,
                given_up=node.given_up,
                ring_epoch=node.ring_epoch,
                proposed_epoch=node.proposed_epoch,
            )
            for name, node in self.nodes.items()
        }
        return msgspec.structs.replace(self, cluster_id=cluster_id, expiry=None, nodes=nodes)


class Registry:
    """The run state of all clusters of one home directory.

    Every access raises `LockedError` if the holder of the lock makes no progress, or if another
    program keeps the database locked. That is not a `RegistryError`, because the file is intact.
    """

    lock_wait_s = 10.0
    """How long this process waits for a suspended holder of a lock, without `--timeout`."""

    def __init__(self, home: Path) -> None:
        self._home = home
        self.path = home / REGISTRY_NAME
        self._lock_path = self.path.with_suffix(".lock")
        self._holder = StallDetector(self._lock_path, self.lock_wait_s)

    def read(self, cluster: str) -> ClusterRun:
        """Return a cluster's run state, or an empty one if it has none. Raises `RegistryError`."""
        return self.read_all().get(cluster, ClusterRun())

    def read_all(self) -> dict[str, ClusterRun]:
        """Return the run state of every cluster by name. Raises `RegistryError`."""
        if is_missing(self.path):
            return {}
        with self._open() as table:
            return {str(name): run for name, run in table.items()}

    def read_without_lock(self, cluster: str) -> ClusterRun:
        """Like `read`, for a home that is not writable, where the lock cannot be taken."""
        query = f"SELECT value FROM {_TABLE} WHERE key = ?"
        try:
            with closing(sqlite3.connect(f"{self.path.as_uri()}?mode=ro", uri=True)) as connection:
                row = connection.execute(query, (cluster,)).fetchone()
            return msgspec.json.decode(row[0], type=ClusterRun) if row else ClusterRun()
        except (sqlite3.Error, *DECODE_ERRORS) as error:
            raise self._unusable_error(error) from error

    def update(self, cluster: str, change: Callable[[ClusterRun], ClusterRun]) -> ClusterRun:
        """Apply `change` to a cluster's run state atomically. Raises `RegistryError`."""
        with self._open(writes=True) as table:
            stored = table.get(cluster)
            changed = change(stored or ClusterRun())
            if changed == stored:
                return changed
            table[cluster] = changed
            if table[cluster] != changed:  # also makes the worker thread report a failed write
                raise RegistryError(
                    f"failed to write to the registry {self.path}: the data read back does not "
                    "match"
                )
        return changed

    def delete(self, cluster: str) -> None:
        """Delete a cluster's run state. Raises `RegistryError`."""
        if is_missing(self.path):
            return
        with self._open(writes=True) as table:
            table.pop(cluster, None)

    def set_aside(self) -> None:
        """Rename an unreadable registry file, keeping it for inspection."""
        self.path.replace(self.path.with_suffix(".unreadable"))

    @contextmanager
    def _open(self, *, writes: bool = False) -> Iterator[SqliteDict]:
        make_private_directory(self._home)
        with self._lock():
            try:
                _check_database(self.path, writes=writes, wait_s=self.lock_wait_s)
                with SqliteDict(
                    str(self.path),
                    tablename=_TABLE,
                    autocommit=True,
                    journal_mode="PERSIST",
                    encode=lambda run: msgspec.json.encode(run).decode(),
                    decode=msgspec.json.Decoder(ClusterRun).decode,
                    outer_stack=False,
                ) as table:
                    table.conn.execute("PRAGMA synchronous=NORMAL")
                    yield table
            except (sqlite3.Error, OSError, *DECODE_ERRORS) as error:
                raise self._unusable_error(error) from error

    @contextmanager
    def _lock(self) -> Iterator[None]:
        path, subject = self._lock_path, f"the registry {self.path}"
        try:
            os.close(os.open(path, os.O_RDWR | os.O_CREAT, 0o600))
        except OSError as error:
            raise RegistryError(
                f"cannot open lock file {path}: {error.strerror}",
                hint=hint_if_denied(error, path)
                or "make the directory writable, or set KVCTL_HOME to another directory",
            ) from error
        lock = hold_lock(path, wait_s=0, subject=subject, is_stalled=self._holder.is_stalled)
        # Postpone Ctrl-Z, because a suspended holder would block the commands of every cluster.
        with defer_signals([signal.SIGTSTP]), lock:
            yield

    def _unusable_error(self, error: Exception) -> RegistryError | LockedError:
        problem = f"cannot use registry {self.path}: {error}"
        rebuild = Advice(
            "run {} to rebuild the registry from the cluster directories", ("doctor", "--fix")
        )
        code = _result_code(error)
        if code == sqlite3.SQLITE_BUSY:
            return LockedError(problem, hint="close the program that has the file open, and retry")
        if isinstance(error, msgspec.ValidationError):
            return CorruptRegistryError(
                f"registry {self.path} is corrupt or was written by a kvctl release other than "
                f"{VERSION}",
                hint=f"use the newest kvctl release that has used this directory, or {rebuild}",
            )
        if code in (sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR):
            return RegistryError(problem, hint="check your free disk space and quota, and retry")
        failed_path = Path(getattr(error, "filename", "") or self.path)
        if denied := hint_if_denied(error, failed_path):
            return RegistryError(problem, hint=denied)
        return CorruptRegistryError(problem, hint=rebuild)


def _result_code(error: Exception) -> int:
    """Return the primary result code of an SQLite error, or 0 for any other error."""
    return getattr(error, "sqlite_errorcode", 0) & 0xFF


def _check_database(path: Path, *, writes: bool, wait_s: float) -> None:
    """Raise `sqlite3.Error` if the file is not a database, or stays locked for `wait_s`.

    A missing file is created with mode 0600.
    """
    os.close(os.open(path, os.O_RDWR | os.O_CREAT, 0o600))
    with suppress(FileNotFoundError):  # SQLite reports a read-only journal as an I/O error.
        os.close(os.open(f"{path}-journal", os.O_RDWR))
    deadline_s = time.monotonic() + wait_s
    with closing(sqlite3.connect(path, timeout=_BUSY_POLL_S)) as connection:
        while True:
            try:
                # Even another program's read transaction would make a commit fail.
                connection.execute("BEGIN EXCLUSIVE" if writes else "PRAGMA schema_version")
                return
            except sqlite3.OperationalError as error:
                if _result_code(error) != sqlite3.SQLITE_BUSY or time.monotonic() >= deadline_s:
                    raise
