"""Repeating the bulk writes that failed because the nodes could not flush fast enough.

A node rejects writes while too many of its memtables are waiting to be flushed. Its own clients
then see a rejection, and other coordinators an indeterminate outcome. The same errors have other
causes, such as a full disk or a missing quorum, so only the nodes' status decides whether a write
is repeated: some node must have had a backlog, and enough nodes must be able to store a write.

A retry is a new request, and the earlier attempt may be stored on a single replica. To replace
that attempt instead of creating a sibling, a caller first reads all replicas (`read_replicas`).
If that replica has failed in the meantime, the read cannot see the attempt (`may_have_missed`).
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, TypeVar

from kvctl.text.node_names import summarize_list
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum, majority
from kvctl_node.errors import IndeterminateError, OverloadedError, StoreError, UnavailableError
from kvctl_node.protocol.status import NodeSnapshot, has_flush_backlog

if TYPE_CHECKING:
    from kvctl.client import Client, GetResult
    from kvctl.client.request import PendingGet
    from kvctl.client.topology import ClusterMap
    from kvctl.transfer.writes.unknown_attempt import UnknownAttempt

WAIT_MAX_S = 120.0
"""How long a write is repeated after its first failure."""
POLL_INTERVAL_S = 0.02
STATUS_TIMEOUT_S = 2.0
SILENT_NODE_SKIP_S = 10.0
"""How long a node that did not report its status is left out, so that failures stay prompt."""
NOTICE_INTERVAL_S = 30.0
BACKPRESSURE_ERRORS = (OverloadedError, IndeterminateError, UnavailableError)
"""The errors that a flush backlog can cause."""

Key = TypeVar("Key", str, bytes)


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
        """Create the state of an operation that writes with quorum `w`, or the cluster's default.

        `on_wait` receives a message for the user at the first wait, and now and then afterward.
        """
        self._client = client
        self._config = config
        self._w = w
        self._on_wait = on_wait
        self._usable: dict[str, NodeSnapshot] = {}
        """The latest status of each node that can store writes, at least after it has flushed."""
        self._silent_until_s: dict[str, float] = {}
        self._since_s = time.monotonic()
        """The time after which a backlog can explain the failures that are still to be examined."""
        self._next_notice_s = self._since_s
        self._window = client.usual_in_flight
        """The number of writes that are repeated at once. A failure halves it."""
        self._has_timed_out = False
        """Whether the current backlog has outlasted one wait, so that no further write waits."""
        self._topology: ClusterMap | None = None
        """The topology, if it has been needed since the last poll."""

    def repeat(
        self,
        failures: Mapping[Key, StoreError],
        write: Callable[[Sequence[Key]], Mapping[Key, StoreError]],
        *,
        should_stop: Callable[[], bool] = lambda: False,
        is_idempotent: Callable[[Key], bool] = lambda key: True,
    ) -> dict[Key, StoreError]:
        """Repeat failed writes while a backlog explains them, and return the errors that remain.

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
        while queue and self._wait_out_backlog(deadline_s, should_stop):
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

    def read_replicas(self, keys: Sequence[Key], repair: str = "blocking") -> dict[Key, PendingGet]:
        """Read keys from all replicas that can answer, and return the finished reads.

        Call this method and the next two only from the `write` function of `repeat`.
        """
        n, w = self._quorum_sizes()
        absent = len(self._config.names) - min(
            sum(not self._usable[name].rebuilding for name in self._reachable_from(node))
            for node in self._usable
        )
        reads: dict[Key, PendingGet] = {}
        for r in range(n, min(n, max(w, n - absent)) - 1, -1):
            with self._client.batch() as batch:
                for key in keys:
                    if self._client.is_linearizable(key):
                        reads[key] = batch.get(key)
                    else:
                        reads[key] = batch.get(key, r=r, repair=repair)
            keys = [key for key in keys if reads[key].error is not None]
        return reads

    def may_have_missed(self, result: GetResult, attempt: UnknownAttempt) -> bool:
        """Return whether a read may have missed an attempt.

        A write is stored first on its coordinator, which is normally one of the receivers. A client
        turns to other nodes only after the running primary replicas, and such a node forwards the
        write to one of those, or to a fallback node. Raise `StoreError` if no node responds.
        """
        receivers, replied = attempt.receivers, set(result.replied)
        if receivers <= replied:
            return False
        self._topology = self._topology or self._client.describe()
        primaries = set(self._topology.owners_of(result.key))
        if receivers - attempt.rejected_by <= primaries & replied:
            return False
        if primaries & replied != primaries & receivers:
            return True  # A primary has failed, or has taken over from a fallback node.
        if primaries <= replied:
            return not attempt.was_read  # A fallback may have replaced a primary that is back.
        return not set(self._topology.members) - primaries <= self._usable.keys()

    def confirming_quorum(self, result: GetResult) -> int | None:
        """Return the R at which a blocking read proves that a write quorum holds what it returns.

        Such a read waits until N - R + 1 replicas hold its result. Return None if `result`, which
        comes from `read_replicas`, is already proof.
        """
        n, w = self._quorum_sizes()
        return n - w + 1 if len(result.replied) > n - w + 1 else None

    def _quorum_sizes(self) -> tuple[int, int]:
        """Return the replication factor and the write quorum."""
        snapshot = next(iter(self._usable.values()))
        return snapshot.quorum.n, self._write_quorum(snapshot)

    def _adjust_window(self, sent: int, *, has_failed: bool) -> None:
        if has_failed:
            self._window = max(1, sent // 2)
        elif sent == self._window:
            self._window += 1 + sent // 4

    def _wait_out_backlog(self, deadline_s: float, should_stop: Callable[[], bool]) -> bool:
        """Wait until no node has a backlog. Return False if the writes should not be repeated."""
        storage = self._config.storage
        causes: dict[str, None] = {}  # A node of 0.13.0 reports a backlog only while it lasts.
        while not should_stop():
            self._poll()
            now_s = time.monotonic()
            causes = {
                name: None
                for name, node in self._usable.items()
                if name in causes or self._had_backlog(node, now_s)
            }
            is_over = not any(has_flush_backlog(node, storage) for node in self._usable.values())
            self._has_timed_out = now_s >= deadline_s or (self._has_timed_out and not is_over)
            if self._has_timed_out or not any(map(self._reaches_write_quorum, causes)):
                return False
            self._notify(list(causes), now_s)
            if is_over:
                self._since_s = now_s
                return True
            time.sleep(POLL_INTERVAL_S)
        return False

    def _poll(self) -> None:
        """Fetch the nodes' status, and keep that of the nodes whose disks accept data."""
        self._usable, self._topology = {}, None
        for name in self._config.names:
            if time.monotonic() < self._silent_until_s.get(name, 0):
                continue
            try:
                node = self._client.status(name, timeout_s=STATUS_TIMEOUT_S)
            except StoreError:
                self._silent_until_s[name] = time.monotonic() + SILENT_NODE_SKIP_S
                continue
            is_flushing = not node.storage.background_error
            if node.accepts_writes or (
                is_flushing and has_flush_backlog(node, self._config.storage)
            ):
                self._usable[name] = node

    def _had_backlog(self, node: NodeSnapshot, now_s: float) -> bool:
        """Return whether a node has had a backlog since the failed writes were sent."""
        ago_ms = node.storage.backlog_ended_ms_ago
        has_ended = ago_ms is not None and now_s - ago_ms / 1000 >= self._since_s
        return has_ended or has_flush_backlog(node, self._config.storage)

    def _reaches_write_quorum(self, name: str) -> bool:
        return len(self._reachable_from(name)) >= self._write_quorum(self._usable[name])

    def _reachable_from(self, name: str) -> list[str]:
        """Return the usable nodes that a node can reach, including itself."""
        peers = self._usable[name].peers
        return [
            other
            for other in self._usable
            if other == name or (other in peers and peers[other].reachable)
        ]

    def _write_quorum(self, node: NodeSnapshot) -> int:
        """Return the fewest nodes that can acknowledge one of the writes."""
        if isinstance(self._w, int):
            return self._w
        return min(map(majority, node.replicas.values()), default=node.quorum.w)

    def _notify(self, nodes: Sequence[str], now_s: float) -> None:
        if now_s >= self._next_notice_s:
            self._next_notice_s = now_s + NOTICE_INTERVAL_S
            self._on_wait(
                f"waiting for {summarize_list(nodes)} to flush memtables to disk, "
                "and retrying the writes that failed"
            )
