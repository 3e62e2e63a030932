"""Tests for clients and gateways that are idle while the cluster's membership changes."""

import asyncio
import socket

import psutil
import pytest

import kvctl
from kvctl.gateway.settings import HOST
from tests.cluster.data.test_http_gateway import call
from tests.support.ports import free_ports
from tests.support.waiting import wait_until


@pytest.mark.long
def test_idle_clients_and_gateways_find_the_nodes_that_replaced_all_others() -> None:
    with kvctl.Cluster(nodes=1) as cluster:
        redis_port, http_port = free_ports(2)
        cluster.set_gateway(kvctl.GatewaySettings(port=redis_port))
        cluster.set_http_gateway(kvctl.HttpGatewaySettings(port=http_port))
        unused, used, pinned = cluster.client(), cluster.client(), cluster.client()
        batch = cluster.client().batch()
        asynchronous = kvctl.connect_async(cluster.name, home=cluster.home)
        for _ in range(5):
            used.put("k", "v")
            asyncio.run(asynchronous.get("k"))
        # The Redis gateway refreshes its topology even while it is idle, unless it is suspended.
        redis_gateway = psutil.Process(cluster.gateway().pid)
        redis_gateway.suspend()
        try:
            successor = cluster.add_node()
            cluster.remove_node("n1")
        finally:
            redis_gateway.resume()

        assert unused.get("k").value == b"v"
        assert used.put("other", "v").coordinator == successor
        assert pinned.get("k", via=successor).value == b"v"
        assert batch.get("k").result().value == b"v"
        assert asyncio.run(asynchronous.get("k")).value == b"v"
        asynchronous.close()
        assert call(http_port, "GET", "/kv/k").body == b"v"
        wait_until(lambda: call(http_port, "GET", "/health").json().get("status") == "ok")
        with socket.create_connection((HOST, redis_port), timeout=30) as connection:
            connection.sendall(b"GET k\r\n")
            assert connection.recv(1024) == b"$1\r\nv\r\n"


@pytest.mark.ci
def test_an_idle_client_resolves_a_named_quorum_with_the_current_replication_factor(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("kvctl.client.topology_refresh.STALE_AFTER_S", 0.0, raising=False)
    with kvctl.Cluster(nodes=1) as cluster:
        client = cluster.client()
        asynchronous = kvctl.connect_async(cluster.name, home=cluster.home)
        cluster.add_node()
        assert len(client.put("k", "v", w="all").acked) == 2
        assert len(asyncio.run(asynchronous.put("k", "v", w="all")).acked) == 2
        asynchronous.close()
