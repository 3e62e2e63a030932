"""Tests that the transport drops and counts bad or excess traffic and serves the rest."""

import select
import socket
from functools import partial
from pathlib import Path

import pytest
import zmq

from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import ClientDescribe, ClientGet, GetDone, QuorumSet
from kvctl_node.protocol.codec import PEER_PROTOCOL_VERSION, PROTOCOL_VERSION, encode_frame
from kvctl_node.protocol.peer_frames import decode_peer_frame
from kvctl_node.protocol.peer_messages import PeerFrame, ReplicaGetReply, ReplicaPut, ReplicaPutAck
from kvctl_node.protocol.repair_messages import HandoffAck
from kvctl_node.protocol.status import LinkSnapshot
from kvctl_node.runtime.curve_keys import create_keys, key_path
from kvctl_node.runtime.transport import frame_io
from tests.support.waiting import DEADLINE_S
from tests.unit.node.runtime.runtime_fixtures import turn_until
from tests.unit.node.runtime.transport.transport_rig import (
    SMALL,
    Cluster,
    EchoServer,
    assert_served,
    connected_pair,
)

# ------------------------------------------------------------------ malformed frames

VERSION = bytes([PROTOCOL_VERSION])
PEER_VERSION = bytes([PEER_PROTOCOL_VERSION])
GOOD = encode_frame(PeerFrame("n2", 1, [ReplicaPutAck(1)]))
MALFORMED_FRAMES = {
    "empty": b"",
    "version": b"\x09\x90",
    "truncated": GOOD[:-1],
    "unknown_message": PEER_VERSION + b"\x93\xa2n2\x00\x91\x92\x63\x01",
    "malformed": PEER_VERSION + b"garbage" * 20,
}


def test_malformed_peer_frames_are_counted_by_reason_and_skipped(
    cluster: Cluster,
) -> None:
    served = cluster.serve("n1")
    peer = cluster.connect(cluster.config.node("n1").peer_endpoint, cluster.key("n2"))
    for data in MALFORMED_FRAMES.values():
        peer.socket.send(data)
    peer.socket.send_multipart([b"a", b"b", b"c"])
    peer.socket.send(encode_frame(PeerFrame("n1", 0, [])))
    peer.socket.send(GOOD)
    assert served.receive(1) == [decode_peer_frame(GOOD)]
    reasons = [*MALFORMED_FRAMES, "multipart", "impostor"]
    assert served.transport.peer_traffic.malformed == dict.fromkeys(reasons, 1)
    assert served.transport.peer_traffic.frames_in == 1


def test_malformed_client_frames_are_counted_by_reason_and_skipped(
    cluster: Cluster,
) -> None:
    served = cluster.serve("n1")
    client = cluster.client()
    malformed = {
        **MALFORMED_FRAMES,
        "unknown_message": VERSION + b"\x91\x92\x63\x01",
        "truncated": VERSION + b"\x91",
        "malformed": VERSION + b"garbage" * 20,
    }
    for data in malformed.values():
        client.socket.send(data)
    client.socket.send_multipart([b"", encode_frame([ClientDescribe(1)])])
    assert_served(client, served, 7)
    assert_served(cluster.client(), served, 8)
    assert served.transport.client_traffic.malformed == dict.fromkeys([*malformed, "multipart"], 1)


def test_oversized_frame_closes_only_its_connection(
    small_cluster: Cluster,
) -> None:
    served = small_cluster.serve("n1")
    good, greedy = small_cluster.client(), small_cluster.client()
    assert_served(good, served, 1)
    assert_served(greedy, served, 2)
    greedy.socket.send(VERSION + b"x" * 4 * SMALL.message_bytes_max)
    turn_until(lambda: greedy.has_seen_event(zmq.EVENT_DISCONNECTED), served.turn)
    assert_served(good, served, 3)
    assert ClientDescribe(3) in served.node.requests
    assert not served.transport.client_traffic.malformed


def test_frame_at_size_limit_keeps_connection_open(small_cluster: Cluster) -> None:
    served = small_cluster.serve("n1")
    client = small_cluster.client()
    client.socket.send(VERSION + b"x" * (SMALL.message_bytes_max - 1))
    turn_until(lambda: served.transport.client_traffic.malformed.total() == 1, served.turn)
    assert served.transport.client_traffic.malformed == {"malformed": 1}
    assert_served(client, served, 1)


# ------------------------------------------------------------------ links


@pytest.mark.slow
def test_link_state_follows_peer_process(cluster: Cluster) -> None:
    n1, n2 = connected_pair(cluster)
    assert n1.node.links == [("n2", True)]
    cluster.opened.remove(n2.transport)
    n2.transport.close()
    turn_until(lambda: len(n1.node.links) == 2, n1.turn)
    assert n1.node.links[-1] == ("n2", False)
    restarted = cluster.serve("n2")
    turn_until(lambda: len(n1.node.links) == 3, n1.turn, restarted.turn)
    assert n1.node.links[-1] == ("n2", True)
    assert n1.transport.snapshot().links == {"n2": LinkSnapshot(True, 2)}


def test_peer_that_rejects_key_is_not_reported_as_linked(cluster: Cluster, tmp_path: Path) -> None:
    n2 = cluster.serve("n2")
    own = key_path(cluster.keys, "n1")
    create_keys(tmp_path / "elsewhere", ["n1"])
    listed = own.read_bytes()
    own.write_bytes(key_path(tmp_path / "elsewhere", "n1").read_bytes())
    n1 = cluster.serve("n1")
    own.write_bytes(listed)
    turn_until(lambda: n2.transport.snapshot().handshakes_refused != 0, n1.turn, n2.turn)
    assert n1.node.links == []


def accept_handshake(listener: socket.socket, node: EchoServer) -> socket.socket:
    """Return the next connection on which the node sends data, skipping its port probes."""
    while True:
        turn_until(lambda: bool(select.select([listener], [], [], 0)[0]), node.turn)
        connection, _ = listener.accept()
        connection.settimeout(DEADLINE_S)
        if connection.recv(1):
            return connection
        connection.close()


@pytest.mark.slow
def test_link_recovers_after_other_program_releases_peer_port(cluster: Cluster) -> None:
    n1 = cluster.serve("n1")
    with socket.create_server(("127.0.0.1", cluster.config.node("n2").peer_port)) as other:
        connection = accept_handshake(other, n1)
        connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n" * 9)
        turn_until(lambda: n1.transport.snapshot().handshakes_failed != 0, n1.turn)
        connection.close()
    n2 = cluster.serve("n2")
    turn_until(lambda: n1.node.links == [("n2", True)], n1.turn, n2.turn)


@pytest.mark.slow
def test_interrupted_handshake_is_retried_and_not_counted_as_failure(cluster: Cluster) -> None:
    n1 = cluster.serve("n1")
    with socket.create_server(("127.0.0.1", cluster.config.node("n2").peer_port)) as starting:
        for _ in range(2):
            accept_handshake(starting, n1).close()
    n2 = cluster.serve("n2")
    turn_until(lambda: n1.node.links == [("n2", True)], n1.turn, n2.turn)
    assert n1.transport.snapshot().handshakes_failed == 0


def test_messages_to_peer_arrive_in_order_in_one_frame(cluster: Cluster) -> None:
    n1, n2 = connected_pair(cluster)
    messages = [HandoffAck(10_000 + number) for number in range(50)]
    n1.send(ring_epoch=9, n2=messages)
    assert n2.receive(50) == [PeerFrame("n1", 9, messages)]
    assert n1.transport.peer_traffic.messages_out == 50
    assert n2.transport.peer_traffic.messages_in == 50
    assert n1.transport.peer_traffic.bytes_out == n2.transport.peer_traffic.bytes_in > 50 * 4


def test_message_to_unreachable_peer_is_dropped_and_counted(
    cluster: Cluster,
) -> None:
    n1 = cluster.serve("n1")
    n1.send(n2=[ReplicaPutAck(1)], n7=[ReplicaPutAck(1)])
    assert n1.transport.peer_traffic.dropped == {"peer_unreachable": 2}
    n2 = cluster.serve("n2")
    turn_until(lambda: bool(n1.node.links), n1.turn, n2.turn)
    n1.send(n2=[ReplicaPutAck(2)])
    assert n2.receive(1) == [PeerFrame("n1", 0, [ReplicaPutAck(2)])]


def test_stalled_peer_queue_is_bounded_and_drops_are_counted(
    small_cluster: Cluster,
) -> None:
    n1, n2 = connected_pair(small_cluster)
    sent, put = n1.transport.peer_traffic, ReplicaPut(1, b"k", b"v" * 2000, b"", 2)
    turn_until(lambda: sent.dropped["peer_queue_full"] >= 10, lambda: n1.send(n2=[put]))
    assert len(n2.receive(sent.frames_out)) == sent.frames_out


# ------------------------------------------------------------------ sizes and bounds


def test_large_frame_is_split_in_order(small_cluster: Cluster) -> None:
    n1, n2 = connected_pair(small_cluster)
    messages = [ReplicaPut(number, b"k", b"v" * 900, b"", 2) for number in range(17)]
    messages.insert(5, ReplicaPut(99, b"k", b"v" * 5000, b"", 2))
    n1.send(n2=messages)
    frames = n2.receive(18)
    assert [message for frame in frames for message in frame.messages] == messages
    large = [frame for frame in frames if len(encode_frame(frame)) > SMALL.frame_bytes_max // 2]
    assert [frame.messages for frame in large] == [[messages[5]]]


def test_oversized_message_is_dropped_and_others_are_sent(
    small_cluster: Cluster,
) -> None:
    n1, n2 = connected_pair(small_cluster)
    sizes = {1: 10, 2: SMALL.message_bytes_max, 3: 10}
    n1.send(n2=[ReplicaGetReply(number, 1, b"v" * size) for number, size in sizes.items()])
    assert [message.id for frame in n2.receive(2) for message in frame.messages] == [1, 3]
    assert n1.transport.peer_traffic.dropped == {"oversized": 1}
    assert n1.node.links == [("n2", True)]


def test_frame_is_split_at_message_count_limit(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(frame_io, "MESSAGES_PER_FRAME_MAX", 3)
    n1, n2 = connected_pair(cluster)
    n1.send(n2=[HandoffAck(number) for number in range(10)])
    frames = n2.receive(10)
    assert [message.id for frame in frames for message in frame.messages] == list(range(10))
    assert max(len(frame.messages) for frame in frames) <= 3


@pytest.mark.parametrize(
    ("bound", "value", "requests_max"),
    [("FRAMES_PER_TURN_MAX", 4, 4), ("BYTES_PER_TURN_MAX", 2500, 3)],
)
def test_intake_per_turn_is_bounded(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, bound: str, value: int, requests_max: int
) -> None:
    monkeypatch.setattr(frame_io, bound, value)
    served, client = cluster.serve("n1"), cluster.client()
    for number in range(11):
        client.send([ClientGet(number, b"k" * 1000, 1)])
    taken: list[int] = []

    def turn() -> None:
        before = len(served.node.requests)
        served.turn()
        taken.append(len(served.node.requests) - before)

    turn_until(lambda: len(served.node.requests) == 11, turn)
    assert max(taken) <= requests_max
    assert [request.id for request in served.node.requests] == list(range(11))


def test_leftover_input_makes_next_poll_return_immediately(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(frame_io, "FRAMES_PER_TURN_MAX", 1)
    served = cluster.serve("n1")
    client = cluster.client()
    assert_served(client, served, 0)
    for number in range(1, 6):
        client.send([ClientDescribe(number)])
    turn_until(lambda: bool(served.transport._clients.get(zmq.EVENTS) & zmq.POLLIN))
    served.transport._poll.recheck(served.transport._requests_in.descriptor)
    for number in range(1, 6):
        ((_, requests),) = served.transport.receive(10_000).requests
        assert [request.id for request in requests] == [number]


def test_request_arriving_during_send_is_not_missed(cluster: Cluster) -> None:
    """The transport must notice a request that arrives during a send.

    Sending consumes the socket's pending notifications, which clears its descriptor.
    """
    served = cluster.serve("n1")
    transport, client = served.transport, cluster.client()
    assert_served(client, served, 0)
    client.send([ClientDescribe(1)])
    descriptor = transport._requests_in.descriptor
    identities: list[bytes] = []
    turn_until(
        lambda: bool(identities),
        lambda: identities.extend(identity for identity, _ in transport.receive(100).requests),
    )
    client.send([ClientDescribe(2)])
    poller = select.poll()
    poller.register(descriptor, select.POLLIN)
    assert poller.poll(10_000)
    outbox = Outbox()
    outbox.reply(identities[0], QuorumSet(1))
    # While sending, libzmq processes pending notifications only occasionally.
    turn_until(lambda: not poller.poll(0), lambda: transport.send(outbox))
    ((_, requests),) = transport.receive(10_000).requests
    assert requests == [ClientDescribe(2)]


# ------------------------------------------------------------------ replies


def test_reply_to_disconnected_client_is_counted_as_dropped(cluster: Cluster) -> None:
    served = cluster.serve("n1")
    served.reply(b"\x00gone", QuorumSet(1))
    assert served.transport.client_traffic.dropped == {"client_gone": 1}
    assert_served(cluster.client(), served, 1)


def test_stalled_client_queue_is_bounded_and_drops_are_counted(
    small_cluster: Cluster,
) -> None:
    served = small_cluster.serve("n1")
    idle = small_cluster.client()
    identities: list[bytes] = []

    def collect_identities() -> None:
        identities.extend(identity for identity, _ in served.transport.receive(5).requests)

    idle.send([ClientDescribe(1)])
    turn_until(lambda: bool(identities), collect_identities)
    dropped = served.transport.client_traffic.dropped
    reply = partial(served.reply, identities[0], GetDone(1, b"v" * 2000, "n1", ("n1",)))
    turn_until(lambda: dropped["client_queue_full"] >= 10, reply)
    assert_served(small_cluster.client(), served, 2)
