"""Tests that the simulation of counters and sets catches their mutants, and passes without them."""

from __future__ import annotations

from dataclasses import replace
from inspect import signature

import pytest

from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.config import QuorumConfig
from tests.scenarios.requests import test_updates as updates
from tests.simulation.crdt import mutants
from tests.simulation.crdt.simulation import with_data_types
from tests.simulation.data_centers import with_data_centers
from tests.simulation.options import Fault
from tests.simulation.seeds import run_seed


def profile(mode, faults, **changes):
    """Return an override for a three-node cluster with these faults."""
    names = ("n1", "n2", "n3")
    return lambda options: replace(
        with_data_types(options),
        nodes=3,
        quorum=QuorumConfig(3, 2, 2, mode),
        contact_points=names,
        clock_entries=100,
        faults=dict.fromkeys(faults, 1),
        fault_interval_s=0.3,
        **{"expendable": (), **changes},
    )


PARTITIONS = profile("strict", [Fault.PARTITION, Fault.PAUSE, Fault.KILL])
WEAK_WRITES = lambda options: replace(PARTITIONS(options), quorum=QuorumConfig(3, 1, 1, "sloppy"))  # noqa: E731
LOST_DISKS = profile("sloppy", [Fault.WIPE, Fault.RESTORE, Fault.PARTITION], expendable=("n1",))

CASES = [
    (mutants.increment_folds_other_subtotals, PARTITIONS, 1),
    (mutants.retry_is_applied_again, PARTITIONS, 2),
    (mutants.add_keeps_an_existing_dot, WEAK_WRITES, 20),
]


@pytest.mark.parametrize(("mutant", "override", "start"), CASES, ids=[c[0].__name__ for c in CASES])
def test_simulation_catches_mutant(mutant, override, start, monkeypatch):
    mutant(monkeypatch)
    for seed in range(start, start + 40):
        if (violation := run_seed(seed, override).violation) is not None:
            assert violation.number in (31, 32), violation
            return
    raise AssertionError("the mutant survived")


@pytest.mark.parametrize(
    ("mutant", "schedule"),
    [
        (
            mutants.update_does_not_read_first,
            updates.test_update_sees_a_delete_and_a_type_that_its_coordinator_missed,
        ),
        (
            mutants.remove_leaves_no_tombstone,
            updates.test_concurrent_removes_that_empty_a_set_delete_the_key,
        ),
        (
            mutants.type_is_not_checked,
            updates.test_increment_does_not_turn_a_plain_integer_into_a_counter,
        ),
        (mutants.expiry_is_not_inherited, updates.test_counter_expires_as_a_whole_and_starts_again),
        (mutants.expired_siblings_count, updates.test_counter_expires_as_a_whole_and_starts_again),
        (
            mutants.ring_change_applies_an_update_again,
            updates.test_ring_change_does_not_apply_a_stored_update_again,
        ),
        (
            mutants.local_record_is_trusted_after_the_read,
            updates.test_remove_supersedes_what_it_read_even_if_the_local_record_is_lost,
        ),
        (mutants.fallback_nodes_coordinate, updates.test_side_without_a_primary_applies_nothing),
        (
            mutants.restore_adds_to_the_counter,
            updates.test_restore_sets_a_counter_instead_of_adding_to_it,
        ),
        (
            mutants.repeated_restore_counts_twice,
            updates.test_restore_that_missed_its_first_attempt_does_not_double_a_counter,
        ),
    ],
)
def test_directed_schedule_catches_mutant(mutant, schedule, monkeypatch):
    mutant(monkeypatch)
    fixtures = [SimulatedCluster(3)] if signature(schedule).parameters else []
    with pytest.raises(AssertionError):
        schedule(*fixtures)


@pytest.mark.parametrize(
    "override",
    [
        PARTITIONS,
        WEAK_WRITES,
        LOST_DISKS,
        lambda options: with_data_types(with_data_centers(options)),
    ],
    ids=["partitions", "weak writes", "lost disks", "data centers"],
)
def test_unmodified_code_passes(override):
    summary = run_seed(0, override)
    assert summary.violation is None
    assert summary.puts["ok"]
