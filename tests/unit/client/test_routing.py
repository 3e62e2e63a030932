"""Tests for coordinator selection and request coalescing, based on the state of each connection."""

import threading
from random import Random
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kvctl.client.client import Client
from kvctl.client.connection import COALESCE_MIN_IN_FLIGHT, Connection
from kvctl.client.request import Pending, PendingGet, PendingPut
from kvctl.client.routing import CONGESTION_FACTOR, CONGESTION_MIN_REQUESTS, Router
from kvctl.client.topology import ClusterMap
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    ClientRequest,
    PutKind,
)
from kvctl_node.ring.node_spec import RingNode
from tests.support.placing import first_ring
from tests.support.waiting import DEADLINE_S
from tests.unit.client.scripted_node import NAMES, ScriptedCluster

RING = first_ring([RingNode(name, 1.0, "") for name in NAMES], partitions=8, n=3)
KEY = next(
    key
    for key in (b"%d" % number for number in range(100))
    if RING.owners_of(RING.partition_of(key))[0] == "n1"
)
UNCONGESTED, CONGESTED = CONGESTION_MIN_REQUESTS - 1, CONGESTION_MIN_REQUESTS


@pytest.fixture
def router() -> Router:
    """A router that knows the ring and has a ready connection to every node."""
    router = Router(ClusterConfig(tuple(map(NodeSpec, NAMES)), cluster_id="c1"), None, Random(1))
    for name in NAMES:
        router.connections[name] = Connection(name, "", Mock())
        router.connections[name].mark_ready(0.0)
    router.set_topology(ClusterMap("c1", "test", RING, QuorumConfig(), {}))
    return router


def make_put(kind: PutKind) -> Pending:
    return PendingPut(Mock(), ClientPut(1, KEY, b"v", kind, 0, 0, 0, 0), KEY, 0.0, 1.0, 1.0)


@pytest.mark.parametrize(
    ("in_flight", "chosen"),
    [
        ((CONGESTION_FACTOR * 40, 50, 40), "n3"),
        ((CONGESTION_FACTOR * 40, 40, 50), "n2"),
        ((CONGESTION_FACTOR * 40 - 1, 40, 40), "n1"),  # not much more than elsewhere
        ((UNCONGESTED, 0, 1), "n1"),
        ((CONGESTED, 0, 1), "n2"),
        ((CONGESTED + 1, CONGESTED, None), "n1"),  # n3 is unresponsive, so it is not compared
    ],
)
def test_put_avoids_a_congested_node_unless_it_overwrites(
    in_flight: tuple[int | None, ...], chosen: str, router: Router
) -> None:
    for connection, count in zip(router.connections.values(), in_flight, strict=True):
        connection.silent, connection.in_flight = count is None, count or 0
    router.update_congestion()
    assert router.choose_fast(make_put(PutKind.BLIND), 0) is router.connections[chosen]
    assert router.choose_fast(make_put(PutKind.OVERWRITE), 0) is router.connections["n1"]


def test_gets_avoid_a_node_congested_by_in_flight_and_unsent_requests(
    router: Router,
) -> None:
    congested, *others = router.connections.values()
    congested.in_flight, congested.unsent = UNCONGESTED, [make_put(PutKind.BLIND)]
    router.update_congestion()
    get = PendingGet(Mock(), ClientGet(1, KEY, 0), KEY, 0.0, 1.0, 1.0)
    assert {router.choose_fast(get, rotation) for rotation in range(9)} <= {*others}


def queue_gets(router: Router, count: int, queue_max: int) -> list[int]:
    """Route and queue `count` gets, and return the sorted queue lengths."""
    for number in range(count):
        get = PendingGet(Mock(), ClientGet(number, KEY, 0), KEY, 0.0, 1.0, 1.0)
        router.choose_fast(get, number, queue_max).unsent.append(get)
    return sorted(len(connection.unsent) for connection in router.connections.values())


def test_gets_fill_one_queue_before_they_start_another(router: Router) -> None:
    assert queue_gets(router, 15, queue_max=10) == [0, 5, 10]


def test_gets_do_not_join_the_queue_of_an_unresponsive_node(router: Router) -> None:
    queue_gets(router, 1, queue_max=10)
    [slow] = [connection for connection in router.connections.values() if connection.unsent]
    slow.mark_silent()
    router.invalidate_health_cache()
    assert queue_gets(router, 5, queue_max=10) == [0, 1, 5]
    assert len(slow.unsent) == 1


def test_sequential_gets_of_one_key_use_every_replica(router: Router) -> None:
    get = PendingGet(Mock(), ClientGet(1, KEY, 0), KEY, 0.0, 1.0, 1.0)
    assert {router.choose_fast(get, number, 10).name for number in range(9)} == {*NAMES}


def test_substitute_for_a_slow_node_is_in_the_same_data_center(router: Router) -> None:
    first, second, third = RING.owners_of(RING.partition_of(KEY))
    router.add_node_dcs({first: "b", second: "c", third: "b"})  # The client's own has no replica.
    router.set_slow_nodes({first}, (), 0.0)
    assert router.choose_fast(make_put(PutKind.OVERWRITE), 0) is router.connections[third]


def test_unresponsive_node_does_not_stall_the_batch(cluster: ScriptedCluster) -> None:
    node, released = cluster.nodes["n1"], threading.Event()
    done: list[Pending] = []

    def respond(request: ClientRequest) -> ClientReply:
        assert released.wait(DEADLINE_S)
        return node.respond(request)

    def on_done(pending: Pending) -> None:
        done.append(pending)
        if len(done) == 2000:
            released.set()

    client = cluster.client(timeout_s=2 * DEADLINE_S)
    for name in NAMES:
        client.status(name)  # opens the connection
    node.script(respond)
    with client.batch(256, on_done=on_done) as batch:
        batch.put_all(((f"k{number}", b"v") for number in range(3000)), blind=True)
    assert len(done) == 3000
    assert not any(pending.attempts.unanswered for pending in done), "a request timed out on n1"


@pytest.mark.parametrize(
    ("in_flight", "unsent", "waits"),
    [
        (COALESCE_MIN_IN_FLIGHT - 1, 1, False),
        (COALESCE_MIN_IN_FLIGHT, 1, True),
        (20, 19, True),
        (20, 20, False),
    ],
)
def test_requests_coalesce_until_they_match_the_number_in_flight(
    in_flight: int, unsent: int, waits: bool
) -> None:
    connection = Connection("n1", "", Mock())
    connection.in_flight, connection.unsent = in_flight, [make_put(PutKind.BLIND)] * unsent
    assert connection.should_coalesce == waits


@pytest.mark.slow
def test_timed_out_requests_are_removed_from_the_in_flight_count(cluster: ScriptedCluster) -> None:
    client = cluster.parts(timeout_s=0.3)
    cluster.stop_responding()
    with client.batch(raise_errors=False) as batch:
        for number in range(200):
            batch.put(f"k{number}", b"v")
    assert batch.failed == 200
    client.loop.catch_up()
    remaining = client.loop._in_flight.values()  # health checks and topology requests
    assert not any(pending.writes for pending in remaining)
    connections = client.loop.router.connections.values()
    assert sum(connection.outstanding for connection in connections) == len(remaining)


@pytest.mark.parametrize("dc", ["bab", "bba"])
def test_client_discovers_the_data_center_of_a_new_node(cluster: ScriptedCluster, dc: str) -> None:
    """The client's configuration lists only n1, which is in a remote data center."""
    config = cluster.config(dc=dc)
    cluster.store.dcs = config.centers
    local_node = NAMES[dc.index("a")]
    with Client(replace(config, nodes=config.nodes[:1]), cluster.keys_dir, dc="a") as client:
        for name in NAMES:
            client.get("k", via=name)
        assert {client.get(f"k{number}").coordinator for number in range(9)} == {local_node}
