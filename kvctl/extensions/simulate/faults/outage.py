"""An outage, during which all Redis connections of one function close and its requests fail.

During the outage, each new connection is accepted and then closed at its first request, as it would
be behind a proxy. If it were refused, redis-py would retry the connection inside each retry of the
command, and no brief outage could outlast those nested loops.
"""

from collections import Counter
from collections.abc import Callable, Hashable
from functools import partial

from kvctl.extensions.simulate.faults.kinds import Fault, Until
from kvctl.extensions.simulated_cluster.clock import SimulatedClock

ATTEMPTS_MAX = 40
"""An outage ends after this many requests, so that a loop without a backoff stays cheap."""


class Outage:
    """The state of one function's access to Redis."""

    def __init__(self, clock: SimulatedClock) -> None:
        self.connections: dict[Hashable, Callable[[], None]] = {}
        """The open connections, each with the function that severs it."""
        self._clock = clock
        self._fault: Fault | None = None
        self._attempts: Counter[Hashable] = Counter()
        self._on_end: Callable[[], object] = lambda: None

    @property
    def is_active(self) -> bool:
        return self._fault is not None

    def start(self, fault: Fault, on_end: Callable[[], object]) -> None:
        """Start an outage, which replaces any active one, and sever the open connections."""
        self._fault, self._on_end = fault, on_end
        self._clock.after(fault.seconds, partial(self._end, fault))
        for sever in list(self.connections.values()):
            sever()

    def before_request(self, client: Hashable, retries: int) -> None:
        """Count an attempt to send a request, and end the outage if it has lasted long enough.

        `retries` is the client's limit on the retries of one request, or -1 if it has no limit.
        """
        if (fault := self._fault) is None:
            return
        self._attempts[client] += 1
        # The attempt that the outage interrupted was not counted.
        has_given_up = 0 <= retries < self._attempts[client]
        if (has_given_up and fault.until is Until.ERROR) or self._attempts.total() > ATTEMPTS_MAX:
            self._end(fault)

    def _end(self, fault: Fault) -> None:
        if self._fault is fault:
            self._fault = None
            self._attempts.clear()
            self._on_end()
