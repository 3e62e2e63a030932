"""What the nodes of a Cassandra cluster report about themselves at one moment.

None always means unknown: the node did not respond, or it lacks the virtual table (Cassandra 4.0
has no `gossip_info`, `pending_hints` or `repairs`), or the user may not read that table.
"""

from collections.abc import Mapping
from typing import NamedTuple

from kvctl.engine.node_survey import NodeReport, PeerView
from kvctl.extensions.cassandra.token_ring import TokenRing


class ClusterSnapshot(NamedTuple):
    """The reports of all nodes, including those that are down or still joining."""

    taken_at_s: float
    """The time on the monotonic clock."""
    nodes: Mapping[str, NodeReport]
    ring: TokenRing

    def views_of(self, member: str) -> dict[str, PeerView]:
        """Return each node's view of `member`, by the name of the observing node."""
        return {
            name: node.gossip[member]
            for name, node in self.nodes.items()
            if node.gossip and member in node.gossip
        }

    def newest_view(self, member: str) -> PeerView | None:
        """Return the most recent gossip about `member` that any node has."""
        views = self.views_of(member).values()
        return max(views, key=lambda view: (view.generation, view.heartbeat), default=None)
