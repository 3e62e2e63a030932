"""Human-readable labels for peer messages: kind, key and payload.

A response carries only the ID of its request, so `MessageLabeler` remembers requests in order to
label each response with its key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

from kvctl.text.escaping import printable
from kvctl.text.plural import counted
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.membership.digest import decode_digest
from kvctl_node.membership.member import StateKey, decode_accused, member_id
from kvctl_node.protocol import consensus_messages as maps
from kvctl_node.protocol import peer_messages as peers
from kvctl_node.protocol import repair_messages as repairs
from kvctl_node.protocol.client_messages import ClientPut, ClientReply, Failed, GetDone, PutDone
from kvctl_node.replication.anti_entropy.merkle_pair import MerkleLevel
from kvctl_node.replication.replica.merkle_tree import HASH_BYTES

REQUESTS, HINTS, MERKLE = "requests", "hints", "merkle"
PINGS, GOSSIP, MAP = "pings", "gossip", "map"
GROUPS: Final = {
    REQUESTS: "client reads and writes",
    HINTS: "hinted handoff",
    MERKLE: "anti-entropy repair and tombstone GC",
    PINGS: "failure detection",
    GOSSIP: "membership gossip",
    MAP: "topology changes",
}
"""The message groups for `hold` and `pass`, with their descriptions."""


class Kind(NamedTuple):
    """The display name, group and event text of a message type."""

    word: str
    group: str
    sent: str
    """Template for the send event. `MessageLabel.sent_to` fills in the fields."""


class Told(NamedTuple):
    """A human-readable description of a peer message."""

    kind: Kind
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


KINDS: Final[dict[type, Kind]] = {
    peers.Forward: Kind("forward", REQUESTS, "forwarded the request{for_key} to {to}"),
    peers.ForwardReply: Kind("outcome", REQUESTS, "returned the result{for_key} to {to}"),
    peers.ReplicaPut: Kind("put", REQUESTS, "sent the write{for_key} to {to}"),
    peers.ReplicaPuts: Kind("put", REQUESTS, "sent the writes{for_key} to {to}"),
    peers.RelayedPut: Kind(
        "put", REQUESTS, "sent the write{for_key} to {to} to relay within its data center"
    ),
    peers.ReplicaPutAck: Kind("stored", REQUESTS, "sent {to} an acknowledgment{for_key}"),
    peers.ReplicaPutReport: Kind(
        "stored", REQUESTS, "sent {to} an acknowledgment{for_key} ({text})"
    ),
    peers.ReplicaRefused: Kind("refused", REQUESTS, "rejected the request{for_key} from {to}"),
    peers.ReplicaGet: Kind("get", REQUESTS, "sent a read request{for_key} to {to}"),
    peers.ReplicaGets: Kind("get", REQUESTS, "sent read requests{for_key} to {to}"),
    peers.ReplicaSame: Kind("same", REQUESTS, "sent {to} a read response{for_key} (digests match)"),
    peers.ReplicaGetReply: Kind("copy", REQUESTS, "sent {to} a read response{for_key} ({text})"),
    peers.ReplicaScan: Kind("scan", REQUESTS, "requested a page of scan results from {to}"),
    peers.ReplicaScanReply: Kind("page", REQUESTS, "sent {to} a page of scan results"),
    repairs.HandoffPut: Kind("hint", HINTS, "sent {to} the hinted write{for_key}"),
    repairs.HandoffAck: Kind(
        "taken", HINTS, "sent {to} an acknowledgment of the hinted write{for_key}"
    ),
    repairs.HomeCopies: Kind("home", HINTS, "offered its data{for_key} to {to} for handoff"),
    repairs.HomeHeld: Kind("held", HINTS, "sent {to} a handoff response{for_key}"),
    repairs.MerkleQuery: Kind("hashes", MERKLE, "sent {to} a Merkle tree query ({text})"),
    repairs.MerkleReply: Kind("differing", MERKLE, "sent {to} a Merkle tree response ({text})"),
    repairs.MerkleKeys: Kind("keys", MERKLE, "sent {to} its key digests for the mismatched leaves"),
    repairs.MerkleKeysReply: Kind("listed", MERKLE, "sent {to} the keys that differ ({text})"),
    repairs.RepairKeys: Kind("repair", MERKLE, "sent {to} repair data{for_key}"),
    repairs.RepairKeysReply: Kind(
        "repaired", MERKLE, "sent {to} the result of merging the repair data"
    ),
    repairs.ReapQuestion: Kind("forget?", MERKLE, "sent {to} a tombstone GC query{for_key}"),
    repairs.ReapAnswer: Kind("clear", MERKLE, "sent {to} a tombstone GC response{for_key}"),
    repairs.ReapOrder: Kind("forget", MERKLE, "sent {to} a tombstone purge request{for_key}"),
    repairs.ReapDone: Kind("forgotten", MERKLE, "sent {to} a tombstone purge response{for_key}"),
    repairs.ScreenQuestion: Kind(
        "deleted?", MERKLE, "asked {to} which keys on its stale disk have been deleted"
    ),
    repairs.ScreenAnswer: Kind("deleted", MERKLE, "sent {to} the result of the stale-disk check"),
    peers.Ping: Kind("ping", PINGS, "pinged {to}"),
    peers.PingAck: Kind("pong", PINGS, "replied to a ping from {to}"),
    peers.GossipDigest: Kind("digest", GOSSIP, "sent {to} a gossip digest"),
    peers.GossipReply: Kind("news", GOSSIP, "replied to a gossip digest from {to}"),
    peers.GossipDeltas: Kind("news", GOSSIP, "sent {to} a gossip update"),
    maps.MapPrepare: Kind("prepare", MAP, "sent {to} a Paxos prepare request"),
    maps.MapPromise: Kind("promise", MAP, "sent {to} a Paxos promise"),
    maps.MapAccept: Kind("accept", MAP, "proposed a new topology to {to}"),
    maps.MapAccepted: Kind("accepted", MAP, "accepted the topology proposed by {to}"),
    maps.MapOutbid: Kind(
        "outbid", MAP, "rejected the proposal from {to} in favor of a higher ballot"
    ),
    maps.MapNews: Kind("map", MAP, "sent {to} a committed topology"),
    maps.MapStatus: Kind("status", MAP, "sent {to} its topology status ({text})"),
}
"""The kind of every peer message type."""
WORDS: Final = tuple(dict.fromkeys(kind.word for kind in KINDS.values()))

_WITHOUT_VALUE = ("forward", "outcome", "stored", "refused", "repaired")
"""Message kinds whose payload is not the value of their key."""
NOTHING = "no value"
_STATES = {
    peers.ReplicaState.ABSENT: NOTHING,
    peers.ReplicaState.NOT_AUTHORITATIVE: "not authoritative",
}
_REMEMBERED_MAX = 10_000


def text_of(data: bytes | None) -> str:
    """Format a key or value for display. None represents a tombstone."""
    return "deleted" if data is None else printable(data.decode("utf-8", "replace"))


def versions_in(content: bytes) -> list[str]:
    """Return the display text of each version that a client would read from a record."""
    if not content:
        return []
    stored = decode_object(content)
    return [text_of(version.value) for version in stored.versions] or ["deleted"]


def copy_text(content: bytes) -> str:
    """Format the versions of an encoded record on one line."""
    versions = versions_in(content)
    if len(versions) > 1 or any(mark in version for version in versions for mark in ",;|"):
        versions = [f"'{version}'" if " " in version else version for version in versions]
    return " | ".join(versions) or NOTHING


def _keys_text(keys: Iterable[bytes]) -> str:
    first, *others = [text_of(key) for key in keys] or [""]
    return f"{first} and {len(others)} more" if others else first


def reply_text(reply: ClientReply) -> str:
    """Describe a node's reply to a client."""
    match reply:
        case PutDone():
            summary = f"stored on {listed(reply.acked)}"
            hints = [
                f"{holder} holds a hint for {target}" for holder, target in reply.hinted.items()
            ]
            return f"OK ({', '.join([summary, *hints])})"
        case GetDone():
            return f"{copy_text(reply.content)} (read from {listed(reply.replied)})"
        case Failed():
            return f"error ({printable(reply.message).rstrip('.')})"
    return "OK"


def listed(names: Iterable[str]) -> str:
    """Join names in the form `n1, n2 and n3`."""
    *leading, last = [*names] or ["no node"]
    return f"{', '.join(leading)} and {last}" if leading else last


class MessageReader:
    """A stateful labeler that must see a run's messages in the order sent."""

    def __init__(self) -> None:
        self._names: dict[int, str] = {}
        """Node names by member ID."""
        self._questions: dict[tuple[str, int], str] = {}
        """The keys of recent requests, by (requesting node, request ID)."""

    def meet(self, name: str) -> None:
        """Register a node so that its member ID can be shown as a name."""
        self._names[member_id(name)] = name

    def read(self, sender: str, receiver: str, message: peers.PeerMessage) -> Told:
        """Return the label for a message, and remember its keys if it is a request."""
        kind = KINDS[type(message)]
        if kind.group == GOSSIP:
            return Told(kind, "", self._gossip_text(message))
        describe = _WORDS_OF.get(type(message))
        if describe is None:
            key = self._questions.get((receiver, getattr(message, "id", 0)), "")
            return Told(kind, key, _ANSWERS.get(type(message), _no_text)(message))
        keys, text = describe(message)
        requester = message.origin if isinstance(message, peers.RelayedPut) else sender
        request = message.put if isinstance(message, peers.RelayedPut) else message
        self._remember(requester, getattr(request, "id", 0), keys)
        return Told(kind, keys, text)

    def _gossip_text(self, message: peers.PeerMessage) -> str:
        """Summarize gossiped heartbeats and suspicions, as in `n1:12 n2:9 suspects n3`."""
        if isinstance(message, peers.GossipDigest):
            entries = decode_digest(message.entries)
            return " ".join(f"{self._name(entry.member)}:{entry.heartbeat}" for entry in entries)
        if isinstance(message, peers.GossipReply | peers.GossipDeltas):
            return " ".join(self._news(delta) for delta in message.deltas) or "none"
        return ""

    def _news(self, delta: peers.MemberDelta) -> str:
        accused = delta.values.get(StateKey.ACCUSED)
        suspects = decode_accused(accused[1]) if accused and isinstance(accused[1], bytes) else ()
        text = f"{self._name(delta.member)}:{delta.heartbeat}"
        return f"{text} suspects {listed(map(self._name, suspects))}" if suspects else text

    def _name(self, member: int) -> str:
        return self._names.get(member, "unknown")

    def _remember(self, asker: str, number: int, keys: str) -> None:
        self._questions[asker, number] = keys
        if len(self._questions) > _REMEMBERED_MAX:
            del self._questions[next(iter(self._questions))]


def _no_text(message: Any) -> str:
    return ""


def _put_words(message: Any) -> tuple[str, str]:
    hint_target = getattr(message, "stands_for", "")
    hint = f", with a hint for {hint_target}" if hint_target else ""
    return text_of(message.key), copy_text(message.content) + hint


def _forward_words(message: peers.Forward) -> tuple[str, str]:
    request = message.request
    if isinstance(request, ClientPut):
        return text_of(request.key), f"put {text_of(request.value)}"
    return text_of(request.key), "get"


def _relayed_words(message: peers.RelayedPut) -> tuple[str, str]:
    keys, text = _WORDS_OF[type(message.put)](message.put)
    return keys, f"{text}, relay to {listed(message.onward)}" if message.onward else text


_LEVELS = {
    MerkleLevel.GROUP: ("group hash", "group hashes"),
    MerkleLevel.PARTITION: ("range hash", "range hashes"),
    MerkleLevel.LEAF: ("leaf hash", "leaf hashes"),
}


def _hashes_text(message: repairs.MerkleQuery) -> str:
    count, level = len(message.hashes) // HASH_BYTES, MerkleLevel(message.level)
    if level is MerkleLevel.ROOT:
        return "root hash"
    return counted(count, *_LEVELS[level])


def _copies_words(message: Any) -> tuple[str, str]:
    records = [copy_text(entry[-2]) for entry in message.copies]
    return _keys_text(entry[0] for entry in message.copies), records[0] if len(records) == 1 else ""


_WORDS_OF: Final[dict[type, Callable[[Any], tuple[str, str]]]] = {
    peers.ReplicaPut: _put_words,
    repairs.HandoffPut: _put_words,
    peers.ReplicaPuts: lambda message: (_keys_text(put[0] for put in message.puts), ""),
    peers.RelayedPut: _relayed_words,
    peers.ReplicaGet: lambda message: (text_of(message.key), ""),
    peers.ReplicaGets: lambda message: (_keys_text(get[0] for get in message.gets), ""),
    peers.Forward: _forward_words,
    repairs.HomeCopies: lambda message: (_keys_text(copy[0] for copy in message.copies), ""),
    repairs.RepairKeys: _copies_words,
    repairs.MerkleKeys: lambda message: (
        "",
        _keys_text(key for key, _ in message.entries) or "none",
    ),
    repairs.MerkleQuery: lambda message: (
        "",
        "end of exchange" if message.closing else _hashes_text(message),
    ),
    repairs.ReapQuestion: lambda message: (_keys_text(key for key, _ in message.keys), ""),
    repairs.ReapOrder: lambda message: (_keys_text(key for key, _ in message.keys), ""),
}
"""Functions that return (keys, payload) for requests and other self-describing messages."""


def _state_text(message: Any) -> str:
    return _STATES.get(message.state) or copy_text(message.content)


def _report_text(message: peers.ReplicaPutReport) -> str:
    if message.state == peers.ReplicaState.NOT_AUTHORITATIVE:
        return "previous value unknown"
    if message.state == peers.ReplicaState.ABSENT:
        return "no previous value"
    return f"previous value: {_state_text(message)}"


_ANSWERS: Final[dict[type, Callable[[Any], str]]] = {
    peers.ReplicaGetReply: _state_text,
    peers.ReplicaPutReport: _report_text,
    peers.ReplicaRefused: lambda message: printable(message.reason),
    peers.ForwardReply: lambda message: reply_text(message.reply),
    repairs.MerkleReply: lambda message: counted(len(message.differing), "mismatch", "mismatches"),
    repairs.MerkleKeysReply: lambda message: (
        _keys_text([entry[0] for entry in (*message.entries, *message.copies)]) or "none"
    ),
    repairs.RepairKeysReply: lambda message: _keys_text(copy[0] for copy in message.copies),
    maps.MapNews: lambda message: "",
    maps.MapStatus: lambda message: f"epoch {message.epoch}",
}
"""Functions that return the payload text of a response."""
