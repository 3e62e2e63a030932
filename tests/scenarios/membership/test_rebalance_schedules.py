"""Tests that rebalancing survives each scripted schedule and that each mutant fails one."""

from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl_node.config import TimingConfig
from kvctl_node.coordinator.base import Origin
from kvctl_node.coordinator.put import PutCoordinator
from kvctl_node.coordinator.quorum import Quorum, QuorumGroup
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.coordinator.routing import RequestRouter
from kvctl_node.core.admission_control import EpochFence
from kvctl_node.protocol.client_messages import ClientPut
from kvctl_node.replication.bootstrap.streaming_tracker import StreamingTracker
from kvctl_node.replication.coroutine_task import Task
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.handoff.stray_cleanup import StrayCleanup
from kvctl_node.replication.tombstone_gc import TombstoneGC
from kvctl_node.topology import active_ring
from kvctl_node.topology.active_ring import ActiveRing
from kvctl_node.topology.cluster_map import ClusterMap
from tests.scenarios.membership import rebalance_schedules as steered
from tests.scenarios.membership.rebalance_schedules import Schedule
from tests.scenarios.repair import test_tombstone_gc as reaping

Mutant = Callable[[pytest.MonkeyPatch], None]
CAUGHT_BY: dict[Mutant, Schedule] = {}


def caught_by(schedule: Schedule) -> Callable[[Mutant], Mutant]:
    """Register the decorated mutant together with the schedule that must catch it."""

    def register(mutant: Mutant) -> Mutant:
        CAUGHT_BY[mutant] = schedule
        return mutant

    return register


@caught_by(steered.reads_use_old_replicas_during_bootstrap)
def reads_use_pending_replicas(patch: pytest.MonkeyPatch) -> None:
    """Send reads to the new replicas as soon as the change begins."""
    patch.setattr(ClusterMap, "read_placement", property(lambda self: self.new or self.old))


@caught_by(steered.pending_replica_reaches_only_stale_replica)
def bootstrap_ends_after_one_exchange(patch: pytest.MonkeyPatch) -> None:
    """Consider a range bootstrapped after an exchange with any single replica."""
    patch.setattr(StreamingTracker, "_is_bootstrapped", lambda self, _: bool(self._sources))


@caught_by(steered.pending_replica_exchanged_before_the_move)
def earlier_exchanges_count(patch: pytest.MonkeyPatch) -> None:
    """Count exchanges from an earlier topology toward bootstrap."""

    def remember(self: StreamingTracker, peer: str, session: int, closing: Any, **_: Any) -> None:
        self._sources[peer] = frozenset(closing.unproven)
        if self.trigger:
            self._update_progress()

    patch.setattr(StreamingTracker, "_clear_sources", lambda self: None)
    patch.setattr(StreamingTracker, "on_exchange_complete", remember)


@caught_by(steered.put_in_flight_when_move_begins)
def restarted_put_keeps_old_replicas(patch: pytest.MonkeyPatch) -> None:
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


@caught_by(steered.put_in_flight_when_coordinator_loses_range)
def stored_put_is_forwarded(patch: pytest.MonkeyPatch) -> None:
    """Forward a restarted put to the current read replicas without marking it as stored."""
    original_restart = RequestRouter._restart

    def as_if_not_stored(self: RequestRouter, request: Any, origin: Origin, now: Any) -> None:
        original_restart(self, request, replace(origin, stored=False), now)

    patch.setattr(RequestRouter, "_restart", as_if_not_stored)


@caught_by(steered.put_in_flight_on_fallback_when_replicas_change)
def fallback_forwards_stored_put(patch: pytest.MonkeyPatch) -> None:
    """Make a fallback node forward its stored put when the replicas change."""
    original_restart = RequestRouter._restart

    def stored_only_on_replica(self: RequestRouter, request: Any, origin: Origin, now: Any) -> None:
        ring = self._here.ring
        stored = origin.stored and ring.receives_writes(ring.map.partition_of(request.key))
        original_restart(self, request, replace(origin, stored=stored), now)

    patch.setattr(RequestRouter, "_restart", stored_only_on_replica)


@caught_by(steered.put_in_flight_after_stray_cleanup)
def late_stray_record_is_not_queued(patch: pytest.MonkeyPatch) -> None:
    """Ignore a record that a put stores again after the cleanup scan has passed it."""
    patch.setattr(StrayCleanup, "enqueue", lambda *_: None)


@caught_by(steered.write_acknowledged_only_by_old_replicas)
def w_counts_old_and_new_replicas_together(patch: pytest.MonkeyPatch) -> None:
    """Require W acknowledgments from any mix of old and new replicas."""

    def count_all(self: ReplicaPlan, count: int) -> Quorum:
        return Quorum((QuorumGroup(count, self.by_node, len(self.by_node)),), self.by_node)

    patch.setattr(ReplicaPlan, "quorum", count_all)


@caught_by(steered.old_replica_misses_the_move)
def epoch_fence_is_disabled(patch: pytest.MonkeyPatch) -> None:
    """Serve requests that were sent under an older topology."""
    patch.setattr(EpochFence, "admit", lambda self, frame: frame.messages)


@caught_by(steered.former_replica_holds_stray_record)
def stray_cleanup_is_disabled(patch: pytest.MonkeyPatch) -> None:
    """Let former replicas keep their records."""
    patch.setattr(StrayCleanup, "on_tick", lambda self, now: None)


@caught_by(steered.hint_target_loses_range)
def hints_go_to_any_write_replica(patch: pytest.MonkeyPatch) -> None:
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


@caught_by(steered.replica_set_shrinks)
def only_pending_replicas_catch_up(patch: pytest.MonkeyPatch) -> None:
    """Assume that the remaining replicas have all data."""
    patch.setattr(active_ring, "needs_full_catch_up", lambda old, new, change: False)


@caught_by(steered.joining_node_is_only_possible_fallback)
def joining_nodes_act_as_fallbacks(patch: pytest.MonkeyPatch) -> None:
    """Treat joining and leaving nodes as ordinary members."""
    original_activate = ActiveRing.activate

    def without_transitional(self: ActiveRing, cluster_map: ClusterMap) -> None:
        original_activate(self, cluster_map)
        self.transitional = frozenset()

    patch.setattr(ActiveRing, "activate", without_transitional)


@caught_by(steered.leaving_node_has_hint_for_down_node)
def decommission_waits_for_down_nodes(patch: pytest.MonkeyPatch) -> None:
    """Keep a hint until its target has the record."""
    patch.setattr(HintedHandoff, "_abandon_for_decommission", lambda *_: None)


@caught_by(reaping.test_record_in_flight_during_first_query_is_superseded_by_tombstone)
def tombstone_gc_does_not_pause(patch: pytest.MonkeyPatch) -> None:
    """Send the second tombstone GC query without waiting for in-flight messages."""
    patch.setattr(TimingConfig, "message_lifetime_s", 0.0)


@caught_by(reaping.test_tombstone_is_kept_while_non_replica_has_old_record)
def tombstone_gc_queries_only_replicas(patch: pytest.MonkeyPatch) -> None:
    """Make tombstone GC query only the key's replicas, as if no other node could hold it."""

    def replicas_only(self: TombstoneGC, node: str, _: Any, key: bytes) -> bool:
        return node in self._replicas_for(key)

    patch.setattr(TombstoneGC, "_must_confirm", replicas_only)


@pytest.mark.sample(every=5, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize(
    "schedule",
    [function for function in CAUGHT_BY.values() if not function.__name__.startswith("test_")],
    ids=lambda function: function.__name__,
)
def test_rebalance_survives_schedule(schedule: Schedule) -> None:
    schedule()


@pytest.mark.sample(every=4)
@pytest.mark.slow
@pytest.mark.parametrize("mistake", CAUGHT_BY, ids=lambda mutant: mutant.__name__)
def test_schedule_catches_mutant(mistake: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mistake(monkeypatch)
    with pytest.raises(AssertionError):
        CAUGHT_BY[mistake]()
