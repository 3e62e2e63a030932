"""A model of the gets and puts for one token range, which predicts whether they succeed.

A node fills the N slots of the range's preference list from the nodes that it can reach. In strict
mode, only primary replicas fill slots. In sloppy mode, the next reachable node clockwise is the
fallback for each missing primary (DeCandia et al., "Dynamo", SOSP 2007, sections 4.5 and 4.6). The
node coordinates the request if it fills a slot itself, and otherwise forwards it to one that does.

* A put needs W nodes that store it in time. A node that answers probes keeps its slot even if it
  is slow, its disk is full or the put never reaches it. The put must also learn which versions it
  replaces, from R primaries or, in sloppy mode, from every node that fills a slot.
* Every key is readable if R primaries respond. If R is reached only with the help of fallback
  nodes, just the keys on those nodes are readable, because a key's absence from a fallback node
  does not prove that the key does not exist. A rebuilding primary is like a fallback node in this.
* With `allow_stale`, a client falls back on any authoritative primary that serves clients.

A linearizable key needs a majority of its authoritative primaries, for reads and for writes. A
write needs two round trips to them.

With several data centers, a fallback node must be in the same data center as its primary, and the
consistency level determines which data centers need a quorum.

`tests/dashboard/end_to_end/test_predictions.py` compares the model with real requests.
"""

from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence
from enum import IntEnum
from functools import cached_property
from typing import NamedTuple

from kvctl.health.impairments import Impairments
from kvctl.health.multi_dc_quorum import MultiDcQuorum
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.config.sections import permits_stale_read
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.preference_list import PreferenceList, assign_slots


class ReadAvailability(IntEnum):
    """The keys of a range that can be read. Each value includes the lower ones."""

    NONE = 0
    FALLBACK_KEYS = 1
    """Only the keys that are stored on enough fallback nodes."""
    STALE = 2
    """Every key that has a value, which may be stale (`allow_stale`)."""
    ALL = 3


class RangeHealth(IntEnum):
    """The health of a range. Higher values are healthier."""

    BROKEN = 0
    """Writes fail."""
    DEGRADED = 1
    """Writes can succeed, but a primary replica is unreachable, rebuilding or impaired."""
    FULL = 2


class RangeAvailability(NamedTuple):
    """The write and read availability of a range."""

    writes: RangeHealth
    reads: ReadAvailability

    @property
    def health(self) -> RangeHealth:
        """The overall health, which is `BROKEN` unless every existing key is readable."""
        if self.reads is ReadAvailability.STALE:
            return min(self.writes, RangeHealth.DEGRADED)
        return self.writes if self.reads is ReadAvailability.ALL else RangeHealth.BROKEN


UNAVAILABLE = RangeAvailability(RangeHealth.BROKEN, ReadAvailability.NONE)
AVAILABLE = RangeAvailability(RangeHealth.FULL, ReadAvailability.ALL)


def best_of(results: Iterable[RangeAvailability]) -> RangeAvailability:
    """Return the best write availability and the best read availability among `results`."""
    writes, reads = zip(UNAVAILABLE, *set(results), strict=True)
    return RangeAvailability(max(writes), max(reads))


class RequestModel(NamedTuple):
    """The inputs of a prediction."""

    ring: PartitionMap
    quorum: QuorumConfig
    impairments: Impairments
    is_last_write_wins: bool = False
    """Whether any node can coordinate, and a write reads nothing, as in Cassandra."""
    is_linearizable: bool = False
    """Whether the requests are for linearizable keys."""
    transitional: frozenset[str] = frozenset()
    """The joining and leaving members, which are never fallback nodes."""
    allow_stale: bool = False
    """The cluster's `allow_stale` setting."""
    needs_primary_acks: bool = False
    """Whether to count a put as failed if it reaches W only with the help of fallback nodes."""

    @property
    def level(self) -> str:
        """The consistency level of the requests."""
        return self.quorum.level if isinstance(self.quorum, MultiDcQuorum) else "quorum"

    @property
    def has_stale_reads(self) -> bool:
        """Whether a get without a read quorum falls back on a stale read."""
        return self.allow_stale and permits_stale_read(self.quorum, self.level)

    def for_linearizable_keys(self) -> RequestModel:
        """Return the model for Paxos, which needs a majority of the primaries, whatever R and W."""
        n = self.quorum.n
        paxos = QuorumConfig(n, majority(n), majority(n), "strict")
        return self._replace(quorum=paxos, is_linearizable=True)


def range_availability(
    model: RequestModel, groups: Sequence[frozenset[str]]
) -> Iterator[tuple[RangeAvailability, ...]]:
    """Yield, for each range, the best that a client can get through each group of nodes.

    The nodes of a group must have the same reach. Equivalent ranges are evaluated only once.
    """
    results: dict[Hashable, tuple[RangeAvailability, ...]] = {}
    needs_fallbacks: set[Hashable] = set()
    for partition in range(model.ring.partitions):
        requests = _Range(model, partition)
        key = replicas = requests.replicas_key
        if replicas in needs_fallbacks:
            key = replicas, requests.fallbacks
        if key not in results:
            result = tuple(map(requests.availability, groups))
            if requests.has_used_fallbacks or replicas in needs_fallbacks:
                needs_fallbacks.add(replicas)
                key = replicas, requests.fallbacks
            results[key] = result
        yield results[key]


class _Range:
    """The requests for one token range."""

    def __init__(self, model: RequestModel, partition: int) -> None:
        self._model, self._partition = model, partition
        self._quorum, self._state = model.quorum, model.impairments
        self._primaries = model.ring.owners[partition]
        rebuilding = (name for name, ranges in self._state.rebuilding if partition in ranges)
        self._authoritative = frozenset(self._primaries).difference(rebuilding)
        self._dcs: tuple[Collection[str], ...] = ()
        self._level = "quorum"
        if isinstance(model.quorum, MultiDcQuorum):
            self._dcs, self._level = model.quorum.centers, model.quorum.level
        self._plans: dict[frozenset[str], list[str]] = {}
        self._by_coordinator: dict[str, RangeAvailability] = {}
        self.has_used_fallbacks = False

    @property
    def replicas_key(self) -> Hashable:
        """A key that is equal for ranges that differ only in their fallback nodes."""
        return self._primaries if self._dcs else frozenset(self._primaries), self._authoritative

    @property
    def fallbacks(self) -> tuple[str, ...]:
        preference = self._model.ring.preference_list(self._partition)
        return preference.without_fallbacks(self._model.transitional).fallbacks

    @cached_property
    def _best_case(self) -> RangeAvailability:
        state = self._state
        is_intact = (
            len(self._authoritative) == len(self._primaries)
            and state.read_only.isdisjoint(self._primaries)
            and state.is_reliable(self._primaries)
            and all(state.reach[name].issuperset(self._primaries) for name in self._primaries)
        )
        return AVAILABLE if is_intact else AVAILABLE._replace(writes=RangeHealth.DEGRADED)

    def availability(self, through: Collection[str]) -> RangeAvailability:
        results = []
        for coordinator in self._coordinators(through):
            if coordinator not in self._by_coordinator:
                self._by_coordinator[coordinator] = self._coordinate(coordinator)
            results.append(self._by_coordinator[coordinator])
            if results[-1] == self._best_case:
                return results[-1]
        if self._model.has_stale_reads and self._has_serving_primary(through):
            results.append(RangeAvailability(RangeHealth.BROKEN, ReadAvailability.STALE))
        return best_of(results) if results else UNAVAILABLE

    def _has_serving_primary(self, through: Collection[str]) -> bool:
        serving = self._state.open_to_clients
        return not (serving & self._authoritative).isdisjoint(through)

    def _coordinate(self, node: str) -> RangeAvailability:
        if node in self._state.not_coordinating:
            return UNAVAILABLE
        has_all = self._state.reach[node].issuperset(self._primaries)
        health = self._best_case.writes if has_all else RangeHealth.DEGRADED
        writes = health if self._can_write(node) else RangeHealth.BROKEN
        return RangeAvailability(writes, self._reads(node))

    def _coordinators(self, through: Collection[str]) -> Iterator[str]:
        """Yield the nodes that may coordinate a request sent to one of `through`."""
        state = self._state
        entries = state.open_to_clients.intersection(through)
        if self._model.is_last_write_wins or not entries:
            yield from entries
            return
        first = next(iter(entries))
        if not self._dcs and len(state.reach[first]) == 1 < min(self._quorum.r, self._quorum.w):
            return  # An isolated node has no quorum.
        plan = self._plan(first)
        yield from entries.intersection(plan)
        if not entries.issuperset(plan):
            for entry in entries.difference(plan):
                yield from self._forward_targets(entry)

    def _forward_targets(self, entry: str) -> Iterator[str]:
        """Yield the nodes that may coordinate a request that `entry` forwards."""
        plan, late = self._plan(entry), self._state.late.get(entry, {})
        nodes = plan if self._level == "quorum" else self._near(entry, plan)
        nodes = [name for name in nodes if name in self._primaries] or nodes
        nodes = self._near(entry, nodes) or nodes
        for target in [name for name in nodes if name not in late] or nodes:
            if self._state.can_forward(entry, target) and target in self._plan(target):
                yield target

    def _near(self, node: str, names: Iterable[str]) -> list[str]:
        """Return those of `names` that are in the data center of `node`."""
        for dc in self._dcs:
            if node in dc:
                return [name for name in names if name in dc]
        return list(names)

    def _plan(self, node: str) -> list[str]:
        """Return the nodes with which `node` fills the slots, starting with the primaries."""
        reach = self._state.reach[node]
        if reach not in self._plans:
            self._plans[reach] = self._fill_slots(reach)
        return self._plans[reach]

    def _fill_slots(self, reach: frozenset[str]) -> list[str]:
        primaries = [name for name in self._primaries if name in reach]
        has_vacancy = len(primaries) < min(len(reach), len(self._primaries))
        if self._quorum.mode == "strict" or not has_vacancy:
            return primaries
        self.has_used_fallbacks = True
        preference = PreferenceList(self._primaries, self.fallbacks)
        unreachable = {*self._model.ring.members} - reach
        slots = assign_slots(preference, unreachable, self._dc_by_node)
        slots.sort(key=lambda slot: slot.hinted)
        return [slot.node for slot in slots if slot.node is not None]

    @property
    def _dc_by_node(self) -> dict[str, str]:
        return {name: str(index) for index, dc in enumerate(self._dcs) for name in dc}

    def _has_quorum(
        self, coordinator: str, nodes: Collection[str], needed: int, *, reads: bool = False
    ) -> bool:
        """Return whether `nodes` are enough in each data center that the level requires."""
        if self._level == "quorum":
            return len(nodes) >= needed
        anchors = self._primaries if self._level == "each" and not reads else (coordinator,)
        return all(
            len(self._near(name, nodes)) >= majority(len(self._near(name, self._primaries)))
            for name in anchors
        )

    def _readers(self, coordinator: str) -> set[str]:
        plan = self._plan(coordinator)
        return {name for name in plan if self._state.answers_get(coordinator, name)}

    def _reads(self, coordinator: str) -> ReadAvailability:
        readers, r = self._readers(coordinator), self._quorum.r
        if self._has_quorum(coordinator, readers & self._authoritative, r, reads=True):
            return ReadAvailability.ALL
        if (
            self._has_quorum(coordinator, readers, r, reads=True)
            and not self._model.is_linearizable
        ):
            return ReadAvailability.FALLBACK_KEYS
        return ReadAvailability.NONE

    def _can_write(self, coordinator: str) -> bool:
        state, quorum, plan = self._state, self._quorum, self._plan(coordinator)
        is_paxos = self._model.is_linearizable
        paths = (self._path(coordinator, name) for name in plan)
        responded = {path[-1] for path in paths if state.answers_put(*path, is_paxos=is_paxos)}
        stored = responded - state.read_only
        acks = stored.intersection(self._primaries) if self._model.needs_primary_acks else stored
        has_quorum = self._has_quorum(coordinator, acks, quorum.w)
        if self._model.is_last_write_wins or not has_quorum:
            return has_quorum
        reported = stored
        if not (
            coordinator in self._authoritative and self._has_quorum(coordinator, plan, quorum.r)
        ):
            responded = reported = self._readers(coordinator)  # The put has to read first.
        return coordinator in stored and (
            self._has_quorum(coordinator, reported & self._authoritative, quorum.r)
            or (quorum.mode != "strict" and len(responded) == len(plan))
        )

    def _path(self, coordinator: str, replica: str) -> tuple[str, ...]:
        """Return the route of a put. One primary relays it within each remote data center."""
        if self._dcs and replica in self._primaries and not self._near(coordinator, [replica]):
            return coordinator, self._near(replica, self._plan(coordinator))[0], replica
        return coordinator, replica
