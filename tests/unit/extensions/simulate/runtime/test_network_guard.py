"""Real network I/O in simulated tests, against a listener that each test opens."""

import asyncio
import socket
import time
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


def test_run_that_uses_only_the_network_fails_at_once(listener, connection) -> None:
    expected = rf"127.0.0.1:{listener.getsockname()[1]}\) at test_network_guard.py:\d+, and the run"
    with pytest.raises(kvctl.SimulationError, match=expected):
        simulate(lambda: connection.sendall(b"x"), runs=200)
    assert received(listener, connection) == b"x"


def test_new_connections_are_detected(listener) -> None:
    async def connect():
        _, writer = await asyncio.open_connection(*listener.getsockname())
        writer.close()

    for function in connect, lambda: socket.create_connection(listener.getsockname()).close():
        with pytest.raises(kvctl.SimulationError, match="real network"):
            simulate(function)
        assert simulate(function, network="allow")[0].ok


def test_network_beside_requests_warns_once_even_if_a_crash_precedes_them(connection) -> None:
    def notify(client):
        connection.send(b"x")
        time.sleep(0.1)
        write(client)

    with pytest.warns(RuntimeWarning, match="notify used the real network") as caught:
        simulate(notify, replay="0 1.1:app-crash")
    lines = [(item.filename, item.lineno) for item in caught if item.category is RuntimeWarning]
    assert lines == [(__file__, notify.__code__.co_firstlineno + 1)]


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
        assert simulate(lambda: left.send(b"x"), network="deny")[0].ok
