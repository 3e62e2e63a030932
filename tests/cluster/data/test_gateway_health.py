"""Tests that `status` and `doctor` report a gateway that runs but cannot serve requests."""

from collections.abc import Iterator

import psutil
import pytest

import kvctl
from kvctl.cluster.home import Home
from kvctl.errors import ExitCode
from tests.cli.cli_run import Command
from tests.cluster.data.test_http_gateway import call
from tests.support.ports import free_ports


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[kvctl.Cluster]:
    with kvctl.Cluster(nodes=1) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        yield cluster


def gateway_findings(cluster: kvctl.Cluster, *, fix: bool = False) -> list[str]:
    findings = Home(cluster.home).doctor(fix=fix)
    return [finding.message for finding in findings if finding.kind == "failing_gateway"]


def test_a_hung_gateway_is_reported_and_restarted(
    cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = Command(monkeypatch)
    cluster.set_gateway(kvctl.GatewaySettings(port=free_ports(1)[0]))
    assert run("status", "-o", "json").document["failing"] == []
    psutil.Process(cluster.gateway().pid).suspend()
    with monkeypatch.context() as patch:
        patch.setattr("kvctl.cluster.monitoring.gateway_health.PROBE_TIMEOUT_S", 0.05)
        assert run("status", "-o", "json").document["failing"] == ["gateway"]
        assert run("gateway", "status").code == ExitCode.NO
        [message] = gateway_findings(cluster, fix=True)
    assert "does not respond" in message
    assert run("gateway", "status").code == ExitCode.DONE


@pytest.mark.long
def test_a_gateway_that_cannot_reach_the_nodes_is_reported_unless_they_are_down(
    cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    run, [port] = Command(monkeypatch), free_ports(1)
    # A client caches a node's public key, so the gateway keeps the wrong one that it reads here.
    key_file = cluster.directory.keys / "n1.key"
    cluster.set_http_gateway(kvctl.HttpGatewaySettings(port=port))
    key = key_file.read_bytes()
    key_file.write_bytes((cluster.directory.keys / "client.key").read_bytes())
    assert call(port, "GET", "/health").status == 503
    key_file.write_bytes(key)
    assert run("status", "-o", "json").document["failing"] == ["http-gateway"]
    [message] = gateway_findings(cluster, fix=True)
    assert "cannot reach any node" in message
    assert call(port, "GET", "/health").status == 200
    cluster.kill("n1")
    assert gateway_findings(cluster) == []
