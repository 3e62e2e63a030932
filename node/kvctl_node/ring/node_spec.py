"""A server of the cluster: a name that owns data, and a disk that votes."""

from __future__ import annotations

from enum import IntEnum

import msgspec


class Standing(IntEnum):
    """Where a member is in its life."""

    VOTER = 1
    JOINING = 2
    """It gains partitions, and does not vote yet."""
    LEAVING = 3
    """It gives everything away, and votes to the end."""


class Server(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """One member of the cluster, as its map lists it, or one that is to become a member."""

    name: str
    uuid: str = ""
    """Its disk. A disk that was wiped, or put back to an older state, takes a new one."""
    joined_epoch: int = 1
    """The epoch that first listed this disk."""
    standing: Standing = Standing.VOTER
    lost: bool = False
    """Its disk never returns: a person said so."""
    capacity: float = 1.0
    """Relative and positive: a server of capacity 2 is due twice the replicas of one of 1."""
    zone: str = ""
    """Servers that fail together share a zone; "" is a zone of the server's own."""
    center: str = ""
    """Its data center; "" where the cluster names none."""
    host: str = ""
    ports: tuple[int, int, int] = (0, 0, 0)
    """Client, peer and event port."""
    key: str = ""
    """Its public key."""

    @property
    def votes(self) -> bool:
        """Whether it takes part in the decision on the next map."""
        return self.standing != Standing.JOINING and not self.lost
