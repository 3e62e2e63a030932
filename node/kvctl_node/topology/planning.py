"""The plan of a change: from the servers that shall be there to who owns what, and what it costs.

The claim (`kvctl_node.ring.claim`) finds the placement with the fewest moves; `steps` cut
the way there into changes. The plan is a function of the map and of the servers wanted, so it can
be shown first and applied later: under the same map it is the same plan.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

import msgspec

from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import SMALL_N_MAX, majority, no_such_center
from kvctl_node.errors import ConfigError
from kvctl_node.ring.claim import share_out
from kvctl_node.ring.node_spec import Server
from kvctl_node.ring.ownership import shares_of
from kvctl_node.topology.cluster_map import ClusterMap, Goal
from kvctl_node.topology.placement import Placement, by_center
from kvctl_node.topology.transitions import begin, finish, switch


class Plan(msgspec.Struct, frozen=True):
    """One goal, and the way to it."""

    current: ClusterMap
    goal: Goal
    changes: tuple[ClusterMap, ...]
    """The map that begins each change on the way. The first is to be proposed."""

    @property
    def first_map(self) -> ClusterMap:
        """The map to propose."""
        return self.changes[0]

    @property
    def version(self) -> str:
        """What the plan was made from: it can be applied as long as that map is in force."""
        return f"{self.current.epoch}-{self.current.hash.hex()[:12]}"

    @property
    def copies(self) -> int:
        """Replicas of partitions that have to be copied, over all changes."""
        return sum(len(one.gainers) for begun in self.changes for one in begun.changes)

    @property
    def alters(self) -> bool:
        """Whether the members, or what they own, become other ones than now."""
        now = Goal.of(self.current.members, self.current.old)
        return self.copies > 0 or self.goal.servers != now.servers

    def shares(self) -> dict[str, tuple[float, float]]:
        """Per server the fraction of all replicas it owns, before and after."""
        before, after = shares_of(self.current.old.rows), shares_of(self.goal.placement.rows)
        names = sorted({*before, *after})
        return {name: (before.get(name, 0.0), after.get(name, 0.0)) for name in names}


def make_plan(
    current: ClusterMap, servers: Sequence[Server], *, quorum: QuorumConfig | None = None
) -> Plan:
    """How to get from a map at rest to exactly these servers, members or not.

    `quorum`: R and W in the end, with N as it is; None leaves them, but the N of a small cluster or
    data center follows its size. Raises `ConfigError` if the servers cannot hold N replicas, and if
    another change is under way.
    """
    if current.has_work:
        raise ConfigError(
            "another membership change is already in progress",
            hint="wait for that change to finish, or cancel it",
        )
    goal = Goal.of(servers, _wanted_placement(current, servers, quorum))
    joiners = [one for one in servers if one.name not in current.by_name]
    changes = [begin(current, goal, joiners)]
    while (after := finish(switch(changes[-1]))).goal is not None:
        changes.append(begin(after, goal))
    return Plan(current, goal, tuple(changes))


def _wanted_placement(
    current: ClusterMap, servers: Sequence[Server], quorum: QuorumConfig | None
) -> Placement:
    """What these servers shall own. Raises `ConfigError`."""
    before = current.old
    parts = by_center(before, current.centers)
    members = Counter(one.center for one in current.members)
    wanted = Counter(one.center for one in servers)
    for center in wanted.keys() - members.keys():
        raise no_such_center(center, tuple(dict.fromkeys(current.centers.values())))
    for center in members.keys() - wanted.keys():
        emptied = f"data center {center}" if center else "the cluster"
        raise ConfigError(
            f"cannot remove the last node of {emptied}",
            hint="keep at least one node in each data center",
        )
    replicas = {
        center: part.n if quorum else _n_of(part.n, members[center], wanted[center])
        for center, part in parts.items()
    }
    previous = {center: part.rows for center, part in parts.items()}
    rows = share_out(servers, replicas, partitions=len(before.rows), previous=previous)
    n = len(rows[0])
    if quorum is not None:
        return Placement(quorum.r, quorum.w, rows)
    r, w = (before.r, before.w) if n == before.n else (majority(n), majority(n))
    return Placement(r, w, rows)


def _n_of(n: int, members: int, wanted: int) -> int:
    """N follows the number of servers where there are few, and stays what it is elsewhere."""
    return min(SMALL_N_MAX, wanted) if n == min(SMALL_N_MAX, members) else n
