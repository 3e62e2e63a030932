"""Properties of topologies: legal transitions, canonical encoding and overlapping quorums."""

from itertools import pairwise

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from kvctl_node.errors import ProtocolError
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.topology.cluster_map import ClusterMap, Goal, Phase, is_quorum
from kvctl_node.topology.placement import ReplicaPlacement
from kvctl_node.topology.transitions import (
    admit_disk,
    begin_change,
    cancel_change,
    declare_lost,
    finish_change,
    switch_reads,
    transition_error,
)
from tests.unit.node.topology.cluster_maps import (
    chains,
    founding_map,
    next_topologies,
    plan_removal,
)

PROPERTY_SETTINGS = settings(
    max_examples=25,
    deadline=None,
    derandomize=True,
    suppress_health_check=[HealthCheck.too_slow],
)


@pytest.mark.slow
@PROPERTY_SETTINGS
@given(chains())
def test_transitions_are_legal_and_documents_round_trip(maps: list[ClusterMap]) -> None:
    for topology in maps:
        decoded = ClusterMap.from_document(topology.document)
        assert (decoded, decoded.hash) == (topology, topology.hash)
    for before, after in pairwise(maps):
        assert transition_error(before, after) == ""


@pytest.mark.ci
@pytest.mark.slow
@PROPERTY_SETTINGS
@given(chains(), st.data())
def test_transition_from_different_topology_is_illegal(
    maps: list[ClusterMap], data: st.DataObject
) -> None:
    index = data.draw(st.integers(0, len(maps) - 1))
    other = data.draw(st.integers(0, len(maps) - 1))
    after = data.draw(next_topologies(maps[index]))
    assert (transition_error(maps[other], after) == "") == (index == other)


@pytest.mark.slow
@PROPERTY_SETTINGS
@given(chains(), st.data())
def test_tampered_transition_is_illegal(maps: list[ClusterMap], data: st.DataObject) -> None:
    before, after = maps[-2:]
    rows = after.write_placements[-1].rows
    rotated = replace(after.write_placements[-1], rows=(*rows[1:], rows[0]))
    first = msgspec.structs.replace(after.members[0], capacity=7.0)
    tampered = data.draw(
        st.sampled_from(
            [
                replace(after, epoch=after.epoch + 1),
                replace(after, previous_hash=bytes(range(16))),
                replace(after, removed=tuple(sorted({*after.removed, "somebody"}))),
                replace(after, **{"old" if after.new is None else "new": rotated}),
                replace(after, members=(first, *after.members[1:])),
            ]
        )
    )
    is_joiner = first.name not in before.by_name and tampered.members[0] == first
    assert tampered == after or is_joiner or transition_error(before, tampered)


@pytest.mark.ci
@pytest.mark.slow
@PROPERTY_SETTINGS
@given(chains(), st.data())
def test_exactly_one_side_of_any_split_has_quorum(
    maps: list[ClusterMap], data: st.DataObject
) -> None:
    uuids = sorted(voter.uuid for voter in maps[-1].voters)
    side = data.draw(st.sets(st.sampled_from(uuids)))
    rest = set(uuids) - side
    assert not (is_quorum(maps[-1], side) and is_quorum(maps[-1], rest))
    assert is_quorum(maps[-1], side) or is_quorum(maps[-1], rest), "one side can always decide"


THREE = founding_map(3)
PENDING = plan_removal(THREE, ["n3"]).first_topology
"""The pending removal of n3."""
SWITCHED = switch_reads(PENDING)
WIPED = admit_disk(THREE, "n2", "another-disk")


def test_document_hash_is_stable_across_releases() -> None:
    old, new = ReplicaPlacement(2, 2, (("n1", "n2"),) * 8), ReplicaPlacement(1, 1, (("n1",),) * 8)
    first = RingNode("n1", "disk1", capacity=2.0, zone="a")
    second = RingNode("n2", "disk2", host="127.0.0.1", ports=(1, 2, 3))
    goal = Goal.from_nodes([replace(first, capacity=1.0, zone="b")], new)
    pending = begin_change(ClusterMap((first, second), old), goal)
    assert pending.hash.hex() == "4de59924441990060d86bb67473b3a6e"


@pytest.mark.parametrize(
    ("current", "agreeing", "decides"),
    [
        (founding_map(2), "n1", True),
        (founding_map(2), "n2", False),
        (SWITCHED, "n2 n3", True),
        (finish_change(SWITCHED), "n2 n3", False),
    ],
    ids=[
        "first voter breaks ties",
        "second voter does not",
        "leaving node votes",
        "removed node does not",
    ],
)
def test_voter_quorum(current: ClusterMap, agreeing: str, decides: bool) -> None:
    assert is_quorum(current, {f"disk-of-{name}" for name in agreeing.split()}) is decides


@pytest.mark.parametrize(
    ("before", "after", "why"),
    [
        (SWITCHED, cancel_change(SWITCHED), "it is not a valid transition from phase SWITCHED"),
        (WIPED, admit_disk(WIPED, "n2", "disk-of-n2"), "it is not a valid transition"),
        (THREE, declare_lost(THREE, ["n1", "n2", "n3"]), "no member is a voter"),
    ],
    ids=["cancel after reads switched", "a removed disk returns", "all are lost"],
)
def test_illegal_transition_is_rejected(before: ClusterMap, after: ClusterMap, why: str) -> None:
    assert transition_error(before, after).startswith(why)


@pytest.mark.parametrize(
    "document",
    [
        *(THREE.document[:cut] for cut in (0, 1, 20, -1)),
        replace(THREE, phase=Phase.PENDING).document,
        replace(THREE, members=THREE.members[::-1]).document,
        replace(THREE, removed=("disk-of-n1",)).document,
        replace(THREE, old=replace(THREE.old, w=4)).document,
        replace(THREE, ring_epoch=2).document,
    ],
)
def test_invalid_document_is_rejected(document: bytes) -> None:
    with pytest.raises(ProtocolError):
        ClusterMap.from_document(document)
