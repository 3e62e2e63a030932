"""Tests for the choice of a substitute for a slow node, and for the keys that must not move."""

from random import Random
from unittest.mock import Mock

import pytest

from kvctl.client.attempts import NO_ATTEMPTS, Attempt, AttemptOutcome
from kvctl.client.connection import Connection
from kvctl.client.request import PendingGet, PendingPage, PendingPut
from kvctl.client.request_states import State
from kvctl.client.routing import Router
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientScan, PutKind


@pytest.fixture
def replicas():
    connections = [Connection(name, "", Mock()) for name in ("n1", "n2", "n3")]
    for connection in connections:
        connection.mark_ready(0.0)
    return connections


@pytest.fixture
def router():
    return Router(ClusterConfig(tuple(map(NodeSpec, ("n1", "n2", "n3")))), None, Random(1))


def put(key=b"k", **fields):
    request = ClientPut(1, key, b"v", PutKind.OVERWRITE, 0, 0, 0, 0)
    return PendingPut(Mock(), request, key, 0.0, 1.0, 1.0, **fields)


def rerouted_put(node):
    redirect = Attempt("n1", AttemptOutcome.LACKED_PRIMARIES, route=(node,))
    return put(node=node, attempts=NO_ATTEMPTS.add(redirect))


def get(**fields):
    return PendingGet(Mock(), ClientGet(1, b"k", 0), b"k", 0.0, 1.0, 1.0, **fields)


def names(connections):
    return [connection.name for connection in connections]


@pytest.mark.parametrize(
    ("slow", "preferred"),
    [
        ({"n1"}, ["n2", "n3"]),
        ({"n2"}, ["n1", "n3"]),
        ({"n1", "n2"}, ["n3"]),
        ({"n1", "n2", "n3"}, ["n1", "n2", "n3"]),
    ],
)
def test_slow_replica_is_replaced_by_the_first_prompt_one(router, replicas, slow, preferred):
    router.set_slow_nodes(slow, (), 0.0)
    assert names(router.preferred(put(), replicas)) == preferred


def test_substitute_is_healthy(router, replicas):
    replicas[1].mark_silent()
    router.set_slow_nodes({"n1"}, (), 0.0)
    assert router.preferred(put(), replicas)[0].name == "n3"


@pytest.mark.parametrize(("dcs", "first"), [("aba", "n3"), ("abb", "n1")])
def test_substitute_is_in_the_same_data_center(router, replicas, dcs, first):
    router.add_node_dcs(dict(zip(names(replicas), dcs, strict=True)))
    router.set_slow_nodes({"n1"}, (), 0.0)
    assert router.preferred(put(), replicas)[0].name == first


def test_scans_and_linearizable_keys_take_no_detour(router, replicas):
    router.set_slow_nodes({"n1"}, (), 0.0)
    page = PendingPage(Mock(), ClientScan(1, 0, b"", b"", 1, 0), b"", 0.0, 1.0, 1.0)
    for request in (page, put(is_linearizable=True)):
        assert router.preferred(request, replicas) == tuple(replicas)


def test_only_a_later_write_of_the_key_follows_an_unanswered_write(router, replicas):
    earlier = put(node="n1")
    router.set_slow_nodes({"n1"}, [earlier, get(node="n3")], 0.0)
    assert names(router.preferred(put(), replicas)) == ["n1"]
    for request in (get(), put(b"other"), earlier):
        assert names(router.preferred(request, replicas)) == ["n2", "n3"]
    earlier.state = State.DONE
    assert names(router.preferred(put(), replicas)) == ["n2", "n3"]


def test_key_stays_with_the_substitute_until_it_has_no_write_in_flight(router, replicas):
    router.write_order.pin(put())
    assert router.write_order.is_pinning is False
    router.set_slow_nodes({"n1"}, (), 0.0)
    first, second = put(node="n2"), put(node="n2")
    router.write_order.pin(first)
    router.set_slow_nodes(set(), [first, put(b"other", node="n3")], 0.0)
    assert names(router.preferred(put(b"other"), replicas)) == ["n1", "n2", "n3"]
    router.write_order.pin(second)
    first.state = State.DONE
    assert router.write_order.is_pinning and names(router.preferred(put(), replicas)) == ["n2"]
    router.set_slow_nodes(set(), (), 0.0)
    assert not router.write_order.is_pinning
    assert names(router.preferred(put(), replicas)) == ["n1", "n2", "n3"]


def test_redirected_write_learns_where_the_newest_one_of_its_key_is_in_flight(router):
    older, newer = rerouted_put("n2"), rerouted_put("n3")
    for write in (older, newer, put(node="n1")):
        router.write_order.pin(write)
    assert router.write_order.rerouted_to(put()) == "n3"
    assert router.write_order.rerouted_to(get()) is None
    assert router.write_order.rerouted_to(put(b"other")) is None
    newer.state = State.DONE
    assert router.write_order.rerouted_to(put()) == "n2"


def test_detours_cost_nothing_while_no_node_is_slow(router):
    in_flight = Mock(spec=[])  # Iterating over it would raise.
    router.set_slow_nodes(set(), in_flight, 0.0)
    assert not router.write_order.is_pinning


def test_key_stays_with_the_node_that_finished_its_write_until_the_pin_expires(router, replicas):
    order, finished = router.write_order, put(node="n3")
    order.begin_finishing(finished)
    finished.state = State.DONE
    order.end_finished(pinned_until=5.0)
    router.set_slow_nodes(set(), (), 4.0)
    assert order.is_pinning and names(router.preferred(put(), replicas)) == ["n3"]
    assert names(router.preferred(get(), replicas)) == ["n1", "n2", "n3"]
    router.set_slow_nodes(set(), (), 5.0)
    assert not order.is_pinning and names(router.preferred(put(), replicas))[0] == "n1"
