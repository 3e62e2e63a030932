"""Detection of disks that lack data: older ones in a copied cluster, and unfinished rebuilds.

Every disk of a copy looks restored, so a node's own files do not show whether it was copied
with its peers. Treating all disks as stale would keep a copy from starting while a node is missing
or partitioned. kvctl compares the stopped disks instead. Every member takes part in each round of
GC, so a disk that has missed one is an older copy, and may hold deleted keys.
"""

import sqlite3
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from kvctl_node.membership.identity import REBUILDING
from kvctl_node.replication.replica.gc_marks import GcMarks
from kvctl_node.storage.damaged_store import DamagedStore
from kvctl_node.storage.offline_identity import read_metadata


def find_outdated_disks(directories: Mapping[str, Path]) -> dict[str, int]:
    """Return the generation of each stopped node whose disk has missed a round of GC.

    A disk that is missing or unreadable is left out. Its node reports that when it starts.
    """
    disks: dict[str, tuple[int, GcMarks]] = {}
    for name, directory in directories.items():
        with suppress(sqlite3.Error, OSError, ValueError, TypeError):
            metadata = read_metadata(directory)
            # An inherited watermark can differ even between current disks.
            marks = GcMarks.from_metadata(metadata.get, inherits_watermark=False)
            disks[name] = int(metadata.get("generation", 0)), marks
    return {
        name: generation
        for name, (generation, marks) in disks.items()
        if any(marks.has_missed_round_of(other) for _, other in disks.values())
    }


def needs_rebuild(home: Path, *, is_locked: bool) -> bool:
    """Return True if a node has not finished a rebuild, or its database is unreadable.

    Pass `is_locked` if the node's process has the database open, so that a copy is read instead.
    """
    try:
        if is_locked:
            with DamagedStore(home) as store:
                return bool(store.metadata.get(REBUILDING))
        return bool(read_metadata(home).get(REBUILDING))
    except sqlite3.Error, OSError:
        return True
