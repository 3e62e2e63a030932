"""Tests that a node validates requests itself, for third-party clients, and fails fast."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientScan
from tests.scenarios.frames import send_batch
from tests.scenarios.repair.helpers import records_on_all_nodes
from tests.scenarios.responses import failure_kind

INVALID, TOO_LARGE = FailureKind.INVALID, FailureKind.TOO_LARGE
UNAVAILABLE = FailureKind.UNAVAILABLE


def request_for(cluster, what, **fields):
    requests = {
        "put": cluster.put_request("k", "v"),
        "get": cluster.get_request("k"),
        "scan": ClientScan(9000, 0, b"", b"", 64, cluster.now.wall_ms + 5000),
    }
    return replace(requests[what], **fields)


@pytest.mark.parametrize(
    ("what", "fields", "kind", "told"),
    [
        ("put", {"key": b""}, INVALID, "the key must not be empty"),
        ("put", {"key": b"k" * 1025}, TOO_LARGE, "the key is too large: 1025 bytes"),
        ("put", {"value": bytes(2**20 + 1)}, TOO_LARGE, "the limit is 1048576"),
        ("put", {"kind": 99}, INVALID, "unknown put kind 99"),
        ("put", {"mode": 99}, INVALID, "unknown quorum mode 99"),
        ("put", {"w": 4}, INVALID, "W must be between 1 and N=3"),
        ("get", {"key": b""}, INVALID, "the key must not be empty"),
        ("get", {"mode": 99}, INVALID, "unknown quorum mode 99"),
        ("get", {"repair": 99}, INVALID, "unknown read repair mode 99"),
        ("get", {"r": 4}, INVALID, "R must be between 1 and N=3"),
        ("get", {"deadline_ms": 1}, UNAVAILABLE, "after its deadline"),
        ("scan", {"r": 4}, INVALID, "R must be between 1 and N=3"),
        ("scan", {"deadline_ms": 1}, UNAVAILABLE, "after its deadline"),
        ("scan", {"partition": 2**20}, INVALID, "unknown token range"),
    ],
)
def test_invalid_request_is_rejected_with_reason(cluster, what, fields, kind, told):
    [reply] = send_batch(cluster, request_for(cluster, what, **fields))
    assert (failure_kind(reply), told in reply.message) == (kind, True), reply
    assert not any(records_on_all_nodes(cluster, "k"))


@pytest.mark.parametrize(("what", "fields"), [("get", {}), ("put", {"attempt": 1})])
def test_read_fails_fast_when_replicas_die(what, fields):
    """Retried puts must fail fast too, because they read before they store anything."""
    cluster = SimulatedCluster(3)
    request = request_for(cluster, what, **fields)
    cluster.tap = lambda sender, receiver, message: False
    cluster.send("n1", request)
    cluster.run_for(0.01)
    cluster.kill("n2")
    cluster.kill("n3")
    assert failure_kind(cluster.await_reply(request.id, seconds=0.1)) == UNAVAILABLE
    assert not any(records_on_all_nodes(cluster, "k"))
