"""Stray copies: copies on a node that does not own them.

A former owner has them after a move, and a stand-in after an owner was away. They must not simply
be dropped: one may be the only copy left of an acknowledged write. So they are brought to their
owners first:

    find ──▶ ask all owners: have you just this? ──▶ send it to those who have not ──▶ drop
             a few hundred at a time, by digest       they merge it                     if W of each
                                                                                        row have it

There is one way for all drops. The copy of a stand-in does not go with its hint: the hint went to
one owner, and the write counted on W copies.

A copy goes only if it is still the same (compare-and-delete), and if it has no hint left. All
partitions are walked over after a start and after every change of owners; apart from
that, only what a delivered hint leaves behind is looked at.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, Final

import msgspec

from kvctl_node.config import TimingConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ports import Instant, Position, Record
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.repair_messages import HomeCopies, HomeHeld
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.paging import read_on
from kvctl_node.replication.task import Conversation, Story
from kvctl_node.topology.active import RingInForce

BATCH_KEYS: Final = 256
BATCH_BYTES_MAX: Final = 1024 * 1024
BATCH_INTERVAL_S: Final = 0.005
AGAIN_S: Final = 5.0
"""What could not be brought home, since owners were away, is tried again after this."""


class _Stray(msgspec.Struct, frozen=True):
    """A copy on its way home."""

    partition: int
    digest: bytes
    held_by: set[str]
    """Who has all that it holds."""


Strays = dict[bytes, _Stray]


class StrayCopies:
    """Finds them, brings them home, and drops them."""

    def __init__(
        self,
        ring: RingInForce,
        replica: Replica,
        handoff: HintedHandoff,
        liveness: PeerLiveness,
        outbox: Outbox,
        timing: TimingConfig,
    ) -> None:
        self._ring = ring
        self._replica = replica
        self._storage = replica.storage
        self._handoff = handoff
        self._outbox = outbox
        self._timing = timing
        self._liveness = liveness
        self._noted: dict[bytes, int] = {}
        """Key → partition of copies that may be strays."""
        self._cursor: Position | None = None
        """Where the walk goes on; None when it is over."""
        self._left = False
        """Whether something could not be dropped since the walk began."""
        self._under_way: Strays = {}
        self._talk = Conversation(outbox, timing.replica_timeout_ms)
        handoff.on_unhinted = self.bring_home
        self.on_new_ring()

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {HomeCopies: self.on_home_copies, HomeHeld: self._talk.on_answer}

    @property
    def is_clean(self) -> bool:
        """Whether no stray copy is left here."""
        return self._cursor is None and not (self._noted or self._under_way or self._left)

    def next_s(self) -> float:
        """When to go on, on the monotonic clock."""
        return self._talk.next_s

    def on_new_ring(self) -> None:
        """Other copies are strays now: walk anew."""
        self._cursor, self._left, self._under_way = Position(0, b""), False, {}
        self._talk.begin(self._tend())

    def bring_home(self, partition: int, key: bytes) -> None:
        """No hint keeps this copy here any more: it may go, if it belongs elsewhere."""
        if not self._ring.holds(partition):
            self._noted[key] = partition
            self._talk.wake()

    def on_tick(self, now: Instant) -> None:
        """The next few copies, once those before are through."""
        self._talk.on_tick(now)

    def _tend(self) -> Story[None]:
        talk = self._talk
        while True:
            began_s = talk.now.monotonic_s
            if self._cursor is not None and not self._noted:
                self._walk_on(self._cursor)
            if self._cursor is not None or self._noted:
                yield from self._bring_some_home()
                # The busier the owners are, the longer it took, and the longer they are left alone.
                now_s = talk.now.monotonic_s
                yield now_s + max(BATCH_INTERVAL_S, now_s - began_s)
            elif self._left:
                self._cursor, self._left = Position(0, b""), False
                yield began_s + AGAIN_S
            else:
                yield math.inf

    # ------------------------------------------------------------ finding

    def _walk_on(self, cursor: Position) -> None:
        """Note the next copies in partitions that this node is not to hold."""
        ring, partitions = self._ring, len(self._ring.held)
        is_empty = self._replica.merkle.is_empty
        first = cursor.partition
        while first < partitions and (ring.holds(first) or is_empty(first)):
            first += 1
        stop = first
        while stop < partitions and not ring.holds(stop):
            stop += 1
        if first == partitions:
            self._cursor = None
            return
        start = max(cursor, Position(first, b""))
        page = read_on(self._storage, start, stop, keys_max=BATCH_KEYS, bytes_max=BATCH_BYTES_MAX)
        self._left |= page.damaged
        self._cursor = page.next or Position(stop, b"")
        self._noted = {key: partition for partition, key, _ in page.entries}

    def _take_noted(self) -> Strays:
        """The next strays to bring home."""
        strays: Strays = {}
        size_bytes = 0
        while self._noted and len(strays) < BATCH_KEYS and size_bytes < BATCH_BYTES_MAX:
            key, partition = self._noted.popitem()
            record = self._replica.readable(partition, key)
            if record is not None and self._may_go(partition, record):
                strays[key] = _Stray(partition, record.digest, set())
                size_bytes += len(record.content)
        return strays

    def _may_go(self, partition: int, record: Record) -> bool:
        """Whether the copy is a stray, and no hint is left to be delivered first.

        A node that leaves does not wait for those who are away.
        """
        return not self._ring.holds(partition) and (self._ring.drains or not record.hints)

    # ------------------------------------------------------------ sending

    def _bring_some_home(self) -> Story[None]:
        self._under_way = self._take_noted()
        asked: dict[str, list[bytes]] = {}
        for key, stray in self._under_way.items():
            for owner in self._ring.held[stray.partition]:
                if owner in self._liveness.reachable:
                    asked.setdefault(owner, []).append(key)
        lacking = yield from self._ask(asked, with_content=False)
        yield from self._ask(lacking, with_content=True)
        self._drop_some()
        self._under_way = {}

    def _ask(
        self, keys_by_owner: dict[str, list[bytes]], *, with_content: bool
    ) -> Story[dict[str, list[bytes]]]:
        """Ask owners for these copies, or send them; returns what each of them lacks."""
        message_id = self._outbox.next_id()
        deadline_ms = self._talk.now.wall_ms + self._timing.replica_timeout_ms
        questions = {
            owner: HomeCopies(message_id, self._copies_of(keys, with_content), deadline_ms)
            for owner, keys in keys_by_owner.items()
        }
        answers = yield from self._talk.ask(questions, HomeHeld)
        lacking: dict[str, list[bytes]] = {}
        for owner, answer in answers.items():
            for (key, *_), is_held in zip(questions[owner].copies, answer.held, strict=False):
                if is_held:
                    self._under_way[key].held_by.add(owner)
                else:
                    lacking.setdefault(owner, []).append(key)
        return lacking

    def _copies_of(
        self, keys: list[bytes], with_content: bool
    ) -> tuple[tuple[bytes, bytes, bytes, bytes], ...]:
        """(key, digest, content, recent) of those that are still what they were."""
        copies = []
        for key in keys:
            record = self._unchanged(key)
            if record is not None:
                sent = (record.content, record.recent) if with_content else (b"", b"")
                copies.append((key, record.digest, *sent))
        return tuple(copies)

    def _unchanged(self, key: bytes) -> Record | None:
        """The copy, if it is still the one that was found."""
        stray = self._under_way[key]
        record = self._replica.readable(stray.partition, key)
        return record if record is not None and record.digest == stray.digest else None

    def _drop_some(self) -> None:
        """Drop what is at home; the rest is found again by another walk."""
        dropped = 0
        for key, stray in self._under_way.items():
            record = self._unchanged(key)
            if record and self._may_go(stray.partition, record) and self._is_at_home(stray):
                self._handoff.release(record, stray.held_by)
                self._replica.forget(stray.partition, key)
                dropped += 1
        self._left |= dropped < len(self._under_way)
        if dropped:
            self._outbox.record("copies_brought_home", count=dropped)

    def _is_at_home(self, stray: _Stray) -> bool:
        """Whether W owners of each row have all of it.

        A stand-in's copy counted for its own data center, so it is there that W are needed.
        """
        ring, held_by = self._ring, stray.held_by
        owners = ring.map.owners[stray.partition]
        second = ring.moving.get(stray.partition, ())
        if ring.centers:
            rows = [ring.near(row) for row in (owners, second) if row]
            return all(len(held_by.intersection(row)) >= majority(len(row)) for row in rows)
        if len(held_by.intersection(owners)) < (ring.read_w or len(owners)):
            return False
        return len(held_by.intersection(second)) >= ring.moving_w or not second

    # ------------------------------------------------------------ receiving

    def on_home_copies(self, sender: str, message: HomeCopies, now: Instant) -> None:
        """Merge what came, durably with this turn, and say what is here."""
        replica, ring = self._replica, self._ring
        held = []
        for key, digest, content, recent in message.copies:
            partition = ring.map.partition_of(key)
            if not ring.holds(partition):
                held.append(False)
            elif not content:
                record = replica.readable(partition, key)
                held.append(record is not None and record.digest == digest)
            elif self._storage.accepts_writes():
                replica.apply(partition, key, content, recent)
                held.append(True)
            else:
                held.append(False)
        self._outbox.send(sender, HomeHeld(message.id, tuple(held)))
