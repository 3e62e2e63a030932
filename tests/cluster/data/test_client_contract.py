"""One contract for the blocking and asyncio clients, on real nodes in two data centers."""

import asyncio
import inspect
from contextlib import ExitStack

import pytest

import kvctl
from kvctl.client.scans import SCAN_PAGE_KEYS
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.slow

ITEMS = {f"item:{number}": str(number).encode() for number in range(5 * SCAN_PAGE_KEYS)}


class Blocking:
    """An adapter that gives an asyncio client the interface of the blocking one."""

    def __init__(self, client, runner):
        self._client = client
        self._runner = runner

    def __getattr__(self, name):
        member = getattr(self._client, name)
        if inspect.iscoroutinefunction(member):
            return lambda *arguments, **options: self._runner.run(member(*arguments, **options))
        return member

    def scan(self, *arguments, **options):
        async def collect():
            return [result async for result in self._client.scan(*arguments, **options)]

        return self._runner.run(collect())


@pytest.fixture(scope="module")
def cluster():
    """n1 is in `east` and n2 in `west`, and each is a replica of every key."""
    with kvctl.Cluster(dc={"east": 1, "west": 1}, level="each", linearizable=["lock:"]) as cluster:
        with cluster.client(timeout_s=DEADLINE_S).batch() as batch:
            batch.put_all(ITEMS.items())
        assert batch.failed == 0
        yield cluster


@pytest.fixture(params=["connect", "connect_async", "client", "async_client"])
def connect(request, cluster):
    """Each public way to create a client. The clients are closed after the test."""
    with ExitStack() as stack:
        runner = stack.enter_context(asyncio.Runner())

        def create(**options):
            options.setdefault("timeout_s", DEADLINE_S)
            if request.param.startswith("connect"):
                client = getattr(kvctl, request.param)(cluster.name, home=cluster.home, **options)
            else:
                client = getattr(cluster, request.param)(**options)
            stack.callback(client.close)
            return Blocking(client, runner) if "async" in request.param else client

        yield create


@pytest.fixture
def key(request):
    return request.node.name


def test_a_put_replaces_only_the_versions_in_its_context(connect, key):
    client = connect()
    first = client.put(key, "first")
    client.put(key, "concurrent", blind=True)
    client.put(key, "second", context=first.context)
    assert sorted(client.get(key).values) == [b"concurrent", b"second"]
    assert [result.text for result in client.scan(conflicts_only=True)] == [key]
    client.delete(key)
    assert not client.get(key).found


def test_counters_and_sets_accumulate_updates(connect, key):
    client = connect()
    client.increment(f"counter:{key}", 5)
    assert client.increment(f"counter:{key}", -2).total == 3
    client.set_add(f"set:{key}", "a", "b")
    client.set_remove(f"set:{key}", "a")
    assert client.get(f"set:{key}").elements == (b"b",)


def test_a_failed_condition_has_no_effect(connect, key):
    client = connect()
    client.put(f"lock:{key}", "first", if_absent=True)
    with pytest.raises(kvctl.ConditionFailedError):
        client.put(f"lock:{key}", "second", if_absent=True)
    assert client.get(f"lock:{key}").value == b"first"


def test_a_scan_of_several_pages_returns_each_key_once(connect, key):
    client = connect()
    client.put(key, "outside the prefix")
    scanned = [(result.text, result.value) for result in client.scan("item:")]
    assert sorted(scanned) == sorted(ITEMS.items())


def test_a_limit_applies_to_the_whole_scan(connect):
    client = connect()
    keys = [result.text for result in client.scan("item:", keys_only=True)]
    assert len(keys) == len(ITEMS)
    for limit in (0, 1, SCAN_PAGE_KEYS, SCAN_PAGE_KEYS + 1, len(keys) - 1, len(keys) + 1):
        assert [result.text for result in client.scan("item:", limit=limit)] == keys[:limit]


@pytest.mark.parametrize(("dc", "node"), [(None, "n1"), ("west", "n2")])
def test_requests_go_to_the_clients_data_center(connect, key, dc, node):
    client = connect(dc=dc)
    client.status(node)  # A slow handshake could otherwise cause a failover.
    assert client.put(key, "v").coordinator == node
    assert client.get(key).coordinator == node


def test_the_clients_level_applies_unless_a_request_overrides_it(connect, key):
    assert len(connect().put(key, "v").acked) == 2
    client = connect(level="local")
    assert len(client.put(key, "v").acked) == 1
    assert len(client.get(key).replied) == 1
    assert len(client.put(key, "v", level="each").acked) == 2
    assert len(client.get(key, r=2).replied) == 2


def test_the_clients_timeout_applies_unless_a_request_overrides_it(connect, key):
    client = connect(timeout_s=700, remember=100)
    client.put(key, "v")
    client.get(key)
    client.get(key, timeout_s=900)
    requests = [request for request in client.remembered if request.key]
    timeouts_s = [request.deadline - request.started_at for request in requests]
    assert timeouts_s == pytest.approx([700, 700, 900], rel=0.1)  # A stall extends a deadline.


@pytest.mark.parametrize(("count", "keys"), [(0, []), (1, [b"b"])])
def test_a_client_remembers_only_its_latest_requests(connect, count, keys):
    client = connect(remember=count)
    for key in "ab":
        client.get(key)
    assert [request.key for request in client.remembered] == keys
