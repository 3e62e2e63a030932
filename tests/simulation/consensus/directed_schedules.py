"""Fixed schedules for situations that random runs rarely reach, each of which exposes a mutant.

A schedule is a sequence of events that consensus must survive. It raises `ConsensusViolation` if an
invariant fails. Afterward, all faults are healed and the nodes must converge on one topology.
"""

import random
from collections.abc import Callable, Collection

from kvctl.extensions.simulated_cluster.memory_storage import DiskImage
from kvctl_node.protocol.consensus_messages import MapAccept, MapNews, MapPromise, MapStatus
from kvctl_node.protocol.peer_messages import PeerMessage
from kvctl_node.topology.cluster_map import ClusterMap, Goal, Phase
from kvctl_node.topology.placement import ReplicaPlacement
from kvctl_node.topology.transitions import begin_change, declare_lost
from tests.simulation.consensus.nemesis import ConsensusNemesis
from tests.simulation.consensus.world import ConsensusWorld
from tests.unit.node.topology.cluster_maps import plan_removal

Schedule = Callable[[], None]


class ScriptedRun(ConsensusNemesis):
    """A small cluster that is driven step by step instead of by random faults."""

    def __init__(
        self, founders: int, placement: ReplicaPlacement | None = None, *, centers: str = ""
    ) -> None:
        """`centers` has one letter per founding node, which names the node's data center."""
        super().__init__(0, ConsensusWorld(random.Random(0), founders, placement, centers))
        self.initial = self.world.initial

    def plan_removal(self, name: str) -> ClusterMap:
        """Return the topology that starts decommissioning a founding node."""
        return plan_removal(self.initial, [name]).first_topology

    def request_topology(self, name: str, topology: ClusterMap, *, attempts: int = 1) -> None:
        """Request a topology at a node. Messages from all but the last attempt are dropped."""
        host = self.world.hosts[name]
        for attempt in range(attempts):
            if attempt:
                self.world.messages.clear()
                self.world.time_s += 10.0
            assert host.consensus is not None
            host.consensus.requested = topology
            self.world.tick(name)

    def deliver_among(self, *names: str, exclude: tuple[type, ...] = (MapNews,)) -> None:
        """Deliver all messages between these nodes, except those of the excluded types."""

        def matches(sender: str, receiver: str, message: PeerMessage) -> bool:
            return {sender, receiver} <= set(names) and not isinstance(message, exclude)

        self.world.deliver_where(matches)

    def deliver_only(self, kind: type, sender: str, receiver: str) -> None:
        """Deliver the matching messages, but not the messages that they trigger."""
        self.world.deliver_where(
            lambda source, target, message: (
                (source, target, type(message)) == (sender, receiver, kind)
            )
        )

    def run_until(self, phase: Phase, epoch: int) -> None:
        """Advance time until this epoch is decided and active on every running node."""
        while not all(
            host.consensus is None
            or (
                host.consensus.topology_log.active is not None
                and host.consensus.topology_log.active.epoch >= epoch
            )
            for host in self.world.hosts.values()
        ):
            self.run_lossless_round()
        assert self.world.oracle.latest.phase == phase

    def isolate(self, names: Collection[str]) -> None:
        """Partition these nodes from the rest."""
        hosts = self.world.hosts
        self.world.cuts |= {(a, b) for a in hosts for b in hosts if (a in names) != (b in names)}


def proposer_crashes_before_announcing_decision() -> None:
    """n1 and n2 decide, n1 crashes before announcing it, and n3 proposes another topology."""
    run = ScriptedRun(3)
    run.request_topology("n1", run.plan_removal("n3"))
    run.deliver_among("n1", "n2")
    assert run.world.oracle.latest.epoch == 2
    run.world.crash("n1")
    run.world.messages.clear()
    run.request_topology("n3", run.plan_removal("n2"), attempts=2)
    run.deliver_among("n2", "n3")
    run.converge()


def crash_between_promise_and_accept() -> None:
    """n2 promises n3, promises n1 a higher ballot, restarts, and then receives n3's accept."""
    run = ScriptedRun(3)
    run.request_topology("n3", run.plan_removal("n2"))
    run.deliver_among("n2", "n3", exclude=(MapAccept,))
    delayed = list(run.world.messages)
    run.request_topology("n1", run.plan_removal("n3"), attempts=2)
    run.deliver_among("n1", "n2", exclude=(MapAccept,))
    delayed += run.world.messages
    run.world.crash("n2")
    run.world.start("n2")
    run.world.messages = delayed
    run.deliver_among("n2", "n3")
    run.deliver_among("n1", "n2")
    run.converge()


def crash_after_learning_topology() -> None:
    """n3 learns a topology, activates it, and restarts."""
    run = ScriptedRun(3)
    run.request_topology("n1", run.plan_removal("n3"))
    run.deliver_among("n1", "n2", "n3", exclude=())
    run.world.tick("n3")
    run.world.crash("n3")
    run.world.start("n3")
    run.converge()


def partitioned_halves_force_remove_each_other() -> None:
    """An operator on each side of a network partition force-removes the other side."""
    run = ScriptedRun(4)
    run.request_topology("n1", declare_lost(run.initial, ["n3", "n4"]))
    run.request_topology("n3", declare_lost(run.initial, ["n1", "n2"]))
    run.deliver_among("n1", "n2")
    run.deliver_among("n3", "n4")
    assert run.world.oracle.latest.epoch == 2, "the half with the tie-breaking vote should decide"


def force_removal_in_each_partitioned_dc() -> None:
    """Two data centers are partitioned, and an operator in each force-removes a local node."""
    run = ScriptedRun(7, centers="aaabbbb")
    run.request_topology("n1", declare_lost(run.initial, ["n3"]))
    run.request_topology("n4", declare_lost(run.initial, ["n7"]))
    run.deliver_among("n1", "n2")
    assert run.world.oracle.latest.epoch == 1, "two of seven voters are not a quorum"
    run.deliver_among("n4", "n5", "n6")
    assert run.world.oracle.latest.epoch == 1, "three of seven voters are not a quorum"


def disk_wiped_between_promise_and_accept() -> None:
    """n2 promises n1, and n2's disk is replaced while the promise is in flight."""
    run = ScriptedRun(3)
    run.request_topology("n1", run.plan_removal("n3"), attempts=2)
    run.deliver_among("n1", "n2", exclude=(MapPromise,))
    promise = list(run.world.messages)
    run.world.messages.clear()
    run.world.replace_disk("n2", DiskImage(), run.initial)
    run.world.tick("n2")
    run.world.deliver_where(lambda sender, receiver, message: isinstance(message, MapStatus))
    run.request_topology("n3", run.plan_removal("n2"))
    run.deliver_among("n2", "n3")
    run.world.messages = promise
    run.deliver_among("n1", "n2")
    run.converge()


def uniform_placement(*rows: tuple[str, ...]) -> ReplicaPlacement:
    """Return a placement that repeats the replica sets four times, with R = W = 2."""
    return ReplicaPlacement(2, 2, rows * 4)


def plan_move(run: ScriptedRun, placement: ReplicaPlacement) -> ClusterMap:
    """Return the topology that starts moving to `placement` without changing the members."""
    return begin_change(run.initial, Goal.from_nodes(run.initial.members, placement))


def two_former_replicas_lose_their_disks() -> None:
    """Two former replicas lose their disks, one after the other.

    Each loss is tolerable when it happens, but together the nodes are a quorum of an old replica
    set.
    """
    run = ScriptedRun(5, uniform_placement(("n1", "n2", "n3")))
    run.request_topology("n1", plan_move(run, uniform_placement(("n1", "n4", "n5"))))
    run.run_until(Phase.STABLE, 7)
    for name in ("n2", "n3"):
        run.isolate(["n2", "n3"])
        run.world.replace_disk(name, DiskImage(), run.initial)
    run.converge()


def proposal_for_decided_epoch() -> None:
    """n2 has learned epoch 2 and discarded its vote. n3 missed the decision and proposes."""
    run = ScriptedRun(3)
    run.request_topology("n1", run.plan_removal("n3"))
    run.deliver_among("n1", "n2", exclude=())
    run.request_topology("n3", run.plan_removal("n2"))
    run.deliver_among("n2", "n3")
    run.converge()


def two_old_replicas_miss_the_read_switch() -> None:
    """Two nodes that form a read quorum of the old replica sets are partitioned for a minute."""
    run = ScriptedRun(5, uniform_placement(("n1", "n2", "n3")))
    run.request_topology("n3", plan_move(run, uniform_placement(("n1", "n2", "n4"))))
    run.run_until(Phase.PENDING, 2)
    run.isolate(["n1", "n2"])
    for _ in range(240):
        run.run_lossless_round()
    assert run.world.oracle.latest.phase == Phase.SWITCHED
    run.converge()


def leaving_node_dies_after_read_switch() -> None:
    """The leaving node never returns, so an operator force-removes it."""
    run = ScriptedRun(3)
    run.request_topology("n1", run.plan_removal("n3"))
    run.run_until(Phase.PENDING, 2)
    while run.world.oracle.latest.phase == Phase.PENDING:
        run.run_lossless_round()
    run.world.crash("n3")
    run.world.hosts["n3"].gone = True
    run.converge()


def pending_replica_loses_disk_while_streaming() -> None:
    """The streamed data is lost, so the new disk must be admitted and bootstrapped again."""
    run = ScriptedRun(4, uniform_placement(("n1", "n2", "n3")))
    run.request_topology("n1", plan_move(run, uniform_placement(("n1", "n2", "n4"))))
    run.run_until(Phase.PENDING, 2)
    run.world.replace_disk("n4", DiskImage(), run.initial)
    run.converge()


def only_node_that_knows_decision_is_removed() -> None:
    """n1 holds the tie-breaking vote and finalizes its own removal, which n2 does not learn."""
    run = ScriptedRun(2)
    run.request_topology("n1", run.plan_removal("n1"))
    run.run_until(Phase.PENDING, 2)
    while run.world.oracle.latest.phase != Phase.STABLE:
        run.world.time_s += 0.25
        for name in ("n1", "n2"):
            run.world.tick(name)
            if run.world.oracle.latest.phase != Phase.STABLE:
                run.deliver_among("n1", "n2", exclude=())
    run.world.messages.clear()
    run.retire()
    run.converge()
