"""Fixed schedules for situations that random runs rarely reach, each of which exposes a mutant.

A schedule is a sequence of events that consensus must survive. It raises `ConsensusViolation` if an
invariant fails. Afterward, all faults are healed and the nodes must converge on one topology.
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
    """A small cluster that is driven step by step instead of by random faults."""

    def __init__(
        self, founders: int, placement: ReplicaPlacement | None = None, *, centers: str = ""
    ) -> None:
        """`centers` has one letter per founding node, which names the node's data center."""
        super().__init__(0, MapWorld(random.Random(0), founders, placement, centers))
        self.founding = self.world.founding

    def without(self, name: str) -> ClusterMap:
        """Return the topology that starts decommissioning a founding node."""
        return removal(self.founding, [name]).first_topology

    def ask(self, name: str, wanted: ClusterMap, *, attempts: int = 1) -> None:
        """Request a topology at a node. Messages from all but the last attempt are dropped."""
        host = self.world.hosts[name]
        for attempt in range(attempts):
            if attempt:
                self.world.messages.clear()
                self.world.time_s += 10.0
            assert host.part is not None
            host.part.requested = wanted
            self.world.tick(name)

    def among(self, *names: str, but: tuple[type, ...] = (MapNews,)) -> None:
        """Deliver all messages between these nodes, except those of the excluded types."""

        def matches(sender: str, receiver: str, message: PeerMessage) -> bool:
            return {sender, receiver} <= set(names) and not isinstance(message, but)

        self.world.deliver_where(matches)

    def only(self, kind: type, sender: str, receiver: str) -> None:
        """Deliver the matching messages, but not the messages that they trigger."""
        self.world.deliver_where(
            lambda source, target, message: (
                (source, target, type(message)) == (sender, receiver, kind)
            )
        )

    def run_until(self, phase: Phase, epoch: int) -> None:
        """Advance time until this epoch is decided and active on every running node."""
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
        """Partition these nodes from the rest."""
        hosts = self.world.hosts
        self.world.cuts |= {(a, b) for a in hosts for b in hosts if (a in names) != (b in names)}


def a_decided_map_is_known_to_one_who_sleeps() -> None:
    """n1 and n2 decide, n1 crashes before announcing it, and n3 proposes another topology."""
    run = Stage(3)
    run.ask("n1", run.without("n3"))
    run.among("n1", "n2")
    assert run.world.oracle.latest.epoch == 2
    run.world.crash("n1")
    run.world.messages.clear()
    run.ask("n3", run.without("n2"), attempts=2)
    run.among("n2", "n3")
    run.settle()


def a_crash_between_promise_and_acceptance() -> None:
    """n2 promises n3, promises n1 a higher ballot, restarts, and then receives n3's accept."""
    run = Stage(3)
    run.ask("n3", run.without("n2"))
    run.among("n2", "n3", but=(MapAccept,))
    delayed = list(run.world.messages)
    run.ask("n1", run.without("n3"), attempts=2)
    run.among("n1", "n2", but=(MapAccept,))
    delayed += run.world.messages
    run.world.crash("n2")
    run.world.start("n2")
    run.world.messages = delayed
    run.among("n2", "n3")
    run.among("n1", "n2")
    run.settle()


def a_crash_after_a_map_was_learned() -> None:
    """n3 learns a topology, activates it, and restarts."""
    run = Stage(3)
    run.ask("n1", run.without("n3"))
    run.among("n1", "n2", "n3", but=())
    run.world.tick("n3")
    run.world.crash("n3")
    run.world.start("n3")
    run.settle()


def both_halves_of_a_split_declare_the_other_lost() -> None:
    """An operator on each side of a network partition force-removes the other side."""
    run = Stage(4)
    run.ask("n1", declare_lost(run.founding, ["n3", "n4"]))
    run.ask("n3", declare_lost(run.founding, ["n1", "n2"]))
    run.among("n1", "n2")
    run.among("n3", "n4")
    assert run.world.oracle.latest.epoch == 2, "the half with the tie-breaking vote should decide"


def two_data_centers_are_cut_from_each_other() -> None:
    """Two data centers are partitioned, and an operator in each force-removes a local node."""
    run = Stage(7, centers="aaabbbb")
    run.ask("n1", declare_lost(run.founding, ["n3"]))
    run.ask("n4", declare_lost(run.founding, ["n7"]))
    run.among("n1", "n2")
    assert run.world.oracle.latest.epoch == 1, "two of seven voters are not a quorum"
    run.among("n4", "n5", "n6")
    assert run.world.oracle.latest.epoch == 1, "three of seven voters are not a quorum"


def a_disk_is_wiped_between_promise_and_acceptance() -> None:
    """n2 promises n1, and n2's disk is replaced while the promise is in flight."""
    run = Stage(3)
    run.ask("n1", run.without("n3"), attempts=2)
    run.among("n1", "n2", but=(MapPromise,))
    promise = list(run.world.messages)
    run.world.messages.clear()
    run.world.replace_disk("n2", DiskImage(), run.founding)
    run.world.tick("n2")
    run.world.deliver_where(lambda sender, receiver, message: isinstance(message, MapStatus))
    run.ask("n3", run.without("n2"))
    run.among("n2", "n3")
    run.world.messages = promise
    run.among("n1", "n2")
    run.settle()


def all_to(*rows: tuple[str, ...]) -> ReplicaPlacement:
    """Return a placement that repeats the replica sets four times, with R = W = 2."""
    return ReplicaPlacement(2, 2, rows * 4)


def moved(stage: Stage, placement: ReplicaPlacement) -> ClusterMap:
    """Return the topology that starts moving to `placement` without changing the members."""
    return begin_change(stage.founding, Goal.from_nodes(stage.founding.members, placement))


def two_former_owners_lose_their_disks() -> None:
    """Each disk loss is tolerable when it happens, but the two nodes form a former quorum."""
    run = Stage(5, all_to(("n1", "n2", "n3")))
    run.ask("n1", moved(run, all_to(("n1", "n4", "n5"))))
    run.run_until(Phase.STABLE, 7)
    for name in ("n2", "n3"):
        run.cut_off(["n2", "n3"])
        run.world.replace_disk(name, DiskImage(), run.founding)
    run.settle()


def a_voter_is_asked_about_a_decided_epoch() -> None:
    """n2 has learned epoch 2 and discarded its vote. n3 missed the decision and proposes."""
    run = Stage(3)
    run.ask("n1", run.without("n3"))
    run.among("n1", "n2", but=())
    run.ask("n3", run.without("n2"))
    run.among("n2", "n3")
    run.settle()


def two_old_owners_do_not_hear_of_the_switch() -> None:
    """Two nodes that form a read quorum of the old replica sets are partitioned for a minute."""
    run = Stage(5, all_to(("n1", "n2", "n3")))
    run.ask("n3", moved(run, all_to(("n1", "n2", "n4"))))
    run.run_until(Phase.PENDING, 2)
    run.cut_off(["n1", "n2"])
    for _ in range(240):
        run.beat()
    assert run.world.oracle.latest.phase == Phase.SWITCHED
    run.settle()


def a_leaver_dies_after_the_switch() -> None:
    """The leaving node never returns, so an operator force-removes it."""
    run = Stage(3)
    run.ask("n1", run.without("n3"))
    run.run_until(Phase.PENDING, 2)
    while run.world.oracle.latest.phase == Phase.PENDING:
        run.beat()
    run.world.crash("n3")
    run.world.hosts["n3"].gone = True
    run.settle()


def a_gainer_loses_its_disk_amid_the_move() -> None:
    """The streamed data is lost, so the new disk must be admitted and bootstrapped again."""
    run = Stage(4, all_to(("n1", "n2", "n3")))
    run.ask("n1", moved(run, all_to(("n1", "n2", "n4"))))
    run.run_until(Phase.PENDING, 2)
    run.world.replace_disk("n4", DiskImage(), run.founding)
    run.settle()


def the_only_one_who_knows_is_removed() -> None:
    """n1 holds the tie-breaking vote and finalizes its own removal, which n2 does not learn."""
    run = Stage(2)
    run.ask("n1", run.without("n1"))
    run.run_until(Phase.PENDING, 2)
    while run.world.oracle.latest.phase != Phase.STABLE:
        run.world.time_s += 0.25
        for name in ("n1", "n2"):
            run.world.tick(name)
            if run.world.oracle.latest.phase != Phase.STABLE:
                run.among("n1", "n2", but=())
    run.world.messages.clear()
    run.retire()
    run.settle()
