"""Tests that identical frames to several peers are encoded once and delivered correctly."""

from unittest.mock import Mock

import pytest

from kvctl_node.protocol.peer_messages import PeerMessage, ReplicaPut, ReplicaPutAck
from kvctl_node.runtime.transport import frame_io
from tests.unit.node.runtime.runtime_fixtures import turn_until
from tests.unit.node.runtime.transport.transport_rig import SMALL, Cluster, EchoServer

Nodes = tuple[EchoServer, EchoServer, EchoServer]
PUT = ReplicaPut(1, b"k", b"v", b"", 2)


@pytest.fixture
def encode(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Return a mock that counts calls to `encode_frame`."""
    counting = Mock(wraps=frame_io.encode_frame)
    monkeypatch.setattr(frame_io, "encode_frame", counting)
    return counting


@pytest.fixture
def nodes(small_cluster_of_three: Cluster) -> Nodes:
    """Return three nodes, with n1 connected to the other two."""
    n1, n2, n3 = (small_cluster_of_three.serve(name) for name in ("n1", "n2", "n3"))
    turn_until(lambda: len(n1.node.links) == 2, n1.turn, n2.turn, n3.turn)
    return n1, n2, n3


def test_identical_frames_are_encoded_once(nodes: Nodes, encode: Mock) -> None:
    n1, n2, n3 = nodes
    n1.send(n2=[PUT], n3=[PUT])
    assert encode.call_count == 1
    (left,), (right,) = n2.receive(1), n3.receive(1)
    assert left == right
    assert left.messages == [PUT]
    assert n1.transport.peer_traffic.messages_out == 2


def test_different_frames_are_encoded_separately(nodes: Nodes, encode: Mock) -> None:
    n1, n2, n3 = nodes
    n1.send(n2=[PUT], n3=[PUT, ReplicaPutAck(7)])
    assert encode.call_count == 2
    assert n2.receive(1)[0].messages == [PUT]
    assert n3.receive(1)[0].messages == [PUT, ReplicaPutAck(7)]


def test_same_messages_in_later_turn_are_encoded_with_new_epoch(nodes: Nodes, encode: Mock) -> None:
    n1, n2, n3 = nodes
    n1.send(ring_epoch=1, n2=[PUT])
    n1.send(ring_epoch=2, n3=[PUT])
    assert encode.call_count == 2
    assert n2.receive(1)[0].ring_epoch == 1
    assert n3.receive(1)[0].ring_epoch == 2


def test_oversized_message_is_counted_once_per_peer(nodes: Nodes) -> None:
    n1, n2, n3 = nodes
    queue: list[PeerMessage] = [PUT, ReplicaPut(2, b"k", b"v" * SMALL.message_bytes_max, b"", 2)]
    n1.send(n2=queue, n3=queue)
    assert n1.transport.peer_traffic.dropped == {"oversized": 2}
    assert n2.receive(1)[0].messages == [PUT]
    assert n3.receive(1)[0].messages == [PUT]
