"""Replica planning for clusters with multiple data centers.

A write is sent to the replicas in every data center. Its consistency level determines where it
waits for a quorum. Suppose that data centers a and b have three replicas each, and that the
coordinator is in a:

* At `local`, the write waits for two replicas in a. Data center b receives it asynchronously.
* At `quorum`, it waits for any W of the six replicas, as it would in a single data center.
* At `each`, it waits for two replicas in a and two in b.

A read at `local` or `each` queries only the coordinator's data center, so it causes no traffic
between data centers. A put is sent to each remote data center once, and a replica there relays it
to the others (see `fanout`).
"""

from collections.abc import Collection
from typing import Final

from kvctl_node.config import QuorumMode
from kvctl_node.config.data_centers import ConsistencyLevel, majority
from kvctl_node.coordinator.quorum import QuorumGroup
from kvctl_node.coordinator.replica_plan import ReplicaPlan, ReplicaPlanner
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ring.partition_map import ReplicaSet
from kvctl_node.topology.active_ring import ActiveRing, QuorumDefaults

_LOCAL: Final = ConsistencyLevel.LOCAL
_QUORUM: Final = ConsistencyLevel.QUORUM
_NO_NODES: Final[frozenset[str]] = frozenset()
_CacheKey = tuple[ReplicaSet, ConsistencyLevel, bool, QuorumMode, frozenset[str]]
"""(replica set, consistency level, is read, quorum mode, unreachable nodes)."""
CACHED_PLANS_MAX: Final = 4096


class DcReplicaPlanner(ReplicaPlanner):
    """A replica planner that adds per-data-center quorums and relays."""

    def __init__(self, ring: ActiveRing, liveness: PeerLiveness, quorum: QuorumDefaults) -> None:
        super().__init__(ring, liveness, quorum)
        self._cache: dict[_CacheKey, ReplicaPlan] = {}
        """Cached plans. Plans with fallbacks are excluded because they vary by partition."""
        self._map = ring.map
        """The ring for which the cached plans were computed."""

    def _plan_read_replicas(
        self, partition: int, requested_mode: int, level: ConsistencyLevel, *, reads: bool
    ) -> ReplicaPlan:
        if self._map is not self._ring.map:
            self._map = self._ring.map
            self._cache.clear()
        replicas, peers = self._map.owners[partition], self._liveness.peers
        reachable = self._liveness.reachable
        unreachable = (
            frozenset(peers).difference(reachable) if len(reachable) < len(peers) else _NO_NODES
        )
        cache_key = replicas, level, reads, self._quorum.resolve_mode(requested_mode), unreachable
        plan = self._cache.get(cache_key)
        if plan is None:
            plan = super()._plan_read_replicas(partition, requested_mode, level, reads=reads)
            if not reads:
                plan = self._plan_write(plan, replicas, level)
            elif level is not _QUORUM:
                plan = self._plan_local_read(plan, replicas)
            if not plan.fallbacks:
                if len(self._cache) > CACHED_PLANS_MAX:
                    self._cache.clear()
                self._cache[cache_key] = plan
        return plan

    def _majority_per_dc(
        self, replicas: ReplicaSet, nodes: Collection[str]
    ) -> tuple[QuorumGroup, ...]:
        """Return one majority quorum group per data center, starting with the local one."""
        dcs = self._ring.dc_by_node
        groups = []
        for name in dict.fromkeys([dcs[self._ring.name], *(dcs[replica] for replica in replicas)]):
            size = sum(dcs[owner] == name for owner in replicas)
            available = tuple(node for node in nodes if dcs[node] == name)
            groups.append(QuorumGroup(majority(size), available, size, name))
        return tuple(groups)

    def _pending_groups(
        self, replicas: ReplicaSet, available: Collection[str], level: ConsistencyLevel
    ) -> tuple[QuorumGroup, ...]:
        if level is _QUORUM:
            return super()._pending_groups(replicas, available, level)
        groups = self._majority_per_dc(replicas, available)
        return groups[:1] if level is _LOCAL else groups

    def _plan_write(
        self, plan: ReplicaPlan, replicas: ReplicaSet, level: ConsistencyLevel
    ) -> ReplicaPlan:
        groups = self._majority_per_dc(replicas, plan.by_node)
        # Fallbacks get the put directly from this node, because each needs its own hint target.
        relays = [[node for node in group.nodes if node in replicas] for group in groups[1:]]
        plan = plan._replace(
            others=tuple(sorted(plan.others)),  # Sorted so that more puts can share a message.
            relays=tuple(tuple(owners) for owners in relays if len(owners) > 1),
            only_remote_dcs_down=level is _LOCAL
            and plan.degraded
            and not plan.fallbacks
            and all(len(group.nodes) in (0, group.size) for group in groups)
            and bool(groups[0].nodes),
        )
        if level is _QUORUM:
            return plan
        return plan._replace(groups=groups[:1] if level is _LOCAL else groups)

    def _plan_local_read(self, plan: ReplicaPlan, replicas: ReplicaSet) -> ReplicaPlan:
        """Restrict a plan to the replicas in this node's data center."""
        local_group = self._majority_per_dc(replicas, plan.by_node)[0]
        by_node = {node: plan.by_node[node] for node in local_group.nodes}
        missing = tuple(
            owner for owner in self._ring.in_local_dc(replicas) if owner in plan.missing
        )
        fallbacks = {
            node: slot for node, slot in plan.fallbacks.items() if node in local_group.nodes
        }
        others = tuple(node for node in plan.others if node in local_group.nodes)
        degraded = bool(missing or fallbacks)
        return ReplicaPlan(by_node, missing, fallbacks, others, degraded, (local_group,))
