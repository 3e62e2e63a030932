"""Tests that a gateway sheds a burst of connections that exceeds its limit on open files."""

import json
import os
import selectors
import socket
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, suppress

import psutil
import pytest

from kvctl import Cluster
from tests.support.other_user import linux_only
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = [linux_only, pytest.mark.slow, pytest.mark.ci]

FILES_MAX = 200
BURST = 400
"""More than the gateway can open, but few enough to wait in its backlog."""


@pytest.mark.parametrize(
    ("name", "write", "accepted", "shed"),
    [
        ("redis", b"SET burst 1\r\n", b"+OK", b"-ERR max number of clients"),
        (
            "http",
            b"PUT /kv/burst HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n1",
            b"HTTP/1.1 20",
            b"HTTP/1.1 503",
        ),
    ],
    ids=["redis", "http"],
)
def test_a_gateway_sheds_a_burst_and_keeps_serving(
    two_nodes: Cluster, name: str, write: bytes, accepted: bytes, shed: bytes
) -> None:
    pytest.importorskip("aiohttp")
    command = [sys.executable, "-m", "kvctl", "gateway", name, "--port", "0", "-o", "json"]
    started = subprocess.run(
        ["sh", "-c", f'ulimit -n {FILES_MAX} && exec "$@"', "sh", *command],
        env=os.environ | two_nodes.directory.selection(),
        capture_output=True,
        check=True,
    )
    gateway = json.loads(started.stdout)
    describe = two_nodes.gateway if name == "redis" else two_nodes.http_gateway

    def connect(stack: ExitStack) -> socket.socket:
        address = ("127.0.0.1", gateway["port"])
        return stack.enter_context(socket.create_connection(address, DEADLINE_S))

    def send_one() -> bytes:
        with ExitStack() as stack:
            connection = connect(stack)
            connection.sendall(write)
            return connection.recv(100)

    def send_burst() -> Counter[bytes]:
        """Withhold each write's last byte until a connection has been shed.

        A finished write frees its connection, so a fast gateway could otherwise serve them all.
        """
        with ExitStack() as stack:
            connections = []
            selector = stack.enter_context(selectors.DefaultSelector())
            process = psutil.Process(gateway["pid"])
            process.suspend()  # The gateway then finds all of the connections at once.
            try:
                for number in range(BURST):
                    connections.append(connection := connect(stack))
                    connection.sendall(write.replace(b"burst", b"burst%d" % number)[:-1])
                    selector.register(connection, selectors.EVENT_READ)
            finally:
                process.resume()
            assert selector.select(DEADLINE_S)
            for connection in connections:
                with suppress(ConnectionError):  # It has been shed, and its reply says so.
                    connection.sendall(write[-1:])
            replies = [connection.recv(100) for connection in connections]
        return Counter(
            next((start for start in (accepted, shed) if reply.startswith(start)), reply)
            for reply in replies
        )

    try:
        outcomes = send_burst()
        assert outcomes.keys() == {accepted, shed}
        wait_until(lambda: send_one().startswith(accepted))
        wait_until(lambda: describe().refused.over_limit >= outcomes[shed])
        assert (describe().pid, describe().refused.unauthenticated) == (gateway["pid"], 0)
    finally:
        two_nodes.set_gateway(None)
        two_nodes.set_http_gateway(None)
