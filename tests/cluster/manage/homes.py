"""A home with one cluster, which may be copied, moved or removed."""

from __future__ import annotations

from pathlib import Path

from kvctl.api import Cluster
from kvctl.client import Client, connect
from kvctl.cluster.config.up_options import UpOptions
from kvctl.cluster.processes.discovery import NodeProcess, find_nodes


class Home:
    """In its place others may come to lie."""

    def __init__(self, path: Path, nodes: int) -> None:
        self.path = path
        self.nodes = nodes
        self.shop = Cluster(name="shop", home=path)
        self.cluster = path / "clusters" / "shop"

    def up(self) -> tuple[str, ...]:
        """What it announces."""
        return self.shop.up(UpOptions(nodes=self.nodes)).announcements

    def connect(self) -> Client:
        return connect("shop", home=self.path)

    def processes(self) -> list[NodeProcess]:
        """Those that were started for this place."""
        return [node for node in find_nodes() if node.directory == self.cluster]

    def states(self) -> list[str]:
        return [node.state for node in self.shop.status().nodes]

    def rebuilds(self) -> int:
        """How many there were so far."""
        logs = self.cluster.glob("nodes/*/events.jsonl")
        return sum(log.read_text().count('"rebuild_started"') for log in logs)
