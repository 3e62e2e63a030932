"""Outgoing links to peers: connecting, monitoring and reconnecting.

Each connection carries traffic in one direction. Messages from n1 to n2 go from n1's DEALER to n2's
ROUTER, and n2 responds through its own DEALER. A link can therefore be cut in just one direction.

A socket monitor reports when a link comes up (the handshake succeeded, so our key was accepted)
and when it goes down (the connection closed). This is the earliest sign that a peer process has
died. The core detects unresponsive peers separately, through probes.

Automatic reconnection is disabled, because the peer may come back with or without a Unix socket.
Each attempt chooses the transport again and uses a new ZeroMQ socket. Attempts back off
exponentially, but a peer that connects to this node is tried at once.
"""

import errno
import logging
import math
import socket
import struct
from collections.abc import Collection, Mapping
from pathlib import Path

import zmq

from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.config.sections import LINK_SILENCE_FACTOR
from kvctl_node.errors import ConfigError
from kvctl_node.ports import Instant
from kvctl_node.runtime.curve_keys import CurveKey, key_path, load_public_key
from kvctl_node.runtime.transport.curve_sockets import connect, fast_send_method, link_socket
from kvctl_node.runtime.transport.poller import SocketPoll
from kvctl_node.runtime.transport.unix_sockets import UnixSockets
from kvctl_node.topology.addresses import AddressBook

RETRY_FIRST_S, RETRY_MAX_S = 0.1, 1.0
"""The shortest and the longest interval between attempts to connect to a peer."""
_PORT_PROBE_TIMEOUT_S = 0.005

_UP = int(zmq.EVENT_HANDSHAKE_SUCCEEDED)
_DISCONNECTED = int(zmq.EVENT_DISCONNECTED)
_NOT_CONNECTED = int(zmq.EVENT_CONNECT_RETRIED)
_INTERRUPTED = int(zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL)
_MONITORED = _UP | _DISCONNECTED | _NOT_CONNECTED | _INTERRUPTED
_MONITOR_EVENT = struct.Struct("=Hi")
"""First part of a monitor message: the event number and its value, in native byte order."""

logger = logging.getLogger(__name__)


class PeerLink:
    """The link to one peer, which has a DEALER socket while it is connecting or connected."""

    def __init__(self, spec: NodeSpec) -> None:
        self.spec, self.peer = spec, spec.name
        self.server_key: CurveKey | None = None
        """The peer's key, or None if it must be read before the next attempt."""
        self.connected = False
        self.connections = 0
        """Number of times that the link has come up."""
        self.sent_bytes = 0
        """Total size of the frames sent on this link."""
        self.retry_s = -math.inf
        """The earliest monotonic time of the next attempt."""
        self.backoff_s = RETRY_FIRST_S
        self.has_ended = False
        """Whether the current socket was refused or disconnected, and must be closed."""
        self.was_rejected = False
        """Whether it ended because the peer rejected our key, or another program has the port."""

    def attach(self, dealer: zmq.Socket[bytes]) -> None:
        """Take over a socket. Connect it afterwards, so that the monitor misses no event."""
        try:
            self.monitor = dealer.get_monitor_socket(_MONITORED)
        except zmq.ZMQError:
            dealer.close()
            raise
        self.socket, self.send = dealer, fast_send_method(dealer)
        self.has_ended = self.was_rejected = False

    def receive_changes(self) -> list[bool]:
        """Return the state changes since the last call, in order: True for up, False for down."""
        changes: list[bool] = []
        while not self.has_ended:
            try:
                head, _endpoint = self.monitor.recv_multipart(zmq.NOBLOCK)
            except zmq.Again:
                break
            event, _value = _MONITOR_EVENT.unpack(head)
            self.has_ended = event != _UP
            if event == _UP:
                self.connections += 1
                self.backoff_s = RETRY_FIRST_S
            elif not self.connected:
                self.server_key = None  # The key may have been replaced.
                self.was_rejected = event == _DISCONNECTED
                break
            self.connected = event == _UP
            changes.append(self.connected)
        return changes

    def close(self) -> None:
        """Close the socket and its monitor. Queued frames may linger briefly."""
        self.socket.disable_monitor()
        self.monitor.close(linger=0)
        self.socket.close()


class PeerLinks:
    """One link per peer, maintained on a timer. The monitors are registered with `poll`."""

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        poll: SocketPoll,
        config: ClusterConfig,
        own_name: str,
        own_key: CurveKey,
        keys_dir: Path,
    ) -> None:
        """Prepare to connect on the first tick. Raises `ConfigError` if a peer's key is missing."""
        self.by_peer: dict[str, PeerLink] = {}
        self.handshakes_failed = 0
        self._context = context
        self._poll = poll
        self._config = config
        self._own_name = own_name
        self._keys_dir = keys_dir
        self._own_key = own_key
        self._unix_sockets = UnixSockets(keys_dir)
        self._monitors: dict[int, PeerLink] = {}
        """The links that have a socket, by the file descriptor of their monitor."""
        self._waiting: dict[str, PeerLink] = {}
        """The other links, by peer."""
        self._retry_s = -math.inf
        """The monotonic time at which the first waiting link is due."""
        self._addresses = AddressBook(config)
        self._follow_addresses()
        for link in self.by_peer.values():
            self._server_key(link)

    def use_addresses(self, addresses: AddressBook) -> None:
        """Take peer addresses from `addresses`, which includes the members of the topology."""
        self._addresses = addresses

    def retry_now(self, peer: str) -> None:
        """Skip the backoff of a peer that is known to be running. Other names are ignored."""
        if (link := self._waiting.get(peer)) is not None:
            link.retry_s = self._retry_s = -math.inf

    def on_tick(self, now: Instant) -> None:
        """Follow changes of the members and their addresses, and make the attempts that are due."""
        if now.monotonic_s < self.next_s():
            return
        self._follow_addresses()
        for link in list(self._waiting.values()):
            if now.monotonic_s >= link.retry_s:
                link.retry_s = now.monotonic_s + link.backoff_s
                link.backoff_s = min(2 * link.backoff_s, RETRY_MAX_S)
                try:
                    self._connect(link)
                except (ConfigError, zmq.ZMQError) as error:
                    # A new member's key may not have arrived, or no descriptor may be free.
                    logger.warning("cannot connect to %s yet: %s", link.peer, error)
        self._retry_s = min((link.retry_s for link in self._waiting.values()), default=math.inf)

    def next_s(self) -> float:
        """Return the monotonic time of the next attempt, or infinity if no link is waiting."""
        return self._retry_s if self._addresses.specs is self._linked_specs else -math.inf

    def receive_changes(self, ready: Collection[int]) -> list[tuple[str, bool]]:
        """Return (peer, connected) for each link state change, in order.

        `ready` contains the descriptors that the last poll reported as readable.
        """
        changes: list[tuple[str, bool]] = []
        for descriptor in self._monitors.keys() & ready:
            link = self._monitors[descriptor]
            changes += [(link.peer, connected) for connected in link.receive_changes()]
            if link.was_rejected:
                self.handshakes_failed += 1
                logger.warning("handshake with %s failed", link.peer)
            if link.has_ended:
                self._disconnect(descriptor)
                self._waiting[link.peer] = link
                self._retry_s = min(self._retry_s, link.retry_s)
        return changes

    def _follow_addresses(self) -> None:
        """Add and remove links to match the address book, and replace those that have moved.

        A removed member keeps its link until it stops, because it still asks whether enough nodes
        know of its removal.
        """
        specs: Mapping[str, NodeSpec] = self._addresses.specs
        self._linked_specs = specs
        for name, link in list(self.by_peer.items()):
            if link.spec != specs.get(name, link.spec if link.connected else None):
                self._remove(link)
        for name, spec in specs.items():
            if name != self._own_name and name not in self.by_peer:
                self.by_peer[name] = self._waiting[name] = PeerLink(spec)

    def _server_key(self, link: PeerLink) -> CurveKey:
        if link.server_key is None:
            link.server_key = load_public_key(key_path(self._keys_dir, link.peer))
        return link.server_key

    def _connect(self, link: PeerLink) -> None:
        """Start connecting, unless the peer is known not to be listening."""
        server_key, endpoint = self._server_key(link), link.spec.peer_endpoint
        address = self._unix_sockets.find(server_key, endpoint)
        if address is None:
            if _is_port_closed(link.spec):
                return
            # The peer may have just started. It binds its Unix socket first, so this look is final.
            address = self._unix_sockets.find(server_key, endpoint) or endpoint
        silence_max_ms = LINK_SILENCE_FACTOR * self._config.timing.link_dead_after_ms
        link.attach(
            link_socket(self._context, limits=self._config.limits, silence_max_ms=silence_max_ms)
        )
        self._monitors[self._poll.add_socket(link.monitor)] = self._waiting.pop(link.peer)
        connect(link.socket, address, own_key=self._own_key, server_key=server_key)

    def _disconnect(self, descriptor: int) -> None:
        self._poll.remove(descriptor)
        self._monitors.pop(descriptor).close()

    def _remove(self, link: PeerLink) -> None:
        del self.by_peer[link.peer]
        if self._waiting.pop(link.peer, None) is None:
            self._disconnect(int(link.monitor.getsockopt(zmq.FD)))

    def close(self) -> None:
        """Close all links."""
        for link in self._monitors.values():
            link.close()


def _is_port_closed(spec: NodeSpec) -> bool:
    """Return True if a peer's port refuses connections. Only loopback is fast enough to test."""
    if not spec.host.startswith("127."):
        return False
    try:
        with socket.socket() as probe:
            probe.settimeout(_PORT_PROBE_TIMEOUT_S)
            return probe.connect_ex((spec.host, spec.peer_port)) == errno.ECONNREFUSED
    except OSError:
        return False
