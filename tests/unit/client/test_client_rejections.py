"""Tests for how the client handles rejections, `via`, and node failures during long-term use."""

import threading
from collections.abc import Callable
from typing import Any

import pytest

from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import (
    FailureKind,
    IndeterminateError,
    InvalidRequestError,
    OverloadedError,
    StoreError,
    TooLargeError,
    UnavailableError,
    WrongContextError,
)
from kvctl_node.protocol.client_messages import (
    ClientDescribe,
    ClientPut,
    ClientReply,
    ClientRequest,
    Failed,
    FailureCause,
    PutDone,
)
from kvctl_node.protocol.codec import encode_frame
from tests.support.waiting import DEADLINE_S, wait_until
from tests.unit.client.scripted_node import NAMES, Hangup, ScriptedCluster, Silence

# ---------------------------------------------------------------- rejections


@pytest.mark.parametrize("kind", [FailureKind.UNAVAILABLE, FailureKind.OVERLOADED])
def test_retryable_rejection_fails_over_without_counting_as_an_attempt(
    cluster: ScriptedCluster, kind: FailureKind
) -> None:
    for name in ("n1", "n2"):
        cluster.nodes[name].reject(kind)
    for _ in range(5):
        client = cluster.client()
        assert client.put("k", b"v").coordinator == "n3"
        assert client.get("k").coordinator == "n3"
    assert {put.attempt for put in cluster.received(ClientPut)} == {0}


@pytest.mark.parametrize(("quorum", "sent"), [("all", [3, 1]), ("quorum", [2, 1]), (3, [3])])
def test_only_a_named_quorum_is_lowered_after_the_replication_factor_shrinks(
    cluster: ScriptedCluster, quorum: str | int, sent: list[int]
) -> None:
    seen = []

    def reject(request: ClientRequest) -> Failed:
        if isinstance(request, ClientDescribe):
            return Failed(request.id, FailureKind.INVALID, "")
        seen.append(request.w if isinstance(request, ClientPut) else request.r)
        return Failed(request.id, FailureKind.INVALID, "", n=1 if seen[-1] > 1 else 0)

    for node in cluster.nodes.values():
        node.on_request = reject
    client = cluster.client()
    for send in (
        lambda: client.put("k", "v", w=quorum),
        lambda: client.get("k", r=quorum),
        lambda: list(client.scan(r=quorum)),
    ):
        with pytest.raises(InvalidRequestError):
            send()
    assert seen == 3 * sent


def test_quorum_that_was_lowered_for_an_outdated_node_is_restored_on_failover(
    cluster: ScriptedCluster,
) -> None:
    rejections = [(FailureKind.INVALID, 2), (FailureKind.UNAVAILABLE, 0), (FailureKind.INVALID, 0)]
    seen = []

    def reject(request: ClientRequest) -> Failed:
        if not isinstance(request, ClientPut):
            return Failed(request.id, FailureKind.INVALID, "")
        seen.append(request.w)
        kind, n = rejections.pop(0)
        return Failed(request.id, kind, "", n=n)

    for node in cluster.nodes.values():
        node.on_request = reject
    with pytest.raises(InvalidRequestError):
        cluster.client().put("k", "v", w="all")
    assert seen == [3, 2, 3]


def test_request_fails_after_every_node_rejects_it_once(
    cluster: ScriptedCluster,
) -> None:
    cluster.reject(FailureKind.UNAVAILABLE, "only 1 of 2 replicas can be reached.")
    with pytest.raises(UnavailableError, match="only 1 of 2") as caught:
        cluster.client().put("k", b"v")
    assert caught.value.hint == "try later."
    assert sorted(len(node.requests) for node in cluster.nodes.values()) == [1, 1, 1]


def test_rejection_is_reported_when_the_other_nodes_are_down(cluster: ScriptedCluster) -> None:
    cluster.nodes["n1"].reject(FailureKind.OVERLOADED, "4096 requests are in flight.")
    cluster.kill("n2", "n3")
    with pytest.raises(OverloadedError, match="4096"):
        cluster.client().put("k", b"v")


@pytest.mark.parametrize(
    ("kind", "error"),
    [
        (FailureKind.INDETERMINATE, IndeterminateError),
        (FailureKind.INVALID, InvalidRequestError),
        (FailureKind.WRONG_CONTEXT, WrongContextError),
        (FailureKind.TOO_LARGE, TooLargeError),
    ],
)
def test_other_rejections_are_not_retried(
    cluster: ScriptedCluster, kind: FailureKind, error: type[StoreError]
) -> None:
    cluster.reject(kind)
    with pytest.raises(error):
        cluster.client().put("k", b"v")
    assert len(cluster.received(ClientPut)) == 1


def test_only_a_rejected_write_reports_that_nothing_was_stored(cluster: ScriptedCluster) -> None:
    cluster.reject(FailureKind.UNAVAILABLE, "no quorum")
    with pytest.raises(UnavailableError, match=r"^no quorum; nothing was stored$"):
        cluster.client().put("k", b"v")
    with pytest.raises(UnavailableError, match=r"^no quorum$"):
        cluster.client().get("k")


def test_key_in_an_error_hint_is_shell_quoted(cluster: ScriptedCluster) -> None:
    cause = FailureCause.TOO_MANY_SIBLINGS
    cluster.script(lambda _, put: Failed(put.id, FailureKind.OVERLOADED, "full", cause=cause))
    with pytest.raises(OverloadedError) as raised:
        cluster.client().put("it's", b"v")
    assert "`kvctl resolve 'it'\"'\"'s'`" in raised.value.hint


# ---------------------------------------------------------------- explicit coordinator


def test_via_selects_the_coordinator(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    for name in NAMES:
        assert client.put(f"k-{name}", b"v", via=name).coordinator == name
        assert client.get(f"k-{name}", via=name).coordinator == name


def test_via_does_not_fail_over_when_the_node_is_down(cluster: ScriptedCluster) -> None:
    cluster.nodes["n2"].stop()
    client = cluster.client()
    with pytest.raises(ClusterUnreachableError, match="cannot send the request: n2") as caught:
        client.put("k", b"v", via="n2")
    assert caught.value.hint
    assert not cluster.received(ClientPut)


@pytest.mark.slow
@pytest.mark.parametrize("what", ["hang up", "fall silent"])
def test_via_retries_on_the_same_node(cluster: ScriptedCluster, what: str) -> None:
    node = cluster.nodes["n2"]

    def respond(request: ClientRequest) -> ClientReply:
        node.on_request = node.respond
        node.respond(request)
        raise Hangup if what == "hang up" else Silence

    node.script(respond)
    client = cluster.client(timeout_s=1.0 if what == "fall silent" else DEADLINE_S)
    assert client.put("k", b"v", via="n2").coordinator == "n2"
    assert [put.attempt for put in cluster.received(ClientPut)] == [0, 1]
    assert len(cluster.store.applied) == 1


# ---------------------------------------------------------------- long-lived clients


@pytest.mark.slow
@pytest.mark.usefixtures("patient")
def test_client_returns_to_the_first_replica_after_it_restarts(
    cluster: ScriptedCluster,
) -> None:
    client = cluster.client()
    primary, *others = cluster.replicas_for(b"k")

    def coordinator() -> str:
        return client.put("k", b"v").coordinator

    wait_until(lambda: coordinator() == primary.name, "the client routes to the primary")
    assert {coordinator() for _ in range(20)} == {primary.name}
    primary.stop()
    assert {coordinator() for _ in range(20)} <= {other.name for other in others}
    primary.start()
    wait_until(lambda: coordinator() == primary.name, "the client is back at the primary")


@pytest.mark.slow
@pytest.mark.usefixtures("patient")
def test_unresponsive_node_is_avoided_until_it_recovers(cluster: ScriptedCluster) -> None:
    client = cluster.client(timeout_s=0.6)
    primary = cluster.replicas_for(b"k")[0]

    def coordinator(value: bytes = b"v") -> str:
        return client.put("k", value).coordinator

    wait_until(lambda: coordinator() == primary.name, "the client routes to the primary")
    healthy = primary.on_request
    gate = threading.Event()

    def paused(request: ClientRequest) -> ClientReply:
        assert gate.wait(DEADLINE_S)
        return healthy(request)

    primary.on_request = paused
    assert coordinator() != primary.name
    assert all(coordinator(b"meanwhile") != primary.name for _ in range(20))
    gate.set()
    wait_until(lambda: coordinator() == primary.name, "the client is back at the primary")
    values = [put.value for put in primary.requests if isinstance(put, ClientPut)]
    assert set(values) == {b"v"}, "the silent node was asked again"


@pytest.mark.parametrize(
    ("answer", "told"),
    [
        (lambda _: b"\x01\xc1garbage", "sent a malformed response"),
        (
            lambda replies: encode_frame([PutDone(replies[0].id, b"", 1, "n1", ())]),
            "sent a response of the wrong type",
        ),
    ],
)
def test_malformed_response_causes_failover(
    answer: Callable[[Any], bytes],
    told: str,
    cluster: ScriptedCluster,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("tests.unit.client.scripted_node.encode_frame", answer)
    with pytest.raises(UnavailableError) as caught:
        cluster.client(timeout_s=DEADLINE_S).get("k")
    assert caught.value.message.count(told) == len(NAMES)
