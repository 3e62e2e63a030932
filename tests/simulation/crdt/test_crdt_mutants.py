"""Tests that directed schedules catch the mutants of counters and sets that `cases` omits."""

from inspect import signature

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from tests.scenarios.requests import test_updates as updates
from tests.simulation.crdt import mutants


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
