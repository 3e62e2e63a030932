"""Primary replicas serve every request that they can, but would not without each mechanism."""

import pytest

from tests.simulation.primary_quorums.faults import Faults, Scenario, draw_scenario
from tests.simulation.primary_quorums.rule import (
    count_fallbacks_at_once,
    find_violations,
    never_redirect,
    run_scenario,
)

pytestmark = pytest.mark.slow

SEEDS = 200
FAULTS = {
    "partition": Faults().partition(["n1", "n2"], ["n3", "n4", "n5"]),
    "one-way cut and delay": Faults(cuts={("n1", "n3")}, delays_s={("n1", "n2"): 0.2}),
    "three sides": Faults().partition(["n1"], ["n2", "n3"], ["n4", "n5"]),
    "paused majority": Faults(paused={"n1", "n2"}),
}


@pytest.mark.parametrize("name", FAULTS)
def test_default_cluster_reads_its_own_writes(name):
    outcome = run_scenario(Scenario(0, 5, 3, 2, 2, FAULTS[name]))
    assert outcome.judged
    assert not outcome.violations
    assert not outcome.failed_puts


@pytest.mark.sample(every=25, ci=[str(seed) for seed in range(1, 25)])
@pytest.mark.parametrize("seed", range(SEEDS))
def test_rule_holds_under_generated_faults(seed):
    assert not find_violations(draw_scenario(seed))


@pytest.mark.parametrize("mutant", [never_redirect, count_fallbacks_at_once])
def test_search_catches_a_mutant(monkeypatch, mutant):
    mutant(monkeypatch)
    assert any(run_scenario(draw_scenario(seed)).violations for seed in range(SEEDS))
