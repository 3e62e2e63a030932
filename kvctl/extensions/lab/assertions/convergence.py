"""The value of a metric, and the test for whether the replicas of a key have converged."""

from collections.abc import Callable
from typing import NamedTuple

from kvctl.extensions.lab.steps.message_labels import HINTS, MERKLE, REQUESTS
from kvctl.extensions.lab.steps.record_text import format_record
from kvctl.extensions.lab.steps.traced_cluster import TracedCluster
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import StoredObject, decode_object
from kvctl_node.causality.expiry import hide_expired
from kvctl_node.ring.partitioner import partition_of


class MetricValue(NamedTuple):
    """The value of a metric, and a clause that explains it."""

    number: float | None
    """The value, or None if the metric is undefined in the current state."""
    reason: str
    awaits_convergence: bool = False
    """True if the metric is undefined because the cluster has not converged yet."""


def converged_metric(
    compute: Callable[[TracedCluster, str, StoredObject, str], MetricValue],
) -> Callable[[TracedCluster, str, str], MetricValue]:
    """Return a metric function that passes a key's converged record to `compute`."""

    def measure(cluster: TracedCluster, key: str, argument: str) -> MetricValue:
        if reason := convergence_blocker(cluster, key.encode()):
            return MetricValue(None, reason, awaits_convergence=True)
        content, *_ = primary_records(cluster, key.encode()).values()
        visible = content and hide_expired(content, cluster.wall_ms)
        return compute(cluster, key, decode_record(visible), argument)

    return measure


def decode_record(content: bytes) -> StoredObject:
    """Decode a record, which is b"" for a missing key."""
    return decode_object(content) if content else StoredObject(EMPTY_CONTEXT)


def primary_records(cluster: TracedCluster, key: bytes) -> dict[str, bytes]:
    """Return the encoded record that each primary replica stores for a key."""
    primaries = cluster.ring.owners_of(partition_of(key, cluster.config.partitions))
    return {name: cluster.stored_content(name, key) for name in primaries}


def convergence_blocker(cluster: TracedCluster, key: bytes) -> str:
    """Explain why the replicas of a key have not converged yet.

    Return a clause for use in a sentence, or "" if they have converged.
    """
    for host in cluster.hosts.values():
        if host.node is None and not host.retired:
            return f"{host.name} is down"
    if cluster.faults:
        return "some links are still cut"
    waiting = [
        flight for flight in cluster.in_flight.flights if flight.label.kind.group in _DATA_GROUPS
    ]
    if waiting:
        return f"{waiting[0].name} is still in flight"
    for host in cluster.hosts.values():
        if key in host.storage.hints.by_key():
            return f"{host.name} still has an undelivered hint"
        if host.node is not None and host.node.parts.authority.rebuilding:
            return f"{host.name} is still rebuilding (try `settle 10s`)"
    records = primary_records(cluster, key)
    if len(set(records.values())) > 1:
        descriptions = [f"{name} has {format_record(content)}" for name, content in records.items()]
        return f"the replicas differ ({', '.join(descriptions)})"
    return ""


_DATA_GROUPS = (REQUESTS, HINTS, MERKLE)
"""The message groups that can carry records."""
