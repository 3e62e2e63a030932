"""The proxy's CQL ports, in front of a server that echoes."""

import asyncio

import pytest

from kvctl.extensions.cassandra.local.cluster_directory import HOST
from kvctl.extensions.cassandra.local.cql_relay import CqlRelay
from kvctl.gateway import peer_auth
from kvctl_node.protocol.link_fault import LinkFault
from tests.support.ports import free_ports
from tests.support.waiting import DEADLINE_S
from tests.unit.extensions.cassandra.test_cql_frames import EXECUTE, OPTIONS, READY, message
from tests.unit.extensions.cassandra.test_proxy import LISTEN_HOST, round_trip

pytestmark = pytest.mark.slow


def run(scenario, greeting=b"first"):
    async def main():
        [port] = free_ports(1)
        writers = []

        async def echo(reader, writer):
            writers.append(writer)
            while data := await reader.read(1 << 16):
                writer.write(data)

        def stop_node():
            server.close()
            for writer in writers:
                writer.close()

        server = await asyncio.start_server(echo, LISTEN_HOST, port)
        relay = CqlRelay(LISTEN_HOST, port)
        try:
            async with asyncio.timeout(DEADLINE_S):
                while not relay.is_listening:
                    await asyncio.sleep(0)
                connection = await asyncio.open_connection(HOST, port)
                writers.append(connection[1])
                assert await round_trip(connection, greeting) == greeting
                await scenario(relay, connection, stop_node)
        finally:
            relay.close()
            stop_node()

    asyncio.run(main())


def test_another_user_is_served_only_if_the_node_has_an_authenticator(monkeypatch):
    async def scenario(relay, connection, stop_node):
        monkeypatch.setattr(peer_auth, "is_supported", lambda: True)
        monkeypatch.setattr(peer_auth, "is_own_connection", lambda _: False)
        reader, writer = await asyncio.open_connection(HOST, relay.node_address[1])
        assert await reader.read() == b""
        writer.close()
        relay.is_public = lambda: True
        other = await asyncio.open_connection(HOST, relay.node_address[1])
        assert await round_trip(other, b"hello") == b"hello"
        other[1].close()

    run(scenario)


def test_jitter_and_healing_never_reorder_bytes():
    async def scenario(relay, connection, stop_node):
        reader, writer = connection
        links = (("client", "n1"), ("n1", "client"))
        relay.set_faults([LinkFault(id="f1", kind="link", links=links, delay_ms=30, jitter_ms=30)])
        for number in range(100):
            writer.write(bytes([number]))
            await asyncio.sleep(0.001)
            if number == 50:
                relay.set_faults([])
        assert await reader.readexactly(100) == bytes(range(100))
        relay.set_faults([])
        assert relay.interceptors.by_protocol == {}
        assert await round_trip(connection, b"last") == b"last"

    run(scenario)


def test_the_port_of_a_dead_node_refuses_connections():
    async def scenario(relay, connection, stop_node):
        stop_node()
        while relay.is_listening:
            await asyncio.sleep(0)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(HOST, relay.node_address[1])

    run(scenario)


# ------------------------------------------------------------------ faults that count statements

HANDSHAKE = message(4, 0, READY)
HEARTBEAT, FIRST, SECOND = message(4, 1, OPTIONS), message(4, 2, EXECUTE), message(4, 3, EXECUTE)
in_each_direction = pytest.mark.parametrize("link", [("client", "n1"), ("n1", "client")])


def on_first_statement(link, **effect):
    return [LinkFault(id="f1", kind="link", links=(link,), first=1, **effect)]


@pytest.mark.ci
@in_each_direction
@pytest.mark.parametrize(
    ("effect", "arriving"),
    [({"drop": True}, {HEARTBEAT, SECOND}), ({"delay_ms": 1}, {HEARTBEAT, FIRST, SECOND})],
    ids=["drop", "delay"],
)
def test_a_counted_fault_affects_one_statement_and_spares_the_connection(link, effect, arriving):
    async def scenario(relay, connection, stop_node):
        reader, writer = connection
        relay.set_faults(on_first_statement(link, **effect))
        writer.write(HEARTBEAT + FIRST + SECOND)
        assert {await reader.readexactly(len(FIRST)) for _ in arriving} == arriving
        assert await round_trip(connection, SECOND) == SECOND
        assert relay.interceptors.faults.hits() == {"f1": 1}

    run(scenario, HANDSHAKE)


@pytest.mark.ci
@in_each_direction
def test_a_delayed_statement_does_not_outlive_a_cluster_reset(link):
    async def scenario(relay, connection, stop_node):
        reader, writer = connection
        relay.set_faults(on_first_statement(link, delay_ms=int(DEADLINE_S * 1000)))
        writer.write(FIRST + SECOND)
        assert await reader.readexactly(len(SECOND)) == SECOND
        relay.discard_delayed()
        writer.write(HEARTBEAT)
        with pytest.raises(ConnectionError):
            await reader.readexactly(len(HEARTBEAT))

    run(scenario, HANDSHAKE)
