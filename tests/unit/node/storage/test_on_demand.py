"""Tests of the admin commands that flush and compact on demand."""

from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from kvctl_node.config.node_layout import LOG_FILE
from kvctl_node.errors import UnavailableError
from kvctl_node.ports import Instant
from kvctl_node.protocol.admin_messages import StorageProgress, StorageRequest
from kvctl_node.runtime.logs.node_log import close_node_log, open_node_log
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.flush_compact_commands import StorageCommands
from tests.unit.node.storage.stores import (
    fill,
    has_records,
    open_engine,
    wait_until_idle,
    write_tables,
)

NOW = Instant(0.0, 0)


def run(
    engine: SqliteStorageEngine,
    handler: Callable[[StorageRequest, Instant], StorageProgress],
    meanwhile: range = range(0),
) -> StorageProgress:
    """Start a command, write more keys while it runs, and poll it once its work is done."""
    through = handler(StorageRequest(), NOW).through_segment
    engine.maintain()
    fill(engine, meanwhile)
    wait_until_idle(engine)
    return handler(StorageRequest(through), NOW)


def test_a_flush_covers_only_the_writes_before_it(tmp_path: Path) -> None:
    with closing(open_engine(tmp_path)) as engine:
        commands = StorageCommands(engine)
        assert commands.on_flush(StorageRequest(), NOW).done, "an empty memtable needs no flush"
        fill(engine, range(10))
        progress = run(engine, commands.on_flush, meanwhile=range(10, 13))
        engine.maintain()
        stats = engine.stats()
        assert progress.done
        assert (stats.sstable_keys, stats.memtable_keys, stats.frozen_memtables) == (10, 3, 0)


def test_a_compaction_merges_all_sstables_and_drops_overwritten_records(tmp_path: Path) -> None:
    write_tables(tmp_path, range(10), range(5, 15))
    with closing(open_engine(tmp_path)) as engine:
        progress = run(engine, StorageCommands(engine).on_compact)
        assert progress.done
        assert (progress.storage.sstables, progress.storage.sstable_keys) == (1, 15)
        assert has_records(engine, range(15))
        engine.check_invariants()


def test_a_compaction_without_disk_space_is_reported(tmp_path: Path) -> None:
    write_tables(tmp_path, range(10), range(5, 15))
    with closing(open_engine(tmp_path, free_bytes=lambda: 0)) as engine:
        with pytest.raises(UnavailableError, match="not enough disk space"):
            run(engine, StorageCommands(engine).on_compact)
        assert has_records(engine, range(15))


def test_flushes_and_compactions_are_logged(tmp_path: Path) -> None:
    write_tables(tmp_path, range(10))
    with closing(open_engine(tmp_path)) as engine, ExitStack() as stack:
        stack.callback(close_node_log, open_node_log(tmp_path))
        fill(engine, range(5, 15))
        run(engine, StorageCommands(engine).on_flush)
        run(engine, StorageCommands(engine).on_compact)
    flushed, compacted = (tmp_path / LOG_FILE).read_text().splitlines()
    assert "flushed a memtable" in flushed and "compacted 2 SSTables" in compacted
