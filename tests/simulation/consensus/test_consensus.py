"""Tests that topology consensus survives random and directed schedules.

The schedules must also catch every mutant.
"""

from collections import Counter

import pytest

from kvctl_node.consensus.paxos import Acceptor
from tests.simulation.consensus import directed_schedules as schedules
from tests.simulation.consensus import mutants
from tests.simulation.consensus.directed_schedules import Schedule
from tests.simulation.consensus.mutants import Mutant
from tests.simulation.consensus.nemesis import run_consensus_seed
from tests.simulation.consensus.oracle import ConsensusViolation
from tests.support.probes import OUTDATED_SEED, probe

SEEDS = range(40)
CAUGHT_BY: dict[Mutant, Schedule] = {
    mutants.accepted_documents_ignored: schedules.proposer_crashes_before_announcing_decision,
    mutants.promises_in_memory_only: schedules.crash_between_promise_and_accept,
    mutants.topology_activated_before_commit: schedules.crash_after_learning_topology,
    mutants.quorum_counted_in_proposed_topology: (
        schedules.partitioned_halves_force_remove_each_other
    ),
    mutants.single_dc_majority_decides: schedules.force_removal_in_each_partitioned_dc,
    mutants.wiped_disk_keeps_its_vote: schedules.disk_wiped_between_promise_and_accept,
    mutants.wiped_disk_trusts_initial_topology: schedules.two_former_replicas_lose_their_disks,
    mutants.decided_epoch_is_voted_on_again: schedules.proposal_for_decided_epoch,
    mutants.no_fence: schedules.two_old_replicas_miss_the_read_switch,
    mutants.change_waits_for_force_removed_nodes: schedules.leaving_node_dies_after_read_switch,
    mutants.new_disk_admitted_only_when_stable: (
        schedules.pending_replica_loses_disk_while_streaming
    ),
    mutants.removed_node_stops_immediately: schedules.only_node_that_knows_decision_is_removed,
}


@pytest.mark.parametrize("schedule", CAUGHT_BY.values(), ids=lambda schedule: schedule.__name__)
def test_consensus_survives_directed_schedule(schedule: Schedule) -> None:
    schedule()


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize("mistake", CAUGHT_BY, ids=lambda mutant: mutant.__name__)
def test_directed_schedule_catches_mutant(mistake: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mistake(monkeypatch)
    with pytest.raises(ConsensusViolation):
        CAUGHT_BY[mistake]()


@pytest.mark.sample(every=4)
@pytest.mark.parametrize("seed", SEEDS)
def test_seed_violates_no_invariant(seed: int) -> None:
    assert run_consensus_seed(seed).violation == ""


def test_a_new_disk_may_receive_an_older_topology_first(monkeypatch: pytest.MonkeyPatch) -> None:
    older = probe(monkeypatch, Acceptor, "advance", lambda self, epoch: epoch < self.vote.epoch)
    assert run_consensus_seed(103).violation == ""
    assert older, OUTDATED_SEED


def test_seeds_exercise_topology_changes_and_disk_faults() -> None:
    event_counts = sum(
        (run_consensus_seed(seed).event_counts for seed in SEEDS[:20]), Counter[str]()
    )
    assert event_counts["maps"] > 60
    assert {"wishes", "wiped", "restored", "gone"} <= event_counts.keys()


def test_seed_replays_deterministically() -> None:
    assert run_consensus_seed(7) == run_consensus_seed(7)
