"""Tests that every Paxos mutant fails a directed schedule. `cases` has the random runs."""

from inspect import getmembers, isfunction

import pytest

from tests.scenarios.linearizable import test_catching_up as catching_up
from tests.scenarios.linearizable import test_failed_rounds as failed_rounds
from tests.scenarios.linearizable import test_forwarding as forwarding
from tests.scenarios.linearizable import test_requests as requests
from tests.scenarios.linearizable import test_rounds as rounds
from tests.scenarios.requests import test_lost_records as lost_records
from tests.simulation.linearizable import mutants
from tests.simulation.mutants import response_sent_before_commit

SCHEDULES = [
    (
        mutants.recovery_chooses_by_revision,
        failed_rounds.test_recovery_follows_the_highest_ballot_and_not_the_highest_revision,
    ),
    (
        mutants.accept_ignores_promises,
        rounds.test_only_one_of_two_competing_proposers_creates_the_key,
    ),
    (mutants.ballot_is_promised_twice, rounds.test_ballot_is_promised_only_once),
    (mutants.promise_is_lost_on_restart, rounds.test_promise_survives_a_restart),
    (mutants.floor_is_never_raised, rounds.test_promise_survives_its_eviction),
    (
        mutants.reaping_forgets_the_ballot,
        rounds.test_revisions_keep_growing_after_a_tombstone_is_reaped,
    ),
    (
        mutants.holding_counts_as_voting,
        rounds.test_read_does_not_return_a_proposal_that_was_only_spread_by_repair,
    ),
    (mutants.unchosen_value_is_reported, rounds.test_failed_condition_reports_only_a_chosen_value),
    (
        mutants.retry_is_applied_again,
        rounds.test_retry_reports_its_own_write_without_applying_it_again,
    ),
    (
        mutants.retry_is_applied_again,
        catching_up.test_ring_change_does_not_apply_a_proposed_write_again,
    ),
    (mutants.outbid_write_is_applied_again, rounds.test_outbid_write_is_not_applied_again),
    (
        mutants.proposed_write_is_reported_as_rejected,
        rounds.test_failure_is_definite_only_before_the_proposal_is_stored,
    ),
    (
        mutants.forward_survives_a_restart,
        rounds.test_duplicate_of_a_forwarded_write_is_not_applied_after_a_restart,
    ),
    (
        mutants.forward_survives_its_eviction,
        forwarding.test_duplicate_after_its_eviction_has_an_unknown_outcome,
    ),
    (
        mutants.unanswered_forward_is_rejected,
        forwarding.test_forward_that_times_out_is_not_reported_as_rejected,
    ),
    (mutants.batches_bypass_paxos, requests.test_only_plain_keys_in_a_frame_are_batched),
    (
        mutants.expired_value_is_only_hidden,
        rounds.test_expired_value_does_not_return_on_a_slower_clock,
    ),
    (mutants.acceptor_ignores_deadlines, rounds.test_late_proposal_is_not_stored),
    (
        mutants.no_epoch_fence,
        catching_up.test_replica_does_not_vote_for_a_coordinator_in_an_earlier_epoch,
    ),
    (
        mutants.one_replica_set_is_enough,
        catching_up.test_moving_range_needs_a_majority_of_both_replica_sets,
    ),
    (
        mutants.votes_are_never_suspended,
        catching_up.test_wiped_replica_votes_only_after_an_exchange_with_all_others,
    ),
    (
        mutants.one_source_may_be_missing,
        catching_up.test_corrupt_record_votes_only_after_an_exchange_with_all_others,
    ),
    (
        mutants.skipped_partition_counts,
        catching_up.test_exchange_does_not_count_for_a_range_that_the_source_cannot_list,
    ),
    (
        mutants.disk_check_trusts_a_higher_ballot,
        catching_up.test_restored_disk_drops_a_reaped_value_despite_a_higher_proposal,
    ),
    (mutants.ceiling_is_not_streamed, catching_up.test_promise_survives_a_lost_disk),
    (
        mutants.cloned_disk_votes_at_once,
        catching_up.test_cloned_disks_vote_only_after_an_exchange_with_all_others,
    ),
    (
        mutants.new_replica_follows_r_and_w,
        catching_up.test_replacement_of_a_lost_replica_catches_up_from_a_majority,
    ),
    (
        mutants.new_replica_follows_r_and_w,
        catching_up.test_set_that_shrinks_after_a_loss_catches_up_from_a_majority,
    ),
    (mutants.fallback_nodes_vote, requests.test_fallback_nodes_do_not_make_a_majority),
    (mutants.ceiling_is_not_synced, rounds.test_ceiling_is_synced_before_a_promise_is_sent),
    (
        mutants.votes_outlive_their_epoch,
        catching_up.test_votes_from_an_earlier_epoch_do_not_allow_a_one_round_read,
    ),
    (
        mutants.round_outlives_its_epoch,
        catching_up.test_round_from_an_earlier_epoch_does_not_complete,
    ),
    (
        mutants.coordinator_sends_before_it_votes,
        rounds.test_coordinator_sends_no_proposal_that_it_rejects_itself,
    ),
    (response_sent_before_commit, rounds.test_vote_that_was_not_committed_does_not_count),
    (
        mutants.coordinator_counts_its_lost_vote,
        lost_records.test_lost_vote_does_not_acknowledge_a_write,
    ),
    (
        mutants.lost_vote_returns_with_its_record,
        lost_records.test_lost_vote_does_not_allow_a_one_round_read,
    ),
]


def name_of(value):
    return getattr(value, "__name__", None)


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize(("mutant", "schedule"), SCHEDULES, ids=name_of)
def test_directed_schedule_catches_mutant(mutant, schedule, monkeypatch):
    mutant(monkeypatch)
    with pytest.raises(AssertionError):
        schedule()


def test_every_mutant_has_a_schedule():
    defined = {
        function
        for name, function in getmembers(mutants, isfunction)
        if function.__module__ == mutants.__name__ and not name.startswith("_")
    }
    assert {mutant for mutant, _ in SCHEDULES} == defined | {response_sent_before_commit}
