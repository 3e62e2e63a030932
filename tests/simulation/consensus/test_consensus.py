"""Topology consensus survives random and directed schedules, which also catch every mutant."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.simulation.consensus import directed_schedules as schedules
from tests.simulation.consensus import mutants
from tests.simulation.consensus.directed_schedules import Schedule
from tests.simulation.consensus.mutants import Mistake
from tests.simulation.consensus.nemesis import run_map_seed
from tests.simulation.consensus.oracle import MapViolation

SEEDS = (*range(40), 50091)
"""In the last seed, a node with a new disk receives an older topology before the current one."""
CAUGHT_BY: dict[Mistake, Schedule] = {
    mutants.accepted_documents_ignored: schedules.a_decided_map_is_known_to_one_who_sleeps,
    mutants.promises_in_memory_only: schedules.a_crash_between_promise_and_acceptance,
    mutants.map_in_force_before_its_commit: schedules.a_crash_after_a_map_was_learned,
    mutants.half_decides_once_the_others_are_declared_lost: (
        schedules.both_halves_of_a_split_declare_the_other_lost
    ),
    mutants.each_data_center_decides_by_itself: schedules.two_data_centers_are_cut_from_each_other,
    mutants.a_wiped_disk_keeps_its_vote: schedules.a_disk_is_wiped_between_promise_and_acceptance,
    mutants.a_wiped_disk_begins_with_the_founding_map: schedules.two_former_owners_lose_their_disks,
    mutants.any_epoch_is_voted_on: schedules.a_voter_is_asked_about_a_decided_epoch,
    mutants.no_fence: schedules.two_old_owners_do_not_hear_of_the_switch,
    mutants.lost_members_are_waited_for: schedules.a_leaver_dies_after_the_switch,
    mutants.new_disks_wait_for_the_end_of_the_change: (
        schedules.a_gainer_loses_its_disk_amid_the_move
    ),
    mutants.removed_nodes_stop_at_once: schedules.the_only_one_who_knows_is_removed,
}


@pytest.mark.parametrize("schedule", CAUGHT_BY.values(), ids=lambda schedule: schedule.__name__)
def test_the_agreement_survives(schedule: Schedule) -> None:
    schedule()


@pytest.mark.parametrize("mistake", CAUGHT_BY, ids=lambda mutant: mutant.__name__)
def test_the_schedule_catches(mistake: Mistake, monkeypatch: pytest.MonkeyPatch) -> None:
    mistake(monkeypatch)
    with pytest.raises(MapViolation):
        CAUGHT_BY[mistake]()


@pytest.mark.parametrize("seed", SEEDS)
def test_nothing_is_violated_in_the_run_of_a_seed(seed: int) -> None:
    assert run_map_seed(seed).violation == ""


def test_the_seeds_are_not_idle() -> None:
    event_counts = sum((run_map_seed(seed).happened for seed in SEEDS[:20]), Counter[str]())
    assert event_counts["maps"] > 60
    assert {"wishes", "wiped", "restored", "gone"} <= event_counts.keys()


def test_a_seed_replays_exactly() -> None:
    assert run_map_seed(7) == run_map_seed(7)
