"""In-memory and SQLite disks for the storage engine contract tests.

A `Disk` holds the state that survives a crash. The SQLite disk simulates a crash by copying its
files while the engine is open, which is what SIGKILL leaves behind, and then opening the copy.
"""

import shutil
import tempfile
from pathlib import Path
from typing import Protocol

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.config import StorageConfig
from kvctl_node.ports import Record, StorageEngine
from kvctl_node.storage.engine import SqliteStorageEngine
from tests.unit.node.storage.stores import wait_until_idle

PARTITIONS = 8
CONFIG = StorageConfig(memtable_bytes=4096, compaction_fanout=2, frozen_memtables_max=64)


def record(number: int, size: int = 40) -> Record:
    content = b"content-%d-" % number + b"." * size
    return Record(content, b"%016d" % number, b"recent", f"n1#{number}")


class Disk(Protocol):
    """A disk with a storage engine that can be crashed and reopened."""

    @property
    def engine(self) -> StorageEngine: ...

    def crash(self) -> None: ...
    def flush(self) -> None: ...
    def wait_until_idle(self) -> None: ...
    def corrupt(self, partition: int, key: bytes) -> None: ...
    def fill(self) -> None: ...
    def remove(self) -> None: ...


class MemoryDisk:
    def __init__(self) -> None:
        self.engine = MemoryStorageEngine()
        self.crash = self.engine.crash
        self.corrupt = self.engine.corrupt
        self.remove = self.engine.close

    def flush(self) -> None: ...
    def wait_until_idle(self) -> None: ...

    def fill(self) -> None:
        self.engine.full = self.engine.fail_next_commit = True


class SqliteDisk:
    def __init__(self) -> None:
        self._root = Path(tempfile.mkdtemp(prefix="kvctl-storage-"))
        self._incarnation = 0
        self.engine = self._open()

    @property
    def directory(self) -> Path:
        return self._root / str(self._incarnation)

    def _open(self) -> SqliteStorageEngine:
        return SqliteStorageEngine.open(self.directory, CONFIG, partitions=PARTITIONS)

    def crash(self) -> None:
        old_directory = self.directory
        self._incarnation += 1
        # Skip unfinished tables, which the background thread may delete during the copy.
        shutil.copytree(old_directory, self.directory, ignore=shutil.ignore_patterns("*.tmp"))
        self.engine.close()
        shutil.rmtree(old_directory)
        self.engine = self._open()

    def flush(self) -> None:
        self.engine.freeze_memtable()

    def wait_until_idle(self) -> None:
        wait_until_idle(self.engine)

    def corrupt(self, partition: int, key: bytes) -> None:
        """Corrupt the first byte of the key's content in every SSTable that contains it."""
        self.flush()
        self.wait_until_idle()
        record = self.engine.get(partition, key)
        assert record is not None
        for path in (self.directory / "sstables").iterdir():
            content = path.read_bytes().replace(record.content, b"\xff" + record.content[1:])
            path.write_bytes(content)
        self.crash()

    def fill(self) -> None:
        """Simulate a full disk by preventing the database from growing."""
        self.engine.database.execute("PRAGMA max_page_count = 1")

    def remove(self) -> None:
        self.engine.close()
        shutil.rmtree(self._root)
