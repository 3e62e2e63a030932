"""Verifying that a stopped node still has every record that it committed.

A node finds corruption only while it runs. This check reads the same checksums, but decodes no
record, so it is many times faster than `damaged_store`.
"""

from contextlib import closing
from pathlib import Path

from kvctl_node.config.node_layout import TABLES_DIRECTORY
from kvctl_node.errors import CorruptRecordError
from kvctl_node.storage.commit_log import read_log
from kvctl_node.storage.disk.commit_marker import read_marked_sequence
from kvctl_node.storage.offline_identity import open_read_only
from kvctl_node.storage.sstable.block import decode_block, header_checksum
from kvctl_node.storage.sstable.manifest import decode_entry
from kvctl_node.storage.sstable.reader import CORRUPTION_ERRORS, TableDescription, connect_immutable


def has_all_records(home: Path) -> bool:
    """Return True if the commit log and every SSTable are complete and match their checksums."""
    try:
        with open_read_only(home) as database:
            tables = [decode_entry(row) for row in database.execute("SELECT * FROM manifest")]
            flushed = max((table.last_sequence for table in tables), default=0)
            last_sequence = flushed + sum(1 for _ in read_log(database, flushed))
        marked_sequence = read_marked_sequence(home)
        if marked_sequence is None or last_sequence < marked_sequence:
            return False
        return all(_is_intact(home / TABLES_DIRECTORY, table) for table in tables)
    except (OSError, CorruptRecordError, *CORRUPTION_ERRORS):
        return False


def _is_intact(directory: Path, table: TableDescription) -> bool:
    """Verify one SSTable. Raises one of `CORRUPTION_ERRORS` if it is missing or unreadable."""
    row_count = 0
    with closing(connect_immutable(directory / table.file_name)) as connection:
        rows = connection.execute("SELECT checksum, header, records FROM blocks")
        for checksum, header, records in rows:
            if header_checksum(table.table_id, header) != checksum:
                return False
            payloads = decode_block(header, records).payloads()
            if payloads is None:
                return False
            row_count += len(payloads)
    return row_count == table.row_count
