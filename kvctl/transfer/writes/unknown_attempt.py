"""Finding the earlier attempts of a bulk write, whose outcome is unknown.

A retry is a new request, and the earlier attempt may be stored on a single replica. To replace
that attempt instead of creating a sibling, a caller first reads all replicas (`read_replicas`).
If that replica has failed in the meantime, the read cannot see the attempt (`may_have_missed`).
"""

from collections.abc import Callable, Sequence, Set
from typing import TYPE_CHECKING, NamedTuple

from kvctl.client import Client, GetResult, Pending
from kvctl.client.results import stored_object
from kvctl_node.causality.backup_restore import restore_tag
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.protocol.client_messages import ClientPut

if TYPE_CHECKING:
    from kvctl.client.operations import GetOptions
    from kvctl.client.request import PendingGet
    from kvctl.client.topology import ClusterMap
    from kvctl.transfer.writes.usable_nodes import UsableNodes
    from kvctl_node.causality.causal_context import Dot


class UnknownAttempt:
    """A write that may be stored on a single node."""

    def __init__(self, pending: Pending) -> None:
        assert isinstance(pending.request, ClientPut)
        self.request_id = pending.request.client, pending.request.sequence
        """The ID that the write's version has as `Sibling.request`."""
        avoided, unanswered = pending.attempts.avoided, pending.attempts.unanswered
        self.receivers = set(filter(None, (pending.node, *unanswered, *avoided)))
        if (unfinished := pending.attempts.unfinished) is not None:
            self.receivers.add(unfinished.coordinator)
            avoided.discard(unfinished.coordinator)
        self.rejected_by = avoided.difference(unanswered)
        """The receivers that have replied that they did not store the write."""
        self.was_read = False
        """Whether the latest read has returned the write, or has shown that it is superseded."""
        self._dots: set[Dot] = set()
        """The dots under which any read has returned the write."""

    def on_read(self, result: GetResult) -> None:
        """Record whether a retry with this read's context replaces the write.

        An earlier read proves nothing, because the node that it found the write on may have failed.
        """
        stored, tag = stored_object(result), restore_tag(self.request_id)
        self._dots.update(
            sibling.dot
            for sibling in stored.siblings
            if sibling.request == self.request_id or sibling.actor.endswith(tag)
        )
        self.was_read = any(stored.context.covers(*dot) for dot in self._dots)


class Placement(NamedTuple):
    """The nodes that can store a key, and what the client knows about them."""

    primaries: Set[str]
    fallbacks: Set[str]
    """All other members."""
    down: Set[str]
    """The fallback nodes that have not reported their status."""
    with_hints: Set[str]
    """The nodes that have reported undelivered hints."""


def unread_holders(attempt: UnknownAttempt, replied: Set[str], placement: Placement) -> Set[str]:
    """Return the possible holders of an attempt, minus the nodes that a read has heard from.

    A write is stored on its coordinator before any other node, so a read that includes every
    possible coordinator cannot miss it. A receiver coordinates the write itself if it serves the
    key, as a primary does and as any node that replied to the read did. Otherwise, it forwards it.
    """
    accepted = attempt.receivers - attempt.rejected_by
    if attempt.receivers <= replied or accepted <= placement.primaries:
        return accepted - replied
    return _forwarding_targets(attempt, replied, placement) - replied


def _forwarding_targets(
    attempt: UnknownAttempt, replied: Set[str], placement: Placement
) -> Set[str]:
    """Return the nodes that may still hold a forwarded write as its coordinator.

    A client turns to a forwarder only after the primaries that it can reach. If those are the ones
    that replied to the read, the write and the read had the same plan, unless a fallback node has
    failed since.
    """
    primaries, fallbacks = placement.primaries, placement.fallbacks
    has_same_plan = primaries & replied == primaries & attempt.receivers
    if not primaries <= replied:
        return placement.down if has_same_plan else primaries | fallbacks
    if not attempt.was_read:  # No primary has it, so a fallback node may have replaced one.
        return fallbacks | attempt.receivers
    # A fallback node holds a write only until it has delivered its hints.
    return set() if has_same_plan else placement.down | (fallbacks & placement.with_hints)


class AttemptFinder:
    """The reads that precede one round of retries. Some node must reach a write quorum."""

    def __init__(self, client: Client, nodes: UsableNodes) -> None:
        self.is_sloppy = nodes.defaults.mode == "sloppy"
        self._client = client
        self._nodes = nodes
        self._topology: ClusterMap | None = None

    def read_replicas[Key: (str, bytes)](
        self, keys: Sequence[Key], needs_read_quorum: Callable[[Key], bool] = lambda key: False
    ) -> dict[Key, PendingGet]:
        """Read keys from all replicas that can answer, and return the finished reads.

        R starts at N, and drops by at most one for each unreadable node. A read at such an R may
        be served on either side of a partition, so it counts only if it includes the replicas that
        answer an ordinary read. If the ordinary read fails, so does a key that needs a read quorum.
        """
        n, unreadable = self._nodes.defaults.n, self._nodes.count_unreadable()
        reads = self._read(keys, n)
        if not unreadable:
            return reads
        keys = [key for key in keys if reads[key].error is not None]
        reads |= self._read(keys, None)
        ordinary = {key: _replied(reads[key]) for key in keys if not reads[key].is_linearizable}
        keys = [key for key in ordinary if ordinary[key] or not needs_read_quorum(key)]
        for r in reversed(range(max(1, n - unreadable), n)):
            keys = [key for key in keys if len(_replied(reads[key])) < r]
            for key, read in self._read(keys, r).items():
                if _replied(read) > ordinary[key]:
                    reads[key] = read
        return reads

    def may_have_missed(self, result: GetResult, attempt: UnknownAttempt) -> bool:
        """Return whether a read has left out a node that may hold an attempt.

        Raise `StoreError` if no node responds.
        """
        replied, status = set(result.replied), self._nodes.status
        if attempt.receivers <= replied:
            return False  # The topology is not needed.
        self._topology = self._topology or self._client.describe()
        primaries = set(self._topology.owners_of(result.key))
        fallbacks = set(self._topology.members) - primaries
        with_hints = {name for name in status if status[name].hints}
        placement = Placement(primaries, fallbacks, fallbacks - status.keys(), with_hints)
        return bool(unread_holders(attempt, replied, placement))

    def confirming_read(self, result: GetResult) -> GetOptions | None:
        """Return the options of a read that proves that a write quorum holds what it returns.

        A blocking read waits until N - R + 1 replicas hold its result. Return None if it would
        need more replicas than have replied in `result`, which comes from `read_replicas`.
        """
        nodes = self._nodes
        has_odd_counts = all(count % 2 for count in nodes.dc_replicas.values())
        if nodes.level is ConsistencyLevel.LOCAL and has_odd_counts:
            return {"level": "local", "repair": "blocking"}  # N - R + 1 is then a local majority.
        n, replied = nodes.defaults.n, len(result.replied)
        r = min(n - nodes.sufficient_replicas + 1, replied)
        return {"r": r, "repair": "blocking"} if replied >= n - r + 1 else None

    def _read[Key: (str, bytes)](self, keys: Sequence[Key], r: int | None) -> dict[Key, PendingGet]:
        """Read keys without blocking repair, which needs more than half of the replicas."""
        is_linearizable = self._client.is_linearizable
        with self._client.batch(raise_errors=False) as batch:
            return {key: batch.get(key, r=None if is_linearizable(key) else r) for key in keys}


def _replied(read: PendingGet) -> set[str]:
    return set(read.result().replied) if read.error is None else set()
