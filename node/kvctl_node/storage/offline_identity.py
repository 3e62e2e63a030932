"""What the disk of a stopped node says of the node's past: generation and actor epoch.

It is read just before kvctl wipes the disk, and when kvctl rebuilds its registry. The registry may
be out of date, since a running node can begin new actor epochs at any time. The node must not run,
because a running node owns its database.
"""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import msgspec

from kvctl_node.config.node_layout import DATABASE_FILE


class PastIdentity(msgspec.Struct, frozen=True):
    """The highest numbers a node used, as its disk has them."""

    generation: int = 0
    actor_epoch: int = 0


def read_past_identity(home: Path) -> PastIdentity | None:
    """The numbers on a stopped node's disk; zeros if it never stored any; None if unreadable."""
    if not (home / DATABASE_FILE).exists():
        return PastIdentity()
    try:
        noted = read_metadata(home)
        numbers = {name: int(noted.get(name, 0)) for name in ("generation", "actor_epoch")}
    except (sqlite3.Error, OSError, ValueError, TypeError):
        return None
    return PastIdentity(**numbers)


def read_metadata(home: Path) -> dict[str, bytes]:
    """What a stopped node has noted. Raises `sqlite3.Error`, `OSError`.

    The database is only read, so its write-ahead log stays: the node looks for damage in it.
    """
    uri = f"{(home / DATABASE_FILE).absolute().as_uri()}?mode=ro"
    try:
        with closing(sqlite3.connect(uri, uri=True)) as database:
            return dict(database.execute("SELECT name, value FROM metadata"))
    finally:
        (home / f"{DATABASE_FILE}-shm").unlink(missing_ok=True)  # SQLite made it, and leaves it
