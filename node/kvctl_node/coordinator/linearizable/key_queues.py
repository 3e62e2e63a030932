"""The queues that let a node run one Paxos request per key at a time.

A queued request has not read, stored or sent anything, so it can wait for as long as its client
does. If its turn would come too late, it is rejected as `Failed.busy` while the client is still
listening. A client that has more time then sends it again, and it regains its place.
"""

from heapq import heappop, heappush
from typing import Final, Protocol

from kvctl_node.config import TimingConfig
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientGet, ClientPut

RESPONSE_RESERVE_MS: Final = 250
"""A request leaves the queue this long before its deadline, so that the response is in time."""
SENIORITY_MS: Final = 100
"""Requests run in arrival order, except that one that is older than this is placed by its age."""


def lifetime_ms(request: ClientPut | ClientGet, timing: TimingConfig, now: Instant) -> int:
    """Return how long a node may keep a request, including the time in the queue."""
    longest_ms = max(timing.retry_window_ms, timing.replica_timeout_ms)
    return min(request.deadline_ms - now.wall_ms, longest_ms)


def queue_timeout_ms(request: ClientPut | ClientGet, left_ms: int) -> int:
    """Return how long a request with a lifetime of `left_ms` may wait for its turn."""
    if isinstance(request, ClientGet) and request.attempt_ms > 0:
        left_ms = min(left_ms, request.attempt_ms)
    return left_ms - min(RESPONSE_RESERVE_MS, left_ms // 2)


class Waiter(Protocol):
    """A request in a key's queue."""

    done: bool

    def on_turn(self, round_ms: int, now: Instant) -> bool:
        """Start the request and return True, or reject it if rounds this long would end late."""


class KeyQueues:
    """The requests that wait for an earlier request for the same key, oldest first."""

    def __init__(self) -> None:
        self._waiting: dict[bytes, list[tuple[float, int, Waiter]]] = {}
        """For each key that has a running request, a heap of (time, arrival number, waiter)."""
        self._arrivals = 0
        self.released: list[tuple[bytes, int]] = []
        """The key and the round duration of each running request that was answered in this turn."""

    def acquire(self, request: ClientPut | ClientGet, waiter: Waiter, now: Instant) -> bool:
        """Return True if the request may start now. Otherwise, queue it."""
        waiting = self._waiting.get(request.key)
        if waiting is None:
            self._waiting[request.key] = []
            return True
        if isinstance(request, ClientGet):
            age_ms = request.age_ms
        else:
            age_ms = now.wall_ms - request.started_ms
        self._arrivals += 1
        since_s = now.monotonic_s - max(0, age_ms - SENIORITY_MS) / 1000
        heappush(waiting, (since_s, self._arrivals, waiter))
        return False

    def release(self, key: bytes, round_ms: int) -> None:
        """Record that the key's running request was answered, and how long its last round took."""
        if self._waiting[key]:
            self.released.append((key, round_ms))
        else:
            del self._waiting[key]

    def start_next(self, now: Instant) -> None:
        """Start the next request for each released key, skipping those that are out of time."""
        while self.released:
            key, round_ms = self.released.pop()
            _, _, waiter = heappop(self._waiting[key])
            if waiter.done or not waiter.on_turn(round_ms, now):
                self.release(key, round_ms)

    def clear(self) -> None:
        """Forget all requests, because a ring change restarts them."""
        self._waiting.clear()
        self.released.clear()
