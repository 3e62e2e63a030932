"""Contract tests for `StorageEngine`, run against the SQLite and in-memory engines."""

from collections.abc import Callable
from unittest.mock import Mock

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from kvctl_node.causality.dvvset import EMPTY_OBJECT, encode_object
from kvctl_node.errors import CorruptRecordError, StorageFullError
from kvctl_node.ports import Position, Record, StorageEngine, StoredEntry
from kvctl_node.storage.crash_points import CrashPoint
from kvctl_node.storage.engine import SqliteStorageEngine
from tests.contracts.disks import PARTITIONS, Disk, MemoryDisk, SqliteDisk, record
from tests.support.long_tests import example_count
from tests.support.placing import place_keys

START = Position(0, b"")
DELETED = StoredEntry(1, b"b", Record(encode_object(EMPTY_OBJECT), b""))


def scan_all(
    engine: StorageEngine,
    start: Position = START,
    stop: int = PARTITIONS,
    *,
    limit: int = 3,
    bytes_max: int = 1 << 20,
    prefix: bytes = b"",
) -> list[StoredEntry]:
    """Return the entries of all scan pages, checking each page against its limits."""
    entries: list[StoredEntry] = []
    position: Position | None = start
    while position is not None:
        page = engine.scan(position, stop, prefix=prefix, limit=limit, bytes_max=bytes_max)
        assert len(page.entries) <= limit
        assert len(page.entries) <= 1 or (
            sum(len(entry.record.content) for entry in page.entries) <= bytes_max
        )
        assert all((entry.partition, entry.key) >= position for entry in page.entries)
        assert page.next is None or page.next > position
        entries += page.entries
        position = page.next
    return entries


def test_may_hold_finds_existing_keys_before_and_after_flush(disk: Disk) -> None:
    positions = [(1, b"a"), (1, b"b"), (2, b"c"), (2, b"d")]
    disk.engine.put(1, b"b", record(1))
    disk.engine.put(2, b"c", record(2))
    for _ in range(2):
        assert sorted(disk.engine.may_hold(place_keys(positions))) == [1, 2]
        disk.engine.commit()
        disk.flush()
        disk.wait_until_idle()


def test_the_last_two_commits_that_wrote_are_timed(
    disk: Disk, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine, now_s = disk.engine, [100.0]
    monkeypatch.setattr("kvctl_node.storage.engine.time", Mock(monotonic=lambda: now_s[0]))

    def commit(delay_s: float) -> tuple[float, float]:
        def delay(step: CrashPoint) -> None:
            now_s[0] += delay_s * (step is CrashPoint.COMMIT_STARTED)

        engine.on_step, engine.commit_delay_s = delay, delay_s  # one for each engine
        engine.commit()
        now_s[0] += 50
        return engine.commit_durations_s

    engine.put(1, b"a", record(1))
    assert commit(2) == (0, 2)
    engine.put(1, b"b", record(2))
    assert commit(3) == (2, 3)
    assert commit(4) == (2, 3)
    engine.set_metadata("name", b"value")
    assert commit(5) == (3, 5)


@pytest.fixture
def syncing(disk: Disk) -> Disk:
    """A disk with `durability = "fsync"`, whose engine has committed its startup work."""
    engine = disk.engine
    (engine.database if isinstance(engine, SqliteStorageEngine) else engine).syncs_commits = True
    engine.commit()
    return disk


@pytest.mark.parametrize(
    ("change", "may_send"),
    [
        (lambda engine: None, True),
        (lambda engine: engine.hints.add("n2", 1, b"a", size_bytes=1, since_ms=0), True),
        (lambda engine: engine.note_conflict(b"a", conflicted=True), True),
        (lambda engine: engine.set_metadata("actor_epoch", b"2"), False),
        (lambda engine: engine.sync(), False),
        (lambda engine: engine.preserve([DELETED], "it is old", may_be_last_copy=False), False),
    ],
    ids=["record", "hint", "conflict", "metadata", "sync", "lost+found"],
)
def test_only_a_turn_of_records_and_hints_may_send_before_its_sync(
    syncing: Disk, change: Callable[[StorageEngine], object], may_send: bool
) -> None:
    engine = syncing.engine
    assert not engine.may_send_before_sync()
    engine.put(1, b"a", record(1))
    change(engine)
    assert engine.may_send_before_sync() is may_send
    engine.commit()
    engine.put(1, b"a", record(2))
    assert engine.may_send_before_sync()


def test_a_commit_that_is_not_synced_has_nothing_to_overlap(disk: Disk) -> None:
    disk.engine.commit()
    disk.engine.put(1, b"a", record(1))
    assert not disk.engine.may_send_before_sync()


def test_an_injected_delay_is_overlapped_like_a_sync(disk: Disk) -> None:
    engine = disk.engine
    engine.commit()
    if isinstance(engine, SqliteStorageEngine):
        engine.on_step = Mock()
    else:
        engine.commit_delay_s = 0.1
    engine.put(1, b"a", record(1))
    assert engine.may_send_before_sync()


def test_a_begun_commit_survives_a_kill(syncing: Disk) -> None:
    engine = syncing.engine
    engine.put(1, b"a", record(1))
    first = engine.begin_commit()
    engine.commit()
    engine.put(1, b"a", record(2))
    assert engine.begin_commit() == first + 1
    syncing.crash()
    assert syncing.engine.get(1, b"a") == record(2)


def test_prefix_scan_returns_matching_keys(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "kvctl_node.storage.scan.EXAMINED_MIN", 1
    )  # Make the limit on examined entries end pages as well.
    keys = [b"", b"a", b"ab", b"a\xff", b"a\xffb", b"a\xff\xff", b"b", b"\xff", b"\xff\xff"]
    positions = [(partition, key + b"0" * partition) for partition in range(3) for key in keys]
    for number, position in enumerate(positions):
        disk.engine.put(*position, record(number))
        if number == len(keys):
            disk.engine.commit()
            disk.flush()
            disk.wait_until_idle()
    for prefix in (b"", b"a", b"a\xff", b"aa", b"b", b"b00", b"\xff", b"\xff\xff\xff"):
        for limit in (1, 100):
            found = scan_all(disk.engine, limit=limit, prefix=prefix)
            expected = [position for position in positions if position[1].startswith(prefix)]
            assert [(entry.partition, entry.key) for entry in found] == expected


def test_corrupt_record_raises_until_overwritten(disk: Disk) -> None:
    disk.engine.put(1, b"a", record(1))
    disk.engine.put(1, b"b", record(2))
    disk.engine.commit()
    disk.corrupt(1, b"a")
    with pytest.raises(CorruptRecordError):
        disk.engine.get(1, b"a")
    with pytest.raises(CorruptRecordError):
        disk.engine.scan(START, PARTITIONS, limit=10, bytes_max=1000)
    assert disk.engine.stats().corrupt_records >= 1
    page = disk.engine.scan(START, PARTITIONS, limit=10, bytes_max=1000, skip_corrupt=True)
    assert ([entry.key for entry in page.entries], page.unreadable) == ([b"b"], {1})
    assert disk.engine.get(1, b"b") == record(2)
    disk.engine.put(1, b"a", record(3))
    disk.engine.commit()
    assert disk.engine.get(1, b"a") == record(3)


def test_quarantined_record_is_missing_after_discard(disk: Disk) -> None:
    disk.engine.put(1, b"a", record(1))
    disk.engine.put(1, b"b", record(1))
    disk.engine.commit()
    disk.corrupt(1, b"a")
    for commits in (False, True):  # The discard commits or rolls back with the turn.
        with pytest.raises(CorruptRecordError):
            disk.engine.get(1, b"a")
        disk.wait_until_idle()
        assert disk.engine.stats().corrupt_sstables
        assert disk.engine.corrupt_partitions() == {1}
        disk.engine.put(1, b"b", record(2))
        disk.engine.set_metadata("rebuilding", b"yes")
        disk.engine.discard_quarantined({1})
        if not commits:
            disk.crash()
            assert disk.engine.metadata("rebuilding") is None
    disk.engine.commit()
    disk.wait_until_idle()
    assert not disk.engine.stats().corrupt_sstables
    assert disk.engine.corrupt_partitions() == set()
    for _ in range(2):
        assert disk.engine.get(1, b"a") is None
        assert [(entry.key, entry.record) for entry in scan_all(disk.engine)] == [(b"b", record(2))]
        disk.crash()


def test_commit_on_full_disk_raises_and_applies_nothing(disk: Disk) -> None:
    disk.engine.put(1, b"before", record(1))
    disk.engine.commit()
    disk.fill()
    for number in range(64):
        disk.engine.put(1, b"during-%d" % number, record(number, size=4096))
    with pytest.raises(StorageFullError):
        disk.engine.commit()
    disk.crash()
    assert disk.engine.get(1, b"before") == record(1)
    assert [entry.key for entry in scan_all(disk.engine)] == [b"before"]


KEYS = {
    **{b"c": 0, b"long-" * 20: 0, b"": 0, b"a\xff\xff": 0, b"aa": 1, b"b": 1, b"\xff\xff": 1},
    **{b"a": 2, b"bb": 2, b"a\xffb": 2, bytes(range(256)): 2},
}
"""The partition of each key. Key order and partition order deliberately differ."""
PREFIXES = [b"", b"a", b"a\xff", b"b", b"bb", b"lo", b"z", b"\xff"]
POSITIONS = st.sampled_from([(partition, key) for key, partition in KEYS.items()])


class StorageMachine(RuleBasedStateMachine):
    """Random writes, crashes and flushes, checked against a model of visible and durable data."""

    disk: Disk

    kind: type[MemoryDisk] | type[SqliteDisk]

    @initialize()
    def start(self) -> None:
        self.disk = self.kind()
        self.visible: dict[tuple[int, bytes], Record] = {}
        self.durable: dict[tuple[int, bytes], Record] = {}
        self.written = 0
        self.committed_bookkeeping: tuple[bytes | None, set[bytes]] = (None, set())
        """The metadata and the keys with siblings as of the last commit."""

    @property
    def bookkeeping(self) -> tuple[bytes | None, set[bytes]]:
        return self.disk.engine.metadata("written"), set(self.disk.engine.conflicted)

    @rule(place=POSITIONS, size=st.sampled_from([0, 100, 3000]), conflicted=st.booleans())
    def put(self, place: tuple[int, bytes], size: int, conflicted: bool) -> None:
        self.written += 1
        self.visible[place] = record(self.written, size) if size else Record(b"", b"")
        self.disk.engine.put(*place, self.visible[place])
        self.disk.engine.set_metadata("written", b"%d" % self.written)
        self.disk.engine.note_conflict(place[1], conflicted=conflicted)
        assert (place[1] in self.disk.engine.conflicted) == conflicted

    @rule(places=st.lists(POSITIONS, unique_by=lambda place: place[1]))
    def put_batch(self, places: list[tuple[int, bytes]]) -> None:
        held = self.disk.engine.may_hold(place_keys(places))
        assert {index for index, place in enumerate(places) if place in self.visible} <= set(held)
        places = [place for index, place in enumerate(places) if index not in held]
        records = [record(self.written + index) for index in range(len(places))]
        self.written += len(places)
        self.visible.update(zip(places, records, strict=True))
        self.disk.engine.put_new(place_keys(places), records)

    @rule(place=POSITIONS)
    def drop(self, place: tuple[int, bytes]) -> None:
        self.visible.pop(place, None)
        self.disk.engine.drop(*place)

    @rule(crash=st.booleans())
    def commit(self, crash: bool) -> None:
        self.disk.engine.commit()
        self.durable = dict(self.visible)
        self.committed_bookkeeping = self.bookkeeping
        if crash:
            self.disk.crash()

    @rule()
    def crash(self) -> None:
        self.disk.crash()
        self.visible = dict(self.durable)
        assert self.bookkeeping == self.committed_bookkeeping

    @rule(settle=st.booleans())
    def flush(self, settle: bool) -> None:
        self.commit(crash=False)
        self.disk.flush()
        if settle:
            self.disk.wait_until_idle()

    @rule()
    def maintain(self) -> None:
        self.disk.engine.maintain()

    @rule(
        start=POSITIONS,
        stop=st.integers(0, PARTITIONS),
        limit=st.integers(1, 5),
        bytes_max=st.sampled_from([1, 200, 10000]),
        prefix=st.sampled_from(PREFIXES),
    )
    def scan(
        self, start: tuple[int, bytes], stop: int, limit: int, bytes_max: int, prefix: bytes
    ) -> None:
        entries = scan_all(
            self.disk.engine,
            Position(*start),
            stop,
            limit=limit,
            bytes_max=bytes_max,
            prefix=prefix,
        )
        expected = [
            StoredEntry(*position, stored)
            for position, stored in sorted(self.visible.items())
            if start <= position < (stop, b"") and position[1].startswith(prefix)
        ]
        assert entries == expected

    @invariant()
    def reads_match_model(self) -> None:
        for key, partition in {**KEYS, b"never": 1}.items():
            found = self.disk.engine.get(partition, key)
            assert found == self.visible.get((partition, key))

    @invariant()
    def engine_invariants_hold(self) -> None:
        if isinstance(self.disk.engine, SqliteStorageEngine):
            self.disk.engine.check_invariants()

    def teardown(self) -> None:
        if hasattr(self, "disk"):
            self.disk.remove()


class MemoryStorageMachine(StorageMachine):
    kind = MemoryDisk


class SqliteStorageMachine(StorageMachine):
    kind = SqliteDisk


TestMemoryStorageMachine = MemoryStorageMachine.TestCase
TestSqliteStorageMachine = pytest.mark.slow(SqliteStorageMachine.TestCase)
TestMemoryStorageMachine.settings = TestSqliteStorageMachine.settings = settings(
    max_examples=example_count(15, long=40),
    stateful_step_count=30,
    deadline=None,
    derandomize=True,
    suppress_health_check=[HealthCheck.too_slow],
)
