"""Coordinator selection and request coalescing, based on the state of each connection."""

from __future__ import annotations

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
from tests.placing import first_ring
from tests.unit.client.scripted_node import DEADLINE_S, NAMES, ScriptedCluster

RING = first_ring([RingNode(name, 1.0, "") for name in NAMES], partitions=8, n=3)
KEY = next(
    key
    for key in (b"%d" % number for number in range(100))
    if RING.owners_of(RING.partition_of(key))[0] == "n1"
)
FEW, CROWD = CONGESTION_MIN_REQUESTS - 1, CONGESTION_MIN_REQUESTS


@pytest.fixture
def router() -> Router:
    """A router that knows the ring and has a ready connection to every node."""
    router = Router(ClusterConfig(tuple(map(NodeSpec, NAMES)), cluster_id="c1"), None, Random(1))
    for name in NAMES:
        router.connections[name] = Connection(name, "", Mock())
        router.connections[name].mark_ready(0.0)
    router.set_topology(ClusterMap("c1", "test", RING, QuorumConfig(), {}))
    return router


def a_put(kind: PutKind) -> Pending:
    return PendingPut(Mock(), ClientPut(1, KEY, b"v", kind, 0, 0, 0, 0), KEY, 0.0, 1.0, 1.0)


@pytest.mark.parametrize(
    ("under_way", "chosen"),
    [
        ((CONGESTION_FACTOR * 40, 50, 40), "n3"),
        ((CONGESTION_FACTOR * 40, 40, 50), "n2"),
        ((CONGESTION_FACTOR * 40 - 1, 40, 40), "n1"),  # not much more than elsewhere
        ((FEW, 0, 1), "n1"),
        ((CROWD, 0, 1), "n2"),
        ((CROWD + 1, CROWD, None), "n1"),  # n3 is unresponsive, so it is not compared
    ],
)
def test_a_put_leaves_a_crowded_node_for_the_least_busy_unless_it_overwrites(
    under_way: tuple[int | None, ...], chosen: str, router: Router
) -> None:
    for connection, count in zip(router.connections.values(), under_way, strict=True):
        connection.silent, connection.in_flight = count is None, count or 0
    router.update_congestion()
    assert router.choose_fast(a_put(PutKind.BLIND), 0) is router.connections[chosen]
    assert router.choose_fast(a_put(PutKind.OVERWRITE), 0) is router.connections["n1"]


def test_gets_go_by_a_crowd_whosever_turn_it_is_and_what_is_not_sent_counts_as_well(
    router: Router,
) -> None:
    congested, *others = router.connections.values()
    congested.in_flight, congested.unsent = FEW, [a_put(PutKind.BLIND)]
    router.update_congestion()
    get = PendingGet(Mock(), ClientGet(1, KEY, 0), KEY, 0.0, 1.0, 1.0)
    assert {router.choose_fast(get, rotation) for rotation in range(9)} <= {*others}


def test_a_node_that_answers_nothing_does_not_hold_up_the_rest(cluster: ScriptedCluster) -> None:
    node, released = cluster.nodes["n1"], threading.Event()
    done: list[Pending] = []

    def respond(request: ClientRequest) -> ClientReply:
        assert released.wait(DEADLINE_S)
        return node.answer(request)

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
    assert not any(pending.unanswered_by for pending in done), "somebody had to wait for n1"


@pytest.mark.parametrize(
    ("under_way", "unsent", "waits"),
    [
        (COALESCE_MIN_IN_FLIGHT - 1, 1, False),
        (COALESCE_MIN_IN_FLIGHT, 1, True),
        (20, 19, True),
        (20, 20, False),
    ],
)
def test_requests_wait_until_they_are_as_many_as_those_under_way_unless_these_are_few(
    under_way: int, unsent: int, waits: bool
) -> None:
    connection = Connection("n1", "", Mock())
    connection.in_flight, connection.unsent = under_way, [a_put(PutKind.BLIND)] * unsent
    assert connection.should_coalesce == waits


@pytest.mark.slow
def test_requests_that_nobody_answers_are_not_waited_for(cluster: ScriptedCluster) -> None:
    client = cluster.parts(timeout_s=0.3)
    cluster.fall_silent()
    with client.batch() as batch:
        for number in range(200):
            batch.put(f"k{number}", b"v")
    assert batch.failed == 200
    client.loop.catch_up()
    in_flight = len(client.loop._in_flight)  # at most one health probe
    assert in_flight <= 1
    assert (
        sum(connection.in_flight for connection in client.loop.router.connections.values())
        == in_flight
    )


@pytest.mark.parametrize("dc", ["bab", "bba"])
def test_a_client_learns_in_which_center_a_node_has_joined(
    cluster: ScriptedCluster, dc: str
) -> None:
    """The client's configuration lists only n1, which is in a remote data center."""
    config = cluster.config(dc=dc)
    cluster.store.centers = config.centers
    local_node = NAMES[dc.index("a")]
    with Client(replace(config, nodes=config.nodes[:1]), cluster.keys_dir, dc="a") as client:
        for name in NAMES:
            client.get("k", via=name)
        assert {client.get(f"k{number}").coordinator for number in range(9)} == {local_node}
