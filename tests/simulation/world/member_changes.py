"""Membership changes that run concurrently with the other faults.

A new host is started first. Its join is then proposed repeatedly at random nodes until the topology
includes it. A removed member is stopped once it reports that decommissioning is complete.
"""

from __future__ import annotations

import random
from collections import Counter
from itertools import count

import msgspec

from kvctl_node.consensus.topology_agreement import ConsensusCoordinator
from kvctl_node.protocol.admin_messages import NewMember
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from kvctl_node.topology.rebalance_planning import plan_rebalance
from kvctl_node.topology.transitions import cancel_change
from tests.simulation.options import Options
from tests.simulation.world.recording_hosts import RecordingHosts

HOSTS_MAX = 9
POLL_INTERVAL_S = 0.5


class MemberChanges:
    """A simulated operator who requests membership changes and stops removed nodes."""

    def __init__(self, cluster: RecordingHosts, options: Options, rng: random.Random) -> None:
        self._cluster = cluster
        self._quorum = options.quorum
        self._dc_of, self._replicas = options.dc_of, options.replicas
        self._nodes_min = max(options.quorum.n, 2 * len(options.expendable) + 1)
        """The expendable disks must stay a minority, since losing half requires manual recovery."""
        self._rng = rng
        self._names = (f"n{number}" for number in count(options.nodes + 1))
        self._waiting: dict[str, NewMember] = {}
        """Hosts that are running but have not joined yet."""
        self.winding_down = False
        """Whether to stop proposing pending joins."""

    def poll(self) -> None:
        """Stop removed nodes and retry pending joins, periodically for the rest of the run."""
        self._retire()
        if not self.winding_down:
            for name in list(self._waiting):
                self._propose((self._waiting[name],), set())
        self._cluster.time.after(POLL_INTERVAL_S, self.poll)

    # ------------------------------------------------------------ Operations

    def join(self) -> None:
        """Add a node, sometimes as a replacement for another."""
        if len(self._cluster.hosts) >= HOSTS_MAX or self._waiting:
            return
        name = next(self._names)
        self._waiting[name] = new = self._cluster.add_host(name, self._dc_of(name))
        leaving = {self._pick_member(new.center)} if self._rng.random() < 0.3 else set()
        self._propose((new,), leaving)

    def leave(self, name: str = "") -> None:
        """Decommission the named member, or a random one."""
        if self._cluster.running():
            self._propose((), {name or self._pick_member()})

    def rebalance(self) -> None:
        """Assign a random capacity to every member."""
        self._propose((), set(), (0.5, 1.0, 3.0))

    def cancel(self) -> None:
        """Cancel the change in progress, if it can still be canceled."""
        consensus = self._pick_proposer()
        if consensus is not None:
            current = consensus.topology_log.newest
            if current.is_changing and current.phase != Phase.SWITCHED:
                self._cluster.record_step("cancel")
                consensus.request_topology(cancel_change(current))

    # ------------------------------------------------------------ Proposals

    def _pick_member(self, dc: str = "") -> str:
        """Return a random member, from the given data center if one is specified."""
        members = self.newest().by_name.values()
        return self._rng.choice(sorted(member.name for member in members if dc in ("", member.dc)))

    def newest(self) -> ClusterMap:
        """Return the newest topology that any running node knows."""
        running = self._cluster.running()
        logs = [self._cluster.node(name).parts.consensus.topology_log for name in running]
        return max(logs, key=lambda log: log.epoch).newest

    def _pick_proposer(self) -> ConsensusCoordinator | None:
        """Pick a random node, and return its coordinator if it is an up-to-date member."""
        name = self._rng.choice(self._cluster.running() or [""])
        if not name:
            return None
        consensus = self._cluster.node(name).parts.consensus
        is_up_to_date = consensus.topology_log.active is consensus.topology_log.newest
        return consensus if is_up_to_date and consensus.is_member else None

    def _propose(
        self, new: tuple[NewMember, ...], leaving: set[str], capacities: tuple[float, ...] = ()
    ) -> None:
        consensus = self._pick_proposer()
        if consensus is None or consensus.topology_log.newest.is_changing:
            return
        current = consensus.topology_log.newest
        new = tuple(node for node in new if node.name not in current.by_name)
        nodes = [node for node in current.members if node.name not in leaving]
        if capacities:
            nodes = [
                msgspec.structs.replace(node, capacity=self._rng.choice(capacities))
                for node in nodes
            ]
        nodes += [RingNode(node.name, node.uuid, dc=node.center) for node in new]
        if len(nodes) < self._nodes_min or (not new and not leaving and not capacities):
            return
        nodes_per_dc = Counter(node.dc for node in nodes)
        if any(nodes_per_dc[dc] < factor for dc, factor in self._replicas.items()):
            return
        plan = plan_rebalance(current, nodes, quorum=self._quorum)
        if plan.goal.placement != current.old:
            self._cluster.record_step(
                f"# {consensus.name} is asked to move {plan.replicas_to_stream} replicas"
            )
            changed = msgspec.structs.replace(self._cluster.config, members_changed=True)
            self._cluster.config = changed
            self._cluster.on_change(new, leaving)
            if capacities:
                pairs = " ".join(f"{node.name}={node.capacity:g}" for node in nodes)
                self._cluster.record_step(f"capacity {pairs}")
            consensus.request_topology(plan.first_topology)

    # ------------------------------------------------------------ Cleanup

    def _retire(self) -> None:
        """Permanently stop the decommissioned nodes.

        At the end of the run, also stop the hosts that never joined.
        """
        running = self._cluster.running()
        logs = [self._cluster.node(name).parts.consensus.topology_log for name in running]
        if all(log.is_provisional for log in logs):
            return
        newest = self.newest()
        for name in running:
            node = self._cluster.node(name)
            consensus = node.parts.consensus
            if name in newest.by_name:
                self._waiting.pop(name, None)
            if consensus.is_decommission_complete() or (
                self.winding_down and self._never_joined(name, newest)
            ):
                self._waiting.pop(name, None)
                self._cluster.hosts[name].retired = True
                self._cluster.kill(name)

    def _never_joined(self, name: str, newest: ClusterMap) -> bool:
        """Return True if the host is not a member and no pending proposal could still add it."""
        if name in newest.by_name or newest.is_changing:
            return False
        members = [self._cluster.hosts[member].node for member in newest.by_name]
        coordinators = [node.parts.consensus for node in members if node is not None]
        return len(coordinators) == len(members) and all(
            consensus.requested is None
            and not consensus.acceptor.vote.document
            and consensus.topology_log.active is not None
            and consensus.topology_log.active.epoch == newest.epoch
            for consensus in coordinators
        )
