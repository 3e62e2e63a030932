"""Tests for the gateway's event loop, over real sockets."""

import select
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import pytest

from kvctl.extensions.gateways.redis.resp_encoder import bulk
from kvctl.extensions.gateways.redis.server import GatewayServer
from kvctl.extensions.gateways.redis.session import PENDING_REPLIES_MAX, UNSENT_BYTES_MAX
from kvctl_node.protocol.link_fault import CLIENT, LinkFault
from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway

LARGE = bytes(UNSENT_BYTES_MAX)


@pytest.mark.parametrize(
    ("command", "answer", "count"),
    [(b"PING\r\n", b"+PONG\r\n", 5 * PENDING_REPLIES_MAX), (b"GET large\r\n", bulk(LARGE), 12)],
)
def test_server_never_blocks_while_pipelined_commands_remain(
    command: bytes, answer: bytes, count: int
) -> None:
    gateway, waits = MemoryGateway(), 0
    gateway.send(gateway.session(), b"SET", b"large", LARGE)
    gateway.complete_all()

    def turn(descriptor: int) -> None:
        nonlocal waits
        if gateway.batch.in_flight:
            gateway.complete_all()
        else:
            waits += not select.select([descriptor], [], [], 0)[0]

    gateway.batch.turn = turn  # type: ignore[attr-defined]
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = GatewayServer(gateway.store, listener, connections_max=1)
        sessions = gateway.store.sessions
        with socket.create_connection(listener.getsockname()) as client:
            client.sendall(command * count)
            responses = bytearray()
            while len(responses) < len(answer) * count:
                server.run_once()
                assert all(
                    len(session.unsent) <= 3 * UNSENT_BYTES_MAX for session in sessions.values()
                )
                while select.select([client], [], [], 0)[0]:
                    responses += client.recv(1 << 16)
        server.close()
    assert responses == answer * count
    assert waits == 0


@contextmanager
def connected(gateway: MemoryGateway) -> Iterator[tuple[GatewayServer, socket.socket]]:
    gateway.batch.turn = lambda *_, **__: gateway.complete_all()  # type: ignore[attr-defined]
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = GatewayServer(gateway.store, listener, connections_max=1)
        with socket.create_connection(listener.getsockname()) as client:
            while not gateway.store.sessions:
                server.run_once()
            yield server, client
        server.close()


def converse(gateway: MemoryGateway, commands: str, *faults: LinkFault) -> str:
    """Send a pipeline, and return the first word of each line until the server disconnects."""
    with connected(gateway) as (server, client):
        server.set_faults(faults)
        client.sendall(f"{commands};QUIT;".replace(";", "\n").encode())
        while gateway.store.sessions:
            server.run_once()
        words = []
        with client.makefile() as responses, suppress(ConnectionResetError):
            for line in responses:
                words += line.split()[:1]
    return " ".join(words)


def test_key_listing_sees_only_earlier_writes_in_its_pipeline() -> None:
    replies = converse(MemoryGateway(), "SET a 1;DBSIZE;SET b 1;KEYS b;DEL a b;SCAN 0")
    assert replies == "+OK :1 +OK *1 $1 b :2 *2 $1 0 *0 +OK"


def test_reading_resumes_after_backpressure() -> None:
    count = 3 * PENDING_REPLIES_MAX
    assert converse(MemoryGateway(), "GET a;" * count) == "$-1 " * count + "+OK"


def test_delayed_requests_are_executed() -> None:
    fault = LinkFault(id="1", kind="link", links=((CLIENT, "n1"),), delay_ms=5)
    assert converse(MemoryGateway(), "SET a 1;GET a", fault) == "+OK $1 1 +OK"


def test_a_new_connection_can_reuse_the_descriptor_of_a_closed_one() -> None:
    gateway = MemoryGateway()
    with connected(gateway) as (server, first), socket.socket() as second:
        address = first.getpeername()
        first.shutdown(socket.SHUT_WR)
        while gateway.store.sessions:
            server.run_once()
        second.connect(address)
        while not gateway.store.sessions:
            server.run_once()
        assert list(gateway.store.sessions) == [2]


def test_a_protocol_error_is_reported_and_ends_the_connection() -> None:
    assert converse(MemoryGateway(), "SET a 1;*x\r;SET b 1") == "+OK -ERR"


def test_a_counted_fault_skips_commands_without_keys_and_waits_for_exec() -> None:
    fault = LinkFault(id="1", kind="link", links=(("n1", CLIENT),), reset=True, first=1)
    gateway = MemoryGateway()
    replies = converse(gateway, "PING;INFO none;MULTI;SET lin 1;EXEC", fault)
    assert (replies, gateway.batch.puts) == ("+PONG $0 +OK +QUEUED", 1)


def test_only_busy_connections_are_reset() -> None:
    gateway = MemoryGateway()
    with connected(gateway) as (server, client):
        server.reset_busy_connections()
        assert gateway.store.sessions
        client.sendall(b"SET a 1\n")
        while server.is_idle:
            server.run_once()
        server.reset_busy_connections()
        assert not gateway.store.sessions


@pytest.mark.parametrize(
    ("commands", "replies"),
    [
        (
            "MULTI; SET a 1; SADD a x; MULTI; DBSIZE; GET a; EXEC; GET b; EXEC",
            "+OK +QUEUED +QUEUED -ERR +QUEUED +QUEUED *4 +OK -WRONGTYPE :1 $1 1 $-1 -ERR",
        ),
        (f"MULTI;{'PING;' * 600}EXEC", f"+OK {'+QUEUED ' * 600}*600{' +PONG' * 600}"),
        ("MULTI; SET a 1; DISCARD; MULTI; EXEC; GET a", "+OK +QUEUED +OK +OK *0 $-1"),
        ("MULTI; SET a 1; GET; EXEC; GET a", "+OK +QUEUED -ERR -EXECABORT $-1"),
        ("MULTI; SET a 1; WATCH a; EXEC; GET a", "+OK +QUEUED -ERR *1 +OK $1 1"),
        (f"MULTI; SET a 1;{'PING;' * 800}EXEC; GET a", "-ERR -EXECABORT $-1"),
    ],
    ids=["order", "backpressure", "discard", "arity", "watch", "too large"],
)
def test_batch_mode_runs_a_transaction_as_a_pipeline(
    monkeypatch: pytest.MonkeyPatch, commands: str, replies: str
) -> None:
    monkeypatch.setattr(
        "kvctl.extensions.gateways.redis.transaction_commands.TRANSACTION_BYTES_MAX", 50_000
    )
    gateway = MemoryGateway()
    gateway.store.batches_transactions = True
    assert converse(gateway, commands).endswith(f"{replies} +OK")


def test_a_connection_over_the_limit_gets_an_error_and_is_closed() -> None:
    gateway = MemoryGateway()
    with (
        connected(gateway) as (server, first),
        socket.create_connection(first.getpeername()) as second,
        second.makefile("rb") as responses,
    ):
        while len(gateway.store.sessions) == 1 and not select.select([second], [], [], 0)[0]:
            server.run_once()
        assert list(gateway.store.sessions) == [1]
        assert responses.read().startswith(b"-ERR ")


def test_no_command_runs_after_a_counted_fault_has_lost_a_request() -> None:
    fault = LinkFault(id="1", kind="link", links=((CLIENT, "n1"),), reset=True, first=1)
    gateway = MemoryGateway()
    replies = converse(gateway, "PING;SET a 1;SET b 1", fault)
    assert (replies, gateway.batch.puts) == ("+PONG", 0)
