"""Which entries of `lost+found` have expired, and their deletion by `kvctl doctor --fix`."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Sequence
from itertools import takewhile
from pathlib import Path

from kvctl_node.errors import StorageError
from kvctl_node.storage.lost_found import Entry, saved_bytes

AGE_MAX_DAYS = 7
BYTES_MAX = 1 << 30
DELETED_PREFIX = ".deleted-"
"""The start of the name of a directory in `lost+found` that holds an entry during its deletion."""
_DAY_MS = 24 * 3600 * 1000


def expired_entries(
    entries: Sequence[Entry], redundant: Sequence[Entry], now_ms: float
) -> list[Entry]:
    """Return the `redundant` entries that are beyond the age or size limit.

    `entries` lists all of them, oldest first. An entry stays while a later one is not redundant,
    because it may hold what was lost then. The newest entry is exempt from the size limit, so that
    it can be inspected.
    """
    spare = takewhile(lambda entry: entry in redundant, reversed(entries))
    expired, total_bytes = [], 0
    for position, entry in enumerate(spare):
        total_bytes += entry.size_bytes
        is_too_old = entry.note.at_ms < now_ms - AGE_MAX_DAYS * _DAY_MS
        is_too_much = position > 0 and total_bytes > BYTES_MAX
        if is_too_old or is_too_much:
            expired.append(entry)
    return expired


def delete_entry(entry: Entry) -> None:
    """Delete an entry that has been checked. Raises `StorageError` or `OSError`.

    The entry is first moved out of sight. A node can then add nothing more to it, and an
    interrupted deletion leaves no partial entry, which would be reported as a loss.
    """
    holder = Path(tempfile.mkdtemp(prefix=DELETED_PREFIX, dir=entry.path.parent))
    hidden = entry.path.rename(holder / f".{entry.path.name}")
    check = entry.note.check
    if check is None or saved_bytes(hidden) != check.saved_bytes:
        hidden.rename(entry.path)
        holder.rmdir()
        raise StorageError("the entry has records that were not checked")
    shutil.rmtree(holder)
