"""Load sampling for the autoscaler: the load on each node, and conditions that block scaling."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

import psutil

from kvctl.cluster.membership.progress import newest_response
from kvctl.engine.reports import UP, ClusterStatus
from kvctl.extensions.autoscaler.policy import Blocker, NodeLoad, Sample
from kvctl_node.config import AutoscaleConfig
from kvctl_node.protocol.admin_messages import ChangesAnswer
from kvctl_node.protocol.status import NodeSnapshot


class NodeCounters(NamedTuple):
    """The cumulative counters of a node process at one point in time."""

    at_s: float
    nonce: str
    requests: int
    cpu_s: float


class Sampler:
    """A converter from the nodes' cumulative counters to load samples."""

    def __init__(self, settings: AutoscaleConfig = AutoscaleConfig()) -> None:  # noqa: B008
        self._host_cpu_max = settings.host_cpu_max
        self._previous: dict[str, NodeCounters] = {}
        psutil.cpu_times_percent()  # the first call only sets the baseline

    def take(
        self,
        status: ClusterStatus,
        changes: Mapping[str, ChangesAnswer],
        added: tuple[str, ...],
        now_s: float,
    ) -> Sample:
        """Return a sample. `added` lists the nodes that the autoscaler added, oldest first.

        The first sample contains no nodes, because a rate needs two readings, and reporting zero
        would make the cluster look idle.
        """
        names = {node.id for node in status.nodes}
        removable = [name for name in added if name in names]
        newest = newest_response(changes)
        known = names if newest is None else newest.members  # all nodes if none responds
        members = [node for node in status.nodes if node.id in known]
        is_first = not self._previous
        loads = [self._load(node.id, node.capacity, node.snapshot, now_s) for node in members]
        cpu_obstacles = _cpu_obstacles(self._host_cpu_max)
        return Sample(
            at_s=now_s,
            nodes=() if is_first else tuple(loads),
            removable=removable[-1] if removable else "",
            rebalancing=any(
                response.pending or not response.clean for response in changes.values()
            ),
            obstacles=(*map(Blocker, _obstacles(status, changes)), *cpu_obstacles),
            is_host_busy=bool(cpu_obstacles),
        )

    def _load(
        self, name: str, capacity: float, snapshot: NodeSnapshot | None, now_s: float
    ) -> NodeLoad:
        """Return a node's load since the last sample.

        The rates are zero if the node did not respond or has restarted.
        """
        if snapshot is None:
            return NodeLoad(name, capacity)
        requests = snapshot.transport.clients.messages_in - snapshot.management_requests
        totals = NodeCounters(now_s, snapshot.nonce, requests, snapshot.cpu_s)
        previous, self._previous[name] = self._previous.get(name), totals
        disk_bytes = snapshot.storage.sstable_bytes + snapshot.storage.memtable_bytes
        if previous is None or previous.nonce != totals.nonce or previous.at_s >= now_s:
            return NodeLoad(name, capacity, disk_bytes=disk_bytes)
        seconds = now_s - previous.at_s
        return NodeLoad(
            name,
            capacity,
            max(0, totals.requests - previous.requests) / seconds,
            (totals.cpu_s - previous.cpu_s) / seconds,
            disk_bytes,
        )


def _obstacles(status: ClusterStatus, changes: Mapping[str, ChangesAnswer]) -> Iterator[str]:
    for node in status.nodes:
        if node.state != UP:
            yield f"{node.id} is {node.state}"
        elif node.snapshot is not None and node.snapshot.rebuilding:
            yield f"{node.id} is rebuilding"
        elif node.hints:
            yield f"{node.id} has pending hints"
    if 2 * len(changes) <= len(status.nodes):
        yield "at least half of the nodes are not responding"


def _cpu_obstacles(host_cpu_max: int) -> tuple[Blocker, ...]:
    busy = _busy_percent()
    has_limit = host_cpu_max > 0
    if has_limit and busy >= host_cpu_max:  # A new node would only compete for the same CPUs.
        usage = f"{busy:.0f}%, autoscale.host_cpu_max={host_cpu_max}"
        return (Blocker("host CPU usage is too high", usage),)
    return ()


def _busy_percent() -> float:
    """Return the host's CPU usage in percent, excluding niced work, which yields to the nodes."""
    times = psutil.cpu_times_percent()
    free = sum(getattr(times, kind, 0.0) for kind in ("idle", "iowait", "nice"))
    return float(100.0 - free)
