"""Read-only admin queries to the simulated nodes, with the interface used for real nodes.

A query does not run a turn on the node, so observing a run never changes its outcome.
"""

from collections.abc import Iterable, Mapping

import msgspec

from kvctl.client.arguments import check_key
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.engine.key_copies import KeyCopies, Reading
from kvctl.engine.reports import DEAD, PAUSED, UP
from kvctl.extensions.lab.steps.traced_cluster import TracedCluster
from kvctl_node.core.admin.records import read_disk_copy
from kvctl_node.ports import Instant
from kvctl_node.protocol.admin_messages import FAULTS, FaultsAnswer
from kvctl_node.protocol.client_messages import AdminDone, ClientAdmin, Failed
from kvctl_node.protocol.status import NodeSnapshot


class LabConnections:
    """A synchronous, in-process substitute for `AdminConnections`."""

    def __init__(self, cluster: TracedCluster) -> None:
        self._cluster = cluster

    def query(
        self, requests: Mapping[str, ClientAdmin], *, timeout_s: float, waits_for_start: bool
    ) -> dict[str, AdminDone | Failed]:
        """Return the responses of the nodes that are running and not paused."""
        responsive = self._cluster.responsive_nodes()
        return {
            name: self._respond(name, request)
            for name, request in requests.items()
            if name in responsive
        }

    def _respond(self, name: str, request: ClientAdmin) -> AdminDone | Failed:
        """Run an admin request on a node.

        Fault queries are handled here, because faults belong to the simulated network and not to
        the node's core.
        """
        if request.command == FAULTS.name:
            return AdminDone(0, msgspec.to_builtins(FaultsAnswer(self._cluster.faults_at(name))))
        return self._cluster.node(name).admin.run(request, self._node_time(name))

    def query_status(self, names: Iterable[str], *, timeout_s: float) -> dict[str, NodeSnapshot]:
        """Return status snapshots of the named nodes that are running and not paused."""
        responsive = [name for name in names if name in self._cluster.responsive_nodes()]
        return {
            name: self._cluster.node(name).snapshot(self._node_time(name)) for name in responsive
        }

    def _node_time(self, name: str) -> Instant:
        return self._cluster.host_time(self._cluster.hosts[name])


class LabAdminClient(AdminClient):
    """The admin client for a simulated cluster."""

    def __init__(self, cluster: TracedCluster) -> None:
        self.names = cluster.config.names
        self.dcs = {spec.name: spec.dc for spec in cluster.config.nodes}
        self.connections = LabConnections(cluster)  # type: ignore[assignment]
        self._timeout_s = 0.0


def read_copies(cluster: TracedCluster, key: bytes) -> KeyCopies:
    """Compare a key's records on the simulated disks, including those of paused nodes."""
    check_key(key, cluster.config.limits.key_bytes_max)
    partition = cluster.ring.partition_of(key)
    readings = {}
    for name in cluster.config.names:
        host = cluster.hosts[name]
        state = DEAD if host.node is None else PAUSED if host.paused else UP
        readings[name] = Reading(state, read_disk_copy(host.storage, partition, key))
    return KeyCopies(cluster.config, key, readings, cluster.wall_ms)
