"""One run: what a seed does to the machines, and the healing at the end.

Disks are damaged only as long as the rest can still decide: without a quorum it takes a person, and
nothing here would settle. Everything else happens at any time.
"""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import dataclass, field

from kvctl.sim.memory_storage import DiskImage
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import ConfigError
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.topology.cluster_map import ClusterMap, Phase, is_quorum
from kvctl_node.topology.planning import plan_rebalance
from kvctl_node.topology.transitions import cancel_change, declare_lost, finish_change, switch_reads
from tests.simulation.consensus.oracle import MapViolation
from tests.simulation.consensus.world import MapHost, MapWorld

HOSTS_MAX = 6
SETTLES_S = 400.0
"""Virtual seconds within which a healed cluster is at rest. The longest single wait is for a joiner
that is gone."""


@dataclass
class MapRunSummary:
    """How a run went. `happened` counts what the seeds are worth."""

    seed: int
    violation: str = ""
    happened: Counter[str] = field(default_factory=Counter)


class MapNemesis:
    """The course of one run."""

    def __init__(self, seed: int, world: MapWorld | None = None) -> None:
        self.rng = random.Random(seed)
        self.world = world or MapWorld(self.rng, self.rng.choice([1, 2, 3, 3, 4, 5]))
        self.outcome = MapRunSummary(seed)
        self.loss = self.rng.choice([0.0, 0.1, 0.3])
        self.duplicates = self.rng.choice([0.0, 0.05])
        self.faults = self.rng.choice([0.0, 0.01, 0.03])
        self.wishes = self.rng.choice([0.005, 0.02])
        self._names = (f"n{number}" for number in range(10, 1000))

    def run(self, steps: int) -> MapRunSummary:
        """Unrest, then peace. Stops at the first violation."""
        try:
            for _ in range(steps):
                self.step()
            self.settle()
        except (MapViolation, AssertionError) as violation:
            self.outcome.violation = f"{type(violation).__name__}: {violation}"
        self.outcome.happened["maps"] = len(self.world.oracle.decided)
        return self.outcome

    # ------------------------------------------------------------ unrest

    def step(self) -> None:
        """One thing happens."""
        world, rng = self.world, self.rng
        dice = rng.random()
        if dice < self.faults:
            self.fault()
        elif dice < self.faults + self.wishes:
            self.wish()
        elif dice < 0.80 and world.messages:
            self._deliver()
        else:
            world.time_s += rng.expovariate(4.0)
            running = [name for name, host in world.hosts.items() if host.part is not None]
            if running:
                world.tick(rng.choice(running))

    def _deliver(self) -> None:
        world, rng = self.world, self.rng
        at = rng.randrange(len(world.messages))
        if rng.random() < self.loss:
            world.messages.pop(at)
            return
        if rng.random() < self.duplicates:
            world.messages.append(world.messages[at])
        world.deliver(at)

    def fault(self) -> None:
        """A crash, a start, a cut, or a disk."""
        world, rng = self.world, self.rng
        hosts = [host for host in world.hosts.values() if not host.gone]
        host = rng.choice(hosts)
        dice = rng.random()
        if host.part is None:
            world.start(host.name)
        elif dice < 0.35:
            host.dies_before = rng.choice(["commit", "send"])
        elif dice < 0.5:
            other = rng.choice(hosts)
            world.cuts.add((host.name, other.name))
        elif dice < 0.6:
            side = {one.name for one in hosts if rng.random() < 0.5}
            names = [one.name for one in hosts]
            world.cuts |= {(a, b) for a in names for b in names if (a in side) != (b in side)}
        elif dice < 0.8:
            world.cuts.clear()
        elif self._can_spare(host):
            self._damage_disk(host)

    def _can_spare(self, victim: MapHost) -> bool:
        """Whether the others could decide on the successor of any map that somebody acts by, and
        of the one that the change under way leads to."""
        world = self.world
        intact = {
            host.uuid
            for host in world.hosts.values()
            if host is not victim
            and not host.gone
            and (host.part is None or not host.part.topology_log.may_be_stale)
        }
        maps = [world.oracle.latest]
        for host in world.hosts.values():
            if host.part is not None:
                maps.append(host.part.topology_log.newest)
                if host.part.acceptor.vote.document:
                    maps.append(ClusterMap.from_document(host.part.acceptor.vote.document))
        maps += [finish_change(one) for one in maps if one.phase == Phase.SWITCHED]
        maps += [finish_change(switch_reads(one)) for one in maps if one.phase == Phase.PENDING]
        return all(is_quorum(one, intact) for one in maps) and victim.name in maps[0].by_name

    def _damage_disk(self, host: MapHost) -> None:
        """It is wiped, put back to how it was a while ago, or lost for ever."""
        world, rng = self.world, self.rng
        kind = rng.choice(["wiped", "restored", "gone"])
        self.outcome.happened[kind] += 1
        if kind == "gone":
            world.crash(host.name)
            host.gone = True
            return
        image = DiskImage() if kind == "wiped" or host.backup is None else host.backup
        world.replace_disk(host.name, image, world.oracle.latest)

    # ------------------------------------------------------------ people

    def wish(self) -> None:
        """Somebody asks a node for a change, or makes a backup."""
        world, rng = self.world, self.rng
        host = rng.choice(list(world.hosts.values()))
        if host.gone:
            return
        host.backup = host.storage.image()
        part = host.part
        if (
            part is None
            or part.topology_log.active is not part.topology_log.newest
            or part.requested is not None
        ):
            return
        newest = part.topology_log.newest
        if not part.is_member or newest.epoch < world.oracle.latest.epoch - 1:
            return
        lost = [one.name for one in newest.members if world.hosts[one.name].gone and not one.lost]
        if lost:
            if any(one.is_voter and one.name not in lost for one in newest.members):
                part.requested = declare_lost(newest, lost)
        elif newest.phase == Phase.PENDING and rng.random() < 0.2:
            part.requested = cancel_change(newest)
        elif not newest.is_changing:
            part.requested = self._change(newest)
        if part.requested is not None:
            self.outcome.happened["wishes"] += 1

    def _change(self, newest: ClusterMap) -> ClusterMap | None:
        """Servers come, go, or change their weight."""
        world, rng = self.world, self.rng
        servers = list(newest.members)
        if len(servers) < HOSTS_MAX and rng.random() < 0.6:
            for _ in range(rng.choice([1, 1, 2])):
                name = next(self._names)
                capacity = rng.choice([1.0, 2.0])
                servers.append(RingNode(name, world.add_host(name, newest), capacity=capacity))
        elif len(servers) > 1:
            for _ in range(rng.choice([1, 1, 2])):
                if len(servers) > 1:
                    servers.remove(rng.choice(servers))
        quorum = None
        if rng.random() < 0.1:
            n = newest.old.n
            quorum = QuorumConfig(n, rng.randint(1, n), n)
        try:
            plan = plan_rebalance(newest, servers, quorum=quorum)
        except ConfigError:
            return None
        return plan.first_topology if plan.goal.placement != newest.old else None

    def retire(self) -> None:
        """Stop removed machines that say that they may be."""
        for host in self.world.hosts.values():
            if host.part is not None and host.part.is_decommission_complete():
                self.world.crash(host.name)
                host.gone = True

    # ------------------------------------------------------------ peace

    def settle(self) -> None:
        """Heal everything; in bounded time all are at rest under one map."""
        world = self.world
        world.cuts.clear()
        for host in world.hosts.values():
            host.dies_before = ""
            if host.part is None and not host.gone:
                world.start(host.name)
        ends_s = world.time_s + SETTLES_S
        while not self._is_settled():
            if world.time_s > ends_s:
                raise MapViolation(f"does not settle: {self._state()}")
            self.beat()
            self._declare_lost()
            self.retire()

    def beat(self) -> None:
        """A quarter of a second in which nothing is lost."""
        world = self.world
        world.time_s += 0.25
        for name, host in world.hosts.items():
            if host.part is not None:
                world.tick(name)
        while world.messages:
            world.deliver(self.rng.randrange(len(world.messages)))

    def _declare_lost(self) -> None:
        """A person notices whose disk is gone, and says so to whoever is there."""
        latest = self.world.oracle.latest
        lost = [one.name for one in latest.members if self.world.hosts[one.name].gone]
        lost = [name for name in lost if not latest.by_name[name].lost]
        for host in self.world.hosts.values():
            part = host.part
            if lost and part is not None and part.is_member and part.topology_log.active == latest:
                part.requested = part.requested or declare_lost(latest, lost)
                return

    def _is_settled(self) -> bool:
        latest = self.world.oracle.latest
        if latest.is_changing:
            return False
        for member in latest.members:
            host = self.world.hosts[member.name]
            if host.gone and member.lost:
                continue
            part = host.part
            if part is None or part.uuid != member.uuid or part.topology_log.active is None:
                return False
            if part.topology_log.active.hash != latest.hash or part.acceptor.vote.document:
                return False
        return True

    def _state(self) -> str:
        latest = self.world.oracle.latest
        members = [f"{one.uuid} {one.role.name}{' lost' * one.lost}" for one in latest.members]
        known = {
            host.name: "gone" if host.gone else host.part and host.part.topology_log.newest.epoch
            for host in self.world.hosts.values()
        }
        return f"epoch {latest.epoch} {latest.phase.name} of {members}; known: {known}"


def run_map_seed(seed: int, steps: int = 400) -> MapRunSummary:
    """The run of one seed."""
    return MapNemesis(seed).run(steps)
