"""Outgoing links to peers: connecting, monitoring, and replacing those that libzmq abandons.

Each connection carries traffic in one direction. Messages from n1 to n2 go from n1's DEALER to n2's
ROUTER, and n2 responds through its own DEALER. A link can therefore be cut in just one direction.

A socket monitor reports when a link comes up (the CURVE handshake succeeded, so both sides are
authenticated) and when it goes down (the connection closed). This is the earliest sign that a peer
process has died. The core detects unresponsive peers separately, through probes.

libzmq reconnects automatically, with one exception: it gives up permanently if the other end
responds with a bad handshake, because another program has the port or our key is rejected. The
monitor then reports a disconnect without an earlier successful or interrupted handshake. Such a
link is marked `broken` and replaced.
"""

from __future__ import annotations

import logging
import math
import struct
from collections.abc import Collection, Mapping
from pathlib import Path

import zmq

from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import ConfigError
from kvctl_node.ports import Instant
from kvctl_node.runtime.curve_keys import CurveKey, key_path, load_public_key
from kvctl_node.runtime.transport.curve_sockets import fast_send_method, link_socket
from kvctl_node.runtime.transport.poller import SocketPoll
from kvctl_node.topology.addresses import AddressBook

_UP = int(zmq.EVENT_HANDSHAKE_SUCCEEDED)
_DOWN = int(zmq.EVENT_DISCONNECTED)
_INTERRUPTED = int(zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL)
_MONITOR_EVENT = struct.Struct("=Hi")
"""First part of a monitor message: the event number and its value, in native byte order."""

logger = logging.getLogger(__name__)


class PeerLink:
    """A DEALER socket connected to one peer, and the socket's monitor."""

    def __init__(self, spec: NodeSpec, socket: zmq.Socket[bytes]) -> None:
        self.spec, self.peer = spec, spec.name
        self.socket, self.send = socket, fast_send_method(socket)
        self.connected = False
        self.broken = False
        """Whether libzmq has stopped trying to reconnect."""
        self._interrupted = False
        """Whether the connection was lost during the handshake, in which case libzmq retries."""
        self.connections = 0
        """Number of times that the link has come up."""
        self.sent_bytes = 0
        """Total size of the frames sent on this link."""
        # The monitor is attached first, so that no event of the connection is missed.
        self.monitor: zmq.Socket[bytes] = socket.get_monitor_socket(_UP | _DOWN | _INTERRUPTED)
        self.monitor.setsockopt(zmq.LINGER, 0)
        socket.connect(spec.peer_endpoint)

    def receive_changes(self) -> list[bool]:
        """Return the state changes since the last call, in order: True for up, False for down."""
        changes: list[bool] = []
        while True:
            try:
                head, _endpoint = self.monitor.recv_multipart(zmq.NOBLOCK)
            except zmq.Again:
                return changes
            event, _value = _MONITOR_EVENT.unpack(head)
            if event == _INTERRUPTED:
                self._interrupted = True
            elif event == _UP:
                self.connected = True
                self.broken = False
                self.connections += 1
                changes.append(True)
            elif self.connected:
                self.connected = False
                changes.append(False)
            elif self._interrupted:
                self._interrupted = False
            else:
                self.broken = True
                logger.warning("handshake with %s failed", self.peer)

    def close(self) -> None:
        """Close both sockets. Queued frames may linger briefly."""
        self.socket.disable_monitor()
        self.monitor.close(linger=0)
        self.socket.close()


RETRY_S = 1.0
"""Minimum interval between attempts to create or replace links."""
LINK_SILENCE_FACTOR = 3
"""The TCP user timeout, as a multiple of `timing.link_dead_after_ms`."""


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
        """Connect to the configured peers. Raises `ConfigError` if a peer's key is missing."""
        self.by_peer: dict[str, PeerLink] = {}
        self.handshakes_failed = 0
        """Number of links that were replaced because their handshake failed."""
        self._context = context
        self._poll = poll
        self._config = config
        self._own_name = own_name
        self._keys_dir = keys_dir
        self._own_key = own_key
        self._monitors: dict[int, PeerLink] = {}
        """Links by the file descriptor of their monitor."""
        self._addresses = AddressBook(config)
        self._linked_specs: Mapping[str, NodeSpec] | None = self._addresses.specs
        """The addresses that all links match, or None if links still need to be updated."""
        self._retry_s = 0.0
        for spec in config.nodes:
            if spec.name != own_name:
                self._connect(spec)

    def use_addresses(self, addresses: AddressBook) -> None:
        """Take peer addresses from `addresses`, which includes the members of the topology."""
        self._addresses = addresses

    def on_tick(self, now: Instant) -> None:
        """Create missing links, and replace those that are broken or have an outdated address.

        A member whose public key is not in the key directory yet is retried later. A removed member
        keeps its link until it stops, because it still asks whether enough nodes know of its
        removal.
        """
        specs = self._addresses.specs
        if specs is self._linked_specs or now.monotonic_s < self._retry_s:
            return
        self._retry_s = now.monotonic_s + RETRY_S
        self._linked_specs = specs
        for name, spec in specs.items():
            link = self.by_peer.get(name)
            if name == self._own_name or (link and link.spec == spec and not link.broken):
                continue
            self.handshakes_failed += link is not None and link.broken
            try:
                self._connect(spec)
            except ConfigError as error:
                logger.warning("cannot connect to %s yet: %s", name, error.message)
                self._linked_specs = None
        for name in self.by_peer.keys() - specs.keys():
            if self.by_peer[name].connected:
                self._linked_specs = None
            else:
                self._close(name)

    def next_s(self) -> float:
        """Return the monotonic time of the next retry, or infinity if all links are up to date."""
        return math.inf if self._addresses.specs is self._linked_specs else self._retry_s

    def receive_changes(self, ready: Collection[int]) -> list[tuple[str, bool]]:
        """Return (peer, connected) for each link state change, in order.

        `ready` contains the descriptors that the last poll reported as readable.
        """
        changes: list[tuple[str, bool]] = []
        if not self._monitors.keys().isdisjoint(ready):
            for descriptor, link in self._monitors.items():
                if descriptor in ready:
                    changes += [(link.peer, connected) for connected in link.receive_changes()]
                    if link.broken:
                        self._linked_specs = None
        return changes

    def _connect(self, spec: NodeSpec) -> None:
        """Create a link to a peer, replacing any existing one."""
        socket = link_socket(
            self._context,
            own_key=self._own_key,
            server_key=load_public_key(key_path(self._keys_dir, spec.name)),
            limits=self._config.limits,
            silence_max_ms=LINK_SILENCE_FACTOR * self._config.timing.link_dead_after_ms,
        )
        if spec.name in self.by_peer:
            self._close(spec.name)
        link = self.by_peer[spec.name] = PeerLink(spec, socket)
        self._monitors[self._poll.add_socket(link.monitor)] = link

    def _close(self, name: str) -> None:
        link = self.by_peer.pop(name)
        for descriptor, monitored_link in list(self._monitors.items()):
            if monitored_link is link:
                self._poll.remove(descriptor)
                del self._monitors[descriptor]
        link.close()

    def close(self) -> None:
        """Close all links."""
        for link in self.by_peer.values():
            link.close()
