"""Tests that the store holds exactly the committed data after SIGKILL at any engine step."""

import os
import signal
from pathlib import Path

import pytest

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.config import StorageConfig
from kvctl_node.ports import HintedKey, Position, Record, StorageEngine, StoredEntry
from kvctl_node.storage import maintenance
from kvctl_node.storage.crash_points import CrashPoint
from tests.unit.node.storage.stores import PARTITIONS, open_engine, wait_until_idle

TURNS = 160
CONFIG = StorageConfig(memtable_bytes=8192, compaction_fanout=2, frozen_memtables_max=64)


def do_turn(engine: StorageEngine, turn: int) -> None:
    """Commit one turn that overwrites and adds keys and sometimes drops a key or changes a hint."""
    for number in range(3):
        slot = (turn * 7 + number * 11) % 41
        value = b"turn-%d-%d" % (turn, number)
        engine.put(slot % PARTITIONS, b"hot-%02d" % slot, Record(value, b"digest"))
    engine.put(turn % PARTITIONS, b"new-%04d" % turn, Record(b"turn-%d" % turn, b"digest"))
    if turn % 5 == 4:
        engine.drop((turn - 4) % PARTITIONS, b"new-%04d" % (turn - 4))
        engine.hints.remove("n2", engine.hints.page("n2", 0, 1)[0].number)
    if turn % 2 == 0:
        engine.hints.add("n2", 1, b"%d" % turn, size_bytes=1, since_ms=turn)
    engine.commit()


def run_until_killed(directory: Path, acknowledged: int, point: CrashPoint, count: int) -> None:
    """Run turns in the child process and SIGKILL it the `count`-th time it reaches `point`."""
    passed = 0

    def on_step(step: CrashPoint) -> None:
        nonlocal passed
        passed += step == point
        if passed == count:
            os.kill(os.getpid(), signal.SIGKILL)

    maintenance.CHECKPOINT_BYTES = 256 * 1024
    engine = open_engine(directory, CONFIG, on_step=on_step)
    for turn in range(TURNS):
        do_turn(engine, turn)
        os.write(acknowledged, b".")
        engine.maintain()
        if turn % 40 == 39:
            wait_until_idle(engine)
    engine.close()


def fork_and_kill(directory: Path, point: CrashPoint, count: int) -> int:
    """Run `run_until_killed` in a child process and return the number of acknowledged turns."""
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(reader)
        try:
            run_until_killed(directory, writer, point, count)
        finally:
            os._exit(1)
    os.close(writer)
    acknowledged = 0
    while chunk := os.read(reader, 4096):
        acknowledged += len(chunk)
    os.close(reader)
    _, status = os.waitpid(child, 0)
    assert os.WIFSIGNALED(status), f"{point} was never passed {count} times"
    assert os.WTERMSIG(status) == signal.SIGKILL
    return acknowledged


def contents(engine: StorageEngine) -> tuple[list[StoredEntry], list[HintedKey]]:
    """Return all entries and hints, checking that gets agree with the scan."""
    found: list[StoredEntry] = []
    position: Position | None = Position(0, b"")
    while position is not None:
        page = engine.scan(position, PARTITIONS, limit=50, bytes_max=1 << 20)
        found += page.entries
        position = page.next
    scanned = {entry.key: entry.record for entry in found}
    for turn in range(TURNS):
        key = b"new-%04d" % turn
        assert engine.get(turn % PARTITIONS, key) == scanned.get(key)
    return found, list(engine.hints.page("n2", 0, 1000))


@pytest.mark.sample(every=7, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("point", list(CrashPoint))
def test_committed_turns_survive_kill(tmp_path: Path, point: CrashPoint, count: int) -> None:
    acknowledged = fork_and_kill(tmp_path, point, count)
    model = MemoryStorageEngine()
    for turn in range(acknowledged):
        do_turn(model, turn)
    acceptable = [contents(model)]
    do_turn(model, acknowledged)  # The turn in flight is either fully committed or absent.
    acceptable.append(contents(model))
    for _ in range(2):
        engine = open_engine(tmp_path, CONFIG)
        engine.check_invariants()
        found = contents(engine)
        assert found in acceptable
        engine.freeze_memtable()
        wait_until_idle(engine)
        assert contents(engine) == found
        stats = engine.stats()
        assert stats.corrupt_sstables == ()
        assert len(list((tmp_path / "sstables").iterdir())) == stats.sstables, "files left over"
        engine.close()
        acceptable = [found]
