"""The role of each token range for one node, and the size of a grid that shows all ranges."""

from collections import Counter
from enum import Enum
from functools import lru_cache
from itertools import chain
from typing import NamedTuple

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl_node.ring.partition_map import PartitionMap

CHANGE_SHOWN_MS = 300_000
"""How long the ranges that a rebalance has moved stay marked."""
GRID_COLUMNS = 32
COLUMN_STEP = 4
"""The number of columns is a multiple of this, so that the rows start at round numbers."""
CELL_SIZES = ((8, 4), (6, 3), (4, 2), (3, 2), (3, 1), (2, 1), (1, 1))
"""The (width, height) that a range's cell can have, including its gaps, from the largest down."""


class RangeRole(Enum):
    """The relation of a token range to one node."""

    REPLICATED = "replicated"
    GAINED = "gained"
    """The node has become a replica in the latest rebalance."""
    INCOMING = "incoming"
    """The range is streaming to the node or has arrived, but the node does not serve it yet."""
    LOST = "lost"
    """The node has stopped being a replica in the latest rebalance."""
    OTHER = "other"


def ring_before_rebalance(view: ClusterView, now_ms: int) -> PartitionMap | None:
    """Return the ring as it was before the latest rebalance, or None if that is not recent."""
    change = view.ring_change
    return change.before if change and now_ms - change.at_ms < CHANGE_SHOWN_MS else None


def range_roles(view: ClusterView, node: str, now_ms: int) -> list[RangeRole]:
    """Return the role of every range for `node`, in token order. Empty until the ring is known."""
    if view.ring is None or view.is_ring_placeholder:
        return []
    before = ring_before_rebalance(view, now_ms) or view.ring
    changes = view.changes.get(node)
    incoming = frozenset(() if changes is None else (*changes.lacking, *changes.streamed))
    roles = []
    for index, (old, new) in enumerate(zip(before.owners, view.ring.owners, strict=True)):
        if node in new:
            roles.append(RangeRole.REPLICATED if node in old else RangeRole.GAINED)
        elif index in incoming:
            roles.append(RangeRole.INCOMING)
        else:
            roles.append(RangeRole.LOST if node in old else RangeRole.OTHER)
    return roles


@lru_cache(maxsize=4)
def vnode_counts(ring: PartitionMap) -> Counter[str]:
    """Return the number of ranges that each node replicates."""
    return Counter(chain.from_iterable(ring.owners))


class Grid(NamedTuple):
    """The arrangement of the ranges in rows of `columns`, read like text."""

    columns: int
    cell_width: int
    rows_per_line: int
    """2 if each character holds two rows as half blocks, and otherwise 1."""
    page_size: int
    """The number of ranges that are shown at a time."""
    cell_height: int = 1


def fit_grid(ranges: int, width: int, height: int, *, has_colors: bool) -> Grid:
    """Return the grid with the largest cells that shows all ranges, or else the densest one.

    No range is ever left out or merged with another. A ring that does not fit is split into pages.
    `ranges` is a power of two, so every line of the densest grid is full.
    """
    height = max(1, height)
    for cell_width, cell_height in CELL_SIZES:
        columns = min(ranges, width // cell_width // COLUMN_STEP * COLUMN_STEP)
        if ranges <= columns * (height // cell_height):
            return Grid(columns, cell_width, 1, ranges, cell_height)
    columns = min(GRID_COLUMNS, ranges)
    while columns > max(1, width):
        columns //= 2
    rows_per_line = 2 if has_colors and ranges > columns * height else 1
    while ranges > columns * rows_per_line * height and 2 * columns <= width:
        columns *= 2
    return Grid(columns, 1, rows_per_line, min(ranges, columns * rows_per_line * height))
