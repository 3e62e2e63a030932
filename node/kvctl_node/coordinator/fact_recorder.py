"""Recording of the facts about traced requests, for `--explain`.

The facts have two sources. When a coordinator responds, it reports its plan and its quorums. The
recorder adds the messages that the tracer sees it send and receive, including the replies that
arrive after the response. Untraced requests run none of this code.
"""

from dataclasses import dataclass, field
from typing import Final, Protocol

from msgspec.structs import replace

from kvctl_node.causality.dvvset import ValueType, decode_object, encode_object
from kvctl_node.protocol.peer_messages import (
    PeerMessage,
    ReplicaGet,
    ReplicaGetReply,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaRefused,
    ReplicaSame,
    ReplicaState,
)
from kvctl_node.protocol.register_messages import (
    KeyAccept,
    KeyAccepted,
    KeyOutbid,
    KeyPrepare,
    KeyRead,
    KeyState,
)
from kvctl_node.protocol.request_facts import (
    VALUE_PREVIEW_BYTES,
    Exchange,
    ExplainAnswer,
    ExplainRequest,
    RequestFacts,
)
from kvctl_node.protocol.trace_messages import ROUND_BITS, replica_span_id, request_span_id

REQUESTS_MAX: Final = 64
"""Maximum number of requests whose facts are kept. The oldest are evicted."""

_SPAN_ROLES: Final = {
    ReplicaGet: "get",
    ReplicaPut: "put",
    KeyRead: "read copy",
    KeyPrepare: "prepare",
    KeyAccept: "accept",
}
_AUTHORITATIVE: Final = (ReplicaState.DIFFERENT, ReplicaState.ABSENT)
_Request = ReplicaGet | ReplicaPut | KeyRead | KeyPrepare | KeyAccept
_ReadReply = ReplicaSame | ReplicaGetReply | KeyState
_WriteReply = ReplicaPutAck | ReplicaPutReport | KeyAccepted
_Rejection = ReplicaRefused | KeyOutbid


class ExplainableRequest(Protocol):
    """The recorder's view of a `RequestCoordinator`."""

    id: int

    @property
    def client_request_id(self) -> int: ...
    def facts(self) -> RequestFacts | None: ...


@dataclass
class _Log:
    """The exchanges of one coordinator. Those of a later round replace the earlier ones."""

    client_request_id: int
    reads: dict[str, Exchange] = field(default_factory=dict)
    writes: dict[str, Exchange] = field(default_factory=dict)
    awaited: dict[tuple[str, int, bool], Exchange] = field(default_factory=dict)
    """The exchanges that have no reply yet, by (node, message ID, whether it is a write)."""
    facts: RequestFacts | None = None
    """What the coordinator reported when it responded, or None until then."""


class FactRecorder:
    """The recorder of the facts about the traced requests that one node coordinates."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._logs: dict[int, _Log] = {}
        """The logs by the message ID of the request's first round."""

    def clear(self) -> None:
        self._logs.clear()

    def on_begin(self, request: ExplainableRequest) -> None:
        self._logs[request.id] = _Log(request.client_request_id)
        if len(self._logs) > REQUESTS_MAX:
            del self._logs[next(iter(self._logs))]

    def on_sent(self, peer: str, message: PeerMessage) -> None:
        """Start an exchange if `message` is a request of a traced coordinator."""
        if not isinstance(message, _Request):
            return
        if (log := self._find_log(message.id)) is None:
            return
        is_write = isinstance(message, ReplicaPut | KeyAccept)
        span = replica_span_id(self._name, message.id, peer, _SPAN_ROLES[type(message)])
        exchange = Exchange(span=span)
        log.awaited[peer, message.id, is_write] = exchange
        exchanges = log.writes if is_write else log.reads
        exchanges[peer] = exchange

    def on_received(self, peer: str, message: PeerMessage) -> None:
        """Complete an exchange if `message` is the first reply to it."""
        if not self._logs or not isinstance(message, _ReadReply | _WriteReply | _Rejection):
            return
        if (log := self._find_log(message.id)) is None:
            return
        is_write = isinstance(message, _WriteReply)
        if isinstance(message, _Rejection):
            # A rejection does not say whether it answers a read or a write. Only Paxos rejects
            # reads, and each of its rounds has its own ID, so an awaited write must be the target.
            is_write = (peer, message.id, True) in log.awaited
        if (exchange := log.awaited.pop((peer, message.id, is_write), None)) is not None:
            exchange.is_late = log.facts is not None
            _add_reply(exchange, message)

    def on_stored(self, message_id: int) -> None:
        """Record that a coordinator has written to its own replica."""
        if (log := self._find_log(message_id)) is not None:
            span = request_span_id(self._name, message_id)
            is_late = log.facts is not None
            log.writes[self._name] = Exchange(reply="done", is_late=is_late, span=span)

    def on_response(self, request: ExplainableRequest, error: str) -> None:
        """Take the coordinator's report. `error` is "" if the request succeeded."""
        log = self._find_log(request.id)
        if log is None or (facts := request.facts()) is None:
            return
        log.facts = replace(facts, error=error, content=_abbreviate(facts.content))
        if (own := facts.reads.get(self._name)) is not None:
            span = request_span_id(self._name, request.id)
            log.reads[self._name] = replace(own, content=_abbreviate(own.content or b""), span=span)

    def on_explain(self, arguments: ExplainRequest, _: object) -> ExplainAnswer:
        """Return the facts about each answered attempt at a client's request."""
        return ExplainAnswer(
            [
                replace(log.facts, reads=self._complete_reads(log), writes=log.writes)
                for log in self._logs.values()
                if log.client_request_id == arguments.request_id and log.facts is not None
            ]
        )

    def _complete_reads(self, log: _Log) -> dict[str, Exchange]:
        """Add the coordinator's record to the replies that only confirmed its digest."""
        own = log.reads.get(self._name, Exchange()).content
        reads = dict(log.reads)
        for node, read in log.reads.items():
            if read.reply == "done" and read.content is None:
                reads[node] = replace(read, content=own)
        return reads

    def _find_log(self, message_id: int) -> _Log | None:
        return self._logs.get(message_id & ~ROUND_BITS)


def _add_reply(exchange: Exchange, message: _ReadReply | _WriteReply | _Rejection) -> None:
    exchange.reply = "rejected" if isinstance(message, _Rejection) else "done"
    if isinstance(message, ReplicaRefused):
        exchange.reason = message.reason
    elif isinstance(message, KeyOutbid):
        exchange.reason = f"it knows of ballot {message.ballot}"
    elif isinstance(message, ReplicaGetReply | ReplicaPutReport):
        exchange.content = _abbreviate(message.content)
        exchange.is_authoritative = message.state in _AUTHORITATIVE
    elif isinstance(message, KeyState) and message.content is not None:
        exchange.content = _abbreviate(message.content)


def _abbreviate(content: bytes) -> bytes:
    """Return an encoded object with its plain values cut to a preview."""
    if not content:
        return content
    stored = decode_object(content)
    siblings = [
        replace(sibling, value=sibling.value[: VALUE_PREVIEW_BYTES + 1])
        if sibling.value and sibling.type is ValueType.VALUE
        else sibling
        for sibling in stored.siblings
    ]
    return encode_object(replace(stored, siblings=tuple(siblings)))
