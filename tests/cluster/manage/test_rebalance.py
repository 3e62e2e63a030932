"""Tests for bootstrapping and decommissioning real nodes while clients write and read."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import kvctl
from kvctl.cluster.home import Home
from kvctl.cluster.membership.local_deployment import LocalDeployment, start_new_nodes
from kvctl.cluster.membership.lost_nodes import declare_lost
from kvctl.cluster.state.locked_state import LockedState, lock_cluster
from kvctl.engine.caller import Caller
from kvctl.engine.change_request import bootstrap_request, decommission_request
from kvctl.engine.up_options import UpOptions
from kvctl.paths.lock import hold_lock
from kvctl_node.errors import UnavailableError
from tests.cluster.fast_timing import fast_config


def test_bootstrap_and_decommission_are_transparent_to_clients() -> None:
    finished = threading.Event()

    def write_and_read(cluster: kvctl.Cluster, worker: int) -> int:
        """Write values and read each one back. Return the number of writes."""
        writes = 0
        with cluster.client() as client:
            while not finished.wait(0.03) or not writes:
                key, value = f"{worker}-{writes % 40}", f"{writes}".encode()
                client.put(key, value)
                assert client.get(key).value == value
                writes += 1
        return writes

    config = fast_config(UpOptions(nodes=3))
    with kvctl.Cluster(config=config) as cluster, ThreadPoolExecutor(2) as workers:
        counts = [workers.submit(write_and_read, cluster, worker) for worker in range(2)]
        try:
            assert cluster.add_node(capacity=3.0) == "n4"
            shares = {node.id: node.share for node in cluster.status().nodes}
            cluster.remove_node("n1")
        finally:
            finished.set()
        assert all(count.result(timeout=30) for count in counts)
        assert abs(shares["n4"] - 1 / 3) < 0.01
        assert cluster.nodes == ("n2", "n3", "n4")
        left = {path.parent.name for path in cluster.directory.path.glob("*/n1*/")}
        assert left == {"history"}, "n1's data should be gone, and only its events should remain"

        cluster.remove_node(lost=True)
        assert len(cluster.running_pids()) == 3, "no names must not mean all nodes"

        cluster.kill("n3")
        waiting = workers.submit(cluster.wait, "ready", timeout_s=60)
        cluster.remove_node("n3", lost=True)
        waiting.result()  # The wait must ignore the node that was removed meanwhile.

        cluster.kill("n2")  # n2 has the tie-breaking vote, so n4 alone is not a quorum.
        by_force = decommission_request(cluster.config, ["n2"], gives_up=True, by_force=True)
        cluster.members.execute(by_force, timeout_s=30)
        assert cluster.nodes == ("n4",)
        assert cluster.client().get("0-0").found


@pytest.mark.ci
def test_force_removed_node_restarts_without_a_quorum_and_its_disk_is_kept() -> None:
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as cluster:
        directory = cluster.directory
        with LocalDeployment(directory, Caller()).lock() as locked:
            declare_lost(locked, ["n3"], timeout_s=30)  # As if the command were killed here.
        cluster.wipe("n1")  # n2 alone cannot vote to readmit n3.
        cluster.start("n3")
        cluster.wait("converged")
        cluster.remove_node("n3")
        assert (directory.path / "removed" / "n3.1").exists()


@pytest.mark.long
def test_change_admits_a_majority_of_wiped_disks_but_a_plan_does_not() -> None:
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as cluster:
        cluster.client().put("k", "v", w=3)
        cluster.wipe("n1", "n2")
        cluster.wait("converged")
        with pytest.raises(UnavailableError, match="too many nodes have new disks"):
            cluster.members.plan(decommission_request(cluster.config, ["n3"]))
        assert cluster.members.changes().epoch == 1
        cluster.remove_node("n3")
        assert cluster.client().get("k").value == b"v"


@pytest.mark.long
def test_doctor_removes_a_node_left_by_a_killed_command() -> None:
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=1))) as cluster:
        with lock_cluster(cluster.directory, Caller()) as state:
            start_new_nodes(state, bootstrap_request(cluster.config).joining, timeout_s=30)
        fixed = [finding for finding in Home(cluster.home).doctor(fix=True) if finding.fixed]
        assert [(finding.kind, finding.subject) for finding in fixed] == [("no_member", "n2")]
        assert cluster.nodes == ("n1",)


@pytest.mark.ci
def test_up_cleans_up_after_an_interrupted_membership_change() -> None:
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as cluster:
        new = bootstrap_request(cluster.config).joining
        with hold_lock(cluster.directory.lock_path, wait_s=10):
            state = LockedState(cluster.directory, cluster.config)
            start_new_nodes(state, new, timeout_s=30)
        assert cluster.nodes == ("n1", "n2", "n3", "n4")
        report = cluster.up()
        assert cluster.nodes == ("n1", "n2", "n3")
        assert report.announcements == (), "removed nodes should not be mentioned"

        members = cluster.members
        members.begin(decommission_request(cluster.config, ["n1"]))
        cluster.up()
        cluster.wait("converged")
        assert cluster.nodes == ("n2", "n3")
