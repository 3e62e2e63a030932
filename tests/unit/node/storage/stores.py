"""Shared helpers that fill storage engines with predictable data."""

import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from kvctl_node.config import StorageConfig
from kvctl_node.ports import Record
from kvctl_node.storage.engine import SqliteStorageEngine
from tests.support.waiting import wait_until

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


def _run_slice(engine: SqliteStorageEngine) -> None:
    if not engine.maintenance.run_slice(eager=True):
        time.sleep(0.0005)


def wait_until_idle(engine: SqliteStorageEngine) -> None:
    """Run all maintenance, without waiting for a pause in writes."""
    wait_until(
        engine.maintenance.is_idle,
        lambda: f"maintenance to finish: {engine.stats()}",
        pause=lambda _: _run_slice(engine),
    )


def maintain_for(engine: SqliteStorageEngine, duration_s: float) -> bool:
    """Run maintenance that may be unable to finish. Return True if it finished in that time."""
    end_s = time.monotonic() + duration_s
    while not engine.maintenance.is_idle():
        if time.monotonic() >= end_s:
            return False
        _run_slice(engine)
    return True


def flush(engine: SqliteStorageEngine) -> None:
    engine.commit()
    engine.freeze_memtable()
    wait_until_idle(engine)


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
