"""The poll behind `GET /health`, which the gateway assesses as `kvctl status --check` does."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final, NamedTuple

from kvctl.client.async_client import AsyncClient
from kvctl.cluster.membership.splits import diverged_nodes
from kvctl.cluster.monitoring.admin_client import admin_request
from kvctl.cluster.monitoring.admin_connections import PendingAdminRequest
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.engine.reports import UNRESPONSIVE, responding_state
from kvctl.errors import ClusterUnreachableError
from kvctl.health.assessment import assess
from kvctl.health.checks import CHECK_TIMEOUT_S, check_quorums, find_problems, is_impaired
from kvctl.health.evidence import Evidence, Layout
from kvctl.schemas.http import HttpHealthDocument
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import CHANGES, FAULTS, ChangesAnswer, NoArguments
from kvctl_node.protocol.client_messages import (
    AdminDone,
    ClientDescribe,
    ClientReply,
    ClientRequest,
    ClientStatus,
    Description,
    StatusDone,
)
from kvctl_node.protocol.link_fault import LinkFault, merge_fault_reports
from kvctl_node.protocol.status import NodeSnapshot

PROMPT_S: Final = 1.0
"""The time after which the poll waits only for the nodes that their peers still reach."""
_REQUESTS: Final = (
    ClientStatus(0),
    admin_request(FAULTS, NoArguments()),
    admin_request(CHANGES, NoArguments()),
)


class PollingClient(AsyncClient):
    """A client that can send management requests."""

    async def query(self, node: str, request: ClientRequest) -> ClientReply | None:
        """Return a node's reply to a status, topology or admin request, or None if it has none."""
        build = partial(self._builder.generic_request, PendingAdminRequest, request, node)
        try:
            return (await self._call(lambda: build(CHECK_TIMEOUT_S))).wait_for_reply()
        except (UnavailableError, ClusterUnreachableError, InvalidRequestError):
            return None  # A node that is still joining can be unknown to the client.


class _Report(NamedTuple):
    snapshot: NodeSnapshot
    faults: tuple[LinkFault, ...]
    topology: ChangesAnswer | None


async def check_health(client: PollingClient, config: ClusterConfig) -> HttpHealthDocument:
    """Poll and assess the nodes. Raises `ClusterUnreachableError` if none responds."""
    reports = await _poll(client, config)
    if not reports:
        raise ClusterUnreachableError(
            f"no node of cluster {config.name!r} responded",
            hint=f"run `kvctl -c {config.name} status` to see the state of each node",
        )
    evidence = _evidence(reports, config)
    assessment = assess(evidence)
    is_degraded = bool(find_problems(assessment))
    if not is_degraded and is_impaired(assessment):
        layout = await _fetch_layout(client, config, next(iter(reports)))
        assessment = assess(evidence._replace(layout=layout))
        is_degraded = layout is None or bool(check_quorums(assessment).problems)
    return HttpHealthDocument(
        "degraded" if is_degraded else "ok", config.name, len(config.names), len(reports)
    )


async def _poll(client: PollingClient, config: ClusterConfig) -> dict[str, _Report]:
    """Return the reports in order of arrival. A node that is just busy gets more time."""
    reports: dict[str, _Report] = {}

    async def poll_node(name: str) -> None:
        replies = await asyncio.gather(*(client.query(name, request) for request in _REQUESTS))
        match replies:
            case [StatusDone(snapshot=snapshot), AdminDone(result=faults), changes]:
                reports[name] = _Report(
                    snapshot,
                    FAULTS.read_answer(faults).including_hidden,
                    CHANGES.read_answer(changes.result) if isinstance(changes, AdminDone) else None,
                )

    async with asyncio.TaskGroup() as group:
        polls = {name: group.create_task(poll_node(name)) for name in config.names}
        await asyncio.wait(polls.values(), timeout=PROMPT_S)
        if reports and len(reports) < len(polls):
            serving = assess(_evidence(reports, config)).impairments.serving
            for name in polls.keys() - serving:
                polls[name].cancel()
    return reports


def _evidence(reports: dict[str, _Report], config: ClusterConfig) -> Evidence:
    snapshots = {name: reports[name].snapshot for name in config.names if name in reports}
    topologies = {name: report.topology for name, report in reports.items() if report.topology}
    states = {name: responding_state(snapshot) for name, snapshot in snapshots.items()}
    return Evidence(
        dict.fromkeys(config.names, UNRESPONSIVE) | states,
        snapshots,
        config.timing.replica_timeout_ms,
        merge_fault_reports(fault for report in reports.values() for fault in report.faults),
        is_split=bool(diverged_nodes(topologies)),
    )


async def _fetch_layout(client: PollingClient, config: ClusterConfig, node: str) -> Layout | None:
    description = await client.query(node, ClientDescribe(0))
    if not isinstance(description, Description):
        return None
    ring = PartitionedRing.from_description(config, description).active
    return Layout.from_config(config, config.quorum, ring)
