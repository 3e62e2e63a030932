"""The agreement on maps survives chance and steered schedules; planted mistakes do not."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.simulation.consensus import directed_schedules as steered
from tests.simulation.consensus import mutants as broken
from tests.simulation.consensus.directed_schedules import Schedule
from tests.simulation.consensus.mutants import Mistake
from tests.simulation.consensus.nemesis import run_map_seed
from tests.simulation.consensus.oracle import MapViolation

SEEDS = (*range(40), 50091)
"""The last: a new disk is told of a map, and hears of an older one first."""
CAUGHT_BY: dict[Mistake, Schedule] = {
    broken.accepted_documents_ignored: steered.a_decided_map_is_known_to_one_who_sleeps,
    broken.promises_in_memory_only: steered.a_crash_between_promise_and_acceptance,
    broken.map_in_force_before_its_commit: steered.a_crash_after_a_map_was_learned,
    broken.half_decides_once_the_others_are_declared_lost: (
        steered.both_halves_of_a_split_declare_the_other_lost
    ),
    broken.each_data_center_decides_by_itself: steered.two_data_centers_are_cut_from_each_other,
    broken.a_wiped_disk_keeps_its_vote: steered.a_disk_is_wiped_between_promise_and_acceptance,
    broken.a_wiped_disk_begins_with_the_founding_map: steered.two_former_owners_lose_their_disks,
    broken.any_epoch_is_voted_on: steered.a_voter_is_asked_about_a_decided_epoch,
    broken.no_fence: steered.two_old_owners_do_not_hear_of_the_switch,
    broken.lost_members_are_waited_for: steered.a_leaver_dies_after_the_switch,
    broken.new_disks_wait_for_the_end_of_the_change: steered.a_gainer_loses_its_disk_amid_the_move,
    broken.removed_nodes_stop_at_once: steered.the_only_one_who_knows_is_removed,
}


@pytest.mark.parametrize("schedule", CAUGHT_BY.values(), ids=lambda one: one.__name__)
def test_the_agreement_survives(schedule: Schedule) -> None:
    schedule()


@pytest.mark.parametrize("mistake", CAUGHT_BY, ids=lambda one: one.__name__)
def test_the_schedule_catches(mistake: Mistake, monkeypatch: pytest.MonkeyPatch) -> None:
    mistake(monkeypatch)
    with pytest.raises(MapViolation):
        CAUGHT_BY[mistake]()


@pytest.mark.parametrize("seed", SEEDS)
def test_nothing_is_violated_in_the_run_of_a_seed(seed: int) -> None:
    assert run_map_seed(seed).violation == ""


def test_the_seeds_are_not_idle() -> None:
    happened = sum((run_map_seed(seed).happened for seed in SEEDS[:20]), Counter[str]())
    assert happened["maps"] > 60
    assert {"wishes", "wiped", "restored", "gone"} <= happened.keys()


def test_a_seed_replays_exactly() -> None:
    assert run_map_seed(7) == run_map_seed(7)
