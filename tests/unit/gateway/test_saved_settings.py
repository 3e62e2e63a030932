"""Tests that a running gateway applies its saved settings, in front of scripted nodes."""

import http.client
import json
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from types import ModuleType
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kvctl.extensions.gateways.http import server as http_server
from kvctl.extensions.gateways.redis import server as redis_server
from kvctl.gateway.gateway_types import HTTP, REDIS
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import HOST, GatewaySettings, listen
from kvctl.paths import ClusterDirectory
from kvctl_node.config.sections import LimitsConfig
from tests.support.waiting import DEADLINE_S, wait_until
from tests.unit.client.scripted_node import ScriptedCluster
from tests.unit.client.test_stale_requests import lose_quorum

Run = Callable[[ClusterDirectory], None]


@pytest.fixture
def directory(cluster: ScriptedCluster, tmp_path: Path) -> ClusterDirectory:
    """The directory of a cluster that has the key `k`, but no read quorum."""
    lose_quorum(cluster)
    directory = ClusterDirectory(tmp_path)
    directory.write_format()
    directory.save(cluster.config())
    return directory


@contextmanager
def serving(module: ModuleType, run: Run, directory: ClusterDirectory) -> Iterator[int]:
    """Run a gateway in a thread and yield its port. Removing the cluster ends the gateway."""
    with pytest.MonkeyPatch.context() as patch, listen(0) as listener, ThreadPoolExecutor() as pool:
        patch.setattr(module, "listen", lambda _: listener)
        patch.setattr(module, "reserve_connection_fds", lambda *_: 8)
        patch.setattr(module, "POLL_INTERVAL_S", 0.005)
        patch.setattr(module, "_CONFIG_POLL_S", 0.005)
        patch.setattr(redis_server, "GcScheduler", Mock())
        port, gateway = listener.getsockname()[1], pool.submit(run, directory)
        try:
            yield port
        finally:
            directory.config_path.unlink()
            gateway.result(DEADLINE_S)


def http_get(port: int, path: str) -> tuple[int, bytes]:
    with closing(http.client.HTTPConnection(HOST, port, timeout=DEADLINE_S)) as connection:
        connection.request("GET", path, headers={"Authorization": "Bearer secret"})
        response = connection.getresponse()
        return response.status, response.read()


@pytest.mark.parametrize(("token", "expected"), [("secret", 200), ("other", 401)])
def test_the_http_gateway_checks_its_token_and_serves_stale_reads(
    directory: ClusterDirectory, token: str, expected: int
) -> None:
    (token_file := directory.path / "token").write_text(token)
    settings = HttpGatewaySettings(token_file=str(token_file), allow_stale=True)
    HTTP.write_settings(directory, settings)
    with serving(http_server, http_server.run_http_gateway, directory) as port:
        assert http_get(port, "/kv/k")[0] == expected


def test_the_http_gateway_recommends_its_own_parameter_even_after_a_change_of_limits(
    directory: ClusterDirectory,
) -> None:
    def assert_hint() -> None:
        status, body = http_get(port, "/kv/k")
        assert status == 503
        assert "`?allow_stale=true`" in json.loads(body)["error"]["hint"]

    HTTP.write_settings(directory, HttpGatewaySettings())
    with serving(http_server, http_server.run_http_gateway, directory) as port:
        assert_hint()
        directory.save(replace(directory.load(), limits=LimitsConfig(key_bytes_max=200)))
        wait_until(lambda: http_get(port, f"/kv/{'k' * 201}")[0] != 503, "the limit applies")
        assert_hint()


@pytest.mark.parametrize(("allow_stale", "start"), [(True, b"$1\r\nv\r\n"), (False, b"-")])
def test_the_redis_gateway_serves_stale_reads_only_if_they_are_allowed(
    directory: ClusterDirectory, allow_stale: bool, start: bytes
) -> None:
    REDIS.write_settings(directory, GatewaySettings(allow_stale=allow_stale))
    with (
        serving(redis_server, redis_server.run_gateway, directory) as port,
        socket.create_connection((HOST, port), DEADLINE_S) as connection,
        connection.makefile("rb") as replies,
    ):
        connection.sendall(b"GET k\r\nQUIT\r\n")
        assert replies.read().startswith(start)
