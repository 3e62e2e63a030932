"""Tests for a node that completes handshakes and topology requests, but loses reads and writes."""

from __future__ import annotations

import pytest

from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import UnavailableError
from tests.unit.client.scripted_node import Reset, Silence, wait_until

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
def test_the_node_is_avoided_until_it_answers_a_probe(cluster, fault) -> None:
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
