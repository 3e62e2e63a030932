"""The gossip protocol, which spreads member records through pairwise digest exchange.

    A                                   B
    │ GossipDigest (what A knows)       │
    ├──────────────────────────────────▶│
    │      GossipReply (what A lacks,   │
    │◀──────────────────────────────────┤
    │                   what B wants)   │
    │ GossipDeltas (what B wanted)      │
    ├──────────────────────────────────▶│

After the three messages, both nodes have the newer version of each record, so a change reaches all
M members in O(log M) rounds (Demers et al., "Epidemic Algorithms for Replicated Database
Maintenance", PODC 1987; the three-message form is Apache Cassandra's). All messages are idempotent
and may be lost, duplicated or reordered.

Limits: a digest takes 20 bytes per member, or 5 KiB in the largest cluster. A message carries at
most `NODES_MAX` deltas, and the rest follow in a later round.

`Gossip` is pure and takes the time only to track the age of heartbeats. It does not determine
liveness. The failure detector derives that from the records.
"""

import random
from collections.abc import Iterable, Sequence
from typing import Final

from kvctl_node.config import NODES_MAX
from kvctl_node.membership.digest import DigestEntry, decode_digest, encode_digest
from kvctl_node.membership.member import Member, check_delta, member_id
from kvctl_node.protocol.peer_messages import GossipDeltas, GossipReply, MemberDelta

MEMBERS_MAX: Final = 4 * NODES_MAX
"""The most records to keep, so that a faulty peer cannot exhaust this node's memory."""


class Gossip:
    """One node's gossip state: its own record, which only it writes, and copies of all others."""

    def __init__(self, own: Member) -> None:
        self.own = own
        self.removed: frozenset[str] = frozenset()
        """The UUIDs of permanently removed disks, whose records are ignored.

        Without this set, any peer that missed a removal would reintroduce the member
        (scylladb/scylladb#14991).
        """
        self.members: dict[int, Member] = {own.id: own}

    def get_member(self, name: str) -> Member:
        """Return the record of a member, or an empty record if the member is unknown."""
        identifier = member_id(name)
        return self.members.get(identifier) or Member(identifier)

    # ------------------------------------------------------------ digest exchange

    def digest(self) -> bytes:
        """Return the encoded digest, with one entry per member."""
        return encode_digest(self.members.values())

    def on_digest(
        self,
        entries: Sequence[DigestEntry],
        now_s: float,
        rng: random.Random,
        *,
        complete: bool = True,
    ) -> GossipReply:
        """Build the reply to a digest.

        The reply contains the deltas that the sender lacks, and requests those that this node
        lacks. Unless the digest is `complete`, the reply covers only the listed members.
        """
        members, own = self.members, self.own
        unlisted = []
        if complete:
            listed = {entry.member for entry in entries}
            unlisted = [DigestEntry(member, 0, 0, 0) for member in members if member not in listed]
        wanted = []
        for entry in entries:
            record = members.get(entry.member) or Member(entry.member)
            if record is not own and is_newer(entry, record):
                wanted.append(record)
        deltas = self._deltas_since([*entries, *unlisted], now_s, rng)
        return GossipReply(deltas, encode_digest(wanted[:MEMBERS_MAX]))

    def on_wanted(self, data: bytes, now_s: float, rng: random.Random) -> GossipDeltas | None:
        """Return the deltas that a peer requested, or None if nothing here is newer.

        Raise `ProtocolError` if `data` is malformed.
        """
        deltas = self._deltas_since(decode_digest(data), now_s, rng)
        return GossipDeltas(deltas) if deltas else None

    def _deltas_since(
        self, entries: Iterable[DigestEntry], now_s: float, rng: random.Random
    ) -> tuple[MemberDelta, ...]:
        """Return the deltas that are newer than `entries`.

        If there are too many for one message, return a random sample of them.
        """
        deltas = []
        for entry in entries:
            member = self.members.get(entry.member)
            if member is not None and is_newer(member, entry):
                deltas.append(member.delta_since(entry.generation, entry.version, now_s))
        return tuple(deltas if len(deltas) <= NODES_MAX else rng.sample(deltas, NODES_MAX))

    def on_deltas(
        self, deltas: Iterable[MemberDelta], now_s: float, sender: str = ""
    ) -> list[Member]:
        """Apply the newer deltas from `sender`, and return the records that changed.

        Deltas about this node are ignored, because it is the only writer of its own record. Raise
        `ProtocolError` if a delta is malformed.
        """
        updated = []
        for delta in deltas:
            check_delta(delta)
            if (
                self.removed
                and delta.values
                and Member(delta.member, values=delta.values).storage_uuid in self.removed
            ):
                continue
            member = self.members.get(delta.member)
            if member is None:
                if delta.since or len(self.members) >= MEMBERS_MAX:
                    continue
                member = self.members[delta.member] = Member(delta.member)
            if member is not self.own and member.apply(delta, now_s, sender):
                updated.append(member)
        return updated

    def forget(self, member: int) -> None:
        """Drop the record of a removed member."""
        assert member != self.own.id
        self.members.pop(member, None)

    def check_invariants(self) -> None:
        """Assert that all records are valid and that no peer's record is from a removed disk."""
        for identifier, member in self.members.items():
            assert member.id == identifier
            member.check_invariants()
            assert member is self.own or member.storage_uuid not in self.removed


def is_newer(candidate: Member | DigestEntry, other: Member | DigestEntry) -> bool:
    """Return whether `candidate` has a newer generation, heartbeat or version than `other`."""
    if candidate.generation != other.generation:
        return candidate.generation > other.generation
    return candidate.version > other.version or candidate.heartbeat > other.heartbeat
