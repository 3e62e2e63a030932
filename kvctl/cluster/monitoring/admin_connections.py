"""Direct connections that send one request to each of several nodes in parallel.

Each request is addressed to a specific node, so there is no routing, retry or quorum. The requests
share a client request loop and one deadline, so any number of hung nodes costs a single timeout.
The result is None for a node that does not respond.
"""

from collections.abc import Iterable, Mapping
from pathlib import Path

import msgspec

from kvctl.client.clock import monotonic
from kvctl.client.request import Pending
from kvctl.client.request_loop import RequestLoop
from kvctl.processes.polling import poll
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.client_messages import (
    AdminDone,
    ClientReply,
    ClientRequest,
    ClientStatus,
    Description,
    Failed,
    QuorumSet,
    StatusDone,
)
from kvctl_node.protocol.status import NodeSnapshot

_RETRY_INTERVAL_S = 0.05
"""The interval between attempts to reach a node that is not listening yet."""
_SMALL_QUERY_NODES = 20
_ALLOWANCE_PER_NODE_S = 0.03
"""The additional time for each node beyond `_SMALL_QUERY_NODES`.

The nodes share this machine's CPUs, so the last healthy node responds only after all the others.
"""

Snapshots = dict[str, NodeSnapshot]
"""Status snapshots by node name. Nodes that did not respond are omitted."""


def poll_interval_s(base_s: float, nodes: int) -> float:
    """Return the pause between queries of all nodes, which is `base_s` in a small cluster.

    Each response describes every node, so frequent queries would slow down a large cluster.
    """
    return base_s * max(1.0, nodes / _SMALL_QUERY_NODES) ** 2


class PendingAdminRequest(Pending):
    """A request to one specific node. A rejection counts as a normal response."""

    answer = (AdminDone, Description, Failed, QuorumSet, StatusDone)


class AdminConnections:
    """Connections to the nodes of one cluster. This is a context manager and is not thread-safe."""

    def __init__(self, config: ClusterConfig, keys: Path) -> None:
        """Prepare to connect on demand. A node whose public key is unreadable never responds.

        Raises `ConfigError` if the client key is unusable, and `OpenFilesError`.
        """
        from kvctl.client.zmq_transport import ZmqTransport, system_environment  # noqa: PLC0415 - not in a browser

        environment = system_environment(config, keys, is_exempt=True)
        assert isinstance(environment.transport, ZmqTransport)
        self.transports = environment.transport.transports
        """The transport of the latest connection to each node: `unix` or `tcp`."""
        self._loop = RequestLoop(config, environment)

    def __enter__(self) -> AdminConnections:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections, abandoning any requests in flight."""
        self._loop.close()

    def query(
        self,
        requests: Mapping[str, ClientRequest],
        *,
        timeout_s: float,
        waits_for_start: bool = True,
    ) -> dict[str, ClientReply | None]:
        """Send each node its request, and collect the replies until the timeout.

        Returns the reply for each node, or None if no readable reply arrived in time. With
        `waits_for_start`, a node that is not listening yet is retried until the timeout.
        """
        timeout_s += _ALLOWANCE_PER_NODE_S * max(0, len(requests) - _SMALL_QUERY_NODES)
        ends_at = monotonic() + timeout_s
        replies: dict[str, ClientReply | None] = dict.fromkeys(requests)
        for _ in poll(timeout_s if waits_for_start else 0.0, every_s=_RETRY_INTERVAL_S):
            self._loop.catch_up(will_wait=True)
            missing = [name for name, reply in replies.items() if reply is None]
            in_flight = {name: self._submit(name, requests[name], ends_at) for name in missing}
            for name, pending in in_flight.items():
                pending.wait()
                replies[name] = pending.reply
            if None not in replies.values():
                break
        return replies

    def _submit(self, name: str, request: ClientRequest, ends_at: float) -> PendingAdminRequest:
        request = msgspec.structs.replace(request, id=self._loop.next_id())
        pending = PendingAdminRequest(
            self._loop, request, b"", monotonic(), ends_at, ends_at, via=name
        )
        self._loop.submit(pending)
        return pending

    def query_status(self, names: Iterable[str], *, timeout_s: float) -> Snapshots:
        """Return the status snapshots of the nodes that respond in time."""
        replies = self.query({name: ClientStatus(0) for name in names}, timeout_s=timeout_s)
        return {
            name: reply.snapshot for name, reply in replies.items() if isinstance(reply, StatusDone)
        }
