"""Tests that `Cluster.reset` leaves a cluster that behaves like a new one."""

import time

import pytest

from kvctl.api import Cluster
from kvctl_node.protocol.host_fault import MACHINE_FAULT, MachineFault
from tests.support.waiting import attempts

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def running():
    with Cluster(nodes=3) as cluster:
        yield cluster


@pytest.fixture
def cluster(running):
    running.reset()
    return running


def test_a_blind_put_has_no_sibling_from_before_the_reset(cluster):
    client, pids = cluster.client(), cluster.running_pids()
    client.put("k", "old")
    cluster.flush()
    cluster.reset()
    client.put("k", "new", blind=True, via="n1")
    [version] = client.get("k", r=3).siblings
    assert (version.value, version.dot) == (b"new", ("n1", 1))
    assert cluster.running_pids() == pids


@pytest.mark.ci
@pytest.mark.sample("True")
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_context_from_before_the_reset_supersedes_nothing(cluster, is_killed):
    client = cluster.client()
    context = client.put("k", "old", via="n1").context
    if is_killed:
        cluster.kill("n1")
    cluster.reset()
    client.put("k", "new", via="n1")
    client.put("k", "stale", context=context, via="n2")
    assert sorted(client.get("k", r=3).values) == [b"new", b"stale"]


def test_reset_ends_every_fault(cluster):
    cluster.partition("n1", "n2")
    with cluster.admin_client() as nodes:
        nodes.query({"n1": MachineFault(clock_offset_ms=3_600_000, disk_full=True)}, MACHINE_FAULT)
    cluster.pause("n2")
    cluster.kill("n3", for_s=600)
    cluster.reset()
    assert cluster.status().healthy and not cluster.faults()
    assert len(cluster.client().put("k", "v", w=3, mode="strict", via="n1").acked) == 3


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.parametrize(("skew", "is_reset"), [("7d", True), ("-7d", False)])
def test_a_ttl_is_correct_as_soon_as_a_clock_fault_has_been_undone(cluster, skew, is_reset):
    client = cluster.client()
    cluster.clock("n1", "n2", "n3", skew=skew)
    with cluster.admin_client() as nodes:
        for _ in attempts("the nodes to follow the skewed clocks"):
            snapshots = nodes.connections.query_status(nodes.names, timeout_s=5)
            if not any(node.clock_correction_ms for node in snapshots.values()):
                break
    client.put("k", "makes the client follow the wrong time")
    if is_reset:
        cluster.pause("n1", "n2")
        cluster.reset(purge=False)
    else:
        cluster.heal()
    client.put("lease", "v", ttl_s=600)
    [version] = client.get("lease").siblings
    assert version.expires_ms / 1000 == pytest.approx(time.time(), abs=3600)


@pytest.mark.long
def test_a_node_restarts_without_a_rebuild_after_a_reset(cluster):
    cluster.restart("n1")
    cluster.reset()
    cluster.kill("n1")
    assert cluster.up().announcements == ()


@pytest.mark.long
def test_reset_keeps_an_added_node():
    with Cluster(nodes=1) as cluster:
        cluster.client().put("k", "v")
        cluster.add_node()
        cluster.reset()
        client = cluster.client()
        assert client.describe().members == ("n1", "n2")
        assert not client.get("k", r="all").siblings
