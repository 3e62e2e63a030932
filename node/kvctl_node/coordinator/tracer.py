"""Looks on while a node handles requests, and notes what it does for them, if somebody asks.

    Node.on_peer_frame           on_messages    what other nodes ask of this one
    a put is stored here         on_stored
    RequestCoordinator.answer    on_answer
    the end of the turn          commit         whom this node asks; then all of it has its end

While nobody asks, each of these places costs one look at `active`. To ask is to have `[tracing]
one_in` in the configuration, or to send a command, which holds for some seconds: the dashboard
sends `operations` again and again, and `--trace` sends `trace` before its request and after it.

Each node notes its own part of a request. The id of the coordinator's messages says whether a
request is noted, so all nodes choose alike.

A time is that of a turn: from its beginning, after the poll, until all of it is durable and about
to be sent. How long a message waited before it was received is not known here.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple, Protocol

from kvctl_node.coordinator.recent_operations import OperationList, Subject
from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.admin_messages import OperationsAnswer, OperationsRequest
from kvctl_node.protocol.client_messages import ClientPut, ClientReply, Failed
from kvctl_node.protocol.otlp import Span, SpanKind, Value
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
from kvctl_node.protocol.repair_messages import HandoffAck, HandoffPut
from kvctl_node.protocol.trace_messages import (
    ROUND_BITS,
    TRACED,
    TraceAnswer,
    TraceRequest,
    part_span,
    request_span,
    trace_id,
)

LEASE_S: Final = 5.0
"""Whoever has not asked for this time has gone."""
TOLD_MAX: Final = 512
"""Spans kept for the next question."""
REMEMBERED_MAX: Final = 1024
"""Reads and hints that something may follow from; the oldest are forgotten."""

_Asking = ReplicaPut | ReplicaPuts | ReplicaGet | ReplicaGets
_ANSWERS = (ForwardReply, ReplicaRefused)
"""To a request that was handed on."""


def is_sampled(message_id: int, one_in: int) -> bool:
    """Whether one of so many ids is this one. Neighbours are not alike."""
    return ((message_id * 0x9E3779B97F4A7C15 & 0xFFFFFFFFFFFFFFFF) >> 32) % one_in == 0


class Request(Protocol):
    """A request that is coordinated here, or several that share their way, as seen by who looks on
    (`kvctl_node.coordinator.base`)."""

    id: int
    size: int
    began: Instant
    done: bool

    @property
    def asker(self) -> tuple[str, int]: ...
    @property
    def is_operation(self) -> bool: ...
    def subject(self) -> Subject | None: ...


class Noted(NamedTuple):
    """Something that this node does for a request."""

    coordinator: str
    message_id: int
    """Of the message by which the coordinator asks others."""
    span: Span

    @property
    def trace_id(self) -> str:
        """Of a trace that begins with the coordinator."""
        return trace_id(self.coordinator, self.message_id)


class Observer:
    """What one node does for requests."""

    def __init__(self, name: str, outbox: Outbox, clock: ClusterClock, *, one_in: int = 0) -> None:
        self.active = one_in > 0
        """Whether anything is to be noted."""
        self.watched = False
        """Whether somebody has asked a moment ago."""
        self.on_sampled: Callable[[Sequence[tuple[str, Span]]], None] = lambda _: None
        """Gets the sampled spans of a turn, each with the id of its trace."""
        self._name, self._one_in = name, one_in
        self._outbox, self._clock = outbox, clock
        self._until_s = 0.0
        self._operations = OperationList()
        self._told: deque[Span] = deque(maxlen=TOLD_MAX)
        self._coordinated: deque[Request] = deque(maxlen=TOLD_MAX)
        """Traced requests, from their beginning here."""
        self._asked: dict[str, list[str]] = {}
        """Span of a traced request → who was asked, once for each message."""
        self._done: list[Noted] = []
        """Ends with this turn."""
        self._stored: list[int] = []
        """Ids of requests whose own copy becomes durable with this turn."""
        self._forwarded: dict[int, Noted] = {}
        """Traced requests that wait for another node, by the id of the message."""
        self._reads: dict[str, None] = {}
        """Spans of reads, which a repair may follow."""
        self._hints: dict[tuple[str, bytes], Noted] = {}
        """(owner, key) → the write that left a hint here."""
        self._homeward: dict[tuple[str, int], Noted] = {}
        """(owner, id) → a hint on its way."""

    # ------------------------------------------------------------ who asks

    def on_operations(self, arguments: OperationsRequest, now: Instant) -> OperationsAnswer:
        """Go on, and tell of the operations after a number."""
        self._watch(now)
        return self._operations.rows_after(arguments.after)

    def on_trace(self, _: TraceRequest, now: Instant) -> TraceAnswer:
        """Go on, and tell the spans of all traced requests."""
        self._watch(now)
        return TraceAnswer(list(self._told), any(not one.done for one in self._coordinated))

    def _watch(self, now: Instant) -> None:
        if not self.watched:
            self.watched = self.active = True
            self._operations.begin(now)
        self._until_s = now.monotonic_s + LEASE_S

    def _stop_watching(self) -> None:
        self.watched, self.active = False, self._one_in > 0
        self._operations.clear()
        for kept in (self._told, self._coordinated, self._asked, self._forwarded):
            kept.clear()
        if not self.active:
            for remembered in (self._reads, self._hints, self._homeward):
                remembered.clear()

    def _is_noted(self, message_id: int) -> bool:
        if message_id & TRACED:
            return self.watched
        return self._one_in > 0 and is_sampled(message_id & ~ROUND_BITS, self._one_in)

    # ------------------------------------------------------------ what happens in a turn

    def on_messages(self, sender: str, messages: Sequence[PeerMessage], now: Instant) -> None:
        """What this node is asked as a replica, and answers that end something."""
        for message in messages:
            if isinstance(message, RelayedPut):
                self._on_asked(message.origin, message.put, now)
            elif isinstance(message, _Asking):
                self._on_asked(sender, message, now)
            elif isinstance(message, HandoffAck) and (sender, message.id) in self._homeward:
                self._done.append(self._homeward.pop((sender, message.id)))
            elif isinstance(message, _ANSWERS) and message.id in self._forwarded:
                self._done.append(self._forwarded.pop(message.id))

    def _on_asked(self, coordinator: str, message: _Asking, now: Instant) -> None:
        if not self._is_noted(message.id):
            return
        parent = request_span(coordinator, message.id)
        read_id = part_span(coordinator, message.id, self._name, "get")
        if isinstance(message, ReplicaGet | ReplicaGets):
            _remember(self._reads, read_id, None)
            span = self._span("read copy", read_id, parent, now)
        else:
            own_id = part_span(coordinator, message.id, self._name, "put")
            span = self._span("store copy", own_id, parent, now)
            span.links = [read_id] if read_id in self._reads else []
        span.attributes |= _about(message)
        noted = Noted(coordinator, message.id, span)
        self._done.append(noted)
        if isinstance(message, ReplicaPut) and message.stands_for:
            span.attributes["kvctl.hint_for"] = message.stands_for
            _remember(self._hints, (message.stands_for, message.key), noted)

    def on_begin(self, request: Request) -> None:
        """A traced request begins to be coordinated here."""
        self._coordinated.append(request)

    def on_stored(self, message_id: int) -> None:
        """A put that is coordinated here has stored its own copy."""
        if self._is_noted(message_id):
            self._stored.append(message_id)

    def on_answer(self, request: Request, reply: ClientReply | None) -> None:
        """A request was answered; None: several, together."""
        subject = request.subject()
        if self.watched and reply is not None and request.is_operation:
            self._operations.on_answer(subject, request.began.monotonic_s, reply)
        if subject is None or not self._is_noted(request.id):
            return
        own_id = request_span(self._name, request.id)
        span = self._span(f"coordinate {subject.op}", own_id, "", request.began)
        if request.id & TRACED:
            span.parent = request_span(*request.asker)
            span.asked = self._asked_of(own_id)
        is_one = bool(subject.key)
        span.attributes |= _of_key(subject.key) if is_one else {"kvctl.requests": request.size}
        span.error = reply.message if isinstance(reply, Failed) else ""
        self._done.append(Noted(self._name, request.id, span))

    def commit(self, began: Instant, store: Callable[[], None], now: Callable[[], Instant]) -> None:
        """Commit the turn that began then: only now is done what it did. Raises `StorageError`."""
        for peer, messages in self._outbox.to_peers.items():
            for message in messages:
                self._on_sent(peer, message, began)
        storing = now()
        store()
        ended = self._clock.read(now())
        done = [*self._done, *self._commits(storing)]
        self._done, self._stored = [], []
        for one in done:
            one.span.ended_ns = _ns(ended)
        self._told += [one.span for one in done if one.message_id & TRACED]
        sampled = [(one.trace_id, one.span) for one in done if not one.message_id & TRACED]
        if sampled:
            self.on_sampled(sampled)
        if self.watched:
            self._operations.end_turn(ended)
            if ended.monotonic_s >= self._until_s:
                self._stop_watching()

    # ------------------------------------------------------------ messages and spans

    def _on_sent(self, peer: str, message: PeerMessage, began: Instant) -> None:
        """What this node asks of others, as far as it concerns a request that is noted."""
        if isinstance(message, _Asking):
            self._note_asked(message.id, peer)
        elif isinstance(message, RelayedPut) and message.origin == self._name:
            self._note_asked(message.put.id, peer, *message.onward)
        elif isinstance(message, ReplicaRefused):
            for coordinator, message_id, span in self._done:
                if (coordinator, message_id) == (peer, message.id):
                    span.error = message.reason
        elif isinstance(message, HandoffPut) and (peer, message.key) in self._hints:
            coordinator, message_id, left = self._hints.pop((peer, message.key))
            own_id = part_span(coordinator, message_id, self._name, "handoff")
            home = self._span("bring hint home", own_id, left.parent, began)
            home.links = [left.id]
            _remember(self._homeward, (peer, message.id), Noted(coordinator, message_id, home))
        elif isinstance(message, Forward) and message.request.id & TRACED and self.watched:
            request = message.request
            op = "put" if isinstance(request, ClientPut) else "get"
            own_id, parent = request_span(self._name, message.id), request_span("", request.id)
            span = self._span(f"forward {op}", own_id, parent, began)
            span.asked = [peer]
            _remember(self._forwarded, message.id, Noted(self._name, request.id, span))

    def _note_asked(self, message_id: int, *nodes: str) -> None:
        if message_id & TRACED and self.watched:
            self._asked_of(request_span(self._name, message_id)).extend(nodes)

    def _asked_of(self, own_id: str) -> list[str]:
        """The list of a span, which grows after the answer, too."""
        if own_id not in self._asked:
            _remember(self._asked, own_id, [])
        return self._asked[own_id]

    def _commits(self, began: Instant) -> Iterator[Noted]:
        """One for each thing that was stored in this turn."""
        for message_id in self._stored:
            parent = request_span(self._name, message_id)
            yield self._commit(self._name, message_id, parent, began)
        for coordinator, message_id, span in self._done:
            if span.name == "store copy" and not span.error:
                yield self._commit(coordinator, message_id, span.id, began)

    def _commit(self, coordinator: str, message_id: int, parent: str, began: Instant) -> Noted:
        own_id = part_span(coordinator, message_id, self._name, "commit")
        span = self._span("commit", own_id, parent, began)
        span.kind = SpanKind.INTERNAL
        return Noted(coordinator, message_id, span)

    def _span(self, name: str, own_id: str, parent: str, began: Instant) -> Span:
        return Span(
            process=self._name,
            name=name,
            id=own_id,
            parent=parent,
            kind=SpanKind.SERVER,
            began_ns=_ns(began),
            ended_ns=0,
        )


def _ns(moment: Instant) -> int:
    return int(moment.monotonic_s * 1e9)


def _of_key(key: bytes) -> dict[str, Value]:
    return {"kvctl.key": key.decode("utf-8", "replace")}


def _about(message: _Asking) -> dict[str, Value]:
    """The key, or how many requests share the message."""
    if isinstance(message, ReplicaPuts):
        return {"kvctl.requests": len(message.puts)}
    if isinstance(message, ReplicaGets):
        return {"kvctl.requests": len(message.gets)}
    return _of_key(message.key)


def _remember(known: dict[Any, Any], key: object, value: object) -> None:
    known[key] = value
    if len(known) > REMEMBERED_MAX:
        del known[next(iter(known))]
