"""Batching of requests that arrive in the same frame and go to the same replicas.

In the common case, every replica acknowledges every request. The requests in a batch can then share
one message per replica, a quorum and a deadline, and the batch costs little more than a single
request. A request that hits any other case is *detached* from the batch. It gets its own
coordinator, initialized with the batch's current state.

For example, in a batch of 17 gets, n2's records all match the coordinator's, so all 17 get a
response. If n3's record differs for the fifth get, only that get is detached. It waits for n3's
record, merges it and runs read repair.

When a replica becomes unreachable or the deadline passes, all requests that are still waiting are
detached, and the batch relays any further replies to them. The handling of unusual cases therefore
exists only in the single-request coordinators.
"""

from abc import abstractmethod
from collections.abc import Hashable, Iterator, Sequence
from typing import ClassVar, Final

import msgspec

from kvctl_node.config import QuorumMode
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    UnfinishedRequest,
    client_origin,
)
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.coordinator.recent_operations import RequestSubject
from kvctl_node.coordinator.replica_plan import ReplicaPlan, ReplicaPlanner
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
"""Maximum number of requests in a batch."""
BATCH_BYTES_MAX = 256 * 1024
"""Maximum size of a batch's message to a replica. A larger request is sent in its own message."""
MIN_TIMEOUT_FRACTION = 0.5
"""The fraction of the replica timeout that a request must have left to join a batch.

A request with less time would shorten the deadline of the others.
"""


_LEVELS: Final = {int(level): level for level in ConsistencyLevel}


def extract_level(requested: int) -> ConsistencyLevel | None:
    """Return the consistency level encoded in a request's R or W, or None if there is none.

    The requests in a frame almost always share a level. Those that differ from the first are not
    batched.
    """
    return _LEVELS.get(requested) if requested < 0 else None


def min_batch_deadline_ms(here: CoordinatingNode, now: Instant) -> int:
    """Return the earliest deadline that a request can have and still join a batch."""
    return now.wall_ms + int(MIN_TIMEOUT_FRACTION * here.timing.replica_timeout_ms)


class BatchEntry[Request: (ClientGet, ClientPut), LocalResult](
    msgspec.Struct, frozen=True, gc=False
):
    """A batched request, with the result of its local read or write."""

    request: Request
    partition: int
    local_result: LocalResult
    size_bytes: int
    """The request's share of the message to each replica."""


class RequestBatch[Request: (ClientGet, ClientPut), LocalResult](RequestCoordinator):
    """Coordinator for several requests from one client that go to the same primary replicas."""

    op: ClassVar[str]
    """`put` or `get`."""
    ack_type: ClassVar[type[ReplicaPutAck] | type[ReplicaSame]]
    """The message type with which a replica acknowledges the batch."""

    def __init__(
        self,
        here: CoordinatingNode,
        table: RequestsInFlight,
        client: bytes,
        plan: ReplicaPlan,
        entries: Sequence[BatchEntry[Request, LocalResult]],
        now: Instant,
    ) -> None:
        latest_ms = now.wall_ms + here.timing.replica_timeout_ms
        super().__init__(here, Origin(client, 0), latest_ms, now)
        self.size = len(entries)
        """The number of requests that have not been detached."""
        self._table = table
        self._defaults, self._default_mode = here.quorum.config, int(here.quorum.mode)
        """The defaults when the batch started. Later quorum changes do not affect the batch."""
        self.plan = plan
        self._requests: Sequence[Request] = [entry.request for entry in entries]
        self._partitions: Sequence[int] = [entry.partition for entry in entries]
        self._local_results: Sequence[LocalResult] = [entry.local_result for entry in entries]
        self._detached: dict[int, RequestCoordinator] = {}
        """The coordinators of detached requests, by batch index."""
        self._detached_ids: dict[int, int] = {}
        """The ID that each detached coordinator was created with, by batch index."""

    def subject(self) -> RequestSubject:
        return RequestSubject(self.op, b"", -1, self.plan)

    def _start_quorum(self, needed: int) -> None:
        """Create the quorum, count this node's own acknowledgment, and set the deadlines."""
        self._quorum = self.plan.quorum(needed)
        self._quorum.add_ack(self.here.name)
        deadlines = [request.deadline_ms for request in self._requests]
        self._last_deadline_ms = min(self.deadline_ms, max(deadlines))
        """The latest deadline in the batch. `deadline_ms` is the earliest."""
        self.deadline_ms = min(self.deadline_ms, *deadlines)

    # ------------------------------------------------------------ replies

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if isinstance(message, ReplicaPutAck | ReplicaSame):
            self._on_ack(sender, message.except_indices, now)
        elif isinstance(message, ReplicaPutReport | ReplicaGetReply):
            coordinator = self._detach_for_reply(sender, message.index)
            if coordinator is not None:
                self._table.step(coordinator, now, coordinator.on_reply, sender, message)
        elif isinstance(message, ReplicaRefused):
            self._on_failure(sender, message, now)

    def _on_ack(self, sender: str, except_indices: Sequence[int], now: Instant) -> None:
        """Count an acknowledgment, detaching the requests that the replica reports separately."""
        if not self._quorum.is_waiting_for(sender):
            return
        for index in except_indices:
            self._detach(index)
        self._quorum.add_ack(sender)
        for index, coordinator in self._waiting_detached():
            if index not in except_indices:
                self._table.step(
                    coordinator, now, coordinator.on_reply, sender, self.ack_type(coordinator.id)
                )
        self._check_progress()

    def _check_progress(self) -> None:
        quorum = self._quorum
        if not self.answered and quorum.is_reached:
            self.answered = True
            self._respond_to_all(tuple(quorum.acked))
            if self.here.tracer.active:
                self.here.tracer.on_response(self, None)
        self.done = quorum.is_complete and not self._waiting_detached()

    @abstractmethod
    def _respond_to_all(self, acked: tuple[str, ...]) -> None:
        """Respond to every request that has not been detached, and count the responses."""

    # ------------------------------------------------------------ detached requests

    @abstractmethod
    def _create_coordinator(self, index: int) -> RequestCoordinator:
        """Return a coordinator for the request at `index`, initialized with the batch's state."""

    def _detach(self, index: int) -> RequestCoordinator:
        """Detach the request at `index` and return its coordinator. Raises `ProtocolError`."""
        coordinator = self._detached.get(index)
        if coordinator is None:
            if not 0 <= index < len(self._requests):
                raise ProtocolError(
                    f"index {index} is out of range for a batch of {len(self._requests)}"
                )
            coordinator = self._detached[index] = self._create_coordinator(index)
            self._detached_ids[index] = coordinator.id
            self.size -= 1
            self._table.adopt(coordinator)
        return coordinator

    def _detach_all(self) -> None:
        for index in range(len(self._requests)):
            self._detach(index)

    def _waiting_detached(self) -> list[tuple[int, RequestCoordinator]]:
        """Return (index, coordinator) for detached requests that await replies to the batch."""
        ids = self._detached_ids
        return [
            (index, request)
            for index, request in self._detached.items()
            if not request.done and request.id == ids[index]
        ]

    def _detach_for_reply(self, sender: str, index: int) -> RequestCoordinator | None:
        """Return the coordinator for a reply about the request at `index`, detaching it if needed.

        Returns None if the reply is no longer expected. Raises `ProtocolError` if the index is out
        of range.
        """
        if index not in self._detached and not self._quorum.is_waiting_for(sender):
            return None
        coordinator = self._detach(index)
        return (
            coordinator
            if coordinator.id == self._detached_ids[index] and not coordinator.done
            else None
        )

    def unfinished_requests(self) -> list[UnfinishedRequest]:
        client = self.origin.client
        return [
            (self._prepare_restart(request), client_origin(client, request, self.began))
            for index, request in enumerate(self._requests)
            if index not in self._detached
        ]

    def _pin_quorum(self, level: ConsistencyLevel, count: int) -> int:
        """Return an explicit R or W for a detached request, so that new defaults do not affect it.

        The result is normally the wire value of `level`. If `level` stands for a number of
        replicas, the result is `count`.
        """
        return count if level is ConsistencyLevel.QUORUM else int(level)

    def _prepare_restart(self, request: Request) -> Request:
        """Return `request` in the form in which it is restarted after a ring change."""
        return request

    @property
    def _needs_replies(self) -> bool:
        """Whether the requests in the batch would still have to act if a reply never arrived."""
        return not self.answered

    def on_link_lost(self, peer: str, now: Instant) -> None:
        self._on_failure(peer, None, now)

    def _on_failure(self, peer: str, rejection: ReplicaRefused | None, now: Instant) -> None:
        """Pass a peer's rejection, or else the loss of its link, on to each request."""
        if not self._quorum.is_waiting_for(peer):
            return
        if self._needs_replies:
            self._detach_all()
        self._quorum.add_failure(peer)
        for _, coordinator in self._waiting_detached():
            if rejection is None:
                self._table.step(coordinator, now, coordinator.on_link_lost, peer)
            else:
                self._table.step(coordinator, now, coordinator.on_reply, peer, rejection)
        self._check_progress()

    def on_deadline(self, now: Instant) -> None:
        if self._needs_replies:
            self._detach_all()
        self.deadline_ms = self._last_deadline_ms
        if self.is_expired(now) or not self._waiting_detached():
            self.done = True  # Otherwise, keep relaying replies to requests with time left.


class ReplicaBucket[Request: (ClientGet, ClientPut), LocalResult]:
    """The requests from one frame that go to the same replicas."""

    def __init__(self, plan: ReplicaPlan) -> None:
        self.plan = plan
        self.entries: list[BatchEntry[Request, LocalResult]] = []

    def split(self, bytes_max: int) -> Iterator[list[BatchEntry[Request, LocalResult]]]:
        """Yield batch-sized chunks of the entries. An oversized request gets its own chunk."""
        chunk: list[BatchEntry[Request, LocalResult]] = []
        remaining_bytes = bytes_max
        for entry in self.entries:
            remaining_bytes -= entry.size_bytes
            if chunk and (remaining_bytes < 0 or len(chunk) == BATCH_MAX):
                yield chunk
                chunk, remaining_bytes = [], bytes_max - entry.size_bytes
            chunk.append(entry)
        if chunk:
            yield chunk


class BatchGrouper[Request: (ClientGet, ClientPut), LocalResult]:
    """A helper that groups the requests of a frame by replica set."""

    def __init__(
        self,
        here: CoordinatingNode,
        planner: ReplicaPlanner,
        *,
        level: ConsistencyLevel | None,
        reads: bool,
    ) -> None:
        """Create a grouper for requests at consistency level `level`, or at the default if None.

        `reads` is true if the requests are gets.
        """
        self._bytes_max = min(BATCH_BYTES_MAX, here.limits.frame_bytes_max // 2)
        self._own_name = here.name
        self._planner, self._level, self._reads = planner, level or here.quorum.level, reads
        self._owners = here.ring.map.owners
        self._moving = {} if reads else here.ring.moving
        """Pending replica sets by partition. Empty for reads, which use only one replica set."""
        self._by_owners: dict[Hashable, ReplicaBucket[Request, LocalResult] | None] = {}
        """Buckets cached by read replica set, and by pending replica set while ranges move."""
        self._by_replicas: dict[Hashable, ReplicaBucket[Request, LocalResult]] = {}

    def bucket_for(self, partition: int) -> ReplicaBucket[Request, LocalResult] | None:
        """Return the bucket for a request in `partition`, or None if it cannot be batched.

        A request cannot be batched if a primary is unreachable or this node is not a primary.
        """
        replica_sets: Hashable = self._owners[partition]
        if self._moving:
            replica_sets = replica_sets, self._moving.get(partition)
        try:
            return self._by_owners[replica_sets]
        except KeyError:
            bucket = self._by_owners[replica_sets] = self._find_bucket(partition)
            return bucket

    def _find_bucket(self, partition: int) -> ReplicaBucket[Request, LocalResult] | None:
        plan = self._planner.plan(partition, QuorumMode.DEFAULT, self._level, reads=self._reads)
        if self._own_name not in plan.read_plan.by_node:
            return None
        if plan.degraded and not plan.only_remote_dcs_down:
            return None
        return self._by_replicas.setdefault(plan.batch_key, ReplicaBucket(plan))

    def batches(self) -> Iterator[tuple[ReplicaPlan, list[BatchEntry[Request, LocalResult]]]]:
        """Yield the replica plan and the entries of each batch."""
        for bucket in self._by_replicas.values():
            for entries in bucket.split(self._bytes_max):
                yield bucket.plan, entries
