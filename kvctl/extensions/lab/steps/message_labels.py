"""Human-readable labels for peer messages: kind, key and payload.

A response carries only the ID of its request, so `MessageLabeler` remembers requests in order to
label each response with its key and, for a linearizable key, its ballot.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

from kvctl.extensions.lab.steps.record_text import (
    NO_VALUE,
    describe_request,
    format_bytes,
    format_record,
    format_reply,
    format_versions,
    join_names,
)
from kvctl.text.escaping import escape_unprintable
from kvctl.text.plural import pluralize
from kvctl_node.causality.register import decode_proposal
from kvctl_node.membership.digest import decode_digest
from kvctl_node.membership.member import StateKey, decode_suspicions, member_id
from kvctl_node.protocol import consensus_messages as maps
from kvctl_node.protocol import peer_messages as peers
from kvctl_node.protocol import register_messages as paxos
from kvctl_node.protocol import repair_messages as repairs
from kvctl_node.protocol.client_messages import ClientPut, Failed
from kvctl_node.replication.anti_entropy.merkle_pair import MerkleLevel
from kvctl_node.replication.replica.merkle_tree import HASH_BYTES

REQUESTS, HINTS, MERKLE = "requests", "hints", "merkle"
PINGS, GOSSIP, MAP = "pings", "gossip", "map"
GROUPS: Final = {
    REQUESTS: "client reads and writes, including the Paxos rounds of linearizable keys",
    HINTS: "hinted handoff",
    MERKLE: "anti-entropy repair and tombstone GC",
    PINGS: "failure detection",
    GOSSIP: "membership gossip",
    MAP: "topology changes",
}
"""The message groups for `hold` and `pass`, with their descriptions."""
READ = "read"
"""The kind of a read request for a linearizable key."""


class MessageKind(NamedTuple):
    """The display name, group and event text of a message type."""

    word: str
    group: str
    sent: str
    """Template for the send event. `MessageLabel.sent_to` fills in the fields."""


class MessageLabel(NamedTuple):
    """A human-readable description of a peer message."""

    kind: MessageKind
    key: str
    """The message's keys as text, or "" if it has none."""
    text: str
    """The payload as text, or "" if the kind alone describes the message."""

    @property
    def line(self) -> str:
        """The key and payload on one line."""
        separator = ": " if self.kind.word in _WITHOUT_VALUE else " = "
        return separator.join(part for part in (self.key, self.text) if part)

    @property
    def for_key(self) -> str:
        """The phrase ` for KEY`, or "" if the message has no key."""
        return f" for {self.key}" if self.key else ""

    def sent_to(self, receivers: str) -> str:
        """Describe sending the message, without the name of the sender."""
        return self.kind.sent.format(to=receivers, for_key=self.for_key, text=self.text)


KINDS: Final[dict[type, MessageKind]] = {
    peers.Forward: MessageKind("forward", REQUESTS, "forwarded the request{for_key} to {to}"),
    peers.ForwardReply: MessageKind("outcome", REQUESTS, "returned the result{for_key} to {to}"),
    peers.ReplicaPut: MessageKind("put", REQUESTS, "sent the write{for_key} to {to}"),
    peers.ReplicaPuts: MessageKind("put", REQUESTS, "sent the writes{for_key} to {to}"),
    peers.RelayedPut: MessageKind(
        "put", REQUESTS, "sent the write{for_key} to {to} to relay within its data center"
    ),
    peers.ReplicaPutAck: MessageKind("stored", REQUESTS, "sent {to} an acknowledgment{for_key}"),
    peers.ReplicaPutReport: MessageKind(
        "stored", REQUESTS, "sent {to} an acknowledgment{for_key} ({text})"
    ),
    peers.ReplicaRefused: MessageKind(
        "refused", REQUESTS, "rejected the request{for_key} from {to}"
    ),
    peers.ReplicaGet: MessageKind("get", REQUESTS, "sent a read request{for_key} to {to}"),
    peers.ReplicaGets: MessageKind("get", REQUESTS, "sent read requests{for_key} to {to}"),
    peers.ReplicaSame: MessageKind(
        "same", REQUESTS, "sent {to} a read response{for_key} (digests match)"
    ),
    peers.ReplicaGetReply: MessageKind(
        "copy", REQUESTS, "sent {to} a read response{for_key} ({text})"
    ),
    peers.ReplicaScan: MessageKind("scan", REQUESTS, "requested a page of scan results from {to}"),
    peers.ReplicaScanReply: MessageKind("page", REQUESTS, "sent {to} a page of scan results"),
    paxos.KeyRead: MessageKind(READ, REQUESTS, "sent a read request{for_key} to {to}"),
    paxos.KeyState: MessageKind("copy", REQUESTS, "sent {to} a read response{for_key} ({text})"),
    paxos.KeyPrepare: MessageKind("prepare", REQUESTS, "sent a prepare{for_key} to {to} ({text})"),
    paxos.KeyPromise: MessageKind("promise", REQUESTS, "sent {to} a promise{for_key} ({text})"),
    paxos.KeyAccept: MessageKind("accept", REQUESTS, "sent a proposal{for_key} to {to} ({text})"),
    paxos.KeyAccepted: MessageKind(
        "accepted", REQUESTS, "accepted the proposal{for_key} from {to} ({text})"
    ),
    paxos.KeyOutbid: MessageKind(
        "outbid", REQUESTS, "rejected the request{for_key} from {to} ({text})"
    ),
    repairs.HandoffPut: MessageKind("hint", HINTS, "sent {to} the hinted write{for_key}"),
    repairs.HandoffAck: MessageKind(
        "taken", HINTS, "sent {to} an acknowledgment of the hinted write{for_key}"
    ),
    repairs.HomeCopies: MessageKind("home", HINTS, "offered to transfer its data{for_key} to {to}"),
    repairs.HomeHeld: MessageKind("held", HINTS, "sent {to} a handoff response{for_key}"),
    repairs.MerkleQuery: MessageKind("hashes", MERKLE, "sent {to} a Merkle tree query ({text})"),
    repairs.MerkleReply: MessageKind(
        "differing", MERKLE, "sent {to} a Merkle tree response ({text})"
    ),
    repairs.MerkleKeys: MessageKind(
        "keys", MERKLE, "sent {to} its key digests for the mismatched leaves"
    ),
    repairs.MerkleKeysReply: MessageKind(
        "listed", MERKLE, "sent {to} the keys that differ ({text})"
    ),
    repairs.RepairKeys: MessageKind("repair", MERKLE, "sent {to} repair data{for_key}"),
    repairs.RepairKeysReply: MessageKind(
        "repaired", MERKLE, "sent {to} the result of merging the repair data"
    ),
    repairs.ReapQuestion: MessageKind("forget?", MERKLE, "sent {to} a tombstone GC query{for_key}"),
    repairs.ReapAnswer: MessageKind("clear", MERKLE, "sent {to} a tombstone GC response{for_key}"),
    repairs.ReapOrder: MessageKind(
        "forget", MERKLE, "sent {to} a tombstone purge request{for_key}"
    ),
    repairs.ReapDone: MessageKind(
        "forgotten", MERKLE, "sent {to} a tombstone purge response{for_key}"
    ),
    repairs.PruneQuery: MessageKind("prune?", MERKLE, "sent {to} a clock GC query{for_key}"),
    repairs.PruneReply: MessageKind("prunable", MERKLE, "sent {to} a clock GC response{for_key}"),
    repairs.WitnessQuery: MessageKind(
        "deleted?", MERKLE, "asked {to} which keys were deleted while its own disk was out of date"
    ),
    repairs.WitnessReply: MessageKind(
        "deleted", MERKLE, "replied to {to} with the keys that were deleted"
    ),
    peers.Ping: MessageKind("ping", PINGS, "pinged {to}"),
    peers.PingAck: MessageKind("pong", PINGS, "replied to a ping from {to}"),
    peers.GossipDigest: MessageKind("digest", GOSSIP, "sent {to} a gossip digest"),
    peers.GossipReply: MessageKind("news", GOSSIP, "replied to a gossip digest from {to}"),
    peers.GossipDeltas: MessageKind("news", GOSSIP, "sent {to} a gossip update"),
    maps.MapPrepare: MessageKind("prepare", MAP, "sent {to} a Paxos prepare request"),
    maps.MapPromise: MessageKind("promise", MAP, "sent {to} a Paxos promise"),
    maps.MapAccept: MessageKind("accept", MAP, "proposed a new topology to {to}"),
    maps.MapAccepted: MessageKind("accepted", MAP, "accepted the topology proposed by {to}"),
    maps.MapOutbid: MessageKind(
        "outbid", MAP, "rejected the proposal from {to} in favor of a higher ballot"
    ),
    maps.MapNews: MessageKind("map", MAP, "sent {to} a committed topology"),
    maps.MapStatus: MessageKind("status", MAP, "sent {to} its topology status ({text})"),
}
"""The kind of every peer message type."""
KIND_NAMES: Final = tuple(dict.fromkeys(kind.word for kind in KINDS.values()))

_WITHOUT_VALUE = (
    *("forward", "outcome", "stored", "refused", "repaired"),
    *("prepare", "promise", "accept", "accepted", "outbid"),
)
"""Message kinds whose payload is not the value of their key."""
_STATES = {
    peers.ReplicaState.ABSENT: NO_VALUE,
    peers.ReplicaState.NOT_AUTHORITATIVE: "not authoritative",
}
_TRACKED_REQUESTS_MAX = 10_000


def is_rejection(message: peers.PeerMessage) -> bool:
    """Return whether a message reports that a request was rejected or has failed."""
    if isinstance(message, peers.ForwardReply):
        return isinstance(message.reply, Failed)
    return isinstance(message, peers.ReplicaRefused | paxos.KeyOutbid | maps.MapOutbid)


def _keys_text(keys: Iterable[bytes]) -> str:
    first, *others = [format_bytes(key) for key in keys] or [""]
    return f"{first} and {len(others)} more" if others else first


class MessageLabeler:
    """A labeler for peer messages.

    It is stateful, so it must be given a run's messages in the order in which they were sent.
    """

    def __init__(self) -> None:
        self._names: dict[int, str] = {}
        """Node names by member ID."""
        self._requests: dict[tuple[str, int], tuple[str, peers.PeerMessage | None]] = {}
        """Recent requests with their keys as text, by (requesting node, request ID)."""

    def register_node(self, name: str) -> None:
        """Register a node so that its member ID can be shown as a name."""
        self._names[member_id(name)] = name

    def label(self, sender: str, receiver: str, message: peers.PeerMessage) -> MessageLabel:
        """Return the label for a message, and remember its keys if it is a request."""
        kind = KINDS[type(message)]
        if kind.group == GOSSIP:
            return MessageLabel(kind, "", self._gossip_text(message))
        describe = _REQUEST_DESCRIBERS.get(type(message))
        if describe is None:
            key, asked = self._requests.get((receiver, getattr(message, "id", 0)), ("", None))
            return MessageLabel(kind, key, _response_text(message, asked))
        keys, text = describe(message)
        requester = message.origin if isinstance(message, peers.RelayedPut) else sender
        request = message.put if isinstance(message, peers.RelayedPut) else message
        self._track_request(requester, request, keys)
        return MessageLabel(kind, keys, text)

    def _gossip_text(self, message: peers.PeerMessage) -> str:
        """Summarize gossiped heartbeats and suspicions, as in `n1:12 n2:9 suspects n3`."""
        if isinstance(message, peers.GossipDigest):
            entries = decode_digest(message.entries)
            return " ".join(f"{self._name(entry.member)}:{entry.heartbeat}" for entry in entries)
        if isinstance(message, peers.GossipReply | peers.GossipDeltas):
            return " ".join(self._delta_text(delta) for delta in message.deltas) or "none"
        return ""

    def _delta_text(self, delta: peers.MemberDelta) -> str:
        accused = delta.values.get(StateKey.ACCUSED)
        suspects = (
            decode_suspicions(accused[1]) if accused and isinstance(accused[1], bytes) else ()
        )
        text = f"{self._name(delta.member)}:{delta.heartbeat}"
        return f"{text} suspects {join_names(map(self._name, suspects))}" if suspects else text

    def _name(self, member: int) -> str:
        return self._names.get(member, "unknown")

    def _track_request(self, requester: str, request: peers.PeerMessage, keys: str) -> None:
        self._requests[requester, getattr(request, "id", 0)] = keys, request
        if len(self._requests) > _TRACKED_REQUESTS_MAX:
            del self._requests[next(iter(self._requests))]


def _response_text(response: peers.PeerMessage, request: peers.PeerMessage | None) -> str:
    """Return a response's payload. `request` is None if it was delivered automatically."""
    match response:
        case peers.ForwardReply():
            forwarded = request.request if isinstance(request, peers.Forward) else None
            return format_reply(response.reply, forwarded)
        case paxos.KeyPromise():
            return f"{_ballot_text(request)}; has {_reported_record(response, request)}"
        case paxos.KeyState():
            record = _reported_record(response, request)
            return record if response.voted else f"{record}, without a vote"
        case paxos.KeyAccepted():
            return _ballot_text(request)
        case paxos.KeyOutbid():
            return f"{_ballot_text(request)}; needs a ballot above {response.ballot}"
    return _RESPONSE_DESCRIBERS.get(type(response), _no_text)(response)


def _ballot_text(request: peers.PeerMessage | None) -> str:
    if isinstance(request, paxos.KeyAccept):
        return f"ballot {decode_proposal(request.content).ballot}"
    return f"ballot {request.ballot}" if isinstance(request, paxos.KeyPrepare) else "ballot unknown"


def _reported_record(state: paxos.KeyState, request: peers.PeerMessage | None) -> str:
    if state.content is not None:
        return format_record(state.content)
    is_absent = isinstance(request, paxos.KeyRead | paxos.KeyPrepare) and not request.known
    return NO_VALUE if is_absent else "the same record"


def _describe_accept(message: paxos.KeyAccept) -> tuple[str, str]:
    proposal = decode_proposal(message.content)
    value = format_versions(message.content) if proposal.revision else NO_VALUE
    is_recovery = proposal.revision not in (0, proposal.ballot)
    origin = f", first proposed in ballot {proposal.revision}" if is_recovery else ""
    return format_bytes(message.key), f"ballot {proposal.ballot}; {value}{origin}"


def _no_text(message: Any) -> str:
    return ""


def _describe_put(message: Any) -> tuple[str, str]:
    hint_target = getattr(message, "stands_for", "")
    hint = f", with a hint for {hint_target}" if hint_target else ""
    return format_bytes(message.key), format_record(message.content) + hint


def _describe_forward(message: peers.Forward) -> tuple[str, str]:
    request = message.request
    if type(request) is ClientPut:
        return format_bytes(request.key), f"put {format_bytes(request.value)}"
    return format_bytes(request.key), " ".join(describe_request(request)).rstrip()


def _describe_relayed_put(message: peers.RelayedPut) -> tuple[str, str]:
    keys, text = _REQUEST_DESCRIBERS[type(message.put)](message.put)
    return keys, f"{text}, relay to {join_names(message.onward)}" if message.onward else text


_LEVELS = {
    MerkleLevel.GROUP: ("group hash", "group hashes"),
    MerkleLevel.PARTITION: ("range hash", "range hashes"),
    MerkleLevel.LEAF: ("leaf hash", "leaf hashes"),
}


def _hashes_text(message: repairs.MerkleQuery) -> str:
    count, level = len(message.hashes) // HASH_BYTES, MerkleLevel(message.level)
    if level is MerkleLevel.ROOT:
        return "root hash"
    return pluralize(count, *_LEVELS[level])


def _describe_repair_keys(message: Any) -> tuple[str, str]:
    records = [format_record(entry[-2]) for entry in message.copies]
    return _keys_text(entry[0] for entry in message.copies), records[0] if len(records) == 1 else ""


_REQUEST_DESCRIBERS: Final[dict[type, Callable[[Any], tuple[str, str]]]] = {
    peers.ReplicaPut: _describe_put,
    repairs.HandoffPut: _describe_put,
    peers.ReplicaPuts: lambda message: (_keys_text(put.key for put in message.puts), ""),
    peers.RelayedPut: _describe_relayed_put,
    peers.ReplicaGet: lambda message: (format_bytes(message.key), ""),
    peers.ReplicaGets: lambda message: (_keys_text(get.key for get in message.gets), ""),
    peers.Forward: _describe_forward,
    paxos.KeyRead: lambda message: (format_bytes(message.key), ""),
    paxos.KeyPrepare: lambda message: (format_bytes(message.key), _ballot_text(message)),
    paxos.KeyAccept: _describe_accept,
    repairs.HomeCopies: lambda message: (_keys_text(copy[0] for copy in message.copies), ""),
    repairs.RepairKeys: _describe_repair_keys,
    repairs.MerkleKeys: lambda message: (
        "",
        _keys_text(key for key, _ in message.entries) or "none",
    ),
    repairs.MerkleQuery: lambda message: (
        "",
        "end of exchange" if message.closing else _hashes_text(message),
    ),
    repairs.ReapQuestion: lambda message: (_keys_text(key for key, _ in message.keys), ""),
    repairs.PruneQuery: lambda message: (_keys_text(key for key, _ in message.clocks), ""),
    repairs.ReapOrder: lambda message: (_keys_text(key for key, _ in message.keys), ""),
}
"""Functions that return (keys, payload) for requests and other self-describing messages."""


def _state_text(message: Any) -> str:
    return _STATES.get(message.state) or format_record(message.content)


def _report_text(message: peers.ReplicaPutReport) -> str:
    if message.state == peers.ReplicaState.NOT_AUTHORITATIVE:
        return "previous value unknown"
    if message.state == peers.ReplicaState.ABSENT:
        return "no previous value"
    return f"previous value: {_state_text(message)}"


_RESPONSE_DESCRIBERS: Final[dict[type, Callable[[Any], str]]] = {
    peers.ReplicaGetReply: _state_text,
    peers.ReplicaPutReport: _report_text,
    peers.ReplicaRefused: lambda message: escape_unprintable(message.reason),
    repairs.MerkleReply: lambda message: pluralize(
        len(message.differing), "mismatch", "mismatches"
    ),
    repairs.MerkleKeysReply: lambda message: (
        _keys_text([entry[0] for entry in (*message.entries, *message.copies)]) or "none"
    ),
    repairs.RepairKeysReply: lambda message: _keys_text(copy[0] for copy in message.copies),
    maps.MapNews: lambda message: "",
    maps.MapStatus: lambda message: f"epoch {message.epoch}",
}
"""Functions that return the payload text of a response."""
