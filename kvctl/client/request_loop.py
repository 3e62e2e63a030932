"""The client's event loop, which sends requests, reads responses, and retries or times out.

Each `turn` has these steps:

1. Flush each connection's queued requests as one frame, unless it is coalescing them.
2. Poll all sockets once.
3. Drain each ready socket, and complete the requests that got a response.
4. Read the monitors. A broken connection's unsent requests are rerouted unchanged, and its sent
   requests count as attempts without a response.
5. Every `SWEEP_INTERVAL_S`, sweep all requests instead of keeping a timer for each. The sweep
   handles slow nodes, hedged reads, deadlines, unresponsive nodes, stalled connection attempts and
   topology refreshes, and flushes any requests that are still being coalesced.

Nothing happens between turns: the loop runs only while the caller waits for a request or submits to
a full batch. The loop belongs to one thread, and reconnects in a forked child.

`replies` implements steps 3 and 4, and `hedging` and `timeouts` step 5. They all build on
`dispatch`, which states the rules for retries, and are base classes of the loop, so a request
passes through no extra call.
"""

from collections import deque
from collections.abc import Callable, Iterable
from threading import get_ident
from typing import TYPE_CHECKING

from kvctl.client.connection import Connection, ConnectionState
from kvctl.client.environment import Environment
from kvctl.client.fork_safety import concurrent_use_error
from kvctl.client.hedging import ReadHedger
from kvctl.client.outcome import Abandoned, abandon_request, request_error
from kvctl.client.request import Pending, PendingHealthCheck, PendingTime
from kvctl.client.request_states import ASSIGNED, DONE
from kvctl.client.routing import CONGESTION_MIN_REQUESTS
from kvctl.client.slow_nodes import SlowNodeDetector
from kvctl.client.stale_reads import StaleReader
from kvctl.client.timeouts import PAUSE_MIN_S, TimeoutHandler
from kvctl.client.topology_refresh import TopologyRefresher
from kvctl.client.write_order import WriteOrder
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import InvalidRequestError, StoreError

if TYPE_CHECKING:
    from kvctl.client.primary_search import PrimarySearch

SWEEP_INTERVAL_S = 0.05
_PROBES = (PendingHealthCheck, PendingTime)
"""The reads that the client sends for its own purposes, and therefore does not remember."""


class RequestLoop(ReadHedger, TimeoutHandler):
    """The loop that routes, retries and completes one client's in-flight requests."""

    extra_fds_per_node = 0
    """File descriptors that the loop needs for each node, in addition to those of the sockets."""
    read_bytes_max = 0
    """The `bytes_max` of gets outside a batch, or 0 if the loop sends those one at a time."""

    def __init__(
        self,
        config: ClusterConfig,
        environment: Environment,
        *,
        dc: str | None = None,
        allow_stale: bool | None = None,
    ) -> None:
        """`dc` is the client's data center. Raises `InvalidRequestError` if it is unknown."""
        super().__init__(config, environment, dc=dc)
        self.remembered: deque[Pending] | None = None
        """The most recent requests regardless of outcome, or None unless `Client.remember` is on.
        """
        self._running_thread = 0  # ID of the thread that is running a turn, or 0.
        self.closed = False
        """Whether `close` has been called."""
        self.refresher = TopologyRefresher(self, self._transport.seed_nodes)
        self._detector = SlowNodeDetector(self, config)
        self._hedges = {}
        timing = config.timing
        self._detection_s = (timing.link_dead_after_ms + timing.gossip_interval_ms) / 1000
        """The time that a node takes, at most, to notice that a peer is unreachable."""
        self.stale_reader = StaleReader(self, self._finish, config, allow_stale)
        for spec in config.nodes:
            self.add_connection(spec.name, spec.client_endpoint)

    # ------------------------------------------------------------ interface for clients and batches

    def set_next_id(self, number: int) -> None:
        """Make `number` the next request ID, unless that would reuse or lower an ID."""
        self._last_id = max(self._last_id, number - 1)

    def submit(self, pending: Pending) -> None:
        """Queue a request for the next turn. It may fail immediately if no node is available."""
        if self.closed:
            raise closed_client_error()
        if pending.clock_ahead_s != self.clock.ahead_s:  # The clock moved while the request waited.
            pending.follow_clock(self.clock)
        request_id = pending.request.id
        self._in_flight[request_id] = pending
        if self.remembered is not None and not isinstance(pending, _PROBES):
            self.remembered.append(pending)
        write_order = self.router.write_order
        if write_order.blocked_keys and write_order.hold(pending):
            return
        if self._reads.estimate and self._reads.should_hold(pending):
            self._reads.hold(pending)
            self._admit_reads(pending.started_at)
            return
        if pending.via is None:
            # With at least two frames in flight, the client and the nodes work in parallel.
            connection = self.router.choose_fast(pending, request_id, len(self._in_flight) // 2)
            if connection is not None:
                pending.state, pending.node = ASSIGNED, connection.name
                connection.unsent.append(pending)
                return
        self._assign(pending, pending.started_at)

    def fail_unsent(self, pending: Pending, error: StoreError) -> None:
        """Complete an unsubmitted request with `error`, running its callbacks as usual."""
        self._in_flight[pending.request.id] = pending
        self._fail(pending, error, self.monotonic())

    def wait(self, pending: Pending) -> None:
        """Run turns until `pending` is done. Do not call this from a callback.

        An exception such as `KeyboardInterrupt` withdraws the request, unless a batch owns it.
        """
        try:
            while pending.state is not DONE:
                self.turn()
        except BaseException:
            if pending.on_settled is None:
                self.withdraw([pending], "the call was interrupted before the response arrived")
            raise

    def turn(self, *, blocks: bool = True) -> None:
        """Run one turn. With `blocks`, wait until input arrives or the next sweep is due."""
        if self.closed:
            raise closed_client_error()
        if self._running_thread:
            raise concurrent_use_error(self._running_thread)
        self._running_thread = get_ident()
        try:
            self._turn(blocks)
        finally:
            self._running_thread = 0

    def turn_for(self, timeout_s: float) -> None:
        """Run one turn that waits for at most `timeout_s`, rounded up to a millisecond."""
        self._sweep_at = min(self._sweep_at, self.monotonic() + timeout_s)
        self.turn()

    @property
    def is_in_turn(self) -> bool:
        """Whether a turn is running, in which case the caller is a callback and cannot wait."""
        return bool(self._running_thread)

    def wake_on(self, descriptor: int) -> None:
        """Make a turn also stop waiting when `descriptor` is readable. Idempotent."""
        self._transport.wake_on(descriptor)

    def catch_up(self, *, will_wait: bool = False) -> None:
        """Process, without blocking, the connection events that arrived while the loop was idle.

        This lets the client reconnect to a node that has restarted instead of treating it as down.
        Pass `will_wait` if the caller is about to wait for a request. Raises `InvalidRequestError`
        if another thread is running the loop, or if a callback passes `will_wait`.
        """
        if self._running_thread:
            if will_wait or self._running_thread != get_ident():
                raise concurrent_use_error(self._running_thread)
        elif self._group.by_descriptor:
            self.turn(blocks=False)

    def refresh_topology(self) -> None:
        """Request the current topology and wait for it. A call from a callback does not wait."""
        self.refresher.refresh(self.monotonic())
        if not self._running_thread:
            self.refresher.wait_for_topology()

    def reset_after_fork(self) -> None:
        """Replace the parent's connections and fail its in-flight requests, in a forked child."""
        self._group.reset_after_fork()
        self._running_thread = 0
        self.router.write_order = WriteOrder()
        for name, connection in list(self.router.connections.items()):
            self.add_connection(name, connection.endpoint)
        self.router.to_connect.clear()
        self.router.invalidate_health_cache()
        reason = "the request was sent before a fork, so the parent process receives the response"
        for pending in list(self._in_flight.values()):
            self._fail(pending, request_error(pending, Abandoned(reason)), self.monotonic())

    def abandon(self, batch_callback: Callable[[Pending], None]) -> None:
        """Fail the requests of the batch that owns `batch_callback`, and ignore their responses."""
        requests = (*self._completed, *self._in_flight.values())
        self.withdraw(
            [pending for pending in requests if pending.on_settled == batch_callback],
            "an exception ended the batch before the response arrived",
        )

    def withdraw(self, requests: Iterable[Pending], reason: str) -> None:
        """Fail requests without running their callbacks, and stop sending and retrying them."""
        for pending in requests:
            if self._in_flight.pop(pending.request.id, None) is not None:
                connection = self.router.current_connection(pending)
                sent = pending.node is not None and not self._dequeue(pending)
                self.router.write_order.add_fence(pending, sent=sent)
                if sent and connection is not None:
                    connection.add_backlog(pending)
                    self._detector.on_withdrawn(pending, connection.name)
            abandon_request(pending, reason)
            if pending.is_paced:
                self._reads.release(pending)
        self._drop_backlogs(self.monotonic())

    def add_connection(self, name: str, endpoint: str) -> None:
        """Register a node without connecting to it yet."""
        self.router.connections[name] = Connection(name, endpoint, self._group)

    def close(self) -> None:
        """Close all sockets and fail the requests in flight. Idempotent."""
        self.closed = True
        for pending in (*self._completed, *self._in_flight.values()):
            abandon_request(pending, "the client was closed before the response arrived")
        now = self.monotonic()
        for connection in self.router.connections.values():
            connection.close(now)
        self._transport.close()

    # ------------------------------------------------------------ one turn

    def _turn(self, blocks: bool) -> None:
        started = self._read_clock()
        if started - self._sweep_at > SWEEP_INTERVAL_S:
            self._discount_pause(started)
        if self.router.to_connect:
            self._open_requested_connections()
        if (
            len(self._in_flight) >= CONGESTION_MIN_REQUESTS
        ):  # Otherwise, the sweep clears the flags.
            self.router.update_congestion()
        for candidate in self.router.connections.values():
            if (
                candidate.unsent
                and candidate.state is ConnectionState.READY
                and not candidate.should_coalesce
            ):
                candidate.flush()
        wait_s = self._sweep_at - self.monotonic() if blocks and not self._completed else 0.0
        ready = self._transport.wait(int(wait_s * 1000) + 1 if wait_s > 0.0 else 0)
        now = self._read_clock()
        if now - self._sweep_at > PAUSE_MIN_S:
            self._discount_pause(now)
        if ready:
            self._read(ready, now)
        if now >= self._sweep_at:
            self._detector.on_sweep(self._in_flight, now, int((now + self.clock.ahead_s) * 1000))
            self._hedge_reads(now)
            self.stale_reader.on_sweep(self._in_flight.values(), now)
            self._sweep(now)
            self._sweep_at = now + SWEEP_INTERVAL_S
        if self._reads.waiting:
            self._admit_reads(now)
        if self._completed:
            self._run_callbacks()
        if self._search is not None:  # Callbacks record the reports.
            self._advance_search(self._search, now)
        if self.stale_reader.active:  # They wait for the topology, which a callback applies.
            self.stale_reader.advance(now)
            self._run_callbacks()

    def _advance_search(self, search: PrimarySearch, now: float) -> None:
        """Send on the requests that have their route, and the writes that waited for a retry."""
        if search.waiting:
            search.advance(now, self._detector.running_since)
        if self.router.write_order.finishing:
            self._send_held(self.router.write_order.end_finished(now + self._detection_s), now)

    def _open_requested_connections(self) -> None:
        now = self.monotonic()
        for connection in self.router.to_connect:
            if connection.state is ConnectionState.IDLE:
                connection.open(now)
        self.router.to_connect.clear()

    def _run_callbacks(self) -> None:
        """Run the callbacks of the completed requests.

        This is the last step of a turn, so an exception in a callback leaves the loop consistent.
        """
        completed = self._completed
        while completed:
            pending = completed.popleft()
            if pending.on_settled is not None:
                pending.on_settled(pending)
            if pending.on_done is not None:
                pending.on_done(pending)


def closed_client_error() -> InvalidRequestError:
    """Return the error for using a client after `close`."""
    return InvalidRequestError(
        "the client is closed", hint="create a new client with `kvctl.connect()`"
    )
