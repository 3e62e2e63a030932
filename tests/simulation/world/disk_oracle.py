"""The checker for one disk, which tracks created, replaced, dropped and hinted versions.

The oracle learns of each version in the turn that writes it, and checks the version when that turn
commits or sends it. A version that a crash discards before then is treated as if it had never
existed.
"""

from functools import lru_cache

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.causality.causal_context import CausalContext, Dot
from kvctl_node.causality.dvvset import Sibling, StoredObject
from kvctl_node.causality.idempotency import decode_idempotency_log
from kvctl_node.config.data_centers import majority
from kvctl_node.ports import Position, Record
from kvctl_node.protocol.client_messages import PutKind
from kvctl_node.replication.handoff.hint_queue import DC_PREFIX
from kvctl_node.ring.partition_map import ReplicaSet
from tests.simulation.world.evictions import evicted_by_cap
from tests.simulation.world.history import KeyHistory, Version
from tests.simulation.world.keys import CRDTS, Kind, kind_of
from tests.simulation.world.oracle import Oracle, decode_cached, format_dot, sibling_dots_of
from tests.simulation.world.violation import Violation
from tests.support.contexts import includes
from tests.support.simulated_disks import is_corrupt

decode_log_cached = lru_cache(maxsize=1 << 10)(decode_idempotency_log)


class DiskOracle:
    """An observer that checks every write to one node's disk."""

    def __init__(self, oracle: Oracle, name: str, storage: MemoryStorageEngine) -> None:
        self._oracle, self._world = oracle, oracle.world
        self._name = name
        self.storage = storage
        self._created: list[tuple[KeyHistory, Version]] = []
        self._reaped: list[tuple[KeyHistory, set[Dot]]] = []
        self._evicted: list[Version] = []
        """Versions whose request IDs the cap evicted in the current turn."""
        self._discarded: set[Position] = set()
        """The records of any kind that recovery has dropped in the current turn."""
        self._preserved_before = len(storage.lost_found)
        self._checked_contents: set[bytes] = set()
        self._present_since_s: dict[bytes, float] = {}
        self._dropped_before = 0
        """The running node's count of dropped hints as of its previous commit."""
        self._missed: dict[int, bytes] = {}
        """The content that each hint's target missed, by hint number."""
        oracle.disks[name] = self
        storage.observers.append(self)

    def has_held_since(self, key: bytes, since_s: float) -> bool:
        """Return True if the disk has held a record of the key, even a corrupt one, since then."""
        present_s = self._present_since_s.get(key)
        return present_s is not None and present_s < since_s

    def on_start(self) -> None:
        """Reset the per-process state when a process starts on this disk."""
        self._dropped_before = 0

    def on_replaced(self) -> None:
        """Reset the presence times after the disk was wiped or restored from a backup."""
        self._present_since_s = {
            position.key: self._world.time.time_s for position in self.storage.committed_positions()
        }

    def content_of(self, key: bytes) -> bytes:
        """Return the committed content for a key, even if corrupt, or b"" if there is none."""
        record = self.storage.committed(self._world.partition_of(key), key)
        return b"" if record is None else record.content

    def has_request_id(self, key: bytes, dot: Dot) -> bool:
        """Return True if the key's record links `dot` to its request."""
        record = self.storage.committed(self._world.partition_of(key), key)
        entries = () if record is None else decode_log_cached(record.recent).applied
        return any(entry.dot == dot for entry in entries)

    # ------------------------------------------------------------ Turns

    def on_put(self, position: Position, old: Record | None, new: Record | None) -> None:
        """Check a change to a record, and register any versions that it creates."""
        if new is None and self._world.node(self._name).parts.authority.needs_disk_check:
            self._discarded.add(position)
        if kind_of(position.key) is not Kind.PLAIN:
            return
        history = self._oracle.history(position.key)
        if new is None:
            if old is not None:
                self._on_drop(history, position, old)
            return
        if old is not None and old.content == new.content:
            self._note_evictions(history, old, new)
            return
        stored = decode_cached(new.content)
        if new.content not in self._checked_contents:
            stored.check_invariants()
            for sibling in stored.siblings:
                if self._oracle.sibling_version(history, sibling) is None:
                    self._register_version(history, sibling, stored, old)
            self._oracle.check_object(history, stored, f"the record on {self._name}")
            self._checked_contents.add(new.content)
        if old is None:
            return
        self._note_evictions(history, old, new)
        before = decode_cached(old.content).context
        if not includes(stored.context, before):
            self._note_pruning(history, before, stored)

    def _note_pruning(self, history: KeyHistory, before: CausalContext, new: StoredObject) -> None:
        """Check that a context was full, and lost only versions that are gone everywhere."""
        lost = {dot for dot in history.versions if before.covers(*dot)}
        lost = {dot for dot in lost if not new.context.covers(*dot)}
        is_full = len(new.context.vector) >= self._world.config.limits.clock_entries
        if not is_full or lost - history.accounted_for({sibling.dot for sibling in new.siblings}):
            raise Violation(1, history.key, f"the causal context on {self._name} shrank")
        for name in set(self._world.members()) - self._oracle.destroyed - {self._name}:
            if held := lost & sibling_dots_of(self._world.content_at(name, history.key)):
                detail = f"{self._name} pruned {format_dot(min(held))}, which {name} still holds"
                raise Violation(8, history.key, detail)
        history.pruned.update(actor for actor, _, _ in new.context.missing(before))

    def _note_evictions(self, history: KeyHistory, old: Record, new: Record) -> None:
        evicted = evicted_by_cap(
            decode_log_cached(old.recent),
            decode_log_cached(new.recent),
            entries_max=self._world.config.limits.recent_requests_max,
            versions=len(history.versions),
        )
        self._evicted += [history.versions[dot] for dot in evicted]

    def _register_version(
        self, history: KeyHistory, sibling: Sibling, stored: StoredObject, old: Record | None
    ) -> None:
        """Register a version that first appears in `stored`, which replaces the record `old`."""
        write = history.write_of(sibling)
        sibling_dots = {other.dot for other in stored.siblings}
        first = Dot(sibling.actor, sibling.replaces) if sibling.replaces else None
        overtaken = frozenset(
            [Dot(*dot) for dot in stored.overtaken]
            + [Dot(other.actor, other.replaces) for other in stored.siblings if other.replaces]
        )
        evicted = self._evictable(old) - sibling_dots
        write.evicted |= evicted
        direct = history.directly_superseded(write, stored.context, sibling_dots) | evicted
        ended = history.superseded_closure(direct, direct - overtaken)
        seen = direct
        if first is not None and old is not None:
            # A replacement dot does not inherit what its siblings had already superseded.
            before = decode_cached(old.content)
            alive = {other.dot for other in before.siblings}
            seen = {dot for dot in direct if dot in alive or not before.context.covers(*dot)}
        seen_ended = set(seen)
        if write.kind is not PutKind.CONTEXT:
            # A context may cover an overwrite without covering what the overwrite superseded,
            # because the response to a retry says only that the write is stored. A put with such a
            # context supersedes nothing more.
            seen_ended.update(*(history.versions[dot].seen_superseded for dot in seen))
        version = Version(
            dot=sibling.dot,
            write=write,
            superseded=frozenset(ended | {sibling.dot}),
            seen_superseded=frozenset(seen_ended | {sibling.dot}),
            replaces=first,
            overtaken=overtaken,
            attempt=sibling.attempt,
            basis=sibling.basis,
        )
        history.versions[sibling.dot] = version
        if first is not None:
            history.replacements[first] = sibling.dot
        self._created.append((history, version))

    def _evictable(self, old: Record | None) -> set[Dot]:
        """Return the expired versions that a put may supersede because the record is full."""
        config, node = self._world.config, self._world.hosts[self._name].node
        siblings = () if old is None else decode_cached(old.content).siblings
        if node is None or len(siblings) < config.limits.siblings_max:
            return set()
        clock = node.parts.membership.clock
        before_ms = clock.wall_ms + clock.correction_ms - config.timing.clock_skew_ms
        return {
            sibling.dot
            for sibling in siblings
            if sibling.expires_ms is not None and sibling.expires_ms < before_ms
        }

    def _on_drop(self, history: KeyHistory, position: Position, old: Record) -> None:
        stored = decode_cached(old.content)
        dots = {sibling.dot for sibling in stored.siblings}
        is_reaped = dots <= history.reaped_closure  # Restored from a backup.
        if not self._world.ring_at(self._name).receives_writes(position.partition):
            # The node was a fallback for a replica in its own data center, where a majority must
            # have the record.
            for row, holders in [] if is_reaped else self._under_replicated_sets(position, stored):
                raise Violation(
                    26,
                    position.key,
                    f"{self._name} dropped a record held only by {holders} of {row}",
                )
        elif self._is_redundant_stale_copy(history, dots):
            return
        elif stored.deleted:
            self._reaped.append((history, dots))
        elif not is_reaped:
            writes = [history.versions[dot].write for dot in dots]
            values = [write for write in writes if write.value is not None]
            if any(write.expires_ms is None for write in values):
                raise Violation(1, position.key, f"replica {self._name} dropped a live record")
            raw_ms = self._world.host_time(self._world.hosts[self._name]).wall_ms
            if not all(write.has_expired(raw_ms) for write in values):
                raise Violation(27, position.key, f"{self._name} reaped a value before its expiry")
            self._reaped.append((history, dots))

    def _is_redundant_stale_copy(self, history: KeyHistory, dots: set[Dot]) -> bool:
        """Return True if the stale-disk check is running, and other members account for `dots`."""
        world = self._world
        if not world.node(self._name).parts.authority.needs_disk_check:
            return False
        others = [name for name in world.members() if name != self._name]
        held = [sibling_dots_of(world.content_at(name, history.key)) for name in others]
        return dots <= history.accounted_for(set().union(*held))

    def _under_replicated_sets(
        self, position: Position, stored: StoredObject
    ) -> list[tuple[ReplicaSet, list[str]]]:
        """Return the replica sets in which fewer than W nodes have `stored`.

        Each set is paired with the nodes that do have it.
        """
        ring, partition = self._world.ring_at(self._name), position.partition
        rows = [(ring.map.owners[partition], ring.read_w)]
        rows += [(ring.moving[partition], ring.moving_w)] if partition in ring.moving else []
        if ring.dc_by_node:
            local_rows = [ring.in_local_dc(row) for row, _ in rows]
            rows = [(local_row, majority(len(local_row))) for local_row in local_rows]
        lacking = []
        for row, w in rows:
            holders = [node for node in row if self._covers(node, position, stored)]
            if len(holders) < w:
                lacking.append((row, holders))
        return lacking

    def on_crash(self) -> None:
        """Discard the versions that the uncommitted turn created."""
        for history, version in self._created:
            if history.versions.get(version.dot) is version:
                del history.versions[version.dot]
                if version.replaces is not None:
                    del history.replacements[version.replaces]
        self._created.clear()
        self._reaped.clear()
        self._evicted.clear()
        self._discarded.clear()
        self._checked_contents.clear()

    def _check_recoverable(self) -> None:
        """Check that this turn has preserved each record that recovery drops, as it was stored."""
        lost_found = self.storage.lost_found
        preserved = {saved.entry for saved in lost_found[self._preserved_before :]}
        for position in sorted(self._discarded):
            if (*position, self.storage.committed(*position)) not in preserved:
                raise Violation(44, position.key, f"{self._name} dropped it without a copy")
        self._discarded.clear()
        self._preserved_before = len(lost_found)

    def publish_versions(self) -> None:
        """Check the turn's new versions, which can outlive the process from now on."""
        for history, version in self._created:
            version.durable = True
            self._check_not_reapplied(history, version, self._world.time.time_s)
            self._oracle.check_no_later_write_superseded(history, version)
            version.known_attempts = frozenset(
                dot
                for dot in version.write.dots
                if self._name in history.versions[dot].remembered_by
            )
            version.write.dots.add(version.dot)
        for version in self._evicted:
            version.evicted_by.add(self._name)
        self._created.clear()
        self._evicted.clear()

    def on_commit(self, records: dict[Position, Record | None]) -> None:
        """Check the turn's changes, and record them as durable."""
        if not records:
            return
        if self._discarded:
            self._check_recoverable()
        now_s = self._world.time.time_s
        for position, record in records.items():
            if record is not None and kind_of(position.key) in CRDTS:
                stored = decode_cached(record.content)
                self._oracle.typed_dots.on_commit(self._name, position.key, stored)
        records = {at: record for at, record in records.items() if kind_of(at.key) is Kind.PLAIN}
        self.publish_versions()
        for history, dots in self._reaped:
            history.reaped |= dots
        for position, record in records.items():
            if record is None:
                self._present_since_s.pop(position.key, None)
            else:
                self._present_since_s.setdefault(position.key, now_s)
                self._note_holder(position.key, record, now_s)
        self._reaped.clear()
        self._check_hints(records)

    def _note_holder(self, key: bytes, record: Record, now_s: float) -> None:
        oracle = self._oracle
        rows, history = self._world.replica_sets_of(key), oracle.history(key)
        for dot in history.accounted_for(sibling_dots_of(record.content)):
            version = history.versions[dot]
            version.holders.add(self._name)
            if version.quorum_known_s is not None or self._name in version.remembered_by:
                continue
            if decode_log_cached(record.recent).find(*version.write.request) is not None:
                version.remembered_by.add(self._name)
                # Require both the old and new replica sets, since a rebalance can be canceled.
                holders_by_row = map(version.remembered_by.intersection, rows)
                if all(map(oracle.quorums.overlaps_every_read, holders_by_row)):
                    version.quorum_known_s = now_s

    def _check_not_reapplied(self, history: KeyHistory, version: Version, now_s: float) -> None:
        """Check that a request is not applied again once every read quorum knows its ID."""
        oracle, write = self._oracle, version.write
        if not write.strict or history.has_data_loss:
            return
        for dot in write.dots - {version.dot, version.replaces}:
            settled_s = history.versions[dot].quorum_known_s
            if settled_s is not None and now_s - settled_s > oracle.turnaround_s:
                raise Violation(
                    20,
                    history.key,
                    f"{write} reached a quorum as {format_dot(dot)} at {settled_s:.3f} but was "
                    f"applied again as {format_dot(version.dot)}",
                )

    # ------------------------------------------------------------ Hints

    def _check_hints(self, records: dict[Position, Record | None]) -> None:
        """Check that each removed hint was delivered, passed on, or safely dropped and counted."""
        node = self._world.hosts[self._name].node
        dropped = 0 if node is None else node.parts.handoff.dropped
        allowance, self._dropped_before = dropped - self._dropped_before, dropped
        for position, record in records.items():
            old = self.storage.committed(*position)
            kept = () if record is None else record.hints
            for hint in kept:
                assert record is not None
                self._missed.setdefault(hint.number, record.content)
            if old is None or is_corrupt(self.storage, position):
                continue
            remaining_targets = {hint.target for hint in kept}
            for hint in old.hints:
                missed = decode_cached(self._missed.get(hint.number, old.content))
                if hint.target in remaining_targets or self._is_passed_on(
                    hint.target, position, missed, remaining_targets
                ):
                    continue
                allowance -= 1
                is_safe = not hint.counted or not self._under_replicated_sets(position, missed)
                if allowance < 0 or not is_safe:
                    raise Violation(
                        15,
                        position.key,
                        f"{self._name} dropped an undelivered hint for {hint.target}",
                    )

    def _is_passed_on(
        self, target: str, position: Position, stored: StoredObject, kept: set[str]
    ) -> bool:
        """Return True if every target of the hint has the record or has its own hint."""
        ring = self._world.ring_at(self._name)
        # A restarted node assigns its hints using the topology on its disk, before it learns the
        # next one.
        rows = ring.final_replicas[position.partition], ring.map.owners[position.partition]
        return any(
            all(
                node in kept or node == self._name or self._covers(node, position, stored)
                for node in self._resolve_hint_target(target, row)
            )
            for row in rows
        )

    def _resolve_hint_target(self, target: str, row: ReplicaSet) -> ReplicaSet:
        """Return the replicas that a hint is for.

        The target is one replica or a data center. A target outside the replica set means all
        replicas.
        """
        if target[0] == DC_PREFIX:
            dc_by_node = self._world.ring_at(self._name).dc_by_node
            return tuple(node for node in row if dc_by_node[node] == target[1:])
        return (target,) if target in row else row

    def _covers(self, node: str, position: Position, stored: StoredObject) -> bool:
        """Return True if the record on the node's disk covers `stored`.

        Also return True if it may have done so before the node lost data.
        """
        oracle = self._oracle
        if node in oracle.destroyed:
            return True
        held = oracle.disks[node].storage.committed(*position)
        history = oracle.history(position.key)
        if held is not None:
            context = decode_cached(held.content).context
            return includes(context, stored.context.without(history.pruned))
        return history.reaped_closure.issuperset(sibling.dot for sibling in stored.siblings)
