"""Tests that disk and clock faults affect a real storage engine, which detects corruption."""

import signal
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.targets import native_faults
from kvctl.extensions.targets.fault_schedule import (
    DiskFault,
    FaultKind,
    PlannedFault,
    generate_schedule,
)
from kvctl.extensions.targets.native_faults import fault_lifecycle, flip_bit, truncate_log
from kvctl_node.config import StorageConfig
from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.errors import CorruptRecordError, InvalidRequestError
from kvctl_node.ports import Instant, Record
from kvctl_node.protocol.host_fault import MachineFault
from kvctl_node.runtime.faults.host_faults import HostFaults, SystemClock
from kvctl_node.storage.crash_points import CrashPoint
from kvctl_node.storage.disk.free_space import free_disk_bytes
from kvctl_node.storage.engine import SqliteStorageEngine

CRASH_WHILE_WRITING = """
import sys
from pathlib import Path
from kvctl_node.protocol.host_fault import AFTER_COMMIT_CRASH_POINT, MachineFault
from tests.unit.extensions.targets.test_host_faults import open_host, write
host, engine = open_host(Path(sys.argv[1]))
write(engine, 50)
host.on_command(MachineFault(dies_at=AFTER_COMMIT_CRASH_POINT), None)
write(engine, 1)
"""


def open_host(home: Path) -> tuple[HostFaults, SqliteStorageEngine]:
    host = HostFaults(
        SystemClock(), partial(free_disk_bytes, home), tuple(CrashPoint), CrashPoint.SYNC_STARTED
    )
    engine = SqliteStorageEngine.open(
        home,
        StorageConfig(),
        partitions=8,
        free_bytes=host.free_bytes,
    )
    host.storage = engine
    return host, engine


def write(engine: SqliteStorageEngine, turns: int) -> None:
    for number in range(turns):
        engine.put(1, f"k{number}".encode(), Record(b"x" * 1000, b"d" * 16))
        engine.commit()


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize("damage", [None, flip_bit, truncate_log])
def test_disk_is_unverified_after_a_crash_only_if_it_is_corrupt(
    damage: Callable[[Path, int], int] | None, tmp_path: Path
) -> None:
    result = subprocess.run([sys.executable, "-c", CRASH_WHILE_WRITING, str(tmp_path)], check=False)
    assert result.returncode == -signal.SIGKILL
    if damage is not None:
        assert damage(tmp_path, 3) == 1
    try:
        _, engine = open_host(tmp_path)
    except CorruptRecordError:
        assert damage is not None
    else:
        assert bool(engine.stale_disk_reason) == (damage is not None)
        engine.close()


def test_slow_and_full_disk_faults_count_hits_until_cleared(tmp_path: Path) -> None:
    host, engine = open_host(tmp_path)
    now = Instant(0.0, 0)
    host.on_command(MachineFault(commit_delay_ms=1), now)
    write(engine, 5)
    assert engine.accepts_writes()
    assert host.on_command(MachineFault(disk_full=True), now).hits == 5
    assert host.free_bytes() == 0
    assert host.on_command(MachineFault(), now).hits == 1
    assert host.free_bytes() > 0
    write(engine, 1)
    assert host.on_command(MachineFault(), now).hits == 0
    engine.close()


@pytest.mark.parametrize(
    ("before", "after", "has_space", "commits"),
    [
        pytest.param(1, 0, True, 1, id="slow disk recovers"),
        pytest.param(1, 0, False, 0, id="but is full"),
        pytest.param(1, 2, True, 0, id="stays slow"),
        pytest.param(0, 0, True, 0, id="was never slow"),
    ],
)
def test_end_of_a_slow_disk_forces_a_commit(before, after, has_space, commits) -> None:
    host = HostFaults(SystemClock(), lambda: 0, tuple(CrashPoint), CrashPoint.SYNC_STARTED)
    host.storage = Mock(**{"accepts_writes.return_value": has_space})
    for delay_ms in (before, after):
        host.on_command(MachineFault(commit_delay_ms=delay_ms), Instant(0.0, 0))
    assert host.storage.sync.call_count == commits


def test_clock_fault_offsets_only_the_wall_clock(tmp_path: Path) -> None:
    clock = SystemClock()
    host = HostFaults(
        clock, partial(free_disk_bytes, tmp_path), tuple(CrashPoint), CrashPoint.SYNC_STARTED
    )
    before = clock.now()
    host.on_command(MachineFault(clock_offset_ms=-10_000_000), before)
    skewed = clock.now()
    assert skewed.wall_ms < before.wall_ms - 9_000_000
    assert skewed.monotonic_s >= before.monotonic_s
    host.on_command(MachineFault(), before)
    assert clock.now().wall_ms >= before.wall_ms


@pytest.mark.parametrize(
    "fault",
    [
        MachineFault(dies_at="lunch"),
        MachineFault(commit_delay_ms=-1),
        MachineFault(clock_offset_ms=1 << 50),
    ],
)
def test_invalid_fault_is_rejected(fault: MachineFault, tmp_path: Path) -> None:
    host, engine = open_host(tmp_path)
    with pytest.raises(InvalidRequestError):
        host.on_command(fault, Instant(0.0, 0))
    engine.close()


@pytest.mark.parametrize("opens", [True, False])
def test_corrupted_node_is_restarted_or_wiped_without_waiting_for_readiness(
    opens: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A corrupted node must be restarted or wiped without waiting for it to become ready.

    The replicas that must verify its records may be down and start later. In this test, the disk is
    corrupted even though the node died before it could respond.
    """
    (tmp_path / f"{DATABASE_FILE}-wal").write_bytes(bytes(100))
    died = Mock(side_effect=ClusterUnreachableError("n1 does not answer."))
    monkeypatch.setattr(native_faults, "_crash_after_next_commit", died)
    cluster = Mock()
    cluster.directory.node = lambda _: tmp_path
    status = cluster.status().node()
    status.pid = None

    def start(name: str, *, wait: bool) -> None:
        assert not wait
        status.pid = 1 if opens else None

    cluster.start = start
    bit = PlannedFault(0, FaultKind.DISK, 0.0, 1.0, ("n1",), disk_fault=DiskFault.BIT)
    assert [*fault_lifecycle(cluster, bit)] == [0, 1]
    assert cluster.wipe.called == (not opens)


@pytest.mark.parametrize(
    ("last_copies", "is_corrupted", "is_wiped"),
    [([True], False, False), ([False, True], True, False), ([False, False], True, True)],
)
def test_a_last_copy_is_neither_corrupted_nor_wiped(
    last_copies: list[bool],
    is_corrupted: bool,
    is_wiped: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    log = tmp_path / f"{DATABASE_FILE}-wal"
    log.write_bytes(bytes(100))
    monkeypatch.setattr(native_faults, "_crash_after_next_commit", Mock())
    cluster = Mock()
    cluster.directory.node = lambda _: tmp_path
    cluster.status().node().pid = None
    answers = iter(last_copies)
    cluster.has_last_copies = lambda _: cluster.kill.called and next(answers)
    guard = native_faults.LastCopyGuard(cluster)
    bit = PlannedFault(0, FaultKind.DISK, 0.0, 1.0, ("n1",), disk_fault=DiskFault.BIT)
    assert [*fault_lifecycle(cluster, bit, guard)] == [0, 1]
    assert (any(log.read_bytes()), cluster.wipe.called) == (is_corrupted, is_wiped)
    assert bool(guard.skipped) != is_wiped
    assert cluster.start.called


@pytest.mark.parametrize("damage", [flip_bit, truncate_log])
def test_cleanly_stopped_node_has_no_log_to_corrupt(
    damage: Callable[[Path, int], int], tmp_path: Path
) -> None:
    assert damage(tmp_path, 3) == 0


def test_schedule_has_every_disk_fault_and_corrupts_only_one_disk() -> None:
    nodes = ("n1", "n2", "n3", "n4", "n5")
    for seed in range(100):
        faults = generate_schedule(seed, (FaultKind.DISK, FaultKind.KILL), nodes, 300.0)
        disk_faults = [
            DiskFault(fault.disk_fault) for fault in faults if fault.kind is FaultKind.DISK
        ]
        assert set(disk_faults) == set(DiskFault)
        assert (
            len(
                {
                    planned.nodes
                    for planned in faults
                    if planned.disk_fault and DiskFault(planned.disk_fault).corrupts_data
                }
            )
            == 1
        )


@pytest.mark.parametrize(
    ("before", "after", "commits"),
    [
        (MachineFault(commit_delay_ms=1), MachineFault(), 1),
        (MachineFault(commit_delay_ms=1), MachineFault(commit_delay_ms=2), 0),
        (MachineFault(), MachineFault(), 0),
    ],
    ids=["healed", "still slow", "never slow"],
)
def test_only_the_end_of_a_slow_disk_forces_a_commit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, before, after, commits: int
) -> None:
    host, engine = open_host(tmp_path)
    host.on_command(before, Instant(0.0, 0))
    synced = []
    with monkeypatch.context() as patch:
        patch.setattr(engine, "sync", lambda: synced.append(True))
        host.on_command(after, Instant(0.0, 0))
    engine.close()
    assert len(synced) == commits
