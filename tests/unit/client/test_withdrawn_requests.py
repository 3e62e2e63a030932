"""Tests for requests that their caller stops waiting for, while a node is stalled."""

import asyncio
import threading
import time
from contextlib import closing

import pytest

import kvctl
from kvctl import AsyncClient
from kvctl.client import dispatch
from kvctl.client.connection import COALESCE_MIN_IN_FLIGHT
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientPut, Failed
from tests.support.waiting import DEADLINE_S
from tests.unit.client.scripted_node import ScriptedCluster
from tests.unit.client.test_async_client import run, until


@pytest.fixture
def client(cluster: ScriptedCluster):
    with closing(AsyncClient(cluster.config(), cluster.keys_dir, timeout_s=DEADLINE_S)) as client:
        yield client


@pytest.fixture
def resume():
    event = threading.Event()
    yield event
    event.set()


def stall(node, resume: threading.Event, respond=None) -> None:
    node.script(lambda request: resume.wait(DEADLINE_S) and (respond or node.respond)(request))


async def cancel_after_sending(cluster: ScriptedCluster, call) -> None:
    sent = len(cluster.received(ClientPut))
    task = asyncio.create_task(call)
    await until(lambda: len(cluster.received(ClientPut)) > sent)
    task.cancel()
    await asyncio.wait([task])


@pytest.mark.parametrize("canceled", ["put", "delete"])
def test_a_canceled_write_does_not_replace_the_next_one(cluster, client, resume, canceled) -> None:
    stall(cluster.nodes["n1"], resume)

    async def scenario():
        arguments = ("k", "old") if canceled == "put" else ("k",)
        await cancel_after_sending(cluster, getattr(client, canceled)(*arguments, via="n1"))
        later = asyncio.create_task(client.put("k", "new", via="n2"))
        await asyncio.sleep(0)
        await client.put("other", "v", via="n2")  # Unless it is held, `later` arrives first.
        await client.get("k", via="n2")
        resume.set()
        await later
        return await client.get("k", via="n1")

    assert run(scenario()).values == (b"new",)


@pytest.mark.slow
def test_the_next_write_is_sent_once_the_canceled_one_has_expired(cluster, client) -> None:
    cluster.nodes["n1"].stop_responding()
    arrivals_ms = []
    n2 = cluster.nodes["n2"]
    n2.script(lambda request: arrivals_ms.append(time.time() * 1000) or n2.respond(request))

    async def scenario():
        await client.describe(via="n1")
        await cancel_after_sending(cluster, client.put("k", "old", via="n1", timeout_s=1))
        await client.put("k", "new", via="n2")

    run(scenario())
    assert arrivals_ms[0] >= cluster.nodes["n1"].requests[-1].deadline_ms


def test_an_indeterminate_response_does_not_release_the_next_write(cluster, client, resume) -> None:
    def time_out(request):
        return Failed(request.id, FailureKind.INDETERMINATE, "the forwarded put timed out")

    stall(cluster.nodes["n1"], resume, time_out)

    async def scenario():
        await cancel_after_sending(cluster, client.put("k", "old", via="n1"))
        resume.set()
        await client.describe(via="n1")
        with pytest.raises(kvctl.UnavailableError, match="not sent"):
            await client.put("k", "new", via="n2", timeout_s=0.05)

    run(scenario())
    assert not cluster.nodes["n2"].requests


@pytest.mark.parametrize("name", ["put", "increment", "set_add", "set_remove"])
def test_a_canceled_update_holds_the_next_write(cluster, client, name) -> None:
    cluster.nodes["n1"].stop_responding()

    async def scenario():
        await cancel_after_sending(cluster, client.set_add("k", "a", via="n1"))
        with pytest.raises(kvctl.UnavailableError, match="not sent"):
            argument = 1 if name == "increment" else "a"
            await getattr(client, name)("k", argument, via="n2", timeout_s=0.05)

    run(scenario())
    assert not cluster.nodes["n2"].requests


def test_a_canceled_blind_write_holds_nothing(cluster, client) -> None:
    cluster.nodes["n1"].stop_responding()

    async def scenario():
        await cancel_after_sending(cluster, client.put("k", "old", via="n1", blind=True))
        return await client.put("k", "new", via="n2")

    assert run(scenario()).coordinator == "n2"


def test_an_abandoned_batch_holds_the_next_write(cluster) -> None:
    client = cluster.client(DEADLINE_S)
    cluster.stop_responding()
    with pytest.raises(ZeroDivisionError), client.batch() as batch:
        batch.put("k", "old")
        while not cluster.received(ClientPut):
            client.describe()
        raise ZeroDivisionError
    with pytest.raises(kvctl.UnavailableError, match="not sent"):
        client.put("k", "new", timeout_s=0.05)


def test_an_interrupted_call_is_not_retried_and_holds_the_next_write(cluster, monkeypatch) -> None:
    client = cluster.client(DEADLINE_S)
    client.remember(1)
    cluster.nodes["n1"].stop_responding()
    turn = client._loop.turn

    def interrupt(**options):
        if cluster.received(ClientPut):
            raise KeyboardInterrupt
        turn(**options)

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(client._loop, "turn", interrupt)
        client.put("k", "old", via="n1")
    assert isinstance(client.remembered[0].error, kvctl.IndeterminateError)
    with pytest.raises(kvctl.UnavailableError, match="not sent"):
        client.put("k", "new", via="n2", timeout_s=0.05)


@pytest.mark.slow
@pytest.mark.parametrize("has_bystander", [False, True])
def test_canceled_values_do_not_pile_up_for_a_stalled_node(
    cluster, client, resume, has_bystander, monkeypatch
) -> None:
    n1, value = cluster.nodes["n1"], bytes(1 << 20)
    # Stay below the number of requests in flight at which the client starts to hold them back.
    count = COALESCE_MIN_IN_FLIGHT - 2
    if has_bystander:
        monkeypatch.setattr(dispatch, "BACKLOG_BYTES_MAX", (count - 2) << 20)

    async def scenario():
        await client.describe(via="n1")
        socket = client._loop.router.connections["n1"].channel._socket
        stall(n1, resume)
        if has_bystander:
            bystander = asyncio.create_task(client.put("other", "v", via="n1", blind=True))
        for number in range(count):
            task = asyncio.create_task(client.put(f"k{number}", value, via="n1"))
            await asyncio.sleep(0)
            await client.describe(via="n2")
            task.cancel()
            await asyncio.wait([task])
        assert socket.closed  # Nothing else makes ZeroMQ free its queue.
        resume.set()
        if has_bystander:
            await bystander
        await client.put("after", "v", via="n1")

    run(scenario())
