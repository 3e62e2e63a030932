"""The metrics that assertions can test, each reported with an explanation of its value.

As in `kvctl check`, some metrics are defined only after the cluster converges: every node is
running, no link is cut, no data is in flight, and all primary replicas of the key agree. Until
then, every assertion about such a metric fails.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from kvctl.check.guarantees import Guarantee
from kvctl.cluster.node_selectors import check_names
from kvctl.lab.assertions.checkers import describe, judge
from kvctl.lab.steps.message_labels import HINTS, MERKLE, REQUESTS, copy_text, listed
from kvctl.lab.steps.traced_cluster import WatchedCluster
from kvctl.text.plural import counted
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.protocol.client_messages import ClientPut
from kvctl_node.ring.partitioner import partition_of


class Measured(NamedTuple):
    """The value of a metric, and a clause that explains it."""

    number: float | None
    """The value, or None if the cluster has not converged yet."""
    why: str


class Measure(NamedTuple):
    """The definition of a metric: its syntax, help summary and implementation."""

    usage: str
    summary: str
    take: Callable[[WatchedCluster, str, str], Measured]
    """Takes the cluster, the argument in parentheses, and the node after `by` (or "")."""

    is_final: bool = False
    """True if the metric is defined only after the cluster converges."""

    @property
    def word(self) -> str:
        return self.usage.partition("(")[0]

    @property
    def is_of_node(self) -> bool:
        """True if the metric's argument is a node, False if it is a key."""
        return "(NODE)" in self.usage

    @property
    def takes_witness(self) -> bool:
        return "[by NODE]" in self.usage


# ---------------------------------------------------------------- client-visible metrics


_ANOMALIES: Final = {
    Guarantee.DURABILITY: "lost writes",
    Guarantee.DELETES: "resurrected values",
    Guarantee.RECENCY: "stale reads",
    Guarantee.MONOTONIC_READS: "non-monotonic reads",
}


def _violations(guarantee: Guarantee) -> Callable[[WatchedCluster, str, str], Measured]:
    """Return a metric function that counts violations of a guarantee at any point in a run."""

    def count(cluster: WatchedCluster, key: str, _: str) -> Measured:
        return _judged(cluster, key, guarantee, {})

    return count


def _final_violations(guarantee: Guarantee) -> Callable[[WatchedCluster, str, str], Measured]:
    """Return a metric function that counts violations in the converged state."""

    def count(cluster: WatchedCluster, key: str, _: str) -> Measured:
        reason = _unsettled(cluster, key.encode())
        if reason:
            return Measured(None, reason)
        return _judged(cluster, key, guarantee, _copies(cluster, key.encode()))

    return count


def _judged(
    cluster: WatchedCluster, key: str, guarantee: Guarantee, finals: dict[str, bytes]
) -> Measured:
    finding = judge(cluster.log, key.encode(), guarantee, finals)
    if not finding.violations:
        return Measured(0, f"no {_ANOMALIES[guarantee]} of {key} detected")
    return Measured(finding.violated, describe(finding.violations[0]))


def _copies(cluster: WatchedCluster, key: bytes) -> dict[str, bytes]:
    """Return the encoded record that each primary replica stores for a key."""
    primaries = cluster.ring.owners_of(partition_of(key, cluster.config.partitions))
    return {name: cluster.copy_at(name, key) for name in primaries}


def _unsettled(cluster: WatchedCluster, key: bytes) -> str:
    """Return a clause that explains why a key has not converged, or "" if it has."""
    for host in cluster.hosts.values():
        if host.node is None and not host.retired:
            return f"{host.name} is down"
    if cluster.faults:
        return "some links are still cut"
    waiting = [flight for flight in cluster.air.flights if flight.told.kind.group in _CARRYING]
    if waiting:
        return f"{waiting[0].name} is still in flight"
    for host in cluster.hosts.values():
        if key in host.storage.hints.by_key():
            return f"{host.name} still holds a hint"
        if host.node is not None and host.node.parts.replica.unproven:
            return f"{host.name} is still rebuilding (try `settle 10s`)"
    records = _copies(cluster, key)
    if len(set(records.values())) > 1:
        descriptions = [f"{name} has {copy_text(content)}" for name, content in records.items()]
        return f"the replicas differ ({', '.join(descriptions)})"
    return ""


_CARRYING = (REQUESTS, HINTS, MERKLE)
"""The message groups that can carry records."""


def _siblings(cluster: WatchedCluster, key: str, _: str) -> Measured:
    max_count, reason = 0, f"no node stores {key}"
    for name in cluster.hosts:
        content = cluster.copy_at(name, key.encode())
        count = len(decode_object(content).versions) if content else 0
        if count > max_count:
            max_count, reason = count, f"{name} has {key} = {copy_text(content)}"
    return Measured(max_count, reason)


def _clients(cluster: WatchedCluster, key: str, _: str) -> Measured:
    writers = dict.fromkeys(
        logged.client
        for logged in cluster.log.requests
        if isinstance(logged.request, ClientPut) and logged.request.key == key.encode()
    )
    return Measured(len(writers), f"{listed(writers or ['no client'])} wrote {key}")


# ---------------------------------------------------------------- failure detection metrics


def _believing_down(cluster: WatchedCluster, name: str) -> list[str]:
    """Return the running nodes that consider `name` down."""
    observers = []
    for observer in cluster.running():
        if observer != name:
            now = cluster.now_of(cluster.hosts[observer])
            liveness = cluster.node(observer).beliefs(now).get(name)
            if liveness is not None and liveness.state == "down":
                observers.append(observer)
    return observers


def _down(cluster: WatchedCluster, name: str, witness: str) -> Measured:
    observers = [node for node in _believing_down(cluster, name) if witness in ("", node)]
    if witness and not observers:
        return Measured(0, f"{witness} does not consider {name} down")
    return Measured(len(observers), _considered_down(name, observers))


def _considered_down(name: str, observers: list[str]) -> str:
    return f"{listed(observers)} {'consider' if len(observers) > 1 else 'considers'} {name} down"


def _runs(cluster: WatchedCluster, name: str, _: str) -> Measured:
    is_running = cluster.hosts[name].node is not None
    return Measured(is_running, f"{name} is {'running' if is_running else 'down'}")


def _unnoticed(cluster: WatchedCluster, name: str, _: str) -> Measured:
    if cluster.hosts[name].node is not None:
        return Measured(0, f"{name} is running")
    dead = [other for other in cluster.hosts if other != name and cluster.hosts[other].node is None]
    if dead:
        return Measured(0, f"{listed(dead)} must be running to observe {name}")
    observers = _believing_down(cluster, name)
    if observers:
        return Measured(0, _considered_down(name, observers))
    seconds = cluster.time_s - cluster.hosts[name].ended_s
    return Measured(
        round(seconds, 3), f"{name} crashed {seconds:.0f}s ago and has not been marked down"
    )


def _late_hints(cluster: WatchedCluster, name: str, _: str) -> Measured:
    """Count the hinted writes that predate a node's disk wipe but were delivered after it."""
    disk, wiped_ms, late = None, 0, 0
    for event in cluster.node_events:
        if event.kind == "node_started" and event.node == name:
            if disk not in (None, event.fields["storage_uuid"]):
                wiped_ms = event.at_ms
            disk = event.fields["storage_uuid"]
        elif event.kind == "hint_delivered" and event.fields["target"] == name:
            keys = event.fields["keys"]
            late += sum(_last_written_ms(cluster, key) < wiped_ms for key in keys)
    if not late:
        reason = (
            "has received no hints from before the wipe" if wiped_ms else "has its original disk"
        )
        return Measured(0, f"{name} {reason}")
    return Measured(late, f"{name} received {counted(late, 'hint')} from before its disk was wiped")


def _last_written_ms(cluster: WatchedCluster, key: str) -> int:
    written = [
        logged.at_ms
        for logged in cluster.log.requests
        if isinstance(logged.request, ClientPut) and logged.request.key == key.encode()
    ]
    return max(written, default=0)


MEASURES: Final[dict[str, Measure]] = {
    metric.word: metric
    for metric in (
        Measure("siblings(KEY)", "the most versions of the key on any one node", _siblings),
        Measure(
            "lost(KEY)",
            "acknowledged writes that are missing after the cluster converges",
            _final_violations(Guarantee.DURABILITY),
            is_final=True,
        ),
        Measure(
            "back(KEY)",
            "deleted or overwritten values that have reappeared after the cluster converges",
            _final_violations(Guarantee.DELETES),
            is_final=True,
        ),
        Measure(
            "old(KEY)",
            "stale reads: reads that missed a previously acknowledged write",
            _violations(Guarantee.RECENCY),
        ),
        Measure(
            "backwards(KEY)",
            "non-monotonic reads: reads older than an earlier read by the same client",
            _violations(Guarantee.MONOTONIC_READS),
        ),
        Measure("clients(KEY)", "clients that wrote the key", _clients),
        Measure("down(NODE) [by NODE]", "nodes that consider the node down", _down),
        Measure("runs(NODE)", "1 if the node is running, otherwise 0", _runs),
        Measure(
            "unnoticed(NODE)",
            "seconds since the node crashed, if all others are running and none considers it down",
            _unnoticed,
        ),
        Measure(
            "late-hints(NODE)",
            "hints written before the node's disk was wiped and delivered afterward",
            _late_hints,
        ),
    )
}
"""Metric definitions by name."""


def measure(cluster: WatchedCluster, word: str, about: str, witness: str) -> Measured:
    """Compute a metric. Raise `StoreError` if an argument names an unknown node."""
    metric = MEASURES[word]
    names = [about] if metric.is_of_node else []
    check_names(list(cluster.hosts), [*names, *([witness] if witness else [])])
    return metric.take(cluster, about, witness)
