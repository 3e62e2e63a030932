"""The cluster of a run, with its faults and its recovery.

At most one node is down and one partition is active at a time, and no disk is ever lost, so every
guarantee of the store holds. A failed test is therefore the application's failure.

A client that reaches both sides of a partition would be served where most of a key's primary
replicas are, and its conflicts and stale reads would never be found. During a partition, each
request is therefore served on the side where it arrives, as if its client were cut off there.

A healthy cluster whose replicas agree only gossips, which no client can observe. It therefore goes
*idle*: its timers stop until the next request or fault. The nodes then see what they would after a
suspended machine resumes, and run the overdue timers once. Expiry needs no timer, because a read
compares it with the clock.
"""

from collections.abc import Callable
from itertools import permutations

from msgspec.structs import replace

from kvctl.extensions.simulate.faults.kinds import Fault, Kind
from kvctl.extensions.simulate.faults.schedule import Schedule
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.hosts import Host
from kvctl_node.config import ClusterConfig
from kvctl_node.core.node import Node
from kvctl_node.ports import Instant
from kvctl_node.protocol.admin_messages import REPAIR
from kvctl_node.protocol.client_messages import ClientAdmin, ClientGet, ClientPut, ClientRequest

CONVERGENCE_TIMEOUT_S = 120.0
REPAIR_INTERVAL_S = 1.0
POLL_INTERVAL_S = 0.1
IDLE_AFTER_S = 1.0
FAULT_DELAY_HOPS = 4
"""A fault strikes at most this many network latencies after the start of its request."""


class FaultyCluster(SimulatedCluster):
    """A simulated cluster whose faults end after their duration, or in `converge`."""

    checks_invariants = False

    def __init__(
        self, config: ClusterConfig, schedule: Schedule, report: Callable[[str], object]
    ) -> None:
        """`report` receives a description of each fault, and of its end."""
        self._report = report
        self._active: dict[Kind, Fault] = {}
        self._start_ms = schedule.start_ms
        self.is_idle = False
        self._idle_check_s = IDLE_AFTER_S
        super().__init__(config=config, seed=schedule.seed)

    @property
    def wall_ms(self) -> int:
        return self._start_ms + int(self.time.time_s * 1000)

    def deliver_requests(self, via: str, routing_id: bytes, requests: list[ClientRequest]) -> None:
        self._wake()
        if Kind.PARTITION in self._active:
            requests = [_accept_fallbacks(request) for request in requests]
        super().deliver_requests(via, routing_id, requests)

    def _schedule_wakeup(self, host: Host, node: Node, now: Instant) -> None:
        if self.time.time_s >= self._idle_check_s and not self.is_idle:
            self._idle_check_s = self.time_s + IDLE_AFTER_S
            self.is_idle = self._can_idle()
        if not self.is_idle:
            super()._schedule_wakeup(host, node, now)

    def _can_idle(self) -> bool:
        return (
            not self._active
            and not any(self.node(name).parts.membership.detector.not_up for name in self.hosts)
            and self._is_quiescent()
            and self._replicas_agree()
        )

    def _wake(self) -> None:
        self._idle_check_s = self.time_s + IDLE_AFTER_S
        if self.is_idle:
            self.is_idle = False
            for name in self.hosts:
                self.resume(name)

    def inject(self, fault: Fault) -> None:
        """Crash a node or partition the network, in place of any active fault of that kind."""
        self._wake()
        if fault.kind in self._active:
            self._expire(self._active[fault.kind])
        self._active[fault.kind] = fault
        if fault.kind is Kind.NODE_CRASH:
            self.kill(fault.nodes[0])
            self._report(f"{fault.nodes[0]} crashes")
        else:
            self.isolate(fault.nodes)
            others = (name for name in self.hosts if name not in fault.nodes)
            self._report(f"network partition: {','.join(fault.nodes)} | {','.join(others)}")
        self.time.after(fault.seconds, lambda: self._expire(fault))

    def _expire(self, fault: Fault) -> None:
        if self._active.get(fault.kind) is fault:
            self._report(self._undo(fault))

    def _undo(self, fault: Fault) -> str:
        self._wake()
        del self._active[fault.kind]
        if fault.kind is Kind.NODE_CRASH:
            self.start(fault.nodes[0])
            return f"{fault.nodes[0]} restarts"
        self.heal()
        return "the partition heals"

    def has_detected_faults(self) -> bool:
        """Return whether every running node knows exactly which peers it can reach."""
        running = self.running()
        return all(
            self.can_reach(name, peer) == (peer in running and (name, peer) not in self.cut)
            for name, peer in permutations(self.hosts, 2)
            if name in running
        )

    def converge(self, sleep: Callable[[float], None]) -> bool:
        """End all faults, and repair until the replicas agree. Return False on timeout."""
        sleep(FAULT_DELAY_HOPS * self.latency_s[1])  # Let the last requests and faults arrive.
        for fault in list(self._active.values()):
            self._undo(fault)
        repair_at_s, ends_s = self.time_s, self.time_s + CONVERGENCE_TIMEOUT_S
        while self.time_s < ends_s:
            if self._is_quiescent():
                if self._replicas_agree():
                    return True
                if self.time_s >= repair_at_s:
                    repair_at_s = self.time_s + REPAIR_INTERVAL_S
                    for name in self.hosts:
                        self.send(name, ClientAdmin(0, REPAIR.name, {}))
            sleep(POLL_INTERVAL_S)
        return False

    def _is_quiescent(self) -> bool:
        for name, host in self.hosts.items():
            parts = self.node(name).parts
            if host.storage.hints.committed or parts.authority.rebuilding:
                return False
            if parts.requests.in_flight.unanswered:
                return False
        return self.has_detected_faults()

    def _replicas_agree(self) -> bool:
        disks, ring = {name: host.storage for name, host in self.hosts.items()}, self.ring
        positions = {position for disk in disks.values() for position in disk.committed_positions()}
        for partition, key in positions:
            records = (disks[name].committed(partition, key) for name in ring.owners_of(partition))
            if len({record.digest if record else 0 for record in records}) > 1:
                return False
        return True


def _accept_fallbacks(request: ClientRequest) -> ClientRequest:
    """Return a request as its client sends it if it can get no quorum of primary replicas."""
    if isinstance(request, ClientPut | ClientGet) and request.key:
        return replace(request, needs_primaries=False)
    return request
