"""The numbers of a run that a claim can be about, each with what it comes from.

Some are known only once all has settled, as in `kvctl check`: every node runs, no link is cut,
nothing is under way, and all owners of the key hold the same. Until then no claim about them holds.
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
    """A number, and a clause that tells where it comes from."""

    number: float | None
    """None: nobody can know it yet."""
    why: str


class Measure(NamedTuple):
    """Something that can be counted."""

    usage: str
    summary: str
    take: Callable[[WatchedCluster, str, str], Measured]
    """From the cluster, what stands in the brackets, and who is named by `by`, if anybody."""

    is_final: bool = False
    """Whether it counts only once all has settled."""

    @property
    def word(self) -> str:
        return self.usage.partition("(")[0]

    @property
    def is_of_node(self) -> bool:
        """Whether a node stands in the brackets, and not a key."""
        return "(NODE)" in self.usage

    @property
    def takes_witness(self) -> bool:
        return "[by NODE]" in self.usage


# ---------------------------------------------------------------- what clients see


_ANOMALIES: Final = {
    Guarantee.DURABILITY: "lost writes",
    Guarantee.DELETES: "resurrected values",
    Guarantee.RECENCY: "stale reads",
    Guarantee.MONOTONIC_READS: "non-monotonic reads",
}


def _violations(guarantee: Guarantee) -> Callable[[WatchedCluster, str, str], Measured]:
    """How often a guarantee was broken, at any time."""

    def count(cluster: WatchedCluster, key: str, _: str) -> Measured:
        return _judged(cluster, key, guarantee, {})

    return count


def _final_violations(guarantee: Guarantee) -> Callable[[WatchedCluster, str, str], Measured]:
    """The same for a guarantee about what is left in the end."""

    def count(cluster: WatchedCluster, key: str, _: str) -> Measured:
        why = _unsettled(cluster, key.encode())
        if why:
            return Measured(None, why)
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
    """What the disk of each owner holds."""
    owners = cluster.ring.owners_of(partition_of(key, cluster.config.partitions))
    return {name: cluster.copy_at(name, key) for name in owners}


def _unsettled(cluster: WatchedCluster, key: bytes) -> str:
    """What may still change a key, as a clause; "" if nothing."""
    for host in cluster.hosts.values():
        if host.node is None and not host.retired:
            return f"{host.name} is down"
    if cluster.faults:
        return "some links are still cut"
    waiting = [one for one in cluster.air.flights if one.told.kind.group in _CARRYING]
    if waiting:
        return f"{waiting[0].name} is still in flight"
    for host in cluster.hosts.values():
        if key in host.storage.hints.by_key():
            return f"{host.name} still holds a hint"
        if host.node is not None and host.node.parts.replica.unproven:
            return f"{host.name} is still rebuilding (try `settle 10s`)"
    copies = _copies(cluster, key)
    if len(set(copies.values())) > 1:
        told = [f"{name} has {copy_text(content)}" for name, content in copies.items()]
        return f"the replicas differ ({', '.join(told)})"
    return ""


_CARRYING = (REQUESTS, HINTS, MERKLE)
"""Messages that may bring a copy."""


def _siblings(cluster: WatchedCluster, key: str, _: str) -> Measured:
    most, why = 0, f"no node stores {key}"
    for name in cluster.hosts:
        content = cluster.copy_at(name, key.encode())
        count = len(decode_object(content).versions) if content else 0
        if count > most:
            most, why = count, f"{name} has {key} = {copy_text(content)}"
    return Measured(most, why)


def _clients(cluster: WatchedCluster, key: str, _: str) -> Measured:
    writers = dict.fromkeys(
        one.client
        for one in cluster.log.requests
        if isinstance(one.request, ClientPut) and one.request.key == key.encode()
    )
    return Measured(len(writers), f"{listed(writers or ['no client'])} wrote {key}")


# ---------------------------------------------------------------- what nodes believe


def _believing_down(cluster: WatchedCluster, name: str) -> list[str]:
    """Those who take a node for down."""
    found = []
    for other in cluster.running():
        if other != name:
            now = cluster.now_of(cluster.hosts[other])
            belief = cluster.node(other).beliefs(now).get(name)
            if belief is not None and belief.state == "down":
                found.append(other)
    return found


def _down(cluster: WatchedCluster, name: str, witness: str) -> Measured:
    found = [one for one in _believing_down(cluster, name) if witness in ("", one)]
    if witness and not found:
        return Measured(0, f"{witness} does not consider {name} down")
    return Measured(len(found), _considered_down(name, found))


def _considered_down(name: str, observers: list[str]) -> str:
    return f"{listed(observers)} {'consider' if len(observers) > 1 else 'considers'} {name} down"


def _runs(cluster: WatchedCluster, name: str, _: str) -> Measured:
    is_running = cluster.hosts[name].node is not None
    return Measured(is_running, f"{name} is {'running' if is_running else 'down'}")


def _unnoticed(cluster: WatchedCluster, name: str, _: str) -> Measured:
    if cluster.hosts[name].node is not None:
        return Measured(0, f"{name} is running")
    dead = [one for one in cluster.hosts if one != name and cluster.hosts[one].node is None]
    if dead:
        return Measured(0, f"{listed(dead)} must be running to observe {name}")
    knowing = _believing_down(cluster, name)
    if knowing:
        return Measured(0, _considered_down(name, knowing))
    seconds = cluster.time_s - cluster.hosts[name].ended_s
    return Measured(
        round(seconds, 3), f"{name} crashed {seconds:.0f}s ago and has not been marked down"
    )


def _late_hints(cluster: WatchedCluster, name: str, _: str) -> Measured:
    """Writes from before the node had another disk, that came to it as hints afterwards."""
    disk, began_ms, late = None, 0, 0
    for event in cluster.node_events:
        if event.kind == "node_started" and event.node == name:
            if disk not in (None, event.fields["storage_uuid"]):
                began_ms = event.at_ms
            disk = event.fields["storage_uuid"]
        elif event.kind == "hint_delivered" and event.fields["target"] == name:
            keys = event.fields["keys"]
            late += sum(_last_written_ms(cluster, key) < began_ms for key in keys)
    if not late:
        why = "has received no hints from before the wipe" if began_ms else "has its original disk"
        return Measured(0, f"{name} {why}")
    return Measured(late, f"{name} received {counted(late, 'hint')} from before its disk was wiped")


def _last_written_ms(cluster: WatchedCluster, key: str) -> int:
    written = [
        one.at_ms
        for one in cluster.log.requests
        if isinstance(one.request, ClientPut) and one.request.key == key.encode()
    ]
    return max(written, default=0)


MEASURES: Final[dict[str, Measure]] = {
    one.word: one
    for one in (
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
"""All of them, by their words."""


def measure(cluster: WatchedCluster, word: str, about: str, witness: str) -> Measured:
    """Take a number. Raises `StoreError` if there is no such node."""
    one = MEASURES[word]
    names = [about] if one.is_of_node else []
    check_names(list(cluster.hosts), [*names, *([witness] if witness else [])])
    return one.take(cluster, about, witness)
