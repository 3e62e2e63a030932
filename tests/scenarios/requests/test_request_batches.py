"""Tests that requests in one frame share replica messages and a quorum."""

from __future__ import annotations

import msgspec
import pytest

from kvctl.sim.cluster import SimulatedCluster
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
from tests.scenarios.frames import KEYS, Tap, ask, gets, in_flight, puts, write_behind_back
from tests.scenarios.repair.helpers import admin, agree_on, damage, store, watch
from tests.scenarios.responses import failure_of, values


def test_puts_and_gets_of_a_frame_travel_in_one_message_to_each_replica(
    cluster: SimulatedCluster,
) -> None:
    tap = Tap(cluster)
    done = ask(cluster, *puts(cluster, *KEYS))
    assert all(isinstance(reply, PutDone) and reply.siblings == 1 for reply in done)
    assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut]) == (2, 0)
    read = ask(cluster, *gets(cluster, *KEYS))
    assert [values(reply) for reply in read] == [[f"v of {key}"] for key in KEYS]
    assert (tap.kinds[ReplicaGets], tap.kinds[ReplicaGet]) == (2, 0)
    assert all(isinstance(reply, GetDone) and "n1" in reply.replied for reply in read)
    cluster.run_for(0.1)
    assert agree_on(cluster, *KEYS)
    assert in_flight(cluster) == 0


def test_a_mixed_frame_reads_what_its_own_puts_wrote_here(cluster: SimulatedCluster) -> None:
    replies = ask(cluster, *puts(cluster, "a", "b"), *gets(cluster, "a", "b"))
    assert [values(reply) for reply in replies[2:]] == [["v of a"], ["v of b"]]


def test_blind_puts_of_one_key_in_a_frame_are_siblings(cluster: SimulatedCluster) -> None:
    requests = puts(cluster, "k", "k", "k", kind=PutKind.BLIND)
    done = ask(cluster, *requests)
    assert [reply.siblings for reply in done if isinstance(reply, PutDone)] == [1, 2, 3]
    assert len(values(cluster.get("n2", "k"))) == 3


def test_overwrites_of_one_key_in_a_frame_leave_the_last(cluster: SimulatedCluster) -> None:
    first, last = puts(cluster, "k", value="first"), puts(cluster, "k", value="last")
    ask(cluster, *first, *last)
    assert values(cluster.get("n2", "k")) == ["last of k"]


def test_an_overwrite_waits_for_r_witnesses_even_where_w_is_one() -> None:
    cluster = SimulatedCluster(3, r=2, w=1, n=3)
    ask(cluster, *puts(cluster, *KEYS))
    cluster.run_for(0.1)
    write_behind_back(cluster, "n2", "k4", b"beside")
    store(cluster, "n3", "k4", cluster.primary_records("k4")["n2"])
    ask(cluster, *puts(cluster, *KEYS, value="new"))
    cluster.run_for(1.0)
    assert values(cluster.get("n2", "k4", r=3)) == ["new of k4"]


def test_a_retry_among_other_puts_is_looked_up_and_applied_once(cluster: SimulatedCluster) -> None:
    (first,) = puts(cluster, "k", kind=PutKind.BLIND)
    ask(cluster, first)
    retry = msgspec.structs.replace(first, id=first.id + 5000, attempt=1)
    done = ask(cluster, *puts(cluster, "a"), retry, *puts(cluster, "b"))
    assert all(isinstance(reply, PutDone) for reply in done)
    assert values(cluster.get("n2", "k")) == ["v of k"]
    stored = decode_object(cluster.primary_records("k")["n1"] or b"")
    assert [counter for _, counter, _ in stored.context.vector] == [1]


def test_where_a_copy_is_doubted_no_get_of_the_frame_counts_it_as_evidence(
    cluster: SimulatedCluster,
) -> None:
    ask(cluster, *puts(cluster, "a", "b"))
    cluster.run_for(0.1)
    cluster.cut.add(("n3", "n1"))
    cluster.node("n1").parts.authority.mark_unverified(b"a")
    unverified, verified = ask(cluster, *gets(cluster, "a", "b"))
    assert failure_of(unverified) == FailureKind.UNAVAILABLE
    assert isinstance(verified, GetDone)


def test_a_damaged_copy_is_no_evidence_for_a_get_of_a_frame(cluster: SimulatedCluster) -> None:
    ask(cluster, *puts(cluster, *KEYS, w=3))
    cluster.isolate(["n3"])
    damage(cluster, "n1", KEYS[0])
    damage(cluster, "n2", KEYS[1])
    replies = ask(cluster, *gets(cluster, *KEYS[:3]))
    assert [type(reply) for reply in replies] == [Failed, Failed, GetDone]


def test_a_frame_of_overwrites_that_comes_twice_is_applied_once(cluster: SimulatedCluster) -> None:
    keys = [f"k{number}" for number in range(4)]
    frame = puts(cluster, *keys, value="old")
    for requests in (frame, puts(cluster, *keys, value="new"), frame):
        ask(cluster, *requests)
    assert values(cluster.get("n1", "k0", r=3)) == ["new of k0"]


def test_while_somebody_watches_every_request_of_a_frame_is_told_of(
    cluster: SimulatedCluster,
) -> None:
    admin(cluster, "n1", "operations")
    ask(cluster, *puts(cluster, "a", "b"), *gets(cluster, "a", "b"))
    rows = [(row["op"], row["key"]) for row in admin(cluster, "n1", "operations")["operations"]]
    assert sorted(rows) == [("get", "a"), ("get", "b"), ("put", "a"), ("put", "b")]


@pytest.mark.parametrize(
    "special",
    [
        {"r": 3},
        {"repair": int(RepairMode.BLOCKING)},
        {"explain": True},
        {"mode": 2},
        {"key": b"missing"},
    ],
)
def test_a_get_that_asks_for_something_special_goes_alone(
    cluster: SimulatedCluster, special: dict[str, object]
) -> None:
    ask(cluster, *puts(cluster, *KEYS))
    tap = Tap(cluster)
    first, second, third = gets(cluster, *KEYS[:3])
    odd = msgspec.structs.replace(second, **special)
    replies = ask(cluster, first, odd, third)
    assert all(isinstance(reply, GetDone) for reply in replies)
    assert tap.kinds[ReplicaGet] == 2
    assert tap.kinds[ReplicaGets] == 2


def test_bad_requests_of_a_frame_are_refused_and_the_others_done(cluster: SimulatedCluster) -> None:
    good = puts(cluster, "a", "b")
    bad = [
        ClientPut(900, b"", b"v", PutKind.BLIND, good[0].deadline_ms, 1, 900, 0),
        ClientPut(901, b"k", b"v", 7, good[0].deadline_ms, 1, 901, 0),
        ClientGet(902, b"x" * 2000, good[0].deadline_ms),
    ]
    replies = ask(cluster, good[0], *bad, good[1])
    assert [type(reply) for reply in replies] == [PutDone, Failed, Failed, Failed, PutDone]


def test_beyond_the_limit_of_requests_in_flight_each_is_weighed_alone(
    cluster: SimulatedCluster,
) -> None:
    ask(cluster, *puts(cluster, *KEYS))
    node = cluster.node("n1")
    node.parts.requests.in_flight.backpressure_limit = 5
    cluster.cut.update({("n2", "n1"), ("n3", "n1")})
    cluster.send("n1", *gets(cluster, *KEYS))
    cluster.run_for(0.01)
    assert in_flight(cluster) == 5
    rejections = [reply for reply in cluster.replies.values() if isinstance(reply, Failed)]
    assert [reply.kind for reply in rejections] == [FailureKind.OVERLOADED] * 3


def test_batches_have_a_bounded_length_and_size(
    cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batch, "BATCH_MAX", 3)
    tap = Tap(cluster)
    ask(cluster, *puts(cluster, *KEYS))
    assert tap.kinds[ReplicaPuts] == 2 * 3
    ask(cluster, *gets(cluster, *KEYS))
    assert tap.kinds[ReplicaGets] == 2 * 3
    monkeypatch.setattr(batch, "BATCH_MAX", 100)
    monkeypatch.setattr(batch, "BATCH_BYTES_MAX", 1)
    ask(cluster, *puts(cluster, *KEYS, value="new"))
    assert tap.kinds[ReplicaPuts] == 2 * 3 + 2 * len(KEYS), "each put fills its own batch"
    ask(cluster, *gets(cluster, *KEYS))
    assert tap.kinds[ReplicaGets] == 2 * 3 + 2 * len(KEYS)


def test_a_batch_is_never_larger_than_a_frame_may_be() -> None:
    limits = LimitsConfig(value_bytes_max=8_000, frame_bytes_max=16_000)
    cluster = SimulatedCluster(3, limits=limits)
    batches = watch(cluster, ReplicaPuts)
    done = ask(cluster, *puts(cluster, *KEYS, value="x" * 3_000))
    assert all(isinstance(message, PutDone) for message in done)
    sizes = [sum(len(put[0]) + len(put[1]) for put in message.puts) for _, _, message in batches]
    assert len(sizes) == 2 * 4
    assert max(sizes) <= 8_000


def test_while_an_owner_is_away_requests_go_alone(cluster: SimulatedCluster) -> None:
    cluster.kill("n3")
    cluster.run_for(0.1)
    tap = Tap(cluster)
    done = ask(cluster, *puts(cluster, *KEYS))
    assert all(isinstance(reply, PutDone) and reply.degraded for reply in done)
    assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut]) == (0, len(KEYS))


def test_five_nodes_make_one_batch_for_each_set_of_owners() -> None:
    cluster = SimulatedCluster(5)
    keys = [f"key {number}" for number in range(60)]
    tap = Tap(cluster)
    parts = cluster.node("n1").parts
    done = ask(cluster, *puts(cluster, *keys))
    assert all(isinstance(reply, PutDone) for reply in done)
    rows = [parts.ring.map.owners[parts.ring.map.partition_of(key.encode())] for key in keys]
    sets = {frozenset(row) for row in rows if "n1" in row}
    assert tap.kinds[ReplicaPuts] == 2 * len(sets)
    assert all(values(reply) for reply in ask(cluster, *gets(cluster, *keys)))
