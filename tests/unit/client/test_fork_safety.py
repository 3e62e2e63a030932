"""Tests that a client that is left open or inherited through a fork never blocks its process.

Failures here are hangs, so each program runs in a subprocess with a timeout.
"""

import subprocess
import sys

import pytest

from kvctl_node.config.loader import encode_config
from kvctl_node.protocol.client_messages import ClientPut
from tests.unit.client.scripted_node import ScriptedCluster

TIMEOUT_S = 30.0
"""Each program either finishes in a fraction of a second or hangs."""

PRELUDE = """
import gc, os, sys, threading
from pathlib import Path
import msgspec, psutil
from kvctl.client import Client
from kvctl_node.config import ClusterConfig

keys = Path(sys.argv[1])
config = msgspec.json.decode((keys / "config.json").read_bytes(), type=ClusterConfig)

def used_client():
    client = Client(config, keys)
    with client.batch() as batch:
        for number in range(64):
            batch.put(f"key{number}", b"v")
    return client

def open_sockets():
    return len(psutil.Process().net_connections("tcp"))
"""


def run(cluster: ScriptedCluster, program: str) -> str:
    """Run `program` against the cluster, assert that it exits cleanly, and return its output."""
    (cluster.keys_dir / "config.json").write_bytes(encode_config(cluster.config()))
    python = (sys.executable, "-W", "ignore::DeprecationWarning")
    command = [*python, "-c", PRELUDE + program, str(cluster.keys_dir)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert (result.returncode, result.stderr) == (0, "")
    return result.stdout


@pytest.mark.slow
def test_batch_keeps_its_client_alive_and_collection_closes_the_sockets(
    cluster: ScriptedCluster,
) -> None:
    program = """
batch = used_client().batch()
gc.collect()
with batch:
    pending = batch.get("key7")
print(pending.result().value.decode(), batch.failed)
del batch, pending
gc.collect()
gc.disable()
client = used_client()
client.itself = client
del client
print(open_sockets())
gc.collect()
print(open_sockets())
"""
    assert run(cluster, program).split() == ["v", "0", "3", "0"]


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize("is_daemon", [False, True])
def test_client_left_open_by_a_thread_does_not_block_exit(
    cluster: ScriptedCluster, is_daemon: bool
) -> None:
    program = f"""
begun = threading.Event()

def work():
    client = used_client()
    begun.set()
    while {is_daemon}:
        client.get("key1")

threading.Thread(target=work, daemon={is_daemon}).start()
begun.wait()
gc.collect()
print("end")
"""
    assert run(cluster, program) == "end\n"


@pytest.mark.ci
@pytest.mark.slow
def test_open_client_does_not_block_exit(cluster: ScriptedCluster) -> None:
    assert run(cluster, 'client = used_client()\nclient.itself = client\nprint("end")') == "end\n"


@pytest.mark.ci
@pytest.mark.slow
def test_client_reconnects_in_a_forked_child(cluster: ScriptedCluster) -> None:
    program = """
client = used_client()
for child in range(2):
    if os.fork() == 0:
        stored = client.put(f"child{child}", "mine")
        print(client.get("key1").value.decode(), stored.key, flush=True)
        os._exit(0)
    _, status = os.wait()
client.put("parent", "v")
print(status, *(client.get(f"child{child}").value.decode() for child in range(2)))
"""
    assert run(cluster, program).split() == [
        *("v", "b'child0'", "v", "b'child1'"),
        *("0", "mine", "mine"),
    ]
    # The parent and its children continued from the same sequence number.
    sequences = [put.sequence for put in cluster.received(ClientPut)]
    assert len(set(sequences)) < len(sequences)


@pytest.mark.ci
@pytest.mark.slow
def test_forked_child_does_not_wait_for_its_parents_requests(
    cluster: ScriptedCluster,
) -> None:
    program = """
from kvctl_node.errors import StoreError
client = used_client()
with client.batch() as batch:
    requests = [batch.put("key1", "v"), batch.get("key1")]
    if os.fork() == 0:
        for request in requests:
            try:
                request.result()
            except StoreError as error:
                print(type(error).__name__, flush=True)
        os._exit(0)
    os.wait()
print(*(request.error for request in requests))
"""
    assert run(cluster, program).split() == [
        *("IndeterminateError", "UnavailableError"),
        *("None", "None"),
    ]


@pytest.mark.ci
@pytest.mark.slow
def test_sockets_close_after_an_interrupt_at_any_point(cluster: ScriptedCluster) -> None:
    """Cleanup runs while the traceback still references partially constructed sockets."""
    program = """
import itertools, zmq
from kvctl.client.sockets import NodeSockets

def interrupt_at(place):
    calls = itertools.count()
    def on_event(frame, event, _):
        if event in ("call", "return") and next(calls) == place:
            raise KeyboardInterrupt
    return on_event

for place in itertools.count():
    sockets, socket, monitor = NodeSockets(keys), None, None
    sys.setprofile(interrupt_at(place))
    try:
        socket = sockets.open("n1")
        monitor = sockets.monitor(socket, zmq.EVENT_ALL)
        sockets.close(socket)
        sys.setprofile(None)
        break
    except KeyboardInterrupt:
        sockets.close_all()
print(place)
"""
    assert int(run(cluster, program)) > 20


@pytest.mark.ci
@pytest.mark.slow
def test_async_client_works_in_a_forked_child_and_its_parent(cluster: ScriptedCluster) -> None:
    """The parent forks while its event loop is still watching the client's sockets."""
    program = """
import asyncio
from kvctl import AsyncClient

client, event_loop = AsyncClient(config, keys), asyncio.new_event_loop()
event_loop.run_until_complete(client.put("parent", "first"))
if os.fork() == 0:
    print(asyncio.run(client.get("parent")).value.decode(), flush=True)
    asyncio.run(client.put("child", "second"))
    client.close()
    os._exit(0)
_, status = os.wait()
print(status, event_loop.run_until_complete(client.get("child")).value.decode())
client.close()
event_loop.close()
"""
    assert run(cluster, program).split() == ["first", "0", "second"]
