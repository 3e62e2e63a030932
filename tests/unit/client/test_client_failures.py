"""Tests for client behavior when nodes reject requests, disconnect, stop responding or are down."""

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import pytest
import zmq
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from kvctl.client import routing, timeouts
from kvctl.client.operations import PUT
from kvctl.client.request import ATTEMPT_MIN_S, plan_attempt
from kvctl.client.scans import ScanGaps
from kvctl.errors import ClusterUnreachableError, exit_code_of
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import (
    FailureKind,
    IndeterminateError,
    ProtocolError,
    StoreError,
    UnavailableError,
)
from kvctl_node.protocol.client_messages import (
    ClientPut,
    ClientReply,
    ClientRequest,
    Description,
    Failed,
    ScanDone,
)
from tests.support.ports import free_ports
from tests.support.waiting import DEADLINE_S, wait_until
from tests.unit.client.scripted_node import NAMES, ScriptedCluster, ScriptedNode, Silence


def fail_first_put(cluster: ScriptedCluster, failure: str, *, applying: bool) -> None:
    """Make the node that receives the first put disconnect or stop responding."""
    done = threading.Event()

    def respond(node: ScriptedNode, request: ClientRequest) -> ClientReply:
        if isinstance(request, ClientPut) and not done.is_set():
            done.set()
            (node.hang_up if failure == "hang up" else node.stop_responding)(applying=applying)
            return node.on_request(request)
        return node.respond(request)

    cluster.script(respond)


# ---------------------------------------------------------------- connections


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize("survivor", NAMES)
def test_refused_connection_fails_over_immediately(cluster: ScriptedCluster, survivor: str) -> None:
    cluster.kill(*(name for name in NAMES if name != survivor))
    assert cluster.client().put("k", b"v").coordinator == survivor


@pytest.mark.usefixtures("patient")
def test_stopped_cluster_fails_fast_and_names_every_node(
    cluster: ScriptedCluster,
) -> None:
    cluster.kill(*NAMES)
    with pytest.raises(ClusterUnreachableError) as caught:
        cluster.client().put("k", b"v")
    for name in NAMES:
        assert f"{name} refused the connection" in caught.value.message
    assert caught.value.hint


@pytest.mark.usefixtures("patient")
def test_authentication_failure_is_detected_immediately(cluster: ScriptedCluster) -> None:
    for node in cluster.nodes.values():
        node.stop()
        _, secret = zmq.curve_keypair()
        node.start(secret.decode())
    with pytest.raises(
        ClusterUnreachableError, match="rejected this cluster's authentication keys"
    ):
        cluster.client().get("k")


@contextmanager
def unresponsive_listeners(cluster: ScriptedCluster, *names: str) -> Iterator[None]:
    """Replace the named nodes with sockets that accept connections but never send anything."""
    cluster.kill(*names)
    with ExitStack() as listeners:
        for name in names:
            listeners.enter_context(socket.create_server(("127.0.0.1", cluster.nodes[name].port)))
        yield


@pytest.mark.slow
def test_nodes_that_never_complete_the_handshake_are_skipped(
    cluster: ScriptedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in (routing, timeouts):
        monkeypatch.setattr(module, "CONNECT_TIMEOUT_S", 0.03)
    with unresponsive_listeners(cluster, "n1", "n2"):
        for _ in range(6):  # each client starts with a random node
            assert cluster.client().put("k", b"v").coordinator == "n3"


@pytest.mark.slow
def test_unsent_put_fails_as_unreachable_rather_than_indeterminate(
    cluster: ScriptedCluster,
) -> None:
    message = "did not complete the handshake"
    with (
        unresponsive_listeners(cluster, *NAMES),
        pytest.raises(ClusterUnreachableError, match=message),
    ):
        cluster.client().put("k", b"v", timeout_s=0.4)


def test_node_without_a_readable_public_key_is_skipped(cluster: ScriptedCluster) -> None:
    for name in ("n1", "n2"):
        (cluster.keys_dir / f"{name}.key").unlink()
    client = cluster.client()
    assert client.put("k", b"v").coordinator == "n3"
    with pytest.raises(ClusterUnreachableError, match="n1 has no readable public key"):
        client.get("k", via="n1")


# ---------------------------------------------------------------- lost attempts


@pytest.mark.slow
@pytest.mark.parametrize("what", ["hang up", "fall silent"])
@pytest.mark.parametrize("applying", [True, False])
def test_lost_put_is_retried_with_the_same_id_and_applied_once(
    cluster: ScriptedCluster, what: str, applying: bool
) -> None:
    fail_first_put(cluster, what, applying=applying)
    client = cluster.client(timeout_s=1.0 if what == "fall silent" else DEADLINE_S)
    client.put("k", b"v")
    first, second = sorted(cluster.received(ClientPut), key=lambda put: put.attempt)
    assert (first.attempt, second.attempt) == (0, 1)
    assert (first.client, first.sequence) == (second.client, second.sequence)
    assert first.started_ms == second.started_ms
    assert len(cluster.store.applied) == 1
    assert [sibling.value for sibling in client.get("k").siblings] == [b"v"]


def test_attempt_expires_before_the_next_one_begins(
    cluster: ScriptedCluster,
) -> None:
    """An attempt must expire before the client begins the next one.

    If it did not, a paused node could apply the attempt late and overwrite newer writes.
    """
    loop, builder = cluster.parts()
    pending = builder.build(PUT, "k", b"v", {})
    skew_s = cluster.config().timing.clock_skew_ms / 1000

    def expires_at() -> float:
        assert isinstance(pending.request, ClientPut)
        return pending.request.deadline_ms / 1000 - loop.clock.ahead_s

    assert expires_at() + skew_s <= pending.attempt_ends
    delay_s = 3.0  # time since the loop last read the clock
    pending.begin_attempt(pending.started_at - delay_s, loop.clock, skew_s=skew_s)
    assert expires_at() + skew_s <= pending.attempt_ends


@pytest.mark.slow
@pytest.mark.parametrize(
    ("is_owner", "blind", "timeout_s", "waits"),
    [(False, False, 3.0, True), (True, False, DEADLINE_S, False), (False, True, DEADLINE_S, False)],
)
def test_possibly_forwarded_overwrite_expires_before_it_is_retried(
    cluster: ScriptedCluster, is_owner: bool, blind: bool, timeout_s: float, waits: bool
) -> None:
    """An overwrite that may have been forwarded must expire before the client retries it.

    If it did not, the first attempt could replace a write made after the retry was acknowledged.
    """
    lost_puts: list[ClientPut] = []

    def respond(node: ScriptedNode, request: ClientRequest) -> ClientReply:
        if not isinstance(request, ClientPut) or request.attempt:
            return node.respond(request)
        if not (is_owner or request.may_forward):
            return Failed(request.id, FailureKind.NOT_OWNER, "not here.")
        lost_puts.append(request)
        node.hang_up(applying=False)
        return node.on_request(request)

    cluster.script(respond)
    cluster.client(timeout_s=timeout_s).put("k", b"v", blind=blind)
    (lost_put,) = lost_puts
    assert (lost_put.deadline_ms <= time.time() * 1000) == waits


@pytest.mark.parametrize(
    ("refusal", "goes_on"), [(FailureKind.NOT_OWNER, True), (FailureKind.UNAVAILABLE, False)]
)
def test_put_rejected_while_requeued_is_sent_at_most_once(
    cluster: ScriptedCluster, refusal: FailureKind, goes_on: bool
) -> None:
    loop, builder = cluster.parts()
    pending = builder.build(PUT, "k", b"v", {"via": "n1"})
    loop.submit(pending)  # as if an earlier rejection had requeued the put
    connection = loop.router.connections["n1"]
    loop._on_reply(connection, pending.request.id, Failed(pending.request.id, refusal, ""), 0.0)
    assert connection.unsent == [pending] * goes_on
    assert (pending.may_forward, pending.done) == (goes_on, not goes_on)


@pytest.mark.slow
def test_late_success_is_not_mistaken_for_the_retry_on_the_same_node(
    cluster: ScriptedCluster,
) -> None:
    def respond(node: ScriptedNode, request: ClientPut) -> ClientReply:
        if request.attempt:
            raise Silence
        wait_until(lambda: time.time() * 1000 > request.deadline_ms + 200, "it was sent again")
        return node.respond(request)

    cluster.script(respond)
    cluster.client(timeout_s=4.0).put("k", b"v", via="n1")
    assert all(put.deadline_ms <= time.time() * 1000 for put in cluster.received(ClientPut))


@pytest.mark.slow
def test_put_is_not_retried_if_the_first_attempt_cannot_expire_in_time(
    cluster: ScriptedCluster,
) -> None:
    fail_first_put(cluster, "fall silent", applying=False)
    client = cluster.client(clock_skew_ms=500)
    for name in NAMES:
        client.status(name)  # Complete the handshakes before the short timeout starts.
    with pytest.raises(IndeterminateError):
        client.put("k", b"v", timeout_s=0.6)
    assert [put.attempt for put in cluster.received(ClientPut)] == [0]


@given(
    left_s=st.floats(min_value=0.001, max_value=100),
    skew_s=st.floats(min_value=0, max_value=5),
    writes=st.booleans(),
)
def test_attempt_deadline_fits_in_the_remaining_time(
    left_s: float, skew_s: float, writes: bool
) -> None:
    attempt_s, node_s = plan_attempt(left_s, writes=writes, skew_s=skew_s)
    assert 0 < attempt_s <= left_s
    assert 0 < node_s <= left_s
    if writes and attempt_s < left_s:
        assert node_s + skew_s <= attempt_s + 1e-9
        assert node_s >= ATTEMPT_MIN_S


@pytest.mark.parametrize(
    ("method", "options", "code", "hint"),
    [
        ("put", {"value": b"v"}, 4, "you can repeat the write"),
        ("put", {"value": b"v", "blind": True}, 4, "creates a sibling"),
        ("delete", {"blind": True}, 4, "creates a sibling"),
        ("get", {}, 3, "kvctl status"),
    ],
)
def test_timeout_error_has_the_right_exit_code_and_retry_hint(
    method: str, options: dict[str, Any], code: int, hint: str
) -> None:
    nodes = SimulatedCluster()  # In real time, the timeout would race the handshake.
    client = Driver(nodes, seed=0).client("user")
    for name in nodes.config.names:
        client.status(name)
        nodes.pause(name)
    with pytest.raises(StoreError) as caught:
        getattr(client, method)("k", timeout_s=0.3, **options)
    assert exit_code_of(caught.value) == code
    assert hint in caught.value.hint


@pytest.mark.slow
def test_put_lost_before_the_cluster_went_down_is_indeterminate(
    cluster: ScriptedCluster,
) -> None:
    def kill_when_received() -> None:
        wait_until(lambda: bool(cluster.received(ClientPut)), "the put has arrived")
        cluster.kill("n1")

    cluster.kill("n2", "n3")
    cluster.stop_responding()
    client = cluster.client()
    client.status("n1")  # Complete the handshake before the short timeout starts.
    killer = threading.Thread(target=kill_when_received)
    killer.start()
    with pytest.raises(IndeterminateError):
        client.put("k", b"v", timeout_s=0.5)
    killer.join(DEADLINE_S)


@pytest.mark.slow
def test_rejection_after_a_lost_attempt_leaves_the_put_indeterminate(
    cluster: ScriptedCluster,
) -> None:
    lost = threading.Event()

    def respond(node: ScriptedNode, request: ClientRequest) -> ClientReply:
        if lost.is_set():
            return Failed(request.id, FailureKind.UNAVAILABLE, "too few replicas.")
        lost.set()
        raise Silence

    cluster.script(respond)
    with pytest.raises(IndeterminateError, match="too few replicas"):
        cluster.client(timeout_s=1.0).put("k", b"v")


@pytest.mark.slow
@pytest.mark.parametrize("is_late_answer_good", [True, False])
def test_late_response_counts_only_if_successful_and_the_retry_has_expired(
    cluster: ScriptedCluster, is_late_answer_good: bool
) -> None:
    retried = threading.Event()
    contacted: list[ScriptedNode] = []

    def respond(node: ScriptedNode, request: ClientRequest) -> ClientReply:
        contacted.append(node)
        if len(contacted) == 1:
            assert retried.wait(DEADLINE_S)
            if is_late_answer_good:
                return node.respond(request)
            return Failed(request.id, FailureKind.INDETERMINATE, "stored by 1 of 2.")
        frames_before = contacted[0].frames_done
        retried.set()
        if is_late_answer_good:
            raise Silence
        wait_until(lambda: contacted[0].frames_done > frames_before, "the late failure was sent")
        return node.respond(request)

    cluster.script(respond)
    put = cluster.client(timeout_s=1.0).put("k", b"v")
    first, second = contacted
    assert put.coordinator == (first if is_late_answer_good else second).name
    assert first is not second
    if is_late_answer_good:  # a retry still in flight could overwrite the next write
        assert all(
            attempt.deadline_ms <= time.time() * 1000 for attempt in cluster.received(ClientPut)
        )


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize(("level", "repeated_by"), [("local", {"n1"}), ("each", {"n2", "n3"})])
def test_lost_local_put_is_retried_only_in_its_own_data_center(
    cluster: ScriptedCluster, level: str, repeated_by: set[str]
) -> None:
    """Other data centers cannot know whether the put was applied or has been superseded."""
    cluster.nodes["n1"].hang_up(applying=True)
    client = cluster.client(timeout_s=2.0, dc="abb")
    assert client.put("k", b"v", level=level).coordinator in repeated_by
    assert [put.attempt for put in cluster.received(ClientPut)] == [0, 1]


def test_rejected_local_put_may_fail_over_to_another_data_center(
    cluster: ScriptedCluster,
) -> None:
    cluster.nodes["n1"].reject(FailureKind.UNAVAILABLE)
    assert cluster.client(dc="abb").put("k", b"v", level="local").coordinator != "n1"


def test_rejection_from_the_local_data_center_is_the_one_reported(cluster: ScriptedCluster) -> None:
    """The client must report the rejection from its own data center.

    A remote coordinator across a network partition would report the local nodes as missing.
    """
    cluster.nodes["n1"].reject(FailureKind.UNAVAILABLE, "not n2, n3.")
    for remote in ("n2", "n3"):
        cluster.nodes[remote].reject(FailureKind.UNAVAILABLE, "not n1.")
    with pytest.raises(UnavailableError, match="not n2, n3"):
        cluster.client(dc="abb").put("k", b"v")
    assert len(cluster.received(ClientPut)) == 3


def test_stale_not_owner_reply_does_not_resend_a_forwarded_put(cluster: ScriptedCluster) -> None:
    node = cluster.nodes["n1"]

    def respond(request: ClientRequest) -> ClientReply:
        rejection = Failed(request.id, FailureKind.NOT_OWNER, "not a replica")
        if not request.may_forward:
            return rejection
        node.pack = lambda replies: [rejection, *replies]
        return node.respond(request)

    node.script(respond)
    client = cluster.client()
    client.put("k", b"v", via="n1")
    node.on_request, node.pack = node.respond, list
    assert client.get("k", via="n1").value == b"v"
    assert [put.may_forward for put in cluster.received(ClientPut)] == [False, True]


def test_conflict_that_cannot_be_reread_is_listed_with_a_gap(cluster: ScriptedCluster) -> None:
    client, gaps = cluster.client(), ScanGaps()
    for value in (b"a", b"b"):
        client.put("k", value, blind=True)
    for node in cluster.nodes.values():
        node.reject(FailureKind.UNAVAILABLE)
    [conflict] = client.scan(conflicts_only=True, gaps=gaps)
    assert sorted(sibling.value for sibling in conflict.siblings) == [b"a", b"b"]
    assert gaps.ranges == {cluster.store.ring.partition_of(b"k")}
    with pytest.raises(UnavailableError):
        list(
            client.scan(
                conflicts_only=True,
            )
        )


def test_scan_fails_if_a_page_does_not_advance(cluster: ScriptedCluster) -> None:
    cluster.store.page = lambda request: ScanDone(request.id, (), request.partition, request.key)
    with pytest.raises(ProtocolError, match="did not advance"):
        list(cluster.client().scan())


def test_node_that_describes_an_undecodable_ring_still_serves_requests(cluster) -> None:
    def garble(replies):
        return [replace(r, ring=b"\xc1") if isinstance(r, Description) else r for r in replies]

    for node in cluster.nodes.values():
        node.pack = garble
    with cluster.client().batch() as batch:
        batch.put("k", "v")
    assert b"k" in cluster.store.objects


def test_frame_with_several_responses_of_the_wrong_type_fails_over(cluster) -> None:
    first = cluster.replicas_for(b"k")[0]
    client = cluster.client()
    client.describe(via=first.name)
    first.script(lambda request: ScanDone(request.id, (), -1, b""))
    first.pack = lambda replies: replies * 2
    with client.batch() as batch:
        put = batch.put("k", "v")
    assert len(first.requests) == 1
    assert put.result().coordinator != first.name


def test_client_follows_a_node_to_the_endpoint_in_the_topology(cluster) -> None:
    client, moved = cluster.client(), cluster.nodes["n3"]
    moved.stop()
    [moved.port] = free_ports(1)
    moved.start()
    with client.batch() as batch:
        put = batch.put("k", "v", via="n3")
    assert put.result().coordinator == "n3"


def test_second_rejection_of_a_quorum_that_was_already_lowered_is_ignored(cluster) -> None:
    node = cluster.nodes["n1"]
    node.script(
        lambda put: Failed(put.id, FailureKind.INVALID, "", n=2) if put.w > 2 else node.respond(put)
    )
    node.pack = lambda replies: replies * 2
    cluster.client().put("k", "v", w="all", via="n1")
    assert [put.w for put in node.requests] == [3, 2]


def test_batch_completes_when_the_caller_runs_its_turns(cluster) -> None:
    reader, writer = socket.socketpair()
    with reader, writer, cluster.client().batch() as batch:
        put = batch.put("k", "v")
        wait_until(lambda: batch.turn(reader.fileno()) or put.done, "the put is done")
        assert b"k" in cluster.store.objects
