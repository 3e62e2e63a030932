"""A baseline for benchmarks: the speed of a bare echo between two Python processes.

A ROUTER socket echoes every message over TCP loopback. A DEALER socket keeps 64 messages of 150
bytes in flight to measure throughput, then a single message to measure latency. There is no CURVE
encryption, no codec and no batching. Each side waits in a `zmq.Poller` and drains its socket.
Operations per second depend on the host, but their ratio to echoes per second characterizes the
store.
"""

import statistics
import subprocess
import sys
import time
from typing import NamedTuple

import zmq

from kvctl.client.client import Client
from kvctl.errors import ClusterUnreachableError, KvctlError
from kvctl.processes.polling import poll
from kvctl_node.errors import UnavailableError

POLL_INTERVAL_S = 0.25
COMPACTION_TIMEOUT_S = 30.0


def wait_for_compaction(client: Client) -> None:
    """Wait up to 30 seconds for all nodes to finish compacting.

    Compaction continues for a few seconds after heavy writes. It would slow down the echo and make
    the store look faster by comparison. Unreachable nodes are ignored, but errors from
    `Client.describe` propagate.
    """
    members = client.describe().members
    for _ in poll(COMPACTION_TIMEOUT_S, every_s=POLL_INTERVAL_S):
        if not any(_is_compaction_due(client, member) for member in members):
            return


def _is_compaction_due(client: Client, member: str) -> bool:
    try:
        return client.status(member).storage.compaction_due
    except UnavailableError, ClusterUnreachableError:
        return False


MESSAGE_BYTES = 150
IN_FLIGHT = 64
_ECHO_TIMEOUT_MS = 5_000
"""The time without a message after which the other process is considered dead."""


class Baseline(NamedTuple):
    """The result of `measure_echo`."""

    echo_per_s: float
    """Echoes per second with 64 messages in flight."""
    echo_ms: float
    """The median round-trip time with one message in flight."""

    def mean_with(self, other: Baseline) -> Baseline:
        return Baseline(
            (self.echo_per_s + other.echo_per_s) / 2, (self.echo_ms + other.echo_ms) / 2
        )


def measure_echo(seconds: float) -> Baseline:
    """Start an echo process, and measure throughput and latency for `seconds` each.

    Raise `KvctlError` if the process fails to start or stops responding.
    """
    server = subprocess.Popen(
        [sys.executable, "-P", "-m", "kvctl.bench.echo_baseline"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        assert server.stdout is not None
        port = server.stdout.readline().strip()
        if not port:
            raise KvctlError("the echo process for --yardstick failed to start")
        return _measure(f"tcp://127.0.0.1:{port}", seconds)
    finally:
        server.kill()
        server.communicate()


def _measure(endpoint: str, seconds: float) -> Baseline:
    with zmq.Context() as context, context.socket(zmq.DEALER) as socket:
        socket.linger = 0
        socket.connect(endpoint)
        _exchange(socket, IN_FLIGHT, min(0.2, seconds))  # Connect and warm up.
        began = time.perf_counter()
        echoes = len(_exchange(socket, IN_FLIGHT, seconds))
        per_s = echoes / (time.perf_counter() - began)
        round_trips_s = _exchange(socket, 1, seconds)
        return Baseline(per_s, statistics.median(round_trips_s) * 1000)


def _exchange(socket: zmq.Socket[bytes], in_flight: int, seconds: float) -> list[float]:
    """Keep `in_flight` messages outstanding for `seconds`.

    Return the intervals between consecutive responses, in seconds. With one message in flight,
    these are round-trip times.
    """
    message = b"x" * MESSAGE_BYTES
    poller = zmq.Poller()
    poller.register(socket, zmq.POLLIN)
    previous = time.perf_counter()
    deadline = previous + seconds
    intervals_s: list[float] = []
    outstanding = in_flight
    for _ in range(in_flight):
        socket.send(message)
    while outstanding:
        if not poller.poll(_ECHO_TIMEOUT_MS):
            raise KvctlError("the echo process for --yardstick stopped responding")
        while outstanding:
            try:
                socket.recv(zmq.NOBLOCK)
            except zmq.Again:
                break
            now = time.perf_counter()
            intervals_s.append(now - previous)
            previous = now
            if now < deadline:
                socket.send(message)
            else:
                outstanding -= 1
    return intervals_s


def serve_echo() -> None:
    """Print the server's port, then echo messages until killed or idle for too long."""
    with zmq.Context() as context, context.socket(zmq.ROUTER) as socket:
        socket.linger = 0
        port = socket.bind_to_random_port("tcp://127.0.0.1")
        sys.stdout.write(f"{port}\n")
        sys.stdout.flush()
        poller = zmq.Poller()
        poller.register(socket, zmq.POLLIN)
        while poller.poll(_ECHO_TIMEOUT_MS):
            while True:
                try:
                    frames = socket.recv_multipart(zmq.NOBLOCK)
                except zmq.Again:
                    break
                socket.send_multipart(frames)


if __name__ == "__main__":
    serve_echo()
