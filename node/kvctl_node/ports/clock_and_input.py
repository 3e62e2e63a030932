"""The time and the input that the runtime passes to the protocol core in each turn."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

import msgspec

from kvctl_node.protocol.client_messages import ClientRequest
from kvctl_node.protocol.peer_messages import PeerFrame


class Instant(msgspec.Struct, frozen=True, gc=False):
    """A reading of the monotonic and wall clocks, taken once per turn."""

    monotonic_s: float
    """Monotonic time in seconds, used for timers and timeouts."""
    wall_ms: int
    """Milliseconds since the Unix epoch, used for timestamps and cross-process deadlines."""
    slept_s: float = 0.0
    """The total time for which the host has slept, which `monotonic_s` does not count."""
    ahead_ms: int = 0
    """How far an injected skew and the cluster clock's correction have moved `wall_ms`."""

    @property
    def host_ms(self) -> int:
        """The host's own Unix time in milliseconds. It dates events, and never affects the data."""
        return self.wall_ms - self.ahead_ms

    @property
    def since_boot_s(self) -> float:
        """Monotonic time in seconds that includes the host's sleep."""
        return self.monotonic_s + self.slept_s


class Arrivals(NamedTuple):
    """The input received since the last turn, in the order in which a turn processes it."""

    links: Sequence[tuple[str, bool]] = ()
    """Connection changes, as (peer, is connected) pairs."""
    frames: Sequence[PeerFrame] = ()
    requests: Sequence[tuple[bytes, list[ClientRequest]]] = ()
    """One (client, requests) pair per client frame."""


class Clock(Protocol):
    """A time source: the operating system or a simulation."""

    def now(self) -> Instant: ...

    def monotonic_s(self) -> float:
        """Read only the monotonic clock, which is cheaper than `now`."""
