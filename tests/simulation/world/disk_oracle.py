"""The oracle's eye on one disk: what was minted, replaced, dropped and hinted there, turn by turn.

Each version becomes known here, in the turn that writes it, and is judged once that turn is
committed; what a crash takes back was never there.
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
    """The witness of one node's disk."""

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
        """How many hints the running node had said that it has given up."""
        self._missed: dict[int, bytes] = {}
        """Number of a hint → the copy when the target missed it."""
        oracle.disks[name] = self
        storage.observers.append(self)

    def had_all_along(self, key: bytes, since_s: float) -> bool:
        """Whether the disk held some record of the key, readable or not, from then until now."""
        present_s = self._present_since_s.get(key)
        return present_s is not None and present_s < since_s

    def on_start(self) -> None:
        """A process begins on this disk."""
        self._dropped_before = 0

    def on_replaced(self) -> None:
        """The disk was wiped or put back to an older state."""
        self._present_since_s = {
            place.key: self._world.time.time_s for place in self.storage.committed_positions()
        }

    def content_of(self, key: bytes) -> bytes:
        """What the disk holds of a key, readable or not; b"" for nothing."""
        record = self.storage.committed(self._world.partition_of(key), key)
        return b"" if record is None else record.content

    def has_request_id(self, key: bytes, dot: Dot) -> bool:
        """Return True if the key's record links `dot` to its request."""
        record = self.storage.committed(self._world.partition_of(key), key)
        entries = () if record is None else remembered(record.recent).applied
        return any(entry[3:5] == dot for entry in entries)

    # ------------------------------------------------------------ turns

    def on_put(self, position: Position, old: Record | None, new: Record | None) -> None:
        """Judge a change of a copy, and learn of the versions minted by it."""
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
            self._oracle.judge_object(history, stored, f"the copy at {self._name}")
            self._judged.add(new.content)
        if old is None:
            return
        self._note_evictions(history, old, new)
        if not (self._oracle.truncates or includes(stored.context, decoded(old.content).context)):
            raise Violation(1, position.key, f"the copy at {self._name} forgot what it had seen.")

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
        """`stored` is the object in which a version appears first, `old` the copy it replaces."""
        write = history.writes[sibling.request]
        beside = {one.dot for one in stored.siblings}
        first = Dot(sibling.actor, sibling.replaces) if sibling.replaces else None
        overtaken = frozenset(
            [Dot(*dot) for dot in stored.overtaken]
            + [Dot(one.actor, one.replaces) for one in stored.siblings if one.replaces]
        )
        direct = history.superseded_by(write, stored.context, beside)
        ended = history.ended_by(direct, direct - overtaken)
        seen = direct
        if first is not None and old is not None:
            # A second name does not take over what those beside it had superseded before.
            before = decoded(old.content)
            alive = {one.dot for one in before.siblings}
            seen = {dot for dot in direct if dot in alive or not before.context.covers(*dot)}
        seen_ended = set(seen)
        if write.kind is not PutKind.CONTEXT:
            # A context may cover an overwrite without what that one superseded: a client that heard
            # from a retry only that its write is stored knows no more. Then no more is superseded.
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
        is_forgotten = dots <= history.forgotten  # a backup brought it
        if not self._world.ring_at(self._name).receives_writes(place.partition):
            # It stood in for an owner in its own data center, where a majority has to have it.
            for row, holders in [] if is_forgotten else self._rows_that_lack(place, stored):
                raise Violation(
                    26, place.key, f"{self._name} dropped its copy; {holders} of {row} have it."
                )
        elif stored.deleted:
            self._reaped.append((history, dots))
        elif not is_forgotten:
            raise Violation(1, place.key, f"{self._name} owns the key and dropped a live copy.")

    def _rows_that_lack(
        self, place: Position, stored: StoredObject
    ) -> list[tuple[ReplicaSet, list[str]]]:
        """Rows of which fewer than W owners have all of a copy, and who has it."""
        if self._oracle.truncates:
            return []
        ring, partition = self._world.ring_at(self._name), place.partition
        rows = [(ring.map.owners[partition], ring.read_w)]
        rows += [(ring.moving[partition], ring.moving_w)] if partition in ring.moving else []
        if ring.dc_by_node:
            nears = [ring.in_local_dc(row) for row, _ in rows]
            rows = [(near, majority(len(near))) for near in nears]
        lacking = []
        for row, w in rows:
            holders = [one for one in row if self._has_all(one, place, stored)]
            if len(holders) < w:
                lacking.append((row, holders))
        return lacking

    def on_crash(self) -> None:
        """What the turn minted has never been."""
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
        """The turn becomes durable."""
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
        for place, record in records.items():
            if record is None:
                self._present_since_s.pop(place.key, None)
            else:
                self._present_since_s.setdefault(place.key, now_s)
                self._note_holder(place.key, record, now_s)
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
                # In both rows of a move: it may yet be taken back.
                knowing = map(version.remembered_by.intersection, rows)
                if all(map(oracle.quorums.are_known_to_all, knowing)):
                    version.settled_s = now_s

    def _judge_repetition(self, history: KeyHistory, version: Version, now_s: float) -> None:
        """A request that every quorum knows to be applied must not be applied again."""
        oracle, write = self._oracle, version.write
        if not write.strict or history.damaged:
            return
        for dot in write.dots - {version.dot, version.replaces}:
            settled_s = history.versions[dot].settled_s
            if settled_s is not None and now_s - settled_s > oracle.turnaround_s:
                raise Violation(
                    20,
                    history.key,
                    f"{write} was at a quorum as {text_of(dot)} since {settled_s:.3f} and was "
                    f"applied again as {text_of(version.dot)}.",
                )

    def _judge_lateness(self, history: KeyHistory, version: Version) -> None:
        write = version.write
        for dot in sorted(version.seen_ended):
            later = history.versions[dot].write
            if later.started_s > write.over_s:
                what = f"{write} was over at {write.over_s:.3f}, and supersedes {later}."
                raise Violation(22, history.key, what)

    # ------------------------------------------------------------ hints

    def _judge_hints(self, records: dict[Position, Record | None]) -> None:
        """Whoever missed a copy has it now, or others are to get it instead."""
        node = self._world.hosts[self._name].node
        dropped = 0 if node is None else node.parts.handoff.dropped
        allowance, self._dropped_before = dropped - self._dropped_before, dropped
        for place, record in records.items():
            old = self.storage.committed(*place)
            kept = () if record is None else record.hints
            for hint in kept:
                assert record is not None
                self._missed.setdefault(hint.number, record.content)
            if old is None or self.storage.is_corrupt(place):
                continue
            left = {hint.target for hint in kept}
            for hint in old.hints:
                missed = decoded(self._missed.get(hint.number, old.content))
                if hint.target in left or self._is_passed_on(hint.target, place, missed, left):
                    continue
                allowance -= 1
                is_safe = not hint.counted or not self._rows_that_lack(place, missed)
                if allowance < 0 or not is_safe:
                    raise Violation(
                        15,
                        place.key,
                        f"{self._name} gave up its hint for {hint.target}, which does not have it.",
                    )

    def _is_passed_on(
        self, target: str, place: Position, stored: StoredObject, kept: set[str]
    ) -> bool:
        """Whether everybody whom the hint is for has the copy, or a hint of its own."""
        ring = self._world.ring_at(self._name)
        # A node that restarts sorts its hints by the map it had, and hears of the next one then.
        rows = ring.final_replicas[place.partition], ring.map.owners[place.partition]
        return any(
            all(
                one in kept or one == self._name or self._has_all(one, place, stored)
                for one in self._meant_by(target, row)
            )
            for row in rows
        )

    def _meant_by(self, target: str, row: ReplicaSet) -> ReplicaSet:
        """Whom a hint is for: one owner, or all of a data center; all owners, if it is none."""
        if target[0] == DC_PREFIX:
            centers = self._world.ring_at(self._name).dc_by_node
            return tuple(owner for owner in row if centers[owner] == target[1:])
        return (target,) if target in row else row

    def _has_all(self, owner: str, place: Position, stored: StoredObject) -> bool:
        """Whether the owner's disk holds all that the copy did, or did before it was damaged."""
        oracle = self._oracle
        if owner in oracle.destroyed:
            return True
        held = oracle.disks[owner].storage.committed(*place)
        if held is not None and includes(decoded(held.content).context, stored.context):
            return True
        forgotten = oracle.history(place.key).forgotten
        return held is None and all(one.dot in forgotten for one in stored.siblings)
