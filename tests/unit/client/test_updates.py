"""Tests for sending updates of counters and sets, which must never be applied twice."""

import pytest

import kvctl
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientPut, ClientUpdate, Failed
from tests.support.waiting import DEADLINE_S

UPDATES = {
    "increment": lambda target, **options: target.increment("k", **options),
    "set_add": lambda target, **options: target.set_add("k", "a", **options),
    "set_remove": lambda target, **options: target.set_remove("k", "a", **options),
}
every_update = pytest.mark.parametrize("update", UPDATES.values(), ids=UPDATES)


@every_update
def test_an_update_is_not_resent_after_a_lost_connection(cluster, update) -> None:
    for node in cluster.nodes.values():
        node.hang_up(applying=True)
    with pytest.raises(kvctl.IndeterminateError) as failure:
        update(cluster.client(DEADLINE_S))
    assert "safe" not in failure.value.hint
    assert len(cluster.received(ClientUpdate)) == 1


@pytest.mark.slow
def test_an_update_is_not_resent_after_a_timeout(cluster) -> None:
    cluster.stop_responding()
    with pytest.raises(kvctl.IndeterminateError) as failure:
        cluster.client(1).increment("k")
    assert "twice" in failure.value.hint
    assert len(cluster.received(ClientUpdate)) == 1


def test_a_rejected_update_is_sent_to_another_node_as_a_first_attempt(cluster) -> None:
    client = cluster.client(DEADLINE_S)
    for node in cluster.replicas_for(b"k")[:2]:
        node.reject(FailureKind.UNAVAILABLE)
    for name in cluster.nodes:
        client.describe(via=name)
    client._loop.refresher.wait_for_topology()  # Without it, the client picks a node at random.
    assert client.increment("k", 5).coordinator == cluster.replicas_for(b"k")[2].name
    assert [(sent.attempt, sent.by) for sent in cluster.received(ClientUpdate)] == [(0, 5)] * 3


@pytest.mark.slow
def test_an_ordered_batch_waits_until_a_forwarded_update_has_expired(cluster) -> None:
    n1 = cluster.nodes["n1"]

    def forward_and_crash(request):
        n1.hang_up()
        return Failed(request.id, FailureKind.NOT_OWNER, "not a replica")

    n1.script(forward_and_crash)
    with cluster.client(DEADLINE_S).batch(ordered=True, raise_errors=False) as batch:
        add = batch.set_add("k", "a", via="n1", timeout_s=2)
        remove = batch.set_remove("k", "a", via="n2")
    assert isinstance(add.error, kvctl.IndeterminateError) and remove.error is None
    assert cluster.nodes["n2"].requests[0].started_ms >= n1.requests[-1].deadline_ms - 2


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.increment("k", 1 << 63),
        lambda client: client.increment("k", -(1 << 63) - 1),
        lambda client: client.increment("k", 1.0),
        lambda client: client.increment("k", True),
        lambda client: client.increment(""),
        lambda client: client.set_add("k"),
        lambda client: client.set_add("k", ["a"]),
        lambda client: client.set_add("k", *map(str, range(4097))),
        lambda client: client.set_remove("k", bytes(1 << 20), "a"),
    ],
)
def test_an_invalid_update_is_never_sent(cluster, call) -> None:
    with pytest.raises(kvctl.InvalidRequestError):
        call(cluster.client())
    assert not cluster.received(ClientPut)
