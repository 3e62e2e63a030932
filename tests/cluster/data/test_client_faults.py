"""Faults on the links between the applications and the built-in engine, with real processes."""

import asyncio
import json

import pytest

from kvctl import Cluster, IndeterminateError, InvalidRequestError, UnavailableError
from kvctl.dashboard.node_queries import Lookups
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from kvctl.errors import ExitCode
from kvctl_node.protocol.admin_messages import FAULTS
from kvctl_node.protocol.client_messages import HEALTH_CHECK_PREFIX
from tests.cli.cli_run import Command

pytestmark = pytest.mark.slow

SHORT_S = 0.5
"""The timeout of a request that is expected to get no response."""


@pytest.fixture(scope="module")
def running():
    with Cluster(nodes=3) as cluster:
        yield cluster


@pytest.fixture
def cluster(running):
    yield running
    running.heal()


def hits(cluster):
    return sum(fault.hits for fault in cluster.faults())


def test_a_delay_holds_back_the_request_and_the_reply(cluster):
    client = cluster.client()
    with cluster.link("client<>*", delay="50ms"):
        client.put("delayed", b"v")
        assert hits(cluster) == 2
    with cluster.link("*>client", delay="30s"), pytest.raises(UnavailableError):
        client.get("delayed", timeout_s=SHORT_S)
    assert client.get("delayed").value == b"v"


@pytest.mark.sample(every=3)
@pytest.mark.parametrize("effect", ["drop", "reset"])
@pytest.mark.parametrize(("link", "stored"), [("*>client", b"v"), ("client>*", None)])
def test_a_write_without_a_reply_has_an_unknown_outcome(cluster, link, stored, effect):
    client, key = cluster.client(), f"{link} {effect}"
    with cluster.link(link, **{effect: True}), pytest.raises(IndeterminateError):
        client.put(key, b"v", timeout_s=SHORT_S)
    assert client.get(key, r=3).value == stored


def test_a_reset_repeats_no_increment_and_fails_a_read_without_a_timeout(cluster):
    client = cluster.client(timeout_s=3600)
    with cluster.link("*>client", reset=True):
        with pytest.raises(IndeterminateError):
            client.increment("orders", timeout_s=SHORT_S)
        with pytest.raises(UnavailableError, match="n1 reset the connection"):
            client.get("orders")
    assert client.get("orders", r=3).value == b"1"


def test_the_asyncio_client_loses_its_reply_too(cluster):
    async def run():
        async with cluster.async_client() as client:
            with cluster.link("*>client", drop=True), pytest.raises(IndeterminateError):
                await client.put("async", b"v", timeout_s=SHORT_S)
            return (await client.get("async", r=3)).value

    assert asyncio.run(run()) == b"v"


def test_a_client_fails_over_from_the_one_node_that_it_cannot_reach(cluster):
    client = cluster.client()
    with cluster.link("client<>n1", reset=True):
        with pytest.raises(UnavailableError):
            client.get("absent", via="n1")
        assert [client.get(f"absent{number}").value for number in range(10)] == [None] * 10


@pytest.mark.parametrize("link", ["*>client", "client>*"])
def test_a_counted_fault_spares_health_checks(cluster, link):
    cluster.link(link, reset=True, first=1)
    assert not cluster.client().get(HEALTH_CHECK_PREFIX + b"1", via="n1").found
    assert hits(cluster) == 0


def test_management_is_exempt(cluster):
    fault = cluster.link("client<>*", drop=True)
    assert [node.state for node in cluster.status().nodes] == ["up"] * 3
    cluster.wait("converged")
    cluster.wait("noticed")
    assert cluster.client().describe().members == ("n1", "n2", "n3")
    assert (
        Lookups(open_engine(EngineOptions(cluster.name, home=cluster.home))).conflicts().keys == ()
    )
    assert [(healed.id, healed.hits) for healed in cluster.heal()] == [(fault, 0)]


def test_the_wildcard_matches_only_nodes(cluster):
    with cluster.link("n1<>*", delay="1ms") as injected:
        assert {end for link in injected.fault.links for end in link} == {"n1", "n2", "n3"}


@pytest.mark.parametrize(
    ("link", "options", "message"),
    [
        ("client>*", {"loss": "10%"}, "TCP stream"),
        ("client>*", {"dup": "10%"}, "TCP stream"),
        ("*>client", {"kind": "put"}, "TCP stream"),
        ("*>client", {"kind": "put", "reset": True}, "TCP stream"),
        ("*>client,n1>n2", {"first": 1}, "together"),
        ("n1>n2", {"reset": True}, "only to client links"),
        ("client<>*", {"reset": True, "delay": "1s"}, "cannot be combined"),
        ("client<>client", {"drop": True}, "invalid link"),
    ],
)
def test_an_effect_that_does_not_fit_the_link_is_rejected(cluster, link, options, message):
    with pytest.raises(InvalidRequestError, match=message):
        cluster.link(link, **options)
    assert cluster.faults() == ()


def test_the_cli_reports_an_unknown_outcome_and_lists_the_fault(cluster, monkeypatch):
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
    run = Command(monkeypatch)
    assert run("link", "*>client", "--reset").code == ExitCode.DONE
    assert run("put", "cli", "v", "--timeout", "500ms").code == 4
    for management in (["status"], ["ring"], ["where", "cli"], ["gossip"], ["hints"], ["repair"]):
        assert run(*management).code == ExitCode.DONE, management
    [fault] = json.loads(run("faults", "-o", "json").stdout)["faults"]
    assert fault["reset"] is True and fault["hits"] > 0
    assert run("heal").code == ExitCode.DONE
    assert run("get", "cli").stdout.strip() == b"v"


@pytest.mark.long
def test_a_fault_covers_a_new_node_and_survives_a_restart():
    with Cluster(nodes=1) as cluster:
        cluster.link("client<>*", reset=True)
        cluster.add_node()
        cluster.restart("n1")
        for node in ("n1", "n2"):
            with pytest.raises(UnavailableError, match="reset the connection"):
                cluster.client().get("k", via=node)


@pytest.mark.long
@pytest.mark.parametrize("link", ["*>client", "client>*"])
def test_nodes_share_the_count_of_a_fault(cluster, link):
    client = cluster.client()
    cluster.link(link, reset=True, first=2)
    for node in ("n1", "n2"):
        with pytest.raises(IndeterminateError):
            client.increment(link, via=node)
    client.increment(link, via="n3")
    assert client.get(link, r=3).value == (b"3" if link == "*>client" else b"1")
    with cluster.admin_client() as nodes:
        assert sum(answer.faults[0].hits for answer in nodes.broadcast(FAULTS).values()) == 2
