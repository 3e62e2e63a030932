"""Tests that a memtable accounts for batched and single puts alike."""

from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.ports import Record
from kvctl_node.storage.memtable import Memtable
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
