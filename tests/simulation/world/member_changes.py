"""Servers that join and leave in the middle of everything else.

A new machine is started first and then proposed, by whichever node a person would ask, again and
again until the map lists it. A member that was removed is stopped when it says that it may be.
"""

from __future__ import annotations

import random
from collections import Counter
from itertools import count

import msgspec

from kvctl_node.consensus.coordinator import ConsensusCoordinator
from kvctl_node.protocol.admin_messages import NewMember
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from kvctl_node.topology.planning import plan_rebalance
from kvctl_node.topology.transitions import cancel_change
from tests.simulation.options import Options
from tests.simulation.world.recording_hosts import NotedHosts

HOSTS_MAX = 9
LOOK_S = 0.5


class MemberChanges:
    """Asks for changes of the members, and tidies up after them."""

    def __init__(self, cluster: NotedHosts, options: Options, rng: random.Random) -> None:
        self._cluster = cluster
        self._quorum = options.quorum
        self._center_of, self._replicas = options.center_of, options.replicas
        self._servers_min = max(options.quorum.n, 3 if options.expendable else 0)
        """Of two voters, one can be decisive."""
        self._rng = rng
        self._names = (f"n{number}" for number in count(options.nodes + 1))
        self._waiting: dict[str, NewMember] = {}
        """Machines that run and belong to nobody yet."""
        self.settling = False
        """Nothing new is begun any more."""

    def watch(self) -> None:
        """Look after those who wait, and those who were removed, for the rest of the run."""
        self._retire()
        if not self.settling:
            for name in list(self._waiting):
                self._propose((self._waiting[name],), set())
        self._cluster.time.after(LOOK_S, self.watch)

    # ------------------------------------------------------------ deeds

    def join(self) -> None:
        """A new server; sometimes in the place of another."""
        if len(self._cluster.hosts) >= HOSTS_MAX or self._waiting:
            return
        name = next(self._names)
        self._waiting[name] = new = self._cluster.add_host(name, self._center_of(name))
        leaving = {self._somebody(new.center)} if self._rng.random() < 0.3 else set()
        self._propose((new,), leaving)

    def leave(self, name: str = "") -> None:
        """A member is to go: this one, or any."""
        if self._cluster.running():
            self._propose((), {name or self._somebody()})

    def move(self) -> None:
        """Everybody gets another capacity."""
        self._propose((), set(), (0.5, 1.0, 3.0))

    def change_ones_mind(self) -> None:
        """Take back what is under way, if that is still possible."""
        agreement = self._free_agreement()
        if agreement is not None:
            current = agreement.topology_log.newest
            if current.is_changing and current.phase != Phase.SWITCHED:
                self._cluster.note("cancel")
                agreement.request_topology(cancel_change(current))

    # ------------------------------------------------------------ proposing

    def _somebody(self, center: str = "") -> str:
        """A member, in this data center if it matters."""
        members = self.newest().by_name.values()
        return self._rng.choice(sorted(one.name for one in members if center in ("", one.dc)))

    def newest(self) -> ClusterMap:
        """The newest map that some running node knows."""
        running = self._cluster.running()
        chains = [self._cluster.node(name).parts.consensus.topology_log for name in running]
        return max(chains, key=lambda one: one.epoch).newest

    def _free_agreement(self) -> ConsensusCoordinator | None:
        """That of some node that acts by the newest map it knows."""
        name = self._rng.choice(self._cluster.running() or [""])
        if not name:
            return None
        agreement = self._cluster.node(name).parts.consensus
        is_up_to_date = agreement.topology_log.active is agreement.topology_log.newest
        return agreement if is_up_to_date and agreement.is_member else None

    def _propose(
        self, new: tuple[NewMember, ...], leaving: set[str], capacities: tuple[float, ...] = ()
    ) -> None:
        agreement = self._free_agreement()
        if agreement is None or agreement.topology_log.newest.is_changing:
            return
        current = agreement.topology_log.newest
        new = tuple(one for one in new if one.name not in current.by_name)
        servers = [one for one in current.members if one.name not in leaving]
        if capacities:
            servers = [
                msgspec.structs.replace(one, capacity=self._rng.choice(capacities))
                for one in servers
            ]
        servers += [RingNode(one.name, one.uuid, dc=one.center) for one in new]
        if len(servers) < self._servers_min or (not new and not leaving and not capacities):
            return
        there = Counter(one.dc for one in servers)
        if any(there[center] < copies for center, copies in self._replicas.items()):
            return
        plan = plan_rebalance(current, servers, quorum=self._quorum)
        if plan.goal.placement != current.old:
            self._cluster.note(
                f"# {agreement.name} is asked to move {plan.replicas_to_stream} replicas"
            )
            changed = msgspec.structs.replace(self._cluster.config, members_changed=True)
            self._cluster.config = changed
            self._cluster.on_change(new, leaving)
            if capacities:
                pairs = " ".join(f"{one.name}={one.capacity:g}" for one in servers)
                self._cluster.note(f"capacity {pairs}")
            agreement.request_topology(plan.first_topology)

    # ------------------------------------------------------------ tidying up

    def _retire(self) -> None:
        """Stop for good who was removed and may go, and in the end who never joined."""
        running = self._cluster.running()
        chains = [self._cluster.node(name).parts.consensus.topology_log for name in running]
        if all(chain.is_provisional for chain in chains):
            return
        newest = self.newest()
        for name in running:
            node = self._cluster.node(name)
            agreement = node.parts.consensus
            if name in newest.by_name:
                self._waiting.pop(name, None)
            if agreement.is_decommission_complete() or (
                self.settling and self._never_joined(name, newest)
            ):
                self._waiting.pop(name, None)
                self._cluster.hosts[name].retired = True
                self._cluster.kill(name)

    def _never_joined(self, name: str, newest: ClusterMap) -> bool:
        """Whether nobody can still mean to let this machine in."""
        if name in newest.by_name or newest.is_changing:
            return False
        members = [self._cluster.hosts[one].node for one in newest.by_name]
        parts = [node.parts.consensus for node in members if node is not None]
        return len(parts) == len(members) and all(
            part.requested is None
            and not part.acceptor.vote.document
            and part.topology_log.active is not None
            and part.topology_log.active.epoch == newest.epoch
            for part in parts
        )
