"""Mutants: deliberately broken nodes that measure how well the checkers detect bugs.

Each mutant replaces a few methods of the real classes with a plausible bug, most of which have
occurred in real stores. If the simulation misses a mutant, it would also miss the real bug.
"""

from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from kvctl.extensions.simulated_cluster import hosts
from kvctl.extensions.simulated_cluster.hosts import CrashMoment, Host, SimulatedHosts
from kvctl_node.causality import dvvset, idempotency
from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext, Dot
from kvctl_node.causality.dvvset import (
    Sibling,
    StoredObject,
    compute_digest,
    decode_object,
    encode_object,
    merge_objects,
    replace_version,
)
from kvctl_node.causality.expiry import last_expiry_ms
from kvctl_node.causality.idempotency import IdempotencyLog, IdempotencyRecord
from kvctl_node.coordinator import get_batch, put_batch, replica_plan, scan
from kvctl_node.coordinator.batch import RequestBatch
from kvctl_node.coordinator.forward_filter import ForwardFilter
from kvctl_node.coordinator.get import GetCoordinator
from kvctl_node.coordinator.log_trimming import on_stable
from kvctl_node.coordinator.put import PutCoordinator
from kvctl_node.coordinator.quorum import Quorum, QuorumGroup
from kvctl_node.coordinator.read_before_write import PriorRead
from kvctl_node.coordinator.read_resolver import ReadResolver
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.coordinator.validation import RequestValidator
from kvctl_node.core import early_writes
from kvctl_node.core.node import Node
from kvctl_node.errors import CorruptRecordError
from kvctl_node.membership import identity
from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.membership.identity import NodeIdentity, open_identity
from kvctl_node.ports import Instant, Record, StorageEngine
from kvctl_node.protocol.client_messages import ClientPut, PutKind
from kvctl_node.protocol.peer_messages import RelayedPut, ReplicaPut, ReplicaPutAck, ReplicaState
from kvctl_node.protocol.repair_messages import MerkleReply
from kvctl_node.replication import tombstone_gc
from kvctl_node.replication.anti_entropy import exchange, watermark_adoption
from kvctl_node.replication.bootstrap.stale_disk_check import StaleDiskCheck
from kvctl_node.replication.bootstrap.witness import Witness
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.handoff.stray_cleanup import StrayCleanup
from kvctl_node.replication.replica import local_replica as replica
from kvctl_node.replication.replica import overwrite_fixups, range_scan
from kvctl_node.replication.replica.authority import ReplicaAuthority
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.merkle_tree import MerkleTree
from kvctl_node.replication.replica.peer_request_handlers import ReplicaService
from kvctl_node.replication.replica.trim_policy import ProofPlan
from kvctl_node.ring.preference_list import assign_slots

Mutant = Callable[[pytest.MonkeyPatch], None]


def actor_without_epoch(patch: pytest.MonkeyPatch) -> None:
    """Use the bare node name as the actor, so that counters restart at 1 after data loss."""
    patch.setattr(NodeIdentity, "actor", property(lambda self: self.name))
    patch.setattr(NodeIdentity, "actor_for", lambda self, my_actor: my_actor or self.name)


def restored_records_keep_their_actor(patch: pytest.MonkeyPatch) -> None:
    """Let a record restored from a backup continue from the counter in the backup."""
    patch.setattr(NodeIdentity, "actor_for", lambda self, my_actor: my_actor or self.actor)


def clock_without_detached_dots(patch: pytest.MonkeyPatch) -> None:
    """Use a plain vector clock, in which seeing n1:7 implies having seen n1:1 to n1:6."""

    def with_dot(self: CausalContext, actor: str, counter: int, stamp_ms: int) -> CausalContext:
        return self.union(CausalContext(((actor, counter, stamp_ms),)))

    patch.setattr(CausalContext, "with_dot", with_dot)


def context_widened_without_new_dot(patch: pytest.MonkeyPatch) -> None:
    """Let an overwrite supersede versions that arrived meanwhile without creating a new dot."""
    success = PutCoordinator._success

    def widen(self: PutCoordinator) -> Any:
        request, here = self._request, self.here
        record = here.storage.get(self._partition, request.key)
        if request.kind == PutKind.OVERWRITE and record is not None:
            stored = decode_object(record.content)
            own_siblings = [
                sibling
                for sibling in stored.siblings
                if sibling.request == (request.client, request.sequence)
            ]
            if own_siblings and len(stored.siblings) > 1:
                content = encode_object(StoredObject(stored.context, tuple(own_siblings)))
                widened = Record(content, compute_digest(content), record.recent, record.my_actor)
                here.storage.put(self._partition, request.key, widened)
                here.replica.merkle.on_change(self._partition, request.key, record, widened)
        return success(self)

    patch.setattr(PutCoordinator, "_success", widen)


def delete_skips_tombstone(patch: pytest.MonkeyPatch) -> None:
    """Remove the key instead of storing a tombstone."""
    store = Replica.store

    def store_and_drop(self: Replica, partition: int, key: bytes, *rest: Any) -> None:
        store(self, partition, key, *rest)
        _, record, stored = rest
        if stored.deleted:
            self.storage.drop(partition, key)
            self.merkle.on_change(partition, key, record, None)

    patch.setattr(Replica, "store", store_and_drop)


def write_quorum_counts_a_node_twice(patch: pytest.MonkeyPatch) -> None:
    """Count acknowledgments instead of distinct acknowledging nodes."""

    def add_ack(self: Quorum, node: str) -> bool:
        self.acked.append(node)
        self.is_reached = len(self.acked) >= self.needed
        return True

    patch.setattr(Quorum, "add_ack", add_ack)


def merge_keeps_one_sibling(patch: pytest.MonkeyPatch) -> None:
    """Resolve concurrent versions by last-write-wins."""
    merge = merge_objects

    def merge_to_one(left: StoredObject, right: StoredObject, requests: Any = ()) -> StoredObject:
        merged = merge(left, right, requests)
        return StoredObject(merged.context, merged.siblings[-1:])

    patch.setattr(replica, "merge_objects", merge_to_one)


def response_sent_before_commit(patch: pytest.MonkeyPatch) -> None:
    """Send a turn's messages before its writes are durable."""

    def complete(
        self: SimulatedHosts, host: Host, node: Node, now: Any, death: CrashMoment | None
    ) -> None:
        node.meter.end_turn(now.monotonic_s, now.wall_ms)
        self.flush(host, node)
        host.storage.commit()

    patch.setattr(SimulatedHosts, "_complete", complete)


def replica_acks_before_its_sync(patch: pytest.MonkeyPatch) -> None:
    """Let acknowledgments leave with the replica writes."""
    patch.setattr(early_writes, "_WRITES", early_writes._WRITES | {ReplicaPutAck})


def _raise_epoch_instead_of_retiring(patch: pytest.MonkeyPatch) -> None:
    def raise_only(self: NodeIdentity, storage: StorageEngine, *, above: int, gap: int = 0) -> None:
        self.raise_actor_epoch(storage, above=above)

    patch.setattr(NodeIdentity, "retire_actors", raise_only)


def keys_keep_their_actor_after_power_failure(patch: pytest.MonkeyPatch) -> None:
    """Only raise the actor epoch, so that an existing key reuses the dot of a lost commit."""
    _raise_epoch_instead_of_retiring(patch)


def counters_keep_their_actor_after_power_failure(patch: pytest.MonkeyPatch) -> None:
    """Only raise the actor epoch, so that a counter reuses the dot of a lost increment."""
    _raise_epoch_instead_of_retiring(patch)


def failed_sync_is_taken_for_a_kill(patch: pytest.MonkeyPatch) -> None:
    """Keep the actors after any exit, unless the host has rebooted."""
    patch.setattr(identity, "_is_last_process", lambda storage, nonce: True)


def retry_creates_new_version(patch: pytest.MonkeyPatch) -> None:
    """Treat a retried put as a new put."""

    def write_again(self: PutCoordinator, prior: PriorRead, now: Any) -> None:
        self._write_new_version(prior, now)

    patch.setattr(PutCoordinator, "_write_after_read", write_again)


def other_attempts_not_superseded(patch: pytest.MonkeyPatch) -> None:
    """Supersede only the observed attempt of a retried write, and not its other dots."""
    patch.setattr(dvvset, "find_superseded_attempts", lambda *_: set())


def only_latest_request_id_kept(patch: pytest.MonkeyPatch) -> None:
    """Discard a request ID at the next put.

    The bug is that a replica may still hold another dot of that request.
    """

    def with_request(self: IdempotencyLog, applied: IdempotencyRecord, **_: Any) -> IdempotencyLog:
        return IdempotencyLog(0, (applied,))

    patch.setattr(IdempotencyLog, "with_request", with_request)


def cap_evicts_without_raising_floor(patch: pytest.MonkeyPatch) -> None:
    """Evict request IDs purely by age, even if a replica may hold another dot of the request."""

    def newest_half(
        floor_ms: int, applied: list[IdempotencyRecord], entries_max: int
    ) -> IdempotencyLog:
        cap = idempotency.HARD_CAP_FACTOR * entries_max
        return IdempotencyLog(
            floor_ms, tuple(applied[-cap // 2 :] if len(applied) > cap else applied)
        )

    patch.setattr(idempotency, "_apply_hard_cap", newest_half)


def cap_evicts_retried_requests(patch: pytest.MonkeyPatch) -> None:
    """Raise the floor correctly, but also evict the IDs of retried requests."""

    def newest_half(
        floor_ms: int, applied: list[IdempotencyRecord], entries_max: int
    ) -> IdempotencyLog:
        cap = idempotency.HARD_CAP_FACTOR * entries_max
        if len(applied) <= cap:
            return IdempotencyLog(floor_ms, tuple(applied))
        evicted, kept = applied[: -cap // 2], applied[-cap // 2 :]
        return IdempotencyLog(max(floor_ms, evicted[-1].stamp_ms), tuple(kept))

    patch.setattr(idempotency, "_apply_hard_cap", newest_half)


def log_is_trimmed_before_it_is_stable(patch: pytest.MonkeyPatch) -> None:
    """Trim a log as soon as its put succeeds, even if a replica holds another dot of a request."""
    succeed = PutCoordinator._succeed

    def succeed_and_trim(self: PutCoordinator) -> None:
        succeed(self)
        self.here.replica.stability.is_cluster_clean = True
        minted = msgspec.structs.replace(self._minted, proof_plan=ProofPlan.TRIM)
        on_stable(
            self, self._plan, [(self._partition, self._request.key, minted)], is_overwrite=False
        )
        self.here.replica.stability.mark_unstable(self._request.key)

    patch.setattr(PutCoordinator, "_succeed", succeed_and_trim)


def expired_requests_are_served(patch: pytest.MonkeyPatch) -> None:
    """Let a node that was paused apply requests whose deadlines have passed."""
    init = PutCoordinator.__init__

    def init_with_new_deadline(self: PutCoordinator, here: Any, request: Any, *rest: Any) -> None:
        deadline_ms = rest[-1].wall_ms + here.timing.replica_timeout_ms
        init(self, here, msgspec.structs.replace(request, deadline_ms=deadline_ms), *rest)

    validate = RequestValidator.validate

    def validate_with_new_deadline(self: RequestValidator, request: Any, now: Any) -> Any:
        if isinstance(request, ClientPut):
            request = msgspec.structs.replace(request, deadline_ms=now.wall_ms)
        return validate(self, request, now)

    patch.setattr(RequestValidator, "validate", validate_with_new_deadline)
    patch.setattr(PutCoordinator, "__init__", init_with_new_deadline)


def duplicate_forward_is_served_again(patch: pytest.MonkeyPatch) -> None:
    """Treat a forwarded request that the network duplicated as a second request."""
    patch.setattr(ForwardFilter, "_is_duplicate", lambda self, sender, message: False)


def corrupt_record_counts_as_absent(patch: pytest.MonkeyPatch) -> None:
    """Treat a primary replica's non-authoritative response as "not found"."""

    add = GetCoordinator._add_response

    def add_absent(self: GetCoordinator, node: str, state: int, *record: bytes) -> None:
        keeps_state = state != ReplicaState.NOT_AUTHORITATIVE or node in self._plan.fallbacks
        add(self, node, state if keeps_state else ReplicaState.ABSENT, *record)

    patch.setattr(GetCoordinator, "_add_response", add_absent)


def fallback_miss_counts_as_absent(patch: pytest.MonkeyPatch) -> None:
    """Count a fallback node's miss as evidence that the key does not exist."""
    read_for_quorum = Replica.read_for_quorum

    def report_absent(self: Replica, partition: int, key: bytes) -> tuple[Record | None, bool]:
        record, counts = read_for_quorum(self, partition, key)
        return record, counts or (record is None and partition not in self.merkle.corrupt)

    patch.setattr(Replica, "read_for_quorum", report_absent)


def hint_is_deleted_when_sent(patch: pytest.MonkeyPatch) -> None:
    """Delete a hint without waiting for the acknowledgment."""
    send = HintedHandoff._send_batch

    def send_and_forget(self: HintedHandoff, *arguments: Any) -> dict[int, Any]:
        for sent in send(self, *arguments).values():
            self.remove_hint(sent.entry)
        return {}

    patch.setattr(HintedHandoff, "_send_batch", send_and_forget)


def unreadable_record_loses_its_hint(patch: pytest.MonkeyPatch) -> None:
    """Drop a hint at the first read error, although its record may be intact."""
    next_hints = HintedHandoff._next_hints

    def drop_unreadable(self: HintedHandoff, target: str, queue: Any, size: int, now: Any) -> Any:
        for entry in self._storage.hints.page(target, queue.cursor, size):
            try:
                self._storage.get(entry.partition, entry.key)
            except CorruptRecordError:
                self._restore_hint(target, entry, None, now)
        return next_hints(self, target, queue, size, now)

    patch.setattr(HintedHandoff, "_next_hints", drop_unreadable)
    patch.setattr(HintedHandoff, "requeue_orphans", lambda *_: True)  # It would undo the damage.


def fallback_stores_no_hint(patch: pytest.MonkeyPatch) -> None:
    """Let a fallback node acknowledge a write without storing a hint for the primary replica."""
    store_hints = HintedHandoff.store_hints

    def skip_counted(self: HintedHandoff, *args: Any, counted: bool, **kwargs: Any) -> None:
        if not counted:
            store_hints(self, *args, counted=counted, **kwargs)

    patch.setattr(HintedHandoff, "store_hints", skip_counted)


def blocking_read_repairs_only_r_replicas(patch: pytest.MonkeyPatch) -> None:
    """Make a blocking read wait for only R replicas, like an ordinary read."""
    patch.setattr(GetCoordinator, "_blocking_quorum_size", lambda self: self._r)


def replacement_dot_is_unmarked(patch: pytest.MonkeyPatch) -> None:
    """Leave a replacement dot unlinked, so that superseding the original does not supersede it."""

    def replace_unmarked(
        stored: StoredObject, dot: Dot, known: StoredObject, *, stamp_ms: int
    ) -> tuple[StoredObject, Sibling]:
        replaced, second = replace_version(stored, dot, known, stamp_ms=stamp_ms)
        unmarked = tuple(
            msgspec.structs.replace(sibling, replaces=0) if sibling == second else sibling
            for sibling in replaced.siblings
        )
        return StoredObject(replaced.context, unmarked, replaced.overtaken), second

    patch.setattr(overwrite_fixups, "replace_version", replace_unmarked)


def replacement_supersedes_permanently(patch: pytest.MonkeyPatch) -> None:
    """Let two concurrent writers that both replace their dots supersede each other's writes."""

    def replace_permanently(
        stored: StoredObject, dot: Dot, known: StoredObject, *, stamp_ms: int
    ) -> tuple[StoredObject, Sibling]:
        replaced, second = replace_version(stored, dot, known, stamp_ms=stamp_ms)
        return StoredObject(replaced.context, replaced.siblings), second

    patch.setattr(overwrite_fixups, "replace_version", replace_permanently)


def overwrite_ignores_other_replicas(patch: pytest.MonkeyPatch) -> None:
    """Make an overwrite supersede only the versions that its coordinator has."""
    patch.setattr(ReadResolver, "has_versions_beyond", lambda self, stored: False)


def overwrite_stops_reading_too_early(patch: pytest.MonkeyPatch) -> None:
    """Stop waiting for an overwrite's read responses as soon as R primaries cannot be reached."""

    def suffices(self: ReadResolver, *, sloppy: bool) -> bool:
        return self.quorum.is_reached or (sloppy and self.quorum.is_missed)

    patch.setattr(ReadResolver, "has_enough_responses", suffices)


def repaired_record_is_trusted_immediately(patch: pytest.MonkeyPatch) -> None:
    """Trust a corrupt record as soon as it has been restored from a single replica."""
    patch.setattr(ReplicaAuthority, "mark_unverified", lambda self, key: None)


def restored_backup_treated_as_restart(patch: pytest.MonkeyPatch) -> None:
    """Use a restored data directory as if the node had only restarted."""

    def open_regardless(storage: StorageEngine, **options: Any) -> NodeIdentity:
        return open_identity(storage, **{**options, "disk_doubt": None})

    patch.setattr(hosts, "open_identity", open_regardless)


def stale_disk_is_not_checked(patch: pytest.MonkeyPatch) -> None:
    """Merge a backup's records even if the other replicas have since reaped their tombstones."""
    patch.setattr(StaleDiskCheck, "begin", StaleDiskCheck._finish)


def shared_actor_proves_no_reap(patch: pytest.MonkeyPatch) -> None:
    """Keep a stale record if the witness's context for the key has one of its actors."""
    is_obsolete = Witness._is_obsolete

    def unless_shared(self: Witness, key: bytes, stale: CausalContext, *rest: Any) -> bool:
        record = self.replica.read_or_none(self.ring.map.partition_of(key), key)
        local = decode_object(record.content).context if record else CausalContext()
        is_shared = any(local.highest_counter(actor) for actor, _, _ in stale.vector)
        return not is_shared and is_obsolete(self, key, stale, *rest)

    patch.setattr(Witness, "_is_obsolete", unless_shared)


def clock_follows_the_nodes_it_hears(patch: pytest.MonkeyPatch) -> None:
    """Use the median of the clocks that a node can see, even if they are not a majority."""

    def follow_median(self: ClusterClock) -> None:
        offsets_ms = sorted([0, *self._offsets_ms.values()])
        self._adjust_to(offsets_ms[len(offsets_ms) // 2])

    patch.setattr(ClusterClock, "_update_correction", follow_median)


def restarted_node_trusts_its_clock(patch: pytest.MonkeyPatch) -> None:
    """Let a node without a majority serve by its own clock, whatever its peers report."""
    patch.setattr(ClusterClock, "agreed_correction_ms", None)
    never = property(lambda self: False, lambda self, value: None)
    patch.setattr(ClusterClock, "is_disputed", never, raising=False)


def sleep_is_taken_for_a_clock_step(patch: pytest.MonkeyPatch) -> None:
    """Compare the wall clock with the monotonic clock, which stands still during a sleep."""
    patch.setattr(Instant, "since_boot_s", property(lambda self: self.monotonic_s))


def new_replica_lacks_reap_watermark(patch: pytest.MonkeyPatch) -> None:
    """Let a replica that gained a range after tombstone GC accept stale records in that range."""
    adopt = watermark_adoption.adopt_watermarks

    def adopt_others(local: Replica, closing: MerkleReply) -> None:
        adopt(local, msgspec.structs.replace(closing, reap_watermark_ms=0))

    patch.setattr(exchange, "adopt_watermarks", adopt_others)


def grace_period_runs_from_the_expiry(patch: pytest.MonkeyPatch) -> None:
    """Reap a value that was written with an expiry in the past without waiting."""
    is_reapable = tombstone_gc.is_reapable

    def ignore_write_time(stored: StoredObject, now: Any, grace_ms: int) -> bool:
        if stored.deleted:
            return is_reapable(stored, now, grace_ms)
        return bool(now.wall_ms - last_expiry_ms(stored) > grace_ms)

    patch.setattr(tombstone_gc, "is_reapable", ignore_write_time)


def replacement_dot_loses_the_expiry(patch: pytest.MonkeyPatch) -> None:
    """Make a value permanent when its overwrite receives a replacement dot."""
    patch.setattr(dvvset, "make_tail", lambda basis, expires_ms: basis)


def batched_get_shows_expired_values(patch: pytest.MonkeyPatch) -> None:
    """Hide expired versions only from gets that are coordinated individually."""
    patch.setattr(get_batch, "hide_expired", lambda content, now_ms: content)


def batched_put_ignores_its_context(patch: pytest.MonkeyPatch) -> None:
    """Store a batched put or restore as if it were blind."""
    patch.setattr(put_batch, "decode_token", lambda token, cluster_id, key: EMPTY_CONTEXT)


def batch_ack_ignores_exceptions(patch: pytest.MonkeyPatch) -> None:
    """Treat a replica's acknowledgment of a batch as covering every request in the batch."""
    on_ack = RequestBatch._on_ack

    def ack_all(self: RequestBatch[Any], sender: str, except_indices: Any, now: Any) -> None:
        on_ack(self, sender, (), now)

    patch.setattr(RequestBatch, "_on_ack", ack_all)


def fallback_from_another_dc(patch: pytest.MonkeyPatch) -> None:
    """Choose the next node on the ring as the fallback, regardless of its data center."""
    patch.setattr(
        replica_plan,
        "assign_slots",
        lambda preference, unreachable, dcs: assign_slots(preference, unreachable),
    )


def relay_acks_before_storing(patch: pytest.MonkeyPatch) -> None:
    """Acknowledge a put from another data center immediately, and store it with the next put."""
    pending: dict[int, Any] = {}

    def ack_first(self: ReplicaService, _: str, message: RelayedPut, now: Any) -> None:
        self._outbox.send_to_all(message.onward, RelayedPut(message.origin, message.put))
        self._outbox.send(message.origin, ReplicaPutAck(message.put.id))
        previous, pending[id(self)] = pending.get(id(self)), message.put
        if isinstance(previous, ReplicaPut):
            self.on_replica_put(message.origin, previous, now)

    patch.setattr(ReplicaService, "on_relayed_put", ack_first)


def each_level_counts_global_majority(patch: pytest.MonkeyPatch) -> None:
    """Let acknowledgments from one data center make up for those missing from another."""

    quorum = ReplicaPlan.quorum

    def count_all(self: ReplicaPlan, count: int) -> Quorum:
        needed = quorum(self, count).needed
        return Quorum((QuorumGroup(needed, self.by_node, self.size),), self.by_node)

    patch.setattr(ReplicaPlan, "quorum", count_all)


def leaving_node_drops_undelivered_records(patch: pytest.MonkeyPatch) -> None:
    """Drop a stray after one attempt to hand it off, if the node is being decommissioned."""
    is_handed_off = StrayCleanup._is_handed_off
    patch.setattr(
        StrayCleanup,
        "_is_handed_off",
        lambda self, stray: self._ring.is_decommissioning or is_handed_off(self, stray),
    )


def sender_reads_only_its_first_span(patch: pytest.MonkeyPatch) -> None:
    """Send hashes that match, but no records beyond the first range that the node omits."""
    spans_to_read = range_scan._spans_to_read
    patch.setattr(range_scan, "_spans_to_read", lambda *args: list(spans_to_read(*args))[:1])


def differing_hash_counts_as_a_match(patch: pytest.MonkeyPatch) -> None:
    """Accept any hash for a range whose records some replica has sent."""
    range_hashes = range_scan.range_hashes
    patch.setattr(range_scan, "range_hashes", lambda *args: dict.fromkeys(range_hashes(*args), b""))


def unbuilt_range_has_a_hash(patch: pytest.MonkeyPatch) -> None:
    """Let a restarted node report the zeros of an unbuilt range as its hash."""
    patch.setattr(MerkleTree, "is_built", lambda self, partition: True)


def hashes_replace_a_silent_sender(patch: pytest.MonkeyPatch) -> None:
    """Compare the hashes of a range only if some of its records have arrived."""
    find_unmatched = scan.find_unmatched

    def among_sent(pages: Any, horizon: Any) -> dict[str, set[int]]:
        sent = {entry.partition for page in pages.values() for entry in page.entries}
        unmatched = find_unmatched(pages, horizon)
        return {node: left for node, ranges in unmatched.items() if (left := ranges & sent)}

    patch.setattr(scan, "find_unmatched", among_sent)
