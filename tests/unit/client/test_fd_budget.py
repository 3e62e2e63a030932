"""Tests for clients in a process with a low limit on open files, each in a subprocess."""

import pytest

from kvctl_node.protocol.client_messages import ClientPut
from tests.unit.client.scripted_node import ScriptedCluster
from tests.unit.client.test_fork_safety import run

pytestmark = pytest.mark.slow

LIMITED = """
import asyncio, contextlib, resource
from concurrent.futures import ThreadPoolExecutor
from kvctl import AsyncClient, OpenFilesError
resource.setrlimit(resource.RLIMIT_NOFILE, (128, {hard}))

def use_every_node(client):
    return all([client.put("k", b"v", via=name) for name in config.names])

def use_up_descriptors():
    files = []
    with contextlib.suppress(OSError):
        while True:
            files.append(os.dup(0))
    return files
"""


@pytest.mark.ci
def test_soft_limit_is_raised_for_a_client_per_thread(cluster: ScriptedCluster) -> None:
    program = """
clients = [Client(config, keys) for _ in range(16)]
with ThreadPoolExecutor(16) as pool:
    print(sum(pool.map(use_every_node, clients)))
"""
    assert run(cluster, LIMITED.format(hard=1024) + program) == "16\n"


@pytest.mark.ci
def test_clients_beyond_the_hard_limit_fail_cleanly_until_others_are_closed(
    cluster: ScriptedCluster,
) -> None:
    program = """
clients = []

def connect(_):
    with contextlib.suppress(OpenFilesError):
        clients.append(client := Client(config, keys))
        return use_every_node(client)

with ThreadPoolExecutor(40) as pool:
    print(set(pool.map(connect, range(40))) - {True})
for client in clients:
    client.close()
print(use_every_node(Client(config, keys)))
"""
    assert run(cluster, LIMITED.format(hard=128) + program) == "{None}\nTrue\n"


def test_soft_limit_is_raised_if_the_application_takes_the_free_descriptors(
    cluster: ScriptedCluster,
) -> None:
    program = """
client = Client(config, keys)
use_up_descriptors()
print(use_every_node(client))
"""
    assert run(cluster, LIMITED.format(hard=1024) + program) == "True\n"


@pytest.mark.ci
def test_put_that_finds_no_free_descriptor_is_never_sent(cluster: ScriptedCluster) -> None:
    program = """
client, other = Client(config, keys), AsyncClient(config, keys)
event_loop = asyncio.new_event_loop()
files = use_up_descriptors()
for _ in range(6):  # libzmq aborts with only a few free descriptors.
    for put in (client.put, lambda *args: event_loop.run_until_complete(other.put(*args))):
        with contextlib.suppress(OpenFilesError):
            print(put("rejected", b"v"))
    os.close(files.pop())
for file in files:
    os.close(file)
print(use_every_node(client))
event_loop.close()
"""
    assert run(cluster, LIMITED.format(hard=128) + program) == "True\n"
    assert {put.key for put in cluster.received(ClientPut)} == {b"k"}
