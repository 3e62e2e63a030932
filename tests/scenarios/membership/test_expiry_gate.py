"""Tests that expiry is enabled once every member supports it, and then stays enabled."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.membership.feature_gate import FeatureGate
from kvctl_node.protocol.client_messages import ClientExpiringPut, ClientPut, PutDone
from kvctl_node.protocol.peer_messages import FeatureSupport
from tests.scenarios.repair.helpers import records_on_all_nodes, restart, wipe
from tests.scenarios.responses import failure_kind


@pytest.fixture
def old(monkeypatch):
    """The names of the nodes that report no support, as release 0.3.0 does."""
    names, report = {"n3"}, FeatureGate.report.fget

    def report_by_release(gate):
        return FeatureSupport.UNSUPPORTED if gate._ring.name in names else report(gate)

    monkeypatch.setattr(FeatureGate, "report", property(report_by_release))
    return names


def put(cluster, via):
    return cluster.put(via, "k", "v", expires_ms=cluster.wall_ms + 60_000, w=1)


def test_an_expiring_put_is_a_message_of_its_own():
    assert ClientExpiringPut.__struct_config__.tag not in range(1, 8), "the tags of 0.3.0"
    assert "expires_ms" not in ClientPut.__struct_fields__


def test_a_new_cluster_accepts_expiry_before_all_members_have_reported(monkeypatch):
    start = SimulatedCluster.start
    monkeypatch.setattr(SimulatedCluster, "start", lambda self, n: n == "n3" or start(self, n))
    cluster = SimulatedCluster(3)
    restart(cluster, "n1")
    cluster.run_for(1)
    assert isinstance(put(cluster, "n1"), PutDone)


def test_one_older_member_blocks_expiry_even_while_it_is_down(old):
    cluster = SimulatedCluster(3)
    assert failure_kind(put(cluster, "n1")) == FailureKind.UNAVAILABLE
    cluster.kill("n3")
    restart(cluster, "n1")
    cluster.run_for(2)
    rejection = put(cluster, "n1")
    assert failure_kind(rejection) == FailureKind.UNAVAILABLE and "n3" in rejection.message
    assert not any(records_on_all_nodes(cluster, "k"))
    assert isinstance(cluster.put("n1", "k", "permanent"), PutDone)


def test_the_last_upgrade_enables_expiry_durably(old):
    cluster = SimulatedCluster(3)
    old.clear()
    restart(cluster, "n3")
    cluster.run_for(2)
    assert all(isinstance(put(cluster, name), PutDone) for name in cluster.hosts)
    cluster.kill("n3")
    restart(cluster, "n1")
    wipe(cluster, "n2")
    cluster.run_for(2)
    assert cluster.node("n1").parts.membership.expiry.is_open
    assert cluster.node("n2").parts.membership.expiry.is_open, "a new disk learns it from a peer"
