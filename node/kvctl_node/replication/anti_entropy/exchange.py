"""One comparison of this node with another, from the root of their trees to the keys that differ.

    ROOT ─ equal ─▶ done: one hash
      └▶ GROUP ─▶ PARTITION ─┬─ few keys are here ─▶ all of them are listed
                             └▶ LEAF ─▶ the keys of the leaves that differ are listed
    keys that differ ─┬─ read only ──▶ counted
                      ├─ repair ─────▶ exchanged at once, both ways
                      └─ background ─▶ pause ─▶ compared again ─▶ exchanged

Keys are listed in pages, of several partitions at a time. Questions carry everything needed to
answer them, so one that got lost is simply asked again; after three losses, or when the peer cannot
be reached any more, the comparison ends as `interrupted` and the next one starts from the root.

The pause of a background comparison is longer than any write takes, so keys that differed only
because a write had reached one side first are equal by then.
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
"""With so few keys in a partition, listing them costs less than its 64 leaf hashes."""
PAGES_TOGETHER = 16
KEYS_PER_EXCHANGE = 256
"""Many keys in one message, because on a busy node every message waits for its turn."""
SUSPECTS_MAX = 20_000
"""More differing keys than this do not come from writes under way: what a background comparison
finds after them is exchanged at once."""

_ALL_LEAVES = (1 << LEAVES_PER_PARTITION) - 1
T = TypeVar("T")
Q = TypeVar("Q", MerkleQuery, MerkleKeys, RepairKeys)
_encode = msgspec.msgpack.Encoder().encode


class _EndedEarlyError(Exception):
    """The comparison cannot go on."""


class Comparison:
    """A comparison this node started. Answers and `on_tick` move it on until it is `finished`."""

    def __init__(self, here: ComparingNode, plan: ComparisonPlan, pair: PairTree) -> None:
        self.id = here.outbox.next_id()
        self.plan = plan
        self.state = CompareState.COMPARING
        self.peer_unproven: frozenset[int] | None = None
        """Shared partitions for which the peer could not vouch in the end; None before that."""
        self.repaired_keys: list[bytes] = []
        """The first few keys of which a side got something."""
        self._here = here
        self._storage = here.replica.storage
        self._pair = pair
        self._reason = ""
        self._level = MerkleLevel.ROOT.name.lower()
        self._leaves: set[int] = set()
        """Those with keys that differed."""
        self._differing = self._repaired = self._bytes = 0
        self._suspects: list[bytes] = []
        self._talk = Conversation(here.outbox, here.config.timing.replica_timeout_ms)
        self._talk.begin(self._tell())

    # ------------------------------------------------------------ for the schedule

    @property
    def finished(self) -> bool:
        """Whether it is over."""
        return self.state not in (CompareState.COMPARING, CompareState.REPAIRING)

    @property
    def succeeded(self) -> bool:
        """Whether it ran to its end."""
        return self.finished and self.state is not CompareState.INTERRUPTED

    @property
    def wake_s(self) -> float:
        """When `on_tick` has something to do, on the monotonic clock."""
        return self._talk.next_s

    def on_tick(self, now: Instant) -> None:
        """Ask the next question, or the last one again."""
        if not self.finished:
            self._talk.on_tick(now)

    def on_reply(self, message: Any, now: Instant) -> None:
        """The peer answered. Raises `ProtocolError` if it sent what is no copy."""
        if self.finished:
            return
        try:
            self._talk.on_answer(self.plan.peer, message, now)
        except ProtocolError as error:
            self.interrupt(error.message)
            raise

    def interrupt(self, reason: str) -> None:
        """End without a result."""
        self.state, self._reason = CompareState.INTERRUPTED, reason

    def progress(self, last_success_ms: int | None) -> ComparisonRow:
        """The row that people see."""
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

    # ------------------------------------------------------------ the way down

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
        """Everything that both nodes own."""
        if not (yield from self._find(MerkleLevel.ROOT, ())):
            return
        groups = yield from self._find(MerkleLevel.GROUP, ())
        partitions: list[int] = []
        for some in _parts(groups, BRANCHES_PER_QUERY):
            partitions += yield from self._find(MerkleLevel.PARTITION, some)
        yield from self._compare_partitions(partitions)

    def _find(self, level: MerkleLevel, parents: Sequence[int]) -> Story[list[int]]:
        """The children of these parents whose hashes differ."""
        self._level = level.name.lower()
        reply = yield from self._query(level, parents)
        return sorted(set(self._pair.children(level, parents)).intersection(reply.differing))

    def _compare_partitions(self, partitions: Sequence[int]) -> Story[None]:
        """List what is in them; of those with many keys here, only the leaves that differ."""
        leaves = dict.fromkeys(partitions, _ALL_LEAVES)
        full = [one for one in partitions if self._pair.tree.keys_in((one,)) > SPARSE_KEYS_MAX]
        for some in _parts(full, BRANCHES_PER_QUERY):
            leaves.update(dict.fromkeys(some, 0))
            for child in (yield from self._find(MerkleLevel.LEAF, some)):
                partition, leaf = divmod(child, LEAVES_PER_PARTITION)
                leaves[partition] |= 1 << leaf
        self._level = "keys"
        pages = deque((partition, b"") for partition in partitions if leaves[partition])
        while pages:
            taken = [pages.popleft() for _ in range(min(len(pages), PAGES_TOGETHER))]
            keys_max = KEYS_EXAMINED_MAX // len(taken)
            questions = [self._page(one, leaves[one], start, keys_max) for one, start in taken]
            replies = yield from self._ask(questions, MerkleKeysReply)
            for asked, reply in zip(questions, replies, strict=True):
                # The answer may reach less far than the question, where the peer has more keys.
                end = asked.stop if reply.next_key is None else reply.next_key
                if end is not None and end > asked.start:
                    pages.appendleft((asked.partition, end))
            yield from self._take(replies)

    def _page(self, partition: int, leaves: int, start: bytes, keys_max: int) -> MerkleKeys:
        """The question for the next keys in these leaves of a partition."""
        held: Mapping[bytes, Record] = {}
        stop = None
        try:
            held, stop = list_keys(self._storage, partition, leaves, start, keys_max=keys_max)
        except CorruptRecordError:
            pass  # the peer lists what it has, and each of those keys is looked up here
        return MerkleKeys(
            self._here.outbox.next_id(),
            partition,
            leaves,
            start,
            stop,
            tuple((key, record.digest) for key, record in held.items()),
            0,
            keys_max=keys_max,
            with_copies=self.plan.mode is CompareMode.REPAIR,
        )

    # ------------------------------------------------------------ keys that differ

    def _take(self, replies: Sequence[MerkleKeysReply]) -> Story[None]:
        """Count the keys that differ, and mend them; in the background, only after a pause."""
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
            left = self._unequal({key: theirs[key] for key in differing})
            yield from self._exchange(left, changed)

    def _unequal(self, theirs: Mapping[bytes, bytes]) -> list[bytes]:
        """The keys of which the copy here does not have the digest of theirs."""
        return [key for key, digest in theirs.items() if self._digest(key) != digest]

    def _compare_again(self) -> Story[None]:
        """Background: mend what differs still after a pause."""
        if self._suspects:
            yield self._talk.now.monotonic_s + self._here.config.repair.recheck_pause_ms / 1000
        for some in _parts(self._suspects, KEYS_PER_EXCHANGE):
            entries = tuple((key, self._digest(key)) for key in some)
            question = MerkleKeys(self._here.outbox.next_id(), -1, 0, b"", None, entries, 0)
            [reply] = yield from self._ask([question], MerkleKeysReply)
            differing = self._unequal(dict(reply.entries))
            self._differing += len(differing)
            yield from self._exchange(differing, set())

    def _exchange(self, keys: Sequence[bytes], changed: set[bytes]) -> Story[None]:
        """Bring the copies of these keys together: ours are merged there, and what the peer has
        more is merged here. `changed`: keys of which a side got something already."""
        waiting, sent = deque(keys), set[bytes]()
        while waiting:
            self.state, self._level = CompareState.REPAIRING, "exchange"
            parcel = Parcel()
            for key in islice(waiting, KEYS_PER_EXCHANGE):
                record = None if key in sent else self._readable(key)
                if not parcel.takes(key, record or NO_COPY):
                    break
            message = RepairKeys(self._here.outbox.next_id(), tuple(parcel.copies), 0)
            [reply] = yield from self._ask([message], RepairKeysReply)
            if reply.state == MerkleState.REFUSED:
                raise _EndedEarlyError(f"{self.plan.peer} is not accepting writes")
            asked = [waiting.popleft() for _ in parcel.copies]
            sent.update(asked)
            waiting.extend(key for key in reply.deferred if key in sent)
            changed.update(key for at, key in enumerate(asked) if at in reply.changed)
            changed |= self._merge([one for one in reply.copies if one[0] in sent and one[1]])
        self._repaired += len(changed)
        if len(self.repaired_keys) < KEYS_NAMED_MAX:
            self.repaired_keys += sorted(changed)

    def _merge(self, copies: Sequence[SentCopy]) -> set[bytes]:
        """Take the peer's copies; returns the keys of which that changed ours."""
        if copies and not self._storage.accepts_writes():
            raise _EndedEarlyError(f"{self._here.ring.name} is not accepting writes")
        return merge_copies(self._here.replica, self._here.ring.map, copies)

    def _readable(self, key: bytes) -> Record | None:
        return self._here.replica.readable(self._here.ring.map.partition_of(key), key)

    def _digest(self, key: bytes) -> bytes:
        record = self._readable(key)
        return b"" if record is None else record.digest

    # ------------------------------------------------------------ questions

    def _close(self) -> Story[None]:
        """Ask what the peer may lack itself, and take over its account of what was forgotten."""
        reply = yield from self._query(MerkleLevel.ROOT, (), closing=True)
        self.peer_unproven = frozenset(reply.unproven)
        note_reaped(self._storage, reply.reaped_through_ms)

    def _query(
        self, level: MerkleLevel, parents: Sequence[int], *, closing: bool = False
    ) -> Story[MerkleReply]:
        """Ask about hashes, as soon as both trees are built."""
        until_s = self._talk.now.monotonic_s + BUILDING_WAIT_MAX_S
        while self._talk.now.monotonic_s < until_s:
            whose = self._here.ring.name
            if self._pair.ready:
                whose, hashes = self.plan.peer, self._pair.hashes(level, parents)
                message_id = self._here.outbox.next_id()
                query = MerkleQuery(message_id, level, tuple(parents), hashes, 0, closing)
                [reply] = yield from self._ask([query], MerkleReply)
                if reply.state == MerkleState.READY:
                    self._reason = ""
                    return reply
            self._reason = f"{whose} is still building its Merkle tree"
            yield self._talk.now.monotonic_s + BUILDING_RETRY_S
        raise _EndedEarlyError(self._reason)

    def _ask(self, questions: Sequence[Q], expected: type[A]) -> Story[list[A]]:
        """The peer's answers, in this order; a question that got lost is asked again."""
        peer, rate, talk = self.plan.peer, self._here.rate, self._talk
        answers: dict[int, A] = {}
        for _ in range(ATTEMPTS_MAX):
            while talk.now.monotonic_s < rate.free_s:
                yield rate.free_s
            if not self._here.liveness.can_reach(peer):
                raise _EndedEarlyError(f"{peer} is unreachable")
            asked_s = talk.now.monotonic_s
            deadline_ms = talk.now.wall_ms + self._here.config.timing.replica_timeout_ms
            asked: list[Q] = [
                msgspec.structs.replace(one, deadline_ms=deadline_ms)
                for one in questions
                if one.id not in answers
            ]
            for question in asked:
                self._here.outbox.send(peer, question)
            came: Mapping[Awaited, A] = yield from talk.wait_for(
                {(peer, one.id) for one in asked}, expected
            )
            answers.update({message_id: answer for (_, message_id), answer in came.items()})
            size_bytes = sum([len(_encode(one)) for one in (*asked, *came.values())])
            self._bytes += size_bytes
            rate.spend(
                talk.now.monotonic_s,
                keys=max(sum(map(_keys_in, asked)), sum(map(_keys_in, came.values()))),
                size_bytes=size_bytes,
                waited_s=talk.now.monotonic_s - asked_s,
            )
            if len(answers) == len(questions):
                return [answers[one.id] for one in questions]
            # Until the last answer comes, keys of these copies may be deleted and forgotten.
            answers = {number: _without_copies(one) for number, one in answers.items()}
        raise _EndedEarlyError(f"{peer} is not responding")


def _without_copies(answer: A) -> A:
    if isinstance(answer, MerkleKeysReply):
        return msgspec.structs.replace(answer, copies=())
    return answer


def _parts(items: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    """So many at a time."""
    return (items[at : at + size] for at in range(0, len(items), size))


def _keys_in(message: object) -> int:
    if isinstance(message, MerkleKeys | MerkleKeysReply):
        return len(message.entries)
    return len(message.copies) if isinstance(message, RepairKeys | RepairKeysReply) else 0
