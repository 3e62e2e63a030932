"""Everything that can keep a request from succeeding: outages, injected faults and node states.

This is the only module that interprets faults for `availability`. It reduces each network fault to
the time that a kind of message takes on a link, which is infinite if the message is always lost.
A fault with `--first` ends by itself, so it is ignored.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise, permutations, product

from msgspec.structs import replace

from kvctl.analysis.cluster_view.connectivity import (
    RebuildingRanges,
    delayed_disks,
    reachability,
    rebuilding_ranges,
)
from kvctl_node.config.sections import TimingConfig
from kvctl_node.membership.pace import COMMITS_PER_WRITE, Pace, next_pace
from kvctl_node.protocol.link_fault import CLIENT, Link, LinkFault
from kvctl_node.protocol.status import NodeSnapshot

CLIENT_TIMEOUT_MS = 5000
"""The default timeout of kvctl's clients."""
_REQUEST_MESSAGES = ("", "put", "put-ack", "get", "get-reply")


def unusable_links(snapshots: Mapping[str, NodeSnapshot], peers: Collection[str]) -> set[Link]:
    """Return the links to `peers` on which the responding nodes send no requests."""
    return {
        (name, peer)
        for name, node in snapshots.items()
        for peer in peers
        if peer != name and not (peer in node.peers and node.peers[peer].reachable)
    }


@dataclass(frozen=True)
class Impairments:
    """The state of a cluster's nodes and links. It is hashable, so predictions can be cached."""

    serving: tuple[str, ...]
    """The nodes that respond to kvctl or to a peer."""
    cut: frozenset[Link] = frozenset()
    """The links that are broken, in addition to those that `faults` cut."""
    faults: tuple[LinkFault, ...] = ()
    rebuilding: RebuildingRanges = ()
    read_only: frozenset[str] = frozenset()
    """The nodes that reject writes."""
    not_coordinating: frozenset[str] = frozenset()
    """The nodes that reject all client requests."""
    replica_timeout_ms: int = TimingConfig().replica_timeout_ms
    measuring: frozenset[str] = frozenset()
    """The nodes whose release measures the pace of its peers."""

    @classmethod
    def from_reports(
        cls,
        snapshots: Mapping[str, NodeSnapshot],
        faults: Iterable[LinkFault],
        cut: frozenset[Link],
        replica_timeout_ms: int,
        silent: Mapping[str, NodeSnapshot] = {},
    ) -> Impairments:
        """Combine the snapshots of the responding nodes with the active faults.

        The `silent` nodes are running, but missed the poll. They serve the peers that reach them.
        One whose commits are delayed is unreachable only at times, so just `cut` applies to it.
        """
        lasting = tuple(replace(fault, hits=0) for fault in faults if not fault.first)
        lost = cut | unusable_links(snapshots, silent.keys() - delayed_disks(lasting))
        reached = {peer for name, peer in product(snapshots, silent) if (name, peer) not in lost}
        snapshots = {**snapshots, **{name: silent[name] for name in silent if name in reached}}
        full = {name for fault in lasting if fault.disk_full for name in fault.nodes or ()}
        nodes = snapshots.items()
        return cls(
            tuple(snapshots),
            lost,
            lasting,
            rebuilding_ranges(snapshots),
            frozenset(name for name, node in nodes if name in full or not node.accepts_writes),
            frozenset(
                name
                for name, node in nodes
                if node.clock_disputed or node.screening or node.blocked
            ),
            replica_timeout_ms,
            frozenset(name for name, node in nodes if node.commit_ms is not None),
        )

    @cached_property
    def reach(self) -> Mapping[str, frozenset[str]]:
        """The nodes that each node considers reachable, because they answer its probes."""
        lost = (link for link, _ in self._delays_ms if self.delay_ms("ping", *link) == math.inf)
        return reachability(self.serving, self.cut.union(lost))

    @cached_property
    def open_to_clients(self) -> frozenset[str]:
        """The nodes from which a client can get a response."""
        return frozenset(
            name
            for name in self.serving
            if name not in self.not_coordinating
            and self.delay_ms("", CLIENT, name, CLIENT) < CLIENT_TIMEOUT_MS
        )

    @cached_property
    def late(self) -> Mapping[str, Mapping[str, Pace]]:
        """The reachable nodes that each node will find late or too late, possibly including itself.

        A node that finds all of its peers prompt has no entry.
        """
        late: defaultdict[str, dict[str, Pace]] = defaultdict(dict)
        for node in self.measuring if self.faults else ():
            for peer in self.reach[node]:
                commit_ms = self._commit_ms[peer] if peer in self.measuring else 0
                round_trip_ms = self.delay_ms("ping", node, peer, node)
                response_ms = max(round_trip_ms, COMMITS_PER_WRITE * commit_ms)
                if pace := next_pace(Pace.PROMPT, response_ms, self.replica_timeout_ms):
                    late[node][peer] = pace
        return dict(late)

    def delay_ms(self, kind: str, *path: str) -> float:
        """Return the least time that a kind of message takes along a path of nodes."""
        delays, total = self._delays_ms, 0.0
        for link in pairwise(path) if delays else ():
            total += delays.get((link, ""), 0) + (delays.get((link, kind), 0) if kind else 0)
        return total

    def answers_get(self, coordinator: str, replica: str) -> bool:
        """Return whether a reachable replica responds to a read in time."""
        there = self.delay_ms("get", coordinator, replica)
        return there + self.delay_ms("get-reply", replica, coordinator) < self.replica_timeout_ms

    def answers_put(self, *path: str, rounds: int = 1) -> bool:
        """Return whether a reachable replica responds to a write in time, if only to reject it.

        `path` leads from the coordinator to the replica. Each node commits before it sends.
        """
        coordinator, replica = path[0], path[-1]
        commits = sum(self._commit_ms[name] for name in set(path))
        if replica == coordinator:
            return commits < CLIENT_TIMEOUT_MS
        network = self.delay_ms("put", *path) + self.delay_ms("put-ack", replica, coordinator)
        return commits + rounds * network < self.replica_timeout_ms

    def can_forward(self, sender: str, coordinator: str) -> bool:
        """Return whether a forwarded request and its response arrive in time."""
        return self.delay_ms("forward", sender, coordinator, sender) < self.replica_timeout_ms

    def is_reliable(self, replicas: Collection[str]) -> bool:
        """Return whether all of `replicas` serve clients, and respond to each other in time."""
        if not self.open_to_clients.issuperset(replicas):
            return False
        return not self.faults or (
            self._erratic_links.isdisjoint(permutations((CLIENT, *replicas), 2))
            and all(self._commit_ms[name] < self._risky_delay_ms for name in replicas)
            and all(
                self.answers_get(*link) and self.answers_put(*link)
                for link in permutations(replicas, 2)
            )
        )

    @property
    def _risky_delay_ms(self) -> float:
        """The one-way delay from which a put with two round trips times out."""
        return self.replica_timeout_ms / 4

    @cached_property
    def _delays_ms(self) -> Mapping[tuple[Link, str], float]:
        """The least delay by link and kind of message, where "" stands for all kinds."""
        delays = defaultdict(float, {(link, ""): math.inf for link in self.cut})
        for fault in self.faults:
            is_lost = fault.drop or fault.reset or fault.loss >= 1
            delay_ms = math.inf if is_lost else fault.delay_ms - fault.jitter_ms
            for link in fault.links:
                delays[link, fault.messages] += delay_ms
        return delays

    @cached_property
    def _commit_ms(self) -> Counter[str]:
        delays = Counter[str]()
        for fault in self.faults:
            delays.update(dict.fromkeys(fault.nodes or (), fault.disk_delay_ms or 0))
        return delays

    @cached_property
    def _erratic_links(self) -> frozenset[Link]:
        """The links on which requests can be lost or time out."""
        return frozenset(
            link
            for fault in self.faults
            if fault.messages in _REQUEST_MESSAGES
            and (fault.loss or fault.delay_ms + fault.jitter_ms >= self._risky_delay_ms)
            for link in fault.links
        )
