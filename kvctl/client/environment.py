"""The interfaces through which a client reaches its clocks, its randomness and the network.

`zmq_transport.system_environment` supplies the real ones, and `kvctl.extensions.simulated_cluster`
supplies simulated ones. The request path uses nothing else, so a simulated client's behavior
depends only on its seed.
"""

from collections.abc import Callable, Iterable, Sequence
from enum import Enum, auto
from random import Random
from typing import NamedTuple, Protocol

from kvctl_node.config import ClusterConfig, NodeSpec


class Disconnect(Enum):
    """The reason why a channel broke."""

    CLOSED = auto()
    HANDSHAKE_FAILED = auto()


class Channel(Protocol):
    """An ordered, non-blocking stream of frames to and from one node. It never reconnects."""

    descriptor: int
    """Reported by `Transport.wait` when a frame may be waiting, or sending may be unblocked."""
    monitor_descriptor: int
    """Reported by `Transport.wait` when the channel may have broken."""

    def poll_writable(self) -> bool:
        """Return whether sending is possible, after the handshake or after a failed `send`."""

    def send(self, frame: bytes) -> bool:
        """Send a frame. Return False if the frame was not accepted, and so will never arrive."""

    def receive(self) -> bytes | None:
        """Return the next frame, or None if none is waiting."""

    def poll_disconnect(self) -> Disconnect | None:
        """Return the reason why the channel broke, or None if it is intact."""

    def close(self) -> None:
        """Close the channel. Frames that it has accepted may still arrive."""


class Transport(Protocol):
    """The source of one client's channels."""

    def open(self, node: str, endpoint: str) -> Channel:
        """Start connecting to a node.

        Raises `ConfigError` if the node's public key cannot be loaded, and `OpenFilesError` if too
        few file descriptors are free.
        """

    def wait(self, timeout_ms: int) -> Iterable[int]:
        """Block until a descriptor may be ready or the timeout passes, and return those ready."""

    def wake_on(self, descriptor: int) -> None:
        """Make `wait` also return when a file descriptor is readable."""

    def seed_nodes(self) -> Sequence[NodeSpec]:
        """Return the nodes that a new client would start with, or none if they are unknown."""

    def current_config(self) -> ClusterConfig | None:
        """Return the configuration that a new client would load, or None if it is unknown."""

    def is_cluster_recreated(self) -> bool:
        """Return True if another cluster is known to have taken the place of the client's own."""

    def reset_after_fork(self) -> None:
        """Forget the parent's channels in a forked child."""

    def close(self) -> None:
        """Release all resources. Idempotent."""


class Environment(NamedTuple):
    """The outside world of one client. Times are in seconds."""

    transport: Transport
    monotonic: Callable[[], float]
    wall: Callable[[], float]
    rng: Random
    """The source of client IDs, which must differ between clients, and of the router's seed."""
