"""The metrics that assertions can test, each reported with an explanation of its value.

As in `kvctl check`, some metrics are defined only after the cluster converges: every node is
running, no link is cut, no data is in flight, and all primary replicas of the key agree. Until
then, every assertion about such a metric fails.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from kvctl.engine.node_selectors import check_names
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.lab.assertions import results
from kvctl.extensions.lab.assertions.checkers import check_guarantee, describe
from kvctl.extensions.lab.assertions.convergence import (
    MetricValue,
    converged_metric,
    primary_records,
)
from kvctl.extensions.lab.assertions.update_checkers import check_updates
from kvctl.extensions.lab.steps.record_text import format_record, join_names
from kvctl.extensions.lab.steps.traced_cluster import TracedCluster
from kvctl.text.plural import pluralize
from kvctl_node.causality.dvvset import StoredObject, decode_object
from kvctl_node.causality.expiry import hide_expired
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientPut, ClientUpdate
from kvctl_node.protocol.events import HintDelivered, NodeStarted


class AssertionMetric(NamedTuple):
    """The definition of a metric: its syntax, help summary and implementation."""

    usage: str
    summary: str
    compute: Callable[[TracedCluster, str, str], MetricValue]
    """Takes the cluster, the key or node, and the VALUE or the node after `by` (or "")."""

    needs_convergence: bool = False
    """True if the metric is defined only after the cluster converges."""

    @property
    def name(self) -> str:
        return self.usage.partition("(")[0]

    @property
    def takes_node(self) -> bool:
        """True if the metric's argument is a node, False if it is a key."""
        return "(NODE)" in self.usage

    @property
    def takes_value(self) -> bool:
        return ", VALUE)" in self.usage

    @property
    def takes_observer(self) -> bool:
        return "[by NODE]" in self.usage


# ---------------------------------------------------------------- client-visible metrics


_ANOMALIES: Final = {
    Guarantee.DURABILITY: "lost writes",
    Guarantee.DELETES: "resurrected values",
    Guarantee.RECENCY: "stale reads",
    Guarantee.MONOTONIC_READS: "non-monotonic reads",
}


def _violations(guarantee: Guarantee) -> Callable[[TracedCluster, str, str], MetricValue]:
    """Return a metric function that counts violations of a guarantee at any point in a run."""

    def count(cluster: TracedCluster, key: str, _: str) -> MetricValue:
        return _count_violations(cluster, key, guarantee, None)

    return count


def _final_violations(guarantee: Guarantee) -> Callable[[TracedCluster, str, str], MetricValue]:
    """Return a metric function that counts violations in the converged state."""

    def count(cluster: TracedCluster, key: str, final: StoredObject, _: str) -> MetricValue:
        return _count_violations(cluster, key, guarantee, final)

    return converged_metric(count)


def _count_violations(
    cluster: TracedCluster, key: str, guarantee: Guarantee, final: StoredObject | None
) -> MetricValue:
    writes = cluster.log.writes(key.encode())
    none_found = f"no {_ANOMALIES[guarantee]} of {key} detected"
    if any(write.request.expires_ms is not None for write in writes):
        # The checkers model a register, so they would report an expiry as a lost write.
        return MetricValue(None, f"{key} cannot be checked because it was written with a TTL")
    if any(isinstance(write.request, ClientUpdate) and not write.is_rejected for write in writes):
        found = check_updates(cluster.log, key.encode(), guarantee, final)
        if found is not None:
            return MetricValue(len(found), found[0] if found else none_found)
        if guarantee is Guarantee.MONOTONIC_READS:
            return MetricValue(None, f"{key} was updated with `incr` or `set`")
        return MetricValue(None, f"{key} was written as more than one type")
    finals = {} if final is None else primary_records(cluster, key.encode())
    finding = check_guarantee(cluster.log, key.encode(), guarantee, finals)
    if not finding.violations:
        return MetricValue(0, none_found)
    return MetricValue(finding.violated, describe(finding.violations[0]))


def _siblings(cluster: TracedCluster, key: str, _: str) -> MetricValue:
    max_count, reason = 0, f"no node stores {key}"
    for name in cluster.hosts:
        content = cluster.stored_content(name, key.encode())
        count = (
            len(decode_object(hide_expired(content, cluster.wall_ms)).versions) if content else 0
        )
        if count > max_count:
            max_count, reason = count, f"{name} has {key} = {format_record(content)}"
    return MetricValue(max_count, reason)


def _clients(cluster: TracedCluster, key: str, _: str) -> MetricValue:
    writers = dict.fromkeys(
        logged.client
        for logged in cluster.log.requests
        if isinstance(logged.request, ClientPut) and logged.request.key == key.encode()
    )
    return MetricValue(len(writers), f"{join_names(writers or ['no client'])} wrote {key}")


# ---------------------------------------------------------------- failure detection metrics


def _nodes_reporting_down(cluster: TracedCluster, name: str) -> list[str]:
    """Return the running nodes that consider `name` down."""
    observers = []
    for observer in cluster.running():
        if observer != name:
            now = cluster.host_time(cluster.hosts[observer])
            liveness = cluster.node(observer).liveness_view(now).get(name)
            if liveness is not None and liveness.state == "down":
                observers.append(observer)
    return observers


def _down(cluster: TracedCluster, name: str, observer: str) -> MetricValue:
    observers = [node for node in _nodes_reporting_down(cluster, name) if observer in ("", node)]
    if observer and not observers:
        return MetricValue(0, f"{observer} does not consider {name} down")
    return MetricValue(len(observers), _considered_down(name, observers))


def _considered_down(name: str, observers: list[str]) -> str:
    return (
        f"{join_names(observers)} {'consider' if len(observers) > 1 else 'considers'} {name} down"
    )


def _runs(cluster: TracedCluster, name: str, _: str) -> MetricValue:
    is_running = cluster.hosts[name].node is not None
    return MetricValue(is_running, f"{name} is {'running' if is_running else 'down'}")


def _unnoticed(cluster: TracedCluster, name: str, _: str) -> MetricValue:
    if cluster.hosts[name].node is not None:
        return MetricValue(0, f"{name} is running")
    dead = [other for other in cluster.hosts if other != name and cluster.hosts[other].node is None]
    if dead:
        return MetricValue(0, f"{join_names(dead)} must be running to observe {name}")
    observers = _nodes_reporting_down(cluster, name)
    if observers:
        return MetricValue(0, _considered_down(name, observers))
    seconds = cluster.time_s - cluster.hosts[name].ended_s
    return MetricValue(
        round(seconds, 3), f"{name} crashed {seconds:.0f}s ago and has not been marked down"
    )


def _late_hints(cluster: TracedCluster, name: str, _: str) -> MetricValue:
    """Count the hinted writes that predate a node's disk wipe but were delivered after it."""
    disk, wiped_ms, late = None, 0, 0
    for event in cluster.node_events:
        if isinstance(event, NodeStarted) and event.node == name:
            if disk not in (None, event.storage_uuid):
                wiped_ms = event.at_ms
            disk = event.storage_uuid
        elif isinstance(event, HintDelivered) and event.target == name:
            keys = event.keys or ()
            late += sum(_last_written_ms(cluster, key) < wiped_ms for key in keys)
    if not late:
        reason = (
            "has received no hints created before its disk was wiped"
            if wiped_ms
            else "has not had its disk wiped"
        )
        return MetricValue(0, f"{name} {reason}")
    return MetricValue(
        late, f"{name} received {pluralize(late, 'hint')} created before its disk was wiped"
    )


def _last_written_ms(cluster: TracedCluster, key: str) -> int:
    written = [
        logged.at_ms
        for logged in cluster.log.requests
        if isinstance(logged.request, ClientPut) and logged.request.key == key.encode()
    ]
    return max(written, default=0)


METRICS: Final[dict[str, AssertionMetric]] = {
    metric.name: metric
    for metric in (
        AssertionMetric(
            "siblings(KEY)", "the largest number of versions of the key on any node", _siblings
        ),
        AssertionMetric(
            "lost(KEY)",
            "acknowledged writes that are missing after the cluster converges",
            _final_violations(Guarantee.DURABILITY),
            needs_convergence=True,
        ),
        AssertionMetric(
            "back(KEY)",
            "deleted or overwritten values that have reappeared after the cluster converges",
            _final_violations(Guarantee.DELETES),
            needs_convergence=True,
        ),
        AssertionMetric(
            "old(KEY)",
            "stale reads, which missed a previously acknowledged write",
            _violations(Guarantee.RECENCY),
        ),
        AssertionMetric(
            "backwards(KEY)",
            "non-monotonic reads, which returned an older value than the client's earlier read",
            _violations(Guarantee.MONOTONIC_READS),
        ),
        AssertionMetric("clients(KEY)", "clients that wrote the key", _clients),
        AssertionMetric(
            "acked(KEY)", "acknowledged writes, deletes and updates", results.acknowledged
        ),
        AssertionMetric(
            "failed-conditions(KEY)",
            "writes that were rejected because their condition did not hold",
            results.failures(FailureKind.CONDITION_FAILED, "failed a condition"),
        ),
        AssertionMetric(
            "unavailable(KEY)",
            "writes that were rejected for lack of a quorum",
            results.failures(FailureKind.UNAVAILABLE, "found no quorum"),
        ),
        AssertionMetric(
            "indeterminate(KEY)",
            "writes whose outcome was reported as unknown",
            results.failures(FailureKind.INDETERMINATE, "had an unknown outcome"),
        ),
        AssertionMetric(
            "repeated(KEY)",
            "increments that returned the same total as an earlier one",
            results.repeated_totals,
        ),
        AssertionMetric(
            "has(KEY, VALUE)",
            "1 if the converged key has this value, sibling or set element, otherwise 0",
            results.has_value,
            needs_convergence=True,
        ),
        AssertionMetric(
            "total(KEY)",
            "the counter's total, or the key's integer value, after the cluster converges",
            results.total,
            needs_convergence=True,
        ),
        AssertionMetric(
            "elements(KEY)",
            "elements in the set after the cluster converges",
            results.size,
            needs_convergence=True,
        ),
        AssertionMetric(
            "survivors(KEY)",
            "elements in the converged set whose last update was an acknowledged remove",
            results.survivors,
            needs_convergence=True,
        ),
        AssertionMetric(
            "revision(KEY)",
            "the revision of a linearizable key after the cluster converges",
            results.revision,
            needs_convergence=True,
        ),
        AssertionMetric("down(NODE) [by NODE]", "nodes that consider the node down", _down),
        AssertionMetric("runs(NODE)", "1 if the node is running, otherwise 0", _runs),
        AssertionMetric(
            "unnoticed(NODE)",
            "seconds since the node crashed, if all other nodes are up and none has marked it down",
            _unnoticed,
        ),
        AssertionMetric(
            "late-hints(NODE)",
            "hints created before the node's disk was wiped and delivered afterward",
            _late_hints,
        ),
    )
}
"""Metric definitions by name."""


def measure(
    cluster: TracedCluster, name: str, subject: str, observer: str, value: str = ""
) -> MetricValue:
    """Compute a metric. Raise `StoreError` if an argument names an unknown node."""
    metric = METRICS[name]
    names = [subject] if metric.takes_node else []
    check_names(list(cluster.hosts), [*names, *([observer] if observer else [])])
    return metric.compute(cluster, subject, observer or value)
