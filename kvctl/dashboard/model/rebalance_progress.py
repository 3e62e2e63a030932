"""Streaming progress during a topology change."""

from typing import NamedTuple

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.cluster.membership.progress import changes_document


class RebalanceProgress(NamedTuple):
    """The work that remains in a topology change."""

    partitions: frozenset[int]
    """The ranges that are still being streamed to a new replica."""
    keys_left: int
    """The estimated number of keys still to be streamed to the responding nodes."""
    left_ms: int | None
    """The estimated time remaining, or None if unknown."""


def estimate_rebalance(view: ClusterView) -> RebalanceProgress | None:
    """Return the progress of the pending topology change, or None if there is none."""
    if not view.changes:
        return None
    document = changes_document(view.changes, tuple(view.nodes))
    return RebalanceProgress(
        frozenset(item for report in view.changes.values() for item in report.lacking),
        sum(item.keys_left or 0 for item in document.nodes),
        document.eta_ms,
    )
