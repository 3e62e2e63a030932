"""Tests for the prediction of one range's requests. The replica timeout is 2 seconds.

The primaries are the nodes numbered 1 to 3, and the others are fallback nodes, in their order.
"""

from collections.abc import Collection, Sequence
from typing import Any

import pytest

from kvctl.health.impairments import Impairments
from kvctl.health.multi_dc_quorum import with_data_centers
from kvctl.health.request_model import (
    AVAILABLE,
    UNAVAILABLE,
    RangeAvailability,
    RangeHealth,
    ReadAvailability,
    RequestModel,
    range_availability,
)
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES, make_ring
from tests.unit.health.injected_faults import between

DEGRADED = RangeAvailability(RangeHealth.DEGRADED, ReadAvailability.ALL)
READ_ONLY = RangeAvailability(RangeHealth.BROKEN, ReadAvailability.ALL)
ON_FALLBACKS = RangeAvailability(RangeHealth.DEGRADED, ReadAvailability.FALLBACK_KEYS)

SEVEN = (*NAMES, "n6", "n7")
PRIMARIES, A_PRIMARIES, B_PRIMARIES = NAMES[:3], ("a1", "a2", "a3"), ("b1", "b2", "b3")
TWO_DCS = (*A_PRIMARIES, *B_PRIMARIES, "b4", "b5", "a4", "a5", "a6", "a7")
DEFAULT_QUORUM = QuorumConfig(3, 2, 2, "sloppy")


def one_range(
    *faults: LinkFault,
    members: tuple[str, ...] = NAMES,
    quorum: QuorumConfig = DEFAULT_QUORUM,
    dead: Collection[str] = (),
    **states: Any,
) -> RequestModel:
    ring = PartitionMap(1, NO_PREVIOUS, members, (members[: quorum.n],))
    serving = tuple(name for name in members if name not in dead)
    state = Impairments(serving, faults=faults, **states)
    return RequestModel(ring, quorum, state)


def two_dcs(level: str, *faults: LinkFault, r_and_w: int = 4, **states: Any) -> RequestModel:
    dcs = {name: name[0] for name in TWO_DCS}
    quorum = with_data_centers(QuorumConfig(6, r_and_w, r_and_w, "sloppy"), dcs, level)
    return one_range(*faults, members=TWO_DCS, quorum=quorum, **states)


def through(node: str, model: RequestModel) -> list[RangeAvailability]:
    """Return the availability of each range for a client that uses only `node`."""
    return [result for (result,) in range_availability(model, [frozenset([node])])]


def losing(messages: str, node: str, peers: Sequence[str]) -> LinkFault:
    return between([node], peers, loss=1.0, messages=messages)


@pytest.mark.parametrize("mode", ["sloppy", "strict"])
@pytest.mark.parametrize(
    ("slow", "delay_ms", "expected"),
    [(["n1"], 1200, DEGRADED), (["n1", "n2"], 960, DEGRADED), (["n1", "n2"], 1200, UNAVAILABLE)],
)
def test_no_fallback_replaces_a_slow_primary(
    mode: str, slow: list[str], delay_ms: int, expected: RangeAvailability
) -> None:
    model = one_range(between(slow, NAMES, delay_ms=delay_ms), quorum=QuorumConfig(3, 2, 2, mode))
    assert through("n3", model) == [expected]


@pytest.mark.parametrize(("level", "expected"), [("local", DEGRADED), ("each", READ_ONLY)])
def test_slow_primaries_matter_only_in_the_data_centers_that_the_level_requires(
    level: str, expected: RangeAvailability
) -> None:
    model = two_dcs(level, between(["b1", "b2"], TWO_DCS, delay_ms=1200))
    assert through("a2", model) == [expected]


def test_a_primary_rather_than_a_fallback_relays_a_put_in_the_remote_data_center() -> None:
    assert through("a1", two_dcs("each", losing("put", "a1", ["b4"]), dead=["b1"])) == [DEGRADED]


@pytest.mark.parametrize(
    ("faults", "dead", "expected"),
    [
        ([losing("forward", "n7", ["n1", "n2"])], [], AVAILABLE),
        ([losing("forward", "n7", PRIMARIES)], [], UNAVAILABLE),
        ([losing("forward", "n7", ["n2", "n3"])], ["n1"], UNAVAILABLE),
        ([], PRIMARIES, ON_FALLBACKS),
        ([between(["n7"], PRIMARIES, drop=True)], [], UNAVAILABLE),
        ([between(["n7"], PRIMARIES, delay_ms=500)], [], AVAILABLE),
        (
            [between(["n7"], ["n1"], delay_ms=500), losing("forward", "n7", ["n2", "n3"])],
            [],
            UNAVAILABLE,
        ),
    ],
    ids=[
        "one primary gets it",
        "no primary gets it",
        "a primary is preferred to a fallback",
        "only fallbacks are left",
        "the fallbacks have no slot in their own plans",
        "every primary is late",
        "a prompt primary is preferred to a late one",
    ],
)
def test_a_node_without_a_slot_forwards_the_request(
    faults: list[LinkFault], dead: list[str], expected: RangeAvailability
) -> None:
    assert through("n7", one_range(*faults, members=SEVEN, dead=dead)) == [expected]


def test_a_node_with_a_slot_coordinates_although_another_would_succeed() -> None:
    model = one_range(losing("put", "n1", PRIMARIES), between(["n4"], ["n5"], delay_ms=500))
    assert through("n1", model) == [READ_ONLY]


@pytest.mark.parametrize(
    ("level", "lost_to", "dead", "expected"),
    [
        ("quorum", A_PRIMARIES, (), UNAVAILABLE),
        ("quorum", (), A_PRIMARIES, ON_FALLBACKS),
        ("quorum", B_PRIMARIES, A_PRIMARIES, UNAVAILABLE),
        ("local", B_PRIMARIES, A_PRIMARIES, ON_FALLBACKS),
    ],
)
def test_a_request_is_forwarded_to_another_data_center_only_for_want_of_a_local_primary(
    level: str, lost_to: tuple[str, ...], dead: tuple[str, ...], expected: RangeAvailability
) -> None:
    assert through("a7", two_dcs(level, losing("forward", "a7", lost_to), dead=dead)) == [expected]


@pytest.mark.parametrize(("delay_ms", "can_write"), [(499, True), (500, False)])
def test_a_linearizable_write_needs_two_round_trips(delay_ms: int, can_write: bool) -> None:
    model = one_range(between(NAMES, NAMES, delay_ms=delay_ms))
    assert through("n1", model.for_linearizable_keys()) == [AVAILABLE if can_write else READ_ONLY]


def test_a_stale_read_needs_a_primary() -> None:
    assert through("n4", one_range(dead=PRIMARIES)._replace(allow_stale=True)) == [ON_FALLBACKS]


@pytest.mark.parametrize(("level", "has_stale_reads"), [("local", True), ("quorum", False)])
def test_an_r_of_n_rules_out_stale_reads_only_at_the_level_that_uses_it(
    level: str, has_stale_reads: bool
) -> None:
    assert two_dcs(level, r_and_w=6)._replace(allow_stale=True).has_stale_reads == has_stale_reads


@pytest.mark.parametrize(
    ("model", "node"),
    [
        (one_range(dead=["n1"], read_only=frozenset(["n2", "n4"])), "n3"),
        (two_dcs("each", losing("put", "a1", ["b1"])), "a1"),
    ],
    ids=["which fallback", "which primary relays"],
)
def test_each_range_of_a_ring_gets_the_result_of_its_own_preference_list(
    model: RequestModel, node: str
) -> None:
    ring = make_ring()
    if model.ring.members == TWO_DCS:
        owners = ((*A_PRIMARIES, *B_PRIMARIES), (*A_PRIMARIES, *reversed(B_PRIMARIES)))
        ring = PartitionMap(1, NO_PREVIOUS, TWO_DCS, owners)
    expected = []
    for primaries, fallbacks in map(ring.preference_list, range(ring.partitions)):
        alone = PartitionMap(1, NO_PREVIOUS, (*primaries, *fallbacks), (primaries,))
        expected += through(node, model._replace(ring=alone))
    assert len(set(expected)) > 1
    assert through(node, model._replace(ring=ring)) == expected
