"""Tests that every interface applies `allow_stale`, and that kvctl never acts on a stale read.

`tests/scenarios/requests/test_stale_reads.py` covers the client's rules.
"""

import asyncio
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from http.client import HTTPConnection, HTTPResponse
from itertools import count, islice

import pytest
import redis

import kvctl
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import GatewaySettings
from tests.support.waiting import DEADLINE_S


class Outage:
    """Five nodes, and a value and a counter whose only running primary replica is n3."""

    def __init__(self, cluster: kvctl.Cluster) -> None:
        self.cluster = cluster
        client = cluster.client()
        owners_of = client.describe().owners_of
        keys = (f"k{number}" for number in count())
        on_first_three = (key for key in keys if set(owners_of(key.encode())) == {"n1", "n2", "n3"})
        self.key, self.counter = islice(on_first_three, 2)
        client.put(self.key, "alice", w="all")
        client.increment(self.counter, w="all")
        cluster.set_gateway(GatewaySettings(port=0))
        cluster.set_http_gateway(HttpGatewaySettings(port=0))
        cluster.kill("n1", "n2")
        cluster.wait("noticed")

    def run(self, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        directory = self.cluster.directory
        return subprocess.run(
            [sys.executable, "-m", "kvctl", "-c", self.cluster.config.name, *arguments],
            env={**os.environ, "KVCTL_HOME": str(directory.home)},
            input=stdin,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )

    def redis(self) -> redis.Redis:
        return redis.Redis("127.0.0.1", self.cluster.gateway().port)

    def http_get(self, query: str = "") -> tuple[HTTPResponse, bytes]:
        connection = HTTPConnection("127.0.0.1", self.cluster.http_gateway().port)
        try:
            connection.request("GET", f"/kv/{self.key}{query}")
            response = connection.getresponse()
            return response, response.read()
        finally:
            connection.close()


@pytest.fixture(scope="module")
def shared_outage() -> Iterator[Outage]:
    with kvctl.Cluster(nodes=5) as cluster:
        yield Outage(cluster)


@pytest.fixture
def off(shared_outage: Outage) -> Outage:
    shared_outage.cluster.change_settings({"allow_stale": False})
    return shared_outage


@pytest.fixture
def on(shared_outage: Outage) -> Outage:
    shared_outage.cluster.change_settings({"allow_stale": True})
    return shared_outage


def test_the_last_running_replica_answers_a_client_that_allows_it() -> None:
    with kvctl.Cluster(nodes=3) as cluster:
        cluster.client().put("k", "alice", w="all")
        cluster.kill("n1", "n2")
        with pytest.raises(kvctl.UnavailableError):
            cluster.client().get("k")
        result = cluster.client(allow_stale=True).get("k")
    assert (result.value, result.possibly_stale) == (b"alice", True)
    assert result.missing_primaries == ("n1", "n2")


@pytest.mark.ci
def test_a_refused_get_names_the_option_that_makes_it_succeed(off: Outage) -> None:
    refused = off.run("get", off.key)
    assert (refused.returncode, "--allow-stale" in refused.stderr) == (3, True)
    stale = off.run("get", off.key, "--allow-stale", "-q")
    assert (stale.returncode, stale.stdout) == (0, "alice")
    assert "n1, n2" in stale.stderr

    response, body = off.http_get()
    assert (response.status, b"?allow_stale=true" in body) == (503, True)
    response, body = off.http_get("?allow_stale=true")
    assert (body, response.getheader("X-Kvctl-Possibly-Stale")) == (b"alice", "true")
    assert off.http_get("?allow_stale=maybe")[0].status == 400


@pytest.mark.ci
def test_a_gateway_can_allow_stale_reads_for_its_own_clients(off: Outage) -> None:
    for gateway in ("redis", "http"):
        off.run("gateway", gateway, "--allow-stale")
    with off.redis() as connection:
        assert connection.get(off.key) == off.http_get()[1] == b"alice"
    assert off.http_get("?allow_stale=false")[0].status == 503
    for gateway in ("redis", "http"):
        off.run("gateway", gateway, "--no-allow-stale")
    with off.redis() as connection, pytest.raises(redis.RedisError, match="quorum"):
        connection.get(off.key)
    assert off.http_get()[0].status == 503


@pytest.mark.ci
def test_every_interface_follows_the_cluster(on: Outage) -> None:
    async def read() -> kvctl.GetResult:
        async with on.cluster.async_client() as client:
            return await client.get(on.key)

    assert on.cluster.client().get(on.key).possibly_stale
    assert asyncio.run(read()).possibly_stale
    assert on.run("get", on.key, on.counter).stdout == f"{on.key}\talice\n{on.counter}\t1\n"
    assert on.http_get()[1] == b"alice"
    with on.redis() as connection:
        assert connection.mget(on.key, on.counter) == [b"alice", b"1"]
        [(_, sibling)] = connection.execute_command("KV.SIBLINGS", on.key)
        assert sibling == b"alice"
    assert "possibly stale copy on n3" in " ".join(on.run("why", on.key).stdout.split())
    with pytest.raises(kvctl.UnavailableError):
        on.cluster.client(allow_stale=False).get(on.key)


@pytest.mark.ci
def test_the_preview_of_a_partition_counts_the_stale_reads(on: Outage) -> None:
    outlook = json.loads(on.run("isolate", "n3", "--dry-run", "-o", "json").stdout)
    assert all(side["reads_stale"] for side in outlook["sides"])


@pytest.mark.ci
def test_commands_that_act_on_a_read_still_need_a_quorum(on: Outage) -> None:
    assert on.run("update", on.key, "--", "tr", "a-z", "A-Z").returncode == 3
    assert on.run("resolve", on.key).returncode == 3
    record = json.dumps({"key": on.counter, "type": "counter", "total": 50})
    assert "read quorum not met" in on.run("load", stdin=record).stderr
    # The lines of a batch share a client.
    batch = on.run("batch", stdin=f"get {on.key}\nupdate {on.key} -- tr a-z A-Z\n")
    assert (batch.stdout, batch.returncode != 0) == ("alice\n", True)
    with on.redis() as connection:
        for command in (["EXPIRE", on.key, 60], ["DEL", on.key], ["KV.CONTEXT", on.key]):
            with pytest.raises(redis.RedisError, match="quorum"):
                connection.execute_command(*command)
        assert connection.mget(on.key, on.counter) == [b"alice", b"1"]
