"""The checker for the dots of counters and sets, whose siblings name no request.

These checks hold for any mix of updates, deletes, loads and restores.
"""

from collections import defaultdict
from collections.abc import Set

from kvctl_node.causality.causal_context import Dot
from kvctl_node.causality.dvvset import StoredObject
from tests.simulation.world.violation import Violation


class TypedDots:
    """Every subtotal and set element that a node has committed."""

    def __init__(self) -> None:
        self._values: dict[bytes, dict[Dot, bytes | None]] = defaultdict(dict)
        self._superseded_on: dict[tuple[bytes, Dot], set[str]] = defaultdict(set)

    def on_commit(self, node: str, key: bytes, stored: StoredObject) -> None:
        """Check that a record reuses no dot, and note which dots it has superseded."""
        stored.check_invariants()
        values = self._values[key]
        alive = {sibling.dot: sibling.value for sibling in stored.siblings}
        for dot, value in alive.items():
            if values.setdefault(dot, value) != value:
                raise Violation(2, key, f"{dot} identifies {values[dot]} and {value}")
        for dot in values.keys() - alive.keys():
            if stored.context.covers(*dot):
                self._superseded_on[key, dot].add(node)

    def check_final_state(
        self, key: bytes, stored: StoredObject, destroyed: Set[str], retired: Set[str]
    ) -> None:
        """Check that the converged record holds nothing that an intact disk had superseded.

        A retired node may have handed an unacknowledged write to only one replica, so it does not
        count if a destroyed disk had the write too.
        """
        for sibling in stored.siblings:
            nodes = self._superseded_on[key, sibling.dot]
            if nodes & destroyed:
                nodes = nodes - destroyed - retired
            if sibling.type and nodes:
                raise Violation(8, key, f"{sibling} survives, but {sorted(nodes)} superseded it")
