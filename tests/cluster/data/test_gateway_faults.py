"""Client faults on the gateways' connections, as unmodified Redis and HTTP clients see them."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection

import pytest
from msgspec.structs import replace

from kvctl import Cluster
from kvctl.cluster.faults.gateway_faults import GatewayFaults
from kvctl.cluster.home import Home
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import GatewaySettings
from kvctl.tcp_faults.gateway_files import read_plan, write_plan
from tests.support.waiting import attempts, wait_until

redis = pytest.importorskip("redis")
pytest.importorskip("aiohttp")
pytestmark = pytest.mark.slow

SHORT_S = 0.3
"""The timeout of a request that is expected to get no response."""
LONG_S = 30.0


class RedisApplication:
    timeout, reset = redis.TimeoutError, redis.ConnectionError

    def __init__(self, cluster, timeout_s):
        no_retries = redis.retry.Retry(redis.backoff.NoBackoff(), 0)
        self._client = redis.Redis(
            "127.0.0.1", cluster.gateway().port, socket_timeout=timeout_s, retry=no_retries
        )
        for _ in attempts("the Redis gateway to respond"):
            with suppress(redis.TimeoutError):  # On a busy machine, the handshake exceeds SHORT_S.
                self._client.ping()
                break
        self.put, self.get, self.close = self._client.set, self._client.get, self._client.close


class HttpApplication:
    timeout, reset = TimeoutError, ConnectionResetError

    def __init__(self, cluster, timeout_s):
        self._http = HTTPConnection("127.0.0.1", cluster.http_gateway().port, timeout=timeout_s)
        self._http.connect()
        self.close = self._http.close

    def put(self, key, value):
        self._request("PUT", key, value)

    def get(self, key):
        return self._request("GET", key, None)

    def _request(self, method, key, body):
        self._http.request(method, f"/kv/{key}", body)
        response = self._http.getresponse()
        content = response.read()
        assert response.status < 300, content
        return content


@pytest.fixture(scope="module")
def running():
    with Cluster(nodes=3) as cluster:
        cluster.set_gateway(GatewaySettings(port=0))
        cluster.set_http_gateway(HttpGatewaySettings(port=0))
        yield cluster


@pytest.fixture
def cluster(running):
    yield running
    running.heal()


@pytest.fixture(params=[RedisApplication, HttpApplication])
def application(request):
    return request.param


@pytest.mark.sample("HttpApplication")
def test_a_delay_outlasts_a_short_timeout_but_loses_nothing(cluster, application):
    key, value = f"delayed-{application.__name__}", bytes(range(256)) * 1024
    with (
        closing(application(cluster, SHORT_S)) as hasty,
        closing(application(cluster, LONG_S)) as app,
    ):
        with cluster.link("client<>*", delay="200ms", jitter="20ms"):
            app.put(key, value)
            with pytest.raises(application.timeout):
                hasty.get(key)  # Only the two directions together exceed the timeout.
            assert app.get(key) == value
        assert app.get(key) == value


def test_a_request_is_affected_once(cluster, application):
    cluster.client().put("once", b"v")
    with closing(application(cluster, LONG_S)) as app:
        cluster.link("client>*", delay="1ms")
        assert app.get("once") == b"v"
        assert [fault.hits for fault in cluster.heal()] == [1]


@pytest.mark.sample(every=3)
@pytest.mark.parametrize("effect", ["drop", "reset"])
def test_a_write_whose_reply_is_lost_was_applied(cluster, application, effect):
    key = f"{effect}-{application.__name__}"
    error, timeout_s = {
        "drop": (application.timeout, SHORT_S),
        "reset": (application.reset, LONG_S),
    }[effect]
    app = application(cluster, timeout_s)
    with closing(app), cluster.link("*>client", **{effect: True}), pytest.raises(error):
        app.put(key, b"v")
    wait_until(lambda: cluster.client().get(key).value == b"v")


def test_a_reset_of_both_directions_applies_nothing(cluster, application):
    app = application(cluster, LONG_S)
    with (
        closing(app),
        cluster.link("client<>*", reset=True),
        pytest.raises((ConnectionError, redis.ConnectionError)),
    ):
        app.put("never", b"v")
    assert cluster.client().get("never", r=3).value is None


@pytest.mark.sample(every=2)
@pytest.mark.parametrize("gateway", ["gateway", "http_gateway"])
def test_an_idle_connection_gets_a_tcp_reset(cluster, gateway):
    with socket.create_connection(("127.0.0.1", getattr(cluster, gateway)().port), LONG_S) as sock:
        cluster.link("client>*", delay="1ms")  # Returns after the gateway has accepted `sock`.
        cluster.link("client<>*", reset=True)
        with pytest.raises(ConnectionResetError):
            sock.recv(1)


def age_gateway_fault(cluster, *, by_ms):
    """Bring forward the expiry of the gateways' only fault, as if that much time had passed."""
    plan = read_plan(cluster.directory)
    [fault] = plan.faults
    aged = replace(fault, expires_ms=fault.expires_ms - by_ms)
    write_plan(cluster.directory, replace(plan, faults=(aged,)))


@pytest.mark.sample(every=2)
def test_a_connection_that_lost_data_is_reset_when_the_fault_expires(cluster, application):
    gateway_faults = GatewayFaults(cluster.directory)
    with closing(application(cluster, LONG_S)) as app, ThreadPoolExecutor(1) as pool:
        cluster.link("client>*", drop=True, for_="1h")
        reading = pool.submit(app.get, "once")
        wait_until(lambda: gateway_faults.faults()[0].hits, "the request to be dropped")
        age_gateway_fault(cluster, by_ms=3_600_000)
        with pytest.raises(application.reset):
            reading.result()
    assert gateway_faults.faults() == []


def test_a_half_closed_connection_gets_its_delayed_replies(cluster):
    cluster.link("client<>*", delay="20ms")
    with socket.create_connection(("127.0.0.1", cluster.gateway().port), LONG_S) as sock:
        sock.sendall(b"PING\r\n" * 1000)
        sock.shutdown(socket.SHUT_WR)
        with sock.makefile("rb") as replies:
            assert replies.read() == b"+PONG\r\n" * 1000


def test_a_fault_on_one_node_spares_the_gateways(cluster, application):
    with cluster.link("client<>n1", drop=True), closing(application(cluster, LONG_S)) as app:
        app.put("spared", b"v")


def test_a_fault_does_not_make_a_gateway_look_unhealthy(cluster):
    cluster.link("client<>*", reset=True)
    findings = Home(cluster.home).doctor(fix=False)
    assert [finding for finding in findings if finding.kind == "failing_gateway"] == []


WRITES = {
    "gateway": b"SET late v\r\n",
    "http_gateway": b"PUT /kv/late HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nv",
}


def send_write(cluster, gateway):
    sock = socket.create_connection(("127.0.0.1", getattr(cluster, gateway)().port), LONG_S)
    sock.sendall(WRITES[gateway])
    return sock


def test_a_half_closed_http_connection_gets_its_delayed_response(cluster):
    cluster.link("client<>*", delay="20ms")
    with send_write(cluster, "http_gateway") as sock, sock.makefile("rb") as response:
        sock.shutdown(socket.SHUT_WR)
        assert response.read().startswith(b"HTTP/1.1 200")


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.parametrize("held_by", ["a delay", "paused nodes"])
def test_an_unfinished_write_does_not_outlive_a_cluster_reset(cluster, held_by):
    with ExitStack() as stack:
        idle = [kind(cluster, LONG_S) for kind in (RedisApplication, HttpApplication)]
        for app in idle:
            stack.callback(app.close)
        cluster.link("client>*", delay="12s" if held_by == "a delay" else "1ms")
        if held_by == "paused nodes":
            cluster.pause(*cluster.nodes)
        sockets = [stack.enter_context(send_write(cluster, gateway)) for gateway in WRITES]
        if held_by == "paused nodes":
            cluster.kill(*cluster.nodes)  # The gateways now retry until the nodes are back.
        wait_until(lambda: cluster.faults()[0].hits == len(WRITES))  # Both writes have arrived.
        cluster.reset()
        for sock in sockets:
            with suppress(ConnectionResetError):
                sock.recv(1)  # Wait for the write to end, one way or the other.
        for app in idle:
            app.put("next", b"v")
    assert cluster.client().get("late", r=3).value is None
    assert cluster.faults() == ()


def test_port_0_keeps_a_running_gateway(cluster):
    before = cluster.gateway()
    cluster.set_gateway(GatewaySettings(port=0))
    assert before.port and cluster.gateway() == before


@pytest.mark.ci
@pytest.mark.sample(every=5)
@pytest.mark.parametrize("effect", ["drop", "reset"])
@pytest.mark.parametrize("link", ["*>client", "client>*"])
def test_first_skips_the_handshake_and_spares_the_retry(cluster, application, link, effect):
    key, client = f"first-{link[0]}-{effect}-{application.__name__}", cluster.client()
    cluster.link(link, first=1, **{effect: True})
    error = application.timeout if effect == "drop" else application.reset
    app = application(cluster, SHORT_S if effect == "drop" else LONG_S)
    with closing(app), pytest.raises(error):
        app.put(key, b"lost")
    wait_until(lambda: cluster.faults()[0].hits == 1)
    wait_until(lambda: client.get(key, r=3).found == (link == "*>client"))
    for other in (RedisApplication, HttpApplication):
        with closing(other(cluster, LONG_S)) as app:
            app.put(key, b"retried")


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize(
    ("link", "effect", "hits"),
    [
        ("*>client", {"reset": True}, 1),
        ("client>*", {"reset": True}, 1),
        ("client<>*", {"delay": "5ms"}, 4),
    ],
)
def test_first_counts_the_commands_of_a_pipeline_until_a_reset(cluster, link, effect, hits):
    cluster.link(link, first=9, **effect)
    with socket.create_connection(("127.0.0.1", cluster.gateway().port), LONG_S) as connection:
        connection.sendall(b"PING\r\nSET piped 1\r\nSET piped 2\r\nQUIT\r\n")
        received = b""
        with suppress(ConnectionResetError):
            while data := connection.recv(100):
                received += data
    assert received.count(b"+OK") == (0 if "reset" in effect else 3)
    assert cluster.faults()[0].hits == hits
