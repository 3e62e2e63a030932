"""Fixtures and `setUp` methods that write to the real server, which is a stub here."""

import asyncio
import re
import socket
import subprocess
import sys
import unittest

import pytest
import redis
import redis.asyncio

import kvctl
from tests.support.redis_stand_in import redis_stand_in

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow


@pytest.fixture
def server():
    with redis_stand_in() as stand_in:
        yield stand_in


@pytest.fixture
def refusing_url():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"redis://127.0.0.1:{unused.getsockname()[1]}?socket_connect_timeout=1"


def stock(store):
    store.set("stock", 1)


async def stock_async(client):
    async with client:
        await client.set("stock", 1)


def run_case(store, set_up, prepare=lambda store: None, **options):
    """Run a test with unittest alone. Return the tracebacks of its errors."""

    class Case(unittest.TestCase):
        def setUp(self):
            set_up(store)

        @kvctl.simulate(**{"redis": True, "runs": 1, **options})
        def test(self, sim):
            prepare(store)
            sim.run(lambda: store.decr("stock"))
            store.delete("stock")

    result = Case("test").run()
    return [text for _, text in result.errors + result.failures]


@pytest.mark.parametrize("kind", [True, "gateway"])
def test_the_error_names_the_key_and_the_line_to_move(server, kind):
    def check_empty(store):
        assert store.get("stock") is None

    methods = dict(vars(redis.connection.AbstractConnection))
    [error] = run_case(server.client(), stock, check_empty, redis=kind)
    assert re.search(rf"'stock'.* test_missing_setup.py:{stock.__code__.co_firstlineno + 1}", error)
    assert vars(redis.connection.AbstractConnection) == methods


@pytest.mark.parametrize(
    ("commands", "count"),
    [
        ("MSET other 1 stock 1", 1),
        ("FLUSHDB; incrby stock 1", 1),
        ("EVAL script 1 stock", 1),
        ("RENAME other stock", 1),
        ("MSET other stock", 0),
        ("EVAL script 1 other stock", 0),
        ("GET stock", 0),
        ("SET stock 1; DEL other stock", 0),
        ("SET stock 1; FLUSHDB", 0),
        ("SET stock 1; FLUSHALL", 0),
    ],
)
def test_only_a_key_that_the_setup_leaves_fails_the_test(server, commands, count):
    def set_up(store):
        pipeline = store.pipeline(transaction=False)
        for command in commands.split(";"):
            pipeline.execute_command(*command.split())
        pipeline.execute()

    errors = run_case(server.client(), set_up)
    assert ["starts empty" in error for error in errors] == [True] * count


@pytest.mark.parametrize(
    "prepare",
    [
        stock,
        lambda store: store.get("stock") or stock(store),
        lambda store: store.delete("stock"),
        lambda store: store.flushdb(),
    ],
    ids=["set", "set-if-missing", "delete", "flush"],
)
def test_a_key_that_the_test_prepares_is_accepted(server, prepare):
    assert run_case(server.client(), stock, prepare) == []


def test_asyncio_and_valkey_clients_are_observed(server):
    valkey = pytest.importorskip("valkey")
    for set_up in (
        lambda _: asyncio.run(stock_async(server.client(redis.asyncio))),
        lambda _: stock(server.client(valkey)),
    ):
        [error] = run_case(server.client(), set_up)
        assert "starts empty" in error


def test_a_setup_without_a_server_says_why_it_needs_one(refusing_url):
    for set_up in stock, lambda _: asyncio.run(stock_async(redis.asyncio.from_url(refusing_url))):
        [error] = run_case(redis.from_url(refusing_url), set_up)
        assert error.count("hint: `kvctl.simulate`") == 1


PROJECT = """
import unittest, kvctl, pytest, redis
from redis.connection import AbstractConnection

store = redis.from_url("redis://127.0.0.1:{port}?protocol=2")
simulate = kvctl.simulate(redis=True, runs=1)

def read():
    store.mget("shared", "own", "class")

@pytest.fixture(scope="module")
def shared():
    store.set("shared", 1)

@pytest.fixture
def own():
    store.set("own", 1)

@pytest.fixture
def patched(monkeypatch):
    connect = AbstractConnection.connect
    monkeypatch.setattr(AbstractConnection, "connect", lambda self: connect(self))
    return AbstractConnection.connect

@pytest.fixture
def down():
    redis.from_url("{refusing_url}").ping()

def test_ordinary(shared, own):
    pass

@simulate
def test_shared(sim, shared):
    sim.run(read)

@simulate
def test_own(sim, own):
    sim.run(read)

@simulate
def test_neither(sim, patched):
    assert AbstractConnection.connect is patched
    sim.run(read)

class Case(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        store.set("class", 1)

    @simulate
    def test_class(self, sim):
        sim.run(read)

@simulate
def test_down(sim, down):
    pass

def test_ordinary_down(down):
    pass
"""


def test_pytest_reports_the_keys_of_each_tests_own_fixtures(server, refusing_url, tmp_path):
    project = PROJECT.format(port=server.server_address[1], refusing_url=refusing_url)
    (tmp_path / "test_project.py").write_text(project)
    command = sys.executable, "-m", "pytest", "--tb=short", "-rN"
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "3 failed, 2 passed, 2 errors" in result.stdout
    errors, _, failures = result.stdout.partition("FAILURES")
    names = ["shared", "own", "class"]
    assert re.findall(r"test_(\w+) _", failures) == re.findall(r"'(\w+)', ", failures) == names
    simulated, _, ordinary = errors.partition("test_ordinary_down")
    assert (simulated.count("hint:"), ordinary.count("hint:")) == (1, 0)
