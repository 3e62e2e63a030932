"""A node's sockets, which decode incoming frames and send the outbox's messages.

A node has four kinds of socket:

* A bound ROUTER receives client requests and sends the replies.
* A second bound ROUTER receives frames from other nodes, and never sends.
* One DEALER connects to each peer and sends frames to it (`peer_links`).
* A bound PUB socket publishes events.

Both ROUTERs listen on a TCP port and on a Unix socket (`unix_sockets`).

Invariants:

* Nothing blocks. A frame that cannot be queued immediately is dropped and counted.
* Each call to send gives a destination one frame, unless the messages are too large for one.
* A turn reads a bounded number of frames and bytes.
* A peer frame is accepted only if its sender owns the key that authenticated the connection.
* Injected faults (`link_faults`, `client_links`) cost only flag checks when inactive.
* Malformed frames are counted by reason, logged with a rate limit, and dropped.
"""

import math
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
from kvctl_node.protocol.link_fault import Link
from kvctl_node.protocol.peer_frames import decode_peer_frame, decode_requests
from kvctl_node.protocol.peer_messages import PeerFrame, PeerMessage
from kvctl_node.protocol.status import LinkSnapshot, TransportSnapshot
from kvctl_node.runtime.curve_keys import key_path, load_key
from kvctl_node.runtime.faults.link_delays import DelayedFrame, LinkDelays
from kvctl_node.runtime.faults.link_faults import LinkFaults
from kvctl_node.runtime.transport.authenticator import CLIENT_DOMAIN, PEER_DOMAIN, Authenticator
from kvctl_node.runtime.transport.client_links import ClientLinks
from kvctl_node.runtime.transport.curve_sockets import bind, fast_send_method, server_socket
from kvctl_node.runtime.transport.frame_io import Inbox, TrafficCounters, split_into_frames
from kvctl_node.runtime.transport.peer_links import PeerLink, PeerLinks
from kvctl_node.runtime.transport.poller import SocketPoll
from kvctl_node.runtime.transport.unix_listeners import UnixListeners
from kvctl_node.runtime.transport.unix_sockets import UnixSockets

HANDSHAKE_TIMEOUT_MS = 30_000
HANDSHAKE_TIMEOUT_PER_NODE_MS = 1500
"""The handshakes of a starting cluster share the CPUs, and all finish at about the same time. In a
large cluster, a fixed timeout would abort and repeat all of them."""

# These are plain integers because combining enum flags costs as much as receiving a frame.
_NOBLOCK = int(zmq.NOBLOCK)
_MORE = int(zmq.SNDMORE) | _NOBLOCK

_FrameFactory = Callable[[list[PeerMessage]], PeerFrame]


class ZmqTransport:
    """All sockets of one node. Use it from a single thread, and call `close` when done."""

    def __init__(
        self,
        config: ClusterConfig,
        name: str,
        keys_dir: Path,
        clock: Clock,
        faults: LinkFaults | None = None,
    ) -> None:
        """Bind the node's ports and connect to its peers.

        Raises `ConfigError` for a bad key or address, or `PortTakenError`.
        """
        self.name = name
        self.faults = faults or LinkFaults(name, random.Random())
        """The injected faults. Initially empty."""
        self._delays: LinkDelays[str] = LinkDelays()
        self.peer_traffic = TrafficCounters()
        self.client_traffic = TrafficCounters()
        self._limits = config.limits
        self._frame_bytes_max = self._limits.message_bytes_max
        self._clock = clock
        self._client_links = ClientLinks(
            self.faults, clock, self._limits, self.client_traffic, self._send_client_frame
        )
        self._queues: tuple[LinkDelays[str] | LinkDelays[bytes], ...] = (
            self._delays,
            self._client_links.delayed_requests,
            self._client_links.delayed_replies,
        )
        self._own_key = load_key(key_path(keys_dir, name))
        self._unix_listeners = UnixListeners(UnixSockets(keys_dir), self._own_key)
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        timeout_ms = max(HANDSHAKE_TIMEOUT_MS, HANDSHAKE_TIMEOUT_PER_NODE_MS * len(config.nodes))
        self._context.setsockopt(zmq.HANDSHAKE_IVL, timeout_ms)  # the default for every socket
        self._poll = SocketPoll()
        self._ready: set[int] = set()
        """Descriptors that the last poll reported, including those of monitors and `watch`."""
        self.has_delayed_frames = False
        """Whether an injected delay is holding back any frames."""
        try:
            # The authenticator must come first, because without it libzmq accepts any key.
            self._authenticator = Authenticator(self._context, keys_dir, clock)
            self._auth_descriptor = self._poll.add_socket(self._authenticator.socket)
            self._bind_all(config.node(name))
            self.links = PeerLinks(self._context, self._poll, config, name, self._own_key, keys_dir)
            self._authenticator.on_accepted = self.links.retry_now
            self._unix_listeners.watch(self._clients)
        except StoreError, zmq.ZMQError:
            self._unix_listeners.close()
            self._context.destroy(linger=0)
            raise

    def _bind_all(self, spec: NodeSpec) -> None:
        """Listen on the node's three ports."""
        self._peers = self._server(zmq.ROUTER, PEER_DOMAIN)
        self._clients = self._server(zmq.ROUTER, CLIENT_DOMAIN)
        self._events = self._server(zmq.PUB, CLIENT_DOMAIN)
        # Make an unroutable reply raise an error, so that it is counted instead of silently lost.
        self._clients.setsockopt(zmq.ROUTER_MANDATORY, 1)
        for socket, endpoint in (
            (self._peers, spec.peer_endpoint),
            (self._clients, spec.client_endpoint),
        ):
            self._unix_listeners.bind(socket, endpoint)
            bind(socket, endpoint, self.name, self._own_key)
        bind(self._events, spec.event_endpoint, self.name, self._own_key)
        self._frames_in = Inbox(self._peers, self._poll, self.peer_traffic, self._decode_peer_frame)
        self._requests_in = Inbox(
            self._clients, self._poll, self.client_traffic, self._decode_requests
        )
        self._inbox_descriptors = {self._frames_in.descriptor, self._requests_in.descriptor}
        self._reply = fast_send_method(self._clients)

    def _server(self, kind: int, domain: bytes) -> zmq.Socket[bytes]:
        return server_socket(self._context, kind, domain=domain, limits=self._limits)

    # ------------------------------------------------------------ receiving

    def watch(self, descriptor: int) -> None:
        """Make `receive` also return when this file descriptor becomes readable."""
        self._poll.add(descriptor)

    def unwatch(self, descriptor: int) -> None:
        """Stop watching a descriptor that was passed to `watch`."""
        self._poll.remove(descriptor)

    def remove_unix_sockets(self) -> None:
        """Do the slow part of `close` in advance. Open connections are not affected."""
        self._unix_listeners.close()
        self._poll.recheck(self._requests_in.descriptor)

    def receive(self, timeout_ms: int) -> Arrivals:
        """Wait up to `timeout_ms` for input and return it. Handshakes are handled internally."""
        ready = self._ready = self._poll.wait(timeout_ms)
        links: Sequence[tuple[str, bool]] = ()
        frames: Sequence[PeerFrame] = ()
        requests: Sequence[tuple[bytes, list[ClientRequest]]] = ()
        if not ready <= self._inbox_descriptors:
            self._handle_handshakes()
            links = self.links.receive_changes(ready)
        if self._frames_in.descriptor in ready:
            frames = self._frames_in.read_frames()
            if self.faults.active:
                frames = self._apply_incoming_faults(frames)
        if self._requests_in.descriptor in ready:
            requests = self._requests_in.read_frames()
        if self.faults.affects_clients or self.has_delayed_frames:
            requests = self._client_links.filter_requests(requests)
            self._note_delayed_frames()
        return Arrivals(links, frames, requests)

    def _handle_handshakes(self) -> None:
        descriptor = self._auth_descriptor
        if descriptor in self._ready and not self._authenticator.handle_pending():
            self._poll.recheck(descriptor)

    def _apply_incoming_faults(self, frames: list[PeerFrame]) -> list[PeerFrame]:
        """Drop and count frames that arrived over a cut link, and return the rest."""
        passed = []
        for frame in frames:
            if self.faults.drops_incoming(frame.sender, len(frame.messages)):
                self._count_drops((frame.sender, self.name), "link_fault", len(frame.messages))
            else:
                passed.append(frame)
        return passed

    def _decode_peer_frame(self, _identity: bytes, part: zmq.Frame) -> tuple[PeerFrame, int]:
        """Decode a peer frame, and verify that its sender owns the connection's key."""
        frame = decode_peer_frame(part.bytes, self._frame_bytes_max)
        owner = part.get("User-Id")
        if frame.sender != owner:
            raise MalformedFrameError(
                "impostor", f"frame claims to be from {frame.sender!r} but was sent by {owner}"
            )
        return frame, len(frame.messages)

    def _decode_requests(
        self, identity: bytes, part: zmq.Frame
    ) -> tuple[tuple[bytes, list[ClientRequest]], int]:
        """Decode the requests in a client's frame."""
        requests = decode_requests(part.bytes, self._frame_bytes_max)
        return (identity, requests), len(requests)

    # ------------------------------------------------------------ sending

    def send(self, outbox: Outbox) -> None:
        """Send all messages in the outbox. The caller must have committed the turn first."""
        if outbox.to_peers:
            self.send_to_peers(outbox.to_peers, outbox)
        for client, replies in outbox.to_clients.items():
            if self.faults.affects_clients:
                replies = self._client_links.filter_replies(client, replies)  # noqa: PLW2901
                self._note_delayed_frames()
                if not replies:
                    continue
            self._send_to_client(client, replies)

    def send_to_peers(self, to_peers: Mapping[str, list[PeerMessage]], outbox: Outbox) -> None:
        """Send messages from `outbox` to peers, encoding consecutive identical lists only once."""
        make_frame = partial(
            PeerFrame, self.name, outbox.ring_epoch, clock=outbox.event_clock.encoded
        )
        links, traffic = self.links.by_peer, self.peer_traffic
        last_encoded: list[PeerMessage] = []
        frames: list[tuple[list[PeerMessage], bytes]] = []
        for peer, messages in to_peers.items():
            link = links.get(peer)
            if link is None or not link.connected:
                traffic.dropped["peer_unreachable"] += len(messages)
                continue
            if self.faults.active:
                messages = self._apply_outgoing_faults(peer, messages, make_frame)  # noqa: PLW2901
                if not messages:
                    continue
            if messages != last_encoded:
                frames = split_into_frames(messages, make_frame, self._limits, traffic)
                last_encoded = messages if frames and frames[0][0] is messages else []
            for part, data in frames:
                self._send_frame(link, data, len(part))

    def _send_frame(self, link: PeerLink, data: bytes, messages: int) -> None:
        try:
            link.send(data, _NOBLOCK)
        except zmq.Again:
            self.peer_traffic.dropped["peer_queue_full"] += messages
        else:
            self.peer_traffic.count_sent(messages, len(data))
            link.sent_bytes += len(data)

    def _apply_outgoing_faults(
        self, peer: str, messages: list[PeerMessage], make_frame: _FrameFactory
    ) -> list[PeerMessage]:
        """Drop or delay messages according to the active faults, and return those to send now."""
        plan = self.faults.plan_delivery(peer, messages)
        if plan is None:
            return messages
        if plan.lost:
            self._count_drops((self.name, peer), "link_fault", plan.lost)
        if plan.delayed:
            now_s = self._clock.now().monotonic_s
            for delay_ms, delayed in plan.delayed.items():
                for part, data in split_into_frames(
                    delayed, make_frame, self._limits, self.peer_traffic
                ):
                    frame = DelayedFrame(peer, data, len(part))
                    if not self._delays.hold(frame, now_s + delay_ms / 1000):
                        self._count_drops((self.name, peer), "delay_queue_full", len(part))
            self._note_delayed_frames()
        return plan.immediate

    def _count_drops(self, link: Link, reason: str, messages: int) -> None:
        """Count the messages that faults drop, unless the count would give a hidden fault away."""
        if link not in self.faults.hidden_links:
            self.peer_traffic.dropped[reason] += messages

    def on_tick(self, now: Instant) -> None:
        """Maintain the Unix sockets, and send the delayed frames that are due.

        The frames come from earlier turns, which have already been committed.
        """
        if self._unix_listeners.on_tick(now.monotonic_s):
            for descriptor in self._inbox_descriptors:
                self._poll.recheck(descriptor)
        if not self.has_delayed_frames:
            return
        for frame in self._delays.take_due(now.monotonic_s):
            link = self.links.by_peer.get(frame.peer)
            if link is None or not link.connected:
                self.peer_traffic.dropped["peer_unreachable"] += frame.messages
            elif self.faults.drops_outgoing(frame.peer, frame.messages):
                self._count_drops((self.name, frame.peer), "link_fault", frame.messages)
            else:
                self._send_frame(link, frame.data, frame.messages)
        self._client_links.send_due_replies(now.monotonic_s)
        self._note_delayed_frames()

    def _note_delayed_frames(self) -> None:
        self.has_delayed_frames = any(self._queues)

    def next_s(self) -> float:
        """Return the monotonic time at which the next delayed frame is due."""
        if not self.has_delayed_frames:
            return math.inf
        return min(queue.next_s() for queue in self._queues)

    def _send_to_client(self, client: bytes, replies: list[ReplyMessage]) -> None:
        traffic = self.client_traffic
        for part, data in split_into_frames(replies, list, self._limits, traffic):
            try:
                self._reply(client, _MORE)
                self._reply(data, _NOBLOCK)
            except zmq.ZMQError as error:
                traffic.dropped[_client_drop_reason(error)] += len(part)
            else:
                traffic.count_sent(len(part), len(data))
        self._poll.recheck(self._requests_in.descriptor)

    def _send_client_frame(self, client: bytes, data: bytes, messages: int) -> None:
        """Send a frame for `ClientLinks`. `_send_to_client` inlines this to save a call."""
        try:
            self._reply(client, _MORE)
            self._reply(data, _NOBLOCK)
        except zmq.ZMQError as error:
            self.client_traffic.dropped[_client_drop_reason(error)] += messages
        else:
            self.client_traffic.count_sent(messages, len(data))
        self._poll.recheck(self._requests_in.descriptor)

    def publish(self, topic: bytes, line: bytes) -> None:
        """Publish an event. Subscribers whose queue is full miss it."""
        self._events.send(topic, _MORE)
        self._events.send(line, _NOBLOCK)

    # ------------------------------------------------------------ status and shutdown

    def snapshot(self) -> TransportSnapshot:
        """Return the transport's counters for status reports and metrics."""
        delayed_frames, delayed_bytes = self._measure_visible_delays()
        return TransportSnapshot(
            peers=self.peer_traffic.snapshot(),
            clients=self.client_traffic.snapshot(),
            links={
                link.peer: LinkSnapshot(link.connected, link.connections, link.sent_bytes)
                for link in self.links.by_peer.values()
            },
            handshakes_accepted=self._authenticator.accepted,
            handshakes_failed=self.links.handshakes_failed,
            handshakes_refused=self._authenticator.rejected,
            faults=tuple(fault.id for fault in self.faults.reports() if not fault.hidden),
            cut_peers=tuple(self.faults.cut_peers()),
            delayed_frames=delayed_frames,
            delayed_bytes=delayed_bytes,
            tcp_reason=self._unix_listeners.problem,
        )

    def _measure_visible_delays(self) -> tuple[int, int]:
        """Return the number and size of the delayed frames on links without a hidden fault."""
        hidden = self.faults.hidden_links
        costs = [each.cost_bytes for each in self._delays if (self.name, each.peer) not in hidden]
        costs += (each.cost_bytes for each in self._client_links.visible_delays())
        return len(costs), sum(costs)

    def close(self) -> None:
        """Close all sockets. Queued frames get up to `LINGER_MS` to be delivered. Idempotent."""
        if self._context.closed:
            return
        self._unix_listeners.close()
        self._clients.close()
        self.links.close()
        self._peers.close()
        self._events.close()
        self._authenticator.close()
        self._context.term()


def _client_drop_reason(error: zmq.ZMQError) -> str:
    """Return the drop reason for a reply that could not be sent. Re-raise unexpected errors."""
    if error.errno == zmq.EHOSTUNREACH:
        return "client_gone"
    if error.errno == zmq.EAGAIN:
        return "client_queue_full"
    raise error
