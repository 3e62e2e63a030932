"""Tests that gateways with default settings serve their owner, and no other local user."""

import socket
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import psutil
import pytest

from kvctl import Cluster, GatewaySettings, HttpGatewaySettings, NodeStartError
from tests.support.other_user import connect_as_other_user, linux_only
from tests.support.waiting import wait_until

pytestmark = [linux_only, pytest.mark.slow]


@pytest.fixture(scope="module")
def cluster(two_nodes: Cluster) -> Iterator[Cluster]:
    pytest.importorskip("aiohttp")
    two_nodes.set_gateway(GatewaySettings(port=0))
    two_nodes.set_http_gateway(HttpGatewaySettings(port=0))
    with two_nodes.client() as client:
        client.put("diary", "mine")
    yield two_nodes
    two_nodes.set_gateway(None)
    two_nodes.set_http_gateway(None)


def connect_as_owner(port: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", port))


def exchange(connection: socket.socket, request: str) -> str:
    with connection, connection.makefile() as replies:
        connection.sendall(request.encode())
        connection.shutdown(socket.SHUT_WR)
        return replies.read()


def http(line: str, header: str = "Accept: */*") -> str:
    return f"{line} HTTP/1.1\r\nHost: localhost\r\n{header}\r\n\r\n"


def test_the_owner_needs_no_secret(cluster: Cluster) -> None:
    commands = "GET diary\nRESET\nAUTH app anything\nGET diary\n"
    replies = exchange(connect_as_owner(cluster.gateway().port), commands)
    assert replies.split() == ["$4", "mine", "+RESET", "+OK", "$4", "mine"]
    response = exchange(connect_as_owner(cluster.http_gateway().port), http("GET /kv/diary"))
    assert response.endswith("mine")


def test_another_user_needs_the_secret_that_exec_passes_on(cluster: Cluster) -> None:
    variables = cluster.environment()
    password = urlsplit(variables["REDIS_URL"]).password
    commands = f"GET diary\nAUTH wrong\nAUTH {password}\nGET diary\nRESET\nDEL diary\n"
    replies = exchange(connect_as_other_user(cluster.gateway().port), commands)
    first_words = [line.split()[0] for line in replies.splitlines()]
    assert first_words == ["-NOAUTH", "-WRONGPASS", "+OK", "$4", "mine", "+RESET", "-NOAUTH"]

    def status(request: str) -> str:
        return exchange(connect_as_other_user(cluster.http_gateway().port), request).split()[1]

    for line in ("GET /kv/diary", "DELETE /kv/diary", "GET /kv", "POST /counters/c"):
        assert status(http(line)) == "401"
    assert status(http("GET /health")) == "200"
    header = f"Authorization: Bearer {variables['KVCTL_HTTP_TOKEN']}"
    assert status(http("GET /kv/diary", header)) == "200"


def test_a_gateway_of_another_release_is_not_reported_as_private(cluster: Cluster) -> None:
    path, before = cluster.directory.version_path, cluster.gateway()
    version = path.read_text()
    path.write_text("0.1.0\n")
    try:
        assert (before.password, cluster.gateway().password) == (True, False)
        cluster.set_gateway(GatewaySettings(port=0))
        assert cluster.gateway().pid != before.pid
    finally:
        path.write_text(version)


def test_another_user_cannot_write_by_closing_at_once(cluster: Cluster) -> None:
    for gateway, write, read in (
        (cluster.gateway(), "SET diary theirs\n", "GET diary\n"),
        (cluster.http_gateway(), http("DELETE /kv/diary"), http("GET /kv/diary")),
    ):
        process = psutil.Process(gateway.pid)
        process.suspend()  # The socket is then closed before the gateway looks it up.
        try:
            with connect_as_other_user(gateway.port) as connection:
                connection.sendall(write.encode())
        finally:
            process.resume()
        for _ in range(5):
            assert exchange(connect_as_owner(gateway.port), read).split()[-1] == "mine"


@pytest.mark.parametrize(
    ("name", "requests"),
    [
        ("redis", ["PING\n", "", "SET a 1\nSET b 1\n", "*2\r\n$3\r\nDEL\r\n$99999\r\n"]),
        ("http", [http("GET /health"), "", http("PUT /kv/a"), http("DELETE /kv/diary")]),
    ],
    ids=["redis", "http"],
)
def test_a_write_from_a_closed_connection_is_counted_and_logged(
    cluster: Cluster, name: str, requests: list[str]
) -> None:
    if name == "redis":
        cluster.set_gateway(None)
        cluster.set_gateway(GatewaySettings(port=0))
        describe, log = cluster.gateway, cluster.directory.path / "deferred-gateway.log"
    else:
        cluster.set_http_gateway(None)
        cluster.set_http_gateway(HttpGatewaySettings(port=0))
        describe, log = cluster.http_gateway, cluster.directory.path / "deferred-http-gateway.log"
    log.write_text("")
    gateway = describe()
    process = psutil.Process(gateway.pid)
    process.suspend()
    try:
        for request in requests:
            with connect_as_owner(gateway.port) as connection:
                connection.sendall(request.encode())
    finally:
        process.resume()
    wait_until(lambda: "wait for the reply before closing" in log.read_text())
    wait_until(lambda: describe().refused.unauthenticated >= 2)
    assert describe().refused.unauthenticated == 2  # The probes do not count.


@pytest.mark.parametrize("name", ["redis", "http"])
def test_starting_a_gateway_again_applies_a_changed_secret(
    cluster: Cluster, tmp_path: Path, name: str
) -> None:
    file = tmp_path / "secret"

    def start() -> int | None:
        if name == "redis":
            cluster.set_gateway(GatewaySettings(port=0, password_file=str(file)))
            return cluster.gateway().pid
        cluster.set_http_gateway(HttpGatewaySettings(port=0, token_file=str(file)))
        return cluster.http_gateway().pid

    def accepts(secret: str) -> bool:
        if name == "redis":
            return "+OK" in exchange(connect_as_owner(cluster.gateway().port), f"AUTH {secret}\n")
        request = http("GET /kv/diary", f"Authorization: Bearer {secret}")
        return exchange(connect_as_owner(cluster.http_gateway().port), request).endswith("mine")

    try:
        file.write_text("old\n")
        pid = start()
        file.write_text("old\nonly the first line counts\n")
        assert start() == pid
        file.write_text("new\n")
        with pytest.raises(NodeStartError, match="has changed"):
            cluster.environment()
        start()
        assert (accepts("old"), accepts("new")) == (False, True)
        assert "new" in "".join(cluster.environment().values())
    finally:
        cluster.set_gateway(GatewaySettings(port=0))
        cluster.set_http_gateway(HttpGatewaySettings(port=0))
