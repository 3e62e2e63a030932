"""The primary replicas that a request needs, by which clients and forwarders rank coordinators."""

from collections.abc import Container, Iterable

import msgspec


class PrimaryQuorum(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A set of primary replicas, and the number of them that a request needs."""

    replicas: tuple[str, ...]
    """The replicas, in the order of the preference list."""
    needed: int
    dc: str = ""
    """The data center of the replicas, or "" if the quorum is not limited to one."""


def count_shortfall(quorums: Iterable[PrimaryQuorum], reachable: Container[str]) -> int:
    """Return how many more primary replicas a coordinator would have to reach."""
    return sum(
        max(0, quorum.needed - sum(replica in reachable for replica in quorum.replicas))
        for quorum in quorums
    )
