"""Tests for splitting a request from its batch when it needs individual handling."""

import random
from collections import Counter
from typing import Any

import msgspec
import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import QuorumConfig
from kvctl_node.core.admission_control import DATA_PATH_MESSAGES
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    Failed,
    GetDone,
    PutDone,
    PutKind,
)
from kvctl_node.protocol.peer_messages import (
    PeerFrame,
    PeerMessage,
    ReplicaGetReply,
    ReplicaGets,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaPuts,
    ReplicaSame,
)
from tests.scenarios.frames import (
    KEYS,
    Tap,
    gets,
    in_flight,
    pending_batch_id,
    puts,
    send_batch,
    write_to_one_replica,
)
from tests.scenarios.repair.helpers import replicas_agree, watch
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records


@pytest.fixture
def cluster(cluster: SimulatedCluster) -> SimulatedCluster:
    """Return a cluster in which all replicas have all keys."""
    send_batch(cluster, *puts(cluster, *KEYS))
    cluster.run_for(0.1)
    return cluster


def deliver_to_n1(cluster: SimulatedCluster, peer: str, *messages: PeerMessage) -> None:
    """Deliver a frame from `peer` directly to n1."""
    node = cluster.node("n1")
    node.on_peer_frame(PeerFrame(peer, node.ring_epoch, list(messages)), cluster.now)


def begin_gets(cluster: SimulatedCluster) -> list[ClientGet]:
    """Start a batch of gets on n1 while all responses to n1 are dropped."""
    requests = gets(cluster, *KEYS)
    cluster.cut.update({("n2", "n1"), ("n3", "n1")})
    cluster.send("n1", *requests)
    cluster.run_for(0.01)
    return requests


def test_divergent_key_is_merged_and_repaired_without_delaying_batch(
    cluster: SimulatedCluster,
) -> None:
    for name in ("n2", "n3"):
        write_to_one_replica(cluster, name, "k5", name.encode())
    tap = Tap(cluster)
    read = send_batch(cluster, *gets(cluster, *KEYS))
    others = [values(reply) for key, reply in zip(KEYS, read, strict=True) if key != "k5"]
    assert others == [[f"v of {key}"] for key in KEYS if key != "k5"]
    assert len(values(read[5])) >= 2
    assert tap.kinds[ReplicaGetReply] == 2
    cluster.run_for(0.5)
    assert replicas_agree(cluster, "k5")
    assert len(values(cluster.get("n1", "k5"))) == 3


def test_divergence_found_after_reply_triggers_read_repair(
    cluster: SimulatedCluster,
) -> None:
    write_to_one_replica(cluster, "n3", "k2", b"beside")
    cluster.cut.add(("n3", "n1"))
    send_batch(cluster, *gets(cluster, *KEYS))
    cluster.heal()
    # n3's response was lost. Deliver it late, as a slow link would.
    batch_id, theirs = pending_batch_id(cluster), primary_records(cluster, "k2")["n3"] or b""
    deliver_to_n1(
        cluster, "n3", ReplicaSame(batch_id, [2]), ReplicaGetReply(batch_id, 1, theirs, b"", 2)
    )
    cluster.run_for(0.5)
    assert len(values(cluster.get("n2", "k2"))) == 2
    assert replicas_agree(cluster, "k2")
    assert in_flight(cluster) == 0


@pytest.mark.parametrize("reply_first", [True, False])
def test_individual_and_batch_responses_may_arrive_in_any_order(
    cluster: SimulatedCluster, reply_first: bool
) -> None:
    write_to_one_replica(cluster, "n2", "k3", b"beside")
    requests = begin_gets(cluster)
    batch_id, theirs = pending_batch_id(cluster), primary_records(cluster, "k3")["n2"] or b""
    responses = ReplicaGetReply(batch_id, 1, theirs, b"", 3), ReplicaSame(batch_id, [3])
    for message in responses if reply_first else reversed(responses):
        deliver_to_n1(cluster, "n2", message)
    replies = cluster.node("n1").outbox.to_clients
    answered = {item.id: item for reply in replies.values() for item in reply}
    assert answered.keys() == {item.id for item in requests}
    assert values(answered[requests[3].id]) == ["v of k3", "beside"]
    assert in_flight(cluster) == 0


def test_response_index_outside_batch_is_rejected(cluster: SimulatedCluster) -> None:
    begin_gets(cluster)
    node, batch_id = cluster.node("n1"), pending_batch_id(cluster)
    before = node.rejected_messages
    deliver_to_n1(
        cluster, "n2", ReplicaSame(batch_id, [8]), ReplicaGetReply(batch_id, 1, b"", b"", -1)
    )
    assert node.rejected_messages == before + 2
    node.check_invariants()


def test_batched_gets_fail_individually_when_replicas_are_lost(cluster: SimulatedCluster) -> None:
    requests = begin_gets(cluster)
    cluster.kill("n2")
    cluster.run_for(0.01)
    assert in_flight(cluster) == len(KEYS)
    cluster.node("n1").check_invariants()
    cluster.kill("n3")
    for request in requests:
        assert failure_kind(cluster.await_reply(request.id)) == FailureKind.UNAVAILABLE
    assert in_flight(cluster) == 0


@pytest.mark.parametrize(
    ("make", "lost", "kind"),
    [
        (gets, ReplicaGets, FailureKind.UNAVAILABLE),
        (puts, ReplicaPuts, FailureKind.INDETERMINATE),
    ],
)
def test_unanswered_batched_requests_fail_at_their_deadline(
    cluster: SimulatedCluster, make: Any, lost: type[PeerMessage], kind: FailureKind
) -> None:
    Tap(cluster).lost = {lost}
    failed = send_batch(cluster, *make(cluster, *KEYS))
    assert [reply.kind for reply in failed if isinstance(reply, Failed)] == [kind] * len(KEYS)
    cluster.run_for(3.0)
    assert in_flight(cluster) == 0
    assert not cluster.node("n1").parts.requests.in_flight.coordinated


@pytest.mark.parametrize("known_to_n3", [True, False])
def test_late_first_round_responses_do_not_count_in_second_round(
    cluster: SimulatedCluster, known_to_n3: bool
) -> None:
    """A replaced write starts a new round, in which n3's earlier report or ack must not count."""
    if known_to_n3:
        cluster.isolate(["n1"])
        cluster.put("n2", "k4", "beside")
        cluster.heal()
        cluster.run_for(0.05)
    else:
        write_to_one_replica(cluster, "n2", "k4", b"beside")
    delayed: list[PeerMessage] = []

    def tap(sender: str, receiver: str, message: PeerMessage) -> bool:
        if (sender, receiver) == ("n3", "n1") and isinstance(
            message, ReplicaPutAck | ReplicaPutReport
        ):
            delayed.append(message)
            return False
        return not (sender == "n1" and isinstance(message, ReplicaPut) and not message.report)

    cluster.tap = tap
    requests = puts(cluster, *KEYS, value="new")
    cluster.send("n1", *requests)
    cluster.run_for(0.02)
    assert delayed
    deliver_to_n1(cluster, "n3", *delayed)
    failed = cluster.await_reply(requests[4].id)
    assert isinstance(failed, Failed), "late responses must not count"
    assert failed.kind == FailureKind.INDETERMINATE
    cluster.tap = None
    hints = cluster.hosts["n1"].storage.hints
    assert {queue.target for queue in hints.queues()} == {"n2", "n3"}
    assert cluster.run_until(lambda: not hints.queues(), 30.0)
    assert values(cluster.get("n2", "k4", r=3)) == ["new of k4"]


def test_batched_requests_keep_their_initial_quorum() -> None:
    cluster = SimulatedCluster(3, r=1, w=3)
    send_batch(cluster, *puts(cluster, *KEYS))
    cluster.run_for(0.1)
    write_to_one_replica(cluster, "n2", "k4", b"beside")
    cluster.cut.add(("n1", "n3"))
    requests = puts(cluster, *KEYS, value="new")
    cluster.send("n1", *requests)
    cluster.node("n1").parts.quorum.set(QuorumConfig(3, 1, 1, "strict"))
    cluster.run_for(0.02)
    assert requests[4].id not in cluster.replies, "W was 3 when it began"


def test_requests_in_batch_keep_their_own_deadlines(
    cluster: SimulatedCluster,
) -> None:
    send_batch(cluster, *puts(cluster, "short", "long"))
    cluster.run_for(0.1)
    cluster.latency_s = (0.6, 0.6)
    sent = watch(cluster, ReplicaGets, ReplicaPuts)
    latest_ms = cluster.now.wall_ms + cluster.config.timing.replica_timeout_ms
    (short,) = gets(cluster, "short", timeout_s=1.05)
    (long,) = gets(cluster, "long", timeout_s=5.0)
    long = msgspec.structs.replace(long, id=short.id + 1)
    put_long = cluster.put_request("long", "new")
    put_short = cluster.put_request("short", "new", timeout_s=1.05)
    cluster.send("n1", short, long)
    cluster.send("n1", put_short, put_long)
    assert isinstance(cluster.await_reply(short.id), Failed)
    assert isinstance(cluster.await_reply(long.id), GetDone)
    assert isinstance(cluster.await_reply(put_short.id), Failed)
    assert isinstance(cluster.await_reply(put_long.id), PutDone)
    deadlines_ms = {type(message): message.deadline_ms for _, _, message in sent}
    assert deadlines_ms == {ReplicaGets: latest_ms, ReplicaPuts: latest_ms}


@pytest.mark.ci
@pytest.mark.sample(every=5)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_batches_over_lossy_links_leave_no_replica_stale(seed: int) -> None:
    """Every put reaches every primary directly or by hint, and every request gets one reply.

    No other repair mechanism runs in this test.
    """
    rng = random.Random(seed)
    n, r, w = rng.choice([(1, 1, 1), (2, 1, 2), (3, 1, 1), (3, 1, 3), (3, 2, 2), (3, 3, 1)])
    nodes = max(2, n) + rng.choice([0, 0, 1])
    cluster = SimulatedCluster(
        nodes, n=n, r=r, w=w, mode=rng.choice(["strict", "sloppy"]), seed=seed
    )
    answered: Counter[int] = Counter()
    on_reply = cluster.on_reply

    def count(name: str, reply: ClientReply) -> None:
        answered[reply.id] += 1
        on_reply(name, reply)

    cluster.on_reply = count  # type: ignore[method-assign]
    loss = rng.choice([0.0, 0.1, 0.3])
    cluster.tap = lambda _sender, _receiver, message: (
        type(message) not in DATA_PATH_MESSAGES or rng.random() >= loss
    )
    request_ids: list[int] = []
    for _ in range(20):
        frame: list[ClientGet | ClientPut] = []
        for _ in range(rng.randint(1, 8)):
            key, timeout_s = rng.choice(KEYS), rng.choice([1.2, 5.0])
            kind = rng.choice([PutKind.OVERWRITE, PutKind.OVERWRITE, PutKind.BLIND])
            put = cluster.put_request(key, f"v{len(request_ids)}", kind=kind, timeout_s=timeout_s)
            request_ids.append(put.id)
            read = rng.random() < 0.4
            frame.append(ClientGet(put.id, put.key, put.deadline_ms) if read else put)
        cluster.send(rng.choice(list(cluster.hosts)), *frame)
        cluster.run_for(rng.choice([0.0, 0.0007, 0.002, 0.1]))
    cluster.run_for(6.0)
    assert answered == Counter(request_ids)
    for name in cluster.hosts:
        in_flight = cluster.node(name).parts.requests.in_flight
        assert not in_flight.coordinated
        assert in_flight.unanswered == 0
    cluster.tap = None
    stores = [host.storage for host in cluster.hosts.values()]
    assert cluster.run_until(lambda: not any(storage.hints.queues() for storage in stores), 60.0)
    assert replicas_agree(cluster, *KEYS)


def test_correct_put_is_split_when_frame_has_several_batches() -> None:
    """Puts for different replica sets are sent in separate messages but stored together."""
    cluster = SimulatedCluster(5, partitions=32)
    ring = cluster.ring
    by_row: dict[frozenset[str], list[str]] = {}
    for key in (f"k{number}" for number in range(60)):
        row = ring.owners[ring.partition_of(key.encode())]
        if {"n1", "n2"} <= {*row}:
            by_row.setdefault(frozenset(row), []).append(key)
    assert len(by_row) > 1
    keys = [key for row in by_row.values() for key in row]
    for row in by_row.values():
        write_to_one_replica(cluster, "n2", row[-1], b"unseen")
    done = send_batch(cluster, *puts(cluster, *keys))
    assert all(isinstance(reply, PutDone) for reply in done)
    cluster.run_for(0.1)
    assert [values(cluster.get("n2", key)) for key in keys] == [[f"v of {key}"] for key in keys]
