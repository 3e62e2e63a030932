"""Ports for the servers that tests start.

A port is free when a test chooses it, but its server binds it later, and may restart. Nothing else
must take the port in between, so the range is below both the ports that kvctl chooses (from 16384)
and the ephemeral ports of outgoing connections. Concurrent test processes use separate blocks of
that range: each holds its block's first port until it exits.

Ports are recycled, and may have connections in TIME_WAIT. Bind them with SO_REUSEADDR, as
`socket.create_server` does.
"""

import atexit
import socket
from collections.abc import Iterator
from functools import cache
from itertools import cycle, islice

TEST_PORTS = range(10_240, 16_384)
_BLOCK_SIZE = 96


def free_ports(count: int) -> list[int]:
    """Return `count` distinct loopback ports that no other process will choose."""
    ports: list[int] = []
    for port in islice(_own_ports(), _BLOCK_SIZE - 1):
        if probe := _listen(port):
            probe.close()
            ports.append(port)
        if len(ports) == count:
            return ports
    raise AssertionError(f"only {len(ports)} of this process's test ports are free")


@cache
def _own_ports() -> Iterator[int]:
    """Claim a block for this process, and return an endless cycle of its ports."""
    for first in TEST_PORTS[::_BLOCK_SIZE]:
        if claim := _listen(first):
            atexit.register(claim.close)
            return cycle(range(first + 1, first + _BLOCK_SIZE))
    raise AssertionError(f"every block of test ports in {TEST_PORTS} is in use")


def _listen(port: int) -> socket.socket | None:
    try:
        return socket.create_server(("127.0.0.1", port))
    except OSError:
        return None
