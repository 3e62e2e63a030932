"""Tests that a memtable accounts for batched and single puts alike, and scans in key order."""

from hypothesis import example, given
from hypothesis import strategies as st

from kvctl_node.ports import Record
from kvctl_node.storage.memtable import Memtable
from kvctl_node.storage.sstable.block import encode_sort_keys
from tests.support.placing import place_keys

KEYS = st.lists(st.binary(min_size=1, max_size=3), unique=True)


def record(number: int) -> Record:
    return Record(b"c" * number, b"%016d" % number, b"r" * (number % 3))


@given(before=KEYS, after=KEYS)
def test_batched_and_single_puts_give_same_memtable(
    before: list[bytes], after: list[bytes]
) -> None:
    batched, single = Memtable(1), Memtable(1)
    for memtable in (batched, single):
        for index, key in enumerate(before):
            memtable.put(key[0], key, record(index) if index % 4 else None)
    assert batched.may_hold(after) == {index for index, key in enumerate(after) if key in before}
    positions = [(key[0], key) for key in after if key not in before]
    records = [record(2 * index) for index in range(len(positions))]
    batched.put_new(place_keys(positions), records)
    for position, new_record in zip(positions, records, strict=True):
        single.put(*position, record(7))
        single.put(*position, new_record)
    assert batched.memory_bytes == single.memory_bytes
    assert list(batched.batches()) == list(single.batches())


@given(rounds=st.lists(KEYS, min_size=2, max_size=4))
@example(rounds=[[b"m"], [b"a"]])
def test_every_scan_merges_the_new_keys_with_those_of_earlier_scans(
    rounds: list[list[bytes]],
) -> None:
    memtable, stored = Memtable(1), set[bytes]()
    [start], [stop] = encode_sort_keys(0, [b""]), encode_sort_keys(1, [b""])
    for keys in rounds:
        for key in keys:
            memtable.put(0, key, record(1))
        stored.update(keys)
        scanned = [key for sort_keys, _ in memtable.scan(start, stop) for key in sort_keys]
        assert scanned == encode_sort_keys(0, sorted(stored))
        assert all(memtable.may_contain_prefix(0, key) for key in stored)
