"""A partition costs no write and leaves none behind, but would without the client's retry."""

import pytest

from tests.simulation.primary_quorums.fault_starts import (
    Start,
    draw_start,
    finish_as_a_new_write,
    never_finish_a_write,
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


@pytest.mark.parametrize(
    ("mutant", "symptom"),
    [(never_finish_a_write, "unknown outcome"), (finish_as_a_new_write, "after the heal")],
)
def test_search_catches_a_mutant(monkeypatch, mutant, symptom):
    mutant(monkeypatch)
    outcomes = (run_start(draw_start(seed)) for seed in range(SEEDS))
    assert any(symptom in violation for outcome in outcomes for violation in outcome.violations)
