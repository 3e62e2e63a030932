"""Tests for what the nodes will conclude from a fault. The replica timeout is 2 seconds."""

import pytest

from kvctl.health.impairments import Impairments
from kvctl_node.membership.pace import Pace
from kvctl_node.protocol.link_fault import LinkFault
from tests.unit.health.injected_faults import between, slow_disk

NODES = ("n1", "n2", "n3")


def impaired_by(*faults: LinkFault) -> Impairments:
    return Impairments(NODES, faults=faults)


@pytest.mark.parametrize(
    ("messages", "late"),
    [("ping", {"n1": {"n2": Pace.LATE}, "n2": {"n1": Pace.LATE}}), ("put", {})],
)
def test_only_a_delay_of_the_probes_makes_a_peer_late(messages: str, late: object) -> None:
    assert impaired_by(between(["n1"], ["n2"], delay_ms=500, messages=messages)).late == late


def test_a_slow_disk_makes_its_node_late() -> None:
    assert impaired_by(slow_disk("n1", 500)).late == {name: {"n1": Pace.LATE} for name in NODES}


@pytest.mark.parametrize(("delay_ms", "answers"), [(999, True), (1000, False)])
def test_a_put_needs_one_round_trip_within_the_timeout(delay_ms: int, answers: bool) -> None:
    state = impaired_by(between(["n1"], ["n2"], delay_ms=delay_ms))
    assert state.answers_put("n1", "n2") == answers


def test_only_paxos_waits_for_the_syncs_of_coordinator_and_replica_in_turn() -> None:
    state = impaired_by(slow_disk("n1", 1200), slow_disk("n2", 1200), slow_disk("n3", 2000))
    assert state.answers_put("n1", "n2")
    assert not state.answers_put("n1", "n2", is_paxos=True)
    assert not state.answers_put("n1", "n3")


@pytest.mark.parametrize(("coordinator_ms", "answers"), [(2499, False), (2500, True)])
def test_a_response_during_the_coordinators_sync_counts(coordinator_ms: int, answers: bool) -> None:
    state = impaired_by(slow_disk("n1", coordinator_ms), slow_disk("n2", 2500))
    assert state.answers_put("n1", "n2") == answers
