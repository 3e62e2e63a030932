"""The checker for one disk, which tracks created, replaced, dropped and hinted versions.

The oracle learns of each version in the turn that writes it, and checks the version when that turn
commits. A version that a crash discards is treated as if it had never existed.
"""

from __future__ import annotations

from functools import lru_cache

from kvctl.sim.memory_storage import MemoryStorageEngine
from kvctl_node.causality.causal_context import Dot
from kvctl_node.causality.dvvset import Sibling, StoredObject
from kvctl_node.causality.idempotency import decode_idempotency_log
from kvctl_node.config.data_centers import majority
from kvctl_node.ports import Position, Record
from kvctl_node.protocol.client_messages import PutKind
from kvctl_node.replication.handoff.hint_queue import DC_PREFIX
from kvctl_node.ring.partition_map import ReplicaSet
from tests.contexts import includes
from tests.simulation.world.evictions import evicted_by_cap
from tests.simulation.world.history import KeyHistory, Version
from tests.simulation.world.oracle import Oracle, decoded, dots_of, text_of
from tests.simulation.world.violation import Violation

remembered = lru_cache(maxsize=1 << 10)(decode_idempotency_log)


class DiskOracle:
    """An observer that checks every write to one node's disk."""

    def __init__(self, oracle: Oracle, name: str, storage: MemoryStorageEngine) -> None:
        self._oracle, self._world = oracle, oracle.world
        self._name = name
        self.storage = storage
        self._minted: list[tuple[KeyHistory, Version]] = []
        self._reaped: list[tuple[KeyHistory, set[Dot]]] = []
        self._evicted: list[Version] = []
        """Versions whose request IDs the cap evicted in the current turn."""
        self._judged: set[bytes] = set()
        self._present_since_s: dict[bytes, float] = {}
        self._dropped_before = 0
        """The running node's count of dropped hints as of its previous commit."""
        self._missed: dict[int, bytes] = {}
        """The content that each hint's target missed, by hint number."""
        oracle.disks[name] = self
        storage.observers.append(self)

    def had_all_along(self, key: bytes, since_s: float) -> bool:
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
        entries = () if record is None else remembered(record.recent).applied
        return any(entry[3:5] == dot for entry in entries)

    # ------------------------------------------------------------ Turns

    def on_put(self, position: Position, old: Record | None, new: Record | None) -> None:
        """Check a change to a record, and register any versions that it creates."""
        history = self._oracle.history(position.key)
        if new is None:
            if old is not None:
                self._on_drop(history, position, old)
            return
        if old is not None and old.content == new.content:
            self._note_evictions(history, old, new)
            return
        stored = decoded(new.content)
        if new.content not in self._judged:
            stored.check_invariants()
            for sibling in stored.siblings:
                if self._oracle.sibling_version(history, sibling) is None:
                    self._learn(history, sibling, stored, old)
            self._oracle.judge_object(history, stored, f"the record on {self._name}")
            self._judged.add(new.content)
        if old is None:
            return
        self._note_evictions(history, old, new)
        if not (self._oracle.truncates or includes(stored.context, decoded(old.content).context)):
            raise Violation(1, position.key, f"the causal context on {self._name} shrank")

    def _note_evictions(self, history: KeyHistory, old: Record, new: Record) -> None:
        evicted = evicted_by_cap(
            remembered(old.recent),
            remembered(new.recent),
            entries_max=self._world.config.limits.recent_requests_max,
            versions=len(history.versions),
        )
        self._evicted += [history.versions[dot] for dot in evicted]

    def _learn(
        self, history: KeyHistory, sibling: Sibling, stored: StoredObject, old: Record | None
    ) -> None:
        """Register a version that first appears in `stored`, which replaces the record `old`."""
        write = history.writes[sibling.request]
        sibling_dots = {other.dot for other in stored.siblings}
        first = Dot(sibling.actor, sibling.replaces) if sibling.replaces else None
        overtaken = frozenset(
            [Dot(*dot) for dot in stored.overtaken]
            + [Dot(other.actor, other.replaces) for other in stored.siblings if other.replaces]
        )
        direct = history.superseded_by(write, stored.context, sibling_dots)
        ended = history.ended_by(direct, direct - overtaken)
        seen = direct
        if first is not None and old is not None:
            # A replacement dot does not inherit what its siblings had already superseded.
            before = decoded(old.content)
            alive = {other.dot for other in before.siblings}
            seen = {dot for dot in direct if dot in alive or not before.context.covers(*dot)}
        seen_ended = set(seen)
        if write.kind is not PutKind.CONTEXT:
            # A context may cover an overwrite without covering what the overwrite superseded,
            # because the response to a retry says only that the write is stored. A put with such a
            # context supersedes nothing more.
            seen_ended.update(*(history.versions[dot].seen_ended for dot in seen))
        version = Version(
            dot=sibling.dot,
            write=write,
            ended=frozenset(ended | {sibling.dot}),
            seen_ended=frozenset(seen_ended | {sibling.dot}),
            replaces=first,
            overtaken=overtaken,
            attempt=sibling.attempt,
            basis=sibling.basis,
        )
        history.versions[sibling.dot] = version
        if first is not None:
            history.second_names[first] = sibling.dot
        self._minted.append((history, version))

    def _on_drop(self, history: KeyHistory, place: Position, old: Record) -> None:
        stored = decoded(old.content)
        dots = {sibling.dot for sibling in stored.siblings}
        is_reaped = dots <= history.forgotten  # Restored from a backup.
        if not self._world.ring_at(self._name).receives_writes(place.partition):
            # The node was a fallback for a replica in its own data center, where a majority must
            # have the record.
            for row, holders in [] if is_reaped else self._rows_that_lack(place, stored):
                raise Violation(
                    26, place.key, f"{self._name} dropped a record held only by {holders} of {row}"
                )
        elif stored.deleted:
            self._reaped.append((history, dots))
        elif not is_reaped:
            raise Violation(1, place.key, f"replica {self._name} dropped a live record")

    def _rows_that_lack(
        self, place: Position, stored: StoredObject
    ) -> list[tuple[ReplicaSet, list[str]]]:
        """Return the replica sets in which fewer than W nodes have `stored`, with those nodes."""
        if self._oracle.truncates:
            return []
        ring, partition = self._world.ring_at(self._name), place.partition
        rows = [(ring.map.owners[partition], ring.read_w)]
        rows += [(ring.moving[partition], ring.moving_w)] if partition in ring.moving else []
        if ring.dc_by_node:
            local_rows = [ring.in_local_dc(row) for row, _ in rows]
            rows = [(local_row, majority(len(local_row))) for local_row in local_rows]
        lacking = []
        for row, w in rows:
            holders = [node for node in row if self._has_all(node, place, stored)]
            if len(holders) < w:
                lacking.append((row, holders))
        return lacking

    def on_crash(self) -> None:
        """Discard the versions that the uncommitted turn created."""
        for history, version in self._minted:
            if history.versions.get(version.dot) is version:
                del history.versions[version.dot]
                if version.replaces is not None:
                    del history.second_names[version.replaces]
        self._minted.clear()
        self._reaped.clear()
        self._evicted.clear()
        self._judged.clear()

    def on_commit(self, records: dict[Position, Record | None]) -> None:
        """Check the turn's changes, and record them as durable."""
        now_s = self._world.time.time_s
        for history, version in self._minted:
            version.durable = True
            self._judge_repetition(history, version, now_s)
            self._judge_lateness(history, version)
            version.known_attempts = frozenset(
                dot
                for dot in version.write.dots
                if self._name in history.versions[dot].remembered_by
            )
            version.write.dots.add(version.dot)
        for history, dots in self._reaped:
            history.reaped |= dots
        for version in self._evicted:
            version.evicted_by.add(self._name)
        for position, record in records.items():
            if record is None:
                self._present_since_s.pop(position.key, None)
            else:
                self._present_since_s.setdefault(position.key, now_s)
                self._note_holder(position.key, record, now_s)
        self._minted.clear()
        self._reaped.clear()
        self._evicted.clear()
        self._judge_hints(records)

    def _note_holder(self, key: bytes, record: Record, now_s: float) -> None:
        oracle = self._oracle
        rows, history = self._world.rows_of(key), oracle.history(key)
        for dot in history.known_with(dots_of(record.content)):
            version = history.versions[dot]
            version.holders.add(self._name)
            if version.settled_s is not None or self._name in version.remembered_by:
                continue
            if remembered(record.recent).find(*version.write.request) is not None:
                version.remembered_by.add(self._name)
                # Require both the old and new replica sets, since a rebalance can be canceled.
                holders_by_row = map(version.remembered_by.intersection, rows)
                if all(map(oracle.quorums.are_known_to_all, holders_by_row)):
                    version.settled_s = now_s

    def _judge_repetition(self, history: KeyHistory, version: Version, now_s: float) -> None:
        """Check that a request is not applied again once every read quorum knows its ID."""
        oracle, write = self._oracle, version.write
        if not write.strict or history.damaged:
            return
        for dot in write.dots - {version.dot, version.replaces}:
            settled_s = history.versions[dot].settled_s
            if settled_s is not None and now_s - settled_s > oracle.turnaround_s:
                raise Violation(
                    20,
                    history.key,
                    f"{write} reached a quorum as {text_of(dot)} at {settled_s:.3f} but was "
                    f"applied again as {text_of(version.dot)}",
                )

    def _judge_lateness(self, history: KeyHistory, version: Version) -> None:
        write = version.write
        for dot in sorted(version.seen_ended):
            later = history.versions[dot].write
            if later.started_s > write.over_s:
                message = f"{write} completed at {write.over_s:.3f} but supersedes later {later}"
                raise Violation(22, history.key, message)

    # ------------------------------------------------------------ Hints

    def _judge_hints(self, records: dict[Position, Record | None]) -> None:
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
            if old is None or self.storage.is_corrupt(position):
                continue
            remaining_targets = {hint.target for hint in kept}
            for hint in old.hints:
                missed = decoded(self._missed.get(hint.number, old.content))
                if hint.target in remaining_targets or self._is_passed_on(
                    hint.target, position, missed, remaining_targets
                ):
                    continue
                allowance -= 1
                is_safe = not hint.counted or not self._rows_that_lack(position, missed)
                if allowance < 0 or not is_safe:
                    raise Violation(
                        15,
                        position.key,
                        f"{self._name} dropped an undelivered hint for {hint.target}",
                    )

    def _is_passed_on(
        self, target: str, place: Position, stored: StoredObject, kept: set[str]
    ) -> bool:
        """Return True if every target of the hint has the record or has its own hint."""
        ring = self._world.ring_at(self._name)
        # A restarted node assigns its hints using the topology on its disk, before it learns the
        # next one.
        rows = ring.final_replicas[place.partition], ring.map.owners[place.partition]
        return any(
            all(
                node in kept or node == self._name or self._has_all(node, place, stored)
                for node in self._meant_by(target, row)
            )
            for row in rows
        )

    def _meant_by(self, target: str, row: ReplicaSet) -> ReplicaSet:
        """Return the replicas that a hint is for.

        The target is one replica or a data center. A target outside the replica set means all
        replicas.
        """
        if target[0] == DC_PREFIX:
            dc_by_node = self._world.ring_at(self._name).dc_by_node
            return tuple(node for node in row if dc_by_node[node] == target[1:])
        return (target,) if target in row else row

    def _has_all(self, owner: str, place: Position, stored: StoredObject) -> bool:
        """Return True if the node's disk covers `stored`, or may have before it lost data."""
        oracle = self._oracle
        if owner in oracle.destroyed:
            return True
        held = oracle.disks[owner].storage.committed(*place)
        if held is not None and includes(decoded(held.content).context, stored.context):
            return True
        reaped = oracle.history(place.key).forgotten
        return held is None and all(sibling.dot in reaped for sibling in stored.siblings)
