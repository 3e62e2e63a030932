"""Who is read and who is written to, in each phase of a change."""

from __future__ import annotations

from msgspec.structs import replace

from kvctl_node.topology.active import RingInForce
from kvctl_node.topology.cluster_map import Goal
from kvctl_node.topology.transitions import begin, finish, switch
from tests.unit.node.topology.cluster_maps import founding_map


def test_reads_follow_the_switch_and_writes_go_to_both_rows() -> None:
    stable = founding_map(4, partitions=8)
    rows = (("n1", "n2", "n3"),) * 8
    stable = replace(stable, old=replace(stable.old, rows=rows))
    placement = replace(stable.old, rows=(("n1", "n2", "n4"), *rows[1:]))
    pending = begin(stable, Goal.of(stable.members, placement))
    ring = RingInForce("n4", stable.ring)
    assert not ring.moving
    assert not ring.holds(0)

    ring.follow(pending)
    assert (ring.moving, ring.moving_w) == ({0: ("n1", "n2", "n4")}, 2)
    assert ring.gained == {0}
    assert ring.to_compare == {0: "n3"}
    assert ring.holds(0)
    assert not ring.owns(0)

    ring.follow(switched := switch(pending))
    assert ring.moving == {0: ("n1", "n2", "n3")}
    assert ring.gained == frozenset()
    assert ring.owns(0)
    assert ring.held[0] == ("n1", "n2", "n4", "n3")

    ring.follow(finish(switched))
    assert not ring.moving
    assert ring.held is ring.map.owners
