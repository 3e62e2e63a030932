"""The authenticator, which checks the key of each new connection against an allowlist.

A TCP connection presents its public key through the CURVE mechanism. A connection to a Unix socket
presents a hash of its secret key through the PLAIN mechanism, which does not encrypt.

libzmq uses ZAP, the ZeroMQ Authentication Protocol (RFC 27): during each handshake, it sends a
request to `inproc://zeromq.zap.01` in the same context, and proceeds if the reply has status 200.
The node's event loop polls that socket, so no thread is needed, and a handshake waits until the
current turn ends.

There are two domains. Sockets in the `peer` domain accept only node keys, and sockets in the
`client` domain accept only the key that clients share. A program under test therefore cannot
impersonate a replica.

The reply sets the connection's User-Id to the key's owner. libzmq attaches it to every message on
that connection, and the transport checks it against the sender named in each peer frame.

An unknown key may belong to a node that was just added, so the authenticator rereads the key
directory. It does so at most once a second, so that unauthorized connections cannot keep the node
busy.
"""

import logging
import math
from collections.abc import Callable
from pathlib import Path

import zmq

from kvctl_node.ports import Clock
from kvctl_node.runtime.curve_keys import CLIENT_KEY_NAME, read_keys

PEER_DOMAIN = b"peer"
CLIENT_DOMAIN = b"client"
ZAP_ENDPOINT = "inproc://zeromq.zap.01"
ZAP_VERSION = b"1.0"
REREAD_INTERVAL_S = 1.0
HANDSHAKES_PER_TURN_MAX = 64
_REQUEST_PARTS = {b"CURVE": 7, b"PLAIN": 8}
"""The length of a ZAP request by mechanism. The last part is the public key or the password."""

logger = logging.getLogger(__name__)


class Authenticator:
    """A ZAP handler for the keys in one directory. Create it before binding any other socket."""

    def __init__(self, context: zmq.Context[zmq.Socket[bytes]], keys_dir: Path, clock: Clock):
        self.accepted = 0
        """Number of handshakes accepted."""
        self.rejected = 0
        """Number of handshakes rejected."""
        self.on_accepted: Callable[[str], None] = lambda _owner: None
        """Called with the key's owner for each accepted handshake."""
        self._keys_dir = keys_dir
        self._clock = clock
        self._owners: dict[tuple[bytes, bytes], str] = {}
        """Owner names by mechanism and credential."""
        self._next_reread_s = -math.inf
        self.socket: zmq.Socket[bytes] = context.socket(zmq.REP)
        self.socket.setsockopt(zmq.LINGER, 0)
        self.socket.bind(ZAP_ENDPOINT)
        self._read_keys()

    def handle_pending(self) -> bool:
        """Reply to a bounded number of ZAP requests. Return False if more may be waiting."""
        for _ in range(HANDSHAKES_PER_TURN_MAX):
            try:
                request = self.socket.recv_multipart(zmq.NOBLOCK)
            except zmq.Again:
                return True
            self.socket.send_multipart(self._reply(request))
        return False

    def close(self) -> None:
        """Close the socket. Any later handshake in this context fails."""
        self.socket.close(linger=0)

    def _reply(self, request: list[bytes]) -> list[bytes]:
        """Return the ZAP reply: version, request ID, status code and text, user ID, metadata."""
        request_id = request[1] if len(request) > 1 else b""
        owner = self._authenticate(request)
        if owner is None:
            self.rejected += 1
            logger.warning("rejected a connection: its key is not in the allowlist")
            return [ZAP_VERSION, request_id, b"400", b"unknown key", b"", b""]
        self.accepted += 1
        self.on_accepted(owner)
        return [ZAP_VERSION, request_id, b"200", b"OK", owner.encode("ascii"), b""]

    def _authenticate(self, request: list[bytes]) -> str | None:
        """Return the owner of the request's key if it may connect to the domain, or else None."""
        if len(request) not in _REQUEST_PARTS.values():
            return None
        version, _, domain, _, _, mechanism, *_, credential = request
        if version != ZAP_VERSION or len(request) != _REQUEST_PARTS.get(mechanism):
            return None
        owner = self._find_owner((mechanism, credential))
        if owner is None or domain not in (PEER_DOMAIN, CLIENT_DOMAIN):
            return None
        return owner if (owner == CLIENT_KEY_NAME) == (domain == CLIENT_DOMAIN) else None

    def _find_owner(self, key: tuple[bytes, bytes]) -> str | None:
        """Return a key's owner. For an unknown key, reread the directory at most once a second."""
        owner = self._owners.get(key)
        if owner is None and (now_s := self._clock.now().monotonic_s) >= self._next_reread_s:
            self._next_reread_s = now_s + REREAD_INTERVAL_S
            self._read_keys()
            owner = self._owners.get(key)
        return owner

    def _read_keys(self) -> None:
        keys, unreadable = read_keys(self._keys_dir)
        self._owners = {(b"CURVE", key.public_bytes()): name for name, key in keys.items()}
        self._owners |= {
            (b"PLAIN", key.password()): name for name, key in keys.items() if key.secret
        }
        for error in unreadable:
            logger.warning("skipped a key file while loading the allowlist: %s", error.message)
