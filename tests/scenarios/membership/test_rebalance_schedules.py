"""Tests that rebalancing survives each scripted schedule and that each mutant fails one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl_node.coordinator.base import Origin
from kvctl_node.coordinator.put import PutCoordinator
from kvctl_node.coordinator.quorum import Quorum, QuorumGroup
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.coordinator.routing import RequestRouter
from kvctl_node.core.admission import EpochFence
from kvctl_node.protocol.client_messages import ClientPut
from kvctl_node.replication.bootstrap.rebuild import BootstrapTracker
from kvctl_node.replication.handoff.cleanup import StrayCleanup
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.task import Task
from kvctl_node.replication.tombstone_gc import TombstoneGC
from kvctl_node.topology import active
from kvctl_node.topology.active import ActiveRing
from kvctl_node.topology.cluster_map import ClusterMap
from tests.scenarios.membership import rebalance_schedules as steered
from tests.scenarios.membership.rebalance_schedules import Schedule
from tests.scenarios.repair import test_tombstone_gc as reaping

Mistake = Callable[[pytest.MonkeyPatch], None]
CAUGHT_BY: dict[Mistake, Schedule] = {}


def caught_by(schedule: Schedule) -> Callable[[Mistake], Mistake]:
    """Register the decorated mutant together with the schedule that must catch it."""

    def register(mutant: Mistake) -> Mistake:
        CAUGHT_BY[mutant] = schedule
        return mutant

    return register


@caught_by(steered.reads_stay_with_the_old_owners_while_the_new_one_is_filled)
def pending_reads_the_new_row(patch: pytest.MonkeyPatch) -> None:
    """Send reads to the new replicas as soon as the change begins."""
    patch.setattr(ClusterMap, "read_placement", property(lambda self: self.new or self.old))


@caught_by(steered.a_gainer_meets_the_one_owner_who_lacks_the_write)
def whole_after_one_comparison(patch: pytest.MonkeyPatch) -> None:
    """Consider a range bootstrapped after an exchange with any single replica."""
    patch.setattr(BootstrapTracker, "_is_bootstrapped", lambda self, _: bool(self._sources))


@caught_by(steered.a_gainer_was_compared_before_it_gained)
def older_comparisons_count(patch: pytest.MonkeyPatch) -> None:
    """Count exchanges from an earlier topology toward bootstrap."""

    def remember(self: BootstrapTracker, peer: str, session: int, unproven: Any) -> None:
        self._sources[peer] = unproven
        if self.trigger:
            self._update_progress()

    patch.setattr(BootstrapTracker, "_clear_sources", lambda self: None)
    patch.setattr(BootstrapTracker, "on_exchange_complete", remember)


@caught_by(steered.a_put_is_under_way_when_the_partition_begins_to_move)
def a_put_goes_on_with_its_old_slots(patch: pytest.MonkeyPatch) -> None:
    """Resend a put under the new topology, but to its old replicas."""
    original_init = PutCoordinator.__init__

    def init_with_old_slots(
        self: PutCoordinator,
        context: Any,
        put: ClientPut,
        partition: int,
        slots: ReplicaPlan,
        *rest: Any,
    ) -> None:
        original_init(
            self, context, put, partition, slots.read_plan if put.attempt else slots, *rest
        )

    patch.setattr(PutCoordinator, "__init__", init_with_old_slots)


@caught_by(steered.a_put_is_under_way_when_its_coordinator_gives_the_partition_away)
def stored_put_is_handed_on(patch: pytest.MonkeyPatch) -> None:
    """Forward a restarted put to the current read replicas without marking it as stored."""
    original_restart = RequestRouter._restart

    def as_if_not_stored(self: RequestRouter, request: Any, origin: Origin, now: Any) -> None:
        original_restart(self, request, replace(origin, stored=False), now)

    patch.setattr(RequestRouter, "_restart", as_if_not_stored)


@caught_by(steered.a_put_is_under_way_at_a_stand_in_when_owners_change)
def only_owners_finish_what_they_stored(patch: pytest.MonkeyPatch) -> None:
    """Make a fallback node forward its stored put when the replicas change."""
    original_restart = RequestRouter._restart

    def stored_only_on_replica(self: RequestRouter, request: Any, origin: Origin, now: Any) -> None:
        ring = self._here.ring
        stored = origin.stored and ring.receives_writes(ring.map.partition_of(request.key))
        original_restart(self, request, replace(origin, stored=stored), now)

    patch.setattr(RequestRouter, "_restart", stored_only_on_replica)


@caught_by(steered.a_put_is_under_way_when_its_copy_has_been_brought_home)
def nobody_looks_after_the_copy_of_a_finished_put(patch: pytest.MonkeyPatch) -> None:
    """Ignore a record that a put stores again after the cleanup scan has passed it."""
    patch.setattr(StrayCleanup, "enqueue", lambda *_: None)


@caught_by(steered.a_write_is_acknowledged_by_old_owners_only)
def w_of_all_owners_together(patch: pytest.MonkeyPatch) -> None:
    """Require W acknowledgments from any mix of old and new replicas."""

    def count_all(self: ReplicaPlan, count: int) -> Quorum:
        return Quorum((QuorumGroup(count, self.by_node, len(self.by_node)),), self.by_node)

    patch.setattr(ReplicaPlan, "quorum", count_all)


@caught_by(steered.an_old_owner_sleeps_through_the_move)
def requests_of_any_epoch_are_taken(patch: pytest.MonkeyPatch) -> None:
    """Serve requests that were sent under an older topology."""
    patch.setattr(EpochFence, "admit", lambda self, frame: frame.messages)


@caught_by(steered.former_owners_are_left_with_their_copies)
def nothing_is_brought_home(patch: pytest.MonkeyPatch) -> None:
    """Let former replicas keep their records."""
    patch.setattr(StrayCleanup, "on_tick", lambda self, now: None)


@caught_by(steered.a_hint_is_for_somebody_who_gives_the_partition_away)
def hints_go_to_whoever_still_takes_writes(patch: pytest.MonkeyPatch) -> None:
    """Deliver hints to outgoing replicas, after which the holder drops its record."""
    original_activate = ActiveRing.activate

    def without_final(self: ActiveRing, cluster_map: ClusterMap) -> None:
        original_activate(self, cluster_map)
        self.final_replicas = self.write_replicas

    def skip_offer(*_: Any, **__: Any) -> Task[dict[str, list[bytes]]]:
        yield from ()
        return {}

    patch.setattr(ActiveRing, "activate", without_final)
    patch.setattr(StrayCleanup, "_offer", skip_offer)
    patch.setattr(StrayCleanup, "_is_handed_off", lambda *_: True)


@caught_by(steered.a_row_becomes_thinner)
def only_gainers_are_compared(patch: pytest.MonkeyPatch) -> None:
    """Assume that the remaining replicas have all data."""
    patch.setattr(active, "needs_full_catch_up", lambda old, new, change: False)


@caught_by(steered.a_joiner_is_the_only_one_who_could_stand_in)
def joiners_stand_in(patch: pytest.MonkeyPatch) -> None:
    """Treat joining and leaving nodes as ordinary members."""
    original_activate = ActiveRing.activate

    def without_transitional(self: ActiveRing, cluster_map: ClusterMap) -> None:
        original_activate(self, cluster_map)
        self.transitional = frozenset()

    patch.setattr(ActiveRing, "activate", without_transitional)


@caught_by(steered.a_leaver_keeps_a_hint_for_somebody_who_is_away)
def leavers_wait_for_those_who_are_away(patch: pytest.MonkeyPatch) -> None:
    """Keep a hint until its target has the record."""
    patch.setattr(HintedHandoff, "_abandon_for_decommission", lambda *_: None)


@caught_by(reaping.test_a_copy_that_was_under_way_during_the_first_question_meets_the_tombstone)
def reaping_asks_twice_at_once(patch: pytest.MonkeyPatch) -> None:
    """Send the second tombstone GC query without waiting for in-flight messages."""
    patch.setattr(TombstoneGC, "_message_lifetime_s", lambda self: 0.0)


@caught_by(reaping.test_nothing_is_forgotten_while_a_node_that_owns_nothing_of_it_has_an_old_copy)
def reaping_asks_owners_only(patch: pytest.MonkeyPatch) -> None:
    """Assume that only replicas can have a record of the key."""

    def replicas_only(self: TombstoneGC, _: Any, key: bytes) -> list[str]:
        return [name for name in self._replicas_for(key) if name != self._ring.name]

    patch.setattr(TombstoneGC, "_required_nodes", replicas_only)


@pytest.mark.slow
@pytest.mark.parametrize(
    "schedule",
    [function for function in CAUGHT_BY.values() if not function.__name__.startswith("test_")],
    ids=lambda function: function.__name__,
)
def test_a_move_survives(schedule: Schedule) -> None:
    schedule()


@pytest.mark.slow
@pytest.mark.parametrize("mistake", CAUGHT_BY, ids=lambda mutant: mutant.__name__)
def test_the_schedule_catches(mistake: Mistake, monkeypatch: pytest.MonkeyPatch) -> None:
    mistake(monkeypatch)
    with pytest.raises(AssertionError):
        CAUGHT_BY[mistake]()
