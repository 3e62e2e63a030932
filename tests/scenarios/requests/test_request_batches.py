"""Tests that requests in one frame share replica messages and a quorum."""

import msgspec
import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.config import LimitsConfig
from kvctl_node.coordinator import batch
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    Failed,
    GetDone,
    PutDone,
    PutKind,
    RepairMode,
)
from kvctl_node.protocol.peer_messages import ReplicaGet, ReplicaGets, ReplicaPut, ReplicaPuts
from tests.scenarios.frames import (
    KEYS,
    Tap,
    gets,
    in_flight,
    puts,
    send_batch,
    write_to_one_replica,
)
from tests.scenarios.repair.helpers import admin, corrupt_keys, replicas_agree, store, watch
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records


def test_frame_is_sent_as_one_message_per_replica(
    cluster: SimulatedCluster,
) -> None:
    tap = Tap(cluster)
    done = send_batch(cluster, *puts(cluster, *KEYS))
    assert all(isinstance(reply, PutDone) and reply.siblings == 1 for reply in done)
    assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut]) == (2, 0)
    read = send_batch(cluster, *gets(cluster, *KEYS))
    assert [values(reply) for reply in read] == [[f"v of {key}"] for key in KEYS]
    assert (tap.kinds[ReplicaGets], tap.kinds[ReplicaGet]) == (2, 0)
    assert all(isinstance(reply, GetDone) and "n1" in reply.replied for reply in read)
    cluster.run_for(0.1)
    assert replicas_agree(cluster, *KEYS)
    assert in_flight(cluster) == 0


def test_gets_see_earlier_puts_in_same_frame(cluster: SimulatedCluster) -> None:
    replies = send_batch(cluster, *puts(cluster, "a", "b"), *gets(cluster, "a", "b"))
    assert [values(reply) for reply in replies[2:]] == [["v of a"], ["v of b"]]


def test_blind_puts_of_same_key_in_frame_become_siblings(cluster: SimulatedCluster) -> None:
    requests = puts(cluster, "k", "k", "k", kind=PutKind.BLIND)
    done = send_batch(cluster, *requests)
    assert [reply.siblings for reply in done if isinstance(reply, PutDone)] == [1, 2, 3]
    assert len(values(cluster.get("n2", "k"))) == 3


def test_last_overwrite_of_same_key_in_frame_wins(cluster: SimulatedCluster) -> None:
    first, last = puts(cluster, "k", value="first"), puts(cluster, "k", value="last")
    send_batch(cluster, *first, *last)
    assert values(cluster.get("n2", "k")) == ["last of k"]


def test_batched_overwrite_waits_for_r_replicas_when_w_is_one() -> None:
    cluster = SimulatedCluster(3, r=2, w=1, n=3)
    send_batch(cluster, *puts(cluster, *KEYS))
    cluster.run_for(0.1)
    write_to_one_replica(cluster, "n2", "k4", b"beside")
    store(cluster, "n3", "k4", primary_records(cluster, "k4")["n2"])
    send_batch(cluster, *puts(cluster, *KEYS, value="new"))
    cluster.run_for(1.0)
    assert values(cluster.get("n2", "k4", r=3)) == ["new of k4"]


def test_retry_in_batch_is_applied_once(cluster: SimulatedCluster) -> None:
    (first,) = puts(cluster, "k", kind=PutKind.BLIND)
    send_batch(cluster, first)
    retry = msgspec.structs.replace(first, id=first.id + 5000, attempt=1)
    done = send_batch(cluster, *puts(cluster, "a"), retry, *puts(cluster, "b"))
    assert all(isinstance(reply, PutDone) for reply in done)
    assert values(cluster.get("n2", "k")) == ["v of k"]
    stored = decode_object(primary_records(cluster, "k")["n1"] or b"")
    assert [counter for _, counter, _ in stored.context.vector] == [1]


def test_unverified_record_does_not_count_for_batched_get(
    cluster: SimulatedCluster,
) -> None:
    send_batch(cluster, *puts(cluster, "a", "b"))
    cluster.run_for(0.1)
    cluster.cut.add(("n3", "n1"))
    cluster.node("n1").parts.authority.mark_unverified(b"a")
    unverified, verified = send_batch(cluster, *gets(cluster, "a", "b"))
    assert failure_kind(unverified) == FailureKind.UNAVAILABLE
    assert isinstance(verified, GetDone)


def test_corrupt_record_does_not_count_for_batched_get(cluster: SimulatedCluster) -> None:
    send_batch(cluster, *puts(cluster, *KEYS, w=3))
    cluster.isolate(["n3"])
    corrupt_keys(cluster, "n1", KEYS[0])
    corrupt_keys(cluster, "n2", KEYS[1])
    replies = send_batch(cluster, *gets(cluster, *KEYS[:3]))
    assert [type(reply) for reply in replies] == [Failed, Failed, GetDone]


def test_duplicated_frame_of_overwrites_is_applied_once(cluster: SimulatedCluster) -> None:
    keys = [f"k{number}" for number in range(4)]
    frame = puts(cluster, *keys, value="old")
    for requests in (frame, puts(cluster, *keys, value="new"), frame):
        send_batch(cluster, *requests)
    assert values(cluster.get("n1", "k0", r=3)) == ["new of k0"]


def test_every_batched_request_is_reported_to_watchers(
    cluster: SimulatedCluster,
) -> None:
    admin(cluster, "n1", "operations")
    send_batch(cluster, *puts(cluster, "a", "b"), *gets(cluster, "a", "b"))
    rows = [(row["op"], row["key"]) for row in admin(cluster, "n1", "operations")["operations"]]
    assert sorted(rows) == [("get", "a"), ("get", "b"), ("put", "a"), ("put", "b")]


@pytest.mark.parametrize(
    "special",
    [
        {"r": 3},
        {"repair": int(RepairMode.BLOCKING)},
        {"explain": True},
        {"mode": 2},
    ],
)
def test_get_with_special_options_is_not_batched(
    cluster: SimulatedCluster, special: dict[str, object]
) -> None:
    send_batch(cluster, *puts(cluster, *KEYS))
    tap = Tap(cluster)
    first, second, third = gets(cluster, *KEYS[:3])
    odd = msgspec.structs.replace(second, **special)
    replies = send_batch(cluster, first, odd, third)
    assert all(isinstance(reply, GetDone) for reply in replies)
    assert tap.kinds[ReplicaGet] == 2
    assert tap.kinds[ReplicaGets] == 2


def test_invalid_requests_are_rejected_and_rest_of_frame_succeeds(
    cluster: SimulatedCluster,
) -> None:
    good = puts(cluster, "a", "b")
    bad = [
        ClientPut(900, b"", b"v", PutKind.BLIND, good[0].deadline_ms, 1, 900, 0),
        ClientPut(901, b"k", b"v", 7, good[0].deadline_ms, 1, 901, 0),
        ClientGet(902, b"x" * 2000, good[0].deadline_ms),
    ]
    replies = send_batch(cluster, good[0], *bad, good[1])
    assert [type(reply) for reply in replies] == [PutDone, Failed, Failed, Failed, PutDone]


def test_backpressure_rejects_only_requests_over_limit(
    cluster: SimulatedCluster,
) -> None:
    send_batch(cluster, *puts(cluster, *KEYS))
    node = cluster.node("n1")
    node.parts.requests.in_flight.backpressure_limit = 5
    cluster.cut.update({("n2", "n1"), ("n3", "n1")})
    cluster.send("n1", *gets(cluster, *KEYS))
    cluster.run_for(0.01)
    assert in_flight(cluster) == 5
    rejections = [reply for reply in cluster.replies.values() if isinstance(reply, Failed)]
    assert [reply.kind for reply in rejections] == [FailureKind.OVERLOADED] * 3


def test_batch_length_and_size_are_bounded(
    cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batch, "BATCH_MAX", 3)
    tap = Tap(cluster)
    send_batch(cluster, *puts(cluster, *KEYS))
    assert tap.kinds[ReplicaPuts] == 2 * 3
    send_batch(cluster, *gets(cluster, *KEYS))
    assert tap.kinds[ReplicaGets] == 2 * 3
    monkeypatch.setattr(batch, "BATCH_MAX", 100)
    monkeypatch.setattr(batch, "BATCH_BYTES_MAX", 1)
    send_batch(cluster, *puts(cluster, *KEYS, value="new"))
    assert tap.kinds[ReplicaPuts] == 2 * 3 + 2 * len(KEYS), "each put fills its own batch"
    send_batch(cluster, *gets(cluster, *KEYS))
    assert tap.kinds[ReplicaGets] == 2 * 3 + 2 * len(KEYS)


def test_batch_never_exceeds_frame_limit() -> None:
    limits = LimitsConfig(value_bytes_max=8_000, frame_bytes_max=16_000)
    cluster = SimulatedCluster(3, limits=limits)
    batches = watch(cluster, ReplicaPuts)
    done = send_batch(cluster, *puts(cluster, *KEYS, value="x" * 3_000))
    assert all(isinstance(message, PutDone) for message in done)
    sizes = [
        sum(len(put.key) + len(put.content) for put in message.puts) for _, _, message in batches
    ]
    assert len(sizes) == 2 * 4
    assert max(sizes) <= 8_000


def test_requests_are_not_batched_while_replica_is_down(cluster: SimulatedCluster) -> None:
    cluster.kill("n3")
    cluster.run_for(0.1)
    tap = Tap(cluster)
    done = send_batch(cluster, *puts(cluster, *KEYS))
    assert all(isinstance(reply, PutDone) and reply.degraded for reply in done)
    assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut]) == (0, len(KEYS))


def test_one_batch_per_replica_set() -> None:
    cluster = SimulatedCluster(5)
    keys = [f"key {number}" for number in range(60)]
    tap = Tap(cluster)
    parts = cluster.node("n1").parts
    done = send_batch(cluster, *puts(cluster, *keys))
    assert all(isinstance(reply, PutDone) for reply in done)
    rows = [parts.ring.map.owners[parts.ring.map.partition_of(key.encode())] for key in keys]
    sets = {frozenset(row) for row in rows if "n1" in row}
    assert tap.kinds[ReplicaPuts] == 2 * len(sets)
    assert all(values(reply) for reply in send_batch(cluster, *gets(cluster, *keys)))
