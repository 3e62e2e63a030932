"""Tests for the choice of a substitute for a slow node, and for the keys that must not move."""

from unittest.mock import Mock

import pytest

from kvctl.client.attempts import NO_ATTEMPTS, Attempt, AttemptOutcome
from kvctl.client.connection import Connection
from kvctl.client.detours import Detours
from kvctl.client.request import PendingGet, PendingPage, PendingPut
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientScan, PutKind


@pytest.fixture
def replicas():
    connections = [Connection(name, "", Mock()) for name in ("n1", "n2", "n3")]
    for connection in connections:
        connection.mark_ready(0.0)
    return connections


@pytest.fixture
def detours():
    return Detours({"n1": "a", "n2": "a", "n3": "a"})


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
def test_slow_replica_is_replaced_by_the_first_prompt_one(detours, replicas, slow, preferred):
    detours.update(slow, ())
    assert names(detours.preferred(put(), replicas)) == preferred


def test_substitute_is_healthy(detours, replicas):
    replicas[1].mark_silent()
    detours.update({"n1"}, ())
    assert detours.preferred(put(), replicas)[0].name == "n3"


@pytest.mark.parametrize(("dcs", "first"), [("aba", "n3"), ("abb", "n1")])
def test_substitute_is_in_the_same_data_center(replicas, dcs, first):
    detours = Detours(dict(zip(names(replicas), dcs, strict=True)))
    detours.update({"n1"}, ())
    assert detours.preferred(put(), replicas)[0].name == first


def test_scans_and_linearizable_keys_take_no_detour(detours, replicas):
    detours.update({"n1"}, ())
    page = PendingPage(Mock(), ClientScan(1, 0, b"", b"", 1, 0), b"", 0.0, 1.0, 1.0)
    for request in (page, put(is_linearizable=True)):
        assert detours.preferred(request, replicas) == tuple(replicas)


def test_only_a_later_write_of_the_key_follows_an_unanswered_write(detours, replicas):
    earlier = put(node="n1")
    detours.update({"n1"}, [earlier, get(node="n3")])
    assert names(detours.preferred(put(), replicas)) == ["n1"]
    for request in (get(), put(b"other"), earlier):
        assert names(detours.preferred(request, replicas)) == ["n2", "n3"]
    earlier.done = True
    assert names(detours.preferred(put(), replicas)) == ["n2", "n3"]


def test_key_stays_with_the_substitute_until_it_has_no_write_in_flight(detours, replicas):
    detours.pin(put())
    assert detours.is_active is False
    detours.update({"n1"}, ())
    first, second = put(node="n2"), put(node="n2")
    detours.pin(first)
    detours.update(set(), [first, put(b"other", node="n3")])
    assert names(detours.preferred(put(b"other"), replicas)) == ["n1", "n2", "n3"]
    detours.pin(second)
    first.done = True
    assert detours.is_active and names(detours.preferred(put(), replicas)) == ["n2"]
    detours.update(set(), ())
    assert not detours.is_active
    assert names(detours.preferred(put(), replicas)) == ["n1", "n2", "n3"]


def test_redirected_write_learns_where_the_newest_one_of_its_key_is_in_flight(detours):
    older, newer = rerouted_put("n2"), rerouted_put("n3")
    for write in (older, newer, put(node="n1")):
        detours.pin(write)
    assert detours.rerouted_to(put()) == "n3"
    assert detours.rerouted_to(get()) is None
    assert detours.rerouted_to(put(b"other")) is None
    newer.done = True
    assert detours.rerouted_to(put()) == "n2"


def test_detours_cost_nothing_while_no_node_is_slow(detours):
    in_flight = Mock(spec=[])  # Iterating over it would raise.
    detours.update(set(), in_flight)
    assert not detours.is_active
