"""On-demand tracing of the work that a node does for requests.

The node calls the tracer at four points:

* `Node.on_peer_frame` calls `on_messages`, which records requests from other nodes.
* Storing a put locally calls `on_stored`, which records the local write.
* `RequestCoordinator.respond` calls `on_response`, which records the coordinator's span.
* At the end of the turn, `commit` records outgoing requests and sets the end time of all spans.

While tracing is off, each call site costs a single check of `active`. Tracing is enabled by
`[tracing] one_in` in the configuration, or by an admin command that takes out a lease of a few
seconds. The dashboard sends `operations` repeatedly. `--trace` and `--explain` send `trace` before
and after their request, and then release their lease.

Each node records only its own part of a request. The ID of the coordinator's messages determines
whether a request is traced, so all nodes make the same choice.

Times have the granularity of a turn, which starts after the poll and ends when its writes are
durable and its output is about to be sent. The time that a message waits before it is received is
not measured.
"""

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from operator import eq
from typing import Any, Final, NamedTuple, Protocol

from kvctl_node.coordinator.fact_recorder import ExplainableRequest, FactRecorder
from kvctl_node.coordinator.recent_operations import RecentOperations, RequestSubject
from kvctl_node.coordinator.storage_tracer import Attributes, StorageTracer
from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.admin_messages import OperationsAnswer, OperationsRequest
from kvctl_node.protocol.client_messages import TRACED, ClientPut, ClientReply, Failed, PutDone
from kvctl_node.protocol.otlp import AttributeValue, Span, SpanKind
from kvctl_node.protocol.peer_messages import (
    Forward,
    ForwardReply,
    PeerMessage,
    RelayedPut,
    ReplicaGet,
    ReplicaGets,
    ReplicaPut,
    ReplicaPuts,
    ReplicaRefused,
)
from kvctl_node.protocol.register_messages import KeyAccept, KeyPrepare, KeyRead, RegisterRequest
from kvctl_node.protocol.repair_messages import HandoffAck, HandoffPut
from kvctl_node.protocol.storage_paths import PRIMARIES_ATTRIBUTE
from kvctl_node.protocol.trace_messages import (
    ROUND_BITS,
    TraceAnswer,
    TraceRequest,
    replica_span_id,
    request_span_id,
    trace_id,
)

LEASE_S: Final = 5.0
"""How long tracing stays enabled after the last `operations` or `trace` command."""
LEASE_MAX_S: Final = 120.0
"""The longest lease that a `trace` command can request."""
BUFFERED_SPANS_MAX: Final = 512
"""Maximum number of spans buffered for the next `trace` command."""
REMEMBERED_MAX: Final = 1024
"""Maximum number of reads and hints remembered for linking later spans. The oldest are evicted."""

_ReplicaRequest = ReplicaPut | ReplicaPuts | ReplicaGet | ReplicaGets
_PAXOS_SPANS = {KeyRead: "read copy", KeyPrepare: "prepare", KeyAccept: "accept"}
_Dispatch = Callable[[str, Sequence[PeerMessage], Instant], None]
_FORWARD_REPLIES = (ForwardReply, ReplicaRefused)
"""The possible replies to a forwarded request."""


def is_sampled(message_id: int, one_in: int) -> bool:
    """Return whether `message_id` is sampled, at a rate of one ID in every `one_in`.

    The results for adjacent IDs are uncorrelated.
    """
    return ((message_id * 0x9E3779B97F4A7C15 & 0xFFFFFFFFFFFFFFFF) >> 32) % one_in == 0


class TraceableRequest(ExplainableRequest, Protocol):
    """The tracer's view of a `RequestCoordinator`, which may represent a batch."""

    size: int
    began: Instant
    done: bool

    @property
    def requester(self) -> tuple[str, int]: ...
    @property
    def is_operation(self) -> bool: ...
    def subject(self) -> RequestSubject | None: ...


class RecordedSpan(NamedTuple):
    """A span recorded on this node, with the coordinator and message ID of its request."""

    coordinator: str
    message_id: int
    """The ID of the coordinator's messages to the replicas."""
    span: Span

    @property
    def trace_id(self) -> str:
        """The ID of the trace whose root is the coordinator's span."""
        return trace_id(self.coordinator, self.message_id)


class RequestTracer:
    """The recorder of one node's spans and recent operations."""

    def __init__(
        self,
        name: str,
        outbox: Outbox,
        clock: ClusterClock,
        storage: StorageTracer,
        *,
        one_in: int = 0,
    ) -> None:
        self.active = one_in > 0
        """Whether tracing is enabled, either by the configuration or by a lease."""
        self.is_watched = False
        """Whether a recent `operations` or `trace` command holds a lease."""
        self.on_sampled: Callable[[Sequence[tuple[str, Span]]], None] = lambda _: None
        """Callback that receives each turn's sampled spans as (trace ID, span) pairs."""
        self.facts = FactRecorder(name)
        """The recorder of what the coordinators of traced requests observe."""
        self._name, self._one_in = name, one_in
        self._outbox, self._clock, self._storage = outbox, clock, storage
        self._lease_ends_s: dict[int, float] = {}
        """When each lease ends, by holder."""
        self._operations = RecentOperations()
        self._traced_spans: deque[Span] = deque(maxlen=BUFFERED_SPANS_MAX)
        self._coordinated: deque[TraceableRequest] = deque(maxlen=BUFFERED_SPANS_MAX)
        """The traced requests that this node has started to coordinate."""
        self._coordinating: list[tuple[TraceableRequest, Attributes]] = []
        """The traced requests that were in flight in this turn, and their spans' attributes."""
        self._replica_writes: list[tuple[bytes, Span]] = []
        """The key and span of each traced write that this turn received from a coordinator."""
        self._written: set[int] = set()
        """The IDs of traced Paxos writes that this node, as coordinator, accepted in this turn."""
        self._contacted: dict[str, list[str]] = {}
        """The nodes contacted for each traced request, once per message, by span ID."""
        self._ending: list[RecordedSpan] = []
        """The spans that end with this turn."""
        self._stored: list[int] = []
        """The IDs of requests whose local write becomes durable in this turn."""
        self._forwarded: dict[int, RecordedSpan] = {}
        """The spans of forwarded requests that await a reply, by message ID."""
        self._reads: dict[str, None] = {}
        """The IDs of read spans, to which a later read repair can link."""
        self._hints: dict[tuple[str, bytes], RecordedSpan] = {}
        """The span of each write that stored a hint here, by (primary, key)."""
        self._handoffs: dict[tuple[str, int], RecordedSpan] = {}
        """The spans of hint deliveries in flight, by (primary, message ID)."""

    # ------------------------------------------------------------ admin commands

    def on_operations(self, arguments: OperationsRequest, now: Instant) -> OperationsAnswer:
        """Renew the lease and return the operations after row `arguments.after`."""
        self._renew_lease(now)
        return self._operations.rows_after(arguments.after)

    def on_trace(self, arguments: TraceRequest, now: Instant) -> TraceAnswer:
        """Renew or release a lease, and return the spans of all traced requests."""
        if arguments.release:
            self._lease_ends_s.pop(arguments.holder, None)
        else:
            lease_s = min(max(LEASE_S, arguments.lease_s), LEASE_MAX_S)
            self._renew_lease(now, arguments.holder, lease_s)
        return TraceAnswer(
            list(self._traced_spans), any(not request.done for request in self._coordinated)
        )

    def _renew_lease(self, now: Instant, holder: int = 0, lease_s: float = LEASE_S) -> None:
        if not self.is_watched:
            self.is_watched = self.active = True
            self._operations.begin(now)
        leases = self._lease_ends_s.items()
        self._lease_ends_s = {other: ends_s for other, ends_s in leases if ends_s > now.monotonic_s}
        self._lease_ends_s[holder] = now.monotonic_s + lease_s

    def _end_lease(self) -> None:
        self.is_watched, self.active = False, self._one_in > 0
        self._operations.clear()
        self.facts.clear()
        self._coordinating.clear()
        for buffer in (self._traced_spans, self._coordinated, self._contacted, self._forwarded):
            buffer.clear()
        if not self.active:
            for remembered in (self._reads, self._hints, self._handoffs):
                remembered.clear()

    def _should_record(self, message_id: int) -> bool:
        if message_id & TRACED:
            return self.is_watched
        return self._one_in > 0 and is_sampled(message_id & ~ROUND_BITS, self._one_in)

    # ------------------------------------------------------------ hooks

    def on_messages(
        self, sender: str, messages: Sequence[PeerMessage], now: Instant, dispatch: _Dispatch
    ) -> list[PeerMessage]:
        """Trace a peer's messages, and return those that the caller must still dispatch.

        A traced read is passed to `dispatch` on its own, so that the storage path in its span is
        never that of another request.
        """
        remaining = []
        for message in messages:
            span = self._on_message(sender, message, now)
            if span is None or not isinstance(message, ReplicaGet | KeyRead):
                remaining.append(message)
                continue
            self._storage.trace_next_read(span.attributes, partial(eq, message.key))
            dispatch(sender, (message,), now)
            self._storage.cancel_read()
        return remaining

    def _on_message(self, sender: str, message: PeerMessage, now: Instant) -> Span | None:
        """Start a span for a replica request, or end one for a reply.

        Return the new span if a client is tracing its request.
        """
        self.facts.on_received(sender, message)
        if isinstance(message, RelayedPut):
            sender, message = message.origin, message.put
        if isinstance(message, HandoffAck) and (sender, message.id) in self._handoffs:
            self._ending.append(self._handoffs.pop((sender, message.id)))
        elif isinstance(message, _FORWARD_REPLIES) and message.id in self._forwarded:
            self._ending.append(self._forwarded.pop(message.id))
        if not isinstance(message, _ReplicaRequest | RegisterRequest):
            return None
        if not self._should_record(message.id):
            return None
        if isinstance(message, RegisterRequest):
            span = self._on_paxos_request(sender, message, now)
        else:
            span = self._on_replica_request(sender, message, now)
        if not message.id & TRACED:
            return None
        if isinstance(message, ReplicaPut | KeyAccept):
            self._replica_writes.append((message.key, span))
        return span

    def _on_replica_request(self, coordinator: str, message: _ReplicaRequest, now: Instant) -> Span:
        parent = request_span_id(coordinator, message.id)
        read_id = replica_span_id(coordinator, message.id, self._name, "get")
        if isinstance(message, ReplicaGet | ReplicaGets):
            _remember(self._reads, read_id, None)
            span = self._new_span("read copy", read_id, parent, now)
        else:
            span_id = replica_span_id(coordinator, message.id, self._name, "put")
            span = self._new_span("store copy", span_id, parent, now)
            span.links = [read_id] if read_id in self._reads else []
        span.attributes |= _message_attributes(message)
        recorded = RecordedSpan(coordinator, message.id, span)
        self._ending.append(recorded)
        if isinstance(message, ReplicaPut) and message.stands_for:
            span.attributes["kvctl.hint_for"] = message.stands_for
            _remember(self._hints, (message.stands_for, message.key), recorded)
        return span

    def _on_paxos_request(self, coordinator: str, message: RegisterRequest, now: Instant) -> Span:
        name = _PAXOS_SPANS[type(message)]
        span_id = replica_span_id(coordinator, message.id, self._name, name)
        span = self._new_span(name, span_id, request_span_id(coordinator, message.id), now)
        span.attributes |= _key_attributes(message.key)
        self._ending.append(RecordedSpan(coordinator, message.id, span))
        return span

    def on_begin(self, request: TraceableRequest) -> None:
        """Register a traced request that this node starts to coordinate.

        The node starts the request right after creating it. If the request is a get, the next
        quorum read of its key is therefore its own, and is traced.
        """
        attributes: Attributes = {}
        self.facts.on_begin(request)
        self._coordinated.append(request)
        self._coordinating.append((request, attributes))
        self._storage.trace_next_read(attributes, partial(_is_get_of, request))

    def on_stored(self, message_id: int) -> None:
        """Record that a put coordinated by this node has been stored locally."""
        if self._should_record(message_id):
            self.facts.on_stored(message_id)
            self._stored.append(message_id)

    def on_response(self, request: TraceableRequest, reply: ClientReply | None) -> None:
        """Record the coordinator's span for an answered request. `reply` is None for a batch."""
        subject = request.subject()
        if self.is_watched and reply is not None and request.is_operation:
            self._operations.on_response(subject, request.began.monotonic_s, reply)
        if subject is None or not self._should_record(request.id):
            return
        span_id = request_span_id(self._name, request.id)
        span = self._new_span(f"coordinate {subject.op}", span_id, "", request.began)
        if request.id & TRACED:
            span.parent = request_span_id(*request.requester)
            span.asked = self._contacted_list(span_id)
            # Share the dict, because hints can be added to it after the response.
            span.attributes = next(
                (own for other, own in self._coordinating if other is request), {}
            )
            span.attributes[PRIMARIES_ATTRIBUTE] = [
                *subject.plan.by_node.values(),
                *subject.plan.missing,
            ]
            if isinstance(reply, PutDone) and reply.revision and not span.asked:
                self._written.add(request.id)  # A sole replica sends no `KeyAccept`.
        is_single = bool(subject.key)
        span.attributes |= (
            _key_attributes(subject.key) if is_single else {"kvctl.requests": request.size}
        )
        span.error = reply.message if isinstance(reply, Failed) else ""
        self.facts.on_response(request, span.error)
        self._ending.append(RecordedSpan(self._name, request.id, span))

    def on_sent(self, to_peers: Mapping[str, Sequence[PeerMessage]], began: Instant) -> None:
        """Record outgoing messages. `commit` does this for those that are still in the outbox."""
        for peer, messages in to_peers.items():
            for message in messages:
                self._on_sent(peer, message, began)

    def commit(self, began: Instant, store: Callable[[], None], now: Callable[[], Instant]) -> None:
        """Commit the turn by calling `store`, then end its spans. Raises `StorageError`."""
        self.on_sent(self._outbox.to_peers, began)
        self._record_write_paths()
        commit_began = now()
        store()
        ended = self._clock.read(now())
        done = [*self._ending, *self._commit_spans(commit_began)]
        self._ending, self._stored = [], []
        for recorded in done:
            recorded.span.ended_ns = _to_ns(ended)
        self._traced_spans += [recorded.span for recorded in done if recorded.message_id & TRACED]
        sampled = [
            (recorded.trace_id, recorded.span)
            for recorded in done
            if not recorded.message_id & TRACED
        ]
        if sampled:
            self.on_sampled(sampled)
        if self.is_watched:
            self._operations.end_turn(ended)
            if ended.monotonic_s >= max(self._lease_ends_s.values(), default=0.0):
                self._end_lease()

    # ------------------------------------------------------------ spans

    def _record_write_paths(self) -> None:
        """Add the storage path of each traced write to its span. Call this before the commit."""
        self._storage.cancel_read()
        for key, span in self._replica_writes:
            if not span.error:
                self._storage.add_write(key, span.attributes)
        written = {message_id & ~ROUND_BITS for message_id in (*self._stored, *self._written)}
        for request, attributes in self._coordinating:
            if (subject := request.subject()) is None:
                continue
            if request.id & ~ROUND_BITS in written:
                self._storage.add_write(subject.key, attributes)
            else:
                self._storage.add_late_hints(subject.key, attributes)
        self._replica_writes, self._written = [], set()
        in_flight = [
            (request, attributes) for request, attributes in self._coordinating if not request.done
        ]
        self._coordinating = in_flight[-BUFFERED_SPANS_MAX:]

    def _on_sent(self, peer: str, message: PeerMessage, began: Instant) -> None:
        """Update the spans of recorded requests for a message that this node is sending."""
        if isinstance(message, _ReplicaRequest | RegisterRequest):
            self._add_contacted(message, peer)
            if isinstance(message, KeyAccept):
                self._written.add(message.id)
        elif isinstance(message, RelayedPut) and message.origin == self._name:
            self._add_contacted(message.put, peer, *message.onward)
        elif isinstance(message, ReplicaRefused):
            for coordinator, message_id, span in self._ending:
                if (coordinator, message_id) == (peer, message.id):
                    span.error = message.reason
        elif isinstance(message, HandoffPut) and (peer, message.key) in self._hints:
            coordinator, message_id, write_span = self._hints.pop((peer, message.key))
            span_id = replica_span_id(coordinator, message_id, self._name, "handoff")
            handoff_span = self._new_span("bring hint home", span_id, write_span.parent, began)
            handoff_span.links = [write_span.id]
            _remember(
                self._handoffs,
                (peer, message.id),
                RecordedSpan(coordinator, message_id, handoff_span),
            )
        elif isinstance(message, Forward) and message.request.id & TRACED and self.is_watched:
            request = message.request
            op = "put" if isinstance(request, ClientPut) else "get"
            span_id, parent = (
                request_span_id(self._name, message.id),
                request_span_id("", request.id),
            )
            span = self._new_span(f"forward {op}", span_id, parent, began)
            span.asked = [peer]
            _remember(self._forwarded, message.id, RecordedSpan(self._name, request.id, span))

    def _add_contacted(self, message: _ReplicaRequest | RegisterRequest, *nodes: str) -> None:
        if message.id & TRACED and self.is_watched:
            self._contacted_list(request_span_id(self._name, message.id)).extend(nodes)
            for node in nodes:
                self.facts.on_sent(node, message)

    def _contacted_list(self, span_id: str) -> list[str]:
        """Return a span's list of contacted nodes, which can still grow after the response."""
        if span_id not in self._contacted:
            _remember(self._contacted, span_id, [])
        return self._contacted[span_id]

    def _commit_spans(self, began: Instant) -> Iterator[RecordedSpan]:
        """Yield a commit span for each recorded write of this turn."""
        for message_id in self._stored:
            parent = request_span_id(self._name, message_id)
            yield self._commit_span(self._name, message_id, parent, began)
        for coordinator, message_id, span in self._ending:
            if span.name == "store copy" and not span.error:
                yield self._commit_span(coordinator, message_id, span.id, began)

    def _commit_span(
        self, coordinator: str, message_id: int, parent: str, began: Instant
    ) -> RecordedSpan:
        span_id = replica_span_id(coordinator, message_id, self._name, "commit")
        span = self._new_span("commit", span_id, parent, began)
        span.kind = SpanKind.INTERNAL
        return RecordedSpan(coordinator, message_id, span)

    def _new_span(self, name: str, span_id: str, parent: str, began: Instant) -> Span:
        return Span(
            process=self._name,
            name=name,
            id=span_id,
            parent=parent,
            kind=SpanKind.SERVER,
            began_ns=_to_ns(began),
            ended_ns=0,
        )


def _is_get_of(request: TraceableRequest, key: bytes) -> bool:
    subject = request.subject()
    return subject is not None and (subject.op, subject.key) == ("get", key)


def _to_ns(instant: Instant) -> int:
    return int(instant.monotonic_s * 1e9)


def _key_attributes(key: bytes) -> dict[str, AttributeValue]:
    return {"kvctl.key": key.decode("utf-8", "replace")}


def _message_attributes(message: _ReplicaRequest) -> dict[str, AttributeValue]:
    """Return a message's span attributes: its key, or the number of requests in a batch."""
    if isinstance(message, ReplicaPuts):
        return {"kvctl.requests": len(message.puts)}
    if isinstance(message, ReplicaGets):
        return {"kvctl.requests": len(message.gets)}
    return _key_attributes(message.key)


def _remember(cache: dict[Any, Any], key: object, value: object) -> None:
    cache[key] = value
    if len(cache) > REMEMBERED_MAX:
        del cache[next(iter(cache))]
