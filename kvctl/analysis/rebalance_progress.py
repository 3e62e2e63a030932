"""The partitions that move during a change of members, and the time left."""

from __future__ import annotations

from typing import NamedTuple

from kvctl.analysis.model.state import ClusterView
from kvctl.cluster.membership.progress import changes_document


class Moves(NamedTuple):
    """The progress of a change of members."""

    partitions: frozenset[int]
    """Partitions with a new owner that does not hold all keys yet."""
    keys_left: int
    """Estimated number of keys that the new owners lack, as far as they answer."""
    left_ms: int | None
    """Estimated time left; None if unknown."""


def moves_in(view: ClusterView) -> Moves | None:
    """The current moves; None if members do not change."""
    if not view.changes:
        return None
    document = changes_document(view.changes, tuple(view.nodes))
    return Moves(
        frozenset(one for said in view.changes.values() for one in said.lacking),
        sum(one.keys_left or 0 for one in document.nodes),
        document.eta_ms,
    )
