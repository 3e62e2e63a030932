"""The recent load of the nodes in equal time steps: operations per second and their latency.

Nodes are asked every second, or every two seconds in quiet times. A step takes two seconds, so a
step without an answer means that the node was away. Latencies are from a sample of the operations
(`kvctl_node.coordinator.recent_operations`).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from kvctl.analysis.model.state import LoadSample

STEP_MS = 2000
RECENT_MS = 10_000
"""The time that `recent_figures` covers."""


class Step(NamedTuple):
    """The load in one step."""

    rate: float | None = None
    """Operations per second; None if no node answered."""
    slowest_ms: float | None = None
    """The highest latency; None if no node answered."""
    is_disturbed: bool = False
    """Whether a fault was active, or a node was away."""


class Figures(NamedTuple):
    """The load of the last seconds."""

    operations_per_s: float
    p50_ms: float | None
    """None if there was no operation."""
    p99_ms: float | None
    failed: int
    """Number of failures in the sample."""


def steps_of(nodes: Sequence[Sequence[LoadSample]], now_ms: int, count: int) -> list[Step]:
    """The last `count` complete steps of these nodes together, oldest first."""
    end = now_ms // STEP_MS
    steps = [Step()] * count
    for samples in nodes:
        by_step: dict[int, list[LoadSample]] = defaultdict(list)
        for sample in reversed(samples):
            place = sample.at_ms // STEP_MS - end + count
            if place < 0:
                break
            if place < count:
                by_step[place].append(sample)
        for place, found in by_step.items():
            before = steps[place]
            rate = sum(one.operations_per_s for one in found) / len(found)
            steps[place] = Step(
                (before.rate or 0.0) + rate,
                max(before.slowest_ms or 0.0, *(max(one.took_ms, default=0.0) for one in found)),
                before.is_disturbed or any(one.is_disturbed for one in found),
            )
    return steps


def recent_figures(nodes: Sequence[Sequence[LoadSample]], now_ms: int) -> Figures:
    """The load of these nodes together in the last ten seconds."""
    rate, took_ms, failed = 0.0, list[float](), 0
    for samples in nodes:
        recent = [one for one in samples[-RECENT_MS // 1000 :] if one.at_ms > now_ms - RECENT_MS]
        if recent:
            rate += sum(one.operations_per_s for one in recent) / len(recent)
        for one in recent:
            took_ms += one.took_ms
            failed += one.failed
    return Figures(rate, percentile(took_ms, 0.5), percentile(took_ms, 0.99), failed)


def percentile(values: Iterable[float], share: float) -> float | None:
    """The smallest value that this share of them does not exceed; None without values."""
    ordered = sorted(values)
    if not ordered:
        return None
    return ordered[min(len(ordered) - 1, int(share * len(ordered)))]
