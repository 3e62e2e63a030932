"""Requests that came together and go to the same replicas: one message to each, and one answer.

Nearly always the replicas agree to all of them. Then the requests of a batch differ only in their
keys. They share messages, a quorum and a deadline, and the batch is little more work than one of
them. A request to which anything unusual happens leaves the batch. It gets a coordinator of its
own, in the state that the batch has reached:

    17 gets ── n2: the same ──▶ 17 answers
       └─ n3: the same, except the 5th ──▶ the 5th alone: waits for n3's copy, merges, repairs

When a replica is lost, or the deadline passes, all requests that still wait for something leave the
batch. The batch then hands them the answers to its own messages. So the rules for unusual cases are
only in the coordinators of single requests.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Hashable, Iterator, Sequence
from typing import ClassVar, Generic, TypeVar

from kvctl_node.config.data_centers import Level
from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    Unfinished,
)
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.coordinator.recent_operations import Subject
from kvctl_node.coordinator.replica_plan import SlotChooser, Slots
from kvctl_node.errors import ProtocolError
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientGet, ClientPut
from kvctl_node.protocol.peer_messages import (
    ReplicaGetReply,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaRefused,
    ReplicaSame,
)

BATCH_MAX = 256
"""Requests in a batch."""
BATCH_BYTES_MAX = 256 * 1024
"""The most a batch sends to a replica in one message. A single larger request goes alone."""
LEAST_SHARE = 0.5
"""Requests with less than this part of the longest time for replicas go alone. They would cut short
the time of the others."""

Request = TypeVar("Request", ClientGet, ClientPut)
Done = TypeVar("Done")


def named_level(wanted: int) -> int:
    """The level that the R or W of a request stands for, 0 if it is none.

    Requests of one frame have one level nearly always; those that differ from the first go alone.
    """
    return wanted if wanted < 0 else 0


def least_deadline_ms(here: CoordinatingNode, now: Instant) -> int:
    """The earliest deadline with which a request may be part of a batch."""
    return now.wall_ms + int(LEAST_SHARE * here.timing.replica_timeout_ms)


Member = tuple[Request, int, Done, int]
"""(a request, the partition of its key, what this node itself has done of it, the bytes that are
sent of it)."""


class RequestBatch(RequestCoordinator, Generic[Request, Done]):
    """Coordinates requests of one client whose replicas are the same, all in their own places."""

    op: ClassVar[str]
    """`put` or `get`."""
    agreement: ClassVar[type[ReplicaPutAck] | type[ReplicaSame]]
    """How a replica says yes."""

    def __init__(
        self,
        here: CoordinatingNode,
        table: RequestsInFlight,
        client: bytes,
        slots: Slots,
        members: Sequence[Member[Request, Done]],
        now: Instant,
    ) -> None:
        latest_ms = now.wall_ms + here.timing.replica_timeout_ms
        super().__init__(here, Origin(client, 0), latest_ms, now)
        self.size = len(members)
        """How many have not left the batch."""
        self._table = table
        self._defaults, self._default_mode = here.quorum.config, int(here.quorum.mode)
        """What these requests started with, whatever the node is told later."""
        self.slots = slots
        requests, partitions, done_here, _ = zip(*members, strict=True)
        self._requests: Sequence[Request] = requests
        self._partitions: Sequence[int] = partitions
        self._done_here: Sequence[Done] = done_here
        self._apart: dict[int, RequestCoordinator] = {}
        """Those that left, by their places in the batch."""
        self._ids: dict[int, int] = {}
        """Under which id each of them left."""

    def subject(self) -> Subject:
        return Subject(self.op, b"", -1, self.slots)

    def _begin(self, needed: int) -> None:
        """This node has done what is asked of the others."""
        self._quorum = self.slots.quorum(needed)
        self._quorum.add_ack(self.here.name)
        deadlines = [request.deadline_ms for request in self._requests]
        self._ends_ms = min(self.deadline_ms, max(deadlines))
        """When the last of them is over; `deadline_ms` is when the first is."""
        self.deadline_ms = min(self.deadline_ms, *deadlines)

    # ------------------------------------------------------------ answers

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if isinstance(message, ReplicaPutAck | ReplicaSame):
            self._agree(sender, message.except_indices, now)
        elif isinstance(message, ReplicaPutReport | ReplicaGetReply):
            one = self._part_to_hear(sender, message.index)
            if one is not None:
                self._table.step(one, now, one.on_reply, sender, message)
        elif isinstance(message, ReplicaRefused):
            self.on_link_lost(sender, now)

    def _agree(self, sender: str, except_indices: Sequence[int], now: Instant) -> None:
        """A replica says yes to all except those at some indices, of which it says more."""
        if not self._quorum.is_waiting_for(sender):
            return
        for at in except_indices:
            self._part(at)
        self._quorum.add_ack(sender)
        for at, one in self._listening():
            if at not in except_indices:
                self._table.step(one, now, one.on_reply, sender, self.agreement(one.id))
        self._consider()

    def _consider(self) -> None:
        quorum = self._quorum
        if not self.answered and quorum.is_reached:
            self.answered = True
            self._answer_all(tuple(quorum.acked))
            if self.here.observer.active:
                self.here.observer.on_answer(self, None)
        self.done = quorum.complete and not self._listening()

    @abstractmethod
    def _answer_all(self, acked: tuple[str, ...]) -> None:
        """Answer those that have not left the batch."""

    # ------------------------------------------------------------ leaving the batch

    @abstractmethod
    def _alone(self, at: int) -> RequestCoordinator:
        """A coordinator for the request at this place, as far as the batch has come."""

    def _part(self, at: int) -> RequestCoordinator:
        """The request at this place, on its own from now on. Raises `ProtocolError`."""
        one = self._apart.get(at)
        if one is None:
            if not 0 <= at < len(self._requests):
                raise ProtocolError(
                    f"index {at} is out of range for a batch of {len(self._requests)}"
                )
            one = self._apart[at] = self._alone(at)
            self._ids[at] = one.id
            self.size -= 1
            self._table.adopt(one)
        return one

    def _part_all(self) -> None:
        for at in range(len(self._requests)):
            self._part(at)

    def _listening(self) -> list[tuple[int, RequestCoordinator]]:
        """Those that left and wait for answers to the batch's messages, with their places."""
        ids = self._ids
        return [(at, one) for at, one in self._apart.items() if not one.done and one.id == ids[at]]

    def _part_to_hear(self, sender: str, at: int) -> RequestCoordinator | None:
        """Who at this place is to hear of an answer about it alone; None if nobody is any more.

        Raises `ProtocolError`.
        """
        if at not in self._apart and not self._quorum.is_waiting_for(sender):
            return None
        one = self._part(at)
        return one if one.id == self._ids[at] and not one.done else None

    def unfinished(self) -> list[Unfinished]:
        client = self.origin.client
        return [
            (self._again(request), Origin(client, request.id))
            for at, request in enumerate(self._requests)
            if at not in self._apart
        ]

    def _kept(self, wanted: int, count: int) -> int:
        """The R or W with which a request leaves, whatever the node is told later: its level, or
        the usual one, and `count` where that is a number of replicas."""
        level = self.here.quorum.level_of(wanted)
        return count if level == Level.QUORUM else level

    def _again(self, request: Request) -> Request:
        """The request as it is taken up again."""
        return request

    @property
    def _matters(self) -> bool:
        """Whether anything is still to be decided when replicas are silent."""
        return not self.answered

    def on_link_lost(self, peer: str, now: Instant) -> None:
        if not self._quorum.is_waiting_for(peer):
            return
        if self._matters:
            self._part_all()
        self._quorum.add_failure(peer)
        for _, one in self._listening():
            self._table.step(one, now, one.on_link_lost, peer)
        self._consider()

    def on_deadline(self, now: Instant) -> None:
        if self._matters:
            self._part_all()
        self.deadline_ms = self._ends_ms
        if self.is_over(now) or not self._listening():
            self.done = True  # else some have more time, and hear answers through this


class Gathering(Generic[Request, Done]):
    """Requests of a frame that go to the same replicas."""

    def __init__(self, slots: Slots) -> None:
        self.slots = slots
        self.members: list[Member[Request, Done]] = []

    def parts(self, bytes_max: int) -> Iterator[list[Member[Request, Done]]]:
        """As many at a time as a batch may have; one that is too large alone."""
        part: list[Member[Request, Done]] = []
        left_bytes = bytes_max
        for member in self.members:
            left_bytes -= member[3]
            if part and (left_bytes < 0 or len(part) == BATCH_MAX):
                yield part
                part, left_bytes = [], bytes_max - member[3]
            part.append(member)
        if part:
            yield part


class Grouping(Generic[Request, Done]):
    """The requests of a frame, by who owns their keys."""

    def __init__(
        self, here: CoordinatingNode, slots: SlotChooser, *, level: int, reads: bool
    ) -> None:
        """`level`: of all requests, 0 for the default; `reads`: whether they are gets."""
        self._bytes_max = min(BATCH_BYTES_MAX, here.limits.frame_bytes_max // 2)
        self._own_name = here.name
        self._slots, self._level, self._reads = slots, level, reads
        self._owners = here.ring.map.owners
        self._moving = {} if reads else here.ring.moving
        """Reads need one row only."""
        self._by_owners: dict[Hashable, Gathering[Request, Done] | None] = {}
        """By the row that answers reads; while some partitions move, by the second row, too."""
        self._by_replicas: dict[Hashable, Gathering[Request, Done]] = {}

    def of(self, partition: int) -> Gathering[Request, Done] | None:
        """Where to put a request for a key of this partition; None if it goes alone, as an owner is
        away, or this node is none."""
        rows: Hashable = self._owners[partition]
        if self._moving:
            rows = rows, self._moving.get(partition)
        try:
            return self._by_owners[rows]
        except KeyError:
            found = self._by_owners[rows] = self._find(partition)
            return found

    def _find(self, partition: int) -> Gathering[Request, Done] | None:
        slots = self._slots.choose(partition, 0, self._level, reads=self._reads)
        if self._own_name not in slots.read_row.by_node:
            return None
        if slots.degraded and not slots.only_far_centers_away:
            return None
        return self._by_replicas.setdefault(slots.alike, Gathering(slots))

    def parts(self) -> Iterator[tuple[Slots, list[Member[Request, Done]]]]:
        """The requests of each batch to be made, with its slots."""
        for gathering in self._by_replicas.values():
            for members in gathering.parts(self._bytes_max):
                yield gathering.slots, members
