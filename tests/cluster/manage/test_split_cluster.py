"""Tests for `status`, `doctor` and `recover` on real nodes that are split or cannot rebuild."""

from collections.abc import Iterator

import pytest

import kvctl
from kvctl.cluster.home import Home
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.engine.change_request import decommission_request
from kvctl.engine.reports import DoctorFinding
from kvctl.engine.up_options import UpOptions
from kvctl_node.protocol.admin_messages import LOST, LostRequest
from kvctl_node.storage.lost_found import LostFound
from tests.cluster.fast_timing import fast_config
from tests.support.waiting import wait_until

pytestmark = pytest.mark.ci


@pytest.fixture
def cluster() -> Iterator[kvctl.Cluster]:
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as cluster:
        yield cluster


def take_over(cluster: kvctl.Cluster, name: str) -> None:
    """Have a node mark the others as lost as release 0.12.0 did, and write a key through it."""
    others = tuple(other for other in cluster.nodes if other != name)
    cluster.stop(*cluster.nodes)
    cluster.start(name)
    with AdminClient(cluster.directory, cluster.config, timeout_s=30) as nodes:
        nodes.query_one(name, LOST, LostRequest(names=others, force_from=1))
    with cluster.client() as client:
        client.put(name, b"v", w=1, blind=True)


def doctor(cluster: kvctl.Cluster, *, fix: bool = False) -> list[DoctorFinding]:
    findings = Home(cluster.directory.home).doctor(fix=fix)
    return [finding for finding in findings if finding.kind != "orphan_process"]


@pytest.mark.parametrize("remedy", ["doctor", "start"])
def test_split_fails_the_health_check_until_it_is_fixed(
    cluster: kvctl.Cluster, remedy: str
) -> None:
    take_over(cluster, "n1")
    take_over(cluster, "n2")
    cluster.start("n1", "n3", wait=False)
    wait_until(lambda: all(node.state == "up" for node in cluster.status().nodes))
    status = cluster.status(timeout_s=30)
    assert status.split and not status.healthy
    if remedy == "doctor":
        assert ("split_cluster", True) in [
            (item.kind, item.fixed) for item in doctor(cluster, fix=True)
        ]
    else:
        cluster.start("n1")
    cluster.wait("converged", timeout_s=120)
    assert cluster.status(timeout_s=30).healthy
    with cluster.client() as client:
        assert [client.get(key).value for key in ("n1", "n2")] == [b"v", b"v"]


def test_overruled_disk_goes_to_lost_found(cluster: kvctl.Cluster) -> None:
    take_over(cluster, "n1")
    assert "lost" in cluster.status(timeout_s=30).node("n2").reason
    cluster.kill("n1")
    cluster.start("n2")
    change = decommission_request(cluster.config, ["n1", "n3"], gives_up=True, by_force=True)
    cluster.members.begin(change)
    cluster.members.wait_and_finalize(timeout_s=120)
    entries = LostFound(cluster.directory.path).entries()
    assert "n1" in [entry.note.node for entry in entries if entry.has_store()]


def test_doctor_explains_a_rebuild_that_waits_for_a_stopped_node(cluster: kvctl.Cluster) -> None:
    cluster.stop("n2")
    cluster.wipe("n1")
    [finding] = wait_until(lambda: doctor(cluster))
    assert (finding.kind, finding.subject, finding.informational) == ("rebuilding", "n1", True)
    assert "wiped" in finding.message and "n2" in finding.fix
