"""Passing client faults on to the gateways.

A connection to a gateway belongs to no particular node. A fault therefore applies to it only in a
direction in which the fault covers every node, as `client>*` and `*>client` do.

A gateway displays no faults, so it is not told that one is hidden, and may run any release.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from msgspec.structs import replace

from kvctl.cluster.processes.elsewhere import sidecars_elsewhere
from kvctl.gateway.gateway_types import GATEWAYS, GatewayKind
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import find_background_processes, kill_processes
from kvctl.processes.polling import poll
from kvctl.tcp_faults.gateway_files import GatewayPlan, read_plan, read_report, write_plan
from kvctl_node.protocol.link_fault import CLIENT, LinkFault

_APPLY_TIMEOUT_S = 5.0


class GatewayFaults:
    """The faults of one cluster's gateways. Hold the fault lock to change them.

    A change returns the gateways that are running but did not confirm it.
    """

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory

    def add(self, fault: LinkFault, nodes: Sequence[str]) -> tuple[str, ...]:
        """Apply the directions of a fault that cover all of `nodes`, if there are any."""
        directions = ({(CLIENT, name) for name in nodes}, {(name, CLIENT) for name in nodes})
        links = sorted(link for each in directions if each <= {*fault.links} for link in each)
        if not links:
            return ()
        active = read_plan(self._directory).active_faults()
        return self._publish([*active, replace(fault.revealed(), links=tuple(links))])

    def remove(self, fault_id: str) -> tuple[list[LinkFault], tuple[str, ...]]:
        """Remove one fault, or all if the ID is empty, and also return the removed faults."""
        active = read_plan(self._directory).active_faults()
        removed = [fault for fault in active if fault_id in ("", fault.id)]
        if not removed:
            return [], ()
        unresponsive = self._publish([fault for fault in active if fault not in removed])
        return self._with_hits(removed), unresponsive

    @contextmanager
    def discarding_requests(self) -> Iterator[None]:
        """Remove all faults, and make the gateways discard their unfinished requests.

        The gateways do so while the block runs. Any that does not confirm it is killed.
        """
        directory, plan = self._directory, read_plan(self._directory)
        write_plan(directory, GatewayPlan(plan.revision + 1, (), plan.cluster_resets + 1))
        yield
        for kind in self._wait_until_applied(plan.revision + 1):
            kill_processes(find_background_processes(directory.path, kind.flag))

    def faults(self) -> list[LinkFault]:
        """Return the active faults. Hits count TCP reads and writes rather than messages."""
        return self._with_hits(read_plan(self._directory).active_faults())

    def _with_hits(self, faults: list[LinkFault]) -> list[LinkFault]:
        reports = [read_report(self._directory, kind.name) for kind in GATEWAYS if faults]
        return [
            replace(fault, hits=sum(report.hits.get(fault.id, 0) for report in reports))
            for fault in faults
        ]

    def _publish(self, faults: list[LinkFault]) -> tuple[str, ...]:
        plan = read_plan(self._directory)
        plan = replace(plan, revision=plan.revision + 1, faults=tuple(faults))
        write_plan(self._directory, plan)
        return tuple(f"the {kind.label}" for kind in self._wait_until_applied(plan.revision))

    def _wait_until_applied(self, revision: int) -> list[GatewayKind[Any]]:
        """Return the running gateways that do not confirm a revision in time."""
        directory = self._directory
        waiting = [
            kind
            for kind in GATEWAYS
            if kind.read_settings(directory)
            and (
                find_background_processes(directory.path, kind.flag)
                or kind.sidecar in sidecars_elsewhere(directory)
            )
        ]
        for _ in poll(_APPLY_TIMEOUT_S, every_s=0.01):
            waiting = [
                kind for kind in waiting if read_report(directory, kind.name).revision != revision
            ]
            if not waiting:
                break
        return waiting
