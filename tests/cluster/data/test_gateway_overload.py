"""Tests that a gateway sheds a burst of connections that exceeds its limit on open files."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack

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
            b"PUT /kv/burst HTTP/1.1\r\nHost: localhost\r\n\r\n",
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

    def send(count: int) -> Counter[bytes]:
        with ExitStack() as stack:
            process = psutil.Process(gateway["pid"])
            process.suspend()  # The gateway then finds all of the connections at once.
            try:
                connections = []
                for _ in range(count):
                    connection = socket.create_connection(
                        ("127.0.0.1", gateway["port"]), DEADLINE_S
                    )
                    connections.append(stack.enter_context(connection))
                    connection.sendall(write.replace(b"burst", b"burst%d" % len(connections)))
            finally:
                process.resume()
            replies = [connection.recv(100) for connection in connections]
        return Counter(
            next((start for start in (accepted, shed) if reply.startswith(start)), reply)
            for reply in replies
        )

    try:
        outcomes = send(BURST)
        assert outcomes.keys() == {accepted, shed}
        wait_until(lambda: send(1) == {accepted: 1})
        wait_until(lambda: describe().refused.over_limit >= outcomes[shed])
        assert (describe().pid, describe().refused.unauthenticated) == (gateway["pid"], 0)
    finally:
        two_nodes.set_gateway(None)
        two_nodes.set_http_gateway(None)
