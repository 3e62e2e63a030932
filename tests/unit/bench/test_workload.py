"""Tests that the benchmark workload detects every incorrect response, with no false positives."""

import math
import threading
import time
from collections import Counter
from collections.abc import Callable
from itertools import chain, repeat
from unittest.mock import Mock

import msgspec
import pytest

from kvctl.bench.cleanup import remove_keys
from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.read_back import ReadBack
from kvctl.bench.workload import WorkloadClient, WorkloadOptions
from kvctl.client import Client
from kvctl.client.batch import Batch
from kvctl_node.errors import FailureKind, InvalidRequestError, OverloadedError, UnavailableError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientReply, GetDone, PutDone
from tests.support.waiting import DEADLINE_S
from tests.unit.client.scripted_node import ScriptedCluster, ScriptedNode

SMALL = WorkloadOptions(seconds=86_400, warm_up_s=0, keys=64, in_flight=16, run=0x2A)
REQUESTS = 300


def preloaded_workload(cluster: ScriptedCluster, **changes: object) -> WorkloadClient:
    """Return a preloaded workload whose clock expires after `REQUESTS` requests."""
    options = msgspec.structs.replace(SMALL, **changes)
    times = chain(repeat(time.monotonic(), REQUESTS), repeat(math.inf))
    workload = WorkloadClient(cluster.client(), options, 1, clock=times.__next__)
    workload.preload()
    return workload


Alter = Callable[[dict[bytes, bytes], bytes, bytes], bytes]
"""A function of (earlier responses by key, key, stored content) that returns what a get sees."""


def alter_gets(cluster: ScriptedCluster, alter: Alter) -> None:
    """Make every node pass its get responses through `alter`."""
    earlier: dict[bytes, bytes] = {}

    def respond(node: ScriptedNode, request: ClientGet | ClientPut) -> ClientReply:
        reply = node.respond(request)
        if not isinstance(reply, GetDone):
            return reply
        return msgspec.structs.replace(reply, content=alter(earlier, request.key, reply.content))

    cluster.script(respond)


@pytest.mark.sample(every=6, ci="all")
@pytest.mark.parametrize("workload", ["put", "get", "mixed"])
@pytest.mark.parametrize("put_kind", ["overwrite", "blind"])
def test_correct_store_produces_no_errors(
    cluster: ScriptedCluster, workload: str, put_kind: str
) -> None:
    measured = preloaded_workload(cluster, workload=workload, put_kind=put_kind).run()
    assert measured.errors == 0, measured.samples
    assert measured.ops > 0
    assert sum(measured.histogram.values()) == measured.ops
    if workload == "mixed":
        assert cluster.received(ClientGet) and cluster.received(ClientPut)
    assert all(len(stored.siblings) == 1 for stored in cluster.store.objects.values())


def test_an_interrupt_that_leaves_the_meter_locked_blocks_no_thread(
    cluster: ScriptedCluster,
) -> None:
    workload = preloaded_workload(cluster)
    meter = workload.meter

    def interrupt_after_locking(*_: object, **__: object) -> None:
        meter._lock.acquire()
        raise KeyboardInterrupt

    meter.count_success = interrupt_after_locking
    assert workload.run().interrupted
    observer = threading.Thread(target=meter.snapshot, daemon=True)
    observer.start()
    observer.join(DEADLINE_S)
    assert not observer.is_alive()


@pytest.mark.parametrize(
    ("workload", "alter", "complaint"),
    [
        ("get", lambda before, key, content: before.setdefault(b"", content), "never wrote"),
        ("get", lambda before, key, content: b"", "returned version 0 after version 1 was"),
        ("mixed", lambda before, key, content: before.setdefault(key, content), "was acknowledged"),
        ("get", lambda before, key, content: content[:-3], "cannot decode the value"),
        (
            "get",
            lambda before, key, content: (
                content[:-3] if key in before else before.setdefault(key, content)
            ),
            "cannot decode the value",
        ),
    ],
    ids=["of-another-key", "lost", "stale", "damaged", "damaged-after-a-good-one"],
)
def test_incorrect_response_is_counted_as_an_error(
    cluster: ScriptedCluster, workload: str, alter: Alter, complaint: str
) -> None:
    alter_gets(cluster, alter)
    measured = preloaded_workload(cluster, workload=workload, keys=32).run()
    assert measured.errors > 0
    assert complaint in measured.samples[0]


@pytest.mark.parametrize(
    ("total_after", "is_correct"),
    [(lambda n: n, True), (lambda n: 1, False), (lambda n: 2 * n - 1, False)],
    ids=["exact", "lost", "counted-twice"],
)
def test_increments_are_verified(
    cluster: ScriptedCluster, total_after: Callable[[int], int], is_correct: bool
) -> None:
    increments: Counter[bytes] = Counter()

    def respond(node: ScriptedNode, request: ClientGet | ClientPut) -> ClientReply:
        increments[request.key] += 1
        total = total_after(increments[request.key])
        return PutDone(request.id, b"", 1, node.name, (node.name,), result=b"%d" % total)

    cluster.script(respond)
    workload = preloaded_workload(cluster, workload="incr")
    measured = workload.run()
    assert workload.meter.snapshot().reads == 0
    assert (measured.ops > 0, measured.errors == 0) == (is_correct, is_correct)
    assert all("wrong total" in sample for sample in measured.samples)


@pytest.mark.parametrize(("put_kind", "wire_kind"), [("overwrite", 0), ("blind", 2)])
def test_the_puts_of_a_mixed_workload_are_of_the_chosen_kind(
    cluster: ScriptedCluster, put_kind: str, wire_kind: int
) -> None:
    preloaded_workload(cluster, workload="mixed", put_kind=put_kind).run()
    assert cluster.received(ClientPut)[-1].kind == wire_kind


def test_rejections_are_counted_as_errors(cluster: ScriptedCluster) -> None:
    workload = preloaded_workload(cluster)
    cluster.reject(FailureKind.INVALID, "no.")
    measured = workload.run()
    assert measured.ops == 0
    assert measured.errors > 0
    assert measured.samples[0] == "no."


@pytest.mark.parametrize("kind", [FailureKind.OVERLOADED, FailureKind.INDETERMINATE])
def test_preload_and_cleanup_wait_out_backpressure(
    cluster: ScriptedCluster, kind: FailureKind, monkeypatch: pytest.MonkeyPatch
) -> None:
    def recover(_: float) -> None:
        cluster.script(ScriptedNode.respond)

    monkeypatch.setattr("kvctl.bench.bulk_writes.time", Mock(sleep=recover, monotonic=lambda: 0))
    cluster.reject(kind)
    measured = preloaded_workload(cluster, workload="get").run()
    assert measured.ops and not measured.errors

    client = cluster.client()
    monkeypatch.setattr(client, "scan", lambda *_, **__: [Mock(key=b"bench/2a/1/5")])
    cluster.reject(kind)
    assert remove_keys(client, SMALL.run) == 1


@pytest.mark.parametrize(
    "last_status",
    [Mock(hints=0), Mock(hints=3, hints_held=True), UnavailableError("n1 did not respond")],
    ids=["delivered", "held", "silent"],
)
def test_cleanup_scans_once_no_hint_can_be_delivered(last_status: object) -> None:
    client = Mock(spec=Client)
    client.describe.return_value.members = ["n1"]
    client.status.side_effect = [Mock(hints=3, hints_held=False), last_status]
    client.scan.return_value = []
    remove_keys(client, SMALL.run)
    assert [name for name, *_ in client.method_calls] == ["describe", "status", "status", "scan"]


def test_preload_gives_up_if_no_write_succeeds(
    cluster: ScriptedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.bench.bulk_writes.STALL_TIMEOUT_S", 0)
    cluster.reject(FailureKind.OVERLOADED, "the disk is full.")
    with pytest.raises(OverloadedError, match="the disk is full"):
        preloaded_workload(cluster)


def test_preload_failure_aborts_the_run(cluster: ScriptedCluster) -> None:
    cluster.reject(FailureKind.UNAVAILABLE, "too few replicas.")
    with pytest.raises(UnavailableError, match="too few replicas"):
        preloaded_workload(cluster)


def test_no_request_is_sent_once_the_time_is_up(cluster: ScriptedCluster) -> None:
    options = msgspec.structs.replace(SMALL, workload="get")
    times = chain([0.0], repeat(options.seconds, 5), repeat(math.inf))
    workload = WorkloadClient(cluster.client(), options, 1, clock=times.__next__)
    workload.preload()
    workload.run()
    assert not cluster.received(ClientGet)


def test_the_read_back_keeps_to_the_in_flight_limit(cluster: ScriptedCluster) -> None:
    keys = [b"%d" % number for number in range(20)]
    check = ReadBack(cluster.client(), keys, lambda _: False, in_flight=2, clock=time.monotonic)
    check.run()
    assert not check.unchecked
    assert max(map(len, cluster.received_frames(ClientGet))) <= 2


def test_no_key_has_two_requests_in_flight(cluster: ScriptedCluster) -> None:
    preloaded_workload(cluster, workload="mixed", keys=32).run()
    frames = cluster.received_frames(ClientGet | ClientPut)
    assert any(len(frame) > 1 for frame in frames)
    for frame in frames:
        assert len({request.key for request in frame}) == len(frame)


@pytest.mark.parametrize(
    "wrong",
    [
        {"workload": "scan"},
        {"put_kind": "context"},
        {"workload": "incr", "put_kind": "blind"},
        {"workload": "incr", "verify": True},
        {"put_kind": "blind", "verify": True},
        {"in_flight": 0},
        {"seconds": 0.0},
        {"seconds": 86_401.0},
        {"value_bytes": 7},
        {"keys": 31},
    ],
)
def test_invalid_options_are_rejected(wrong: dict[str, object]) -> None:
    with pytest.raises(InvalidRequestError):
        msgspec.structs.replace(SMALL, **wrong).validate()
    SMALL.validate()


@pytest.mark.slow
def test_a_rate_limits_the_number_of_requests(cluster: ScriptedCluster) -> None:
    options = msgspec.structs.replace(SMALL, workload="mixed", rate=80, seconds=0.5)
    workload = WorkloadClient(cluster.client(), options, 1)
    workload.preload()
    measured = workload.run()
    assert measured.errors == 0, measured.samples
    assert 0 < len(cluster.received(ClientGet)) <= 20
    assert 0 < len(cluster.received(ClientPut)) - SMALL.keys <= 20


def test_the_sending_time_excludes_the_wait_for_the_last_responses(
    cluster: ScriptedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    options = msgspec.structs.replace(SMALL, workload="get", rate=100, seconds=0.05)
    waits_s: list[float] = []
    workload = WorkloadClient(
        cluster.client(), options, 1, clock=lambda: time.monotonic() + sum(waits_s)
    )
    workload.preload()
    finish_batch = Batch.__exit__

    def finish_batch_after_an_hour(batch: Batch, *error: None) -> None:
        waits_s.append(3600)
        finish_batch(batch, *error)

    monkeypatch.setattr(Batch, "__exit__", finish_batch_after_an_hour)
    assert 0.04 < workload.run().sending_s < 3600


def test_latency_at_a_rate_includes_the_time_behind_schedule(cluster: ScriptedCluster) -> None:
    options = msgspec.structs.replace(SMALL, workload="get", rate=1000)
    now_s = time.monotonic()  # The client stalls for an hour as soon as the schedule starts.
    times = chain(repeat(now_s - 3600, 2), repeat(now_s, 20), repeat(math.inf))
    workload = WorkloadClient(cluster.client(), options, 1, clock=times.__next__)
    workload.preload()
    measured = workload.run()
    assert measured.ops > 0
    assert LatencyHistogram(measured.histogram).percentile_s(1) > 3500


@pytest.mark.slow
def test_waiting_for_a_silent_node_ends_when_the_next_request_is_due(
    cluster: ScriptedCluster,
) -> None:
    client = cluster.client(timeout_s=60)
    cluster.stop_responding()
    batch = client.batch()
    batch.get("k")
    batch.wait(0.01)
    assert batch.outstanding == 1
