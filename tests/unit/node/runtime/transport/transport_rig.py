"""Test harness for real ZeroMQ transports on loopback."""

from collections.abc import Sequence
from pathlib import Path

from kvctl_node.config import LimitsConfig
from kvctl_node.ports import Clock
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import ClientDescribe, ClientReply, QuorumSet
from kvctl_node.protocol.peer_messages import PeerFrame, PeerMessage
from kvctl_node.runtime.curve_keys import CurveKey, key_path, load_key
from kvctl_node.runtime.faults.host_faults import SystemClock
from kvctl_node.runtime.transport.zmq_transport import ZmqTransport
from tests.unit.node.runtime.runtime_fixtures import (
    Client,
    EchoNode,
    connect_client,
    make_config,
    make_keys,
    turn_until,
)

SMALL = LimitsConfig(value_bytes_max=2048, frame_bytes_max=8192, frames_queued_max=20)


class EchoServer:
    """A transport that replies to client requests and records peer frames and link changes."""

    def __init__(self, transport: ZmqTransport) -> None:
        self.transport = transport
        self.node = EchoNode([])

    def turn(self) -> None:
        transport, node, now = self.transport, self.node, SystemClock().now()
        transport.links.on_tick(now)
        node.turn(transport.receive(5), now)
        transport.send(node.outbox)
        node.outbox.clear()

    def send(self, *, ring_epoch: int = 0, **messages: Sequence[PeerMessage]) -> None:
        """Send each named peer its messages in a single turn."""
        outbox = Outbox()
        outbox.ring_epoch = ring_epoch
        for peer, queue in messages.items():
            for message in queue:
                outbox.send(peer, message)
        self.transport.send(outbox)

    def reply(self, client: bytes, reply: ClientReply) -> None:
        """Send a reply to the client in a single turn."""
        outbox = Outbox()
        outbox.reply(client, reply)
        self.transport.send(outbox)

    def receive(self, count: int) -> list[PeerFrame]:
        """Wait until `count` messages have arrived and return their frames."""
        frames = self.node.frames
        turn_until(lambda: sum(len(frame.messages) for frame in frames) >= count, self.turn)
        self.node.frames = []
        return frames


class Cluster:
    """The transports and clients that a test opens, tracked for cleanup."""

    def __init__(
        self,
        directory: Path,
        limits: LimitsConfig | None = None,
        names: tuple[str, ...] = ("n1", "n2"),
    ) -> None:
        self.config = make_config(names, limits)
        self.keys = make_keys(directory, names)
        self.opened: list[ZmqTransport | Client] = []

    def serve(self, name: str, clock: Clock | None = None) -> EchoServer:
        served = EchoServer(ZmqTransport(self.config, name, self.keys, clock or SystemClock()))
        self.opened.append(served.transport)
        return served

    def client(self, node: str = "n1", key: CurveKey | None = None) -> Client:
        client = connect_client(self.config, self.keys, node, key)
        self.opened.append(client)
        return client

    def connect(self, endpoint: str, key: CurveKey | None) -> Client:
        client = Client(endpoint, load_key(key_path(self.keys, "n1")), key)
        self.opened.append(client)
        return client

    def key(self, name: str) -> CurveKey:
        return load_key(key_path(self.keys, name))

    def close(self) -> None:
        for endpoint in self.opened:
            endpoint.close()


def assert_served(client: Client, served: EchoServer, request_id: int) -> None:
    """Send one request and assert that the node replies to it."""
    client.send([ClientDescribe(request_id)])
    replies: list[object] = []
    turn_until(lambda: bool(replies), served.turn, lambda: replies.extend(client.replies() or []))
    assert replies == [QuorumSet(request_id)]


def connected_pair(cluster: Cluster) -> tuple[EchoServer, EchoServer]:
    """Start n1 and n2 and wait until they are connected to each other."""
    n1, n2 = cluster.serve("n1"), cluster.serve("n2")
    turn_until(lambda: bool(n1.node.links and n2.node.links), n1.turn, n2.turn)
    return n1, n2
