"""Reads and deletes find the client's writes, but would not without each mechanism."""

import pytest

from tests.simulation.primary_quorums import own_writes
from tests.simulation.primary_quorums.faults import Faults
from tests.simulation.primary_quorums.own_writes import Splits, draw_splits, run_splits

pytestmark = pytest.mark.slow

SEEDS = 200


def test_default_cluster_finds_its_writes_in_a_partition_that_splits_again():
    first = Faults().partition(["n1", "n2"], ["n3", "n4", "n5"])
    second = Faults().partition(["n1", "n2", "n3"], ["n4", "n5"])
    outcome = run_splits(Splits(0, 5, first, second))
    assert not outcome.violations
    assert outcome.judged_reads and outcome.judged_deletes


@pytest.mark.sample(every=50, ci=[str(seed) for seed in range(1, 15)])
@pytest.mark.parametrize("seed", range(SEEDS))
def test_properties_hold_under_generated_splits(seed):
    assert not run_splits(draw_splits(seed)).violations


@pytest.mark.ci
@pytest.mark.parametrize(
    ("mutant", "is_relevant"),
    [
        (own_writes.search_for_less_than_a_round_trip, lambda splits: splits.round_trip_s == 1.2),
        (own_writes.write_without_a_search, lambda splits: splits.round_trip_s == 1.8),
        (own_writes.stay_with_a_late_primary, lambda splits: splits.first.delays_s),
        (own_writes.ignore_the_other_replica_set, lambda splits: splits.leaving),
        (own_writes.delete_without_finding, lambda splits: not splits.round_trip_s),
    ],
)
def test_search_catches_a_mutant(monkeypatch, mutant, is_relevant):
    mutant(monkeypatch)
    relevant = filter(is_relevant, map(draw_splits, range(SEEDS)))
    assert any(run_splits(splits).violations for splits in relevant)
