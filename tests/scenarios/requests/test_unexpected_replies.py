"""Tests that a peer's reply decides nothing unless the request is waiting for it."""

from kvctl_node.config import QuorumConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, PutDone
from kvctl_node.protocol.peer_messages import (
    Forward,
    ForwardReply,
    ReplicaGetReply,
    ReplicaGets,
    ReplicaPutAck,
    ReplicaRefused,
    ReplicaState,
)
from tests.scenarios.frames import KEYS, gets, pending_batch_id, puts, send_batch
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.repair.helpers import inject, non_replica_for
from tests.scenarios.responses import values


def test_forwarded_write_ignores_a_duplicate_rejection_from_its_previous_target():
    cluster = PaxosCluster(4)
    via = non_replica_for(cluster, "k")
    cluster.hold(kind=Forward)
    put = cluster.begin(via, "v")
    first, frame = cluster.held.pop()
    rejection = ReplicaRefused(frame.messages[0].id, FailureKind.UNAVAILABLE, "not a replica")
    inject(cluster, first, via, rejection, rejection)
    [(second, _)] = cluster.held
    inject(cluster, second, via, ReplicaPutAck(rejection.id))
    assert put.id not in cluster.replies
    cluster.deliver(Forward)
    reply = cluster.await_reply(put.id)
    assert isinstance(reply, PutDone) and reply.coordinator == second != first


def test_batch_counts_neither_a_second_reply_from_one_replica_nor_a_reply_of_another_type():
    cluster = PaxosCluster(quorum=QuorumConfig(3, 3, 3), linearizable=())
    send_batch(cluster, *puts(cluster, *KEYS))
    cluster.replies.clear()
    cluster.hold(receiver="n3", kind=ReplicaGets)
    requests = gets(cluster, *KEYS)
    cluster.send("n1", *requests)
    cluster.run_for(0.05)
    batch = pending_batch_id(cluster)
    failure = ForwardReply(batch, Failed(1, FailureKind.UNAVAILABLE, "unrelated"))
    cluster.network.send("n3", "n1", cluster.node("n3").ring_epoch, [failure], b"")
    inject(cluster, "n2", "n1", ReplicaGetReply(batch, ReplicaState.UNPROVEN))
    assert not cluster.replies
    cluster.deliver(ReplicaGets)
    assert values(cluster.await_reply(requests[0].id)) == ["v of k0"]
