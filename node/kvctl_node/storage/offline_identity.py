"""Reading the generation, actor epoch, topology and rebuild state of a stopped node.

kvctl reads them just before it wipes the disk, and when it rebuilds its registry. The registry
alone may be out of date, because a running node can start a new actor epoch at any time. The node
must be stopped, because a running node holds an exclusive lock on its database.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import msgspec

from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.config.permissions import is_missing
from kvctl_node.errors import ProtocolError
from kvctl_node.membership.identity import CLUSTER_MAP
from kvctl_node.storage.disk.sqlite_uri import sqlite_uri
from kvctl_node.topology.cluster_map import ClusterMap


class OfflineIdentity(msgspec.Struct, frozen=True):
    """The highest generation and actor epoch that a node has stored on its disk."""

    generation: int = 0
    actor_epoch: int = 0


def read_offline_identity(home: Path) -> OfflineIdentity | None:
    """Return a stopped node's identity: zeros if none was stored, or None if it is unreadable."""
    if is_missing(home / DATABASE_FILE):
        return OfflineIdentity()
    try:
        metadata = read_metadata(home)
        numbers = {name: int(metadata.get(name, 0)) for name in ("generation", "actor_epoch")}
    except sqlite3.Error, OSError, ValueError, TypeError:
        return None
    return OfflineIdentity(**numbers)


def read_topology(home: Path) -> ClusterMap | None:
    """Return a stopped node's newest topology, or None if it is missing or unreadable."""
    try:
        return ClusterMap.from_document(read_metadata(home)[CLUSTER_MAP])
    except sqlite3.Error, OSError, KeyError, TypeError, ProtocolError:
        return None


def read_metadata(home: Path) -> dict[str, bytes]:
    """Return all metadata of a stopped node. Raises `sqlite3.Error` or `OSError`."""
    with open_read_only(home) as database:
        try:
            return dict(database.execute("SELECT name, value FROM metadata"))
        except UnicodeDecodeError as error:  # SQLite's error message quotes the corrupt bytes.
            raise sqlite3.DatabaseError("the database schema is corrupt") from error


@contextmanager
def open_read_only(home: Path) -> Iterator[sqlite3.Connection]:
    """Open the database of a stopped node. Raises `sqlite3.Error` or `OSError`.

    A read-only connection preserves the write-ahead log, which the node checks for corruption at
    startup.
    """
    uri = sqlite_uri(home / DATABASE_FILE, "mode=ro")
    try:
        with closing(sqlite3.connect(uri, uri=True)) as database:
            yield database
    finally:
        (home / f"{DATABASE_FILE}-shm").unlink(missing_ok=True)  # SQLite leaves this file behind.
