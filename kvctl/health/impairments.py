"""Everything that can keep a request from succeeding: outages, injected faults and node states.

This is the only module that interprets faults for `availability`. It reduces each network fault to
the time that a kind of message takes on a link, which is infinite if the message is always lost.
A fault with `--first` ends by itself, so it is ignored.

A hidden fault, or a real one, shows only in what the nodes measure. A measurement counts once it
is beyond the replica timeout, because shorter ones also occur in a cluster that is merely busy.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise, permutations, product

from msgspec.structs import replace

from kvctl.health.evidence import Evidence
from kvctl.health.lateness import Lateness
from kvctl.health.links import reachability, unusable_links
from kvctl.health.node_states import delayed_disks, is_throttling
from kvctl_node.config.sections import TimingConfig
from kvctl_node.membership.pace import COMMITS_PER_WRITE, Pace, next_pace
from kvctl_node.protocol.link_fault import CLIENT, Link, LinkFault
from kvctl_node.protocol.status import NodeSnapshot

CLIENT_TIMEOUT_MS = 5000
"""The default timeout of kvctl's clients."""
_REQUEST_MESSAGES = ("", "put", "put-ack", "get", "get-reply")
_IN_TIME_LABELS = (Pace.PROMPT.label, Pace.LATE.label)
RebuildingRanges = tuple[tuple[str, frozenset[int]], ...]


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
    too_late: frozenset[Link] = frozenset()
    """The links whose measured round trip stays beyond the timeout."""
    stalled: frozenset[str] = frozenset()
    """The nodes whose measured commits take longer than the timeout."""
    unsettled: frozenset[Link] = frozenset()
    """The links that a fault has made too late, but that the nodes have not measured yet.

    Until they have, their probes may time out, so that fallback nodes take over for a while.
    """
    failed_probes: frozenset[str] = frozenset()
    """The nodes that respond to kvctl's polls, but not to a client."""

    @classmethod
    def from_evidence(
        cls,
        evidence: Evidence,
        severed: frozenset[Link],
        lateness: Lateness,
        missed_poll: Collection[str],
    ) -> Impairments:
        """Combine the snapshots with the faults, and with the other parts of the assessment.

        A node that has missed the poll serves the peers that reach it. One with a slow disk is
        unreachable only at times, so its links count as working.
        """
        snapshots, timeout_ms = evidence.snapshots, evidence.replica_timeout_ms
        active, planned = _lasting(evidence.faults), _lasting(evidence.planned_faults)
        faults = active + planned
        slow_disks = delayed_disks(faults).union(lateness.slow_disks)
        refusing = (name for name, node in snapshots.items() if node.screening or node.blocked)
        lost = severed | unusable_links(snapshots, {*missed_poll} - slow_disks | {*refusing})
        reached = {
            peer for name, peer in product(snapshots, missed_poll) if (name, peer) not in lost
        }
        nodes = dict(snapshots)
        for name in filter(reached.__contains__, missed_poll):
            nodes[name] = evidence.earlier_snapshots.get(name, NodeSnapshot())
        full = {name for fault in faults if fault.disk_full for name in fault.nodes or ()}
        too_late = _too_late_links(snapshots, active, timeout_ms)
        return cls(
            tuple(nodes),
            lost,
            faults,
            tuple(
                (name, frozenset(node.unproven)) for name, node in nodes.items() if node.unproven
            ),
            frozenset(
                name
                for name, node in nodes.items()
                if name in full or not (node.accepts_writes or is_throttling(node))
            ),
            frozenset(
                name
                for name, node in nodes.items()
                if node.clock_disputed or node.screening or node.blocked
            ),
            timeout_ms,
            # A node with a slow disk still serves reads promptly while it gets no writes.
            frozenset(link for link in too_late if slow_disks.isdisjoint(link)),
            frozenset(name for name, ms in lateness.slow_disks.items() if ms >= timeout_ms),
            _unsettled_links(snapshots, active, timeout_ms),
            evidence.failed_probes,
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
            if name not in self.not_coordinating | self.failed_probes
            and self.delay_ms("", CLIENT, name, CLIENT) < CLIENT_TIMEOUT_MS
        )

    @cached_property
    def late(self) -> Mapping[str, Mapping[str, Pace]]:
        """The reachable nodes that each node will find late or too late, possibly including itself.

        A node that finds all of its peers prompt has no entry.
        """
        late: defaultdict[str, dict[str, Pace]] = defaultdict(dict)
        for node in () if self._is_prompt else self.serving:
            for peer in self.reach[node]:
                round_trip_ms = self.delay_ms("ping", node, peer, node)
                response_ms = max(round_trip_ms, COMMITS_PER_WRITE * self._commit_ms[peer])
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

    def answers_put(self, *path: str, is_paxos: bool = False) -> bool:
        """Return whether a reachable replica responds to a write in time, if only to reject it.

        `path` leads from the coordinator to the replica. A plain write travels while its senders
        sync. Paxos takes two rounds, and commits before it sends.
        """
        coordinator, replica = path[0], path[-1]
        if replica == coordinator:
            return self._commit_ms[coordinator] < CLIENT_TIMEOUT_MS
        network = self.delay_ms("put", *path) + self.delay_ms("put-ack", replica, coordinator)
        if is_paxos:
            commits = sum(self._commit_ms[name] for name in set(path))
            return commits + 2 * network < self.replica_timeout_ms
        response_ms = self._commit_ms[replica] + network
        # A response that arrives during the coordinator's own sync is handled before the timeout.
        return response_ms < self.replica_timeout_ms or (
            response_ms <= self._disk_delays_ms[coordinator]
        )

    def can_forward(self, sender: str, coordinator: str) -> bool:
        """Return whether a forwarded request and its response arrive in time."""
        return self.delay_ms("forward", sender, coordinator, sender) < self.replica_timeout_ms

    def is_reliable(self, replicas: Collection[str]) -> bool:
        """Return whether all of `replicas` serve clients, and respond to each other in time."""
        if not self.open_to_clients.issuperset(replicas):
            return False
        return self._is_prompt or (
            self._erratic_links.isdisjoint(permutations((CLIENT, *replicas), 2))
            and all(self._commit_ms[name] < self._risky_delay_ms for name in replicas)
            and all(
                self.answers_get(*link) and self.answers_put(*link)
                for link in permutations(replicas, 2)
            )
        )

    @property
    def _is_prompt(self) -> bool:
        return not (self.faults or self.too_late or self.stalled)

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
        for link in self.too_late:
            delays[link, ""] = max(delays[link, ""], self.replica_timeout_ms / 2)
        return delays

    @cached_property
    def _disk_delays_ms(self) -> Counter[str]:
        delays = Counter[str]()
        for fault in self.faults:
            delays.update(dict.fromkeys(fault.nodes or (), fault.disk_delay_ms or 0))
        return delays

    @cached_property
    def _commit_ms(self) -> Counter[str]:
        return self._disk_delays_ms | Counter(dict.fromkeys(self.stalled, self.replica_timeout_ms))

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


def _lasting(faults: Iterable[LinkFault]) -> tuple[LinkFault, ...]:
    return tuple(replace(fault, hits=0) for fault in faults if not fault.first)


def _probe_faults(faults: Iterable[LinkFault]) -> Iterator[tuple[frozenset[str], LinkFault]]:
    """Yield each fault that delays probes, once for each of its links, with that link's ends."""
    for fault in faults:
        if fault.delay_ms and fault.messages in ("", "ping"):
            yield from ((frozenset(link), fault) for link in fault.node_links)


def _too_late_links(
    snapshots: Mapping[str, NodeSnapshot], faults: Iterable[LinkFault], timeout_ms: int
) -> set[Link]:
    """Return the links, in both directions, on which no end measures a round trip in time."""
    # The most by which a known fault can make a probe slower than a request.
    excess_ms = Counter[frozenset[str]]()
    for ends, fault in _probe_faults(faults):
        excess_ms[ends] += fault.jitter_ms + (fault.delay_ms if fault.messages else fault.jitter_ms)
    late: set[frozenset[str]] = set()
    in_time: set[frozenset[str]] = set()
    for name, node in snapshots.items():
        for peer, report in node.peers.items():
            if report.round_trip_ms is not None:
                ends = frozenset((name, peer))
                is_late = report.round_trip_ms - excess_ms[ends] >= timeout_ms
                (late if is_late else in_time).add(ends)
    return {link for first, second in late - in_time for link in ((first, second), (second, first))}


def _unsettled_links(
    snapshots: Mapping[str, NodeSnapshot], faults: Iterable[LinkFault], timeout_ms: int
) -> frozenset[Link]:
    round_trips_ms = Counter[frozenset[str]]()
    for ends, fault in _probe_faults(faults):
        round_trips_ms[ends] += fault.delay_ms
    return frozenset(
        (name, peer)
        for name, node in snapshots.items()
        for peer, report in node.peers.items()
        if round_trips_ms[frozenset((name, peer))] >= timeout_ms
        and (not report.reachable or report.pace in _IN_TIME_LABELS)
    )
