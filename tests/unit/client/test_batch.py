"""Tests for batched requests: coalescing, limits, ordering, callbacks and routing."""

import re
import threading
from collections.abc import Iterator
from unittest.mock import Mock

import pytest

from kvctl.client import batch as batch_module
from kvctl.client.request import Pending
from kvctl_node.errors import FailureKind, IndeterminateError, InvalidRequestError
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    PutDone,
    PutsDone,
    ReplyMessage,
)
from tests.unit.client.scripted_node import ScriptedCluster


def test_leaving_the_block_completes_all_requests(
    cluster: ScriptedCluster,
) -> None:
    client = cluster.client()
    done: list[Pending] = []
    with client.batch(in_flight=32) as batch:
        pendings = [batch.put(f"k{number}", f"{number}") for number in range(250)]
        batch.put_all(((f"k{number}", b"%d" % number) for number in range(250, 500)), w=3)
    assert all(pending.done and pending.error is None for pending in pendings)
    assert batch.failed == 0
    with client.batch(on_done=done.append) as batch:
        reads = [batch.get(f"k{number}") for number in range(250)]
        batch.get_all((f"k{number}" for number in range(250, 501)), r=3)
        assert [read.result().value for read in reads] == [b"%d" % n for n in range(250)]
    read = {item.key: item.result().value for item in done}
    assert read == {b"k%d" % n: b"%d" % n for n in range(500)} | {b"k500": None}
    for kind in (ClientPut, ClientGet):
        quorums = [getattr(item, "w", getattr(item, "r", None)) for item in cluster.received(kind)]
        assert (quorums.count(0), quorums.count(3)) == (250, 250 + (kind is ClientGet))


def test_invalid_item_is_rejected_and_earlier_items_are_sent(
    cluster: ScriptedCluster,
) -> None:
    batch = cluster.client().batch()
    with pytest.raises(InvalidRequestError, match="key must not be empty"):
        batch.put_all([("a", b"1"), ("b", b"2"), ("", b"3"), ("c", b"4")])
    with pytest.raises(InvalidRequestError, match="value must be bytes or str"):
        batch.put_all([("a", {"b": 1})])  # type: ignore[list-item]
    with pytest.raises(InvalidRequestError, match="w must be between"):
        batch.put_all([("e", b"5")], w=9)
    with pytest.raises(InvalidRequestError, match="`repair` must be"):
        batch.get_all(["a"], repair="never")
    batch.wait()
    assert sorted(put.key for put in cluster.received(ClientPut)) == [b"a", b"b"]
    assert not cluster.received(ClientGet)


def test_mutable_buffer_is_copied_on_put(cluster: ScriptedCluster) -> None:
    buffer = bytearray(b"old")
    with cluster.client().batch() as batch:
        batch.put("k", buffer)  # type: ignore[arg-type]
        buffer[:] = b"new"
    assert [put.value for put in cluster.received(ClientPut)] == [b"old"]


@pytest.mark.parametrize("ordered", [False, True])
def test_queued_request_gets_its_full_timeout(cluster: ScriptedCluster, ordered: bool) -> None:
    with cluster.client().batch(in_flight=2 if ordered else 1, ordered=ordered) as batch:
        first, second = (batch.put("k", value) for value in (b"1", b"2"))
    assert second.started_at >= first.finished_at > first.started_at
    assert second.deadline - second.started_at == pytest.approx(first.deadline - first.started_at)


def test_time_outside_the_request_loop_does_not_count_toward_the_timeout(
    cluster: ScriptedCluster,
) -> None:
    parts = cluster.parts()
    with parts.batch() as batch:
        pending = batch.put("k", b"v")
        parts.loop._sweep_at -= 60  # as if the caller had been busy for a minute
        pending.postpone(-60)
    assert pending.error is None
    assert pending.deadline > pending.finished_at


@pytest.mark.parametrize("same_batch", [False, True])
def test_batch_succeeds_after_all_nodes_restart(cluster: ScriptedCluster, same_batch: bool) -> None:
    client = cluster.client()
    batch = client.batch(in_flight=16)
    batch.put_all([(f"k{number}", b"v") for number in range(200)])
    batch.wait()
    for node in cluster.nodes.values():
        node.stop()
        node.start()
    if not same_batch:
        batch = client.batch(in_flight=16)
    batch.put_all([(f"k{number}", b"w") for number in range(50)])
    reads = [batch.get(f"k{number}") for number in range(50)]
    batch.wait()
    assert batch.failed == 0
    assert [read.error for read in reads] == [None] * 50


def test_shared_reply_completes_every_put(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    shared: list[int] = []

    def pack(replies: list[ClientReply]) -> list[ReplyMessage]:
        """Combine all put replies into one message, as a coordinator does for new keys."""
        done = [reply for reply in replies if isinstance(reply, PutDone)]
        if len(done) < 2:
            return list(replies)
        shared.append(len(done))
        others = [reply for reply in replies if not isinstance(reply, PutDone)]
        return [PutsDone([item.id for item in done], done[0]), *others]

    for node in cluster.nodes.values():
        node.pack = pack
    parts = cluster.parts()
    with parts.batch(in_flight=64) as batch:
        pendings = [batch.put(f"k{number}", f"{number}", blind=True) for number in range(300)]
    assert shared
    assert batch.failed == 0
    for pending in pendings:
        result = pending.result()
        assert (result.key, result.siblings) == (pending.key, 1)
        # Each context must be bound to its own key, not to the key of the shared reply.
        assert client.put(pending.key, "next", context=result.context).siblings == 1
    assert [item.in_flight for item in parts.loop.router.connections.values()] == [0] * 3


def test_in_flight_limit_holds_with_reentrant_submissions(
    cluster: ScriptedCluster,
) -> None:
    outstanding: list[int] = []
    with cluster.client().batch(
        in_flight=8, on_done=lambda pending: outstanding.append(batch.outstanding)
    ) as batch:

        def pairs() -> Iterator[tuple[str, bytes]]:
            for number in range(100):
                outstanding.append(batch.outstanding)
                yield f"k{number}", b"v"
                if number % 10 == 0:
                    batch.put(f"own{number}", b"v")

        batch.put_all(pairs())
        assert batch.outstanding, "it does not wait for the last"
        outstanding.append(batch.outstanding)
    assert max(outstanding) == 8
    assert len(cluster.received(ClientPut)) == 110


def test_in_flight_bytes_are_limited(
    cluster: ScriptedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batch_module, "IN_FLIGHT_BYTES_MAX", 1000)
    client = cluster.client()
    with client.batch(in_flight=100) as batch:
        for number in range(20):
            batch.put(f"k{number}", b"v" * 400)
            assert batch.outstanding <= 2
        batch.put("larger than all", b"v" * 5000)
        assert batch.outstanding == 1
    assert client.get("larger than all").value == b"v" * 5000


def test_large_values_block_the_caller_but_not_a_callback(
    cluster: ScriptedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batch_module, "WINDOW_BYTES", 1000)
    pairs = [(f"k{number}", b"v" * 600) for number in range(5)]
    with cluster.client().batch() as batch:
        batch.put_all(pairs)
        assert batch.outstanding <= 2
        batch.wait()
        batch.get("k0", on_done=lambda _: batch.put_all(pairs)).wait()
        assert (batch.outstanding, batch.room) == (5, 0)
    assert batch.failed == 0


def test_large_frames_are_split(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    value = b"v" * 1024 * 1024
    with client.batch(in_flight=32) as batch:
        for number in range(24):
            batch.put(f"k{number}", value)
    assert batch.failed == 0
    assert max(map(len, cluster.received_frames(ClientPut))) < 4


def test_an_ordered_batch_never_has_two_requests_of_a_key_in_flight(
    cluster: ScriptedCluster,
) -> None:
    client = cluster.client()
    with client.batch(in_flight=64, ordered=True) as batch:
        for number in range(300):
            batch.put(f"k{number % 3}", f"{number}")
    for frame in cluster.received_frames(ClientPut):
        assert len({put.key for put in frame}) == len(frame)
    assert [client.get(f"k{n}").value for n in range(3)] == [b"297", b"298", b"299"]


def test_callback_runs_once_per_request_and_may_submit_more(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    remaining = 50
    finished: list[bytes] = []

    def submit_next(pending: Pending) -> None:
        nonlocal remaining
        finished.append(pending.key)
        if remaining:
            remaining -= 1
            batch.put(f"next{remaining}", b"v")

    with client.batch(in_flight=4, on_done=submit_next) as batch:
        for number in range(4):
            batch.put(f"first{number}", b"v")
    assert len(finished) == len(set(finished)) == 54


def test_blocking_call_from_a_callback_or_another_thread_is_rejected(
    cluster: ScriptedCluster,
) -> None:
    client = cluster.client()
    other = client.batch()
    errors: list[str] = []

    def put(*_: object) -> None:
        with pytest.raises(InvalidRequestError) as caught:
            client.put("late", b"v")
        errors.append(caught.value.message)
        with pytest.raises(InvalidRequestError, match=re.escape(caught.value.message)):
            other.get("key").wait()

    def put_in_another_thread(pending: Pending) -> None:
        thread = threading.Thread(target=put)
        thread.start()
        thread.join()

    with client.batch() as batch:
        batch.put("a", b"v", on_done=put)
        batch.put("b", b"v", on_done=put_in_another_thread)
    assert sorted(errors) == [
        "a callback cannot wait for another request",
        "another thread is using this client",
    ]
    assert not client.get("late").found


def test_exception_in_a_callback_loses_no_other_response(cluster: ScriptedCluster) -> None:
    client = cluster.client()

    batch, fail = client.batch(), Mock(side_effect=ZeroDivisionError)
    pendings = [batch.put(f"k{n}", b"v", on_done=fail if n == 3 else None) for n in range(20)]
    with pytest.raises(ZeroDivisionError):
        batch.wait()
    batch.wait()
    assert all(pending.done for pending in pendings)


def test_completed_yields_every_request_once(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    with client.batch(in_flight=16, collect=True) as batch:
        for number in range(100):
            batch.put(f"k{number}", b"v")
        keys = [pending.key for pending in batch.completed()]
    assert sorted(keys) == sorted(b"k%d" % number for number in range(100))
    with client.batch() as batch, pytest.raises(InvalidRequestError, match="does not collect"):
        next(batch.completed())


def test_batch_survives_a_node_failure(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    with client.batch(in_flight=32) as batch:
        for number in range(400):
            batch.put(f"k{number}", f"{number}")
            if number == 200:
                cluster.nodes["n1"].stop()
    assert batch.failed == 0
    assert all(client.get(f"k{n}").value == b"%d" % n for n in range(0, 400, 7))
    assert len(cluster.store.applied) == 400


def test_exception_in_the_block_aborts_requests_without_callbacks(
    cluster: ScriptedCluster,
) -> None:
    client, fail = cluster.client(), Mock(side_effect=KeyError)
    with pytest.raises(KeyError), client.batch(ordered=True, on_done=fail) as batch:
        pendings = [batch.put(f"k{number % 20}", b"v") for number in range(60)]
        batch.wait()
    assert all(pending.done for pending in pendings)
    assert isinstance(pendings[-1].error, IndeterminateError)
    batch.wait()
    assert client.put("other", b"v").siblings == 1
    assert fail.call_count == 1


def test_in_flight_limit_defaults_to_the_cluster_size_and_is_validated(
    cluster: ScriptedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = cluster.client()
    assert (client.batch(7).room, client.batch().room) == (7, 256)
    monkeypatch.setattr(batch_module, "IN_FLIGHT_PER_NODE", 100)
    assert client.batch().room == 300
    for invalid in (0, 65_537):
        with pytest.raises(InvalidRequestError, match="`in_flight` must be between"):
            client.batch(invalid)


def test_joined_writes_fail_with_their_predecessor_but_later_puts_are_sent(
    cluster: ScriptedCluster,
) -> None:
    cluster.reject(FailureKind.INVALID)
    client = cluster.client()
    with client.batch(ordered=True, raise_errors=False) as batch:
        first = batch.put("k", b"first")
        joined = [batch.put("k", b"joins", joins=True), batch.delete("k", joins=True)]
        other = batch.put("k", b"other")
    assert all(pending.error is first.error for pending in joined)
    assert isinstance(other.error, InvalidRequestError)
    assert batch.failed == 4
    assert {put.value for put in cluster.received(ClientPut)} == {b"first", b"other"}
