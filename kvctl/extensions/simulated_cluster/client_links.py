"""Simulated connections between real clients and simulated nodes.

A connection behaves like TCP: frames arrive in order, a node that is down refuses it, a paused node
does not complete the handshake, and a node's exit closes it. As in the real runtime, faults are
applied at the node's end, and spare management messages and exempt clients.
"""

import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count, product

from kvctl.client.environment import Disconnect
from kvctl.extensions.simulated_cluster.hosts import SimulatedHosts
from kvctl.extensions.simulated_cluster.network import Link
from kvctl.extensions.simulated_cluster.tasks import Signal, current_task
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.client_messages import (
    RESET_FRAME,
    ClientReply,
    ClientRequest,
    ReplyMessage,
)
from kvctl_node.protocol.codec import decode_expanded_replies, encode_frame
from kvctl_node.protocol.link_fault import CLIENT
from kvctl_node.protocol.peer_frames import decode_requests
from kvctl_node.runtime.transport.client_links import MANAGEMENT_MESSAGES

HANDSHAKE_RETRY_S = 0.02


@dataclass(frozen=True)
class StreamFault:
    """A fault on one direction of a client link. A reset overrides a drop, and delays add up."""

    drop: bool = False
    reset: bool = False
    delay_s: float = 0.0


class SimulatedClientLinks:
    """The faults on, and observers of, all client connections to a cluster."""

    def __init__(self, hosts: SimulatedHosts, rng: random.Random) -> None:
        self.hosts = hosts
        self.faults: dict[Link, StreamFault] = {}
        """One end of a link is a node. The other is a client's name, or `CLIENT` for all."""
        self.on_request: Callable[[str, str, ClientRequest], None] | None = None
        """Called with (client, node, request) when a request reaches a node."""
        self.on_reply: Callable[[str, str, ClientReply], None] | None = None
        """Called with (client, node, reply) when a node sends a reply, even if it is then lost."""
        self._rng = rng

    def latency_s(self) -> float:
        """Draw the latency of one frame."""
        return self._rng.uniform(*self.hosts.network.latency_s)


class SimulatedTransport:
    """The `Transport` of one client."""

    def __init__(self, links: SimulatedClientLinks, name: str, *, is_exempt: bool) -> None:
        self.links, self.name, self.is_exempt = links, name, is_exempt
        self._descriptors = count(step=2)
        self._ready: dict[int, None] = {}
        self._signal = Signal(links.hosts.time)
        self.on_ready: Callable[[], None] = self._signal.notify
        """Called when a descriptor becomes ready. A client that never blocks replaces it."""

    def open(self, node: str, endpoint: str) -> SimulatedChannel:
        return SimulatedChannel(self, node, next(self._descriptors))

    def mark_ready(self, descriptor: int) -> None:
        """Make `wait` return a descriptor."""
        self._ready[descriptor] = None
        self.on_ready()

    def wait(self, timeout_ms: int) -> dict[int, None]:
        if timeout_ms and not self._ready:
            self._signal.wait(timeout_ms / 1000)
        ready, self._ready = self._ready, {}
        return ready

    def wake_on(self, descriptor: int) -> None:
        raise InvalidRequestError("a simulated client cannot wait for a file descriptor")

    def seed_nodes(self) -> tuple[NodeSpec, ...]:
        return self.links.hosts.config.nodes

    def current_config(self) -> ClusterConfig:
        return self.links.hosts.config

    def is_cluster_recreated(self) -> bool:
        return False

    def reset_after_fork(self) -> None:
        self._ready.clear()

    def close(self) -> None:
        self._ready.clear()


class SimulatedChannel:
    """A connection: a `Channel` to the client, and a `ClientConnection` to the host."""

    def __init__(self, transport: SimulatedTransport, node: str, descriptor: int) -> None:
        self.descriptor, self.monitor_descriptor = descriptor, descriptor + 1
        self._transport, self._links = transport, transport.links
        self._hosts, self._time = self._links.hosts, self._links.hosts.time
        self._client, self._node = transport.name, node
        self._routing_id: bytes | None = None
        """Set for as long as the process that accepted the connection is running."""
        self._is_connected = self._is_broken = self._is_closed = False
        self._inbox: deque[bytes] = deque()
        self._last_arrival_s = {self._client: 0.0, node: 0.0}
        self._transmit(node, self._accept)

    def _transmit(self, receiver: str, arrive: Callable[[], None]) -> None:
        at_s = max(self._last_arrival_s[receiver], self._time.time_s + self._links.latency_s())
        self._last_arrival_s[receiver] = at_s
        self._time.at(at_s, arrive)

    # ------------------------------------------------------------ the client's end

    def poll_writable(self) -> bool:
        return self._is_connected and not self._is_broken

    def send(self, frame: bytes) -> bool:
        if (task := current_task.get()) is not None:
            task.raise_if_crashed()
        if not self.poll_writable():
            return False
        self._transmit(self._node, lambda: self._on_requests(frame))
        return True

    def receive(self) -> bytes | None:
        return self._inbox.popleft() if self._inbox else None

    def poll_disconnect(self) -> Disconnect | None:
        return Disconnect.CLOSED if self._is_broken else None

    def close(self) -> None:
        self._is_closed = True

    def _on_connected(self) -> None:
        self._is_connected = True
        self._transport.mark_ready(self.descriptor)

    def _on_broken(self) -> None:
        self._is_broken = True
        self._transport.mark_ready(self.monitor_descriptor)

    def _on_frame(self, frame: bytes) -> None:
        if not self._is_closed:
            self._inbox.append(frame)
            self._transport.mark_ready(self.descriptor)

    # ------------------------------------------------------------ the node's end

    def send_replies(self, replies: list[ReplyMessage]) -> None:
        if self._links.on_reply is not None:
            for reply in decode_expanded_replies(encode_frame(replies)):
                self._links.on_reply(self._client, self._node, reply)
        links = list(product([self._node], dict.fromkeys([self._client, CLIENT])))
        self._filter(links, replies, lambda passed: self._send_frame(encode_frame(passed)))

    def disconnect(self) -> None:
        self._routing_id = None
        self._transmit(self._client, self._on_broken)

    def _accept(self) -> None:
        host = self._hosts.hosts.get(self._node)
        if host is None or host.node is None or self._is_closed:
            self.disconnect()
        elif host.paused:
            self._time.after(HANDSHAKE_RETRY_S, self._accept)
        else:
            self._routing_id = b"%d" % len(host.connections)
            host.connections[self._routing_id] = self
            self._transmit(self._client, self._on_connected)

    def _on_requests(self, frame: bytes) -> None:
        links = list(product(dict.fromkeys([self._client, CLIENT]), [self._node]))
        self._filter(links, decode_requests(frame), self._deliver)

    def _deliver(self, requests: list[ClientRequest]) -> None:
        if (routing_id := self._routing_id) is None:
            return
        if self._links.on_request is not None:
            for request in requests:
                self._links.on_request(self._client, self._node, request)
        self._hosts.deliver_requests(self._node, routing_id, requests)

    def _send_frame(self, frame: bytes) -> None:
        if self._routing_id is not None:
            self._transmit(self._client, lambda: self._on_frame(frame))

    def _filter[Message](
        self, links: list[Link], messages: list[Message], forward: Callable[[list[Message]], None]
    ) -> None:
        """Apply the faults on `links`, and forward the messages that get through."""
        faults = [self._links.faults[link] for link in links if link in self._links.faults]
        if not faults or self._transport.is_exempt:
            forward(messages)
            return
        exempt: list[Message] = []
        affected: list[Message] = []
        for message in messages:
            (exempt if isinstance(message, MANAGEMENT_MESSAGES) else affected).append(message)
        if affected and any(fault.reset for fault in faults):
            self._send_frame(RESET_FRAME)
        elif affected and not any(fault.drop for fault in faults):
            self._time.after(sum(fault.delay_s for fault in faults), lambda: forward(affected))
        if exempt:
            forward(exempt)
