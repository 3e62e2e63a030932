"""Tests for the acknowledgments that group commit hands to a node ahead of its other input."""

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.ports import Arrivals
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.protocol.peer_messages import PeerFrame, PeerMessage, ReplicaPutAck
from kvctl_node.runtime.group_commit import split_off_acks


def test_the_first_ack_responds_to_the_client_without_a_commit(cluster: SimulatedCluster) -> None:
    node, frames = cluster.node("n1"), []

    def hold_acks(sender: str, _receiver: str, message: PeerMessage) -> bool:
        if type(message) is ReplicaPutAck:
            frames.append(PeerFrame(sender, node.ring_epoch, [message]))
        return type(message) is not ReplicaPutAck

    cluster.tap = hold_acks
    cluster.send("n1", cluster.put_request("k", "v"))
    cluster.run_for(0.1)
    is_unanswered = node.parts.requests.in_flight.is_unanswered
    acks, rest = split_off_acks(Arrivals(frames=frames), is_unanswered)
    assert (len(acks.frames), len(rest.frames)) == (1, 1)
    node.turn(acks, cluster.now)
    [[reply]] = node.outbox.to_clients.values()
    assert isinstance(reply, PutDone)
    assert not cluster.hosts["n1"].storage.has_pending_writes
    for _ in range(2):  # The request is answered, and then finished.
        assert not split_off_acks(rest, is_unanswered)[0].frames
        node.turn(rest, cluster.now)
