"""The process that carries a cluster's internode and CQL traffic and applies its network faults.

It polls `network.json` for routes and faults, and reports the revision that it has applied in
`proxy.json`. It exits when `network.json` is deleted.

`cql_relay` handles the CQL ports, and this module handles the internode ports.

A connection starts with a handshake that names the sender: 4 bytes of magic, 4 bytes of flags, a
length byte, and an address that ends in a 2-byte port. A messaging connection carries messages in
one direction, so only that link's faults apply to it. A streaming connection carries both.

A cut link discards bytes without closing the connection, as a real network would. The stream is
then unusable, so the proxy closes the connection when the link heals, and the sender reconnects.
"""

import asyncio
import random
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec

from kvctl.engine.link_selectors import LinkSelector
from kvctl.extensions.cassandra.local.access import admits
from kvctl.extensions.cassandra.local.cluster_directory import (
    HOST,
    CassandraDirectory,
    read_document,
    write_document,
)
from kvctl.extensions.cassandra.local.cql_relay import CqlRelay
from kvctl.extensions.cassandra.local.node_config import chosen_authenticator
from kvctl_node import VERSION
from kvctl_node.protocol.link_fault import Link, LinkFault
from kvctl_node.runtime.faults.link_faults import Claim
from kvctl_node.runtime.faults.shared_counts import SharedCounts

MAGIC = bytes.fromhex("ca552dfa")
STREAMING_FLAG = 1 << 3
_POLL_INTERVAL_S = 0.1
_CHUNK_BYTES = 1 << 16
_QUEUED_CHUNKS_MAX = 1024
"""The number of delayed chunks per connection at which the proxy stops reading."""


class NetworkPlan(msgspec.Struct, kw_only=True):
    """The contents of `network.json`."""

    revision: int = 0
    listen_host: str = ""
    """The address on which the nodes listen."""
    ports: dict[str, int] = {}
    """Each node's internode port."""
    cql_ports: dict[str, int] = {}
    faults: list[LinkFault] = []
    selectors: dict[str, LinkSelector] = {}
    """Each fault's links as the user specified them, so that they also match future nodes."""
    faults_made: int = 0
    cluster_resets: int = 0
    """Incremented to discard delayed CQL requests and to deliver delayed internode data at once.

    Discarding a replica's write would create a hint, which could be delivered after the reset.
    """

    def active_faults(self) -> list[LinkFault]:
        """Return the faults that have not expired."""
        now_ms = time.time_ns() // 1_000_000
        return [
            fault for fault in self.faults if fault.expires_ms is None or fault.expires_ms > now_ms
        ]


class ProxyStatus(msgspec.Struct, kw_only=True):
    """The contents of `proxy.json`."""

    revision: int = 0
    hits: dict[str, int] = {}
    """The number of chunks that each fault has dropped or delayed."""
    relayed: list[str] = []
    """The nodes whose CQL port the proxy listens on."""
    version: str = ""
    """The kvctl version that the proxy runs."""


class Proxy:
    """Forwards each node's internode port, subject to the faults of the current plan."""

    def __init__(
        self,
        hits: dict[str, int],
        claim: Claim | None = None,
        has_authenticator: Callable[[str], bool] = lambda name: False,
    ) -> None:
        self._has_authenticator = has_authenticator
        self._claim = claim
        self.hits = Counter(hits)
        self._plan = NetworkPlan()
        self._cluster_reset = asyncio.Event()
        self._faults: dict[Link, list[LinkFault]] = {}
        self._servers: dict[int, asyncio.Server] = {}
        self._relays: dict[tuple[str, int], CqlRelay] = {}
        self._broken: dict[asyncio.StreamWriter, Link] = {}
        """The connections that have lost bytes, and the link whose cut caused the loss."""

    async def apply(self, plan: NetworkPlan) -> None:
        """Listen on the plan's ports and apply its unexpired faults. Raises `OSError`."""
        if plan.cluster_resets != self._plan.cluster_resets:
            for relay in self._relays.values():
                relay.discard_delayed()
            self._cluster_reset.set()
            self._cluster_reset = asyncio.Event()
        self._plan, self._faults = plan, {}
        for fault in plan.active_faults():
            for link in fault.node_links:
                self._faults.setdefault(link, []).append(fault)
        for writer, link in list(self._broken.items()):
            if not self._is_cut(link):
                writer.transport.abort()
        for port in self._servers.keys() - plan.ports.values():
            self._servers.pop(port).close()
        for name, port in plan.ports.items():
            if port not in self._servers:
                serve = partial(self._serve, name, port)
                self._servers[port] = await asyncio.start_server(serve, HOST, port)
        for route in self._relays.keys() - plan.cql_ports.items():
            self._relays.pop(route).close()
        for name, port in plan.cql_ports.items():
            if (name, port) not in self._relays:
                is_public = partial(self._has_authenticator, name)
                self._relays[name, port] = CqlRelay(plan.listen_host, port, self._claim, is_public)
            self._relays[name, port].set_faults(fault.at(name) for fault in plan.active_faults())

    def status(self) -> ProxyStatus:
        """Return the contents of `proxy.json`."""
        hits = self.hits.copy()
        for relay in self._relays.values():
            hits.update(relay.interceptors.faults.hits())
        relayed = [name for (name, _), relay in self._relays.items() if relay.is_listening]
        return ProxyStatus(
            revision=self._plan.revision, hits=dict(hits), relayed=relayed, version=VERSION
        )

    def _is_cut(self, link: Link) -> bool:
        return any(fault.cuts for fault in self._faults.get(link, ()))

    def _delay_s(self, link: Link | None) -> float | None:
        """Apply a link's faults to one chunk of data, and update their hit counts.

        Return the chunk's delay in seconds, or None if the chunk must be dropped.
        """
        faults = self._faults.get(link, []) if link else []
        cuts = [fault for fault in faults if fault.cuts]
        self.hits.update(fault.id for fault in cuts or faults)
        if cuts:
            return None
        delays_ms = (fault.delay_ms + random.uniform(-1, 1) * fault.jitter_ms for fault in faults)
        return sum(delays_ms) / 1000

    async def _serve(
        self, receiver: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Carry one connection until either end closes it."""
        upstream = None
        relays: list[asyncio.Task[None]] = []
        try:
            if not admits(writer.transport):
                return
            head = await reader.readexactly(9)
            if not head.startswith(MAGIC):
                return
            handshake = head + await reader.readexactly(head[8])
            senders = {number: name for name, number in self._plan.ports.items()}
            sender = senders.get(int.from_bytes(handshake[-2:]))
            if sender is None:  # a node that has been removed, or one of another cluster
                return
            link = (sender, receiver)
            if self._is_cut(link):
                await self._discard(reader, link, writer)
                return
            replies, upstream = await asyncio.open_connection(self._plan.listen_host, port)
            upstream.write(handshake)
            reverse = (receiver, sender) if int.from_bytes(head[4:8]) & STREAMING_FLAG else None
            relays.append(asyncio.create_task(self._relay(reader, upstream, link)))
            relays.append(asyncio.create_task(self._relay(replies, writer, reverse)))
            await asyncio.wait(relays, return_when=asyncio.FIRST_COMPLETED)
        except OSError, asyncio.IncompleteReadError:
            return  # a node is down, which its peer learns from the closed connection
        finally:
            for relay in relays:
                relay.cancel()
            writer.close()
            if upstream is not None:
                upstream.close()

    async def _discard(
        self, reader: asyncio.StreamReader, link: Link, writer: asyncio.StreamWriter
    ) -> None:
        """Drop the rest of a stream. `writer`'s connection is closed when the link heals."""
        self._broken[writer] = link
        try:
            while await reader.read(_CHUNK_BYTES):
                self._delay_s(link)
        finally:
            del self._broken[writer]

    async def _relay(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, link: Link | None
    ) -> None:
        """Copy one direction of a connection. Delays overlap, and never reorder bytes."""
        queue: asyncio.Queue[tuple[float, asyncio.Event, bytes]] = asyncio.Queue(_QUEUED_CHUNKS_MAX)

        async def deliver() -> None:
            while True:
                due_s, cluster_reset, data = await queue.get()
                if (wait_s := due_s - time.monotonic()) > 0:
                    with suppress(TimeoutError):
                        async with asyncio.timeout(wait_s):
                            await cluster_reset.wait()
                if not writer.is_closing():
                    writer.write(data)
                    with suppress(OSError):  # the opposite relay ends the connection
                        await writer.drain()
                queue.task_done()

        delivery = asyncio.create_task(deliver())
        try:
            with suppress(OSError):  # a reset ends the stream, as a close does
                while chunk := await reader.read(_CHUNK_BYTES):
                    delay_s = self._delay_s(link)
                    if delay_s is None:
                        assert link is not None
                        await self._discard(reader, link, writer)
                        break
                    await queue.put((time.monotonic() + delay_s, self._cluster_reset, chunk))
            await queue.join()
        finally:
            delivery.cancel()


async def run_proxy(directory: CassandraDirectory) -> None:
    """Follow `network.json` until it is deleted."""
    reported = read_document(directory.proxy_status_path, ProxyStatus) or ProxyStatus()
    proxy = Proxy(
        reported.hits,
        SharedCounts(directory.path).claim,
        lambda name: bool(chosen_authenticator(directory, name)),
    )
    while plan := read_document(directory.network_path, NetworkPlan):
        await proxy.apply(plan)
        status = proxy.status()
        if status != reported:
            await asyncio.to_thread(write_document, directory.proxy_status_path, status)
            reported = status
        await asyncio.sleep(_POLL_INTERVAL_S)


if __name__ == "__main__":
    asyncio.run(run_proxy(CassandraDirectory(Path(sys.argv[1]))))
