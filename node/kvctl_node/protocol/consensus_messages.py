"""Messages about the cluster map: its agreement, and how it spreads.

They are taken whatever map the sender has in force: that is how a node that is behind learns of a
newer one. Maps travel as documents (`kvctl_node.topology.cluster_map`).
"""

from __future__ import annotations

import msgspec

Ballot = tuple[int, int, str]
"""(round, random bits, proposer), compared in this order. No two attempts share one."""


class MapPrepare(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=110):
    """Promise to accept nothing below this ballot for the map of this epoch."""

    epoch: int
    previous_hash: bytes
    """The map that it is to follow."""
    ballot: Ballot


class MapPromise(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=111):
    """Promised; and this is what I have accepted already, if anything."""

    epoch: int
    ballot: Ballot
    uuid: str
    """The disk that keeps the promise."""
    accepted: Ballot | None = None
    document: bytes = b""


class MapAccept(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=112):
    """Accept this document as the map of this epoch."""

    epoch: int
    previous_hash: bytes
    ballot: Ballot
    document: bytes


class MapAccepted(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=113):
    """Accepted, and durable."""

    epoch: int
    ballot: Ballot
    uuid: str


class MapOutbid(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=114):
    """Refused: I have promised a higher ballot to somebody."""

    epoch: int
    ballot: Ballot
    promised: Ballot


class MapNews(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=115):
    """A map that was decided."""

    document: bytes


class MapStatus(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=116):
    """Which map the sender knows, and what it has done for the change in it."""

    uuid: str
    epoch: int
    hash: bytes
    in_doubt: bool
    """It has not read the chain of maps to its end yet, and acts by none."""
    undecided: bool
    """It has accepted a document for the next epoch."""
    whole: bool
    """It holds all that it is to own."""
    drained: bool
    """It has given away all that it has to, and keeps no hint."""
    asks: int = 0
    """The receiver is to answer with its own status and this number; 0: it is not."""
    answers: int = 0


MapMessage = MapPrepare | MapPromise | MapAccept | MapAccepted | MapOutbid | MapNews | MapStatus
