"""A test helper for copying, moving and removing a kvctl home."""

from pathlib import Path

from kvctl.api import Cluster
from kvctl.client import Client, connect
from kvctl.engine.up_options import UpOptions
from kvctl.processes.discovery import NodeProcess, find_nodes


class ShopHome:
    """A home directory with a cluster named "shop". Tests may replace the directory's contents."""

    def __init__(self, path: Path, nodes: int) -> None:
        self.path = path
        self.nodes = nodes
        self.shop = Cluster(name="shop", home=path)
        self.cluster = path / "clusters" / "shop"

    def up(self) -> tuple[str, ...]:
        """Start the cluster and return its announcements."""
        return self.shop.up(UpOptions(nodes=self.nodes)).announcements

    def connect(self) -> Client:
        return connect("shop", home=self.path)

    def processes(self) -> list[NodeProcess]:
        """Return the node processes that were started for this cluster directory."""
        return [node for node in find_nodes() if node.directory == self.cluster]

    def states(self) -> list[str]:
        return [node.state for node in self.shop.status().nodes]

    def rebuilds(self) -> int:
        """Return the number of rebuilds that the nodes have started."""
        logs = self.cluster.glob("nodes/*/events.jsonl")
        return sum(log.read_text().count('"rebuild_started"') for log in logs)
