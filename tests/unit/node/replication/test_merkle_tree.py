"""Tests that the incrementally updated Merkle tree always equals a full recomputation."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import EMPTY_OBJECT, encode_object, put_version
from kvctl_node.ports import Record
from kvctl_node.replication.anti_entropy.key_listing import list_keys
from kvctl_node.replication.anti_entropy.merkle_pair import PairTree
from kvctl_node.replication.replica.merkle_tree import MerkleTree
from kvctl_node.ring.partitioner import leaf_of, partition_of
from tests.support.long_tests import example_count
from tests.support.placing import place_keys

PARTITIONS = 8
KEYS = [b"key%d" % number for number in range(40)]


def record(number: int) -> Record:
    return Record(b"content %d" % number, number.to_bytes(16, "big"))


class Disk:
    """A storage engine and a Merkle tree that is updated on every change, as in `Replica`."""

    def __init__(self, partitions: int = PARTITIONS) -> None:
        self.partitions = partitions
        self.storage = MemoryStorageEngine()
        self.tree = MerkleTree(partitions)

    def put(self, key: bytes, number: int) -> None:
        partition = partition_of(key, self.partitions)
        old = self.storage.get(partition, key)
        self.storage.put(partition, key, record(number))
        self.tree.on_change(partition, key, old, record(number))

    def put_new(self, keys: list[bytes], number: int) -> None:
        """Store the keys that do not exist yet in one batch."""
        positions = [(partition_of(key, self.partitions), key) for key in keys]
        held = self.storage.may_hold(place_keys(positions))
        new = place_keys(position for index, position in enumerate(positions) if index not in held)
        records = [record(number + index) for index in range(len(new.keys))]
        self.storage.put_new(new, records)
        self.tree.on_new(new, records)

    def drop(self, key: bytes) -> None:
        partition = partition_of(key, self.partitions)
        old = self.storage.get(partition, key)
        self.storage.drop(partition, key)
        self.tree.on_change(partition, key, old, None)

    def build(self, keys_max: int = 16) -> None:
        self.tree.schedule_rebuild(0, self.partitions)
        self.finish_build(keys_max)

    def finish_build(self, keys_max: int = 16) -> None:
        while self.tree.is_building:
            self.tree.build_slice(self.storage, keys_max)

    def pair(self, partitions: tuple[int, ...] = tuple(range(PARTITIONS))) -> PairTree:
        return PairTree(self.tree, partitions)


STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("slice"), st.just(b""), st.integers(1, 9)),
        st.tuples(st.just("build"), st.just(b""), st.integers(1, 9)),
        st.tuples(st.just("put"), st.sampled_from(KEYS), st.integers(1, 1000)),
        st.tuples(st.just("put new"), st.sampled_from(KEYS), st.integers(1, 1000)),
        st.tuples(st.just("drop"), st.sampled_from(KEYS), st.just(0)),
        st.tuples(st.just("rebuild"), st.just(b""), st.integers(0, 1)),
        st.tuples(st.just("lost"), st.just(b""), st.integers(0, 1)),
    ),
    max_size=120,
)


@pytest.mark.slow
@settings(max_examples=example_count(50, long=200), deadline=None)
@given(STEPS)
def test_tree_matches_recomputation_after_writes_during_rebuilds(steps) -> None:
    disk = Disk(partitions=2)
    for key in KEYS[::2]:
        disk.put(key, 1)
    disk.tree.schedule_rebuild(0, 2)
    for kind, key, number in steps:
        if kind == "put":
            disk.put(key, number)
        elif kind == "put new":
            first = KEYS.index(key)
            disk.put_new(KEYS[first : first + 5], number)
        elif kind == "drop":
            disk.drop(key)
        elif kind == "slice":
            disk.tree.build_slice(disk.storage, number)
        elif kind == "build":
            disk.finish_build(number)
        elif kind == "rebuild":
            disk.tree.schedule_rebuild(number, 2)
        else:
            disk.tree.invalidate(number)
        disk.tree.check_invariants(disk.storage)
    disk.finish_build()
    disk.tree.check_invariants(disk.storage)
    assert disk.tree.is_ready((0, 1))
    assert disk.tree.drifted == []


def test_tree_is_not_ready_until_built() -> None:
    disk = Disk()
    assert not disk.pair().is_ready
    disk.build()
    assert disk.pair().is_ready


def test_pair_tree_covers_only_shared_ranges() -> None:
    disk = Disk()
    disk.build()
    outside = partition_of(b"k", PARTITIONS)
    pair = disk.pair(tuple(p for p in range(PARTITIONS) if p != outside))
    before = pair.root()
    disk.put(b"k", 1)
    assert pair.root() == before


def test_corrupt_record_marks_only_its_range_corrupt() -> None:
    disk = Disk()
    for key in KEYS:
        disk.put(key, 1)
    disk.storage.commit()
    partition = partition_of(KEYS[0], PARTITIONS)
    disk.storage.corrupt(partition, KEYS[0])
    disk.build()
    assert disk.tree.corrupt == {partition}
    assert disk.pair().is_ready and disk.pair().corrupt == {partition}
    disk.tree.check_invariants(disk.storage)
    disk.storage.put(partition, KEYS[0], record(1))
    disk.tree.on_change(partition, KEYS[0], None, record(1))
    disk.tree.schedule_rebuild(partition, partition + 1)
    disk.finish_build()
    assert disk.tree.corrupt == set()
    disk.tree.check_invariants(disk.storage)


def test_rebuild_detects_silent_change_on_disk() -> None:
    disk = Disk()
    disk.build()
    for key in KEYS:
        disk.put(key, 1)
    partition = partition_of(KEYS[5], PARTITIONS)
    disk.storage.put(partition, KEYS[5], record(666))
    disk.build()
    assert disk.tree.drifted == [partition]
    disk.tree.check_invariants(disk.storage)


def test_key_count_is_estimated_until_tree_is_built() -> None:
    disk = Disk()
    for key in KEYS:
        disk.put(key, 1)
    stored = 3 * len(KEYS)  # Includes older records and dropped ones.
    assert disk.tree.key_estimate(range(PARTITIONS), stored) == stored
    assert disk.tree.key_estimate((), stored) == 0, "the node owns no ranges"
    half = PARTITIONS // 2
    disk.tree.schedule_rebuild(0, half)
    disk.finish_build()
    in_half = disk.tree.count_keys(range(half))
    assert 0 < in_half < len(KEYS)
    assert disk.tree.key_estimate(range(PARTITIONS), stored) == 2 * in_half
    assert disk.tree.key_estimate(range(PARTITIONS), 1) == 1, "capped at the storage engine's count"
    disk.build()
    assert disk.tree.key_estimate(range(PARTITIONS), stored) == len(KEYS)


def test_key_estimate_excludes_tombstones() -> None:
    deleted, alive = (
        encode_object(
            put_version(EMPTY_OBJECT, value, actor="n1", seen=CausalContext(), stamp_ms=1)[0]
        )
        for value in (None, b"\xc0")  # This value equals the byte that encodes a tombstone.
    )
    tombstone, live = Record(deleted, b"g" * 16), Record(alive, b"t" * 16)
    tree = MerkleTree(1)
    tree.schedule_rebuild(0, 1)
    tree.build_slice(MemoryStorageEngine(), 1)
    keys = place_keys([(0, b"a"), (0, b"b")])
    estimates = []
    tree.on_new(keys, [live, tombstone])
    estimates.append(tree.key_estimate((0,), 9))
    tree.on_change(0, b"a", live, tombstone)
    estimates.append(tree.key_estimate((0,), 9))
    tree.on_change(0, b"a", tombstone, live)
    estimates.append(tree.key_estimate((0,), 9))
    tree.on_change(0, b"b", tombstone, None)
    estimates.append(tree.key_estimate((0,), 9))
    assert estimates == [1, 0, 1, 1]
    assert tree.count_keys((0,)) == 1


@pytest.mark.parametrize("stop", [None, b"key3"])
def test_list_keys_returns_only_keys_of_requested_leaves(stop) -> None:
    disk = Disk()
    for key in KEYS:
        disk.put(key, 1)
    partition = partition_of(KEYS[0], PARTITIONS)
    leaves = 1 << leaf_of(KEYS[0])
    listed, end = list_keys(disk.storage, partition, leaves, b"", stop)
    expected = sorted(
        key
        for key in KEYS
        if partition_of(key, PARTITIONS) == partition
        and leaf_of(key) == leaf_of(KEYS[0])
        and (stop is None or key < stop)
    )
    assert list(listed) == expected and expected
    assert end == stop
