"""Slow links and disks cause no wrong answer, and a mutant of each part of the bypass rule does."""

from __future__ import annotations

from dataclasses import replace

import pytest

from kvctl_node.coordinator import awaited_primaries, scan
from kvctl_node.membership import bypass, peer_health_check, service
from kvctl_node.membership.catch_up import CatchUp
from kvctl_node.membership.slow_nodes import SlowNodes
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from tests.simulation.slow_nodes.answers import (
    TOO_LATE_S,
    SlowFault,
    Stage,
    between,
    draw_slow_fault,
    find_wrong_answers,
    names,
)

pytestmark = pytest.mark.slow

PAIR = ("n1", "n2")
SEEDS_PER_MUTANT = 30


def slow_links(victims, nodes=5):
    return between(victims, names(nodes), TOO_LATE_S)


TWO_STRAGGLERS = SlowFault(5, (Stage(16, slow_links(PAIR)),), holds_hints=True)
THREE_STRAGGLERS = SlowFault(7, (Stage(20, slow_links(names(3), 7)),), holds_hints=True)
TWO_SLOW_DISKS = SlowFault(5, (Stage(20, disks=dict.fromkeys(PAIR, TOO_LATE_S)),), holds_hints=True)
TWO_GROUPS = SlowFault(4, (Stage(16, between(PAIR, ("n3", "n4"), TOO_LATE_S)),))
STRAGGLER_AND_GROUPS = SlowFault(
    5, (Stage(30, slow_links(["n1"]) | between(("n2", "n4"), ("n3", "n5"), 0.7)),)
)
STRAGGLERS_BECOME_A_GROUP = replace(
    TWO_STRAGGLERS,
    stages=(*TWO_STRAGGLERS.stages, Stage(16, between(PAIR, names(5)[2:], TOO_LATE_S))),
)

FAULTS = {
    "two stragglers": TWO_STRAGGLERS,
    "two groups": TWO_GROUPS,
    "three stragglers": THREE_STRAGGLERS,
    "two slow disks": TWO_SLOW_DISKS,
    "a straggler and two groups": STRAGGLER_AND_GROUPS,
    "stragglers become a group": STRAGGLERS_BECOME_A_GROUP,
    **{f"seed {seed}": draw_slow_fault(seed) for seed in range(20)},
}


@pytest.mark.sample("two stragglers", "two groups", ci=[*FAULTS][2:6])
@pytest.mark.parametrize("name", FAULTS)
def test_slowness_causes_no_wrong_answer(name):
    assert not find_wrong_answers(FAULTS[name])


def any_late_peer_is_a_straggler(patch):
    class Credulous(SlowNodes):
        def __init__(self, by_node, *, observer):
            super().__init__(by_node, observer=observer)
            self.bypassable = self.too_late - {observer}

        def check_invariants(self, observer):
            """Leave it to the property to catch the mutant."""

    patch.setattr(peer_health_check, "SlowNodes", Credulous)


def last_current_primary_is_bypassed(patch):
    patch.setattr(
        bypass,
        "_replaceable",
        lambda primaries, slow, _: tuple(node for node in primaries if node in slow.bypassable),
    )


def bypass_does_not_wait_for_the_other_primaries(patch):
    def find_awaited(*arguments, is_bypassing):
        return () if is_bypassing else bypass.find_awaited(*arguments, is_bypassing=False)

    patch.setattr(awaited_primaries, "find_awaited", find_awaited)


def straggler_does_not_catch_up(patch):
    patch.setattr(CatchUp, "advance", lambda self, *_: setattr(self, "passes_left", 0))


def catch_up_ignores_hints(patch):
    patch.setattr(HintedHandoff, "has_undelivered", lambda *_: False)


def scan_trusts_replicas_that_are_catching_up(patch):
    patch.setattr(scan, "may_miss_bypassing_write", lambda *_: False)


def read_of_one_replica_never_waits(patch):
    patch.setattr(awaited_primaries, "_may_read_alone", lambda *_: True)


def cluster_with_w_1_bypasses(patch):
    patch.setattr(service, "can_bypass", lambda *_, is_sloppy: is_sloppy)


MUTANTS = {
    any_late_peer_is_a_straggler: TWO_GROUPS,
    last_current_primary_is_bypassed: THREE_STRAGGLERS,
    bypass_does_not_wait_for_the_other_primaries: STRAGGLER_AND_GROUPS,
    straggler_does_not_catch_up: TWO_STRAGGLERS,
    catch_up_ignores_hints: replace(TWO_STRAGGLERS, stages=(*TWO_STRAGGLERS.stages, Stage(20))),
    scan_trusts_replicas_that_are_catching_up: STRAGGLERS_BECOME_A_GROUP,
    read_of_one_replica_never_waits: replace(TWO_STRAGGLERS, r=1, w=3),
    cluster_with_w_1_bypasses: replace(TWO_STRAGGLERS, r=3, w=1),
}


@pytest.mark.long
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.__name__)
def test_property_catches_a_mutant(monkeypatch, mutant):
    mutant(monkeypatch)
    faults = (replace(MUTANTS[mutant], seed=seed) for seed in range(SEEDS_PER_MUTANT))
    assert any(map(find_wrong_answers, faults))
