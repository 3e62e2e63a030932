"""A partition costs no write and leaves none behind, but would without the client's retry."""

import pytest

from tests.simulation.primary_quorums.fault_starts import (
    Start,
    draw_edge,
    draw_start,
    finish_as_a_new_write,
    forget_when_a_write_was_stored,
    leave_a_write_to_fallback_nodes,
    never_finish_a_write,
    relay_a_retry,
    run_start,
)
from tests.simulation.primary_quorums.faults import Faults

pytestmark = pytest.mark.slow

SEEDS = 200
TWO_FROM_THREE = Faults().partition(["n1", "n2"], ["n3", "n4", "n5"])
STARTS = {
    "partition": Start(0, 5, 3, TWO_FROM_THREE),
    "isolation": Start(0, 5, 3, Faults().partition(["n1"], ["n2", "n3", "n4", "n5"])),
    "moving ranges": Start(0, 5, 3, TWO_FROM_THREE, leaving="n5"),
    "slow clients": Start(0, 5, 3, TWO_FROM_THREE, round_trip_s=0.4),
}


@pytest.mark.parametrize("name", STARTS)
def test_default_cluster_finishes_the_writes_that_a_fault_interrupts(name):
    outcome = run_start(STARTS[name])
    assert not outcome.violations
    assert outcome.finished_writes
    assert outcome.judged_keys


@pytest.mark.sample(every=50, ci=[str(seed) for seed in range(1, 15)])
@pytest.mark.parametrize("seed", range(SEEDS))
def test_properties_hold_from_the_start_of_generated_faults(seed):
    assert not run_start(draw_start(seed)).violations


@pytest.mark.sample(every=50, ci=[str(seed) for seed in range(1, 15)])
@pytest.mark.parametrize("seed", range(SEEDS))
def test_properties_hold_at_the_edges_of_a_partition(seed):
    assert not run_start(draw_edge(seed)).violations


@pytest.mark.ci
@pytest.mark.parametrize(
    ("mutant", "is_relevant"),
    [
        (leave_a_write_to_fallback_nodes, lambda start: start.first_step),
        (relay_a_retry, lambda start: start.dc),
        (forget_when_a_write_was_stored, lambda start: start.has_busy_key),
    ],
)
def test_search_of_the_edges_catches_a_mutant(monkeypatch, mutant, is_relevant):
    mutant(monkeypatch)
    relevant = filter(is_relevant, map(draw_edge, range(SEEDS)))
    assert any(run_start(start).violations for start in relevant)


@pytest.mark.parametrize(
    ("mutant", "symptom"),
    [(never_finish_a_write, "unknown outcome"), (finish_as_a_new_write, "after the heal")],
)
def test_search_catches_a_mutant(monkeypatch, mutant, symptom):
    mutant(monkeypatch)
    outcomes = (run_start(draw_start(seed)) for seed in range(SEEDS))
    assert any(symptom in violation for outcome in outcomes for violation in outcome.violations)
