"""A fault of the network, injected on purpose: what is to happen to messages on which links.

A link is directed, (from, to). A fault names its links and what becomes of a message on them:

    drop        the link is cut: nothing gets through
    loss        a message is lost with this probability
    delay_ms    a message takes this much longer, give or take jitter_ms
    duplicate   a message arrives twice with this probability

Several faults on one link act together: one cut is enough, each fault may lose or duplicate the
message, and delays add up.

With `messages`, only those of one kind are touched, and with `first`, only the first few that a
node sends. Such a fault acts at the sending end.

A cut acts at both ends of its link. So it holds as soon as one end knows it, and stops messages
that are under way, too. Loss, delay and duplication act at the sending end only, so a message is
never subject to them twice.

The same document travels as the argument of the nodes' `fault_set` command and lies in a node's
`faults.json`, which both the node and kvctl may write (`kvctl_node.runtime.faults.fault_control`).
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from kvctl_node.config.parsing import UNREADABLE, why_unreadable
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol import peer_messages as peer
from kvctl_node.protocol import repair_messages as repair

MESSAGE_KINDS: dict[str, tuple[type, ...]] = {
    "put": (peer.ReplicaPut, peer.ReplicaPuts, peer.RelayedPut),
    "put-ack": (peer.ReplicaPutAck, peer.ReplicaPutReport),
    "get": (peer.ReplicaGet, peer.ReplicaGets),
    "get-reply": (peer.ReplicaGetReply, peer.ReplicaSame),
    "forward": (peer.Forward, peer.ForwardReply),
    "hint": (repair.HandoffPut,),
    "hint-ack": (repair.HandoffAck,),
    "gossip": (peer.GossipDigest, peer.GossipReply, peer.GossipDeltas),
    "ping": (peer.Ping, peer.PingAck),
    "merkle": (
        repair.MerkleQuery,
        repair.MerkleReply,
        repair.MerkleKeys,
        repair.MerkleKeysReply,
    ),
    "repair": (repair.RepairKeys, repair.RepairKeysReply),
}
"""Word → the types it stands for. Several requests of a turn may travel as one message."""


FAULTS_MAX = 64
"""Faults active on one node at the same time."""
DELAY_MAX_MS = 60_000
"""Longer delays are no slow link but a partition, and would only fill memory."""
LINKS_MAX = 1 << 17

Link = tuple[str, str]


class LinkFault(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An injected network fault. Probabilities are from 0 to 1; delays are in milliseconds."""

    id: str
    kind: str
    """The command that created the fault: `partition`, `isolate` or `link`. Informational only."""
    links: tuple[Link, ...]
    """The affected one-way links, as `[sender, receiver]` pairs."""
    drop: bool = False
    """Whether the links are cut, so that all messages are dropped."""
    loss: float = 0.0
    """Probability that a message is lost, from 0 to 1."""
    delay_ms: int = 0
    """Delay added to each message, in milliseconds."""
    jitter_ms: int = 0
    """Each message's delay is drawn uniformly from `delay_ms - jitter_ms` to
    `delay_ms + jitter_ms`, so messages can be reordered."""
    duplicate: float = 0.0
    """Probability that a message is duplicated, from 0 to 1."""
    messages: str = ""
    """The kind of message that the fault affects, such as `put` or `gossip`. Empty for all
    kinds."""
    first: int = 0
    """Number of messages to affect, counted at the sender. 0 for no limit."""
    expires_ms: int | None = None
    """Time at which the fault expires, in milliseconds since the Unix epoch. Null if it lasts until
    it is healed."""
    hits: int = 0
    """Number of messages that the fault has dropped, lost, delayed or duplicated."""

    @property
    def cuts(self) -> bool:
        """Whether nothing gets through its links."""
        return self.drop or (self.loss >= 1.0 and not self.is_selective)

    @property
    def is_selective(self) -> bool:
        """Whether some messages are never touched."""
        return bool(self.messages or self.first)

    def validate(self) -> None:
        """Raises `InvalidRequestError` if a value is out of its range or nothing would happen."""
        if not self.id or len(self.id) > 32:
            raise InvalidRequestError("a fault ID must be 1 to 32 characters long")
        if not self.links or len(self.links) > LINKS_MAX:
            raise InvalidRequestError(f"a fault must affect between 1 and {LINKS_MAX} links")
        for word, chance in (("loss", self.loss), ("duplicate", self.duplicate)):
            if not 0.0 <= chance <= 1.0:
                raise InvalidRequestError(
                    f"the {word} probability must be between 0 and 1 (100%), not {chance}"
                )
        if not 0 <= self.delay_ms <= DELAY_MAX_MS:
            raise InvalidRequestError(
                f"the delay must be between 0 and {DELAY_MAX_MS // 1000} s, not {self.delay_ms} ms",
                hint="use --drop to cut the link instead",
            )
        if not 0 <= self.jitter_ms <= self.delay_ms:
            raise InvalidRequestError(
                f"the jitter ({self.jitter_ms} ms) must be between 0 and the delay "
                f"({self.delay_ms} ms)",
                hint="use a smaller jitter; --delay 200ms --jitter 50ms gives delays of 150 to "
                "250 ms",
            )
        if not (self.drop or self.loss or self.delay_ms or self.duplicate):
            raise InvalidRequestError("a fault must drop, lose, delay or duplicate messages")

        if self.messages and self.messages not in MESSAGE_KINDS:
            raise InvalidRequestError(
                f"unknown message kind {self.messages!r}",
                hint=f"use one of: {', '.join(MESSAGE_KINDS)}",
            )
        if self.first < 0:
            raise InvalidRequestError(
                f"the number of messages to affect cannot be negative: {self.first}"
            )
        if self.drop and self.is_selective:
            raise InvalidRequestError(
                "a fault that cuts a link cannot be limited to specific messages"
            )

    def touches(self, node: str) -> bool:
        """Whether a node is at either end of one of its links."""
        return any(node in link for link in self.links)

    def at(self, node: str) -> LinkFault:
        """The part of it that concerns one node: only the links from it and to it."""
        own = tuple(link for link in self.links if node in link)
        return msgspec.structs.replace(self, links=own)


class FaultDocument(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The content of `faults.json`."""

    faults: tuple[LinkFault, ...] = ()


def encode_faults(faults: Iterable[LinkFault]) -> bytes:
    """The content of a `faults.json`."""
    return msgspec.json.encode(FaultDocument(tuple(faults))) + b"\n"


def decode_faults(content: bytes) -> tuple[LinkFault, ...]:
    """The faults in a `faults.json`. Raises `InvalidRequestError` if it is damaged."""
    try:
        faults = msgspec.json.decode(content, type=FaultDocument).faults
    except UNREADABLE as error:
        reason = why_unreadable(error, content)
        raise InvalidRequestError(f"invalid fault list: {reason}") from error
    for fault in faults:
        fault.validate()
    return faults


def number_of(fault_id: str) -> int:
    """7 for `f7`; 0 for an id that kvctl did not give."""
    digits = fault_id.removeprefix("f")
    return int(digits) if digits.isdecimal() else 0


def united(parts: Iterable[LinkFault]) -> tuple[LinkFault, ...]:
    """One fault per id from what the nodes at its ends know of it, in the order of the ids."""
    by_id: dict[str, LinkFault] = {}
    for part in parts:
        known = by_id.get(part.id, msgspec.structs.replace(part, links=(), hits=0))
        links = tuple(sorted({*known.links, *part.links}))
        by_id[part.id] = msgspec.structs.replace(known, links=links, hits=known.hits + part.hits)
    return tuple(sorted(by_id.values(), key=lambda fault: (number_of(fault.id), fault.id)))
