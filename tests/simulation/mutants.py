"""Deliberately broken nodes: what the checkers are worth is what they catch of these.

Each variant replaces a few methods of the real classes by a plausible mistake, most of them made by
some real store at some time. A simulation that lets one pass would let that mistake pass.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from kvctl.sim import hosts
from kvctl.sim.hosts import CrashPoint, Host, SimulatedHosts
from kvctl_node.causality import dvvset, idempotency
from kvctl_node.causality.causal_context import CausalContext, Dot
from kvctl_node.causality.dvvset import (
    Sibling,
    StoredObject,
    compute_digest,
    decode_object,
    encode_object,
    merge_objects,
    replace_version,
)
from kvctl_node.causality.idempotency import IdempotencyLog, IdempotencyRecord
from kvctl_node.coordinator import replica_plan
from kvctl_node.coordinator.batch import RequestBatch
from kvctl_node.coordinator.get import GetCoordinator
from kvctl_node.coordinator.put import PutCoordinator
from kvctl_node.coordinator.quorum import Quorum, QuorumGroup
from kvctl_node.coordinator.read_before_write import PriorRead
from kvctl_node.coordinator.read_resolver import ReadResolver
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.coordinator.routing import RequestRouter
from kvctl_node.coordinator.validation import RequestValidator
from kvctl_node.core.node import Node
from kvctl_node.membership.identity import NodeIdentity, open_identity
from kvctl_node.ports import Record, StorageEngine
from kvctl_node.protocol.client_messages import ClientPut, PutKind
from kvctl_node.protocol.peer_messages import RelayedPut, ReplicaPut, ReplicaPutAck, ReplicaState
from kvctl_node.replication.anti_entropy import exchange
from kvctl_node.replication.bootstrap.stale_disk_scrub import StaleDiskScrub
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica import local_replica as replica
from kvctl_node.replication.replica import overwrite_fixups
from kvctl_node.replication.replica.authority import ReplicaAuthority
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.service import ReplicaService
from kvctl_node.ring.preference_list import assign_slots

Variant = Callable[[pytest.MonkeyPatch], None]


def actor_without_epoch(patch: pytest.MonkeyPatch) -> None:
    """A node mints under its bare name: after it lost copies, it counts from one again."""
    patch.setattr(NodeIdentity, "actor", property(lambda self: self.name))
    patch.setattr(NodeIdentity, "actor_for", lambda self, my_actor: my_actor or self.name)


def copies_of_an_old_disk_keep_their_actor(patch: pytest.MonkeyPatch) -> None:
    """A copy from a backup goes on counting where it was when the backup was made."""
    patch.setattr(NodeIdentity, "actor_for", lambda self, my_actor: my_actor or self.actor)


def clock_without_detached_dots(patch: pytest.MonkeyPatch) -> None:
    """A bare vector clock: to have seen n1:7 means to have seen n1:1 to n1:6."""

    def with_dot(self: CausalContext, actor: str, counter: int, stamp_ms: int) -> CausalContext:
        return self.union(CausalContext(((actor, counter, stamp_ms),)))

    patch.setattr(CausalContext, "with_dot", with_dot)


def context_widened_around_an_existing_dot(patch: pytest.MonkeyPatch) -> None:
    """An overwriting put covers what arrived meanwhile without minting a new dot for that."""
    success = PutCoordinator._success

    def widen(self: PutCoordinator) -> Any:
        request, here = self._request, self.here
        record = here.storage.get(self._partition, request.key)
        if request.kind == PutKind.OVERWRITE and record is not None:
            stored = decode_object(record.content)
            mine = [
                one for one in stored.siblings if one.request == (request.client, request.sequence)
            ]
            if mine and len(stored.siblings) > 1:
                content = encode_object(StoredObject(stored.context, tuple(mine)))
                widened = Record(content, compute_digest(content), record.recent, record.my_actor)
                here.storage.put(self._partition, request.key, widened)
                here.replica.merkle.on_change(self._partition, request.key, record, widened)
        return success(self)

    patch.setattr(PutCoordinator, "_success", widen)


def delete_drops_the_row(patch: pytest.MonkeyPatch) -> None:
    """A tombstone is not stored; the key is removed instead."""
    store = Replica.store

    def store_and_drop(self: Replica, partition: int, key: bytes, *rest: Any) -> None:
        store(self, partition, key, *rest)
        _, record, stored = rest
        if stored.deleted:
            self.storage.drop(partition, key)
            self.merkle.on_change(partition, key, record, None)

    patch.setattr(Replica, "store", store_and_drop)


def write_quorum_counts_a_node_twice(patch: pytest.MonkeyPatch) -> None:
    """Acknowledgements are counted, not acknowledging nodes."""

    def add_ack(self: Quorum, node: str) -> bool:
        self.acked.append(node)
        self.is_reached = len(self.acked) >= self.needed
        return True

    patch.setattr(Quorum, "add_ack", add_ack)


def merge_keeps_one_sibling(patch: pytest.MonkeyPatch) -> None:
    """The last writer wins: of concurrent versions the youngest stays."""
    merge = merge_objects

    def merge_to_one(left: StoredObject, right: StoredObject, requests: Any = ()) -> StoredObject:
        merged = merge(left, right, requests)
        return StoredObject(merged.context, merged.siblings[-1:])

    patch.setattr(replica, "merge_objects", merge_to_one)


def answer_before_the_commit(patch: pytest.MonkeyPatch) -> None:
    """What a turn has to say is sent before what it says is durable."""

    def complete(self: SimulatedHosts, host: Host, node: Node, death: CrashPoint | None) -> None:
        self.flush(host, node)
        host.storage.commit()

    patch.setattr(SimulatedHosts, "_complete", complete)


def retry_mints_again(patch: pytest.MonkeyPatch) -> None:
    """A retried put is a new put."""

    def settle(self: PutCoordinator, prior: PriorRead, now: Any) -> None:
        self._write_new_version(prior, now)

    patch.setattr(PutCoordinator, "_write_after_read", settle)


def one_dot_of_a_request_ends_alone(patch: pytest.MonkeyPatch) -> None:
    """Whoever supersedes a retried write has superseded only the attempt that was seen."""
    patch.setattr(dvvset, "find_superseded_attempts", lambda *_: set())


def requests_are_forgotten_at_once(patch: pytest.MonkeyPatch) -> None:
    """A request is remembered until the next put, whoever else may hold another dot of it."""

    def with_request(self: IdempotencyLog, applied: IdempotencyRecord, **_: Any) -> IdempotencyLog:
        return IdempotencyLog(0, (applied,))

    patch.setattr(IdempotencyLog, "with_request", with_request)


def cap_takes_the_oldest_requests(patch: pytest.MonkeyPatch) -> None:
    """What is too much to remember goes by age, whoever may hold another dot of it."""

    def younger_half(
        floor_ms: int, applied: list[IdempotencyRecord], entries_max: int
    ) -> IdempotencyLog:
        cap = idempotency.HARD_CAP_FACTOR * entries_max
        return IdempotencyLog(
            floor_ms, tuple(applied[-cap // 2 :] if len(applied) > cap else applied)
        )

    patch.setattr(idempotency, "_apply_hard_cap", younger_half)


def cap_evicts_retried_requests(patch: pytest.MonkeyPatch) -> None:
    """The cap raises the floor as it should, but also evicts the IDs of retried requests."""

    def newest_half(
        floor_ms: int, applied: list[IdempotencyRecord], entries_max: int
    ) -> IdempotencyLog:
        cap = idempotency.HARD_CAP_FACTOR * entries_max
        if len(applied) <= cap:
            return IdempotencyLog(floor_ms, tuple(applied))
        evicted, kept = applied[: -cap // 2], applied[-cap // 2 :]
        return IdempotencyLog(max(floor_ms, evicted[-1][0]), tuple(kept))

    patch.setattr(idempotency, "_apply_hard_cap", newest_half)


def late_requests_are_served(patch: pytest.MonkeyPatch) -> None:
    """A node that was paused acts on what its clients gave up long ago."""
    begin = PutCoordinator.__init__

    def begin_anew(self: PutCoordinator, here: Any, request: Any, *rest: Any) -> None:
        deadline_ms = rest[-1].wall_ms + here.timing.replica_timeout_ms
        begin(self, here, msgspec.structs.replace(request, deadline_ms=deadline_ms), *rest)

    check = RequestValidator.validate

    def check_anew(self: RequestValidator, request: Any, now: Any) -> Any:
        if isinstance(request, ClientPut):
            request = msgspec.structs.replace(request, deadline_ms=now.wall_ms)
        return check(self, request, now)

    patch.setattr(RequestValidator, "validate", check_anew)
    patch.setattr(PutCoordinator, "__init__", begin_anew)


def repeated_forward_is_served_again(patch: pytest.MonkeyPatch) -> None:
    """A message that the network repeats is a second request."""
    patch.setattr(RequestRouter, "_is_duplicate_forward", lambda self, sender, forward_id: False)


def damaged_copy_counts_as_absence(patch: pytest.MonkeyPatch) -> None:
    """A replica that cannot say what it holds is taken to hold nothing."""

    add = GetCoordinator._add_response

    def add_absent(self: GetCoordinator, node: str, state: int, *copy: bytes) -> None:
        is_sure = state != ReplicaState.NOT_AUTHORITATIVE or node in self._plan.fallbacks
        add(self, node, state if is_sure else ReplicaState.ABSENT, *copy)

    patch.setattr(GetCoordinator, "_add_response", add_absent)


def miss_of_a_stand_in_counts_as_absence(patch: pytest.MonkeyPatch) -> None:
    """A fallback without the key answers that the key does not exist."""
    witness = Replica.read_for_quorum

    def say_absent(self: Replica, partition: int, key: bytes) -> tuple[Record | None, bool]:
        record, counts = witness(self, partition, key)
        return record, counts or (record is None and partition not in self.merkle.corrupt)

    patch.setattr(Replica, "read_for_quorum", say_absent)


def hint_is_deleted_when_sent(patch: pytest.MonkeyPatch) -> None:
    """Handoff does not wait for the acknowledgement."""
    send = HintedHandoff._send_batch

    def send_and_forget(self: HintedHandoff, target: str, queue: Any, now: Any) -> dict[int, Any]:
        for sent in send(self, target, queue, now).values():
            self.remove_hint(sent.entry)
        return {}

    patch.setattr(HintedHandoff, "_send_batch", send_and_forget)


def stand_in_keeps_no_hint(patch: pytest.MonkeyPatch) -> None:
    """A fallback acknowledges for another node and does not remember for whom."""
    keep = HintedHandoff.store_hints

    def forget_counted(self: HintedHandoff, *place: Any, counted: bool, **more: Any) -> None:
        if not counted:
            keep(self, *place, counted=counted, **more)

    patch.setattr(HintedHandoff, "store_hints", forget_counted)


def blocking_read_trusts_r_answers(patch: pytest.MonkeyPatch) -> None:
    """Before it answers, a blocking read makes sure of no more replicas than any read asks."""
    patch.setattr(GetCoordinator, "_blocking_quorum_size", lambda self: self._r)


def replacement_without_a_mark(patch: pytest.MonkeyPatch) -> None:
    """A second dot is a new write: whoever superseded the first has not heard of it."""

    def replace_unmarked(
        stored: StoredObject, dot: Dot, known: StoredObject, *, stamp_ms: int
    ) -> tuple[StoredObject, Sibling]:
        replaced, second = replace_version(stored, dot, known, stamp_ms=stamp_ms)
        unmarked = tuple(
            msgspec.structs.replace(one, replaces=0) if one == second else one
            for one in replaced.siblings
        )
        return StoredObject(replaced.context, unmarked, replaced.overtaken), second

    patch.setattr(overwrite_fixups, "replace_version", replace_unmarked)


def replacement_supersedes_for_good(patch: pytest.MonkeyPatch) -> None:
    """Two writers that find each other and replace their dots end each other's writes."""

    def replace_for_good(
        stored: StoredObject, dot: Dot, known: StoredObject, *, stamp_ms: int
    ) -> tuple[StoredObject, Sibling]:
        replaced, second = replace_version(stored, dot, known, stamp_ms=stamp_ms)
        return StoredObject(replaced.context, replaced.siblings), second

    patch.setattr(overwrite_fixups, "replace_version", replace_for_good)


def overwrite_trusts_its_own_copy(patch: pytest.MonkeyPatch) -> None:
    """An overwriting put does not care what the other replicas held."""
    patch.setattr(ReadResolver, "has_versions_beyond", lambda self, stored: False)


def overwrite_gives_up_asking_too_early(patch: pytest.MonkeyPatch) -> None:
    """Where R owners cannot be asked any more, it does not matter what the others hold."""

    def suffices(self: ReadResolver, *, sloppy: bool) -> bool:
        return self.quorum.is_reached or (sloppy and self.quorum.is_missed)

    patch.setattr(ReadResolver, "has_enough_responses", suffices)


def what_replaced_a_damaged_copy_counts(patch: pytest.MonkeyPatch) -> None:
    """A copy that was put back from one replica is trusted as if it had never been damaged."""
    patch.setattr(ReplicaAuthority, "mark_unverified", lambda self, key: None)


def restored_backup_is_taken_for_a_crash(patch: pytest.MonkeyPatch) -> None:
    """A copy of a directory is used as if it had been there all along."""

    def open_regardless(storage: StorageEngine, **options: Any) -> NodeIdentity:
        return open_identity(storage, **{**options, "disk_doubt": ""})

    patch.setattr(hosts, "open_identity", open_regardless)


def old_disk_is_not_screened(patch: pytest.MonkeyPatch) -> None:
    """What a backup holds is merged, whatever the others have forgotten since."""
    patch.setattr(StaleDiskScrub, "begin", StaleDiskScrub._finish)


def new_owner_never_heard_of_forgotten_keys(patch: pytest.MonkeyPatch) -> None:
    """Whoever owns a key since it was forgotten has nothing against an old copy of it."""
    patch.setattr(exchange, "advance_reap_watermark", lambda storage, through_ms: None)


def batch_is_all_of_one_kind(patch: pytest.MonkeyPatch) -> None:
    """A replica that agrees to a batch is taken to agree to every request of it."""
    agree = RequestBatch._on_ack

    def agree_to_all(self: RequestBatch[Any], sender: str, except_indices: Any, now: Any) -> None:
        agree(self, sender, (), now)

    patch.setattr(RequestBatch, "_on_ack", agree_to_all)


def stand_in_of_another_center(patch: pytest.MonkeyPatch) -> None:
    """Whoever is next on the circle stands in, wherever it is."""
    patch.setattr(
        replica_plan,
        "assign_slots",
        lambda preference, away, centers: assign_slots(preference, away),
    )


def relay_answers_before_it_stores(patch: pytest.MonkeyPatch) -> None:
    """What comes from another data center is acknowledged at once, and stored with what is next."""
    late: dict[int, Any] = {}

    def answer_first(self: ReplicaService, _: str, message: RelayedPut, now: Any) -> None:
        self._outbox.send_to_all(message.onward, RelayedPut(message.origin, message.put))
        self._outbox.send(message.origin, ReplicaPutAck(message.put.id))
        before, late[id(self)] = late.get(id(self)), message.put
        if isinstance(before, ReplicaPut):
            self.on_replica_put(message.origin, before, now)

    patch.setattr(ReplicaService, "on_relayed_put", answer_first)


def each_is_a_majority_of_all(patch: pytest.MonkeyPatch) -> None:
    """Acknowledgements of one data center make up for those of another."""

    quorum = ReplicaPlan.quorum

    def count_all(self: ReplicaPlan, count: int) -> Quorum:
        needed = quorum(self, count).needed
        return Quorum((QuorumGroup(needed, self.by_node, self.size),), self.by_node)

    patch.setattr(ReplicaPlan, "quorum", count_all)
