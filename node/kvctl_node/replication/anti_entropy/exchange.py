"""One anti-entropy exchange with a peer, from the Merkle root down to the keys that differ.

    ROOT ─ equal ─▶ done after one hash
      └▶ GROUP ─▶ PARTITION ─┬─ few local keys ─▶ list all keys
                             └▶ LEAF ─▶ list the keys in the differing leaves
    differing keys ─┬─ read only ──▶ count
                    ├─ repair ─────▶ merge immediately, in both directions
                    └─ background ─▶ pause ─▶ compare again ─▶ merge

Keys are listed in pages, for several partitions at a time. Requests are self-contained, so a lost
request is simply resent. After three attempts, or if the peer becomes unreachable, the exchange
ends as `interrupted`, and the next exchange starts again from the root.

The pause in a background exchange is longer than any write can take, so keys that differed only
because of a write in flight are equal by the second comparison.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, TypeVar

import msgspec

from kvctl_node.errors import CorruptRecordError, ProtocolError
from kvctl_node.ports import Instant, Record
from kvctl_node.ports.outbox import KEYS_NAMED_MAX
from kvctl_node.protocol.admin_messages import ComparisonRow
from kvctl_node.protocol.repair_messages import (
    MerkleKeys,
    MerkleKeysReply,
    MerkleQuery,
    MerkleReply,
    MerkleState,
    RepairKeys,
    RepairKeysReply,
    SentCopy,
)
from kvctl_node.replication.anti_entropy.exchange_plan import (
    CompareMode,
    CompareState,
    ComparingNode,
    ComparisonPlan,
)
from kvctl_node.replication.anti_entropy.key_listing import KEYS_EXAMINED_MAX, list_keys
from kvctl_node.replication.anti_entropy.merkle_pair import MerkleLevel, PairTree
from kvctl_node.replication.anti_entropy.repair_batch import Parcel
from kvctl_node.replication.replica.bulk_insert import merge_copies
from kvctl_node.replication.replica.local_replica import NO_COPY
from kvctl_node.replication.replica.reap_watermark import note_reaped
from kvctl_node.replication.task import A, Awaited, Conversation, Story
from kvctl_node.ring.partitioner import LEAVES_PER_PARTITION, leaf_of

ATTEMPTS_MAX = 3
BUILDING_RETRY_S = 0.2
BUILDING_WAIT_MAX_S = 600.0
BRANCHES_PER_QUERY = 8
SPARSE_KEYS_MAX = 32
"""Up to this many keys, listing a partition costs less than comparing its 64 leaf hashes."""
PAGES_TOGETHER = 16
KEYS_PER_EXCHANGE = 256
"""Batches are large because every message waits for a turn on a busy node."""
SUSPECTS_MAX = 20_000
"""The most keys that a background exchange holds back for a second comparison.

Writes in flight cannot explain more differences than this, so further keys are repaired
immediately.
"""

_ALL_LEAVES = (1 << LEAVES_PER_PARTITION) - 1
T = TypeVar("T")
Q = TypeVar("Q", MerkleQuery, MerkleKeys, RepairKeys)
_encode = msgspec.msgpack.Encoder().encode


class _EndedEarlyError(Exception):
    """The exchange cannot continue."""


class Comparison:
    """An exchange initiated by this node. Replies and ticks advance it until it is `finished`."""

    def __init__(self, here: ComparingNode, plan: ComparisonPlan, pair: PairTree) -> None:
        self.id = here.outbox.next_id()
        self.plan = plan
        self.state = CompareState.COMPARING
        self.peer_unproven: frozenset[int] | None = None
        """The shared partitions for which the peer was not authoritative at the end of a repair.

        None until the closing query completes.
        """
        self.repaired_keys: list[bytes] = []
        """The first few keys that were repaired on either side."""
        self._here = here
        self._storage = here.replica.storage
        self._pair = pair
        self._reason = ""
        self._level = MerkleLevel.ROOT.name.lower()
        self._leaves: set[int] = set()
        """The leaves that contain differing keys."""
        self._differing = self._repaired = self._bytes = 0
        self._suspects: list[bytes] = []
        self._talk = Conversation(here.outbox, here.config.timing.replica_timeout_ms)
        self._talk.begin(self._tell())

    # ------------------------------------------------------------ scheduler interface

    @property
    def finished(self) -> bool:
        """Whether the exchange has ended, successfully or not."""
        return self.state not in (CompareState.COMPARING, CompareState.REPAIRING)

    @property
    def succeeded(self) -> bool:
        """Whether the exchange ran to completion."""
        return self.finished and self.state is not CompareState.INTERRUPTED

    @property
    def wake_s(self) -> float:
        """The monotonic time at which `on_tick` is next due."""
        return self._talk.next_s

    def on_tick(self, now: Instant) -> None:
        """Send the next request, or retry the last one, if it is due."""
        if not self.finished:
            self._talk.on_tick(now)

    def on_reply(self, message: Any, now: Instant) -> None:
        """Handle a reply from the peer. Raise `ProtocolError` if it contains a malformed record."""
        if self.finished:
            return
        try:
            self._talk.on_answer(self.plan.peer, message, now)
        except ProtocolError as error:
            self.interrupt(error.message)
            raise

    def interrupt(self, reason: str) -> None:
        """End the exchange without a result."""
        self.state, self._reason = CompareState.INTERRUPTED, reason

    def progress(self, last_success_ms: int | None) -> ComparisonRow:
        """Return the progress of the exchange as a status row."""
        plan, partitions = self.plan, self._pair.partitions
        if plan.partition is not None:
            partitions = (plan.partition,)
        return ComparisonRow(
            session=self.id,
            a=self._here.ring.name,
            b=plan.peer,
            trigger=plan.trigger,
            partitions=len(partitions),
            level="done" if self.succeeded else self._level,
            leaves_differing=len(self._leaves),
            keys_differing=self._differing,
            keys_repaired=self._repaired,
            bytes=self._bytes,
            full_copy_bytes=self._pair.tree.content_bytes(partitions),
            state=self.state.value,
            finished=self.finished,
            reason=self._reason,
            last_success_ms=last_success_ms,
        )

    # ------------------------------------------------------------ tree descent

    def _tell(self) -> Story[None]:
        mode, partition = self.plan.mode, self.plan.partition
        try:
            if partition is not None:
                yield from self._compare_partitions([partition])
            else:
                yield from self._compare_all()
            yield from self._compare_again()
            if mode is CompareMode.REPAIR:
                yield from self._close()
        except _EndedEarlyError as interruption:
            self.interrupt(str(interruption))
        else:
            differed = CompareState.REPAIRED
            if mode is CompareMode.READ_ONLY:
                differed = CompareState.DIFFERENT
            self.state = differed if self._differing else CompareState.EQUAL

    def _compare_all(self) -> Story[None]:
        """Compare all partitions that the two nodes share."""
        if not (yield from self._find(MerkleLevel.ROOT, ())):
            return
        groups = yield from self._find(MerkleLevel.GROUP, ())
        partitions: list[int] = []
        for batch in _parts(groups, BRANCHES_PER_QUERY):
            partitions += yield from self._find(MerkleLevel.PARTITION, batch)
        yield from self._compare_partitions(partitions)

    def _find(self, level: MerkleLevel, parents: Sequence[int]) -> Story[list[int]]:
        """Return the children of `parents` whose hashes differ from the peer's."""
        self._level = level.name.lower()
        reply = yield from self._query(level, parents)
        return sorted(set(self._pair.children(level, parents)).intersection(reply.differing))

    def _compare_partitions(self, partitions: Sequence[int]) -> Story[None]:
        """Compare the keys in these partitions, skipping the equal leaves of dense partitions."""
        leaves = dict.fromkeys(partitions, _ALL_LEAVES)
        dense = [
            index for index in partitions if self._pair.tree.keys_in((index,)) > SPARSE_KEYS_MAX
        ]
        for batch in _parts(dense, BRANCHES_PER_QUERY):
            leaves.update(dict.fromkeys(batch, 0))
            for child in (yield from self._find(MerkleLevel.LEAF, batch)):
                partition, leaf = divmod(child, LEAVES_PER_PARTITION)
                leaves[partition] |= 1 << leaf
        self._level = "keys"
        pages = deque((partition, b"") for partition in partitions if leaves[partition])
        while pages:
            taken = [pages.popleft() for _ in range(min(len(pages), PAGES_TOGETHER))]
            keys_max = KEYS_EXAMINED_MAX // len(taken)
            requests = [self._page(index, leaves[index], start, keys_max) for index, start in taken]
            replies = yield from self._ask(requests, MerkleKeysReply)
            for request, reply in zip(requests, replies, strict=True):
                # If the peer has more keys, its reply may cover less than the requested range.
                end = request.stop if reply.next_key is None else reply.next_key
                if end is not None and end > request.start:
                    pages.appendleft((request.partition, end))
            yield from self._take(replies)

    def _page(self, partition: int, leaves: int, start: bytes, keys_max: int) -> MerkleKeys:
        """Build the request for the next page of keys in the given leaves of a partition."""
        records: Mapping[bytes, Record] = {}
        stop = None
        try:
            records, stop = list_keys(self._storage, partition, leaves, start, keys_max=keys_max)
        except CorruptRecordError:
            pass  # the peer lists its own keys, and each of them is looked up locally
        return MerkleKeys(
            self._here.outbox.next_id(),
            partition,
            leaves,
            start,
            stop,
            tuple((key, record.digest) for key, record in records.items()),
            0,
            keys_max=keys_max,
            with_copies=self.plan.mode is CompareMode.REPAIR,
        )

    # ------------------------------------------------------------ key repair

    def _take(self, replies: Sequence[MerkleKeysReply]) -> Story[None]:
        """Count and repair the differing keys. A background exchange defers them for a recheck."""
        theirs = {key: digest for reply in replies for key, digest in reply.entries}
        differing = self._unequal(theirs)
        partition_of = self._here.ring.map.partition_of
        self._leaves.update(
            partition_of(key) * LEAVES_PER_PARTITION + leaf_of(key) for key in differing
        )
        if self.plan.mode is CompareMode.BACKGROUND:
            room = SUSPECTS_MAX - len(self._suspects)
            self._suspects += differing[:room]
            differing = differing[room:]
        self._differing += len(differing)
        if self.plan.mode is not CompareMode.READ_ONLY:
            changed = self._merge([copy for reply in replies for copy in reply.copies])
            remaining = self._unequal({key: theirs[key] for key in differing})
            yield from self._exchange(remaining, changed)

    def _unequal(self, theirs: Mapping[bytes, bytes]) -> list[bytes]:
        """Return the keys whose local digest differs from the peer's."""
        return [key for key, digest in theirs.items() if self._digest(key) != digest]

    def _compare_again(self) -> Story[None]:
        """Pause, and then repair the deferred keys that still differ."""
        if self._suspects:
            yield self._talk.now.monotonic_s + self._here.config.repair.recheck_pause_ms / 1000
        for batch in _parts(self._suspects, KEYS_PER_EXCHANGE):
            entries = tuple((key, self._digest(key)) for key in batch)
            request = MerkleKeys(self._here.outbox.next_id(), -1, 0, b"", None, entries, 0)
            [reply] = yield from self._ask([request], MerkleKeysReply)
            differing = self._unequal(dict(reply.entries))
            self._differing += len(differing)
            yield from self._exchange(differing, set())

    def _exchange(self, keys: Sequence[bytes], changed: set[bytes]) -> Story[None]:
        """Merge these keys in both directions between this node and the peer.

        `changed` holds the keys that have already been repaired on either side.
        """
        waiting, sent = deque(keys), set[bytes]()
        while waiting:
            self.state, self._level = CompareState.REPAIRING, "exchange"
            batch = Parcel()
            for key in islice(waiting, KEYS_PER_EXCHANGE):
                record = None if key in sent else self._readable(key)
                if not batch.takes(key, record or NO_COPY):
                    break
            message = RepairKeys(self._here.outbox.next_id(), tuple(batch.copies), 0)
            [reply] = yield from self._ask([message], RepairKeysReply)
            if reply.state == MerkleState.REFUSED:
                raise _EndedEarlyError(f"{self.plan.peer} is not accepting writes")
            batch_keys = [waiting.popleft() for _ in batch.copies]
            sent.update(batch_keys)
            waiting.extend(key for key in reply.deferred if key in sent)
            changed.update(key for index, key in enumerate(batch_keys) if index in reply.changed)
            changed |= self._merge([copy for copy in reply.copies if copy[0] in sent and copy[1]])
        self._repaired += len(changed)
        if len(self.repaired_keys) < KEYS_NAMED_MAX:
            self.repaired_keys += sorted(changed)

    def _merge(self, copies: Sequence[SentCopy]) -> set[bytes]:
        """Merge the peer's records, and return the keys whose local record changed."""
        if copies and not self._storage.accepts_writes():
            raise _EndedEarlyError(f"{self._here.ring.name} is not accepting writes")
        return merge_copies(self._here.replica, self._here.ring.map, copies)

    def _readable(self, key: bytes) -> Record | None:
        return self._here.replica.readable(self._here.ring.map.partition_of(key), key)

    def _digest(self, key: bytes) -> bytes:
        record = self._readable(key)
        return b"" if record is None else record.digest

    # ------------------------------------------------------------ requests

    def _close(self) -> Story[None]:
        """Fetch the partitions for which the peer is not authoritative, and its reap watermark."""
        reply = yield from self._query(MerkleLevel.ROOT, (), closing=True)
        self.peer_unproven = frozenset(reply.unproven)
        note_reaped(self._storage, reply.reaped_through_ms)

    def _query(
        self, level: MerkleLevel, parents: Sequence[int], *, closing: bool = False
    ) -> Story[MerkleReply]:
        """Compare one level of hashes with the peer, waiting until both trees are built."""
        until_s = self._talk.now.monotonic_s + BUILDING_WAIT_MAX_S
        while self._talk.now.monotonic_s < until_s:
            building_node = self._here.ring.name
            if self._pair.ready:
                building_node, hashes = self.plan.peer, self._pair.hashes(level, parents)
                message_id = self._here.outbox.next_id()
                query = MerkleQuery(message_id, level, tuple(parents), hashes, 0, closing)
                [reply] = yield from self._ask([query], MerkleReply)
                if reply.state == MerkleState.READY:
                    self._reason = ""
                    return reply
            self._reason = f"{building_node} is still building its Merkle tree"
            yield self._talk.now.monotonic_s + BUILDING_RETRY_S
        raise _EndedEarlyError(self._reason)

    def _ask(self, questions: Sequence[Q], expected: type[A]) -> Story[list[A]]:
        """Send rate-limited requests, retrying lost ones, and return the responses in order."""
        peer, rate, runner = self.plan.peer, self._here.rate, self._talk
        responses: dict[int, A] = {}
        for _ in range(ATTEMPTS_MAX):
            while runner.now.monotonic_s < rate.free_s:
                yield rate.free_s
            if not self._here.liveness.can_reach(peer):
                raise _EndedEarlyError(f"{peer} is unreachable")
            sent_s = runner.now.monotonic_s
            deadline_ms = runner.now.wall_ms + self._here.config.timing.replica_timeout_ms
            pending: list[Q] = [
                msgspec.structs.replace(message, deadline_ms=deadline_ms)
                for message in questions
                if message.id not in responses
            ]
            for request in pending:
                self._here.outbox.send(peer, request)
            received: Mapping[Awaited, A] = yield from runner.wait_for(
                {(peer, message.id) for message in pending}, expected
            )
            responses.update(
                {message_id: response for (_, message_id), response in received.items()}
            )
            size_bytes = sum([len(_encode(message)) for message in (*pending, *received.values())])
            self._bytes += size_bytes
            rate.spend(
                runner.now.monotonic_s,
                keys=max(sum(map(_keys_in, pending)), sum(map(_keys_in, received.values()))),
                size_bytes=size_bytes,
                waited_s=runner.now.monotonic_s - sent_s,
            )
            if len(responses) == len(questions):
                return [responses[message.id] for message in questions]
            # Discard the received records, because their keys could be deleted and reaped before
            # the last response arrives.
            responses = {number: _without_copies(message) for number, message in responses.items()}
        raise _EndedEarlyError(f"{peer} is not responding")


def _without_copies(answer: A) -> A:
    if isinstance(answer, MerkleKeysReply):
        return msgspec.structs.replace(answer, copies=())
    return answer


def _parts(items: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    """Split `items` into consecutive slices of at most `size` items."""
    return (items[start : start + size] for start in range(0, len(items), size))


def _keys_in(message: object) -> int:
    if isinstance(message, MerkleKeys | MerkleKeysReply):
        return len(message.entries)
    return len(message.copies) if isinstance(message, RepairKeys | RepairKeysReply) else 0
