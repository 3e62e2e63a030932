"""Schedules that chance seldom meets: each leads one mistake into the situation that shows it.

A schedule is a course of events that the agreement must survive, and raises `MapViolation` where it
does not. Afterwards everything is healed, and all have to be at rest under one map.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection

from kvctl.sim.memory_storage import DiskImage
from kvctl_node.protocol.consensus_messages import MapAccept, MapNews, MapPromise, MapStatus
from kvctl_node.protocol.peer_messages import PeerMessage
from kvctl_node.topology.cluster_map import ClusterMap, Goal, Phase
from kvctl_node.topology.placement import ReplicaPlacement
from kvctl_node.topology.transitions import begin_change, declare_lost
from tests.simulation.consensus.nemesis import MapNemesis
from tests.simulation.consensus.world import MapWorld
from tests.unit.node.topology.cluster_maps import removal

Schedule = Callable[[], None]


class Stage(MapNemesis):
    """A few machines that do what they are told."""

    def __init__(
        self, founders: int, placement: ReplicaPlacement | None = None, *, centers: str = ""
    ) -> None:
        """`centers`: the data center of each in turn, a letter each."""
        super().__init__(0, MapWorld(random.Random(0), founders, placement, centers))
        self.founding = self.world.founding

    def without(self, name: str) -> ClusterMap:
        """The map that begins the removal of a founder."""
        return removal(self.founding, [name]).first_topology

    def ask(self, name: str, wanted: ClusterMap, *, attempts: int = 1) -> None:
        """A person wants this map; all that the former attempts sent is lost."""
        host = self.world.hosts[name]
        for attempt in range(attempts):
            if attempt:
                self.world.messages.clear()
                self.world.time_s += 10.0
            assert host.part is not None
            host.part.requested = wanted
            self.world.tick(name)

    def among(self, *names: str, but: tuple[type, ...] = (MapNews,)) -> None:
        """Deliver everything between these nodes, except for these kinds."""

        def wanted(sender: str, receiver: str, message: PeerMessage) -> bool:
            return {sender, receiver} <= set(names) and not isinstance(message, but)

        self.world.deliver_where(wanted)

    def only(self, kind: type, sender: str, receiver: str) -> None:
        """Deliver these messages, and nothing that follows from them."""
        self.world.deliver_where(
            lambda one, other, message: (one, other, type(message)) == (sender, receiver, kind)
        )

    def run_until(self, phase: Phase, epoch: int) -> None:
        """Let time pass until this map is decided and everybody acts by it."""
        while not all(
            host.part is None
            or (
                host.part.topology_log.active is not None
                and host.part.topology_log.active.epoch >= epoch
            )
            for host in self.world.hosts.values()
        ):
            self.beat()
        assert self.world.oracle.latest.phase == phase

    def cut_off(self, names: Collection[str]) -> None:
        """Nothing passes between these nodes and the others."""
        everybody = self.world.hosts
        self.world.cuts |= {
            (a, b) for a in everybody for b in everybody if (a in names) != (b in names)
        }


def a_decided_map_is_known_to_one_who_sleeps() -> None:
    """n1 and n2 decide, n1 goes away before it says so, and n3 proposes something else."""
    stage = Stage(3)
    stage.ask("n1", stage.without("n3"))
    stage.among("n1", "n2")
    assert stage.world.oracle.latest.epoch == 2
    stage.world.crash("n1")
    stage.world.messages.clear()
    stage.ask("n3", stage.without("n2"), attempts=2)
    stage.among("n2", "n3")
    stage.settle()


def a_crash_between_promise_and_acceptance() -> None:
    """n2 promises n3 and then, higher, n1; it restarts, and the acceptance for n3 arrives."""
    stage = Stage(3)
    stage.ask("n3", stage.without("n2"))
    stage.among("n2", "n3", but=(MapAccept,))
    held = list(stage.world.messages)
    stage.ask("n1", stage.without("n3"), attempts=2)
    stage.among("n1", "n2", but=(MapAccept,))
    held += stage.world.messages
    stage.world.crash("n2")
    stage.world.start("n2")
    stage.world.messages = held
    stage.among("n2", "n3")
    stage.among("n1", "n2")
    stage.settle()


def a_crash_after_a_map_was_learned() -> None:
    """n3 hears of a map, acts by it, and restarts."""
    stage = Stage(3)
    stage.ask("n1", stage.without("n3"))
    stage.among("n1", "n2", "n3", but=())
    stage.world.tick("n3")
    stage.world.crash("n3")
    stage.world.start("n3")
    stage.settle()


def both_halves_of_a_split_declare_the_other_lost() -> None:
    """Two persons at two consoles, each sure that the other half has burnt."""
    stage = Stage(4)
    stage.ask("n1", declare_lost(stage.founding, ["n3", "n4"]))
    stage.ask("n3", declare_lost(stage.founding, ["n1", "n2"]))
    stage.among("n1", "n2")
    stage.among("n3", "n4")
    assert stage.world.oracle.latest.epoch == 2, "the half with the casting vote goes on"


def two_data_centers_are_cut_from_each_other() -> None:
    """In each of them a disk has burnt, and a person says so."""
    stage = Stage(7, centers="aaabbbb")
    stage.ask("n1", declare_lost(stage.founding, ["n3"]))
    stage.ask("n4", declare_lost(stage.founding, ["n7"]))
    stage.among("n1", "n2")
    assert stage.world.oracle.latest.epoch == 1, "two of seven decide nothing"
    stage.among("n4", "n5", "n6")
    assert stage.world.oracle.latest.epoch == 1, "nor do three"


def a_disk_is_wiped_between_promise_and_acceptance() -> None:
    """n2 promises n1, and its disk is replaced while the promise is on its way."""
    stage = Stage(3)
    stage.ask("n1", stage.without("n3"), attempts=2)
    stage.among("n1", "n2", but=(MapPromise,))
    promise = list(stage.world.messages)
    stage.world.messages.clear()
    stage.world.replace_disk("n2", DiskImage(), stage.founding)
    stage.world.tick("n2")
    stage.world.deliver_where(lambda sender, receiver, message: isinstance(message, MapStatus))
    stage.ask("n3", stage.without("n2"))
    stage.among("n2", "n3")
    stage.world.messages = promise
    stage.among("n1", "n2")
    stage.settle()


def all_to(*rows: tuple[str, ...]) -> ReplicaPlacement:
    """Four partitions with the same owners each, R = W = 2."""
    return ReplicaPlacement(2, 2, rows * 4)


def moved(stage: Stage, placement: ReplicaPlacement) -> ClusterMap:
    """The map that begins a move of everything, with the same members."""
    return begin_change(stage.founding, Goal.from_nodes(stage.founding.members, placement))


def two_former_owners_lose_their_disks() -> None:
    """Each within what may be lost at its time; together they were a quorum of the past."""
    stage = Stage(5, all_to(("n1", "n2", "n3")))
    stage.ask("n1", moved(stage, all_to(("n1", "n4", "n5"))))
    stage.run_until(Phase.STABLE, 7)
    for name in ("n2", "n3"):
        stage.cut_off(["n2", "n3"])
        stage.world.replace_disk(name, DiskImage(), stage.founding)
    stage.settle()


def a_voter_is_asked_about_a_decided_epoch() -> None:
    """n2 knows the map of epoch 2 and has forgotten its vote on it; n3 slept, and proposes one."""
    stage = Stage(3)
    stage.ask("n1", stage.without("n3"))
    stage.among("n1", "n2", but=())
    stage.ask("n3", stage.without("n2"))
    stage.among("n2", "n3")
    stage.settle()


def two_old_owners_do_not_hear_of_the_switch() -> None:
    """They make up a read quorum of the old rows, and are cut off for a minute."""
    stage = Stage(5, all_to(("n1", "n2", "n3")))
    stage.ask("n3", moved(stage, all_to(("n1", "n2", "n4"))))
    stage.run_until(Phase.PENDING, 2)
    stage.cut_off(["n1", "n2"])
    for _ in range(240):
        stage.beat()
    assert stage.world.oracle.latest.phase == Phase.SWITCHED
    stage.settle()


def a_leaver_dies_after_the_switch() -> None:
    """Its disk never returns, and a person says so."""
    stage = Stage(3)
    stage.ask("n1", stage.without("n3"))
    stage.run_until(Phase.PENDING, 2)
    while stage.world.oracle.latest.phase == Phase.PENDING:
        stage.beat()
    stage.world.crash("n3")
    stage.world.hosts["n3"].gone = True
    stage.settle()


def a_gainer_loses_its_disk_amid_the_move() -> None:
    """What it was given is gone; the new disk has to be filled, and to be believed."""
    stage = Stage(4, all_to(("n1", "n2", "n3")))
    stage.ask("n1", moved(stage, all_to(("n1", "n2", "n4"))))
    stage.run_until(Phase.PENDING, 2)
    stage.world.replace_disk("n4", DiskImage(), stage.founding)
    stage.settle()


def the_only_one_who_knows_is_removed() -> None:
    """n1 has the casting vote of two, decides on its own removal, and n2 does not hear of it."""
    stage = Stage(2)
    stage.ask("n1", stage.without("n1"))
    stage.run_until(Phase.PENDING, 2)
    while stage.world.oracle.latest.phase != Phase.STABLE:
        stage.world.time_s += 0.25
        for name in ("n1", "n2"):
            stage.world.tick(name)
            if stage.world.oracle.latest.phase != Phase.STABLE:
                stage.among("n1", "n2", but=())
    stage.world.messages.clear()
    stage.retire()
    stage.settle()
