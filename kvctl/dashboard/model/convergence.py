"""Whether the replicas have the same data now, according to their roots and the latest check."""

from collections import Counter
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.observation import PairDifference
from kvctl.analysis.cluster_view.snapshot import ClusterView

RECENT_WRITES_MS = 3000
"""For this long after a node's data has changed, a difference may be due to writes in flight."""


class SyncState(Enum):
    """The state of the replicas that could be compared."""

    UNKNOWN = auto()
    """No replicas could be compared."""
    CONVERGED = auto()
    IN_FLIGHT = auto()
    """Some roots differ while the data is changing, and no difference has lasted."""
    CHECKING = auto()
    """Some roots differ, and it is not known yet in which ranges."""
    DIVERGED = auto()


@dataclass(frozen=True)
class Convergence:
    """The current state of anti-entropy in a cluster."""

    state: SyncState
    pairs: tuple[PairDifference, ...] = ()
    uncompared: tuple[str, ...] = ()
    """The nodes that do not respond, or cannot report their Merkle trees."""
    is_changing: bool = False
    """Whether some node's data has just changed, so that writes may be in flight."""

    @cached_property
    def differing(self) -> frozenset[tuple[str, str]]:
        """The pairs of nodes that differ, in configuration order."""
        return frozenset(pair.nodes for pair in self.pairs)

    @property
    def ranges(self) -> int:
        """The number of ranges in which any replicas differ."""
        return len({partition for pair in self.pairs for partition in pair.partitions})

    @property
    def behind(self) -> frozenset[str]:
        """The nodes that are known to lack a write."""
        return frozenset(name for pair in self.pairs for name in pair.behind)

    @property
    def nodes_to_repair(self) -> frozenset[str]:
        """The nodes that are in every differing pair, so that repairing one of them is enough.

        If some of these nodes are known to be behind, only those are returned.
        """
        counts = Counter(name for pair in self.pairs for name in pair.nodes)
        common = frozenset(name for name, count in counts.items() if count == len(self.pairs))
        return (common & self.behind) or common


def convergence(view: ClusterView) -> Convergence:
    """Return the state of the replicas.

    A pair whose roots are now equal counts as converged even if the latest divergence report lists
    it, because that report may be older than the roots.
    """
    report, mismatched = view.divergence, view.mismatched_roots
    ready = {name for name in serving_nodes(view) if _has_tree(view, name)}
    ready -= {name for pair in mismatched for name in pair if not reports_ranges(view, name)}
    uncompared = tuple(name for name in view.nodes if name not in ready)
    mismatched = frozenset(pair for pair in mismatched if ready.issuperset(pair))
    reported = report.pairs if report else ()
    pairs = tuple(pair for pair in reported if pair.nodes in mismatched)
    is_changing = view.at_ms - _changed_ms(view) <= RECENT_WRITES_MS
    if pairs:
        state = SyncState.DIVERGED
    elif len(ready) < min(2, len(view.nodes)) or not view.is_complete:
        state = SyncState.UNKNOWN
    elif not mismatched or _is_cleared(view):
        state = SyncState.CONVERGED
    elif is_changing and not view.hints_total:
        state = SyncState.IN_FLIGHT
    else:
        state = SyncState.CHECKING
    return Convergence(state, pairs, uncompared, is_changing)


def _changed_ms(view: ClusterView) -> int:
    return max((node.roots_changed_ms for node in view.nodes.values()), default=0)


def _is_cleared(view: ClusterView) -> bool:
    """Return True if the latest check found no real difference between the mismatched nodes.

    The check must have compared all of those nodes, and no root may have changed since.
    """
    report = view.divergence
    if report is None or report.pairs or report.unconfirmed or report.at_ms < _changed_ms(view):
        return False
    return all(name in report.compared for pair in view.mismatched_roots for name in pair)


def _has_tree(view: ClusterView, name: str) -> bool:
    roots = view.nodes[name].answer.roots
    return roots is not None and None not in roots.values()


def reports_ranges(view: ClusterView, name: str) -> bool:
    """Return whether a node reports the hashes of all its ranges. Old recordings lack them."""
    return view.nodes[name].snapshot.sibling_changes is not None
