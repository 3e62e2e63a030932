"""Tests that migration preserves data from earlier formats, even when it is interrupted."""

import os
import shutil
import signal
import sqlite3
import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from itertools import product
from pathlib import Path
from zlib import crc32

import msgspec
import pytest

from kvctl_node.causality.dvvset import decode_object, encode_object
from kvctl_node.causality.idempotency import decode_idempotency_log, encode_idempotency_log
from kvctl_node.config import StorageConfig
from kvctl_node.errors import CorruptRecordError, DataFormatError
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import Position, Record
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.metadata import metadata_checksum
from kvctl_node.storage.migrations import FORMAT_VERSION, runner, v4
from kvctl_node.storage.migrations.runner import data_bytes, read_format_version, run_migration
from kvctl_node.storage.migrations.v5_hints import LegacyHint
from kvctl_node.storage.sqlite_database import PAGE_BYTES, Database
from tests.old_formats.stores import expected_values, unpack

PARTITIONS = 64
NODES = ("n1", "n2", "n3", "n4")
Contents = tuple[dict[bytes, Record], dict[str, set[bytes]]]
"""The records by key, and the hinted keys by target node."""


@pytest.fixture
def data_format() -> int:
    return 4


@pytest.fixture
def nodes(data_format: int, tmp_path: Path) -> Path:
    """Return the parent of the node directories that an earlier release wrote."""
    return unpack(data_format, tmp_path) / "clusters" / "shop" / "nodes"


def upgrade(home: Path, advance: Callable[[int], object] = lambda count: None) -> None:
    run_migration(home, owner="shop n1", reap_grace_ms=0, on_progress=advance)


def open_engine(home: Path) -> SqliteStorageEngine:
    return SqliteStorageEngine.open(home, StorageConfig(), partitions=PARTITIONS)


@contextmanager
def edit_database(path: Path) -> Iterator[sqlite3.Connection]:
    """Open a database, and commit and close it on exit."""
    with closing(sqlite3.connect(path)) as database, database:
        yield database


def read_contents(home: Path) -> Contents:
    """Return a node's records and the hints that it stores for other nodes."""
    with closing(open_engine(home)) as engine:
        engine.commit()
        engine.check_invariants()
        page = engine.scan(Position(0, b""), PARTITIONS, limit=1000, bytes_max=1 << 30)
        records = {entry.key: entry.record for entry in page.entries}
        hinted: dict[str, set[bytes]] = {}
        for queue in engine.hints.queues():
            entries = engine.hints.page(queue.target, 0, 1000)
            assert queue.hints == len(entries)
            for place in entries:
                assert place.number in [hint.number for hint in records[place.key].hints]
            hinted[queue.target] = {place.key for place in entries}
        return records, hinted


@pytest.mark.parametrize("data_format", [4, 5])
def test_migration_preserves_values_siblings_tombstones_and_hints(
    data_format: int, nodes: Path
) -> None:
    values: dict[str, set[str]] = {}
    deleted: set[str] = set()
    for name in NODES:
        assert read_format_version(nodes / name) == data_format
        old_hints = read_legacy_hints(nodes / name)
        upgrade(nodes / name)
        assert read_format_version(nodes / name) == FORMAT_VERSION
        records, hinted = read_contents(nodes / name)
        assert read_contents(nodes / name) == (records, hinted), (
            "the contents are stable across restarts"
        )
        assert hinted == old_hints
        for key, record in records.items():
            stored = decode_object(record.content)
            stored.check_invariants()
            assert data_format > 4 or not any(sibling.attempt for sibling in stored.siblings)
            assert encode_object(stored) == record.content, "the encoding is canonical"
            assert encode_idempotency_log(decode_idempotency_log(record.recent)) == record.recent
            if stored.deleted:
                deleted.add(key.decode())
            found = values.setdefault(key.decode(), set())
            found.update(
                version.value.decode() for version in stored.versions if version.value is not None
            )
    known = expected_values(nodes.parents[2])
    assert values.keys() == known.keys()
    assert deleted == {key for key, key_values in known.items() if not key_values}
    assert all(found.issuperset(known[key]) for key, found in values.items())


@pytest.mark.ci
@pytest.mark.parametrize("data_format", [6, 7])
def test_recent_format_is_opened_in_place_and_becomes_current_with_the_first_commit(
    nodes: Path, data_format: int
) -> None:
    values: dict[str, set[str]] = {}
    hinted_keys = 0
    for name in NODES:
        home = nodes / name
        upgrade(home)
        open_engine(home).close()
        assert read_format_version(home) == data_format, "nothing has been committed"
        records, hinted = read_contents(home)
        assert read_format_version(home) == FORMAT_VERSION
        assert read_contents(home) == (records, hinted)
        with pytest.raises(DataFormatError):
            Database(home / "data.sqlite", "fsync", formats=[data_format])  # as its release does
        hinted_keys += sum(map(len, hinted.values()))
        for key, record in records.items():
            stored = decode_object(record.content)
            assert encode_object(stored) == record.content
            found = values.setdefault(key.decode(), set())
            found.update(version.value.decode() for version in stored.versions if version.value)
    known = expected_values(nodes.parents[2])
    assert hinted_keys and values.keys() == known.keys()
    assert all(values[key] >= set(key_values) for key, key_values in known.items())


def read_legacy_hints(home: Path) -> dict[str, set[bytes]]:
    """Return a map from each target node to its hinted keys.

    Data formats 4 and 5 store hints in both the hints table and the commit log, so both are read.
    """
    hinted: dict[str, set[bytes]] = {}
    with closing(sqlite3.connect(home / "data.sqlite")) as database:
        for target, key in database.execute("SELECT target, key FROM hints"):
            hinted.setdefault(target, set()).add(key)
        for (batch,) in database.execute("SELECT batch FROM log ORDER BY sequence"):
            for target, key, hint in msgspec.msgpack.decode(batch)[1]:
                change = set.discard if hint is None else set.add
                change(hinted.setdefault(target, set()), key)
    return {target: keys for target, keys in hinted.items() if keys}


@pytest.mark.ci
@pytest.mark.slow
def test_migration_resumes_after_kill_at_any_step(nodes: Path, tmp_path: Path) -> None:
    steps: list[int] = []
    reference = shutil.copytree(nodes / "n1", tmp_path / "whole")
    upgrade(reference, steps.append)
    reference_contents = read_contents(reference)
    last = len(steps)
    for step in sorted({*range(1, last, max(1, last // 16)), *range(last - 4, last + 1)}):
        home = shutil.copytree(nodes / "n1", tmp_path / f"killed-{step}")
        kill_at(step, home)
        upgrade(home)
        assert read_contents(home) == reference_contents, f"killed at {step} of {last}"
        tables = {path.name for path in (home / "sstables").iterdir()}
        assert len(tables) == len(list((reference / "sstables").iterdir()))


def kill_at(step: int, home: Path) -> None:
    """Run the migration in a child process that receives SIGKILL at the given step."""
    child = os.fork()
    if not child:
        passed = 0

        def advance(count: int) -> None:
            nonlocal passed
            passed += 1
            if passed == step:
                os.kill(os.getpid(), signal.SIGKILL)

        upgrade(home, advance)
        os._exit(0)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == -signal.SIGKILL


def stale_reason(home: Path) -> str:
    """Migrate the directory and return why its disk is stale, or an empty string."""
    upgrade(home)
    engine = open_engine(home)
    engine.close()
    return engine.stale_disk_reason


def test_copied_disk_or_corrupt_log_is_stale_after_migration(nodes: Path) -> None:
    moved, copied, corrupted = (nodes / name for name in ("n1", "n2", "n4"))
    began = str((moved / "disk.mark").stat().st_ctime_ns).encode()
    with edit_database(moved / "data.sqlite") as database:
        row = (began, metadata_checksum("disk_mark", began))
        database.execute(
            "UPDATE metadata SET (value, checksum) = (?, ?) WHERE name = 'disk_mark'", row
        )
    log = corrupted / "data.sqlite-wal"
    frames = bytearray(log.read_bytes())
    frames[len(frames) // 2] ^= 1
    log.write_bytes(frames)
    assert [stale_reason(home) for home in (moved, copied, corrupted)] == [
        None,
        RebuildReason.OLD_COPY,
        RebuildReason.LOG_TRUNCATED,
    ]


def test_reading_marker_does_not_advance_last_write_time(nodes: Path) -> None:
    """Reading the commit marker must not advance the node's last write time.

    That time bounds tombstone GC: the node can have reaped only tombstones that were already old at
    its last write.
    """
    home = nodes / "n1"
    with closing(sqlite3.connect(home / "data.sqlite")) as database:
        database.execute("PRAGMA wal_checkpoint")  # Simulate a clean stop instead of a kill.
    os.utime(home / "data.sqlite", (1000, 1000))
    v4.read_marker_times(home)
    upgrade(home)
    with closing(open_engine(home)) as engine:
        assert engine.metadata("reaped_through") == b"1000000"


def corrupt_record(home: Path, key: bytes) -> None:
    """Flip a bit in the key's record in every table that contains it."""
    for path in (home / "sstables").iterdir():
        with edit_database(path) as table:
            blocks = table.execute("SELECT first, header, records FROM blocks").fetchall()
            for first, header, records in blocks:
                _, sort_keys, ends, _ = msgspec.msgpack.decode(header)
                keys = [sort_key[4:] for sort_key in sort_keys]
                if key in keys:
                    offset = ends[keys.index(key)] - 1
                    flipped = (
                        records[:offset] + bytes([records[offset] ^ 1]) + records[offset + 1 :]
                    )
                    table.execute("UPDATE blocks SET records = ? WHERE first = ?", (flipped, first))


@pytest.mark.parametrize("data_format", [4, 5])
def test_orphaned_bloom_filter_does_not_block_migration(nodes: Path) -> None:
    """Earlier releases wrote the filter before registering the table and could crash in between."""
    with edit_database(nodes / "n1" / "data.sqlite") as database:
        (last,) = database.execute("SELECT max(table_id) FROM manifest").fetchone()
        rows = [(last + number, chunk, b"x") for number in (1, 2) for chunk in (0, 1)]
        database.executemany("INSERT INTO bloom VALUES (?, ?, ?)", rows)
    upgrade(nodes / "n1")
    assert read_contents(nodes / "n1")[0]


def unreadable_keys_after(corrupt: Callable[[], object], home: Path) -> set[bytes]:
    """Apply `corrupt`, migrate, and return the unreadable keys. All others must be intact."""
    reference = shutil.copytree(home, home.with_name("whole"))
    upgrade(reference)
    corrupt()
    upgrade(home)
    unreadable = set()
    with closing(open_engine(home)) as engine:
        for key, record in read_contents(reference)[0].items():
            try:
                assert engine.get(partition_of(key, PARTITIONS), key) == record
            except CorruptRecordError:
                unreadable.add(key)
    return unreadable


def test_corrupt_record_stays_corrupt_without_affecting_others(nodes: Path) -> None:
    home, lost = nodes / "n4", b"product:01"  # This key is in an SSTable and has no newer version.
    assert unreadable_keys_after(lambda: corrupt_record(home, lost), home) == {lost}


def test_unreadable_page_does_not_affect_records_on_other_pages(nodes: Path) -> None:
    home = nodes / "n2"
    path = min((home / "sstables").iterdir())
    content = bytearray(path.read_bytes())
    offset = content.index(b"article") // PAGE_BYTES * PAGE_BYTES
    page = bytes(content[offset : offset + PAGE_BYTES])
    content[offset : offset + PAGE_BYTES] = bytes(PAGE_BYTES)
    unreadable = unreadable_keys_after(lambda: path.write_bytes(content), home)
    assert unreadable
    assert [key for key in unreadable if key not in page] == []


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize("data_format", [5])
def test_hint_migration_uses_bounded_memory(nodes: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each key has two hints, which end up in different memtables."""
    home, targets = nodes / "n4", ("n7", "n8")
    keys = {b"hinted-%d" % number for number in range(400)}
    content = bytes(20_000)
    with edit_database(home / "data.sqlite") as database:
        for target, key in product(targets, keys):
            hint = LegacyHint(
                target, partition_of(key, PARTITIONS), key, content, b"", b"", 1, True
            )
            data = msgspec.msgpack.encode(hint)
            row = (target, key, crc32(target.encode() + key + data), data)
            database.execute("INSERT INTO hints VALUES (?, ?, ?, ?)", row)
    monkeypatch.setattr(runner, "MEMTABLE_BYTES", 500_000)
    tracemalloc.start()
    try:
        upgrade(home)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < len(keys) * len(content) / 2
    records, hinted = read_contents(home)
    assert [hinted[target] for target in targets] == [keys, keys]
    assert {records[key].content for key in keys} == {content}


def test_hint_replacing_corrupt_record_marks_disk_stale(nodes: Path) -> None:
    corrupt_record(nodes / "n3", b"both")
    assert stale_reason(nodes / "n3") == RebuildReason.SOME_CORRUPT


def test_corrupt_commit_log_aborts_migration_and_keeps_old_format(nodes: Path) -> None:
    home = nodes / "n1"
    with edit_database(home / "data.sqlite") as database:
        database.execute("UPDATE log SET checksum = checksum + 1")
    with pytest.raises(CorruptRecordError, match="checksum mismatch in commit log"):
        upgrade(home)
    assert read_format_version(home) == 4


def test_migrating_empty_directory_does_nothing(tmp_path: Path) -> None:
    assert read_format_version(tmp_path) == 0
    upgrade(tmp_path)
    assert data_bytes(tmp_path) == 0
