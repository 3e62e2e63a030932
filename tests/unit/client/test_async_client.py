"""Tests for `AsyncClient` on scripted nodes: parity with `Client`, concurrency, cancellation."""

import asyncio
import inspect
import sys
import threading
from annotationlib import Format
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import msgspec
import pytest

import kvctl
from kvctl import AsyncClient, Client
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientSetQuorum, Description
from tests.support.waiting import DEADLINE_S, until
from tests.unit.client.scripted_node import NAMES, ScriptedCluster


@pytest.fixture
def client(cluster: ScriptedCluster) -> Iterator[AsyncClient]:
    with closing(AsyncClient(cluster.config(), cluster.keys_dir, timeout_s=DEADLINE_S)) as client:
        yield client


def run(coroutine):
    return asyncio.run(asyncio.wait_for(coroutine, DEADLINE_S))


def public_names(kind: type) -> set[str]:
    return {name for name in dir(kind) if not name.startswith("_")}


def test_both_clients_have_the_same_signatures() -> None:
    assert public_names(Client) - {"batch"} == public_names(AsyncClient) - {"aclose"}
    pairs = [(kvctl.connect, kvctl.connect_async)] + [
        (getattr(Client, name), getattr(AsyncClient, name))
        for name in public_names(Client) - {"batch"}
    ]
    signature = partial(inspect.signature, annotation_format=Format.STRING)
    for blocking, awaitable in pairs:
        if callable(blocking):
            expected = signature(blocking).parameters
            assert signature(awaitable).parameters == expected, blocking


def test_every_method_works_across_event_loops(client: AsyncClient) -> None:
    written = run(client.put("k", "v", w=3, via="n2"))
    assert written.coordinator == "n2"
    run(client.put("k", "other", blind=True))
    assert set(run(client.get("k")).values) == {b"v", b"other"}
    run(client.put("plain", "v"))

    async def keys(**options) -> list[str]:
        return sorted([result.text async for result in client.scan(**options)])

    assert run(keys()) == ["k", "plain"]
    assert run(keys(conflicts_only=True)) == ["k"]
    assert [len(run(keys(limit=limit))) for limit in (0, 1)] == [0, 1]
    run(client.delete("k"))
    assert not run(client.get("k")).found
    assert run(client.status("n3")).name == "n3"
    assert run(client.describe()).members == tuple(NAMES)
    assert run(client.set_quorum(r=1, w=1, mode="strict")) == tuple(NAMES)


def test_concurrent_calls_share_frames_and_start_no_thread(
    cluster: ScriptedCluster, client: AsyncClient
) -> None:
    keys = [f"k{number}" for number in range(600)]  # more than there are slots
    threads = set(threading.enumerate())

    async def scenario() -> list[bytes | None]:
        await asyncio.gather(*(client.put(key, key) for key in keys))
        results = await asyncio.gather(*map(client.get, keys))
        assert set(threading.enumerate()) <= threads
        return [result.value for result in results]

    assert run(scenario()) == [key.encode() for key in keys]
    assert 1 < max(map(len, cluster.received_frames(ClientPut))) <= client.usual_in_flight


def test_errors_are_those_of_the_blocking_client(
    cluster: ScriptedCluster, client: AsyncClient
) -> None:
    with pytest.raises(kvctl.InvalidRequestError, match="unknown node 'n9'"):
        run(client.get("k", via="n9"))
    with pytest.raises(kvctl.InvalidRequestError, match="N=3"):
        run(client.check_replicas(w=4))
    with pytest.raises(TypeError, match="'lists'"):
        run(client.get("k", lists=True))
    cluster.reject(FailureKind.UNAVAILABLE)
    with pytest.raises(kvctl.UnavailableError):
        run(client.put("k", "v"))
    cluster.stop_responding()
    with pytest.raises(kvctl.UnavailableError, match="timeout"):
        run(client.get("k", timeout_s=0.05))
    cluster.kill(*NAMES)
    with pytest.raises((kvctl.ClusterUnreachableError, kvctl.UnavailableError)):
        run(client.get("k"))


def test_a_put_fails_over_and_is_applied_once(
    cluster: ScriptedCluster, client: AsyncClient
) -> None:
    for node in cluster.nodes.values():
        node.hang_up(applying=True)
    run(client.put("k", "v", blind=True))
    assert len(cluster.received(ClientPut)) > 1
    assert len(cluster.store.objects[b"k"].siblings) == 1


def test_canceled_calls_free_their_slots_and_are_not_retried(
    cluster: ScriptedCluster, client: AsyncClient
) -> None:
    slots = client.usual_in_flight
    client.remember(slots)
    cluster.nodes["n1"].stop_responding()

    async def scenario() -> None:
        calls = [asyncio.create_task(client.put("k", "v", via="n1")) for _ in range(slots + 5)]
        bystander = asyncio.create_task(client.put("other", "v", via="n2"))
        await until(lambda: len(cluster.received(ClientPut)) == slots)
        puts = [pending for pending in client.remembered if pending.writes]
        for call in calls:
            call.cancel()
        assert (await bystander).coordinator == "n2"
        assert all(call.cancelled() for call in calls)
        assert {type(pending.error) for pending in puts} == {kvctl.IndeterminateError}

    run(scenario())
    assert len(cluster.received(ClientPut)) == slots + 1


def test_a_call_that_is_canceled_before_it_is_sent_is_never_sent(
    cluster: ScriptedCluster, client: AsyncClient
) -> None:
    async def scenario() -> None:
        await client.get("connected", via="n1")
        call = asyncio.create_task(client.put("canceled", "v", via="n1"))
        await asyncio.sleep(0)  # The call queues its request, and no turn has run yet.
        call.cancel()
        await asyncio.wait([call])
        await client.put("sent", "v", via="n1")

    run(scenario())
    assert [request.key for request in cluster.received(ClientPut)] == [b"sent"]


def test_closing_fails_the_calls_in_flight(cluster: ScriptedCluster, client: AsyncClient) -> None:
    cluster.stop_responding()

    async def scenario() -> list[object]:
        async with await client:
            calls = asyncio.gather(client.put("k", "v"), client.get("k"), return_exceptions=True)
            await until(lambda: cluster.received(ClientPut) and cluster.received(ClientGet))
        return await calls

    errors = [type(error) for error in run(scenario())]
    assert errors == [kvctl.IndeterminateError, kvctl.UnavailableError]
    with pytest.raises(kvctl.InvalidRequestError, match="closed"):
        run(client.get("k"))


def test_a_second_event_loop_is_rejected_while_the_first_one_waits(
    cluster: ScriptedCluster, client: AsyncClient
) -> None:
    cluster.stop_responding()

    async def scenario() -> None:
        call = asyncio.create_task(client.get("k"))
        await until(lambda: cluster.received(ClientGet))
        with pytest.raises(kvctl.InvalidRequestError, match="another event loop"):
            await asyncio.to_thread(run, client.get("k"))
        call.cancel()

    run(scenario())


def test_an_idle_client_moves_to_a_thread_while_its_event_loop_is_blocked(
    cluster: ScriptedCluster, client: AsyncClient
) -> None:
    """A web framework's blocking test client does this when an asynchronous test calls it."""

    async def scenario() -> bytes | None:
        await client.put("k", "outer", via="n1")
        cluster.kill("n1")  # The thread closes a socket that the blocked event loop watches.
        with ThreadPoolExecutor(1) as pool:
            pool.submit(run, client.put("k", "inner", via="n2")).result()
        return (await client.get("k", via="n3")).value

    assert run(scenario()) == b"inner"


@pytest.mark.slow
def test_calls_from_competing_threads_succeed_or_have_no_effect(
    cluster: ScriptedCluster, client: AsyncClient
) -> None:
    stored = set()

    async def write(prefix: str) -> None:
        for number in range(5):
            try:
                stored.add((await client.put(f"{prefix}-{number}", "v")).key)
            except kvctl.InvalidRequestError as error:
                assert "another event loop" in error.message
                await asyncio.sleep(0.0002)

    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda number: run(write(f"k{number}")), range(200)))
    finally:
        sys.setswitchinterval(interval_s)
    assert stored and stored == cluster.store.objects.keys()


def test_closing_from_another_thread_wakes_the_calls_in_flight(
    cluster: ScriptedCluster, client: AsyncClient
) -> None:
    cluster.stop_responding()

    async def scenario() -> None:
        asyncio.get_running_loop().set_debug(True)  # Reject calls from the wrong thread.
        call = asyncio.create_task(client.put("k", "v"))
        await until(lambda: cluster.received(ClientPut))
        await asyncio.to_thread(client.close)
        with pytest.raises(kvctl.IndeterminateError, match="closed"):
            await call

    run(scenario())


def test_moving_between_event_loops_leaks_no_descriptors(client: AsyncClient) -> None:
    async def use_every_node() -> None:
        await asyncio.gather(*(client.get("k", via=name) for name in NAMES))

    run(use_every_node())
    before = len(list(Path("/dev/fd").iterdir()))
    for _ in range(5):
        run(use_every_node())
    assert len(list(Path("/dev/fd").iterdir())) <= before


def report_replication_factor(cluster: ScriptedCluster, n: int) -> None:
    for node in cluster.nodes.values():

        def on_request(request, answer=node.respond):
            reply = answer(request)
            if isinstance(reply, Description):
                return msgspec.structs.replace(reply, quorum=(n, 1, 1, "sloppy"))
            return reply

        node.on_request = on_request


def test_quorums_are_validated_against_the_current_replication_factor(
    cluster: ScriptedCluster, client: AsyncClient
) -> None:
    blocking = cluster.client()
    report_replication_factor(cluster, 5)
    assert not run(client.get("k", r=5)).found
    assert blocking.set_quorum(r=5, w=4, mode="strict", nodes=["n1"]) == ("n1",)
    assert run(client.set_quorum(r=5, w=4, mode="strict", nodes=["n1"])) == ("n1",)
    report_replication_factor(cluster, 2)
    with pytest.raises(kvctl.InvalidRequestError):
        blocking.set_quorum(r=3, w=1, mode="strict")
    with pytest.raises(kvctl.InvalidRequestError):
        run(client.set_quorum(r=3, w=1, mode="strict"))
    assert len(cluster.received(ClientSetQuorum)) == 2


@pytest.mark.ci
@pytest.mark.usefixtures("patient")
def test_a_failure_to_open_a_socket_reaches_the_waiting_call(
    cluster: ScriptedCluster, client: AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise kvctl.OpenFilesError("too many open files")

    async def scenario() -> None:
        with monkeypatch.context() as patch, pytest.raises(kvctl.OpenFilesError):
            patch.setattr("kvctl.client.sockets.NodeSockets.open", fail)
            await client.put("rejected", "v")
        await client.put("sent", "v")

    run(scenario())
    assert cluster.store.objects.keys() == {b"sent"}


def test_an_unknown_data_center_is_rejected(cluster: ScriptedCluster) -> None:
    with pytest.raises(kvctl.InvalidRequestError, match="mars"):
        AsyncClient(cluster.config(dc="aab"), cluster.keys_dir, dc="mars")
