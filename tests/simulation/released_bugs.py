"""Mutants that bring back bugs of earlier releases, or undo one part of a fix.

Unlike most other mutants, these must be found by unmodified seeds.
"""

from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.client import dispatch, replies
from kvctl.client.request import Pending
from kvctl.client.topology_refresh import TopologyRefresher
from kvctl.cluster.membership import lost_nodes, propose
from kvctl_node.causality.dvvset import StoredObject
from kvctl_node.causality.pruning import prune_context
from kvctl_node.coordinator.linearizable import proposer
from kvctl_node.coordinator.scan import ScanCoordinator
from kvctl_node.core.admin.topology import TopologyHandlers
from kvctl_node.core.node import Node
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.protocol.client_messages import ClientDescribe
from kvctl_node.protocol.repair_messages import MerkleState, RepairKeysReply, WitnessReply
from kvctl_node.replication.anti_entropy.responder import AntiEntropyResponder
from kvctl_node.replication.bootstrap import stale_disk_check
from kvctl_node.replication.bootstrap.stale_disk_check import StaleDiskCheck
from kvctl_node.replication.bootstrap.streaming_tracker import StreamingTracker
from kvctl_node.replication.bootstrap.witness import Witness
from kvctl_node.replication.bootstrap.witness_roster import WitnessRoster
from kvctl_node.replication.replica.authority import ReplicaAuthority
from kvctl_node.replication.replica.gc_marks import GcMarks
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.range_losses import RangeLosses


def pruned_actor_mints_again(patch: pytest.MonkeyPatch) -> None:
    """Keep using an actor whose clock entry was pruned, so that its counter restarts."""
    patch.setattr(NodeIdentity, "retain_actor", lambda self, storage, actor, context: actor)


def hard_cap_prunes_needed_entries(patch: pytest.MonkeyPatch) -> None:
    """Prune a clock at four times its limit, even if a replica still has the old versions."""
    prune = Replica._prune_clock

    def prune_at_cap(self: Replica, key: bytes, stored: StoredObject, own_actor: str) -> Any:
        limit = self.limits.clock_entries
        if len(stored.context.vector) <= 4 * limit:
            return prune(self, key, stored, own_actor)
        pruned, dropped = prune_context(
            stored, own_actor=own_actor, entries_max=limit, obsolete=stored.context
        )
        return pruned, {actor for actor, _, _ in dropped}

    patch.setattr(Replica, "_prune_clock", prune_at_cap)


def lost_member_serves_again(patch: pytest.MonkeyPatch) -> None:
    """Treat a member that restarts after it was declared lost like any other."""
    patch.setattr(Node, "_is_fenced", lambda self, name: False)
    patch.setattr(lost_nodes, "block_nodes", lambda *_: None)  # Earlier releases had no block.


def force_removal_asks_a_waiting_node(patch: pytest.MonkeyPatch) -> None:
    """Request the plan from the first remaining node, which refuses until it has caught up."""
    topology_for = TopologyHandlers._topology_for

    def in_configured_order(nodes: Any, request: Any, responses: Any) -> list[str]:
        return [name for name in nodes.names if name in responses and name not in request.remove]

    patch.setattr(propose, "_planners", in_configured_order)
    patch.setattr(
        TopologyHandlers, "_topology_for", lambda self, recovery: topology_for(self, recovery=False)
    )


def backup_ignores_unreachable_fallbacks(patch: pytest.MonkeyPatch) -> None:
    """Assume that every acknowledged write is on W primary replicas."""
    patch.setattr(ScanCoordinator, "_unseen_write_quorum", lambda self, horizon: ())


def client_returns_to_a_node_that_resets(patch: pytest.MonkeyPatch) -> None:
    """Treat a node as healthy as soon as its connection is reopened."""
    patch.setattr(dispatch, "_update_health", lambda node, failure: node.mark_responsive())


def topology_response_proves_health(patch: pytest.MonkeyPatch) -> None:
    """Check a silent node with a topology request, which faults on client links spare."""

    def check_health(self: TopologyRefresher, node: str, now: float) -> None:
        request = ClientDescribe(self._loop.next_id())
        self._loop.submit(Pending(self._loop, request, b"", now, now + 1, now + 1, via=node))

    patch.setattr(replies, "_proves_responsive", lambda *_: True)
    patch.setattr(TopologyRefresher, "_check_health", check_health)


def queueing_uses_up_the_replica_timeout(patch: pytest.MonkeyPatch) -> None:
    """Start a queued Paxos round with whatever is left of one replica timeout."""

    def lifetime_ms(request: Any, timing: Any, now: Any) -> int:
        return min(request.deadline_ms - now.wall_ms, timing.replica_timeout_ms)

    patch.setattr(proposer, "lifetime_ms", lifetime_ms)
    patch.setattr(proposer, "queue_timeout_ms", lambda request, left_ms: left_ms)
    patch.setattr(proposer.Proposer, "_has_time_for_rounds", lambda *_: True)


def loads_never_prune(patch: pytest.MonkeyPatch) -> None:
    """Let every load of a counter or a set add a clock entry for good."""
    patch.setattr(Replica, "prune", lambda self, partition, key, local: local)


def rebuild_counts_a_source_that_skipped_the_range(patch: pytest.MonkeyPatch) -> None:
    """Count every finished exchange, even if its source could not list the range."""
    has_enough = StreamingTracker.has_enough_sources

    def count_all(self: StreamingTracker, partition: int, *, authoritative: Any, sources: Any):
        sources = {*sources, *self._sources}
        return has_enough(self, partition, authoritative=authoritative, sources=sources)

    patch.setattr(StreamingTracker, "has_enough_sources", count_all)


def full_node_refuses_to_send_records(patch: pytest.MonkeyPatch) -> None:
    """Reject a whole repair request on a full disk, including the part that only reads."""
    respond = AntiEntropyResponder.on_repair_keys

    def refuse_if_full(self: AntiEntropyResponder, sender: str, message: Any, now: Any) -> None:
        if self.replica.storage.accepts_writes():
            respond(self, sender, message, now)
        else:
            self.outbox.send(sender, RepairKeysReply(message.id, MerkleState.REFUSED))

    patch.setattr(AntiEntropyResponder, "on_repair_keys", refuse_if_full)


def disk_check_trusts_a_future_watermark(patch: pytest.MonkeyPatch) -> None:
    """Compare timestamps with the GC watermarks even after the clock has been set back."""
    read_age = StaleDiskCheck._read_disk_age
    patch.setattr(
        StaleDiskCheck, "_read_disk_age", lambda self: read_age(self)._replace(reap_consent_ms=0)
    )
    patch.setattr(stale_disk_check, "has_untrusted_version", lambda *_: False)


def disk_check_keeps_no_copy(patch: pytest.MonkeyPatch) -> None:
    """Drop an obsolete record without saving it to lost+found."""
    patch.setattr(StaleDiskCheck, "_preserve", lambda *_: None)


def empty_replicas_vouch_for_deletes(patch: pytest.MonkeyPatch) -> None:
    """Take a missing key for a deleted one, although all of its replicas have lost their data."""
    patch.setattr(RangeLosses, "record", lambda *_: None)


def unfinished_clock_gc_raises_the_watermark(patch: pytest.MonkeyPatch) -> None:
    """Hold a round against a disk although only some members have recorded their consent."""
    judge = Witness._is_obsolete

    def by_consent(self: Witness, key: bytes, stale: Any, query: Any, marks: GcMarks) -> bool:
        marks = replace(marks, prune_watermark_ms=marks.prune_consent_ms)
        return judge(self, key, stale, query, marks)

    patch.setattr(Witness, "_is_obsolete", by_consent)


def suspected_disk_is_no_witness(patch: pytest.MonkeyPatch) -> None:
    """Ignore the complete partitions of a disk that is being checked or rebuilt."""
    update = WitnessRoster.update

    def ignore_suspects(self: WitnessRoster, name: str, reply: Any) -> None:
        update(self, name, reply if reply.current else replace(reply, complete=()))

    patch.setattr(WitnessRoster, "update", ignore_suspects)


def old_copies_clear_each_other(patch: pytest.MonkeyPatch) -> None:
    """Keep a record on the word of any one witness, even a suspected one."""
    patch.setattr(ReplicaAuthority, "current_partitions", lambda self: self.complete)


def unverified_key_disqualifies_a_witness(patch: pytest.MonkeyPatch) -> None:
    """Be a witness for no partition while any one key is unverified."""
    respond = Witness.on_query

    def decline_if_unverified(self: Witness, sender: str, query: Any, now: Any) -> None:
        authority = self.replica.authority
        complete = authority.complete
        authority.complete = frozenset() if authority.unverified_keys else complete
        respond(self, sender, query, now)
        authority.complete = complete

    patch.setattr(Witness, "on_query", decline_if_unverified)


def copy_of_a_single_node_is_not_checked(patch: pytest.MonkeyPatch) -> None:
    """Skip the check if the stale disk's own ring has no other member."""
    begin = StaleDiskCheck.begin

    def skip_if_alone(self: StaleDiskCheck, **options: bool) -> None:
        begin(self, **options)
        if not self._ring.peers():
            self._finish()

    patch.setattr(StaleDiskCheck, "begin", skip_if_alone)


def one_replica_means_no_witness(patch: pytest.MonkeyPatch) -> None:
    """Ask nobody if N is 1, even about a range that has moved to another node."""
    choose = WitnessRoster.witnesses_for
    patch.setattr(
        WitnessRoster,
        "witnesses_for",
        lambda self, partition: [] if self._ring.map.n == 1 else choose(self, partition),
    )


def former_replica_clears_records(patch: pytest.MonkeyPatch) -> None:
    """Stay with a witness after reads have switched, and let it clear the ranges that it lost."""
    respond = Witness.on_query

    def repeat_standing(self: Witness, sender: str, query: Any, now: Any) -> None:
        respond(self, sender, query, now)
        *_, reply = sent = self.outbox.to_peers.get(sender, [None])
        owned = set(self.ring.map.partitions_of(self.ring.name))
        is_serving = self.replica.authority.refusal is None
        if type(reply) is WitnessReply and is_serving and owned.issubset(reply.current):
            had_before = vars(self.replica).setdefault("once_current", set())
            had_before.update(reply.current)
            obsolete = reply.obsolete or (False,) * len(query.records)
            sent[-1] = replace(reply, obsolete=obsolete, current=tuple(sorted(had_before)))

    patch.setattr(Witness, "on_query", repeat_standing)
