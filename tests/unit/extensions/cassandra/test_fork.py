"""Tests for Cassandra clients in a forked child. Each program runs in its own interpreter."""

import subprocess
import sys
from pathlib import Path

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

pytestmark = pytest.mark.slow

PRELUDE = """
import os, signal, sys

def run_in_child(action):
    if not (pid := os.fork()):
        signal.alarm(60)
        action()
        sys.exit()
    assert os.waitpid(pid, 0)[1] == 0
"""
CLIENTS = """
import asyncio
import kvctl
from kvctl.extensions.cassandra import connection
from tests.support.cassandra_session import RingSession

session = RingSession()
connection.open_session = lambda *_, **__: session
connection.schema.missing_definition = lambda *_: []
url = "cassandra://127.0.0.1:1"
used, unused, used_async = kvctl.connect(url), kvctl.connect(url), kvctl.connect_async(url)
batch = used.batch()
batch.put("in flight", "v")
session.respond = lambda attempt: attempt.finish()
scan = used.scan()
asyncio.run(used_async.get("k"))

def child():
    for request in (
        lambda: used.get("k"),
        lambda: list(scan),
        lambda: asyncio.run(used_async.get("k")),
        batch.wait,
    ):
        try:
            request()
        except kvctl.InvalidRequestError:
            continue
        sys.exit("an inherited client accepted a request")
    used.close()
    used_async.close()
    unused.put("k", "v")

run_in_child(child)
used.get("k")
"""
HELD_LOCKS = """
import socket, threading
from cassandra.connection import DefaultEndPoint
from kvctl.extensions.targets.cassandra.driver_cluster import DriverCluster

server = socket.create_server(("127.0.0.1", 0))
cluster = DriverCluster([server.getsockname()])
cluster.connection_class.initialize_reactor()
connection = cluster.connection_class(DefaultEndPoint(*server.getsockname()), connect_timeout=60)
holding, finished = threading.Event(), threading.Event()

def hold_locks():
    with cluster._lock, connection.lock:
        holding.set()
        finished.wait()

threading.Thread(target=hold_locks).start()
holding.wait()
try:
    run_in_child(cluster.shutdown)
finally:
    finished.set()
"""


def run(program: str) -> None:
    root = Path(__file__).parents[4]
    subprocess.run([sys.executable, "-c", PRELUDE + program], cwd=root, check=True)


def test_a_child_can_use_only_the_clients_that_had_not_connected() -> None:
    run(CLIENTS)


def test_a_child_exits_although_the_parent_held_the_locks_of_the_driver() -> None:
    run(HELD_LOCKS)
