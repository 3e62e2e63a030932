"""Tests for the read and write replicas in each phase of a topology change."""

from msgspec.structs import replace

from kvctl_node.topology.active_ring import ActiveRing
from kvctl_node.topology.cluster_map import Goal
from kvctl_node.topology.transitions import begin_change, finish_change, switch_reads
from tests.unit.node.topology.cluster_maps import founding_map


def test_reads_follow_switch_and_writes_go_to_both_replica_sets() -> None:
    stable = founding_map(4, partitions=8)
    rows = (("n1", "n2", "n3"),) * 8
    stable = replace(stable, old=replace(stable.old, rows=rows))
    placement = replace(stable.old, rows=(("n1", "n2", "n4"), *rows[1:]))
    pending = begin_change(stable, Goal.from_nodes(stable.members, placement))
    ring = ActiveRing("n4", stable.ring)
    assert not ring.moving
    assert not ring.receives_writes(0)

    ring.activate(pending)
    assert (ring.moving, ring.moving_w) == ({0: ("n1", "n2", "n4")}, 2)
    assert ring.pending == {0}
    assert ring.stream_sources == {0: "n3"}
    assert ring.receives_writes(0)
    assert not ring.owns(0)

    ring.activate(switched := switch_reads(pending))
    assert ring.moving == {0: ("n1", "n2", "n3")}
    assert ring.pending == frozenset()
    assert ring.owns(0)
    assert ring.write_replicas[0] == ("n1", "n2", "n4", "n3")

    ring.activate(finish_change(switched))
    assert not ring.moving
    assert ring.write_replicas is ring.map.owners
