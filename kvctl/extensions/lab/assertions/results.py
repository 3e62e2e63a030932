"""Metrics for what clients were told, and for the value of a key after the cluster converges."""

from collections.abc import Callable

from kvctl.extensions.lab.assertions.convergence import MetricValue, converged_metric
from kvctl.extensions.lab.steps.record_text import format_bytes, format_record, join_names
from kvctl.extensions.lab.steps.traced_cluster import TracedCluster
from kvctl.text.plural import pluralize
from kvctl_node.causality.crdt import elements_of, parse_integer, total_of
from kvctl_node.causality.dvvset import StoredObject, ValueType, encode_object
from kvctl_node.causality.register import is_proposal, to_proposal
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientUpdate, Failed, PutDone, UpdateOperation

# ---------------------------------------------------------------- replies


def acknowledged(cluster: TracedCluster, key: str, _: str) -> MetricValue:
    writes = cluster.log.writes(key.encode())
    count = sum(isinstance(write.reply, PutDone) for write in writes)
    return MetricValue(count, f"{key} has {pluralize(count, 'acknowledged write')}")


def failures(kind: FailureKind, outcome: str) -> Callable[[TracedCluster, str, str], MetricValue]:
    """Return a metric function that counts the writes that failed with `kind`."""

    def count(cluster: TracedCluster, key: str, _: str) -> MetricValue:
        writes = cluster.log.writes(key.encode())
        number = sum(isinstance(item.reply, Failed) and item.reply.kind == kind for item in writes)
        return MetricValue(number, f"{pluralize(number, 'write')} of {key} {outcome}")

    return count


def repeated_totals(cluster: TracedCluster, key: str, _: str) -> MetricValue:
    totals = [
        int(write.reply.result)
        for write in cluster.log.writes(key.encode())
        if isinstance(write.request, ClientUpdate)
        and write.request.operation == UpdateOperation.INCREMENT
        and isinstance(write.reply, PutDone)
    ]
    returned = join_names(map(str, totals)) if totals else "no totals"
    return MetricValue(len(totals) - len({*totals}), f"the increments of {key} returned {returned}")


# ---------------------------------------------------------------- the converged value


def integer_value(stored: StoredObject) -> int | None:
    """Return a counter's total or a plain integer, 0 for a missing key, and otherwise None."""
    if len(stored.versions) != 1:
        return None if stored.versions else 0
    [version] = stored.versions
    if version.type is ValueType.COUNTER:
        return total_of(stored.siblings)
    return parse_integer(version.value or b"") if version.type is ValueType.VALUE else None


def _describe(key: str, stored: StoredObject) -> str:
    if not stored.versions:
        return f"{key} does not exist"
    return f"the replicas hold {key} = {format_record(encode_object(stored))}"


@converged_metric
def total(_: TracedCluster, key: str, stored: StoredObject, __: str) -> MetricValue:
    number, state = integer_value(stored), _describe(key, stored)
    return MetricValue(number, f"{state}, which is not an integer" if number is None else state)


@converged_metric
def size(_: TracedCluster, key: str, stored: StoredObject, __: str) -> MetricValue:
    if any(version.type is not ValueType.SET for version in stored.versions):
        return MetricValue(None, f"{_describe(key, stored)}, which is not a set")
    return MetricValue(len(elements_of(stored.siblings)), _describe(key, stored))


@converged_metric
def has_value(_: TracedCluster, key: str, stored: StoredObject, value: str) -> MetricValue:
    values = elements_of(stored.siblings) | {
        b"%d" % total_of(stored.siblings) if version.type is ValueType.COUNTER else version.value
        for version in stored.versions
    }
    return MetricValue(value.encode() in values, _describe(key, stored))


@converged_metric
def revision(cluster: TracedCluster, key: str, stored: StoredObject, _: str) -> MetricValue:
    if not cluster.is_linearizable(key.encode()):
        return MetricValue(None, f"{key} is not a linearizable key")
    number = to_proposal(stored).revision if stored.versions and is_proposal(stored) else 0
    return MetricValue(number, _describe(key, stored))


@converged_metric
def survivors(cluster: TracedCluster, key: str, stored: StoredObject, _: str) -> MetricValue:
    is_removed = {
        element: write.request.operation == UpdateOperation.REMOVE
        and isinstance(write.reply, PutDone)
        for write in cluster.log.writes(key.encode())
        if isinstance(write.request, ClientUpdate) and not write.is_rejected
        for element in write.request.elements
    }
    found = [
        format_bytes(item) for item in sorted(elements_of(stored.siblings)) if is_removed.get(item)
    ]
    if not found:
        return MetricValue(0, f"{key} has no element whose last update was a remove")
    return MetricValue(len(found), f"{key} still has {join_names(found)} after the remove")
