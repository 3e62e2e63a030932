"""Reading an SQLite file whose first page, which holds the header and the schema, is corrupt."""

import sqlite3
from contextlib import closing
from pathlib import Path
from shutil import copyfile

from kvctl_node.storage.disk.wal_tail import PAGE_BYTES


def copy_with_new_first_page(source: Path, target: Path, schema: str) -> None:
    """Copy a file to `target`, which must not exist, and replace the first page of the copy.

    `schema` begins a transaction and creates the tables, which get their usual root pages. That is
    a guess, so the caller must verify whatever it reads. Raises `OSError` or `sqlite3.Error`.
    """
    with closing(sqlite3.connect(target, isolation_level=None)) as blank:
        blank.executescript(f"PRAGMA page_size = {PAGE_BYTES}; {schema}; COMMIT;")
    page = target.read_bytes()[:PAGE_BYTES]
    with copyfile(source, target).open("r+b") as copy:
        # Bytes 28 to 31 hold the page count. If it is 0, SQLite derives it from the file's size.
        copy.write(page[:28] + bytes(4) + page[32:])
