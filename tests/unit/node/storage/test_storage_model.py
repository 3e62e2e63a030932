"""Seeded runs that hold a node's storage to a model, through restarts and salvages.

`tests/contracts/test_storage_engine.py` checks the interface of both engines with opaque records.
Salvage decodes the records and rebuilds the indexes from them, so these runs store real versions,
and keep hints and conflict marks as a node does.
"""

import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    compute_digest,
    decode_object,
    encode_object,
    put_version,
)
from kvctl_node.config import ClusterConfig, NodeSpec, StorageConfig
from kvctl_node.ports import Hint, HintedKey, Record
from kvctl_node.storage.lost_found import LostFound
from kvctl_node.storage.salvage import salvage_store
from tests.unit.node.storage import stores

STORAGE = StorageConfig(memtable_bytes=64 * 1024, compaction_fanout=3, frozen_memtables_max=64)
CONFIG = ClusterConfig((NodeSpec("n1"),), storage=STORAGE, partitions=stores.PARTITIONS)
POSITIONS = [stores.key_position(number) for number in range(6)]
TARGETS = ("n2", "n3")
WRITES = ("overwrite",) * 4 + ("add_sibling", "drop", "store_hint", "store_hint", "deliver_hint")
EVENTS = ("flush", "flush", "freeze", "restart", "crash", "salvage")
WRITES_PER_EVENT = 8

Position = tuple[int, bytes]


class ModeledStore:
    """A storage engine, and the records that it must hold. They determine its indexes."""

    def __init__(self, root: Path, rng: Random) -> None:
        self.directory = root / "n1"
        self.rng = rng
        self.engine = stores.open_engine(self.directory, STORAGE)
        self.records: dict[Position, Record] = {}
        self.writes = 0

    def close(self) -> None:
        self.engine.close()

    # ------------------------------------------------------------ writes

    def overwrite(self, position: Position) -> None:
        self._put_version(position, supersedes=True)

    def add_sibling(self, position: Position) -> None:
        self._put_version(position, supersedes=False)

    def _put_version(self, position: Position, *, supersedes: bool) -> None:
        self.writes += 1
        old = self.records.get(position)
        stored = decode_object(old.content) if old else EMPTY_OBJECT
        seen = stored.context if supersedes else EMPTY_CONTEXT
        value = b"value %d" % self.writes
        stored, _ = put_version(stored, value, actor="n1#1", seen=seen, stamp_ms=self.writes)
        content = encode_object(stored)
        hints = old.hints if old else ()
        self._put(position, Record(content, compute_digest(content), b"", "n1#1", hints))
        self.engine.note_conflict(position[1], conflicted=len(stored.siblings) > 1)

    def _put(self, position: Position, record: Record) -> None:
        self.records[position] = record
        self.engine.put(*position, record)

    def drop(self, position: Position) -> None:
        for target in TARGETS:
            self._remove_hint(position, target)
        self.records.pop(position, None)
        self.engine.drop(*position)
        self.engine.note_conflict(position[1], conflicted=False)

    def store_hint(self, position: Position) -> None:
        if position not in self.records:
            return
        target = self.rng.choice(TARGETS)
        queued = [entry.number for entry in self._queue(target)]
        self._remove_hint(position, target)
        record = self.records[position]
        size_bytes = len(record.content)
        number = self.engine.hints.add(target, *position, size_bytes=size_bytes, since_ms=1)
        assert number > max(queued, default=0), "a new hint goes to the end of its queue"
        hint = Hint(target, number, since_ms=1, size_bytes=size_bytes, counted=True)
        self._put(position, replace(record, hints=(*record.hints, hint)))

    def deliver_hint(self, position: Position) -> None:
        self._remove_hint(position, self.rng.choice(TARGETS))

    def _remove_hint(self, position: Position, target: str) -> None:
        record = self.records.get(position)
        for hint in record.hints if record else ():
            if record and hint.target == target:
                self.engine.hints.remove(target, hint.number)
                others = tuple(other for other in record.hints if other is not hint)
                self._put(position, replace(record, hints=others))

    # ------------------------------------------------------------ events between turns

    def flush(self) -> None:
        stores.flush(self.engine)

    def freeze(self) -> None:
        """Start a new log segment, and leave the old one unflushed."""
        self.engine.freeze_memtable()

    def restart(self) -> None:
        self.engine.close()
        self.engine = stores.open_engine(self.directory, STORAGE)

    def crash(self) -> None:
        self._kill()
        self.engine = stores.open_engine(self.directory, STORAGE)

    def salvage(self) -> None:
        self.rng.choice((self._kill, self.engine.close))()
        kept = salvage_store(self.directory, CONFIG, LostFound(self.directory.parent), "a test")
        assert kept == len(self.records)
        self.engine = stores.open_engine(self.directory, STORAGE)
        for position, record in self.records.items():  # Salvage may renumber the hints.
            salvaged = self.engine.get(*position)
            assert salvaged is not None
            numbers = {hint.target: hint.number for hint in salvaged.hints}
            hints = tuple(replace(hint, number=numbers[hint.target]) for hint in record.hints)
            self.records[position] = replace(record, hints=hints)

    def _kill(self) -> None:
        """Leave the files as SIGKILL does in the middle of a turn, whose writes are lost."""
        committed = dict(self.records)
        self.write()
        self.records = committed
        copy = self.directory.with_name("copy")
        shutil.copytree(self.directory, copy)
        self.engine.close()
        shutil.rmtree(self.directory)
        copy.rename(self.directory)

    # ------------------------------------------------------------ steps and checks

    def write(self) -> None:
        getattr(self, self.rng.choice(WRITES))(self.rng.choice(POSITIONS))

    def _queue(self, target: str) -> list[HintedKey]:
        return sorted(
            HintedKey(hint.number, *position, hint.size_bytes)
            for position, record in self.records.items()
            for hint in record.hints
            if hint.target == target
        )

    def check(self) -> None:
        engine = self.engine
        engine.check_invariants()
        for position in POSITIONS:
            assert engine.get(*position) == self.records.get(position)
        for target in TARGETS:
            assert engine.hints.page(target, 0, len(POSITIONS) + 1) == self._queue(target)
        assert engine.conflicted == {
            key
            for (_, key), record in self.records.items()
            if len(decode_object(record.content).siblings) > 1
        }


def shuffled_events(rng: Random) -> Iterator[str]:
    """Yield each kind of event twice, so that a short run misses none."""
    for _ in range(2):
        yield from rng.sample(EVENTS, len(EVENTS))


@pytest.mark.sample(every=10, ci="all")
@pytest.mark.parametrize("seed", range(40))
def test_storage_matches_the_model(tmp_path: Path, seed: int) -> None:
    rng = Random(seed)
    with closing(ModeledStore(tmp_path, rng)) as store:
        for event in shuffled_events(rng):
            for _ in range(WRITES_PER_EVENT):
                store.write()
                store.engine.commit()
                store.check()
            getattr(store, event)()
            store.check()
