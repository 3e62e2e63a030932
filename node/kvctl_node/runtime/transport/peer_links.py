"""This node's links to all its peers: made, watched, and replaced when libzmq gives one up.

Peer traffic is one-way per connection: what n1 says to n2 goes over n1's DEALER into n2's ROUTER,
and n2's answers over n2's own DEALER. So a link that is cut in one direction only is just that.

A socket monitor tells when a link comes up (the CURVE handshake succeeded, so the peer is who it
should be and accepted us) and when it goes down (the connection closed). Nothing tells sooner that
a process died. Silence is judged by the core, by unanswered probes.

libzmq reconnects by itself with one exception: when the other end answered, but not with the
handshake it should (another program holds that port, or our key is refused), it gives up for good.
The trace of that is a closed connection that neither came up nor failed in transit. Such a link is
`broken`, and is replaced.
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
from kvctl_node.runtime.transport.curve_sockets import link_socket, sender
from kvctl_node.runtime.transport.poller import SocketPoll
from kvctl_node.topology.addresses import Addresses

_UP = int(zmq.EVENT_HANDSHAKE_SUCCEEDED)
_DOWN = int(zmq.EVENT_DISCONNECTED)
_INTERRUPTED = int(zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL)
_MONITOR_EVENT = struct.Struct("=Hi")
"""First part of a monitor message: event number and its value, in native byte order."""

logger = logging.getLogger(__name__)


class PeerLink:
    """Owns a connected DEALER and its monitor."""

    def __init__(self, spec: NodeSpec, socket: zmq.Socket[bytes]) -> None:
        self.spec, self.peer = spec, spec.name
        self.socket, self.send = socket, sender(socket)
        self.connected = False
        self.broken = False
        """True once libzmq has given up on this connection."""
        self._interrupted = False
        """The connection was lost during the handshake: libzmq tries again."""
        self.connections = 0
        """How often the link came up."""
        self.sent_bytes = 0
        """In frames, since this process started."""
        # The monitor is attached first, so that no event of the connection is missed.
        self.monitor: zmq.Socket[bytes] = socket.get_monitor_socket(_UP | _DOWN | _INTERRUPTED)
        self.monitor.setsockopt(zmq.LINGER, 0)
        socket.connect(spec.peer_endpoint)

    def receive_changes(self) -> list[bool]:
        """Whether the link came up (True) or went down (False), in order, since the last call."""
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
        """Close both sockets; frames already queued may linger for a moment."""
        self.socket.disable_monitor()
        self.monitor.close(linger=0)
        self.socket.close()


RETRY_S = 1.0
"""How soon after links were made others are made, or the same ones again."""
LINK_SILENCE_FACTOR = 3
"""TCP may go unacknowledged this many times longer than the core tolerates silence."""


class PeerLinks:
    """One link per peer; a timed part. Whoever waits on `poll` learns when a monitor has news."""

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        poll: SocketPoll,
        config: ClusterConfig,
        own_name: str,
        own_key: CurveKey,
        keys_dir: Path,
    ) -> None:
        """Raises `ConfigError` if a key is missing."""
        self.by_peer: dict[str, PeerLink] = {}
        self.handshakes_failed = 0
        """Links replaced because the other end did not speak as it should."""
        self._context = context
        self._poll = poll
        self._config = config
        self._own_name = own_name
        self._keys_dir = keys_dir
        self._own_key = own_key
        self._monitors: dict[int, PeerLink] = {}
        """The links by their monitors' descriptors."""
        self._addresses = Addresses(config)
        self._settled: Mapping[str, NodeSpec] | None = self._addresses.specs
        """The addresses to which all links were made; None if there is something left to do."""
        self._retry_s = 0.0
        for spec in config.nodes:
            if spec.name != own_name:
                self._connect(spec)

    def follow(self, addresses: Addresses) -> None:
        """From now on link to those whom the map of the cluster names as well."""
        self._addresses = addresses

    def on_tick(self, now: Instant) -> None:
        """Make the links that are missing, broken, or to another address.

        A member whose public key has not arrived in the directory of keys yet is tried again. Those
        who left keep their link until they stop: they ask whether enough of the others know.
        """
        wanted = self._addresses.specs
        if wanted is self._settled or now.monotonic_s < self._retry_s:
            return
        self._retry_s = now.monotonic_s + RETRY_S
        self._settled = wanted
        for name, spec in wanted.items():
            link = self.by_peer.get(name)
            if name == self._own_name or (link and link.spec == spec and not link.broken):
                continue
            self.handshakes_failed += link is not None and link.broken
            try:
                self._connect(spec)
            except ConfigError as error:
                logger.warning("cannot connect to %s yet: %s", name, error.message)
                self._settled = None
        for name in self.by_peer.keys() - wanted.keys():
            if self.by_peer[name].connected:
                self._settled = None
            else:
                self._close(name)

    def next_s(self) -> float:
        """When to try again, on the monotonic clock; infinity if all links were made."""
        return math.inf if self._addresses.specs is self._settled else self._retry_s

    def receive_changes(self, ready: Collection[int]) -> list[tuple[str, bool]]:
        """Links that came up (True) or went down (False), as (peer, connected), in order.

        `ready`: the descriptors that were readable.
        """
        changes: list[tuple[str, bool]] = []
        if not self._monitors.keys().isdisjoint(ready):
            for descriptor, link in self._monitors.items():
                if descriptor in ready:
                    changes += [(link.peer, connected) for connected in link.receive_changes()]
                    if link.broken:
                        self._settled = None
        return changes

    def _connect(self, spec: NodeSpec) -> None:
        """Begin to keep a link to a peer, in the place of the one there was."""
        socket = link_socket(
            self._context,
            own=self._own_key,
            server=load_public_key(key_path(self._keys_dir, spec.name)),
            limits=self._config.limits,
            silence_max_ms=LINK_SILENCE_FACTOR * self._config.timing.link_dead_after_ms,
        )
        if spec.name in self.by_peer:
            self._close(spec.name)
        link = self.by_peer[spec.name] = PeerLink(spec, socket)
        self._monitors[self._poll.add_socket(link.monitor)] = link

    def _close(self, name: str) -> None:
        link = self.by_peer.pop(name)
        for descriptor, one in list(self._monitors.items()):
            if one is link:
                self._poll.remove(descriptor)
                del self._monitors[descriptor]
        link.close()

    def close(self) -> None:
        """Close all links."""
        for link in self.by_peer.values():
            link.close()
