"""Tests for reading ahead in bounded groups."""

import pytest

from kvctl.transfer.writes.token_sort import BYTES_MAX, bounded_groups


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
