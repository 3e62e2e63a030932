"""The running nodes of a run, for those who only look: what kvctl asks of real nodes.

To look takes no turn of a node, so a run is the same whether somebody watches or not.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec

from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.lab.steps.traced_cluster import WatchedCluster
from kvctl_node.ports import Instant
from kvctl_node.protocol.admin_messages import FAULTS, FaultsAnswer
from kvctl_node.protocol.client_messages import AdminDone, ClientAdmin, Failed
from kvctl_node.protocol.status import NodeSnapshot


class LabConnections:
    """Answers at once, in the place of `AdminConnections`."""

    def __init__(self, cluster: WatchedCluster) -> None:
        self._cluster = cluster

    def ask(
        self, requests: Mapping[str, ClientAdmin], *, timeout_s: float, waits_for_start: bool
    ) -> dict[str, AdminDone | Failed]:
        """The answers of those that run."""
        awake = self._cluster.awake()
        return {name: self._answer(name, one) for name, one in requests.items() if name in awake}

    def _answer(self, name: str, request: ClientAdmin) -> AdminDone | Failed:
        """Faults are no matter of a node's core, and here they are the network's."""
        if request.command == FAULTS.name:
            return AdminDone(0, msgspec.to_builtins(FaultsAnswer(self._cluster.faults_at(name))))
        return self._cluster.node(name).admin.run(request, self._now_at(name))

    def ask_status(self, names: Iterable[str], *, timeout_s: float) -> dict[str, NodeSnapshot]:
        """What those that run say of themselves."""
        awake = [name for name in names if name in self._cluster.awake()]
        return {name: self._cluster.node(name).snapshot(self._now_at(name)) for name in awake}

    def _now_at(self, name: str) -> Instant:
        return self._cluster.now_of(self._cluster.hosts[name])


class LabNodes(NodeCommands):
    """The same questions as to the nodes of a real cluster."""

    def __init__(self, cluster: WatchedCluster) -> None:
        self.names = cluster.config.names
        self.centers = {spec.name: spec.dc for spec in cluster.config.nodes}
        self.connections = LabConnections(cluster)  # type: ignore[assignment]
        self._timeout_s = 0.0
