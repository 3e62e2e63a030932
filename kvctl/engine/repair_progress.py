"""The progress of a rebuild, a join or a repair, in the form that the CLI and the dashboard show.

The nodes count the keys and estimate the totals (`kvctl_node.replication.anti_entropy.progress`).
An old recording has neither totals nor rates. Its rebuilds are measured against the size of the
other nodes, and its repairs only count up.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Literal, NamedTuple

from kvctl.schemas.cluster import ChangesDocument
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.protocol.admin_messages import ComparisonRow
from kvctl_node.protocol.status import NodeSnapshot, StreamingStatus

RepairState = Literal["running", "waiting", "finished", "interrupted"]
INDICATOR_DELAY_S = 0.5
"""A command shows its progress only if it takes this long."""
_UNFINISHED_MAX = 0.99
_SAMPLE_KEYS_MIN = 100


class RepairProgress(NamedTuple):
    """How many keys a repair has handled, out of how many, and how fast."""

    kind: str
    """`rebuild`, `join`, `rebalance`, `repair`, `background repair` or `comparison`."""
    nodes: tuple[str, ...]
    """The node or pair that the repair is about, or else all nodes that take part."""
    state: RepairState
    done: int
    total: int | None
    """The final value of `done`, or None if it cannot be estimated."""
    is_estimate: bool = False
    keys_per_s: int = 0
    """The recent rate, or 0 if the repair has stalled or the rate is unknown."""
    note: str = ""
    """What the repair is doing, or why it is waiting or was interrupted."""
    started_ms: int = 0
    """Unix time in milliseconds, or 0 if unknown."""
    elapsed_ms: int = 0

    @property
    def is_active(self) -> bool:
        """Whether the repair is running or waiting."""
        return self.state in ("running", "waiting")

    @property
    def ended_ms(self) -> int:
        """When the repair ended or was last known to run, or 0 if unknown."""
        return self.started_ms + self.elapsed_ms

    @property
    def fraction(self) -> float:
        """The share of the work that is done. Only a finished repair reaches 1."""
        if self.state == "finished":
            return 1.0
        return min(_UNFINISHED_MAX, self.done / self.total) if self.total else 0.0

    @property
    def left_s(self) -> float | None:
        """The seconds until all keys are handled at the current rate, or None if unknown."""
        if self.state != "running" or not self.keys_per_s or (self.total or 0) <= self.done:
            return None
        return ((self.total or 0) - self.done) / self.keys_per_s

    @property
    def title(self) -> str:
        """The kind and the nodes, such as `rebuild of n3` or `repair of 5 nodes`."""
        few = len(self.nodes) <= 2
        return f"{self.kind} of {'-'.join(self.nodes) if few else f'{len(self.nodes)} nodes'}"

    @property
    def amount(self) -> str:
        """The keys done, such as `715 of ~14,100 keys`, where `~` marks an estimate."""
        if self.total is None or self.state == "finished":
            return pluralize(self.done, "key")
        mark = "~" if self.is_estimate else ""
        return f"{self.done:,} of {mark}{pluralize(self.total, 'key')}"

    @property
    def outlook(self) -> str:
        """The rate and the time left, or else the duration, the current step or the obstacle."""
        if self.state == "finished":
            took = f" in {format_duration(self.elapsed_ms / 1000)}" if self.elapsed_ms else ""
            return f"finished{took}"
        if self.state != "running":
            return f"{self.state}: {self.note}" if self.note else self.state
        if self.left_s is None:
            return self.note
        return (
            f"{pluralize(self.keys_per_s, 'key')}/s, {format_duration(math.ceil(self.left_s))} left"
        )

    def __str__(self) -> str:
        return f"{self.title}: {self.amount}, {self.outlook}"


def streaming_progress(
    node: str, status: StreamingStatus, keys_per_range: float | None = None
) -> RepairProgress:
    """Return the progress of a rebuild or join.

    `keys_per_range` is the average on the other nodes, including tombstones. It gives the total
    until the node has copied enough keys to estimate the total itself, or more than the average
    predicts.
    """
    total, is_copied = status.keys_total, status.partitions_copied == status.partitions
    is_rough = not is_copied and status.keys_done < _SAMPLE_KEYS_MIN
    if (total is None or is_rough) and keys_per_range is not None:
        expected = round(keys_per_range * status.partitions)
        if total is None or expected >= status.keys_done:
            total = max(status.keys_done, expected)
    ranges = pluralize(status.partitions_left, "range")
    if status.waiting:
        note = f"{status.waiting} ({ranges} to check)" if is_copied else status.waiting
    elif is_copied:
        note = f"checking {ranges} against {status.source or 'another replica'}"
    else:
        note = f"streaming from {status.source}" if status.source else "catching up"
    state: RepairState = "waiting" if status.waiting else "running"
    return RepairProgress(
        status.kind,
        (node,),
        state if status.partitions_left else "finished",
        status.keys_done,
        total,
        not is_copied,
        status.keys_per_s,
        note if status.partitions_left else "",
        status.started_ms,
        status.elapsed_ms,
    )


def node_progress(snapshots: Mapping[str, NodeSnapshot], partitions: int) -> list[RepairProgress]:
    """Return each node's running or latest rebuild or join, on a ring with `partitions` ranges."""
    statuses = {
        name: snapshot.streaming or _estimate_rebuild(snapshot, partitions)
        for name, snapshot in snapshots.items()
    }
    complete = [snapshot for snapshot in snapshots.values() if not snapshot.unproven_partitions]
    ranges = sum(_count_ranges(snapshot, partitions) for snapshot in complete)
    records = sum(snapshot.keys + snapshot.tombstones for snapshot in complete)
    keys_per_range = records / ranges if ranges else None
    return [
        streaming_progress(name, status, keys_per_range)
        for name, status in statuses.items()
        if status is not None
    ]


def _estimate_rebuild(snapshot: NodeSnapshot, partitions: int) -> StreamingStatus | None:
    """Estimate the progress of a rebuild on a node that does not report it."""
    left = snapshot.unproven_partitions
    if not left or snapshot.rebuilding == RebuildReason.NEW_DISK:
        return None
    ranges = max(left, _count_ranges(snapshot, partitions))
    current = 1.0 if snapshot.rebuilding == RebuildReason.WIPED else 1 - left / ranges
    return StreamingStatus(
        partitions=ranges, partitions_left=left, keys_done=round(snapshot.keys * current)
    )


def _count_ranges(snapshot: NodeSnapshot, partitions: int) -> int:
    return round(snapshot.share * snapshot.quorum.n * partitions)


def change_progress(changes: ChangesDocument) -> list[RepairProgress]:
    """Return the progress of each node that receives data in a membership change."""
    return [streaming_progress(row.node, row.streaming) for row in changes.nodes if row.streaming]


def exchange_progress(exchanges: Sequence[ComparisonRow]) -> RepairProgress:
    """Return the combined progress of one or more exchanges that have the same purpose."""
    running = [row for row in exchanges if not row.finished]
    interrupted = [row for row in exchanges if row.state == "interrupted"]
    done = sum(row.keys_differing if row.read_only else row.keys_repaired for row in exchanges)
    left = [row.keys_left for row in running + interrupted if row.keys_left is not None]
    has_total = any(left) and len(left) == len(running + interrupted)
    state: RepairState
    if running:
        state = "waiting" if all(row.reason for row in running) else "running"
        note = running[0].reason if state == "waiting" else _describe_step(running)
    else:
        state, note = ("interrupted", interrupted[0].reason) if interrupted else ("finished", "")
    kind = "background repair" if exchanges[0].trigger == "background" else "repair"
    dated = [row for row in exchanges if row.started_ms]
    started_ms = min((row.started_ms for row in dated), default=0)
    return RepairProgress(
        "comparison" if exchanges[0].read_only else kind,
        _subjects(exchanges),
        state,
        done,
        done + sum(left) if has_total or state == "finished" else None,
        state != "finished",
        sum(row.keys_per_s for row in running),
        note,
        started_ms,
        max((row.started_ms + row.elapsed_ms - started_ms for row in dated), default=0),
    )


def _subjects(exchanges: Sequence[ComparisonRow]) -> tuple[str, ...]:
    """Return the nodes that are in every exchange, or else all nodes."""
    counts = Counter(name for row in exchanges for name in (row.a, row.b))
    return tuple(name for name in counts if counts[name] == len(exchanges)) or tuple(counts)


def _describe_step(running: Sequence[ComparisonRow]) -> str:
    if any(row.partitions_left is None for row in running):
        return running[0].state
    ranges = sum(row.partitions_left or 0 for row in running)
    return f"comparing {pluralize(ranges, 'range')}" if ranges else "rechecking the differences"


def show_slowest(repairs: Iterable[RepairProgress], show: Callable[[str, float], None]) -> None:
    """Pass the active repair that is furthest behind, if there is one, to a progress indicator."""
    if active := [repair for repair in repairs if repair.is_active]:
        slowest = min(active, key=lambda repair: repair.fraction)
        others = f", and {len(active) - 1} more" if len(active) > 1 else ""
        show(f"{slowest}{others}", slowest.fraction)
