"""A simulated cluster in which n1 has a fixed opinion of how promptly its peers respond.

Every link is fast, so a test need not wait for n1 to notice a fault. Instead, n1 receives probe
responses with sequence numbers so high that it ignores the real ones from then on.
"""

from collections.abc import Iterator
from itertools import count, islice

from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.membership.pace import SAMPLES
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientReply, PutKind
from kvctl_node.protocol.peer_messages import PingAck

PROMPT_S, LATE_S, TOO_LATE_S = 0.001, 1.0, 3.0
"""Round trips that give each pace."""
PATIENCE_S = 0.03
"""The time within which a request is answered, unless it waits for a silent node."""


class PinnedCluster(SimulatedCluster):
    def __init__(self, nodes: int = 5, mode: str = "sloppy", **options) -> None:
        super().__init__(nodes, mode=mode, **options)
        self.liveness = self.node("n1").parts.membership.liveness
        self._seconds = count(1000)
        self._keys = (f"k{number}" for number in count())

    def report(self, *peers: str, round_trip_s: float = PROMPT_S, **fields) -> None:
        """Make n1 believe that `peers` have this round trip, and these fields in `PingAck`."""
        usual = {"fast_peers": len(self.hosts) - 1}
        for peer in peers:
            for seconds in islice(self._seconds, SAMPLES):
                ack = PingAck(2**60 + seconds, 1, 1, "", 0, **usual | fields)
                self.liveness.on_round_trip(peer, ack, round_trip_s, Instant(seconds, 0))

    def stop(self, *names: str) -> None:
        for name in names:
            self.kill(name)
        self.run_for(PATIENCE_S)

    def keys_on(self, *primaries: str, fallback: str = "") -> Iterator[str]:
        """Yield unused keys that have these primaries, and `fallback` as their first fallback."""
        for key in islice(self._keys, 10_000):
            preference = self.ring.preference_list(self.ring.partition_of(key.encode()))
            has_fallback = not fallback or preference.fallbacks[0] == fallback
            if has_fallback and {*preference.primaries} >= {*primaries}:
                yield key

    def request(self, operation: str, key: str, **fields) -> ClientGet | ClientPut:
        """Build a `get`, or a blind `put`."""
        if operation == "get":
            return replace(self.get_request(key), **fields)
        return replace(self.put_request(key, "v", kind=PutKind.BLIND), **fields)

    def ask(self, request: ClientGet | ClientPut, silent: str = "") -> ClientReply | None:
        """Return n1's prompt reply, if there is one while the `silent` node sends nothing."""
        self.tap = lambda sender, *_: sender != silent
        self.send("n1", request)
        self.run_until(lambda: request.id in self.replies, PATIENCE_S)
        self.tap = None
        return self.replies.get(request.id)
