"""What a message between nodes is called, which key it is about, and what it carries: for people.

Answers carry only the number of their question. So whoever reads messages has to remember the
questions, and `MessageReader` does.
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
"""The groups of messages, and what they are about."""


class Kind(NamedTuple):
    """A kind of message."""

    word: str
    group: str
    sent: str
    """Template for the event of sending it; `Told.sent_to` fills in the fields."""


class Told(NamedTuple):
    """A message in words."""

    kind: Kind
    key: str
    """Keys in words, "" if it is about none."""
    text: str
    """What it carries, "" if that is said by its kind."""

    @property
    def line(self) -> str:
        """Both in one line."""
        between = ": " if self.kind.word in _WITHOUT_VALUE else " = "
        return between.join(part for part in (self.key, self.text) if part)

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
"""Every message that nodes send each other."""
WORDS: Final = tuple(dict.fromkeys(kind.word for kind in KINDS.values()))

_WITHOUT_VALUE = ("forward", "outcome", "stored", "refused", "repaired")
"""What these carry is not what their key holds."""
NOTHING = "no value"
_STATES = {
    peers.ReplicaState.ABSENT: NOTHING,
    peers.ReplicaState.NOT_AUTHORITATIVE: "not authoritative",
}
_REMEMBERED_MAX = 10_000


def text_of(data: bytes | None) -> str:
    """A key or a value; None is a tombstone."""
    return "deleted" if data is None else printable(data.decode("utf-8", "replace"))


def versions_in(content: bytes) -> list[str]:
    """The values of all versions in a copy, as readers see them."""
    if not content:
        return []
    stored = decode_object(content)
    return [text_of(one.value) for one in stored.versions] or ["deleted"]


def copy_text(content: bytes) -> str:
    """A copy in words: its versions."""
    versions = versions_in(content)
    if len(versions) > 1 or any(mark in one for one in versions for mark in ",;|"):
        versions = [f"'{one}'" if " " in one else one for one in versions]
    return " | ".join(versions) or NOTHING


def _keys_text(keys: Iterable[bytes]) -> str:
    first, *others = [text_of(key) for key in keys] or [""]
    return f"{first} and {len(others)} more" if others else first


def reply_text(reply: ClientReply) -> str:
    """An answer to a client in words."""
    match reply:
        case PutDone():
            told = f"stored on {listed(reply.acked)}"
            hints = [f"{holder} holds a hint for {it}" for holder, it in reply.hinted.items()]
            return f"OK ({', '.join([told, *hints])})"
        case GetDone():
            return f"{copy_text(reply.content)} (read from {listed(reply.replied)})"
        case Failed():
            return f"error ({printable(reply.message).rstrip('.')})"
    return "OK"


def listed(names: Iterable[str]) -> str:
    """`n1, n2 and n3`."""
    *most, last = [*names] or ["no node"]
    return f"{', '.join(most)} and {last}" if most else last


class MessageReader:
    """Reads the messages of one run, in the order in which they are sent."""

    def __init__(self) -> None:
        self._names: dict[int, str] = {}
        """Member id → name."""
        self._questions: dict[tuple[str, int], str] = {}
        """(who asked, number) → the keys of the question."""

    def meet(self, name: str) -> None:
        """There is a node of this name."""
        self._names[member_id(name)] = name

    def read(self, sender: str, receiver: str, message: peers.PeerMessage) -> Told:
        """A message in words."""
        kind = KINDS[type(message)]
        if kind.group == GOSSIP:
            return Told(kind, "", self._gossip_text(message))
        words = _WORDS_OF.get(type(message))
        if words is None:
            key = self._questions.get((receiver, getattr(message, "id", 0)), "")
            return Told(kind, key, _ANSWERS.get(type(message), _no_text)(message))
        keys, text = words(message)
        asker = message.origin if isinstance(message, peers.RelayedPut) else sender
        question = message.put if isinstance(message, peers.RelayedPut) else message
        self._remember(asker, getattr(question, "id", 0), keys)
        return Told(kind, keys, text)

    def _gossip_text(self, message: peers.PeerMessage) -> str:
        """Heartbeats, and whom members miss: `n1:12 n2:9 suspects n3`."""
        if isinstance(message, peers.GossipDigest):
            entries = decode_digest(message.entries)
            return " ".join(f"{self._name(one.member)}:{one.heartbeat}" for one in entries)
        if isinstance(message, peers.GossipReply | peers.GossipDeltas):
            return " ".join(self._news(delta) for delta in message.deltas) or "none"
        return ""

    def _news(self, delta: peers.MemberDelta) -> str:
        accused = delta.values.get(StateKey.ACCUSED)
        missed = decode_accused(accused[1]) if accused and isinstance(accused[1], bytes) else ()
        told = f"{self._name(delta.member)}:{delta.heartbeat}"
        return f"{told} suspects {listed(map(self._name, missed))}" if missed else told

    def _name(self, member: int) -> str:
        return self._names.get(member, "unknown")

    def _remember(self, asker: str, number: int, keys: str) -> None:
        self._questions[asker, number] = keys
        if len(self._questions) > _REMEMBERED_MAX:
            del self._questions[next(iter(self._questions))]


def _no_text(message: Any) -> str:
    return ""


def _put_words(message: Any) -> tuple[str, str]:
    stands_for = getattr(message, "stands_for", "")
    hint = f", with a hint for {stands_for}" if stands_for else ""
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
    copies = [copy_text(one[-2]) for one in message.copies]
    return _keys_text(one[0] for one in message.copies), copies[0] if len(copies) == 1 else ""


_WORDS_OF: Final[dict[type, Callable[[Any], tuple[str, str]]]] = {
    peers.ReplicaPut: _put_words,
    repairs.HandoffPut: _put_words,
    peers.ReplicaPuts: lambda one: (_keys_text(put[0] for put in one.puts), ""),
    peers.RelayedPut: _relayed_words,
    peers.ReplicaGet: lambda one: (text_of(one.key), ""),
    peers.ReplicaGets: lambda one: (_keys_text(get[0] for get in one.gets), ""),
    peers.Forward: _forward_words,
    repairs.HomeCopies: lambda one: (_keys_text(copy[0] for copy in one.copies), ""),
    repairs.RepairKeys: _copies_words,
    repairs.MerkleKeys: lambda one: ("", _keys_text(key for key, _ in one.entries) or "none"),
    repairs.MerkleQuery: lambda one: (
        "",
        "end of exchange" if one.closing else _hashes_text(one),
    ),
    repairs.ReapQuestion: lambda one: (_keys_text(key for key, _ in one.keys), ""),
    repairs.ReapOrder: lambda one: (_keys_text(key for key, _ in one.keys), ""),
}
"""Questions, and what else names its keys: (keys, what it carries)."""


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
    peers.ReplicaRefused: lambda one: printable(one.reason),
    peers.ForwardReply: lambda one: reply_text(one.reply),
    repairs.MerkleReply: lambda one: counted(len(one.differing), "mismatch", "mismatches"),
    repairs.MerkleKeysReply: lambda one: (
        _keys_text([entry[0] for entry in (*one.entries, *one.copies)]) or "none"
    ),
    repairs.RepairKeysReply: lambda one: _keys_text(copy[0] for copy in one.copies),
    maps.MapNews: lambda one: "",
    maps.MapStatus: lambda one: f"epoch {one.epoch}",
}
"""What an answer carries."""
