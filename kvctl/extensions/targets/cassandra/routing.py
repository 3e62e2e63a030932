"""The choice of the client's data center, and of the coordinators for a request."""

import random
from typing import Any

from cassandra.cluster import Session
from cassandra.policies import DCAwareRoundRobinPolicy, HostDistance, TokenAwarePolicy

from kvctl.extensions.targets.cassandra.connect_errors import handshake_error


class RandomReplicaPolicy(TokenAwarePolicy):  # type: ignore[misc]  # the driver has no types
    """Route a request to the key's replicas in random order, then to the other local nodes.

    Always starting at the first replica would hide stale data on the others. The driver's
    `shuffle_replicas` shuffles a list that all requests share, so a plan that is still in use can
    repeat one replica and skip another.
    """

    @property
    def local_dc(self) -> str:
        return str(self._child_policy.local_dc)

    def make_query_plan(self, working_keyspace: str | None = None, query: Any = None) -> Any:
        # Not a generator: the driver's retries advance it from different threads.
        hosts = list(self._child_policy.make_query_plan(working_keyspace, query))
        key = None if query is None else query.routing_key
        if key is None or not query.keyspace:
            return iter(hosts)
        replicas = set(self._cluster_metadata.get_replicas(query.keyspace, key))
        random.shuffle(hosts)
        return iter(sorted(hosts, key=replicas.__contains__, reverse=True))


class LocalDataCenterPolicy(DCAwareRoundRobinPolicy):  # type: ignore[misc]  # the driver has no types
    """Route requests to one data center, by default that of the first reachable contact point.

    The driver adopts the data center of the first node that it reaches, but would try the contact
    points in random order.
    """

    _contact_points: tuple[Any, ...] = ()
    """Empty while scylla-driver first connects, which it does before it calls `populate`."""

    def populate(self, cluster: Any, hosts: Any) -> None:
        super().populate(cluster, hosts)
        self._contact_points = tuple(hosts)

    def make_query_plan(self, working_keyspace: str | None = None, query: Any = None) -> Any:
        if not self.local_dc:
            return iter(self._contact_points)
        return super().make_query_plan(working_keyspace, query)


class AllDataCentersPolicy(LocalDataCenterPolicy):
    """Route requests to the local data center, but connect to all nodes so each can be queried."""

    def distance(self, host: Any) -> Any:
        is_local = super().distance(host) == HostDistance.LOCAL
        return HostDistance.LOCAL if is_local else HostDistance.REMOTE


def routing_policy(dc: str, *, all_dcs: bool = False) -> RandomReplicaPolicy:
    """Return a policy that routes requests to data center `dc`.

    If `dc` is empty, the policy uses the data center of the first reachable contact point.
    """
    return RandomReplicaPolicy((AllDataCentersPolicy if all_dcs else LocalDataCenterPolicy)(dc))


def describe_no_coordinator(session: Session) -> str:
    """Return the reason that a request could not be sent to any node."""
    cluster = session.cluster
    dc = cluster.profile_manager.default.load_balancing_policy.local_dc
    remote = {host.endpoint for host in cluster.metadata.all_hosts() if host.datacenter != dc}
    errors = cluster.connect_errors.copy().items()
    refusal = handshake_error({node: error for node, error in errors if node not in remote})
    servers = f"no server in data center {dc!r}" if remote else "no server"
    return f"{servers} is usable; {refusal.message}" if refusal else f"{servers} is reachable"
