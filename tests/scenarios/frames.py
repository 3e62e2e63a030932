"""Helpers that send multi-request frames and inspect the resulting traffic."""

from collections import Counter

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientReply, PutKind
from kvctl_node.protocol.peer_messages import PeerMessage

KEYS = [f"k{number}" for number in range(8)]


class Tap:
    """A network tap that counts messages by type and drops the types in `lost`."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self.kinds: Counter[type] = Counter()
        self.lost: set[type] = set()
        cluster.tap = self._on_message

    def _on_message(self, _sender: str, _receiver: str, message: PeerMessage) -> bool:
        self.kinds[type(message)] += 1
        return type(message) not in self.lost


def gets(
    cluster: SimulatedCluster, *keys: str, r: int = 0, timeout_s: float = 5.0
) -> list[ClientGet]:
    deadline_ms = cluster.now.wall_ms + int(timeout_s * 1000)
    return [
        ClientGet(1000 + number, key.encode(), deadline_ms, r=r) for number, key in enumerate(keys)
    ]


def puts(
    cluster: SimulatedCluster,
    *keys: str,
    value: str = "v",
    kind: PutKind = PutKind.OVERWRITE,
    w: int = 0,
) -> list[ClientPut]:
    return [cluster.put_request(key, f"{value} of {key}", kind=kind, w=w) for key in keys]


def send_batch(
    cluster: SimulatedCluster, *requests: ClientGet | ClientPut, via: str = "n1"
) -> list[ClientReply]:
    """Send the requests to a node in one frame and return the replies in request order."""
    for request in requests:
        cluster.replies.pop(request.id, None)
    cluster.send(via, *requests)
    return [cluster.await_reply(request.id) for request in requests]


def write_to_one_replica(cluster: SimulatedCluster, name: str, key: str, value: bytes) -> None:
    """Write a version directly to one replica, without replicating it."""
    parts = cluster.node(name).parts
    now_ms = cluster.now.wall_ms
    put = ClientPut(1, key.encode(), value, PutKind.BLIND, now_ms, 77, 1, now_ms)
    parts.replica.mint(parts.ring.map.partition_of(put.key), put, EMPTY_CONTEXT, now_ms)
    cluster.hosts[name].storage.commit()


def in_flight(cluster: SimulatedCluster) -> int:
    return cluster.node("n1").parts.requests.in_flight.unanswered


def pending_batch_id(cluster: SimulatedCluster) -> int:
    """Return the ID of the only batch that n1 has in flight."""
    requests = cluster.node("n1").parts.requests.in_flight.coordinated.values()
    (batch_id,) = [request.id for request in requests if request.size > 1]
    return batch_id
