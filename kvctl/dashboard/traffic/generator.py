"""A client that reads and writes a few keys under a unique prefix, then deletes them.

Each write passes the causal context of the previous one, so the final delete supersedes every
acknowledged version, even one on the other side of a network partition. A write with an unknown
outcome returns no context. Its key counts as removed only after all replicas have been read.

During a network partition, each side has its own client, which sends every request to a node on
that side. It writes its own keys but reads those of the main client, which has paused. Like the
header, its results thus show whether the side can read keys from before the partition.

Each side also updates a few shared keys, once per partition, so that the heal leaves siblings. No
client resolves those: a shared key that already has siblings is not written again. The user may
resolve it, so the final delete reads the key to find the versions that no client has written.

A linearizable key needs no context, and one would make each write conditional on the previous one.
"""

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from threading import Event
from typing import TYPE_CHECKING

from kvctl.bench.progress import Outcome
from kvctl.client.client import stale_reads_default
from kvctl.client.stale_reads import is_last_resort
from kvctl.dashboard.traffic.meter import TrafficMeter
from kvctl.engine.capabilities import Capability
from kvctl_node.errors import IndeterminateError, StoreError

if TYPE_CHECKING:
    from kvctl.client import KeyValueClient
    from kvctl.engine.base import Engine
    from kvctl.engine.protocols import Ring

KEY_COUNT = 50
SHARED_KEY_COUNT = 3
SHARED_RETRY_TURNS = 10
"""How often a side retries the shared keys after a failure. Some may be out of its reach."""
REQUEST_INTERVAL_S = 0.05
TIMEOUT_S = 1.0
CLEANUP_RETRY_S = 2.0
RECENT_COUNT = 20


@dataclass
class Tally:
    """The latest results of the requests that a client has sent along one route."""

    nodes: tuple[str, ...] = ()
    """The nodes that receive the requests in turn, or () to let the client choose and retry."""
    recent: dict[str, tuple[Outcome, ...]] = field(default_factory=lambda: {"get": (), "put": ()})
    """The latest outcomes of each operation, oldest first."""
    shared_keys_due: deque[int] = field(default_factory=lambda: deque(range(SHARED_KEY_COUNT)))
    """The numbers of the shared keys that a side has yet to update, in the order of attempts."""
    shared_retry_turn: int = 0
    """The client's turn from which it may update those keys."""

    def record(self, operation: str, outcome: Outcome) -> None:
        """Add an outcome. This adds no dictionary key, so another thread may be iterating."""
        self.recent[operation] = (*self.recent[operation], outcome)[-RECENT_COUNT:]


class TrafficGenerator:
    """One client of the background traffic.

    Call `run` in a dedicated thread. The other methods can be called from any other thread.
    """

    def __init__(
        self, open_engine: "Callable[[], Engine]", meter: TrafficMeter, prefix: str, side: str = ""
    ) -> None:
        """Create the main client, or the client for one `side` of a network partition."""
        self.tally: Tally | None = None
        """The route and the results of the next requests, or None to pause."""
        self._meter = meter
        self._prefix = prefix
        self._side = side
        self.error: StoreError | None = None
        """The error that prevented the traffic from starting."""
        self._open_engine = open_engine
        self._contexts: dict[bytes, str | None] = {}
        """The keys that may exist, each with the causal context for its next write."""
        self._uncertain: set[bytes] = set()
        """The keys that may have a version that their context does not cover."""
        self._shared: set[bytes] = set()
        """The shared keys that this client has written."""
        self._ring: Ring | None = None
        """The ring at the first update of a shared key, which only guides the routing."""
        self._stopping = Event()
        self._last_attempt = Event()
        self._is_abandoned = False

    @property
    def is_stopping(self) -> bool:
        return self._stopping.is_set()

    @property
    def keys_left(self) -> frozenset[bytes]:
        """The keys that may still exist."""
        return frozenset(self._contexts)

    def stop(self, *, retry: bool = True) -> None:
        """Stop sending requests and delete the keys.

        If `retry` is false, make only one more attempt to delete them.
        """
        if not retry:
            self._last_attempt.set()
        self._stopping.set()

    def abandon(self) -> None:
        """Stop without deleting the keys, because their cluster no longer exists."""
        self._is_abandoned = True
        self.stop(retry=False)

    def run(self) -> None:
        """Send requests until stopped, then delete the keys."""
        try:
            with (
                closing(self._open_engine()) as engine,
                engine.connect(timeout_s=TIMEOUT_S) as client,
            ):
                self._send_requests(engine, client)
                self._clean_up(engine, client)
        except StoreError as error:
            self.error = error

    def _send_requests(self, engine: "Engine", client: "KeyValueClient") -> None:
        has_contexts = Capability.SIBLINGS in engine.capabilities
        numbers = count()
        while not self._stopping.wait(REQUEST_INTERVAL_S):
            if (tally := self.tally) is None:
                continue
            # Alternate between writing a key and reading the one written half a cycle earlier.
            turn, is_read = divmod(next(numbers), 2)
            nodes = tally.nodes
            via = nodes[turn % len(nodes)] if nodes else None
            if self._side and has_contexts and not is_read and turn >= tally.shared_retry_turn:
                self._update_shared_keys(engine, client, tally)
                tally.shared_retry_turn = turn + SHARED_RETRY_TURNS
            if is_read:
                key = f"{self._prefix}{(turn + KEY_COUNT // 2) % KEY_COUNT}".encode()
                operation, send = "get", partial(self._read, client, key, via)
            else:
                key = f"{self._prefix}{self._side}{turn % KEY_COUNT}".encode()
                operation, value = "put", b"%d" % turn
                send = partial(self._write, client, key, value, via, has_contexts)
            tally.record(operation, self._meter.measure(operation, send))

    def _update_shared_keys(self, engine: "Engine", client: "KeyValueClient", tally: Tally) -> None:
        """Update the shared keys that are due, until one fails. That one is retried last."""
        due = tally.shared_keys_due
        while due and self.tally is tally and not self.is_stopping:
            key = f"{self._prefix}s{due[0]}".encode()
            update = partial(self._update_shared_key, engine, client, key, tally.nodes)
            if self._meter.measure("put", update) not in (Outcome.OK, None):
                due.rotate(-1)
                return
            due.popleft()

    def _update_shared_key(
        self, engine: "Engine", client: "KeyValueClient", key: bytes, nodes: Sequence[str]
    ) -> Outcome | None:
        """Read a key through one of `nodes`, and replace its value. Return None if it is skipped.

        A replica coordinates both requests if possible, and the read has R=1. The write thus takes
        effect even if the side has only one replica, and has not detected the partition yet.
        """
        try:
            self._ring = self._ring or engine.ring(timeout_s=TIMEOUT_S)
            replicas = self._ring.locate(key).primaries
            candidates = [name for name in nodes if name in replicas] or nodes
            via = candidates[0] if candidates else None
            current = client.get(key, r=1, via=via)
            is_linearizable = current.revision is not None
            if len(current.siblings) > 1 or is_linearizable:
                return None
            value = f"written on side {self._side}"
            self._contexts[key] = client.put(key, value, context=current.context, via=via).context
        except IndeterminateError:
            self._contexts.setdefault(key, None)
            self._uncertain.add(key)
            return Outcome.INDETERMINATE
        except StoreError:
            return Outcome.REJECTED
        self._shared.add(key)
        return Outcome.OK

    def _write(
        self,
        client: "KeyValueClient",
        key: bytes,
        value: bytes,
        via: str | None,
        has_contexts: bool,
    ) -> Outcome:
        try:
            written = client.put(key, value, context=self._contexts.get(key), via=via)
        except IndeterminateError:
            self._contexts.setdefault(key, None)
            self._uncertain.add(key)
            return Outcome.INDETERMINATE
        except StoreError:
            return Outcome.REJECTED
        self._contexts[key] = written.context if has_contexts and written.revision is None else None
        return Outcome.OK

    def _read(self, client: "KeyValueClient", key: bytes, via: str | None) -> Outcome:
        try:
            with stale_reads_default(client, None):
                result = client.get(key, via=via)
        except StoreError:
            return Outcome.REJECTED
        if len(result.siblings) > 1 and not (self._side or is_last_resort(result)):
            # Let the next write resolve the conflict.
            self._contexts[key] = result.context
            self._uncertain.add(key)
        return Outcome.OK

    def _clean_up(self, engine: "Engine", client: "KeyValueClient") -> None:
        while not self._is_abandoned:
            is_last = self._last_attempt.is_set()
            for key in sorted(self._contexts, key=self._uncertain.__contains__):
                with suppress(StoreError):  # The key stays in `keys_left`, which is displayed.
                    self._delete(engine, client, key)
            if is_last or not self._contexts:
                return
            self._last_attempt.wait(CLEANUP_RETRY_S)
        self._contexts.clear()

    def _delete(self, engine: "Engine", client: "KeyValueClient", key: bytes) -> None:
        deleted = client.delete(key, context=self._contexts[key])
        has_siblings = Capability.SIBLINGS in engine.capabilities and deleted.revision is None
        if has_siblings and (key in self._uncertain or key in self._shared):
            self._contexts[key] = deleted.context
            if key in self._uncertain:
                replicas = engine.ring(timeout_s=TIMEOUT_S).replication_factor
                remaining = client.get(key, r=replicas, mode="strict")
            else:
                remaining = client.get(key)
            if remaining.found:
                client.delete(key, context=remaining.context)
        del self._contexts[key]
