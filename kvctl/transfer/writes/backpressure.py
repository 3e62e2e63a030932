"""Repeating the bulk writes that failed because the nodes could not keep up.

A node rejects writes while too many of its memtables are waiting to be flushed. Its own clients
then see a rejection, and other coordinators an indeterminate outcome. The same errors have other
causes, such as a full disk or a missing quorum, so only the nodes' status decides whether a write
is repeated: some node must have had a backlog, and enough nodes must be able to store a write.

A node also rejects the requests beyond its in-flight limit, which several bulk operations can
exceed together. That rejection names its cause, and is repeated without a backlog.

On slow disks, writes can time out before `AdaptiveWindow` has reacted, or at any window. They are
repeated too, as long as others still succeed and no node has failed.

In sloppy mode, an overwrite can also succeed without the primary replicas that have a backlog, and
miss the versions that they hold. Such a write counts as indeterminate (`backlog_error`), so it is
repeated too.

A retry is a new request, so the caller has to replace the earlier attempt (see `unknown_attempt`).
"""

import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from kvctl.client.adaptive_window import AdaptiveWindow
from kvctl.client.batch import Batch, follow_window
from kvctl.client.request import PendingPut
from kvctl.text.node_names import summarize_list
from kvctl.transfer.writes.unknown_attempt import AttemptFinder
from kvctl.transfer.writes.usable_nodes import UsableNodes
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import IndeterminateError, OverloadedError, StoreError, UnavailableError
from kvctl_node.protocol.client_messages import FailureCause, PutDone
from kvctl_node.protocol.status import NodeSnapshot, has_flush_backlog

if TYPE_CHECKING:
    from kvctl.client import Client, KeyValueClient
    from kvctl.client.batch_protocols import BatchRequest, WriteBatch

WAIT_MAX_S = 120.0
"""How long a write is repeated after its first failure."""
PROGRESS_MAX_S = 30.0
"""How long after the last successful write a slow disk still explains a timeout."""
SLOW_COMMIT_SHARE = 0.1
"""The share of the replica timeout at which the commits on a write's path can add up to it."""
POLL_INTERVAL_S = 0.02
NOTICE_INTERVAL_S = 30.0
BACKPRESSURE_ERRORS = (OverloadedError, IndeterminateError, UnavailableError)
"""The errors that a flush backlog can cause."""
BULK_IN_FLIGHT = 1024
"""On a slow disk, the number of writes in flight determines the throughput."""
BULK_OPERATIONS_PER_NODE = 4
"""How many bulk operations must fit within one node's `requests_in_flight_max`."""


def bulk_in_flight(client: KeyValueClient, backpressure: Backpressure | None) -> int:
    """Return how many writes a bulk operation keeps in flight by default.

    Only an engine whose backlogs are waited out gets more than from any other batch.
    """
    usual = client.usual_in_flight
    return usual if backpressure is None else max(usual, backpressure.admitted_in_flight)


def backlog_error(request: BatchRequest) -> IndeterminateError | None:
    """Return an error if a backlog made a successful overwrite check too few replicas. HOT PATH."""
    reply = request.reply if type(request) is PendingPut else None
    if type(reply) is not PutDone or not reply.backlogged:
        return None
    return IndeterminateError(
        "the write was stored, but older versions may remain as siblings on "
        f"{summarize_list(reply.backlogged)}, where memtables are waiting to be flushed",
        hint=Advice("repeat this command when {} shows that all nodes accept writes", ("status",)),
    )


def _exceeded_request_limit(error: StoreError) -> bool:
    return error.cause == FailureCause.TOO_MANY_REQUESTS


class Backpressure:
    """The retries of one bulk operation on the built-in store."""

    def __init__(
        self,
        client: Client,
        config: ClusterConfig,
        *,
        w: Quorum | None = None,
        on_wait: Callable[[str], None] = lambda message: None,
    ) -> None:
        """Create the state of an operation that writes with quorum `w`, or the client's default.

        `on_wait` receives a message for the user at the first wait, and now and then afterward.
        """
        self._client = client
        self._config = config
        self._on_wait = on_wait
        self._nodes = UsableNodes(client, config, w)
        self._adaptive = AdaptiveWindow(config.timing.replica_timeout_ms / 1000)
        self._since_s = time.monotonic()
        """The time after which a backlog can explain the failures that are still to be examined."""
        self._next_notice_s = self._since_s
        self._window = client.usual_in_flight
        """The number of writes that are repeated at once. A failure halves it."""
        self._has_timed_out = False
        """Whether the current backlog has outlasted one wait, so that no further write waits."""

    @property
    def admitted_in_flight(self) -> int:
        """The depth that the nodes admit. They reject the excess, and repeating it is slow."""
        share = self._config.limits.requests_in_flight_max // BULK_OPERATIONS_PER_NODE
        return min(BULK_IN_FLIGHT, share)

    def pace(self, batch: WriteBatch) -> None:
        """Adapt a batch's bytes in flight to the latency of this operation's writes."""
        if isinstance(batch, Batch):
            follow_window(batch, self._adaptive)

    def repeat[Key: (str, bytes)](
        self,
        failures: Mapping[Key, StoreError],
        write: Callable[[Sequence[Key]], Mapping[Key, StoreError]],
        *,
        should_stop: Callable[[], bool] = lambda: False,
        is_idempotent: Callable[[Key], bool] = lambda key: True,
    ) -> dict[Key, StoreError]:
        """Repeat failed writes while overload explains them, and return the errors that remain.

        `write` writes some of the keys again, and returns the error of each one that failed. An
        indeterminate outcome remains so until an attempt succeeds, and is final for a key whose
        write is not idempotent.
        """

        def may_repeat(key: Key, error: StoreError) -> bool:
            if isinstance(error, IndeterminateError):
                return is_idempotent(key)
            return isinstance(error, BACKPRESSURE_ERRORS)

        errors = dict(failures)
        queue = deque(key for key in errors if may_repeat(key, errors[key]))
        deadline_s = time.monotonic() + WAIT_MAX_S
        while queue:
            if not self._wait_out_backlog(deadline_s, should_stop):
                if self._has_only_slow_disks():
                    self._adaptive.shrink(time.monotonic())
                else:
                    queue = deque(key for key in queue if _exceeded_request_limit(errors[key]))
                if not queue or should_stop() or not self._wait_for_room(deadline_s):
                    break
            failed_again: list[Key] = []
            while queue and not failed_again and not should_stop():
                keys = [queue.popleft() for _ in range(min(self._window, len(queue)))]
                failed = write(keys)
                for key in keys:
                    if key not in failed:
                        del errors[key]
                        continue
                    if not isinstance(errors[key], IndeterminateError):
                        errors[key] = failed[key]
                    if may_repeat(key, failed[key]):
                        failed_again.append(key)
                self._adjust_window(len(keys), has_failed=bool(failed_again))
            queue.extend(failed_again)
        return errors

    def look_back_to(self, sent_s: float) -> None:
        """Let the next `repeat` also consider the backlogs since a request was sent ahead."""
        self._since_s = min(self._since_s, sent_s)

    def attempt_finder(self) -> AttemptFinder:
        """Return a finder for one call of the `write` function of `repeat`."""
        return AttemptFinder(self._client, self._nodes)

    def _adjust_window(self, sent: int, *, has_failed: bool) -> None:
        if has_failed:
            self._window = max(1, sent // 2)
        elif sent == self._window:
            self._window += 1 + sent // 4

    def _wait_out_backlog(self, deadline_s: float, should_stop: Callable[[], bool]) -> bool:
        """Wait until no node has a backlog. Return False if the writes should not be repeated."""
        storage, nodes = self._config.storage, self._nodes
        causes: dict[str, None] = {}  # A node that restarts forgets its backlog.
        while not should_stop():
            nodes.poll()
            now_s = time.monotonic()
            causes = {
                name: None
                for name, node in nodes.status.items()
                if name in causes or self._had_backlog(node, now_s)
            }
            is_over = not any(has_flush_backlog(node, storage) for node in nodes.status.values())
            self._has_timed_out = now_s >= deadline_s or (self._has_timed_out and not is_over)
            if self._has_timed_out or not any(map(nodes.reaches_write_quorum, causes)):
                return False
            self._notify(list(causes), now_s)
            if is_over:
                self._since_s = now_s
                return True
            time.sleep(POLL_INTERVAL_S)
        return False

    def _has_only_slow_disks(self) -> bool:
        """Return whether slow disks explain a timeout, on a cluster that still stores writes."""
        if time.monotonic() - self._adaptive.succeeded_at > PROGRESS_MAX_S:
            return False
        slow_ms = SLOW_COMMIT_SHARE * self._config.timing.replica_timeout_ms
        return self._nodes.are_all_usable() and any(
            (node.commit_ms or 0) >= slow_ms for node in self._nodes.status.values()
        )

    def _wait_for_room(self, deadline_s: float) -> bool:
        """Let other requests finish. Return False if the writes should not be repeated."""
        nodes = self._nodes
        if time.monotonic() >= deadline_s or not any(map(nodes.reaches_write_quorum, nodes.status)):
            return False
        time.sleep(POLL_INTERVAL_S)
        return True

    def _had_backlog(self, node: NodeSnapshot, now_s: float) -> bool:
        """Return whether a node has had a backlog since the failed writes were sent."""
        ago_ms = node.storage.backlog_ended_ms_ago
        has_ended = ago_ms is not None and now_s - ago_ms / 1000 >= self._since_s
        return has_ended or has_flush_backlog(node, self._config.storage)

    def _notify(self, nodes: Sequence[str], now_s: float) -> None:
        if now_s >= self._next_notice_s:
            self._next_notice_s = now_s + NOTICE_INTERVAL_S
            self._on_wait(
                f"waiting for {summarize_list(nodes)} to flush memtables to disk, "
                "and retrying the writes that failed"
            )
