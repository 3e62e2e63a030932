"""A memtable counts what it holds, however it got there."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.ports import Record
from kvctl_node.storage.memtable import Memtable
from tests.placing import placed

KEYS = st.lists(st.binary(min_size=1, max_size=3), unique=True)


def record(number: int) -> Record:
    return Record(b"c" * number, b"%016d" % number, b"r" * (number % 3))


@given(before=KEYS, after=KEYS)
def test_records_put_together_count_like_those_put_one_by_one(
    before: list[bytes], after: list[bytes]
) -> None:
    together, one_by_one = Memtable(1), Memtable(1)
    for memtable in (together, one_by_one):
        for at, key in enumerate(before):
            memtable.put(key[0], key, record(at) if at % 4 else None)
    assert together.may_hold(after) == {at for at, key in enumerate(after) if key in before}
    places = [(key[0], key) for key in after if key not in before]
    records = [record(2 * at) for at in range(len(places))]
    together.put_new(placed(places), records)
    for place, one in zip(places, records, strict=True):
        one_by_one.put(*place, record(7))
        one_by_one.put(*place, one)
    assert together.memory_bytes == one_by_one.memory_bytes
    assert list(together.batches()) == list(one_by_one.batches())
