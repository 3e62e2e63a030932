"""Samples for the law: the load of every server, and the obstacles to a change."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

import psutil

from kvctl.autoscaler.policy import Sample, ServerLoad
from kvctl.cluster.membership.progress import newest_of
from kvctl.cluster.monitoring.models import UP, ClusterStatus
from kvctl_node.protocol.admin_messages import ChangesAnswer
from kvctl_node.protocol.status import NodeSnapshot

HOST_BUSY: Final = 90.0
"""Use of the machine's processors, in percent, from which one more server would not help."""


class Totals(NamedTuple):
    """The counters of a process at one time."""

    at_s: float
    nonce: str
    requests: int
    cpu_s: float


class Sampler:
    """Turns counters into rates."""

    def __init__(self) -> None:
        self._before: dict[str, Totals] = {}
        psutil.cpu_times_percent()  # the first call has nothing to compare with

    def take(
        self,
        status: ClusterStatus,
        changes: Mapping[str, ChangesAnswer],
        added: tuple[str, ...],
        now_s: float,
    ) -> Sample:
        """A sample of the cluster. `added`: servers that autoscaling added, oldest first.

        The first sample has no servers: there are no rates yet, and zero would look like quiet.
        """
        names = {node.id for node in status.nodes}
        ours = [name for name in added if name in names]
        newest = newest_of(changes)
        known = names if newest is None else newest.members  # all, while no node answers
        members = [node for node in status.nodes if node.id in known]
        is_first = not self._before
        loads = [self._load(node.id, node.capacity, node.snapshot, now_s) for node in members]
        return Sample(
            at_s=now_s,
            servers=() if is_first else tuple(loads),
            removable=ours[-1] if ours else "",
            moving=any(one.pending or not one.clean for one in changes.values()),
            obstacles=tuple(_obstacles(status, changes)),
        )

    def _load(
        self, name: str, capacity: float, snapshot: NodeSnapshot | None, now_s: float
    ) -> ServerLoad:
        """The load since the last sample; 0 if the server did not answer, or was restarted."""
        if snapshot is None:
            return ServerLoad(name, capacity)
        totals = Totals(
            now_s, snapshot.nonce, snapshot.transport.clients.messages_in, snapshot.cpu_s
        )
        before, self._before[name] = self._before.get(name), totals
        disk_bytes = snapshot.storage.sstable_bytes + snapshot.storage.memtable_bytes
        if before is None or before.nonce != totals.nonce or before.at_s >= now_s:
            return ServerLoad(name, capacity, disk_bytes=disk_bytes)
        seconds = now_s - before.at_s
        return ServerLoad(
            name,
            capacity,
            (totals.requests - before.requests) / seconds,
            (totals.cpu_s - before.cpu_s) / seconds,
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
    busy = _busy_percent()
    if busy >= HOST_BUSY:
        yield f"host CPU usage is too high ({busy:.0f}%)"


def _busy_percent() -> float:
    """Use of the processors, in percent, without work of low priority: it gives way to nodes."""
    times = psutil.cpu_times_percent()
    free = sum(getattr(times, kind, 0.0) for kind in ("idle", "iowait", "nice"))
    return float(100.0 - free)
