"""Real network I/O in simulated tests, against a listener that each test opens."""

import asyncio
import socket
from contextlib import suppress

import pytest

import kvctl
from tests.support.simulated import simulate, write

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


@pytest.fixture
def connection(listener):
    with socket.create_connection(listener.getsockname()) as opened:
        yield opened


def received(listener, connection):
    connection.close()
    with listener.accept()[0] as accepted, accepted.makefile("rb") as stream:
        return stream.read()


@pytest.mark.parametrize("redis", [False, True])
def test_the_network_is_denied_by_default(listener, connection, redis) -> None:
    def charge(client):
        write(client)
        connection.sendall(b"charge")

    expected = rf"127.0.0.1:{listener.getsockname()[1]}\) at test_network_guard.py:\d+"
    with pytest.raises(kvctl.SimulationError, match=expected):
        simulate(charge, redis=redis)
    assert received(listener, connection) == b""


def test_no_policy_only_warns() -> None:
    with pytest.raises(kvctl.InvalidRequestError, match="network"):
        simulate(write, network="warn")


def test_new_connections_are_detected(listener) -> None:
    async def connect():
        _, writer = await asyncio.open_connection(*listener.getsockname())
        writer.close()

    for function in connect, lambda: socket.create_connection(listener.getsockname()).close():
        with pytest.raises(kvctl.SimulationError, match="real network"):
            simulate(function)
        assert simulate(function, network="allow", faults=[])[0].ok


def test_denied_io_sends_nothing_and_cannot_be_swallowed(listener, connection) -> None:
    def notify(client):
        write(client)
        for _ in range(2):
            with suppress(BaseException):
                connection.sendmsg([b"x"])

    with pytest.raises(kvctl.SimulationError, match="real network"):
        simulate(notify, network="deny")
    assert received(listener, connection) == b""
    assert "sendmsg" not in vars(socket.socket)


def test_socket_pair_is_not_a_network() -> None:
    left, right = socket.socketpair()
    with left, right:
        assert simulate(lambda: left.send(b"x"), faults=[])[0].ok
