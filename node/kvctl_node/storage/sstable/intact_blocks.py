"""The first step of a rewrite: finding the blocks of a corrupt SSTable that are still readable.

One bad byte in SQLite's header or schema hides every block and the key index. If no block is
readable, the SSTable is therefore read from a temporary copy with a new first page. As always,
checksums decide what is trusted. The file itself is never modified.
"""

import errno
from collections.abc import Callable

from kvctl_node.storage.disk.first_page import copy_with_new_first_page
from kvctl_node.storage.disk.wal_tail import PAGE_BYTES
from kvctl_node.storage.sstable.key_index import CREATE_KEY_INDEX_SQL
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.scanner import read_intact_blocks
from kvctl_node.storage.sstable.writer import CREATE_SSTABLE_SQL

_UNREADABLE = (errno.ENOENT, errno.EISDIR, errno.EIO, errno.EBADMSG)


def locate_intact_blocks(table: SSTable, require_space: Callable[[int], None]) -> None:
    """Set `table.intact_blocks`, and `table.patched_copy` if one is needed.

    `require_space` raises an error unless that many bytes are free. Runs in a background thread.
    Raises `OSError` or `sqlite3.Error`.
    """
    table.remove_patched_copy()  # The user may have restored the file since the last attempt.
    blocks = _list_blocks(table)
    if not blocks and _make_patched_copy(table, require_space):
        blocks = _list_blocks(table)
    table.intact_blocks = blocks


def _list_blocks(table: SSTable) -> list[tuple[bytes, int]]:
    return sorted((block.header.sort_keys[0], block.row_id) for block in read_intact_blocks(table))


def _make_patched_copy(table: SSTable, require_space: Callable[[int], None]) -> bool:
    """Return False if the file has nothing beyond its first page, or the disk cannot read it."""
    copy = table.path.with_suffix(".patched.tmp")
    try:
        if (size := table.path.stat().st_size) <= PAGE_BYTES:
            return False
        require_space(size + table.description.file_bytes)  # The rewrite follows.
        copy_with_new_first_page(table.path, copy, CREATE_SSTABLE_SQL + CREATE_KEY_INDEX_SQL)
        table.patched_copy = copy
    except OSError as error:
        if error.errno not in _UNREADABLE:
            raise
    finally:
        if table.patched_copy is None:
            copy.unlink(missing_ok=True)
    return table.patched_copy is not None
