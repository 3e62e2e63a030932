"""A node's sockets: what arrives becomes messages, what the outbox holds becomes frames.

    client ROUTER   bound      requests in, replies out; never subject to injected faults
    peer ROUTER     bound      frames of other nodes in; nothing is ever sent through it
    DEALER per peer connected  frames out (`peer_links`)
    event PUB       bound      events out

Invariants:

* nothing blocks: a frame that cannot be queued at once is dropped and counted;
* at most one frame per destination and turn, unless it would get too large, then several;
* at most a bounded number of frames and bytes is taken in per turn;
* a peer frame counts only if the name in it is the owner of the CURVE key it came under;
* injected faults (`link_faults`) act on peer messages only, and without one they cost one look;
* bytes that are not a frame are counted by reason, logged sparingly and dropped.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

import zmq

from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import StoreError
from kvctl_node.ports import Arrivals, Clock, Instant
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import ClientRequest, ReplyMessage
from kvctl_node.protocol.codec import MalformedFrameError
from kvctl_node.protocol.peer_frames import decode_peer_frame, decode_requests
from kvctl_node.protocol.peer_messages import PeerFrame, PeerMessage
from kvctl_node.protocol.status import LinkSnapshot, TransportSnapshot
from kvctl_node.runtime.curve_keys import key_path, load_key
from kvctl_node.runtime.faults.link_delays import HeldFrame, LinkDelays
from kvctl_node.runtime.faults.link_faults import LinkFaults
from kvctl_node.runtime.transport.authenticator import CLIENT_DOMAIN, PEER_DOMAIN, Authenticator
from kvctl_node.runtime.transport.curve_sockets import bind, sender, server_socket
from kvctl_node.runtime.transport.frame_io import Inbox, TrafficCounters, split_into_frames
from kvctl_node.runtime.transport.peer_links import PeerLink, PeerLinks
from kvctl_node.runtime.transport.poller import SocketPoll

# Plain integers: combining two members of an enum costs as much as receiving a frame.
_NOBLOCK = int(zmq.NOBLOCK)
_MORE = int(zmq.SNDMORE) | _NOBLOCK

_Framing = Callable[[list[PeerMessage]], PeerFrame]


class ZmqTransport:
    """All sockets of one node. One thread uses it; `close` releases everything."""

    def __init__(
        self,
        config: ClusterConfig,
        name: str,
        keys_dir: Path,
        clock: Clock,
        faults: LinkFaults | None = None,
    ) -> None:
        """Bind and connect. Raises `ConfigError` (keys, addresses) or `PortTakenError`."""
        self.name = name
        self.faults = faults or LinkFaults(name, random.Random())
        """What happens to peer messages on purpose; nothing until a fault is set."""
        self._delays = LinkDelays()
        self.peer_traffic = TrafficCounters()
        self.client_traffic = TrafficCounters()
        self._limits = config.limits
        self._frame_bytes_max = self._limits.message_bytes_max
        self._clock = clock
        self._own_key = load_key(key_path(keys_dir, name))
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self._poll = SocketPoll()
        self._ready: set[int] = set()
        """Every descriptor that was readable last: of sockets, of monitors, and those watched."""
        self.holds_frames = False
        """Whether an injected delay keeps frames back."""
        try:
            # First of all: without it libzmq would let in any key.
            self._authenticator = Authenticator(self._context, keys_dir, clock)
            self._auth_descriptor = self._poll.add_socket(self._authenticator.socket)
            self._bind_all(config.node(name))
            self.links = PeerLinks(self._context, self._poll, config, name, self._own_key, keys_dir)
        except (StoreError, zmq.ZMQError):
            self._context.destroy(linger=0)
            raise

    def _bind_all(self, own: NodeSpec) -> None:
        """Listen on the node's three ports."""
        self._peers = self._server(zmq.ROUTER, PEER_DOMAIN)
        self._clients = self._server(zmq.ROUTER, CLIENT_DOMAIN)
        self._events = self._server(zmq.PUB, CLIENT_DOMAIN)
        # Mandatory: a reply that cannot be queued is an error to count, not silently gone.
        self._clients.setsockopt(zmq.ROUTER_MANDATORY, 1)
        bind(self._peers, own.peer_endpoint, self.name)
        bind(self._clients, own.client_endpoint, self.name)
        bind(self._events, own.event_endpoint, self.name)
        self._frames_in = Inbox(self._peers, self._poll, self.peer_traffic, self._accept_peer_frame)
        self._requests_in = Inbox(
            self._clients, self._poll, self.client_traffic, self._accept_requests
        )
        self._of_frames = {self._frames_in.descriptor, self._requests_in.descriptor}
        self._reply = sender(self._clients)

    def _server(self, kind: int, domain: bytes) -> zmq.Socket[bytes]:
        return server_socket(
            self._context, kind, own=self._own_key, domain=domain, limits=self._limits
        )

    # ------------------------------------------------------------ in

    def watch(self, descriptor: int) -> None:
        """Let `receive` also return when this file descriptor becomes readable."""
        self._poll.add(descriptor)

    def unwatch(self, descriptor: int) -> None:
        """Undo `watch`."""
        self._poll.remove(descriptor)

    def stop_accepting(self) -> None:
        """Leave clients' requests in their queue from now on; replies still go out."""
        self._poll.remove(self._requests_in.descriptor)

    def receive(self, timeout_ms: int) -> Arrivals:
        """Wait for anything to do, at most `timeout_ms`, and take it in. Handshakes are answered
        right here."""
        ready = self._ready = self._poll.wait(timeout_ms)
        links: Sequence[tuple[str, bool]] = ()
        frames: Sequence[PeerFrame] = ()
        requests: Sequence[tuple[bytes, list[ClientRequest]]] = ()
        if not ready <= self._of_frames:
            self._answer_handshakes()
            links = self.links.receive_changes(ready)
        if self._frames_in.descriptor in ready:
            frames = self._frames_in.take()
            if self.faults.active:
                frames = self._let_through(frames)
        if self._requests_in.descriptor in ready:
            requests = self._requests_in.take()
        return Arrivals(links, frames, requests)

    def _answer_handshakes(self) -> None:
        descriptor = self._auth_descriptor
        if descriptor in self._ready and not self._authenticator.answer_waiting():
            self._poll.ask_again(descriptor)

    def _let_through(self, frames: list[PeerFrame]) -> list[PeerFrame]:
        """The frames that came over links which are not cut."""
        passed = []
        for frame in frames:
            if self.faults.refuses(frame.sender, len(frame.messages)):
                self.peer_traffic.dropped["link_fault"] += len(frame.messages)
            else:
                passed.append(frame)
        return passed

    def _accept_peer_frame(self, _identity: bytes, part: zmq.Frame) -> tuple[PeerFrame, int]:
        """Decode a frame and hold its sender to the key it came under."""
        frame = decode_peer_frame(part.bytes, self._frame_bytes_max)
        owner = part.get("User-Id")
        if frame.sender != owner:
            raise MalformedFrameError(
                "impostor", f"frame claims to be from {frame.sender!r} but was sent by {owner}"
            )
        return frame, len(frame.messages)

    def _accept_requests(
        self, identity: bytes, part: zmq.Frame
    ) -> tuple[tuple[bytes, list[ClientRequest]], int]:
        """Decode a client's frame."""
        requests = decode_requests(part.bytes, self._frame_bytes_max)
        return (identity, requests), len(requests)

    # ------------------------------------------------------------ out

    def send(self, outbox: Outbox) -> None:
        """Hand every message of a turn to its socket. Whoever calls has committed before."""
        if outbox.to_peers:
            frame_of = partial(PeerFrame, self.name, outbox.ring_epoch, clock=outbox.trace.encoded)
            self._send_to_peers(outbox.to_peers, frame_of)
        for client, replies in outbox.to_clients.items():
            self._send_to_client(client, replies)

    def _send_to_peers(self, to_peers: Mapping[str, list[PeerMessage]], frame_of: _Framing) -> None:
        """What a turn sends to several peers alike is encoded once."""
        links, traffic = self.links.by_peer, self.peer_traffic
        framed: list[PeerMessage] = []
        frames: list[tuple[list[PeerMessage], bytes]] = []
        for peer, messages in to_peers.items():
            link = links.get(peer)
            if link is None or not link.connected:
                traffic.dropped["peer_unreachable"] += len(messages)
                continue
            if self.faults.active:
                messages = self._past_faults(peer, messages, frame_of)  # noqa: PLW2901
                if not messages:
                    continue
            if messages != framed:
                frames = split_into_frames(messages, frame_of, self._limits, traffic)
                framed = messages if frames and frames[0][0] is messages else []
            for part, data in frames:
                self._hand_over(link, data, len(part))

    def _hand_over(self, link: PeerLink, data: bytes, messages: int) -> None:
        try:
            link.send(data, _NOBLOCK)
        except zmq.Again:
            self.peer_traffic.dropped["peer_queue_full"] += messages
        else:
            self.peer_traffic.sent(messages, len(data))
            link.sent_bytes += len(data)

    def _past_faults(
        self, peer: str, messages: list[PeerMessage], frame_of: _Framing
    ) -> list[PeerMessage]:
        """What injected faults leave to be sent now; what they delay is kept for later."""
        departures = self.faults.outgoing(peer, messages)
        if departures is None:
            return messages
        dropped = self.peer_traffic.dropped
        if departures.lost:
            dropped["link_fault"] += departures.lost
        if departures.delayed:
            now_s = self._clock.now().monotonic_s
            for wait_ms, waiting in departures.delayed.items():
                for part, data in split_into_frames(
                    waiting, frame_of, self._limits, self.peer_traffic
                ):
                    frame = HeldFrame(peer, data, len(part))
                    if not self._delays.hold(frame, now_s + wait_ms / 1000):
                        dropped["delay_queue_full"] += len(part)
            self.holds_frames = self._delays.bytes > 0
        return departures.at_once

    def on_tick(self, now: Instant) -> None:
        """Send what injected delays kept back until now.

        It was decided in earlier turns, whose commits are done.
        """
        for held in self._delays.take_due(now.monotonic_s):
            link = self.links.by_peer.get(held.peer)
            if link is None or not link.connected:
                self.peer_traffic.dropped["peer_unreachable"] += held.messages
            elif self.faults.stops(held.peer, held.messages):
                self.peer_traffic.dropped["link_fault"] += held.messages
            else:
                self._hand_over(link, held.data, held.messages)
        self.holds_frames = self._delays.bytes > 0

    def next_s(self) -> float:
        """When a delayed frame is due, on the monotonic clock."""
        return self._delays.next_s()

    def _send_to_client(self, client: bytes, replies: list[ReplyMessage]) -> None:
        traffic = self.client_traffic
        for part, data in split_into_frames(replies, list, self._limits, traffic):
            try:
                self._reply(client, _MORE)
                self._reply(data, _NOBLOCK)
            except zmq.ZMQError as error:
                traffic.dropped[_why_not_to_client(error)] += len(part)
            else:
                traffic.sent(len(part), len(data))
        self._poll.ask_again(self._requests_in.descriptor)

    def publish(self, topic: bytes, line: bytes) -> None:
        """Offer one event to subscribers; those whose queue is full miss it."""
        self._events.send(topic, _MORE)
        self._events.send(line, _NOBLOCK)

    # ------------------------------------------------------------ about

    def snapshot(self) -> TransportSnapshot:
        """Counters, for status and metrics."""
        return TransportSnapshot(
            peers=self.peer_traffic.snapshot(),
            clients=self.client_traffic.snapshot(),
            links={
                link.peer: LinkSnapshot(link.connected, link.connections, link.sent_bytes)
                for link in self.links.by_peer.values()
            },
            handshakes_accepted=self._authenticator.accepted,
            handshakes_failed=self.links.handshakes_failed,
            handshakes_refused=self._authenticator.refused,
            faults=tuple(fault.id for fault in self.faults.reports()),
            cut_peers=tuple(self.faults.cut_peers()),
            delayed_frames=len(self._delays),
            delayed_bytes=self._delays.bytes,
        )

    def close(self) -> None:
        """Close every socket. Frames handed over before may take up to `LINGER_MS` to leave."""
        self.links.close()
        for socket in (self._peers, self._clients, self._events):
            socket.close()
        self._authenticator.close()
        self._context.term()


def _why_not_to_client(error: zmq.ZMQError) -> str:
    """The word a lost reply is counted under; anything unexpected is not ours to hide."""
    if error.errno == zmq.EHOSTUNREACH:
        return "client_gone"
    if error.errno == zmq.EAGAIN:
        return "client_queue_full"
    raise error
