"""Tests for reading ahead in bounded groups, and sorting them."""

import pytest

from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord
from kvctl.transfer.writes.token_sort import BYTES_MAX, bounded_groups, in_ring_order
from kvctl_node.ring.partitioner import partition_of


@pytest.mark.parametrize(
    ("sizes", "groups"),
    [
        ([1, 2, 3, 4, 5, 6, 7], [[1, 2, 3], [4, 5, 6], [7]]),
        ([BYTES_MAX, 1, 2, 3], [[BYTES_MAX, 1], [2, 3]]),
    ],
    ids=["count", "size"],
)
def test_every_item_is_in_one_group_within_the_limits(sizes, groups):
    assert list(bounded_groups(sizes, 3, size_of=int)) == groups


def test_records_follow_the_order_of_an_sstable_and_those_of_one_key_keep_theirs():
    keys = [f"k{number % 50}" for number in range(100)]
    entries = [InputEntry(line, 1, LoadedRecord(key, (b"v",))) for line, key in enumerate(keys)]
    expected = sorted((partition_of(key.encode(), 8), key, line) for line, key in enumerate(keys))
    assert [entry.line for entry in in_ring_order(entries, 8)] == [line for *_, line in expected]
