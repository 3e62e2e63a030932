"""Tests that a cluster that restarts during a removal serves writes as soon as it is ready."""

import pytest

from kvctl.cluster.processes.readiness import check_read_quorums, check_readiness
from kvctl.engine.change_request import decommission_request
from kvctl.processes.discovery import ProcessIdentity
from kvctl_node.protocol.client_messages import Failed
from kvctl_node.topology.cluster_map import Phase
from tests.simulation.operator.interruptions import InterruptibleCluster

pytestmark = pytest.mark.slow
STAYING, LEAVING = ["n1", "n2", "n3"], ["n4", "n5"]


def is_ready(cluster):
    names = cluster.config.names
    snapshots = {name: cluster.node(name).snapshot(cluster.now) for name in names}
    processes = {name: ProcessIdentity(1, 0.0, snapshots[name].nonce) for name in names}
    return not (
        check_readiness(names, processes, snapshots)
        or check_read_quorums(cluster.config, snapshots)
    )


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("is_lost", [True, False])
@pytest.mark.parametrize("phase", list(Phase), ids=lambda phase: phase.name)
def test_ready_cluster_accepts_writes_whichever_phase_was_interrupted(phase, is_lost, seed):
    cluster = InterruptibleCluster(5, seed)
    with cluster.driver:
        if is_lost:
            cluster.run_only(STAYING)
        cluster.latency_s = (0.02, 0.04)
        cluster.members.begin(decommission_request(cluster.config, LEAVING, gives_up=is_lost))
        assert cluster.run_until(lambda: cluster.topology("n1").phase == phase)
        cluster.run_only(())
        for name in cluster.config.names:
            cluster.hosts[name].retired = False
            cluster.start(name)
        assert cluster.run_until(lambda: is_ready(cluster))

        requests = [cluster.put_request(f"key{number}", "v") for number in range(30)]
        for request in requests:
            cluster.send("n2", request)
        replies = [cluster.await_reply(request.id) for request in requests]
        assert not {reply.message for reply in replies if isinstance(reply, Failed)}
