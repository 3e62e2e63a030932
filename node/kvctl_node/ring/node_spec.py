"""A cluster member: its name owns data, and its disk UUID votes on the topology."""

from enum import IntEnum

import msgspec


class MemberRole(IntEnum):
    """A member's stage in the join and decommission lifecycle."""

    VOTER = 1
    JOINING = 2
    """The node is bootstrapping and does not vote yet."""
    LEAVING = 3
    """The node is being decommissioned. It hands off its data and votes until it is removed."""


class RingNode(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A current or prospective cluster member, as listed in the topology."""

    name: str
    uuid: str = ""
    """The UUID of the node's disk. A wiped or restored disk gets a new one."""
    joined_epoch: int = 1
    """The epoch that first listed this disk."""
    role: MemberRole = MemberRole.VOTER
    lost: bool = False
    """Whether an operator has declared the node's disk permanently lost."""
    capacity: float = 1.0
    """The positive relative weight. A node of capacity 2 gets twice the replicas of capacity 1."""
    zone: str = ""
    """The failure domain. With "", the node forms a zone of its own."""
    dc: str = ""
    """The data center, or "" if the cluster has none."""
    host: str = ""
    ports: tuple[int, int, int] = (0, 0, 0)
    """The client, peer and event ports."""
    key: str = ""
    """The node's public key."""

    @property
    def is_voter(self) -> bool:
        """Whether the node votes on the next topology."""
        return self.role != MemberRole.JOINING and not self.lost
