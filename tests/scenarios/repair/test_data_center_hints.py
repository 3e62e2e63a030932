"""Tests for hints that target a data center, checked by the simulation oracle."""

from collections.abc import Sequence

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from tests.simulation.world.checked_hosts import CheckedHosts
from tests.simulation.world.violation import Violation
from tests.support.simulated_disks import primary_records

KEY = "k"


class CheckedCluster(SimulatedCluster, CheckedHosts):
    """Two data centers, where b has two replicas of the key and one node that is not a replica."""

    def __init__(self) -> None:
        super().__init__(dc="aaabbb", replicas={"a": 3, "b": 2})
        self.replicas_in_b = [name for name in primary_records(self, KEY) if name > "n3"]

    def put_in_a(self) -> None:
        """Write the key while data center b is partitioned away."""
        self.isolate({"n1", "n2", "n3"})
        self.run_for(10)
        assert isinstance(self.put("n1", KEY, "v", w=ConsistencyLevel.LOCAL), PutDone)
        assert self.targets() == ["@b"]

    def targets(self) -> list[str]:
        """Return the targets of all committed hints."""
        return sorted(
            target for host in self.hosts.values() for target, _ in host.storage.hints.committed
        )


def test_dc_hint_splits_into_node_hints_while_replicas_are_down() -> None:
    cluster = CheckedCluster()
    cluster.put_in_a()
    for name in cluster.replicas_in_b:
        cluster.kill(name)
    cluster.heal()
    assert cluster.run_until(lambda: cluster.targets() == sorted(cluster.replicas_in_b), 10)
    for name in cluster.replicas_in_b:
        cluster.start(name)
    assert cluster.run_until(lambda: not cluster.targets(), 30)
    assert all(primary_records(cluster, KEY).values())


@pytest.mark.parametrize("away", [1, 2])
def test_oracle_detects_replica_omitted_from_hint_split(
    away: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The oracle must detect an omitted replica even if another replica has received the write."""
    replace = HintedHandoff._replace_hint

    def omit_first(self, hint, missed_by: Sequence[str], now) -> list[str] | None:
        return replace(self, hint, missed_by[1:], now)

    monkeypatch.setattr(HintedHandoff, "_replace_hint", omit_first)
    cluster = CheckedCluster()
    cluster.put_in_a()
    for name in cluster.replicas_in_b[:away]:
        cluster.kill(name)
    cluster.heal()
    with pytest.raises(Violation, match="n1 dropped an undelivered hint for @b"):
        cluster.run_for(10)
