"""What a turn sends to several peers alike is encoded once, and is right for each of them."""

from __future__ import annotations

import pytest

from kvctl_node.protocol.peer_messages import PeerFrame, PeerMessage, ReplicaPut, ReplicaPutAck
from kvctl_node.runtime.sockets import zmq_transport
from tests.unit.node.runtime.runtime_fixtures import wait_until
from tests.unit.node.runtime.sockets.transport_rig import SMALL, Cluster, Served

PUT = ReplicaPut(1, b"k", b"v", b"", 2)


class Encodings:
    """Counts the frames that are encoded."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.frames: list[PeerFrame] = []
        self._encode = zmq_transport.encode_peer_frame
        monkeypatch.setattr(zmq_transport, "encode_peer_frame", self.encode)

    def encode(self, frame: PeerFrame) -> bytes:
        self.frames.append(frame)
        return self._encode(frame)


@pytest.fixture
def encodings(monkeypatch: pytest.MonkeyPatch) -> Encodings:
    return Encodings(monkeypatch)


@pytest.fixture
def nodes(small_cluster_of_three: Cluster) -> tuple[Served, Served, Served]:
    """Three nodes, the first of which sees the others."""
    n1, n2, n3 = (small_cluster_of_three.serve(name) for name in ("n1", "n2", "n3"))
    wait_until(lambda: len(n1.node.links) == 2, n1.turn, n2.turn, n3.turn)
    return n1, n2, n3


def test_the_same_messages_to_two_peers_are_encoded_once(
    nodes: tuple[Served, Served, Served], encodings: Encodings
) -> None:
    n1, n2, n3 = nodes
    n1.send(n2=[PUT], n3=[PUT])
    assert len(encodings.frames) == 1
    (left,), (right,) = n2.receive(1), n3.receive(1)
    assert left == right
    assert left.messages == [PUT]
    assert n1.transport.peer_traffic.messages_out == 2


def test_other_messages_to_another_peer_are_encoded_for_it(
    nodes: tuple[Served, Served, Served], encodings: Encodings
) -> None:
    n1, n2, n3 = nodes
    n1.send(n2=[PUT], n3=[PUT, ReplicaPutAck(7)])
    assert len(encodings.frames) == 2
    assert n2.receive(1)[0].messages == [PUT]
    assert n3.receive(1)[0].messages == [PUT, ReplicaPutAck(7)]


def test_the_same_messages_in_another_turn_carry_its_epoch_and_clock(
    nodes: tuple[Served, Served, Served], encodings: Encodings
) -> None:
    n1, n2, n3 = nodes
    n1.send(ring_epoch=1, n2=[PUT])
    n1.send(ring_epoch=2, n3=[PUT])
    assert len(encodings.frames) == 2
    assert n2.receive(1)[0].ring_epoch == 1
    assert n3.receive(1)[0].ring_epoch == 2


def test_a_message_too_large_for_two_peers_is_counted_for_each(
    nodes: tuple[Served, Served, Served],
) -> None:
    n1, n2, n3 = nodes
    queue: list[PeerMessage] = [PUT, ReplicaPut(2, b"k", b"v" * SMALL.message_bytes_max, b"", 2)]
    n1.send(n2=queue, n3=queue)
    assert n1.transport.peer_traffic.dropped == {"oversized": 2}
    assert n2.receive(1)[0].messages == [PUT]
    assert n3.receive(1)[0].messages == [PUT]
