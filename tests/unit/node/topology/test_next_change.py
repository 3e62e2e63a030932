"""Tests for the intermediate placements on the way to a goal."""

import pytest

from kvctl_node.topology.next_change import next_placement
from kvctl_node.topology.placement import ReplicaPlacement


@pytest.mark.parametrize("w", [2, 3])
@pytest.mark.parametrize("lost", ["a", "b", "c", "ab"])
def test_the_first_step_drops_every_lost_replica(lost, w):
    old, goal = (ReplicaPlacement(2, w, (tuple(row),)) for row in ("abc", "def"))
    [row] = next_placement(old, goal, frozenset(lost)).rows
    assert len(row) == 3
    assert set(row).intersection("abc") == set("abc") - set(lost)
