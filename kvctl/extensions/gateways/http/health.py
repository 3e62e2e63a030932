"""The poll behind `GET /health`, which the gateway assesses as `kvctl status --check` does."""

import asyncio
from collections.abc import Collection
from functools import partial
from pathlib import Path
from typing import Final

from kvctl.client.async_client import AsyncClient
from kvctl.cluster.monitoring.admin_client import admin_request
from kvctl.cluster.monitoring.admin_connections import PendingAdminRequest
from kvctl.cluster.monitoring.client_probe import probe_client_path
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.cluster.monitoring.poll import polled_status
from kvctl.engine.reports import ClusterStatus, NodeReply
from kvctl.errors import ClusterUnreachableError
from kvctl.health.checks import (
    CHECK_TIMEOUT_S,
    CLIENT_PROBE_TIMEOUT_S,
    check_quorums,
    find_problems,
    is_impaired,
    nodes_to_probe,
)
from kvctl.health.status_report import assess_status
from kvctl.schemas.http import HttpHealthDocument
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import CHANGES, FAULTS, NoArguments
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
from kvctl_node.topology.active_ring import ActiveRing

PROMPT_S: Final = 1.0
"""The time after which the poll waits only for the nodes that their peers still reach."""
_REQUESTS: Final = (
    ClientStatus(0),
    admin_request(FAULTS, NoArguments()),
    admin_request(CHANGES, NoArguments()),
)


class PollingClient(AsyncClient):
    """A client that can send management requests, and probe the nodes."""

    def __init__(self, config: ClusterConfig, keys_dir: Path) -> None:
        super().__init__(config, keys_dir)
        self._keys_dir = keys_dir
        self._probe: asyncio.Task[frozenset[str]] | None = None

    async def probe(self, config: ClusterConfig, names: Collection[str]) -> frozenset[str]:
        """Return the nodes that do not respond to a client. Concurrent callers share one probe.

        The probe has its own connections, because those of a gateway are exempt from faults.
        """
        if self._probe is None or self._probe.done():
            probe = partial(probe_client_path, timeout_s=CLIENT_PROBE_TIMEOUT_S)
            self._probe = asyncio.create_task(
                asyncio.to_thread(probe, config, self._keys_dir, names)
            )
        return await asyncio.shield(self._probe)

    async def query(self, node: str, request: ClientRequest) -> ClientReply | None:
        """Return a node's reply to a status, topology or admin request, or None if it has none."""
        build = partial(self._builder.generic_request, PendingAdminRequest, request, node)
        try:
            return (await self._call(lambda: build(CHECK_TIMEOUT_S))).wait_for_reply()
        except UnavailableError, ClusterUnreachableError, InvalidRequestError:
            return None  # A node that is still joining can be unknown to the client.


async def check_health(
    client: PollingClient, config: ClusterConfig, *, probe: bool = True
) -> HttpHealthDocument:
    """Poll and assess the nodes. Raises `ClusterUnreachableError` if none responds."""
    status = await _poll(client, config)
    responding = [node.id for node in status.nodes if node.snapshot]
    assessment = assess_status(status, config)
    is_degraded = bool(
        find_problems(assessment)
        or (probe and await client.probe(config, nodes_to_probe(assessment)))
    )
    if not is_degraded and is_impaired(assessment):
        ring = await _fetch_ring(client, config, responding[0])
        assessment = assess_status(status, config, ring)
        is_degraded = ring is None or bool(check_quorums(assessment).problems)
    return HttpHealthDocument(
        "degraded" if is_degraded else "ok", config.name, len(config.names), len(responding)
    )


async def _poll(client: PollingClient, config: ClusterConfig) -> ClusterStatus:
    """Return the status that the replies show. A node that is just busy gets more time."""
    replies: dict[str, NodeReply] = {}
    faults: list[LinkFault] = []

    async def poll_node(name: str) -> None:
        match await asyncio.gather(*(client.query(name, request) for request in _REQUESTS)):
            case [StatusDone(snapshot=snapshot), AdminDone(result=active), changes]:
                faults.extend(FAULTS.read_answer(active).including_hidden)
                replies[name] = NodeReply(
                    snapshot,
                    CHANGES.read_answer(changes.result) if isinstance(changes, AdminDone) else None,
                )

    def current_status() -> ClusterStatus:
        return polled_status(config, replies).with_details(merge_fault_reports(faults), ())

    async with asyncio.TaskGroup() as group:
        polls = {name: group.create_task(poll_node(name)) for name in config.names}
        _, pending = await asyncio.wait(polls.values(), timeout=PROMPT_S)
        while pending:  # Any reply can show that no peer reaches a silent node.
            if replies:
                serving = assess_status(current_status(), config).impairments.serving
                if pending.isdisjoint(polls[name] for name in serving if name in polls):
                    break
            _, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
        for poll in pending:
            poll.cancel()
    if not replies:
        raise ClusterUnreachableError(
            f"no node of cluster {config.name!r} responded",
            hint=Advice("run {} to see the state of each node", ("-c", config.name, "status")),
        )
    return current_status()


async def _fetch_ring(client: PollingClient, config: ClusterConfig, node: str) -> ActiveRing | None:
    description = await client.query(node, ClientDescribe(0))
    if not isinstance(description, Description):
        return None
    return PartitionedRing.from_description(config, description).active
