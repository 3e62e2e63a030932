"""Tests for the Redis gateway with real Redis clients and a running cluster."""

import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import psutil
import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from kvctl.api import Cluster
from kvctl.cluster.home import Home
from kvctl.cluster.lifecycle.sidecars import find_gateway
from kvctl.errors import NodeStartError, PortTakenError
from kvctl.gateway.gateway_types import REDIS
from kvctl.gateway.settings import GatewaySettings
from kvctl.processes.discovery import kill_processes
from kvctl_node.errors import ConfigError
from kvctl_node.runtime.fd_limits import reserve_connection_fds
from tests.support.ports import free_ports

CONNECTIONS = 1100
"""More than `select` can watch, and more than the usual limit on open files."""
PASSWORD = "a secret"
AUTH = b"*2\r\n$4\r\nAUTH\r\n$8\r\na secret\r\n"


@pytest.fixture(scope="module")
def port(two_nodes: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """The port of a gateway that requires a password."""
    secret = tmp_path_factory.mktemp("gateway") / "password"
    secret.write_text(f"{PASSWORD}\n")
    [free] = free_ports(1)
    two_nodes.set_gateway(GatewaySettings(port=free, password_file=str(secret)))
    yield free
    two_nodes.set_gateway(None)
    assert find_gateway(two_nodes.directory.path) == []


@pytest.fixture
def client(port: int) -> Iterator[redis.Redis]:
    with redis.Redis(port=port, password=PASSWORD, protocol=3) as opened:
        yield opened


def test_redis_client_works_unmodified(client: redis.Redis) -> None:
    before = client.dbsize()
    pipeline = client.pipeline(transaction=False)
    for number in range(300):
        pipeline.set(f"user:{number}", b"\r\n%d" % number)
        pipeline.get(f"user:{number}")
    assert pipeline.execute() == [reply for n in range(300) for reply in (True, b"\r\n%d" % n)]
    assert client.mget("user:1", "nobody") == [b"\r\n1", None]
    assert len(set(client.scan_iter("user:1*", count=7))) == 111
    assert client.delete("user:1", "nobody") == 1
    assert client.dbsize() == before + 299
    large = bytes(range(256)) * 4000
    assert client.set("large", large)
    assert client.get("large") == large


def test_keys_expire_through_the_gateway(client: redis.Redis) -> None:
    assert client.set("session", "a", exat=4_000_000_000)
    assert client.expiretime("session") == 4_000_000_000
    assert client.pexpireat("session", 4_000_000_000_123)
    assert (client.get("session"), client.pexpiretime("session")) == (b"a", 4_000_000_000_123)
    assert client.persist("session")
    assert client.ttl("session") == -1
    assert client.set("session", "b", pxat=1)
    assert (client.get("session"), client.expire("session", 10)) == (None, False)


def test_get_fails_on_siblings_until_they_are_resolved(
    two_nodes: Cluster, client: redis.Redis
) -> None:
    with two_nodes.client() as other:
        other.put("seat", "red", blind=True)
        other.put("seat", "blue", blind=True)
        with pytest.raises(redis.ResponseError, match="CONFLICT seat has 2 siblings"):
            client.get("seat")
        assert client.execute_command("KV.RESOLVE", "seat", "purple") == b"OK"
        assert other.get("seat").value == b"purple"


def test_half_closed_connection_receives_every_response(port: int) -> None:
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(AUTH + b"GET nobody\r\n")
        connection.shutdown(socket.SHUT_WR)
        assert connection.makefile("rb").read() == b"+OK\r\n$-1\r\n"
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(AUTH)
        assert connection.recv(5, socket.MSG_WAITALL) == b"+OK\r\n"
        response = b"$8000000\r\n%s\r\n" % (b"x" * 8_000_000)
        connection.sendall(b"*2\r\n$4\r\nECHO\r\n" + response)
        assert connection.recv(1) == b"$"  # The rest of the response is still buffered.
        connection.shutdown(socket.SHUT_WR)
        assert len(connection.makefile("rb").read()) == len(response) - 1


def test_many_unauthenticated_connections_cannot_read_or_write(
    port: int, client: redis.Redis
) -> None:
    client.set("mine", "kept")
    assert reserve_connection_fds(CONNECTIONS, 200) == CONNECTIONS
    with ExitStack() as stack:
        for _ in range(CONNECTIONS):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            connection.settimeout(10)
        connection.sendall(b"POST / HTTP/1.1\r\nHost: here\r\n\r\nSET mine stolen\r\n")
        assert (
            connection.recv(200)
            == b"-ERR Protocol error: received an HTTP request on the Redis port\r\n"
        )
        assert client.get("mine") == b"kept"
    with pytest.raises(redis.AuthenticationError):
        redis.Redis(port=port, retry=Retry(NoBackoff(), 0)).get("mine")


@pytest.mark.skipif(not shutil.which("redis-cli"), reason="redis-cli is not installed")
def test_redis_cli_works_and_shows_unsupported_commands(port: int) -> None:
    command = ["redis-cli", "-p", str(port), "-a", PASSWORD, "--no-auth-warning"]
    process = subprocess.run(
        command, input=b"set k v\nget k\nincr k\n", capture_output=True, check=False
    )
    assert process.stdout.splitlines()[:2] == [b"OK", b"v"]
    assert b"INCR is not supported on a plain value" in process.stdout


def test_port_in_use_is_reported_and_the_gateway_keeps_its_old_port(
    two_nodes: Cluster, port: int
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        taken = listener.getsockname()[1]
        with pytest.raises(PortTakenError, match=str(taken)):
            two_nodes.set_gateway(GatewaySettings(port=taken))
    assert redis.Redis(port=port, password=PASSWORD).ping()


def test_up_fails_if_an_enabled_gateway_cannot_start(two_nodes: Cluster, port: int) -> None:
    [process] = find_gateway(two_nodes.directory.path)
    kill_processes([process])
    with (
        socket.create_server(("127.0.0.1", port)),
        pytest.raises(NodeStartError, match="gateway is not running"),
    ):
        two_nodes.up()
    assert len(two_nodes.running_pids()) == 2
    two_nodes.up()
    assert redis.Redis(port=port, password=PASSWORD).ping()


@pytest.mark.parametrize("invalid", [{"transactions": "Batch"}, {"port": -1}, {"port": "6379"}])
def test_invalid_settings_leave_the_gateway_running(two_nodes: Cluster, port: int, invalid) -> None:
    with pytest.raises(ConfigError, match=next(iter(invalid))):
        two_nodes.set_gateway(GatewaySettings(**{"port": port} | invalid))
    assert redis.Redis(port=port, password=PASSWORD).ping()


@pytest.mark.long
def test_another_server_on_the_port_is_not_mistaken_for_the_gateway(
    two_nodes: Cluster, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    original = REDIS.read_settings(two_nodes.directory)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        taken = GatewaySettings(port=listener.getsockname()[1])
        try:
            REDIS.write_settings(two_nodes.directory, taken)
            assert not two_nodes.gateway().running
            # Simulate a server that takes the port between the check and the gateway's bind.
            monkeypatch.setattr("kvctl.cluster.lifecycle.sidecars.check_port", lambda *_: None)
            with pytest.raises(NodeStartError, match="cannot listen on port"):
                two_nodes.set_gateway(taken)
        finally:
            two_nodes.set_gateway(original)


@pytest.mark.ci
def test_dead_gateway_is_reported_by_doctor_and_restarted_by_up(
    two_nodes: Cluster, port: int, client: redis.Redis
) -> None:
    client.set("before", "its end")
    [process] = find_gateway(two_nodes.directory.path)
    killed = psutil.Process(process.pid)
    killed.kill()
    killed.wait()
    assert any("gateway" in finding.message for finding in Home(two_nodes.home).doctor())
    assert two_nodes.up().warnings == ()
    assert redis.Redis(port=port, password=PASSWORD).get("before") == b"its end"


@pytest.mark.ci
def test_a_rejected_transaction_applies_nothing(client: redis.Redis, port: int) -> None:
    with pytest.raises(redis.ResponseError, match="MULTI is not supported"):
        client.pipeline().set("tx", "1").delete("other").execute()
    assert client.get("tx") is None
    with redis.Redis(port=port, password=PASSWORD, single_connection_client=True) as stepwise:
        for command in ("MULTI", "SET tx 1", "DISCARD"):
            with suppress(redis.ResponseError):
                stepwise.execute_command(command)
        assert stepwise.get("tx") is None
