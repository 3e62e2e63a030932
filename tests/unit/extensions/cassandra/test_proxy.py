"""Tests for the fault proxy, between plain sockets that stand in for two nodes."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from kvctl.extensions.cassandra.local.cluster_directory import HOST
from kvctl.extensions.cassandra.local.proxy import MAGIC, STREAMING_FLAG, NetworkPlan, Proxy
from kvctl.gateway import peer_auth
from kvctl.processes.ports import choose_ports, is_free
from kvctl_node.config import NodeSpec
from kvctl_node.protocol.link_fault import LinkFault
from tests.support.waiting import until

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]
LISTEN_HOST = "::1" if is_free("::1", 0) else "127.0.0.2"


def fault(sender: str, receiver: str, **effect: Any) -> LinkFault:
    return LinkFault(id="f1", kind="link", links=((sender, receiver),), **effect)


class Network:
    """A proxy in front of n2, which echoes everything after the handshake."""

    def __init__(self) -> None:
        specs = choose_ports((NodeSpec("n1"), NodeSpec("n2")))
        self.ports = {spec.name: spec.peer_port for spec in specs}
        self.proxy = Proxy({})
        self.received = bytearray()
        self.writers: list[asyncio.StreamWriter] = []

    async def set_faults(self, *faults: LinkFault) -> None:
        plan = NetworkPlan(listen_host=LISTEN_HOST, ports=self.ports, faults=list(faults))
        await self.proxy.apply(plan)

    async def echo(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.writers.append(writer)
        await reader.readexactly(15)
        while data := await reader.read(100):
            self.received += data
            writer.write(data)

    async def connect(self, *, flags: int = 0, port: int | None = None) -> Connection:
        """Connect to n2 as n1, or as the owner of `port`."""
        reader, writer = await asyncio.open_connection(HOST, self.ports["n2"])
        self.writers.append(writer)
        address = bytes([6, 127, 0, 0, 1]) + (port or self.ports["n1"]).to_bytes(2)
        writer.write(MAGIC + flags.to_bytes(4) + address)
        return reader, writer

    async def until_hit(self) -> None:
        await until(lambda: self.proxy.hits["f1"])


async def round_trip(connection: Connection, data: bytes) -> bytes:
    connection[1].write(data)
    return await connection[0].readexactly(len(data))


def run(scenario: Callable[[Network], Awaitable[None]]) -> None:
    async def main() -> None:
        network = Network()
        server = await asyncio.start_server(network.echo, LISTEN_HOST, network.ports["n2"])
        await network.set_faults()
        try:
            await asyncio.wait_for(scenario(network), 60)
        finally:
            await network.proxy.apply(NetworkPlan())
            server.close()
            for writer in network.writers:
                writer.close()

    asyncio.run(main())


def test_another_user_cannot_pose_as_a_node(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(network: Network) -> None:
        monkeypatch.setattr(peer_auth, "is_own_connection", lambda _: False)
        monkeypatch.setattr(peer_auth, "is_supported", lambda: True)
        with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
            await round_trip(await network.connect(), b"forged")
        monkeypatch.setattr(peer_auth, "is_supported", lambda: False)
        assert await round_trip(await network.connect(), b"unchecked") == b"unchecked"
        assert network.received == b"unchecked"

    run(scenario)


def test_a_cut_drops_bytes_and_healing_closes_the_damaged_connection() -> None:
    async def scenario(network: Network) -> None:
        connection = reader, writer = await network.connect()
        assert await round_trip(connection, b"before") == b"before"
        await network.set_faults(fault("n1", "n2", drop=True))
        writer.write(b"lost")
        await network.until_hit()
        assert not reader.at_eof()
        await network.set_faults()
        assert await reader.read() == b""
        assert await round_trip(await network.connect(), b"after") == b"after"
        assert network.received == b"beforeafter"

    run(scenario)


@pytest.mark.parametrize(
    "harmless", [fault("n2", "n1", drop=True), fault("n1", "n2", drop=True, expires_ms=1)]
)
def test_opposite_and_expired_cuts_do_not_affect_messages(harmless: LinkFault) -> None:
    async def scenario(network: Network) -> None:
        await network.set_faults(harmless)
        assert await round_trip(await network.connect(), b"data") == b"data"

    run(scenario)


def test_a_cut_affects_the_return_direction_of_a_streaming_connection() -> None:
    async def scenario(network: Network) -> None:
        await network.set_faults(fault("n2", "n1", drop=True))
        reader, writer = await network.connect(flags=STREAMING_FLAG)
        writer.write(b"data")
        await network.until_hit()
        await network.set_faults()
        assert (network.received, await reader.read()) == (b"data", b"")

    run(scenario)


def test_delayed_bytes_arrive_in_order() -> None:
    async def scenario(network: Network) -> None:
        await network.set_faults(fault("n1", "n2", delay_ms=100))
        reader, writer = await network.connect()
        writer.write(b"slow")
        await network.until_hit()
        assert network.received == b""
        await network.set_faults()
        writer.write(b"fast")
        assert await reader.readexactly(8) == b"slowfast"

    run(scenario)


def test_a_cluster_reset_delivers_delayed_bytes_at_once() -> None:
    async def scenario(network: Network) -> None:
        await network.set_faults(fault("n1", "n2", delay_ms=600_000))
        reader, writer = await network.connect()
        writer.write(b"slow")
        await network.until_hit()
        await network.proxy.apply(NetworkPlan(ports=network.ports, cluster_resets=1))
        assert await reader.readexactly(4) == b"slow"

    run(scenario)


def test_a_sender_outside_the_cluster_is_disconnected() -> None:
    async def scenario(network: Network) -> None:
        reader, _ = await network.connect(port=1)
        assert await reader.read() == b""

    run(scenario)
