"""Tests of which state ends when a cluster stops, and which survives until its next start."""

from types import SimpleNamespace

import pytest

import kvctl
from kvctl.cluster.state.process_registry import Registry
from kvctl.engine.up_options import UpOptions
from kvctl.gateway.settings import GatewaySettings
from kvctl.processes.discovery import find_background_processes

pytestmark = pytest.mark.slow

HOUR_S = 3600


def observe(cluster):
    run = Registry(cluster.home).read(cluster.name)
    return SimpleNamespace(
        expiry=run.expiry,
        scheduled=[name for name in cluster.nodes if run.node(name).deferred],
        background=find_background_processes(cluster.directory.path),
        states=[node.state for node in cluster.status().nodes],
        gateway=cluster.gateway(),
    )


@pytest.fixture(scope="module")
def restart(tmp_path_factory):
    """A cluster that was stopped and started again, and its state at each stage."""
    cluster = kvctl.Cluster(nodes=3, name="shop", home=tmp_path_factory.mktemp("home"))
    try:
        cluster.start_all()
        cluster.client().put("k", "v", w=3)
        cluster.set_quorum(r=1)
        cluster.set_gateway(GatewaySettings(port=0))
        cluster.link("n1>n2", delay="1ms")
        cluster.up(UpOptions(ttl_s=HOUR_S))
        cluster.kill("n2", for_s=HOUR_S)
        cluster.pause("n3", for_s=HOUR_S)
        before = observe(cluster)
        cluster.down()
        stopped = observe(cluster)
        cluster.up()
        after = observe(cluster)
        yield SimpleNamespace(cluster=cluster, before=before, stopped=stopped, after=after)
    finally:
        cluster.remove()


@pytest.mark.ci
def test_the_ttl_ends(restart):
    assert restart.before.expiry is not None
    assert restart.stopped.expiry is None
    assert restart.after.expiry is None


def test_scheduled_recoveries_end(restart):
    assert restart.before.scheduled == ["n2", "n3"]
    assert restart.stopped.scheduled == []


def test_background_processes_end(restart):
    assert restart.before.background
    assert restart.stopped.background == []


def test_killed_and_paused_nodes_count_as_stopped(restart):
    assert restart.before.states[1:] == ["dead", "paused"]
    assert restart.stopped.states == ["stopped"] * 3
    assert sorted(restart.cluster.running_pids()) == ["n1", "n2", "n3"]


def test_the_gateway_stops_and_starts_with_the_cluster(restart):
    assert not restart.stopped.gateway.pid
    assert restart.after.gateway.pid


def test_data_settings_and_network_faults_survive(restart):
    cluster = restart.cluster
    assert cluster.client().get("k", r=3).value == b"v"
    assert cluster.client().describe().quorum.r == 1
    assert [fault.delay_ms for fault in cluster.faults()] == [1]
