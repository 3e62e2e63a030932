"""The check of `--verify`, which looks for the last acknowledged write of every key.

Any read that returns the write proves that it survived, so an ordinary read settles most keys. The
others are read again from all their replicas. Such a key is *lost* only if every replica responded
without the write, at a time when every node was up and none had a hint or a moving token range.
Otherwise, the write could be on a node that was not read, and the key is *unchecked*.

An external store does not reveal its replicas. There, a key is lost if the read quorum is N.
"""

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from itertools import takewhile
from typing import NamedTuple, Protocol

from kvctl.client.batch_protocols import OnRequest, ReadWriteBatch, TimedRequest
from kvctl.client.client import Client, stale_reads_default
from kvctl.client.topology import ClusterMap
from kvctl.errors import ClusterUnreachableError
from kvctl.processes.polling import poll
from kvctl.text.node_names import summarize_list
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import GetDone
from kvctl_node.protocol.status import NodeSnapshot

RECOVERY_S_MAX = 15.0
"""How long the check waits for nodes to return and for hints to be delivered."""
INTERRUPTED = "the benchmark was interrupted"
_POLL_INTERVAL_S = 0.5
_STATUS_TIMEOUT_S = 1.0


class StoreDescription(Protocol):
    """What a benchmark needs to know about a store to verify its responses."""

    @property
    def quorum(self) -> QuorumConfig: ...


class BenchClient(Protocol):
    """The client of a built-in, simulated or external store."""

    def describe(self) -> StoreDescription: ...
    def batch(
        self, in_flight: int | None = None, *, on_done: OnRequest | None = None
    ) -> ReadWriteBatch: ...


class _ClusterState(NamedTuple):
    """What determines whether a read of all replicas can miss a write."""

    topology: ClusterMap | None
    """None if no node responded."""
    responding: Collection[str]
    obstacle: str
    """Why a write could be somewhere other than on its replicas, or "" if it cannot."""


class ReadBack:
    """One client's check. Call `run`, and then read the attributes."""

    def __init__(
        self,
        client: BenchClient,
        keys: Iterable[bytes],
        lacks_write: Callable[[TimedRequest], bool],
        *,
        in_flight: int,
        clock: Callable[[], float],
    ) -> None:
        """`lacks_write` returns whether a successful get is older than the key's last write."""
        self._client, self._lacks_write = client, lacks_write
        self._in_flight, self._clock = in_flight, clock
        self.lost: list[bytes] = []
        self.unchecked = dict.fromkeys(keys)
        self.unreadable = set(self.unchecked)
        """The unchecked keys for which no read has succeeded."""
        self.reason = INTERRUPTED
        """Why keys are unchecked."""
        self._responders: dict[bytes, Collection[str]] = {}
        """For each key that lacked its write in the latest pass, the nodes that responded."""
        self._error = ""
        self._progress_s = 0.0

    def run(self) -> None:
        """Check every key. `KeyboardInterrupt` propagates, and leaves the rest unchecked."""
        self._read(lambda _: None)
        for _ in poll(RECOVERY_S_MAX, every_s=_POLL_INTERVAL_S, monotonic=self._clock):
            if self.unchecked and isinstance(self._client, Client):
                self._read_all_replicas(self._client)
            elif self.unchecked:
                self._read_external_store()
            if not self.unchecked:
                self.reason = ""
                return

    def _read_all_replicas(self, client: Client) -> None:
        before = _inspect(client)
        topology = before.topology
        if topology is None:
            self.reason = before.obstacle
            return

        def quorum_of(key: bytes) -> int:
            responding = sum(node in before.responding for node in topology.owners_of(key))
            # Never read fewer than R replicas, because such a read is allowed to be stale.
            return max(responding, topology.quorum.r)

        self._read(quorum_of)
        # Before declaring a key lost, check that the cluster has not changed during the reads.
        may_be_lost = bool(self._responders) and not before.obstacle
        after = _inspect(client) if may_be_lost else before
        obstacle = after.obstacle
        if after.topology is not None and after.topology.epoch != topology.epoch:
            obstacle = "the topology changed"
        self.reason = obstacle or self._error or "not all replicas responded"
        for key, responders in self._responders.items():
            if not obstacle and set(topology.owners_of(key)).issubset(responders):
                self._mark_lost(key)

    def _read_external_store(self) -> None:
        quorum = self._client.describe().quorum
        self._read(lambda _: None)
        self.reason = self._error or (
            f"a read of {quorum.r} of {quorum.n} replicas missed the last write; use `-r all`"
        )
        if quorum.r >= quorum.n:
            for key in self._responders:
                self._mark_lost(key)

    def _mark_lost(self, key: bytes) -> None:
        del self.unchecked[key]
        self.lost.append(key)

    def _read(self, quorum_of: Callable[[bytes], int | None]) -> None:
        """Read each unchecked key once. `quorum_of` returns its R, or None for the default.

        The pass ends early if no read succeeds for a long time, because every remaining read might
        have to wait for its timeout.
        """
        self._responders = {}
        self._error = ""
        self._progress_s = self._clock()
        with (
            stale_reads_default(self._client, False),
            self._client.batch(self._in_flight, on_done=self._on_get) as batch,
        ):
            for key in takewhile(self._is_progressing, list(self.unchecked)):
                if (r := quorum_of(key)) is None:
                    batch.get(key)  # An external store rejects the option.
                else:
                    batch.get(key, r=r)

    def _is_progressing(self, _: bytes) -> bool:
        return not self._error or self._clock() < self._progress_s + RECOVERY_S_MAX

    def _on_get(self, pending: TimedRequest) -> None:
        if not isinstance(pending.reply, GetDone):
            assert pending.error is not None
            self._error = pending.error.message
            return
        self._progress_s = pending.finished_at
        self.unreadable.discard(pending.key)
        if self._lacks_write(pending):
            self._responders[pending.key] = pending.reply.replied
        else:
            del self.unchecked[pending.key]


def _inspect(client: Client) -> _ClusterState:
    try:
        topology = client.describe()
    except (UnavailableError, ClusterUnreachableError) as error:
        return _ClusterState(None, (), error.message)
    statuses: dict[str, NodeSnapshot] = {}
    for node in topology.members:
        with suppress(UnavailableError, ClusterUnreachableError):
            statuses[node] = client.status(node, timeout_s=_STATUS_TIMEOUT_S)
    obstacle = ""
    if silent := [node for node in topology.members if node not in statuses]:
        obstacle = f"{summarize_list(silent)} did not respond"
    elif holders := [node for node, status in statuses.items() if status.hints]:
        obstacle = f"hints are pending on {summarize_list(holders)}"
    elif any(_is_moving_data(status, topology) for status in statuses.values()):
        obstacle = "a rebalance or a rebuild is in progress"
    return _ClusterState(topology, statuses.keys(), obstacle)


def _is_moving_data(status: NodeSnapshot, topology: ClusterMap) -> bool:
    is_streaming = status.streaming is not None and status.streaming.partitions_left > 0
    is_changing = status.state in ("joining", "leaving") or status.ring_epoch != topology.epoch
    return is_streaming or is_changing
