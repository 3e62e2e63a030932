"""Tests that predicted availability matches the coordinator's replica selection in every range."""

from collections import Counter
from collections.abc import Iterable
from itertools import permutations
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import to_builtins
from msgspec.structs import replace

from kvctl.health.availability import (
    Ranges,
    cluster_outlook,
    describe_availability,
    describe_side,
    ring_availability,
)
from kvctl.health.impairments import Impairments
from kvctl.health.multi_dc_quorum import with_data_centers
from kvctl.health.request_model import (
    AVAILABLE,
    UNAVAILABLE,
    RangeAvailability,
    RangeHealth,
    ReadAvailability,
    RequestModel,
)
from kvctl.schemas.faults import SideOutlook
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.link_fault import CLIENT, LinkFault
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap
from kvctl_node.ring.preference_list import assign_slots
from tests.support.long_tests import example_count
from tests.support.placing import first_ring
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES, make_ring


def side_outlook(ring: PartitionMap, quorum: QuorumConfig, side: Iterable[str]) -> SideOutlook:
    return cluster_outlook(RequestModel(ring, quorum, Impairments(tuple(side)))).sides[0]


@st.composite
def rings(draw: st.DrawFn) -> PartitionMap:
    count = draw(st.integers(1, 7))
    capacities = draw(st.lists(st.sampled_from([0.5, 1, 1, 2, 4]), min_size=count, max_size=count))
    zones = draw(st.lists(st.sampled_from(["", "a", "b"]), min_size=count, max_size=count))
    nodes = [
        RingNode(f"n{index}", capacity=float(capacity), zone=zone)
        for index, (capacity, zone) in enumerate(zip(capacities, zones, strict=True))
    ]
    return first_ring(nodes, partitions=16, n=draw(st.integers(1, min(count, 4))))


@st.composite
def quorum_configs(draw: st.DrawFn, n: int) -> QuorumConfig:
    return QuorumConfig(
        n,
        draw(st.integers(1, n)),
        draw(st.integers(1, n)),
        draw(st.sampled_from(["strict", "sloppy"])),
    )


def reference_availability(
    ring: PartitionMap, quorum: QuorumConfig, side: frozenset[str]
) -> list[tuple[RangeHealth, ReadAvailability]]:
    """Compute each range's availability by assigning slots as a coordinator on `side` would."""
    unreachable = [name for name in ring.members if name not in side]
    availability = []
    for partition in range(ring.partitions):
        slots = assign_slots(ring.preference_list(partition), unreachable)
        primaries = sum(slot.node == slot.primary for slot in slots)
        filled = sum(slot.node is not None for slot in slots)
        filled = primaries if quorum.mode == "strict" else filled
        health = RangeHealth.FULL if primaries == quorum.n else RangeHealth.DEGRADED
        reads = ReadAvailability.FALLBACK_KEYS if filled >= quorum.r else ReadAvailability.NONE
        needed = max(quorum.r, quorum.w) if quorum.mode == "strict" else quorum.w
        availability.append(
            (
                health if filled >= needed else RangeHealth.BROKEN,
                ReadAvailability.ALL if primaries >= quorum.r else reads,
            )
        )
    return availability


@pytest.mark.slow
@settings(max_examples=example_count(30, long=80), deadline=None)
@given(rings(), st.data())
def test_outlook_matches_slot_assignment_per_side_and_overall(
    ring: PartitionMap, data: st.DataObject
) -> None:
    quorum = data.draw(quorum_configs(ring.n))
    live_nodes = sorted(data.draw(st.sets(st.sampled_from(ring.members))))
    groups = {name: data.draw(st.integers(0, 2)) for name in live_nodes}
    cut = frozenset((a, b) for a, b in permutations(live_nodes, 2) if groups[a] != groups[b])
    outlook = cluster_outlook(RequestModel(ring, quorum, Impairments(tuple(live_nodes), cut)))
    best = [(RangeHealth.BROKEN, ReadAvailability.NONE)] * ring.partitions
    for side in outlook.sides:
        availability = reference_availability(ring, quorum, frozenset(side.nodes))
        health, reads = (
            Counter(item for item, _ in availability),
            Counter(item for _, item in availability),
        )
        counts = (side.writes_full, side.writes_degraded, side.no_writes)
        assert counts == (
            health[RangeHealth.FULL],
            health[RangeHealth.DEGRADED],
            health[RangeHealth.BROKEN],
        )
        counts = (side.reads, side.reads_stand_ins, side.no_reads)
        assert counts == (
            reads[ReadAvailability.ALL],
            reads[ReadAvailability.FALLBACK_KEYS],
            reads[ReadAvailability.NONE],
        )
        best = [(max(a, c), max(b, d)) for (a, b), (c, d) in zip(best, availability, strict=True)]
    health, reads = Counter(item for item, _ in best), Counter(item for _, item in best)
    assert (outlook.full, outlook.degraded) == (
        health[RangeHealth.FULL],
        health[RangeHealth.DEGRADED],
    )
    assert outlook.no_write == health[RangeHealth.BROKEN]
    assert outlook.no_read == ring.partitions - reads[ReadAvailability.ALL]


def test_rebuilding_node_serves_only_rebuilt_ranges() -> None:
    ring = make_ring()
    owned = {name: frozenset(ring.partitions_of(name)) for name in ("n1", "n2")}
    missing = frozenset(sorted(owned["n1"])[1:])
    both = owned["n1"] & owned["n2"]
    for unproven, degraded, unreadable in (
        ((("n1", missing),), missing, frozenset()),  # the other two replicas respond
        (tuple(owned.items()), owned["n1"] | owned["n2"], both),  # one replica is below R
    ):
        model = RequestModel(ring, QuorumConfig(), Impairments(NAMES, rebuilding=unproven))
        outlook = cluster_outlook(model)
        assert (outlook.degraded, outlook.no_read) == (len(degraded), len(unreadable))
        availability = ring_availability(model)
        assert {
            partition
            for partition, entry in enumerate(availability)
            if entry.health is RangeHealth.BROKEN
        } == unreadable


def test_overlapping_sides_are_named_by_the_nodes_they_reach() -> None:
    state = Impairments(("n1", "n2", "n3"), frozenset([("n1", "n3"), ("n3", "n1")]))
    outlook = cluster_outlook(RequestModel(make_ring(), QuorumConfig(3, 2, 2), state))
    names = [describe_side(side).partition(" can")[0] for side in outlook.sides]
    assert names == ["n2 (reaching n1,n3)", "n1 (reaching n2)", "n3 (reaching n2)"]


@pytest.mark.parametrize(
    ("side", "mode", "sentence"),
    [
        (NAMES, "sloppy", "n1,n2,n3,n4,n5 can read and write all keys."),
        (
            ("n1", "n2"),
            "sloppy",
            "n1,n2 can write all keys, and read 27% of existing keys and all new keys.",
        ),
        (("n1",), "sloppy", "n1 cannot read or write any keys."),
    ],
)
def test_a_side_is_described_in_one_sentence(
    side: tuple[str, ...], mode: str, sentence: str
) -> None:
    outlook = side_outlook(make_ring(), QuorumConfig(3, 2, 2, mode), side)
    assert describe_side(outlook) == sentence


def test_description_never_rounds_to_0_or_100_percent() -> None:
    ring = make_ring(partitions=1024)
    outlook = side_outlook(ring, QuorumConfig(3, 2, 2, "sloppy"), ["n1", "n2", "n3", "n4"])
    almost = replace(
        outlook, writes_full=0, writes_degraded=1, no_writes=1023, reads=1023, reads_stand_ins=1
    )
    assert describe_side(almost) == (
        "n1,n2,n3,n4 can write 1% of keys, and read 99% of existing keys and all new keys."
    )


@pytest.mark.parametrize(
    ("level", "writes", "reads"),
    [
        ("local", RangeHealth.DEGRADED, ReadAvailability.ALL),
        ("quorum", RangeHealth.BROKEN, ReadAvailability.NONE),
        ("each", RangeHealth.BROKEN, ReadAvailability.ALL),
    ],
)
@pytest.mark.parametrize("mode", ["strict", "sloppy"])
def test_isolated_dc_availability_depends_on_the_consistency_level(
    level: str, writes: RangeHealth, reads: ReadAvailability, mode: str
) -> None:
    """The fourth node does not act as a fallback for replicas in the other data center."""
    dcs = {f"{dc}{number}": dc for dc in "ab" for number in range(4)}
    quorum = with_data_centers(QuorumConfig(6, 4, 4, mode), dcs, level)
    replicas, side = ("a0", "a1", "a2", "b0", "b1", "b2"), ("a0", "a1", "a2", "a3")
    ring = PartitionMap(1, NO_PREVIOUS, tuple(dcs), (replicas,))
    assert ring_availability(RequestModel(ring, quorum, Impairments(side))) == ((writes, reads),)


@pytest.mark.parametrize(
    ("effect", "state"),
    [
        ({"loss": 0.5}, "degraded"),
        ({"delay_ms": 100}, "ok"),
        ({"delay_ms": 600}, "degraded"),
        ({"delay_ms": 1100}, "unavailable"),
        ({"loss": 1.0, "messages": "put-ack"}, "no write quorum"),
        ({"loss": 1.0, "messages": "get"}, "no read quorum"),
        ({"loss": 1.0, "messages": "ping"}, "unavailable"),
        ({"loss": 1.0, "messages": "hint"}, "ok"),
        ({"links": (), "nodes": NAMES, "disk_delay_ms": 3000}, "degraded"),
        ({"links": (), "nodes": NAMES, "disk_delay_ms": 5000}, "no write quorum"),
        ({"links": tuple((name, CLIENT) for name in NAMES), "reset": True}, "unavailable"),
    ],
)
def test_a_fault_on_all_nodes_or_links(effect: dict[str, Any], state: str) -> None:
    fault = LinkFault(id="f1", kind="link", **{"links": tuple(permutations(NAMES, 2)), **effect})
    model = RequestModel(make_ring(), QuorumConfig(), Impairments(NAMES, faults=(fault,)))
    names = {
        (RangeHealth.FULL, True): "ok",
        (RangeHealth.DEGRADED, True): "degraded",
        (RangeHealth.BROKEN, True): "no write quorum",
        (RangeHealth.BROKEN, False): "unavailable",
    }
    outcomes = {
        (item.writes, item.reads is ReadAvailability.ALL) for item in ring_availability(model)
    }
    assert {names.get(outcome, "no read quorum") for outcome in outcomes} == {state}


@pytest.mark.parametrize(
    ("quorum", "has_stale_reads"),
    [(QuorumConfig(), True), (QuorumConfig(mode="strict"), False), (QuorumConfig(r=3), False)],
)
def test_allow_stale_covers_the_ranges_with_a_primary_but_no_quorum(
    quorum: QuorumConfig, has_stale_reads: bool
) -> None:
    ring, running = make_ring(), tuple(NAMES[2:])
    model = RequestModel(ring, quorum, Impairments(running), allow_stale=True)
    [side] = cluster_outlook(model).sides
    with_one_primary = sum(len(set(owners) & set(running)) == 1 for owners in ring.owners)
    assert with_one_primary
    assert (side.reads_stale or 0) == (with_one_primary if has_stale_reads else 0)
    assert side.reads == side_outlook(ring, quorum, running).reads
    assert ("may be stale" in describe_side(side)) == has_stale_reads


def test_stale_reads_count_as_readable_and_have_their_own_share() -> None:
    side = replace(
        side_outlook(make_ring(partitions=64), QuorumConfig(), NAMES),
        reads=16,
        reads_stale=32,
        reads_stand_ins=8,
        no_reads=8,
    )
    readable, stale = describe_side(side).split(". ")
    assert "read 75% of existing keys" in readable
    assert "50% of keys" in stale


def test_json_has_no_count_of_stale_reads_if_there_are_none() -> None:
    assert "reads_stale" not in to_builtins(side_outlook(make_ring(), QuorumConfig(), NAMES))


STALE = RangeAvailability(RangeHealth.DEGRADED, ReadAvailability.STALE)
ONLY_STALE = RangeAvailability(RangeHealth.BROKEN, ReadAvailability.STALE)
WRITE_ONLY = RangeAvailability(RangeHealth.DEGRADED, ReadAvailability.NONE)


@pytest.mark.parametrize(
    ("ranges", "failing"),
    [
        ((ONLY_STALE, ONLY_STALE), "all writes fail"),
        ((ONLY_STALE, AVAILABLE), "some writes fail"),
        ((ONLY_STALE, UNAVAILABLE), "some requests fail"),
        ((STALE, UNAVAILABLE), "some requests fail"),
        ((STALE, WRITE_ONLY), "some requests fail"),
    ],
)
def test_the_shortest_clause_on_stale_reads_says_which_requests_fail(
    ranges: Ranges, failing: str
) -> None:
    assert describe_availability({"": ranges}, "keys")[-1].startswith(failing)


def test_the_share_of_stale_reads_names_its_side_only_in_a_partition() -> None:
    assert describe_availability({"": (STALE, AVAILABLE)}, "keys")[0] == (
        "all keys are available, but reads of 50% of keys may be stale"
    )
    sides = {"A": (AVAILABLE, AVAILABLE), "B": (STALE, AVAILABLE)}
    assert "reads of 50% of keys on side B may" in describe_availability(sides, "keys")[0]
