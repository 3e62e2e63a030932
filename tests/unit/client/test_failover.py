"""Tests for failing over from a node that is stopping, or that loses reads and writes."""

import pytest

from kvctl.client.clock import monotonic
from kvctl.client.connection import Connection
from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import FailureKind, UnavailableError
from kvctl_node.protocol.client_messages import Failed
from tests.support.waiting import wait_until
from tests.unit.client.scripted_node import Reset, Silence

pytestmark = pytest.mark.slow


def break_first_replica(cluster, client, fault):
    """Make the first replica of `k` lose data requests, and let the client notice."""

    def lose(_request):
        raise fault

    first = cluster.replicas_for(b"k")[0]
    client.batch()  # This fetches the topology.
    wait_until(lambda: client.put("k", "v").coordinator == first.name, "it is connected")
    first.script(lose)
    with pytest.raises((UnavailableError, ClusterUnreachableError)):
        client.get("k", via=first.name, timeout_s=0.05 if fault is Silence else 5)
    return first


@pytest.mark.parametrize("fault", [Silence, Reset])
def test_the_node_is_avoided_until_it_answers_a_health_check(cluster, fault) -> None:
    client = cluster.client()
    first = break_first_replica(cluster, client, fault)
    client.describe(via=first.name)
    received = len(first.requests)
    assert client.put("k", "v").coordinator != first.name
    assert len(first.requests) == received
    first.on_request = first.respond
    wait_until(lambda: client.put("k", "v").coordinator == first.name, "it is used again")


def test_a_status_request_survives_the_reset_of_another_request(cluster) -> None:
    client = cluster.client()
    node = cluster.nodes["n1"]

    def reset_once(_request):
        node.on_request = node.respond
        raise Reset

    node.on_request = reset_once
    assert client.status("n1").name == "n1"


def reject_as_stopping(request):
    return Failed(request.id, FailureKind.UNAVAILABLE, "stopping", stopping=True)


def test_a_stopping_node_gets_no_more_requests_until_it_has_restarted(cluster) -> None:
    client, first = cluster.client(), cluster.replicas_for(b"k")[0]
    client.batch()
    wait_until(lambda: client.put("k", "v").coordinator == first.name, "it is connected")
    first.script(reject_as_stopping)
    received = len(first.requests)
    assert all(client.increment("k").coordinator != first.name for _ in range(3))
    with pytest.raises(ClusterUnreachableError, match="is stopping"):
        client.get("k", via=first.name)
    assert len(first.requests) == received + 1
    first.stop()
    first.on_request = first.respond
    first.start()
    wait_until(lambda: client.put("k", "v").coordinator == first.name, "it is used again")


@pytest.fixture
def clock_starts_at_rejection(monkeypatch) -> None:
    """Hold the clients' clock until one of them has learned that a node is stopping."""
    held_s = monotonic()
    is_running = False
    mark_stopping = Connection.mark_stopping

    def start_clock(connection, *arguments):
        nonlocal is_running
        is_running = True
        mark_stopping(connection, *arguments)

    monkeypatch.setattr(Connection, "mark_stopping", start_clock)
    monkeypatch.setattr(
        "kvctl.client.zmq_transport.monotonic", lambda: monotonic() if is_running else held_s
    )


@pytest.mark.usefixtures("clock_starts_at_rejection")
def test_a_write_waits_for_its_only_node_to_restart(cluster) -> None:
    client, node = cluster.client(timeout_s=30), cluster.nodes["n1"]
    node.script(reject_as_stopping)
    with pytest.raises(ClusterUnreachableError):
        client.increment("k", via="n1", timeout_s=0.1)
    client.get("k", via="n2")
    with client.batch() as batch:
        pending = batch.increment("k", via="n1")
        node.stop()
        node.on_request = node.respond
        node.start()
    assert pending.result().coordinator == "n1"
    assert node.requests[-1].attempt == 0
