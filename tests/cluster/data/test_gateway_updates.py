"""Tests for conditional writes, counters and sets through both gateways of a running cluster."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection
from typing import Any, NamedTuple

import jsonschema
import pytest
import redis

from kvctl import ConditionFailedError
from kvctl.api import Cluster
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import HOST, GatewaySettings
from kvctl_node.errors import StoreError
from tests.cluster.data.test_http_gateway import Reply
from tests.support.ports import free_ports
from tests.support.waiting import attempts

pytestmark = pytest.mark.slow


class Gateways(NamedTuple):
    cluster: Cluster
    redis: redis.Redis
    http_port: int

    def http(self, line: str, body: str = "", **headers: str) -> Reply:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        with closing(HTTPConnection(HOST, self.http_port, timeout=30)) as connection:
            connection.request(*line.split(), body, named)
            response = connection.getresponse()
            return Reply(response.status, response.headers, response.read())


@pytest.fixture(scope="module")
def gateways() -> Iterator[Gateways]:
    redis_port, http_port = free_ports(2)
    with Cluster(nodes=2, linearizable=["lin"]) as cluster, redis.Redis(port=redis_port) as client:
        cluster.set_gateway(GatewaySettings(port=redis_port))
        cluster.set_http_gateway(HttpGatewaySettings(port=http_port))
        yield Gateways(cluster, client, http_port)


def test_no_interface_loses_another_ones_append(gateways: Gateways) -> None:
    """The writers race in rounds, so that none can keep losing until its request times out."""
    rounds, client = 25, gateways.cluster.client()

    def with_redis() -> None:
        gateways.redis.append("lin:log", "r")

    def with_http() -> None:
        status = HTTPStatus.PRECONDITION_FAILED
        while status == HTTPStatus.PRECONDITION_FAILED:
            read = gateways.http("GET /kv/lin:log")
            value, tag = f"{read.body.decode()}h", read.headers["ETag"]
            status = gateways.http("PUT /kv/lin:log", value, If_Match=tag).status
        assert status == HTTPStatus.OK

    def with_python() -> None:
        while True:
            read = client.get("lin:log")
            with suppress(ConditionFailedError):
                client.put("lin:log", read.value + b"p", if_revision=read.revision)
                return

    assert gateways.redis.set("lin:log", "", nx=True)
    with client, ThreadPoolExecutor() as pool:
        for _ in range(rounds):
            for future in [pool.submit(run) for run in (with_redis, with_http, with_python)]:
                future.result()
    assert sorted(gateways.redis.get("lin:log")) == sorted(b"rhp" * rounds)


@pytest.mark.parametrize(
    ("headers", "read", "write", "create"),
    [
        ({"If_Match": "TAG"}, 200, 200, 412),
        ({"If_Match": '"a,b", , "1",TAG'}, 200, 200, 412),
        ({"If_Match": "*"}, 200, 200, 412),
        ({"If_Match": "W/TAG"}, 412, 412, 412),
        ({"If_Match": '"0"'}, 412, 412, 412),
        ({"If_Match": '"9223372036854775807"'}, 412, 412, 412),
        ({"If_None_Match": "*"}, 304, 412, 200),
        ({"If_None_Match": '"x", W/TAG'}, 304, 412, 200),
        ({"If_None_Match": '"0", "x"'}, 200, 200, 200),
        ({"If_Match": "TAG", "If_None_Match": "TAG"}, 304, 412, 412),
        ({"If_Match": '"x"', "If_None_Match": "TAG"}, 412, 412, 412),
        (
            {"If_Match": "TAG", "If_Unmodified_Since": "Sat, 29 Oct 1994 19:43:31 GMT"},
            200,
            200,
            412,
        ),
    ],
)
def test_preconditions_follow_rfc_9110(
    gateways: Gateways, headers: dict[str, str], read: int, write: int, create: int
) -> None:
    """`create` is the status of a put when the key does not exist."""
    for method, after in (("PUT", b"new"), ("DELETE", None)):
        tag = gateways.http("PUT /kv/lin:doc", "old").headers["ETag"]
        sent = {name: value.replace("TAG", tag) for name, value in headers.items()}
        for line in ("GET /kv/lin:doc", "HEAD /kv/lin:doc"):
            reply = gateways.http(line, **sent)
            assert (reply.status, reply.headers["ETag"]) == (read, tag)
        reply = gateways.http(f"{method} /kv/lin:doc", (after or b"").decode(), **sent)
        assert (reply.status, reply.headers["ETag"] == tag) == (write, write == 412)
        assert gateways.redis.getdel("lin:doc") == (after if write == 200 else b"old")
    assert gateways.http("GET /kv/lin:doc", **sent).status == 404
    assert gateways.http("PUT /kv/lin:doc", **sent).status == create


@pytest.mark.parametrize("key", ["lin:top", "top"])
def test_an_overflow_has_its_own_error(gateways: Gateways, key: str) -> None:
    top = gateways.redis.incr(key, 2**63 - 1)
    with pytest.raises(redis.ResponseError, match=r"^increment or decrement would overflow$"):
        gateways.redis.incr(key)
    reply = gateways.http(f"POST /counters/{key}")
    assert (reply.status, reply.json()["error"]["kind"]) == (400, "integer_overflow")
    assert int(gateways.redis.get(key)) == top


def test_a_plain_key_has_no_entity_tag(gateways: Gateways) -> None:
    assert "ETag" not in gateways.http("PUT /kv/plain", "a").headers
    assert "--linearizable" in gateways.http("PUT /kv/plain", If_Match="*").json()["error"]["hint"]
    reply = gateways.http("GET /kv/plain", If_None_Match="*")
    assert (reply.status, reply.body, reply.headers["ETag"]) == (200, b"a", None)


def test_both_gateways_share_counters_and_sets(gateways: Gateways) -> None:
    api, client = gateways.http("GET /openapi.json").json(), gateways.redis

    def described(line: str, template: str, status: int, body: str = "") -> Any:
        reply = gateways.http(line, body)
        assert reply.status == status
        operation = api["paths"][template][line.partition(" ")[0].lower()]
        schema = operation["responses"][str(status)]["content"]["application/json"]["schema"]
        jsonschema.validate(reply.json(), {**schema, "components": api["components"]})
        return reply.json()

    assert described("POST /counters/t/n?by=-5&ttl=1d", "/counters/{key}", 200)["total"] == -5
    assert (client.incr("t/n", 7), client.ttl("t/n") > 0) == (2, True)
    counter = gateways.http("GET /kv/t/n")
    assert (counter.body, counter.headers["X-Kvctl-Type"]) == (b"2", "counter")
    assert client.sadd("t/s", "a", "b") == 2
    for body in ('{"add": ["YQ==", "Yw=="], "enc": "base64"}', '{"remove": ["b", "x"]}'):
        assert described("POST /sets/t/s", "/sets/{key}", 200, body)["changed"] == 1
    assert described("GET /kv/t/s", "/kv/{key}", 200)["siblings"][0]["elements"] == ["a", "c"]
    assert described("POST /counters/t/s", "/counters/{key}", 409)["error"]["kind"] == "wrong_type"
    for body in ('{"add": ["x"], "remove": ["a"]}', '{"add": ["!"], "enc": "base64"}', '["x"]'):
        described("POST /sets/t/s", "/sets/{key}", 400, body)
    assert described("GET /kv?prefix=t/", "/kv", 200)["types"] == {"t/n": "counter", "t/s": "set"}
    assert client.smembers("t/s") == {b"a", b"c"}
    assert list(client.scan_iter("t/*", _type="set")) == [b"t/s"]


@pytest.mark.ci
def test_scripts_require_a_generated_password(gateways: Gateways) -> None:
    pytest.importorskip("lupa")
    cluster, port = gateways.cluster, gateways.cluster.gateway().port
    cluster.set_gateway(GatewaySettings(port=port, scripts=True))
    try:
        assert (cluster.directory.path / "gateway.password").stat().st_mode & 0o777 == 0o600
        assert not cluster.directory.foreign_entries()
        with pytest.raises(redis.AuthenticationError):
            redis.from_url(f"redis://{HOST}:{port}").eval("return 1", 0)
        with redis.from_url(cluster.environment()["REDIS_URL"]) as client:
            with client.lock("lin:mutex", timeout=60) as lock:
                lock.extend(600)
                assert client.ttl("lin:mutex") > 600
            assert not client.exists("lin:mutex")
    finally:
        cluster.set_gateway(GatewaySettings(port=port))


@pytest.mark.ci
@pytest.mark.parametrize("skew_s", [3600, -3600])
def test_a_lock_is_granted_once_after_the_cluster_time_has_moved(skew_s: int) -> None:
    [port] = free_ports(1)
    with Cluster(nodes=3, linearizable=["lock"]) as cluster, redis.Redis(port=port) as gateway:
        cluster.set_gateway(GatewaySettings(port=port))
        cluster.clock("n1", "n2", skew=f"{skew_s}s")
        client = cluster.client()
        for _ in attempts("every node to follow the skewed clocks"):
            with suppress(StoreError):
                times_ms = [client.get("k", via=node).read_ms for node in cluster.nodes]
                if all(abs(time_ms / 1000 - time.time()) > 1800 for time_ms in times_ms):
                    break
        granted = [gateway.set("lock", "X", nx=True, ex=600) for _ in range(3)]
        assert granted == [True, None, None]
        assert 0 < gateway.ttl("lock") <= 601
