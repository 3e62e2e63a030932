"""One consensus run: random faults and operator requests, followed by healing.

A disk is destroyed only if the remaining nodes still form a quorum. Losing the quorum requires
manual recovery, so such a run could never converge. All other faults can occur at any time.
"""

import random
from collections import Counter
from dataclasses import dataclass, field

from kvctl.extensions.simulated_cluster.memory_storage import DiskImage
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import ConfigError
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.topology.cluster_map import ClusterMap, Phase, is_quorum
from kvctl_node.topology.rebalance_planning import plan_rebalance
from kvctl_node.topology.transitions import cancel_change, declare_lost, finish_change, switch_reads
from tests.simulation.consensus.oracle import ConsensusViolation
from tests.simulation.consensus.world import ConsensusHost, ConsensusWorld

HOSTS_MAX = 6
CONVERGENCE_TIMEOUT_S = 400.0
"""Simulated seconds within which a healed cluster must converge. The longest single wait is for a
joining node that has disappeared.
"""


@dataclass
class ConsensusRunSummary:
    """The result of a run. `event_counts` shows how much behavior the seed exercised."""

    seed: int
    violation: str = ""
    event_counts: Counter[str] = field(default_factory=Counter)


class ConsensusNemesis:
    """The driver of one run."""

    def __init__(self, seed: int, world: ConsensusWorld | None = None) -> None:
        self.rng = random.Random(seed)
        self.world = world or ConsensusWorld(self.rng, self.rng.choice([1, 2, 3, 3, 4, 5]))
        self.summary = ConsensusRunSummary(seed)
        self.loss = self.rng.choice([0.0, 0.1, 0.3])
        self.duplicates = self.rng.choice([0.0, 0.05])
        self.fault_rate = self.rng.choice([0.0, 0.01, 0.03])
        self.request_rate = self.rng.choice([0.005, 0.02])
        self._names = (f"n{number}" for number in range(10, 1000))

    def run(self, steps: int) -> ConsensusRunSummary:
        """Take `steps` random steps, then heal and converge. Stop at the first violation."""
        try:
            for _ in range(steps):
                self.step()
            self.converge()
        except (ConsensusViolation, AssertionError) as violation:
            self.summary.violation = f"{type(violation).__name__}: {violation}"
        self.summary.event_counts["maps"] = len(self.world.oracle.decided)
        return self.summary

    # ------------------------------------------------------------ Faults

    def step(self) -> None:
        """Take one random step: a fault, an operator request, a delivery or a tick."""
        world, rng = self.world, self.rng
        roll = rng.random()
        if roll < self.fault_rate:
            self.inject_fault()
        elif roll < self.fault_rate + self.request_rate:
            self.request_change()
        elif roll < 0.80 and world.messages:
            self._deliver()
        else:
            world.time_s += rng.expovariate(4.0)
            running = [name for name, host in world.hosts.items() if host.consensus is not None]
            if running:
                world.tick(rng.choice(running))

    def _deliver(self) -> None:
        world, rng = self.world, self.rng
        index = rng.randrange(len(world.messages))
        if rng.random() < self.loss:
            world.messages.pop(index)
            return
        if rng.random() < self.duplicates:
            world.messages.append(world.messages[index])
        world.deliver(index)

    def inject_fault(self) -> None:
        """Crash or start a node, change the network partitions, or destroy a disk."""
        world, rng = self.world, self.rng
        hosts = [host for host in world.hosts.values() if not host.gone]
        host = rng.choice(hosts)
        roll = rng.random()
        if host.consensus is None:
            world.start(host.name)
        elif roll < 0.35:
            host.crash_before = rng.choice(["commit", "send"])
        elif roll < 0.5:
            other = rng.choice(hosts)
            world.cuts.add((host.name, other.name))
        elif roll < 0.6:
            side = {peer.name for peer in hosts if rng.random() < 0.5}
            names = [peer.name for peer in hosts]
            world.cuts |= {(a, b) for a in names for b in names if (a in side) != (b in side)}
        elif roll < 0.8:
            world.cuts.clear()
        elif self._can_lose_disk(host):
            self._destroy_disk(host)

    def _can_lose_disk(self, victim: ConsensusHost) -> bool:
        """Return True if consensus can still make progress after `victim` loses its disk.

        The other disks must form a quorum in every topology that may need a successor. These are
        the topologies that any node knows or has accepted, and the results of any changes in
        progress.
        """
        world = self.world
        intact = {
            host.uuid
            for host in world.hosts.values()
            if host is not victim
            and not host.gone
            and (host.consensus is None or not host.consensus.topology_log.may_be_stale)
        }
        topologies = [world.oracle.latest]
        for host in world.hosts.values():
            if host.consensus is not None:
                topologies.append(host.consensus.topology_log.newest)
                if host.consensus.acceptor.vote.document:
                    topologies.append(
                        ClusterMap.from_document(host.consensus.acceptor.vote.document)
                    )
        topologies += [
            finish_change(topology) for topology in topologies if topology.phase == Phase.SWITCHED
        ]
        topologies += [
            finish_change(switch_reads(topology))
            for topology in topologies
            if topology.phase == Phase.PENDING
        ]
        return (
            all(is_quorum(topology, intact) for topology in topologies)
            and victim.name in topologies[0].by_name
        )

    def _destroy_disk(self, host: ConsensusHost) -> None:
        """Wipe the disk, restore it from a backup, or remove the host permanently."""
        world, rng = self.world, self.rng
        kind = rng.choice(["wiped", "restored", "gone"])
        self.summary.event_counts[kind] += 1
        if kind == "gone":
            world.crash(host.name)
            host.gone = True
            return
        image = DiskImage() if kind == "wiped" or host.backup is None else host.backup
        world.replace_disk(host.name, image, world.oracle.latest)

    # ------------------------------------------------------------ Operator requests

    def request_change(self) -> None:
        """Back up a random node's disk, and request a topology change there if possible."""
        world, rng = self.world, self.rng
        host = rng.choice(list(world.hosts.values()))
        if host.gone:
            return
        host.backup = host.storage.image()
        consensus = host.consensus
        if (
            consensus is None
            or consensus.topology_log.active is not consensus.topology_log.newest
            or consensus.requested is not None
        ):
            return
        newest = consensus.topology_log.newest
        if not consensus.is_member or newest.epoch < world.oracle.latest.epoch - 1:
            return
        lost = [
            member.name
            for member in newest.members
            if world.hosts[member.name].gone and not member.lost
        ]
        if lost:
            if any(member.is_voter and member.name not in lost for member in newest.members):
                consensus.requested = declare_lost(newest, lost)
        elif newest.phase == Phase.PENDING and rng.random() < 0.2:
            consensus.requested = cancel_change(newest)
        elif not newest.is_changing:
            consensus.requested = self._plan_change(newest)
        if consensus.requested is not None:
            self.summary.event_counts["wishes"] += 1

    def _plan_change(self, newest: ClusterMap) -> ClusterMap | None:
        """Plan a change that adds or removes nodes, and occasionally changes the quorum."""
        world, rng = self.world, self.rng
        nodes = list(newest.members)
        if len(nodes) < HOSTS_MAX and rng.random() < 0.6:
            for _ in range(rng.choice([1, 1, 2])):
                name = next(self._names)
                capacity = rng.choice([1.0, 2.0])
                nodes.append(RingNode(name, world.add_host(name, newest), capacity=capacity))
        elif len(nodes) > 1:
            for _ in range(rng.choice([1, 1, 2])):
                if len(nodes) > 1:
                    nodes.remove(rng.choice(nodes))
        quorum = None
        if rng.random() < 0.1:
            n = newest.old.n
            quorum = QuorumConfig(n, rng.randint(1, n), n)
        try:
            plan = plan_rebalance(newest, nodes, quorum=quorum)
        except ConfigError:
            return None
        return plan.first_topology if plan.goal.placement != newest.old else None

    def retire(self) -> None:
        """Stop the removed nodes that report that decommissioning is complete."""
        for host in self.world.hosts.values():
            if host.consensus is not None and host.consensus.is_decommission_complete():
                self.world.crash(host.name)
                host.gone = True

    # ------------------------------------------------------------ Convergence

    def converge(self) -> None:
        """Heal all faults, and require all nodes to converge on one topology in bounded time."""
        world = self.world
        world.cuts.clear()
        for host in world.hosts.values():
            host.crash_before = ""
            if host.consensus is None and not host.gone:
                world.start(host.name)
        deadline_s = world.time_s + CONVERGENCE_TIMEOUT_S
        while not self._has_converged():
            if world.time_s > deadline_s:
                raise ConsensusViolation(f"cluster did not converge: {self._describe_state()}")
            self.run_lossless_round()
            self._declare_lost()
            self.retire()

    def run_lossless_round(self) -> None:
        """Advance a quarter of a second, tick every node, and deliver every message."""
        world = self.world
        world.time_s += 0.25
        for name, host in world.hosts.items():
            if host.consensus is not None:
                world.tick(name)
        while world.messages:
            world.deliver(self.rng.randrange(len(world.messages)))

    def _declare_lost(self) -> None:
        """Request the force-removal of destroyed hosts at any up-to-date member."""
        latest = self.world.oracle.latest
        lost = [member.name for member in latest.members if self.world.hosts[member.name].gone]
        lost = [name for name in lost if not latest.by_name[name].lost]
        for host in self.world.hosts.values():
            consensus = host.consensus
            if (
                lost
                and consensus is not None
                and consensus.is_member
                and consensus.topology_log.active == latest
            ):
                consensus.requested = consensus.requested or declare_lost(latest, lost)
                return

    def _has_converged(self) -> bool:
        latest = self.world.oracle.latest
        if latest.is_changing:
            return False
        for member in latest.members:
            host = self.world.hosts[member.name]
            if host.gone and member.lost:
                continue
            consensus = host.consensus
            if (
                consensus is None
                or consensus.uuid != member.uuid
                or consensus.topology_log.active is None
            ):
                return False
            if (
                consensus.topology_log.active.hash != latest.hash
                or consensus.acceptor.vote.document
            ):
                return False
        return True

    def _describe_state(self) -> str:
        latest = self.world.oracle.latest
        members = [
            f"{member.uuid} {member.role.name}{' lost' * member.lost}" for member in latest.members
        ]
        known = {
            host.name: "gone"
            if host.gone
            else host.consensus and host.consensus.topology_log.newest.epoch
            for host in self.world.hosts.values()
        }
        return f"epoch {latest.epoch} {latest.phase.name} of {members}; known: {known}"


def run_consensus_seed(seed: int, steps: int = 400) -> ConsensusRunSummary:
    return ConsensusNemesis(seed).run(steps)
