"""Tests that the health checks notice what only a client would, and leave no trace."""

import json
import socket
from collections.abc import Iterator
from urllib.request import urlopen

import pytest

from kvctl.api import Cluster
from kvctl.cluster.engine import BuiltinEngine
from kvctl.demos.command_executor import run_on_engine
from kvctl.engine.base import EngineOptions
from kvctl.gateway.gateway_types import HTTP
from kvctl.gateway.http_settings import HttpGatewaySettings

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def shared_cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster: Cluster) -> Iterator[Cluster]:
    yield shared_cluster
    shared_cluster.heal()


def status(cluster: Cluster, *options: str):
    engine = BuiltinEngine(EngineOptions(cluster.name, home=cluster.directory.home))
    return run_on_engine(engine, ["status", *options], b"")


@pytest.mark.parametrize(
    ("links", "effect", "symptom", "lacks_quorum"),
    [
        ("client<>*", "drop", "n1,n2,n3 are not responding to clients", True),
        ("*>client", "reset", "n1,n2,n3 are not responding to clients", True),
        ("client>n2", "drop", "n2 is not responding to clients", False),
    ],
)
def test_the_checks_fail_if_clients_cannot_get_through(
    cluster: Cluster, links: str, effect: str, symptom: str, lacks_quorum: bool
) -> None:
    cluster.link(links, hidden=True, **{effect: True})
    checked = status(cluster, "--check", "--timeout", "1s")
    assert (checked.code, f"--check failed: {symptom}" in checked.stderr) == (1, True)
    assert effect not in checked.stderr
    assert status(cluster, "--check-quorum", "--timeout", "1s").code == lacks_quorum
    assert symptom not in status(cluster).stderr
    assert [fault.hits for fault in cluster.heal()] == [0]
    assert status(cluster, "--check").code == 0


@pytest.mark.ci
def test_the_api_and_the_http_gateway_agree_with_the_check(cluster: Cluster) -> None:
    pytest.importorskip("aiohttp")
    cluster.set_http_gateway(HttpGatewaySettings(port=0))

    def verdicts() -> tuple[bool, str]:
        with urlopen(f"http://127.0.0.1:{cluster.http_gateway().port}/health") as response:
            return cluster.status().healthy, json.load(response)["status"]

    assert verdicts() == (True, "ok")
    cluster.link("client<>n1", drop=True, hidden=True)
    assert verdicts() == (False, "degraded")
    # Plain `status` sends this request, so it must not wait for a probe of the nodes.
    with socket.create_connection(("127.0.0.1", cluster.http_gateway().port)) as connection:
        connection.sendall(HTTP.probe)
        with connection.makefile("rb") as response:
            assert b'"ok"' in response.read()


def counts(cluster: Cluster) -> list[object]:
    snapshots = (node.snapshot for node in cluster.status(probe=False).nodes)
    return [
        (node.requests, node.recent_failures, sum(node.transport.clients.dropped.values()))
        for node in snapshots
    ]


@pytest.mark.parametrize("links", ["client>*", "*>client"])
def test_a_slow_response_passes_and_its_repeats_are_not_counted(
    cluster: Cluster, links: str
) -> None:
    cluster.link(links, delay="600ms")
    before = counts(cluster)
    assert cluster.status().healthy
    assert cluster.status().healthy  # The first check's repeated probes end meanwhile.
    assert counts(cluster) == before


def test_a_probe_does_not_use_up_a_counted_fault(cluster: Cluster) -> None:
    cluster.link("client<>*", drop=True, first=1)
    before = counts(cluster)
    assert status(cluster, "--check").code == 0
    assert counts(cluster) == before
    assert [fault.hits for fault in cluster.faults()] == [0]
