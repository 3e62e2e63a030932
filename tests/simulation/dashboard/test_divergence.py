"""Tests that the dashboard tells replicas that differ from writes in flight."""

from itertools import count

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.merkle.divergence import DivergenceDetector
from kvctl.dashboard.model.convergence import Convergence, SyncState, convergence
from kvctl_node.config import RepairConfig
from kvctl_node.protocol.admin_messages import HINTS_HOLD, REPAIR
from tests.support.observed_cluster import ObservedCluster
from tests.support.simulated_disks import primary_records

PARTITIONS = 8


class CheckedCluster(ObservedCluster):
    """Three nodes without hint delivery or background repair."""

    def __init__(self) -> None:
        repair = RepairConfig(compare_interval_ms=0)
        super().__init__(3, r=1, w=1, partitions=PARTITIONS, repair=repair)
        self.detector = DivergenceDetector(PARTITIONS, 2000)
        self.numbers = count()
        for name in self.running():
            self.command(name, HINTS_HOLD)

    def check(self, *, is_busy: bool = False) -> Convergence:
        """Let a second pass and check, with writes to a hot key and new keys in flight if busy."""
        self.run_for(1.0)
        if is_busy:
            for key in ("hot", *(f"new{next(self.numbers)}" for _ in range(2))):
                self.send("n2", self.put_request(key, str(next(self.numbers))))
            before = primary_records(self, "hot")
            assert self.run_until(lambda: primary_records(self, "hot") != before)
        view = self.poll()
        report = self.detector.check(self.admin, serving_nodes(view), (), self.wall_ms)
        self.view = reduce(view, report)
        return convergence(self.view)

    def write_without(self, nodes: list[str], via: str, keys: list[str]) -> set[int]:
        """Write keys that `nodes` miss, and return their ranges."""
        self.isolate(nodes)
        self.run_for(5.0)
        for key in keys:
            self.put(via, key, "value")
        self.run_for(5.0)
        self.heal()
        self.run_for(2.0)
        return {self.ring.partition_of(key.encode()) for key in keys}


def test_writes_in_flight_are_never_a_divergence() -> None:
    cluster = CheckedCluster()
    states = {cluster.check(is_busy=True).state for _ in range(12)}
    assert states == {SyncState.IN_FLIGHT}
    assert cluster.check().state is SyncState.CONVERGED


def test_missed_writes_are_found_under_traffic_and_fall_to_zero_with_a_repair() -> None:
    cluster = CheckedCluster()
    ranges = cluster.write_without(["n3"], "n1", ["a", "b", "c", "d", "e"])
    assert cluster.check().state is SyncState.CHECKING
    cluster.check()
    sync = cluster.check()
    assert (sync.differing, sync.ranges) == ({("n1", "n3"), ("n2", "n3")}, len(ranges))
    assert sync.behind == sync.nodes_to_repair == {"n3"}
    for _ in range(3):
        assert cluster.check(is_busy=True).ranges == len(ranges)
    cluster.command("n3", REPAIR)
    cluster.run_for(5.0)
    assert convergence(cluster.poll()).state is SyncState.CONVERGED


def test_the_only_replica_with_a_write_is_not_behind() -> None:
    cluster = CheckedCluster()
    cluster.write_without(["n3"], "n3", ["a"])
    *_, sync = (cluster.check() for _ in range(3))
    assert (sync.behind, sync.nodes_to_repair) == ({"n1", "n2"}, {"n3"})
