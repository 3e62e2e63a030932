"""Tests for the HTTP gateway's process and API on a running cluster."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, nullcontext
from http.client import HTTPConnection, HTTPMessage
from pathlib import Path
from typing import Any, NamedTuple

import jsonschema
import psutil
import pytest

import kvctl
from kvctl.api import Cluster
from kvctl.cluster.env_vars import cluster_environment
from kvctl.cluster.home import Home
from kvctl.errors import NodeStartError
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import HOST, GatewaySettings
from kvctl_node.errors import ConfigError, InvalidRequestError
from tests.cli.cli_run import Command
from tests.support.ports import free_ports
from tests.support.waiting import wait_until
from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway

TOKEN = "s3cret"
CONTEXT = "X-Kvctl-Context"


class Reply(NamedTuple):
    status: int
    headers: HTTPMessage
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


def call(port: int, method: str, path: str, body: bytes = b"", context: str = "") -> Reply:
    headers = {"Authorization": f"Bearer {TOKEN}"} | ({CONTEXT: context} if context else {})
    with closing(HTTPConnection(HOST, port, timeout=30)) as connection:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return Reply(response.status, response.headers, response.read())


def cli(cluster: Cluster, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "kvctl", "-c", cluster.name, *arguments]
    environment = {**os.environ, "KVCTL_HOME": str(cluster.home), "KVCTL_HTTP_URL": "inherited"}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def port(two_nodes: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """The port of a gateway that requires a token."""
    secret = tmp_path_factory.mktemp("gateway") / "token"
    secret.write_text(f"{TOKEN}\n")
    [free] = free_ports(1)
    two_nodes.set_http_gateway(HttpGatewaySettings(port=free, token_file=str(secret)))
    yield free
    two_nodes.set_http_gateway(None)


@pytest.mark.parametrize("value", [b"", b"<script>1</script>", bytes(range(256)) * 4096], ids=len)
def test_values_round_trip_as_opaque_bytes(two_nodes: Cluster, port: int, value: bytes) -> None:
    path = "/kv/caf%C3%A9/a%20b.html"
    assert call(port, "PUT", path, value).json()["key"] == "café/a b.html"
    reply = call(port, "GET", path)
    assert (reply.status, reply.body) == (200, value)
    assert reply.headers["Content-Type"] == "application/octet-stream"
    assert reply.headers["X-Content-Type-Options"] == "nosniff"
    assert call(port, "DELETE", path).status == 200
    assert call(port, "GET", path).status == 404


def test_a_context_replaces_only_the_versions_that_it_covers(port: int) -> None:
    empty = call(port, "GET", "/kv/seat").headers[CONTEXT]
    call(port, "PUT", "/kv/seat", b"red", empty)
    call(port, "PUT", "/kv/seat", b"\xff", empty)
    conflict = call(port, "GET", "/kv/seat")
    assert (conflict.status, conflict.json()["error"]["kind"]) == (409, "conflict")
    assert {sibling["value"] for sibling in conflict.json()["siblings"]} == {"red", "/w=="}
    context = conflict.headers[CONTEXT]
    assert call(port, "PUT", "/kv/other", b"x", context).json()["error"]["kind"] == "wrong_context"
    call(port, "DELETE", "/kv/seat", context=empty)
    assert len(call(port, "GET", "/kv/seat").json()["siblings"]) == 3
    call(port, "PUT", "/kv/seat", b"pink", call(port, "GET", "/kv/seat").headers[CONTEXT])
    assert call(port, "GET", "/kv/seat").body == b"pink"


def test_a_value_with_a_ttl_expires(port: int) -> None:
    assert call(port, "PUT", "/kv/brief?ttl=100ms", b"x").status == 200
    wait_until(lambda: call(port, "GET", "/kv/brief").status == 404)
    assert call(port, "GET", "/kv?prefix=brief").json()["keys"] == []


def test_pages_list_every_key_once(two_nodes: Cluster, port: int) -> None:
    keys = [f"page:{number}" for number in range(26)]
    with two_nodes.client() as client:
        for key in (*keys, "elsewhere"):
            client.put(key, "x")
        client.delete(keys.pop())
    pages = [call(port, "GET", "/kv?prefix=page:&limit=7").json()]
    while cursor := pages[-1]["next"]:
        pages.append(call(port, "GET", f"/kv?prefix=page:&limit=7&cursor={cursor}").json())
    assert [len(page["keys"]) for page in pages] == [7, 7, 7, 4]
    assert sorted(key for page in pages for key in page["keys"]) == sorted(keys)


def test_responses_match_the_openapi_description(port: int) -> None:
    api = call(port, "GET", "/openapi.json").json()
    for method, template, path, status in [
        ("put", "/kv/{key}", "/kv/described", 200),
        ("get", "/kv/{key}", "/kv/nobody", 404),
        ("get", "/kv/{key}", "/kv/a?r=9", 400),
        ("get", "/kv/{key}", "/kv/" + "k" * 1025, 413),
        ("get", "/kv", "/kv", 200),
        ("get", "/health", "/health", 200),
    ]:
        reply = call(port, method.upper(), path)
        assert reply.status == status
        content = api["paths"][template][method]["responses"][str(status)]["content"]
        schema = content["application/json"]["schema"]
        jsonschema.validate(reply.json(), {**schema, "components": api["components"]})


def test_invalid_settings_leave_the_gateway_running(
    two_nodes: Cluster, port: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "token").write_text("two words")
    with pytest.raises(ConfigError, match="HTTP header"):
        two_nodes.set_http_gateway(HttpGatewaySettings(port=port, token_file=f"{tmp_path}/token"))
    monkeypatch.setattr("kvctl.gateway.gateway_types.find_spec", lambda _: None)
    with pytest.raises(InvalidRequestError, match="aiohttp") as raised:
        two_nodes.set_http_gateway(HttpGatewaySettings(port=port))
    assert "pip install" in raised.value.hint
    assert call(port, "GET", "/health").json()["status"] == "ok"


@pytest.mark.long
def test_a_dead_gateway_is_reported_not_exported_and_restarted(
    two_nodes: Cluster, port: int
) -> None:
    variables = cluster_environment(two_nodes.directory)
    assert variables["KVCTL_HTTP_URL"] == f"http://127.0.0.1:{port}"
    assert variables["KVCTL_HTTP_TOKEN"] == TOKEN
    killed = psutil.Process(two_nodes.http_gateway().pid)
    killed.kill()
    killed.wait()
    assert two_nodes.status().missing == ("http-gateway",)
    assert any("HTTP gateway" in finding.message for finding in Home(two_nodes.home).doctor())
    with socket.create_server((HOST, port)), pytest.raises(NodeStartError, match="already in use"):
        cluster_environment(two_nodes.directory)
    assert two_nodes.up().warnings == ()
    assert call(port, "GET", "/health").status == 200


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")
def test_the_manuals_script_resolves_a_conflict_and_the_gateways_are_independent(
    tmp_path: Path,
) -> None:
    page = (Path(kvctl.__file__).parent / "manual/guides/http.md").read_text()
    [script] = re.findall(r"```js\n(.*?)```", page, re.DOTALL)
    (tmp_path / "merge.mjs").write_text(script)
    with Cluster(nodes=1) as cluster, cluster.client() as client:
        redis_port, http_port = free_ports(2)
        cluster.set_gateway(GatewaySettings(port=redis_port))
        redis = cluster.gateway()
        assert cli(cluster, "gateway", "http", "--port", str(http_port)).returncode == 0
        client.put("cart", "milk,tea", blind=True)
        client.put("cart", "eggs,tea", blind=True)
        assert cli(cluster, "exec", "--", "node", str(tmp_path / "merge.mjs")).returncode == 0
        assert client.get("cart").value == b"eggs,milk,tea"
        status = json.loads(cli(cluster, "gateway", "status", "-o", "json").stdout)
        assert (status["pid"], status["http"]["port"]) == (redis.pid, http_port)
        cli(cluster, "gateway", "off", "http")
        assert (cluster.gateway(), cluster.http_gateway().pid) == (redis, None)
        assert cli(cluster, "exec", "--", "sh", "-c", "echo $KVCTL_HTTP_URL").stdout == "\n"


def test_quorums_can_be_named(port: int) -> None:
    assert len(call(port, "PUT", "/kv/named?w=all", b"v").json()["acked"]) == 2
    assert call(port, "GET", "/kv/named?r=quorum").body == b"v"
    assert call(port, "GET", "/kv?prefix=named&r=ALL").json()["keys"] == ["named"]
    assert call(port, "DELETE", "/kv/named?w=one").status == 200
    assert "quorum or all" in call(port, "GET", "/kv/named?r=most").json()["error"]["hint"]
    operation = call(port, "GET", "/openapi.json").json()["paths"]["/kv/{key}"]["put"]
    [schema] = [item["schema"] for item in operation["parameters"] if item["name"] == "w"]
    is_valid = jsonschema.Draft202012Validator(schema).is_valid
    assert list(filter(is_valid, (0, 2, 3, "all", "most"))) == [2, "all"]


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize(
    ("days", "is_valid"), [(0, False), (730, True), (7000 * 365, True), (8000 * 365, False)]
)
def test_every_interface_accepts_the_same_ttls(
    two_nodes: Cluster, port: int, monkeypatch: pytest.MonkeyPatch, days: int, is_valid: bool
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(two_nodes.home))
    ttl_s, prefix = days * 86_400, f"ttl:{days}:"
    in_redis = MemoryGateway()
    redis_reply = in_redis.execute(in_redis.session(), f"SET k v EX {ttl_s}")
    assert (redis_reply == b"+OK\r\n") == is_valid
    assert call(port, "PUT", f"/kv/{prefix}http?ttl={days}d").status == (200 if is_valid else 400)
    code = Command(monkeypatch)("put", f"{prefix}cli", "v", "--ttl", f"{days}d").code
    assert code == (0 if is_valid else 2)
    with two_nodes.client() as client:
        with nullcontext() if is_valid else pytest.raises(kvctl.InvalidRequestError):
            client.put(f"{prefix}python", "v", ttl_s=ttl_s)
        stored = [result.siblings[0].expires_ms for result in client.scan(prefix, keys_only=True)]
    expected = pytest.approx((time.time() + ttl_s) * 1000, abs=3_600_000)
    assert stored == [expected] * (3 if is_valid else 0)
