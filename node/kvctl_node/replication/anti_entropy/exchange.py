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

While either node has clients, a step lists a third as many keys (`kvctl_node.ports.pacing`).

In slow motion, listings carry no records, and the differing keys are merged in small batches.

A node whose disk is full still sends its records. That completes an exchange that streams from it.
Any other exchange repairs the side that has space, and then ends as `interrupted`.
"""

import math
from collections import Counter, deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any

import msgspec

from kvctl_node.causality.dvvset import is_deleted
from kvctl_node.errors import CorruptRecordError, ProtocolError
from kvctl_node.ports import Instant, Record
from kvctl_node.ports.outbox import KEYS_NAMED_MAX
from kvctl_node.ports.pacing import paced_size
from kvctl_node.protocol.admin_messages import ComparisonRow
from kvctl_node.protocol.repair_messages import (
    MerkleKeys,
    MerkleKeysReply,
    MerkleQuery,
    MerkleReply,
    MerkleState,
    RepairKeys,
    RepairKeysReply,
    RepairRecord,
)
from kvctl_node.replication.anti_entropy.exchange_plan import (
    ExchangeContext,
    ExchangeMode,
    ExchangePlan,
    ExchangeState,
)
from kvctl_node.replication.anti_entropy.key_listing import KEYS_EXAMINED_MAX, list_keys
from kvctl_node.replication.anti_entropy.merkle_pair import MerkleLevel, PairTree
from kvctl_node.replication.anti_entropy.progress import ExchangeProgress, Speedometer
from kvctl_node.replication.anti_entropy.repair_batch import REPAIR_BYTES_MAX, RepairBatch
from kvctl_node.replication.anti_entropy.watermark_adoption import adopt_watermarks
from kvctl_node.replication.coroutine_task import Awaited, Response, Task, TaskRunner
from kvctl_node.replication.replica.bulk_insert import merge_records
from kvctl_node.replication.replica.local_replica import NO_RECORD
from kvctl_node.replication.slow_motion import Throttle
from kvctl_node.ring.partitioner import LEAVES_PER_PARTITION, leaf_of

ATTEMPTS_MAX = 3
BUILDING_RETRY_S = 0.2
BUILDING_WAIT_MAX_S = 600.0
BRANCHES_PER_QUERY = 8
SPARSE_KEYS_MAX = 32
"""Up to this many keys, listing a partition costs less than comparing its 64 leaf hashes."""
PAGES_IN_FLIGHT_MAX = 16
PACED_ROUND_TRIP_MAX_S = 0.02
"""On a slower link, small steps would only add round trips, and no client would notice a gain."""
KEYS_PER_REPAIR_BATCH = 256
"""Batches are large because every message waits for a turn on a busy node."""
RECHECK_KEYS_MAX = 20_000
"""The most keys that a background exchange holds back for a second comparison.

Writes in flight cannot explain more differences than this, so further keys are repaired
immediately.
"""

_ALL_LEAVES = (1 << LEAVES_PER_PARTITION) - 1
_encode = msgspec.msgpack.Encoder().encode


class _EndedEarlyError(Exception):
    """The exchange cannot continue."""


class Exchange:
    """An exchange initiated by this node. Replies and ticks advance it until it is `finished`."""

    def __init__(self, context: ExchangeContext, plan: ExchangePlan, pair: PairTree) -> None:
        self.id = context.outbox.next_id()
        self.plan = plan
        self.state = ExchangeState.COMPARING
        self.closing: MerkleReply | None = None
        """The peer's state at the end of a repair, or None until the closing query completes."""
        self.repaired_keys: list[bytes] = []
        """The first few keys that were repaired on either side."""
        self.repaired_tombstones = 0
        """How many of the repaired keys are deleted."""
        self._context = context
        self._storage = context.replica.storage
        self._pair = pair
        self._reason = ""
        self._level = MerkleLevel.ROOT.name.lower()
        self._leaves: Counter[int] = Counter()
        """The number of differing keys in each leaf that has any."""
        self._differing = self._repaired = self._bytes = self._timeouts = 0
        self._skipped: set[int] = set()
        """The partitions that the peer left out as corrupt, even if it has repaired them since."""
        self._unwritable = ""
        """The node that could not store the other side's records, if any."""
        self._recheck_keys: list[bytes] = []
        self._progress = ExchangeProgress(
            pair.partitions if plan.partition is None else (plan.partition,)
        )
        self._speed = Speedometer()
        self._throttle: Throttle | None = None
        self._peer_has_clients = False
        self._round_trip_s = math.inf
        """The shortest time in which the peer has responded."""
        self.is_advancing = False
        """Whether the peer has responded since the exchange began or last timed out."""
        self._runner = TaskRunner(context.outbox, context.config.timing.replica_timeout_ms)
        self._runner.start(self._run())

    # ------------------------------------------------------------ scheduler interface

    @property
    def finished(self) -> bool:
        """Whether the exchange has ended, successfully or not."""
        return self.state not in (ExchangeState.COMPARING, ExchangeState.REPAIRING)

    @property
    def succeeded(self) -> bool:
        """Whether the exchange ran to completion."""
        return self.finished and self.state is not ExchangeState.INTERRUPTED

    @property
    def wake_s(self) -> float:
        """The monotonic time at which `on_tick` is next due."""
        return self._runner.next_s

    def on_tick(self, now: Instant) -> None:
        """Send the next request, or retry the last one, if it is due."""
        self._runner.on_tick(now)
        self._speed.record(now, self._keys_done)

    def on_reply(self, message: Any, now: Instant) -> None:
        """Handle a reply from the peer. Raise `ProtocolError` if it contains a malformed record."""
        try:
            self._runner.on_response(self.plan.peer, message, now)
        except ProtocolError as error:
            self.interrupt(error.message)
            raise
        self._speed.record(now, self._keys_done)

    def interrupt(self, reason: str) -> None:
        """End the exchange without a result."""
        self.state, self._reason = ExchangeState.INTERRUPTED, reason

    @property
    def partitions_passed(self) -> Sequence[int]:
        """The partitions that the exchange is done with, up to the first one that it is not."""
        return self._progress.passed(self._progress.partitions)

    @property
    def _keys_done(self) -> int:
        return self._differing if self.plan.mode is ExchangeMode.READ_ONLY else self._repaired

    def progress(self, last_success_ms: int | None) -> ComparisonRow:
        """Return the progress of the exchange as a status row."""
        plan, partitions = self.plan, self._progress.partitions
        is_stuck = self._unwritable and not plan.is_streaming
        return ComparisonRow(
            session=self.id,
            a=self._context.ring.name,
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
            read_only=plan.mode is ExchangeMode.READ_ONLY,
            partitions_left=self._progress.partitions_left,
            keys_left=None if is_stuck else self._progress.estimate_keys_left(self._keys_done),
            keys_per_s=self._speed.per_s if self.is_advancing and not self.finished else 0,
            started_ms=self._speed.started_ms,
            elapsed_ms=self._speed.elapsed_ms,
        )

    # ------------------------------------------------------------ tree descent

    def _run(self) -> Task[None]:
        mode, partition = self.plan.mode, self.plan.partition
        try:
            if partition is not None:
                yield from self._compare_partitions([partition])
            else:
                yield from self._compare_all()
            yield from self._recheck()
            if self._unwritable and not self.plan.is_streaming:
                raise _EndedEarlyError(f"{self._unwritable} is not accepting writes")
            if mode is ExchangeMode.REPAIR:
                yield from self._close()
        except _EndedEarlyError as interruption:
            self.interrupt(str(interruption))
        else:
            differed = ExchangeState.REPAIRED
            if mode is ExchangeMode.READ_ONLY:
                differed = ExchangeState.DIFFERENT
            self.state = differed if self._differing else ExchangeState.EQUAL

    def _compare_all(self) -> Task[None]:
        """Compare all partitions that the two nodes share."""
        if not (yield from self._find_differing(MerkleLevel.ROOT, ())):
            self._progress.on_hashes_compared(())
            return
        groups = yield from self._find_differing(MerkleLevel.GROUP, ())
        partitions: list[int] = []
        for batch in _chunks(groups, BRANCHES_PER_QUERY):
            partitions += yield from self._find_differing(MerkleLevel.PARTITION, batch)
        yield from self._compare_partitions(partitions)

    def _find_differing(self, level: MerkleLevel, parents: Sequence[int]) -> Task[list[int]]:
        """Return the children of `parents` whose hashes differ from the peer's."""
        self._level = level.name.lower()
        reply = yield from self._query(level, parents)
        self._skipped.update(reply.corrupt)
        return sorted(set(self._pair.children(level, parents)).intersection(reply.differing))

    def _compare_partitions(self, partitions: Sequence[int]) -> Task[None]:
        """Compare the keys in these partitions, skipping the equal leaves of dense partitions."""
        self._progress.on_hashes_compared(partitions)
        leaves = dict.fromkeys(partitions, _ALL_LEAVES)
        dense = [
            index for index in partitions if self._pair.tree.count_keys((index,)) > SPARSE_KEYS_MAX
        ]
        for batch in _chunks(dense, BRANCHES_PER_QUERY):
            leaves.update(dict.fromkeys(batch, 0))
            for child in (yield from self._find_differing(MerkleLevel.LEAF, batch)):
                partition, leaf = divmod(child, LEAVES_PER_PARTITION)
                leaves[partition] |= 1 << leaf
        self._level = "keys"
        pages = deque((partition, b"") for partition in partitions if leaves[partition])
        while pages:
            pages_max = self._step_size(PAGES_IN_FLIGHT_MAX)
            taken = [pages.popleft() for _ in range(min(len(pages), pages_max))]
            keys_max = KEYS_EXAMINED_MAX * pages_max // PAGES_IN_FLIGHT_MAX // len(taken)
            requests = [
                self._build_page_request(index, leaves[index], start, keys_max)
                for index, start in taken
            ]
            replies = yield from self._request(requests, MerkleKeysReply)
            for request, reply in zip(requests, replies, strict=True):
                self._peer_has_clients = reply.has_clients
                if reply.is_partial:
                    self._skipped.add(request.partition)
                # If the peer has more keys, its reply may cover less than the requested range.
                end = request.stop if reply.next_key is None else reply.next_key
                if end is not None and end > request.start:
                    pages.appendleft((request.partition, end))
            self._progress.on_listed(partition for partition, _ in pages)
            self._progress.on_waiting(partition for partition, _ in taken)
            yield from self._process_listings(replies)
            self._progress.on_waiting(())
        self._progress.on_listed(())

    def _step_size(self, full_size: int) -> int:
        """Return the size of the next step, which is smaller if it could hold up clients."""
        context, now_s = self._context, self._runner.now.monotonic_s
        has_clients = self._peer_has_clients or context.clients.is_active(now_s)
        is_paced = has_clients and self._round_trip_s <= PACED_ROUND_TRIP_MAX_S
        return paced_size(full_size) if is_paced and not context.pacing.is_on else full_size

    def _build_page_request(
        self, partition: int, leaves: int, start: bytes, keys_max: int
    ) -> MerkleKeys:
        """Build the request for the next page of keys, limited to the given leaves."""
        records: Mapping[bytes, Record] = {}
        stop = None
        try:
            records, stop = list_keys(self._storage, partition, leaves, start, keys_max=keys_max)
        except CorruptRecordError:
            pass  # the peer lists its own keys, and each of them is looked up locally
        return MerkleKeys(
            self._context.outbox.next_id(),
            partition,
            leaves,
            start,
            stop,
            tuple((key, record.digest) for key, record in records.items()),
            0,
            keys_max=keys_max,
            with_copies=self.plan.mode is ExchangeMode.REPAIR and not self._context.pacing.is_on,
        )

    # ------------------------------------------------------------ key repair

    def _process_listings(self, replies: Sequence[MerkleKeysReply]) -> Task[None]:
        """Count and repair the differing keys. A background exchange defers them for a recheck."""
        theirs = {key: digest for reply in replies for key, digest in reply.entries}
        differing = self._differing_keys(theirs)
        partitions = list(map(self._context.ring.map.partition_of, differing))
        self._progress.on_keys_found(partitions)
        self._leaves.update(
            partition * LEAVES_PER_PARTITION + leaf_of(key)
            for partition, key in zip(partitions, differing, strict=True)
        )
        if self.plan.mode is ExchangeMode.BACKGROUND:
            room = RECHECK_KEYS_MAX - len(self._recheck_keys)
            self._recheck_keys += differing[:room]
            differing = differing[room:]
        self._differing += len(differing)
        if self.plan.mode is ExchangeMode.READ_ONLY:
            self._progress.keys_handled += len(differing)
            return
        changed = self._merge([copy for reply in replies for copy in reply.copies])
        remaining = self._differing_keys({key: theirs[key] for key in differing})
        yield from self._repair_at_pace(remaining, changed, len(differing))

    def _differing_keys(self, theirs: Mapping[bytes, bytes]) -> list[bytes]:
        """Return the keys whose local digest differs from the peer's."""
        return [key for key, digest in theirs.items() if self._digest(key) != digest]

    def _recheck(self) -> Task[None]:
        """Pause, and then repair the deferred keys that still differ."""
        if self._recheck_keys:
            yield self._runner.now.monotonic_s + self._context.config.repair.recheck_pause_ms / 1000
        keys = iter(self._recheck_keys)
        while batch := list(islice(keys, self._step_size(KEYS_PER_REPAIR_BATCH))):
            entries = tuple((key, self._digest(key)) for key in batch)
            request = MerkleKeys(self._context.outbox.next_id(), -1, 0, b"", None, entries, 0)
            [reply] = yield from self._request([request], MerkleKeysReply)
            self._peer_has_clients = reply.has_clients
            differing = self._differing_keys(dict(reply.entries))
            self._differing += len(differing)
            yield from self._repair_at_pace(differing, set(), len(batch))

    def _repair_at_pace(
        self, keys: Sequence[bytes], changed: set[bytes], listed: int
    ) -> Task[None]:
        """Repair the keys that still differ out of `listed` keys, in batches if in slow motion."""
        partition_of = self._context.ring.map.partition_of
        while keys and self._context.pacing.is_on:
            self.state, self._level = ExchangeState.REPAIRING, "exchange"
            keys = sorted(keys, key=partition_of)
            self._progress.on_waiting(map(partition_of, keys))
            backlog = self._progress.estimate_backlog() - (listed - len(keys))
            if count := (yield from self._await_allowance(len(keys), backlog)):
                yield from self._repair_keys(keys[:count], changed)
                self._progress.keys_handled += count
                keys, changed, listed = keys[count:], set(), listed - count
        yield from self._repair_keys(keys, changed)
        self._progress.keys_handled += listed
        self._progress.on_waiting(())

    def _await_allowance(self, wanted: int, backlog: int) -> Task[int]:
        """Return how many of the `wanted` keys may be repaired now, or 0 after a short wait."""
        plan, pacing, now_s = self.plan, self._context.pacing, self._runner.now.monotonic_s
        pacing.keep_open(plan.trigger, now_s)
        self._throttle = self._throttle or pacing.new_throttle(
            plan.trigger, self._progress, now_s, is_streaming=plan.is_streaming
        )
        count = self._throttle.take(now_s, wanted, backlog=backlog)
        if not count:
            yield self._throttle.next_step_s
        return count

    def _repair_keys(self, keys: Sequence[bytes], changed: set[bytes]) -> Task[None]:
        """Merge these keys in both directions between this node and the peer.

        `changed` holds the keys that have already been repaired on either side.
        """
        waiting, sent, equal = deque(keys), set[bytes](), set[bytes]()
        while waiting:
            self.state, self._level = ExchangeState.REPAIRING, "exchange"
            batch = RepairBatch()
            for key in islice(waiting, KEYS_PER_REPAIR_BATCH):
                record = None if key in sent else self._read_record(key)
                if not batch.try_add(key, record or NO_RECORD):
                    break
            message = RepairKeys(self._context.outbox.next_id(), tuple(batch.copies), 0)
            timeouts = self._timeouts
            [reply] = yield from self._request([message], RepairKeysReply)
            if reply.is_read_only:
                self._unwritable = self.plan.peer
            elif reply.state == MerkleState.REFUSED:
                raise _EndedEarlyError(
                    f"{self.plan.peer} is not accepting writes or cannot read a record"
                )
            batch_keys = [waiting.popleft() for _ in batch.copies]
            sent.update(batch_keys)
            waiting.extend(key for key in reply.deferred if key in sent)
            changed.update(key for index, key in enumerate(batch_keys) if index in reply.changed)
            changed |= self._merge([copy for copy in reply.copies if copy[0] in sent and copy[1]])
            found = self._equal_keys([key for key in batch_keys if key not in changed], reply)
            # After a retry, it may be this exchange that repaired them, with only its reply lost.
            (equal if timeouts == self._timeouts else changed).update(found)
        self._discount(equal - changed)
        if changed:
            self.state = ExchangeState.REPAIRING
        self._repaired += len(changed)
        records = filter(None, map(self._read_record, changed))
        self.repaired_tombstones += sum(is_deleted(record.content) for record in records)
        if len(self.repaired_keys) < KEYS_NAMED_MAX:
            self.repaired_keys += sorted(changed)

    def _equal_keys(self, keys: Sequence[bytes], reply: RepairKeysReply) -> Iterator[bytes]:
        """Yield the keys for which the reply shows that both nodes have the same record."""
        returned = {key: content for key, content, _ in reply.copies} if keys else {}
        for key in keys:
            if key in returned:
                if returned[key] == (self._read_record(key) or NO_RECORD).content:
                    yield key
            elif key not in reply.deferred and not reply.is_read_only:
                yield key

    def _discount(self, keys: Collection[bytes]) -> None:
        """Stop counting keys as differing, because another exchange or a hint came first."""
        partition_of = self._context.ring.map.partition_of
        self._differing -= len(keys)
        for key in keys:
            leaf = partition_of(key) * LEAVES_PER_PARTITION + leaf_of(key)
            self._leaves[leaf] -= 1
            if self._leaves[leaf] <= 0:
                del self._leaves[leaf]

    def _merge(self, copies: Sequence[RepairRecord]) -> set[bytes]:
        """Merge the peer's records, and return the keys whose local record changed."""
        if copies and not self._storage.accepts_writes():
            self._unwritable = self._context.ring.name
            if self.plan.is_streaming:
                raise _EndedEarlyError(f"{self._unwritable} is not accepting writes")
            return set()
        return merge_records(self._context.replica, self._context.ring.map, copies)

    def _read_record(self, key: bytes) -> Record | None:
        return self._context.replica.read_or_none(self._context.ring.map.partition_of(key), key)

    def _digest(self, key: bytes) -> bytes:
        record = self._read_record(key)
        return b"" if record is None else record.digest

    # ------------------------------------------------------------ requests

    def _close(self) -> Task[None]:
        """End the exchange with a final query to the peer.

        The response carries the peer's GC watermarks, its ballot ceiling and the partitions for
        which it is not authoritative.
        """
        reply = yield from self._query(MerkleLevel.ROOT, (), closing=True)
        self.closing = msgspec.structs.replace(
            reply,
            unproven=tuple(sorted(self._skipped.union(reply.unproven))),
            corrupt=tuple(sorted(self._skipped.union(reply.corrupt))),
        )
        adopt_watermarks(self._context.replica, reply)

    def _query(
        self, level: MerkleLevel, parents: Sequence[int], *, closing: bool = False
    ) -> Task[MerkleReply]:
        """Compare one level of hashes with the peer, waiting until both trees are built."""
        until_s = self._runner.now.monotonic_s + BUILDING_WAIT_MAX_S
        while self._runner.now.monotonic_s < until_s:
            building_node = self._context.ring.name
            if self._pair.is_ready:
                building_node, hashes = self.plan.peer, self._pair.hashes(level, parents)
                message_id = self._context.outbox.next_id()
                query = MerkleQuery(message_id, level, tuple(parents), hashes, 0, closing)
                [reply] = yield from self._request([query], MerkleReply)
                # A rebuild skips lost members, so its sources must have stopped serving them.
                if reply.lost is not None and not self._context.ring.lost.issubset(reply.lost):
                    raise _EndedEarlyError("the nodes do not agree yet on which members are lost")
                if reply.state == MerkleState.READY:
                    self._reason = ""
                    return reply
            self._reason = f"{building_node} is still building its Merkle tree"
            yield self._runner.now.monotonic_s + BUILDING_RETRY_S
        raise _EndedEarlyError(self._reason)

    def _request[Q: (MerkleQuery, MerkleKeys, RepairKeys), A: Response](
        self, requests: Sequence[Q], expected: type[A]
    ) -> Task[list[A]]:
        """Send rate-limited requests, retrying lost ones, and return the responses in order."""
        peer, rate, runner = self.plan.peer, self._context.rate, self._runner
        responses: dict[int, A] = {}
        timing = self._context.config.timing
        stale_s = runner.now.monotonic_s + timing.replica_timeout_ms / 1000
        expires_s = math.inf
        for _ in range(ATTEMPTS_MAX):
            while runner.now.monotonic_s < rate.next_allowed_s:
                yield rate.next_allowed_s
            if not self._context.liveness.can_reach(peer):
                raise _EndedEarlyError(f"{peer} is unreachable")
            sent_s = runner.now.monotonic_s
            if sent_s >= stale_s:
                requests = [self._with_current_records(message) for message in requests]
            # Attempts share their IDs, so a response can be as old as the first attempt.
            expires_s = min(expires_s, sent_s + timing.message_lifetime_s)
            deadline_ms = runner.now.wall_ms + timing.replica_timeout_ms
            pending: list[Q] = [
                msgspec.structs.replace(message, deadline_ms=deadline_ms)
                for message in requests
                if message.id not in responses
            ]
            for request in pending:
                self._context.outbox.send(peer, request)
            received: Mapping[Awaited, A] = yield from runner.wait_for(
                {(peer, message.id) for message in pending}, expected
            )
            self.is_advancing, waited_s = bool(received), runner.now.monotonic_s - sent_s
            self._round_trip_s = min(self._round_trip_s, waited_s)
            responses.update(
                {message_id: response for (_, message_id), response in received.items()}
            )
            size_bytes = sum([len(_encode(message)) for message in (*pending, *received.values())])
            self._bytes += size_bytes
            rate.spend(
                runner.now.monotonic_s,
                keys=max(sum(map(_count_keys, pending)), sum(map(_count_keys, received.values()))),
                size_bytes=size_bytes,
                waited_s=waited_s,
            )
            if runner.now.monotonic_s >= expires_s and any(map(_has_records, responses.values())):
                raise _EndedEarlyError(f"{peer} responded too late")
            if len(responses) == len(requests):
                return [responses[message.id] for message in requests]
            self._timeouts += 1
            # Discard the received records, because their keys could be deleted and reaped before
            # the last response arrives. Only key listings are requested several at a time.
            responses = {
                number: msgspec.structs.replace(message, copies=())
                for number, message in responses.items()
                if isinstance(message, MerkleKeysReply)
            }
        raise _EndedEarlyError(f"{peer} is not responding")

    def _with_current_records[Q: (MerkleQuery, MerkleKeys, RepairKeys)](self, message: Q) -> Q:
        """Read a request's records again, before a new deadline extends their lifetime.

        Clock GC and tombstone GC assume that no old version arrives after `message_lifetime_s`.
        """
        if not isinstance(message, RepairKeys):
            return message
        copies, growth_bytes = [], 0
        for key, content, _ in message.copies:
            record = (self._read_record(key) if content else None) or NO_RECORD
            copies.append((key, record.content, record.recent))
            growth_bytes += len(record.content) - len(content)
            if growth_bytes > REPAIR_BYTES_MAX:
                raise _EndedEarlyError("the records outgrew their repair message")
        return msgspec.structs.replace(message, copies=tuple(copies))


def _has_records(response: object) -> bool:
    return isinstance(response, MerkleKeysReply | RepairKeysReply) and bool(response.copies)


def _chunks[T](items: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    """Split `items` into consecutive slices of at most `size` items."""
    return (items[start : start + size] for start in range(0, len(items), size))


def _count_keys(message: object) -> int:
    if isinstance(message, MerkleKeys | MerkleKeysReply):
        return len(message.entries)
    return len(message.copies) if isinstance(message, RepairKeys | RepairKeysReply) else 0
