"""Machines that agree on a map: disks, processes, and messages on their way in no order.

A turn is the runtime's: take a learned map into force, handle one thing, commit, send. A process
can die before its commit (nothing happened), or after it and amid sending.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import count

from msgspec.structs import replace

from kvctl.sim.memory_storage import DiskImage, MemoryStorageEngine
from kvctl_node.consensus.coordinator import ConsensusCoordinator
from kvctl_node.consensus.topology_log import TopologyLog
from kvctl_node.errors import ProtocolError
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.peer_messages import PeerMessage
from kvctl_node.topology.cluster_map import ClusterMap
from kvctl_node.topology.placement import ReplicaPlacement
from tests.simulation.consensus.oracle import MapOracle
from tests.unit.node.topology.cluster_maps import founding_map

PARTITIONS = 4
UUID = "storage_uuid"
MESSAGES_MAX = 200


@dataclass
class Progress:
    """How far a machine has come with the change it acts by: a matter of time, here."""

    world: MapWorld
    host: MapHost
    ready_s: dict[tuple[str, bytes], float] = field(default_factory=dict)

    def _is_ready(self, what: str) -> bool:
        assert self.host.part is not None and self.host.part.topology_log.active is not None
        ready_s = self.ready_s.setdefault(
            (what, self.host.part.topology_log.active.hash),
            self.world.time_s + self.world.rng.uniform(0.0, 3.0),
        )
        return self.world.time_s >= ready_s

    @property
    def is_caught_up(self) -> bool:
        return self._is_ready("whole")

    @property
    def is_drained(self) -> bool:
        return self._is_ready("drained")


@dataclass
class MapHost:
    """A machine. `part` is its process, None while that is down."""

    name: str
    storage: MemoryStorageEngine
    part: ConsensusCoordinator | None = None
    outbox: Outbox = field(default_factory=Outbox)
    gone: bool = False
    """It never comes back: its disk is lost, or it was removed and stopped."""
    backup: DiskImage | None = None
    """What its disk held a while ago."""
    known: ClusterMap | None = None
    """The map that an empty disk is given to begin with."""
    asleep_epoch: int = 0
    """By which epoch it will act when it starts again, while the process is down."""
    dies_before: str = ""
    """"commit" or "send": where in its next turn the process dies."""

    @property
    def uuid(self) -> str:
        """The disk's own, whatever the process claims."""
        return (self.storage.metadata(UUID) or b"").decode()


class MapWorld:
    """All machines, and the messages between them."""

    def __init__(
        self,
        rng: random.Random,
        founders: int,
        placement: ReplicaPlacement | None = None,
        centers: str = "",
    ) -> None:
        """`centers`: the data center of each founder in turn, a letter each; "" where there is
        one."""
        self.rng = rng
        self.time_s = 0.0
        self.oracle = MapOracle()
        self.messages: list[tuple[str, str, PeerMessage]] = []
        self.cuts: set[tuple[str, str]] = set()
        """Directed links on which everything is lost."""
        self._ids = count(1)
        self._uuids = count(1)
        usual = founding_map(centers or founders, PARTITIONS)
        self.hosts = {name: MapHost(name, MemoryStorageEngine()) for name in usual.by_name}
        members = tuple(replace(one, uuid=self.new_uuid(one.name)) for one in usual.members)
        self.founding = ClusterMap(members, placement or usual.old)
        self.oracle.begin(self.founding)
        for name in usual.by_name:
            self.start(name, in_doubt=False)

    # ------------------------------------------------------------ machines

    def new_uuid(self, name: str) -> str:
        """Give a machine's disk a new identity."""
        uuid = f"{name}-{next(self._uuids)}"
        self.hosts[name].storage.set_metadata(UUID, uuid.encode())
        self.hosts[name].storage.commit()
        return uuid

    def add_host(self, name: str, known: ClusterMap) -> str:
        """A new machine with an empty disk, which asks the members of `known`. Its uuid."""
        self.hosts[name] = MapHost(name, MemoryStorageEngine(), known=known)
        uuid = self.new_uuid(name)
        self.start(name, in_doubt=True)
        return uuid

    def start(self, name: str, *, in_doubt: bool = False) -> None:
        """Start the process on what its disk holds."""
        host = self.hosts[name]
        assert host.part is None and not host.gone
        host.outbox = Outbox(first_id=next(self._ids) << 20)
        host.part = ConsensusCoordinator(
            NodeIdentity(name, host.uuid, generation=1, actor_epoch=1, nonce="", pid=0),
            TopologyLog(host.storage, host.known or self.founding, may_be_stale=in_doubt),
            host.storage,
            host.outbox,
            random.Random(self.rng.random()),
            Progress(self, host),
        )
        self.turn(host, lambda part: None)

    def crash(self, name: str) -> None:
        """What was not committed is gone."""
        host = self.hosts[name]
        host.part = None
        host.storage.crash()
        host.asleep_epoch = self.oracle.durable_epoch(host.storage)

    def replace_disk(self, name: str, image: DiskImage, known: ClusterMap) -> None:
        """An empty disk or an old copy, in a machine that is started again. It is in doubt, and
        has a new uuid: what the old one promised is forgotten."""
        host = self.hosts[name]
        if host.part is not None:
            self.crash(name)
        host.storage.restore(image)
        host.known = known
        self.new_uuid(name)
        self.start(name, in_doubt=True)

    # ------------------------------------------------------------ turns

    @property
    def now(self) -> Instant:
        """The virtual instant."""
        return Instant(self.time_s, int(self.time_s * 1000))

    def turn(self, host: MapHost, handle: Callable[[ConsensusCoordinator], None]) -> None:
        """One turn, or as much of it as the process lives to see."""
        part = host.part
        assert part is not None
        dies_before, host.dies_before = host.dies_before, ""
        part.topology_log.activate_newest()
        try:
            handle(part)
        except ProtocolError:
            self.oracle.refused += 1
        part.check_invariants()
        if dies_before == "commit":
            self.crash(host.name)
            return
        host.storage.commit()
        self.oracle.on_commit(host.name, host.uuid, part)
        self._send(host, half=dies_before == "send")
        if dies_before == "send":
            self.crash(host.name)
        self.oracle.check_fences(self.acting_epochs())

    def _send(self, host: MapHost, *, half: bool) -> None:
        for receiver, messages in host.outbox.to_peers.items():
            for message in messages:
                if not half or self.rng.random() < 0.5:
                    self.messages.append((host.name, receiver, message))
        host.outbox.clear()
        while len(self.messages) > MESSAGES_MAX:
            self.messages.pop(self.rng.randrange(len(self.messages) // 2))

    def acting_epochs(self) -> dict[str, int]:
        """By which epoch each machine answers, or will when it starts again."""
        epochs = {}
        for name, host in self.hosts.items():
            if host.part is not None and host.part.topology_log.active is not None:
                epochs[name] = host.part.topology_log.active.epoch
            elif host.part is None and not host.gone:
                epochs[name] = host.asleep_epoch
        return epochs

    def reachable_from(self, name: str) -> set[str]:
        """Who answers a node."""
        return {
            one
            for one, host in self.hosts.items()
            if host.part is not None and not {(name, one), (one, name)} & self.cuts
        }

    def tick(self, name: str) -> None:
        """Let a node do what has fallen due; sometimes gossip shows its epoch to somebody."""
        host = self.hosts[name]
        reachable = self.reachable_from(name)
        self.turn(host, lambda part: part.on_tick(self.now, reachable))
        if host.part is not None and self.rng.random() < 0.2:
            epoch = host.part.topology_log.newest.epoch
            peer = self.rng.choice(sorted(reachable - {name}) or [name])
            if peer != name:
                self.turn(self.hosts[peer], lambda part: part.on_peer_epoch(name, epoch))

    def deliver(self, at: int) -> None:
        """Hand over one message, if its link and its receiver are there."""
        sender, receiver, message = self.messages.pop(at)
        host = self.hosts.get(receiver)
        if host is None or host.part is None or (sender, receiver) in self.cuts:
            return
        self.turn(host, lambda part: part.handlers()[type(message)](sender, message, self.now))

    def deliver_where(self, wanted: Callable[[str, str, PeerMessage], bool]) -> None:
        """Hand over every message like this, oldest first, and those that follow from it."""
        while True:
            for at, message in enumerate(self.messages):
                if wanted(*message):
                    self.deliver(at)
                    break
            else:
                return
