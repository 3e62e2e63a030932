"""Shared helpers that fill storage engines with predictable data."""

from __future__ import annotations

import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from kvctl_node.config import StorageConfig
from kvctl_node.ports import Record
from kvctl_node.storage.engine import SqliteStorageEngine

PARTITIONS = 8
CONFIG = StorageConfig(memtable_bytes=64 * 1024, compaction_fanout=4)


def open_engine(
    directory: Path, config: StorageConfig = CONFIG, **options: Any
) -> SqliteStorageEngine:
    return SqliteStorageEngine.open(directory, config, partitions=PARTITIONS, **options)


def key(number: int) -> bytes:
    return b"key-%05d" % number


def key_position(number: int) -> tuple[int, bytes]:
    return number % PARTITIONS, key(number)


def record(number: int, size: int = 40) -> Record:
    return Record(b"content-%05d-" % number + b"." * size, b"%016d" % number)


def fill(engine: SqliteStorageEngine, numbers: Iterable[int]) -> None:
    """Write each key in its own commit."""
    for number in numbers:
        engine.put(*key_position(number), record(number))
        engine.commit()


def wait_until_idle(engine: SqliteStorageEngine, timeout_s: float) -> bool:
    """Run all maintenance, without waiting for a pause in writes. Return False on timeout."""
    deadline_s = time.monotonic() + timeout_s
    while not engine.maintenance.is_idle():
        if time.monotonic() >= deadline_s:
            return False
        if not engine.maintenance.run_slice(eager=True):
            time.sleep(0.0005)
    return True


def flush(engine: SqliteStorageEngine) -> None:
    engine.commit()
    engine.freeze_memtable()
    assert wait_until_idle(engine, 30), engine.stats()


def write_tables(directory: Path, *ranges: range) -> list[Path]:
    """Create a closed store with one SSTable per range and return the paths, oldest first."""
    engine = open_engine(directory)
    for numbers in ranges:
        fill(engine, numbers)
        flush(engine)
    engine.close()
    return sorted((directory / "sstables").iterdir())


def has_records(engine: SqliteStorageEngine, numbers: Iterable[int]) -> bool:
    """Return True if every numbered key has the record that `fill` writes."""
    return all(engine.get(*key_position(number)) == record(number) for number in numbers)
