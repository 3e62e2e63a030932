"""Range losses: the partitions in which a missing key does not prove a delete.

If every replica of a partition loses its data, the replicas rebuild from each other and become
authoritative with whatever is left. They also adopt the reap watermark from the rest of the
cluster. As witnesses, they would then report every key on a restored backup as deleted and reaped.

A node therefore records a *loss*, with the current time, if a partition becomes complete although
none of its streaming sources held it completely (`authority`). Replicas adopt each other's latest
losses at the end of every exchange, so a loss outlives later rebuilds and membership changes.

A record that has a write from before a loss is never reported as obsolete, because the loss may be
the reason why the witness lacks it (`bootstrap.verdicts.may_be_lost`). The exception is a record on
a stale disk that knows of the loss. That disk has been merged with the other replicas since, and is
checked as usual.
"""

from collections.abc import Iterable, Mapping

import msgspec

from kvctl_node.ports import StorageEngine

_RANGE_LOSSES = "range_losses"
"""Metadata key: the encoded time of each partition's latest loss."""


class RangeLosses:
    """The latest known loss of each partition. Every update is durable with the current turn."""

    def __init__(self, storage: StorageEngine) -> None:
        self._storage = storage
        stored = storage.metadata(_RANGE_LOSSES)
        self._lost_ms = msgspec.msgpack.decode(stored, type=dict[int, int]) if stored else {}
        self.now_ms = 0
        """The cluster time at the last tick."""

    @property
    def latest_ms(self) -> int:
        """The time of the latest loss in any partition, or 0 if none is known."""
        return max(self._lost_ms.values(), default=0)

    def of(self, partitions: Iterable[int]) -> dict[int, int]:
        """Return the time of the latest loss for each of these partitions that has had one."""
        lost_ms = self._lost_ms
        return {partition: lost_ms[partition] for partition in partitions if partition in lost_ms}

    def record(self, partitions: Iterable[int]) -> None:
        """Record a new loss, which is later than any known one even if the clock was set back."""
        known = self._lost_ms
        self.adopt({lost: max(self.now_ms, known.get(lost, 0) + 1) for lost in sorted(partitions)})

    def adopt(self, losses: Mapping[int, int]) -> None:
        """Add the losses that are later than the known ones."""
        known = self._lost_ms
        later = {lost: at_ms for lost, at_ms in losses.items() if at_ms > known.get(lost, 0)}
        if later:
            known.update(later)
            self._storage.set_metadata(_RANGE_LOSSES, msgspec.msgpack.encode(known))
